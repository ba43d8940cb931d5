/* Asks the core for a loop on io_uring, and prints which backend it got and why. */
#include "ciocore.h"

#include <stdio.h>

int main(void) {
    struct cio_loop_options options = {.backend = CIO_BACKEND_IO_URING};
    cio_loop *loop;
    char reason[256];
    int result = cio_loop_create(&loop, &options, reason, sizeof reason);
    puts(reason);
    return result != 0;
}
