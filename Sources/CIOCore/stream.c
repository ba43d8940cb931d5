/* Streams: the public calls, and what a stream does when a backend reports progress.
 *
 *   connecting ──► open ──► finishing ──► half closed      any ──► failed (the caller still closes)
 *                   │  └──► detaching ──► gone             any ──► closed: zombie, or lingering ──► zombie ──► free
 *
 * A public call never makes a system call on the socket (but for opening and closing it) and never an event: it changes
 * flags and queues, and the next turn does the rest.
 *
 * When sending fails because the peer reset or shut the connection, the peer's last words may still lie in the socket
 * (an early error answer, say): they are delivered first, and FAILED follows.
 *
 * A peer that has closed answers anything with a reset, even a keep-alive probe. A stream that keeps its last bytes outlives
 * that reset until they are read.
 */
#include "internal.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

int descriptor_nonblocking(int descriptor) {
    int on = 1;
    return ioctl(descriptor, FIONBIO, &on) == 0 ? 0 : -errno;
}

/* ---- Opening -------------------------------------------------------------------------------------------------------- */

static int stream_start(cio_loop *loop, int descriptor, uint32_t flags, int error, uint64_t tag, cio_handle *handle) {
    struct slot *slot;
    int result = slot_take(loop, SLOT_STREAM, descriptor, tag, &slot);
    if (result < 0) {
        close(descriptor);
        return result;
    }
    slot->flags |= flags;
    slot->error = error;
    slot->output.mark_high = MARK_HIGH_DEFAULT;
    slot->output.mark_low = MARK_LOW_DEFAULT;
    if (error == 0) {
        result = loop->backend->attach(loop, slot);
        if (result < 0) {
            slot_free(loop, slot);
            close(descriptor);
            return result;
        }
    }
    if (flags & (SLOT_CONNECTING | SLOT_CONNECT_DONE)) slot_touch(loop, slot);
    *handle = slot_handle(loop, slot);
    return 0;
}

int cio_stream_open(cio_loop *loop, int descriptor, uint64_t tag, cio_handle *handle) {
    int domain = 0, result = 0;
    socklen_t length = sizeof domain;
    if (getsockopt(descriptor, SOL_SOCKET, SO_DOMAIN, &domain, &length) != 0) result = -errno;
    if (result == 0) result = descriptor_nonblocking(descriptor);
    if (result < 0) {
        if (result != -EBADF) close(descriptor);
        return result;
    }
    return stream_start(loop, descriptor, domain == AF_UNIX ? SLOT_UNIX : 0, 0, tag, handle);
}

int cio_stream_connect(cio_loop *loop, const struct sockaddr *address, socklen_t length, uint64_t tag,
                       cio_handle *handle) {
    return cio_stream_connect_clamped(loop, address, length, 0, 0, tag, handle);
}

int cio_stream_connect_clamped(cio_loop *loop, const struct sockaddr *address, socklen_t length, uint32_t segment_bytes,
                               uint32_t unread_bytes, uint64_t tag, cio_handle *handle) {
    int descriptor = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (descriptor < 0) return -errno;
    if (segment_bytes > 0) (void)setsockopt(descriptor, IPPROTO_TCP, TCP_MAXSEG, &segment_bytes, sizeof segment_bytes);
    /* The kernel doubles the value. After the SYN, it could not take back the window that it has offered. */
    uint32_t half = unread_bytes / 2;
    if (half > 0) (void)setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &half, sizeof half);
    uint32_t flags = address->sa_family == AF_UNIX ? SLOT_UNIX : 0;
    int error = 0;
    if (connect(descriptor, address, length) == 0) flags |= SLOT_CONNECT_DONE;
    else if (errno == EINPROGRESS || errno == EINTR) flags |= SLOT_CONNECTING;
    else {
        flags |= SLOT_CONNECTING;
        error = -errno;
    }
    return stream_start(loop, descriptor, flags, error, tag, handle);
}

