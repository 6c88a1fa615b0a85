/* Records the polls and the latest log entries of both sides, and runs the steps of the
 * comparison. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/varint.h"
#include "silence/record.h"

/* An event can take one poll to be fetched, one to be sampled, and a poll may be late. */
enum { LAG_POLLS = 3 };

/* Alertmanager deduplicates against an expired entry until its next maintenance. */
enum { EXPIRED_ENTRY_MS = 3600 * 1000 };

/* A start that takes less time than this is not listed as a gap. */
enum { STARTUP_GAP_MIN_MS = 1000 };

int64_t shadow_tolerance_ms(const struct shadow_compare *compare)
{
    return (int64_t)compare->members_count * compare->options.peer_timeout_ms +
           LAG_POLLS * compare->options.poll_interval_ms;
}

int64_t shadow_window_ms(const struct shadow_compare *compare, const struct compared_group *group)
{
    return group->timers.wait_ms + group->timers.interval_ms + shadow_tolerance_ms(compare);
}

/* ---- Polls ---- */

static void add_gap(struct shadow_compare *compare, wall_ms from, wall_ms to, struct str reason)
{
    compare->observed_since = to;
    compare->options.gap(compare->options.arg, from, to, reason);
}

static bool is_poll_overdue(const struct shadow_compare *compare, wall_ms now)
{
    return now - compare->polled_at > LAG_POLLS * compare->options.poll_interval_ms;
}

/* Reports the time since the last successful poll as a gap, unless it can be compared. */
static void check_for_gap(struct shadow_compare *compare, wall_ms now)
{
    const struct str error = buf_view(&compare->poll_error);
    if (compare->polled_at == 0 && now - compare->options.compared_until < STARTUP_GAP_MIN_MS)
        compare->observed_since = now;
    else if (compare->polled_at == 0)
        add_gap(compare, compare->options.compared_until, now,
                error.n ? error : STR("the shadow was stopped or starting"));
    else if (is_poll_overdue(compare, now))
        add_gap(compare, compare->polled_at, now,
                error.n ? error : STR("no poll completed in time"));
    else if (compare->polled_at < compare->members_changed_at + RESEND_MS)
        add_gap(compare, compare->polled_at, now,
                STR("a member of production restarted, joined or left"));
}

void shadow_compare_polled(struct shadow_compare *compare, wall_ms now, size_t members_count,
                           uint64_t members_hash)
{
    if (compare->first_poll_at == 0)
        compare->first_poll_at = now;
    else if (members_hash != compare->members_hash)
        compare->members_changed_at = now;
    check_for_gap(compare, now);

    if (is_poll_overdue(compare, now))
        compare->polling_since = now;
    compare->polled_at = now;
    compare->has_new_poll = true;
    compare->members_count = max_size(compare->members_count, members_count);
    compare->members_hash = members_hash;
    buf_reset(&compare->poll_error);
}

void shadow_compare_poll_failed(struct shadow_compare *compare, struct str error)
{
    buf_reset(&compare->poll_error);
    buf_str(&compare->poll_error, error);
}

void shadow_compare_add_silences(struct shadow_compare *compare, struct str records)
{
    struct str record;
    while (uvarint_take_str(&records, &record))
        int_map64_put(&compare->polled_silences, str_hash(silence_record_id(record), 0), 1);
}

static void update_production_silences(struct shadow_compare *compare)
{
    if (!compare->has_new_poll) {
        int_map64_reset(&compare->polled_silences);
        return;
    }
    int_map64_deinit(&compare->production_silences);
    compare->production_silences = compare->polled_silences;
    compare->polled_silences = (struct int_map64){ 0 };
    compare->has_new_poll = false;
}

/* ---- Records ---- */

struct compared_group *shadow_group_of(struct shadow_compare *compare, struct str receiver,
                                       struct str key)
{
    const uint64_t hash = str_hash(key, str_hash(receiver, 0));
    struct compared_group *group = map64_get(&compare->groups, hash);
    if (!group) {
        group = MEM_NEW(struct compared_group);
        buf_str(&group->receiver, receiver);
        buf_str(&group->key, key);
        (void)map64_put(&compare->groups, hash, group);
    }
    return group;
}

