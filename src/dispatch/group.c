/* Manages aggregation groups, their members and their timers.
 *
 *      .--------------- flush ended ---------------.
 *      v      timer                                |      timer
 *   WAITING --------> DUE ------> QUEUED ------> FLUSHING -------> FLUSHING_DUE
 *                      ^                                                |
 *                      '------------------ flush ended -----------------'
 *
 * Invariants:
 * - G1: A group of the current configuration is in `groups` and, under the fingerprint of its
 *   labels, in the table of its route. Otherwise its next alert would create a second group, and
 *   both would notify.
 * - G2: A slot is a member of a group exactly if its current route cache entry points to that
 *   group. Membership holds one reference to the slot. A re-sent alert could otherwise join twice,
 *   or an alert be freed while its group has yet to send it.
 * - G3: A group has at most one flush in progress. If the timer fires during a flush, the next one
 *   starts when it ends, with the timer's scheduled time. Two flushes at once could deliver an
 *   older state after a newer one.
 * - G4: A group is never empty. It is created for an alert and freed by the flush that removes the
 *   last one. An empty group would use memory for ever, and give its next alert the old timer
 *   instead of group_wait.
 * - G5: Replicas flush a group at the same times, from which their peer waits are counted. A
 *   replica that catches up on a flush after a restart returns to that schedule. Otherwise it could
 *   notify a resolution while an Alertmanager peer still waits with older state, and that peer
 *   would then notify "firing".
 * - G6: A group of the current configuration is always either due or has its timer armed. Otherwise
 *   its alerts would never be notified. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/minmax.h"

/* The time that an exchange of alerts with a peer gets to complete. */
static const int64_t EXCHANGE_MS = 3000;

/* ---- States ---- */

void dispatch_group_set_state(struct group *group, enum group_state state)
{
    /* Besides following the diagram, a waiting group can inherit a flush (D6 in dispatch.c), and
     * flush_like_new_group() can arm the timer again. */
    static const unsigned successors[GROUP_STATES] = {
        [GROUP_WAITING] = 1 << GROUP_DUE | 1 << GROUP_FLUSHING | 1 << GROUP_RETIRED,
        [GROUP_DUE] = 1 << GROUP_QUEUED | 1 << GROUP_RETIRED,
        [GROUP_QUEUED] = 1 << GROUP_FLUSHING | 1 << GROUP_RETIRED,
        [GROUP_FLUSHING] = 1 << GROUP_WAITING | 1 << GROUP_FLUSHING_DUE,
        [GROUP_FLUSHING_DUE] = 1 << GROUP_DUE | 1 << GROUP_FLUSHING,
    };
    ASSERT(successors[group->state] & (1u << state));
    group->state = state;
}

bool dispatch_group_is_due(const struct group *group)
{
    return group->state != GROUP_WAITING && group->state != GROUP_FLUSHING;
}

struct notify_flush *dispatch_group_take_flush(struct group *group)
{
    struct notify_flush *flush = group->flush;
    group->flush = NULL;
    dispatch_group_set_state(group, dispatch_group_is_due(group) ? GROUP_DUE : GROUP_WAITING);
    return flush;
}

/* ---- Route cache ---- */

struct group **dispatch_route_cache_groups(struct route_cache_entry *cached)
{
    return cached->is_many ? cached->u.many : &cached->u.one;
}

struct route_cache_entry *dispatch_route_cache_get(const struct dispatch *dispatcher,
                                                   const struct alert_slot *slot)
{
    struct route_cache_entry *cached = slot->cache[ALERT_CACHE_DISPATCH];
    return cached && cached->stamp == dispatcher->stamp ? cached : NULL;
}

void dispatch_route_cache_clear(struct alert_slot *slot)
{
    struct route_cache_entry *cached = slot->cache[ALERT_CACHE_DISPATCH];
    if (!cached)
        return;
    if (cached->is_many)
        mem_free(cached->u.many);
    *cached = (struct route_cache_entry){ 0 };
    slot->cache[ALERT_CACHE_DISPATCH] = NULL;
}

/* Returns the storage for the cache entry of the slot, growing the cache if necessary. */
static struct route_cache_entry *cache_entry_storage(struct dispatch *dispatcher,
                                                     const struct alert_slot *slot)
{
    size_t chunk = slot->index / ROUTE_CACHE_CHUNK;
    if (chunk >= dispatcher->route_cache_chunks) {
        dispatcher->route_cache = mem_realloc_array(dispatcher->route_cache, chunk + 1,
                                                    sizeof(struct route_cache_entry *));
        for (; dispatcher->route_cache_chunks <= chunk; dispatcher->route_cache_chunks++)
            dispatcher->route_cache[dispatcher->route_cache_chunks] =
                mem_alloc_array(ROUTE_CACHE_CHUNK, sizeof(struct route_cache_entry));
    }
    return &dispatcher->route_cache[chunk][slot->index % ROUTE_CACHE_CHUNK];
}

/* Matches the alert against the routing tree and caches the result. */
static struct route_cache_entry *cache_entry_new(struct dispatch *dispatcher,
                                                 struct alert_slot *slot)
{
    dispatch_route_cache_clear(slot); /* Clear an entry of a previous configuration. */
    struct route_cache_entry *cached = cache_entry_storage(dispatcher, slot);
    ASSERT(!cached->set); /* The previous owner of this slot index has cleared it. */
    cached->stamp = dispatcher->stamp;

