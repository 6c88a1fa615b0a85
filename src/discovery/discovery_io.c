/* The I/O driver of service discovery. It performs the HTTP requests, DNS lookups, directory
 * watches, ZooKeeper sessions, commands and timers that mechanisms need, and delivers updates to
 * consumers. Each request in flight has one struct transfer.
 *
 * apply_effects() acts on a mechanism's effects after each event, and never during one. */
#include "base/mem.h"
#include "discovery/discovery.h"
#include "discovery/manager_int.h"
#include "io/http_client/http_client.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "io/os/command.h"
#include "io/os/dir_watch.h"
#include "io/os/loop.h"
#include "io/zookeeper/zookeeper_watch.h"

#include <sys/queue.h>
#include <unistd.h>

#define SETTLE_MS_DEFAULT 5000
#define CONNECTIONS_MAX   1024

struct transfer {
    struct discovery *d;
    struct provider *p;
    struct sd_request *request;
    LIST_ENTRY(transfer) link; /* Link in the provider's list of transfers. */
    struct http_call call;
    struct dns_lookup *lookup;
    struct dir_watch *dir_watch;
    struct zookeeper_watch *zookeeper;
    struct command *command;
    struct loop_timer start_failure;
};
struct runner { /* The driver's state for one provider. */
    struct discovery *d;
    struct provider *p;
    LIST_HEAD(, transfer) transfers;
    struct loop_timer timer;
};

struct discovery {
    struct manager manager;
    struct discovery_options options;
    struct http_client *http;
    struct dns *dns;
    struct loop_timer update_timer;
    char host[256];
    struct k8s_watch *kubernetes_watches;
    struct discovery_stats *own_stats; /* NULL if the caller supplied the metrics. */
};

static void apply_effects(struct provider *p);

/* Updates the mechanism's clocks. Must be called before each event. */
static struct mechanism *prepare_event(struct provider *p)
{
    struct runner *r = p->driver;
    p->m->now = loop_now(r->d->options.loop);
    p->m->wall = clock_wall();
    return p->m;
}

/* ---- Transfers ---- */
static void free_transfer(struct transfer *f)
{
    http_client_cancel(f->d->http, &f->call);
    if (f->lookup)
        dns_cancel(f->lookup);
    dir_watch_free(f->dir_watch);
    zookeeper_watch_free(f->zookeeper);
    command_cancel(f->command);
    loop_timer_stop(f->d->options.loop, &f->start_failure);
    LIST_REMOVE(f, link);
    f->request->transfer = NULL;
    mem_free(f);
}

/* Frees the transfer and passes the completed request to its mechanism. */
static void complete_transfer(struct transfer *f)
{
    struct provider *p = f->p;
    struct sd_request *a = f->request;
    free_transfer(f);

    struct mechanism *m = prepare_event(p);
    m->type->on_response(m, a);
    apply_effects(p);
}

/* ---- HTTP ---- */

static void http_done(void *arg, const struct http_result *r)
{
    struct transfer *f = arg;
    struct sd_request *a = f->request;
    struct sd_response *out = &a->response;
    out->arrived = r->arrived && r->err.code == ERR_NONE;
    out->status = r->status;
    out->err = r->err;
    out->url = arena_str(&a->arena, r->url);

    struct http_header *headers = arena_alloc_array(&a->arena, r->headers_count, sizeof *headers);
    for (size_t i = 0; i < r->headers_count; i++)
        headers[i] = (struct http_header){ arena_str(&a->arena, r->headers[i].name),
                                           arena_str(&a->arena, r->headers[i].value) };
    out->headers = headers;
    out->headers_count = r->headers_count;

    complete_transfer(f);
}

static bool http_body_chunk(void *arg, struct str bytes)
{
    struct transfer *f = arg;
    struct provider *p = f->p;
    struct mechanism *m = prepare_event(p);
    bool more = m->type->on_data(m, f->request, bytes);
    apply_effects(p);
    return more;
}

static void start_http(struct transfer *f)
{
    struct sd_request *a = f->request;
    f->call = (struct http_call){
        .method = a->method,
        .url = a->url,
        .headers = a->headers,
        .headers_count = a->headers_count,
        .files_share = FILES_SHARE_MAX,
        .body = a->body,
        .unix_socket = a->unix_socket,
        .config = a->http,
        .timeout_ms = a->timeout_ms,
        .response_bytes_max = SD_RESPONSE_BYTES_MAX,
        .accept_gzip = a->accept_gzip,
        .fail_if_truncated = true,
        .body_into = a->streamed ? NULL : &a->response.body,
        .on_body_chunk = a->streamed ? http_body_chunk : NULL,
        .done = http_done,
        .arg = f,
    };
    http_client_send(f->d->http, &f->call);
}

/* ---- DNS ---- */

