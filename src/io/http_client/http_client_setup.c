/* Configures a libcurl handle for one request: method, headers, credentials, TLS and proxy. It also
 * contains the callbacks that receive the response.
 *
 * libcurl's implicit behaviour is disabled. It adds no Accept, Expect or default Content-Type
 * header, reads no proxy variables, follows no redirects and uses no signals. It also resolves
 * no names, opens no files, and gets its TCP connections from io/net/dial.h. */
#include "base/mem.h"
#include "base/num.h"
#include "io/auth/auth.h"
#include "io/http/header.h"
#include "io/http/response_parser.h"
#include "io/http_client/http_client_int.h"
#include "io/os/fd_limit.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CREDENTIAL_BYTES_MAX = 64 * 1024,
    DISCARD_BYTES_MAX = 64 * 1024, /* The limit for the discarded body of a redirect. */
    HANDSHAKE_TIMEOUT_MS = 10000,
    DIALS_MAX = 5, /* libcurl asks for another connection if the server refuses an HTTP/2 stream. */
    SMALL_BYTES_MAX = 64 * 1024,
    /* Short responses do not need libcurl's default of 16 KiB per call. */
    SMALL_BUFFER_BYTES = 4096,
    LARGE_BUFFER_BYTES = 64 * 1024, /* Streamed responses are read in larger chunks. */
};

/* ---- Files ---- */

struct sources {
    struct file_source *v;
    size_t n, capacity;
};

/* Adds a file unless an inline text takes its place. */
static void add_source(struct sources *sources, struct str inline_text, struct str file)
{
    if (inline_text.n > 0 || file.n == 0)
        return;
    MEM_RESERVE(sources->v, sources->capacity, sources->n + 1);
    sources->v[sources->n++] = (struct file_source){ .path = file };
}

struct file_set *call_read_files(struct http_call_state *s, void (*done)(void *arg))
{
    const struct http_client_config *c = s->call->config;
    struct sources sources = { 0 };
    if (!c)
        return NULL;

    const struct http_oauth2_config *oauth = c->oauth2;
    if (oauth) {
        add_source(&sources, oauth->client_secret, oauth->client_secret_file);
        add_source(&sources, oauth->client_certificate_key, oauth->client_certificate_key_file);
    }
    if (c->authorization)
        add_source(&sources, c->authorization->credentials, c->authorization->credentials_file);
    if (c->basic_auth) {
        add_source(&sources, c->basic_auth->username, c->basic_auth->username_file);
        add_source(&sources, c->basic_auth->password, c->basic_auth->password_file);
    }
    for (size_t i = 0; i < c->http_headers_count; i++)
        for (size_t j = 0; j < c->http_headers[i].files.n; j++)
            add_source(&sources, STR_EMPTY, c->http_headers[i].files.v[j]);

    /* A call to an http:// URL also needs these, for a redirect or a proxy. */
    const struct http_tls_config *tls = &c->tls_config;
    add_source(&sources, tls->ca, tls->ca_file);
    add_source(&sources, tls->cert, tls->cert_file);
    add_source(&sources, tls->key, tls->key_file);

    struct file_set *files = file_set_read(s->client->loop, sources.v, sources.n, done, s);
    mem_free(sources.v);
    return files;
}

/* Sets *out to inline_text, or if that is empty to the contents of file, if there is one. */
static bool text_or_file(const struct http_call_state *s, struct str inline_text, struct str file,
                         struct str *out, struct err *err)
{
    *out = inline_text;
    return inline_text.n > 0 || file.n == 0 || file_set_get(s->files, file, out, err);
}

bool read_credential(const struct http_call_state *s, struct str inline_text, struct str file,
                     struct str *out, struct err *err)
{
    if (!text_or_file(s, inline_text, file, out, err))
        return err_wrap(err, "unable to read file %.*s", STR_ARG(file));
    if (inline_text.n > 0)
        return true;

    *out = str_trim(*out);
    return out->n <= CREDENTIAL_BYTES_MAX ||
           err_set(err, ERR_LIMIT, "unable to read file %.*s: size exceeds the limit of %d bytes",
                   STR_ARG(file), CREDENTIAL_BYTES_MAX);
}

/* ---- Headers ---- */

/* Like curl_slist_append(), but allocates in the call's arena and does not copy line. libcurl only
 * reads the list. */
static void list_append(struct http_call_state *s, struct curl_slist **list, const char *line)
{
    struct curl_slist *more = ARENA_NEW(&s->arena, struct curl_slist);
    more->data = (char *)(uintptr_t)line;
    while (*list)
        list = &(*list)->next;
    *list = more;
}