/* ---- The caller's wishes -------------------------------------------------------------------------------------------- */

void cio_stream_read(cio_loop *loop, cio_handle handle, bool on) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL || on == ((slot->flags & SLOT_READING) != 0) || (slot->flags & SLOT_DETACHING) != 0) return;
    slot->flags ^= SLOT_READING;
    slot->output.moved_at = loop->now;
    if (on) {
        if (!(slot->pump_flags & PUMP_HELD)) list_remove(loop, LIST_PAUSED, slot);
    } else if ((slot->flags & (SLOT_CONNECTING | SLOT_FAILED)) == 0) {
        slot->timed_since = loop->now;
        list_add(loop, LIST_PAUSED, slot);
    }
    slot_touch(loop, slot);
}

ssize_t cio_stream_write(cio_loop *loop, cio_handle handle, const void *bytes, size_t length) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL) return -EBADF;
    if (slot->flags & (SLOT_FINISHING | SLOT_DETACHING | SLOT_WRITE_BROKEN | SLOT_FAILED)) return -EPIPE;
    return output_append(loop, slot, bytes, length);
}

ssize_t cio_stream_send(cio_loop *loop, cio_handle handle, const void *bytes, size_t length) {
    const uint32_t busy = SLOT_FINISHING | SLOT_DETACHING | SLOT_WRITE_BROKEN | SLOT_FAILED | SLOT_CONNECTING;
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL || (slot->flags & busy) != 0 || slot->output.pending > 0 || slot->output.pump_to != 0) return 0;
    ssize_t sent = send(slot->descriptor, bytes, length, MSG_NOSIGNAL | MSG_DONTWAIT);
    loop->counters.system_calls++;
    if (sent < 0) return errno == EAGAIN || errno == EINTR ? 0 : -errno;
    slot->output.totals.sent += (size_t)sent;
    return sent;
}

size_t cio_stream_pending(const cio_loop *loop, cio_handle handle) {
    const struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    return slot == NULL ? 0 : slot->output.pending + pump_underway(loop, slot);
}

struct cio_stream_totals cio_stream_totals_read(const cio_loop *loop, cio_handle handle) {
    const struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    return slot == NULL ? (struct cio_stream_totals){0} : slot->output.totals;
}

void cio_stream_marks(cio_loop *loop, cio_handle handle, uint32_t high, uint32_t low) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL) return;
    slot->output.mark_high = high;
    slot->output.mark_low = low < high ? low : high;
    if (slot->output.pending > high) slot->flags |= SLOT_ABOVE_HIGH;
}

void cio_stream_finish(cio_loop *loop, cio_handle handle) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL || (slot->flags & (SLOT_FINISHING | SLOT_FAILED)) != 0) return;
    slot->flags |= SLOT_FINISHING;
    slot_touch(loop, slot);
}

/* The stream is of no more use to pumps. */
static void pumps_leave(cio_loop *loop, struct slot *slot) {
    if (slot->output.pump_from != 0) pump_source_over(loop, slot);
    if (slot->output.pump_to != 0) pump_target_over(loop, slot);
}

int cio_stream_detach(cio_loop *loop, cio_handle handle, enum cio_detach_mode mode) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL || (slot->flags & SLOT_FAILED) != 0) return -EBADF;
    pumps_leave(loop, slot);
    list_remove(loop, LIST_PAUSED, slot);
    slot->flags = (slot->flags & ~(uint32_t)SLOT_READING) | SLOT_DETACHING;
    if (mode == CIO_DETACH_UNSENT) slot->pump_flags |= STREAM_DETACH_UNSENT;
    slot_touch(loop, slot);
    return 0;
}

/* ---- Closing -------------------------------------------------------------------------------------------------------- */

