/* cassets: the files of the admin page and the inspector, inside of the program.
 *
 * Why in C: `#embed` takes a file in as it is when the program is compiled, and the compiler tells the build what it took, so
 * that a change of the file is seen. Why a byte at a time: nothing that reads them has to handle a pointer; each is read once in
 * a process's life.
 */
#ifndef CASSETS_H
#define CASSETS_H

#include <stddef.h>
#include <stdint.h>

/* The files, in the order of their numbers. */
#define CASSETS_INDEX_HTML 0
#define CASSETS_APP_JS 1
#define CASSETS_TABLES_JS 2
#define CASSETS_STYLE_CSS 3
#define CASSETS_ICON_SVG 4
#define CASSETS_HEALTH_JS 5
#define CASSETS_INSPECTOR_HTML 6
#define CASSETS_INSPECTOR_CSS 7
#define CASSETS_INSPECTOR_APP_JS 8
#define CASSETS_INSPECTOR_LIST_JS 9
#define CASSETS_INSPECTOR_DETAIL_JS 10
#define CASSETS_INSPECTOR_DECODE_JS 11
#define CASSETS_INSPECTOR_CONVERT_JS 12
#define CASSETS_LISTS_JS 13
#define CASSETS_PEOPLE_JS 14
#define CASSETS_CLIENT_JS 15
#define CASSETS_VIEWS_JS 16
#define CASSETS_DIALOG_JS 17
#define CASSETS_ENDPOINTS_JS 18
#define CASSETS_EVENTS_JS 19
#define CASSETS_START_JS 20
#define CASSETS_RULES_JS 21
#define CASSETS_DEVICES_JS 22
#define CASSETS_VISITS_JS 23
#define CASSETS_COUNT 24

/* The length of a file; 0 when there is none of this number. */
size_t cassets_length(int file);

/* A byte of a file; 0 when there is none at this place. */
uint8_t cassets_byte(int file, size_t place);

/* The same for the inspector's files and its icon. */
size_t cassets_inspector_length(int file);
uint8_t cassets_inspector_byte(int file, size_t place);

#endif
