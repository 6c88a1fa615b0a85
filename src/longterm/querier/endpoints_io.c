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
    struct endpoints_options options;
    struct periodic_task task;
    struct mutex lock; /* Protects `view` and `published`. Rank 9. */
    struct cond on_publish;
    struct endpoints_view *view;
    bool published;
    _Atomic bool stop; /* Interrupts the probes that are in progress. */
    atomic_size_t rotation;

    /* Only the background thread uses the remaining fields. */
    struct resolver resolver;
    struct configured configured;
    bool files_are_broken;
};

/* ---- probing ---- */

static const struct endpoint *find_endpoint(const struct endpoints_view *view, struct str address)
{
    for (size_t i = 0; view && i < view->n; i++)
        if (str_eq(view->v[i].address, address))
            return &view->v[i];
    return NULL;
}

static struct store_info copy_info(struct arena *arena, const struct store_info *from)
{
    struct store_info out = *from;
    out.component = arena_str(arena, from->component);
    out.spans = arena_alloc_array(arena, from->spans_count, sizeof *out.spans);
    for (size_t i = 0; i < from->spans_count; i++) {
        out.spans[i] = from->spans[i];
        out.spans[i].labels = labels_copy(arena, from->spans[i].labels);
    }
    return out;
}

static struct matchers copy_selected(struct arena *arena, const struct matchers *from)
{
    struct matcher *v = arena_alloc_array(arena, from->n, sizeof *v);
    for (size_t i = 0; i < from->n; i++)
        v[i] = (struct matcher){ .op = from->v[i].op,
                                 .name = arena_str(arena, from->v[i].name),
                                 .value = arena_str(arena, from->v[i].value) };
    return (struct matchers){ v, from->n };
}

static bool read_info(struct arena *arena, const struct grpc_request *call, struct store_info *info,
                      struct err *err)
{
    struct str rest = buf_view(&call->messages), message;
    if (!call->ok)
        return err_copy(err, &call->err);
    if (!grpc_next(&rest, &message))
        return err_set(err, ERR_INVALID, "empty Info response");
    return store_info_read(arena, message, info, err);
}

/* Records the results of the Info calls to endpoint->targets, and removes the addresses that
 * failed. If all failed, the information from `before` is kept. */
static void record_probe(struct arena *arena, struct endpoint *endpoint,
                         const struct grpc_request *calls, const struct endpoint *before)
{
    struct str *healthy = arena_alloc_array(arena, endpoint->targets.n, sizeof *healthy);
    size_t healthy_count = 0;
    struct err err;
    /* This error remains only if there was no call. A failed call overwrites it. */
    err_set(&err, ERR_UNAVAILABLE, "the name has no addresses");

    for (size_t i = 0; i < endpoint->targets.n; i++) {
        struct store_info info;
        if (!read_info(arena, &calls[i], &info, &err))
            continue;
        if (healthy_count == 0)
            endpoint->info = copy_info(arena, &info);
        healthy[healthy_count++] = endpoint->targets.v[i];
    }
    /* A strict endpoint is queried even if all probes failed, so it then keeps all addresses. */
    if (healthy_count || !endpoint->strict)
        endpoint->targets = (struct str_list){ healthy, healthy_count };

    endpoint->last_probe = clock_wall_ms();
    if (healthy_count) {
        endpoint->last_success = endpoint->last_probe;
        endpoint->known = true;
        return;
    }

    endpoint->error = arena_str(arena, err_text(&err));
    if (before && before->known) {
        endpoint->info = copy_info(arena, &before->info);
        endpoint->selected = copy_selected(arena, &before->selected);
        endpoint->last_success = before->last_success;
        endpoint->known = true;
    }
    if (!before || before->error.n == 0)
        log_warn("Failed to get the labels and time range of a StoreAPI endpoint",
                 LOG_STR("address", endpoint->address), LOG_STR("err", endpoint->error));
}

/* Appends an endpoint. A name that is configured twice keeps its first settings, but is strict
 * if either entry is. */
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
static struct endpoints_view *list_endpoints(const struct endpoints *set)
{
    struct endpoints_view *view = MEM_NEW(struct endpoints_view);
    size_t capacity = 0;
    refcount_init(&view->refs);
    arena_init(&view->arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < set->configured.specs.n; i++) {
        const struct endpoint_spec *spec = &set->configured.specs.v[i];
        struct str *addresses = NULL;
        size_t count = 0, addresses_capacity = 0;
        for (size_t k = 0; k < set->resolver.results_count; k++) {
            if (!str_eq(set->resolver.results[k].origin, spec->address))
                continue;
            ARENA_RESERVE(&view->arena, addresses, addresses_capacity, count + 1);
            addresses[count++] = arena_str(&view->arena, set->resolver.results[k].address);
        }

        /* A group is one endpoint with all addresses. Otherwise each address is an endpoint. */
        if (spec->group.n)
            add_endpoint(view, &capacity, spec, set->configured.tls[i], spec->group,
                         (struct str_list){ addresses, count });
        for (size_t k = 0; spec->group.n == 0 && k < count; k++)
            add_endpoint(view, &capacity, spec, set->configured.tls[i], addresses[k],
                         (struct str_list){ &addresses[k], 1 });
    }
    return view;
}

