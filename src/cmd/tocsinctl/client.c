/* The HTTP client of the subcommands. It runs an event loop on the main thread while it waits for
 * responses. Most subcommands send one request at a time.
 *
 * All requests of an amtool subcommand share one deadline (--timeout), whereas each promtool
 * request has its own. API errors have the same wording as in amtool. */
#include "cmd/tocsinctl/ctl.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "base/version.h"
#include "io/auth/auth.h"
#include "io/http/client_config.h"
#include "io/http/header.h"
#include "io/http_client/http_client.h"
#include "io/net/tls.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/loop.h"

#include <stdio.h>
#include <unistd.h>

#define API_RESPONSE_BYTES_MAX ((size_t)256 << 20)

/* With several servers, one that does not return its status within this time is skipped. */
#define STATUS_MS 3000

#define DOWNLOAD_CHECK_MS    100
#define ERROR_BODY_BYTES_MAX ((size_t)512)

struct server {
    struct str base;          /* scheme://host/prefix, without a trailing slash. */
    struct str authorization; /* The header value built from the URL's credentials. */
};

struct ctl_client {
    struct loop *loop;
    struct http_client *http;
    struct http_client_config config;

    /* This arena is separate from c->arena, which some subcommands replace temporarily. */
    struct arena config_arena;
    struct yaml_doc doc;
    struct server *servers; /* From --url. */
    size_t servers_count;
    struct server current; /* The server that receives API requests. */
    struct labels headers; /* From --header. */
    mono_ms deadline;
};

struct pending {
    struct ctl_request pub; /* The part that the caller sees. */
    struct ctl *c;
    struct http_call call;
};

/* Stores the result of a request and stops the loop, so that the waiting function returns. */
static void call_done(void *arg, const struct http_result *r)
{
    struct pending *p = arg;
    struct ctl_request *q = &p->pub;
    q->ok = r->arrived && r->err.code == ERR_NONE;
    q->done = true;
    if (q->ok) {
        q->response.status = r->status;
        q->response.body = arena_str(p->c->arena, r->body);
    } else {
        q->err = r->err;
    }
    loop_stop(p->c->client->loop);
}

/* Loads --http.config.file and checks its TLS settings. */
static bool load_http_config(struct ctl *c, struct ctl_client *cl)
{
    struct str text;
    struct binding b = { .arena = &cl->config_arena, .file = c->f.http_config_file };
    struct str path = c->f.http_config_file;
    bool ok = ctl_read_file(c, path, &text, &c->err) && yaml_parse(&cl->doc, text, &c->err) &&
              bind_document(&b, &http_client_config_bind, cl->doc.root, &cl->config, &c->err);
    if (ok)
        http_client_config_resolve(&cl->config, fs_dir_of(path), &cl->config_arena);

    if (ok && tls_check_client_config(&cl->config, fs_posix(), &c->err))
        return true;
    c->no_blank_line = true;
    return err_wrap(&c->err, "%s",
                    ok ? "failed to create a new HTTP client" : "failed to load HTTP config file");
}

/* Parses one --url. The scheme defaults to http and the host to localhost:9093. */
static bool read_url(struct ctl *c, struct str text, struct server *out)
{
    struct http_url u;
    if (str_starts(text, STR("//")))
        text = arena_printf(c->arena, "http:%.*s", STR_ARG(text));
    else if (str_find(text, STR("://")) == STR_NPOS)
        text = arena_printf(c->arena, "http://%.*s", STR_ARG(text));
    if (!http_url_parse(c->arena, text, &u, &c->err))
        return false;

    if (u.has_user && c->f.http_config_file.n) {
        c->no_blank_line = true;
        return err_set(&c->err, ERR_INVALID,
                       "basic authentication and http.config.file are mutually exclusive");
    }
    if (u.has_user) {
        struct buf header = { 0 };
        http_basic_write(&header, u.user, u.password);
        out->authorization = arena_str_take(c->arena, &header);
        u.has_user = false;
    }

    if (u.host.n == 0)
        u.host = STR("localhost:9093");
    u.path = http_path_clean(c->arena, arena_printf(c->arena, "/%.*s", STR_ARG(u.path)));
    u.path.n -= u.path.n == 1;

    /* Drop the query and fragment, which a URL copied from a browser may have. */
    u.raw_path = u.raw_query = u.fragment = u.raw_fragment = STR_EMPTY;
    u.force_query = false;
    out->base = http_url_text(c->arena, &u);
    return true;
}

