/* Implements the S3 and GCS configuration, request construction and listing parser. */
#include "longterm/objstore/s3.h"

#include "base/json/writer.h"
#include "base/json/xml.h"
#include "base/num.h"
#include "base/url/url.h"
#include "model/config_types.h"

/* ---- the configuration ---- */

static const struct bind sse_fields[] = {
    BIND_STR(struct s3_sse_config, type, "type", "SSE-S3, SSE-KMS or SSE-C."),
    BIND_STR(struct s3_sse_config, kms_key_id, "kms_key_id", "The key of SSE-KMS."),
    BIND_STR_MAP(struct s3_sse_config, kms_encryption_context, "kms_encryption_context",
                 "Encryption context that is passed to KMS."),
    BIND_STR(struct s3_sse_config, encryption_key, "encryption_key",
             "The file with the key of SSE-C."),
};
static const struct bind_type sse_bind =
    BIND_TYPE("s3.SSEConfig", struct s3_sse_config, sse_fields);

static const struct bind trace_fields[] = {
    BIND_BOOL(struct s3_trace_config, enable, "enable", "Trace requests.",
              .inactive = "accepted, but requests are not traced"),
};
static const struct bind_type trace_bind =
    BIND_TYPE("s3.TraceConfig", struct s3_trace_config, trace_fields);

#define TEXT(field_, doc_, ...) BIND_STR(struct s3_config, field_, #field_, doc_, __VA_ARGS__)
#define FLAG(field_, doc_, ...) BIND_BOOL(struct s3_config, field_, #field_, doc_, __VA_ARGS__)
static const struct bind fields[] = {
    TEXT(bucket, "Its name."),
    TEXT(endpoint, "Host and port."),
    TEXT(region, "Region of the bucket. If empty, it is requested from the server."),
    FLAG(disable_dualstack, "Use only the IPv4 endpoints of AWS."),
    FLAG(aws_sdk_auth, "Use the default credential chain of the AWS SDK."),
    TEXT(access_key, "Access key."),
    FLAG(insecure, "HTTP instead of HTTPS."),
    FLAG(signature_version2, "Use Signature Version 2.",
         .inactive = "accepted, but requests use Signature Version 4"),
    BIND_SECRET(struct s3_config, secret_key, "secret_key", "Secret key."),
    BIND_SECRET(struct s3_config, session_token, "session_token", "Session token."),
    BIND_STR_MAP(struct s3_config, put_user_metadata, "put_user_metadata",
                 "Headers of stored objects; X-Amz-Storage-Class is the storage class."),
    BIND_OBJECT(struct s3_config, http_config, "http_config", "HTTP client settings.",
                &rest_http_bind),
    BIND_OBJECT(struct s3_config, trace, "trace", "Tracing.", &trace_bind),
    TEXT(list_objects_version, "v1 or v2."),
    TEXT(bucket_lookup_type, "auto, virtual-hosted or path.", .fallback = "auto"),
    FLAG(send_content_md5, "Send an MD5 of each body.", .fallback = "true"),
    FLAG(disable_multipart, "Upload every file in a single request."),
    BIND_U64(struct s3_config, part_size, "part_size",
             "Part size in bytes. Files of at least this size use multipart uploads.",
             .fallback = "67108864"),
    BIND_OBJECT(struct s3_config, sse_config, "sse_config", "Encryption by the server.", &sse_bind),
    TEXT(sts_endpoint, "Where AWS's STS is."),
    BIND_I64(struct s3_config, max_retries, "max_retries",
             "Maximum number of retries of a request. 0 means 10."),
};
const struct bind_type s3_config_bind = BIND_TYPE("s3.Config", struct s3_config, fields);