static void slot_destroy(cio_loop *loop, struct slot *slot) {
    if (slot->kind == SLOT_STREAM) output_drop(loop, slot);
    if (slot->kind == SLOT_MESSAGE) message_queue_drop(slot);
    if (slot->flags & SLOT_LINGERING) loop->counters.handles_lingering--;
    if (slot->descriptor >= 0 && slot->kind != SLOT_POLL) close(slot->descriptor);
    slot_free(loop, slot);
}

void slot_close(cio_loop *loop, struct slot *slot) {
    if (slot->kind == SLOT_STREAM) pumps_leave(loop, slot);
    slot->flags |= SLOT_CLOSED | SLOT_ZOMBIE;
    /* The peer must not take a part for the whole. */
    if ((slot->flags & SLOT_LINGERING) != 0 && slot->output.pending > 0) stream_reset_on_close(loop, slot, true);
    list_remove(loop, LIST_DIRTY, slot);
    list_remove(loop, LIST_READY, slot);
    list_remove(loop, LIST_LINGER_SEND, slot);
    list_remove(loop, LIST_LINGER_FIN, slot);
    list_remove(loop, LIST_PAUSED, slot);
    list_remove(loop, LIST_RETRY, slot);
    if (loop->backend->quiesce(loop, slot)) slot_destroy(loop, slot);
}

/* Keeps those that linger from taking all handles: the one that has lingered longest goes. */
static void linger_make_room(cio_loop *loop) {
    uint64_t most = loop->slots_max / LINGERING_SHARE;
    if (loop->counters.handles_lingering < (most > 0 ? most : 1)) return;
    uint32_t oldest = loop->lists[LIST_LINGER_FIN].first;
    if (oldest == NONE) oldest = loop->lists[LIST_LINGER_SEND].first;
    if (oldest != NONE) slot_close(loop, &loop->slots[oldest]);
}

/* Whether the peer has acknowledged more since the last call. A slow reader does so long before the kernel takes more. */
static bool linger_peer_moved(struct slot *slot) {
    uint64_t before = slot->output.acknowledged;
    int waiting = cio_socket_unacknowledged(slot->descriptor);
    if (waiting >= 0) slot->output.acknowledged = slot->output.totals.sent - (uint64_t)waiting;
    return slot->output.acknowledged != before;
}

/* Whether the kernel holds more for the peer than our FIN. A Unix socket has put its bytes into the peer's queue. */
static bool stream_awaits_peer(const struct slot *slot) {
    return (slot->flags & SLOT_UNIX) == 0 && cio_socket_unacknowledged(slot->descriptor) > 1;
}

/* Whether closing now would lose bytes. The kernel goes on sending for a closed socket, but only until the peer sends something. */
static bool linger_is_delivering(const struct slot *slot) {
    if (slot->output.pending > 0) return true;
    return (slot->output.discarded > 0 || slot->output.resets_later) && stream_awaits_peer(slot);
}

bool cio_loop_is_delivering(const cio_loop *loop) {
    if (loop->counters.output_bytes > 0) return true;
    for (uint32_t index = loop->lists[LIST_LINGER_FIN].first; index != NONE; index = loop->slots[index].timed.next) {
        if (linger_is_delivering(&loop->slots[index])) return true;
    }
    return false;
}

/* A stream with fewer queued bytes is about to send them. */
#define LINGER_BACKLOG_MIN 16384u

static size_t linger_kernel_bytes(const struct slot *slot) {
    int waiting = slot->output.pending < LINGER_BACKLOG_MIN ? 0 : cio_socket_unacknowledged(slot->descriptor);
    return waiting < 0 ? 0 : (size_t)waiting;
}

void cio_loop_lingering_bytes(const cio_loop *loop, size_t *queued, size_t *in_kernel) {
    *queued = *in_kernel = 0;
    for (uint32_t index = loop->lists[LIST_LINGER_SEND].first; index != NONE; index = loop->slots[index].timed.next) {
        *queued += loop->slots[index].output.pending;
        *in_kernel += linger_kernel_bytes(&loop->slots[index]);
    }
}