/* Records text for masking in error responses, and returns it. */
static struct str register_secret(struct http_call_state *s, struct str text)
{
    list_append(s, &s->secrets, arena_str(&s->arena, text).p);
    return text;
}

static bool add_header(struct http_call_state *s, struct curl_slist **list, struct str name,
                       struct str value, struct err *err)
{
    if (!http_header_name_valid(name))
        return err_set(err, ERR_INVALID, "net/http: invalid header field name \"%.*s\"",
                       STR_ARG(name));
    if (!http_header_value_valid(value))
        return err_set(err, ERR_INVALID, "net/http: invalid header field value for \"%.*s\"",
                       STR_ARG(name));

    /* The secret follows the scheme. Without a scheme it is the whole value. */
    if (str_eq_nocase(name, STR("Authorization")))
        register_secret(s, str_from(value, str_find_byte(value, ' ') + 1));
    struct str separator = value.n ? STR(": ") : STR(";");
    list_append(s, list, arena_concat(&s->arena, (struct str[]){ name, separator, value }, 3).p);
    return true;
}

static bool call_has_header(const struct http_call *call, struct str name)
{
    for (size_t i = 0; i < call->headers_count; i++)
        if (str_eq_nocase(call->headers[i].name, name))
            return true;
    return false;
}

static bool is_secret_header(struct str name)
{
    return str_eq_nocase(name, STR("Authorization")) || str_eq_nocase(name, STR("Cookie")) ||
           str_eq_nocase(name, STR("Cookie2")) || str_eq_nocase(name, STR("Www-Authenticate"));
}

static bool is_body_header(struct str name)
{
    return name.n > 8 && str_eq_nocase(str_sub(name, 0, 8), STR("Content-"));
}

/* Adds the caller's headers, except those that a redirect removes. */
static bool add_own_headers(struct http_call_state *s, struct err *err)
{
    const struct http_call *call = s->call;
    bool body_dropped = s->redirects > 0 && s->body.n == 0 && call->body.n > 0;
    for (size_t i = 0; i < call->headers_count; i++) {
        const struct http_header *h = &call->headers[i];
        if ((s->cross_host && is_secret_header(h->name)) ||
            (body_dropped && is_body_header(h->name)) ||
            str_eq_nocase(h->name, STR("Content-Length")))
            continue;
        if (!add_header(s, &s->headers, h->name, h->value, err))
            return false;
    }
    return true;
}

static bool add_configured_headers(struct http_call_state *s, const struct http_client_config *c,
                                   struct err *err)
{
    for (size_t i = 0; i < c->http_headers_count; i++) {
        const struct http_header_config *h = &c->http_headers[i];
        if (s->cross_host && is_secret_header(h->name))
            continue;

        struct buf canonical = { 0 };
        http_header_canonical(&canonical, h->name);
        struct str name = arena_str_take(&s->arena, &canonical);
        for (size_t j = 0; j < h->values.n; j++)
            if (!add_header(s, &s->headers, name, h->values.v[j], err))
                return false;
        for (size_t j = 0; j < h->secrets.n && !s->cross_host; j++)
            if (!add_header(s, &s->headers, name, register_secret(s, h->secrets.v[j]), err))
                return false;
        for (size_t j = 0; j < h->files.n && !s->cross_host; j++) {
            struct str value;
            if (!read_credential(s, STR_EMPTY, h->files.v[j], &value, err))
                return err_wrap(err, "unable to read headers file");
            if (!add_header(s, &s->headers, name, register_secret(s, value), err))
                return false;
        }
    }
    return true;
}

static bool add_basic(struct http_call_state *s, struct str user, struct str password,
                      struct err *err)
{
    struct buf b = { 0 };
    http_basic_write(&b, user, register_secret(s, password));
    bool ok = add_header(s, &s->headers, STR("Authorization"), buf_view(&b), err);
    explicit_bzero(b.p, b.n);
    buf_deinit(&b);
    return ok;
}

static bool add_authorization(struct http_call_state *s, const struct http_client_config *c,
                              struct err *err)
{
    struct str user, secret;
    if (s->authorization.n && !s->cross_host)
        return add_header(s, &s->headers, STR("Authorization"), s->authorization, err);
    if (call_has_header(s->call, STR("Authorization")))
        return true;

    /* Credentials in the URL take precedence, because the configured ones may be global defaults
     * meant for other hosts. */
    if (s->url.has_user)
        return add_basic(s, s->url.user, s->url.password, err);
    if (c && c->authorization && !s->cross_host) {
        if (!read_credential(s, c->authorization->credentials, c->authorization->credentials_file,
                             &secret, err))
            return err_wrap(err, "unable to read authorization credentials");
        struct str type = c->authorization->type.n ? c->authorization->type : STR("Bearer");
        return add_header(s, &s->headers, STR("Authorization"),
                          arena_printf(&s->arena, "%.*s %.*s", STR_ARG(type), STR_ARG(secret)),
                          err);
    }

