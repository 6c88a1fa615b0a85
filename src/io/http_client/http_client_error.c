/* Translates libcurl's errors into the error texts of Go's net/http, which Prometheus users
 * recognize and search for. */
#include "io/http_client/http_client_int.h"

#include "io/http/response_parser.h"

#include <errno.h>
#include <string.h>

static struct str dialed(struct http_call_state *s)
{
    struct buf b = { 0 };
    if (s->remote.port != 0)
        addr_write(&b, &s->remote);
    return arena_str_take(&s->arena, &b);
}

static int os_errno(struct http_call_state *s)
{
    long e = 0;
    curl_easy_getinfo(s->easy, CURLINFO_OS_ERRNO, &e);
    return (int)e;
}

static bool error_contains(struct http_call_state *s, const char *text)
{
    return strstr(s->error_text, text) != NULL;
}

static void explain_connect(struct http_call_state *s, struct err *err)
{
    int e = os_errno(s);
    if (e != 0)
        err_errno(err, e, "dial tcp %.*s: connect", STR_ARG(dialed(s)));
    else
        err_set(err, ERR_IO, "dial tcp %.*s: connect: connection refused", STR_ARG(dialed(s)));
    err->code = ERR_IO;
}

bool call_has_oversized_headers(struct http_call_state *s, CURLcode code)
{
    /* libcurl reports a header that does not fit into its buffer as a lack of memory. */
    return (code == CURLE_OUT_OF_MEMORY && s->response_headers_bytes > 0) ||
           (code == CURLE_RECV_ERROR && error_contains(s, "Too large response headers")) ||
           s->response_headers_bytes > HTTP_HEADERS_BYTES_MAX;
}

/* With HTTP/2, libcurl reports oversized response headers like a closed connection. */
static bool ended_before_http2_headers(struct http_call_state *s, CURLcode code)
{
    const bool ended = code == CURLE_GOT_NOTHING || (code == CURLE_RECV_ERROR && os_errno(s) == 0);
    return ended && s->uses_http2 && s->head_status == 0;
}

/* Explains a failed handshake in which no certificate was rejected and no alert arrived. */
static void explain_handshake(struct http_call_state *s, struct err *err)
{
    if (!tls_handshake_server_responded(s->handshake))
        err_set(err, ERR_IO, "EOF");
    else
        err_set(err, ERR_IO, "tls: %s", s->error_text[0] ? s->error_text : "handshake failure");
}

static void write_endpoint(struct http_call_state *s, CURLINFO ip_info, CURLINFO port_info,
                           struct buf *out)
{
    char *ip = NULL;
    long port = 0;
    struct addr a = { 0 };
    curl_easy_getinfo(s->easy, ip_info, &ip);
    curl_easy_getinfo(s->easy, port_info, &port);
    if (!ip || !ip_parse(str_c(ip), &a.ip))
        return;
    a.port = (uint16_t)port;
    addr_write(out, &a);
}

/* Produces an error such as "read tcp 127.0.0.1:50312->127.0.0.1:80: read: connection reset by
 * peer". The addresses come from libcurl, because the connection may have been reused. */
static void explain_stream(struct http_call_state *s, const char *operation, int fallback,
                           struct err *err)
{
    struct buf b = { 0 };
    write_endpoint(s, CURLINFO_LOCAL_IP, CURLINFO_LOCAL_PORT, &b);
    buf_c(&b, "->");
    write_endpoint(s, CURLINFO_PRIMARY_IP, CURLINFO_PRIMARY_PORT, &b);
    int e = os_errno(s);
    err_errno(err, e ? e : fallback, "%s tcp %.*s: %s", operation, STR_ARG(buf_view(&b)),
              operation);
    err->code = ERR_IO;
    buf_deinit(&b);
}

/* If a proxy rejected CONNECT, sets err to the status text, as Go does, and returns true. */
static bool explain_proxy_rejection(struct http_call_state *s, struct err *err)
{
    long code = 0;
    curl_easy_getinfo(s->easy, CURLINFO_HTTP_CONNECTCODE, &code);
    if (code < 300)
        return false;
    struct str text = http_status_text((int)code);
    err_set(err, ERR_IO, "%.*s", STR_ARG(text.n ? text : STR("unknown status code")));
    return true;
}

void call_explain(struct http_call_state *s, CURLcode code, struct err *err)
{
    bool connect = false;
    if (s->proxied && explain_proxy_rejection(s, err))
        return;

    if (s->connection_lost) {
        err_set(err, ERR_IO,
                "read tcp %.*s: connection lost: the server did not respond to keepalive probes",
                STR_ARG(dialed(s)));
    } else if (tls_handshake_failure(s->handshake)) {
        *err = *tls_handshake_failure(s->handshake);
    } else if (code == CURLE_COULDNT_RESOLVE_HOST || code == CURLE_COULDNT_RESOLVE_PROXY) {
        err_set(err, ERR_IO, "dial tcp: lookup %.*s: no such host", STR_ARG(s->dial_host));
        connect = true;
    } else if (code == CURLE_COULDNT_CONNECT) {
        explain_connect(s, err);
        connect = true;
    } else if (code == CURLE_OPERATION_TIMEDOUT) {
        err_set(err, ERR_TIMEOUT, "net/http: TLS handshake timeout");
    } else if (code == CURLE_SSL_CONNECT_ERROR) {
        explain_handshake(s, err);
    } else if (ended_before_http2_headers(s, code)) {
        err_set(err, ERR_IO,
                "http2: the server closed the connection, or its response headers exceeded the "
                "limit of 64 KiB for one header or 128 KiB in total");
    } else if (code == CURLE_GOT_NOTHING) {
        err_set(err, ERR_IO, "EOF");
    } else if (call_has_oversized_headers(s, code)) {
        err_set(err, ERR_LIMIT,
                "net/http: server response headers exceeded the limit of 100 KiB for one header or "
                "300 KiB in total; aborted");
    } else if (code == CURLE_OUT_OF_MEMORY) {
        err_set(err, ERR_LIMIT, "the URL and headers of the request exceed the limit of 1 MiB");
    } else if (code == CURLE_RECV_ERROR) {
        explain_stream(s, "read", ECONNRESET, err);
    } else if (code == CURLE_SEND_ERROR) {
        explain_stream(s, "write", EPIPE, err);
    } else if (code == CURLE_PARTIAL_FILE) {
        err_set(err, ERR_IO, "unexpected EOF");
    } else if (code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_WEIRD_SERVER_REPLY) {
        err_set(err, ERR_IO,
                "net/http: HTTP/1.x transport connection broken: malformed HTTP response");
    } else if (code == CURLE_WRITE_ERROR && s->stopped) {
        err_set(err, ERR_CANCELLED, "context canceled");
    } else {
        err_set(err, ERR_IO, "%s", s->error_text[0] ? s->error_text : curl_easy_strerror(code));
    }

    if (connect && s->proxied)
        err_wrap(err, "proxyconnect tcp");
}
