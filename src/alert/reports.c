/* The order, the merge and the status of an alert's reports. See reports.h. A set is a small sorted
 * array, and most alerts have between one and three reports. */
#include "alert/reports.h"

#include "base/mem.h"
#include "base/minmax.h"

/* A resolution is kept this much longer than the reports that it is known to supersede, because
 * another replica may have deferred or lost a renewal. */
static const int64_t KEEP_MARGIN_MS = 300000;

struct alert_reports *alert_reports_new(void)
{
    return MEM_NEW(struct alert_reports);
}

void alert_reports_free(struct alert_reports *set)
{
    if (set)
        mem_free(set->escalations);
    mem_free(set);
}

const struct alert_report *alert_reports_find(const struct alert_reports *set, uint64_t source)
{
    for (size_t i = 0; i < set->n; i++)
        if (set->v[i].source == source)
            return &set->v[i];
    return NULL;
}

static bool updated_after(const struct alert_report *a, const struct alert_report *b)
{
    return wire_time_cmp(a->updated_at, b->updated_at) > 0;
}

const struct alert_report *alert_reports_newest(const struct alert_reports *set)
{
    const struct alert_report *newest = NULL;
    for (size_t i = 0; i < set->n; i++)
        if (!newest || updated_after(&set->v[i], newest))
            newest = &set->v[i];
    return newest;
}

static const struct alert_report *latest_resolution(const struct alert_reports *set)
{
    const struct alert_report *latest = NULL;
    for (size_t i = 0; i < set->n; i++)
        if (set->v[i].resolved && (!latest || updated_after(&set->v[i], latest)))
            latest = &set->v[i];
    return latest;
}

struct alert_escalation *alert_reports_escalation(const struct alert_reports *set, uint64_t route)
{
    for (size_t i = 0; i < set->escalations_count; i++)
        if (set->escalations[i].route == route)
            return &set->escalations[i];
    return NULL;
}

struct alert_escalation *alert_reports_add_escalation(struct alert_reports *set, uint64_t route)
{
    struct alert_escalation *timer = alert_reports_escalation(set, route);
    if (timer)
        return timer;

    set->escalations =
        mem_realloc_array(set->escalations, set->escalations_count + 1, sizeof *timer);
    timer = &set->escalations[set->escalations_count++];
    *timer = (struct alert_escalation){ .route = route };
    return timer;
}

/* ---- Status ---- */

int64_t alert_report_lifetime_ms(const struct alert_report *report)
{
    return wire_time_to_ms(report->ends_at) - wire_time_to_ms(report->updated_at);
}

bool alert_reports_is_copy(const struct alert_reports *set)
{
    return set->local.received_at < set->incident.seen_at - ALERT_CLOCK_TOLERANCE_MS;
}

/* Returns until when the source of a firing report may still object to a later resolution. */
static wall_ms objection_deadline(const struct alert_reports *set,
                                  const struct alert_report *firing,
                                  const struct alert_report *resolution)
{
    /* An anonymous resolution is final, which is how Alertmanager treats every sender. */
    const struct alert_report *anonymous = alert_reports_find(set, /*source=*/0);
    if (anonymous && anonymous->resolved && !updated_after(firing, anonymous))
        return 0;

    /* A source objects by reporting the alert again. If its interval is unknown, it has until its
     * report expires. */
    const wall_ms expiry = wire_time_to_ms(firing->ends_at);
    if (firing->interval_ms == 0)
        return expiry;
    const wall_ms since =
        max_i64(wire_time_to_ms(resolution->ends_at), wire_time_to_ms(firing->updated_at));
    return min_i64(expiry, since + alert_report_wait_ms(firing->interval_ms));
}

static struct wire_time earlier_time(struct wire_time a, struct wire_time b)
{
    return wire_time_cmp(a, b) < 0 ? a : b;
}

struct alert_status alert_reports_status(const struct alert_reports *set, struct wire_time now)
{
    const struct alert_report *resolution = latest_resolution(set);
    const struct alert_report *last_to_expire = NULL;
    struct alert_status status = { .ends_at = WIRE_TIME_ZERO };

