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

/* A handshake frees over a thousand blocks. `lent` has the two latest record buffers, so that only those are measured. */
static _Thread_local __attribute__((tls_model("initial-exec"))) struct {
    void *spares[SPARES_MAX], *lent[2];
    unsigned spare_count;
} pool;

static __attribute__((noinline)) void *lend(void) {
    pool.lent[1] = pool.lent[0];
    return pool.lent[0] = pool.spare_count > 0 ? pool.spares[--pool.spare_count] : malloc(BUFFER_BYTES);
}

/* The address may have gone to a block of another size since it was lent. */
static __attribute__((noinline)) void take_back(void *block) {
    if (pool.lent[0] == block) pool.lent[0] = pool.lent[1];
    pool.lent[1] = NULL;
    size_t size = pool.spare_count < SPARES_MAX ? malloc_usable_size(block) : 0;
    if (size >= BUFFER_BYTES && size < BUFFER_BYTES + ROUNDING_MAX)
        pool.spares[pool.spare_count++] = block;
    else
        free(block);
}

static void *allocate(size_t size, const char *file, int line) {
    (void)file, (void)line;
    if (size <= BUFFER_BYTES_MIN || size > BUFFER_BYTES) return size == 0 ? NULL : malloc(size);
    return lend();
}

static void *reallocate(void *block, size_t size, const char *file, int line) {
    return block == NULL ? allocate(size, file, line) : realloc(block, size);
}

static void release(void *block, const char *file, int line) {
    (void)file, (void)line;
    if (block == NULL) return;
    if (block == pool.lent[0] || block == pool.lent[1])
        take_back(block);
    else
        free(block);
}

void ctls_reuse_record_buffers(void) { (void)CRYPTO_set_mem_functions(allocate, reallocate, release); }
