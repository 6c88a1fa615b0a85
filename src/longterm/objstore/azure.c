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
static const struct bind_type reader_bind = BIND_TYPE(struct azure_reader_config, reader_fields);

#define TIME(field_, doc_)                                                                         \
    BIND_SCALAR(struct azure_pipeline_config, field_##_ms, #field_, doc_, &duration_scalar)
static const struct bind pipeline_fields[] = {
    BIND_I64(struct azure_pipeline_config, max_tries, "max_tries", "Overrides max_retries."),
    TIME(try_timeout, "Overrides response_header_timeout of http_config."),
    TIME(retry_delay, "The first pause between tries."),
    TIME(max_retry_delay, "The longest."),
};
static const struct bind_type pipeline_bind =
    BIND_TYPE(struct azure_pipeline_config, pipeline_fields);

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
const struct bind_type azure_config_bind = BIND_TYPE(struct azure_config, fields);

static bool check_config(const struct azure_config *config, struct err *err)
{
    const bool has_principal =
        config->az_tenant_id.n || config->client_id.n || config->client_secret.n;
    const bool is_principal_complete =
        config->az_tenant_id.n && config->client_id.n && config->client_secret.n;
    const bool has_key = config->storage_account_key.n || config->storage_connection_string.n;
    if (!config->storage_account.n || !config->container.n)
        return err_set(err, ERR_INVALID, "an AZURE bucket needs storage_account and container");
    if (has_principal && !is_principal_complete)
        return err_set(
            err, ERR_INVALID,
            "a service principal needs all of az_tenant_id, client_id and client_secret");
    if (config->storage_account_key.n && config->storage_connection_string.n)
        return err_set(err, ERR_INVALID,
                       "give storage_account_key or storage_connection_string, not both");
    if (config->user_assigned_id.n && (has_key || has_principal))
        return err_set(err, ERR_INVALID,
                       "user_assigned_id cannot be combined with other credentials");
    if (config->pipeline_config.max_tries < 0 || config->reader_config.max_retry_requests < 0)
        return err_set(err, ERR_INVALID, "max_tries and max_retry_requests may not be negative");

    return true;
}

/* Returns a value from a connection string of the form "Name=value;Name=value", or fallback. */
static struct str connection_setting(struct str rest, const char *name, struct str fallback)
{
    struct str item;
    while (rest.n && str_split(&rest, ';', &item)) {
        const size_t equals = str_find_byte(item, '=');
        if (equals != STR_NPOS && str_eq_nocase(str_trim(str_sub(item, 0, equals)), str_c(name)))
            return str_trim(str_from(item, equals + 1));
    }
    return fallback;
}

static struct str service_url(struct arena *arena, const struct azure_config *config,
                              struct str account)
{
    const struct str connection = config->storage_connection_string;
    const struct str blob_endpoint = connection_setting(connection, "BlobEndpoint", STR_EMPTY);
    const struct str scheme =
        connection_setting(connection, "DefaultEndpointsProtocol", STR("https"));
    const struct str suffix =
        connection_setting(connection, "EndpointSuffix", STR("core.windows.net"));
    if (blob_endpoint.n)
        return str_trim_set(blob_endpoint, STR("/"));
    if (config->endpoint.n && !connection.n)
        return arena_printf(arena, "https://%.*s.%.*s", STR_ARG(account),
                            STR_ARG(config->endpoint));
    return arena_printf(arena, "%.*s://%.*s.blob.%.*s", STR_ARG(scheme), STR_ARG(account),
                        STR_ARG(suffix));
}

bool azure_target_from_config(struct arena *arena, const struct azure_config *config,
                              struct azure_target *out, struct err *err)
{
    const struct str connection = config->storage_connection_string;
    struct buf key = { 0 }, url = { 0 };
    if (!check_config(config, err))
        return false;

    out->account = connection_setting(connection, "AccountName", config->storage_account);
    buf_str(&url, service_url(arena, config, out->account));
    buf_byte(&url, '/');
    http_uri_encode(&url, config->container, /*path=*/true);
    out->url = arena_str_take(arena, &url);
    const bool decoded =
        base64_decode(connection_setting(connection, "AccountKey", config->storage_account_key),
                      BASE64_STD, &key);
    out->key = arena_str_take(arena, &key);
    /* An account key takes precedence over a shared access signature (SAS). */
    out->sas =
        out->key.n
            ? STR_EMPTY
            : str_trim_set(connection_setting(connection, "SharedAccessSignature", STR_EMPTY),
                           STR("?"));
    if (!decoded)
        return err_set(err, ERR_INVALID, "the key of the storage account is not base64");

    return !connection.n || out->key.n || out->sas.n ||
           err_set(err, ERR_INVALID,
                   "storage_connection_string has neither AccountKey nor SharedAccessSignature");
}

/* ---- requests ---- */

/* Appends the canonicalized resource: the path and one line per query parameter. */
static bool write_resource(struct buf *out, struct arena *arena, struct str account, struct str url,
                           struct err *err)
{
    struct http_url parsed;
    struct str pair;
    if (!http_url_parse(arena, url, &parsed, err))
        return false;

    buf_printf(out, "/%.*s", STR_ARG(account));
    http_url_escaped_path(out, &parsed);
    for (struct str rest = parsed.raw_query; rest.n && str_split(&rest, '&', &pair);) {
        const size_t equals = str_find_byte(pair, '=');
        buf_printf(out, "\n%.*s:", STR_ARG(str_sub(pair, 0, equals)));
        if (!http_query_unescape(out, str_from(pair, equals + 1), err))
            return false;
    }

    return true;
}

/* Adds a Shared Key signature. It covers the method, eleven standard headers (of which only two
 * are ever sent), the x-ms- headers and the resource. request must contain only x-ms- headers at
 * this point. */
static bool sign_request(struct arena *arena, const struct azure_target *target,
                         const struct rest_operation *op, struct str md5,
                         struct rest_request *request, struct err *err)
{
    struct buf text = { 0 };
    uint8_t mac[SHA256_BYTES];
    /* Each standard header has one line. All are empty except Content-Length and Content-MD5. */
    buf_printf(&text, "%s\n\n\n", op->method);
    if (op->body.n)
        buf_printf(&text, "%zu", op->body.n);
    buf_printf(&text, "\n%.*s\n\n\n\n\n\n\n\n", STR_ARG(md5));

    for (size_t i = 0; i < request->headers_count; i++)
        buf_printf(&text, "%.*s:%.*s\n", STR_ARG(request->headers[i].name),
                   STR_ARG(request->headers[i].value));
    const bool ok = write_resource(&text, arena, target->account, request->url, err);
    hmac_sha256(target->key, buf_view(&text), mac);
    buf_deinit(&text);
    const struct str signature = rest_base64(arena, str_of((const char *)mac, sizeof mac));
    rest_header(
        request, STR("Authorization"),
        arena_printf(arena, "SharedKey %.*s:%.*s", STR_ARG(target->account), STR_ARG(signature)));
    return ok;
}

bool azure_request(struct arena *arena, const struct azure_target *target, struct wire_time now,
                   const struct rest_operation *op, struct rest_request *out, struct err *err)
{
    const struct str md5 = op->body.n ? rest_body_md5(arena, op) : STR_EMPTY;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%s", STR_ARG(target->url), op->name.n ? "/" : "");
    http_uri_encode(&url, op->name, /*path=*/true);
    if (op->query.n)
        buf_printf(&url, "?%.*s", STR_ARG(op->query));
    if (target->sas.n)
        buf_printf(&url, "%c%.*s", op->query.n ? '&' : '?', STR_ARG(target->sas));
    *out = (struct rest_request){ .url = arena_str_take(arena, &url),
                                  .url_is_secret = target->sas.n > 0 };

    /* Add the headers in name order, which the signature requires. */
    if (op->kind == REST_CREATES)
        rest_header(out, STR("x-ms-blob-type"), STR("BlockBlob"));
    rest_header(out, STR("x-ms-date"), rest_date(arena, now));
    if (op->kind == REST_REMOVES)
        rest_header(out, STR("x-ms-delete-snapshots"), STR("include"));
    if (op->range.n)
        rest_header(out, STR("x-ms-range"), op->range);
    rest_header(out, STR("x-ms-version"), STR(API_VERSION));
    if (target->key.n && !sign_request(arena, target, op, md5, out, err))
        return false;
    if (md5.n)
        rest_header(out, STR("Content-MD5"), md5);
    return true;
}

/* ---- lists ---- */

struct str azure_list_query(struct arena *arena, struct str dir, bool recursive, struct str after)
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
    return arena_str_take(arena, &b);
}

