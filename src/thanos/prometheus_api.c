/* Sends blocking HTTP requests to Prometheus, and implements a querier on top of them. Each
 * response is read completely before it is parsed. */
#include "thanos/prometheus_api.h"

#include "base/json/reader.h"
#include "base/json/tree.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/yaml/doc.h"
#include "io/http_client/http_blocking.h"
#include "longterm/storeapi/metadata_apis.h"
#include "remote/querier_io.h"
#include "resource/query_context.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)
#define FRAME_BYTES_MAX    ((uint64_t)50 << 20)
#define QUERY_TIMEOUT_MS   ((int64_t)5 * 60 * 1000)
#define YEAR_9999_MS       INT64_C(253402300799999)

struct prometheus_api {
    struct prometheus_api_options options; /* The URL has no trailing slash. */
    struct remote_read_config read;
};

/* ---- requests ---- */

/* Sends a request and returns the response body, whatever its status. */
static bool send_request(struct prometheus_api *api, struct str method, struct str path,
                         int64_t timeout_ms, struct buf *body, int *status, struct err *err)
{
    struct buf url = { 0 };
    struct http_blocking_result result = { 0 };
    buf_printf(&url, "%.*s/%.*s", STR_ARG(api->options.url), STR_ARG(path));
    struct http_call call = { .method = method,
                              .url = buf_view(&url),
                              .config = api->options.http,
                              .timeout_ms = timeout_ms,
                              .fail_if_truncated = true,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .body_into = body };

    bool ended = http_blocking_request(api->options.client, &call, api->options.stop, &result);
    buf_deinit(&url);
    *status = result.status;

    if (!ended)
        return query_context_interrupted(err);
    if (result.arrived)
        return true;
    *err = result.err;
    return err_wrap(err, "ask Prometheus");
}

static bool get_data(struct prometheus_api *api, struct arena *a, struct str path,
                     int64_t timeout_ms, struct str *data, struct err *err)
{
    struct buf body = { 0 };
    int status;
    bool ok =
        send_request(api, STR("GET"), arena_concat(a, (struct str[]){ STR("api/v1/"), path }, 2),
                     timeout_ms, &body, &status, err);
    struct str text = arena_str_take(a, &body);
    return ok && metadata_api_data(a, text, status, data, err);
}

