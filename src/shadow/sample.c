/* Samples the shadow's alerts: their groups, whether they fire, and what mutes them.
 *
 * A flush can see a state that lasted less than a poll interval. The start times of alerts and
 * silences show whether an alert may have fired without being muted between two samples. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"

struct sampler {
    struct shadow_compare *compare;
    const struct dispatch_view *view;
    bool routes_changed;
    struct map64 rows;            /* By fingerprint. */
    struct int_map silences_from; /* By ID, the time from which every member applies a silence. */
};

void shadow_write_alert(struct buf *out, const struct alert *alert)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct labels labels = alert_labels(alert, &arena);
    const size_t start = out->n;

    buf_byte(out, '{');
    for (size_t i = 0; i < labels.n; i++) {
        const size_t before = out->n;
        if (before > start + 1)
            buf_c(out, ", ");
        matcher_write(out, &(struct matcher){ .op = MATCH_EQ,
                                              .name = labels.v[i].name,
                                              .value = labels.v[i].value });
        if (out->n - start >= SHADOW_TEXT_BYTES_MAX)
            out->n = before;
    }
    buf_byte(out, '}');
    arena_deinit(&arena);
}

/* Finds the groups of an alert. The view does not have them while a reload routes the alerts. */
static void route_alert(struct shadow_compare *compare, struct tracked_alert *tracked,
                        const struct alert *alert)
{
    struct arena arena;
    struct buf key = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct labels labels = alert_labels(alert, &arena);
    const size_t routes_count = route_tree_count(compare->routes);
    uint32_t *indexes = arena_alloc_array(&arena, routes_count, sizeof *indexes);
    const size_t count = route_tree_match(compare->routes, labels, indexes, routes_count);

    buf_reset(&tracked->receivers);
    mem_free(tracked->destinations);
    tracked->destinations = mem_alloc_array(count, sizeof *tracked->destinations);
    tracked->destinations_count = count;
    for (size_t i = 0; i < count; i++) {
        const struct route *route = route_tree_at(compare->routes, indexes[i]);
        buf_printf(&tracked->receivers, "%s\"%.*s\"", i ? ", " : "", STR_ARG(route->receiver));
        buf_reset(&key);
        route_group_key_write(&key, route, route_group_labels(&arena, route, labels));
        tracked->destinations[i].route = route;
        tracked->destinations[i].group = shadow_group_of(compare, route->receiver, buf_view(&key));
    }
    buf_deinit(&key);
    arena_deinit(&arena);
}

static struct tracked_alert *track_alert(const struct sampler *sampler, const struct alert *alert)
{
    struct shadow_compare *compare = sampler->compare;
    struct tracked_alert *tracked = map64_get(&compare->alerts, alert->nflog_hash);
    if (!tracked) {
        const struct str name = alert_label_value(alert, STR("alertname"));
        tracked = MEM_NEW(struct tracked_alert);
        tracked->is_builtin =
            str_starts(name, STR("Tocsin")) || str_eq(name, STR("HeartbeatMissed"));
        shadow_write_alert(&tracked->labels, alert);
        (void)map64_put(&compare->alerts, alert->nflog_hash, tracked);
    }
    if (sampler->routes_changed || tracked->sampled_step + 1 != compare->step)
        route_alert(compare, tracked, alert);
    tracked->sampled_at = compare->now;
    tracked->sampled_step = compare->step;
    return tracked;
}

/* Gives a group the settings of a route. Sibling routes can share their key and receiver, typically
 * with different time intervals. Their group gets the longest timers. */
static void configure_group(const struct sampler *sampler, struct compared_group *group,
                            const struct route *route)
{
    const uint64_t route_hash = str_hash(route->id, 0);
    struct group_timers timers = { route->group_wait_ms, route->group_interval_ms,
                                   route->repeat_interval_ms };
    if (!group->configured) {
        if (group->route_hash && memcmp(&timers, &group->timers, sizeof timers) != 0)
            group->timers_changed_at = sampler->compare->now;
        group->configured = &sampler->view->receivers->v[route->receiver_index];
        group->route_hash = route_hash;
    } else if (group->route_hash != route_hash) {
        timers.wait_ms = max_i64(timers.wait_ms, group->timers.wait_ms);
        timers.interval_ms = max_i64(timers.interval_ms, group->timers.interval_ms);
        timers.repeat_ms = max_i64(timers.repeat_ms, group->timers.repeat_ms);
        group->route_hash = 0;
    }
    group->timers = timers;
}

static bool is_time_muted(const struct route *route, wall_ms at)
{
    return notify_schedule_at(route_schedule(route), wire_time_from_ms(at), /*arena=*/NULL,
                              /*names=*/NULL) != SCHEDULE_OPEN;
}

