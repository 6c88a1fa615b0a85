/* Sends blocking HTTP requests to Prometheus, and implements a querier on top of them. Each
 * response is read completely before it is parsed. */
#include "thanos/prometheus_api.h"

#include "base/json/reader.h"
#include "base/json/tree.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/yaml/doc.h"
#include "io/http_client/http_blocking.h"
#include "longterm/remote/querier_io.h"
#include "longterm/storeapi/metadata_apis.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)
#define FRAME_BYTES_MAX    ((uint64_t)50 << 20)
#define QUERY_TIMEOUT_MS   ((int64_t)5 * 60 * 1000)
#define YEAR_9999_MS       INT64_C(253402300799999)

struct prometheus_api {
    struct prometheus_api_options o; /* The URL has no trailing slash. */
    struct remote_read_config read;
};

/* ---- requests ---- */

/* Sends a request and returns the response body, whatever its status. */
static bool request(struct prometheus_api *p, struct str method, struct str path,
                    int64_t timeout_ms, struct buf *body, int *status, struct err *err)
{
    struct buf url = { 0 };
    struct http_blocking_result q = { 0 };
    buf_printf(&url, "%.*s/%.*s", STR_ARG(p->o.url), STR_ARG(path));
    struct http_call call = { .method = method,
                              .url = buf_view(&url),
                              .config = p->o.http,
                              .timeout_ms = timeout_ms,
                              .fail_if_truncated = true,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .body_into = body };

    bool ended = http_blocking_request(p->o.client, &call, p->o.stop, &q);
    buf_deinit(&url);
    *status = q.status;

    if (ended && q.arrived)
        return true;
    if (ended)
        *err = q.err;
    return ended ? err_wrap(err, "ask Prometheus")
                 : err_set(err, ERR_CANCELLED, "the process ends");
}

static bool get_data(struct prometheus_api *p, struct arena *a, struct str path, int64_t timeout_ms,
                     struct str *data, struct err *err)
{
    struct buf body = { 0 };
    int status;
    bool ok = request(p, STR("GET"), arena_concat(a, (struct str[]){ STR("api/v1/"), path }, 2),
                      timeout_ms, &body, &status, err);
    struct str text = arena_str_take(a, &body);
    return ok && metadata_api_data(a, text, status, data, err);
}

bool prometheus_api_get(struct prometheus_api *p, struct arena *a, struct str path_and_query,
                        struct str *data, struct err *err)
{
    return get_data(p, a, path_and_query, p->o.timeout_ms, data, err);
}

/* ---- configuration and status ---- */

/* Reads one string member of a JSON object. */
static bool member_text(struct arena *a, struct str json, struct str name, struct str *value,
                        struct err *err)
{
    json_t *object = js_parse_object(json, err);
    bool ok = object != NULL;
    *value = arena_str(a, js_text(js_get(object, name)));
    json_decref(object);
    return ok;
}

bool prometheus_api_flag(struct prometheus_api *p, struct arena *a, struct str name,
                         struct str *value, struct err *err)
{
    struct str data;
    return prometheus_api_get(p, a, STR("status/flags"), &data, err) &&
           member_text(a, data, name, value, err);
}

bool prometheus_api_external_labels(struct prometheus_api *p, struct arena *a, struct labels *out,
                                    struct err *err)
{
    struct str data, yaml;
    struct yaml_doc doc = { 0 };
    if (!prometheus_api_get(p, a, STR("status/config"), &data, err) ||
        !member_text(a, data, STR("yaml"), &yaml, err) || !yaml_parse(&doc, yaml, err))
        return false;

    const struct yaml_node *map =
        yaml_get(yaml_get(doc.root, STR("global")), STR("external_labels"));
    size_t n = map && map->kind == YAML_MAPPING ? map->n : 0;
    struct label *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = (struct label){ map->pairs[i].key->text, map->pairs[i].value->text };
    *out = labels_copy(a, labels_normalize(v, n));
    yaml_doc_deinit(&doc);
    return true;
}

