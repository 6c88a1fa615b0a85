/* The /query_exemplars endpoint returns the exemplars of the series that an expression selects. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"

struct selectors {
    struct arena *arena;
    struct matchers *v;
    size_t n, capacity;
};

static bool collect_selector(void *arg, const struct promql_node *n)
{
    struct selectors *s = arg;
    if (n->kind != NODE_SELECTOR)
        return true;
    ARENA_RESERVE(s->arena, s->v, s->capacity, s->n + 1);
    s->v[s->n++] = n->u.selector.matchers;
    return true;
}

static void write_series(struct json_writer *w, const struct exemplar_series *s)
{
    jw_object(w);
    api_write_labels(w, STR("seriesLabels"), s->labels);
    jw_key_array(w, STR("exemplars"));
    for (size_t i = 0; i < s->n; i++) {
        jw_object(w);
        api_write_labels(w, STR("labels"), s->v[i].labels);
        buf_c(w->out, ",\"value\":\"");
        promql_write_value(w->out, s->v[i].value);
        buf_c(w->out, "\",\"timestamp\":");
        v1_write_time(w->out, s->v[i].t);
        jw_object_end(w);
    }
    jw_array_end(w);
    jw_object_end(w);
}

static bool respond_exemplars(struct api_call *c, struct querier *q, const struct selectors *s,
                              struct err *err)
{
    struct exemplar_series *v;
    struct buf json = { 0 };
    struct json_writer w;
    size_t n;
    if (!querier_exemplars(q, s->v, s->n, &v, &n, err))
        return false;

    json_writer_init(&w, &json);
    jw_array(&w);
    for (size_t i = 0; i < n; i++)
        write_series(&w, &v[i]);
    jw_array_end(&w);

    const struct strs warnings = querier_warnings(q);
    v1_respond(c, buf_view(&json), &(struct str_list){ warnings.v, warnings.n });
    buf_deinit(&json);
    return true;
}

static void work_exemplars(struct api_call *c)
{
    struct arena scratch;
    struct querier *q;
    struct err err = { 0 };
    struct selectors s = { .arena = c->req->arena };
    promql_walk(promql_root(c->job->expr), collect_selector, &s);
    if (s.n == 0) { /* Prometheus returns no content if the expression has no selector. */
        api_respond_empty(c, 204);
        return;
    }

    arena_init(&scratch, ARENA_NO_LIMIT);
    bool ok = storage_querier(c->job->storage, &scratch, c->job->mint, c->job->maxt, &q, &err);
    if (ok) {
        ok = respond_exemplars(c, q, &s, &err);
        querier_close(q);
    }
    arena_deinit(&scratch);
    if (!ok)
        v1_storage_error(c, &err);
}

void v1_query_exemplars(struct api_call *c)
{
    struct api_v1_job *j = v1_job(c);
    if (!v1_time_param(c, "start", API_TIME_MIN, &j->mint) ||
        !v1_time_param(c, "end", API_TIME_MAX, &j->maxt))
        return;
    if (j->maxt < j->mint)
        v1_bad(c, "end timestamp must not be before start timestamp");
    else if (v1_query_param(c, ""))
        v1_run(c, work_exemplars);
}