static int by_name(const void *x, const void *y)
{
    return str_cmp(((const struct bucket_object *)x)->name,
                   ((const struct bucket_object *)y)->name);
}

/* Appends the entry for a child of <Blobs>, unless it is a directory marker. */
static bool read_entry(const struct xml_node *entry, struct bucket_object *objects, size_t *n,
                       struct err *err)
{
    const struct xml_node *properties = xml_child(entry, "Properties");
    struct bucket_object object = { .name = xml_text(entry, "Name"),
                                    .modified_ms =
                                        rest_date_ms(xml_text(properties, "Last-Modified")) };
    if (str_eq(entry->name, STR("Blob"))) {
        if (str_ends(object.name, STR("/")) ||
            str_eq(xml_text(properties, "ResourceType"), STR("directory")))
            return true;
        if (!num_parse_u64(xml_text(properties, "Content-Length"), 10, &object.size_bytes))
            return err_set(err, ERR_INVALID, "the list of objects has no size of %.*s",
                           STR_ARG(object.name));
    }

    if (object.name.n)
        objects[(*n)++] = object;
    return true;
}

bool azure_list_page(struct arena *arena, struct str xml, bucket_visit *visit, void *arg,
                     struct str *after, struct err *err)
{
    const struct xml_node *top = xml_parse(arena, xml, err), *blobs = xml_child(top, "Blobs");
    size_t entries = 0, n = 0;
    if (!top)
        return err_wrap(err, "list of objects");
    if (!blobs)
        return err_set(err, ERR_INVALID, "the list response has the element <%.*s> and no <Blobs>",
                       STR_ARG(top->name));