struct incident *shadow_incident_of(struct compared_group *group, uint64_t hash)
{
    struct incident *incident = map64_get(&group->incidents, hash);
    if (!incident) {
        incident = MEM_NEW(struct incident);
        incident->hash = hash;
        (void)map64_put(&group->incidents, hash, incident);
    }
    return incident;
}

static struct integration_log *log_of(struct compared_group *group,
                                      const struct nflog_receiver *receiver)
{
    for (struct integration_log *log = group->logs; log; log = log->next)
        if (log->index == receiver->idx && str_eq(buf_view(&log->type), receiver->integration))
            return log;

    struct integration_log *log = MEM_NEW(struct integration_log);
    buf_str(&log->type, receiver->integration);
    log->index = receiver->idx;
    log->integration_hash = str_hash(receiver->integration, str_hash(receiver->name, log->index));
    log->next = group->logs;
    group->logs = log;
    return log;
}

/* Frees the logs whose entries on both sides expired before the limit. */
static void drop_logs(struct compared_group *group, wall_ms limit)
{
    for (struct integration_log **link = &group->logs; *link;) {
        struct integration_log *log = *link;
        if (log->latest[SIDE_PRODUCTION].expires_at >= limit ||
            log->latest[SIDE_SHADOW].expires_at >= limit) {
            link = &log->next;
            continue;
        }
        *link = log->next;
        for (size_t side = 0; side < SIDES; side++)
            mem_free(log->latest[side].firing);
        buf_deinit(&log->type);
        mem_free(log);
    }
}

static void group_free(struct compared_group *group)
{
    struct incident *incident;
    for (size_t cursor = 0; (incident = map64_next(&group->incidents, &cursor)) != NULL;)
        mem_free(incident);
    map64_deinit(&group->incidents);
    drop_logs(group, INT64_MAX);
    buf_deinit(&group->receiver);
    buf_deinit(&group->key);
    mem_free(group);
}

/* The keys to remove from a map, which cannot change during an iteration. */
struct key_list {
    uint64_t *v;
    size_t n, capacity;
};

static void add_key(struct key_list *keys, uint64_t key)
{
    MEM_RESERVE(keys->v, keys->capacity, keys->n + 1);
    keys->v[keys->n++] = key;
}

/* Removes the keys from the map, and frees the list. */
static void remove_keys(struct map64 *map, struct key_list keys)
{
    for (size_t i = 0; i < keys.n; i++)
        (void)map64_remove(map, keys.v[i]);
    if (map->count == 0)
        map64_deinit(map);
    mem_free(keys.v);
}

/* Frees the alerts that were last sampled before the limit. */
static void drop_alerts(struct shadow_compare *compare, wall_ms limit)
{
    struct key_list dropped = { 0 };
    struct tracked_alert *alert;
    for (size_t cursor = 0; (alert = map64_next(&compare->alerts, &cursor)) != NULL;) {
        if (alert->sampled_at >= limit)
            continue;
        add_key(&dropped, map64_key_at(&compare->alerts, cursor));
        buf_deinit(&alert->labels);
        buf_deinit(&alert->receivers);
        mem_free(alert->destinations);
        mem_free(alert);
    }
    remove_keys(&compare->alerts, dropped);
}

/* ---- Entries ---- */

/* Records that a side has notified the firing alerts of an entry. */
static void mark_notified(struct shadow_compare *compare, wall_ms now, struct compared_group *group,
                          enum shadow_side side, const struct nflog_entry *entry)
{
    const wall_ms at = min_i64(wire_time_to_ms(entry->timestamp), now);
    for (size_t i = 0; i < entry->firing_count; i++) {
        if (!map64_get(&group->incidents, entry->firing[i])) {
            if (compare->unsampled_count >= compare->options.bytes_max / sizeof(struct incident)) {
                add_gap(compare, at, now,
                        STR("the notifications exceeded the memory of the comparison"));
                return;
            }
            compare->unsampled_count++;
        }

        struct incident *incident = shadow_incident_of(group, entry->firing[i]);
        incident->has_new_entry[side] = true;
        incident->notified_at = max_i64(incident->notified_at, at);
    }
}

