/* Implements the HTTP configuration, encodings and error mapping shared by the object storage
 * providers. */
#include "longterm/objstore/rest.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/json/xml.h"
#include "base/url/url.h"
#include "io/auth/auth.h"
#include "model/config_types.h"
#include "model/gotime.h"

#define DATE_LAYOUT "Mon, 02 Jan 2006 15:04:05 GMT"

#define TIME(field_, default_, doc_, ...)                                                          \
    BIND_SCALAR(struct rest_http_config, field_##_ms, #field_, doc_, &duration_scalar,             \
                .fallback = default_, __VA_ARGS__)
static const struct bind http_fields[] = {
    TIME(idle_conn_timeout, "90s", "How long an unused connection is kept."),
    TIME(response_header_timeout, "2m",
         "A request fails if its response has not begun after this long."),
    BIND_BOOL(struct rest_http_config, insecure_skip_verify, "insecure_skip_verify",
              "Do not verify the server's certificate."),
    TIME(tls_handshake_timeout, "10s", "How long a TLS handshake may take."),
    TIME(expect_continue_timeout, "1s", "How long to wait for 100 Continue.",
         .inactive = "accepted, but request bodies are sent immediately"),
    BIND_I64(struct rest_http_config, max_idle_conns, "max_idle_conns",
             "Unused connections that are kept.", .fallback = "100"),
    BIND_I64(struct rest_http_config, max_idle_conns_per_host, "max_idle_conns_per_host",
             "Maximum number of idle connections per host.", .fallback = "100"),
    BIND_I64(struct rest_http_config, max_conns_per_host, "max_conns_per_host",
             "Maximum number of connections per host. 0 means no limit."),
    BIND_OBJECT(struct rest_http_config, tls_config, "tls_config", "TLS.", &http_tls_config_bind),
    BIND_BOOL(struct rest_http_config, disable_compression, "disable_compression",
              "Do not request compressed responses.",
              .inactive = "accepted, but responses are never compressed"),
};
const struct bind_type rest_http_bind = BIND_TYPE(struct rest_http_config, http_fields);

void rest_header(struct rest_request *request, struct str name, struct str value)
{
    if (request->headers_count < REST_HEADERS_MAX - SIGV4_HEADERS_MAX)
        request->headers[request->headers_count++] = (struct http_header){ name, value };
}

struct str rest_base64(struct arena *arena, struct str bytes)
{
    struct buf b = { 0 };
    base64_encode(bytes, BASE64_STD, &b);
    return arena_str_take(arena, &b);
}

struct str rest_md5(struct arena *arena, struct str bytes)
{
    uint8_t sum[MD5_BYTES];
    hash_md5(bytes, sum);
    return rest_base64(arena, str_of((const char *)sum, sizeof sum));
}

struct str rest_body_md5(struct arena *arena, const struct rest_operation *op)
{
    return op->md5.n ? op->md5 : rest_md5(arena, op->body);
}

void rest_parameter(struct buf *query, const char *name, struct str value)
{
    buf_printf(query, "%s%s=", query->n ? "&" : "", name);
    http_uri_encode(query, value, /*path=*/false);
}

struct str rest_date(struct arena *arena, struct wire_time t)
{
    struct buf b = { 0 };
    go_time_format(&b, STR(DATE_LAYOUT), &(struct go_time){ .t = t });
    return arena_str_take(arena, &b);
}

int64_t rest_date_ms(struct str date)
{
    struct go_time t;
    struct err ignored;
    return go_time_parse(STR(DATE_LAYOUT), date, &t, &ignored) ? wire_time_to_ms(t.t) : 0;
}

bool rest_response_error(struct arena *arena, int status, struct str body, struct err *err)
{
    struct err ignored;
    const struct xml_node *top = body.n ? xml_parse(arena, body, &ignored) : NULL;
    struct str code = xml_text(top, "Code"), message = xml_text(top, "Message");

    /* Azure appends the request ID and time on further lines. */
    message = str_sub(message, 0, str_find_byte(message, '\n'));
    /* A missing bucket is a real error, whereas callers expect objects to be missing. */
    if (status == 404 && !str_eq(code, STR("NoSuchBucket")) &&
        !str_eq(code, STR("ContainerNotFound")))
        return err_set(err, ERR_NOT_FOUND, "The specified key does not exist.");

    bool retryable = status == 429 || status == 408 || status >= 500 ||
                     str_eq(code, STR("SlowDown")) || str_eq(code, STR("RequestTimeout"));
    if (message.n)
        return err_set(err, retryable ? ERR_UNAVAILABLE : ERR_IO, "%.*s: %.*s", STR_ARG(code),
                       STR_ARG(message));
    return err_set(err, retryable ? ERR_UNAVAILABLE : ERR_IO, "the object store returned %d %.*s",
                   status, STR_ARG(http_status_text(status)));
}
