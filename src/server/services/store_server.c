/* Connects the gRPC server to a query pool, and reloads its TLS certificate when the files change.
 */
#include "server/services/store_server.h"

#include "api/web/web_access.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/stopwatch.h"
#include "io/grpc/grpc_server.h"
#include "io/net/tls.h"
#include "longterm/storeapi/reflection.h"

/* The timeout for a call that has no deadline. */
#define DAY_MS ((int64_t)24 * 3600 * 1000)

static struct counter denied;
METRIC_GLOBAL(COUNTER, denied, "tocsin_grpc_server_denied_total",
              "gRPC calls rejected because the client is unknown or lacks the read role.");

struct store_server {
    struct store_server_options o;
    struct query_pool *queries;

    /* Serves Info. Queriers stop using a store whose Info call times out, so that call must not wait
     * behind slow queries. */
    struct query_pool *health_checks;
    struct grpc_server *grpc;
    struct tls_server_spec spec;
    struct tls_server *tls; /* Used only on the gRPC server's loop. */
};

struct job {
    struct query_job base;
    struct store_server *server;
    struct grpc_call *call;
    _Atomic int stop;
    struct stopwatch received;
};

static bool send(void *arg, struct str message)
{
    struct job *j = arg;
    return !atomic_load(&j->stop) && grpc_call_send(j->call, message);
}

/* Ends the call and frees the job. */
static void finish(struct job *j, enum grpc_status status, struct str message)
{
    call_metrics_handled(j->server->o.calls, j->call->method, (int)status,
                         stopwatch_seconds(j->received));
    grpc_call_finish(j->call, status, message);
    mem_free(j);
}

static void run(struct query_job *base)
{
    struct job *j = container_of(base, struct job, base);
    const struct store_server_options *o = &j->server->o;
    struct err err = { 0 };
    int status;
    if (o->series_wait && str_eq(j->call->method, store_method_paths[STORE_METHOD_SERIES]))
        histogram_observe(o->series_wait, stopwatch_seconds(j->received));
    store_serve(&o->source, j->call->method, j->call->message, o->memory_max, &j->stop, send, j,
                &status, &err);

    query_job_ended(base);
    finish(j, (enum grpc_status)status, status ? err_text(&err) : STR_EMPTY);
}

static void reject(struct query_job *base, const char *why)
{
    struct job *j = container_of(base, struct job, base);
    finish(j, grpc_call_is_cancelled(j->call) ? GRPC_CANCELLED : GRPC_UNAVAILABLE, str_c(why));
}

static bool is_wanted(struct query_job *base)
{
    return !grpc_call_is_cancelled(container_of(base, struct job, base)->call);
}

static void handle(void *arg, struct grpc_call *c)
{
    struct store_server *s = arg;
    struct job *j = MEM_NEW(struct job);
    j->base = (struct query_job){ .run = run,
                                  .reject = reject,
                                  .is_wanted = is_wanted,
                                  .stop = &j->stop,
                                  .timeout_ms = c->timeout_ms ? c->timeout_ms : DAY_MS };
    j->server = s;
    j->call = c;
    j->received = stopwatch_start();
    call_metrics_started(s->o.calls, c->method);
    query_pool_submit(str_eq(c->method, STR(STORE_INFO)) ? s->health_checks : s->queries, &j->base);
}

/* No method of this port changes anything, so all but the health check need the read role. */
static enum grpc_status authorize(void *arg, const struct grpc_caller *caller, const char **why)
{
    const struct store_server *s = arg;
    const struct access_grpc_client client = { .address = caller->address,
                                               .authorization = caller->authorization,
                                               .certificate_names = caller->certificate_names };
    unsigned roles;
    const bool is_authenticated = web_access_identify_grpc(s->o.access, &client, &roles);
    if (roles & (caller->is_health_check ? ACCESS_PROBE : ACCESS_READ))
        return GRPC_OK;

    counter_add_shared(&denied, 1);
    *why = is_authenticated ? "this call requires the read role"
                            : "the client needs a valid token, or an entry in access_control.grpc "
                              "in the server's web configuration";
    return is_authenticated ? GRPC_PERMISSION_DENIED : GRPC_UNAUTHENTICATED;
}

