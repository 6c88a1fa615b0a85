/* Provides what all integrations need: template rendering, truncation, secrets and the
 * classification of responses. Templates keep intermediate values in the renderer, and only their
 * output goes into the attempt's arena. The arena is therefore bounded by SEND_TEXT_BYTES_MAX and
 * the request bodies built from that text. */
#include "dispatch/notify/send.h"

#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "dispatch/notify/receivers_config.h"
#include "model/duration.h"

/* ---- rendering ---- */

void send_render_init(struct send_render *r, struct send_attempt *at, size_t alerts_max)
{
    *r = (struct send_render){ .at = at, .bytes_left = SEND_TEXT_BYTES_MAX };
    render_data_from(at->arena, at->n, alerts_max, &r->data);
    r->data.route_labels = at->route_labels;
    if (!r->data.route_labels.v)
        r->data.route_labels = (struct labels){ ARENA_NEW(at->arena, struct label), 0 };
    r->hooks = (struct template_hooks){ .zone = at->env->zone,
                                        .route_labels = at->route_labels,
                                        .route_labels_rendered = true };
}

/* Keeps the first firing alerts, up to a quarter of the total, and likewise the first resolved
 * ones. Many alerts of one state thus cannot displace a few of the other. Returns false if none was
 * removed. */
static bool quarter_alerts(struct arena *a, struct render_data *d)
{
    const struct render_alert **v =
        arena_alloc_array(a, d->alerts_count, sizeof(struct render_alert *));
    size_t all = d->alerts_count, n = 0, taken[2] = { 0 };

    for (size_t i = 0; i < all; i++)
        if (taken[str_eq(d->alerts[i]->status, STR("firing"))]++ <= (all - 1) / 4)
            v[n++] = d->alerts[i];

    d->alerts = v;
    d->alerts_count = n;
    return n < all;
}

void send_record_template_error(struct send_attempt *at, struct str field, const struct err *err)
{
    if (at->template_error.n)
        return;
    at->template_error = arena_str(at->arena, err_text(err));
    at->template_error_field = arena_str(at->arena, field);
}

static struct str string_field(const struct send_attempt *at, const struct bind *f)
{
    return *(const struct str *)(const void *)((const char *)at->config + f->offset);
}

/* Returns the key of the integration's string field that holds `text`, which is compared by address. Returns an empty string if the
 * text is nested in a list, map or object. */
static struct str field_of(const struct send_attempt *at, struct str text)
{
    const struct bind_type *type = &at->type->bind;
    for (const struct bind *f = type->fields; f < type->fields + type->fields_count; f++)
        if (f->kind == BIND_KIND_STR && string_field(at, f).p == text.p)
            return str_c(f->key);
    return STR_EMPTY;
}

/* Renders a template. If it exceeds a limit, retries with fewer alerts, because a large alert storm
 * must still be notified. The result is still longer than most services accept. */
static struct str render(struct send_render *r, struct str text, bool html)
{
    if (r->failed || text.n == 0)
        return STR_EMPTY;

    struct buf b = { 0 };
    struct render_data data = r->data;
    struct template_run run = { .data = render_data_value(&data),
                                .now = r->at->now,
                                .hooks = &r->hooks,
                                .output_bytes_max = r->bytes_left };

    for (;;) {
        r->failed = !(html ? template_render_html : template_render_text)(r->at->renderer, &run,
                                                                          text, &b, &r->err);
        if (!r->failed || r->err.code != ERR_LIMIT || !quarter_alerts(r->at->arena, &data))
            break;
        buf_reset(&b);
    }

    if (r->failed)
        send_record_template_error(r->at, field_of(r->at, text), &r->err);
    if (!r->failed && data.alerts_count < r->data.alerts_count)
        log_warn("Rendered notification template with fewer alerts because it exceeded a limit",
                 LOG_STR("receiver", r->at->n->receiver), LOG_INT("given", data.alerts_count),
                 LOG_INT("num_alerts", r->data.alerts_count), LOG_ERR(&r->err));

