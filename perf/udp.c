/* The clients and the service of perf/udp.
 *
 *   udp service                                  prints its port, and echoes
 *   udp PORT BYTES RATE BURST SECONDS CLIENTS    prints the datagrams sent and answered, and the median round trip in microseconds
 */
#include <arpa/inet.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define CLIENTS_MAX 1000

static int64_t message[8192];

static void require(int holds, const char *what) {
    if (holds) return;
    fprintf(stderr, "udp: %s failed\n", what);
    exit(1);
}

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000ll + time.tv_nsec;
}

static void serve(struct sockaddr_in address) {
    int service = socket(AF_INET, SOCK_DGRAM, 0), bytes = 4 << 20;
    socklen_t length = sizeof address;
    setsockopt(service, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
    require(bind(service, (struct sockaddr *)&address, length) == 0, "bind");
    getsockname(service, (struct sockaddr *)&address, &length);
    dprintf(1, "%d\n", ntohs(address.sin_port));
    for (;;) {
        ssize_t count = recvfrom(service, message, sizeof message, 0, (struct sockaddr *)&address, &length);
        if (count >= 0) sendto(service, message, (size_t)count, 0, (struct sockaddr *)&address, length);
    }
}

static void watch(int poller, int descriptor) {
    struct epoll_event event = {.events = EPOLLIN, .data.fd = descriptor};
    require(epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event) == 0, "epoll_ctl");
}

static int ascending(const void *left, const void *right) {
    int64_t first = *(const int64_t *)left, second = *(const int64_t *)right;
    return (first > second) - (first < second);
}

int main(int count, char **words) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (count == 2 && strcmp(words[1], "service") == 0) serve(address);
    require(count == 7, "reading the arguments");
    address.sin_port = htons((uint16_t)atoi(words[1]));
    long bytes = atol(words[2]), rate = atol(words[3]), burst = atol(words[4]), clients = atol(words[6]);
    require(bytes >= 16 && bytes <= 65507 && burst > 0 && rate > burst && clients > 0 && clients <= CLIENTS_MAX,
            "checking the arguments");
    int sockets[CLIENTS_MAX], poller = epoll_create1(0), timer = timerfd_create(CLOCK_MONOTONIC, 0);
    for (long index = 0; index < clients; index++) {
        sockets[index] = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK, 0);
        require(connect(sockets[index], (struct sockaddr *)&address, sizeof address) == 0, "connect");
        watch(poller, sockets[index]);
    }
    struct timespec period = {.tv_nsec = 1000000000l * burst / rate};
    timerfd_settime(timer, 0, &(struct itimerspec){period, period}, NULL);
    watch(poller, timer);
    long total = (long)(atof(words[5]) * (double)rate), sent = 0, answered = 0;
    int64_t *waits = calloc((size_t)total + 1, sizeof *waits);
    require(waits != NULL, "calloc");
    struct epoll_event events[64];
    for (int ready; answered < total && (ready = epoll_wait(poller, events, 64, 300)) > 0;) {
        for (int index = 0; index < ready; index++) {
            int descriptor = events[index].data.fd;
            ssize_t length = read(descriptor, message, sizeof message);
            if (descriptor != timer) {
                require(length == bytes && message[0] == descriptor && answered < sent, "checking an answer");
                waits[answered++] = now() - message[1];
                continue;
            }
            for (long due = message[0] * burst; due > 0 && sent < total; due--) {
                message[0] = sockets[sent++ % clients];
                message[1] = now();
                send((int)message[0], message, (size_t)bytes, 0);
            }
            if (sent == total) close(timer);
        }
    }
    qsort(waits, (size_t)answered, sizeof *waits, ascending);
    printf("%ld %ld %.1f\n", sent, answered, (double)waits[answered / 2] / 1000);
    return 0;
}