uint32_t cio_loop_abort_lingering(cio_loop *loop, size_t bytes, uint64_t stalled_ns) {
    uint32_t count = 0, index = loop->lists[LIST_LINGER_SEND].first;
    size_t freed = 0;
    while (index != NONE && freed < bytes) {
        struct slot *slot = &loop->slots[index];
        index = slot->timed.next;
        if (slot->output.pending < LINGER_BACKLOG_MIN) continue;
        if (linger_peer_moved(slot)) slot->output.moved_at = loop->now;
        if (loop->now - slot->output.moved_at < stalled_ns) continue;
        freed += slot->output.pending + linger_kernel_bytes(slot);
        slot_close(loop, slot);
        count++;
    }
    return count;
}

static void linger_restart(cio_loop *loop, struct slot *slot, enum list_kind list) {
    list_remove(loop, LIST_LINGER_SEND, slot);
    list_remove(loop, LIST_LINGER_FIN, slot);
    slot->timed_since = loop->now;
    list_add(loop, list, slot);
}

/* The stream's time on `list` is over. It gets more while its peer takes bytes. */
static void linger_expired(cio_loop *loop, struct slot *slot, enum list_kind list) {
    uint64_t extended = slot->output.linger_seconds * 1000000000ull;
    /* The kernel gives up a closed socket whose reader pauses, after about a minute and a half. */
    bool goes_on = linger_is_delivering(slot) || (extended > 0 && stream_awaits_peer(slot));
    if (goes_on && linger_peer_moved(slot)) slot->output.moved_at = loop->now;
    uint64_t patience = slot->output.resets_later ? LAST_BYTES_NS : LINGER_SEND_NS;
    if (extended > patience) patience = extended;
    if (goes_on && loop->now - slot->output.moved_at < patience) linger_restart(loop, slot, list);
    else slot_close(loop, slot);
}

static void stream_linger(cio_loop *loop, struct slot *slot) {
    pumps_leave(loop, slot);
    linger_make_room(loop);
    list_remove(loop, LIST_PAUSED, slot);
    slot->flags &= ~(uint32_t)SLOT_DETACHING;
    slot->pump_flags &= (uint8_t)~STREAM_DETACH_UNSENT;
    slot->flags |= SLOT_CLOSED | SLOT_LINGERING | SLOT_FINISHING | SLOT_READING;
    loop->counters.handles_lingering++;
    if (slot->flags & (SLOT_SENDING | SLOT_BLOCKED)) (void)linger_peer_moved(slot);
    slot->output.moved_at = loop->now;
    linger_restart(loop, slot, (slot->flags & SLOT_FIN_SENT) != 0 && slot->output.resets_later ? LIST_LINGER_FIN : LIST_LINGER_SEND);
    slot_touch(loop, slot);
}

/* Whether the peer's kernel has every byte and the FIN. */
static bool stream_is_delivered(const struct slot *slot) {
    if (!(slot->flags & SLOT_FIN_SENT)) return false;
    return (slot->flags & SLOT_UNIX) != 0 || cio_socket_unacknowledged(slot->descriptor) <= 0;
}

/* Many clients send a whole upload before they read the response. A reset would destroy that response, so the stream waits longer. */
bool linger_discarded(cio_loop *loop, struct slot *slot, size_t length) {
    if (slot->output.resets_later && stream_is_delivered(slot)) {
        stream_reset_on_close(loop, slot, true);
        slot->output.discarded = LINGER_BYTES_MAX;
    }
    if (slot->output.upload_until == 0) return (slot->output.discarded += length) > LINGER_BYTES_MAX;
    if ((slot->flags & SLOT_LINGER_FIN) != 0 && loop->now < slot->output.upload_until) linger_restart(loop, slot, LIST_LINGER_FIN);
    return false;
}

