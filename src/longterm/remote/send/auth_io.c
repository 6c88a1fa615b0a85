/* SI1  Signing in is under way at most once; all requests that come meanwhile wait for it.
 * SI2  What was found lives in `memory` until the next time, which begins when it is old: then nobody holds a text of it. */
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
#define AWS_FRESH_MS   60000 /* files may change; what was asked for is remembered by io/auth/aws.c */

/* A login service is not the far end: that one's CA, server name, certificate, headers and proxy are not for it. */
static const struct http_client_config to_login = { .proxy.proxy_from_environment = true },
                                       to_machine = { 0 };

struct kept { /* what AWS's credentials remember */
    struct kept *next;
    struct buf key, value;
};

struct sign_in {
    struct loop *loop;
    struct http_client *client;
    struct fs *fs;
    const struct remote_write_config *config;
    struct sign_in_wait *waiting;
    struct arena memory;
    mono_ms until; /* what was found is good; {0}: nothing was */
    bool asking;
    struct http_call call;
    struct http_header headers[AWS_HEADERS_MAX];
    struct aws_credentials aws;
    struct kept *kept;
    struct str authorization; /* a token */
};

/* ---- the machine ---- */

static struct str environment(void *arg, const char *name)
{
    (void)arg;
    return env_get(name);
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    struct sign_in *s = arg;
    struct buf b = { 0 };
    bool ok = fs_read_file(s->fs, path, FILE_BYTES_MAX, &b, err);
    if (ok)
        *text = arena_str(&s->memory, str_trim(buf_view(&b)));
    buf_deinit(&b);
    return ok;
}

static struct kept *find_kept(struct sign_in *s, struct str key)
{
    struct kept *k = s->kept;
    while (k && !str_eq(buf_view(&k->key), key))
        k = k->next;
    return k;
}

static struct str recall(void *arg, struct str key)
{
    struct sign_in *s = arg;
    const struct kept *k = find_kept(s, key);
    return k ? arena_str(&s->memory, buf_view(&k->value)) : STR_EMPTY;
}

static void remember(void *arg, struct str key, struct str value)
{
    struct sign_in *s = arg;
    struct kept *k = find_kept(s, key);
    if (!k) {
        k = MEM_NEW(struct kept);
        buf_str(&k->key, key);
        k->next = s->kept;
        s->kept = k;
    }
    buf_reset(&k->value);
    buf_str(&k->value, value);
}

static struct aws_world aws_world(struct sign_in *s)
{
    return (
        struct aws_world){ &s->memory, clock_wall(), s, environment, read_file, recall, remember };
}

/* ---- the end ---- */

static void found(struct sign_in *s, int64_t lifetime_ms)
{
    s->until = mono_add(loop_now(s->loop), lifetime_ms);
}

static void tell(struct sign_in *s, const struct err *err)
{
    struct sign_in_wait *w = s->waiting;
    s->waiting = NULL;
    while (w) { /* it may wait again */
        struct sign_in_wait *next = w->next;
        w->next = NULL;
        w->ready(w->arg, err);
        w = next;
    }
}

/* ---- AWS ---- */

static void aws_answered(void *arg, const struct http_result *r);

static void ask_aws(struct sign_in *s, const struct aws_request *q)
{
    for (size_t i = 0; i < q->headers_count; i++)
        s->headers[i] = q->headers[i];
    s->asking = true;
    s->call = (struct http_call){ .method = q->method,
                                  .url = q->url,
                                  .body = q->body,
                                  .headers = s->headers,
                                  .headers_count = q->headers_count,
                                  .config = q->http ? q->http : &to_machine,
                                  .timeout_ms = q->timeout_ms ? q->timeout_ms : TIMEOUT_MS,
                                  .done = aws_answered,
                                  .arg = s };
    http_client_send(s->client, &s->call);
}

static void aws_answered(void *arg, const struct http_result *r)
{
    struct sign_in *s = arg;
    struct aws_world w = aws_world(s);
    const struct aws_answer answer = { .arrived = r->arrived,
                                       .status = r->status,
                                       .body = arena_str(&s->memory, r->body),
                                       .err = r->err };
    struct aws_request q;
    struct err err = { 0 };
    s->asking = false;
    enum aws_step step = aws_credentials_answer(&s->aws, &w, &answer, &q, &err);
    if (step == AWS_ASK) {
        ask_aws(s, &q);
        return;
    }
    if (step == AWS_DONE)
        found(s, AWS_FRESH_MS);
    else if (step == AWS_REFUSED)
        err_wrap(&err, "could not get SigV4 credentials from STS");
    tell(s, step == AWS_DONE ? NULL : &err);
}

