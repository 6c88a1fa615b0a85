/* promtool's verbs. What they have to say of files goes to stdout and stderr as they come to it, in promtool's words, because
 * scripts look for them; so the frame's buffer is flushed before anything goes to stderr. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H

#include "cmd/tocsinctl/ctl.h"

#include <stdbool.h>

#define PROMTOOL_LINT_CODE 3 /* exit code: only lint had something to say */

int promtool_check_config(struct ctl *c);
int promtool_check_rules(struct ctl *c);
int promtool_check_web_config(struct ctl *c);
int promtool_check_healthy(struct ctl *c);
int promtool_check_ready(struct ctl *c);
int promtool_check_metrics(struct ctl *c);
int promtool_check_sd(struct ctl *c);
int promtool_query_analyze(struct ctl *c);
int promtool_test_rules(struct ctl *c);
int promtool_debug_pprof(struct ctl *c);
int promtool_debug_metrics(struct ctl *c);
int promtool_debug_all(struct ctl *c);
int promtool_push_metrics(struct ctl *c);
int promtool_promql_format(struct ctl *c);
int promtool_promql_set(struct ctl *c);
int promtool_promql_delete(struct ctl *c);
int promtool_create_rule_blocks(struct ctl *c);

/* Writes what is in c->out, then this to stderr. */
void promtool_complain(struct ctl *c, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Seconds since the epoch, or RFC 3339: "cannot parse \"x\" to a valid timestamp". */
MUST_CHECK bool promtool_parse_time(struct str s, wall_ms *t, struct err *err);
/* Of the flag --start or --end ("start"); *t stays if it is empty. */
MUST_CHECK bool promtool_flag_time(struct ctl *c, struct str s, const char *what, wall_ms *t);
/* The files that a pattern names are added to the list, in the arena. */
struct promtool_files {
    struct str *v;
    size_t n, capacity;
};
MUST_CHECK bool promtool_glob(struct ctl *c, struct str pattern, struct promtool_files *files,
                              struct err *err);
struct promtool_range {
    struct str server, expr;
    wall_ms start, end;
    int64_t step_ms;
};
struct promtool_answer { /* in the program's arena */
    struct str result_type;
    struct str result; /* JSON: data.result, or data if that is a list */
};
/* Queries of a server's API; an instant one is for the end of the range. */
MUST_CHECK bool promtool_ask_range(struct ctl *c, const struct promtool_range *q,
                                   struct promtool_answer *a);
MUST_CHECK bool promtool_ask_instant(struct ctl *c, const struct promtool_range *q,
                                     struct promtool_answer *a);

/* ---- results (promtool_response.c); errors of reading stay with the reader ---- */

struct promtool_series {
    struct labels labels;          /* in the reader's arena */
    struct str point;              /* JSON; of a vector */
    struct str floats, histograms; /* JSON, lists of points; of a matrix */
};
struct promtool_series promtool_read_series(struct json_reader *r);
double promtool_read_point(struct json_reader *r, wall_ms *t); /* one of floats */
void promtool_write_metric(struct buf *out, struct labels ls); /* name{a="b", c="d"} */
/* Into c->out. `type` is the API's resultType; JSON also takes lists of label sets or texts, which have none. */
MUST_CHECK bool promtool_print_text(struct ctl *c, struct str type, struct str result);
MUST_CHECK bool promtool_print_json(struct ctl *c, struct str type, struct str result);

#endif
