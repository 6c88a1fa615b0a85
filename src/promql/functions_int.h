/* Descriptors of the PromQL functions. The parser uses the name and signature, and the evaluator
 * uses the implementation. The table in functions.c is constant and may be read on any thread. */
#ifndef TOCSIN_PROMQL_FUNCTIONS_INT_H
#define TOCSIN_PROMQL_FUNCTIONS_INT_H

#include "promql/ast.h"

#include <stddef.h>

struct eval;
struct frame;
struct column;
struct range_function;

/* Receives one result series. Returns false, with the evaluation error set, to stop the query. */
typedef bool column_emit(void *arg, struct column *column);

#define FUNCTION_ARGS_MAX 6
/* How far before its range an x-function, such as xrate(), looks for a sample. */
#define X_LOOKBACK_MS INT64_C(3600000)
struct promql_function {
    const char *name;
    enum promql_type returns;
    enum promql_type args[FUNCTION_ARGS_MAX];
    size_t args_count;

    /* 0 means that exactly args_count arguments are required. A positive value is the number of
     * optional trailing arguments. -1 means that the last argument may be repeated or omitted. */
    int variadic;
    bool experimental;

    /* One of Thanos's x-functions. It exists only with PROMQL_X_FUNCTIONS, and its windows begin
     * with the newest sample within X_LOOKBACK_MS before the range. */
    bool is_x_function;
    bool keeps_name;
    bool at_unsafe; /* Depends on the evaluation time even if all selectors use @. */

    double (*math)(double);             /* Applied to each float by fn_math(). */
    const struct range_function *range; /* Applied to each window. */
    bool (*vector)(struct eval *ev, const struct frame *f, const struct promql_node *n,
                   column_emit *emit, void *arg);
    bool (*scalar)(struct eval *ev, const struct frame *f, const struct promql_node *n,
                   double *out);
};

/* Returns the named function, or NULL if there is none. */
const struct promql_function *promql_function_find(struct str name);

/* Returns all functions, sorted by name, and sets *count. */
const struct promql_function *promql_functions(size_t *count);

#endif