static void publish(struct endpoints *set, struct endpoints_view *fresh)
{
    mutex_lock(&set->lock);
    struct endpoints_view *old = set->view;
    set->view = fresh;
    set->published = true;
    cond_broadcast(&set->on_publish);
    mutex_unlock(&set->lock);
    endpoints_release(old);
}

/* Probes all endpoints and publishes a snapshot. Returns whether all of them responded. */
static bool probe_all(struct endpoints *set)
{
    struct endpoints_view *fresh = list_endpoints(set), *old = endpoints_acquire(set);
    struct grpc_request *calls = NULL;
    size_t total_calls = 0, capacity = 0;
    bool all_respond = true;

    for (size_t i = 0; i < fresh->n; i++) {
        const struct endpoint *endpoint = &fresh->v[i];
        MEM_RESERVE(calls, capacity, total_calls + endpoint->targets.n + 1);
        for (size_t k = 0; k < endpoint->targets.n; k++)
            calls[total_calls++] =
                (struct grpc_request){ .target = endpoint->targets.v[k],
                                       .authority = endpoint->authority,
                                       .tls = endpoint->tls,
                                       .method = STR(STORE_INFO),
                                       .timeout_ms = set->options.info_timeout_ms };
    }

    bool completed = grpc_request_all(set->options.client, calls, total_calls, &set->stop);
    for (size_t i = 0, first_call = 0; i < fresh->n; i++) {
        struct endpoint *endpoint = &fresh->v[i];
        const size_t calls_count = endpoint->targets.n;
        record_probe(&fresh->arena, endpoint, &calls[first_call],
                     find_endpoint(old, endpoint->address));
        first_call += calls_count;
        if (endpoint->error.n == 0)
            endpoint->selected = selector_filter_spans(
                &fresh->arena, set->options.selector, set->options.selector_count, &endpoint->info);
        all_respond &= endpoint->error.n == 0;
    }

    for (size_t i = 0; i < total_calls; i++)
        buf_deinit(&calls[i].messages);
    mem_free(calls);
    endpoints_release(old);
    if (completed)
        publish(set, fresh);
    else
        endpoints_release(fresh);
    return all_respond;
}

/* ---- configured addresses ---- */

static void configured_deinit(struct configured *configured)
{
    for (size_t i = 0; configured->tls && i < configured->specs.n; i++)
        tls_client_release(configured->tls[i]);
    arena_deinit(&configured->arena);
}

static bool is_same_tls(const struct http_tls_config *a, const struct http_tls_config *b)
{
    return str_eq(a->ca_file, b->ca_file) && str_eq(a->cert_file, b->cert_file) &&
           str_eq(a->key_file, b->key_file) && str_eq(a->server_name, b->server_name) &&
           a->insecure_skip_verify == b->insecure_skip_verify && a->min_version == b->min_version;
}

/* Returns a context in configured that has these settings, or NULL. */
static struct tls_client *find_tls(const struct configured *configured,
                                   const struct http_tls_config *config)
{
    for (size_t i = 0; i < configured->specs.n; i++)
        if (configured->tls[i] && is_same_tls(&configured->specs.v[i].tls.config, config))
            return configured->tls[i];
    return NULL;
}

/* Sets the TLS contexts of `fresh`. The gRPC client reuses a connection only with the same
 * context, so unchanged settings and files keep theirs. */
static bool load_tls(const struct endpoints *set, struct configured *fresh, struct err *err)
{
    fresh->tls = arena_alloc_array(&fresh->arena, fresh->specs.n, sizeof(struct tls_client *));
    for (size_t i = 0; i < fresh->specs.n; i++) {
        const struct endpoint_spec *spec = &fresh->specs.v[i];
        if (!spec->tls.enabled)
            continue;

        const struct http_tls_config *config = &spec->tls.config;
        struct tls_client *tls = NULL, *known = find_tls(fresh, config);
        if (!known) {
            known = find_tls(&set->configured, config);
            tls = known ? tls_client_reload(known, config)
                        : tls_client_load(config, set->options.files.fs, err);
        }
        if (!tls && known)
            tls = tls_client_retain(known);
        if (!tls)
            return err_wrap(err, "TLS settings of %.*s", STR_ARG(spec->address));
        fresh->tls[i] = tls;
    }
    return true;
}

/* Reads the configured endpoints. Fails if the endpoint configuration or a TLS file is invalid, and
 * sets *complete to false if a target file is. Call configured_deinit() in every case. */
static bool read_configured(const struct endpoints *set, struct configured *out, bool *complete,
                            struct notices *notices, struct err *err)
{
    const struct endpoints_options *options = &set->options;
    struct str_list targets = { 0 };
    *out = (struct configured){ 0 };
    arena_init(&out->arena, ARENA_NO_LIMIT);

    ARENA_RESERVE(&out->arena, out->specs.v, out->specs.capacity, options->specs.n);
    for (size_t i = 0; i < options->specs.n; i++)
        out->specs.v[out->specs.n++] = options->specs.v[i];

