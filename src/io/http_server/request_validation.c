/* Rejects requests whose framing or destination is ambiguous, as Go's net/http server does. If a
 * proxy and this server parsed such a request differently, bytes from one client could become
 * another client's request (request smuggling). */
#include "io/http/header.h"
#include "io/http_server/http_server_int.h"

#include <string.h>

/* Accepts the same characters in a Host header as Go's server. */
static bool host_valid(struct str host)
{
    for (size_t i = 0; i < host.n; i++)
        if (!ascii_is_alnum(host.p[i]) && (!host.p[i] || !strchr("!$%&'()*+,-.:;=[]_~", host.p[i])))
            return false;
    return true;
}

struct framing {
    size_t hosts, encodings;
    struct str length;
    bool lengths_differ, chunked;
};

static void note_header(struct framing *framing, const struct http_header *header)
{
    if (str_eq_nocase(header->name, STR("Host"))) {
        framing->hosts++;
    } else if (str_eq_nocase(header->name, STR("Transfer-Encoding"))) {
        framing->encodings++;

        /* Other encodings are rejected later as unsupported. */
        framing->chunked = str_eq_nocase(str_trim(header->value), STR("chunked"));
    } else if (str_eq_nocase(header->name, STR("Content-Length"))) {
        struct str value = str_trim(header->value);
        framing->lengths_differ =
            framing->lengths_differ || (framing->length.n && !str_eq(framing->length, value));
        framing->length = value;
    }
}

struct str request_validation_error(const struct http_request *req, struct str version)
{
    struct framing framing = { 0 };
    if (!http_header_name_valid(req->method))
        return STR("invalid method");
    if (str_find_byte(req->target, ' ') != STR_NPOS)
        return STR("invalid request target");
    for (size_t i = 0; i < req->headers_count; i++) {
        const struct http_header *header = &req->headers[i];
        if (!http_header_name_valid(header->name))
            return STR("invalid header name");
        if (!http_header_value_valid(header->value))
            return STR("invalid header value");
        note_header(&framing, header);
    }

    if (framing.hosts == 0 && !str_eq(version, STR("HTTP/1.0")))
        return STR("missing required Host header");
    if (framing.hosts > 1)
        return STR("too many Host headers");
    if (!host_valid(req->host))
        return STR("malformed Host header");
    if (framing.lengths_differ)
        return STR("message cannot contain multiple Content-Length headers");
    if (framing.encodings > 1)
        return STR("too many transfer encodings");
    if (framing.chunked && framing.length.n)
        return STR("both Transfer-Encoding and Content-Length");
    if (framing.chunked && !str_eq(version, STR("HTTP/1.1")))
        return STR("Transfer-Encoding before HTTP/1.1");
    return STR_EMPTY;
}
