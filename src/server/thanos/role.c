/* Implements the event loop, signal handling, HTTP listener and flag helpers that all roles share.
 */
#include "server/thanos/role.h"

#include "base/crypto/aead.h"
#include "base/log.h"
#include "base/version.h"
#include "io/http/compress.h"
#include "io/http/router.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/process_metrics.h"
#include "io/os/systemd.h"
#include "longterm/objstore/objstore_config.h"
#include "model/duration.h"
#include "model/expfmt/write.h"
#include "promql/promql.h"
#include "server/options/flag_list.h"
#include "server/web/web.h"
#include "server/web/web_access.h"

#include <signal.h>

#define TEXT_BYTES_MAX ((size_t)1 << 20)

static void stop_loop(void *arg)
{
    struct role_process *p = arg;
    loop_stop(p->loop);
}

void role_process_end(struct role_process *p)
{
    if (!atomic_exchange(&p->ending, true))
        loop_post(p->loop, &p->end);
}

static void on_signal(void *arg, int signo)
{
    struct role_process *p = arg;
    if (signo == SIGHUP) {
        if (p->reload)
            reload_request(p->reload, NULL);
        return;
    }
    log_info("caught signal. Exiting.", LOG_INT("signal", signo));
    role_process_end(p);
}

void role_process_init(struct role_process *p, const struct command_line *cl)
{
    *p = (struct role_process){ .options = cl->values, .arena = cl->arena };
    p->loop = loop_new("main");
    p->registry = metric_registry_new();
    p->end = (struct loop_call){ .run = stop_loop, .arg = p };
    process_metrics_register(p->registry);
}

/* ---- HTTP ---- */

static void serve_metrics(struct role_process *p, struct http_exchange *x)
{
    struct expfmt_choice choice = expfmt_negotiate(http_request_header(&x->request, STR("Accept")));
    x->response.status = 200;
    http_response_set_header(&x->response, STR("Content-Type"), choice.content_type);
    expfmt_write(&x->response.body, p->registry);
    http_response_compress(&x->request, &x->response);
}

static void handle(void *arg, struct http_exchange *x)
{
    struct role_process *p = arg;
    struct str path = x->request.path;
    const bool is_ready_probe = str_eq(path, STR("/-/ready"));
    if (str_eq(path, STR("/metrics"))) {
        serve_metrics(p, x);
    } else if (is_ready_probe || str_eq(path, STR("/-/healthy"))) {
        const bool ok = !is_ready_probe || atomic_load(&p->ready);
        http_response_text(&x->response, ok ? 200 : 503, STR("text/plain; charset=utf-8"),
                           ok ? STR("OK") : STR("NOT OK"));
    } else if (p->web) {
        web_access_serve(p->web, x);
        return;
    } else {
        http_respond_error(&x->response, 404, STR("404 page not found"));
    }
    http_exchange_finish(x);
}

static bool is_probe_request(const struct http_request *req)
{
    return str_starts(req->path, STR("/-/"));
}

bool role_process_open(struct role_process *p, struct err *err)
{
    const struct role_options *o = p->options;
    crypto_init();
    p->signals = signals_new(p->loop, on_signal, p, err);
    if (!p->signals)
        return false;

    p->access = web_access_open(fs_posix(), o->http_config, err);
    if (!p->access)
        return err_wrap(err, "--http.config");

    const struct http_listener listener = { .address = o->http_address, .fd = -1 };
    const struct http_server_config config = { .listeners = &listener,
                                               .listeners_count = 1,
                                               .hooks = web_access_hooks(p->access),
                                               .handle = handle,
                                               .arg = p,
                                               .is_health_check = is_probe_request };
    p->server = http_server_new(&config, err);
    if (!p->server || !http_server_start(p->server, err))
        return false;

    log_info("listening for requests and metrics", LOG_CSTR("service", "http/server"),
             LOG_STR("address", http_server_address(p->server, 0)));
    return true;
}

void role_process_ready(struct role_process *p, bool ready)
{
    if (atomic_exchange(&p->ready, ready) == ready)
        return;
    log_info("changing probe status", LOG_CSTR("status", ready ? "ready" : "not-ready"));
    if (ready)
        (void)systemd_notify(STR("READY=1"));
}

void role_process_wait(struct role_process *p)
{
    /* A signal may have arrived while the loop ran during startup. */
    if (!atomic_load(&p->ending))
        loop_run(p->loop);
    atomic_store(&p->ready, false);
    (void)systemd_notify(STR("STOPPING=1"));
}

