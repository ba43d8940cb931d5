// Gives the library's test driver mallinfo2, which the Glibc module lacks.
#include <malloc.h>
