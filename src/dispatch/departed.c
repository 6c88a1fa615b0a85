/* Resolves the alerts that are open at an integration to which no route sends them any more (rule
 * 10 of docs/developers/internals/alert-status.md).
 *
 * The notification log is the only record of them, so it is searched after each configuration has
 * been loaded. They then take part in the flushes for their log entries as muted alerts. If a group
 * has those entries, they join its flushes, because their resolution must not close what is still
 * firing there. Otherwise they are flushed alone, with the timers of the root route. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "notify/pipeline/open_alerts.h"

static constexpr size_t SLICE = 4000; /* The alerts of one step. */
static constexpr size_t ENTRY_COST = 4;
static constexpr size_t FLUSHES_PER_STEP = 16;

/* The alerts that have departed from one group. */
struct departure {
    struct timer_entry timer;
    uint64_t log_id;
    struct group_identity *identity;
    size_t receiver;
    struct map64 slots;         /* By fingerprint, each with a reference. */
    struct notify_flush *flush; /* The flush in progress that has only these alerts, or NULL. */
};

static void departure_free(struct dispatch *dispatcher, struct departure *departure)
{
    struct alert_slot *slot;
    for (size_t i = 0; (slot = map64_next(&departure->slots, &i)) != nullptr;)
        alert_slot_release(slot);
    map64_deinit(&departure->slots);
    timer_disarm(&dispatcher->departures.timers, &departure->timer);
    dispatch_group_identity_release(departure->identity);
    dispatcher->memory.bytes -= ALERT_GROUP_BYTES;
    mem_free(departure);
}

static void end_search(struct departures *all)
{
    int_map64_deinit(&all->fingerprints);
    map_deinit(&all->receivers);
    all->is_searching = false;
    all->alert_cursor = 0;
    all->entry_cursor = 0;
}

void dispatch_departed_reset(struct dispatch *dispatcher, struct notify_out *out)
{
    struct departures *all = &dispatcher->departures;
    struct departure *departure;
    for (size_t i = 0; (departure = map64_next(&all->by_log, &i)) != nullptr;) {
        if (departure->flush)
            notifier_abandon(dispatcher->notifier, departure->flush, out);
        departure_free(dispatcher, departure);
    }
    map64_deinit(&all->by_log);
    timer_heap_deinit(&all->timers);
    end_search(all);
}

/* ---- The search ---- */

/* Returns true unless it is known that no route sends the alert to the entries with this ID. */
static bool is_routed(struct dispatch *dispatcher, const struct alert_slot *slot, uint64_t log_id)
{
    struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
    if (!cached)
        return true;
    struct group **groups = dispatch_route_cache_groups(cached);
    for (size_t i = 0; i < cached->set->n_all; i++)
        if (groups[i] && groups[i]->log_id == log_id)
            return true;

    /* An old resolution has routes, but no groups. */
    struct arena *scratch = &dispatcher->scratch;
    for (size_t i = 0; i < cached->set->n_all; i++) {
        const struct route *route = route_tree_at(dispatcher->config.routes, cached->set->v[i]);
        if (groups[i] || dispatch_derived_is_dormant(dispatcher, route))
            continue;
        buf_reset(&dispatcher->text);
        route_group_key_write(
            &dispatcher->text, route,
            route_group_labels(scratch, route, alert_labels(slot->value, scratch)));
        if (dispatch_log_id(buf_view(&dispatcher->text), route->receiver) == log_id)
            return true;
    }
    return false;
}

