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
#define FIRST_MS 200 /* again, while one that is named has not answered yet */

struct named { /* by options and files */
    struct arena arena;
    struct str_list addresses, strict;
};
struct endpoints {
    struct endpoints_options o;
    struct thread thread;
    struct lock lock; /* guards what follows. Rank: 30 */
    pthread_cond_t wake;
    struct endpoints_view *view;
    bool published;
    _Atomic bool stop;
    /* The thread's. */
    struct names names;
    struct named named;
    bool files_are_broken;
};

/* ---- what they say ---- */

static const struct endpoint *find(const struct endpoints_view *v, struct str address)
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

static void take_answer(struct arena *a, struct endpoint *p, struct grpc_ask *q,
                        const struct endpoint *before)
{
    struct str rest = buf_view(&q->messages), message;
    struct store_info info;
    struct err err = q->err;
    bool ok =
        q->ok &&
        (grpc_next(&rest, &message) || err_set(&err, ERR_INVALID, "it says nothing of itself")) &&
        store_info_read(a, message, &info, &err);
    p->asked = clock_wall_ms();
    p->first = before ? before->first : p->asked;
    if (ok) {
        p->info = copy_info(a, &info);
        p->answered = p->asked;
        p->known = true;
        return;
    }
    p->error = arena_str(a, err_text(&err));
    if (before && before->known) {
        p->info = copy_info(a, &before->info);
        p->answered = before->answered;
        p->known = true;
    }
    if (!before || before->error.n == 0)
        log_warn("a store does not answer", LOG_STR("address", p->address),
                 LOG_STR("err", p->error));
}

static void publish(struct endpoints *e, struct endpoints_view *fresh)
{
    lock_take(&e->lock);
    struct endpoints_view *old = e->view;
    e->view = fresh;
    e->published = true;
    pthread_cond_broadcast(&e->wake);
    lock_give(&e->lock);
    endpoints_release(old);
}

/* True: all that are named have answered. */
static bool ask_all(struct endpoints *e)
{
    struct endpoints_view *fresh = MEM_NEW(struct endpoints_view), *old = endpoints_take(e);
    const size_t n = e->names.found.n + e->named.strict.n;
    struct grpc_ask *asks = mem_alloc_array(n, sizeof *asks);
    bool all = true;
    atomic_store(&fresh->count, 1);
    arena_init(&fresh->arena, ARENA_NO_LIMIT);
    fresh->v = arena_alloc_array(&fresh->arena, n, sizeof *fresh->v);
    for (size_t i = 0; i < n; i++) {
        bool strict = i >= e->names.found.n;
        struct str address = strict ? e->named.strict.v[i - e->names.found.n] : e->names.found.v[i];
        asks[i] = (struct grpc_ask){ .target = address,
                                     .tls = e->o.tls,
                                     .method = STR(STORE_INFO),
                                     .timeout_ms = e->o.info_timeout_ms };
        fresh->v[i] =
            (struct endpoint){ .address = arena_str(&fresh->arena, address), .strict = strict };
    }
    bool ended = grpc_ask_all(e->o.client, asks, n, &e->stop);
    for (size_t i = 0; i < n; i++) {
        struct endpoint *p = &fresh->v[fresh->n++];
        take_answer(&fresh->arena, p, &asks[i], find(old, p->address));
        all &= p->error.n == 0;
        p->awaited = !p->known && !e->o.find && p->asked - p->first < e->o.unhealthy_ms;
        /* One that is given up is as one that never answered: shown, and not asked. It stays listed, or it would be awaited anew. */
        p->known &= p->strict || p->error.n == 0 || p->asked - p->answered < e->o.unhealthy_ms;
        if (!p->known)
            p->info = (struct store_info){ 0 };
        buf_deinit(&asks[i].messages);
    }
    mem_free(asks);
    endpoints_release(old);
    if (ended)
        publish(e, fresh);
    else
        endpoints_release(fresh);
    return all;
}

