/* The /federate endpoint. It is outside /api/v1 and returns errors as plain text, but runs on a
 * query thread with the same limits as a query. */
#include "api/prometheus/v1_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "config/prometheus/prometheus_config.h"
#include "io/http/compress.h"
#include "model/expfmt/samples.h"

/* The newest sample of a series. */
struct newest {
    struct labels labels;
    int64_t t;
    double v;
    const struct float_histogram *h; /* NULL for a float sample. */
};

struct newest_list {
    struct newest *v;
    size_t n, capacity;
};

/* Appends the newest sample of a series to the list, unless it is a staleness marker. */
static void add_newest(struct newest_list *samples, struct arena *arena, struct labels labels,
                       const struct columns *columns)
{
    /* The columns hold n floats and, separately, hn histograms. The later of the last two wins. */
    bool is_float = columns->n &&
                    (columns->hn == 0 || columns->t[columns->n - 1] > columns->ht[columns->hn - 1]);
    struct newest sample = { .labels = labels };
    if (is_float) {
        sample.t = columns->t[columns->n - 1];
        sample.v = columns->v[columns->n - 1];
    } else if (columns->hn) {
        struct float_histogram *histogram = ARENA_NEW(arena, struct float_histogram);
        float_histogram_copy(arena, columns->h[columns->hn - 1], histogram);
        sample.t = columns->ht[columns->hn - 1];
        sample.h = histogram;
    }

    if ((!is_float && !sample.h) ||
        (sample.h ? float_histogram_is_stale(sample.h) : is_stale_nan(sample.v)))
        return;
    MEM_RESERVE(samples->v, samples->capacity, samples->n + 1);
    samples->v[samples->n++] = sample;
}

/* Collects the newest sample of every series that a selector matches. */
static bool collect_samples(struct api_call *call, struct querier *querier,
                            struct newest_list *samples, struct err *err)
{
    struct columns columns = { 0 };
    const size_t bytes_max = v1_memory_max(call);
    bool ok = true;
    for (size_t i = 0; ok && i < call->job->sets_count; i++) {
        struct series_set *set;
        struct series *series = NULL;
        ok = v1_account_memory(call, querier->arena->used_bytes, err) &&
             querier_select(querier, &call->job->sets[i], /*hints=*/NULL, &set, err);
        while (ok) {
            ok = series_set_next(set, &series, err);
            if (!ok || !series)
                break;
            if (querier->arena->used_bytes > bytes_max) {
                ok = err_set(err, ERR_LIMIT,
                             "more than %zu bytes of series; use narrower selectors", bytes_max);
                break;
            }

            columns_reset(&columns);
            ok = v1_account_memory(call, querier->arena->used_bytes, err) &&
                 series_read(series, querier->mint, querier->maxt, &columns, err);
            if (ok)
                add_newest(samples, querier->arena, series->labels, &columns);
        }
    }
    columns_deinit(&columns);
    return ok;
}

/* Orders by metric name, then by labels. */
static int compare_samples(const void *a, const void *b)
{
    const struct newest *x = a, *y = b;
    int order =
        str_cmp(labels_get(x->labels, STR("__name__")), labels_get(y->labels, STR("__name__")));
    return order ? order : labels_cmp_prometheus(x->labels, y->labels);
}

/* Writes the series' labels without __name__ to out, followed by the external labels that the
 * series lacks. */
static struct labels exported_labels(struct label *out, struct labels series,
                                     struct labels external)
{
    size_t n = 0;
    for (size_t i = 0; i < series.n; i++)
        if (!str_eq(series.v[i].name, STR("__name__")))
            out[n++] = series.v[i];
    for (size_t i = 0; i < external.n; i++)
        if (!labels_has(series, external.v[i].name))
            out[n++] = external.v[i];
    return (struct labels){ out, n };
}

/* Returns the external labels, with an empty instance label if they have none. The empty label
 * prevents the scraping server from attaching its own. */
static struct labels external_labels(const struct api_call *call)
{
    struct labels external = call->config ? call->config->external_labels : (struct labels){ 0 };
    if (labels_has(external, STR("instance")))
        return external;

