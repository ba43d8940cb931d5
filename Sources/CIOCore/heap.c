/* The C library's heap. */
#include "ciocore.h"

#include <malloc.h>

void cio_heap_trim(void) {
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

void cio_heap_map_large_blocks(void) {
#ifdef __GLIBC__
    /* Setting one threshold stops glibc from adjusting either. It would keep the second at twice the first. */
    (void)mallopt(M_MMAP_THRESHOLD, 1 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, 2 << 20);
#endif
}