/* What was written in the turn of a reset goes out before it, as far as the socket takes it at once: a relay passes on the
 * data that came together with the reset. */
static void send_last_words(cio_loop *loop, struct slot *slot) {
    const uint32_t can_not = SLOT_SENDING | SLOT_BLOCKED | SLOT_WRITE_BROKEN | SLOT_FAILED | SLOT_CONNECTING;
    if (slot->output.pending == 0 || (slot->flags & can_not) != 0) return;
    struct iovec vectors[IOVECS_PER_SEND];
    size_t total;
    struct msghdr header = {.msg_iov = vectors};
    header.msg_iovlen = (size_t)output_gather(slot, vectors, IOVECS_PER_SEND, &total);
    (void)sendmsg(slot->descriptor, &header, MSG_NOSIGNAL | MSG_DONTWAIT);
    loop->counters.system_calls++;
}

void cio_stream_close(cio_loop *loop, cio_handle handle, enum cio_close_mode mode) {
    struct slot *slot = slot_of_generation(loop, (uint32_t)handle, (uint32_t)(handle >> 32));
    if (slot == NULL || slot->kind != SLOT_STREAM || (slot->flags & SLOT_CLOSED) != 0) return;
    if (slot->flags & SLOT_GONE) { /* the descriptor is the caller's already */
        slot->flags |= SLOT_CLOSED;
        return;
    }
    if (mode == CIO_CLOSE_RESET_LATER && stream_is_delivered(slot)) mode = CIO_CLOSE_RESET;
    if (mode == CIO_CLOSE_RESET) {
        send_last_words(loop, slot);
        /* Not left to the close: with io_uring that comes in a later turn, and the process may exit first. */
        stream_reset_on_close(loop, slot, true);
    }
    bool is_orderly = mode != CIO_CLOSE_RESET && mode != CIO_CLOSE_NOW;
    if (is_orderly && slot->output.pending == 0) stream_reset_on_close(loop, slot, false);
    slot->output.resets_later = mode == CIO_CLOSE_RESET_LATER;
    bool pointless = (slot->flags & (SLOT_FAILED | SLOT_WRITE_BROKEN | SLOT_CONNECTING)) != 0 ||
                     ((slot->flags & SLOT_ENDED) != 0 && slot->output.pending == 0);
    slot->output.upload_until = mode == CIO_CLOSE_AFTER_UPLOAD ? loop->now + LINGER_SEND_NS - LINGER_FIN_NS : 0;
    if (is_orderly && !pointless) stream_linger(loop, slot);
    else slot_close(loop, slot);
}

static void linger_progress(cio_loop *loop, struct slot *slot) {
    if (!(slot->flags & SLOT_LINGER_SEND)) return;
    if (slot->output.pending > 0) (void)linger_peer_moved(slot);
    slot->output.moved_at = loop->now;
    linger_restart(loop, slot, LIST_LINGER_SEND);
}

/* Whether the caller still wants what the peer of a dead connection sent before its FIN. */
static bool stream_holds_last_bytes(const struct slot *slot) {
    return slot->output.broke_after_fin && slot->output.keeps_last_bytes && (slot->flags & (SLOT_CLOSED | SLOT_DETACHING)) == 0;
}

/* The socket has reported `error`. Returns whether the stream goes on, to deliver its last bytes. */
static bool stream_outlives(cio_loop *loop, struct slot *slot, int error) {
    if (!slot->output.keeps_last_bytes || !socket_is_dead(slot->descriptor)) return false;
    slot->output.broke_after_fin = (slot->flags & SLOT_UNIX) ? error == -EPIPE : socket_received_fin(slot->descriptor);
    slot->output.moved_at = loop->now;
    return stream_holds_last_bytes(slot);
}

