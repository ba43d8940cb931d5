/* Keeps two of OpenSSL's record buffers for its next use.
 *
 * Sessions free their buffers after each record, so that idle ones hold none. They are too large for malloc's own cache, and each
 * new one would be cold in the processor's.
 */
#include "tls.h"

#include <malloc.h>
#include <stdlib.h>

/* A record buffer has 16 KiB and some overhead. */
enum { BUFFER_BYTES_MIN = 16384, BUFFER_BYTES = 17408, ROUNDING_MAX = 64, SPARES_MAX = 2 };

static _Thread_local void *spares[SPARES_MAX];
static _Thread_local unsigned spare_count;

static void *allocate(size_t size, const char *file, int line) {
    (void)file, (void)line;
    if (size <= BUFFER_BYTES_MIN || size > BUFFER_BYTES) return size == 0 ? NULL : malloc(size);
    return spare_count > 0 ? spares[--spare_count] : malloc(BUFFER_BYTES);
}

static void *reallocate(void *block, size_t size, const char *file, int line) {
    return block == NULL ? allocate(size, file, line) : realloc(block, size);
}

static void release(void *block, const char *file, int line) {
    (void)file, (void)line;
    size_t size = spare_count < SPARES_MAX ? malloc_usable_size(block) : 0;
    if (size >= BUFFER_BYTES && size < BUFFER_BYTES + ROUNDING_MAX)
        spares[spare_count++] = block;
    else
        free(block);
}

void ctls_reuse_record_buffers(void) { (void)CRYPTO_set_mem_functions(allocate, reallocate, release); }
