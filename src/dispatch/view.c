/* Builds views: immutable, reference-counted snapshots of all alerts and groups for API clients. A
 * view determines muting with the same silencer and inhibitor as a flush.
 *
 * Invariants:
 * - V1: A view is rebuilt only when a store or the groups have changed, or when `valid_until` has
 *   passed because an alert ended or a silence started or ended.
 * - V2: A view never points into the dispatcher. It copies silence IDs and retains the alerts,
 *   group identities, routing tree, receivers and the router, which owns the route sets.
 * - V3: A view does not change while anything other than the dispatcher holds it. If only the
 *   dispatcher does, the rows are rewritten in place. An unchanged row keeps its reference, so
 *   polling 100,000 alerts is a sequential scan that touches no alert. Otherwise the new view
 *   reuses the rows of the last released view, because faulting in fresh pages costs more than
 *   writing the rows. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "model/matcher_effort.h"

/* The data that slots point to is scattered in memory, so it is prefetched this many slots ahead.
 */
static const uint32_t PREFETCH_AHEAD = 16;

struct row_block {
    size_t capacity;
    struct dispatch_alert_row v[];
};

/* Holds one block of rows for reuse by the next view. The dispatcher and its views share the pool
 * by reference count. */
struct view_pool {
    atomic_uint refs;
    _Atomic(struct row_block *) spare;
};
struct view_cache {            /* A view together with its private state. */
    struct dispatch_view view; /* Must be the first member. */
    struct row_block *rows;
    size_t retained; /* Number of rows that hold a reference to their alert. */
    struct group_identity **identities;
    struct router *router;
    struct view_pool *pool;
    uint64_t alerts_version, silences_version, groups_version;
    struct wire_time valid_until;
};
struct view_builder {
    uint64_t steps_end; /* The value of silencer_steps() at which matching stops. */
    struct dispatch *d;
    struct view_cache *c;
    struct wire_time now, valid_until;
    struct str ids[SILENCER_IDS_MAX];
    uint32_t *row_of; /* Slot index to row index; NULL if groups were not requested. */
};

static struct view_cache *cache_of(struct dispatch_view *v)
{
    return (struct view_cache *)(void *)v;
}

/* ---- The pool ---- */

struct view_pool *dispatch_view_pool_new(void)
{
    struct view_pool *p = MEM_NEW(struct view_pool);
    atomic_init(&p->refs, 1);
    return p;
}

void dispatch_view_pool_release(struct view_pool *p)
{
    unsigned before = atomic_fetch_sub_explicit(&p->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before != 1)
        return;
    mem_free(atomic_load(&p->spare));
    mem_free(p);
}

/* Makes room for count rows. Existing rows of c are preserved. */
static void reserve_rows(struct view_cache *c, size_t count)
{
    /* Rows from the pool hold no references (V3). */
    ASSERT(c->retained <= (c->rows ? c->rows->capacity : 0));
    if (!c->rows)
        c->rows = atomic_exchange(&c->pool->spare, NULL);
    if (!c->rows || c->rows->capacity < count) {
        size_t capacity = count + count / 8 + 64;
        c->rows = mem_realloc(c->rows, sizeof *c->rows + capacity * sizeof *c->rows->v);
        c->rows->capacity = capacity;
    }
    c->view.alerts = c->rows->v;
}

/* ---- Alerts ---- */

static void set_alert(struct view_cache *c, size_t i, struct dispatch_alert_row *row,
                      const struct alert_slot *s)
{
    const struct alert *before = i < c->retained ? row->alert : NULL;
    if (before == s->value)
        return;
    row->alert = alert_retain(s->value);
    alert_release(before);
}

static void set_silences(struct view_builder *m, struct dispatch_alert_row *row,
                         struct alert_slot *s)
{
    struct arena *a = &m->c->view.arena;
    size_t n = SILENCER_UNFINISHED;
    if (silencer_steps(m->d->silencer) < m->steps_end)
        n = silencer_query(m->d->silencer, m->now, s, m->ids, ARRAY_LEN(m->ids));
    if (n == SILENCER_UNFINISHED) {
        n = silencer_query_cached(m->now, s, m->ids, ARRAY_LEN(m->ids));
        m->valid_until = m->now; /* The view may be incomplete, so it is not reused. */
    }
    ASSERT(n <= ARRAY_LEN(m->ids));
    row->silenced_by_count = (uint32_t)n;
    row->silenced_by = NULL;
    if (n == 0)
        return;

