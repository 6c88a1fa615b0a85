/* Expands the integration registry into the table of integration types and the order in which they
 * are validated. */
#include "dispatch/notify/receiver.h"

#define BUILT(kind, row, ...) [kind] = &(row),
const struct receiver_type *const receiver_types[RECEIVER_KINDS] = { RECEIVERS(BUILT) };

#define CHECKED(kind, row, built, checked, ...) [checked] = (kind),
const enum receiver_kind receiver_check_order[RECEIVER_KINDS] = { RECEIVERS(CHECKED) };
