/* Resolves and probes the endpoints in a periodic task. Each refresh publishes a new immutable
 * snapshot. */
#include "longterm/querier/endpoints_io.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/periodic_task.h"
#include "longterm/querier/resolver_io.h"

#include <time.h>

#define INFO_MS  5000
#define RETRY_MS 200 /* The shorter interval while a configured endpoint is not responding. */

struct configured { /* The endpoints from options and files. */
    struct arena arena;
    struct endpoint_specs specs;
    struct tls_client **tls; /* A reference to the context of each spec, or NULL. */
};
struct endpoints {
    struct endpoints_options o;
    struct periodic_task task;
    struct mutex lock; /* Protects `view` and `published`. Rank: 30. */
    struct cond on_publish;
    struct endpoints_view *view;
    bool published;
    _Atomic bool stop; /* Interrupts the probes that are in progress. */
    atomic_size_t rotation;

    /* Only the background thread uses the remaining fields. */
    struct names names;
    struct configured configured;
    bool files_are_broken;
    uint64_t refreshes;
};

/* ---- probing ---- */

static const struct endpoint *find_endpoint(const struct endpoints_view *v, struct str address)
{
    for (size_t i = 0; v && i < v->n; i++)
        if (str_eq(v->v[i].address, address))
            return &v->v[i];
    return NULL;
}

static struct store_info copy_info(struct arena *a, const struct store_info *from)
{
    struct store_info out = *from;
    out.component = arena_str(a, from->component);
    out.spans = arena_alloc_array(a, from->spans_count, sizeof *out.spans);
    for (size_t i = 0; i < from->spans_count; i++) {
        out.spans[i] = from->spans[i];
        out.spans[i].labels = labels_copy(a, from->spans[i].labels);
    }
    return out;
}

static struct matchers copy_selected(struct arena *a, const struct matchers *from)
{
    struct matcher *v = arena_alloc_array(a, from->n, sizeof *v);
    for (size_t i = 0; i < from->n; i++)
        v[i] = (struct matcher){ .op = from->v[i].op,
                                 .name = arena_str(a, from->v[i].name),
                                 .value = arena_str(a, from->v[i].value) };
    return (struct matchers){ v, from->n };
}

static bool read_info(struct arena *a, const struct grpc_request *call, struct store_info *info,
                      struct err *err)
{
    struct str rest = buf_view(&call->messages), message;
    if (!call->ok)
        return err_copy(err, &call->err);
    if (!grpc_next(&rest, &message))
        return err_set(err, ERR_INVALID, "empty Info response");
    return store_info_read(a, message, info, err);
}

/* Records the results of the Info calls to p->targets, and removes the addresses that failed. If all
 * failed, the information from `before` is kept. */
static void record_probe(struct arena *a, struct endpoint *p, const struct grpc_request *calls,
                         const struct endpoint *before)
{
    struct str *healthy = arena_alloc_array(a, p->targets.n, sizeof *healthy);
    size_t healthy_count = 0;
    struct err err;
    err_set(&err, ERR_UNAVAILABLE, "the name has no addresses");

    for (size_t i = 0; i < p->targets.n; i++) {
        struct store_info info;
        if (!read_info(a, &calls[i], &info, &err))
            continue;
        if (healthy_count == 0)
            p->info = copy_info(a, &info);
        healthy[healthy_count++] = p->targets.v[i];
    }
    if (healthy_count || !p->strict)
        p->targets = (struct str_list){ healthy, healthy_count };

    p->last_probe = clock_wall_ms();
    p->first_probe = before ? before->first_probe : p->last_probe;
    if (healthy_count) {
        p->last_success = p->last_probe;
        p->known = true;
        return;
    }

    p->error = arena_str(a, err_text(&err));
    if (before && before->known) {
        p->info = copy_info(a, &before->info);
        p->selected = copy_selected(a, &before->selected);
        p->last_success = before->last_success;
        p->known = true;
    }
    if (!before || before->error.n == 0)
        log_warn("Failed to get the labels and time range of a StoreAPI endpoint",
                 LOG_STR("address", p->address), LOG_STR("err", p->error));
}

/* Appends an endpoint. A name that is configured twice keeps its first settings, but is strict if either
 * entry is. */