    struct str *ids = arena_alloc_array(a, n, sizeof *ids);
    for (size_t i = 0; i < n; i++)
        ids[i] = arena_str(a, m->ids[i]);
    row->silenced_by = ids;
}

static void set_row(struct view_builder *m, size_t i, struct alert_slot *s)
{
    struct dispatch_alert_row *row = &m->c->rows->v[i];
    set_alert(m->c, i, row, s);
    row->ends_at = s->ends_at;
    row->updated_at = s->updated_at;
    row->began_at = s->incident.began_at;
    row->uncertain = alert_slot_state(s, m->now) == ALERT_UNCERTAIN;

    /* An alert whose sources disagree stays listed, so that it does not come and go. */
    if (row->uncertain && s->disputed_until > wire_time_to_ms(m->now))
        row->ends_at = wire_time_from_ms(s->disputed_until);

    row->inhibited_by = 0;
    row->inhibited = inhibitor_query(m->d->inhibitor, m->now, s, &row->inhibited_by);
    set_silences(m, row, s);

    const struct wire_time changes_at =
        row->uncertain ? wire_time_from_ms(s->uncertain_until) : s->ends_at;
    if (wire_time_cmp(changes_at, m->valid_until) < 0 && wire_time_cmp(changes_at, m->now) > 0)
        m->valid_until = changes_at;

    const struct route_cache_entry *cached = dispatch_route_cache_get(m->d, s);
    row->routes = cached ? cached->set : NULL;
    if (m->row_of)
        m->row_of[s->index] = (uint32_t)i;
}

static void set_alerts(struct view_builder *m)
{
    struct alert_store *alerts = m->d->alerts;
    struct view_cache *c = m->c;
    size_t count = alert_store_count(alerts), i = 0;
    bool fresh = c->retained == 0;
    reserve_rows(c, count);

    struct alert_slot *s;
    for (uint32_t cursor = 0; (s = alert_store_next(alerts, &cursor)) != NULL; i++) {
        const struct alert_slot *ahead = alert_store_at(alerts, cursor + PREFETCH_AHEAD);

        /* The pointers need no check, because prefetching an invalid address is harmless. */
        if (ahead) {
            __builtin_prefetch(ahead->cache[ALERT_CACHE_INHIBIT]);
            __builtin_prefetch(ahead->cache[ALERT_CACHE_SILENCE]);
            if (fresh)
                __builtin_prefetch(ahead->value, 1);
        }
        set_row(m, i, s);
    }

    ASSERT(i == count);
    for (size_t k = count; k < c->retained; k++)
        alert_release(c->rows->v[k].alert);
    c->retained = c->view.alerts_count = count;
}

/* ---- Groups ---- */

static void release_groups(struct view_cache *c)
{
    for (size_t i = 0; i < c->view.groups_count; i++)
        dispatch_group_identity_release(c->identities[i]);
    mem_free(c->identities);
    mem_free(c->view.groups);
    c->identities = NULL;
    c->view.groups = NULL;
    c->view.groups_count = 0;
}

static void set_group(struct view_builder *m, size_t i, const struct group *g)
{
    struct arena *a = &m->c->view.arena;
    struct dispatch_group_row *row = &m->c->view.groups[i];
    atomic_fetch_add_explicit(&g->identity->refs, 1, memory_order_relaxed);
    m->c->identities[i] = g->identity;

    ASSERT(route_tree_at(m->c->view.routes, g->route->index) == g->route); /* V2 */
    row->route = g->route;
    row->labels = g->identity->labels;
    row->key = g->identity->key;

    uint32_t *alerts = arena_alloc_array(a, g->members.count, sizeof *alerts);
    struct member_cursor at = { 0 };
    const struct alert_slot *s;
    while ((s = group_members_next(&g->members, &at)) != NULL)
        if (s->listed)
            alerts[row->alerts_count++] = m->row_of[s->index];
    row->alerts = alerts;

    struct str *names = arena_alloc_array(a, g->muted_by_count, sizeof *names);
    for (size_t k = 0; k < g->muted_by_count; k++)
        names[k] = arena_str(a, g->muted_by[k]);
    row->muted_by = names;
    row->muted_by_count = g->muted_by_count;
}

