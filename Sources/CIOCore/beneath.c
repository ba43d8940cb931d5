/* Opening files without leaving a folder. */
#include "ciocore.h"

#include <errno.h>
#include <fcntl.h>

int cio_open_child(int folder, const char *name, bool passes) {
    int result = openat(folder, name, O_CLOEXEC | O_NOFOLLOW | (passes ? O_PATH | O_DIRECTORY : O_RDONLY | O_NONBLOCK | O_NOCTTY));
    return result < 0 ? -errno : result;
}

int cio_open_name(const char *path) {
    int result = open(path, O_PATH | O_CLOEXEC | O_NOFOLLOW);
    return result < 0 ? -errno : result;
}
