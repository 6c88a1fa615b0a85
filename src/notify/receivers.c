/* Expands the integration registry into the table of integration types. */
#include "notify/receiver.h"

#define BUILT(kind, row, ...) [kind] = &(row),
const struct receiver_type *const receiver_types[RECEIVER_KINDS] = { RECEIVERS(BUILT) };