    for (const struct alert_report *report = set->v; report < set->v + set->n; report++) {
        if (report->resolved)
            continue;

        /* A firing report from before another source's resolution only makes the alert
         * uncertain. */
        if (resolution && !updated_after(report, resolution))
            status.disputed_until =
                max_i64(status.disputed_until, objection_deadline(set, report, resolution));
        else if (!last_to_expire || wire_time_cmp(report->ends_at, last_to_expire->ends_at) > 0)
            last_to_expire = report;
    }

    /* The alert fires as long as any report that is newer than the last resolution. Otherwise it
     * ends by now, even if the resolution came from a peer whose clock is a little ahead. */
    if (last_to_expire)
        status.ends_at = last_to_expire->ends_at;
    else if (resolution)
        status.ends_at = earlier_time(resolution->ends_at, now);

    if (set->local.withdrawn_at) {
        status.ends_at = earlier_time(status.ends_at, wire_time_from_ms(set->local.withdrawn_at));
        status.disputed_until = 0;
    }
    status.uncertain_until = max_i64(status.disputed_until, set->local.grace_until);
    return status;
}

enum alert_state alert_reports_state(const struct alert_reports *set, struct wire_time now)
{
    const struct alert_status status = alert_reports_status(set, now);
    if (wire_time_cmp(now, status.ends_at) < 0)
        return ALERT_FIRING;
    return wire_time_to_ms(now) < status.uncertain_until ? ALERT_UNCERTAIN : ALERT_RESOLVED;
}

/* Hashes are exchanged between replicas, so this function must not change. It is the finalizer of
 * SplitMix64. */