/* Parses all server URLs, rejects duplicates, and selects the first server. */
static bool read_urls(struct ctl *c, struct ctl_client *cl)
{
    cl->servers = arena_alloc_array(c->arena, c->f.urls.n, sizeof *cl->servers);
    for (size_t i = 0; i < c->f.urls.n; i++) {
        struct server *s = &cl->servers[i];
        *s = (struct server){ .base = STR_EMPTY };
        if (!read_url(c, c->f.urls.v[i], s))
            return false;
        for (size_t k = 0; k < i; k++)
            if (str_eq(cl->servers[k].base, s->base))
                return err_set(&c->err, ERR_INVALID,
                               "flag 'alertmanager.url' cannot be repeated for one server: %.*s",
                               STR_ARG(s->base));
    }

    cl->servers_count = c->f.urls.n;
    cl->current = cl->servers[0];
    return true;
}

static struct ctl_client *make_client(struct ctl *c)
{
    struct ctl_client *cl = MEM_NEW(struct ctl_client);
    cl->loop = loop_new("ctl");
    cl->http = http_client_new(
        cl->loop,
        &(struct http_client_options){
            .user_agent = arena_printf(c->arena, "%s/" VERSION_OF_ALERTMANAGER, c->name) });

    arena_init(&cl->config_arena, ARENA_NO_LIMIT);
    http_client_config_init(&cl->config);

    /* Like Go's default client, use the proxy variables unless a file configures the client. */
    cl->config.proxy.proxy_from_environment = c->f.http_config_file.n == 0;

    c->client = cl;
    ctl_client_reset_deadline(c);
    return cl;
}

/* Creates a request that times out at the client's deadline, without sending it. */
static struct pending *prepare_request(struct ctl *c, const char *method, struct str url,
                                       struct str body, struct str content_type)
{
    struct ctl_client *cl = c->client;
    struct pending *p = ARENA_NEW(c->arena, struct pending);
    struct http_header *headers = arena_alloc_array(c->arena, 3 + cl->headers.n, sizeof *headers);

    size_t n = 0;
    headers[n++] = (struct http_header){ STR("Accept"), STR("application/json") };
    if (content_type.n)
        headers[n++] = (struct http_header){ STR("Content-Type"), content_type };
    if (cl->current.authorization.n)
        headers[n++] = (struct http_header){ STR("Authorization"), cl->current.authorization };
    for (size_t i = 0; i < cl->headers.n; i++)
        headers[n++] = (struct http_header){ cl->headers.v[i].name, cl->headers.v[i].value };

    int64_t left = cl->deadline.ms - clock_mono().ms;
    p->c = c;
    p->call = (struct http_call){ .method = str_c(method),
                                  .url = url,
                                  .headers = headers,
                                  .headers_count = n,
                                  .body = body,
                                  .config = &cl->config,
                                  .timeout_ms = left > 0 ? left : 1,
                                  .response_bytes_max = API_RESPONSE_BYTES_MAX,
                                  .done = call_done,
                                  .arg = p };
    return p;
}

static struct ctl_request *start_request(struct ctl *c, const char *method, struct str url,
                                         struct str body, struct str content_type)
{
    struct pending *p = prepare_request(c, method, url, body, content_type);
    http_client_send(c->client->http, &p->call);
    return &p->pub;
}

/* Runs the loop until the request is done. Sets c->err if no response was received. */
static bool await_response(struct ctl *c, const struct ctl_request *q,
                           struct ctl_response *response)
{
    while (!q->done)
        loop_run(c->client->loop);
    if (q->ok)
        *response = q->response;
    else
        c->err = q->err;
    return q->ok;
}

