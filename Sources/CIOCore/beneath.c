/* Opening files without leaving a folder. */
#include "ciocore.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

int cio_open_beneath(int folder, const char *path) {
    struct open_how how = {
        .flags = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY,
        .resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS,
    };
    /* EAGAIN: a rename elsewhere kept the kernel from proving that ".." in a link stays inside. */
    for (int attempt = 0; attempt < 8; attempt++) {
        long result = syscall(SYS_openat2, folder, path, &how, sizeof how);
        if (result >= 0) return (int)result;
        if (errno != EAGAIN && errno != EINTR) break;
    }
    return -errno;
}

int cio_open_name(const char *path) {
    int result = open(path, O_PATH | O_CLOEXEC | O_NOFOLLOW);
    return result < 0 ? -errno : result;
}
