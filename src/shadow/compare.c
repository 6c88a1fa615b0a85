/* Records the entries of both sides and the states of the alerts, matches equal entries, and passes
 * the others to judge.c once their window has ended. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"

/* A verdict looks one window back, and is given one window later. The rest is a margin. */
enum { KEPT_WINDOWS = 4 };

/* Alertmanager deduplicates against an expired entry until its next maintenance. */
static const int64_t EXPIRED_ENTRY_MS = 3600 * 1000;

int64_t shadow_compare_window_ms(const struct shadow_compare *compare, int64_t flush_ms)
{
    return flush_ms + (int64_t)compare->members_count * compare->options.peer_timeout_ms +
           LAG_POLLS * compare->options.poll_interval_ms;
}

/* ---- Polls ---- */

static void add_period(struct period_list *list, struct period period)
{
    if (list->n > 0 && list->v[list->n - 1].to >= period.from) {
        list->v[list->n - 1].to = period.to;
        return;
    }
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = period;
}

static void drop_periods(struct period_list *list, wall_ms horizon)
{
    size_t kept = 0;
    for (size_t i = 0; i < list->n; i++)
        if (list->v[i].to >= horizon)
            list->v[kept++] = list->v[i];
    list->n = kept;
}

static void add_gap(struct shadow_compare *compare, wall_ms from, wall_ms to, struct str reason)
{
    add_period(&compare->gaps, (struct period){ from, to });
    compare->options.gap(compare->options.arg, from, to, reason);
}

/* Reports the time since the last successful poll as a gap, if it is too long. */
static void check_for_gap(struct shadow_compare *compare, wall_ms now)
{
    const struct str error = buf_view(&compare->poll_error);
    if (compare->polled_at == 0)
        add_gap(compare, compare->options.compared_until, now,
                error.n ? error : STR("the shadow was stopped or starting"));
    else if (now - compare->polled_at > LAG_POLLS * compare->options.poll_interval_ms)
        add_gap(compare, compare->polled_at, now,
                error.n ? error : STR("no poll completed in time"));
}

void shadow_compare_polled(struct shadow_compare *compare, wall_ms now, size_t members_count,
                           uint64_t members_hash)
{
    check_for_gap(compare, now);
    if (compare->first_poll_at == 0)
        compare->first_poll_at = now;
    else if (members_hash != compare->members_hash)
        add_period(&compare->restarts,
                   (struct period){ compare->polled_at, now + SHADOW_RESEND_MS });

    compare->polled_at = now;
    compare->members_count = max_size(compare->members_count, members_count);
    compare->members_hash = members_hash;
    buf_reset(&compare->poll_error);
}

void shadow_compare_poll_failed(struct shadow_compare *compare, struct str error)
{
    buf_reset(&compare->poll_error);
    buf_str(&compare->poll_error, error);
}

/* ---- Entries ---- */

static size_t logged_size(size_t hashes_count)
{
    return sizeof(struct logged) + hashes_count * sizeof(uint64_t);
}

static void copy_sorted(uint64_t *to, const uint64_t *from, size_t count)
{
    if (count == 0)
        return;
    memcpy(to, from, count * sizeof *to);
    mem_sort(to, count, sizeof *to, mem_compare_u64);
}

/* Makes a copy of entry the latest of its side. Returns NULL if it is not newer than that one. */
static struct logged *push_entry(struct shadow_compare *compare, struct logged **latest,
                                 const struct nflog_entry *entry, const struct shadow_route *route)
{
    const wall_ms at = wire_time_to_ms(entry->timestamp);
    if (*latest && (*latest)->at >= at)
        return NULL;

    /* The log also lists resolved alerts that the integration did not send. */
    const size_t resolved_count = route->send_resolved ? entry->resolved_count : 0;
    const size_t size = logged_size(entry->firing_count + resolved_count);
    struct logged *logged = mem_alloc(size);
    *logged =
        (struct logged){ .previous = *latest,
                         .at = at,
                         .expires_at =
                             min_i64(wire_time_to_ms(entry->expires_at), at + SHADOW_RETENTION_MS),
                         .route = *route,
                         .is_initial = compare->first_poll_at == 0 || at < compare->first_poll_at,
                         .firing_count = entry->firing_count,
                         .resolved_count = resolved_count };
    copy_sorted(logged->hashes, entry->firing, entry->firing_count);
    copy_sorted(logged->hashes + entry->firing_count, entry->resolved, resolved_count);
    compare->logged_bytes += size;
    *latest = logged;
    return logged;
}

