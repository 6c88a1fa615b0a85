/* The endpoints that evaluate, format and parse PromQL expressions. Parameters are checked in the
 * same order as in Prometheus, because clients see only the first error. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"

#define BAD_QUERY "invalid parameter \"query\": "

/* Reads the parameters that instant and range queries share, and copies the server's limits into
 * the job. */
static bool query_options(struct api_call *c)
{
    int64_t ms;
    struct api_v1_job *j = v1_job(c);
    if (v1_param(c, "timeout").n) {
        if (!v1_duration_param(c, "timeout", &ms))
            return false;
        if (ms <= 0) /* The timeout has already expired. */
            atomic_store_explicit(&j->stop, PROMQL_TIMED_OUT, memory_order_relaxed);
        else if (ms < j->timeout_ms)
            j->timeout_ms = ms;
    }

    j->run.lookback_ms = c->v1->query.lookback_ms;
    if (v1_param(c, "lookback_delta").n) {
        struct err err = { 0 };
        if (!api_duration_parse(v1_param(c, "lookback_delta"), &ms, &err))
            return v1_bad(c, "error parsing lookback delta duration: %s", err.text);
        if (ms > 0) /* Otherwise the server's default applies, as in Prometheus. */
            j->run.lookback_ms = ms;
    }

    j->stats = v1_param(c, "stats");
    j->run.features = c->v1->query.features;
    j->run.samples_max = c->v1->query.samples_max;
    j->run.memory_max_bytes = c->v1->query.memory_max_bytes;
    j->run.memory = c->v1->memory;
    j->run.memory_class = MEMORY_QUERIES;
    j->run.subquery_step_ms = atomic_load_explicit(&c->v1->query.interval_ms, memory_order_relaxed);
    j->run.stop = &j->stop;
    j->run.cache = j->stats.n ? NULL : c->v1->query.cache; /* Statistics must cover every step. */
    j->is_query = true;
    return true;
}

bool v1_query_param(struct api_call *c, const char *before_errors)
{
    struct err err = { 0 };
    struct api_v1_job *j = v1_job(c);
    j->expr = promql_parse(v1_param(c, "query"), c->v1->query.features, &err);
    return j->expr || v1_bad(c, "%s%s", before_errors, err.text);
}

static void work_query(struct api_call *c)
{
    struct promql_result *r;
    struct err err = { 0 };
    c->job->run.storage = c->job->storage;
    if (atomic_load_explicit(&c->job->stop, memory_order_relaxed) == PROMQL_TIMED_OUT) {
        v1_error(c, 503, "timeout", "query timed out in query execution");
        return;
    }

    if (promql_run(c->job->expr, &c->job->run, &r, &err)) {
        v1_respond_result(c, r);
        return;
    }

    c->job->failed = err;
    if (err.code == ERR_CANCELLED)
        v1_error(c, 499, "canceled", "%s", err.text);
    else
        v1_storage_error(c, &err);
}

void v1_query(struct api_call *c)
{
    struct api_v1_job *j = v1_job(c);
    if (!v1_limit_param(c, &j->limit) ||
        !v1_time_param(c, "time", wire_time_to_ms(c->now), &j->run.start_ms) || !query_options(c) ||
        !v1_query_param(c, BAD_QUERY))
        return;
    j->run.end_ms = j->run.start_ms;
    v1_run(c, work_query);
}

static bool range_params(struct api_call *c)
{
    struct api_v1_job *j = v1_job(c);
    struct promql_run *r = &j->run;
    if (!v1_limit_param(c, &j->limit) || !v1_needed_time_param(c, "start", &r->start_ms) ||
        !v1_needed_time_param(c, "end", &r->end_ms))
        return false;
    if (r->end_ms < r->start_ms)
        return v1_bad(c, "invalid parameter \"end\": end timestamp must not be before start time");

    /* As in Thanos, the default step is a whole number of seconds that yields about 250 points. */
    if (c->v1->query.min_step_ms && v1_param(c, "step").n == 0) {
        const int64_t step_ms = (r->end_ms - r->start_ms) / 250 / 1000 * 1000;
        r->step_ms = step_ms > c->v1->query.min_step_ms ? step_ms : c->v1->query.min_step_ms;
    } else if (!v1_duration_param(c, "step", &r->step_ms)) {
        return false;
    }
    if (r->step_ms <= 0)
        return v1_bad(c, "invalid parameter \"step\": zero or negative query resolution step "
                         "widths are not accepted. Try a "
                         "positive integer");
    if ((r->end_ms - r->start_ms) / r->step_ms > PROMQL_STEPS_MAX)
        return v1_bad(c, "exceeded maximum resolution of 11,000 points per timeseries. Try "
                         "decreasing the query resolution "
                         "(?step=XX)");

    r->is_range = true;
    return true;
}

void v1_query_range(struct api_call *c)
{
    if (!range_params(c) || !query_options(c) || !v1_query_param(c, BAD_QUERY))
        return;
    enum promql_type type = promql_expr_type(c->job->expr);
    if (type == PROMQL_SCALAR || type == PROMQL_VECTOR)
        v1_run(c, work_query);
    else
        v1_bad(c,
               BAD_QUERY
               "invalid expression type \"%.*s\" for range query, must be Scalar or instant Vector",
               STR_ARG(promql_type_documented(type)));
}

void v1_format_query(struct api_call *c)
{
    if (!v1_query_param(c, BAD_QUERY))
        return;

    /* Indentation can make the output hundreds of times larger than the query. */
    struct buf text = { .limit_bytes = 8 * regex_text_limit() };
    struct json_writer w;
    promql_print_pretty(&text, promql_root(c->job->expr));
    if (text.overflow) {
        v1_bad(c, BAD_QUERY "the formatted query exceeds %zu bytes", text.limit_bytes);
    } else {
        v1_begin(c, &w);
        jw_str(&w, buf_view(&text));
        v1_end(c, &w);
    }
    buf_deinit(&text);
}

void v1_parse_query(struct api_call *c)
{
    struct json_writer w;
    if (!v1_query_param(c, BAD_QUERY))
        return;
    v1_begin(c, &w);
    promql_print_json(&w, promql_root(c->job->expr));
    v1_end(c, &w);
}