    /* Once a reload has activated its configuration, next.router is NULL and the routes that were
     * matched in advance apply, unless another alert has taken the slot. */
    if (!dispatcher->next.router && slot->index < dispatcher->next.matched_count &&
        dispatcher->next.matched[slot->index].fp == slot->fp)
        cached->set = dispatcher->next.matched[slot->index].set;
    if (!cached->set)
        cached->set =
            router_match(dispatcher->router, alert_labels(slot->value, &dispatcher->scratch));
    cached->is_many = cached->set->n_all > 1;
    if (cached->is_many)
        cached->u.many = mem_alloc_array(cached->set->n_all, sizeof(struct group *));
    slot->cache[ALERT_CACHE_DISPATCH] = cached;
    return cached;
}

/* ---- Creating and freeing groups ---- */

/* Returns the first flush time of a new group: after group_wait, or now if its first alert is older
 * than that. */
static mono_ms first_tick(const struct dispatch *dispatcher, const struct route *route,
                          const struct alert_slot *first)
{
    struct wire_time wait_ends_at = wire_time_add_ms(first->value->starts_at, route->group_wait_ms);
    return wire_time_cmp(wait_ends_at, dispatcher->wall) < 0
               ? dispatcher->now
               : mono_add(dispatcher->now, route->group_wait_ms);
}

uint64_t dispatch_group_id(struct str route_id, fingerprint labels)
{
    uint64_t h = UINT64_C(14695981039346656037); /* FNV-1a; the result is stored in files. */
    for (size_t i = 0; i < route_id.n; i++)
        h = (h ^ (uint8_t)route_id.p[i]) * UINT64_C(1099511628211);
    return (h ^ labels) * UINT64_C(1099511628211);
}

/* Consumes the timer that the group had before a restart or reload and sets *tick. Returns false if
 * there is none.
 *
 * The wait never exceeds that of a new timer. After a reload or a restart with a different
 * configuration, it also does not exceed Alertmanager's, because the change may have replaced the
 * receiver, removed a mute interval or shortened group_wait. */
static bool restore_timer(struct dispatch *dispatcher, struct group *group,
                          const struct alert_slot *first, mono_ms *tick)
{
    struct restored_timer *timer = map64_remove(&dispatcher->timers_restored, group->id);
    if (!timer)
        return false;

    int64_t ahead_ms = wire_time_sub_ns(timer->due, dispatcher->wall) / 1000000;
    int64_t longest_ms =
        timer->flushed ? group->route->group_interval_ms : group->route->group_wait_ms;
    *tick =
        ahead_ms > 0 ? mono_add(dispatcher->now, min_i64(ahead_ms, longest_ms)) : dispatcher->now;
    if ((timer->reload || timer->config != dispatcher->config.hash) &&
        (timer->flushed || ahead_ms > longest_ms))
        *tick = mono_min(*tick, first_tick(dispatcher, group->route, first));

    group->is_rerouted = timer->config != dispatcher->config.hash;
    group->flushed = timer->flushed;
    group->failing_since = timer->failing_since;
    group->is_out_of_turn = !timer->reload && ahead_ms <= longest_ms;
    group->regular_tick = mono_add(dispatcher->now, ahead_ms);
    mem_free(timer);
    return true;
}

/* Appends a journal record with the group's next flush time, or with its removal if `removed` is
 * true. */
static void journal_timer(struct dispatch *dispatcher, const struct group *group, bool removed)
{
    mono_ms due = dispatch_group_is_due(group) ? group->tick : timer_deadline(&group->timer);

    const struct alert_timer timer = {
        .route_id = group->route->id,
        .labels = group->fp,
        .due = removed ? WIRE_TIME_ZERO
                       : wire_time_add_ms(dispatcher->wall, due.ms - dispatcher->now.ms),
        .flushed = group->flushed,
        .config = dispatcher->config.hash,
        .failing_since = group->failing_since
    };

    buf_reset(&dispatcher->text);
    alert_record_write_timer(&dispatcher->text, &timer);
    alert_snapshot_add(&dispatcher->timer_records, buf_view(&dispatcher->text));
}

void dispatch_group_save(struct dispatch *dispatcher, const struct group *group)
{
    journal_timer(dispatcher, group, /*removed=*/false);
}

uint64_t dispatch_log_id(struct str group_key, struct str receiver)
{
    return str_hash(group_key, str_hash(receiver, 0));
}

struct group_identity *dispatch_group_identity_new(struct labels labels, struct str key)
{
    size_t bytes = key.n;
    for (size_t i = 0; i < labels.n; i++)
        bytes += labels.v[i].name.n + labels.v[i].value.n;

    struct group_identity *identity =
        mem_alloc(sizeof *identity + labels.n * sizeof(struct label) + bytes);
    struct label *copies = (struct label *)(void *)(identity + 1);
    char *text = (char *)(copies + labels.n);
    for (size_t i = 0; i < labels.n; i++) {
        copies[i].name = str_copy_to(&text, labels.v[i].name);
        copies[i].value = str_copy_to(&text, labels.v[i].value);
    }

    identity->labels = (struct labels){ copies, labels.n };
    identity->key = str_copy_to(&text, key);
    ASSERT(text == (char *)(copies + labels.n) + bytes);
    refcount_init(&identity->refs);
    return identity;
}

void dispatch_group_identity_release(struct group_identity *identity)
{
    if (refcount_release(&identity->refs))
        mem_free(identity);
}

static size_t integrations_count(const struct dispatch *dispatcher, const struct group *group)
{
    return dispatcher->config.receivers->v[group->route->receiver_index].n;
}

