/* The C library's heap.
 *
 * A request touches objects all over the heap, and most of them miss the TLB. So a busy process moves the start of its heap into
 * huge pages, one at a time. That fills the holes in it, which go back to the kernel when the load is over. A quiet process pays
 * nothing.
 */
#include "cio_cache.h"
#include "internal.h"

#include <fcntl.h>
#include <malloc.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25 /* Linux 6.1 */
#endif
#define HUGE_BYTES ((uintptr_t)2 << 20)
#define HUGE_PAGES_MAX 16u
/* A loop is busy if it has so many events within that time. */
#define BUSY_EVENTS 1024u
#define BUSY_NS 200000000ull
#define QUIET_NS 20000000000ull
/* The kernel may have to compact memory. The next page waits so many times as long as the last one took. */
#define PAUSE_FACTOR 100u
/* Free bytes that stay at the top of the heap. */
#define SPARE_BYTES (2 << 20)
#define BUSY_SPARE_BYTES (8 << 20)

static struct {
    uintptr_t start; /* 0: no huge pages */
    uint32_t next_page;
    uint64_t events, counted_since, paused_until;
    uint64_t quiet_at; /* 0: not busy */
} huge;

/* Setting one threshold stops glibc from adjusting either. */
static void set_thresholds(int spare_bytes) {
#ifdef __GLIBC__
    (void)mallopt(M_MMAP_THRESHOLD, 1 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, spare_bytes);
#else
    (void)spare_bytes;
#endif
}

void cio_heap_follow_load(void) {
    /* MADV_COLLAPSE ignores the machine's setting. */
    char setting[64] = {0};
    int file = open("/sys/kernel/mm/transparent_hugepage/enabled", O_RDONLY | O_CLOEXEC);
    if (file < 0) return;
    bool is_allowed = read(file, setting, sizeof setting - 1) > 0 && strstr(setting, "[never]") == NULL;
    close(file);
    if (is_allowed && getpagesize() == 4096) huge.start = ((uintptr_t)sbrk(0) + HUGE_BYTES - 1) & ~(HUGE_BYTES - 1);
}

static uintptr_t whole_huge_pages(void) {
    uintptr_t end = (uintptr_t)sbrk(0);
    return end > huge.start ? (end - huge.start) / HUGE_BYTES : 0;
}

static void collapse_next(uint64_t now) {
    uintptr_t count = whole_huge_pages();
    if (count == 0 || now < huge.paused_until) return;
    if (huge.next_page >= count || huge.next_page == HUGE_PAGES_MAX) huge.next_page = 0;
    (void)madvise((void *)(huge.start + huge.next_page++ * HUGE_BYTES), HUGE_BYTES, MADV_COLLAPSE);
    huge.paused_until = now + (cio_clock_monotonic() - now) * PAUSE_FACTOR;
}

/* glibc would shrink and grow the heap with every large response, and fault the same pages in again. */
static void be_busy(uint64_t now) {
    if (huge.quiet_at == 0) set_thresholds(BUSY_SPARE_BYTES);
    huge.quiet_at = now + QUIET_NS;
    collapse_next(now);
}

uint64_t heap_note_load(uint32_t events, uint64_t now) {
    if (huge.start == 0) return UINT64_MAX;
    if ((huge.events += events) >= BUSY_EVENTS) {
        if (now - huge.counted_since <= BUSY_NS) be_busy(now);
        huge.events = 0;
        huge.counted_since = now;
    }
    if (huge.quiet_at != 0 && huge.quiet_at <= now) {
        huge.quiet_at = 0;
        set_thresholds(SPARE_BYTES);
        cio_heap_trim();
    }
    return huge.quiet_at == 0 ? UINT64_MAX : huge.quiet_at;
}

void cio_heap_trim(void) {
    /* It would split the huge pages. A small heap can wait for the end of the load. */
    if (huge.quiet_at != 0 && whole_huge_pages() <= HUGE_PAGES_MAX) return;
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

void cio_heap_map_large_blocks(void) { set_thresholds(SPARE_BYTES); }