/* Returns the major and minor version, such as "0.34" for "0.34.1". */
static struct str minor_version(struct str v)
{
    size_t first = str_find_byte(v, '.');
    if (first == STR_NPOS)
        return v;
    size_t second = str_find_byte(str_from(v, first + 1), '.');
    return second == STR_NPOS ? v : str_sub(v, 0, first + 1 + second);
}

/* Requests the status of the current server. Leaves c->err unchanged. */
static bool get_status(struct ctl *c, struct ctl_response *response)
{
    struct err saved_err = c->err;
    bool ok = await_response(c, ctl_api_begin(c, "GET", STR("/status"), STR_EMPTY), response) &&
              response->status == 200;
    c->err = saved_err;
    return ok;
}

/* Selects the first server that returns its status. If none does, selects the first server, so that
 * the next request reports its error. */
static bool choose_server(struct ctl *c, struct ctl_response *response)
{
    struct ctl_client *cl = c->client;
    if (cl->servers_count == 1)
        return get_status(c, response);
    for (size_t i = 0; i < cl->servers_count; i++) {
        ctl_client_limit_deadline(c, STATUS_MS);
        cl->current = cl->servers[i];
        bool ok = get_status(c, response);
        ctl_client_reset_deadline(c);
        if (ok)
            return true;
    }
    cl->current = cl->servers[0];
    return false;
}

/* Warns if the server has a different minor version. A tocsin server reports "tocsin-<version>" as
 * its revision and is compared with this build. Any other server is compared with the Alertmanager
 * version that tocsin is compatible with. */
static void check_version(struct ctl *c, struct ctl_response response)
{
    json_t *status = ctl_json_parse(response.body, &(struct err){ 0 });
    struct str version = js_copy(c->arena, js_at(status, "versionInfo"), "version");
    const struct str revision = js_copy(c->arena, js_at(status, "versionInfo"), "revision");
    json_decref(status);

    const struct str prefix = STR("tocsin-");
    struct str own = STR(VERSION_OF_ALERTMANAGER);
    bool tocsin = str_starts(revision, prefix);
    if (tocsin) {
        version = str_from(revision, prefix.n);
        own = STR(TOCSIN_VERSION);
    }
    if (version.n && !str_eq(minor_version(version), minor_version(own)))
        fprintf(stderr, "Warning: %s version (%.*s) and %s version (%.*s) are different.\n",
                c->name, STR_ARG(own), tocsin ? "tocsin" : "alertmanager", STR_ARG(version));
}

bool ctl_no_server(struct ctl *c, const char *message)
{
    c->no_blank_line = true;
    c->hint =
        STR("Name the server with --url, as in --url=http://localhost:9093, or set TOCSIN_URL.");
    return err_set(&c->err, ERR_INVALID, "%s", message);
}

bool ctl_default_server(struct ctl *c, struct str *server, const char *fallback,
                        const char *missing)
{
    if (server->n == 0)
        *server = c->f.urls.n ? c->f.urls.v[0] : str_c(fallback);
    c->usage_error = server->n == 0;
    return server->n || ctl_no_server(c, missing ? missing : "the value of --url is empty");
}

bool ctl_connect(struct ctl *c)
{
    if (c->client)
        return true;
    if (c->f.urls.n == 0 || c->f.urls.v[0].n == 0)
        return ctl_no_server(c, "required flag --alertmanager.url not provided");

    struct ctl_client *cl = make_client(c);
    if (!read_urls(c, cl) || (c->f.http_config_file.n && !load_http_config(c, cl)))
        return false;

    struct ctl_response status;
    if ((c->f.version_check || cl->servers_count > 1) && choose_server(c, &status) &&
        c->f.version_check)
        check_version(c, status);
    return true;
}

struct ctl_request *ctl_api_begin(struct ctl *c, const char *method, struct str path,
                                  struct str body)
{
    struct str url =
        arena_printf(c->arena, "%.*s/api/v2%.*s", STR_ARG(c->client->current.base), STR_ARG(path));
    return start_request(c, method, url, body, body.n ? STR("application/json") : STR_EMPTY);
}