/* A reader that wants to write first would wait for ever. */
static bool last_bytes_are_overdue(const cio_loop *loop, const struct slot *slot) {
    if (!(slot->flags & SLOT_WRITE_BROKEN)) return false;
    if (!stream_holds_last_bytes(slot)) return true;
    return loop->now - slot->output.moved_at >= LAST_BYTES_NS && loop->now - slot->output.totals.pumped_at >= LAST_BYTES_NS;
}

/* Looks for a reset or a FIN that came while nobody read: without it, a connection that back-pressure holds would outlive its peer. */
static void paused_check(cio_loop *loop, struct slot *slot) {
    struct pollfd look = {.fd = slot->descriptor, .events = POLLRDHUP};
    list_remove(loop, LIST_PAUSED, slot);
    loop->counters.system_calls++;
    if (poll(&look, 1, 0) <= 0) look.revents = 0;
    if (look.revents & POLLERR) {
        int error = 0;
        socklen_t length = sizeof error;
        if (getsockopt(slot->descriptor, SOL_SOCKET, SO_ERROR, &error, &length) != 0 || error == 0) error = ECONNRESET;
        if (!stream_outlives(loop, slot, -error)) {
            stream_failed(loop, slot, -error);
            return;
        }
    }
    if (last_bytes_are_overdue(loop, slot)) {
        stream_failed(loop, slot, slot->error);
        return;
    }
    if ((look.revents & POLLRDHUP) != 0 && (slot->flags & SLOT_ENDED) == 0) event_add(loop, slot, CIO_EVENT_ENDING, 0);
    slot->timed_since = loop->now;
    list_add(loop, LIST_PAUSED, slot);
}

uint64_t timed_expire(cio_loop *loop) {
    static const struct {
        enum list_kind list;
        uint64_t time;
    } rows[] = {{LIST_LINGER_SEND, LINGER_SEND_NS},
                {LIST_LINGER_FIN, LINGER_FIN_NS},
                {LIST_PAUSED, PAUSED_NS},
                {LIST_RETRY, RETRY_NS}};
    uint64_t next = UINT64_MAX;
    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row++) {
        uint32_t index;
        while ((index = loop->lists[rows[row].list].first) != NONE) {
            struct slot *slot = &loop->slots[index];
            uint64_t end = slot->timed_since + rows[row].time;
            if (end > loop->now || (rows[row].list == LIST_PAUSED && !loop_has_room(loop))) {
                if (end < next) next = end;
                break;
            }
            if (rows[row].list == LIST_PAUSED) {
                paused_check(loop, slot);
                continue;
            }
            if (rows[row].list == LIST_RETRY) {
                list_remove(loop, LIST_RETRY, slot);
                slot_touch(loop, slot);
                continue;
            }
            linger_expired(loop, slot, rows[row].list);
        }
    }
    return next;
}

void slot_quiet(cio_loop *loop, struct slot *slot) {
    if (slot->flags & SLOT_ZOMBIE) slot_destroy(loop, slot);
    else if (slot->kind == SLOT_STREAM && (slot->flags & SLOT_FAILED) != 0) output_drop(loop, slot);
    else if (slot->kind == SLOT_STREAM) stream_settle(loop, slot);
}

/* ---- What a backend reports ----------------------------------------------------------------------------------------- */

static bool stream_is_over(const struct slot *slot) {
    return (slot->flags & (SLOT_FAILED | SLOT_ZOMBIE | SLOT_GONE)) != 0;
}

void stream_connected(cio_loop *loop, struct slot *slot, int error) {
    if (stream_is_over(slot)) return;
    if (error < 0) {
        stream_failed(loop, slot, error);
        return;
    }
    slot->flags &= ~(uint32_t)(SLOT_CONNECTING | SLOT_CONNECT_DONE);
    if (!(slot->flags & SLOT_CLOSED)) event_add(loop, slot, CIO_EVENT_CONNECTED, 0);
    slot_touch(loop, slot);
}

