/* Tells a socket's orderly end from a cut, for its peer and for us. */
#include "internal.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>

void stream_reset_on_close(cio_loop *loop, struct slot *slot, bool resets) {
    if (resets == ((slot->flags & SLOT_RESET) != 0) || (slot->flags & SLOT_UNIX) != 0) return;
    slot->flags ^= SLOT_RESET;
    struct linger linger = {.l_onoff = resets, .l_linger = 0};
    (void)setsockopt(slot->descriptor, SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
    loop->counters.system_calls++;
}

void cio_stream_reset_if_dropped(cio_loop *loop, cio_handle handle) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot != NULL && (slot->flags & SLOT_FIN_SENT) == 0) stream_reset_on_close(loop, slot, true);
}

void cio_stream_extend_linger(cio_loop *loop, cio_handle handle, uint32_t seconds) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot != NULL && seconds > CIO_LINGER_MS / 1000) slot->output.linger_seconds = seconds;
}

void cio_stream_keep_last_bytes(cio_loop *loop, cio_handle handle, bool keeps) {
    struct slot *slot = slot_find(loop, handle, SLOT_STREAM);
    if (slot == NULL) return;
    slot->output.keeps_last_bytes = keeps;
    if (!keeps && (slot->flags & SLOT_WRITE_BROKEN) != 0) slot_touch(loop, slot);
}

bool socket_is_dead(int descriptor) {
    struct pollfd look = {.fd = descriptor};
    return poll(&look, 1, 0) > 0 && (look.revents & POLLHUP) != 0;
}

/* After a reset, neither the state nor the error says whether a FIN came first. But TCP_INQ counts the FIN as one unread byte,
 * and FIONREAD does not. */
bool socket_received_fin(int descriptor) {
    int on = 1;
    int unread = 0;
    if (setsockopt(descriptor, IPPROTO_TCP, TCP_INQ, &on, sizeof on) != 0) return false;
    if (ioctl(descriptor, FIONREAD, &unread) != 0) return false;

    uint8_t byte;
    struct iovec vector = {.iov_base = &byte, .iov_len = 1};
    _Alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(int))];
    struct msghdr header = {.msg_iov = &vector, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    if (recvmsg(descriptor, &header, MSG_PEEK | MSG_DONTWAIT) < 0) return false;
    struct cmsghdr *message = CMSG_FIRSTHDR(&header);
    if (message == NULL || message->cmsg_type != TCP_CM_INQ) return false;

    int queued;
    memcpy(&queued, CMSG_DATA(message), sizeof queued);
    return queued - 1 == unread;
}