/* ---- who is named ---- */

/* False: the endpoints' configuration is wrong. *whole false: a file of targets is. The arena is made either way. */
static bool read_named(const struct endpoints_options *o, struct named *out, bool *whole,
                       struct err *err)
{
    *out = (struct named){ .addresses = o->addresses, .strict = o->strict };
    arena_init(&out->arena, ARENA_NO_LIMIT);
    *whole = listed_targets(o->files.fs, &out->arena, &o->files.patterns, &out->addresses, err);
    return listed_endpoints(&o->files, &out->arena, &out->addresses, &out->strict, err);
}

/* True: the addresses have changed. */
static bool read_again(struct endpoints *e)
{
    struct named fresh;
    struct err err = { 0 };
    bool whole;
    const bool ok = read_named(&e->o, &fresh, &whole, &err) && whole;
    if (!ok && !e->files_are_broken)
        log_warn("a file of stores cannot be read; those that were listed stay", LOG_ERR(&err));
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

static void look(struct endpoints *e)
{
    struct str_list found;
    struct arena a;
    if (!e->o.find) {
        const bool changed = read_again(e);
        names_refresh(&e->names, &e->named.addresses, changed ? 0 : e->o.dns_ms);
        return;
    }
    arena_init(&a, ARENA_NO_LIMIT);
    e->o.find(e->o.find_arg, &a, &found);
    names_refresh(&e->names, &found, 0);
    arena_deinit(&a);
}

/* ---- life ---- */

static void run(void *arg)
{
    struct endpoints *e = arg;
    while (!atomic_load(&e->stop)) {
        look(e);
        int64_t pause =
            ask_all(e) || e->o.find ? INFO_MS : FIRST_MS; /* what was found may be no store */
        const struct wire_time t = wire_time_add_ms(clock_wall(), pause);
        lock_take(&e->lock);
        while (!atomic_load(&e->stop) &&
               pthread_cond_timedwait(&e->wake, &e->lock.m, &(struct timespec){ t.s, t.ns }) == 0)
            continue;
        lock_give(&e->lock);
    }
}

struct endpoints *endpoints_start(const struct endpoints_options *o, struct err *err)
{
    struct endpoints *e = MEM_NEW(struct endpoints);
    e->o = *o;
    e->view = MEM_NEW(struct endpoints_view);
    atomic_store(&e->view->count, 1);
    arena_init(&e->view->arena, ARENA_NO_LIMIT);
    lock_init(&e->lock);
    pthread_cond_init(&e->wake, NULL);
    bool whole; /* the thread tells */
    if (read_named(o, &e->named, &whole, err) && thread_start(&e->thread, "endpoints", run, e, err))
        return e;
    endpoints_stop(e);
    return NULL;
}

void endpoints_stop(struct endpoints *e)
{
    if (!e)
        return;
    atomic_store(&e->stop, true);
    lock_take(&e->lock);
    pthread_cond_signal(&e->wake);
    lock_give(&e->lock);
    thread_join(&e->thread);
    endpoints_release(e->view);
    names_deinit(&e->names);
    arena_deinit(&e->named.arena);
    pthread_cond_destroy(&e->wake);
    lock_deinit(&e->lock);
    mem_free(e);
}

void endpoints_wait(struct endpoints *e)
{
    lock_take(&e->lock);
    while (!e->published)
        pthread_cond_wait(&e->wake, &e->lock.m);
    lock_give(&e->lock);
}

struct endpoints_view *endpoints_take(struct endpoints *e)
{
    lock_take(&e->lock);
    struct endpoints_view *v = e->view;
    atomic_fetch_add(&v->count, 1);
    lock_give(&e->lock);
    return v;
}

void endpoints_release(struct endpoints_view *v)
{
    if (!v || atomic_fetch_sub(&v->count, 1) != 1)
        return;
    arena_deinit(&v->arena);
    mem_free(v);
}