    r->bytes_left =
        b.n + SEND_FIELD_BYTES_MIN < r->bytes_left ? r->bytes_left - b.n : SEND_FIELD_BYTES_MIN;
    return arena_str_take(r->at->arena, &b);
}

struct str send_text(struct send_render *r, struct str text)
{
    return render(r, text, false);
}

struct str send_html(struct send_render *r, struct str text)
{
    return render(r, text, true);
}

struct str send_field(struct send_render *r, struct str text, const char *name_fmt, ...)
{
    bool had_failed = r->failed;
    struct str s = send_text(r, text);
    if (r->failed && !had_failed) {
        va_list ap;
        va_start(ap, name_fmt);
        err_wrap(&r->err, "%s", arena_vprintf(r->at->arena, name_fmt, ap).p);
        va_end(ap);
    }
    return s;
}

/* ---- texts ---- */

struct str send_group_id(struct send_attempt *at)
{
    struct buf b = { 0 };
    hash_sha256_hex(at->n->group_key, &b);
    return arena_str_take(at->arena, &b);
}

/* Returns head followed by mark. Invalid UTF-8 is replaced, as Alertmanager does when it truncates.
 */
static struct str append_mark(struct arena *a, struct str head, const char *mark)
{
    struct buf b = { 0 };
    utf8_append_valid(&b, head);
    buf_c(&b, mark);
    return arena_str_take(a, &b);
}

struct str send_cut_runes(struct send_attempt *at, struct str s, size_t n, const char *what)
{
    if (s.n <= n || utf8_count(s) <= n) /* The byte length test avoids counting in most cases. */
        return s;
    log_warn(
        arena_printf(at->arena, "Truncated the %s of a notification to the receiver's limit", what)
            .p,
        LOG_CSTR("integration", at->type->name), LOG_STR("group_key", at->n->group_key),
        LOG_INT("max_runes", n));
    return append_mark(at->arena, utf8_prefix(s, n - 1), "…");
}

struct str send_cut_bytes(struct arena *a, struct str s, size_t n)
{
    if (s.n <= n)
        return s;
    s = append_mark(a, utf8_prefix(s, n), "");
    size_t end = n - 3;
    while ((s.p[end] & 0xC0) == 0x80) /* Back up to a character boundary. */
        end--;
    return append_mark(a, str_sub(s, 0, end), "…");
}

bool send_is_firing(const struct send_attempt *at)
{
    for (size_t i = 0; i < at->n->alerts_count; i++)
        if (!at->n->alerts[i].resolved)
            return true;
    return false;
}

void send_add_file(struct send_attempt *at, struct str path)
{
    if (path.n == 0)
        return;
    ASSERT(at->files_count < SEND_FILES_MAX);
    at->files[at->files_count++] = (struct send_file){ .path = path };
}

void send_list_files(struct send_attempt *at)
{
    at->files_count = 0;
    if (at->type->list_files) {
        at->type->list_files(at);
        return;
    }

    const struct bind_type *type = &at->type->bind;
    for (const struct bind *f = type->fields; f < type->fields + type->fields_count; f++)
        if (f->kind == BIND_KIND_STR && str_ends(str_c(f->key), STR("_file")))
            send_add_file(at, string_field(at, f));
}

bool send_read_file(struct send_attempt *at, struct str path, bool trim, struct str *out,
                    struct err *err)
{
    for (const struct send_file *f = at->files; f < at->files + at->files_count; f++) {
        if (!str_eq(f->path, path))
            continue;
        if (f->err)
            return err_copy(err, f->err);
        *out = arena_str(at->arena, trim ? str_trim(f->text) : f->text);
        return true;
    }
    return err_set(err, ERR_NOT_FOUND, "open %.*s: no such file or directory", STR_ARG(path));
}

