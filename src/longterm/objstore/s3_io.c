/* The S3 provider, which is also used for Google Cloud Storage. */
#include "longterm/objstore/sending_int.h"

#include "base/json/xml.h"
#include "base/lock.h"
#include "base/mem.h"
#include "io/os/clock_io.h"

struct s3_bucket {
    struct rest_bucket rest;
    struct s3_config config;
    struct bucket_credentials *keys; /* This is NULL if static credentials or none are used. */
    struct sigv4_config aws;
    struct google_identity google;
    struct buf sse_key;
    struct mutex lock; /* guards region. Rank: 0 */
    struct buf region;
};

static struct s3_bucket *s3_of(struct rest_bucket *r)
{
    return container_of(r, struct s3_bucket, rest);
}

static bool request(struct rest_bucket *r, struct arena *a, const struct rest_operation *op,
                    struct rest_request *out, struct err *err)
{
    struct s3_bucket *s = s3_of(r);
    struct credentials keys = { .aws = { s->config.access_key, s->config.secret_key,
                                         s->config.session_token } };
    if (s->keys && !bucket_credentials_get(s->keys, a, &r->base.stopped, &keys, err))
        return false;

    struct s3_target p = { .config = &s->config,
                           .sse_key = buf_view(&s->sse_key),
                           .credentials = keys.aws.access_key.n ? &keys.aws : NULL,
                           .now = clock_wall() };
    mutex_lock(&s->lock);
    p.region = arena_str(a, buf_view(&s->region));
    mutex_unlock(&s->lock);
    return s3_request(a, &p, op, out, err);
}

/* Requests the bucket's region if the configuration has none. */
static bool learn_region(struct rest_bucket *r, struct arena *a)
{
    struct s3_bucket *s = s3_of(r);
    struct rest_response response;
    struct err ignored;
    if (s->config.region.n)
        return true;
    if (!rest_send(r, a, &(struct rest_operation){ .method = "GET", .query = STR("location=") },
                   &response, &ignored) &&
        response.status / 100 != 4)
        return false;

    mutex_lock(&s->lock);
    buf_reset(&s->region);
    buf_str(&s->region, s3_region_in(a, response.body));
    mutex_unlock(&s->lock);
    return true;
}

static bool list_page(struct rest_bucket *r, struct arena *a, struct str dir, bool recursive,
                      bucket_visit *visit, void *arg, struct str *after, struct err *err)
{
    const struct s3_config *c = &s3_of(r)->config;
    const struct rest_operation op = { .method = "GET",
                                       .query = s3_list_query(a, c, dir, recursive, *after) };
    struct rest_response response;
    return rest_send(r, a, &op, &response, err) &&
           s3_list_page(a, c, dir, response.body, visit, arg, after, err);
}

/* ---- Multipart uploads (the upload ID is stored as a query string) ---- */

static bool begin_parts(struct rest_bucket *r, struct rest_upload *u, struct err *err)
{
    const struct rest_operation op = {
        .kind = REST_CREATES, .method = "POST", .name = u->name, .query = STR("uploads=")
    };
    struct rest_response response;
    struct buf query = { 0 };
    struct err ignored;
    if (!rest_send(r, &u->arena, &op, &response, err))
        return false;
    struct str id = xml_text(xml_parse(&u->arena, response.body, &ignored), "UploadId");
    rest_parameter(&query, "uploadId", id);
    u->id = arena_str_take(&u->arena, &query);
    return id.n || err_set(err, ERR_INVALID, "the object store returned no multipart upload ID");
}

static struct str part_query(struct rest_upload *u, size_t i)
{
    return arena_printf(&u->arena, "partNumber=%zu&%.*s", i + 1, STR_ARG(u->id));
}

static bool join_parts(struct rest_bucket *r, struct rest_upload *u, struct err *err)
{
    const struct rest_operation op = { .method = "POST",
                                       .name = u->name,
                                       .query = u->id,
                                       .body = s3_complete_body(&u->arena, u->etags, u->count) };
    struct rest_response response;
    if (!rest_send(r, &u->arena, &op, &response, err))
        return false;

    /* S3 sends status 200 before it joins the parts, so the body can still report an error. */
    const size_t failure = str_find(response.body, STR("<Error>"));
    return failure == STR_NPOS ||
           rest_response_error(&u->arena, 500, str_from(response.body, failure), err);
}

