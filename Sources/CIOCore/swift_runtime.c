/* Cheaper forms of the calls to Swift's runtime that a request makes hundreds of times.
 *
 * Package.swift has the linker send these calls here (--wrap), in release builds of the worker and the agent. The library for
 * applications is linked without that, and some tests have no Swift at all, so the runtime's symbols are weak.
 * Tests/SystemTests/test_swift_runtime.py checks this file against the installed compiler.
 */
#include "swift_runtime.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

/* ---- Reference counts: not atomic, for as long as only one thread runs Swift. Both forms are the runtime's own. ------- */

static atomic_bool has_threads;

void swift_runtime_expect_threads(void) { atomic_store(&has_threads, true); }

#define WRAP(result, name, parameters, arguments)                                                                                  \
    __attribute__((weak)) result __real_swift_##name parameters;                                                                   \
    __attribute__((weak)) result swift_nonatomic_##name parameters;                                                                \
    result __wrap_swift_##name parameters {                                                                                        \
        bool is_atomic = atomic_load_explicit(&has_threads, memory_order_relaxed);                                                 \
        if (__builtin_expect(is_atomic, false)) return __real_swift_##name arguments;                                              \
        return swift_nonatomic_##name arguments;                                                                                   \
    }

WRAP(void *, retain, (void *object), (object))
WRAP(void, release, (void *object), (object))
WRAP(void *, retain_n, (void *object, uint32_t count), (object, count))
WRAP(void, release_n, (void *object, uint32_t count), (object, count))
WRAP(void *, bridgeObjectRetain, (void *object), (object))
WRAP(void, bridgeObjectRelease, (void *object), (object))

/* ---- Exclusivity: every check stays, but takes one call instead of three. -------------------------------------------- */

/* The flags, and the three words that the caller lends, are part of Swift's ABI. */
enum { ACCESS_MODIFIES = 0x1, ACCESS_LASTS = 0x20 };

struct access {
    void *address;
    struct access *next;
    uintptr_t origin; /* the caller's address, shifted left by one bit, and ACCESS_MODIFIES */
};

/* The accesses that have begun and not ended, the newest first. Tasks would need a list each, but these programs have none. */
static _Thread_local struct access *accesses __attribute__((tls_model("initial-exec")));

__attribute__((weak)) void __real_swift_beginAccess(void *address, struct access *access, uintptr_t flags, void *caller);

/* Shows both accesses to the runtime, which prints its usual report and ends the process. */
__attribute__((noinline, cold, noreturn)) static void conflict(const struct access *earlier, uintptr_t flags) {
    struct access first, second;
    __real_swift_beginAccess(earlier->address, &first, (earlier->origin & ACCESS_MODIFIES) | ACCESS_LASTS,
                             (void *)(earlier->origin >> 1));
    __real_swift_beginAccess(earlier->address, &second, flags, NULL);
    abort();
}

void __wrap_swift_beginAccess(void *address, struct access *access, uintptr_t flags, void *caller) {
    for (const struct access *earlier = accesses; earlier != NULL; earlier = earlier->next) {
        if (earlier->address == address && ((earlier->origin | flags) & ACCESS_MODIFIES) != 0) conflict(earlier, flags);
    }
    if ((flags & ACCESS_LASTS) == 0) return;
    if (caller == NULL) caller = __builtin_return_address(0);
    *access = (struct access){.address = address, .next = accesses, .origin = (uintptr_t)caller << 1 | (flags & ACCESS_MODIFIES)};
    accesses = access;
}

void __wrap_swift_endAccess(const struct access *access) {
    struct access **link = &accesses;
    while (*link != NULL && *link != access) link = &(*link)->next;
    if (*link != NULL) *link = access->next;
}