/* ---- TLS ---- */

/* Returns the retained TLS context for a new connection, after reloading it if its files have
 * changed. */
static struct tls_server *tls(void *arg)
{
    struct store_server *s = arg;
    struct err err;
    if (tls_server_changed(s->tls)) {
        struct tls_server *loaded = tls_server_load(&s->spec, s->o.fs, &err);
        if (loaded) {
            tls_server_release(s->tls);
            s->tls = loaded;
        } else {
            log_error(
                "Failed to reload the changed gRPC server certificate, keeping the previous one",
                LOG_ERR(&err));
        }
    }
    return tls_server_retain(s->tls);
}

int store_tls_version(struct str text)
{
    static const struct {
        struct str text;
        int version;
    } versions[] = { { STR_INIT("1.0"), HTTP_TLS_10 },
                     { STR_INIT("1.1"), HTTP_TLS_11 },
                     { STR_INIT("1.2"), HTTP_TLS_12 },
                     { STR_INIT("1.3"), HTTP_TLS_13 } };
    for (size_t i = 0; i < ARRAY_LEN(versions); i++)
        if (str_eq(text, versions[i].text))
            return versions[i].version;
    return 0;
}

static bool load_tls(struct store_server *s, struct err *err)
{
    const struct store_server_options *o = &s->o;
    if (o->cert_file.n == 0 && o->key_file.n == 0)
        return o->client_ca_file.n == 0 ||
               err_set(
                   err, ERR_INVALID,
                   "when a client CA is used a server key and certificate must also be provided");
    if (o->cert_file.n == 0 || o->key_file.n == 0)
        return err_set(err, ERR_INVALID, "both server key and certificate must be provided");

    s->spec = (struct tls_server_spec){ .cert_file = o->cert_file,
                                        .key_file = o->key_file,
                                        .client_ca_file = o->client_ca_file,
                                        .client_auth = o->client_ca_file.n
                                                           ? TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY
                                                           : TLS_CLIENT_AUTH_NONE,
                                        .cipher_suites = o->ciphers.v,
                                        .cipher_suites_count = o->ciphers.n,
                                        .curves = o->curves.v,
                                        .curves_count = o->curves.n,
                                        .min_version = store_tls_version(o->min_tls_version) };
    s->tls = tls_server_load(&s->spec, o->fs, err);
    return s->tls != NULL;
}

bool store_server_check(const struct store_server_options *o, struct err *err)
{
    struct store_server s = { .o = *o };
    bool ok = load_tls(&s, err);
    tls_server_release(s.tls);
    return ok;
}

/* ---- life cycle ---- */

struct store_server *store_server_start(const struct store_server_options *o, struct err *err)
{
    struct store_server *s = MEM_NEW(struct store_server);
    s->o = *o;
    const struct query_pool_options q = { .watchdog = o->watchdog,
                                          .concurrency = o->concurrency,
                                          .thread_name = "store" };
    const struct query_pool_options checks = { .watchdog = o->watchdog,
                                               .concurrency = 1,
                                               .thread_name = "store" };
    bool ok = load_tls(s, err) && query_pool_start(&q, &s->queries, err) &&
              query_pool_start(&checks, &s->health_checks, err);

    const struct grpc_server_options g = { .address = o->address,
                                           .handle = handle,
                                           .arg = s,
                                           .authorize = authorize,
                                           .reflect = store_reflect,
                                           .tls = s->tls ? tls : NULL };
    if (ok && (s->grpc = grpc_server_start(&g, err)) != NULL) {
        struct buf at = { 0 };
        addr_write(&at, grpc_server_address(s->grpc));
        log_info("Listening for StoreAPI gRPC requests", LOG_CSTR("service", "gRPC/server"),
                 LOG_STR("address", buf_view(&at)));
        buf_deinit(&at);
        return s;
    }

    store_server_stop(s);
    return NULL;
}

void store_server_stop(struct store_server *s)
{
    if (!s)
        return;
    if (s->grpc)
        grpc_server_stop(s->grpc);
    query_pool_stop(s->queries);
    query_pool_stop(s->health_checks);
    grpc_server_free(s->grpc);
    tls_server_release(s->tls);
    mem_free(s);
}