bool send_secret(struct send_attempt *at, struct str *text, struct str file, bool trim,
                 const char *prefix, struct send_error *why)
{
    struct err err = { 0 };
    if (text->n > 0 || send_read_file(at, file, trim, text, &err))
        return true;
    send_fail(why, SEND_REASON_OTHER, "%s: %s", prefix, err.text);
    return false;
}

bool receiver_load_secret(const struct receiver_env *env, struct arena *a, struct str path,
                          const char *prefix, struct str *out, struct err *err)
{
    struct buf b = { 0 };
    bool ok = path.n == 0 || env->read_file(path, &b, err);
    if (ok)
        *out = arena_str(a, str_trim(buf_view(&b)));
    else
        err_wrap(err, "%s", prefix);
    buf_deinit(&b);
    return ok;
}

struct str send_url_join(struct arena *a, struct str base, struct str path)
{
    struct str query = str_sub(base, 0, str_find_byte(base, '#'));
    base = str_sub(query, 0, str_find_byte(query, '?'));
    query = str_from(query, base.n + 1);

    while (base.n > 0 && base.p[base.n - 1] == '/')
        base.n--;
    while (path.n > 0 && path.p[0] == '/')
        path = str_from(path, 1);

    const char *before_query = query.n == 0 ? "" : str_find_byte(path, '?') == STR_NPOS ? "?" : "&";
    return arena_printf(a, "%.*s/%.*s%s%.*s", STR_ARG(base), STR_ARG(path), before_query,
                        STR_ARG(query));
}

struct str send_data_get(const struct send_attempt *at, struct str key)
{
    for (size_t i = 0; i < at->data_count; i++)
        if (at->data[i].kind == NFLOG_STR && str_eq(at->data[i].key, key))
            return at->data[i].s;
    return STR_EMPTY;
}

void send_data_set(struct send_attempt *at, struct str key, struct str value)
{
    struct nflog_value v = { .key = key, .kind = NFLOG_STR, .s = value };
    for (size_t i = 0; i < at->data_count; i++)
        if (str_eq(at->data[i].key, key)) {
            at->data[i] = v;
            return;
        }

    struct nflog_value *grown = arena_alloc_array(at->arena, at->data_count + 1, sizeof v);
    if (at->data_count)
        memcpy(grown, at->data, at->data_count * sizeof v);
    grown[at->data_count++] = v;
    at->data = grown;
}

/* ---- bodies ---- */

#define BODY_BYTES_USUAL 1024 /* Initial capacity, enough for a group of one alert. */

struct json_writer *send_json(struct send_attempt *at)
{
    struct json_writer *w = ARENA_NEW(at->arena, struct json_writer);
    json_writer_init(w, ARENA_NEW(at->arena, struct buf));
    return w;
}

struct str send_json_take(struct send_attempt *at, struct json_writer *w)
{
    return arena_str_take(at->arena, w->out);
}

struct json_writer *send_object(struct send_attempt *at)
{
    struct json_writer *w = send_json(at);
    buf_reserve(w->out, BODY_BYTES_USUAL);
    jw_object(w);
    return w;
}

struct str send_object_end(struct send_attempt *at, struct json_writer *w)
{
    buf_c(w->out, "}\n");
    return send_json_take(at, w);
}

const char *send_quote(struct send_attempt *at, struct str text)
{
    struct json_writer *w = send_json(at);
    jw_str(w, text);
    return send_json_take(at, w).p;
}

void jw_items(struct json_writer *w, struct str key, struct json_writer *items)
{
    if (items->out->n > 0) {
        jw_key_array(w, key);
        jw_raw(w, buf_view(items->out));
        jw_array_end(w);
    }
    buf_deinit(items->out);
}

void jw_optional(struct json_writer *w, struct str key, struct str value)
{
    if (value.n > 0)
        jw_kv(w, key, value);
}

void jw_flag(struct json_writer *w, struct str key, bool value)
{
    if (value)
        jw_kv_bool(w, key, true);
}

