/* Tries every system call under the worker's filter, each in a process of its own and mostly with all arguments zero, and prints
 * how each number ended: "NUMBER refused" or "NUMBER let-through". With x32 or i386 as its argument it makes one call by that
 * other way in.
 *
 *   cc -D_GNU_SOURCE -ISources/CIOCore -ISources/CIOCore/include -o probe filter_probe.c Sources/CIOCore/filter.c
 */
#include "ciocore.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#define NUMBERS 480
#define FAILED 97

/* The error with which the filter refuses a call. */
static int refusal_of(long number) {
    switch (number) {
    case SYS_fcntl:
    case SYS_prctl: return EINVAL;
    case SYS_ioctl: return ENOTTY;
    case SYS_setsockopt: return ENOPROTOOPT;
#if defined(SYS_open)
    case SYS_open:
#endif
    case SYS_openat:
    case SYS_newfstatat: return EACCES;
    default: return ENOSYS;
    }
}

/* Zero, unless the kernel would answer that with the filter's own error. */
static long first_argument_of(long number) {
    switch (number) {
    case SYS_prctl: return PR_GET_DUMPABLE;
    case SYS_ioctl: return -1;
    default: return 0;
    }
}

static void interrupt(int number) { (void)number; }

static void confine(void) {
    /* Interrupts calls that wait. It must not end the process: on a busy machine it can fire before the call is made. */
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt}, NULL);
    struct timeval period = {.tv_usec = 1000};
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value = period, .it_interval = period}, NULL);
    if (cio_filter_install(true) != 0) _exit(99);
}

static int try_number(long number) {
    pid_t pid = fork();
    if (pid == 0) {
        confine();
        long result = syscall(number, first_argument_of(number), 0, 0, 0, 0, 0);
        _exit(result == -1 && errno == refusal_of(number) ? FAILED : 0);
    }
    int status = 0;
    waitpid(pid, &status, 0);
    return status;
}

int main(int count, char **words) {
    if (count > 1) {
        confine();
#if defined(__x86_64__)
        long result = 0;
        if (strcmp(words[1], "x32") == 0) result = syscall(0x40000000 | SYS_getpid);
        else __asm__ volatile("int $0x80" : "=a"(result) : "a"(20) : "memory"); /* getpid of 32 bits */
        _exit(result != 0);
#endif
        _exit(98);
    }
    for (long number = 0; number < NUMBERS; number++) {
        int status = try_number(number);
        if (WIFEXITED(status) && WEXITSTATUS(status) == 99) return 1;
        bool refused = WIFSIGNALED(status) ? WTERMSIG(status) == SIGSYS : WEXITSTATUS(status) == FAILED;
        printf("%ld %s\n", number, refused ? "refused" : "let-through");
    }
    return 0;
}
