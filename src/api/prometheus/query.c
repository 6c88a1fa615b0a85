/* The endpoints that evaluate, format and parse PromQL expressions. Parameters are checked in the
 * same order as in Prometheus, because clients see only the first error. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"
#include "base/minmax.h"
#include "base/num.h"

#define BAD_QUERY "invalid parameter \"query\": "

#define START_TIMES_HEADER "X-Prometheus-Use-Start-Timestamps"

/* Lets a request header override the feature use-start-timestamps in *features. */
static bool read_start_times_header(struct api_call *call, unsigned *features)
{
    const struct str text = http_request_header(call->req, STR(START_TIMES_HEADER));
    bool enabled;
    if (text.n == 0)
        return true;
    if (!num_parse_bool(text, &enabled))
        return v1_bad_request(call, "error parsing " START_TIMES_HEADER
                                    " header: expected true or false");

    if (enabled)
        *features |= PROMQL_START_TIMES;
    else
        *features &= ~(unsigned)PROMQL_START_TIMES;
    return true;
}

/* Reads the parameters that instant and range queries share, and copies the server's limits into
 * the job. */
static bool read_common_params(struct api_call *call)
{
    int64_t ms;
    struct api_v1_job *job = v1_job(call);
    if (v1_param(call, "timeout").n) {
        if (!v1_duration_param(call, "timeout", &ms))
            return false;
        if (ms <= 0) /* The timeout has already expired. */
            atomic_store_explicit(&job->stop, PROMQL_TIMED_OUT, memory_order_relaxed);
        else if (ms < job->timeout_ms)
            job->timeout_ms = ms;
    }

    job->run.lookback_ms = call->v1->query.lookback_ms;
    if (v1_param(call, "lookback_delta").n) {
        struct err err = { 0 };
        if (!api_duration_parse(v1_param(call, "lookback_delta"), &ms, &err))
            return v1_bad_request(call, "error parsing lookback delta duration: %s", err.text);
        if (ms > 0) /* Otherwise the server's default applies, as in Prometheus. */
            job->run.lookback_ms = ms;
    }

    job->stats = v1_param(call, "stats");
    job->run.features = call->v1->query.features;
    job->run.samples_max = call->v1->query.samples_max;
    job->run.memory_max_bytes = call->v1->query.memory_max_bytes;
    job->run.memory = call->v1->memory;
    job->run.memory_class = MEMORY_QUERIES;
    job->run.subquery_step_ms =
        atomic_load_explicit(&call->v1->query.interval_ms, memory_order_relaxed);
    job->run.stop = &job->stop;
    job->run.cache =
        job->stats.n ? NULL : call->v1->query.cache; /* Statistics must cover every step. */
    if (!read_start_times_header(call, &job->run.features))
        return false;
    job->is_query = true;
    return true;
}

bool v1_query_param(struct api_call *call, const char *error_prefix)
{
    struct err err = { 0 };
    struct api_v1_job *job = v1_job(call);
    job->expr = promql_parse_budgeted(v1_param(call, "query"), call->v1->query.features,
                                      &call->patterns, &err);
    return job->expr || v1_bad_request(call, "%s%s", error_prefix, err.text);
}

static void work_query(struct api_call *call)
{
    struct promql_result *result;
    struct err err = { 0 };
    call->job->run.storage = call->job->storage;
    call->job->run.charge = call->charge;
    if (atomic_load_explicit(&call->job->stop, memory_order_relaxed) == PROMQL_TIMED_OUT) {
        v1_error(call, 503, "timeout", "query timed out in query execution");
        return;
    }

    if (promql_run(call->job->expr, &call->job->run, &result, &err)) {
        v1_respond_result(call, result);
        return;
    }

    call->job->error = err;
    if (err.code == ERR_CANCELLED)
        v1_error(call, 499, "canceled", "%s", err.text);
    else
        v1_storage_error(call, &err);
}

void v1_query(struct api_call *call)
{
    struct api_v1_job *job = v1_job(call);
    if (!v1_limit_param(call, &job->limit) ||
        !v1_time_param(call, "time", wire_time_to_ms(call->now), &job->run.start_ms) ||
        !read_common_params(call) || !v1_query_param(call, BAD_QUERY))
        return;
    job->run.end_ms = job->run.start_ms;
    v1_run(call, work_query);
}

/* Reads and checks the limit, the range and the step of a range query. */
static bool range_params(struct api_call *call)
{
    struct api_v1_job *job = v1_job(call);
    struct promql_run *run = &job->run;
    if (!v1_limit_param(call, &job->limit) ||
        !v1_required_time_param(call, "start", &run->start_ms) ||
        !v1_required_time_param(call, "end", &run->end_ms))
        return false;
    if (run->end_ms < run->start_ms)
        return v1_bad_request(
            call, "invalid parameter \"end\": end timestamp must not be before start time");

    /* As in Thanos, the default step is a whole number of seconds that yields about 250 points. */
    if (call->v1->query.min_step_ms && v1_param(call, "step").n == 0) {
        const int64_t step_ms = (run->end_ms - run->start_ms) / 250 / 1000 * 1000;
        run->step_ms = max_i64(step_ms, call->v1->query.min_step_ms);
    } else if (!v1_duration_param(call, "step", &run->step_ms)) {
        return false;
    }
    if (run->step_ms <= 0)
        return v1_bad_request(call,
                              "invalid parameter \"step\": zero or negative query resolution step "
                              "widths are not accepted. Try a "
                              "positive integer");
    if ((run->end_ms - run->start_ms) / run->step_ms > PROMQL_STEPS_MAX)
        return v1_bad_request(call,
                              "exceeded maximum resolution of 11,000 points per timeseries. Try "
                              "decreasing the query resolution "
                              "(?step=XX)");

    run->is_range = true;
    return true;
}

void v1_query_range(struct api_call *call)
{
    if (!range_params(call) || !read_common_params(call) || !v1_query_param(call, BAD_QUERY))
        return;
    enum promql_type type = promql_expr_type(call->job->expr);
    if (type == PROMQL_SCALAR || type == PROMQL_VECTOR)
        v1_run(call, work_query);
    else
        v1_bad_request(
            call,
            BAD_QUERY
            "invalid expression type \"%.*s\" for range query, must be Scalar or instant Vector",
            STR_ARG(promql_type_documented(type)));
}

void v1_format_query(struct api_call *call)
{
    if (!v1_query_param(call, BAD_QUERY))
        return;

    /* Indentation can make the output hundreds of times larger than the query. */
    struct buf text = { .limit_bytes = 8 * regex_text_limit() };
    struct json_writer w;
    promql_print_pretty(&text, promql_root(call->job->expr));
    if (text.overflow) {
        v1_bad_request(call, BAD_QUERY "the formatted query exceeds %zu bytes", text.limit_bytes);
    } else {
        v1_begin(call, &w);
        jw_str(&w, buf_view(&text));
        v1_end(call, &w);
    }
    buf_deinit(&text);
}

void v1_parse_query(struct api_call *call)
{
    struct json_writer w;
    if (!v1_query_param(call, BAD_QUERY))
        return;
    v1_begin(call, &w);
    promql_print_json(&w, promql_root(call->job->expr));
    v1_end(call, &w);
}
