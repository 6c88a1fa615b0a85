/* The /federate endpoint. It is outside /api/v1 and returns errors as plain text, but runs on a
 * query thread with the same limits as a query. */
#include "api/prometheus/v1_int.h"

#include "base/mem.h"
#include "config/config.h"
#include "io/http/compress.h"
#include "model/expfmt/samples.h"

struct newest {
    struct labels labels;
    int64_t t;
    double v;
    const struct float_histogram *h;
};
struct newest_list {
    struct newest *v;
    size_t n, capacity;
};

/* Appends the newest sample of a series to the list, unless it is a staleness marker. */
static void add_newest(struct newest_list *all, struct arena *keep, struct labels labels,
                       const struct columns *c)
{
    bool is_float = c->n && (c->hn == 0 || c->t[c->n - 1] > c->ht[c->hn - 1]);
    struct newest x = { .labels = labels };
    if (is_float) {
        x.t = c->t[c->n - 1];
        x.v = c->v[c->n - 1];
    } else if (c->hn) {
        struct float_histogram *h = ARENA_NEW(keep, struct float_histogram);
        float_histogram_copy(keep, c->h[c->hn - 1], h);
        x.t = c->ht[c->hn - 1];
        x.h = h;
    }

    if ((!is_float && !x.h) || (x.h ? float_histogram_is_stale(x.h) : is_stale_nan(x.v)))
        return;
    MEM_RESERVE(all->v, all->capacity, all->n + 1);
    all->v[all->n++] = x;
}

/* Collects the newest sample of every series that a selector matches. */
static bool collect_samples(struct api_call *c, struct querier *q, struct newest_list *all,
                            struct err *err)
{
    struct columns columns = { 0 };
    const size_t max = v1_memory_max(c);
    bool ok = true;
    for (size_t i = 0; ok && i < c->job->sets_count; i++) {
        struct series_set *set;
        struct series *s = NULL;
        ok = v1_account_memory(c, q->arena->used_bytes, err) &&
             querier_select(q, &c->job->sets[i], NULL, &set, err);
        while (ok && (ok = series_set_next(set, &s, err)) && s) {
            columns_reset(&columns);
            ok = (q->arena->used_bytes <= max ||
                  err_set(err, ERR_LIMIT, "more than %zu bytes of series; use narrower selectors",
                          max)) &&
                 v1_account_memory(c, q->arena->used_bytes, err) &&
                 series_read(s, q->mint, q->maxt, &columns, err);
            if (ok)
                add_newest(all, q->arena, s->labels, &columns);
        }
    }
    columns_deinit(&columns);
    return ok;
}

/* Orders by metric name, then by labels. */
static int newest_order(const void *a, const void *b)
{
    const struct newest *x = a, *y = b;
    int order =
        str_cmp(labels_get(x->labels, STR("__name__")), labels_get(y->labels, STR("__name__")));
    return order ? order : labels_cmp_prometheus(x->labels, y->labels);
}

/* Writes the series' labels without __name__ to v, followed by the external labels that the series
 * lacks. */
static struct labels exported_labels(struct label *v, struct labels own, struct labels external)
{
    size_t n = 0;
    for (size_t i = 0; i < own.n; i++)
        if (!str_eq(own.v[i].name, STR("__name__")))
            v[n++] = own.v[i];
    for (size_t i = 0; i < external.n; i++)
        if (!labels_has(own, external.v[i].name))
            v[n++] = external.v[i];
    return (struct labels){ v, n };
}

/* Returns the external labels, with an empty instance label if they have none. The empty label
 * prevents the scraping server from attaching its own. */
static struct labels external_labels(const struct api_call *c)
{
    struct labels external =
        c->config ? c->config->global.prometheus.external : (struct labels){ 0 };
    if (labels_has(external, STR("instance")))
        return external;

    struct label *v = arena_alloc_array(c->req->arena, external.n + 1, sizeof *v);
    size_t n = 0;
    for (; n < external.n && str_cmp(external.v[n].name, STR("instance")) < 0; n++)
        v[n] = external.v[n];
    v[n] = (struct label){ STR("instance"), STR_EMPTY };
    for (; n < external.n; n++)
        v[n + 1] = external.v[n];
    return (struct labels){ v, external.n + 1 };
}

static void write_all(struct api_call *c, struct newest_list *all, struct arena *scratch)
{
    struct expfmt_samples w = { .out = &c->res->body,
                                .choice = expfmt_negotiate_samples(
                                    http_request_header(c->req, STR("Accept"))) };
    const struct labels external = external_labels(c);
    mem_sort(all->v, all->n, sizeof *all->v, newest_order);

    size_t capacity = 0;
    for (size_t i = 0; i < all->n; i++)
        capacity = all->v[i].labels.n > capacity ? all->v[i].labels.n : capacity;
    struct label *v = arena_alloc_array(scratch, capacity + external.n, sizeof *v);

    for (size_t i = 0; i < all->n; i++) {
        const struct newest *x = &all->v[i];
        if (i && labels_eq(x->labels, x[-1].labels))
            continue; /* Several selectors matched this series. */
        struct expfmt_sample s = { labels_get(x->labels, STR("__name__")),
                                   exported_labels(v, x->labels, external), x->t, x->v, x->h };
        expfmt_samples_put(&w, &s);
    }
    expfmt_samples_end(&w);

    c->res->status = 200;
    http_response_set_header(c->res, STR("Content-Type"), w.choice.content_type);
    http_response_compress(c->req, c->res);
}

static void work_federate(struct api_call *c)
{
    struct arena arena;
    struct querier *q;
    struct err err = { 0 };
    struct newest_list all = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = storage_querier(c->v1->tsdb.storage, &arena, c->job->mint, c->job->maxt, &q, &err);
    if (ok) {
        ok = collect_samples(c, q, &all, &err);
        if (ok)
            write_all(c, &all, &arena);
        querier_close(q);
    }

    mem_free(all.v);
    arena_deinit(&arena);
    if (ok)
        api_finish(c);
    else
        api_respond_error(c, 500, err_text(&err));
}

void api_v1_federate(struct api_call *c)
{
    struct api_v1_job *j = v1_job(c);
    const struct str_list texts = http_param_all(c->req->arena, &c->params, STR("match[]"));
    struct err err = { 0 };
    if (c->v1->is_agent) {
        api_respond_error(c, 500, STR("unsupported operation with WAL-only storage"));
        return;
    }
    if (!api_v1_serves(c->v1, API_V1_GROUP_TSDB)) { /* A querier has no samples of its own. */
        http_respond_not_found(c->res);
        api_finish(c);
        return;
    }
    if (c->params.error.n) {
        api_respond_error(c, 400,
                          arena_printf(c->req->arena, "error parsing form values: %.*s",
                                       STR_ARG(c->params.error)));
        return;
    }

    size_t effort = 0;
    j->sets = arena_alloc_array(c->req->arena, texts.n, sizeof *j->sets);
    for (size_t i = 0; i < texts.n; i++) {
        if (!v1_add_selector(c, texts.v[i], &effort, &err)) {
            api_respond_error(c, 400, err_text(&err));
            return;
        }
        if (j->sets[j->sets_count - 1].n == 0) /* An empty selector matches nothing here. */
            j->sets_count--;
    }

    j->maxt = wire_time_to_ms(c->now);
    j->mint = j->maxt - (c->v1->query.lookback_ms ? c->v1->query.lookback_ms : PROMQL_LOOKBACK_MS);
    c->config = c->api->backend.config(c->api->backend.arg);
    v1_run(c, work_federate);
}
