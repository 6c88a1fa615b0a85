/* The /query_exemplars endpoint returns the exemplars of the series that an expression selects. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"

struct selectors {
    struct arena *arena;
    struct matchers *v;
    size_t n, capacity;
};

static bool collect_selector(void *arg, const struct promql_node *node)
{
    struct selectors *selectors = arg;
    if (node->kind != NODE_SELECTOR)
        return true;
    ARENA_RESERVE(selectors->arena, selectors->v, selectors->capacity, selectors->n + 1);
    selectors->v[selectors->n++] = node->u.selector.matchers;
    return true;
}

static void write_series(struct json_writer *w, const struct exemplar_series *series)
{
    jw_object(w);
    api_write_labels(w, STR("seriesLabels"), series->labels);
    jw_key_array(w, STR("exemplars"));
    for (size_t i = 0; i < series->n; i++) {
        jw_object(w);
        api_write_labels(w, STR("labels"), series->v[i].labels);
        buf_c(w->out, ",\"value\":\"");
        promql_write_value(w->out, series->v[i].value);
        buf_c(w->out, "\",\"timestamp\":");
        v1_write_time(w->out, series->v[i].t);
        jw_object_end(w);
    }
    jw_array_end(w);
    jw_object_end(w);
}

static bool respond_exemplars(struct api_call *call, struct querier *querier,
                              const struct selectors *selectors, struct err *err)
{
    struct exemplar_series *series;
    struct buf json = { 0 };
    struct json_writer w;
    size_t series_count;
    if (!querier_exemplars(querier, selectors->v, selectors->n, &series, &series_count, err))
        return false;

    json_writer_init(&w, &json);
    jw_array(&w);
    for (size_t i = 0; i < series_count; i++)
        write_series(&w, &series[i]);
    jw_array_end(&w);

    const struct strs warnings = querier_warnings(querier);
    v1_respond(call, buf_view(&json), &(struct str_list){ warnings.v, warnings.n });
    buf_deinit(&json);
    return true;
}

static void work_exemplars(struct api_call *call)
{
    struct arena scratch;
    struct querier *querier;
    struct err err = { 0 };
    struct selectors selectors = { .arena = call->req->arena };
    promql_walk(promql_root(call->job->expr), collect_selector, &selectors);
    if (selectors.n == 0) { /* Prometheus returns no content if the expression has no selector. */
        api_respond_empty(call, 204);
        return;
    }

    arena_init(&scratch, ARENA_NO_LIMIT);
    bool ok = storage_querier(call->job->storage, &scratch, call->job->mint, call->job->maxt,
                              &querier, &err);
    if (ok) {
        ok = respond_exemplars(call, querier, &selectors, &err);
        querier_close(querier);
    }
    arena_deinit(&scratch);
    if (!ok)
        v1_storage_error(call, &err);
}

void v1_query_exemplars(struct api_call *call)
{
    struct api_v1_job *job = v1_job(call);
    if (!v1_time_param(call, "start", API_TIME_MIN, &job->mint) ||
        !v1_time_param(call, "end", API_TIME_MAX, &job->maxt))
        return;
    if (job->maxt < job->mint)
        v1_bad_request(call, "end timestamp must not be before start timestamp");
    else if (v1_query_param(call, ""))
        v1_run(call, work_exemplars);
}