bool prometheus_api_lowest_time(struct prometheus_api *p, int64_t *t, struct err *err)
{
    static const struct str name = STR_INIT("prometheus_tsdb_lowest_timestamp_seconds ");
    struct buf body = { 0 };
    struct str rest, line;
    double seconds = 0;
    int status;
    if (!request(p, STR("GET"), STR("metrics"), p->o.timeout_ms, &body, &status, err)) {
        buf_deinit(&body);
        return false;
    }

    bool found = false;
    for (rest = buf_view(&body); !found && str_split(&rest, '\n', &line);)
        found = str_starts(line, name) &&
                num_parse_f64(str_trim(str_from(line, name.n)), &seconds, NULL);
    buf_deinit(&body);

    /* An empty TSDB reports the largest possible time. */
    *t = seconds < (double)YEAR_9999_MS / 1000 ? (int64_t)(seconds * 1000) : INT64_MIN;
    return found || err_set(err, ERR_UNAVAILABLE,
                            "the metrics of Prometheus (status %d) have no "
                            "prometheus_tsdb_lowest_timestamp_seconds",
                            status);
}

bool prometheus_api_check_health(struct prometheus_api *p, struct err *err)
{
    struct buf body = { 0 };
    int status;
    const bool responded = request(p, STR("GET"), STR("api/v1/status/buildinfo"), p->o.timeout_ms,
                                   &body, &status, err);
    buf_deinit(&body);
    return responded && (status < 500 || err_set(err, ERR_UNAVAILABLE,
                                                 "Prometheus responded with status %d", status));
}

bool prometheus_api_reload(struct prometheus_api *p, struct err *err)
{
    struct buf body = { 0 };
    int status;
    bool ok = request(p, STR("POST"), STR("-/reload"), p->o.timeout_ms, &body, &status, err);
    if (ok && status != 200)
        ok = err_set(err, ERR_UNAVAILABLE,
                     "received non-200 response: %d %.*s; have you set `--web.enable-lifecycle` "
                     "Prometheus flag?",
                     status, STR_ARG(str_trim(buf_view(&body))));
    buf_deinit(&body);
    return ok;
}

/* ---- querier ---- */

struct api_querier {
    struct querier base;
    struct prometheus_api *api;
    struct querier *series; /* by remote read */
};

static struct api_querier *querier_of(struct querier *q)
{
    return container_of(q, struct api_querier, base);
}

/* Appends a time parameter. A time outside the range of dates is omitted, which means no limit. */
static void add_time(struct buf *query, const char *name, int64_t t)
{
    if (t > 0 && t <= YEAR_9999_MS)
        buf_printf(query, "&%s=%lld.%03lld", name, (long long)(t / 1000), (long long)(t % 1000));
}

/* Requests a list for the querier's time range and positions *r at it. An empty range yields an
 * empty list without a request. */
static bool fetch_list(struct querier *q, struct str path, const struct matchers *ms, size_t limit,
                       struct json_reader *r, struct err *err)
{
    struct buf target = { 0 }, selector = { 0 };
    struct str data = STR("[]");

    buf_printf(&target, "%.*s?", STR_ARG(path));
    if (ms && ms->n) {
        matchers_write(&selector, ms);
        http_form_add(&target, "match[]", arena_str_take(q->arena, &selector));
    }
    add_time(&target, "start", q->mint);
    add_time(&target, "end", q->maxt);
    if (limit)
        buf_printf(&target, "&limit=%zu", limit);
    path = arena_str_take(q->arena, &target);

    bool ok = q->mint > q->maxt ||
              get_data(querier_of(q)->api, q->arena, path, QUERY_TIMEOUT_MS, &data, err);
    json_reader_init(r, data, q->arena);
    return ok;
}

static bool fetch_strings(struct querier *q, struct str path, const struct matchers *ms,
                          size_t limit, struct strs *out, struct err *err)
{
    struct json_reader r;
    size_t capacity = 0;
    *out = (struct strs){ 0 };
    if (!fetch_list(q, path, ms, limit, &r, err))
        return false;
    if (str_eq(r.text, STR("null")))
        return true;
    for (jr_array(&r); jr_element(&r); jr_str(&r, &out->v[out->n++]))
        ARENA_RESERVE(q->arena, out->v, capacity, out->n + 1);
    return jr_finish(&r, err);
}