/* Returns the estimated peak bytes of a group without its members. The key contains the labels, and
 * both are copied into the flush and into each delivery and notification. */
static size_t group_cost(const struct dispatch *dispatcher, const struct group *group)
{
    size_t integrations = integrations_count(dispatcher, group);
    if (integrations == 0)
        return 0; /* Its flush ends at once. */
    return (1 + integrations) * (ALERT_GROUP_BYTES / 2 + 4 * group->identity->key.n);
}

static void add_members_bytes(struct dispatch *dispatcher, struct group *group, int64_t bytes)
{
    group->members_bytes += bytes;
    if (integrations_count(dispatcher, group))
        heap_put(&dispatcher->memory.by_size, &group->by_size, -group->members_bytes);
}

/* Returns the set of enum alert_text that no integration of a receiver needs a reserve for. */
static unsigned omitted_texts_of(const struct notify_receiver *receiver, struct alert_charge charge)
{
    /* A message that max_alerts keeps below this size fits into the room above the thresholds. */
    const size_t small_message_bytes = 1 << 20;
    const size_t small_alerts_max = small_message_bytes / max_size(charge.bytes, 1);

    unsigned omitted = ALERT_TEXT_ALL;
    for (size_t i = 0; i < receiver->n; i++)
        if (receiver->v[i].alerts_max == 0 || receiver->v[i].alerts_max > small_alerts_max)
            omitted &= receiver->v[i].omitted_texts;
    return omitted;
}

/* Estimates the memory for rendering an alert on any of its routes, and updates its groups. */
static void update_rendering_bytes(struct dispatch *dispatcher, const struct alert_slot *slot,
                                   struct route_cache_entry *cached)
{
    unsigned omitted = ALERT_TEXT_ALL;
    for (size_t i = 0; i < cached->set->n_all; i++) {
        const struct route *route = route_tree_at(dispatcher->config.routes, cached->set->v[i]);
        omitted &=
            omitted_texts_of(&dispatcher->config.receivers->v[route->receiver_index], slot->charge);
    }
    const uint32_t bytes =
        (uint32_t)min_size(alert_budget_rendering_bytes(slot->value, omitted), UINT32_MAX);

    struct group **groups = dispatch_route_cache_groups(cached);
    for (size_t i = 0; i < cached->set->n_all; i++)
        if (groups[i])
            add_members_bytes(dispatcher, groups[i], (int64_t)bytes - cached->bytes);
    cached->bytes = bytes;
    cached->charged = slot->charge.bytes;
}

static struct group *group_new(struct dispatch *dispatcher, const struct route *route,
                               fingerprint fp, struct labels labels, const struct alert_slot *first)
{
    struct group *group = MEM_NEW(struct group);
    group->route = route;
    group->fp = fp;
    group->id = dispatch_group_id(route->id, fp);

    buf_reset(&dispatcher->text);
    route_group_key_write(&dispatcher->text, route, labels);
    group->identity = dispatch_group_identity_new(labels, buf_view(&dispatcher->text));
    group->log_id = dispatch_log_id(group->identity->key, route->receiver);
    int_map64_add(&dispatcher->departures.groups_by_log, group->log_id, 1);
    dispatcher->memory.bytes += group_cost(dispatcher, group);
    OBSERVE(dispatcher, group_created, group, &group->observed);

    MEM_RESERVE(dispatcher->groups, dispatcher->groups_capacity, dispatcher->groups_count + 1);
    group->index = dispatcher->groups_count;
    dispatcher->groups[dispatcher->groups_count++] = group;
    const struct group *previous = map64_put(&dispatcher->by_route[route->index], fp, group);
    ASSERT(!previous); /* G1 */

    mono_ms tick;
    group->is_rerouted = dispatcher->phase == PHASE_LOADING;
    if (!restore_timer(dispatcher, group, first, &tick))
        tick = first_tick(dispatcher, route, first);
    const struct group *leader =
        route->member ? dispatch_group_find(dispatcher, route->configured, fp) : NULL;
    group->is_rerouted |= leader && leader->is_rerouted;
    timer_arm(&dispatcher->timers, &group->timer, tick);
    journal_timer(dispatcher, group, /*removed=*/false);
    return group;
}

static void group_free(const struct dispatch *dispatcher, struct group *group)
{
    ASSERT(!group->flush && group->state != GROUP_QUEUED && !timer_is_armed(&group->timer));
    group_members_deinit(&group->members);
    dispatch_group_identity_release(group->identity);
    OBSERVE(dispatcher, group_freed, group->observed);
    mem_free(group->muted_by);
    mem_free(group);
}

/* Unlinks and frees an empty group of the current configuration. */
static void group_end(struct dispatch *dispatcher, struct group *group)
{
    ASSERT(group->members.count == 0); /* G4 */

    journal_timer(dispatcher, group, /*removed=*/true);
    timer_disarm(&dispatcher->timers, &group->timer);

    const struct group *listed =
        map64_remove(&dispatcher->by_route[group->route->index], group->fp);
    ASSERT(listed == group && dispatcher->groups[group->index] == group); /* G1 */
    struct group *last = dispatcher->groups[--dispatcher->groups_count];
    dispatcher->groups[group->index] = last;
    last->index = group->index;
    int_map64_add(&dispatcher->departures.groups_by_log, group->log_id, -1);
    dispatcher->memory.bytes -= group_cost(dispatcher, group);
    heap_remove(&dispatcher->memory.by_size, &group->by_size);
    group_free(dispatcher, group);
}

