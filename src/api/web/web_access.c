/* Reloads the web configuration file. One lock protects the authentication settings, the TLS
 * context and the record of the file. No other lock is acquired while it is held.
 *
 * Every request checks the file, and a changed size or modification time causes an immediate
 * reload. Timestamps can be preserved (cp -p, restored backups, mounted secrets), so the contents
 * are also compared once per second. */
#include "api/web/web_access.h"

#include "api/web/web.h"
#include "base/crypto/hash.h"
#include "base/fs.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/http/web_config.h"
#include "io/http_server/basic_auth.h"
#include "io/net/tls.h"
#include "io/net/web_tls.h"
#include "io/os/clock_io.h"

#include <stdatomic.h>

#define FILE_BYTES_MAX (1024 * 1024)
#define READ_EVERY_MS  1000

struct web_access {
    struct fs *fs;
    struct buf path;
    struct mutex lock;
    struct fs_stat seen;
    mono_ms read_at;
    uint8_t digest[SHA256_BYTES]; /* The hash of the text that was read last. */
    struct http_auth *guard;
    struct tls_server *tls;
    atomic_bool guarded; /* Whether requests need credentials. */
    atomic_bool has_roles;
    bool has_loaded; /* Whether any version of the file was valid. */

    /* Fixed at startup, because a listener cannot switch between HTTP and HTTPS. */
    bool tls_enabled;
    bool has_listener;
    bool warned_http2;

    /* The last load failed. The file is then reloaded every time, even if its contents are
     * unchanged. */
    bool broken;
    struct err logged_error; /* The last error that was logged. */
    struct buf hints;        /* Advice on the error of the last load. Each item begins with "; ". */
};

static struct http_auth *make_guard(struct arena *arena, const struct web_config *c)
{
    struct http_auth_user *users = arena_alloc_array(arena, c->users.n, sizeof *users);
    for (size_t i = 0; i < c->users.n; i++)
        users[i] = (struct http_auth_user){ c->users.v[i].key, c->users.v[i].value };
    struct http_header *headers = arena_alloc_array(arena, c->http.headers.n, sizeof *headers);
    for (size_t i = 0; i < c->http.headers.n; i++)
        headers[i] = (struct http_header){ c->http.headers.v[i].key, c->http.headers.v[i].value };
    return http_auth_new(&(struct http_auth_spec){ .users = users,
                                                   .users_count = c->users.n,
                                                   .headers = headers,
                                                   .headers_count = c->http.headers.n,
                                                   .rate_interval_ns = c->rate_limit.interval_ns,
                                                   .rate_burst = (uint64_t)c->rate_limit.burst,
                                                   .policy = c->access });
}

/* Adds the file name and the hints of the last load to an error. The result is only for the
 * operator: it can contain a user name, so it must not be sent to a client. */
static void explain_error(const struct web_access *a, struct err *err)
{
    err_set(err, err->code, "%.*s: %s%.*s", STR_ARG(buf_view(&a->path)), err->text,
            STR_ARG(buf_view(&a->hints)));
}

/* Parses the file. On success, the caller owns *guard and *tls. *tls is NULL without TLS. */
static bool load(struct web_access *a, struct str text, struct http_auth **guard,
                 struct tls_server **tls, struct err *err)
{
    struct arena arena;
    struct web_config c = { 0 };
    struct notices notices;
    struct str path = buf_view(&a->path);

    arena_init(&arena, ARENA_NO_LIMIT);
    notices_init(&notices);
    *guard = NULL;
    *tls = NULL;

    bool ok = web_config_parse(&arena, text, fs_dir_of(path), &notices, &c, err);
    bool certificates = c.tls.client_auth == WEB_CLIENT_AUTH_REQUIRE_ANY ||
                        c.tls.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    if (ok && certificates && a->has_listener && !a->tls_enabled)
        ok = err_set(err, ERR_INVALID,
                     "client certificates are required, but the listener was opened without TLS; a "
                     "restart is needed");