static void add_departed(struct dispatch *dispatcher, struct str group_key,
                         const struct notify_receiver *receiver, struct alert_slot *slot)
{
    struct departures *all = &dispatcher->departures;
    const uint64_t log_id = dispatch_log_id(group_key, receiver->name);
    struct departure *departure = map64_get(&all->by_log, log_id);
    if (!departure) {
        departure = MEM_NEW(struct departure);
        departure->log_id = log_id;
        departure->identity = dispatch_group_identity_new(
            route_labels_of_key(&dispatcher->scratch, group_key), group_key);
        departure->receiver = (size_t)(receiver - dispatcher->config.receivers->v);
        map64_put(&all->by_log, log_id, departure);
        timer_arm(&all->timers, &departure->timer, dispatcher->now);
        dispatcher->memory.bytes += ALERT_GROUP_BYTES;
    }
    if (!map64_put(&departure->slots, slot->fp, slot))
        alert_slot_retain(slot);
}

/* Returns the configured receiver that still has the integration of an entry, or NULL. */
static const struct notify_receiver *receiver_of(const struct departures *all,
                                                 const struct nflog_receiver *logged)
{
    const struct notify_receiver *receiver = map_get(&all->receivers, logged->name);
    for (size_t i = 0; receiver && i < receiver->n; i++)
        if (receiver->v[i].idx == logged->idx &&
            str_eq(str_c(receiver->v[i].name), logged->integration))
            return receiver;
    return nullptr;
}

/* Returns the number of alerts that it has examined. */
static size_t search_entry(struct dispatch *dispatcher, struct nflog_entry *entry)
{
    const struct departures *all = &dispatcher->departures;
    const struct notify_receiver *receiver = receiver_of(all, &entry->receiver);
    if (!receiver)
        return 0;

    open_alerts_sort(&dispatcher->scratch, entry);
    const struct nflog_hashes known =
        open_alerts_add_known(&dispatcher->scratch, entry, (struct nflog_hashes){});
    const uint64_t log_id = dispatch_log_id(entry->group_key, receiver->name);
    for (size_t i = 0; i < known.n; i++) {
        struct alert_slot *slot =
            alert_store_get(dispatcher->alerts, int_map64_get(&all->fingerprints, known.v[i]));
        if (slot && !is_routed(dispatcher, slot, log_id) && open_alerts_has(entry, known.v[i]))
            add_departed(dispatcher, entry->group_key, receiver, slot);
    }
    return known.n;
}

/* The log names alerts by another hash than the store, so all alerts are indexed first. */
static void search_slice(struct dispatch *dispatcher)
{
    struct departures *all = &dispatcher->departures;
    const struct notify_receivers *receivers = dispatcher->config.receivers;
    for (size_t i = all->receivers.count; i < receivers->n + receivers->unused_count; i++)
        map_put(&all->receivers, receivers->v[i].name, discard_const(&receivers->v[i]));

    size_t work = 0;
    for (; work < SLICE && all->entry_cursor == 0 && nflog_count(dispatcher->log) > 0; work++) {
        const struct alert_slot *slot = alert_store_next(dispatcher->alerts, &all->alert_cursor);
        if (!slot)
            break;
        int_map64_put(&all->fingerprints, slot->value->nflog_hash, slot->fp);
    }

    while (work < SLICE) {
        struct nflog_entry entry;
        arena_reset(&dispatcher->scratch);
        if (!nflog_next(dispatcher->log, &dispatcher->scratch, &all->entry_cursor, &entry)) {
            end_search(all);
            return;
        }
        work += ENTRY_COST + search_entry(dispatcher, &entry);
    }
}

/* ---- Flushes ---- */

size_t dispatch_departed_append(struct dispatch *dispatcher, uint64_t log_id,
                                struct notify_alert **alerts, size_t n)
{
    const struct departure *departure = map64_get(&dispatcher->departures.by_log, log_id);
    if (!departure)
        return 0;
    *alerts = mem_realloc_array(*alerts, n + departure->slots.count, sizeof **alerts);
    struct alert_slot *slot;
    for (size_t i = 0; (slot = map64_next(&departure->slots, &i)) != nullptr;) {
        alert_slot_retain(slot);
        (*alerts)[n++] = (struct notify_alert){ .slot = slot,
                                                .updated_at = slot->updated_at,
                                                .state = alert_slot_state(slot, dispatcher->wall),
                                                .muted = true };
    }
    return departure->slots.count;
}

