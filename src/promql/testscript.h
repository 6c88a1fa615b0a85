/* Runs scripts in Prometheus's PromQL test language, which load samples, evaluate queries and
 * compare the results. `tocsinctl test promql` and the conformance tests use it.
 *
 * Each script has its own in-memory storage and runs on the calling thread. Every eval block is one
 * test case. A failed case is reported and the script continues. A syntax error or a sample that
 * cannot be loaded ends the script. */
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
    size_t passed, failed; /* Numbers of eval blocks. */
};

/* Runs a script and adds to *counts. Appends a line "line N: query: difference" to report for each
 * failed case. Returns false, with the line number in err, if the script cannot continue. */
MUST_CHECK bool testscript_run(struct str text, struct buf *report,
                               struct testscript_counts *counts, struct err *err);

/* ---- Series notation, which rule unit tests also use ---- */

struct script_item {
    bool omitted; /* There is no sample at this position. */
    double v;
    struct float_histogram *h;
    bool hint_stated;
};
struct script_line {
    struct labels labels;

    /* The line has the form metric@st. Then `v` is NULL, `starts` holds offsets in milliseconds,
     * and has_start marks the positions that have one. */
    bool is_start_times;
    struct script_item *v;
    int64_t *starts;
    bool *has_start;
    size_t n;
};
#define SCRIPT_ITEMS_MAX 1000000

/* Parses a line such as `metric{a="b"} 1 2+1x5 _ stale {{sum:1 count:1}}` into the arena. Fails on
 * a syntax error, or with ERR_LIMIT above SCRIPT_ITEMS_MAX samples. */
MUST_CHECK bool script_line_parse(struct arena *arena, struct str text, struct script_line *out,
                                  struct err *err);

/* Like script_line_parse(), but keeps only the first `wanted` samples. Only those count towards the
 * limit, because users write "0x10000000" for a series that never ends. */
MUST_CHECK bool script_line_parse_first(struct arena *arena, struct str text, size_t wanted,
                                        struct script_line *out, struct err *err);

/* Like script_line_parse(), but also accepts the start times that a `load` command may have. */
MUST_CHECK bool script_line_parse_load(struct arena *arena, struct str text,
                                       struct script_line *out, struct err *err);

/* Appends h in series notation, with its fields in a fixed order. */
void script_histogram_write(struct buf *out, const struct float_histogram *h);

#endif