    if (ok && !c.access.control && atomic_load(&a->has_roles))
        ok = err_set(err, ERR_INVALID,
                     "access_control is missing; a restart is needed to disable roles");

    if (ok && c.tls_enabled)
        ok = (*tls = web_tls_load(a->fs, &c.tls, err)) != NULL;
    if (ok) {
        *guard = make_guard(&arena, &c);
        a->has_loaded = true;
        atomic_store(&a->guarded, c.users.n > 0 || certificates || c.access.control);
        atomic_store(&a->has_roles, c.access.control != NULL);
    }

    for (size_t i = 0; !ok && i < notices.n; i++)
        if (notices.v[i].kind == NOTICE_HINT)
            buf_printf(&a->hints, "; %.*s", STR_ARG(notices.v[i].text));
    for (size_t i = 0; ok && i < notices.n; i++)
        if (!a->warned_http2 || notices.v[i].kind == NOTICE_WARNING)
            log_warn("Ignoring setting in the web configuration", LOG_STR("file", path),
                     LOG_INT("line", notices.v[i].line), LOG_STR("notice", notices.v[i].text));
    a->warned_http2 = true;
    notices_deinit(&notices);
    arena_deinit(&arena);
    return ok;
}

/* Reads the file and sets *same if its contents are unchanged since the last read. */
static bool read_text(struct web_access *a, struct buf *text, bool *same, struct err *err)
{
    uint8_t digest[SHA256_BYTES];
    a->read_at = clock_mono();
    buf_reset(&a->hints);
    if (!a->fs->stat(a->fs, buf_view(&a->path), &a->seen, err) ||
        !fs_read_file(a->fs, buf_view(&a->path), FILE_BYTES_MAX, text, err))
        return false;
    hash_sha256(buf_view(text), digest);
    *same = memcmp(digest, a->digest, sizeof digest) == 0;
    memcpy(a->digest, digest, sizeof digest);
    return true;
}

static bool seems_unchanged(struct web_access *a)
{
    struct fs_stat st;
    struct err err;
    return a->fs->stat(a->fs, buf_view(&a->path), &st, &err) && st.mtime_ms == a->seen.mtime_ms &&
           st.size_bytes == a->seen.size_bytes && clock_mono().ms - a->read_at.ms < READ_EVERY_MS;
}

/* Reloads the file if it or its certificates have changed. The lock must be held. */
static void refresh(struct web_access *a)
{
    struct err err = { 0 };
    struct buf text = { 0 };
    struct http_auth *guard;
    struct tls_server *tls;
    bool same = false, other_files = a->tls && tls_server_changed(a->tls);
    if (!a->broken && !other_files && seems_unchanged(a))
        return;

    bool ok = read_text(a, &text, &same, &err);
    if (ok && same && !a->broken && !other_files) {
        buf_deinit(&text);
        return;
    }

    ok = ok && load(a, buf_view(&text), &guard, &tls, &err);
    buf_deinit(&text);
    if (ok) {
        http_auth_release(a->guard);
        a->guard = guard;
        a->broken = false;
        if (tls && a->tls_enabled) {
            tls_server_release(a->tls);
            a->tls = tls;
        } else if (tls) {
            tls_server_release(tls);
        }
        return;
    }

    if (a->broken && str_eq(err_text(&err), err_text(&a->logged_error)))
        return;

    struct err explained = err;
    explain_error(a, &explained);
    log_error("Failed to load web configuration, rejecting all requests until it is fixed",
              LOG_ERR(&explained));
    a->broken = true;
    atomic_store(&a->guarded, true);
    a->logged_error = err;
    http_auth_release(a->guard);
    a->guard = http_auth_new(&(struct http_auth_spec){ .broken = err_text(&err) });
}

static struct http_auth *hook_guard(void *arg)
{
    struct web_access *a = arg;
    mutex_lock(&a->lock);
    refresh(a);
    struct http_auth *g = http_auth_retain(a->guard);
    mutex_unlock(&a->lock);
    return g;
}

static struct tls_server *hook_tls(void *arg)
{
    struct web_access *a = arg;
    mutex_lock(&a->lock);
    refresh(a);
    struct tls_server *s = tls_server_retain(a->tls);
    mutex_unlock(&a->lock);
    return s;
}

