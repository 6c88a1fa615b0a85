/* Fetches and caches cloud credentials for remote write.
 *
 * Invariants:
 * - SI1: At most one fetch is in flight. All requests that arrive meanwhile wait for it.
 * - SI2: Credentials live in the arena `memory`, which is reset when the next fetch starts.
 *   Requests must therefore copy the strings that they keep. */
#include "longterm/remote/send/auth_io.h"

#include "base/base64.h"
#include "base/crypto/aead.h"
#include "base/mem.h"
#include "io/auth/aws.h"
#include "io/auth/cloud_token.h"
#include "io/auth/oauth.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"

#define FILE_BYTES_MAX (1u << 20)
#define TIMEOUT_MS     30000

/* The interval for resolving AWS credentials again, because files may change. Fetched credentials
 * are cached separately. */
#define AWS_FRESH_MS 60000

/* Identity services do not use the endpoint's CA, server name, client certificate, headers or
 * proxy. */
static const struct http_client_config identity_service_config = { .proxy.proxy_from_environment =
                                                                       true },
                                       instance_metadata_config = { 0 };

struct cache_entry { /* An entry of the cache that the AWS credential chain uses. */
    struct cache_entry *next;
    struct buf key, value;
};

struct remote_auth {
    struct loop *loop;
    struct http_client *client;
    struct fs *fs;
    const struct remote_write_config *config;
    struct remote_auth_waiter *waiting;
    struct arena memory;
    mono_ms until; /* The expiry of the credentials, or zero if there are none. */
    bool fetching;
    struct http_call call;
    struct http_header headers[AWS_HEADERS_MAX];
    struct aws_credentials aws;
    struct cache_entry *cache;
    struct str authorization; /* The Authorization header, if a token is used. */
};

/* ---- environment, files and cache ---- */

static struct str environment(void *arg, const char *name)
{
    (void)arg;
    return env_get(name);
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    struct remote_auth *s = arg;
    struct buf b = { 0 };
    bool ok = fs_read_file(s->fs, path, FILE_BYTES_MAX, &b, err);
    if (ok)
        *text = arena_str(&s->memory, str_trim(buf_view(&b)));
    buf_deinit(&b);
    return ok;
}

static struct cache_entry *cache_find(struct remote_auth *s, struct str key)
{
    struct cache_entry *k = s->cache;
    while (k && !str_eq(buf_view(&k->key), key))
        k = k->next;
    return k;
}

static struct str cache_get(void *arg, struct str key)
{
    struct remote_auth *s = arg;
    const struct cache_entry *k = cache_find(s, key);
    return k ? arena_str(&s->memory, buf_view(&k->value)) : STR_EMPTY;
}

static void cache_put(void *arg, struct str key, struct str value)
{
    struct remote_auth *s = arg;
    struct cache_entry *k = cache_find(s, key);
    if (!k) {
        k = MEM_NEW(struct cache_entry);
        buf_str(&k->key, key);
        k->next = s->cache;
        s->cache = k;
    }
    buf_reset(&k->value);
    buf_str(&k->value, value);
}

static struct aws_env make_aws_env(struct remote_auth *s)
{
    return (struct aws_env){ &s->memory, clock_wall(), s,        environment,
                             read_file,  cache_get,    cache_put };
}

/* ---- completion ---- */

static void set_expiry(struct remote_auth *s, int64_t lifetime_ms)
{
    s->until = mono_add(loop_now(s->loop), lifetime_ms);
}

static void wake_waiters(struct remote_auth *s, const struct err *err)
{
    struct remote_auth_waiter *w = s->waiting;
    s->waiting = NULL;
    while (w) { /* The list is detached first, because a callback may wait again. */
        struct remote_auth_waiter *next = w->next;
        w->next = NULL;
        w->ready(w->arg, err);
        w = next;
    }
}

/* ---- AWS ---- */

static void on_aws_response(void *arg, const struct http_result *r);