    struct label *v = arena_alloc_array(call->req->arena, external.n + 1, sizeof *v);
    size_t n = 0;
    for (; n < external.n && str_cmp(external.v[n].name, STR("instance")) < 0; n++)
        v[n] = external.v[n];
    v[n] = (struct label){ STR("instance"), STR_EMPTY };
    for (; n < external.n; n++)
        v[n + 1] = external.v[n];
    return (struct labels){ v, external.n + 1 };
}

/* Sorts the samples into metric families and writes them in the format that the client accepts. */
static void write_samples(struct api_call *call, struct newest_list *samples, struct arena *scratch)
{
    struct expfmt_samples writer = { .out = &call->res->body,
                                     .choice = expfmt_negotiate_samples(
                                         http_request_header(call->req, STR("Accept"))) };
    const struct labels external = external_labels(call);
    mem_sort(samples->v, samples->n, sizeof *samples->v, compare_samples);

    size_t labels_max = 0;
    for (size_t i = 0; i < samples->n; i++)
        labels_max = max_size(labels_max, samples->v[i].labels.n);
    struct label *label_buffer =
        arena_alloc_array(scratch, labels_max + external.n, sizeof *label_buffer);

    for (size_t i = 0; i < samples->n; i++) {
        const struct newest *newest = &samples->v[i];
        if (i && labels_eq(newest->labels, samples->v[i - 1].labels))
            continue; /* Several selectors matched this series. */
        struct expfmt_sample sample = { labels_get(newest->labels, STR("__name__")),
                                        exported_labels(label_buffer, newest->labels, external),
                                        newest->t, newest->v, newest->h };
        expfmt_samples_put(&writer, &sample);
    }
    expfmt_samples_end(&writer);

    call->res->status = 200;
    http_response_set_header(call->res, STR("Content-Type"), writer.choice.content_type);
    http_response_compress(call->req, call->res);
}

static void work_federate(struct api_call *call)
{
    struct arena arena;
    struct querier *querier;
    struct err err = { 0 };
    struct newest_list samples = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = storage_querier(call->v1->tsdb.storage, &arena, call->job->mint, call->job->maxt,
                              &querier, &err);
    if (ok) {
        ok = collect_samples(call, querier, &samples, &err);
        if (ok)
            write_samples(call, &samples, &arena);
        querier_close(querier);
    }

    mem_free(samples.v);
    arena_deinit(&arena);
    if (ok)
        api_finish(call);
    else
        api_respond_error(call, 500, err_text(&err));
}

void api_v1_federate(struct api_call *call)
{
    struct api_v1_job *job = v1_job(call);
    const struct str_list texts = http_param_all(call->req->arena, &call->params, STR("match[]"));
    struct err err = { 0 };
    if (call->v1->is_agent) {
        api_respond_error(call, 500, STR("unsupported operation with WAL-only storage"));
        return;
    }
    if (!api_v1_serves(call->v1, API_V1_GROUP_TSDB)) { /* A querier has no samples of its own. */
        http_respond_not_found(call->res);
        api_finish(call);
        return;
    }
    if (call->params.error.n) {
        api_respond_error(call, 400,
                          arena_printf(call->req->arena, "error parsing form values: %.*s",
                                       STR_ARG(call->params.error)));
        return;
    }

    size_t effort = 0;
    job->sets = arena_alloc_array(call->req->arena, texts.n, sizeof *job->sets);
    for (size_t i = 0; i < texts.n; i++) {
        if (!v1_add_selector(call, texts.v[i], &effort, &err)) {
            api_respond_error(call, call->patterns.was_refused ? 503 : 400, err_text(&err));
            return;
        }
        if (job->sets[job->sets_count - 1].n == 0) /* An empty selector matches nothing here. */
            job->sets_count--;
    }

    job->maxt = wire_time_to_ms(call->now);
    job->mint = job->maxt -
                (call->v1->query.lookback_ms ? call->v1->query.lookback_ms : PROMQL_LOOKBACK_MS);
    v1_retain_config(call);
    v1_run(call, work_federate);
}