static bool label_names(struct querier *q, const struct matchers *ms, size_t limit,
                        struct strs *out, struct err *err)
{
    return fetch_strings(q, STR("labels"), ms, limit, out, err);
}

static bool label_values(struct querier *q, struct str name, const struct matchers *ms,
                         size_t limit, struct strs *out, struct err *err)
{
    struct buf path = { 0 };
    buf_c(&path, "label/");
    http_path_escape(&path, name);
    buf_c(&path, "/values");
    return fetch_strings(q, arena_str_take(q->arena, &path), ms, limit, out, err);
}

/* ---- series without samples ---- */

struct listed {
    struct series_set base;
    struct series *v;
    size_t n, at;
};

static bool next_listed(struct series_set *set, struct series **s, struct err *err)
{
    struct listed *l = container_of(set, struct listed, base);
    (void)err;
    *s = l->at < l->n ? &l->v[l->at++] : NULL;
    return true;
}
static const struct series_set_ops listed_ops = { .next = next_listed };

static bool no_samples(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                       struct err *err)
{
    (void)s;
    (void)mint;
    (void)maxt;
    (void)out;
    (void)err;
    return true;
}
static bool no_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg,
                      struct err *err)
{
    (void)visit;
    (void)arg;
    return no_samples(s, mint, maxt, NULL, err);
}
static const struct series_ops bare_ops = { .read = no_samples, .chunks = no_chunks };

static bool list_series(struct querier *q, const struct matchers *ms, struct series_set **set,
                        struct err *err)
{
    struct json_reader r;
    size_t capacity = 0;
    struct listed *l = ARENA_NEW(q->arena, struct listed);
    l->base.ops = &listed_ops;
    *set = &l->base;

    if (!fetch_list(q, STR("series"), ms, 0, &r, err))
        return false;
    for (jr_array(&r); jr_element(&r); l->n++) {
        ARENA_RESERVE(q->arena, l->v, capacity, l->n + 1);
        l->v[l->n].ops = &bare_ops;
        labels_read_json(&r, q->arena, &l->v[l->n].labels);
    }
    return jr_finish(&r, err);
}

static bool select_series(struct querier *q, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    if (hints && str_eq(hints->function, STR("series")))
        return list_series(q, ms, set, err);
    return querier_select(querier_of(q)->series, ms, hints, set, err);
}

static void close_querier(struct querier *q)
{
    querier_close(querier_of(q)->series);
}

static const struct querier_ops ops = { .select = select_series,
                                        .label_values = label_values,
                                        .label_names = label_names,
                                        .close = close_querier };

struct querier *prometheus_api_querier(struct prometheus_api *p, struct arena *a, int64_t mint,
                                       int64_t maxt)
{
    const struct remote_querier_options o = { .http = p->o.client,
                                              .config = &p->read,
                                              .stop = p->o.stop };
    struct api_querier *q = ARENA_NEW(a, struct api_querier);
    *q = (struct api_querier){ .base = { .ops = &ops, .arena = a, .mint = mint, .maxt = maxt },
                               .api = p,
                               .series = remote_querier(a, &o, mint, maxt) };
    return &q->base;
}

/* ---- creation ---- */

struct prometheus_api *prometheus_api_new(struct arena *a, const struct prometheus_api_options *o)
{
    struct prometheus_api *p = ARENA_NEW(a, struct prometheus_api);
    p->o = *o;
    while (str_ends(p->o.url, STR("/")))
        p->o.url.n--;
    p->read =
        (struct remote_read_config){ .url = arena_printf(a, "%.*s/api/v1/read", STR_ARG(p->o.url)),
                                     .name = STR_EMPTY,
                                     .timeout_ms = QUERY_TIMEOUT_MS,
                                     .chunked_read_limit = FRAME_BYTES_MAX,
                                     .read_recent = true,
                                     .http = *o->http };
    return p;
}
