// A lossless delay line between two network namespaces, for kernels without netem.
//
//     wire MICROSECONDS NAMESPACE_FILE NAMESPACE_FILE
//
// Creates the tun device wan0 in both namespaces and prints "ready". Each packet reaches the other device after the delay.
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

static void receive(int device, struct queue *queue, int64_t delay) {
    for (int count = 0; count < BATCH; count++) {
        char bytes[PACKET_BYTES_MAX];
        ssize_t length = read(device, bytes, sizeof bytes);
        if (length < 0 && errno == EAGAIN) return;
        if (length < 0) err(1, "cannot read a packet");
        struct packet *packet = malloc(sizeof *packet + (size_t)length);
        if (packet == NULL) err(1, "cannot queue a packet");
        packet->due = now() + delay;
        packet->length = (size_t)length;
        memcpy(packet->bytes, bytes, packet->length);
        STAILQ_INSERT_TAIL(queue, packet, link);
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
    if (count != 4) errx(2, "usage: wire MICROSECONDS NAMESPACE_FILE NAMESPACE_FILE");
    int64_t delay = atoll(arguments[1]) * 1000;
    struct pollfd devices[2];
    struct queue queues[2];
    for (int side = 0; side < 2; side++) {
        devices[side] = (struct pollfd){.fd = create_device(arguments[2 + side]), .events = POLLIN};
        STAILQ_INIT(&queues[side]);
    }
    fputs("ready\n", stderr);
    for (;;) {
        int64_t wait = SECOND - 1;
        for (int side = 0; side < 2; side++) {
            if (devices[side].revents != 0) receive(devices[side].fd, &queues[side], delay);
            int64_t next = deliver(devices[1 - side].fd, &queues[side]);
            if (next < wait) wait = next;
        }
        if (ppoll(devices, 2, &(struct timespec){.tv_nsec = wait}, NULL) < 0 && errno != EINTR) err(1, "cannot wait for packets");
    }
}
