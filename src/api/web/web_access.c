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
    struct fs_stat last_stat;
    mono_ms read_at;
    uint8_t digest[SHA256_BYTES]; /* The hash of the text that was read last. */
    struct http_auth *auth;
    struct tls_server *tls;
    atomic_bool requires_auth;
    atomic_bool has_roles;
    bool has_loaded; /* Whether any version of the file was valid. */

    /* Fixed at startup, because a listener cannot switch between HTTP and HTTPS. */
    bool tls_enabled;
    bool has_listener;
    bool notices_logged; /* After the first load, only warnings are logged again. */

    /* The last load failed. The file is then reloaded every time, even if its contents are
     * unchanged. */
    bool broken;
    struct err logged_error; /* The last error that was logged. */
};

static struct http_auth *make_auth(struct arena *arena, const struct web_config *config)
{
    struct http_auth_user *users = arena_alloc_array(arena, config->users.n, sizeof *users);
    for (size_t i = 0; i < config->users.n; i++)
        users[i] = (struct http_auth_user){ config->users.v[i].key, config->users.v[i].value };
    struct http_header *headers = arena_alloc_array(arena, config->http.headers.n, sizeof *headers);
    for (size_t i = 0; i < config->http.headers.n; i++)
        headers[i] =
            (struct http_header){ config->http.headers.v[i].key, config->http.headers.v[i].value };
    return http_auth_new(
        &(struct http_auth_spec){ .users = users,
                                  .users_count = config->users.n,
                                  .headers = headers,
                                  .headers_count = config->http.headers.n,
                                  .rate_interval_ns = config->rate_limit.interval_ns,
                                  .rate_burst = (uint64_t)config->rate_limit.burst,
                                  .policy = config->access });
}

/* Adds the file name to an error. The result is only for the
 * operator: it can contain a user name, so it must not be sent to a client. */
static void explain_error(const struct web_access *access, struct err *err)
{
    err_wrap(err, "%.*s", STR_ARG(buf_view(&access->path)));
}

/* Parses the file. On success, the caller owns *auth and *tls. *tls is NULL without TLS. */
static bool load(struct web_access *access, struct str text, struct http_auth **auth,
                 struct tls_server **tls, struct err *err)
{
    struct arena arena;
    struct web_config config = { 0 };
    struct notices notices;
    struct str path = buf_view(&access->path);

    arena_init(&arena, ARENA_NO_LIMIT);
    notices_init(&notices);
    *auth = NULL;
    *tls = NULL;

    bool ok = web_config_parse(&arena, text, fs_dir_of(path), &notices, &config, err);
    bool requires_certificate = config.tls.client_auth == WEB_CLIENT_AUTH_REQUIRE_ANY ||
                                config.tls.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    if (ok && requires_certificate && access->has_listener && !access->tls_enabled)
        ok = err_set(err, ERR_INVALID,
                     "client certificates are required, but the listener was opened without TLS; a "
                     "restart is needed");

    if (ok && !config.access.control && atomic_load(&access->has_roles))
        ok = err_set(err, ERR_INVALID,
                     "access_control is missing; a restart is needed to disable roles");

    if (ok && config.tls_enabled) {
        *tls = web_tls_load(access->fs, &config.tls, err);
        ok = *tls != NULL;
    }
    if (ok) {
        *auth = make_auth(&arena, &config);
        access->has_loaded = true;
        atomic_store(&access->requires_auth,
                     config.users.n > 0 || requires_certificate || config.access.control);
        atomic_store(&access->has_roles, config.access.control != NULL);
    }

    for (size_t i = 0; ok && i < notices.n; i++)
        if (!access->notices_logged || notices.v[i].kind == NOTICE_WARNING)
            log_warn("Ignoring setting in the web configuration", LOG_STR("file", path),
                     LOG_INT("line", notices.v[i].line), LOG_STR("notice", notices.v[i].text));
    access->notices_logged = true;
    notices_deinit(&notices);
    arena_deinit(&arena);
    return ok;
}

/* Reads the file and sets *same if its contents are unchanged since the last read. */
static bool read_text(struct web_access *access, struct buf *text, bool *same, struct err *err)
{
    uint8_t digest[SHA256_BYTES];
    access->read_at = clock_mono();
    if (!access->fs->stat(access->fs, buf_view(&access->path), &access->last_stat, err) ||
        !fs_read_file(access->fs, buf_view(&access->path), FILE_BYTES_MAX, text, err))
        return false;
    hash_sha256(buf_view(text), digest);
    *same = memcmp(digest, access->digest, sizeof digest) == 0;
    memcpy(access->digest, digest, sizeof digest);
    return true;
}

static bool seems_unchanged(struct web_access *access)
{
    struct fs_stat st;
    struct err err;
    return access->fs->stat(access->fs, buf_view(&access->path), &st, &err) &&
           st.mtime_ms == access->last_stat.mtime_ms &&
           st.size_bytes == access->last_stat.size_bytes &&
           clock_mono().ms - access->read_at.ms < READ_EVERY_MS;
}