bool stream_service_connect(cio_loop *loop, struct slot *slot) {
    if (stream_is_over(slot)) return false;
    if (slot->error != 0 && (slot->flags & SLOT_CONNECTING) != 0) stream_connected(loop, slot, slot->error);
    else if (slot->flags & SLOT_CONNECT_DONE) stream_connected(loop, slot, 0);
    return !stream_is_over(slot);
}

void stream_connect_check(cio_loop *loop, struct slot *slot) {
    int error = 0;
    socklen_t length = sizeof error;
    if (getsockopt(slot->descriptor, SOL_SOCKET, SO_ERROR, &error, &length) != 0) error = errno;
    loop->counters.system_calls++;
    stream_connected(loop, slot, -error);
}

void stream_sent(cio_loop *loop, struct slot *slot, size_t length) {
    output_consume(loop, slot, length);
    slot->output.totals.sent += length;
    if (stream_is_over(slot)) return;
    linger_progress(loop, slot);
    if (slot->output.pump_to != 0) pump_target_moved(loop, slot);
    if ((slot->flags & SLOT_ABOVE_HIGH) && slot->output.pending <= slot->output.mark_low) {
        slot->flags &= ~(uint32_t)SLOT_ABOVE_HIGH;
        if (!(slot->flags & SLOT_CLOSED)) event_add(loop, slot, CIO_EVENT_DRAINED, 0);
    }
}

void stream_send_failed(cio_loop *loop, struct slot *slot, int error) {
    if (stream_is_over(slot)) return;
    bool maybe_last_words = (error == -EPIPE || error == -ECONNRESET) && stream_is_read(slot) &&
                            (slot->flags & SLOT_CLOSED) == 0;
    bool has_last_bytes = (slot->flags & SLOT_ENDED) == 0 && stream_outlives(loop, slot, error);
    if (!maybe_last_words && !has_last_bytes) {
        stream_failed(loop, slot, error);
        return;
    }
    output_drop(loop, slot);
    if (slot->output.pump_to != 0) pump_target_over(loop, slot);
    slot->flags |= SLOT_WRITE_BROKEN;
    slot->error = error;
    /* Makes the receive end after what lies in the socket, whatever the peer does. */
    (void)shutdown(slot->descriptor, SHUT_RD);
}

bool stream_received(cio_loop *loop, struct slot *slot, uint8_t *data, size_t length) {
    if (stream_is_over(slot)) return false;
    if (slot->flags & SLOT_CLOSED) {
        (void)linger_discarded(loop, slot, length);
        return false;
    }
    slot->output.expects_body = false;
    if (slot->output.pump_from != 0) {
        size_t taken = pump_take(loop, slot, data, length);
        if (taken == length) return false;
        data += taken;
        length -= taken;
    }
    fair_turns_note(loop, slot, length);
    struct cio_event *event = event_add(loop, slot, CIO_EVENT_DATA, 0);
    event->data = data;
    event->length = (uint32_t)length;
    return true;
}

/* The kernel reports an error only once. After that, a receive finds what looks like an end. */
static bool end_is_cut(const cio_loop *loop, const struct slot *slot) {
    if ((slot->flags & SLOT_WRITE_BROKEN) != 0 && !stream_holds_last_bytes(slot)) return true;
    if (slot->flags & SLOT_UNIX) return false;
    /* A splice that has moved some bytes swallows the error. */
    bool is_doubtful = slot->output.broke_after_fin || (pump_underway(loop, slot) > 0 && socket_is_dead(slot->descriptor));
    return is_doubtful && !socket_received_fin(slot->descriptor);
}

void stream_ended(cio_loop *loop, struct slot *slot) {
    if (stream_is_over(slot) || (slot->flags & SLOT_ENDED) != 0) return;
    if (end_is_cut(loop, slot)) {
        stream_failed(loop, slot, -ECONNRESET);
        return;
    }
    if (slot->output.pump_from != 0) pump_source_over(loop, slot);
    slot->flags |= SLOT_ENDED;
    if (!(slot->flags & SLOT_CLOSED)) event_add(loop, slot, CIO_EVENT_END, 0);
    if (slot->flags & (SLOT_CLOSED | SLOT_WRITE_BROKEN)) stream_settle(loop, slot);
}

