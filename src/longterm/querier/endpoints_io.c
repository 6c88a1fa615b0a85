/* Runs the thread that resolves and probes the endpoints. Each refresh publishes a new immutable
 * snapshot. */
#include "longterm/querier/endpoints_io.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/thread.h"
#include "longterm/querier/resolver_io.h"

#include <pthread.h>
#include <time.h>

#define INFO_MS  5000
#define RETRY_MS 200 /* The shorter interval while a configured endpoint is not responding. */

struct configured_addresses { /* The addresses from options and files. */
    struct arena arena;
    struct str_list addresses, strict;
};
struct endpoints {
    struct endpoints_options o;
    struct thread thread;
    struct mutex lock; /* Protects `view` and `published`. Rank: 30. */
    pthread_cond_t wake;
    struct endpoints_view *view;
    bool published;
    _Atomic bool stop;

    /* Only the background thread uses the remaining fields. */
    struct names names;
    struct configured_addresses named;
    bool files_are_broken;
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

/* Records the result of an Info call in *p. After a failure, the information from `before` is kept.
 */
static void record_probe(struct arena *a, struct endpoint *p, struct grpc_request *q,
                         const struct endpoint *before)
{
    struct str rest = buf_view(&q->messages), message;
    struct store_info info;
    struct err err = q->err;
    bool ok = q->ok &&
              (grpc_next(&rest, &message) || err_set(&err, ERR_INVALID, "empty Info response")) &&
              store_info_read(a, message, &info, &err);

    p->last_probe = clock_wall_ms();
    p->first_probe = before ? before->first_probe : p->last_probe;
    if (ok) {
        p->info = copy_info(a, &info);
        p->last_success = p->last_probe;
        p->known = true;
        return;
    }

    p->error = arena_str(a, err_text(&err));
    if (before && before->known) {
        p->info = copy_info(a, &before->info);
        p->last_success = before->last_success;
        p->known = true;
    }
    if (!before || before->error.n == 0)
        log_warn("Failed to get the labels and time range of a StoreAPI endpoint",
                 LOG_STR("address", p->address), LOG_STR("err", p->error));
}

static void publish(struct endpoints *e, struct endpoints_view *fresh)
{
    mutex_lock(&e->lock);
    struct endpoints_view *old = e->view;
    e->view = fresh;
    e->published = true;
    pthread_cond_broadcast(&e->wake);
    mutex_unlock(&e->lock);
    endpoints_release(old);
}

/* Probes all endpoints and publishes a snapshot. Returns whether all of them responded. */
static bool probe_all(struct endpoints *e)
{
    struct endpoints_view *fresh = MEM_NEW(struct endpoints_view), *old = endpoints_acquire(e);
    const size_t n = e->names.found.n + e->named.strict.n;
    struct grpc_request *calls = mem_alloc_array(n, sizeof *calls);
    bool all = true;

    atomic_store(&fresh->count, 1);
    arena_init(&fresh->arena, ARENA_NO_LIMIT);
    fresh->v = arena_alloc_array(&fresh->arena, n, sizeof *fresh->v);
    for (size_t i = 0; i < n; i++) {
        bool strict = i >= e->names.found.n;
        struct str address = strict ? e->named.strict.v[i - e->names.found.n] : e->names.found.v[i];
        calls[i] = (struct grpc_request){ .target = address,
                                          .tls = e->o.tls,
                                          .method = STR(STORE_INFO),
                                          .timeout_ms = e->o.info_timeout_ms };
        fresh->v[i] =
            (struct endpoint){ .address = arena_str(&fresh->arena, address), .strict = strict };
    }

    bool ended = grpc_request_all(e->o.client, calls, n, &e->stop);
    for (size_t i = 0; i < n; i++) {
        struct endpoint *p = &fresh->v[fresh->n++];
        record_probe(&fresh->arena, p, &calls[i], find_endpoint(old, p->address));
        all &= p->error.n == 0;
        p->awaited = !p->known && !e->o.find && p->last_probe - p->first_probe < e->o.unhealthy_ms;

        /* An endpoint that has been down for too long is shown but not queried. It stays in the
         * list, because it would otherwise be awaited again as a new endpoint. */
        p->known &=
            p->strict || p->error.n == 0 || p->last_probe - p->last_success < e->o.unhealthy_ms;
        if (!p->known)
            p->info = (struct store_info){ 0 };
        buf_deinit(&calls[i].messages);
    }

    mem_free(calls);
    endpoints_release(old);
    if (ended)
        publish(e, fresh);
    else
        endpoints_release(fresh);
    return all;
}

/* ---- configured addresses ---- */

/* Reads the configured addresses. Fails if the endpoint configuration is invalid, and sets
 * *complete to false if a target file is. out->arena is initialized in every case. */
static bool read_configured(const struct endpoints_options *o, struct configured_addresses *out,
                            bool *complete, struct err *err)
{
    *out = (struct configured_addresses){ .addresses = o->addresses, .strict = o->strict };
    arena_init(&out->arena, ARENA_NO_LIMIT);
    *complete =
        sd_files_read_targets(o->files.fs, &out->arena, &o->files.patterns, &out->addresses, err);
    return sd_files_read_endpoints(&o->files, &out->arena, &out->addresses, &out->strict, err);
}

/* Reads the files again and returns whether the addresses changed. */
static bool reload_configured(struct endpoints *e)
{
    struct configured_addresses fresh;
    struct err err = { 0 };
    bool complete;
    const bool ok = read_configured(&e->o, &fresh, &complete, &err) && complete;
    if (!ok && !e->files_are_broken)
        log_warn("Failed to read StoreAPI endpoint discovery file, keeping the previous addresses",
                 LOG_ERR(&err));
    e->files_are_broken = !ok;
    if (!ok) {
        arena_deinit(&fresh.arena);
        return false;
    }

    bool changed = fresh.addresses.n != e->named.addresses.n;
    for (size_t i = 0; !changed && i < fresh.addresses.n; i++)
        changed = !str_eq(fresh.addresses.v[i], e->named.addresses.v[i]);
    arena_deinit(&e->named.arena);
    e->named = fresh;
    return changed;
}

static void refresh_addresses(struct endpoints *e)
{
    struct str_list found;
    struct arena a;
    if (!e->o.find) {
        const bool changed = reload_configured(e);
        names_refresh(&e->names, &e->named.addresses, changed ? 0 : e->o.dns_ms);
        return;
    }

    arena_init(&a, ARENA_NO_LIMIT);
    e->o.find(e->o.find_arg, &a, &found);
    names_refresh(&e->names, &found, 0);
    arena_deinit(&a);
}

/* ---- thread and public functions ---- */

static void run(void *arg)
{
    struct endpoints *e = arg;
    while (!atomic_load(&e->stop)) {
        refresh_addresses(e);

        /* A discovered address may not be a store, so its failure does not shorten the interval. */
        int64_t pause = probe_all(e) || e->o.find ? INFO_MS : RETRY_MS;
        const struct wire_time t = wire_time_add_ms(clock_wall(), pause);
        mutex_lock(&e->lock);
        while (!atomic_load(&e->stop) &&
               pthread_cond_timedwait(&e->wake, &e->lock.m, &(struct timespec){ t.s, t.ns }) == 0)
            continue;
        mutex_unlock(&e->lock);
    }
}

struct endpoints *endpoints_start(const struct endpoints_options *o, struct err *err)
{
    struct endpoints *e = MEM_NEW(struct endpoints);
    e->o = *o;
    e->view = MEM_NEW(struct endpoints_view);
    atomic_store(&e->view->count, 1);
    arena_init(&e->view->arena, ARENA_NO_LIMIT);

