/* The PromQL parser and query engine. A caller uses them as follows:
 *
 *     expr = promql_parse(text, features, &err);
 *     promql_run(expr, &run, &result, &err);
 *     ... read result->series ...
 *     promql_result_free(result);
 *
 * The engine evaluates one series at a time over all steps of the query. A selector reads the
 * samples of a series into arrays, range functions slide a window over them, and aggregations
 * consume each series as it arrives. An instant query is evaluated as a range with one step. A
 * long range over short-lived series is evaluated in time slices.
 *
 * The length and depth of an expression are limited, as are the samples and bytes that a query may
 * hold. The engine does not enforce a timeout itself. The caller sets the `stop` flag, which the
 * engine polls between series and within long ones.
 *
 * Each query runs on one thread. Parsed expressions are immutable, and any number of concurrent
 * queries may share an expression and a storage. */
#ifndef TOCSIN_PROMQL_PROMQL_H
#define TOCSIN_PROMQL_PROMQL_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json/writer.h"
#include "base/str.h"
#include "model/storage/storage.h"
#include "promql/ast.h"
#include "resource/memory_policy.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PROMQL_DEPTH_MAX        1000
#define PROMQL_NODES_MAX        100000
#define PROMQL_LOOKBACK_MS      300000
#define PROMQL_SAMPLES_MAX      50000000
#define PROMQL_SUBQUERY_STEP_MS 60000
#define PROMQL_STEPS_MAX        11000 /* Limit on (end - start) / step in the HTTP API. */
#define PROMQL_MEMORY_MAX       ((size_t)2 << 30)

/* A result lists at most this many empty selectors. */
#define PROMQL_EMPTY_SELECTORS_MAX 32

/* As in Prometheus, a duration must fit into 64 bits of nanoseconds. */
#define PROMQL_DURATION_MAX_S 9223372036.854775

/* Bits for the values of --enable-feature. */
enum promql_features {
    PROMQL_EXPERIMENTAL_FUNCTIONS = 1, /* promql-experimental-functions */
    PROMQL_DELAYED_NAME_REMOVAL = 2,   /* promql-delayed-name-removal */
    PROMQL_FILL_MODIFIERS = 8,         /* promql-binop-fill-modifiers */
    PROMQL_START_TIMES = 16,           /* use-start-timestamps */
    PROMQL_TYPE_AND_UNIT = 32,         /* type-and-unit-labels */
    PROMQL_PER_STEP_STATS = 64,        /* promql-per-step-stats */
    PROMQL_X_FUNCTIONS = 128,          /* --query.enable-x-functions */
};

/* Returns the bit for a feature name, or 0 if it is not a PromQL feature. */
unsigned promql_feature(struct str name);

/* promql_list_features() calls visit for each language element in the categories "promql",
 * "promql_operators" and "promql_functions". `on` is false if the element needs a feature that is
 * not enabled. */
typedef void promql_feature_visit(void *arg, const char *category, struct str name, bool on);
void promql_list_features(unsigned features, promql_feature_visit *visit, void *arg);

/* ---- Expressions ---- */

struct promql_expr;

/* Parses and type-checks a copy of text. The caller frees the result with promql_expr_free(). On
 * failure, returns NULL. The error is ERR_LIMIT if the text is too long, and otherwise ERR_INVALID
 * with the text "LINE:COL: parse error: ..." and with err->line and err->column set. */
MUST_CHECK struct promql_expr *promql_parse(struct str text, unsigned features, struct err *err);

/* Like promql_parse(), for expressions that share one limit on the cost of compiling regular
 * expressions (base/regex/effort.h). Adds the cost to *effort, even on failure. */
MUST_CHECK struct promql_expr *promql_parse_within(struct str text, unsigned features,
                                                   size_t *effort, struct err *err);
void promql_expr_free(struct promql_expr *expr);

/* Returns an estimate of the memory of expr, including its regular expressions. */
size_t promql_expr_bytes(const struct promql_expr *expr);
const struct promql_node *promql_root(const struct promql_expr *expr);

/* Returns the text that was parsed, which belongs to expr. */
struct str promql_text(const struct promql_expr *expr);
enum promql_type promql_expr_type(const struct promql_expr *expr);

/* Parses one selector, such as name{a="b"} in a match[] parameter. The matchers are allocated in
 * the arena and must be released with matchers_deinit(). Selectors that match the empty label set,
 * such as {} and {a=""}, are accepted; the caller must reject them if necessary. */
MUST_CHECK bool promql_parse_selector(struct arena *arena, struct str text, struct matchers *out,
                                      struct err *err);

struct pattern_budget;

/* Like promql_parse() and promql_parse_selector(), for the text of a client. They also fail if the
 * budget, which may be NULL, refuses a pattern (resource/pattern_budget.h). */
MUST_CHECK struct promql_expr *promql_parse_budgeted(struct str text, unsigned features,
                                                     struct pattern_budget *budget,
                                                     struct err *err);