    if (c && c->basic_auth && !s->cross_host) {
        const struct http_basic_auth *b = c->basic_auth;
        if (!read_credential(s, b->username, b->username_file, &user, err))
            return err_wrap(err, "unable to read basic auth username");
        if (!read_credential(s, b->password, b->password_file, &secret, err))
            return err_wrap(err, "unable to read basic auth password");
        return add_basic(s, user, secret, err);
    }
    return true;
}

static bool add_headers(struct http_call_state *s, const struct http_client_config *c,
                        struct err *err)
{
    const struct http_call *call = s->call;
    if (!add_own_headers(s, err) || !add_authorization(s, c, err) ||
        (c && !add_configured_headers(s, c, err)))
        return false;

    if (!call_has_header(call, STR("User-Agent")) && s->client->user_agent.n &&
        !add_header(s, &s->headers, STR("User-Agent"), s->client->user_agent, err))
        return false;
    if (s->referer.n && !call_has_header(call, STR("Referer")) &&
        !add_header(s, &s->headers, STR("Referer"), s->referer, err))
        return false;

    if (!call_has_header(call, STR("Accept")))
        list_append(s, &s->headers, "Accept:");
    if (!call_has_header(call, STR("Content-Type")) || s->body.n == 0)
        list_append(s, &s->headers, "Content-Type:");
    list_append(s, &s->headers, "Expect:");
    return true;
}

/* ---- TLS ---- */

/* Returns the host to connect to, in ASCII. A bare port such as ":9100" means localhost. */
static struct str host_to_dial(struct http_call_state *s)
{
    struct str host = http_url_hostname(&s->url);
    return host.n ? dns_ascii_name(&s->arena, host) : STR("localhost");
}

/* Applies tls_config.server_name. libcurl takes the SNI name from the URL, so the URL gets the
 * configured name, CONNECT_TO the real host, and the Host header the original text. */
static bool rename_host(struct http_call_state *s, struct str name, struct http_url *u,
                        struct err *err)
{
    struct str port = http_url_port(&s->url), host = host_to_dial(s);
    if (port.n == 0)
        port = STR("443");
    bool v6 = str_find_byte(host, ':') != STR_NPOS;
    struct str where =
        arena_printf(&s->arena, "%.*s:%.*s:%s%.*s%s:%.*s", STR_ARG(name), STR_ARG(port),
                     v6 ? "[" : "", STR_ARG(host), v6 ? "]" : "", STR_ARG(port));
    list_append(s, &s->connect_to, where.p);
    const struct str original = u->host;
    u->host = arena_printf(&s->arena, "%.*s:%.*s", STR_ARG(name), STR_ARG(port));
    return call_has_header(s->call, STR("Host")) ||
           add_header(s, &s->headers, STR("Host"), original, err);
}

/* Called after connecting and before sending. Records the connection, and extends the deadline to
 * the response grace period if necessary. */
static int before_request(void *arg, char *remote, char *local, int remote_port, int local_port)
{
    struct http_call_state *s = arg;
    (void)local, (void)remote_port;
    if (!s->call)
        return CURL_PREREQFUNC_ABORT;

    s->local_port = local_port;
    s->uses_http2 = call_http2_connection(s) != NULL;
    if (s->socket_state == SOCKET_HANDED_OVER) {
        s->socket_state = SOCKET_NONE;
        http_watch_monitor(s);
    } else if (ip_parse(str_c(remote), &s->remote.ip)) {
        s->remote.port = s->dial_port;
    }

    s->request_sent = true;
    mono_ms response_deadline = mono_add(loop_now(s->client->loop), s->call->response_grace_ms);
    if (s->call->response_grace_ms && timer_is_armed(&s->deadline.entry) &&
        mono_before(s->deadline.entry.deadline, response_deadline))
        loop_timer_at(s->client->loop, &s->deadline, response_deadline);
    return CURL_PREREQFUNC_OK;
}

bool call_needs_system_authorities(const struct http_call_state *s)
{
    const struct http_client_config *c = s->call->config;
    if (c && !tls_client_needs_system_authorities(&c->tls_config))
        return false;
    if (str_eq(s->url.scheme, STR("https")))
        return true;

    /* An http:// URL needs them only for an HTTPS proxy. */
    if (!c)
        return false;
    struct str proxy =
        c->proxy.proxy_from_environment ? s->client->env_proxy.http_proxy : c->proxy.proxy_url;
    return str_eq_nocase(str_sub(proxy, 0, 6), STR("https:"));
}

