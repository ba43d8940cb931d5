/* Makes calls of a supervisor and its workers fail as they do when the machine is short of something. support/shortage.py writes
 * the plan into the file $PIKO_CHILD_SHORTAGE, which is mapped at the start because a worker can't open files later. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

struct plan {
    /* How many matching calls fail, after `passes` have worked. */
    atomic_int failures;
    atomic_int passes;
    /* A call matches if "PROGRAM CALL DETAIL" contains this. */
    char pattern[256];
    char last_failed[256];
};

static struct plan *plan;
static long (*real_syscall)(long, ...);

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

__attribute__((constructor)) static void start(void) {
    real_syscall = REAL(syscall);
    const char *path = getenv("PIKO_CHILD_SHORTAGE");
    if (path == NULL || strncmp(program_invocation_short_name, "piko-", 5) != 0) return;
    int file = open(path, O_RDWR);
    if (file < 0) return;
    plan = mmap(NULL, sizeof *plan, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
}

static bool fails(const char *call, const char *detail, int code) {
    if (plan == NULL || plan->failures <= 0) return false;
    char text[sizeof plan->last_failed];
    snprintf(text, sizeof text, "%s %s %s", program_invocation_short_name, call, detail);
    if (strstr(text, plan->pattern) == NULL || plan->passes-- > 0 || plan->failures-- <= 0) return false;
    memcpy(plan->last_failed, text, sizeof text);
    errno = code;
    return true;
}

static const char *kind_of(int descriptor) {
    int type = 0, listens = 0;
    socklen_t size = sizeof type;
    getsockopt(descriptor, SOL_SOCKET, SO_TYPE, &type, &size);
    getsockopt(descriptor, SOL_SOCKET, SO_ACCEPTCONN, &listens, &size);
    if (listens) return "listener";
    if (type == SOCK_DGRAM) return "datagrams";
    return type == SOCK_SEQPACKET ? "messages" : "other";
}

int open(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);
    return fails("open", path, ENFILE) ? -1 : REAL(open)(path, flags, mode);
}

int fcntl(int descriptor, int command, ...) {
    va_list rest;
    va_start(rest, command);
    long argument = va_arg(rest, long);
    va_end(rest);
    if (command == F_DUPFD_CLOEXEC && fails("duplicate", "", EMFILE)) return -1;
    return (int)syscall(SYS_fcntl, descriptor, command, argument);
}

long syscall(long number, ...) {
    long words[6];
    va_list rest;
    va_start(rest, number);
    for (int index = 0; index < 6; index++) words[index] = va_arg(rest, long);
    va_end(rest);
    if (number == SYS_clone3 && fails("clone3", "", ENFILE)) return -1;
    if (real_syscall == NULL) real_syscall = REAL(syscall);
    return real_syscall(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}

/* A process without a free number gets the message, but not its descriptors. */
ssize_t recvmsg(int socket, struct msghdr *message, int flags) {
    ssize_t length = syscall(SYS_recvmsg, socket, message, flags);
    struct cmsghdr *header = length > 0 ? CMSG_FIRSTHDR(message) : NULL;
    if (header == NULL || header->cmsg_type != SCM_RIGHTS) return length;
    int *descriptors = (int *)CMSG_DATA(header);
    if (!fails("receive", kind_of(descriptors[0]), EMFILE)) return length;
    size_t count = (header->cmsg_len - CMSG_LEN(0)) / sizeof(int);
    for (size_t index = 0; index < count; index++) close(descriptors[index]);
    message->msg_controllen = 0;
    message->msg_flags |= MSG_CTRUNC;
    return length;
}

int epoll_ctl(int group, int operation, int descriptor, struct epoll_event *event) {
    if (operation == EPOLL_CTL_ADD && fails("epoll_ctl", kind_of(descriptor), ENOSPC)) return -1;
    return REAL(epoll_ctl)(group, operation, descriptor, event);
}

int socketpair(int domain, int type, int protocol, int pair[2]) {
    return fails("socketpair", "", ENFILE) ? -1 : REAL(socketpair)(domain, type, protocol, pair);
}

int socket(int domain, int type, int protocol) { return fails("socket", "", ENFILE) ? -1 : REAL(socket)(domain, type, protocol); }

int memfd_create(const char *name, unsigned flags) { return fails("memfd", name, ENFILE) ? -1 : REAL(memfd_create)(name, flags); }

int eventfd(unsigned value, int flags) { return fails("eventfd", "", ENFILE) ? -1 : REAL(eventfd)(value, flags); }

int epoll_create1(int flags) { return fails("epoll_create", "", ENFILE) ? -1 : REAL(epoll_create1)(flags); }

int pipe2(int ends[2], int flags) { return fails("pipe", "", ENFILE) ? -1 : REAL(pipe2)(ends, flags); }

DIR *opendir(const char *path) { return fails("opendir", path, ENFILE) ? NULL : REAL(opendir)(path); }

pid_t fork(void) { return fails("fork", "", EAGAIN) ? -1 : REAL(fork)(); }
