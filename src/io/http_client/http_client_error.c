/* Translates libcurl's errors into the error texts of Go's net/http, which Prometheus users
 * recognize and search for. */
#include "io/http_client/http_client_int.h"

#include "io/http/response_parser.h"

#include <errno.h>
#include <string.h>

static struct str remote_text(struct http_call_state *state)
{
    struct buf text = { 0 };
    if (state->connection.remote.port != 0)
        addr_write(&text, &state->connection.remote);
    return arena_str_take(&state->arena, &text);
}

static int os_errno(struct http_call_state *state)
{
    long errnum = 0;
    curl_easy_getinfo(state->transfer.easy, CURLINFO_OS_ERRNO, &errnum);
    return (int)errnum;
}

static bool error_contains(struct http_call_state *state, const char *text)
{
    return strstr(state->transfer.error_text, text) != NULL;
}

static void explain_connect(struct http_call_state *state, struct err *err)
{
    int errnum = os_errno(state);
    err_errno(err, errnum ? errnum : ECONNREFUSED, "dial tcp %.*s: connect",
              STR_ARG(remote_text(state)));
    err->code = ERR_IO;
}

static void explain_unix_connect(struct http_call_state *state, CURLcode code, struct err *err)
{
    /* libcurl reports a path that does not fit into a socket address as a failed lookup. */
    const int errnum = code == CURLE_COULDNT_RESOLVE_HOST ? ENAMETOOLONG : os_errno(state);
    err_errno(err, errnum ? errnum : ECONNREFUSED, "dial unix %.*s: connect",
              STR_ARG(state->call->unix_socket));
    err->code = ERR_IO;
}

/* Returns true if a request or a response header did not fit into libcurl's buffer. Before version
 * 8.6, libcurl reports that as a lack of memory. The library may be newer than its headers. */
static bool is_buffer_exceeded(CURLcode code)
{
    const int too_large = 100; /* CURLE_TOO_LARGE in libcurl-errors(3). */
    return code == CURLE_OUT_OF_MEMORY || (int)code == too_large;
}

bool http_call_has_oversized_headers(struct http_call_state *state, CURLcode code)
{
    return (is_buffer_exceeded(code) && state->response.headers_bytes > 0) ||
           (code == CURLE_RECV_ERROR && error_contains(state, "Too large response headers")) ||
           state->response.headers_bytes > HTTP_HEADERS_BYTES_MAX;
}

/* With HTTP/2, libcurl reports oversized response headers like a closed connection. */
static bool ended_before_http2_headers(struct http_call_state *state, CURLcode code)
{
    const bool ended =
        code == CURLE_GOT_NOTHING || (code == CURLE_RECV_ERROR && os_errno(state) == 0);
    return ended && state->connection.uses_http2 && state->response.head_status == 0;
}

/* Explains a failed handshake in which no certificate was rejected and no alert arrived. */
static void explain_handshake(struct http_call_state *state, struct err *err)
{
    if (!tls_handshake_server_responded(state->transfer.handshake))
        err_set_cause(err, ERR_IO, ERR_CAUSE_CLOSED, "EOF");
    else
        err_set_cause(err, ERR_IO, ERR_CAUSE_TLS, "tls: %s",
                      state->transfer.error_text[0] ? state->transfer.error_text
                                                    : "handshake failure");
}

static void write_endpoint(struct http_call_state *state, CURLINFO ip_info, CURLINFO port_info,
                           struct buf *out)
{
    char *ip = NULL;
    long port = 0;
    struct addr address = { 0 };
    curl_easy_getinfo(state->transfer.easy, ip_info, &ip);
    curl_easy_getinfo(state->transfer.easy, port_info, &port);
    if (!ip || !ip_parse(str_c(ip), &address.ip))
        return;
    address.port = (uint16_t)port;
    addr_write(out, &address);
}

/* Produces an error such as "read tcp 127.0.0.1:50312->127.0.0.1:80: read: connection reset by
 * peer". The addresses come from libcurl, because the connection may have been reused. */
static void explain_stream(struct http_call_state *state, const char *operation, int fallback,
                           struct err *err)
{
    struct buf text = { 0 };
    write_endpoint(state, CURLINFO_LOCAL_IP, CURLINFO_LOCAL_PORT, &text);
    buf_c(&text, "->");
    write_endpoint(state, CURLINFO_PRIMARY_IP, CURLINFO_PRIMARY_PORT, &text);
    int errnum = os_errno(state);
    err_errno(err, errnum ? errnum : fallback, "%s tcp %.*s: %s", operation,
              STR_ARG(buf_view(&text)), operation);
    err->code = ERR_IO;
    buf_deinit(&text);
}