static bool check_sse(const struct s3_sse_config *c, struct err *err)
{
    static const char *const types[] = { "", "SSE-S3", "SSE-KMS", "SSE-C", NULL };
    if (!str_is_one_of(c->type, types))
        return err_set(
            err, ERR_INVALID,
            "Unsupported type \"%.*s\" was provided. Supported types are SSE-S3, SSE-KMS, SSE-C",
            STR_ARG(c->type));
    if (str_eq(c->type, STR("SSE-KMS")) && c->kms_key_id.n == 0)
        return err_set(err, ERR_INVALID,
                       "kms_key_id must be set if sse_config.type is set to 'SSE-KMS'");
    if (str_eq(c->type, STR("SSE-C")) && c->encryption_key.n == 0)
        return err_set(err, ERR_INVALID,
                       "encryption_key must be set if sse_config.type is set to 'SSE-C'");
    return true;
}

struct str s3_endpoint_host(const struct s3_config *c)
{
    return str_sub(c->endpoint, 0, c->endpoint.n - str_ends(c->endpoint, STR("/")));
}

bool s3_config_check(const struct s3_config *c, struct err *err)
{
    static const char *const versions[] = { "", "v1", "v2", NULL }, *const lookups[] = {
        "", "auto", "virtual-hosted", "path", NULL
    };
    if (!str_is_one_of(c->bucket_lookup_type, lookups))
        return err_set(err, ERR_INVALID, "unsupported bucket lookup type: %.*s",
                       STR_ARG(c->bucket_lookup_type));
    if (s3_endpoint_host(c).n == 0)
        return err_set(err, ERR_INVALID, "no s3 endpoint in config file");
    if (c->aws_sdk_auth && c->access_key.n)
        return err_set(err, ERR_INVALID,
                       "aws_sdk_auth and access_key are mutually exclusive configurations");
    if (c->access_key.n && !c->secret_key.n)
        return err_set(err, ERR_INVALID,
                       "no s3 secret_key specified while access_key is present in config file; "
                       "either both should be "
                       "present in config or envvars/IAM should be used.");
    if (!c->access_key.n && c->secret_key.n)
        return err_set(err, ERR_INVALID,
                       "no s3 access_key specified while secret_key is present in config file; "
                       "either both should be "
                       "present in config or envvars/IAM should be used.");
    if (str_contains(s3_endpoint_host(c), STR("/")))
        return err_set(err, ERR_INVALID, "Endpoint url cannot have fully qualified paths.");
    if (!str_is_one_of(c->list_objects_version, versions))
        return err_set(err, ERR_INVALID,
                       "Initialize s3 client list objects version: Unsupported version \"%.*s\" "
                       "was provided. Supported "
                       "values are v1, v2",
                       STR_ARG(c->list_objects_version));
    return check_sse(&c->sse_config, err);
}

/* ---- Google Cloud Storage ---- */

#define GCS_PART_BYTES ((uint64_t)16 << 20)

/* GCS rejects smaller parts. */
#define GCS_PART_BYTES_MIN ((uint64_t)5 << 20)

static const struct bind gcs_fields[] = {
    BIND_STR(struct gcs_config, bucket, "bucket", "Its name."),
    BIND_SECRET(struct gcs_config, service_account, "service_account",
                "The JSON of a key; empty: Google's default credentials."),
    BIND_BOOL(struct gcs_config, use_grpc, "use_grpc", "Use the gRPC API.",
              .inactive = "accepted, but the XML API is used"),
    BIND_I64(struct gcs_config, grpc_conn_pool_size, "grpc_conn_pool_size",
             "Number of gRPC connections.", .inactive = "accepted, but the XML API is used"),
    BIND_OBJECT(struct gcs_config, http_config, "http_config", "HTTP client settings.",
                &rest_http_bind),
    BIND_U64(struct gcs_config, chunk_size_bytes, "chunk_size_bytes",
             "Files are uploaded in parts of that size, 5 MiB at least; 0: 16 MiB."),
    BIND_I64(struct gcs_config, max_retries, "max_retries",
             "Maximum number of retries of a request. 0 means 10."),
};
const struct bind_type gcs_config_bind = BIND_TYPE("gcs.Config", struct gcs_config, gcs_fields);

