/* The switches that script/check mutations puts into its copy of the source. */
#pragma once

#include <stdbool.h>

/* Whether this switch is on. Also notes that the switch would have changed the running test. */
bool mutation_is_on(int number);

/* The value of a condition, unless the switch forces it. If it has that value anyway, the test is not affected. */
bool mutation_true(int number, bool value);
bool mutation_false(int number, bool value);
