/* What the endpoints of /api/v1 share. One that answers at once:
 *
 *     void v1_status_flags(struct api_call *c)
 *     {
 *         struct json_writer w;
 *         v1_begin(c, &w);
 *         jw_object(&w);
 *         ...
 *         v1_end(c, &w);
 *     }
 *
 * Whatever answers ends the call, v1_bad() and a parameter that is refused included: return then, and touch nothing of it. */
#ifndef TOCSIN_SERVER_API_V1_V1_INT_H
#define TOCSIN_SERVER_API_V1_V1_INT_H

#include "server/api/v1.h"
#include "server/api/v1/routes_int.h"

/* ---- the endpoints: a row each in routes_int.h ---- */

typedef void v1_handler(struct api_call *c);
#define V1_DECLARE(methods, path, handler, ...) v1_handler handler;
V1_ROUTES(V1_DECLARE)

bool v1_is_served(const struct api_v1 *v, unsigned flags); /* a row with these */

/* ---- answers ---- */

/* {"status":"error","errorType":...,"error":...}. Always false, so that `return v1_bad(...)` reads well. */
bool v1_error(struct api_call *c, int status, const char *type, const char *fmt, ...)
    PRINTF_LIKE(4, 5);
bool v1_bad(struct api_call *c, const char *fmt, ...) PRINTF_LIKE(2, 3); /* 400, bad_data */
bool v1_storage_error(struct api_call *c, const struct err *err);
/* {"status":"success","data": what is written in between }. For answers of up to 64 KiB or so. */
void v1_begin(struct api_call *c, struct json_writer *w);
void v1_end(struct api_call *c, struct json_writer *w);
void v1_answer(struct api_call *c, struct str data_json,
               const struct str_list *warnings); /* the same, with warnings */
/* A result, pulled; takes it. */
void v1_answer_result(struct api_call *c, struct promql_result *r);
/* Lists of texts or label sets, pulled; in the arena of the request, or in `take`. */
void v1_answer_strs(struct api_call *c, struct strs list, bool truncated);
void v1_answer_series(struct api_call *c, struct labels *v, size_t n, bool truncated,
                      struct arena *take);
void v1_write_time(struct buf *out, int64_t ms);

/* ---- parameters: false, and the call is answered, if one is bad ---- */

struct str v1_param(const struct api_call *c, const char *name); /* the first; empty if absent */
MUST_CHECK bool v1_form_valid(
    struct api_call *c); /* for endpoints that refuse a form with a bad pair; most take the rest */
MUST_CHECK bool v1_time_param(struct api_call *c, const char *name, int64_t fallback, int64_t *ms);
MUST_CHECK bool v1_needed_time_param(struct api_call *c, const char *name, int64_t *ms);
MUST_CHECK bool v1_duration_param(struct api_call *c, const char *name,
                                  int64_t *ms);                    /* seconds or "5m" */
MUST_CHECK bool v1_limit_param(struct api_call *c, size_t *limit); /* 0: none */
MUST_CHECK bool v1_query_param(struct api_call *c,
                               const char *before_errors); /* the expression, in the job */
/* One more set of the job, which has room for it. *effort: of the request's regular expressions so far. */
MUST_CHECK bool v1_add_selector(struct api_call *c, struct str text, size_t *effort,
                                struct err *err);
/* Every match[] as one set of the job. */
enum v1_match {
    V1_MATCH_SOME,
    V1_MATCH_ANY,   /* {} or {job=~".*"} will do, which means every series */
    V1_MATCH_PLAIN, /* as the first, but errors do not name the parameter */
};
MUST_CHECK bool v1_match_params(struct api_call *c, enum v1_match how);
MUST_CHECK bool v1_has_match(struct api_call *c); /* the form is valid and has one at least */

/* ---- what runs on a query thread ---- */

struct api_v1_job *v1_job(struct api_call *c); /* the call's job, made when first asked for */
void v1_run(struct api_call *c, void (*work)(struct api_call *c)); /* goes on in `work`, there */
void v1_run_upkeep(struct api_call *c,
                   void (*work)(struct api_call *c)); /* the same, and never shed */
void v1_run_on(struct api_call *c, enum api_v1_threads threads, void (*work)(struct api_call *c));
size_t v1_memory_max(const struct api_call *c);
/* The job has so much memory now, of what all queries share; what it said last counts until a pulled answer is taken or given up.
 * To be said now and then: ERR_LIMIT, or ERR_TIMEOUT if the job is to stop. */
MUST_CHECK bool v1_hold(struct api_call *c, size_t bytes, struct err *err);

#endif
