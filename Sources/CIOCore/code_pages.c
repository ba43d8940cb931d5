/* Unmaps the code and constants that a program touched while it started. The kernel maps a page again when it is next used. */
#include "ciocore.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

static bool starts_with(const char *line, const char *word) { return strncmp(line, word, strlen(word)) == 0; }

void cio_code_pages_release(void) {
    FILE *file = fopen("/proc/self/smaps", "re");
    if (file == NULL) return;
    char *line = NULL;
    size_t size = 0;
    uintptr_t start = 0, end = 0;
    bool equals_file = false;
    while (getline(&line, &size, file) > 0) {
        char *rest;
        uintptr_t address = (uintptr_t)strtoumax(line, &rest, 16);
        if (*rest == '-') {
            start = address;
            end = (uintptr_t)strtoumax(rest + 1, &rest, 16);
            equals_file = (starts_with(rest, " r-xp") || starts_with(rest, " r--p")) && strstr(rest, " /") != NULL;
        } else if (starts_with(line, "Anonymous:") || starts_with(line, "Swap:")) {
            /* Relocations and breakpoints live in private copies, which would be lost. */
            if (strstr(line, " 0 kB") == NULL) equals_file = false;
        } else if (starts_with(line, "Rss:")) {
            /* Emulators report zero for everything. */
            if (strstr(line, " 0 kB") != NULL) equals_file = false;
        } else if (starts_with(line, "VmFlags:") && equals_file) {
            (void)madvise((void *)start, end - start, MADV_DONTNEED);
        }
    }
    free(line);
    (void)fclose(file);
}