void ctl_api_wait(struct ctl *c)
{
    loop_run(c->client->loop);
}

/* The state of ctl_download(). */
struct transfer {
    struct ctl *c;
    const struct ctl_download *download;
    struct buf start; /* The start of the body, for the text of an error response. */
    struct err err;   /* The first error. */
    bool done;
};

static bool transfer_receive(void *arg, struct str bytes)
{
    struct transfer *t = arg;
    buf_str(&t->start, str_sub(bytes, 0, ERROR_BODY_BYTES_MAX - t->start.n));
    bool ok = t->download->receive(t->download->arg, bytes, &t->err);
    ctl_client_reset_deadline(t->c); /* The time that the callback took is not a pause. */
    return ok;
}

static void transfer_done(void *arg, const struct http_result *r)
{
    struct transfer *t = arg;
    if (r->status >= 300)
        err_set(&t->err, ERR_INVALID, "POST %.*s: status %d: %.*s", STR_ARG(t->download->path),
                r->status, STR_ARG(str_trim(buf_view(&t->start))));
    else if (t->err.code == ERR_NONE)
        t->err = r->err;
    t->done = true;
    loop_stop(t->c->client->loop);
}

static void wake_up(void *loop)
{
    loop_stop(loop);
}

bool ctl_download(struct ctl *c, const struct ctl_download *download)
{
    struct ctl_client *cl = c->client;
    struct transfer t = { .c = c, .download = download };
    struct loop_timer timer = { .fire = wake_up, .arg = cl->loop };
    const struct str url =
        arena_printf(c->arena, "%.*s%.*s", STR_ARG(cl->current.base), STR_ARG(download->path));

    struct http_call *call = &prepare_request(c, "POST", url, STR_EMPTY, STR_EMPTY)->call;
    call->timeout_ms = 0;
    call->on_body_chunk = transfer_receive;
    call->done = transfer_done;
    call->arg = &t;

    const mono_ms first_byte_at = mono_add(clock_mono(), download->first_byte_ms);
    ctl_client_reset_deadline(c);
    if (mono_before(cl->deadline, first_byte_at))
        cl->deadline = first_byte_at;

    http_client_send(cl->http, call);
    loop_timer_every(cl->loop, &timer, DOWNLOAD_CHECK_MS);
    while (!t.done && !*download->cancelled && mono_before(clock_mono(), cl->deadline))
        loop_run(cl->loop);
    loop_timer_stop(cl->loop, &timer);
    buf_deinit(&t.start);

    if (t.done)
        return t.err.code == ERR_NONE || err_copy(&c->err, &t.err);
    http_client_cancel(cl->http, call);
    if (*download->cancelled)
        return err_set(&c->err, ERR_CANCELLED, "interrupted by a signal");
    return err_set(&c->err, ERR_TIMEOUT, "POST %.*s: timed out waiting for data from the server",
                   STR_ARG(download->path));
}

struct str ctl_server_url(struct ctl *c, struct str url)
{
    if (!str_contains(url, STR("://")))
        url = arena_printf(c->arena, "http://%.*s", STR_ARG(url));
    while (str_ends(url, STR("/")))
        url.n--;
    return url;
}

/* Creates a client without a server list, for ctl_http(). */
static bool connect_without_servers(struct ctl *c)
{
    struct labels headers;
    if (!ctl_split_pairs(c, c->f.headers, &headers))
        return false;
    for (size_t i = 0; i < headers.n; i++)
        if (!http_header_name_valid(headers.v[i].name) ||
            !http_header_value_valid(headers.v[i].value))
            return err_set(&c->err, ERR_INVALID, "'%.*s' is not a valid HTTP header",
                           STR_ARG(c->f.headers.v[i]));

    struct ctl_client *cl = make_client(c);
    cl->headers = labels_copy(&cl->config_arena, headers);
    return c->f.http_config_file.n == 0 || load_http_config(c, cl);
}

