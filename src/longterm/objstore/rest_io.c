/* Implements bucket operations over HTTP for all providers.
 *
 * - Each attempt is signed again. Transient failures (no response, 5xx, 429) are retried with
 *   exponential backoff, up to the configured limit.
 * - Memory use does not depend on file size. Downloads are written as they arrive. Uploads are
 *   memory-mapped, and their pages are released after hashing and again after sending.
 * - Multipart uploads send four parts at a time and are aborted on failure. */
#include "longterm/objstore/sending_int.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/num.h"
#include "io/http_client/http_blocking.h"

#define RETRIES        10
#define PAUSE_FIRST_MS 100
#define PAUSE_MAX_MS   5000
#define PARTS_AT_ONCE  4
#define PARTS_MAX      10000
#define BODY_BYTES_MAX ((size_t)8 << 30)

/* Downloads use ranges of this size, which limits the data lost when a connection breaks. */
#define RANGE_BYTES ((uint64_t)16 << 20)

/* The amount of already processed upload data that may stay resident. */
#define TRAIL_BYTES          ((size_t)256 << 10)
#define ERROR_BODY_BYTES     8192
#define SLOWEST_BYTES_PER_MS 50 /* The minimum transfer rate. A slower transfer times out. */

/* The state of one request across all its attempts. */
struct transfer {
    struct rest_operation op;
    uint64_t expected; /* The expected response size in bytes. */
    struct arena *arena;
    struct rest_request request;
    struct http_call call;
    struct rest_response response; /* The response, whose body is collected in `bytes`. */
    struct buf bytes;
    bool ok;
    struct err err;
    struct fs *fs;
    const struct fs_map *from; /* If set, the request body is a part of this mapping. */
    struct fs_file *into; /* If set, the response body is written to this file at offset `at`. */
    uint64_t at, moved;   /* moved counts the body bytes that were released or written. */
    bool disk_failed;
};

/* ---- bodies in files ---- */

static void release_pages(void *arg, size_t n)
{
    struct transfer *f = arg;
    const struct str body = f->op.body;
    if (!f->fs->forget || n == f->moved || n > body.n || (n < body.n && n - f->moved < TRAIL_BYTES))
        return;
    f->fs->forget(f->fs, f->from, (size_t)(body.p - (const char *)f->from->p), n);
    f->moved = n;
}

static void hash_body(struct transfer *f)
{
    struct hash_stream *md5 = hash_md5_start(), *sha256 = hash_sha256_start();
    struct buf hex = { 0 };
    uint8_t sum[SHA256_BYTES];

    for (size_t at = 0; at < f->op.body.n; at += TRAIL_BYTES) {
        const struct str slice = str_sub(str_from(f->op.body, at), 0, TRAIL_BYTES);
        hash_add(md5, slice);
        hash_add(sha256, slice);
        release_pages(f, at + slice.n);
    }

    hash_end(md5, sum);
    f->op.md5 = rest_base64(f->arena, str_of((const char *)sum, MD5_BYTES));
    hash_end(sha256, sum);
    hex_encode(str_of((const char *)sum, SHA256_BYTES), &hex);
    f->op.sha256 = arena_str_take(f->arena, &hex);
}

/* Writes a chunk of the response to the file. The start of the body is also buffered, because it
 * may turn out to be an error response. */
static bool write_chunk(void *arg, struct str bytes)
{
    struct transfer *f = arg;
    buf_str(&f->bytes, str_sub(bytes, 0, ERROR_BODY_BYTES - f->bytes.n));
    f->disk_failed = !f->fs->write(f->fs, f->into, f->at + f->moved, bytes.p, bytes.n, &f->err);
    f->moved += bytes.n;
    return !f->disk_failed;
}

/* ---- Sending and retrying ---- */

static void on_response(void *arg, const struct http_result *r)
{
    struct transfer *f = arg;
    if (f->disk_failed)
        return;

    f->response.status = r->status;
    for (size_t i = 0; i < r->headers_count; i++) {
        struct str *into =
            str_eq_nocase(r->headers[i].name, STR("ETag"))             ? &f->response.etag
            : str_eq_nocase(r->headers[i].name, STR("Content-Length")) ? &f->response.length
            : str_eq_nocase(r->headers[i].name, STR("Last-Modified"))  ? &f->response.modified
                                                                       : NULL;
        if (into)
            *into = arena_str(f->arena, r->headers[i].value);
    }

    f->ok = r->arrived && r->err.code == ERR_NONE && r->status / 100 == 2;
    if (!r->arrived || r->err.code != ERR_NONE) {
        f->err = r->err;
        f->err.code = ERR_UNAVAILABLE;
    } else if (!f->ok) {
        (void)rest_response_error(f->arena, r->status, buf_view(&f->bytes), &f->err);
    }
}