static struct web_access *create(struct fs *fs, struct str path)
{
    struct web_access *a = MEM_NEW(struct web_access);
    a->fs = fs;
    mutex_init(&a->lock);
    buf_str(&a->path, path);
    return a;
}

struct web_access *web_access_watch(struct fs *fs, struct str path)
{
    struct web_access *a = create(fs, path);
    a->warned_http2 = true; /* The main process has logged that notice. */
    if (path.n)
        http_auth_release(hook_guard(a));
    return a;
}

struct web_access *web_access_open(struct fs *fs, struct str path, struct err *err)
{
    struct web_access *a = create(fs, path);
    if (path.n == 0)
        return a;

    struct buf text = { 0 };
    bool same,
        ok = read_text(a, &text, &same, err) && load(a, buf_view(&text), &a->guard, &a->tls, err);
    buf_deinit(&text);
    if (ok) {
        a->tls_enabled = a->tls != NULL;
        a->has_listener = true;
        return a;
    }
    explain_error(a, err);
    web_access_close(a);
    return NULL;
}

void web_access_close(struct web_access *a)
{
    if (!a)
        return;
    http_auth_release(a->guard);
    tls_server_release(a->tls);
    buf_deinit(&a->path);
    buf_deinit(&a->hints);
    mutex_deinit(&a->lock);
    mem_free(a);
}

bool web_access_tls(const struct web_access *a)
{
    return a->tls_enabled;
}

bool web_access_requires_auth(const struct web_access *a)
{
    return atomic_load(&a->guarded);
}

bool web_access_has_roles(const struct web_access *a)
{
    return atomic_load(&a->has_roles);
}

bool web_access_identify_grpc(struct web_access *a, const struct access_grpc_client *client,
                              unsigned *roles)
{
    *roles = ACCESS_ALL_ROLES | ACCESS_PROBE;
    if (a->path.n == 0)
        return true;

    mutex_lock(&a->lock);
    refresh(a);
    bool is_authenticated = a->has_loaded && !atomic_load(&a->has_roles);
    if (!is_authenticated && a->broken)
        *roles = 0;
    else if (!is_authenticated)
        is_authenticated = access_identify_grpc(http_auth_policy(a->guard), client, roles);
    mutex_unlock(&a->lock);
    return is_authenticated;
}

struct http_auth_hooks web_access_hooks(struct web_access *a)
{
    if (a->path.n == 0)
        return (struct http_auth_hooks){ 0 };
    return (struct http_auth_hooks){ .arg = a,
                                     .auth = hook_guard,
                                     .tls = a->tls_enabled ? hook_tls : NULL };
}

static void finish(struct api_call *c)
{
    http_exchange_finish(c->carrier);
}

static void defer(void *exchange, void (*run)(void *arg), void *arg)
{
    http_exchange_defer(exchange, run, arg);
}

static void hold(void *exchange, size_t bytes)
{
    http_exchange_hold(exchange, bytes);
}

static bool cancelled(void *exchange)
{
    return http_exchange_cancelled(exchange);
}

enum request_class web_access_admit(void *web, struct http_exchange *x)
{
    static const struct api_transport transport = { defer, hold, cancelled };
    struct web_call *c = ARENA_NEW(x->request.arena, struct web_call);
    c->call = (struct api_call){ .req = &x->request,
                                 .res = &x->response,
                                 .access = x->access,
                                 .carrier = x,
                                 .finish = finish,
                                 .transport = &transport };
    x->user = c;
    return web_admit(web, c, x->announced_bytes);
}

void web_access_serve(void *web, struct http_exchange *x)
{
    struct web_call *c = x->user;
    c->call.now = clock_wall();
    web_handle(web, c);
}

void web_access_rejected(void *web, struct http_exchange *x)
{
    struct api_call call = {
        .req = &x->request, .res = &x->response, .access = x->access, .now = clock_wall()
    };
    web_audit_rejection(web, &call);
}