/* ---- Addresses ---- */

/* Called by libcurl before each TLS handshake. An HTTPS proxy gets the same settings as the server,
 * as in Go. Its handshake is the one before the response to CONNECT. */
static CURLcode configure_handshake(CURL *easy, void *context, void *arg)
{
    struct http_call_state *s = arg;
    long connect_status = 0;
    if (!s->call)
        return CURLE_ABORTED_BY_CALLBACK;
    curl_easy_getinfo(easy, CURLINFO_HTTP_CONNECTCODE, &connect_status);

    struct tls_destination to = { .sessions = s->pool->sessions };
    if (s->proxy_uses_tls && connect_status / 100 != 2) {
        to.host = s->dial_host;
        to.port = arena_printf(&s->arena, "%u", (unsigned)s->dial_port);
    } else {
        to.host = host_to_dial(s);
        to.port = http_url_port(&s->url);
    }

    tls_handshake_release(s->handshake);
    s->handshake = tls_handshake_new(s->pool->tls, context, &to);
    return tls_handshake_failure(s->handshake) ? CURLE_SSL_CONNECT_ERROR : CURLE_OK;
}

/* Records the host and port of u as the destination of a new connection. */
static bool set_dial_address(struct http_call_state *s, const struct http_url *u, struct err *err)
{
    struct str host = http_url_hostname(u), port = http_url_port(u);
    uint64_t number = str_eq(u->scheme, STR("http"))    ? 80
                      : str_eq(u->scheme, STR("https")) ? 443
                                                        : 1080; /* SOCKS */
    if (port.n > 0 && (!num_parse_u64(port, 10, &number) || number > UINT16_MAX))
        return err_set(err, ERR_INVALID, "dial tcp: address %.*s: invalid port", STR_ARG(port));
    s->dial_host = host.n ? dns_ascii_name(&s->arena, host) : STR("localhost");
    s->dial_port = (uint16_t)number;
    return true;
}

void call_set_socket(struct http_call_state *s, int fd, const struct addr *remote)
{
    s->socket = fd;
    s->socket_state = SOCKET_DIALED;
    s->remote = *remote;

    /* A proxy needs additional time to connect to the server. */
    const long timeout_ms = s->proxied ? DIAL_TIMEOUT_MS : HANDSHAKE_TIMEOUT_MS;
    curl_easy_setopt(s->easy, CURLOPT_CONNECTTIMEOUT_MS, timeout_ms);
    curl_easy_setopt(s->easy, CURLOPT_FRESH_CONNECT, 1L);
    if (s->call->files_share && !fd_limit_has_room(1, FILES_SHARE_KEPT))
        curl_easy_setopt(s->easy, CURLOPT_FORBID_REUSE, 1L);

    /* The wildcard matches whichever name libcurl has for the host. */
    struct buf entry = { 0 };
    struct curl_slist *resolve = NULL;
    buf_printf(&entry, "*:%u:%s", (unsigned)s->dial_port, remote->ip.n == 16 ? "[" : "");
    ip_write(&entry, &remote->ip);
    buf_c(&entry, remote->ip.n == 16 ? "]" : "");
    list_append(s, &resolve, arena_cstr(&s->arena, buf_view(&entry)));
    buf_deinit(&entry);

    if (!s->share) {
        s->share = curl_share_init();
        ASSERT(s->share != NULL);
        curl_share_setopt(s->share, CURLSHOPT_SHARE, CURL_LOCK_DATA_DNS);
        curl_easy_setopt(s->easy, CURLOPT_SHARE, s->share);
    }
    curl_easy_setopt(s->easy, CURLOPT_RESOLVE, resolve);
}

/* ---- Proxy ---- */

/* Makes the proxy the host to connect to, and rewrites its URL for libcurl. */
static bool dial_proxy(struct http_call_state *s, struct str server_name, struct str *proxy,
                       struct err *err)
{
    struct http_url u;
    if (!http_url_parse(&s->arena, *proxy, &u, &(struct err){ 0 }) || u.host.n == 0)
        return err_set(err, ERR_INVALID, "proxyconnect tcp: invalid proxy address");
    if (!set_dial_address(s, &u, err))
        return err_wrap(err, "proxyconnect tcp");

    /* libcurl derives the Proxy-Authorization header from the URL. */
    if (u.has_user) {
        struct buf basic = { 0 };
        http_basic_write(&basic, u.user, register_secret(s, u.password));
        register_secret(s, str_from(arena_str_take(&s->arena, &basic), STR("Basic ").n));
    }

