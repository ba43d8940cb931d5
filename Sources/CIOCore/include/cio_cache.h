/* Fewer misses in the processor's caches. */
#ifndef CIO_CACHE_H
#define CIO_CACHE_H

#include <stddef.h>

/* Uses huge pages while the process is busy. Only for a process whose loops all run on one thread. It reads a file. */
void cio_heap_follow_load(void);

/* A hint, which is harmless for any address. */
static inline void cio_prefetch(const void *start, size_t bytes) {
    for (size_t offset = 0; offset < bytes; offset += 64) __builtin_prefetch((const char *)start + offset);
}

#endif
