/* Behaves like a preloaded library or a newer C library: changes the environment before main, makes system calls that no
 * worker expects, and moves the wall clock forward by the hours in the file $PIKO_CHILD_HOURS. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile char *hours;

__attribute__((constructor)) static void start(void) {
    char name[] = "PRELOADED_A";
    while (getenv(name) != NULL) name[sizeof name - 2]++;
    setenv(name, "1", 1);
    int file = open(getenv("PIKO_CHILD_HOURS"), O_RDONLY);
    hours = mmap(NULL, 1, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int isatty(int descriptor) {
    struct winsize size;
    syscall(999);
    return ioctl(descriptor, TIOCGWINSZ, &size) == 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = (int)syscall(SYS_clock_gettime, clock, now);
    if (clock == CLOCK_REALTIME && hours != NULL) now->tv_sec += (*hours - '0') * 3600;
    return result;
}
