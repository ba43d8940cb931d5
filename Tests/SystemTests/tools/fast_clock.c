/* A preloaded clock that programs share through the file $PIKO_CHILD_CLOCK. support/fast_clock.py moves it.
 * Only the epoll backend follows it, because io_uring keeps its timeouts in the kernel. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define LOOPS_MAX 128

struct loop {
    _Atomic int64_t pid;
    _Atomic int64_t idle_round; /* the last round in which it found nothing to do */
    _Atomic int64_t turns;
};

static struct {
    _Atomic int64_t setting; /* the lead over the monotonic clock; if negative, the clock stands still at -setting */
    _Atomic int64_t wall_lead;
    _Atomic int64_t round;
    struct loop loops[LOOPS_MAX];
} *shared;

__attribute__((constructor)) static void start(void) {
    if (shared != NULL) return;
    int file = open(getenv("PIKO_CHILD_CLOCK"), O_RDWR);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) abort();
    close(file);
}

static int64_t nanoseconds(const struct timespec *value) { return value->tv_sec * SECOND + value->tv_nsec; }

static int64_t monotonic(void) {
    /* The test stops the clock at a time that it has read a moment earlier. */
    static _Thread_local int64_t latest;
    start();
    int64_t setting = shared->setting;
    struct timespec real;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &real);
    int64_t now = setting < 0 ? -setting : nanoseconds(&real) + setting;
    if (now > latest) latest = now;
    return latest;
}

int clock_gettime(clockid_t clock, struct timespec *result) {
    if (clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME) return (int)syscall(SYS_clock_gettime, clock, result);
    int64_t now = monotonic();
    if (clock == CLOCK_REALTIME) now += shared->wall_lead;
    *result = (struct timespec){now / SECOND, now % SECOND};
    return 0;
}

int gettimeofday(struct timeval *result, void *zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    *result = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result != NULL) *result = now.tv_sec;
    return now.tv_sec;
}

/* A process keeps its entry through an exec. */
static struct loop *own_loop(void) {
    int64_t pid = getpid();
    for (int index = 0; index < LOOPS_MAX; index++) {
        if (shared->loops[index].pid == pid) return &shared->loops[index];
    }
    for (int index = 0; index < LOOPS_MAX; index++) {
        int64_t unused = 0;
        if (atomic_compare_exchange_strong(&shared->loops[index].pid, &unused, pid)) return &shared->loops[index];
    }
    abort();
}

int epoll_pwait2(int poller, struct epoll_event *events, int capacity, const struct timespec *timeout, const sigset_t *mask) {
    static struct loop *loop;
    if (loop == NULL) loop = own_loop();
    bool is_endless = timeout == NULL || timeout->tv_sec > INT32_MAX;
    int64_t deadline = is_endless ? INT64_MAX : monotonic() + nanoseconds(timeout);
    int milliseconds = 0;
    while (true) {
        int64_t round = shared->round;
        int count = epoll_wait(poller, events, capacity, round == loop->idle_round ? milliseconds : 0);
        int64_t left = deadline - monotonic();
        if (count != 0 || left <= 0) {
            loop->turns++;
            return count;
        }
        loop->idle_round = round;
        milliseconds = shared->setting < 0 || left < SECOND / 50 ? 1 : 20;
    }
}
