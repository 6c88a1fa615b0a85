/* Sends PromQL queries to a server, and reads and prints their results in promtool's formats.
 * Results are allocated in ctl->arena. A function without an err parameter reports errors in
 * ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_QUERY_INT_H
#define TOCSIN_CMD_TOCSINCTL_QUERY_INT_H

#include "cmd/tocsinctl/compat/promtool_int.h"

/* ---- Queries (query_cmd.c) ---- */

/* Parses Unix seconds or an RFC 3339 time into milliseconds. */
MUST_CHECK bool promtool_parse_time(struct str text, wall_ms *t, struct err *err);

/* Parses the value of a time flag. Leaves *t unchanged if text is empty. `what` names the time in
 * the error message, for example "start". */
MUST_CHECK bool promtool_flag_time(struct ctl *ctl, struct str text, const char *what, wall_ms *t);

/* The parameters of a query. */
struct promtool_query {
    struct str server, expr;
    wall_ms start, end;
    int64_t step_ms;
};

struct promtool_result {
    struct str result_type;
    struct str result; /* The JSON of data.result, or of data if that is an array. */
};

/* Runs a range query on query->server. Fails if the request fails or the server returns an
 * error. */
MUST_CHECK bool promtool_fetch_range(struct ctl *ctl, const struct promtool_query *query,
                                     struct promtool_result *result);

/* Runs an instant query at the time query->end. Fails like a range query. */
MUST_CHECK bool promtool_fetch_instant(struct ctl *ctl, const struct promtool_query *query,
                                       struct promtool_result *result);

/* ---- Query results (results.c) ---- */

struct promtool_series {
    struct labels labels;          /* Allocated in the reader's arena. */
    struct str point;              /* The JSON of the point, in a vector. */
    struct str floats, histograms; /* The JSON arrays of points, in a matrix. */
};

/* Reads one series of a vector or matrix. Errors are recorded in the reader. */
struct promtool_series promtool_read_series(struct json_reader *reader);

/* Reads one float point, sets *t and returns the value. Errors are recorded in the reader. */
double promtool_read_point(struct json_reader *reader, wall_ms *t);

/* Appends labels in the form name{a="b", c="d"}. */
void promtool_write_metric(struct buf *out, struct labels labels);

/* Appends a query result to ctl->out as text. `type` is the API's resultType. Fails if the JSON is
 * malformed. */
MUST_CHECK bool promtool_print_text(struct ctl *ctl, struct str type, struct str result);

/* Appends a query result to ctl->out as JSON. `type` is empty for an array of label sets or
 * strings. */
MUST_CHECK bool promtool_print_json(struct ctl *ctl, struct str type, struct str result);

#endif