void dispatch_group_free_retired(struct dispatch *dispatcher, struct group *group)
{
    ASSERT(group->members.count > 0); /* G4 */
    struct restored_timer *timer = MEM_NEW(struct restored_timer);
    *timer = (struct restored_timer){ .due = wire_time_add_ms(dispatcher->wall,
                                                              group->tick.ms - dispatcher->now.ms),
                                      .flushed = group->flushed,
                                      .reload = true,
                                      .failing_since = group->failing_since };
    mem_free(map64_put(&dispatcher->timers_restored, group->id, timer));

    struct member_cursor cursor = { 0 };
    struct alert_slot *slot;
    while ((slot = group_members_next(&group->members, &cursor)) != NULL)
        alert_slot_release(slot);
    group_free(dispatcher, group);
}

/* ---- Membership ---- */

/* Returns true if a resolved alert has left this group before, or is too old to join it (rule 11 of
 * internals/alert-status.md). */
static bool is_old_resolution(const struct dispatch *dispatcher, const struct alert_slot *slot,
                              uint64_t group_id, bool ignores_age)
{
    if (alert_slot_state(slot, dispatcher->wall) != ALERT_RESOLVED)
        return false;
    const struct wire_time long_ago =
        wire_time_add_ms(dispatcher->wall, -dispatcher->options.alerts_gc_ms);
    if (!ignores_age && wire_time_cmp(slot->updated_at, long_ago) < 0 &&
        alert_slot_state(slot, long_ago) == ALERT_RESOLVED)
        return true;
    return alert_store_was_notified(dispatcher->alerts, slot, group_id);
}

static struct event_group event_group_of(const struct group *group)
{
    return (struct event_group){ .key = group->identity->key,
                                 .receiver = group->route->receiver,
                                 .labels = group->identity->labels };
}

/* Counts group_wait from the start of a copy that is older than this process, as the peers do. */
static void continue_group_wait(struct dispatch *dispatcher, struct group *group,
                                const struct alert_slot *copy)
{
    const wall_ms starts_at = wire_time_to_ms(copy->value->starts_at);
    const int64_t left_ms =
        starts_at + group->route->group_wait_ms - wire_time_to_ms(dispatcher->wall);
    if (starts_at < alert_store_started_at(dispatcher->alerts) && left_ms > 0)
        dispatch_group_flush_by(dispatcher, group, mono_add(dispatcher->now, left_ms));
}

/* Postpones the flush of a group that a copy has created or rejoined. If this replica has missed
 * the start of that alert, it may also have missed its inhibitor (rule 8 of
 * internals/alert-status.md). */
static void wait_for_exchange(struct dispatch *dispatcher, struct group *group,
                              const struct alert_slot *copy)
{
    const int64_t age_ms =
        wire_time_to_ms(dispatcher->wall) - wire_time_to_ms(copy->value->starts_at);
    if (age_ms > EXCHANGE_MS && !dispatch_group_is_due(group))
        timer_arm(&dispatcher->timers, &group->timer,
                  mono_max(timer_deadline(&group->timer), mono_add(dispatcher->now, EXCHANGE_MS)));
}

/* Flushes the group no later than Alertmanager would flush a group that it creates for this
 * update. Otherwise a group that only tocsin has kept would delay the alert by up to
 * group_interval. */
static void flush_like_new_group(struct dispatch *dispatcher, struct group *group,
                                 const struct alert_slot *slot, enum alert_origin origin,
                                 enum alert_change change)
{
    const bool starts_firing = change == ALERT_NEW || change == ALERT_FIRES_AGAIN;
    group->fired_since_flush |= starts_firing;

    /* The timer ends an additional flush (see flush_slice()), so it has to fire once more. */
    if (starts_firing && group->state == GROUP_FLUSHING_DUE &&
        notify_flush_is_additional(group->flush)) {
        dispatch_group_set_state(group, GROUP_FLUSHING);
        timer_arm(&dispatcher->timers, &group->timer, group->tick);
    }

    enum group_presence presence = starts_firing ? GROUP_ON_PEER : GROUP_NOWHERE;
    if (origin == ALERT_FROM_SENDER ||
        (origin == ALERT_FROM_DISK && alert_slot_state(slot, dispatcher->wall) != ALERT_STALE &&
         alert_store_was_received(dispatcher->alerts, slot)))
        presence = GROUP_HERE;
    if (presence <= group->presence)
        return;
    group->presence = presence;
    if (origin != ALERT_FROM_DISK)
        dispatch_group_flush_by(dispatcher, group, first_tick(dispatcher, group->route, slot));
    if (origin == ALERT_FROM_PEER) {
        continue_group_wait(dispatcher, group, slot);
        wait_for_exchange(dispatcher, group, slot);
    }
}