static bool prepare(struct rest_bucket *r, struct transfer *f, struct err *err)
{
    struct credentials token;
    if (f->from && f->op.md5.n == 0)
        hash_body(f);
    if (!r->provider->request(r, f->arena, &f->op, &f->request, err))
        return false;

    if (r->bearer) {
        if (!bucket_credentials_get(r->bearer, f->arena, &r->base.stopped, &token, err))
            return err_wrap(err, "could not get a token");
        rest_header(&f->request, STR("Authorization"), token.authorization);
    }

    buf_reset(&f->bytes);
    f->moved = 0;
    const int64_t transfer_ms = (int64_t)((f->op.body.n + f->expected) / SLOWEST_BYTES_PER_MS);
    f->call = (struct http_call){ .method = str_c(f->op.method),
                                  .url = f->request.url,
                                  .secret_url = f->request.url_is_secret,
                                  .headers = f->request.headers,
                                  .headers_count = f->request.headers_count,
                                  .body = f->op.body,
                                  .config = &r->http,
                                  .timeout_ms = r->timeout_ms + transfer_ms,
                                  .response_bytes_max = BODY_BYTES_MAX,
                                  .fail_if_truncated = true,
                                  .body_into = &f->bytes,
                                  .on_body_chunk = f->into ? write_chunk : NULL,
                                  .sent = f->from ? release_pages : NULL,
                                  .done = on_response,
                                  .arg = f };
    return true;
}

/* Makes one attempt for each request that has not succeeded yet. */
static bool send_round(struct rest_bucket *r, struct transfer *v, size_t n, struct err *err)
{
    struct http_call *calls[PARTS_AT_ONCE] = { 0 };
    size_t count = 0;
    ASSERT(n <= PARTS_AT_ONCE);

    for (size_t i = 0; i < n; i++) {
        if (v[i].ok)
            continue;
        if (!prepare(r, &v[i], err)) {
            /* A missing credentials file must not be reported as a missing object. */
            if (err->code == ERR_NOT_FOUND)
                err->code = ERR_IO;
            return false;
        }
        calls[count++] = &v[i].call;
    }

    return http_blocking_run(r->blocking, calls, count, &r->base.stopped) ||
           err_set(err, ERR_CANCELLED, "stopped");
}

/* Returns the most severe error of the requests, or NULL if all succeeded. */
static const struct err *worst_error(const struct transfer *v, size_t n)
{
    const struct err *worst = NULL;
    for (size_t i = 0; i < n; i++)
        if (!v[i].ok && (!worst || worst->code == ERR_UNAVAILABLE))
            worst = &v[i].err;
    return worst;
}

static bool send(struct rest_bucket *r, struct transfer *v, size_t n, struct err *err)
{
    int64_t left = r->retries ? r->retries : RETRIES,
            pause = r->pause_first_ms ? r->pause_first_ms : PAUSE_FIRST_MS;
    const int64_t pause_max = r->pause_max_ms ? r->pause_max_ms : PAUSE_MAX_MS;

    for (;;) {
        if (!send_round(r, v, n, err))
            return false;
        const struct err *why = worst_error(v, n);
        if (!why)
            return true;
        if (why->code != ERR_UNAVAILABLE || left-- <= 0)
            return err_copy(err, why);
        if (!http_blocking_pause(r->blocking, pause, &r->base.stopped))
            return err_set(err, ERR_CANCELLED, "stopped");
        pause = pause * 2 < pause_max ? pause * 2 : pause_max;
    }
}

bool rest_send(struct rest_bucket *r, struct arena *a, const struct rest_operation *op,
               struct rest_response *response, struct err *err)
{
    struct transfer f = { .op = *op, .arena = a };
    bool ok = send(r, &f, 1, err);
    f.response.body = arena_str_take(a, &f.bytes);
    if (response)
        *response = f.response;
    return ok;
}

/* Starts an operation and initializes its arena. If provider setup fails, the following request
 * reports the cause. */
static struct rest_bucket *begin_operation(struct bucket *b, struct arena *a)
{
    struct rest_bucket *r = container_of(b, struct rest_bucket, base);
    arena_init(a, ARENA_NO_LIMIT);
    if (!atomic_load(&r->prepared) && r->provider->settle(r, a))
        atomic_store(&r->prepared, true);
    return r;
}

/* ---- reading ---- */