struct s3_config gcs_as_s3(const struct gcs_config *c, struct str emulator)
{
    const uint64_t part = c->chunk_size_bytes ? c->chunk_size_bytes : GCS_PART_BYTES;
    struct s3_config s3 = { .bucket = c->bucket,
                            .endpoint = STR("storage.googleapis.com"),
                            .region = STR("auto"),
                            .bucket_lookup_type = STR("path"),
                            .send_content_md5 = true,
                            .http_config = c->http_config,
                            .max_retries = c->max_retries,
                            .part_size = part > GCS_PART_BYTES_MIN ? part : GCS_PART_BYTES_MIN };

    if (emulator.n) {
        const size_t scheme = str_find(emulator, STR("://"));
        s3.insecure = !str_starts(emulator, STR("https://"));
        s3.endpoint =
            str_trim_set(scheme == STR_NPOS ? emulator : str_from(emulator, scheme + 3), STR("/"));
    }

    return s3;
}

/* ---- URLs ---- */

/* Returns true if s can be used in a host name. */
static bool is_host_label(struct str s)
{
    for (size_t i = 0; i < s.n; i++)
        if (!ascii_is_digit(s.p[i]) && !(s.p[i] >= 'a' && s.p[i] <= 'z') && s.p[i] != '-')
            return false;
    return s.n >= 3 && s.n <= 63;
}

static bool is_virtual_hosted(const struct s3_config *c)
{
    static const char *const hosts[] = { ".amazonaws.com", ".amazonaws.com.cn",
                                         "storage.googleapis.com", ".aliyuncs.com" };
    if (str_eq(c->bucket_lookup_type, STR("virtual-hosted")))
        return true;
    if (str_eq(c->bucket_lookup_type, STR("path")) || !is_host_label(c->bucket))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++)
        if (str_ends(c->endpoint, str_c(hosts[i])))
            return true;
    return false;
}

static void write_url(struct buf *b, const struct s3_target *p, struct str name, struct str query)
{
    const struct s3_config *c = p->config;
    bool hosted = is_virtual_hosted(c);
    buf_c(b, c->insecure ? "http://" : "https://");
    if (hosted)
        buf_printf(b, "%.*s.", STR_ARG(c->bucket));
    if (str_eq(c->endpoint, STR("s3.amazonaws.com")) && p->region.n)
        buf_printf(b, "s3.%s%.*s.amazonaws.com%s", c->disable_dualstack ? "" : "dualstack.",
                   STR_ARG(p->region), str_starts(p->region, STR("cn-")) ? ".cn" : "");
    else
        buf_str(b, c->endpoint);
    buf_byte(b, '/');

    if (!hosted) {
        http_uri_encode(b, c->bucket, false);
        buf_byte(b, '/');
    }

    http_uri_encode(b, name, true);
    if (query.n)
        buf_printf(b, "?%.*s", STR_ARG(query));
}

struct str s3_region_in(struct arena *a, struct str xml)
{
    struct err ignored;
    const struct xml_node *top = xml_parse(a, xml, &ignored);
    struct str found = str_trim(top && str_eq(top->name, STR("LocationConstraint"))
                                    ? top->text
                                    : xml_text(top, "LocationConstraint"));
    if (found.n == 0)
        found = xml_text(top, "Region");
    return found.n == 0 ? STR("us-east-1") : str_eq(found, STR("EU")) ? STR("eu-west-1") : found;
}

/* ---- headers ---- */

static struct str kms_context(struct arena *a, const struct str_map *m)
{
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_object(&w);
    for (size_t i = 0; i < m->n; i++)
        jw_kv(&w, m->v[i].key, m->v[i].value);
    jw_object_end(&w);
    struct str s = rest_base64(a, buf_view(&b));
    buf_deinit(&b);
    return s;
}