static void add_endpoint(struct endpoints_view *view, size_t *capacity,
                         const struct endpoint_spec *spec, struct tls_client *tls, struct str name,
                         struct str_list targets)
{
    const struct endpoint *duplicate = find_endpoint(view, name);
    if (duplicate) {
        view->v[duplicate - view->v].strict |= spec->strict;
        return;
    }

    const bool has_server_name = spec->tls.enabled && spec->tls.config.server_name.n;
    ARENA_RESERVE(&view->arena, view->v, *capacity, view->n + 1);
    view->v[view->n++] = (struct endpoint){
        .address = arena_str(&view->arena, name),
        .targets = targets,
        .authority = arena_str(&view->arena, has_server_name ? spec->tls.config.server_name : name),
        .tls = tls ? tls_client_retain(tls) : NULL,
        .strict = spec->strict,
    };
}

/* Returns a snapshot that lists the endpoints with all their addresses, before they are probed. */
static struct endpoints_view *list_endpoints(const struct endpoints *e)
{
    struct endpoints_view *view = MEM_NEW(struct endpoints_view);
    size_t capacity = 0;
    refcount_init(&view->refs);
    arena_init(&view->arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < e->configured.specs.n; i++) {
        const struct endpoint_spec *spec = &e->configured.specs.v[i];
        struct str *addresses = NULL;
        size_t count = 0, addresses_capacity = 0;
        for (size_t k = 0; k < e->names.results_count; k++) {
            if (!str_eq(e->names.results[k].origin, spec->address))
                continue;
            ARENA_RESERVE(&view->arena, addresses, addresses_capacity, count + 1);
            addresses[count++] = arena_str(&view->arena, e->names.results[k].address);
        }

        if (spec->group.n)
            add_endpoint(view, &capacity, spec, e->configured.tls[i], spec->group,
                         (struct str_list){ addresses, count });
        for (size_t k = 0; spec->group.n == 0 && k < count; k++)
            add_endpoint(view, &capacity, spec, e->configured.tls[i], addresses[k],
                         (struct str_list){ &addresses[k], 1 });
    }
    return view;
}

static void publish(struct endpoints *e, struct endpoints_view *fresh)
{
    mutex_lock(&e->lock);
    struct endpoints_view *old = e->view;
    e->view = fresh;
    e->published = true;
    cond_broadcast(&e->on_publish);
    mutex_unlock(&e->lock);
    endpoints_release(old);
}

/* Probes all endpoints and publishes a snapshot. Returns whether all of them responded. */
static bool probe_all(struct endpoints *e)
{
    struct endpoints_view *fresh = list_endpoints(e), *old = endpoints_acquire(e);
    struct grpc_request *calls = NULL;
    size_t n = 0, capacity = 0;
    bool all = true;

    for (size_t i = 0; i < fresh->n; i++) {
        const struct endpoint *p = &fresh->v[i];
        MEM_RESERVE(calls, capacity, n + p->targets.n + 1);
        for (size_t k = 0; k < p->targets.n; k++)
            calls[n++] = (struct grpc_request){ .target = p->targets.v[k],
                                                .authority = p->authority,
                                                .tls = p->tls,
                                                .method = STR(STORE_INFO),
                                                .timeout_ms = e->o.info_timeout_ms };
    }

    bool ended = grpc_request_all(e->o.client, calls, n, &e->stop);
    for (size_t i = 0, first_call = 0; i < fresh->n; i++) {
        struct endpoint *p = &fresh->v[i];
        const size_t calls_count = p->targets.n;
        record_probe(&fresh->arena, p, &calls[first_call], find_endpoint(old, p->address));
        first_call += calls_count;
        if (p->error.n == 0)
            p->selected =
                selector_filter_spans(&fresh->arena, e->o.selector, e->o.selector_count, &p->info);
        all &= p->error.n == 0;
        p->awaited = !p->known && !e->o.find && p->last_probe - p->first_probe < e->o.unhealthy_ms;

        /* An endpoint that has been down for too long no longer causes warnings. It stays in the
         * list, because it would otherwise be awaited again as a new endpoint. */
        p->known &=
            p->strict || p->error.n == 0 || p->last_probe - p->last_success < e->o.unhealthy_ms;
        if (!p->known)
            p->info = (struct store_info){ 0 };
    }

    for (size_t i = 0; i < n; i++)
        buf_deinit(&calls[i].messages);
    mem_free(calls);
    endpoints_release(old);
    if (ended)
        publish(e, fresh);
    else
        endpoints_release(fresh);
    return all;
}