MUST_CHECK bool promql_parse_selector_budgeted(struct arena *arena, struct str text,
                                               struct pattern_budget *budget, struct matchers *out,
                                               struct err *err);

/* Parses a series name such as name{a="b"}, which may use only the = operator. The labels are
 * allocated in the arena. */
MUST_CHECK bool promql_parse_metric(struct arena *arena, struct str text, struct labels *out,
                                    struct err *err);

/* These functions append the node as canonical one-line text, as indented text, and as the JSON of
 * /api/v1/parse_query. */
void promql_print(struct buf *out, const struct promql_node *node);
void promql_print_pretty(struct buf *out, const struct promql_node *node);
void promql_print_json(struct json_writer *w, const struct promql_node *node);

/* ---- Query execution ---- */

enum promql_stop { PROMQL_CONTINUE, PROMQL_CANCELLED, PROMQL_TIMED_OUT };

struct result_cache;

/* The parameters of one query. */
struct promql_run {
    struct storage *storage;
    int64_t start_ms, end_ms, step_ms; /* An instant query has start == end and step 0. */
    bool is_range;                     /* Return a matrix, even for a single step. */
    int64_t lookback_ms;               /* 0 selects PROMQL_LOOKBACK_MS. */

    /* The default subquery step, normally the global evaluation interval. 0 selects
     * PROMQL_SUBQUERY_STEP_MS. */
    int64_t subquery_step_ms;
    size_t samples_max;           /* 0 selects PROMQL_SAMPLES_MAX. */
    size_t memory_max_bytes;      /* 0 selects PROMQL_MEMORY_MAX. */
    struct memory_policy *memory; /* Optional. Must outlive the result. */
    enum memory_class memory_class;
    struct client_charge *charge; /* Optional. It is charged, and must outlive the result. */
    unsigned features;
    const _Atomic int *stop; /* Optional. Holds an enum promql_stop. */

    /* Optional (result_cache.h). The statistics then cover only the steps that were evaluated. */
    struct result_cache *cache;

    /* Fill promql_result.empty_selectors. This must not be combined with a cache. */
    bool lists_empty_selectors;

    /* These fields let tests compare the optimizations with plain evaluation. The first disables
     * time slices, the narrowing of operands and the caches. The second, if it is not 0, replaces
     * the size at which a time slice is split, and permits slices of only two steps. */
    bool unoptimized;
    size_t slice_bytes;
};

struct promql_series {
    struct labels labels;
    const int64_t *t; /* Timestamps of the n floats in v. */
    const double *v;
    size_t n;
    const int64_t *ht; /* Timestamps of the hn histograms in h. */
    const struct float_histogram *const *h;
    size_t hn;
    bool drop_name; /* Used within the engine. It is false in a result. */
};

/* Query statistics. Fields that end in _s are durations in seconds. */
struct promql_stats {
    double eval_s, sort_s, prepare_s, inner_s;
    uint64_t samples_total, samples_peak, samples_read;
    size_t memory_peak_bytes;

    /* Samples read at each of the steps_count steps, or NULL without PROMQL_PER_STEP_STATS. */
    uint64_t *per_step;
    size_t steps_count;
    int64_t start_ms, step_ms;
};

/* The result of a query. It owns everything that it points to, except for the memory policy. */
struct promql_result {
    enum promql_type type;
    int64_t t; /* The timestamp of a scalar or string. */
    double scalar;
    struct str string;

    /* A vector has one sample per series, in evaluation order. A matrix is sorted by labels. */
    struct promql_series *series;
    size_t n;

    /* Formatted annotations, including positions, in order of first appearance. */
    struct str_list warnings, infos;

    /* On request, the distinct selectors that the expression needs and that found no sample at any
     * step, in text order (empty_selectors.c). */
    struct str_list empty_selectors;
    struct promql_stats stats;
    struct arena arena;
    struct memory_reservation memory;
};

/* Evaluates expr. The caller frees *out with promql_result_free().
 *
 * If other work holds the memory that the query needs, it frees its own, waits and starts again.
 *
 * On failure, *out is NULL. ERR_INVALID is an execution error or an expression type that a range
 * query does not accept. ERR_LIMIT, ERR_CANCELLED and ERR_TIMEOUT use Prometheus's messages where
 * those exist. Storage errors are passed through. */
MUST_CHECK bool promql_run(const struct promql_expr *expr, const struct promql_run *run,
                           struct promql_result **out, struct err *err);
void promql_result_free(struct promql_result *result);

/* Returns the start of the time range that an instant query at run->start_ms reads, in Unix
 * milliseconds, or INT64_MAX if it reads nothing or has an invalid duration. It uses no storage. */
int64_t promql_oldest_time(const struct promql_expr *expr, const struct promql_run *run);

/* Appends v as the HTTP API formats it: in decimal notation if 0.000001 <= |v| < 1e21, and
 * otherwise with an exponent. */
void promql_write_value(struct buf *out, double v);

/* Appends h in the format of the HTTP API: {"count":"..","sum":"..","buckets":[..]}. */
void promql_write_histogram(struct buf *out, const struct float_histogram *h);

#endif