/* Adds an alert to the groups that it is missing from. A re-sent one is in all of them already. */
static void join_groups(struct dispatch *dispatcher, struct alert_slot *slot,
                        struct route_cache_entry *cached, enum alert_origin origin,
                        bool ignores_age)
{
    struct group **groups = dispatch_route_cache_groups(cached);
    for (size_t i = 0; i < cached->set->n_all && cached->groups != cached->set->n_all; i++) {
        if (groups[i])
            continue;

        const struct route *route = route_tree_at(dispatcher->config.routes, cached->set->v[i]);
        if (dispatch_derived_is_dormant(dispatcher, route))
            continue;
        arena_reset(&dispatcher->scratch);
        struct labels labels = route_group_labels(&dispatcher->scratch, route,
                                                  alert_labels(slot->value, &dispatcher->scratch));
        fingerprint fp = labels_fingerprint(labels);

        /* As in Alertmanager, a resolution that a sender repeats enters the group again. An old one
         * from a peer or the disk does not, but it still ends the incident. */
        if (origin != ALERT_FROM_SENDER &&
            is_old_resolution(dispatcher, slot, dispatch_group_id(route->id, fp), ignores_age)) {
            const struct alert_event flushed = { .kind = ALERT_FLUSHED, .route = route->state_id };
            if (route->kind == ROUTE_CONFIGURED)
                alert_store_apply(dispatcher->alerts, dispatcher->wall, slot, &flushed);
            continue;
        }

        struct group *group = map64_get(&dispatcher->by_route[route->index], fp);
        if (!group)
            group = group_new(dispatcher, route, fp, labels, slot);
        ASSERT(group->route == route && group->fp == fp); /* G1 */

        group_members_add(&group->members, slot);
        add_members_bytes(dispatcher, group, cached->bytes);
        OBSERVE(dispatcher, member_added, group);
        alert_slot_retain(slot);
        groups[i] = group;
        dispatch_departed_return(dispatcher, group, slot);

        const struct event_group event_group = event_group_of(group);
        if (route->kind == ROUTE_CONFIGURED)
            events_alert_grouped(dispatcher->options.events, dispatcher->wall, &event_group,
                                 slot->value, slot->ends_at);
        else
            dispatch_derived_alert_updated(dispatcher, group, slot, /*is_new=*/true);
        cached->groups++;
        dispatcher->version++;
    }
}

void dispatch_group_route(struct dispatch *dispatcher, struct alert_slot *slot,
                          enum alert_origin origin, enum alert_change change)
{
    struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);

    /* Reloading Prometheus would not change the members of Alertmanager's groups. */
    const struct route_cache_entry *before_reload =
        cached ? NULL : slot->cache[ALERT_CACHE_DISPATCH];
    const bool stays_member =
        dispatcher->reloaded_only_metrics && before_reload && before_reload->groups > 0;
    if (!cached)
        cached = cache_entry_new(dispatcher, slot);

    if (cached->groups == 0)
        slot->mark = ALERT_UNPROCESSED;

    struct group **groups = dispatch_route_cache_groups(cached);
    const bool starts_firing = change == ALERT_NEW || change == ALERT_FIRES_AGAIN;
    const size_t groups_before = cached->groups;

    /* The derived routes follow the configured ones in the set. */
    for (size_t i = cached->set->n; i < cached->set->n_all; i++)
        if (groups[i])
            dispatch_derived_alert_updated(dispatcher, groups[i], slot, starts_firing);

    if (cached->charged != slot->charge.bytes)
        update_rendering_bytes(dispatcher, slot, cached);

    join_groups(dispatcher, slot, cached, origin, stays_member);
    for (size_t i = 0; i < cached->set->n_all; i++)
        if (groups[i])
            flush_like_new_group(dispatcher, groups[i], slot, origin, change);

    /* A renewal from a sender cannot change the incident, but the state of a peer can. */
    const bool has_new_groups = cached->groups > groups_before;
    if (starts_firing || has_new_groups || origin != ALERT_FROM_SENDER)
        OBSERVE(dispatcher, incident_changed, slot, has_new_groups);
}

bool dispatch_has_member(const struct dispatch *dispatcher, const struct alert_slot *slot)
{
    const struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
    return cached && cached->groups > 0;
}

/* Returns true if the alert is in the group. A flush that began in the group's predecessor (D6 in
 * dispatch.c) may have resolved alerts that did not join again. */
static bool is_member(const struct dispatch *dispatcher, const struct group *group,
                      const struct alert_slot *slot)
{
    struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
    for (size_t i = 0; cached && i < cached->set->n_all; i++)
        if (dispatch_route_cache_groups(cached)[i] == group)
            return true;
    return false;
}

/* Removes an alert from the group. */
static void remove_member(struct dispatch *dispatcher, struct group *group, struct alert_slot *slot)
{
    struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
    ASSERT(cached && cached->groups > 0); /* G2 */

    struct group **membership = dispatch_route_cache_groups(cached);
    for (; *membership != group; membership++)
        ASSERT(membership + 1 < dispatch_route_cache_groups(cached) + cached->set->n_all); /* G2 */
    *membership = NULL;
    cached->groups--;

    bool was_in = group_members_remove(&group->members, slot);
    ASSERT(was_in); /* G2 */
    add_members_bytes(dispatcher, group, -(int64_t)cached->bytes);
    dispatcher->version++;

    const struct event_group event_group = event_group_of(group);
    if (group->route->kind == ROUTE_CONFIGURED)
        events_alert_resolved(dispatcher->options.events, dispatcher->wall, &event_group,
                              slot->value, slot->ends_at);
    alert_slot_release(slot);
}

/* ---- Flushes ---- */

/* Makes the queue the last one in the round-robin order. */
static void due_queue_schedule(struct due_turns *turns, struct due_queue *queue)
{
    ASSERT(!turns->first == !turns->last);
    queue->next = NULL;
    if (turns->last)
        turns->last->next = queue;
    else
        turns->first = queue;
    turns->last = queue;
}

static void enqueue_due(struct dispatch *dispatcher, struct group *group)
{
    /* Each route has one queue for first flushes and one for later ones. */
    struct due_groups *due = &dispatcher->due;
    struct due_turns *turns = group->flushed ? &due->later_flushes : &due->first_flushes;
    struct due_queue *queue = &due->queues[2 * group->route->index + (group->flushed ? 1 : 0)];
    if (!queue->first)
        due_queue_schedule(turns, queue);
    dispatch_group_set_state(group, GROUP_QUEUED);
    group->next_due = NULL;
    if (queue->first)
        queue->last->next_due = group;
    else
        queue->first = group;
    queue->last = group;
}

