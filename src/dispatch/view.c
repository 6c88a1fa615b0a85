/* Builds views: immutable, reference-counted snapshots of all alerts and groups for API clients. A
 * view determines muting with the same silencer and inhibitor as a flush.
 *
 * Invariants:
 * - V1: A view is rebuilt only when a store or the groups have changed, or when `valid_until` has
 *   passed because an alert ended, or a silence or time interval may have started or ended.
 * - V2: A view never points into the dispatcher. It copies silence IDs and retains the alerts,
 *   group identities, routing tree, receivers and the router, which owns the route sets.
 * - V3: A view never changes. The dispatcher releases an outdated one, which would otherwise keep
 *   the previous version of every alert in memory. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "model/matcher_effort.h"

/* The data that slots point to is scattered in memory, so it is prefetched this many slots ahead.
 */
static const uint32_t PREFETCH_AHEAD = 16;

struct view_cache {            /* A view together with its private state. */
    struct dispatch_view view; /* Must be the first member. */
    struct dispatch_alert_row *rows;
    struct group_identity **identities;
    struct router *router;
    uint64_t alerts_version, silences_version, groups_version;
    struct wire_time valid_until;
};
struct view_builder {
    uint64_t steps_end; /* The value of silencer_steps() at which matching stops. */
    struct dispatch *dispatcher;
    struct view_cache *cache;
    struct wire_time now, valid_until;
    struct str ids[SILENCER_IDS_MAX];
    struct map64 id_copies; /* Maps the address of a silence ID to its one copy in the view. */
    uint32_t *row_of;       /* Slot index to row index; NULL if groups were not requested. */
    const struct dispatch_group_row **first_group_of; /* By route index, during set_groups(). */
};

static struct view_cache *cache_of(struct dispatch_view *view)
{
    return (struct view_cache *)(void *)view;
}

/* ---- Alerts ---- */

static void set_silences(struct view_builder *builder, struct dispatch_alert_row *row,
                         struct alert_slot *slot)
{
    struct arena *arena = &builder->cache->view.arena;
    size_t n = SILENCER_UNFINISHED;
    if (silencer_steps(builder->dispatcher->silencer) < builder->steps_end)
        n = silencer_query(builder->dispatcher->silencer, builder->now, slot, builder->ids,
                           ARRAY_LEN(builder->ids));
    if (n == SILENCER_UNFINISHED) {
        n = silencer_query_cached(builder->dispatcher->silencer, builder->now, slot, builder->ids,
                                  ARRAY_LEN(builder->ids));
        builder->valid_until = builder->now; /* The view may be incomplete, so it is not reused. */
    }
    ASSERT(n <= ARRAY_LEN(builder->ids));
    row->silenced_by_count = (uint32_t)n;
    row->silenced_by = NULL;
    if (n == 0)
        return;

    struct str *ids = arena_alloc_array(arena, n, sizeof *ids);
    for (size_t i = 0; i < n; i++) {
        const struct str id = builder->ids[i];
        char *copy = map64_get(&builder->id_copies, (uintptr_t)id.p);
        if (!copy) {
            copy = memcpy(arena_alloc(arena, id.n), id.p, id.n);
            map64_put(&builder->id_copies, (uintptr_t)id.p, copy);
        }
        ids[i] = str_of(copy, id.n);
    }
    row->silenced_by = ids;
}

static void set_row(struct view_builder *builder, size_t i, struct alert_slot *slot)
{
    struct dispatch_alert_row *row = &builder->cache->rows[i];
    row->alert = alert_retain(slot->value);
    row->ends_at = slot->ends_at;
    row->updated_at = slot->updated_at;
    row->began_at = slot->began_at;
    row->ack_period = alert_reports_ack_period(slot->reports, builder->now);
    row->stale = alert_slot_state(slot, builder->now) == ALERT_STALE;
    row->stale_until = slot->stale_until;
    row->no_data_since = wire_time_cmp(slot->ends_at, builder->now) > 0
                             ? alert_reports_no_data_since(slot->reports, builder->now)
                             : 0;

    row->inhibited_by = 0;
    row->inhibited =
        inhibitor_query(builder->dispatcher->inhibitor, builder->now, slot, &row->inhibited_by);
    set_silences(builder, row, slot);

    const struct wire_time changes_at =
        row->stale ? wire_time_from_ms(slot->stale_until) : slot->ends_at;
    if (wire_time_cmp(changes_at, builder->valid_until) < 0 &&
        wire_time_cmp(changes_at, builder->now) > 0)
        builder->valid_until = changes_at;

    const struct route_cache_entry *cached = dispatch_route_cache_get(builder->dispatcher, slot);
    row->routes = cached ? cached->set : NULL;
    if (builder->row_of)
        builder->row_of[slot->index] = (uint32_t)i;
}