static uint64_t mix(uint64_t hash, uint64_t value)
{
    uint64_t x = (hash ^ value) + UINT64_C(0x9e3779b97f4a7c15);
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

uint64_t alert_reports_hash(const struct alert_reports *set, struct wire_time now)
{
    const enum alert_state state = alert_reports_state(set, now);
    uint64_t hash = mix(0, state);
    if (state == ALERT_RESOLVED) {
        const wall_ms ended = wire_time_to_ms(alert_reports_status(set, now).ends_at);
        return ended > wire_time_to_ms(now) - ALERT_RECENT_MS ? hash : 0;
    }

    for (const struct alert_report *report = set->v; report < set->v + set->n; report++)
        if (!report->resolved && wire_time_cmp(report->ends_at, now) > 0)
            hash = mix(hash, report->source);
    if (state == ALERT_UNCERTAIN)
        return hash;

    hash = mix(hash, (uint64_t)set->incident.seen_at);
    for (size_t i = 0; i < set->escalations_count; i++)
        if (set->escalations[i].started_at)
            hash += mix(set->escalations[i].route, (uint64_t)set->escalations[i].started_at);
    return hash;
}

/* ---- The order of reports ---- */

/* Returns true for the report of a Prometheus server, which has a source ID but no rule group. It
 * has a queue for each replica, so replicas can receive its reports far apart. They are ordered by
 * the start of their firing first, or else a late resolution of one firing would replace the
 * next. */
static bool is_ordered_by_start(const struct alert_report *report)
{
    return report->source != 0 && report->group == 0;
}

/* Returns true if a is greater than b. This is a total order, also for different sources. */
static bool is_greater(const struct alert_report *a, const struct alert_report *b)
{
    enum { KEYS = 11 };
    int64_t keys[2][KEYS];
    const struct alert_report *reports[] = { a, b };
    for (size_t i = 0; i < 2; i++) {
        const struct alert_report *r = reports[i];
        const wall_ms first =
            is_ordered_by_start(r) ? r->starts_at : wire_time_to_ms(r->updated_at);
        const int64_t row[KEYS] = {
            first,          r->updated_at.s,   r->updated_at.ns,  r->ends_at.s,
            r->ends_at.ns,  r->resolved,       r->timeout,        r->starts_at,
            r->interval_ms, (int64_t)r->group, (int64_t)r->source
        };
        memcpy(keys[i], row, sizeof row);
    }

    for (size_t k = 0; k < KEYS; k++)
        if (keys[0][k] != keys[1][k])
            return keys[0][k] > keys[1][k];
    return false;
}

/* Returns the report that a new one of this source has to replace, or NULL if there is room. That
 * is the source's previous report, or the least report of a full set. The least report never
 * decreases, so a report that was rejected once is always rejected. */
static const struct alert_report *find_rival(const struct alert_reports *set, uint64_t source)
{
    const struct alert_report *rival = alert_reports_find(set, source);
    if (rival || set->n < ALERT_SOURCES_MAX)
        return rival;

    rival = set->v;
    for (size_t i = 1; i < set->n; i++)
        if (is_greater(rival, &set->v[i]))
            rival = &set->v[i];
    return rival;
}

bool alert_reports_accepts(const struct alert_reports *set, const struct alert_report *report)
{
    const struct alert_report *rival = find_rival(set, report->source);
    return !rival || is_greater(report, rival);
}

void alert_report_date_after(struct alert_report *report, const struct alert_reports *set)
{
    const struct alert_report *newest = alert_reports_newest(set);
    if (newest && !updated_after(report, newest))
        report->updated_at = wire_time_add_ns(newest->updated_at, 1);

    /* is_greater() compares the start of a Prometheus server's report first, so that must not be
     * behind either. */
    const struct alert_report *rival = find_rival(set, report->source);
    if (rival && is_ordered_by_start(report))
        report->starts_at = max_i64(report->starts_at, is_ordered_by_start(rival)
                                                           ? rival->starts_at
                                                           : wire_time_to_ms(rival->updated_at));
}

static void remove_report(struct alert_reports *set, size_t index)
{
    set->n--;
    memmove(&set->v[index], &set->v[index + 1], (set->n - index) * sizeof *set->v);
}

/* Stores a report that the set accepts. */
static void insert_report(struct alert_reports **address, const struct alert_report *report)
{
    struct alert_reports *set = *address;
    const struct alert_report *rival = find_rival(set, report->source);
    if (rival) {
        remove_report(set, (size_t)(rival - set->v));
    } else {
        set = mem_realloc(set, sizeof *set + (set->n + 1) * sizeof *set->v);
        *address = set;
    }

    size_t index = set->n++;
    for (; index > 0 && set->v[index - 1].source > report->source; index--)
        set->v[index] = set->v[index - 1];
    set->v[index] = *report;
}

/* Stores a report from a sender or a peer. If it is the newest, it also replaces what this replica
 * had concluded from the older ones. */
static void apply_report(struct alert_reports **address, struct wire_time now,
                         const struct alert_report *report)
{
    struct alert_reports *set = *address;
    struct alert_local *local = &set->local;
    const struct alert_report *newest = alert_reports_newest(set);
    const bool is_current = report->resolved || wire_time_cmp(report->ends_at, now) > 0;

    if (is_current && (!newest || updated_after(report, newest))) {
        local->withdrawn_at = local->grace_until = local->pending_until = 0;
        local->pending_ended_at = 0;
        local->is_private = local->is_restored = local->is_reevaluated = false;

        /* A rule group reports its resolutions. If its report merely expires, the group is not
         * being evaluated, until rule_groups.h finds otherwise. */
        if (!report->resolved && report->group && report->group != ALERT_GROUP_BUILTIN)
            local->grace_until = wire_time_to_ms(report->ends_at) + ALERT_GRACE_MS_MAX;
    }

    /* Keep a resolution until the reports that it supersedes have expired, or a peer could make the
     * alert fire again with one of them. */
    if (report->resolved) {
        wall_ms superseded_until = wire_time_to_ms(report->updated_at);
        for (size_t i = 0; i < set->n; i++)
            superseded_until = max_i64(superseded_until, wire_time_to_ms(set->v[i].ends_at));
        set->keep_until = max_i64(set->keep_until, superseded_until + KEEP_MARGIN_MS);
    }
    insert_report(address, report);
}

/* ---- Incidents ---- */

/* Returns true if a firing report, which is not stored yet, shows that the condition has held since
 * the alert last fired.  */
static bool has_fired_throughout(const struct alert_reports *set, struct wire_time now,
                                 const struct alert_report *report)
{
    const struct alert_report *previous = alert_reports_find(set, report->source);
    if (previous && !previous->resolved && report->starts_at <= previous->starts_at)
        return true;

    /* Otherwise the rule must have been pending throughout. pending_at is its last such evaluation.
     * If it began to fire later than at the next one, it may have had a break. */
    const wall_ms pending_at = set->local.pending_until - alert_report_wait_ms(report->interval_ms);
    return set->local.pending_throughout && wire_time_to_ms(now) < set->local.pending_until &&
           report->starts_at <= pending_at + (int64_t)report->interval_ms * 3 / 2;
}

/* Returns true if a report, which is not stored yet, continues the incident of the set. */
static bool continues_incident(const struct alert_reports *set, struct wire_time now,
                               const struct alert_report *report)
{
    const enum alert_state state = alert_reports_state(set, now);
    if (state == ALERT_RESOLVED)
        return false;

    /* An unexpired report can hide an end: a Prometheus server cannot deliver a resolution to a
     * replica that is down, and a rule that is pending again sends none. */
    const bool was_down = set->local.is_restored && is_ordered_by_start(report) &&
                          alert_reports_find(set, report->source);
    const bool may_have_ended =
        (was_down || (report->group && set->local.pending_until)) &&
        report->starts_at > wire_time_to_ms(alert_reports_newest(set)->updated_at);
    return (state == ALERT_FIRING && !may_have_ended) || has_fired_throughout(set, now, report);
}

/* Returns the incident that a firing with this start time would begin. */
static struct alert_incident next_incident(const struct alert_reports *set, struct wire_time now,
                                           wall_ms starts_at)
{
    const wall_ms previous_end = wire_time_to_ms(alert_reports_status(set, now).ends_at);
    const struct alert_report *newest = alert_reports_newest(set);
    struct alert_incident next = set->incident;

    /* Only a resolution separates incidents for the peers too. An expiry here does not show that
     * they missed a report. */
    if (newest && newest->resolved)
        next.after = max_i64(wire_time_to_ms(newest->updated_at), set->incident.seen_at + 1);
    next.seen_at = max_i64(wire_time_to_ms(now), next.after);
    next.began_at = min_i64(wire_time_to_ms(now), max_i64(starts_at, previous_end + 1));

    /* The end of the previous incident was not notified if it was withheld or happened while this
     * replica was down. reopened_at keeps the old log entry from suppressing the new incident. */
    const bool missed_end = set->local.is_restored && previous_end > wire_time_to_ms(now);
    if (set->local.withheld || missed_end)
        next.reopened_at = wire_time_to_ms(now);
    return next;
}

/* Returns the earlier of two times, not counting one that is 0 or before `floor`. */
static wall_ms earliest_from(wall_ms floor, wall_ms a, wall_ms b)
{
    const bool has_a = a != 0 && a >= floor, has_b = b != 0 && b >= floor;
    if (has_a && has_b)
        return min_i64(a, b);
    if (has_a)
        return a;
    return has_b ? b : 0;
}

/* Merges what a peer knows about an incident. Two replicas on which the alert fires have the same
 * incident unless either has received a resolution in between. */
static void merge_incident(struct alert_incident *ours, const struct alert_incident *peer)
{
    /* If the peer knows of a resolution after this incident, its incident replaces this one. If
     * neither knows of one in between, the earlier times count. */
    if (ours->seen_at < peer->after) {
        ours->seen_at = peer->seen_at;
        ours->began_at = peer->began_at;
    } else if (peer->seen_at >= ours->after) {
        ours->seen_at = min_i64(ours->seen_at, peer->seen_at);
        ours->began_at = min_i64(ours->began_at, peer->began_at);
    }
    ours->after = max_i64(ours->after, peer->after);
    ours->reopened_at = min_i64(max_i64(ours->reopened_at, peer->reopened_at), ours->seen_at);
}

/* Merges escalation timers: the earliest start since the latest reset counts. A reset is dated
 * back to reset_at_max. Returns true if a timer changed. */
static bool merge_escalations(struct alert_reports *set, const struct alert_reports *other,
                              wall_ms reset_at_max)
{
    bool changed = false;
    for (size_t i = 0; i < other->escalations_count; i++) {
        const struct alert_escalation *theirs = &other->escalations[i];
        if (set->escalations_count >= ALERT_ESCALATIONS_MAX &&
            !alert_reports_escalation(set, theirs->route))
            continue;

        struct alert_escalation *ours = alert_reports_add_escalation(set, theirs->route);
        const wall_ms before = ours->started_at;
        ours->reset_at = min_i64(max_i64(ours->reset_at, theirs->reset_at), reset_at_max);
        ours->started_at = earliest_from(ours->reset_at, ours->started_at, theirs->started_at);
        changed |= ours->started_at != before;
    }
    return changed;
}

/* ---- Changes ---- */

bool alert_reports_receive(struct alert_reports **address, struct wire_time now,
                           const struct alert_report *report)
{
    const bool continues = continues_incident(*address, now, report);
    struct alert_incident incident = (*address)->incident;
    if (!continues) {
        incident = next_incident(*address, now, report->starts_at);

        /* An incident from a report that was dated back must not supersede a later one on a
         * peer. */
        const wall_ms reported_at = max_i64(wire_time_to_ms(report->updated_at), incident.after);
        incident.seen_at = min_i64(incident.seen_at, reported_at);
        incident.began_at = min_i64(incident.began_at, incident.seen_at);
    }

    apply_report(address, now, report);
    struct alert_reports *set = *address;
    set->local.received_at = wire_time_to_ms(now);
    if (alert_reports_state(set, now) != ALERT_FIRING)
        return false;

    set->incident = incident;
    set->local.withheld = false;
    return !continues;
}

void alert_reports_note_pending(struct alert_reports *set, struct wire_time now, wall_ms active_at,
                                uint32_t interval_ms)
{
    struct alert_local *local = &set->local;
    const wall_ms now_ms = wire_time_to_ms(now);
    const enum alert_state state = alert_reports_state(set, now);
    if (state == ALERT_RESOLVED || alert_reports_newest(set)->resolved)
        return;

    /* An alert that became active after the previous evaluation has had a break. */
    const wall_ms previous_at = local->pending_until - alert_report_wait_ms(interval_ms);
    if (local->pending_until == 0)
        local->pending_throughout = state == ALERT_FIRING;
    else if (active_at > previous_at || now_ms >= local->pending_until)
        local->pending_throughout = false;

    /* Restoring the `for` state can also advance active_at, but not beyond the next evaluation. */
    if (local->pending_until != 0 && active_at > previous_at + interval_ms)
        local->pending_ended_at = previous_at;
    local->pending_until = now_ms + alert_report_wait_ms(interval_ms);
    local->grace_until = wire_time_to_ms(alert_reports_newest(set)->ends_at) + ALERT_GRACE_MS_MAX;
}

bool alert_reports_are_from_future(const struct alert_reports *set, struct wire_time now)
{
    const wall_ms updated_at = wire_time_to_ms(alert_reports_newest(set)->updated_at);
    return max_i64(updated_at, set->incident.seen_at) >
           wire_time_to_ms(now) + 2 * ALERT_CLOCK_TOLERANCE_MS;
}

bool alert_reports_merge(struct alert_reports **address, struct wire_time now,
                         const struct alert_reports *peer)
{
    const enum alert_state before = alert_reports_state(*address, now);
    const struct alert_incident previous = (*address)->incident;
    const struct alert_incident next = next_incident(*address, now, peer->incident.began_at);
    bool changed = false, continues = before == ALERT_FIRING;

    for (size_t i = 0; i < peer->n; i++) {
        struct alert_report copy = peer->v[i];
        if (!alert_reports_accepts(*address, &copy))
            continue;

        /* A renewal from before the resolution says nothing about the time after it, and neither
         * does one that has expired. */
        if (before == ALERT_UNCERTAIN && !copy.resolved && wire_time_cmp(copy.ends_at, now) > 0 &&
            wire_time_to_ms(copy.updated_at) >= next.after)
            continues |= has_fired_throughout(*address, now, &copy);
        copy.is_copy = true;
        apply_report(address, now, &copy);
        changed = true;
    }

    struct alert_reports *set = *address;
    set->keep_until = max_i64(set->keep_until, peer->keep_until);

    /* A copy of a client's report is withdrawn when a peer's configuration differs. The client may
     * never repeat it, so it counts again once a peer shares it as firing. */
    const bool peer_fires = alert_reports_state(peer, now) == ALERT_FIRING;
    if (peer_fires && before == ALERT_UNCERTAIN && set->local.withdrawn_at &&
        alert_reports_is_copy(set) && !alert_reports_newest(set)->group) {
        set->local.withdrawn_at = 0;
        changed = continues = true;
    }

    /* An alert that is not firing keeps its incident, and takes the peer's only if it has none. */
    if (alert_reports_state(set, now) != ALERT_FIRING) {
        if (set->incident.seen_at == 0)
            set->incident = peer->incident;
        if (alert_reports_state(set, now) == ALERT_RESOLVED)
            changed |= merge_escalations(set, peer, /*reset_at_max=*/INT64_MAX);
        return changed;
    }

    /* The alert is firing. Even if the incident seems to continue, the peer may have received a
     * resolution in between. If this replica withheld the end, the alert must be notified again. */
    if (!continues)
        set->incident = next;
    else if (set->local.withheld && peer->incident.after > previous.seen_at)
        set->incident.reopened_at = next.reopened_at;
    set->local.withheld = false;
    if (peer_fires) {
        merge_incident(&set->incident, &peer->incident);

        /* A timer reset after the incident began comes from an end that only one replica saw. It is
         * dated back, so that it does not restart the escalation. */
        changed |= merge_escalations(set, peer, set->incident.seen_at);
    }
    return changed || memcmp(&previous, &set->incident, sizeof previous) != 0;
}

void alert_reports_restore(struct alert_reports **address, struct wire_time now,
                           const struct alert_reports *stored)
{
    /* After a crash, the snapshot can be newer than the start of the journal. */
    const struct alert_report *newest = alert_reports_newest(*address);
    const bool is_outdated = newest && updated_after(newest, alert_reports_newest(stored));
    for (size_t i = 0; i < stored->n; i++)
        if (alert_reports_accepts(*address, &stored->v[i]))
            insert_report(address, &stored->v[i]);

    struct alert_reports *set = *address;
    set->keep_until = max_i64(set->keep_until, stored->keep_until);
    (void)merge_escalations(set, stored, /*reset_at_max=*/INT64_MAX);
    if (!is_outdated) {
        set->incident = stored->incident;
        set->local = stored->local;
    }
    alert_reports_correct_clock(set, now);
}

void alert_reports_correct_clock(struct alert_reports *set, struct wire_time now)
{
    const wall_ms now_ms = wire_time_to_ms(now);
    wall_ms *const times[] = {
        &set->incident.seen_at,     &set->incident.began_at, &set->content_at,
        &set->incident.reopened_at, &set->local.received_at, &set->local.withdrawn_at,
    };
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        *times[i] = min_i64(*times[i], now_ms);
    if (set->incident.after > now_ms)
        set->incident.after = 0;
    for (size_t i = 0; i < set->escalations_count; i++) {
        struct alert_escalation *timer = &set->escalations[i];
        timer->started_at = min_i64(timer->started_at, now_ms);
        if (timer->reset_at > now_ms)
            timer->reset_at = 0;
    }

    /* The true age of the reports is unknown. All move by the same time, which keeps their
     * order. */
    const int64_t ahead_ms = wire_time_to_ms(alert_reports_newest(set)->updated_at) - now_ms;
    for (size_t i = 0; ahead_ms > ALERT_CLOCK_TOLERANCE_MS && i < set->n; i++) {
        const wall_ms updated_at = wire_time_to_ms(set->v[i].updated_at);
        const int64_t shift_ms = min_i64(ahead_ms + KEEP_MARGIN_MS, updated_at);
        set->v[i].updated_at = wire_time_add_ms(set->v[i].updated_at, -shift_ms);
    }
}

void alert_reports_prune(struct alert_reports *set, struct wire_time now)
{
    const wall_ms recent = wire_time_to_ms(now) - ALERT_RECENT_MS;
    for (size_t i = set->n; i-- > 0;) {
        const struct alert_report *report = &set->v[i];
        const bool may_supersede = report->resolved && set->keep_until > recent;
        if (wire_time_to_ms(report->ends_at) <= recent && !may_supersede &&
            report != alert_reports_newest(set))
            remove_report(set, i);
    }
}