bool prometheus_api_get(struct prometheus_api *api, struct arena *a, struct str path_and_query,
                        struct str *data, struct err *err)
{
    return get_data(api, a, path_and_query, api->options.timeout_ms, data, err);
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

bool prometheus_api_flag(struct prometheus_api *api, struct arena *a, struct str name,
                         struct str *value, struct err *err)
{
    struct str data;
    return prometheus_api_get(api, a, STR("status/flags"), &data, err) &&
           member_text(a, data, name, value, err);
}

bool prometheus_api_external_labels(struct prometheus_api *api, struct arena *a, struct labels *out,
                                    struct err *err)
{
    struct str data, yaml;
    struct yaml_doc doc = { 0 };
    if (!prometheus_api_get(api, a, STR("status/config"), &data, err) ||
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

bool prometheus_api_lowest_time(struct prometheus_api *api, int64_t *time_ms, struct err *err)
{
    static const struct str name = STR_INIT("prometheus_tsdb_lowest_timestamp_seconds ");
    struct buf body = { 0 };
    struct str rest, line;
    double seconds = 0;
    int status;
    if (!send_request(api, STR("GET"), STR("metrics"), api->options.timeout_ms, &body, &status,
                      err)) {
        buf_deinit(&body);
        return false;
    }

    bool found = false;
    for (rest = buf_view(&body); !found && str_split(&rest, '\n', &line);)
        found = str_starts(line, name) &&
                num_parse_f64(str_trim(str_from(line, name.n)), &seconds, NULL);
    buf_deinit(&body);

    /* An empty TSDB reports the largest possible time. */
    *time_ms = seconds < (double)YEAR_9999_MS / 1000 ? (int64_t)(seconds * 1000) : INT64_MIN;
    return found || err_set(err, ERR_UNAVAILABLE,
                            "the metrics of Prometheus (status %d) have no "
                            "prometheus_tsdb_lowest_timestamp_seconds",
                            status);
}

bool prometheus_api_check_health(struct prometheus_api *api, struct err *err)
{
    struct buf body = { 0 };
    int status;
    const bool responded = send_request(api, STR("GET"), STR("api/v1/status/buildinfo"),
                                        api->options.timeout_ms, &body, &status, err);
    buf_deinit(&body);
    return responded && (status < 500 || err_set(err, ERR_UNAVAILABLE,
                                                 "Prometheus responded with status %d", status));
}

bool prometheus_api_reload(struct prometheus_api *api, struct err *err)
{
    struct buf body = { 0 };
    int status;
    bool ok = send_request(api, STR("POST"), STR("-/reload"), api->options.timeout_ms, &body,
                           &status, err);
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
    struct querier *series; /* Reads samples by remote read. */
};

static struct api_querier *querier_of(struct querier *querier)
{
    return container_of(querier, struct api_querier, base);
}

/* Appends a time parameter. A time outside the range of dates is omitted, which means no limit. */
static void add_time(struct buf *query, const char *name, int64_t time_ms)
{
    if (time_ms > 0 && time_ms <= YEAR_9999_MS)
        buf_printf(query, "&%s=%lld.%03lld", name, (long long)(time_ms / 1000),
                   (long long)(time_ms % 1000));
}

/* Requests a list for the querier's time range and positions *reader at it. An empty range yields
 * an empty list without a request. */
static bool fetch_list(struct querier *querier, struct str path, const struct matchers *matchers,
                       size_t limit, struct json_reader *reader, struct err *err)
{
    struct buf target = { 0 }, selector = { 0 };
    struct str data = STR("[]");

    buf_printf(&target, "%.*s?", STR_ARG(path));
    if (matchers && matchers->n) {
        matchers_write(&selector, matchers);
        http_form_add(&target, "match[]", arena_str_take(querier->arena, &selector));
    }
    add_time(&target, "start", querier->mint);
    add_time(&target, "end", querier->maxt);
    if (limit)
        buf_printf(&target, "&limit=%zu", limit);
    path = arena_str_take(querier->arena, &target);

    bool ok = querier->mint > querier->maxt || get_data(querier_of(querier)->api, querier->arena,
                                                        path, QUERY_TIMEOUT_MS, &data, err);
    json_reader_init(reader, data, querier->arena);
    return ok;
}

static bool fetch_strings(struct querier *querier, struct str path, const struct matchers *matchers,
                          size_t limit, struct strs *out, struct err *err)
{
    struct json_reader reader;
    size_t capacity = 0;
    *out = (struct strs){ 0 };
    if (!fetch_list(querier, path, matchers, limit, &reader, err))
        return false;
    if (str_eq(reader.text, STR("null")))
        return true;
    jr_array(&reader);
    while (jr_element(&reader)) {
        ARENA_RESERVE(querier->arena, out->v, capacity, out->n + 1);
        jr_str(&reader, &out->v[out->n++]);
    }
    return jr_finish(&reader, err);
}

static bool label_names(struct querier *querier, const struct matchers *matchers, size_t limit,
                        struct strs *out, struct err *err)
{
    return fetch_strings(querier, STR("labels"), matchers, limit, out, err);
}

static bool label_values(struct querier *querier, struct str name, const struct matchers *matchers,
                         size_t limit, struct strs *out, struct err *err)
{
    struct buf path = { 0 };
    buf_c(&path, "label/");
    http_path_escape(&path, name);
    buf_c(&path, "/values");
    return fetch_strings(querier, arena_str_take(querier->arena, &path), matchers, limit, out, err);
}

/* ---- series without samples ---- */

struct series_list {
    struct series_set base;
    struct series *v;
    size_t n, next_index;
};

static bool next_listed(struct series_set *set, struct series **s, struct err *err)
{
    struct series_list *list = container_of(set, struct series_list, base);
    (void)err;
    *s = NULL;
    if (list->next_index < list->n)
        *s = &list->v[list->next_index++];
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
static const struct series_ops empty_series_ops = { .read = no_samples, .chunks = no_chunks };

static bool list_series(struct querier *querier, const struct matchers *matchers,
                        struct series_set **set, struct err *err)
{
    struct json_reader reader;
    size_t capacity = 0;
    struct series_list *list = ARENA_NEW(querier->arena, struct series_list);
    list->base.ops = &listed_ops;
    *set = &list->base;

    if (!fetch_list(querier, STR("series"), matchers, /*limit=*/0, &reader, err))
        return false;
    jr_array(&reader);
    while (jr_element(&reader)) {
        ARENA_RESERVE(querier->arena, list->v, capacity, list->n + 1);
        list->v[list->n].ops = &empty_series_ops;
        labels_read_json(&reader, querier->arena, &list->v[list->n].labels);
        list->n++;
    }
    return jr_finish(&reader, err);
}

/* A request that needs only labels uses /api/v1/series, which transfers no chunks. */
static bool select_series(struct querier *querier, const struct matchers *matchers,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    if (hints && str_eq(hints->function, STR("series")))
        return list_series(querier, matchers, set, err);
    return querier_select(querier_of(querier)->series, matchers, hints, set, err);
}

static void close_querier(struct querier *querier)
{
    querier_close(querier_of(querier)->series);
}

static const struct querier_ops ops = { .select = select_series,
                                        .label_values = label_values,
                                        .label_names = label_names,
                                        .close = close_querier };

struct querier *prometheus_api_querier(struct prometheus_api *api, struct arena *a, int64_t mint,
                                       int64_t maxt)
{
    const struct remote_querier_options options = { .http = api->options.client,
                                                    .config = &api->read,
                                                    .stop = api->options.stop };
    struct api_querier *querier = ARENA_NEW(a, struct api_querier);
    *querier =
        (struct api_querier){ .base = { .ops = &ops, .arena = a, .mint = mint, .maxt = maxt },
                              .api = api,
                              .series = remote_querier(a, &options, mint, maxt) };
    return &querier->base;
}

/* ---- creation ---- */

struct prometheus_api *prometheus_api_new(struct arena *a,
                                          const struct prometheus_api_options *options)
{
    struct prometheus_api *api = ARENA_NEW(a, struct prometheus_api);
    api->options = *options;
    while (str_ends(api->options.url, STR("/")))
        api->options.url.n--;
    api->read = (struct remote_read_config){ .url = arena_printf(a, "%.*s/api/v1/read",
                                                                 STR_ARG(api->options.url)),
                                             .name = STR_EMPTY,
                                             .timeout_ms = QUERY_TIMEOUT_MS,
                                             .chunked_read_limit = FRAME_BYTES_MAX,
                                             .read_recent = true,
                                             .http = *options->http };
    return api;
}