    /* tls_config.server_name also applies to an HTTPS proxy, for SNI and verification, as in Go.
     * libcurl takes that name from the URL. */
    struct str name = s->dial_host;
    if (str_eq(u.scheme, STR("https")) && server_name.n)
        name = server_name;
    if (str_eq(u.scheme, STR("socks5"))) /* The proxy resolves host names, as in Go. */
        u.scheme = STR("socks5h");

    /* The port is always given, because libcurl's default for an HTTP proxy is 1080. */
    struct buf b = { 0 };
    host_port_join(&b, name, arena_printf(&s->arena, "%u", (unsigned)s->dial_port));
    u.host = arena_str_take(&s->arena, &b);
    *proxy = http_url_text(&s->arena, &u);
    return true;
}

/* Returns the text that distinguishes tunnels with different credentials or CONNECT headers. */
static struct str describe_tunnel(struct http_call_state *s, struct str proxy)
{
    struct buf b = { 0 };
    buf_str(&b, proxy);
    for (const struct curl_slist *h = s->proxy_headers; h; h = h->next)
        buf_printf(&b, "\n%s", h->data);
    return arena_str_take(&s->arena, &b);
}

/* Selects the proxy, and sets *tunnel as struct pool_settings requires. */
static bool set_proxy(struct http_call_state *s, const struct http_proxy_config *p,
                      const struct http_tls_config *tls, struct str *tunnel, struct err *err)
{
    struct str proxy = STR_EMPTY;
    if (p && p->proxy_from_environment) {
        if (!http_proxy_for(&s->arena, &s->client->env_proxy, &s->url, &proxy, err))
            return false;
    } else if (p && p->proxy_url.n) {
        const struct http_proxy_rules rules = { .http_proxy = p->proxy_url,
                                                .https_proxy = p->proxy_url,
                                                .no_proxy = p->no_proxy };
        if (p->no_proxy.n == 0)
            proxy = p->proxy_url; /* Without no_proxy, even requests to localhost use the proxy. */
        else if (!http_proxy_for(&s->arena, &rules, &s->url, &proxy, err))
            return false;
    }

    const struct str configured_proxy = proxy;
    s->proxied = proxy.n > 0;
    if (s->proxied && !dial_proxy(s, tls->server_name, &proxy, err))
        return false;

    curl_easy_setopt(s->easy, CURLOPT_PROXY, s->proxied ? arena_cstr(&s->arena, proxy) : "");
    curl_easy_setopt(s->easy, CURLOPT_NOPROXY, "");
    s->proxy_uses_tls = str_starts(proxy, STR("https://")) && s->call->unix_socket.n == 0;

    if (!s->proxied || !p || !str_eq(s->url.scheme, STR("https")))
        return true;
    for (size_t i = 0; i < p->proxy_connect_header.n; i++)
        for (size_t j = 0; j < p->proxy_connect_header.v[i].values.n; j++)
            if (!add_header(s, &s->proxy_headers, p->proxy_connect_header.v[i].key,
                            p->proxy_connect_header.v[i].values.v[j], err))
                return false;
    curl_easy_setopt(s->easy, CURLOPT_PROXYHEADER, s->proxy_headers);
    *tunnel = describe_tunnel(s, configured_proxy);
    return true;
}

/* ---- Callbacks ---- */

/* Called when libcurl needs an address for a new connection. This fails the transfer, which
 * complete_transfer() repeats after a dial. A call that reuses a connection therefore does not
 * depend on DNS. */
static int before_lookup(void *resolver, void *reserved, void *arg)
{
    struct http_call_state *s = arg;
    (void)resolver, (void)reserved;
    s->needs_dial = s->dials == 0;
    return 1;
}

static int open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *a)
{
    struct http_call_state *s = arg;
    int fd = CURL_SOCKET_BAD;
    (void)purpose;
    if (a->family == AF_UNIX) {
        fd = socket(a->family, a->socktype | SOCK_CLOEXEC, a->protocol);
    } else if (s->socket_state == SOCKET_DIALED) {
        fd = s->socket;
        s->socket_state = SOCKET_HANDED_OVER;
    } else {
        s->needs_dial = s->dials < DIALS_MAX;
    }

    if (fd >= 0)
        http_watch_open(s->pool, fd);
    return fd;
}

static int prepare_socket(void *arg, curl_socket_t fd, curlsocktype purpose)
{
    const struct http_call_state *s = arg;
    (void)fd, (void)purpose;
    return s->socket_state == SOCKET_HANDED_OVER ? CURL_SOCKOPT_ALREADY_CONNECTED : CURL_SOCKOPT_OK;
}

