/* Implements the Azure configuration, Shared Key signing and listing parser. */
#include "longterm/objstore/azure_int.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/json/xml.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/url/url.h"
#include "model/config_types.h"

#define API_VERSION "2021-12-02"

/* ---- the configuration ---- */

static const struct bind reader_fields[] = {
    BIND_I64(struct azure_reader_config, max_retry_requests, "max_retry_requests",
             "Retries of a read.",
             .inactive = "accepted, but reads are retried like other requests"),
};
static const struct bind_type reader_bind =
    BIND_TYPE("azure.ReaderConfig", struct azure_reader_config, reader_fields);

#define TIME(field_, doc_)                                                                         \
    BIND_SCALAR(struct azure_pipeline_config, field_##_ms, #field_, doc_, &duration_scalar)
static const struct bind pipeline_fields[] = {
    BIND_I64(struct azure_pipeline_config, max_tries, "max_tries", "Overrides max_retries."),
    TIME(try_timeout, "Overrides response_header_timeout of http_config."),
    TIME(retry_delay, "The first pause between tries."),
    TIME(max_retry_delay, "The longest."),
};
static const struct bind_type pipeline_bind =
    BIND_TYPE("azure.PipelineConfig", struct azure_pipeline_config, pipeline_fields);

#define TEXT(field_, doc_)   BIND_STR(struct azure_config, field_, #field_, doc_)
#define SECRET(field_, doc_) BIND_SECRET(struct azure_config, field_, #field_, doc_)
static const struct bind fields[] = {
    TEXT(az_tenant_id, "The tenant of a service principal."),
    TEXT(client_id, "Its id."),
    SECRET(client_secret, "Its secret."),
    TEXT(storage_account, "The account's name."),
    SECRET(storage_account_key, "Its key."),
    SECRET(storage_connection_string, "Its address, with a key or a shared access signature."),
    BIND_BOOL(struct azure_config, storage_create_container, "storage_create_container",
              "Create the container if it does not exist.", .fallback = "true"),
    TEXT(container, "The container's name."),
    TEXT(endpoint, "Host name suffix after the account name. Defaults to blob.core.windows.net."),
    TEXT(user_assigned_id, "The client id of a managed identity."),
    BIND_I64(struct azure_config, max_retries, "max_retries",
             "Maximum number of retries of a request. 0 means 10."),
    BIND_OBJECT(struct azure_config, reader_config, "reader_config", "Reads.", &reader_bind),
    BIND_OBJECT(struct azure_config, pipeline_config, "pipeline_config", "Tries.", &pipeline_bind),
    BIND_OBJECT(struct azure_config, http_config, "http_config", "HTTP client settings.",
                &rest_http_bind),
    TEXT(msi_resource, "Accepted; tokens are always for storage."),
};
const struct bind_type azure_config_bind = BIND_TYPE("azure.Config", struct azure_config, fields);

static bool check(const struct azure_config *c, struct err *err)
{
    const int principal = (c->az_tenant_id.n > 0) + (c->client_id.n > 0) + (c->client_secret.n > 0);
    const int keys = (c->storage_account_key.n > 0) + (c->storage_connection_string.n > 0);
    if (!c->storage_account.n || !c->container.n)
        return err_set(err, ERR_INVALID, "an AZURE bucket needs storage_account and container");
    if (principal != 0 && principal != 3)
        return err_set(
            err, ERR_INVALID,
            "a service principal needs all of az_tenant_id, client_id and client_secret");
    if (keys > 1)
        return err_set(err, ERR_INVALID,
                       "give storage_account_key or storage_connection_string, not both");
    if (c->user_assigned_id.n && (keys || principal))
        return err_set(err, ERR_INVALID,
                       "user_assigned_id cannot be combined with other credentials");
    if (c->pipeline_config.max_tries < 0 || c->reader_config.max_retry_requests < 0)
        return err_set(err, ERR_INVALID, "max_tries and max_retry_requests may not be negative");

    return true;
}

/* Returns a value from a connection string of the form "Name=value;Name=value", or fallback. */
static struct str setting(struct str rest, const char *name, struct str fallback)
{
    struct str item;
    while (rest.n && str_split(&rest, ';', &item)) {
        const size_t equals = str_find_byte(item, '=');
        if (equals != STR_NPOS && str_eq_nocase(str_trim(str_sub(item, 0, equals)), str_c(name)))
            return str_trim(str_from(item, equals + 1));
    }
    return fallback;
}

static struct str service_url(struct arena *a, const struct azure_config *c, struct str account)
{
    const struct str text = c->storage_connection_string,
                     whole = setting(text, "BlobEndpoint", STR_EMPTY);
    const struct str scheme = setting(text, "DefaultEndpointsProtocol", STR("https")),
                     suffix = setting(text, "EndpointSuffix", STR("core.windows.net"));
    if (whole.n)
        return str_trim_set(whole, STR("/"));
    if (c->endpoint.n && !text.n)
        return arena_printf(a, "https://%.*s.%.*s", STR_ARG(account), STR_ARG(c->endpoint));
    return arena_printf(a, "%.*s://%.*s.blob.%.*s", STR_ARG(scheme), STR_ARG(account),
                        STR_ARG(suffix));
}

bool azure_target_from_config(struct arena *a, const struct azure_config *c,
                              struct azure_target *out, struct err *err)
{
    const struct str text = c->storage_connection_string;
    struct buf key = { 0 }, url = { 0 };
    if (!check(c, err))
        return false;

    out->account = setting(text, "AccountName", c->storage_account);
    buf_str(&url, service_url(a, c, out->account));
    buf_byte(&url, '/');
    http_uri_encode(&url, c->container, true);
    out->url = arena_str_take(a, &url);
    const bool decoded =
        base64_decode(setting(text, "AccountKey", c->storage_account_key), BASE64_STD, &key);
    out->key = arena_str_take(a, &key);
    out->sas = out->key.n
                   ? STR_EMPTY
                   : str_trim_set(setting(text, "SharedAccessSignature", STR_EMPTY), STR("?"));
    if (!decoded)
        return err_set(err, ERR_INVALID, "the key of the storage account is not base64");

    return !text.n || out->key.n || out->sas.n ||
           err_set(err, ERR_INVALID,
                   "storage_connection_string has neither AccountKey nor SharedAccessSignature");
}

/* ---- requests ---- */

/* Appends the canonicalized resource: the path and one line per query parameter. */
static bool write_resource(struct buf *b, struct arena *a, struct str account, struct str url,
                           struct err *err)
{
    struct http_url u;
    struct str pair;
    if (!http_url_parse(a, url, &u, err))
        return false;

    buf_printf(b, "/%.*s", STR_ARG(account));
    http_url_escaped_path(b, &u);
    for (struct str rest = u.raw_query; rest.n && str_split(&rest, '&', &pair);) {
        const size_t equals = str_find_byte(pair, '=');
        buf_printf(b, "\n%.*s:", STR_ARG(str_sub(pair, 0, equals)));
        if (!http_query_unescape(b, str_from(pair, equals + 1), err))
            return false;
    }

    return true;
}

/* Adds a Shared Key signature. It covers the method, eleven standard headers (of which only two are
 * ever sent), the x-ms- headers and the resource. q must contain only x-ms- headers at this point.
 */
static bool sign(struct arena *a, const struct azure_target *p, const struct rest_operation *op,
                 struct str md5, struct rest_request *q, struct err *err)
{
    struct buf text = { 0 };
    uint8_t mac[SHA256_BYTES];
    buf_printf(&text, "%s\n\n\n", op->method);
    if (op->body.n)
        buf_printf(&text, "%zu", op->body.n);
    buf_printf(&text, "\n%.*s\n\n\n\n\n\n\n\n", STR_ARG(md5));

    for (size_t i = 0; i < q->headers_count; i++)
        buf_printf(&text, "%.*s:%.*s\n", STR_ARG(q->headers[i].name), STR_ARG(q->headers[i].value));
    const bool ok = write_resource(&text, a, p->account, q->url, err);
    hmac_sha256(p->key, buf_view(&text), mac);
    buf_deinit(&text);
    const struct str signature = rest_base64(a, str_of((const char *)mac, sizeof mac));
    rest_header(q, STR("Authorization"),
                arena_printf(a, "SharedKey %.*s:%.*s", STR_ARG(p->account), STR_ARG(signature)));
    return ok;
}

bool azure_request(struct arena *a, const struct azure_target *p, struct wire_time now,
                   const struct rest_operation *op, struct rest_request *out, struct err *err)
{
    const struct str md5 = op->body.n ? rest_body_md5(a, op) : STR_EMPTY;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%s", STR_ARG(p->url), op->name.n ? "/" : "");
    http_uri_encode(&url, op->name, true);
    if (op->query.n)
        buf_printf(&url, "?%.*s", STR_ARG(op->query));
    if (p->sas.n)
        buf_printf(&url, "%c%.*s", op->query.n ? '&' : '?', STR_ARG(p->sas));
    *out = (struct rest_request){ .url = arena_str_take(a, &url), .url_is_secret = p->sas.n > 0 };

    /* Add the headers in name order, which the signature requires. */
    if (op->kind == REST_CREATES)
        rest_header(out, STR("x-ms-blob-type"), STR("BlockBlob"));
    rest_header(out, STR("x-ms-date"), rest_date(a, now));
    if (op->kind == REST_REMOVES)
        rest_header(out, STR("x-ms-delete-snapshots"), STR("include"));
    if (op->range.n)
        rest_header(out, STR("x-ms-range"), op->range);
    rest_header(out, STR("x-ms-version"), STR(API_VERSION));
    if (p->key.n && !sign(a, p, op, md5, out, err))
        return false;
    if (md5.n)
        rest_header(out, STR("Content-MD5"), md5);
    return true;
}

/* ---- lists ---- */

struct str azure_list_query(struct arena *a, struct str dir, bool recursive, struct str after)
{
    struct buf b = { 0 };
    rest_parameter(&b, "comp", STR("list"));
    if (!recursive)
        rest_parameter(&b, "delimiter", STR("/"));
    if (after.n)
        rest_parameter(&b, "marker", after);
    if (dir.n)
        rest_parameter(&b, "prefix", dir);
    rest_parameter(&b, "restype", STR("container"));
    return arena_str_take(a, &b);
}

static int by_name(const void *x, const void *y)
{
    return str_cmp(((const struct bucket_object *)x)->name,
                   ((const struct bucket_object *)y)->name);
}

/* Appends the entry for a child of <Blobs>, unless it is a directory marker. */
static bool read_entry(const struct xml_node *entry, struct bucket_object *v, size_t *n,
                       struct err *err)
{
    const struct xml_node *properties = xml_child(entry, "Properties");
    struct bucket_object o = { .name = xml_text(entry, "Name"),
                               .modified_ms = rest_date_ms(xml_text(properties, "Last-Modified")) };
    if (str_eq(entry->name, STR("Blob"))) {
        if (str_ends(o.name, STR("/")) ||
            str_eq(xml_text(properties, "ResourceType"), STR("directory")))
            return true;
        if (!num_parse_u64(xml_text(properties, "Content-Length"), 10, &o.size_bytes))
            return err_set(err, ERR_INVALID, "the list of objects has no size of %.*s",
                           STR_ARG(o.name));
    }

    if (o.name.n)
        v[(*n)++] = o;
    return true;
}

bool azure_list_page(struct arena *a, struct str xml, bucket_visit *visit, void *arg,
                     struct str *after, struct err *err)
{
    const struct xml_node *top = xml_parse(a, xml, err), *blobs = xml_child(top, "Blobs");
    size_t entries = 0, n = 0;
    if (!top)
        return err_wrap(err, "list of objects");
    if (!blobs)
        return err_set(err, ERR_INVALID, "the list response has the element <%.*s> and no <Blobs>",
                       STR_ARG(top->name));

    for (const struct xml_node *e = blobs->first; e; e = e->next)
        entries++;
    struct bucket_object *v = arena_alloc_array(a, entries, sizeof *v);

    for (const struct xml_node *e = blobs->first; e; e = e->next)
        if (!read_entry(e, v, &n, err))
            return false;
    mem_sort(v, n, sizeof *v, by_name); /* The server may list directories before objects. */
    for (size_t i = 0; i < n; i++)
        if (!visit(arg, &v[i], err))
            return false;
    *after = xml_text(top, "NextMarker");
    return true;
}

/* ---- Multipart uploads ---- */

/* Returns a block ID. All IDs of a blob must have the same length, including those left by a failed
 * upload, so this uses 64 bytes like the Microsoft library in Thanos. */
static struct str part_id(struct arena *a, size_t i)
{
    return rest_base64(a, arena_printf(a, "%064zu", i));
}

struct str azure_part_query(struct arena *a, size_t i)
{
    struct buf b = { 0 };
    rest_parameter(&b, "blockid", part_id(a, i));
    rest_parameter(&b, "comp", STR("block"));
    return arena_str_take(a, &b);
}

struct str azure_join_body(struct arena *a, size_t n)
{
    struct buf b = { 0 };
    buf_c(&b, "<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>");
    for (size_t i = 0; i < n; i++) {
        const struct str id = part_id(a, i);
        buf_printf(&b, "<Latest>%.*s</Latest>", STR_ARG(id));
    }
    buf_c(&b, "</BlockList>");
    return arena_str_take(a, &b);
}
