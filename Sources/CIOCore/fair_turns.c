/* Keeps the loop's turns short while small exchanges share it with many large transfers.
 *
 * A request needs several turns, and each lasts as long as the caller takes for all that was received. Small receives cost CPU
 * time, so transfers are limited only while a neighbour gains from it. Pumped bytes never reach the caller, and do not count.
 */
#include "internal.h"

/* A stream that receives this much at once is a transfer. */
#define LARGE_BYTES 16384u
/* A stream that was sent this much since its last receive only asks for more of a transfer. */
#define ANSWER_BYTES_MAX 49152u
/* A session's ping, with WebSocket and TLS around it. Agents send many while they carry transfers. */
#define PING_BYTES 40u
/* So many transfers make a turn long. */
#define CROWD 8u
#define CROWD_NS 100000000ull
#define NEIGHBOUR_NS 250000000ull
/* For this long after a large piece in either direction, a stream's small messages belong to its transfer. */
#define TRANSFER_NS 1000000000ull

void fair_turns_note(cio_loop *loop, struct slot *slot, size_t length) {
    struct fair_turns *turns = &loop->fair_turns;
    uint64_t answered = slot->output.totals.sent - slot->output.sent_at_receive;
    slot->output.sent_at_receive = slot->output.totals.sent;
    if (length >= LARGE_BYTES || answered >= ANSWER_BYTES_MAX) slot->output.transfer_until = loop->now + TRANSFER_NS;
    if (length < LARGE_BYTES) {
        bool is_neighbour = length > PING_BYTES && loop->now >= slot->output.transfer_until;
        if (is_neighbour && loop->now < turns->crowded_until) turns->neighbour_until = loop->now + NEIGHBOUR_NS;
        return;
    }
    if (slot->output.large_at == loop->now) return;
    slot->output.large_at = loop->now;
    turns->transfers = turns->counted_at == loop->now ? turns->transfers + 1 : 1;
    turns->counted_at = loop->now;
    if (turns->transfers >= CROWD) turns->crowded_until = loop->now + CROWD_NS;
}

uint32_t receive_bytes_max(const cio_loop *loop, const struct slot *slot) {
    if (slot->output.expects_body) return HEAD_BYTES;
    const struct fair_turns *turns = &loop->fair_turns;
    if (loop->now >= turns->crowded_until || loop->now >= turns->neighbour_until) return 0;
    bool is_transfer = slot->output.pump_from == 0 && loop->now - slot->output.large_at < CROWD_NS;
    /* One TLS record in a turn would cost a tenth more CPU time. */
    return is_transfer ? 2 * LARGE_BYTES : 0;
}
