/* The C library's heap. */
#include "ciocore.h"

#include <malloc.h>

void cio_heap_trim(void) {
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}
