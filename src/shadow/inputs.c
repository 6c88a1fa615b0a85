/* Finds the route of a log entry, and converts the rows of a view into samples. */
#include "shadow/inputs.h"

#include "base/map.h"
#include "base/minmax.h"

/* ---- Routes ---- */

static bool is_time_muted(const struct route *route, int64_t unix_s)
{
    return notify_schedule_at(route_schedule(route), (struct wire_time){ unix_s, 0 },
                              /*arena=*/NULL, /*names=*/NULL) != SCHEDULE_OPEN;
}

/* Returns the integration to which the route sends the entry's group, or NULL. */
static const struct notify_integration *find_integration(const struct route *route,
                                                         const struct notify_receivers *receivers,
                                                         const struct nflog_entry *entry)
{
    if (!str_eq(route->receiver, entry->receiver.name) ||
        !str_starts(entry->group_key, route->key) ||
        !str_starts(str_from(entry->group_key, route->key.n), STR(":")))
        return NULL;

    const struct notify_receiver *receiver = &receivers->v[route->receiver_index];
    for (size_t i = 0; i < receiver->n; i++)
        if (receiver->v[i].idx == entry->receiver.idx &&
            str_eq(str_c(receiver->v[i].name), entry->receiver.integration))
            return &receiver->v[i];
    return NULL;
}

static struct shadow_route intervals_of(const struct route *route)
{
    return (struct shadow_route){ .kind = SHADOW_ROUTE_ABSENT,
                                  .flush_ms =
                                      max_i64(route->group_wait_ms, route->group_interval_ms),
                                  .wait_ms = route->group_wait_ms,
                                  .interval_ms = route->group_interval_ms,
                                  .repeat_ms = route->repeat_interval_ms,
                                  .send_resolved = true };
}

struct shadow_route shadow_find_route(const struct shadow_compare *compare,
                                      const struct route_tree *routes,
                                      const struct notify_receivers *receivers,
                                      const struct nflog_entry *entry)
{
    /* Sibling routes can share their key and receiver, typically with different time intervals. The
     * one that is least muted has then sent the notification. */
    struct shadow_route best = intervals_of(route_tree_at(routes, 0));
    for (size_t i = 0; i < route_tree_count_all(routes); i++) {
        const struct route *route = route_tree_at(routes, i);
        const struct notify_integration *integration = find_integration(route, receivers, entry);
        if (!integration)
            continue;

        struct shadow_route found = intervals_of(route);
        found.kind =
            route->kind == ROUTE_CONFIGURED ? SHADOW_ROUTE_CONFIGURED : SHADOW_ROUTE_DERIVED;
        found.send_resolved = integration->send_resolved;
        found.resolves_muted = integration->resolves_muted;

        const int64_t at_s = entry->timestamp.s;
        const int64_t window_s = shadow_compare_window_ms(compare, found.flush_ms) / 1000;
        const bool is_muted = is_time_muted(route, at_s);
        if (is_muted != is_time_muted(route, at_s - window_s) ||
            is_muted != is_time_muted(route, at_s + window_s))
            found.time_muted = SHADOW_MUTED_PARTLY;
        else if (is_muted)
            found.time_muted = SHADOW_MUTED_ALWAYS;

        if (best.kind == SHADOW_ROUTE_ABSENT || found.time_muted < best.time_muted)
            best = found;
    }
    return best;
}

/* ---- Alerts ---- */

static void describe_alert(struct shadow_compare *compare, const struct route_tree *routes,
                           const struct dispatch_alert_row *row)
{
    struct arena arena;
    struct buf text = { 0 }, group_key = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct labels labels = alert_labels(row->alert, &arena);
    labels_write(&text, labels);
    shadow_compare_describe_alert(compare, row->alert->nflog_hash, buf_view(&text));

    /* row->routes is not set while a reload is routing the alerts. */
    uint32_t *indexes = arena_alloc_array(&arena, route_tree_count(routes), sizeof *indexes);
    const size_t count = route_tree_match(routes, labels, indexes, route_tree_count(routes));
    for (size_t i = 0; i < count; i++) {
        const struct route *route = route_tree_at(routes, indexes[i]);
        buf_reset(&group_key);
        route_group_key_write(&group_key, route, route_group_labels(&arena, route, labels));
        shadow_compare_add_destination(compare, row->alert->nflog_hash, route->receiver,
                                       buf_view(&group_key));
    }

    buf_deinit(&text);
    buf_deinit(&group_key);
    arena_deinit(&arena);
}

static unsigned state_of(const struct dispatch_alert_row *row, wall_ms now,
                         const struct map *old_silences)
{
    unsigned state = row->inhibited ? SHADOW_INHIBITED : 0;
    if (row->stale)
        state |= SHADOW_STALE;
    else if (wire_time_to_ms(row->ends_at) > now)
        state |= SHADOW_FIRING;

    for (size_t i = 0; i < row->silenced_by_count; i++)
        if (map_get(old_silences, row->silenced_by[i]))
            return state | SHADOW_SILENCED;
    return row->silenced_by_count > 0 ? state | SHADOW_NEWLY_SILENCED : state;
}

static bool is_builtin(const struct alert *alert)
{
    const struct str name = alert_label_value(alert, STR("alertname"));
    return str_starts(name, STR("Tocsin")) || str_eq(name, STR("HeartbeatMissed"));
}

void shadow_sample_alerts(struct shadow_compare *compare, const struct shadow_views *views)
{
    const struct dispatch_view *view = views->alerts;
    struct map old_silences = { 0 }; /* A set of IDs. */
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(views->silences, &cursor)) != NULL;) {
        if (wire_time_to_ms(silence->updated_at) < views->now - views->silence_spread_ms)
            (void)map_put(&old_silences, silence->id, &old_silences);
    }

    struct map64 rows = { 0 }; /* By fingerprint. */
    for (size_t i = 0; i < view->alerts_count; i++)
        (void)map64_put(&rows, view->alerts[i].alert->fp, &view->alerts[i]);

    for (size_t i = 0; i < view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[i];
        const struct dispatch_alert_row *source =
            row->inhibited ? map64_get(&rows, row->inhibited_by) : NULL;
        const struct shadow_sample sample = {
            .hash = row->alert->nflog_hash,
            .began_at = row->incident.began_at,
            .updated_at = wire_time_to_ms(row->updated_at),
            .state = state_of(row, views->now, &old_silences),
            .inhibited_later = source && source->incident.began_at > row->incident.began_at,
            .is_builtin = is_builtin(row->alert),
            .was_postponed = row->was_postponed,
        };
        if (shadow_compare_sample_alert(compare, views->now, &sample) || views->routes_changed)
            describe_alert(compare, view->routes, row);
    }

    map64_deinit(&rows);
    map_deinit(&old_silences);
}
