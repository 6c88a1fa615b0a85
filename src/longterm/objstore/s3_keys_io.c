/* Fetches and caches S3 credentials by driving the state machine of io/auth/aws.h with blocking
 * HTTP requests. */
#include "longterm/objstore/sending_int.h"

#include "base/lock.h"
#include "base/mem.h"
#include "io/auth/aws.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"

#define FILE_BYTES_MAX ((size_t)1 << 20)

/* Credentials are resolved again after this time, because files and the environment can change. */
#define FRESH_MS   60000
#define TIMEOUT_MS 10000
#define KEPT_MAX   8

struct cache_entry {
    struct buf key, value;
};
struct s3_keys {
    const struct s3_config *config;
    const struct http_client_config *http;
    struct http_blocking *blocking;
    struct fs *fs;
    struct sigv4_config sigv4;

    /* Protects the following fields and is held while credentials are fetched. Lock rank: 0. */
    struct mutex lock;
    struct arena memory;
    struct sigv4_credentials found;
    mono_ms until;
    struct cache_entry kept[KEPT_MAX];
};

/* ---- Environment callbacks ---- */

static struct str environment(void *arg, const char *name)
{
    const struct s3_keys *k = arg;
    bool sts = strcmp(name, "AWS_ENDPOINT_URL_STS") == 0 && k->config->sts_endpoint.n;
    return sts ? k->config->sts_endpoint : env_get(name);
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    struct s3_keys *k = arg;
    struct buf b = { 0 };
    bool ok = fs_read_file(k->fs, path, FILE_BYTES_MAX, &b, err);
    *text = str_trim(arena_str_take(&k->memory, &b));
    return ok;
}

static struct cache_entry *find_cache_entry(struct s3_keys *k, struct str key)
{
    size_t i = 0;
    while (i + 1 < KEPT_MAX && k->kept[i].key.n && !str_eq(buf_view(&k->kept[i].key), key))
        i++;
    return &k->kept[i];
}

static struct str recall(void *arg, struct str key)
{
    struct s3_keys *k = arg;
    const struct cache_entry *p = find_cache_entry(k, key);
    return str_eq(buf_view(&p->key), key) ? arena_str(&k->memory, buf_view(&p->value)) : STR_EMPTY;
}

static void remember(void *arg, struct str key, struct str value)
{
    struct cache_entry *p = find_cache_entry(arg, key);
    buf_reset(&p->key);
    buf_str(&p->key, key);
    buf_reset(&p->value);
    buf_str(&p->value, value);
}

/* ---- Fetching ---- */

static bool send_request(struct s3_keys *k, const struct aws_request *q, const _Atomic bool *stop,
                         struct aws_response *response)
{
    struct buf body = { 0 };
    struct http_blocking_result end;
    struct http_call call = { .method = q->method,
                              .url = q->url,
                              .headers = q->headers,
                              .headers_count = q->headers_count,
                              .body = q->body,
                              .config = q->http,
                              .timeout_ms = q->timeout_ms ? q->timeout_ms : TIMEOUT_MS,
                              .body_into = &body };
    bool ended = http_blocking_request(k->blocking, &call, stop, &end);
    *response = (struct aws_response){ end.arrived, end.status, arena_str_take(&k->memory, &body),
                                       end.err };
    return ended;
}

static bool fetch_credentials(struct s3_keys *k, const _Atomic bool *stop, struct err *err)
{
    arena_reset(&k->memory);
    const struct aws_env w = {
        &k->memory, clock_wall(), k, environment, read_file, recall, remember
    };
    struct aws_credentials c = { .config = &k->sigv4, .http = k->http };
    struct aws_request q;
    c.region = aws_region(&w, k->config->region);

    /* STS needs a region for its host name, even if the bucket has none. */
    c.region = c.region.n ? c.region : STR("us-east-1");
    enum aws_step step = aws_credentials_start(&c, &w, &q, err);

    while (step == AWS_SEND_REQUEST) {
        struct aws_response response;
        if (!send_request(k, &q, stop, &response))
            return err_set(err, ERR_CANCELLED, "stopped");
        step = aws_credentials_resume(&c, &w, &response, &q, err);
        if (step == AWS_REJECTED)
            return err_wrap(err, "could not get credentials");
    }

    k->found = c.value;
    return step == AWS_DONE;
}

bool s3_keys_get(struct s3_keys *k, struct arena *a, const _Atomic bool *stop,
                 struct sigv4_credentials *out, struct err *err)
{
    mutex_lock(&k->lock);
    bool ok = mono_before(clock_mono(), k->until) || fetch_credentials(k, stop, err);
    if (ok) {
        if (!mono_before(clock_mono(), k->until))
            k->until = mono_add(clock_mono(), FRESH_MS);
        *out = (struct sigv4_credentials){ arena_str(a, k->found.access_key),
                                           arena_str(a, k->found.secret_key),
                                           arena_str(a, k->found.session_token) };
    }
    mutex_unlock(&k->lock);
    return ok;
}

struct s3_keys *s3_keys_new(const struct s3_config *c, const struct http_client_config *http,
                            struct http_blocking *blocking, struct fs *fs)
{
    struct s3_keys *k = MEM_NEW(struct s3_keys);
    k->config = c;
    k->http = http;
    k->blocking = blocking;
    k->fs = fs;
    k->sigv4.region = c->region;
    mutex_init(&k->lock);
    arena_init(&k->memory, ARENA_NO_LIMIT);
    return k;
}

void s3_keys_free(struct s3_keys *k)
{
    if (!k)
        return;
    for (size_t i = 0; i < KEPT_MAX; i++) {
        buf_deinit(&k->kept[i].key);
        buf_deinit(&k->kept[i].value);
    }
    arena_deinit(&k->memory);
    mutex_deinit(&k->lock);
    mem_free(k);
}