static void add_encryption(struct arena *a, const struct s3_target *p, enum rest_kind kind,
                           struct rest_request *q)
{
    const struct s3_sse_config *c = &p->config->sse_config;
    if (str_eq(c->type, STR("SSE-C"))) {
        rest_header(q, STR("X-Amz-Server-Side-Encryption-Customer-Algorithm"), STR("AES256"));
        rest_header(q, STR("X-Amz-Server-Side-Encryption-Customer-Key"),
                    rest_base64(a, p->sse_key));
        rest_header(q, STR("X-Amz-Server-Side-Encryption-Customer-Key-Md5"),
                    rest_md5(a, p->sse_key));
    } else if (kind == REST_CREATES && str_eq(c->type, STR("SSE-S3"))) {
        rest_header(q, STR("X-Amz-Server-Side-Encryption"), STR("AES256"));
    } else if (kind == REST_CREATES && str_eq(c->type, STR("SSE-KMS"))) {
        rest_header(q, STR("X-Amz-Server-Side-Encryption"), STR("aws:kms"));
        rest_header(q, STR("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), c->kms_key_id);
        rest_header(q, STR("X-Amz-Server-Side-Encryption-Context"),
                    kms_context(a, &c->kms_encryption_context));
    }
}

static void add_metadata(struct arena *a, const struct str_map *m, struct rest_request *q)
{
    for (size_t i = 0; i < m->n; i++) {
        struct str name = m->v[i].key;

        /* S3 interprets X-Amz- headers, such as the storage class, ACL and grants. */
        bool own = str_eq_nocase(str_sub(name, 0, strlen("X-Amz-")), STR("X-Amz-"));
        rest_header(q, own ? name : arena_printf(a, "X-Amz-Meta-%.*s", STR_ARG(name)),
                    m->v[i].value);
    }
}

bool s3_request(struct arena *a, const struct s3_target *p, const struct rest_operation *op,
                struct rest_request *out, struct err *err)
{
    struct buf url = { 0 };
    struct http_url parsed;
    write_url(&url, p, op->name, op->query);
    *out = (struct rest_request){ .url = arena_str_take(a, &url) };
    if (!http_url_parse(a, out->url, &parsed, err))
        return false;
    if (op->range.n)
        rest_header(out, STR("Range"), op->range);
    if (op->kind != REST_PLAIN && op->kind != REST_REMOVES)
        add_encryption(a, p, op->kind, out);
    if (op->kind == REST_CREATES)
        add_metadata(a, &p->config->put_user_metadata, out);
    if (op->body.n && p->config->send_content_md5)
        rest_header(out, STR("Content-Md5"), rest_body_md5(a, op));
    if (!p->credentials)
        return true;

    const struct sigv4_request s = { .method = str_c(op->method),
                                     .url = &parsed,
                                     .headers = out->headers,
                                     .headers_count = out->headers_count,
                                     .body = op->body,
                                     .body_sha256 = op->sha256,
                                     .region = p->region.n ? p->region : STR("us-east-1"),
                                     .service = STR("s3"),
                                     .now = p->now };
    out->headers_count += sigv4_sign(a, &s, p->credentials, out->headers + out->headers_count);
    return true;
}

/* ---- lists ---- */

struct str s3_list_query(struct arena *a, const struct s3_config *c, struct str dir, bool recursive,
                         struct str after)
{
    struct buf b = { 0 };
    bool v1 = str_eq(c->list_objects_version, STR("v1"));
    if (after.n)
        rest_parameter(&b, v1 ? "marker" : "continuation-token", after);
    if (!recursive)
        rest_parameter(&b, "delimiter", STR("/"));
    rest_parameter(&b, "encoding-type", STR("url"));
    if (!v1)
        rest_parameter(&b, "list-type", STR("2"));
    rest_parameter(&b, "prefix", dir);
    return arena_str_take(a, &b);
}

static bool plain_name(struct arena *a, bool encoded, struct str text, struct str *name,
                       struct err *err)
{
    struct buf b = { 0 };
    *name = text;
    if (!encoded)
        return true;
    bool ok = http_query_unescape(&b, text, err);
    *name = arena_str_take(a, &b);
    return ok;
}

static bool visit_object(struct arena *a, bool encoded, struct str dir, const struct xml_node *n,
                         bucket_visit *visit, void *arg, struct err *err)
{
    struct bucket_object o = { 0 };
    struct wire_time t;
    int32_t offset;
    bool is_prefix = str_eq(n->name, STR("CommonPrefixes"));
    if (!plain_name(a, encoded, xml_text(n, is_prefix ? "Prefix" : "Key"), &o.name, err))
        return false;
    if (o.name.n == 0 || str_eq(o.name, dir) || (!is_prefix && str_ends(o.name, STR("/"))))
        return true;
    if (rfc3339_parse(xml_text(n, "LastModified"), &t, &offset))
        o.modified_ms = wire_time_to_ms(t);
    if (!is_prefix && !num_parse_u64(xml_text(n, "Size"), 10, &o.size_bytes))
        return err_set(err, ERR_INVALID, "the list of objects has no size of %.*s",
                       STR_ARG(o.name));
    return visit(arg, &o, err);
}

/* A cursor that merges the two sorted sequences of a page: objects and directories. */
struct page {
    const struct xml_node *object, *dir;
};

static const struct xml_node *next_element(const struct xml_node *n, const char *kind)
{
    while (n && !str_eq(n->name, str_c(kind)))
        n = n->next;
    return n;
}

static const struct xml_node *next_entry(struct page *p)
{
    const struct xml_node *o = p->object, *f = p->dir;
    bool dir = f && (!o || str_cmp(xml_text(f, "Prefix"), xml_text(o, "Key")) < 0);
    if (dir)
        p->dir = next_element(f->next, "CommonPrefixes");
    else if (o)
        p->object = next_element(o->next, "Contents");
    return dir ? f : o;
}

bool s3_list_page(struct arena *a, const struct s3_config *c, struct str dir, struct str xml,
                  bucket_visit *visit, void *arg, struct str *after, struct err *err)
{
    const struct xml_node *top = xml_parse(a, xml, err), *n;
    if (!top)
        return err_wrap(err, "list of objects");
    if (!str_eq(top->name, STR("ListBucketResult")))
        return err_set(err, ERR_INVALID, "unexpected element <%.*s> in the list response",
                       STR_ARG(top->name));
    bool encoded = str_eq(xml_text(top, "EncodingType"), STR("url")),
         v1 = str_eq(c->list_objects_version, STR("v1"));
    struct page page = { next_element(top->first, "Contents"),
                         next_element(top->first, "CommonPrefixes") };
    struct str last = STR_EMPTY;

    while ((n = next_entry(&page)) != NULL) {
        last = xml_text(n, str_eq(n->name, STR("Contents")) ? "Key" : "Prefix");
        if (!visit_object(a, encoded, dir, n, visit, arg, err))
            return false;
    }

    *after = STR_EMPTY;
    if (!str_eq(xml_text(top, "IsTruncated"), STR("true")))
        return true;
    if (!v1) {
        *after = xml_text(top, "NextContinuationToken");
        return after->n || err_set(err, ERR_INVALID,
                                   "the list response is truncated but has no continuation token");
    }

    /* NextMarker is present only if the request had a delimiter. */
    struct str marker = xml_text(top, "NextMarker");
    return plain_name(a, encoded, marker.n ? marker : last, after, err);
}

/* ---- Multipart uploads ---- */

struct str s3_complete_body(struct arena *a, const struct str *etags, size_t n)
{
    struct buf b = { 0 };
    buf_c(&b, "<CompleteMultipartUpload>");
    for (size_t i = 0; i < n; i++)
        buf_printf(&b, "<Part><PartNumber>%zu</PartNumber><ETag>%.*s</ETag></Part>", i + 1,
                   STR_ARG(etags[i]));
    buf_c(&b, "</CompleteMultipartUpload>");
    return arena_str_take(a, &b);
}