void dispatch_group_make_due(struct dispatch *dispatcher, struct group *group, mono_ms tick)
{
    group->tick = tick;
    dispatch_group_set_state(group, group->flush ? GROUP_FLUSHING_DUE : GROUP_DUE); /* G3 */
    if (group->state == GROUP_DUE)
        enqueue_due(dispatcher, group);
}

struct group *dispatch_group_pop_due(struct dispatch *dispatcher)
{
    struct due_groups *due = &dispatcher->due;
    const bool is_later =
        !due->first_flushes.first || (due->later_flush_is_next && due->later_flushes.first);
    due->later_flush_is_next = !is_later;

    struct due_turns *turns = is_later ? &due->later_flushes : &due->first_flushes;
    struct due_queue *queue = turns->first;
    if (!queue)
        return NULL;
    turns->first = queue->next;
    if (!turns->first)
        turns->last = NULL;

    struct group *group = queue->first;
    queue->first = group->next_due;
    if (queue->first)
        due_queue_schedule(turns, queue);
    return group;
}

void dispatch_group_flush_by(struct dispatch *dispatcher, struct group *group, mono_ms at)
{
    if (!dispatch_group_is_due(group) && mono_before(at, timer_deadline(&group->timer)))
        timer_arm(&dispatcher->timers, &group->timer, at);
}

struct group *dispatch_group_find(const struct dispatch *dispatcher, const struct route *route,
                                  fingerprint labels)
{
    if (dispatcher->phase != PHASE_RUNNING ||
        route->index >= route_tree_count_all(dispatcher->config.routes) ||
        route_tree_at(dispatcher->config.routes, route->index) != route)
        return NULL;
    return map64_get(&dispatcher->by_route[route->index], labels);
}

mono_ms dispatch_next_flush(const struct dispatch *dispatcher, const struct route *route,
                            fingerprint group_labels)
{
    const struct group *group = dispatch_group_find(dispatcher, route, group_labels);
    const mono_ms with_owner = route->kind == ROUTE_MEMBER
                                   ? dispatch_next_flush(dispatcher, route->owner, group_labels)
                                   : MONO_NEVER;
    if (!group)
        return with_owner;
    return mono_min(with_owner,
                    group->state == GROUP_WAITING ? timer_deadline(&group->timer) : group->tick);
}

bool dispatch_group_report(struct dispatch *dispatcher, const struct group *group,
                           struct alert_slot *slot, struct alert_event event)
{
    event.route = group->route->state_id;
    const bool changed = alert_store_apply(dispatcher->alerts, dispatcher->wall, slot, &event);
    OBSERVE(dispatcher, incident_changed, slot, /*has_new_groups=*/false);
    return changed;
}

struct notify_alert dispatch_group_describe_member(const struct dispatch *dispatcher,
                                                   const struct group *group,
                                                   struct alert_slot *slot, struct wire_time now)
{
    return (struct notify_alert){
        .slot = slot,
        .updated_at = slot->updated_at,
        .state = alert_slot_state(slot, now),
        .may_not_page = group->is_rerouted && alert_store_awaits_rule(dispatcher->alerts, slot),
        .reopened_at =
            alert_incident_route(&slot->reports->incident, group->route->state_id)->reopened_at,
    };
}

/* Reads a member for the flush that is starting, and takes a reference to it. */
static struct notify_alert read_member(struct dispatch *dispatcher, struct group *group,
                                       struct alert_slot *slot)
{
    alert_slot_retain(slot);
    const struct notify_alert alert =
        dispatch_group_describe_member(dispatcher, group, slot, dispatcher->wall);
    if (group->route->kind == ROUTE_CONFIGURED &&
        (alert.state != ALERT_FIRING || slot->reports->incident.routes_count > 0))
        dispatch_group_report(dispatcher, group, slot,
                              (struct alert_event){ .kind = ALERT_FLUSHED });
    if (alert.state == ALERT_FIRING)
        dispatch_derived_rewind_steps(dispatcher, group, slot);
    return alert;
}

/* Returns which Alertmanager would have the group during the flush that is starting. It lacks the
 * alerts that are stale or were not posted to it. */
static enum group_presence presence_of(const struct dispatch *dispatcher, const struct group *group,
                                       const struct notify_alert *alerts, size_t n)
{
    bool any_firing = false, any_resolved = false;
    for (size_t i = 0; i < n; i++) {
        const bool fires = alerts[i].state == ALERT_FIRING;
        if (fires && alert_store_was_received(dispatcher->alerts, alerts[i].slot))
            return GROUP_HERE;
        any_firing |= fires;
        any_resolved |= alerts[i].state == ALERT_RESOLVED;
    }
    if (any_firing)
        return GROUP_ON_PEER;
    return any_resolved ? group->presence : GROUP_NOWHERE;
}

/* Reports the ends that a delivery has read after its flush began. */
static void report_later_ends(struct dispatch *dispatcher, const struct group *group)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(group->flush, &n);
    for (size_t i = 0; group->route->kind == ROUTE_CONFIGURED && i < n; i++)
        if (alerts[i].end.value && alerts[i].state != ALERT_RESOLVED)
            dispatch_group_report(dispatcher, group, alerts[i].slot,
                                  (struct alert_event){ .kind = ALERT_FLUSHED });
}

