// A delay line between two network namespaces, for kernels without netem.
//
//     wire MICROSECONDS MEGABITS NAMESPACE_FILE NAMESPACE_FILE
//
// Creates the tun device wan0 in both namespaces and prints "ready". Each packet reaches the other device after the delay.
// MEGABITS limits the rate per second in each direction. Like a router, the wire then drops packets that would queue for more than
// a round trip. With 0, it has no limit and loses nothing.
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

// Small batches keep a burst in one direction from delaying the other.
enum { PACKET_BYTES_MAX = 2048, BATCH = 32, SECOND = 1000000000 };

struct packet {
    STAILQ_ENTRY(packet) link;
    int64_t due;
    size_t length;
    char bytes[];
};

STAILQ_HEAD(queue, packet);

struct direction {
    struct queue queue;
    int64_t delay;
    int64_t megabits;
    // When the last queued packet will have passed the rate limit.
    int64_t free_at;
};

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static int create_device(const char *namespace_file) {
    int network = open(namespace_file, O_RDONLY);
    if (network < 0 || setns(network, CLONE_NEWNET) < 0) err(1, "cannot enter %s", namespace_file);
    close(network);
    struct ifreq request = {.ifr_name = "wan0", .ifr_flags = IFF_TUN | IFF_NO_PI};
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0) err(1, "cannot create a tun device");
    return device;
}

static void receive(int device, struct direction *direction) {
    for (int count = 0; count < BATCH; count++) {
        char bytes[PACKET_BYTES_MAX];
        ssize_t length = read(device, bytes, sizeof bytes);
        if (length < 0 && errno == EAGAIN) return;
        if (length < 0) err(1, "cannot read a packet");
        int64_t arrival = now();
        if (direction->free_at < arrival) direction->free_at = arrival;
        if (direction->free_at - arrival > 2 * direction->delay) continue;
        if (direction->megabits > 0) direction->free_at += length * 8000 / direction->megabits;
        struct packet *packet = malloc(sizeof *packet + (size_t)length);
        if (packet == NULL) err(1, "cannot queue a packet");
        packet->due = direction->free_at + direction->delay;
        packet->length = (size_t)length;
        memcpy(packet->bytes, bytes, packet->length);
        STAILQ_INSERT_TAIL(&direction->queue, packet, link);
    }
}

// Returns the nanoseconds until the next packet is due.
static int64_t deliver(int device, struct queue *queue) {
    for (int count = 0; count < BATCH; count++) {
        struct packet *packet = STAILQ_FIRST(queue);
        if (packet == NULL) return INT64_MAX;
        int64_t wait = packet->due - now();
        if (wait > 0) return wait;
        // EIO means that the device is down.
        if (write(device, packet->bytes, packet->length) < 0 && errno != EIO) err(1, "cannot write a packet");
        STAILQ_REMOVE_HEAD(queue, link);
        free(packet);
    }
    return 0;
}

int main(int count, char **arguments) {
    if (count != 5) errx(2, "usage: wire MICROSECONDS MEGABITS NAMESPACE_FILE NAMESPACE_FILE");
    struct pollfd devices[2];
    struct direction directions[2];
    for (int side = 0; side < 2; side++) {
        devices[side] = (struct pollfd){.fd = create_device(arguments[3 + side]), .events = POLLIN};
        directions[side] = (struct direction){.delay = atoll(arguments[1]) * 1000, .megabits = atoll(arguments[2])};
        STAILQ_INIT(&directions[side].queue);
    }
    fputs("ready\n", stderr);
    for (;;) {
        int64_t wait = SECOND - 1;
        for (int side = 0; side < 2; side++) {
            if (devices[side].revents != 0) receive(devices[side].fd, &directions[side]);
            int64_t next = deliver(devices[1 - side].fd, &directions[side].queue);
            if (next < wait) wait = next;
        }
        if (ppoll(devices, 2, &(struct timespec){.tv_nsec = wait}, NULL) < 0 && errno != EINTR) err(1, "cannot wait for packets");
    }
}