void stream_failed(cio_loop *loop, struct slot *slot, int error) {
    if (stream_is_over(slot)) return;
    if (slot->flags & SLOT_CLOSED) {
        slot_close(loop, slot);
        return;
    }
    if (slot->flags & SLOT_WRITE_BROKEN) error = slot->error;
    pumps_leave(loop, slot);
    list_remove(loop, LIST_PAUSED, slot);
    slot->flags |= SLOT_FAILED;
    event_add(loop, slot, CIO_EVENT_FAILED, error);
    if (loop->backend->quiesce(loop, slot)) output_drop(loop, slot);
}

static void stream_finish_now(cio_loop *loop, struct slot *slot) {
    if (shutdown(slot->descriptor, SHUT_WR) != 0) {
        int error = -errno;
        /* A peer that has closed does not miss our FIN. */
        bool is_harmless = (slot->flags & SLOT_ENDED) == 0 && stream_outlives(loop, slot, error) &&
                           cio_socket_unacknowledged(slot->descriptor) == 0;
        if (!is_harmless) {
            stream_send_failed(loop, slot, error);
            return;
        }
    }
    stream_reset_on_close(loop, slot, false);
    slot->flags |= SLOT_FIN_SENT;
    if (!(slot->flags & SLOT_CLOSED)) {
        event_add(loop, slot, CIO_EVENT_FINISHED, 0);
    } else {
        linger_restart(loop, slot, LIST_LINGER_FIN);
    }
}

/* Hands the descriptor back once nothing is in flight. */
static void stream_detach_now(cio_loop *loop, struct slot *slot) {
    if (!loop->backend->quiesce(loop, slot)) return;
    ssize_t length = output_take(loop, slot, &slot->output.unsent);
    if (length < 0) {
        /* No memory for the rest: then it is sent first, after all. */
        slot->pump_flags &= (uint8_t)~STREAM_DETACH_UNSENT;
        slot_touch(loop, slot);
        return;
    }
    /* The next owner does not know of the option, so its orderly close would lose bytes. A moving session sets it again. */
    if (!(slot->pump_flags & STREAM_DETACH_UNSENT)) stream_reset_on_close(loop, slot, false);
    struct cio_event *event = event_add(loop, slot, CIO_EVENT_DETACHED, slot->descriptor);
    event->data = slot->output.unsent;
    event->length = (uint32_t)length;
    slot->descriptor = -1;
    slot->flags |= SLOT_GONE;
    slot_touch(loop, slot);
}

void stream_settle(cio_loop *loop, struct slot *slot) {
    if (stream_is_over(slot) || (slot->flags & SLOT_CONNECTING) != 0) return;
    if (slot->flags & SLOT_WRITE_BROKEN) {
        bool has_last_bytes = (slot->flags & SLOT_ENDED) == 0 && stream_holds_last_bytes(slot);
        if (!stream_is_read(slot) && !has_last_bytes) stream_failed(loop, slot, slot->error);
        return;
    }
    if (slot->pump_flags & STREAM_DETACH_UNSENT) {
        stream_detach_now(loop, slot);
        return;
    }
    if (slot->output.pending > 0 || (slot->flags & SLOT_SENDING) != 0) return;
    if ((slot->flags & (SLOT_FINISHING | SLOT_FIN_SENT)) == SLOT_FINISHING) {
        stream_finish_now(loop, slot);
        if (stream_is_over(slot)) return;
    }
    if ((slot->flags & SLOT_LINGERING) != 0 && (slot->flags & SLOT_ENDED) != 0) {
        slot_close(loop, slot);
        return;
    }
    if (slot->flags & SLOT_DETACHING) stream_detach_now(loop, slot);
}