struct group *dispatch_group_reliever(const struct dispatch *dispatcher, const struct group *group,
                                      const struct alert_slot *member, enum group_duty duty)
{
    const struct route *route = group->route;
    const struct wire_time at = wire_time_from_ms(group->checked_at);
    struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, member);
    if (!cached || route_is_open_at(route, at))
        return nullptr;
    for (size_t i = 0; i < cached->set->n_all; i++) {
        struct group *other = dispatch_route_cache_groups(cached)[i];
        if (!other || other->route->state_id != route->state_id ||
            !route_is_open_at(other->route, at))
            continue;
        if (duty == DUTY_STEPS ? other->route->step > 0
                               : str_eq(other->identity->key, group->identity->key))
            return other;
    }
    return nullptr;
}

/* Returns true if another group is responsible for the log entries of a flush that is starting.
 * That group may lack the alerts that have ended, and it takes over a failed delivery at once. */
static bool hand_over_log(struct dispatch *dispatcher, const struct group *group,
                          const struct notify_alert *alerts, size_t n)
{
    if (route_is_open_at(group->route, dispatcher->wall))
        return false;
    struct group *other = nullptr;
    for (size_t i = 0; i < n && !other; i++)
        other = dispatch_group_reliever(dispatcher, group, alerts[i].slot, DUTY_LOG);
    if (other && group->failed)
        dispatch_group_flush_by(dispatcher, other, dispatcher->now);
    return other != nullptr;
}

void dispatch_group_progress(void *arg, void *owner, enum notify_progress progress)
{
    struct group *group = owner;
    if (progress == NOTIFY_PROGRESS_ADDITIONAL)
        group->presence = GROUP_NOWHERE;
    if (progress == NOTIFY_PROGRESS_NEEDED)
        report_later_ends(arg, group);
    if (progress == NOTIFY_PROGRESS_FILTERED)
        OBSERVE((struct dispatch *)arg, flush_filtered, group, group->flush);
    dispatch_derived_progress(arg, group, progress);
}

/* Adds the alerts of a flush to the groups of the members that have come on duty, or soon will. */
static void wake_members(struct dispatch *dispatcher, const struct route *route,
                         const struct notify_alert *alerts, size_t n)
{
    bool has_members = false;
    for (uint32_t i = 0; i < route->derived_count && !has_members; i++)
        has_members = route_tree_at(dispatcher->config.routes, route->derived_first + i)->member;

    for (size_t i = 0; has_members && i < n; i++) {
        if (alerts[i].state == ALERT_RESOLVED)
            continue;
        struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, alerts[i].slot);
        const size_t groups_before = cached->groups;
        join_groups(dispatcher, alerts[i].slot, cached, ALERT_FROM_DISK, /*ignores_age=*/false);
        if (cached->groups > groups_before)
            OBSERVE(dispatcher, incident_changed, alerts[i].slot, /*has_new_groups=*/true);
    }
}

struct notify_flush_spec dispatch_group_spec(struct dispatch *dispatcher, struct group *group)
{
    const struct route *route = group->route;
    return (struct notify_flush_spec){
        .owner = group,
        .state_id = route->state_id,
        .is_additional = group->presence == GROUP_NOWHERE,
        .follows_failure = group->failed,
        .receivers = dispatcher->config.receivers,
        .receiver = route->receiver_index,
        .group_key = group->identity->key,
        .group_labels = group->identity->labels,
        .route_labels = route->labels,
        .origin = route_notification_origin(route),
        .matchers = &route->matchers,
        .active = route->active,
        .active_count = route->active_count,
        .mute = route->mute,
        .mute_count = route->mute_count,
        .repeat_interval_ms = route->repeat_interval_ms,
        .timeout_ms = route_flush_timeout_ms(route),
        .tick = wire_time_add_ms(dispatcher->wall, group->tick.ms - dispatcher->now.ms),
        .taken = dispatcher->wall,
        .inhibitor = dispatcher->inhibitor,
        .progress = dispatch_group_progress,
        .arg = dispatcher,
    };
}

void dispatch_group_start_flush(struct dispatch *dispatcher, struct group *group)
{
    ASSERT(group->state == GROUP_QUEUED); /* G3 */
    ASSERT(group->members.count > 0);     /* G4 */

    const struct route *route = group->route;
    dispatch_group_set_state(group, GROUP_FLUSHING);
    group->flushed = true;
    group->fired_since_flush = false;
    group->needed_at = 0;
    group->checked_before = group->checked_at;
    group->checked_at = wire_time_to_ms(dispatcher->wall);
    OBSERVE(dispatcher, flush_begins, group);

    /* Return to the schedule (G5). late_ms is negative if this flush is early. */
    int64_t late_ms = 0;
    if (group->is_out_of_turn && dispatcher->has_peers)
        late_ms = (dispatcher->now.ms - group->regular_tick.ms) % route->group_interval_ms;
    group->is_out_of_turn = false;
    timer_arm(
        &dispatcher->timers, &group->timer,
        mono_add(dispatcher->now, late_ms < 0 ? -late_ms : route->group_interval_ms - late_ms));

    struct notify_alert *alerts = mem_alloc_array(group->members.count, sizeof *alerts);
    size_t n = 0;
    struct member_cursor cursor = { 0 };
    struct alert_slot *slot;
    while ((slot = group_members_next(&group->members, &cursor)) != NULL)
        alerts[n++] = read_member(dispatcher, group, slot);
    ASSERT(n == group->members.count);
    group->presence = presence_of(dispatcher, group, alerts, n);

    wake_members(dispatcher, route, alerts, n);
    const bool is_derived = route->kind != ROUTE_CONFIGURED;
    if (is_derived)
        dispatch_derived_flush_started(dispatcher, group, alerts, n);
    else
        OBSERVE(dispatcher, members_read, group, alerts, n);

    /* With a timer phase of its own, a step could send an end that its route never finds. */
    dispatch_derived_flush_now(dispatcher, group);

    struct notify_flush_spec spec = dispatch_group_spec(dispatcher, group);
    spec.is_relieved = hand_over_log(dispatcher, group, alerts, n);
    if (is_derived)
        dispatch_derived_complete_spec(dispatcher, group, &spec);
    spec.departed_count = dispatch_departed_append(dispatcher, group->log_id, &alerts, n);
    group->flush = notifier_flush(dispatcher->notifier, dispatcher->now, &spec, alerts,
                                  n + spec.departed_count);
}

