/* Parses and formats durations in two syntaxes. All functions may be called on any thread.
 *
 * Prometheus durations appear in configuration files, rules and range selectors, and are held in
 * milliseconds. They consist of integers with the units y, w, d, h, m, s and ms, in that order and
 * each at most once. "0" needs no unit.
 *
 * Go durations appear in flags, templates and a few receiver fields, and are held in nanoseconds.
 * They allow a sign, decimals and any order of units; see base/go_duration.h. */
#ifndef TOCSIN_MODEL_DURATION_H
#define TOCSIN_MODEL_DURATION_H

#include "base/buf.h"
#include "base/err.h"
#include "base/go_duration.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

/* The longest duration that upstream's int64 of nanoseconds holds, about 292 years, in ms. */
#define DURATION_MS_MAX INT64_C(9223372036854)

/* Parses a Prometheus duration. Fails with ERR_INVALID, leaving *ms unchanged, if the text is
 * malformed or exceeds DURATION_MS_MAX. The messages are those that Prometheus returns. */
MUST_CHECK bool duration_parse(struct str text, int64_t *ms, struct err *err);

/* Like duration_parse(), with an optional leading '-'. */
MUST_CHECK bool duration_parse_signed(struct str text, int64_t *ms, struct err *err);

/* Appends the canonical text of a Prometheus duration: "90d", "2w", "1m30s" or "0s". */
void duration_write(struct buf *out, int64_t ms);

/* Parses a Go duration. Fails with ERR_INVALID and a message that starts with "time: ". */
MUST_CHECK bool go_duration_parse(struct str text, int64_t *ns, struct err *err);

/* Like go_duration_parse(), and also accepts days and weeks: "5d", "1w12h". */
MUST_CHECK bool flag_duration_parse(struct str text, int64_t *ns, struct err *err);

#endif
