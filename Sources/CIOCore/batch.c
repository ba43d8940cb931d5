/* Datagrams in batches, for UDP tunnels. One system call receives or sends many, on either backend. All sockets of a thread share
 * one batch, so a socket holds no memory of its own.
 */
#include "ciocore.h"

#include <endian.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

/* No datagram is longer, so none is ever cut. The odd size keeps the slots out of each other's cache sets. */
#define SLOT_BYTES (65536u + 1344u)
#define OUTPUT_BYTES (4u * 65536u)
#define SOCKET_BUFFER_BYTES (2 * 1024 * 1024)
/* What the kernel takes as one datagram to be cut. */
#define RUN_BYTES_MAX 65000u
#define RUN_COUNT_MAX 64u
#define MAPPED_IPV4 0xffff00000000ull

struct envelope {
    union {
        struct sockaddr_in four;
        struct sockaddr_in6 six;
    } name;
    uint64_t control[5];
    struct iovec piece;
};

struct cio_batch {
    struct mmsghdr in[CIO_BATCH_MAX], out[CIO_BATCH_MAX];
    struct envelope from[CIO_BATCH_MAX], to[CIO_BATCH_MAX];
    struct epoll_event ready[CIO_BATCH_MAX];
    /* The headers of `in` that the kernel has changed. */
    uint32_t used;
    uint32_t queued, queued_bytes;
    uint8_t output[OUTPUT_BYTES];
    uint8_t input[CIO_BATCH_MAX][SLOT_BYTES];
};

cio_batch *cio_batch_create(void) {
    cio_batch *batch = malloc(sizeof *batch);
    if (batch == NULL) abort();
    batch->used = CIO_BATCH_MAX;
    batch->queued = batch->queued_bytes = 0;
    return batch;
}

void cio_batch_destroy(cio_batch *batch) { free(batch); }

int cio_batch_receive(cio_batch *batch, int descriptor) {
    for (uint32_t index = 0; index < batch->used; index++) {
        struct envelope *from = &batch->from[index];
        from->piece = (struct iovec){.iov_base = batch->input[index], .iov_len = SLOT_BYTES};
        batch->in[index].msg_hdr = (struct msghdr){
            .msg_name = &from->name,
            .msg_namelen = sizeof from->name,
            .msg_iov = &from->piece,
            .msg_iovlen = 1,
            .msg_control = from->control,
            .msg_controllen = sizeof from->control,
        };
    }
    int count = recvmmsg(descriptor, batch->in, CIO_BATCH_MAX, MSG_DONTWAIT, NULL);
    batch->used = count < 0 ? 0 : (uint32_t)count;
    return count < 0 ? -errno : count;
}

const uint8_t *cio_batch_bytes(const cio_batch *batch, uint32_t index, uint32_t *length) {
    if (index >= batch->used) abort();
    *length = batch->in[index].msg_len;
    return batch->input[index];
}

static struct cio_ip ip_read(const struct in6_addr *address) {
    uint64_t words[2];
    memcpy(words, address, sizeof words);
    return (struct cio_ip){be64toh(words[0]), be64toh(words[1])};
}

static void ip_write(struct cio_ip ip, struct in6_addr *address) {
    uint64_t words[2] = {htobe64(ip.high), htobe64(ip.low)};
    memcpy(address, words, sizeof words);
}

struct cio_path cio_batch_path(const cio_batch *batch, uint32_t index) {
    if (index >= batch->used) abort();
    const struct envelope *from = &batch->from[index];
    struct cio_path path = {.port = ntohs(from->name.four.sin_port)};
    const struct cmsghdr *info = CMSG_FIRSTHDR(&batch->in[index].msg_hdr);
    if (from->name.four.sin_family == AF_INET) {
        struct in_pktinfo asked = {0};
        if (info != NULL && info->cmsg_type == IP_PKTINFO) memcpy(&asked, CMSG_DATA(info), sizeof asked);
        path.peer.low = MAPPED_IPV4 | ntohl(from->name.four.sin_addr.s_addr);
        path.local.low = MAPPED_IPV4 | ntohl(asked.ipi_spec_dst.s_addr);
    } else {
        struct in6_pktinfo asked = {0};
        if (info != NULL && info->cmsg_type == IPV6_PKTINFO) memcpy(&asked, CMSG_DATA(info), sizeof asked);
        path.peer = ip_read(&from->name.six.sin6_addr);
        path.local = ip_read(&asked.ipi6_addr);
        path.scope = from->name.six.sin6_scope_id;
    }
    return path;
}

bool cio_batch_add(cio_batch *batch, const void *bytes, size_t length) {
    if (batch->queued == CIO_BATCH_MAX || length > OUTPUT_BYTES - batch->queued_bytes) return false;
    struct iovec *piece = &batch->to[batch->queued].piece;
    *piece = (struct iovec){.iov_base = batch->output + batch->queued_bytes, .iov_len = length};
    if (length > 0) memcpy(piece->iov_base, bytes, length);
    batch->out[batch->queued++].msg_hdr = (struct msghdr){.msg_iov = piece, .msg_iovlen = 1};
    batch->queued_bytes += (uint32_t)length;
    return true;
}

static void control_write(struct msghdr *header, int level, int type, const void *value, size_t size) {
    struct cmsghdr info = {.cmsg_len = CMSG_LEN(size), .cmsg_level = level, .cmsg_type = type};
    memcpy(header->msg_control, &info, sizeof info);
    memcpy((uint8_t *)header->msg_control + CMSG_LEN(0), value, size);
    header->msg_controllen = CMSG_LEN(size);
}

