/* What the kernel knows about the sending side of a TCP socket. A file of its own, because linux/tcp.h conflicts with
 * netinet/tcp.h. */
#include "ciocore.h"

#include <errno.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/socket.h>

int cio_socket_send_state(int descriptor, struct cio_send_state *state) {
    struct tcp_info info = {0};
    socklen_t length = sizeof info;
    if (getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &info, &length) != 0) return -errno;
    if (length < offsetof(struct tcp_info, tcpi_snd_wnd) + sizeof info.tcpi_snd_wnd || info.tcpi_min_rtt == UINT32_MAX)
        return -ENOTSUP;
    int unacknowledged = cio_socket_unacknowledged(descriptor);
    if (unacknowledged < 0) return unacknowledged;
    int64_t segments = (int64_t)info.tcpi_unacked - info.tcpi_sacked - info.tcpi_lost + info.tcpi_retrans;
    *state = (struct cio_send_state){
        .unsent = info.tcpi_notsent_bytes,
        .unacknowledged = unacknowledged,
        .in_flight = segments * info.tcpi_snd_mss,
        .congestion_window = (int64_t)info.tcpi_snd_cwnd * info.tcpi_snd_mss,
        .peer_window = info.tcpi_snd_wnd,
        .round_trip_us = info.tcpi_min_rtt,
        .losses = info.tcpi_total_retrans + info.tcpi_rcv_ooopack,
        .is_in_slow_start = info.tcpi_snd_cwnd < info.tcpi_snd_ssthresh && info.tcpi_ca_state == TCP_CA_Open,
    };
    return 0;
}