static void send_aws_request(struct remote_auth *s, const struct aws_request *q)
{
    for (size_t i = 0; i < q->headers_count; i++)
        s->headers[i] = q->headers[i];
    s->fetching = true;
    s->call = (struct http_call){ .method = q->method,
                                  .url = q->url,
                                  .body = q->body,
                                  .headers = s->headers,
                                  .headers_count = q->headers_count,
                                  .config = q->http ? q->http : &instance_metadata_config,
                                  .timeout_ms = q->timeout_ms ? q->timeout_ms : TIMEOUT_MS,
                                  .done = on_aws_response,
                                  .arg = s };
    http_client_send(s->client, &s->call);
}

static void on_aws_response(void *arg, const struct http_result *r)
{
    struct remote_auth *s = arg;
    struct aws_env w = make_aws_env(s);
    const struct aws_response response = { .arrived = r->arrived,
                                           .status = r->status,
                                           .body = arena_str(&s->memory, r->body),
                                           .err = r->err };
    struct aws_request q;
    struct err err = { 0 };
    s->fetching = false;

    enum aws_step step = aws_credentials_resume(&s->aws, &w, &response, &q, &err);
    if (step == AWS_SEND_REQUEST) {
        send_aws_request(s, &q);
        return;
    }

    if (step == AWS_DONE)
        set_expiry(s, AWS_FRESH_MS);
    else if (step == AWS_REJECTED)
        err_wrap(&err, "could not get SigV4 credentials from STS");
    wake_waiters(s, step == AWS_DONE ? NULL : &err);
}

/* Starts resolving AWS credentials. Returns true if that has finished, with err set on failure, and
 * false if a request is in flight. */
static bool begin_aws(struct remote_auth *s, struct err *err)
{
    struct aws_env w = make_aws_env(s);
    struct aws_request q;
    s->aws =
        (struct aws_credentials){ .config = s->config->sigv4, .http = &identity_service_config };
    s->aws.region = aws_region(&w, s->config->sigv4->region);
    if (s->aws.region.n == 0) {
        err_set(err, ERR_INVALID, "region not configured in sigv4 or in default credentials chain");
        return true;
    }

    enum aws_step step = aws_credentials_start(&s->aws, &w, &q, err);
    if (step == AWS_SEND_REQUEST) {
        send_aws_request(s, &q);
        return false;
    }
    if (step == AWS_DONE)
        set_expiry(s, AWS_FRESH_MS);
    return true;
}

/* ---- tokens ---- */

static void on_token_response(void *arg, const struct http_result *r)
{
    struct remote_auth *s = arg;
    struct oauth_token token;
    struct err err = r->err;
    s->fetching = false;
    bool ok = r->arrived &&
              oauth_parse(&s->memory, r->status,
                          http_header_get(r->headers, r->headers_count, STR("Content-Type")),
                          r->body, &token, &err);
    if (ok) {
        s->authorization = arena_str(&s->memory, token.authorization);
        set_expiry(s, token.lifetime_ms < INT64_MAX / 2 ? token.lifetime_ms - OAUTH_EXPIRY_DELTA_MS
                                                        : INT64_MAX / 2);
    }
    wake_waiters(s, ok ? NULL : &err);
}

/* Requests an Azure or Google token. Returns false if the request is in flight, and true with err
 * set if it could not be built. */