/* Frees an entry and all older ones. */
static void drop_entries(struct shadow_compare *compare, struct logged **link)
{
    while (*link) {
        struct logged *logged = *link;
        *link = logged->previous;
        compare->logged_bytes -= logged_size(logged->firing_count + logged->resolved_count);
        mem_free(logged);
    }
}

static uint64_t group_hash(struct str receiver, struct str group_key)
{
    return str_hash(group_key, str_hash(receiver, 0));
}

static struct timeline *timeline_of(struct shadow_compare *compare, const struct nflog_entry *entry)
{
    struct buf key = { 0 };
    nflog_key_write(&key, entry->group_key, &entry->receiver);
    struct timeline *timeline = map_get(&compare->timelines, buf_view(&key));
    if (timeline) {
        buf_deinit(&key);
        return timeline;
    }

    timeline = MEM_NEW(struct timeline);
    timeline->key = key;
    timeline->group = group_hash(entry->receiver.name, entry->group_key);
    buf_str(&timeline->group_key, entry->group_key);
    buf_str(&timeline->receiver, entry->receiver.name);
    buf_printf(&timeline->integration, "%.*s[%u]", STR_ARG(entry->receiver.integration),
               (unsigned)entry->receiver.idx);
    (void)map_put(&compare->timelines, buf_view(&timeline->key), timeline);
    return timeline;
}

static void timeline_free(struct shadow_compare *compare, struct timeline *timeline)
{
    for (size_t side = 0; side < SIDES; side++)
        drop_entries(compare, &timeline->latest[side]);
    buf_deinit(&timeline->key);
    buf_deinit(&timeline->group_key);
    buf_deinit(&timeline->receiver);
    buf_deinit(&timeline->integration);
    mem_free(timeline);
}

static void report_verdict(const struct shadow_compare *compare, const struct timeline *timeline,
                           enum shadow_side side, struct logged *entry, struct judgement judgement)
{
    const struct shadow_finding finding = {
        .verdict = judgement.verdict,
        .side = side,
        .at = entry->at,
        .receiver = buf_view(&timeline->receiver),
        .integration = buf_view(&timeline->integration),
        .group_key = buf_view(&timeline->group_key),
        .alert = judgement.alert ? buf_view(&judgement.alert->labels) : STR_EMPTY,
        .reason = str_c(judgement.reason),
    };
    entry->is_pending = false;
    compare->options.finding(compare->options.arg, &finding);
}

/* Matches the latest entry of a side with an equal and simultaneous one of the other. */
static void match_latest(const struct shadow_compare *compare, struct timeline *timeline,
                         enum shadow_side side)
{
    struct logged *entry = timeline->latest[side], *equal = NULL;
    const int64_t tolerance_ms = shadow_compare_window_ms(compare, /*flush_ms=*/0);
    for (struct logged *other =
             timeline->latest[side == SIDE_SHADOW ? SIDE_PRODUCTION : SIDE_SHADOW];
         other && other->at >= entry->at - tolerance_ms; other = other->previous)
        if (other->is_pending && other->at <= entry->at + tolerance_ms &&
            shadow_same_alerts(entry, other))
            equal = other;
    if (!equal)
        return;

    equal->is_pending = false;
    report_verdict(compare, timeline, SIDE_BOTH, entry,
                   (struct judgement){ .verdict = SHADOW_MATCHING,
                                       .reason = "Both sides notified of the same alerts." });
}

void shadow_compare_add_entry(struct shadow_compare *compare, wall_ms now, enum shadow_side side,
                              const struct nflog_entry *entry, const struct shadow_route *route)
{
    /* The report cannot store other times. */
    if (entry->timestamp.s < 0 || entry->timestamp.s > (now + SHADOW_RETENTION_MS) / 1000)
        return;
    if (compare->logged_bytes > compare->options.bytes_max) {
        add_gap(compare, now - compare->options.poll_interval_ms, now,
                STR("the notifications exceeded the memory of the comparison"));
        return;
    }

    struct timeline *timeline = timeline_of(compare, entry);
    compare->flush_ms_max = max_i64(compare->flush_ms_max, route->flush_ms);
    if (side == SIDE_PRODUCTION && compare->first_poll_at == 0)
        shadow_compare_add_entry(compare, now, SIDE_SHADOW, entry, route);

    struct logged *logged = push_entry(compare, &timeline->latest[side], entry, route);
    if (!logged)
        return;
    shadow_incidents_add_entry(compare, entry->receiver.name, side, logged);

    /* An entry without alerts records a resolution that the integration does not send. */
    if (logged->is_initial || logged->firing_count + logged->resolved_count == 0)
        return;
    logged->is_pending = true;
    match_latest(compare, timeline, side);
}

/* ---- Alerts ---- */