static void labels_member(struct json_writer *w, struct str key, struct labels ls)
{
    jw_key(w, key);
    render_labels_json(w, ls);
}

struct str send_data_body(struct send_render *r, const char *version, size_t truncated)
{
    const struct notification *n = r->at->n;
    const struct render_data *d = &r->data;
    struct json_writer *w = send_object(r->at);

    jw_kv(w, STR("receiver"), d->receiver);
    jw_kv(w, STR("status"), d->status);
    jw_key(w, STR("alerts"));
    render_alerts_json(w, d);
    jw_kv(w, STR("notification_reason"), notify_reason_text(n->reason));
    labels_member(w, STR("groupLabels"), d->group_labels);
    labels_member(w, STR("commonLabels"), d->common_labels);
    labels_member(w, STR("commonAnnotations"), d->common_annotations);
    labels_member(w, STR("routeLabels"), d->route_labels);
    jw_kv(w, STR("externalURL"), d->external_url);
    jw_kv(w, STR("version"), str_c(version));
    jw_kv(w, STR("groupKey"), n->group_key);
    jw_kv_u64(w, STR("truncatedAlerts"), truncated);
    return send_object_end(r->at, w);
}

/* ---- requests ---- */

void send_header(struct send_request *next, struct str name, struct str value)
{
    ASSERT(next->headers_count < ARRAY_LEN(next->headers));
    next->headers[next->headers_count++] = (struct http_header){ name, value };
}

void send_post_json(struct send_attempt *at, struct send_request *next, struct str url,
                    struct str body)
{
    const struct receiver_common *common = at->config;
    *next = (struct send_request){
        .method = STR("POST"), .url = url, .body = body, .http = common->http_config
    };
    send_header(next, STR("Content-Type"), STR("application/json"));
}

enum send_outcome send_hook_step(struct send_attempt *at, const struct send_response *res,
                                 struct send_request *next, struct send_error *why,
                                 const struct send_hook *hook)
{
    if (res)
        return send_check_status(res, 0, res->body, why);

    struct send_render r;
    struct str url = hook->url;
    send_render_init(&r, at, 0);
    struct str body = hook->build_body(at, &r);
    if (r.failed)
        return send_template_failed(why, &r, "");

    if (!send_secret(at, &url, hook->url_file, true, "read webhook_url_file", why))
        return SEND_FAIL;

    send_post_json(at, next, url, body);
    next->secret_url = true;
    return SEND_REQUEST;
}

/* ---- outcomes ---- */