static void set_groups(struct view_builder *m)
{
    struct dispatch *d = m->d;
    struct view_cache *c = m->c;
    ASSERT(!c->view.groups && !c->identities);
    c->view.groups = mem_alloc_array(d->groups_count, sizeof *c->view.groups);
    c->identities = mem_alloc_array(d->groups_count, sizeof(struct group_identity *));
    for (size_t i = 0; i < d->groups_count; i++)
        if (d->groups[i]->route->kind == ROUTE_CONFIGURED)
            set_group(m, c->view.groups_count++, d->groups[i]);
}

/* ---- Views ---- */

static struct view_cache *cache_new(struct dispatch *d)
{
    struct view_cache *c = MEM_NEW(struct view_cache);
    atomic_init(&c->view.refs, 1);
    arena_init(&c->view.arena, ARENA_NO_LIMIT);
    c->pool = d->pool;
    atomic_fetch_add_explicit(&c->pool->refs, 1, memory_order_relaxed);
    return c;
}

static void release_config(struct view_cache *c)
{
    route_tree_release(c->view.routes);
    notify_receivers_release(c->view.receivers);
    router_release(c->router);
}

/* Fills c with the current state. The dispatcher must hold the only reference. */
static void build_view(struct dispatch *d, struct view_cache *c, struct wire_time now, bool groups)
{
    ASSERT(atomic_load_explicit(&c->view.refs, memory_order_relaxed) == 1); /* V3 */
    release_groups(c);
    release_config(c);
    arena_reset(&c->view.arena);

    c->view.now = now;
    c->view.routes = route_tree_retain(d->config.routes);
    c->view.receivers = notify_receivers_retain(d->config.receivers);
    c->router = router_retain(d->router);

    struct view_builder m = { .steps_end = silencer_steps(d->silencer) + MATCHER_SLICE_STEPS,
                              .d = d,
                              .c = c,
                              .now = now,
                              .valid_until = silence_store_next_transition(d->silences, now) };
    if (groups)
        m.row_of = mem_alloc_array(alert_store_slots(d->alerts), sizeof *m.row_of);
    set_alerts(&m);
    if (groups)
        set_groups(&m);
    mem_free(m.row_of);

    c->valid_until = m.valid_until;
    c->alerts_version = alert_store_version(d->alerts);
    c->silences_version = silence_store_version(d->silences);
    c->groups_version = d->version;
    c->view.version = ++d->views;
}

/* Returns true if c is still valid at `now` and includes the groups if they are requested. */
static bool is_current(const struct dispatch *d, const struct view_cache *c, struct wire_time now,
                       bool groups)
{
    return (c->view.groups || !groups) && c->alerts_version == alert_store_version(d->alerts) &&
           c->silences_version == silence_store_version(d->silences) &&
           c->groups_version == d->version && wire_time_cmp(now, c->valid_until) < 0 &&
           wire_time_cmp(now, c->view.now) >= 0;
}

struct dispatch_view *dispatch_view(struct dispatch *d, struct wire_time now, bool groups)
{
    if (d->phase == PHASE_IDLE)
        return NULL;

    struct view_cache *c = d->view ? cache_of(d->view) : NULL;
    if (!c || !is_current(d, c, now, groups)) {
        bool is_exclusive = c && atomic_load_explicit(&c->view.refs, memory_order_acquire) == 1;
        if (!is_exclusive) {
            dispatch_view_release(d->view);
            c = cache_new(d);
            d->view = &c->view;
        }
        build_view(d, c, now, groups);
    }

    ASSERT(!groups || d->view->groups);
    atomic_fetch_add_explicit(&d->view->refs, 1, memory_order_relaxed);
    return d->view;
}

void dispatch_view_release(struct dispatch_view *v)
{
    if (!v || atomic_fetch_sub_explicit(&v->refs, 1, memory_order_acq_rel) != 1)
        return;

    struct view_cache *c = cache_of(v);
    for (size_t i = 0; i < c->retained; i++) {
        if (i + PREFETCH_AHEAD < c->retained)
            __builtin_prefetch(c->rows->v[i + PREFETCH_AHEAD].alert, 1);
        alert_release(c->rows->v[i].alert);
    }

    release_groups(c);
    release_config(c);
    arena_deinit(&v->arena);

    mem_free(atomic_exchange(&c->pool->spare, c->rows));
    dispatch_view_pool_release(c->pool);
    mem_free(c);
}
