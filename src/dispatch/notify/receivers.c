/* The table of the kinds, in its two orders. */
#include "dispatch/notify/receiver.h"

#define BUILT(kind, row, ...) [kind] = &(row),
const struct receiver_row *const receiver_rows[RECEIVER_KINDS] = { RECEIVERS(BUILT) };

#define CHECKED(kind, row, built, checked, ...) [checked] = (kind),
const enum receiver_kind receiver_check_order[RECEIVER_KINDS] = { RECEIVERS(CHECKED) };