/* True: it is through, well or with err. */
static bool begin_aws(struct sign_in *s, struct err *err)
{
    struct aws_world w = aws_world(s);
    struct aws_request q;
    s->aws = (struct aws_credentials){ .config = s->config->sigv4, .http = &to_login };
    s->aws.region = aws_region(&w, s->config->sigv4->region);
    if (s->aws.region.n == 0) {
        err_set(err, ERR_INVALID, "region not configured in sigv4 or in default credentials chain");
        return true;
    }
    enum aws_step step = aws_credentials_start(&s->aws, &w, &q, err);
    if (step == AWS_ASK) {
        ask_aws(s, &q);
        return false;
    }
    if (step == AWS_DONE)
        found(s, AWS_FRESH_MS);
    return true;
}

/* ---- tokens ---- */

static void token_answered(void *arg, const struct http_result *r)
{
    struct sign_in *s = arg;
    struct oauth_token token;
    struct err err = r->err;
    s->asking = false;
    bool ok = r->arrived &&
              oauth_parse(&s->memory, r->status,
                          http_header_get(r->headers, r->headers_count, STR("Content-Type")),
                          r->body, &token, &err);
    if (ok) {
        s->authorization = arena_str(&s->memory, token.authorization);
        found(s, token.lifetime_ms < INT64_MAX / 2 ? token.lifetime_ms - OAUTH_EXPIRY_DELTA_MS
                                                   : INT64_MAX / 2);
    }
    tell(s, ok ? NULL : &err);
}

static bool begin_token(struct sign_in *s, struct err *err)
{
    uint8_t random[16];
    struct buf id = { 0 };
    struct token_request q;
    size_t n = 0;
    crypto_random(random, sizeof random);
    hex_encode(str_of((const char *)random, sizeof random), &id);
    const struct token_world w = { &s->memory, clock_wall(), arena_str_take(&s->memory, &id),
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
    s->asking = true;
    s->call = (struct http_call){ .method = q.form.n ? STR("POST") : STR("GET"),
                                  .url = q.url,
                                  .body = q.form,
                                  .headers = s->headers,
                                  .headers_count = n,
                                  .config = q.machine ? &to_machine : &to_login,
                                  .timeout_ms = TIMEOUT_MS,
                                  .response_bytes_max = OAUTH_RESPONSE_BYTES_MAX,
                                  .done = token_answered,
                                  .arg = s };
    http_client_send(s->client, &s->call);
    return false;
}

/* ---- life ---- */

struct sign_in *sign_in_new(struct loop *loop, struct http_client *client, struct fs *fs,
                            const struct remote_write_config *c)
{
    if (!c->sigv4 && !c->azuread && !c->google_iam)
        return NULL;
    struct sign_in *s = MEM_NEW(struct sign_in);
    s->loop = loop;
    s->client = client;
    s->fs = fs;
    s->config = c;
    arena_init(&s->memory, ARENA_NO_LIMIT);
    return s;
}

void sign_in_free(struct sign_in *s)
{
    if (!s)
        return;
    http_client_cancel(s->client, &s->call);
    while (s->kept) {
        struct kept *k = s->kept;
        s->kept = k->next;
        buf_deinit(&k->key);
        buf_deinit(&k->value);
        mem_free(k);
    }
    arena_deinit(&s->memory);
    mem_free(s);
}

bool sign_in_ready(struct sign_in *s, struct sign_in_wait *w)
{
    struct err err = { 0 };
    if (!s->asking) {
        if (mono_before(loop_now(s->loop), s->until))
            return true;
        s->until = (mono_ms){ 0 };
        arena_reset(&s->memory);
        bool through = s->config->sigv4 ? begin_aws(s, &err) : begin_token(s, &err);
        if (through && err.code == ERR_NONE)
            return true;
        if (through) {
            w->ready(w->arg, &err);
            return false;
        }
    }
    w->next = s->waiting;
    s->waiting = w;
    return false;
}

void sign_in_forget(struct sign_in *s, struct sign_in_wait *w)
{
    for (struct sign_in_wait **link = &s->waiting; *link; link = &(*link)->next)
        if (*link == w) {
            *link = w->next;
            w->next = NULL;
            return;
        }
}

size_t sign_in_headers(struct sign_in *s, struct arena *a, struct str url, struct str body,
                       const struct http_header *headers, size_t headers_count,
                       struct http_header out[SIGN_IN_HEADERS_MAX])
{
    struct http_url u;
    struct err ignored;
    if (!s->config->sigv4) {
        out[0] = (struct http_header){ STR("Authorization"), arena_str(a, s->authorization) };
        return 1;
    }
    if (!http_url_parse(a, url, &u, &ignored))
        return 0; /* the request says why */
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
    keys.session_token = arena_str(a, keys.session_token); /* SI2: it becomes a header */
    return sigv4_sign(a, &q, &keys, out);
}