void shadow_compare_add_entry(struct shadow_compare *compare, wall_ms now, enum shadow_side side,
                              const struct nflog_entry *entry)
{
    /* The report cannot store other times. */
    if (entry->timestamp.s < 0 || entry->timestamp.s > (now + SHADOW_RETENTION_MS) / 1000)
        return;
    if (route_derivation_of_key(entry->group_key).n > 0)
        return;
    if (side == SIDE_PRODUCTION && compare->first_poll_at == 0)
        shadow_compare_add_entry(compare, now, SIDE_SHADOW, entry);

    struct compared_group *group = shadow_group_of(compare, entry->receiver.name, entry->group_key);
    struct integration_log *log = log_of(group, &entry->receiver);
    struct logged *latest = &log->latest[side];
    const wall_ms at = wire_time_to_ms(entry->timestamp);
    if (at < latest->at)
        return;

    /* An entry whose life was extended returns with the same time in milliseconds. */
    const bool is_initial = compare->first_poll_at == 0 || at < compare->first_poll_at;
    if (at > latest->at && !is_initial && !nflog_entry_is_unordered(entry)) {
        shadow_timers_add_entry(compare, group, log, side, entry);
        mark_notified(compare, now, group, side, entry);
    }

    mem_free(latest->firing);
    *latest = (struct logged){
        .at = at,
        .expires_at = min_i64(wire_time_to_ms(entry->expires_at), now + SHADOW_RETENTION_MS),
        .firing = mem_alloc_array(entry->firing_count, sizeof *entry->firing),
        .firing_count = entry->firing_count,
    };
    if (entry->firing_count > 0)
        memcpy(latest->firing, entry->firing, entry->firing_count * sizeof *entry->firing);
    mem_sort(latest->firing, latest->firing_count, sizeof *latest->firing, mem_compare_u64);
}

/* ---- Invariants (see compare_int.h) ---- */

static void check_incident(const struct incident *incident)
{
    ASSERT(incident->sample.starts_at == 0); /* 1 */
    for (size_t side = 0; side < SIDES; side++)
        ASSERT(!incident->has_new_entry[side]); /* 1 */
    if (incident->starts_at == 0)
        ASSERT(incident->state == SAMPLED_ABSENT); /* 2 */
    if (incident->result.has_finding)
        ASSERT(incident->result.is_counted); /* 3 */
    if (incident->result.needs_resolution)
        ASSERT(incident->state == SAMPLED_FIRING || incident->state == SAMPLED_RESOLVED); /* 4 */
}

static void check_log(const struct integration_log *log)
{
    for (const struct logged *entry = log->latest; entry < log->latest + SIDES; entry++)
        for (size_t i = 1; i < entry->firing_count; i++)
            ASSERT(entry->firing[i - 1] <= entry->firing[i]); /* 5 */
}

static void check_invariants(const struct shadow_compare *compare)
{
    size_t unsampled_count = 0;
    const struct compared_group *group;
    for (size_t cursor = 0; (group = map64_next(&compare->groups, &cursor)) != NULL;) {
        ASSERT(!group->configured); /* 1 */
        for (const struct integration_log *log = group->logs; log; log = log->next)
            check_log(log);

        const struct incident *incident;
        for (size_t at = 0; (incident = map64_next(&group->incidents, &at)) != NULL;) {
            check_incident(incident);
            if (incident->starts_at == 0)
                unsampled_count++;
        }
    }
    ASSERT(unsampled_count == compare->unsampled_count); /* 2 */

    const struct tracked_alert *alert;
    for (size_t cursor = 0; (alert = map64_next(&compare->alerts, &cursor)) != NULL;) {
        if (alert->sampled_step != compare->step)
            continue;
        const uint64_t hash = map64_key_at(&compare->alerts, cursor);
        for (size_t i = 0; i < alert->destinations_count; i++)
            ASSERT(map64_get(&alert->destinations[i].group->incidents, hash)); /* 6 */
    }
}

/* ---- Steps ---- */

void shadow_emit_finding(const struct shadow_compare *compare, const struct compared_group *group,
                         const struct integration_log *log, uint64_t hash,
                         struct shadow_finding finding)
{
    struct buf integration = { 0 };
    if (log)
        buf_printf(&integration, "%.*s[%u]", STR_ARG(buf_view(&log->type)), (unsigned)log->index);
    finding.receiver = buf_view(&group->receiver);
    finding.integration = buf_view(&integration);
    finding.group_key = buf_view(&group->key);

    const struct tracked_alert *alert = map64_get(&compare->alerts, hash);
    if (alert)
        finding.alert = buf_view(&alert->labels);