static void drop_parts(struct rest_bucket *r, struct rest_upload *u)
{
    struct err ignored;
    (void)!rest_send(
        r, &u->arena,
        &(struct rest_operation){ .method = "DELETE", .name = u->name, .query = u->id }, NULL,
        &ignored);
}

/* ---- Lifecycle ---- */

static void s3_free(struct rest_bucket *r)
{
    struct s3_bucket *s = s3_of(r);
    bucket_credentials_free(s->keys);
    buf_deinit(&s->sse_key);
    buf_deinit(&s->region);
    mutex_deinit(&s->lock);
    mem_free(s);
}

static const struct rest_provider provider = {
    .settle = learn_region,
    .request = request,
    .list_page = list_page,
    .begin_parts = begin_parts,
    .part_query = part_query,
    .join_parts = join_parts,
    .drop_parts = drop_parts,
    .free = s3_free,
};

static struct s3_bucket *new_bucket(struct s3_config c, struct str user_agent)
{
    struct s3_bucket *s = MEM_NEW(struct s3_bucket);
    rest_bucket_init(&s->rest, &provider, &c.http_config, user_agent);
    s->rest.retries = c.max_retries;
    s->rest.part_bytes = c.disable_multipart ? 0 : (size_t)c.part_size;
    s->config = c;
    s->config.endpoint = s3_endpoint_host(&c);
    mutex_init(&s->lock);
    buf_str(&s->region, c.region);
    return s;
}

static bool read_sse_key(struct s3_bucket *s, struct fs *fs, struct err *err)
{
    struct str path = s->config.sse_config.encryption_key;
    if (!str_eq(s->config.sse_config.type, STR("SSE-C")))
        return true;
    if (!fs_read_file(fs, path, 4096, &s->sse_key, err))
        return false;
    return s->sse_key.n == 32 ||
           err_set(err, ERR_INVALID,
                   "initialize s3 client SSE-C: %.*s: the key has %zu bytes, not 32", STR_ARG(path),
                   s->sse_key.n);
}

struct bucket *s3_bucket_new(const struct s3_config *c, struct fs *fs, struct str user_agent,
                             struct err *err)
{
    if (!s3_config_check(c, err))
        return NULL;
    struct s3_bucket *s = new_bucket(*c, user_agent);
    if (c->access_key.n == 0) {
        /* STS needs a region for its host name, even if the bucket has none. */
        const struct credential_source source = {
            .aws = &s->aws,
            .aws_options = { .sts_endpoint = c->sts_endpoint,
                             .region = STR("us-east-1"),
                             .skips_config_file = !c->aws_sdk_auth,
                             .allows_anonymous = !c->aws_sdk_auth },
            .http = &s->rest.http,
        };
        s->aws.region = c->region;
        s->keys = bucket_credentials_new(source, s->rest.blocking, fs);
    }
    if (read_sse_key(s, fs, err))
        return &s->rest.base;
    bucket_free(&s->rest.base);
    return NULL;
}

struct bucket *gcs_bucket_new(const struct gcs_config *c, struct str emulator, struct fs *fs,
                              struct str user_agent, struct err *err)
{
    if (c->bucket.n == 0) {
        err_set(err, ERR_INVALID, "a GCS bucket needs its name in `bucket`");
        return NULL;
    }

    struct s3_bucket *s = new_bucket(gcs_as_s3(c, emulator), user_agent);
    s->google =
        (struct google_identity){ .scope =
                                      STR("https://www.googleapis.com/auth/devstorage.read_write"),
                                  .credentials = c->service_account };
    if (!emulator.n || c->service_account.n)
        s->rest.bearer = bucket_credentials_new((struct credential_source){ .google = &s->google },
                                                s->rest.blocking, fs);
    return &s->rest.base;
}