static void set_state(struct tracked_alert *alert, wall_ms now, unsigned state)
{
    if (alert->changes_count > 0 && alert->changes[alert->changes_count - 1].state == state)
        return;
    MEM_RESERVE(alert->changes, alert->changes_capacity, alert->changes_count + 1);
    alert->changes[alert->changes_count++] = (struct state_change){ now, state };
}

bool shadow_compare_sample_alert(struct shadow_compare *compare, wall_ms now,
                                 const struct shadow_sample *sample)
{
    struct tracked_alert *alert = map64_get(&compare->alerts, sample->hash);
    const bool is_new = !alert;
    if (is_new) {
        alert = MEM_NEW(struct tracked_alert);
        alert->is_builtin = sample->is_builtin;
        alert->first_began_at = sample->began_at;
        (void)map64_put(&compare->alerts, sample->hash, alert);
    }

    /* An incident began since the last sample. Record the states that it must have passed. */
    if (is_new || alert->began_at != sample->began_at) {
        unsigned first_state = sample->state | SHADOW_FIRING;
        if (sample->inhibited_later)
            first_state &= ~(unsigned)SHADOW_INHIBITED;
        set_state(alert, now, 0);
        set_state(alert, now, first_state);
        alert->active_at = now;
    }
    if (sample->state & (SHADOW_FIRING | SHADOW_STALE))
        alert->active_at = now;

    set_state(alert, now, sample->state);
    alert->began_at = sample->began_at;
    alert->first_began_at = min_i64(alert->first_began_at, sample->began_at);
    alert->updated_at = sample->updated_at;
    alert->sampled_at = now;
    if (sample->was_postponed)
        alert->postponed_at = now;
    return alert->labels.n == 0;
}

void shadow_compare_describe_alert(struct shadow_compare *compare, uint64_t hash, struct str labels)
{
    struct tracked_alert *alert = map64_get(&compare->alerts, hash);
    buf_reset(&alert->labels);
    buf_str(&alert->labels, labels);
    buf_reset(&alert->destinations);
    alert->groups_count = 0;
}

void shadow_compare_add_destination(struct shadow_compare *compare, uint64_t hash,
                                    struct str receiver, struct str group_key)
{
    struct tracked_alert *alert = map64_get(&compare->alerts, hash);
    buf_printf(&alert->destinations, "%s\"%.*s\" (group %.*s)", alert->groups_count ? ", " : "",
               STR_ARG(receiver), STR_ARG(group_key));
    MEM_RESERVE(alert->groups, alert->groups_capacity, alert->groups_count + 1);
    alert->groups[alert->groups_count++] = group_hash(receiver, group_key);
}

static void tracked_alert_free(struct tracked_alert *alert)
{
    buf_deinit(&alert->labels);
    buf_deinit(&alert->destinations);
    mem_free(alert->groups);
    mem_free(alert->changes);
    mem_free(alert);
}

/* ---- Steps ---- */

static void extend_activity(struct shadow_compare *compare, uint64_t group, wall_ms now,
                            const struct tracked_alert *alert)
{
    struct activity *activity = map64_get(&compare->activities, group);
    if (alert->active_at != now) {
        if (activity && activity->sampled.from == now)
            activity = activity->previous;
        if (activity)
            activity->reported_at = max_i64(activity->reported_at, alert->updated_at);
        return;
    }

    if (!activity || activity->sampled.to < compare->stepped_at) {
        struct activity *previous = activity;
        activity = MEM_NEW(struct activity);
        *activity = (struct activity){ .previous = previous, .began_at = now, .sampled.from = now };
        (void)map64_put(&compare->activities, group, activity);
    }
    if (activity->sampled.from == now)
        activity->began_at = min_i64(activity->began_at, alert->began_at);
    activity->sampled.to = now;
}

static void age_activities(struct shadow_compare *compare, wall_ms horizon)
{
    struct map64 kept = { 0 };
    struct activity *latest;
    for (size_t cursor = 0; (latest = map64_next(&compare->activities, &cursor)) != NULL;) {
        struct activity **link = &latest;
        while (*link && max_i64((*link)->sampled.to, (*link)->reported_at) >= horizon)
            link = &(*link)->previous;
        while (*link) {
            struct activity *old = *link;
            *link = old->previous;
            mem_free(old);
        }
        if (latest)
            (void)map64_put(&kept, map64_key_at(&compare->activities, cursor), latest);
    }
    map64_deinit(&compare->activities);
    compare->activities = kept;
}

/* Marks the alerts that are absent from the current sample as ended, and updates struct activity
 * for the groups of the remaining alerts. Discards the state changes from before `horizon`. */