bool ctl_http(struct ctl *c, const char *method, struct str server, struct str path,
              struct str body, struct str content_type, struct ctl_response *response)
{
    if (!c->client && !connect_without_servers(c))
        return false;
    ctl_client_reset_deadline(c); /* Each request gets the full timeout. */
    struct str url =
        arena_printf(c->arena, "%.*s%.*s", STR_ARG(ctl_server_url(c, server)), STR_ARG(path));
    return await_response(c, start_request(c, method, url, body, content_type), response);
}

/* Returns the name that the OpenAPI specification gives to this status of the operation, or NULL if
 * it has none. */
static const char *status_name(int status, const char *operation)
{
    static const struct {
        int status;
        const char *kind, *operations;
    } kinds[] = {
        { 400, "BadRequest", "getAlerts postAlerts getSilences postSilences" },
        { 404, "NotFound", "postSilences getSilence deleteSilence" },
        { 500, "InternalServerError", "getAlerts postAlerts getSilences getSilence deleteSilence" },
    };

    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        for (struct str rest = str_c(kinds[i].operations), one;
             kinds[i].status == status && str_split(&rest, ' ', &one);)
            if (str_eq(one, str_c(operation)))
                return kinds[i].kind;
    return NULL;
}

bool ctl_response_check(const struct ctl_response *response, const char *method, struct str path,
                        const char *path_pattern, const char *operation, struct err *err)
{
    if (response->status == 200)
        return true;

    const char *kind = status_name(response->status, operation);
    enum err_code code = response->status == 404 ? ERR_NOT_FOUND : ERR_INVALID;
    struct str text = str_trim(response->body);
    if (!kind)
        return err_set(err, code, "[%s %s] %s (status %d): %.*s", method, path_pattern, operation,
                       response->status, STR_ARG(text));

    /* The specification defines no body for a 404 response from /silence/{silenceID}. */
    bool bodyless = response->status == 404 && str_starts(path, STR("/silence/"));
    return err_set(err, code, "[%s %s][%d] %s%s%s%.*s", method, path_pattern, response->status,
                   operation, kind, bodyless ? "" : " ", bodyless ? 0 : (int)text.n, text.p);
}

bool ctl_api_ok(struct ctl *c, const char *method, struct str path, struct str body,
                const char *path_pattern, const char *operation, struct str *out)
{
    struct ctl_response response;
    if (!ctl_connect(c) || !await_response(c, ctl_api_begin(c, method, path, body), &response) ||
        !ctl_response_check(&response, method, path, path_pattern, operation, &c->err))
        return false;
    *out = response.body;
    return true;
}

json_t *ctl_status(struct ctl *c, struct str *body)
{
    if (!ctl_api_ok(c, "GET", STR("/status"), STR_EMPTY, "/status", "getStatus", body))
        return NULL;
    return ctl_json_parse(*body, &c->err);
}

void ctl_client_reset_deadline(struct ctl *c)
{
    ASSERT(c->client);
    c->client->deadline =
        mono_add(clock_mono(), c->f.timeout_ns > 0 ? c->f.timeout_ns / 1000000 : 30000);
}

void ctl_client_limit_deadline(struct ctl *c, int64_t ms)
{
    mono_ms soon = mono_add(clock_mono(), ms);
    if (soon.ms < c->client->deadline.ms)
        c->client->deadline = soon;
}

size_t ctl_servers_count(const struct ctl *c)
{
    return c->client->servers_count;
}

struct str ctl_use_server(struct ctl *c, size_t i)
{
    ASSERT(i < c->client->servers_count);
    c->client->current = c->client->servers[i];
    return c->client->current.base;
}

void ctl_client_free(struct ctl *c)
{
    struct ctl_client *cl = c->client;
    if (!cl)
        return;

    http_client_free(cl->http);
    loop_free(cl->loop);
    yaml_doc_deinit(&cl->doc);
    arena_deinit(&cl->config_arena);
    mem_free(cl);
    c->client = NULL;
}