/* Returns the status text of a status line. HTTP/2 has no reason phrase, so it gets the standard
 * one, as in Go. */
static struct str status_text_of(struct http_call_state *s, struct str line)
{
    struct str text = http_parser_status_text(line);
    int64_t status;
    if (str_starts(line, STR("HTTP/1")) || !num_parse_i64(str_trim(text), 10, &status) ||
        status < 100 || status > 999)
        return arena_str(&s->arena, text);
    return arena_printf(&s->arena, "%d %.*s", (int)status, STR_ARG(http_status_text((int)status)));
}

static size_t on_header(char *p, size_t size, size_t count, void *arg)
{
    struct http_call_state *s = arg;
    struct str line = str_of(p, size * count);
    size_t all = line.n;
    s->response_headers_bytes += all;
    if (s->response_headers_bytes > HTTP_HEADERS_BYTES_MAX)
        return 0;

    /* A status line starts either the final response or a 1xx response. */
    if (str_starts(line, STR("HTTP/"))) {
        s->status_text = status_text_of(s, line);
        s->response_headers_count = 0;
        s->head_status = 0;
        return all;
    }

    if (str_trim(line).n == 0) {
        curl_easy_getinfo(s->easy, CURLINFO_RESPONSE_CODE, &s->head_status);
        if (s->head_status >= 400 && dial_report_rejection(&s->remote))
            curl_easy_setopt(s->easy, CURLOPT_FORBID_REUSE, 1L);
        if (s->head_status != 408 || !call_may_be_stale(s))
            return all;

        /* Some servers send 408 before closing an idle connection, and libcurl leaves it for the
         * next call to read. */
        s->head_status = 0;
        return 0;
    }

    if (ascii_is_space(line.p[0]) &&
        s->response_headers_count) { /* This line continues the previous header. */
        struct str *value = &s->response_headers[s->response_headers_count - 1].value;
        s->response_headers_bytes += value->n;
        *value = str_trim(
            arena_concat(&s->arena, (struct str[]){ *value, STR(" "), str_trim(line) }, 3));
        return all;
    }

    size_t colon = str_find_byte(line, ':');
    if (colon == STR_NPOS || colon == 0)
        return all;
    MEM_RESERVE(s->response_headers, s->response_headers_capacity, s->response_headers_count + 1);
    s->response_headers[s->response_headers_count++] =
        (struct http_header){ arena_str(&s->arena, str_sub(line, 0, colon)),
                              arena_str(&s->arena, str_trim(str_from(line, colon + 1))) };
    return all;
}

struct str call_response_header(const struct http_call_state *s, struct str name)
{
    for (size_t i = 0; i < s->response_headers_count; i++)
        if (str_eq_nocase(s->response_headers[i].name, name))
            return s->response_headers[i].value;
    return (struct str){ 0 };
}

static bool is_redirect(struct http_call_state *s)
{
    long status = 0;
    curl_easy_getinfo(s->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status != 301 && status != 302 && status != 303 && status != 307 && status != 308)
        return false;
    const struct http_client_config *c = s->call->config;
    return (!c || c->follow_redirects) && call_response_header(s, STR("Location")).p;
}

static size_t on_body(char *p, size_t size, size_t count, void *arg)
{
    struct http_call_state *s = arg;
    size_t n = size * count;
    if (!s->call)
        return 0;
    if (is_redirect(s)) {
        s->body_bytes += n;
        s->truncated = s->body_bytes > DISCARD_BYTES_MAX;
        return s->truncated ? 0 : n;
    }

    if (s->call->on_body_chunk) {
        s->stopped = !s->call->on_body_chunk(s->call->arg, str_of(p, n));
        return s->stopped ? 0 : n;
    }

    size_t limit = s->call->response_bytes_max ? s->call->response_bytes_max : 64 * 1024;
    size_t room = limit - s->body_bytes, accepted = n < room ? n : room;
    buf_append(s->call->body_into ? s->call->body_into : &s->body_own, p, accepted);
    s->body_bytes += accepted;
    s->truncated = accepted < n;
    return s->truncated ? 0 : n;
}

static int on_progress(void *arg, curl_off_t down_all, curl_off_t down, curl_off_t up_all,
                       curl_off_t up)
{
    const struct http_call_state *s = arg;
    (void)down_all, (void)down, (void)up_all;
    if (s->call)
        s->call->sent(s->call->arg, (size_t)up);
    return 0;
}

/* ---- Request setup ---- */