/* ---- configured addresses ---- */

static void configured_deinit(struct configured *c)
{
    for (size_t i = 0; c->tls && i < c->specs.n; i++)
        tls_client_release(c->tls[i]);
    arena_deinit(&c->arena);
}

static bool is_same_tls(const struct http_tls_config *a, const struct http_tls_config *b)
{
    return str_eq(a->ca_file, b->ca_file) && str_eq(a->cert_file, b->cert_file) &&
           str_eq(a->key_file, b->key_file) && str_eq(a->server_name, b->server_name) &&
           a->insecure_skip_verify == b->insecure_skip_verify && a->min_version == b->min_version;
}

/* Returns a new reference to a context in c that has these settings, or NULL. */
static struct tls_client *find_tls(const struct configured *c, const struct http_tls_config *config)
{
    for (size_t i = 0; i < c->specs.n; i++)
        if (c->tls[i] && is_same_tls(&c->specs.v[i].tls.config, config))
            return tls_client_retain(c->tls[i]);
    return NULL;
}

/* Sets the TLS contexts of `fresh`. The gRPC client reuses a connection only with the same context, so
 * unchanged settings keep theirs. */
static bool load_tls(const struct endpoints *e, struct configured *fresh, struct err *err)
{
    fresh->tls = arena_alloc_array(&fresh->arena, fresh->specs.n, sizeof(struct tls_client *));
    for (size_t i = 0; i < fresh->specs.n; i++) {
        const struct endpoint_spec *spec = &fresh->specs.v[i];
        if (!spec->tls.enabled)
            continue;

        struct tls_client *tls = find_tls(&e->configured, &spec->tls.config);
        if (!tls)
            tls = find_tls(fresh, &spec->tls.config);
        if (!tls)
            tls = tls_client_load(&spec->tls.config, e->o.files.fs, err);
        if (!tls)
            return err_wrap(err, "TLS settings of %.*s", STR_ARG(spec->address));
        fresh->tls[i] = tls;
    }
    return true;
}

/* Reads the configured endpoints. Fails if the endpoint configuration or a TLS file is invalid, and
 * sets *complete to false if a target file is. Call configured_deinit() in every case. */
static bool read_configured(const struct endpoints *e, struct configured *out, bool *complete,
                            struct notices *notices, struct err *err)
{
    const struct endpoints_options *o = &e->o;
    struct str_list targets = { 0 };
    *out = (struct configured){ 0 };
    arena_init(&out->arena, ARENA_NO_LIMIT);

    ARENA_RESERVE(&out->arena, out->specs.v, out->specs.capacity, o->specs.n);
    for (size_t i = 0; i < o->specs.n; i++)
        out->specs.v[out->specs.n++] = o->specs.v[i];

    if (o->find)
        o->find(o->find_arg, &out->arena, &targets);
    *complete = sd_files_read_targets(o->files.fs, &out->arena, &o->files.patterns, &targets, err);
    for (size_t i = 0; i < targets.n; i++)
        *complete &=
            sd_files_add_endpoint(&out->arena, targets.v[i], false, false, &out->specs, err);

    return sd_files_read_endpoints(&o->files, &o->tls, &out->arena, &out->specs, notices, err) &&
           load_tls(e, out, err);
}

/* Reads the files again and returns whether the addresses changed. */
static bool reload_configured(struct endpoints *e)
{
    struct configured fresh;
    struct err err = { 0 };
    bool complete;
    const bool ok = read_configured(e, &fresh, &complete, NULL, &err) && complete;
    if (!ok && !e->files_are_broken)
        log_warn("Failed to read StoreAPI endpoint discovery file, keeping the previous addresses",
                 LOG_ERR(&err));
    e->files_are_broken = !ok;
    if (!ok) {
        configured_deinit(&fresh);
        return false;
    }

    bool changed = fresh.specs.n != e->configured.specs.n;
    for (size_t i = 0; !changed && i < fresh.specs.n; i++)
        changed = !str_eq(fresh.specs.v[i].address, e->configured.specs.v[i].address);
    configured_deinit(&e->configured);
    e->configured = fresh;
    return changed;
}