static void start_flush(struct dispatch *dispatcher, struct departure *departure)
{
    const struct route *root = route_tree_at(dispatcher->config.routes, 0);
    struct notify_alert *alerts = nullptr;
    const size_t n = dispatch_departed_append(dispatcher, departure->log_id, &alerts, 0);
    const struct notify_flush_spec spec = { .owner = departure,
                                            .receivers = dispatcher->config.receivers,
                                            .is_additional = true,
                                            .departed_count = n,
                                            .receiver = departure->receiver,
                                            .group_key = departure->identity->key,
                                            .group_labels = departure->identity->labels,
                                            .route_labels = root->labels,
                                            .matchers = &root->matchers,
                                            .repeat_interval_ms = root->repeat_interval_ms,
                                            .timeout_ms = route_flush_timeout_ms(root),
                                            .tick = dispatcher->wall,
                                            .taken = dispatcher->wall,
                                            .inhibitor = dispatcher->inhibitor };
    departure->flush = notifier_flush(dispatcher->notifier, dispatcher->now, &spec, alerts, n);
}

static void arm_timer(struct dispatch *dispatcher, struct departure *departure, mono_ms from)
{
    const int64_t interval_ms = route_tree_at(dispatcher->config.routes, 0)->group_interval_ms;
    timer_arm(&dispatcher->departures.timers, &departure->timer, mono_add(from, interval_ms));
}

void dispatch_departed_step(struct dispatch *dispatcher)
{
    struct departures *all = &dispatcher->departures;
    if (all->is_searching)
        search_slice(dispatcher);

    for (size_t i = 0; i < FLUSHES_PER_STEP; i++) {
        struct timer_entry *expired = timer_pop(&all->timers, dispatcher->now);
        if (!expired)
            return;

        /* The timer of a flush in progress is armed when that ends. */
        struct departure *departure = container_of(expired, struct departure, timer);
        if (departure->flush)
            continue;
        arm_timer(dispatcher, departure, dispatcher->now);
        if (int_map64_get(&all->groups_by_log, departure->log_id) == 0)
            start_flush(dispatcher, departure);
    }
}

void dispatch_departed_return(struct dispatch *dispatcher, const struct group *group,
                              struct alert_slot *slot)
{
    struct departure *departure = map64_get(&dispatcher->departures.by_log, group->log_id);
    if (!departure || !map64_remove(&departure->slots, slot->fp))
        return;
    alert_slot_release(slot);
    if (departure->slots.count == 0 && !departure->flush) {
        map64_remove(&dispatcher->departures.by_log, departure->log_id);
        departure_free(dispatcher, departure);
    }
}

void dispatch_departed_flush_done(struct dispatch *dispatcher, const struct group *group,
                                  const struct notify_flush *flush)
{
    struct departures *all = &dispatcher->departures;
    struct departure *departure =
        group ? map64_get(&all->by_log, group->log_id) : notify_flush_owner(flush);
    if (!departure)
        return;
    if (!group)
        departure->flush = nullptr;

    size_t n;
    const struct notify_alert *alerts = notify_flush_departed(flush, &n);
    for (size_t i = 0; i < n; i++)
        if (alerts[i].state == ALERT_RESOLVED && !alerts[i].is_owed &&
            map64_remove(&departure->slots, alerts[i].slot->fp))
            alert_slot_release(alerts[i].slot);

    if (departure->flush)
        return;
    if (departure->slots.count == 0) {
        map64_remove(&all->by_log, departure->log_id);
        departure_free(dispatcher, departure);
    } else if (group) {
        arm_timer(dispatcher, departure, group->tick);
    } else if (!timer_is_armed(&departure->timer)) {
        timer_arm(&all->timers, &departure->timer, dispatcher->now);
    }
}