static void set_method(struct http_call_state *s)
{
    CURL *e = s->easy;
    const char *method = arena_cstr(&s->arena, s->method);
    if (str_eq(s->method, STR("GET")) && s->body.n == 0) {
        curl_easy_setopt(e, CURLOPT_HTTPGET, 1L);
        return;
    }
    if (str_eq(s->method, STR("HEAD"))) {
        curl_easy_setopt(e, CURLOPT_NOBODY, 1L);
        return;
    }

    if (s->body.n || str_eq(s->method, STR("POST")) || str_eq(s->method, STR("PUT")) ||
        str_eq(s->method, STR("PATCH"))) {
        curl_easy_setopt(e, CURLOPT_POST, 1L);
        curl_easy_setopt(e, CURLOPT_POSTFIELDS, s->body.n ? s->body.p : "");
        curl_easy_setopt(e, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)s->body.n);
    }
    if (s->call->sent) {
        curl_easy_setopt(e, CURLOPT_XFERINFOFUNCTION, on_progress);
        curl_easy_setopt(e, CURLOPT_XFERINFODATA, s);
        curl_easy_setopt(e, CURLOPT_NOPROGRESS, 0L);
    }
    curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, method);
}

/* Offers HTTP/2 unless it is disabled, or the headers are too large for libcurl to send with it. */
static void set_http_version(struct http_call_state *s, size_t url_bytes)
{
    enum { HTTP2_HEADERS_BYTES_MAX = 62 * 1024, FIELD_OVERHEAD_BYTES = 12 };
    size_t bytes = url_bytes;
    for (const struct curl_slist *h = s->headers; h; h = h->next)
        bytes += strlen(h->data) + FIELD_OVERHEAD_BYTES;

    const struct http_client_config *c = s->call->config;
    const bool offers_http2 = (!c || c->enable_http2) && bytes <= HTTP2_HEADERS_BYTES_MAX;
    curl_easy_setopt(s->easy, CURLOPT_HTTP_VERSION,
                     (long)(offers_http2 ? CURL_HTTP_VERSION_2TLS : CURL_HTTP_VERSION_1_1));
}

