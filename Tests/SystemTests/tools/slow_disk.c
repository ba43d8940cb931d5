/* A preloaded disk whose faults a test switches with two symbolic links.
 * While $PIKO_TEST_SLOW exists, each sync takes a second. Calls on paths that start with the target of $PIKO_TEST_HUNG wait.
 * If that target is "syncs", all syncs wait. If it is "journal", so do writes in place, as on a stalled ext4. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

static void wait_while_hung(const char *path) {
    const char *link = getenv("PIKO_TEST_HUNG");
    char prefix[4096];
    while (link != NULL) {
        ssize_t length = readlink(link, prefix, sizeof prefix);
        if (length <= 0 || strncmp(path, prefix, (size_t)length) != 0) return;
        usleep(20000);
    }
}

static void wait_if_slow(void) {
    const char *link = getenv("PIKO_TEST_SLOW");
    char target;
    wait_while_hung("syncs");
    wait_while_hung("journal");
    if (link != NULL && readlink(link, &target, 1) > 0) sleep(1);
}

int fsync(int file) {
    wait_if_slow();
    return NEXT(fsync)(file);
}

int fdatasync(int file) {
    wait_if_slow();
    return NEXT(fdatasync)(file);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t offset) {
    wait_while_hung("journal");
    return NEXT(pwrite)(file, bytes, count, offset);
}

int open(const char *path, int flags, unsigned mode) {
    wait_while_hung(path);
    return NEXT(open)(path, flags, mode);
}

int stat(const char *path, void *facts) {
    wait_while_hung(path);
    return NEXT(stat)(path, facts);
}

int access(const char *path, int mode) {
    wait_while_hung(path);
    return NEXT(access)(path, mode);
}

void *opendir(const char *path) {
    wait_while_hung(path);
    return NEXT(opendir)(path);
}

char *realpath(const char *path, char *resolved) {
    wait_while_hung(path);
    return NEXT(realpath)(path, resolved);
}
