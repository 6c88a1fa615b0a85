/* One remote: a request a selection, which the thread that asks waits for. */
#include "longterm/remote/querier_io.h"

#include "base/url/url.h"
#include "base/wire/snappy.h"
#include "io/http_client/http_blocking.h"
#include "longterm/remote/read/client_int.h"

#define ANSWER_BYTES_MAX ((size_t)1 << 30) /* also unpacked */
#define ERROR_BYTES_MAX  1024

/* An answer's bytes: series are slices of them, and live until the querier is closed. Their labels are copied. */
struct answer_bytes {
    struct answer_bytes *next;
    struct buf bytes;
};
struct remote_querier {
    struct querier base;
    struct remote_querier_options o;
    struct answer_bytes *answers;
};

/* ---- one request ---- */

struct asking {
    struct arena *arena;
    struct str url, type;
    bool ok;
    struct err err;
};

static void answered(void *arg, const struct http_result *r)
{
    struct asking *q = arg;
    q->type =
        arena_str(q->arena, http_header_get(r->headers, r->headers_count, STR("Content-Type")));
    q->ok = r->arrived && r->status / 100 == 2;
    if (!r->arrived)
        q->err = r->err;
    q->err.code = q->ok ? ERR_NONE : ERR_UNAVAILABLE;
    if (!r->arrived || q->ok)
        return;
    struct http_url url;
    struct buf shown = { 0 };
    if (http_url_parse(q->arena, q->url, &url, &q->err))
        http_url_write_redacted(&shown, &url);
    err_set(&q->err, ERR_UNAVAILABLE, "remote server %.*s returned http status %.*s",
            STR_ARG(buf_view(&shown)), STR_ARG(r->status_text));
    buf_deinit(&shown);
}

static size_t add_headers(struct http_header *v, const struct str_map *more)
{
    static const struct http_header own[] = {
        { STR_INIT("Content-Encoding"), STR_INIT("snappy") },
        { STR_INIT("Accept-Encoding"), STR_INIT("snappy") },
        { STR_INIT("Content-Type"), STR_INIT("application/x-protobuf") },
        { STR_INIT("X-Prometheus-Remote-Read-Version"), STR_INIT("0.1.0") },
    };
    size_t n = 0;
    for (; n < ARRAY_LEN(own); n++)
        v[n] = own[n];
    for (size_t i = 0; i < more->n; i++)
        v[n++] = (struct http_header){ more->v[i].key, more->v[i].value };
    return n;
}

/* The body of the answer, and its type. */
static bool ask(struct remote_querier *q, struct str request, struct buf *body, struct str *type,
                struct err *err)
{
    const struct remote_read_config *c = q->o.config;
    struct arena *a = q->base.arena;
    struct asking asking = { .arena = a, .url = c->url };
    struct http_header *headers = arena_alloc_array(a, 4 + c->headers.n, sizeof *headers);
    struct http_call call = { .method = STR("POST"),
                              .url = c->url,
                              .headers = headers,
                              .headers_count = add_headers(headers, &c->headers),
                              .body = request,
                              .config = &c->http,
                              .timeout_ms = c->timeout_ms,
                              .response_bytes_max = ANSWER_BYTES_MAX,
                              .fail_if_cut = true,
                              .body_into = body,
                              .done = answered,
                              .arg = &asking };
    struct http_call *const calls[] = { &call };
    if (!http_blocking_run(q->o.http, calls, 1, q->o.stop))
        return err_set(err, ERR_CANCELLED, "the process ends");
    *type = asking.type;
    if (asking.ok)
        return true;
    struct str text = str_trim(buf_view(body));
    *err = asking.err;
    return text.n ? err_set(err, ERR_UNAVAILABLE, "%s: %.*s", asking.err.text,
                            (int)(text.n < ERROR_BYTES_MAX ? text.n : ERROR_BYTES_MAX), text.p)
                  : false;
}

/* Takes the bytes over. */
static struct str keep(struct remote_querier *q, struct buf *bytes)
{
    struct answer_bytes *a = ARENA_NEW(q->base.arena, struct answer_bytes);
    *a = (struct answer_bytes){ q->answers, *bytes };
    *bytes = (struct buf){ 0 };
    q->answers = a;
    return buf_view(&a->bytes);
}

static bool read_answer(struct remote_querier *q, const struct read_ask *what, struct str type,
                        struct buf *body, struct series_set **set, struct err *err)
{
    struct arena *a = q->base.arena;
    struct buf plain = { 0 };
    if (str_starts(type,
                   STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")))
        return read_answer_frames(a, keep(q, body), what, q->o.config->chunked_read_limit, set,
                                  err);
    if (!str_starts(type, STR("application/x-protobuf")))
        return err_set(err, ERR_INVALID, "unsupported content type: %.*s", STR_ARG(type));
    bool ok = snappy_decode(buf_view(body), ANSWER_BYTES_MAX, &plain, err) &&
              read_answer_samples(a, keep(q, &plain), what, set, err);
    buf_deinit(&plain);
    return ok;
}

/* ---- the querier of one remote ---- */

static bool nothing(struct series_set *set, struct series **s, struct err *err)
{
    (void)set;
    (void)err;
    *s = NULL;
    return true;
}
static const struct series_set_ops nothing_ops = { .next = nothing };

static bool remote_select(struct querier *base, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct remote_querier *q = container_of(base, struct remote_querier, base);
    struct buf request = { 0 }, packed = { 0 }, body = { 0 };
    struct read_ask what;
    struct str type = STR_EMPTY;
    int64_t mint = hints && hints->mint > base->mint ? hints->mint : base->mint;
    int64_t maxt = hints && hints->maxt && hints->maxt < base->maxt ? hints->maxt : base->maxt;
    *set = ARENA_NEW(base->arena, struct series_set);
    (*set)->ops = &nothing_ops;
    if (mint > maxt || !read_ask_prepare(base->arena, q->o.config, q->o.external, ms, &what))
        return true;
    read_ask_write(&request, &what, mint, maxt, hints);
    snappy_encode(buf_view(&request), &packed);
    bool ok = ask(q, buf_view(&packed), &body, &type, err) &&
              read_answer(q, &what, type, &body, set, err);
    buf_deinit(&request);
    buf_deinit(&packed);
    buf_deinit(&body);
    return ok || err_wrap(err, "remote_read");
}

/* The protocol has nothing for these. */
static bool no_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit,
                      struct strs *out, struct err *err)
{
    (void)q;
    (void)name;
    (void)ms;
    (void)limit;
    (void)err;
    *out = (struct strs){ 0 };
    return true;
}

static bool no_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out,
                     struct err *err)
{
    return no_values(q, STR_EMPTY, ms, limit, out, err);
}

static void remote_close(struct querier *base)
{
    struct remote_querier *q = container_of(base, struct remote_querier, base);
    for (struct answer_bytes *a = q->answers; a; a = a->next)
        buf_deinit(&a->bytes);
    if (q->o.closed)
        q->o.closed(q->o.owner);
}

static const struct querier_ops remote_ops = { .select = remote_select,
                                               .label_values = no_values,
                                               .label_names = no_names,
                                               .close = remote_close };

struct querier *remote_querier(struct arena *a, const struct remote_querier_options *o,
                               int64_t mint, int64_t maxt)
{
    struct remote_querier *q = ARENA_NEW(a, struct remote_querier);
    *q = (struct remote_querier){
        .base = { .ops = &remote_ops, .arena = a, .mint = mint, .maxt = maxt }, .o = *o
    };
    return &q->base;
}