void role_process_stop_listening(struct role_process *p)
{
    if (!p->server)
        return;
    (void)http_server_stop(p->server, p->options->http_grace_ms);
    http_server_free(p->server);
    p->server = NULL;
}

void role_process_close(struct role_process *p)
{
    role_process_stop_listening(p);
    web_access_close(p->access);
    signals_free(p->signals);
    loop_free(p->loop);
    metric_registry_free(p->registry);
}

void role_web_init(struct role_web *w, struct role_process *p, const struct command *flags,
                   struct str prefix, bool no_cors, const struct str_list *features)
{
    const struct str_list names = role_split_lists(p->arena, features);
    w->api = (struct api_v1){ .registry = p->registry,
                              .run = api_queries_run,
                              .run_arg = &w->queries,
                              .no_cors = no_cors,
                              .version = STR(VERSION_OF_PROMETHEUS),
                              .started = clock_wall(),
                              .features_json = STR("{}") };
    for (size_t i = 0; i < names.n; i++)
        w->api.features |= promql_feature(names.v[i]);

    w->api.flags = flag_values(p->arena, flags, p->options, &w->api.flags_count);
    w->queries.log = query_log_new(fs_posix(), STR_EMPTY, 0, p->registry);

    w->router = (struct web){ .v1 = &w->api,
                              .control = &w->control,
                              .get_limit = INT32_MAX,
                              .registry = p->registry,
                              .version = STR(TOCSIN_VERSION),
                              .prefix = web_prefix(p->arena, prefix) };
    metric_stats_init(web_metrics, web_metrics_count, &w->router.stats);
    web_open(&w->router);
    p->web = &w->router;
}

void role_web_deinit(struct role_web *w)
{
    query_log_free(w->queries.log);
    metric_stats_deinit(web_metrics, web_metrics_count, &w->router.stats);
}

static const struct bind client_fields[] = {
    BIND_INLINE(struct role_client, http, &http_client_config_inline_bind),
    BIND_TREE(struct role_client, transport, "transport_config", "Accepted for compatibility."),
};
const struct bind_type role_client_bind =
    BIND_TYPE("clientconfig.HTTPClientConfig", struct role_client, client_fields);

struct str_list role_split_lists(struct arena *a, const struct str_list *lists)
{
    size_t n = 0, commas = 0;
    for (size_t i = 0; i < lists->n; i++)
        for (size_t k = 0; k < lists->v[i].n; k++)
            commas += lists->v[i].p[k] == ',';

    struct str *v = arena_alloc_array(a, lists->n + commas, sizeof *v), part;
    for (size_t i = 0; i < lists->n; i++)
        for (struct str rest = lists->v[i]; str_split(&rest, ',', &part);)
            if (str_trim(part).n)
                v[n++] = str_trim(part);
    return (struct str_list){ v, n };
}

bool role_text(struct arena *a, const char *flag, struct str text, struct str file, struct str *out,
               struct err *err)
{
    struct buf b = { 0 };
    if (text.n && file.n)
        return err_set(err, ERR_INVALID, "both --%s and --%s-file are given", flag, flag);
    buf_str(&b, text);
    bool ok = !file.n || fs_read_file(fs_posix(), file, TEXT_BYTES_MAX, &b, err);
    *out = arena_str_take(a, &b);
    return ok || err_wrap(err, "--%s-file", flag);
}

bool role_text_expanded(struct arena *a, const char *flag, struct str text, struct str file,
                        struct str *out, struct err *err)
{
    struct buf b = { 0 };
    bool ok = role_text(a, flag, text, file, out, err) &&
              (objstore_expand(*out, env_get, &b, err) || err_wrap(err, "--%s", flag));
    *out = arena_str_take(a, &b);
    return ok;
}

bool role_time(const char *flag, struct str text, int64_t *t, bool *moves, struct err *err)
{
    struct wire_time at;
    int32_t offset;
    int64_t ms;
    bool back = text.n > 0 && text.p[0] == '-';
    struct err ignored;
    *moves = !rfc3339_parse(text, &at, &offset);
    if (!*moves) {
        *t = wire_time_to_ms(at);
        return true;
    }

    if (!duration_parse(back ? str_from(text, 1) : text, &ms, &ignored))
        return err_set(err, ERR_INVALID,
                       "--%s: \"%.*s\" is neither a time (RFC 3339) nor a duration", flag,
                       STR_ARG(text));
    *t = back ? -ms : ms;
    return true;
}