    for (const struct xml_node *entry = blobs->first; entry; entry = entry->next)
        entries++;
    struct bucket_object *objects = arena_alloc_array(arena, entries, sizeof *objects);

    for (const struct xml_node *entry = blobs->first; entry; entry = entry->next)
        if (!read_entry(entry, objects, &n, err))
            return false;
    mem_sort(objects, n, sizeof *objects,
             by_name); /* The server may list directories before objects. */
    for (size_t i = 0; i < n; i++)
        if (!visit(arg, &objects[i], err))
            return false;
    *after = xml_text(top, "NextMarker");
    return true;
}

/* ---- Multipart uploads ---- */

/* Returns a block ID. All IDs of a blob must have the same length, including those left by a failed
 * upload, so this uses 64 bytes like the Microsoft library in Thanos. */
static struct str part_id(struct arena *arena, size_t i)
{
    return rest_base64(arena, arena_printf(arena, "%064zu", i));
}

struct str azure_part_query(struct arena *arena, size_t i)
{
    struct buf b = { 0 };
    rest_parameter(&b, "blockid", part_id(arena, i));
    rest_parameter(&b, "comp", STR("block"));
    return arena_str_take(arena, &b);
}

struct str azure_join_body(struct arena *arena, size_t n)
{
    struct buf b = { 0 };
    buf_c(&b, "<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>");
    for (size_t i = 0; i < n; i++) {
        const struct str id = part_id(arena, i);
        buf_printf(&b, "<Latest>%.*s</Latest>", STR_ARG(id));
    }
    buf_c(&b, "</BlockList>");
    return arena_str_take(arena, &b);
}