/* Reloads the file if it or its certificates have changed. The lock must be held. */
static void refresh(struct web_access *access)
{
    struct err err = { 0 };
    struct buf text = { 0 };
    struct http_auth *auth;
    struct tls_server *tls;
    bool same = false, certificates_changed = access->tls && tls_server_changed(access->tls);
    if (!access->broken && !certificates_changed && seems_unchanged(access))
        return;

    bool ok = read_text(access, &text, &same, &err);
    if (ok && same && !access->broken && !certificates_changed) {
        buf_deinit(&text);
        return;
    }

    ok = ok && load(access, buf_view(&text), &auth, &tls, &err);
    buf_deinit(&text);
    if (ok) {
        http_auth_release(access->auth);
        access->auth = auth;
        access->broken = false;

        /* A listener cannot switch between HTTP and HTTPS. A plain one ignores new TLS settings,
         * and a TLS one keeps its context if they are removed. */
        if (tls && access->tls_enabled) {
            tls_server_release(access->tls);
            access->tls = tls;
        } else if (tls) {
            tls_server_release(tls);
        }
        return;
    }

    /* A broken file is loaded for every request, so each distinct error is logged only once. */
    if (access->broken && str_eq(err_text(&err), err_text(&access->logged_error)))
        return;

    struct err explained = err;
    explain_error(access, &explained);
    log_error("Failed to load web configuration, rejecting all requests until it is fixed",
              LOG_ERR(&explained));
    access->broken = true;
    atomic_store(&access->requires_auth, true);
    access->logged_error = err;
    http_auth_release(access->auth);
    access->auth = http_auth_new(&(struct http_auth_spec){ .broken = err_text(&err) });
}

static struct http_auth *hook_auth(void *arg)
{
    struct web_access *access = arg;
    mutex_lock(&access->lock);
    refresh(access);
    struct http_auth *auth = http_auth_retain(access->auth);
    mutex_unlock(&access->lock);
    return auth;
}

static struct tls_server *hook_tls(void *arg)
{
    struct web_access *access = arg;
    mutex_lock(&access->lock);
    refresh(access);
    struct tls_server *tls = tls_server_retain(access->tls);
    mutex_unlock(&access->lock);
    return tls;
}

static struct web_access *create(struct fs *fs, struct str path)
{
    struct web_access *access = MEM_NEW(struct web_access);
    access->fs = fs;
    mutex_init(&access->lock);
    buf_str(&access->path, path);
    return access;
}

struct web_access *web_access_watch(struct fs *fs, struct str path)
{
    struct web_access *access = create(fs, path);
    access->notices_logged = true; /* The main process has logged them. */
    /* The hook is called only because it loads the file and logs any error. */
    if (path.n)
        http_auth_release(hook_auth(access));
    return access;
}

struct web_access *web_access_open(struct fs *fs, struct str path, struct err *err)
{
    struct web_access *access = create(fs, path);
    if (path.n == 0)
        return access;

    struct buf text = { 0 };
    bool same;
    bool ok = read_text(access, &text, &same, err) &&
              load(access, buf_view(&text), &access->auth, &access->tls, err);
    buf_deinit(&text);
    if (ok) {
        access->tls_enabled = access->tls != NULL;
        access->has_listener = true;
        return access;
    }
    explain_error(access, err);
    web_access_close(access);
    return NULL;
}

void web_access_close(struct web_access *access)
{
    if (!access)
        return;
    http_auth_release(access->auth);
    tls_server_release(access->tls);
    buf_deinit(&access->path);
    mutex_deinit(&access->lock);
    mem_free(access);
}

bool web_access_tls(const struct web_access *access)
{
    return access->tls_enabled;
}

bool web_access_requires_auth(const struct web_access *access)
{
    return atomic_load(&access->requires_auth);
}

bool web_access_has_roles(const struct web_access *access)
{
    return atomic_load(&access->has_roles);
}

bool web_access_identify_grpc(struct web_access *access, const struct access_grpc_client *client,
                              unsigned *roles)
{
    *roles = ACCESS_ALL_ROLES | ACCESS_PROBE;
    if (access->path.n == 0)
        return true;

    mutex_lock(&access->lock);
    refresh(access);

    /* If a valid version of the file has shown that roles are disabled, every client passes. */
    bool is_authenticated = access->has_loaded && !atomic_load(&access->has_roles);
    if (!is_authenticated && access->broken)
        *roles = 0;
    else if (!is_authenticated)
        is_authenticated = access_identify_grpc(http_auth_policy(access->auth), client, roles);
    mutex_unlock(&access->lock);
    return is_authenticated;
}

struct http_auth_hooks web_access_hooks(struct web_access *access)
{
    if (access->path.n == 0)
        return (struct http_auth_hooks){ 0 };
    return (struct http_auth_hooks){ .arg = access,
                                     .auth = hook_auth,
                                     .tls = access->tls_enabled ? hook_tls : NULL };
}

static void finish(struct api_call *call)
{
    http_exchange_finish(call->carrier);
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

enum request_class web_access_admit(void *web, struct http_exchange *exchange)
{
    static const struct api_transport transport = { defer, hold, cancelled };
    struct web_call *request = ARENA_NEW(exchange->request.arena, struct web_call);
    request->call = (struct api_call){ .req = &exchange->request,
                                       .res = &exchange->response,
                                       .access = exchange->access,
                                       .carrier = exchange,
                                       .finish = finish,
                                       .transport = &transport };
    exchange->user = request;
    return web_admit(web, request, exchange->announced_bytes);
}

void web_access_serve(void *web, struct http_exchange *exchange)
{
    struct web_call *request = exchange->user;
    request->call.now = clock_wall();
    web_handle(web, request);
}

void web_access_rejected(void *web, struct http_exchange *exchange)
{
    struct api_call call = { .req = &exchange->request,
                             .res = &exchange->response,
                             .access = exchange->access,
                             .now = clock_wall() };
    web_audit_rejection(web, &call);
}