    mutex_init(&e->lock);
    pthread_cond_init(&e->wake, NULL);
    bool complete; /* The thread logs errors in target files. */
    if (read_configured(o, &e->named, &complete, err) &&
        thread_start(&e->thread, "endpoints", run, e, err))
        return e;
    endpoints_stop(e);
    return NULL;
}

void endpoints_stop(struct endpoints *e)
{
    if (!e)
        return;
    atomic_store(&e->stop, true);
    mutex_lock(&e->lock);
    pthread_cond_signal(&e->wake);
    mutex_unlock(&e->lock);
    thread_join(&e->thread);
    endpoints_release(e->view);
    names_deinit(&e->names);
    arena_deinit(&e->named.arena);
    pthread_cond_destroy(&e->wake);
    mutex_deinit(&e->lock);
    mem_free(e);
}

void endpoints_wait(struct endpoints *e)
{
    mutex_lock(&e->lock);
    while (!e->published)
        pthread_cond_wait(&e->wake, &e->lock.m);
    mutex_unlock(&e->lock);
}

struct endpoints_view *endpoints_acquire(struct endpoints *e)
{
    mutex_lock(&e->lock);
    struct endpoints_view *v = e->view;
    atomic_fetch_add(&v->count, 1);
    mutex_unlock(&e->lock);
    return v;
}

void endpoints_release(struct endpoints_view *v)
{
    if (!v || atomic_fetch_sub(&v->count, 1) != 1)
        return;
    arena_deinit(&v->arena);
    mem_free(v);
}