static void age_alerts(struct shadow_compare *compare, wall_ms now, wall_ms horizon)
{
    struct map64 kept = { 0 };
    struct tracked_alert *alert;
    for (size_t cursor = 0; (alert = map64_next(&compare->alerts, &cursor)) != NULL;) {
        if (alert->sampled_at < horizon) {
            tracked_alert_free(alert);
            continue;
        }
        if (alert->sampled_at != now)
            set_state(alert, now, 0);
        for (size_t i = 0; alert->sampled_at == now && i < alert->groups_count; i++)
            extend_activity(compare, alert->groups[i], now, alert);

        size_t old = 0;
        while (old + 1 < alert->changes_count && alert->changes[old + 1].at < horizon)
            old++;
        alert->changes_count -= old;
        memmove(alert->changes, alert->changes + old,
                alert->changes_count * sizeof *alert->changes);
        (void)map64_put(&kept, map64_key_at(&compare->alerts, cursor), alert);
    }
    map64_deinit(&compare->alerts);
    compare->alerts = kept;
}

/* Forgets the entries that had been replaced or had long expired at the horizon. */
static void age_timelines(struct shadow_compare *compare, wall_ms horizon)
{
    struct map kept = { 0 };
    struct timeline *timeline;
    for (size_t cursor = 0; (timeline = map_next(&compare->timelines, &cursor)) != NULL;) {
        for (size_t side = 0; side < SIDES; side++) {
            struct logged **link = &timeline->latest[side];
            while (*link && (*link)->at >= horizon)
                link = &(*link)->previous;
            if (*link && (*link)->expires_at >= horizon - EXPIRED_ENTRY_MS)
                link = &(*link)->previous;
            drop_entries(compare, link);
        }

        if (timeline->latest[SIDE_PRODUCTION] || timeline->latest[SIDE_SHADOW])
            (void)map_put(&kept, buf_view(&timeline->key), timeline);
        else
            timeline_free(compare, timeline);
    }
    map_deinit(&compare->timelines);
    compare->timelines = kept;
}

/* Judges the entries whose window ended by known_until, and adds the others to *progress. */
static void judge_timeline(const struct shadow_compare *compare, struct timeline *timeline,
                           wall_ms known_until, struct shadow_progress *progress)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (enum shadow_side side = 0; side < SIDES; side++) {
        for (struct logged *entry = timeline->latest[side]; entry; entry = entry->previous) {
            if (!entry->is_pending)
                continue;
            if (entry->at + shadow_compare_window_ms(compare, entry->route.flush_ms) <=
                known_until) {
                report_verdict(compare, timeline, side, entry,
                               shadow_judge(compare, timeline, side, entry, &arena));
            } else {
                progress->pending++;
                progress->compared_until = min_i64(progress->compared_until, entry->at);
            }
        }
    }
    arena_deinit(&arena);
}

struct shadow_progress shadow_compare_step(struct shadow_compare *compare, wall_ms now)
{
    /* Up to this time, production's entries have arrived or are known to be lost. */
    check_for_gap(compare, now);
    wall_ms known_until = compare->polled_at;
    if (compare->gaps.n > 0)
        known_until = max_i64(known_until, compare->gaps.v[compare->gaps.n - 1].to);

    const wall_ms horizon =
        now - KEPT_WINDOWS * shadow_compare_window_ms(compare, compare->flush_ms_max);
    age_alerts(compare, now, horizon);
    age_activities(compare, horizon);
    compare->stepped_at = now;

    struct shadow_progress progress = { .compared_until = compare->polled_at,
                                        .polled_at = compare->polled_at };
    struct timeline *timeline;
    for (size_t cursor = 0; (timeline = map_next(&compare->timelines, &cursor)) != NULL;)
        judge_timeline(compare, timeline, known_until, &progress);
    shadow_incidents_count(compare, known_until);

    shadow_incidents_age(compare, horizon);
    age_timelines(compare, horizon);
    drop_periods(&compare->gaps, horizon);
    drop_periods(&compare->restarts, horizon);
    return progress;
}

struct shadow_compare *shadow_compare_new(const struct shadow_compare_options *options)
{
    struct shadow_compare *compare = MEM_NEW(struct shadow_compare);
    compare->options = *options;
    return compare;
}

void shadow_compare_free(struct shadow_compare *compare)
{
    if (!compare)
        return;
    age_alerts(compare, INT64_MAX, /*horizon=*/INT64_MAX);
    shadow_incidents_age(compare, /*horizon=*/INT64_MAX);
    age_timelines(compare, /*horizon=*/INT64_MAX);
    age_activities(compare, /*horizon=*/INT64_MAX);
    buf_deinit(&compare->poll_error);
    mem_free(compare->gaps.v);
    mem_free(compare->restarts.v);
    mem_free(compare);
}