static void dns_done(void *arg, const struct dns_record *records, size_t count,
                     const struct err *err)
{
    struct transfer *f = arg;
    struct sd_request *a = f->request;
    f->lookup = NULL;

    struct dns_record *copies = arena_alloc_array(&a->arena, count, sizeof *copies);
    for (size_t i = 0; i < count; i++) {
        copies[i] = records[i];
        copies[i].name = arena_str(&a->arena, records[i].name);
    }
    a->response = (struct sd_response){
        .arrived = err->code == ERR_NONE, .records = copies, .records_count = count, .err = *err
    };
    complete_transfer(f);
}

/* ---- Directory watches ---- */
static void directory_changed(void *arg)
{
    struct transfer *f = arg;
    struct provider *p = f->p;
    struct mechanism *m = prepare_event(p);
    (void)m->type->on_data(m, f->request, STR_EMPTY);
    apply_effects(p);
}

/* ---- ZooKeeper ---- */

static void zookeeper_node_changed(void *arg, struct str path, struct str data)
{
    struct transfer *f = arg;
    struct mechanism *m = prepare_event(f->p);
    f->request->response.node_path = path;
    (void)m->type->on_data(m, f->request, data);
    apply_effects(f->p);
}

static void zookeeper_synced(void *arg)
{
    zookeeper_node_changed(arg, STR_EMPTY, STR_EMPTY);
}

static void zookeeper_failed(void *arg, const struct err *err)
{
    struct transfer *f = arg;
    f->request->response.err = *err;
    complete_transfer(f);
}

static void start_zookeeper(struct transfer *f)
{
    const struct sd_request *a = f->request;
    f->zookeeper = zookeeper_watch_new(&(struct zookeeper_watch_options){
        .loop = f->d->options.loop,
        .dns = f->d->dns,
        .servers = a->zookeeper.servers,
        .paths = a->zookeeper.paths,
        .timeout_ms = a->timeout_ms,
        .node_changed = zookeeper_node_changed,
        .synced = zookeeper_synced,
        .failed = zookeeper_failed,
        .arg = f,
    });
}

/* ---- Commands ---- */

static void command_done(void *arg, struct str output, const struct err *err)
{
    struct transfer *f = arg;
    struct sd_response *out = &f->request->response;
    f->command = NULL;
    out->arrived = err->code == ERR_NONE;
    out->err = *err;
    buf_str(&out->body, output);
    complete_transfer(f);
}

static void start_command(struct transfer *f)
{
    const struct sd_request *a = f->request;
    const struct command_options options = { .arguments = a->command.arguments,
                                             .environment = a->command.environment,
                                             .timeout_ms = a->timeout_ms,
                                             .done = command_done,
                                             .arg = f };
    f->command = command_start(f->d->options.loop, &options);
}

/* ---- Applying effects ---- */
static void report_start_failure(void *arg)
{
    struct transfer *f = arg;
    complete_transfer(f);
}

static void start_transfer(struct provider *p, struct sd_request *a)
{
    struct runner *r = p->driver;
    struct transfer *f = MEM_NEW(struct transfer);
    struct err err = { 0 };
    *f = (struct transfer){ .d = r->d, .p = p, .request = a };
    LIST_INSERT_HEAD(&r->transfers, f, link);
    a->transfer = f;
    f->start_failure = (struct loop_timer){ .fire = report_start_failure, .arg = f };

    switch (a->kind) {
    case SD_REQUEST_HTTP:
        start_http(f);
        return;
    case SD_REQUEST_DNS:
        f->lookup = dns_query(r->d->dns, a->url, a->dns_type,
                              a->timeout_ms ? mono_add(clock_mono(), a->timeout_ms) : MONO_NEVER,
                              dns_done, f);
        return;
    case SD_REQUEST_ZOOKEEPER:
        start_zookeeper(f);
        return;
    case SD_REQUEST_COMMAND:
        start_command(f);
        return;
    case SD_REQUEST_WATCH_DIR:
        f->dir_watch = dir_watch_new(r->d->options.loop, a->url, directory_changed, f, &err);
        break;
    }

    if (err.code == ERR_NONE)
        return;
    a->response.err = err;

    /* Report the failure from a timer, so that the mechanism is not re-entered. */
    loop_timer_in(r->d->options.loop, &f->start_failure, 0);
}

static void free_cancelled_requests(struct provider *p)
{
    for (struct sd_request *a; (a = p->m->dropped) != NULL;) {
        p->m->dropped = a->next;
        if (a->transfer)
            free_transfer(a->transfer);
        sd_request_free(a);
    }
}

static void arm(struct discovery *d, struct loop_timer *timer, mono_ms at)
{
    if (at.ms == MONO_NEVER.ms)
        loop_timer_stop(d->options.loop, timer);
    else
        loop_timer_at(d->options.loop, timer, at);
}