static bool begin_token(struct remote_auth *s, struct err *err)
{
    uint8_t random[16];
    struct buf id = { 0 };
    struct token_request q;
    size_t n = 0;

    crypto_random(random, sizeof random);
    hex_encode(str_of((const char *)random, sizeof random), &id);
    const struct token_env w = { &s->memory, clock_wall(), arena_str_take(&s->memory, &id),
                                 s,          environment,  read_file };
    const struct google_identity google = {
        .scope = STR("https://www.googleapis.com/auth/monitoring.write"),
        .credentials_file =
            s->config->google_iam ? s->config->google_iam->credentials_file : STR_EMPTY
    };
    if (!(s->config->azuread ? token_request_azure(&w, s->config->azuread, &q, err)
                             : token_request_google(&w, &google, &q, err)))
        return true;

    if (q.form.n)
        s->headers[n++] =
            (struct http_header){ STR("Content-Type"), STR("application/x-www-form-urlencoded") };
    if (q.more.name.n)
        s->headers[n++] = q.more;

    s->fetching = true;
    s->call = (struct http_call){ .method = q.form.n ? STR("POST") : STR("GET"),
                                  .url = q.url,
                                  .body = q.form,
                                  .headers = s->headers,
                                  .headers_count = n,
                                  .config = q.machine ? &instance_metadata_config
                                                      : &identity_service_config,
                                  .timeout_ms = TIMEOUT_MS,
                                  .response_bytes_max = OAUTH_RESPONSE_BYTES_MAX,
                                  .done = on_token_response,
                                  .arg = s };
    http_client_send(s->client, &s->call);
    return false;
}

/* ---- public functions ---- */

struct remote_auth *remote_auth_new(struct loop *loop, struct http_client *client, struct fs *fs,
                                    const struct remote_write_config *c)
{
    if (!c->sigv4 && !c->azuread && !c->google_iam)
        return NULL;

    struct remote_auth *s = MEM_NEW(struct remote_auth);
    s->loop = loop;
    s->client = client;
    s->fs = fs;
    s->config = c;
    arena_init(&s->memory, ARENA_NO_LIMIT);
    return s;
}

void remote_auth_free(struct remote_auth *s)
{
    if (!s)
        return;

    http_client_cancel(s->client, &s->call);
    while (s->cache) {
        struct cache_entry *k = s->cache;
        s->cache = k->next;
        buf_deinit(&k->key);
        buf_deinit(&k->value);
        mem_free(k);
    }
    arena_deinit(&s->memory);
    mem_free(s);
}

bool remote_auth_ready(struct remote_auth *s, struct remote_auth_waiter *w)
{
    struct err err = { 0 };

    if (!s->fetching) {
        if (mono_before(loop_now(s->loop), s->until))
            return true;
        s->until = (mono_ms){ 0 };
        arena_reset(&s->memory);
        bool finished = s->config->sigv4 ? begin_aws(s, &err) : begin_token(s, &err);
        if (finished && err.code == ERR_NONE)
            return true;
        if (finished) {
            w->ready(w->arg, &err);
            return false;
        }
    }

    w->next = s->waiting;
    s->waiting = w;
    return false;
}

void remote_auth_cancel_wait(struct remote_auth *s, struct remote_auth_waiter *w)
{
    for (struct remote_auth_waiter **link = &s->waiting; *link; link = &(*link)->next)
        if (*link == w) {
            *link = w->next;
            w->next = NULL;
            return;
        }
}

size_t remote_auth_headers(struct remote_auth *s, struct arena *a, struct str url, struct str body,
                           const struct http_header *headers, size_t headers_count,
                           struct http_header out[REMOTE_AUTH_HEADERS_MAX])
{
    struct http_url u;
    struct err ignored;

    if (!s->config->sigv4) {
        out[0] = (struct http_header){ STR("Authorization"), arena_str(a, s->authorization) };
        return 1;
    }
    if (!http_url_parse(a, url, &u, &ignored))
        return 0; /* Sending the request will report the invalid URL. */

    struct str service = s->config->sigv4->service_name;
    const struct sigv4_request q = { .method = STR("POST"),
                                     .url = &u,
                                     .headers = headers,
                                     .headers_count = headers_count,
                                     .body = body,
                                     .region = s->aws.region,
                                     .service = service.n ? service : STR("aps"),
                                     .now = clock_wall() };
    struct sigv4_credentials keys = s->aws.value;

    /* The token becomes a header, so it must be copied (SI2). */
    keys.session_token = arena_str(a, keys.session_token);
    return sigv4_sign(a, &q, &keys, out);
}