static void set_alerts(struct view_builder *builder)
{
    struct alert_store *alerts = builder->dispatcher->alerts;
    struct view_cache *cache = builder->cache;
    size_t count = alert_store_count(alerts), i = 0;
    cache->rows = mem_alloc_array(count, sizeof *cache->rows);
    cache->view.alerts = cache->rows;

    struct alert_slot *slot;
    for (uint32_t cursor = 0; (slot = alert_store_next(alerts, &cursor)) != NULL; i++) {
        const struct alert_slot *ahead = alert_store_at(alerts, cursor + PREFETCH_AHEAD);

        /* The pointers need no check, because prefetching an invalid address is harmless. */
        if (ahead) {
            __builtin_prefetch(ahead->cache[ALERT_CACHE_INHIBIT]);
            __builtin_prefetch(ahead->cache[ALERT_CACHE_SILENCE]);
            __builtin_prefetch(ahead->value, 1);
        }
        set_row(builder, i, slot);
    }

    ASSERT(i == count);
    cache->view.alerts_count = count;
}

/* ---- Groups ---- */

/* Lists the time intervals that mute the row's route. */
static void set_muted_by(struct view_builder *builder, struct dispatch_group_row *row)
{
    const struct route *route = row->route;
    if (route->active_count == 0 && route->mute_count == 0)
        return;

    /* A flush stops at the active intervals, but the API also lists the mute intervals. */
    struct arena *arena = &builder->cache->view.arena;
    struct notify_schedule active = route_schedule(route), mute = active;
    struct str_list inactive_names, mute_names;
    active.mute_count = 0;
    mute.active_count = 0;
    notify_schedule_at(active, builder->now, arena, &inactive_names);
    notify_schedule_at(mute, builder->now, arena, &mute_names);

    struct str *names = arena_alloc_array(arena, inactive_names.n + mute_names.n, sizeof *names);
    for (size_t i = 0; i < inactive_names.n; i++)
        names[row->muted_by_count++] = inactive_names.v[i];
    for (size_t i = 0; i < mute_names.n; i++)
        names[row->muted_by_count++] = mute_names.v[i];
    row->muted_by = names;

    /* Time intervals start and end on whole minutes (V1). */
    const struct wire_time next_minute = { (builder->now.s / 60 + 1) * 60, 0 };
    if (wire_time_cmp(next_minute, builder->valid_until) < 0)
        builder->valid_until = next_minute;
}

static void set_group(struct view_builder *builder, size_t i, const struct group *group)
{
    struct arena *arena = &builder->cache->view.arena;
    struct dispatch_group_row *row = &builder->cache->view.groups[i];
    refcount_retain(&group->identity->refs);
    builder->cache->identities[i] = group->identity;

    ASSERT(route_tree_at(builder->cache->view.routes, group->route->index) ==
           group->route); /* V2 */
    row->route = group->route;
    row->labels = group->identity->labels;
    row->key = group->identity->key;

    uint32_t *alerts = arena_alloc_array(arena, group->members.count, sizeof *alerts);
    struct member_cursor cursor = { 0 };
    const struct alert_slot *slot;
    while ((slot = group_members_next(&group->members, &cursor)) != NULL)
        alerts[row->alerts_count++] = builder->row_of[slot->index];
    row->alerts = alerts;

    const struct dispatch_group_row *first = builder->first_group_of[group->route->index];
    if (first) {
        row->muted_by = first->muted_by;
        row->muted_by_count = first->muted_by_count;
    } else {
        set_muted_by(builder, row);
        builder->first_group_of[group->route->index] = row;
    }
}

static void set_groups(struct view_builder *builder)
{
    struct dispatch *dispatcher = builder->dispatcher;
    struct view_cache *cache = builder->cache;
    ASSERT(!cache->view.groups && !cache->identities);
    cache->view.groups = mem_alloc_array(dispatcher->groups_count, sizeof *cache->view.groups);
    cache->identities = mem_alloc_array(dispatcher->groups_count, sizeof(struct group_identity *));
    builder->first_group_of = mem_alloc_array(route_tree_count_all(cache->view.routes),
                                              sizeof(struct dispatch_group_row *));
    for (size_t i = 0; i < dispatcher->groups_count; i++)
        if (dispatcher->groups[i]->route->kind == ROUTE_CONFIGURED)
            set_group(builder, cache->view.groups_count++, dispatcher->groups[i]);
    mem_free(builder->first_group_of);
}

/* ---- Views ---- */