/* Applies the effects that an event of m had on other mechanisms. */
static void apply_effects_on_others(struct mechanism *m)
{
    for (struct mechanism *other; (other = m->affected) != NULL;) {
        m->affected = other->next_affected;
        other->is_affected = false;
        apply_effects(other->provider);
    }
}

/* Applies the effects of an event: ends cancelled requests, starts new ones in creation order, arms
 * the wake-up timer and reports changes to the manager. */
static void apply_effects(struct provider *p)
{
    struct runner *r = p->driver;
    struct mechanism *m = p->m;
    free_cancelled_requests(p);

    struct sd_request *oldest_first = NULL;
    for (struct sd_request *a; (a = m->requests) != NULL;) {
        m->requests = a->next;
        a->next = oldest_first;
        oldest_first = a;
    }
    for (struct sd_request *a; (a = oldest_first) != NULL;) {
        oldest_first = a->next;
        a->next = NULL;
        start_transfer(p, a);
    }

    arm(r->d, &r->timer, m->wake);
    if (m->changed || m->received) {
        manager_provider_updated(&r->d->manager, p, m->now);
        arm(r->d, &r->d->update_timer, manager_deadline(&r->d->manager));
    }
    apply_effects_on_others(m);
}

static void wake(void *arg)
{
    struct runner *r = arg;
    struct mechanism *m = prepare_event(r->p);
    m->wake = MONO_NEVER;
    m->type->wake(m);
    apply_effects(r->p);
}

/* ---- Providers ---- */

static void start_provider(struct discovery *d, struct provider *p)
{
    struct runner *r = MEM_NEW(struct runner);
    *r = (struct runner){ .d = d, .p = p, .timer = { .fire = wake, .arg = r } };
    p->driver = r;
    p->started = true;
    p->m->provider = p;

    struct mechanism *m = prepare_event(p);
    m->type->start(m);
    apply_effects(p);
}

static void stop_provider(struct discovery *d, struct provider *p)
{
    struct runner *r = p->driver;
    if (r) {
        mechanism_stop(prepare_event(p));
        free_cancelled_requests(p);
        apply_effects_on_others(p->m);
        ASSERT(LIST_EMPTY(&r->transfers));
        loop_timer_stop(d->options.loop, &r->timer);
        mem_free(r);
    }
    manager_free_provider(&d->manager, p);
}

static void send_updates(void *arg)
{
    struct discovery *d = arg;
    manager_send_updates(&d->manager, loop_now(d->options.loop),
                         (double)wire_time_to_ms(clock_wall()) / 1e3, d->options.updated,
                         d->options.arg);
    arm(d, &d->update_timer, manager_deadline(&d->manager));
}

struct discovery *discovery_new(const struct discovery_options *options)
{
    struct discovery *d = MEM_NEW(struct discovery);
    d->options = *options;
    d->update_timer = (struct loop_timer){ .fire = send_updates, .arg = d };
    if (!options->stats)
        d->own_stats = d->options.stats = discovery_stats_new(NULL);
    if (gethostname(d->host, sizeof d->host - 1) != 0)
        memcpy(d->host, "prometheus", sizeof "prometheus");

    struct http_client_options http = { .connections_max = CONNECTIONS_MAX,
                                        .user_agent = options->user_agent };
    d->http = http_client_new(options->loop, &http);
    d->dns = dns_new(options->loop, DNS_POOL_GENERAL);

    struct mechanism_env env = { .fs = options->fs,
                                 .environ = (const char *const *)environ,
                                 .host_name = str_c(d->host),
                                 .stats = d->options.stats,
                                 .kubernetes_watches = &d->kubernetes_watches,
                                 .seed = (uint64_t)clock_mono_ns() };
    manager_init(&d->manager, &env, str_c(options->purpose),
                 options->settle_ms ? options->settle_ms : SETTLE_MS_DEFAULT);
    return d;
}

void discovery_apply(struct discovery *d, const struct discovery_consumer *consumers, size_t n)
{
    manager_apply(&d->manager, loop_now(d->options.loop), consumers, n);
    for (struct provider *p = d->manager.providers, *next; p; p = next) {
        next = p->next;
        if (!p->wanted)
            stop_provider(d, p);
        else if (!p->started)
            start_provider(d, p);
    }
    arm(d, &d->update_timer, manager_deadline(&d->manager));
}

void discovery_free(struct discovery *d)
{
    if (!d)
        return;
    while (d->manager.providers)
        stop_provider(d, d->manager.providers);
    manager_deinit(&d->manager);
    loop_timer_stop(d->options.loop, &d->update_timer);
    http_client_free(d->http);
    dns_free(d->dns);
    discovery_stats_free(d->own_stats);
    mem_free(d);
}