enum send_outcome send_fail(struct send_error *why, enum send_reason reason, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    why->reason = reason;
    err_vset(&why->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return SEND_FAIL;
}

enum send_outcome send_retry(struct send_error *why, enum send_reason reason, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    why->reason = reason;
    err_vset(&why->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return SEND_RETRY;
}

enum send_outcome send_template_failed(struct send_error *why, const struct send_render *r,
                                       const char *prefix)
{
    ASSERT(r->failed);
    return send_fail(why, SEND_REASON_OTHER, "%s%s", prefix, r->err.text);
}

enum send_reason send_status_reason(int status)
{
    if (status == 401 || status == 403)
        return SEND_REASON_AUTH;
    if (status == 429)
        return SEND_REASON_RATE_LIMITED;
    if (status / 100 == 4)
        return SEND_REASON_CLIENT;
    return status / 100 == 5 ? SEND_REASON_SERVER : SEND_REASON_OTHER;
}

enum send_outcome send_transport_failed(const struct send_response *res, struct send_error *why,
                                        const char *what, int64_t timeout_ns)
{
    ASSERT(!res->arrived);
    why->reason = SEND_REASON_OTHER;
    why->err = res->err;
    if (res->timed_out && what) {
        struct buf b = { 0 };
        go_duration_write(&b, timeout_ns);
        err_set(&why->err, ERR_TIMEOUT, "%s: configured %s timeout reached (%.*s)", res->err.text,
                what, STR_ARG(buf_view(&b)));
        buf_deinit(&b);
    }
    return SEND_RETRY;
}

enum send_outcome send_check_status(const struct send_response *res, int retry_code,
                                    struct str detail, struct send_error *why)
{
    if (!res->arrived)
        return send_transport_failed(res, why, NULL, 0);
    if (res->status / 100 == 2)
        return SEND_DONE;

    bool retry = res->status / 100 == 5 || (retry_code != 0 && res->status == retry_code);
    why->reason = send_status_reason(res->status);
    err_set(&why->err, ERR_INVALID,
            detail.n ? "unexpected status code %d: %.*s" : "unexpected status code %d%.*s",
            res->status, STR_ARG(detail));
    return retry ? SEND_RETRY : SEND_FAIL;
}

enum send_outcome send_unreadable_json(struct send_error *why, struct str body,
                                       const struct err *err)
{
    struct buf q = { .limit_bytes = 512 };
    go_quote(&q, str_sub(body, 0, 400));
    send_retry(why, SEND_REASON_CLIENT, "could not unmarshal JSON response %.*s: %s",
               STR_ARG(buf_view(&q)), err->text);
    buf_deinit(&q);
    return SEND_RETRY;
}

struct str send_keep_channel(struct send_attempt *at, struct str channel)
{
    struct str *kept = at->memory = ARENA_NEW(at->arena, struct str);
    return *kept = channel;
}

enum send_outcome send_name_channel(struct send_attempt *at, struct send_error *why,
                                    enum send_outcome outcome)
{
    struct buf b = { .limit_bytes = 256 };
    if (outcome == SEND_DONE)
        return outcome;
    go_quote(&b, *(const struct str *)at->memory);
    err_wrap(&why->err, "channel %s", arena_str_take(at->arena, &b).p);
    return outcome;
}

/* ---- token cache ---- */

struct cached {
    struct buf key, value;
    struct wire_time at;
    uint64_t order; /* Insertion sequence number; 0 if the entry is free. */
};
struct send_cache {
    struct cached v[SEND_CACHE_MAX];
    uint64_t order;
};

struct send_cache *send_cache_new(void)
{
    return MEM_NEW(struct send_cache);
}

void send_cache_free(struct send_cache *c)
{
    for (size_t i = 0; c && i < SEND_CACHE_MAX; i++) {
        buf_deinit(&c->v[i].key);
        buf_deinit(&c->v[i].value);
    }
    mem_free(c);
}

static struct cached *find_cached(struct send_cache *c, struct str key)
{
    for (size_t i = 0; i < SEND_CACHE_MAX; i++)
        if (c->v[i].order != 0 && str_eq(buf_view(&c->v[i].key), key))
            return &c->v[i];
    return NULL;
}

struct str send_cache_get(struct send_cache *c, struct str key, struct wire_time now,
                          int64_t max_age_ms)
{
    const struct cached *e = c ? find_cached(c, key) : NULL;
    if (!e || wire_time_to_ms(now) - wire_time_to_ms(e->at) > max_age_ms)
        return STR_EMPTY;
    return buf_view(&e->value);
}

void send_cache_put(struct send_cache *c, struct str key, struct str value, struct wire_time now)
{
    if (!c)
        return;
    struct cached *e = find_cached(c, key);
    if (!e) { /* Use a free entry, or else evict the oldest. */
        e = &c->v[0];
        for (size_t i = 1; i < SEND_CACHE_MAX; i++)
            if (c->v[i].order < e->order)
                e = &c->v[i];
    }

    buf_reset(&e->key);
    buf_str(&e->key, key);
    buf_reset(&e->value);
    buf_str(&e->value, value);
    e->at = now;
    e->order = ++c->order;
}

void send_cache_drop(struct send_cache *c, struct str key)
{
    struct cached *e = c ? find_cached(c, key) : NULL;
    if (e)
        e->order = 0;
}