void cio_batch_address(cio_batch *batch, struct cio_path path, bool is_ipv6) {
    if (batch->queued == 0) abort();
    struct envelope *to = &batch->to[batch->queued - 1];
    struct msghdr *header = &batch->out[batch->queued - 1].msg_hdr;
    header->msg_name = &to->name;
    header->msg_control = to->control;
    if (is_ipv6) {
        struct in6_pktinfo source = {0};
        ip_write(path.local, &source.ipi6_addr);
        to->name.six = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons(path.port), .sin6_scope_id = path.scope};
        ip_write(path.peer, &to->name.six.sin6_addr);
        header->msg_namelen = sizeof to->name.six;
        if (path.local.high != 0 || path.local.low != 0) control_write(header, IPPROTO_IPV6, IPV6_PKTINFO, &source, sizeof source);
    } else {
        struct in_pktinfo source = {.ipi_spec_dst.s_addr = htonl((uint32_t)path.local.low)};
        to->name.four = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(path.port)};
        to->name.four.sin_addr.s_addr = htonl((uint32_t)path.peer.low);
        header->msg_namelen = sizeof to->name.four;
        control_write(header, IPPROTO_IP, IP_PKTINFO, &source, sizeof source);
    }
}

static bool are_alike(const struct msghdr *one, const struct msghdr *other) {
    if (one->msg_iov->iov_len != other->msg_iov->iov_len) return false;
    if (one->msg_namelen != other->msg_namelen || one->msg_controllen != other->msg_controllen) return false;
    if (one->msg_name == NULL) return true;
    return memcmp(one->msg_name, other->msg_name, one->msg_namelen) == 0 &&
           memcmp(one->msg_control, other->msg_control, one->msg_controllen) == 0;
}

/* How many datagrams at the front have one size and one path. They are neighbours in `output`. */
static uint32_t run_length(const struct mmsghdr *messages, uint32_t count) {
    size_t size = messages->msg_hdr.msg_iov->iov_len;
    if (size == 0) return 1;
    if (count > RUN_COUNT_MAX) count = RUN_COUNT_MAX;
    uint32_t run = 1;
    while (run < count && (run + 1) * size <= RUN_BYTES_MAX && are_alike(&messages->msg_hdr, &messages[run].msg_hdr)) run++;
    return run;
}

/* Sends a run as one datagram, which the kernel or the network card cuts. That fails above the path's MTU, and on some devices. */
static bool send_run(int descriptor, struct msghdr header, uint32_t run) {
    uint64_t control[8] = {0};
    uint16_t size = (uint16_t)header.msg_iov->iov_len;
    struct iovec whole = {.iov_base = header.msg_iov->iov_base, .iov_len = (size_t)size * run};
    size_t used = CMSG_ALIGN(header.msg_controllen);
    if (used > 0) memcpy(control, header.msg_control, header.msg_controllen);
    header.msg_control = (uint8_t *)control + used;
    control_write(&header, SOL_UDP, UDP_SEGMENT, &size, sizeof size);
    header.msg_control = control;
    header.msg_controllen += used;
    header.msg_iov = &whole;
    return sendmsg(descriptor, &header, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0;
}

/* Most batches for a service have one datagram, which is cheaper without a message header. */
static int send_some(int descriptor, struct mmsghdr *messages, uint32_t count) {
    const struct msghdr *first = &messages->msg_hdr;
    uint32_t run = run_length(messages, count);
    if (run > 1 && send_run(descriptor, *first, run)) return (int)run;
    if (count > 1 || first->msg_name != NULL) return sendmmsg(descriptor, messages, count, MSG_DONTWAIT | MSG_NOSIGNAL);
    return send(descriptor, first->msg_iov->iov_base, first->msg_iov->iov_len, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 ? -1 : 1;
}

uint32_t cio_batch_send(cio_batch *batch, int descriptor) {
    uint32_t lost = 0;
    bool is_retry = false;
    for (uint32_t next = 0; next < batch->queued;) {
        int sent = send_some(descriptor, batch->out + next, batch->queued - next);
        /* A connected socket reports the ICMP error of an earlier datagram in place of sending this one. */
        is_retry = sent <= 0 && errno != EAGAIN && !is_retry;
        if (is_retry) continue;
        if (sent <= 0) lost++;
        next += sent > 0 ? (uint32_t)sent : 1;
    }
    batch->queued = batch->queued_bytes = 0;
    return lost;
}

void cio_datagram_enlarge(int descriptor) {
    int bytes = SOCKET_BUFFER_BYTES;
    if (setsockopt(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof bytes) != 0)
        (void)setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
    (void)setsockopt(descriptor, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
}

int cio_group_create(void) {
    int group = epoll_create1(EPOLL_CLOEXEC);
    return group < 0 ? -errno : group;
}

int cio_group_connect(int group, const struct sockaddr *address, socklen_t length, uint32_t tag) {
    int descriptor = socket(address->sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (descriptor < 0) return -errno;
    int bytes = SOCKET_BUFFER_BYTES;
    (void)setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
    struct epoll_event event = {.events = EPOLLIN, .data.u32 = tag};
    if (connect(descriptor, address, length) == 0 && epoll_ctl(group, EPOLL_CTL_ADD, descriptor, &event) == 0) return descriptor;
    int result = -errno;
    close(descriptor);
    return result;
}

uint32_t cio_group_poll(int group, cio_batch *batch) {
    int count = epoll_wait(group, batch->ready, CIO_BATCH_MAX, 0);
    return count < 0 ? 0 : (uint32_t)count;
}

uint32_t cio_group_tag(const cio_batch *batch, uint32_t index) { return batch->ready[index % CIO_BATCH_MAX].data.u32; }
