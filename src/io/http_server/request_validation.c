/* What Go's server refuses in a head, as far as it decides where a request ends and for whom it is: if a proxy before us and
 * we read these differently, one client's bytes become another's request. Upstream: net/http readRequest, readTransfer. */
#include "io/http/header.h"
#include "io/http_server/http_server_int.h"

#include <gnutls/gnutls.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/* golang.org/x/net/http/httpguts.ValidHostHeader. */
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
        f->chunked = str_eq_nocase(str_trim(h->value),
                                   STR("chunked")); /* others are refused as not supported */
    } else if (str_eq_nocase(h->name, STR("Content-Length"))) {
        struct str value = str_trim(h->value);
        f->lengths_differ = f->lengths_differ || (f->length.n && !str_eq(f->length, value));
        f->length = value;
    }
}

struct str head_fault(const struct http_request *req, struct str version)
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

/* The connection whose head libmicrohttpd has whole and does not show us. Among those of one worker there is at most one. */
static struct conn *refused_by_library(struct worker *w)
{
    struct http_server *s = w->server;
    lock_take(&s->lock);
    struct conn *c = s->conns;
    while (c && !(c->worker == w && c->head_due &&
                  MHD_get_connection_info(c->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE)))
        c = c->next;
    lock_give(&s->lock);
    return c;
}

/* Of a head that is not whole yet; 0: it is in none. Not for TLS. */
static uint64_t head_bytes_read(const struct conn *c)
{
    const int phase = atomic_load_explicit(&c->phase, memory_order_relaxed);
    struct tcp_info info;
    socklen_t n = sizeof info;
    int unread;
    if ((phase != CONN_IDLE && phase != CONN_HEADERS) ||
        getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &n) != 0 ||
        ioctl(c->fd, FIONREAD, &unread) != 0)
        return 0;
    const uint64_t others = c->heard_bytes + (uint64_t)unread;
    return info.tcpi_bytes_received > others ? info.tcpi_bytes_received - others : 0;
}

/* The library does not say whose head has filled its memory: it is the one that it has read most of. */
static struct conn *longest_head(struct worker *w)
{
    struct conn *found = NULL;
    uint64_t most = 0;
    lock_take(&w->server->lock);
    for (struct conn *c = w->server->conns; c; c = c->next) {
        const uint64_t n = c->worker == w ? head_bytes_read(c) : 0;
        if (n > most) {
            most = n;
            found = c;
        }
    }
    lock_give(&w->server->lock);
    return found;
}

/* A kept connection that ends without a word makes browsers, proxies, curl and Go's client ask again on a new one, which then begins
 * with a long head and is given room for it (header_peek.c). */
static bool send_back(struct conn *c)
{
    if (!c)
        return false;
    atomic_store_explicit(&c->phase, CONN_WRITING,
                          memory_order_relaxed); /* the library's refusal: it is not found again */
    return c->heard_bytes && shutdown(c->fd, SHUT_RDWR) == 0;
}

/* 0.9.75 refuses a head without Host or with a Content-Length that is no number by an answer whose head it sends twice, which a
 * proxy could take for two answers. So the client gets ours, and then the connection is over before the library writes. */
void head_complaint(struct worker *w, unsigned status)
{
    static const char text[] = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; "
                               "charset=utf-8\r\nConnection: close\r\n"
                               "Content-Length: 15\r\n\r\n400 Bad Request";
    struct conn *c = refused_by_library(w);
    if (c)
        c->head_due = false;
    const bool room_elsewhere = (status == 414 || status == 431) && !w->server->config.hooks.tls;
    if ((room_elsewhere && send_back(c ? c : longest_head(w))) || !c)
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