/* Replaces the names of the time intervals that mute the group with a copy of `names`. */
static void set_muted_by(struct group *group, const struct str *names, size_t n)
{
    ASSERT(!group->muted_by == !group->muted_by_count);
    if (n == 0 && !group->muted_by)
        return;

    mem_free(group->muted_by);
    group->muted_by = NULL;
    group->muted_by_count = n;
    if (n == 0)
        return;

    size_t bytes = 0;
    for (size_t i = 0; i < n; i++)
        bytes += names[i].n;
    group->muted_by = mem_alloc(n * sizeof *names + bytes);
    char *text = (char *)(group->muted_by + n);
    for (size_t i = 0; i < n; i++)
        group->muted_by[i] = str_copy_to(&text, names[i]);
}

/* Returns true if a resolved alert was updated during its flush. A peer's copy of the resolution
 * does not count, because Alertmanager would not keep the group for it. */
static bool was_updated(const struct notify_alert *alert)
{
    const struct alert_slot *slot = alert->slot;
    if (wire_time_cmp(alert->updated_at, slot->updated_at) == 0)
        return false;
    return !alert_reports_newest(slot->reports)->is_copy ||
           slot->reports->local.fired_at > wire_time_to_ms(alert->updated_at);
}

/* Removes the resolved alerts of a finished flush that were not updated during it. Removing an
 * updated one would lose a change that the flush has not sent. */
static void remove_resolved_members(struct dispatch *dispatcher, struct group *group,
                                    const struct notify_flush *flush)
{
    size_t n, kept_only_by_tocsin = 0;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    for (const struct notify_alert *alert = alerts; alert < alerts + n; alert++) {
        struct alert_slot *slot = alert->slot;
        if (alert->state == ALERT_FIRING ||
            alert_slot_state(slot, dispatcher->wall) == ALERT_FIRING ||
            !is_member(dispatcher, group, slot))
            continue;
        if (alert->state == ALERT_STALE || (alert->is_owed && notify_flush_ok(flush))) {
            kept_only_by_tocsin++;
            continue;
        }
        if (alert->is_owed || was_updated(alert) ||
            alert_slot_state(slot, dispatcher->wall) != ALERT_RESOLVED)
            continue;
        remove_member(dispatcher, group, slot);

        /* As in Alertmanager, a reload gives a muted resolution another chance. */
        if (!alert->muted && alert->end.kind != ALERT_END_FORGOTTEN)
            alert_store_mark_notified(dispatcher->alerts, slot, group->id);
    }

    if (kept_only_by_tocsin == group->members.count)
        group->presence = GROUP_NOWHERE;
}

/* Removes the alerts that are not open from the group of a member that is off duty. That waits for
 * a second flush, because the log entry of a peer's last page may still be on its way. */
static void remove_dormant_members(struct dispatch *dispatcher, struct group *group,
                                   const struct notify_flush *flush)
{
    const bool was_dormant = group->was_dormant;
    group->was_dormant = dispatch_derived_is_dormant(dispatcher, group->route);
    if (!was_dormant || !group->was_dormant)
        return;

    const struct notify_known known = dispatch_derived_read_known(dispatcher, group);
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    for (size_t i = 0; i < n; i++)
        if (!notify_known_has(&known, alerts[i].slot->value->nflog_hash) &&
            is_member(dispatcher, group, alerts[i].slot))
            remove_member(dispatcher, group, alerts[i].slot);
}

void dispatch_group_flush_done(struct dispatch *dispatcher, struct group *group,
                               struct notify_flush *flush)
{
    ASSERT(group->flush == flush); /* G3 */
    dispatch_group_take_flush(group);

    bool ran;
    size_t n;
    const struct str *names = notify_flush_muted_by(flush, &n, &ran);
    if (ran)
        set_muted_by(group, names, n);

    dispatch_derived_flush_done(dispatcher, group, flush);
    OBSERVE(dispatcher, flush_done, group, flush);

    remove_resolved_members(dispatcher, group, flush);
    remove_dormant_members(dispatcher, group, flush);
    dispatch_departed_flush_done(dispatcher, group, flush);

    if (group->members.count == 0) {
        group_end(dispatcher, group);
        return;
    }

    /* After a failure, the journal keeps the old flush time, so a restart retries at once. */
    group->failed = !notify_flush_ok(flush);
    if (!group->failed)
        journal_timer(dispatcher, group, /*removed=*/false);

    /* The timer fired during the flush, when the group could not be queued (G3). */
    if (group->state == GROUP_DUE)
        enqueue_due(dispatcher, group);
}