struct mute {
    const char *reason; /* NULL if the alert is not muted. */
    wall_ms since;      /* It has applied at least since then. This is now if there is no reason. */
};

static struct mute find_mute(const struct sampler *sampler, const struct dispatch_alert_row *row,
                             const struct route *route)
{
    const struct shadow_compare *compare = sampler->compare;
    struct mute mute = { .since = compare->now };
    for (size_t i = 0; i < row->silenced_by_count; i++) {
        const wall_ms from = (wall_ms)int_map_get(&sampler->silences_from, row->silenced_by[i]);
        if (!int_map64_get(&compare->production_silences, str_hash(row->silenced_by[i], 0)))
            mute.reason = "Production no longer has the silence that muted the alert in the "
                          "shadow. Check whether production restarted without its data.";
        else if (!mute.reason)
            mute.reason = "The alert was silenced in the shadow.";
        if (from)
            mute.since = min_i64(mute.since, from);
    }
    if (row->inhibited) {
        const struct dispatch_alert_row *source = map64_get(&sampler->rows, row->inhibited_by);
        mute.reason = "The alert was inhibited in the shadow.";
        if (source)
            mute.since = min_i64(mute.since, wire_time_to_ms(source->alert->starts_at));
    }
    if (is_time_muted(route, compare->now)) {
        mute.reason = "A time interval muted the route in the shadow.";
        if (is_time_muted(route, compare->previous_step_at))
            mute.since = 0;
    }
    return mute;
}

static void sample_alert(const struct sampler *sampler, const struct dispatch_alert_row *row)
{
    struct shadow_compare *compare = sampler->compare;
    struct tracked_alert *tracked = track_alert(sampler, row->alert);
    const wall_ms starts_at = max_i64(wire_time_to_ms(row->alert->starts_at), 1);
    const bool is_firing = !row->stale && wire_time_to_ms(row->ends_at) > compare->now;
    const bool fired_since_last_step =
        is_firing || tracked->was_firing || starts_at != tracked->starts_at;
    const wall_ms active_at =
        fired_since_last_step ? compare->now : wire_time_to_ms(row->updated_at);
    tracked->was_firing = is_firing;
    tracked->starts_at = starts_at;

    for (size_t i = 0; i < tracked->destinations_count; i++) {
        const struct routed_group *destination = &tracked->destinations[i];
        configure_group(sampler, destination->group, destination->route);
        shadow_timers_add_alert(compare, destination->group, starts_at, active_at);

        const struct mute mute = find_mute(sampler, row, destination->route);
        enum sampled_state state = SAMPLED_ABSENT;
        if (is_firing)
            state = mute.reason ? SAMPLED_MUTED : SAMPLED_FIRING;
        else if (!row->stale && !mute.reason)
            state = SAMPLED_RESOLVED;

        /* Of several routes to one group, the one that is least muted decides. */
        struct alert_sample *sample =
            &shadow_incident_of(destination->group, row->alert->nflog_hash)->sample;
        sample->starts_at = starts_at;
        if (state > sample->state)
            sample->state = state;
        if (!fired_since_last_step)
            continue;
        sample->muted_reason = mute.reason;
        if (!mute.reason || mute.since > starts_at)
            sample->notifiable_at = max_i64(sample->notifiable_at, mute.since);
    }
}

void shadow_sample_alerts(struct shadow_compare *compare, const struct dispatch_view *view,
                          const struct silence_view *silences)
{
    struct sampler sampler = { .compare = compare,
                               .view = view,
                               .routes_changed = view->routes != compare->routes };
    if (sampler.routes_changed) {
        if (compare->routes)
            compare->reloaded_at = compare->now;
        route_tree_release(compare->routes);
        compare->routes = route_tree_retain(view->routes);
        int_map64_reset(&compare->wait_leads);
        int_map64_reset(&compare->interval_leads);
    }

    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(silences, &cursor)) != NULL;) {
        const wall_ms updated_at = min_i64(wire_time_to_ms(silence->updated_at), compare->now);
        const wall_ms from = max_i64(wire_time_to_ms(silence->starts_at),
                                     updated_at + compare->options.silence_spread_ms);
        if (from > 0)
            int_map_put(&sampler.silences_from, silence->id, (uint64_t)from);
    }
    for (size_t i = 0; i < view->alerts_count; i++)
        (void)map64_put(&sampler.rows, view->alerts[i].alert->fp, &view->alerts[i]);

    for (size_t i = 0; i < view->alerts_count; i++)
        sample_alert(&sampler, &view->alerts[i]);
    map64_deinit(&sampler.rows);
    int_map_deinit(&sampler.silences_from);
}