/* Reads the files for the first time, and warns about keys that have no effect. */
static bool load_configured(struct endpoints *e, struct err *err)
{
    struct configured first;
    struct notices notices;
    bool complete; /* The thread logs errors in target files. */
    notices_init(&notices);
    const bool ok = read_configured(e, &first, &complete, &notices, err);
    configured_deinit(&e->configured);
    e->configured = first;

    for (size_t i = 0; ok && i < notices.n; i++) {
        struct buf text = { 0 };
        notice_write(&text, &notices.v[i]);
        log_warn("Ignoring part of the endpoint configuration", LOG_STR("notice", buf_view(&text)));
        buf_deinit(&text);
    }
    notices_deinit(&notices);
    return ok;
}

static void refresh_addresses(struct endpoints *e)
{
    const bool changed = reload_configured(e);
    const struct endpoint_specs *specs = &e->configured.specs;
    struct str *addresses = mem_alloc_array(specs->n, sizeof *addresses);
    for (size_t i = 0; i < specs->n; i++)
        addresses[i] = specs->v[i].address;
    names_refresh(&e->names, &(struct str_list){ addresses, specs->n }, changed ? 0 : e->o.dns_ms);
    mem_free(addresses);
}

/* ---- thread and public functions ---- */

/* Refreshes the set once, and returns the milliseconds until the next refresh. */
static int64_t refresh_endpoints(void *arg)
{
    struct endpoints *e = arg;
    refresh_addresses(e);
    const bool all_respond = probe_all(e);
    e->refreshes++;

    /* A discovered address may not be a store, so its failure does not shorten the interval.
         * The first rounds are short instead, because the addresses arrive just after the start. */
    const bool is_waiting = e->o.find ? e->refreshes <= INFO_MS / RETRY_MS : !all_respond;
    return is_waiting ? RETRY_MS : INFO_MS;
}

struct endpoints *endpoints_start(const struct endpoints_options *o, struct err *err)
{
    struct endpoints *e = MEM_NEW(struct endpoints);
    e->o = *o;
    e->names = (struct names){ .lookups = o->dns_lookups, .failures = o->dns_failures };
    e->view = MEM_NEW(struct endpoints_view);
    refcount_init(&e->view->refs);
    arena_init(&e->view->arena, ARENA_NO_LIMIT);

    mutex_init(&e->lock);
    cond_init(&e->on_publish);
    arena_init(&e->configured.arena, ARENA_NO_LIMIT);
    if ((o->find || load_configured(e, err)) &&
        periodic_task_start(&e->task, "endpoints", refresh_endpoints, e, err))
        return e;
    endpoints_stop(e);
    return NULL;
}

void endpoints_stop(struct endpoints *e)
{
    if (!e)
        return;
    atomic_store(&e->stop, true);
    periodic_task_stop(&e->task);
    endpoints_release(e->view);
    names_deinit(&e->names);
    configured_deinit(&e->configured);
    cond_deinit(&e->on_publish);
    mutex_deinit(&e->lock);
    mem_free(e);
}

void endpoints_wait(struct endpoints *e)
{
    mutex_lock(&e->lock);
    while (!e->published)
        cond_wait(&e->on_publish, &e->lock);
    mutex_unlock(&e->lock);
}

struct endpoints_view *endpoints_acquire(struct endpoints *e)
{
    mutex_lock(&e->lock);
    struct endpoints_view *v = e->view;
    refcount_retain(&v->refs);
    mutex_unlock(&e->lock);
    return v;
}

void endpoints_release(struct endpoints_view *v)
{
    if (!v || !refcount_release(&v->refs))
        return;
    for (size_t i = 0; i < v->n; i++)
        tls_client_release(v->v[i].tls);
    arena_deinit(&v->arena);
    mem_free(v);
}

size_t endpoints_next_rotation(struct endpoints *e)
{
    return atomic_fetch_add_explicit(&e->rotation, 1, memory_order_relaxed);
}