    compare->options.finding(compare->options.arg, &finding);
    buf_deinit(&integration);
}

static void find_latest_deliveries(struct shadow_compare *compare)
{
    int_map64_reset(&compare->delivered_at);
    const struct compared_group *group;
    for (size_t cursor = 0; (group = map64_next(&compare->groups, &cursor)) != NULL;) {
        for (const struct integration_log *log = group->logs; log; log = log->next) {
            const uint64_t at = (uint64_t)log->latest[SIDE_PRODUCTION].at;
            if (at > int_map64_get(&compare->delivered_at, log->integration_hash))
                int_map64_put(&compare->delivered_at, log->integration_hash, at);
        }
    }
}

/* Applies the rules to a group. Returns false if its record is no longer needed. */
static bool step_group(struct shadow_compare *compare, struct compared_group *group,
                       struct shadow_progress *progress)
{
    if (group->active_at == 0) {
        const struct route *root = route_tree_at(compare->routes, 0);
        group->timers = (struct group_timers){ root->group_wait_ms, root->group_interval_ms,
                                               root->repeat_interval_ms };
    }

    struct key_list ended = { 0 };
    struct incident *incident;
    for (size_t cursor = 0; (incident = map64_next(&group->incidents, &cursor)) != NULL;) {
        if (!shadow_incident_step(compare, group, incident, progress)) {
            add_key(&ended, incident->hash);
            mem_free(incident);
        } else if (incident->starts_at == 0) {
            compare->unsampled_count++;
        }
    }
    remove_keys(&group->incidents, ended);
    drop_logs(group, compare->now - EXPIRED_ENTRY_MS);
    group->configured = NULL;

    const bool is_active = shadow_timers_step(compare, group);
    return is_active || group->logs || group->incidents.count > 0;
}

struct shadow_progress shadow_compare_step(struct shadow_compare *compare, wall_ms now,
                                           const struct dispatch_view *view,
                                           const struct silence_view *silences)
{
    compare->previous_step_at = compare->now;
    compare->now = now;
    compare->step++;
    check_for_gap(compare, now);
    update_production_silences(compare);
    find_latest_deliveries(compare);
    shadow_sample_alerts(compare, view, silences);

    struct shadow_progress progress = {
        .compared_until = now,
        .polled_at = compare->polled_at,
        .is_unreachable = compare->poll_error.n > 0 && is_poll_overdue(compare, now),
    };
    struct key_list unused = { 0 };
    int64_t longest_window_ms = 0;
    struct compared_group *group;
    compare->unsampled_count = 0;
    for (size_t cursor = 0; (group = map64_next(&compare->groups, &cursor)) != NULL;) {
        longest_window_ms = max_i64(longest_window_ms, shadow_window_ms(compare, group));
        if (!step_group(compare, group, &progress)) {
            add_key(&unused, map64_key_at(&compare->groups, cursor));
            group_free(group);
        }
    }
    remove_keys(&compare->groups, unused);

    /* A notification can follow an alert by one window, and is decided one window later. */
    drop_alerts(compare, now - 2 * longest_window_ms);
    check_invariants(compare);
    return progress;
}

struct shadow_progress shadow_compare_stop(struct shadow_compare *compare, wall_ms now)
{
    check_for_gap(compare, now);
    const struct compared_group *group;
    for (size_t cursor = 0; (group = map64_next(&compare->groups, &cursor)) != NULL;) {
        struct incident *incident;
        for (size_t at = 0; (incident = map64_next(&group->incidents, &at)) != NULL;)
            shadow_incident_abandon(compare, group, incident);
    }
    return (struct shadow_progress){ .compared_until = now, .polled_at = compare->polled_at };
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
    struct compared_group *group;
    for (size_t cursor = 0; (group = map64_next(&compare->groups, &cursor)) != NULL;)
        group_free(group);
    map64_deinit(&compare->groups);
    drop_alerts(compare, INT64_MAX);
    int_map64_deinit(&compare->wait_leads);
    int_map64_deinit(&compare->interval_leads);
    int_map64_deinit(&compare->delivered_at);
    int_map64_deinit(&compare->production_silences);
    int_map64_deinit(&compare->polled_silences);
    route_tree_release(compare->routes);
    buf_deinit(&compare->poll_error);
    mem_free(compare);
}