/* If a proxy rejected CONNECT, sets err to the status text, as Go does, and returns true. */
static bool explain_proxy_rejection(struct http_call_state *state, struct err *err)
{
    long code = 0;
    curl_easy_getinfo(state->transfer.easy, CURLINFO_HTTP_CONNECTCODE, &code);
    if (code < 300)
        return false;
    struct str text = http_status_text((int)code);
    err_set(err, ERR_IO, "%.*s", STR_ARG(text.n ? text : STR("unknown status code")));
    return true;
}

void http_call_explain(struct http_call_state *state, CURLcode code, struct err *err)
{
    bool failed_to_connect = false;
    if (state->transfer.proxied && explain_proxy_rejection(state, err))
        return;

    if (state->connection.is_lost) {
        err_set(err, ERR_IO,
                "read tcp %.*s: connection lost: the server did not respond to keepalive probes",
                STR_ARG(remote_text(state)));
    } else if (tls_handshake_failure(state->transfer.handshake)) {
        *err = *tls_handshake_failure(state->transfer.handshake);
    } else if (state->call->unix_socket.n &&
               (code == CURLE_COULDNT_CONNECT || code == CURLE_COULDNT_RESOLVE_HOST)) {
        explain_unix_connect(state, code, err);
    } else if (code == CURLE_COULDNT_RESOLVE_HOST || code == CURLE_COULDNT_RESOLVE_PROXY) {
        err_set_cause(err, ERR_IO, ERR_CAUSE_DNS, "dial tcp: lookup %.*s: no such host",
                      STR_ARG(state->dial.host));
        failed_to_connect = true;
    } else if (code == CURLE_COULDNT_CONNECT) {
        explain_connect(state, err);
        failed_to_connect = true;
    } else if (code == CURLE_OPERATION_TIMEDOUT) {
        err_set(err, ERR_TIMEOUT, "net/http: TLS handshake timeout");
    } else if (code == CURLE_SSL_CONNECT_ERROR) {
        explain_handshake(state, err);
    } else if (ended_before_http2_headers(state, code)) {
        err_set(err, ERR_IO,
                "http2: the server closed the connection, or its response headers exceeded the "
                "limit of 64 KiB for one header or 128 KiB in total");
    } else if (code == CURLE_HTTP2 && state->response.head_status == 0) {
        /* libcurl 8.14 reports oversized headers like any other violation of the protocol. */
        err_set(err, ERR_IO,
                "%s; the response headers may have exceeded the limit of 64 KiB for one header or "
                "128 KiB in total",
                state->transfer.error_text[0] ? state->transfer.error_text
                                              : curl_easy_strerror(code));
    } else if (code == CURLE_GOT_NOTHING) {
        err_set_cause(err, ERR_IO, ERR_CAUSE_CLOSED, "EOF");
    } else if (http_call_has_oversized_headers(state, code)) {
        err_set(err, ERR_LIMIT,
                "net/http: server response headers exceeded the limit of 100 KiB for one header, "
                "300 KiB in total or 5000 headers; aborted");
    } else if (is_buffer_exceeded(code)) {
        err_set(err, ERR_LIMIT, "the URL and headers of the request exceed the limit of 1 MiB");
    } else if (code == CURLE_RECV_ERROR) {
        explain_stream(state, "read", ECONNRESET, err);
    } else if (code == CURLE_SEND_ERROR) {
        explain_stream(state, "write", EPIPE, err);
    } else if (code == CURLE_PARTIAL_FILE) {
        err_set_cause(err, ERR_IO, ERR_CAUSE_TRUNCATED, "unexpected EOF");
    } else if (code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_WEIRD_SERVER_REPLY) {
        err_set(err, ERR_IO,
                "net/http: HTTP/1.x transport connection broken: malformed HTTP response");
        err_add_cause(err, ERR_CAUSE_NOT_HTTP);
    } else if (code == CURLE_WRITE_ERROR && state->response.stopped_by_caller) {
        err_set(err, ERR_CANCELLED, "context canceled");
    } else {
        err_set(err, ERR_IO, "%s",
                state->transfer.error_text[0] ? state->transfer.error_text
                                              : curl_easy_strerror(code));
    }

    if (failed_to_connect && state->transfer.proxied)
        http_error_from_proxy(err);
}

bool http_error_from_proxy(struct err *err)
{
    err_wrap(err, "proxyconnect tcp");
    return err_add_cause(err, ERR_CAUSE_PROXY);
}
