// Preloaded. Reads of one file fail with EIO, as long as $PIKO_BAD_BLOCKS is a hard link to it.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t read(int file, void *bytes, size_t count) {
    const char *link = getenv("PIKO_BAD_BLOCKS");
    struct stat bad, own;
    if (link && stat(link, &bad) == 0 && fstat(file, &own) == 0 && own.st_ino == bad.st_ino && own.st_dev == bad.st_dev) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_read, file, bytes, count);
}
