/* Connects each process to the switchboard, a file that it shares with the check (switchboard.py).
 *
 * The file is mapped before main, so it stays usable after a worker has given up its user and its system calls.
 * No descriptor stays open, because the tests count descriptors.
 */
#include "mutations.h"

#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

struct switch_state {
    uint8_t is_on;
    uint8_t is_affecting;
};

static volatile struct switch_state *board;

static int open_beside_program(void) {
    static const char name[] = "/switchboard";
    char path[PATH_MAX + sizeof name] = {0};
    if (readlink("/proc/self/exe", path, PATH_MAX) <= 0) return -1;
    strcpy(strrchr(path, '/'), name);
    return open(path, O_RDWR);
}

/* Some tests copy the programs, and some clear the environment. Without the file, every switch is off. */
__attribute__((constructor)) static void map_switchboard(void) {
    const char *path = getenv("PIKO_SWITCHBOARD");
    int file = path ? open(path, O_RDWR) : open_beside_program();
    if (file < 0) return;
    struct stat status;
    if (fstat(file, &status) == 0) {
        void *memory = mmap(NULL, (size_t)status.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        if (memory != MAP_FAILED) board = memory;
    }
    close(file);
}

bool mutation_is_on(int number) {
    if (!board) return false;
    /* Writing each time would make the processes compete for the cache line. */
    if (!board[number].is_affecting) board[number].is_affecting = 1;
    return board[number].is_on;
}

bool mutation_true(int number, bool value) { return value || mutation_is_on(number); }

bool mutation_false(int number, bool value) { return value && !mutation_is_on(number); }