static struct transfer read_transfer(struct arena *a, struct str name, uint64_t at, uint64_t n)
{
    struct transfer f = { .op = { .kind = REST_READS, .method = "GET", .name = name },
                          .arena = a,
                          .at = at,
                          .expected = n == BUCKET_TO_END ? (uint64_t)1 << 30 : n };
    if (n != BUCKET_TO_END)
        f.op.range = arena_printf(a, "bytes=%llu-%llu", (unsigned long long)at,
                                  (unsigned long long)(at + n - 1));
    else if (at)
        f.op.range = arena_printf(a, "bytes=%llu-", (unsigned long long)at);
    return f;
}

static bool rest_get(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                     struct err *err)
{
    struct arena a;
    struct rest_bucket *r = begin_operation(b, &a);
    struct transfer f = read_transfer(&a, name, at, n);

    bool ok = send(r, &f, 1, err);
    if (ok) {
        struct str bytes = buf_view(&f.bytes);
        if (f.op.range.n && f.response.status == 200) /* The server ignored the Range header. */
            bytes = str_sub(str_from(bytes, at < bytes.n ? (size_t)at : bytes.n), 0,
                            n < bytes.n ? (size_t)n : bytes.n);
        buf_str(out, bytes);
    }

    /* Status 416 means that the range starts after the end of the object. */
    ok = ok || f.response.status == 416;
    buf_deinit(&f.bytes);
    arena_deinit(&a);
    return ok;
}

static bool rest_stat(struct bucket *b, struct str name, struct bucket_object *o, struct err *err)
{
    struct arena a;
    struct rest_response response;
    bool ok =
        rest_send(begin_operation(b, &a), &a,
                  &(struct rest_operation){ .kind = REST_READS, .method = "HEAD", .name = name },
                  &response, err);
    if (ok && !num_parse_u64(response.length, 10, &o->size_bytes))
        ok = err_set(err, ERR_INVALID, "the object store returned no size for %.*s", STR_ARG(name));
    o->modified_ms = rest_date_ms(response.modified);
    arena_deinit(&a);
    return ok;
}

static bool rest_get_file(struct bucket *b, struct str name, struct fs *fs, struct fs_file *into,
                          struct err *err)
{
    struct bucket_object o = { 0 };
    struct arena a;
    if (!rest_stat(b, name, &o, err))
        return false;

    struct rest_bucket *r = begin_operation(b, &a);
    bool ok = true;
    for (uint64_t at = 0; ok && at < o.size_bytes; arena_reset(&a)) {
        struct transfer f = read_transfer(
            &a, name, at, o.size_bytes - at < RANGE_BYTES ? o.size_bytes - at : RANGE_BYTES);
        f.fs = fs;
        f.into = into;
        ok = send(r, &f, 1, err);
        at += f.moved;
        if (ok && f.moved != f.expected && at != o.size_bytes)
            ok = err_set(err, ERR_IO, "received %llu bytes, expected %llu",
                         (unsigned long long)f.moved, (unsigned long long)f.expected);
        buf_deinit(&f.bytes);
    }

    arena_deinit(&a);

    /* Truncate, because an error response written earlier may have been longer than the object. */
    return ok && fs->truncate(fs, into, o.size_bytes, err);
}

static bool rest_list(struct bucket *b, struct str dir, bool recursive, bucket_visit *visit,
                      void *arg, struct err *err)
{
    struct arena a;
    struct rest_bucket *r = begin_operation(b, &a);
    struct buf after = { 0 };

    bool ok;
    do {
        struct str next = arena_str(&a, buf_view(&after)),
                   prefix = arena_printf(&a, "%.*s%s", STR_ARG(dir), dir.n ? "/" : "");
        ok = r->provider->list_page(r, &a, prefix, recursive, visit, arg, &next, err);
        if (ok && next.n && str_eq(next, buf_view(&after)))
            ok = err_set(err, ERR_INVALID, "the object store sends the same page of a list again");
        buf_reset(&after);
        buf_str(&after, next);
        arena_reset(&a);
    } while (ok && after.n);
    buf_deinit(&after);
    arena_deinit(&a);
    return ok;
}

/* ---- writing ---- */

static bool send_operation(struct bucket *b, const struct rest_operation *op, struct err *err)
{
    struct arena a;
    bool ok = rest_send(begin_operation(b, &a), &a, op, NULL, err);
    arena_deinit(&a);
    return ok;
}

static bool rest_put(struct bucket *b, struct str name, struct str bytes, struct err *err)
{
    return send_operation(b,
                          &(struct rest_operation){
                              .kind = REST_CREATES, .method = "PUT", .name = name, .body = bytes },
                          err);
}

static bool rest_remove(struct bucket *b, struct str name, struct err *err)
{
    struct err why = { 0 };
    if (send_operation(
            b, &(struct rest_operation){ .kind = REST_REMOVES, .method = "DELETE", .name = name },
            &why) ||
        why.code == ERR_NOT_FOUND)
        return true;
    return err_copy(err, &why);
}