bool call_setup(struct http_call_state *s, struct err *err)
{
    const struct http_client_config *c = s->call->config;
    static const struct http_tls_config no_tls;
    CURL *e = s->easy;
    struct http_url u = s->url;

    s->needs_dial = s->connection_lost = s->uses_http2 = false;
    s->dials = 0;
    s->error_text[0] = 0;
    s->response_headers_count = s->response_headers_bytes = 0;
    s->body_bytes = 0;
    s->truncated = s->stopped = false;

    curl_easy_setopt(e, CURLOPT_PRIVATE, s);
    if (s->call->on_body_chunk)
        curl_easy_setopt(e, CURLOPT_BUFFERSIZE, (long)LARGE_BUFFER_BYTES);
    else if (s->call->response_bytes_max <= SMALL_BYTES_MAX)
        curl_easy_setopt(e, CURLOPT_BUFFERSIZE, (long)SMALL_BUFFER_BYTES);

    const bool gzip =
        s->call->accept_gzip && (curl_version_info(CURLVERSION_NOW)->features & CURL_VERSION_LIBZ);
    curl_easy_setopt(e, CURLOPT_ACCEPT_ENCODING, gzip ? "gzip" : NULL);

    curl_easy_setopt(e, CURLOPT_ERRORBUFFER, s->error_text);
    curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(e, CURLOPT_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(e, CURLOPT_PATH_AS_IS, 1L);
    curl_easy_setopt(e, CURLOPT_FOLLOWLOCATION, 0L);
    curl_easy_setopt(e, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
    curl_easy_setopt(e, CURLOPT_HEADEROPT, (long)CURLHEADER_SEPARATE);

    curl_easy_setopt(e, CURLOPT_RESOLVER_START_FUNCTION, before_lookup);
    curl_easy_setopt(e, CURLOPT_RESOLVER_START_DATA, s);
    curl_easy_setopt(e, CURLOPT_OPENSOCKETFUNCTION, open_socket);
    curl_easy_setopt(e, CURLOPT_OPENSOCKETDATA, s);
    curl_easy_setopt(e, CURLOPT_SOCKOPTFUNCTION, prepare_socket);
    curl_easy_setopt(e, CURLOPT_SOCKOPTDATA, s);
    curl_easy_setopt(e, CURLOPT_CLOSESOCKETFUNCTION, http_watch_close);

    /* The connection can outlive the call. */
    curl_easy_setopt(e, CURLOPT_CLOSESOCKETDATA, s->client);
    curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header);
    curl_easy_setopt(e, CURLOPT_HEADERDATA, s);
    curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(e, CURLOPT_WRITEDATA, s);

    if (s->retried || s->call->new_connection ||
        host_set_contains(&s->client->broken_hosts, s->host->hash))
        curl_easy_setopt(e, CURLOPT_FRESH_CONNECT, 1L);
    curl_easy_setopt(e, CURLOPT_FORBID_REUSE, (long)s->call->last_on_connection);

    set_method(s);
    const struct str written_host = http_url_hostname(&u), host = host_to_dial(s);
    if (!str_eq(host, written_host))
        u.host =
            arena_concat(&s->arena, (struct str[]){ host, str_from(u.host, written_host.n) }, 2);
    const struct http_tls_config *tls = c ? &c->tls_config : &no_tls;
    struct pool_settings settings = { 0 };
    if (!add_headers(s, c, err) || !set_dial_address(s, &s->url, err) ||
        !set_proxy(s, c ? &c->proxy : NULL, tls, &settings.tunnel, err))
        return false;

    if (str_eq(u.scheme, STR("https")) || s->proxy_uses_tls) {
        settings.tls = tls;
        if (!tls_client_texts_get(tls, s->files, &settings.texts, err) ||
            !libcurl_set_tls(e, configure_handshake, s, err))
            return false;
    }
    if (!(s->pool = pool_get(s->client, &settings, err)))
        return false;

    curl_easy_setopt(e, CURLOPT_PREREQDATA, s);
    curl_easy_setopt(e, CURLOPT_PREREQFUNCTION, before_request);
    if (str_eq(u.scheme, STR("https")) && libcurl_is_url_host(tls->server_name) &&
        !rename_host(s, tls->server_name, &u, err))
        return false;

    curl_easy_setopt(e, CURLOPT_HTTPHEADER, s->headers);
    if (s->connect_to)
        curl_easy_setopt(e, CURLOPT_CONNECT_TO, s->connect_to);
    if (s->call->unix_socket.n) {
        curl_easy_setopt(e, CURLOPT_UNIX_SOCKET_PATH, arena_cstr(&s->arena, s->call->unix_socket));
        curl_easy_setopt(e, CURLOPT_PROXY, "");
    }

    struct buf text = { 0 };

    /* The credentials are already in the Authorization header. */
    u.has_user = u.has_password = false;
    u.fragment = u.raw_fragment = STR_EMPTY;
    http_url_write(&text, &u);
    set_http_version(s, text.n);
    CURLcode rc = curl_easy_setopt(e, CURLOPT_URL, text.p);
    buf_deinit(&text);
    return rc == CURLE_OK || err_set(err, ERR_IO, "%s", curl_easy_strerror(rc));
}

bool call_may_be_stale(struct http_call_state *s)
{
    long connects = 1;
    curl_easy_getinfo(s->easy, CURLINFO_NUM_CONNECTS, &connects);
    return connects == 0 && s->dials == 0 && !s->retried;
}

/* If the connection of an ending transfer gave no response, makes the next request to the host avoid
 * it and its address. libcurl closes it unless other HTTP/2 streams still use it. After a failed
 * dial, the next request may use the existing connections again. */
static void record_path_result(struct http_call_state *s)
{
    const bool is_broken = s->remote.port != 0 && (s->head_status == 0 || s->timed_out);
    host_set_put(&s->client->broken_hosts, s->host->hash, is_broken);
    if (is_broken) {
        dial_report_failure(&s->remote);
        curl_easy_setopt(s->easy, CURLOPT_FORBID_REUSE, 1L);
    }
    s->remote = (struct addr){ 0 };
}

void call_teardown(struct http_call_state *s)
{
    record_path_result(s);
    s->client->removing_transfer = true;
    if (s->pool)
        curl_multi_remove_handle(s->pool->multi, s->easy);
    s->client->removing_transfer = false;
    if (s->share)
        curl_easy_setopt(s->easy, CURLOPT_SHARE, NULL);
    curl_easy_reset(s->easy);

    s->headers = s->proxy_headers = s->connect_to = NULL;
    if (s->dial)
        pool_count_dial(s->pool, -1);
    dial_cancel(s->dial);
    s->dial = NULL;
    if (s->socket_state == SOCKET_DIALED)
        close(s->socket);
    s->socket_state = SOCKET_NONE;

    file_set_free(s->system_authorities);
    s->system_authorities = NULL;
    if (s->share)
        curl_share_cleanup(s->share);
    s->share = NULL;

    tls_handshake_release(s->handshake);
    s->handshake = NULL;
    if (s->pool)
        pool_release(s->pool);
    s->pool = NULL;
}
