/* Rejects requests whose framing or destination is ambiguous, as Go's net/http server does. If a
 * proxy and this server parsed such a request differently, bytes from one client could become
 * another client's request (request smuggling). This file also works around the way libmicrohttpd
 * rejects requests itself. */
#include "io/http/header.h"
#include "io/http_server/http_server_int.h"

#include <gnutls/gnutls.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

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

static void note_header(struct framing *f, const struct http_header *h)
{
    if (str_eq_nocase(h->name, STR("Host"))) {
        f->hosts++;
    } else if (str_eq_nocase(h->name, STR("Transfer-Encoding"))) {
        f->encodings++;

        /* Other encodings are rejected later as unsupported. */
        f->chunked = str_eq_nocase(str_trim(h->value), STR("chunked"));
    } else if (str_eq_nocase(h->name, STR("Content-Length"))) {
        struct str value = str_trim(h->value);
        f->lengths_differ = f->lengths_differ || (f->length.n && !str_eq(f->length, value));
        f->length = value;
    }
}

struct str request_validation_error(const struct http_request *req, struct str version)
{
    struct framing f = { 0 };
    if (!http_header_name_valid(req->method))
        return STR("invalid method");
    for (size_t i = 0; i < req->headers_count; i++) {
        const struct http_header *h = &req->headers[i];
        if (!http_header_name_valid(h->name))
            return STR("invalid header name");
        if (!http_header_value_valid(h->value))
            return STR("invalid header value");
        note_header(&f, h);
    }

    if (f.hosts > 1)
        return STR("too many Host headers");
    if (!host_valid(req->host))
        return STR("malformed Host header");
    if (f.lengths_differ)
        return STR("message cannot contain multiple Content-Length headers");
    if (f.encodings > 1)
        return STR("too many transfer encodings");
    if (f.chunked && f.length.n)
        return STR("both Transfer-Encoding and Content-Length");
    if (f.chunked && !str_eq(version, STR("HTTP/1.1")))
        return STR("Transfer-Encoding before HTTP/1.1");
    return STR_EMPTY;
}

/* Finds the connection whose headers libmicrohttpd has read completely but not delivered. Each
 * worker has at most one. */
static struct conn *find_rejected_conn(struct worker *w)
{
    struct http_server *s = w->server;
    mutex_lock(&s->lock);
    struct conn *c = s->conns;
    while (c && !(c->worker == w && c->headers_pending &&
                  MHD_get_connection_info(c->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE)))
        c = c->next;
    mutex_unlock(&s->lock);
    return c;
}

/* Returns how many bytes of incomplete headers the library has read, or 0 in other phases. The
 * result is not valid for TLS. */
static uint64_t header_bytes_read(const struct conn *c)
{
    const int phase = atomic_load_explicit(&c->phase, memory_order_relaxed);
    struct tcp_info info;
    socklen_t n = sizeof info;
    int unread;
    if ((phase != CONN_IDLE && phase != CONN_HEADERS) ||
        getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &n) != 0 ||
        ioctl(c->fd, FIONREAD, &unread) != 0)
        return 0;

    const uint64_t others = c->received_bytes + (uint64_t)unread;
    return info.tcpi_bytes_received > others ? info.tcpi_bytes_received - others : 0;
}

/* Finds the connection whose headers filled the library's buffer. The library does not identify it,
 * so this picks the one with the most header bytes read. */
static struct conn *find_longest_headers(struct worker *w)
{
    struct conn *found = NULL;
    uint64_t most = 0;
    mutex_lock(&w->server->lock);
    for (struct conn *c = w->server->conns; c; c = c->next) {
        const uint64_t n = c->worker == w ? header_bytes_read(c) : 0;
        if (n > most) {
            most = n;
            found = c;
        }
    }
    mutex_unlock(&w->server->lock);
    return found;
}

/* Closes a reused keep-alive connection without a response and returns true if it did. Browsers,
 * proxies, curl and Go then retry on a new connection, which begins with long headers and gets room
 * for them (see header_peek.c). */
static bool close_for_retry(struct conn *c)
{
    if (!c)
        return false;

    /* The library is writing its rejection. The new phase keeps this connection from being selected
     * again. */
    atomic_store_explicit(&c->phase, CONN_WRITING, memory_order_relaxed);
    return c->received_bytes && shutdown(c->fd, SHUT_RDWR) == 0;
}

/* When Host is missing or Content-Length is not a number, libmicrohttpd 0.9.75 sends the response
 * headers twice, which a proxy could read as two responses. This function sends its own response
 * and closes the connection before the library writes. */
void handle_library_rejection(struct worker *w, unsigned status)
{
    static const char text[] = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; "
                               "charset=utf-8\r\nConnection: close\r\n"
                               "Content-Length: 15\r\n\r\n400 Bad Request";
    struct conn *c = find_rejected_conn(w);
    if (c)
        c->headers_pending = false;

    const bool room_elsewhere = (status == 414 || status == 431) && !w->server->config.hooks.tls;
    if ((room_elsewhere && close_for_retry(c ? c : find_longest_headers(w))) || !c)
        return;

    if (c->tls) {
        gnutls_session_t session =
            MHD_get_connection_info(c->mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session;
        (void)gnutls_record_send(session, text, sizeof text - 1);
    } else {
        (void)send(c->fd, text, sizeof text - 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    }
    shutdown(c->fd, SHUT_RDWR);
}