static bool put_whole(struct bucket *b, const struct transfer *whole, struct err *err)
{
    struct arena a;
    struct transfer f = *whole;
    f.arena = &a;
    bool ok = send(begin_operation(b, &a), &f, 1, err);
    buf_deinit(&f.bytes);
    arena_deinit(&a);
    return ok;
}

/* Uploads one batch of parts in parallel, starting with part number `from`. */
static bool put_parts(struct rest_bucket *r, struct rest_upload *u, const struct transfer *whole,
                      size_t part, size_t from, struct err *err)
{
    struct transfer v[PARTS_AT_ONCE] = { 0 };
    const size_t n = u->count - from < PARTS_AT_ONCE ? u->count - from : PARTS_AT_ONCE;
    for (size_t i = 0; i < n; i++) {
        v[i] = *whole;
        v[i].arena = &u->arena;
        v[i].op =
            (struct rest_operation){ .kind = REST_WRITES_PART,
                                     .method = "PUT",
                                     .name = u->name,
                                     .query = r->provider->part_query(u, from + i),
                                     .body = str_sub(str_from(whole->op.body, (from + i) * part), 0,
                                                     part) };
    }

    bool ok = send(r, v, n, err);
    for (size_t i = 0; i < n; i++) {
        u->etags[from + i] = v[i].response.etag;
        buf_deinit(&v[i].bytes);
    }

    return ok;
}

static bool put_in_parts(struct bucket *b, const struct transfer *whole, size_t part,
                         struct err *err)
{
    struct rest_upload u = { .name = whole->op.name,
                             .count = (whole->op.body.n + part - 1) / part };
    struct rest_bucket *r = begin_operation(b, &u.arena);
    const struct rest_provider *d = r->provider;
    u.etags = arena_alloc_array(&u.arena, u.count, sizeof *u.etags);
    const bool begun = !d->begin_parts || d->begin_parts(r, &u, err);

    bool ok = begun;
    for (size_t i = 0; ok && i < u.count; i += PARTS_AT_ONCE)
        ok = put_parts(r, &u, whole, part, i, err);
    ok = ok && d->join_parts(r, &u, err);
    if (begun && !ok && d->drop_parts)
        d->drop_parts(r, &u);
    arena_deinit(&u.arena);
    return ok;
}

static bool rest_put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                          struct err *err)
{
    struct fs_file *file;
    struct fs_map map = { 0 };
    uint64_t size;
    size_t part = container_of(b, struct rest_bucket, base)->part_bytes;
    if (!fs->open(fs, path, FS_READ, &file, err))
        return false;

    bool ok = fs->size(fs, file, &size, err) && (size == 0 || fs->map(fs, file, &map, err));
    if (ok) {
        struct str bytes = str_of(map.n ? (const char *)map.p : "", map.n);
        const struct transfer whole = {
            .op = { .kind = REST_CREATES, .method = "PUT", .name = name, .body = bytes },
            .fs = fs,
            .from = &map
        };
        while (part && bytes.n / part >= PARTS_MAX)
            part *= 2;
        ok = part && bytes.n >= part ? put_in_parts(b, &whole, part, err)
                                     : put_whole(b, &whole, err);
    }

    if (map.p)
        fs->unmap(fs, &map);
    fs->close(fs, file);
    return ok;
}

/* ---- Lifecycle ---- */

static void rest_free(struct bucket *b)
{
    struct rest_bucket *r = container_of(b, struct rest_bucket, base);
    bucket_credentials_free(r->bearer);
    http_blocking_free(r->blocking);
    r->provider->free(r);
}

static const struct bucket_ops rest_ops = {
    .get = rest_get,
    .get_file = rest_get_file,
    .stat = rest_stat,
    .put = rest_put,
    .put_file = rest_put_file,
    .remove = rest_remove,
    .list = rest_list,
    .free = rest_free,
};

void rest_bucket_init(struct rest_bucket *r, const struct rest_provider *provider,
                      const struct rest_http_config *http, struct str user_agent)
{
    r->base.ops = &rest_ops;
    r->provider = provider;
    http_client_config_init(&r->http);

    /* A redirected PUT would become a GET, whose success would be mistaken for a completed upload.
     */
    r->http.follow_redirects = false;
    r->http.tls_config = http->tls_config;
    r->http.tls_config.insecure_skip_verify |= http->insecure_skip_verify;
    r->http.proxy.proxy_from_environment = true;
    r->timeout_ms = http->response_header_timeout_ms;
    r->blocking = http_blocking_new("objstore", user_agent);
}
