/* Reference counts without atomic instructions, until a second thread runs Swift code.
 *
 * Release builds of the worker and the agent are linked with --wrap for these four functions of the Swift runtime (Package.swift).
 * Nothing else calls them, so the library and the supervisor always count atomically.
 *
 * Those two programs use no Swift concurrency, and a thread for Swift code comes only from cio_guest_thread_start (ThreadTests).
 * The threads of name lookups run only C.
 */
#include "internal.h"

/* Weak, because only a wrapped program has them all. */
#define RUNTIME __attribute__((weak))
RUNTIME void *__real_swift_retain(void *object), *swift_nonatomic_retain(void *object);
RUNTIME void __real_swift_release(void *object), swift_nonatomic_release(void *object);
RUNTIME void *__real_swift_retain_n(void *object, uint32_t count), *swift_nonatomic_retain_n(void *object, uint32_t count);
RUNTIME void __real_swift_release_n(void *object, uint32_t count), swift_nonatomic_release_n(void *object, uint32_t count);

/* A pointer with one of these bits takes the atomic way. At first they are the tag bits, which only the atomic functions accept. */
static uintptr_t atomic_bits = 0xff00000000000007u;

void reference_counts_share(void) { __atomic_store_n(&atomic_bits, UINTPTR_MAX, __ATOMIC_RELAXED); }

static bool is_plain(const void *object) { return ((uintptr_t)object & __atomic_load_n(&atomic_bits, __ATOMIC_RELAXED)) == 0; }

void *__wrap_swift_retain(void *object) { return is_plain(object) ? swift_nonatomic_retain(object) : __real_swift_retain(object); }

void __wrap_swift_release(void *object) { is_plain(object) ? swift_nonatomic_release(object) : __real_swift_release(object); }

void *__wrap_swift_retain_n(void *object, uint32_t count) {
    return is_plain(object) ? swift_nonatomic_retain_n(object, count) : __real_swift_retain_n(object, count);
}

void __wrap_swift_release_n(void *object, uint32_t count) {
    is_plain(object) ? swift_nonatomic_release_n(object, count) : __real_swift_release_n(object, count);
}
