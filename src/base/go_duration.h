/* Durations in the syntax of Go programs: "1h30m", "1.5s", "100ms". Command-line flags and some
 * configuration fields use it. model/duration.h wraps the parser with error messages. Both
 * functions may be called on any thread. */
#ifndef TOCSIN_BASE_GO_DURATION_H
#define TOCSIN_BASE_GO_DURATION_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

enum go_duration_fault {
    GO_DURATION_OK,
    GO_DURATION_INVALID,
    GO_DURATION_NO_UNIT,
    GO_DURATION_UNKNOWN_UNIT
};

/* Parses a duration into nanoseconds. The units are ns, us (or µs), ms, s, m and h, and also d and
 * w if long_units is true. Sets *ns only on success. For GO_DURATION_UNKNOWN_UNIT, *unit is the
 * offending slice of the text. A value outside int64_t is GO_DURATION_INVALID. */
enum go_duration_fault go_duration_read(struct str text, bool long_units, int64_t *ns,
                                        struct str *unit);

/* Appends the canonical text of a duration: "3h30m0s", "1.5s", "100ms" or "0s". */
void go_duration_write(struct buf *b, int64_t ns);

#endif