    *complete = sd_files_read_targets(options->files.fs, &out->arena, &options->files.patterns,
                                      &targets, err);
    for (size_t i = 0; i < targets.n; i++)
        *complete &= sd_files_add_endpoint(&out->arena, targets.v[i], /*is_strict=*/false,
                                           /*is_group=*/false, &out->specs, err);

    return sd_files_read_endpoints(&options->files, &options->tls, &out->arena, &out->specs,
                                   notices, err) &&
           load_tls(set, out, err);
}

/* Reads the files again and returns whether the addresses changed. */
static bool reload_configured(struct endpoints *set)
{
    struct configured fresh;
    struct err err = { 0 };
    bool complete;
    const bool ok = read_configured(set, &fresh, &complete, /*notices=*/NULL, &err) && complete;
    if (!ok && !set->files_are_broken)
        log_warn("Failed to read StoreAPI endpoint discovery file, keeping the previous addresses",
                 LOG_ERR(&err));
    set->files_are_broken = !ok;
    if (!ok) {
        configured_deinit(&fresh);
        return false;
    }

    bool changed = fresh.specs.n != set->configured.specs.n;
    for (size_t i = 0; !changed && i < fresh.specs.n; i++)
        changed = !str_eq(fresh.specs.v[i].address, set->configured.specs.v[i].address);
    configured_deinit(&set->configured);
    set->configured = fresh;
    return changed;
}

/* Reads the files for the first time, and warns about keys that have no effect. */
static bool load_configured(struct endpoints *set, struct err *err)
{
    struct configured first;
    struct notices notices;
    bool complete; /* The thread logs errors in target files. */
    notices_init(&notices);
    const bool ok = read_configured(set, &first, &complete, &notices, err);
    configured_deinit(&set->configured);
    set->configured = first;

    for (size_t i = 0; ok && i < notices.n; i++) {
        struct buf text = { 0 };
        notice_write(&text, &notices.v[i]);
        log_warn("Ignoring part of the endpoint configuration", LOG_STR("notice", buf_view(&text)));
        buf_deinit(&text);
    }
    notices_deinit(&notices);
    return ok;
}

static void refresh_addresses(struct endpoints *set)
{
    const bool changed = reload_configured(set);
    const struct endpoint_specs *specs = &set->configured.specs;
    struct str *addresses = mem_alloc_array(specs->n, sizeof *addresses);
    for (size_t i = 0; i < specs->n; i++)
        addresses[i] = specs->v[i].address;
    /* An interval of 0 resolves changed addresses at once. */
    resolver_refresh(&set->resolver, &(struct str_list){ addresses, specs->n },
                     changed ? 0 : set->options.dns_ms);
    mem_free(addresses);
}

/* ---- thread and public functions ---- */

/* Refreshes the set once, and returns the milliseconds until the next refresh. */
static int64_t refresh_endpoints(void *arg)
{
    struct endpoints *set = arg;
    refresh_addresses(set);
    const bool all_respond = probe_all(set);
    return all_respond ? INFO_MS : RETRY_MS;
}

struct endpoints *endpoints_start(const struct endpoints_options *options, struct err *err)
{
    struct endpoints *set = MEM_NEW(struct endpoints);
    set->options = *options;
    set->resolver =
        (struct resolver){ .lookups = options->dns_lookups, .failures = options->dns_failures };
    set->view = MEM_NEW(struct endpoints_view);
    refcount_init(&set->view->refs);
    arena_init(&set->view->arena, ARENA_NO_LIMIT);

    mutex_init(&set->lock);
    cond_init(&set->on_publish);
    arena_init(&set->configured.arena, ARENA_NO_LIMIT);
    if (load_configured(set, err) &&
        periodic_task_start(&set->task, "endpoints", refresh_endpoints, set, err))
        return set;
    endpoints_stop(set);
    return NULL;
}

void endpoints_stop(struct endpoints *set)
{
    if (!set)
        return;
    atomic_store(&set->stop, true);
    periodic_task_stop(&set->task);
    endpoints_release(set->view);
    resolver_deinit(&set->resolver);
    configured_deinit(&set->configured);
    cond_deinit(&set->on_publish);
    mutex_deinit(&set->lock);
    mem_free(set);
}

void endpoints_wait(struct endpoints *set)
{
    mutex_lock(&set->lock);
    while (!set->published)
        cond_wait(&set->on_publish, &set->lock);
    mutex_unlock(&set->lock);
}

struct endpoints_view *endpoints_acquire(struct endpoints *set)
{
    mutex_lock(&set->lock);
    struct endpoints_view *view = set->view;
    refcount_retain(&view->refs);
    mutex_unlock(&set->lock);
    return view;
}

void endpoints_release(struct endpoints_view *view)
{
    if (!view || !refcount_release(&view->refs))
        return;
    for (size_t i = 0; i < view->n; i++)
        tls_client_release(view->v[i].tls);
    arena_deinit(&view->arena);
    mem_free(view);
}

size_t endpoints_next_rotation(struct endpoints *set)
{
    return atomic_fetch_add_explicit(&set->rotation, 1, memory_order_relaxed);
}
