/* Test scripts in upstream's language: load samples, evaluate queries, compare. Behind
 * `tocsinctl test promql` and the conformance runner.
 *
 * A script runs on a store of its own in memory. Every eval block is one case; a failed one is reported and the script goes
 * on. What is no script at all (a line that says nothing, samples that cannot be loaded) ends it. */
#ifndef TOCSIN_PROMQL_TESTSCRIPT_H
#define TOCSIN_PROMQL_TESTSCRIPT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"
#include "model/histogram.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>

struct testscript_counts {
    size_t passed, failed; /* eval blocks */
};
/* Failures are appended to `report`, one line each: "line N: query: what differs". False: the script cannot go on; err has
 * the line. */
MUST_CHECK bool testscript_run(struct str text, struct buf *report,
                               struct testscript_counts *counts, struct err *err);

/* ---- series and their samples as a line describes them, here and in unit tests of rules ---- */

struct script_item {
    bool omitted; /* a gap */
    double v;
    struct float_histogram *h;
    bool hint_stated;
};
struct script_line {
    struct labels labels;
    bool is_start_times; /* metric@st: `starts` are offsets in ms, has_start per position */
    struct script_item *v;
    int64_t *starts;
    bool *has_start;
    size_t n;
};
#define SCRIPT_ITEMS_MAX 1000000
/* "metric{a=\"b\"} 1 2+1x5 _ stale {{sum:1 count:1}}"; everything in the arena. */
MUST_CHECK bool script_line_parse(struct arena *a, struct str text, struct script_line *out,
                                  struct err *err);
/* The same, but only the first `wanted` samples are kept, and count for the limit: "0x10000000" is how people say "for ever". */
MUST_CHECK bool script_line_parse_first(struct arena *a, struct str text, size_t wanted,
                                        struct script_line *out, struct err *err);
/* A histogram as such a line would have it, but for the order of its parts. */
void script_histogram_write(struct buf *out, const struct float_histogram *h);

#endif