/* Returns a view of the current state, with one reference. */
static struct dispatch_view *build_view(struct dispatch *dispatcher, struct wire_time now,
                                        bool groups)
{
    struct view_cache *cache = MEM_NEW(struct view_cache);
    refcount_init(&cache->view.refs);
    arena_init(&cache->view.arena, ARENA_NO_LIMIT);

    cache->view.now = now;
    cache->view.routes = route_tree_retain(dispatcher->config.routes);
    cache->view.receivers = notify_receivers_retain(dispatcher->config.receivers);
    cache->router = router_retain(dispatcher->router);

    struct view_builder builder = { .steps_end =
                                        silencer_steps(dispatcher->silencer) + MATCHER_SLICE_STEPS,
                                    .dispatcher = dispatcher,
                                    .cache = cache,
                                    .now = now,
                                    .valid_until =
                                        silence_store_next_transition(dispatcher->silences, now) };
    if (groups)
        builder.row_of =
            mem_alloc_array(alert_store_slots(dispatcher->alerts), sizeof *builder.row_of);
    set_alerts(&builder);
    if (groups)
        set_groups(&builder);
    mem_free(builder.row_of);
    map64_deinit(&builder.id_copies);

    const size_t alert_bytes = alert_budget_average_bytes(alert_store_budget(dispatcher->alerts));
    cache->view.pinned_bytes = cache->view.alerts_count * alert_bytes +
                               cache->view.groups_count * sizeof *cache->view.groups +
                               cache->view.arena.used_bytes;
    cache->valid_until = builder.valid_until;
    cache->alerts_version = alert_store_version(dispatcher->alerts);
    cache->silences_version = silence_store_version(dispatcher->silences);
    cache->groups_version = dispatcher->version;
    cache->view.version = ++dispatcher->views.built_count;
    return &cache->view;
}

/* Returns true if the cache is still valid at `now` and includes the groups if they are
 * requested. */
static bool is_current(const struct dispatch *dispatcher, const struct view_cache *cache,
                       struct wire_time now, bool groups)
{
    return (cache->view.groups || !groups) &&
           cache->alerts_version == alert_store_version(dispatcher->alerts) &&
           cache->silences_version == silence_store_version(dispatcher->silences) &&
           cache->groups_version == dispatcher->version &&
           wire_time_cmp(now, cache->valid_until) < 0 && wire_time_cmp(now, cache->view.now) >= 0;
}

void dispatch_view_drop_outdated(struct dispatch *dispatcher)
{
    struct dispatch_view *latest = dispatcher->views.latest;
    if (!latest || is_current(dispatcher, cache_of(latest), latest->now, /*groups=*/false))
        return;
    dispatch_view_release(latest);
    dispatcher->views.latest = NULL;
}

size_t dispatch_view_growth_bytes(const struct dispatch *dispatcher)
{
    const struct dispatch_view *latest = dispatcher->views.latest;
    size_t bytes = alert_store_count(dispatcher->alerts) * sizeof *latest->alerts +
                   silencer_matches_max(dispatcher->silencer) * sizeof(struct str);
    if (latest && !refcount_is_shared(&latest->refs)) /* It is reused or freed first. */
        bytes -= min_size(bytes,
                          latest->alerts_count * sizeof *latest->alerts + latest->arena.used_bytes);
    return bytes;
}

struct dispatch_view *dispatch_view(struct dispatch *dispatcher, struct wire_time now, bool groups)
{
    if (dispatcher->phase == PHASE_IDLE)
        return NULL;

    struct view_cache *cache = dispatcher->views.latest ? cache_of(dispatcher->views.latest) : NULL;
    if (!cache || !is_current(dispatcher, cache, now, groups)) {
        dispatch_view_release(dispatcher->views.latest);
        dispatcher->views.latest = build_view(dispatcher, now, groups);
    }

    ASSERT(!groups || dispatcher->views.latest->groups);
    refcount_retain(&dispatcher->views.latest->refs);
    return dispatcher->views.latest;
}

const struct dispatch_alert_row *dispatch_view_visit(const struct dispatch_view *view,
                                                     const uint32_t *rows, size_t i, size_t count)
{
    if (i + PREFETCH_AHEAD < count) {
        mem_prefetch(&view->alerts[rows[i + PREFETCH_AHEAD]], sizeof *view->alerts);
        mem_prefetch(view->alerts[rows[i + PREFETCH_AHEAD / 2]].alert, 2 * sizeof(struct alert));
        alert_prefetch_names(view->alerts[rows[i + PREFETCH_AHEAD / 4]].alert);
    }
    return &view->alerts[rows[i]];
}

void dispatch_view_release(struct dispatch_view *view)
{
    if (!view || !refcount_release(&view->refs))
        return;

    struct view_cache *cache = cache_of(view);
    for (size_t i = 0; i < view->alerts_count; i++) {
        if (i + PREFETCH_AHEAD < view->alerts_count)
            __builtin_prefetch(cache->rows[i + PREFETCH_AHEAD].alert, 1);
        alert_release(cache->rows[i].alert);
    }
    mem_free(cache->rows);

    for (size_t i = 0; i < view->groups_count; i++)
        dispatch_group_identity_release(cache->identities[i]);
    mem_free(cache->identities);
    mem_free(view->groups);

    route_tree_release(view->routes);
    notify_receivers_release(view->receivers);
    router_release(cache->router);
    arena_deinit(&view->arena);
    mem_free(cache);
}
