/* Gives the verdict on a notification that has no equal on the other side.
 *
 * A notification either reports changes, which are alerts that are newly firing or newly resolved,
 * or it repeats the previous one. Each alert is judged by itself, because the other side may have
 * divided the same changes among its flushes differently. The notification gets the worst verdict
 * of its alerts. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#include <stdlib.h>

/* A notification and its context. */
struct subject {
    const struct shadow_compare *compare;
    const struct timeline *timeline;
    const struct logged *entry;
    const struct logged *others; /* The latest entry of the other side, or NULL. */
    bool from_shadow;
    int64_t window_ms;
    struct period window; /* One window in each direction. */
    struct period flush;  /* The samples in this period include the state that the flush saw. */
    struct arena *arena;
};

static struct judgement verdict(enum shadow_verdict value, const char *reason)
{
    return (struct judgement){ .verdict = value, .reason = reason };
}

/* Returns a reason that consists of the name of the other side and a predicate. */
static const char *other_side(const struct subject *subject, const char *predicate)
{
    return arena_printf(subject->arena, "%s %s", subject->from_shadow ? "Production" : "The shadow",
                        predicate)
        .p;
}

static struct judgement difference(const struct subject *subject, const char *reason)
{
    return verdict(subject->from_shadow ? SHADOW_EXTRA : SHADOW_MISSING, reason);
}

static bool overlaps(struct period a, struct period b)
{
    return a.from <= b.to && b.from <= a.to;
}

bool shadow_periods_overlap(const struct period_list *list, struct period period)
{
    for (size_t i = 0; i < list->n; i++)
        if (overlaps(list->v[i], period))
            return true;
    return false;
}

/* ---- Questions about entries ---- */

bool shadow_same_alerts(const struct logged *a, const struct logged *b)
{
    return a->firing_count == b->firing_count && a->resolved_count == b->resolved_count &&
           memcmp(a->hashes, b->hashes,
                  (a->firing_count + a->resolved_count) * sizeof *a->hashes) == 0;
}

bool shadow_lists_firing(const struct logged *entry, uint64_t hash)
{
    return entry &&
           bsearch(&hash, entry->hashes, entry->firing_count, sizeof hash, mem_compare_u64);
}

static bool lists_resolved(const struct logged *entry, uint64_t hash)
{
    return entry && bsearch(&hash, entry->hashes + entry->firing_count, entry->resolved_count,
                            sizeof hash, mem_compare_u64);
}

/* Returns the entry that was the latest at a time, or NULL. */
static const struct logged *latest_at(const struct logged *entry, wall_ms at)
{
    while (entry && entry->at > at)
        entry = entry->previous;
    return entry;
}

/* Returns the first entry of the other side that lists an alert between `from` and the end of the
 * window, or NULL. */
static const struct logged *other_side_notified(const struct subject *subject, wall_ms from,
                                                bool (*lists)(const struct logged *entry,
                                                              uint64_t hash),
                                                uint64_t hash)
{
    const struct logged *first = NULL;
    for (const struct logged *other = latest_at(subject->others, subject->window.to);
         other && other->at >= from; other = other->previous)
        if (lists(other, hash))
            first = other;
    return first;
}

/* ---- Questions about alerts ---- */

/* The states of an alert in a period. */
struct summary {
    unsigned ever;    /* The bits of any state. */
    unsigned always;  /* The bits of all states from the first firing one on. */
    size_t starts;    /* How often it began to fire. */
    bool was_unmuted; /* At some time, it fired without being muted. */

    /* The longest period in which the alert fired without being muted. It may extend beyond the
     * summarized period. */
    struct period unmuted;
};

static struct summary summarize(const struct tracked_alert *alert, struct period period)
{
    struct summary summary = { .always = ~0u, .unmuted = { period.to, period.to } };
    for (size_t i = 0; alert && i < alert->changes_count; i++) {
        const unsigned state = alert->changes[i].state;
        const struct period lasts = { alert->changes[i].at, i + 1 < alert->changes_count
                                                                ? alert->changes[i + 1].at
                                                                : INT64_MAX };
        if (!overlaps(lasts, period))
            continue;

        summary.ever |= state;
        summary.was_unmuted |= state == SHADOW_FIRING;
        if (summary.ever & SHADOW_FIRING)
            summary.always &= state;
        if (i > 0 && lasts.from >= period.from &&
            (state & ~alert->changes[i - 1].state & SHADOW_FIRING))
            summary.starts++;
        if (state == SHADOW_FIRING &&
            lasts.to - lasts.from >= summary.unmuted.to - summary.unmuted.from)
            summary.unmuted = lasts;
    }
    return summary;
}

static bool is_routed_elsewhere(const struct subject *subject, const struct tracked_alert *alert)
{
    for (size_t i = 0; alert && i < alert->groups_count; i++)
        if (alert->groups[i] == subject->timeline->group)
            return false;
    return alert && alert->groups_count > 0;
}

/* ---- Verdicts on one alert. A judgement without a reason means that a rule does not apply.
 * ---- */

/* Checks that the shadow's configuration leads an alert to the integration that production used. */
static struct judgement judge_route(const struct subject *subject,
                                    const struct tracked_alert *alert)
{
    if (is_routed_elsewhere(subject, alert))
        return difference(subject,
                          arena_printf(subject->arena, "The shadow routes the alert to %.*s.",
                                       STR_ARG(buf_view(&alert->destinations)))
                              .p);
    if (subject->entry->route.kind == SHADOW_ROUTE_ABSENT)
        return difference(subject, "The shadow's configuration has no such route or integration.");
    if (subject->entry->route.time_muted == SHADOW_MUTED_ALWAYS)
        return difference(subject, "A time interval muted the route in the shadow.");
    return (struct judgement){ 0 };
}

/* Checks that the shadow could have notified of an alert when production did. */
static struct judgement judge_state(const struct subject *subject, struct summary states)
{
    if (!(states.ever & SHADOW_FIRING)) {
        if (subject->entry->at < subject->compare->first_poll_at + SHADOW_RESEND_MS)
            return verdict(SHADOW_EXPLAINED,
                           "The shadow had just started and had not received the alert yet.");
        return difference(
            subject,
            "The alert was not firing in the shadow. Check that its sender lists the shadow.");
    }
    if (states.always & SHADOW_SILENCED)
        return difference(subject, "The alert was silenced in the shadow.");
    if (states.always & SHADOW_NEWLY_SILENCED)
        return verdict(SHADOW_UNKNOWN,
                       "The alert had a new silence, which may not have reached every member yet.");
    if (!(states.always & SHADOW_INHIBITED))
        return (struct judgement){ 0 };
    if (shadow_periods_overlap(&subject->compare->restarts, subject->flush))
        return verdict(SHADOW_EXPLAINED,
                       "The alert was inhibited in the shadow. A member of production had "
                       "restarted, which loses the inhibiting alerts.");
    return difference(subject, "The alert was inhibited in the shadow.");
}

/* Judges an alert for which the other side sent no notification during `waiting`. is_late is true
 * if the other side sent one afterwards. */
static struct judgement judge_timers(const struct subject *subject, struct period waiting,
                                     bool is_late)
{
    const enum shadow_verdict failure = is_late ? SHADOW_LATE : SHADOW_MISSING;
    const enum shadow_side side = subject->from_shadow ? SIDE_SHADOW : SIDE_PRODUCTION;
    const enum timer_evidence evidence =
        shadow_check_timers(subject->compare, subject->timeline, side, subject->entry, waiting);
    switch (evidence) {
    case TIMERS_BETWEEN_FLUSHES:
    case TIMERS_FLUSH_NEAR_END:
        if (is_late)
            return verdict(SHADOW_EXPLAINED,
                           other_side(subject, "notified at the next flush of its group."));
        if (evidence == TIMERS_FLUSH_NEAR_END)
            return verdict(
                SHADOW_UNKNOWN,
                other_side(subject,
                           "had a flush due at about the time when the alert ended or was muted. "
                           "That flush may have come too late, or failed to deliver."));
        return verdict(SHADOW_EXPLAINED,
                       other_side(subject, "may have had no flush before the alert ended or was "
                                           "muted, going by the estimated times of its flushes."));
    case TIMERS_SHORTER_WAIT:
        return verdict(
            failure,
            "Production notified of a new group sooner than the shadow's group_wait allows.");
    case TIMERS_EARLY_FLUSH:
        return verdict(SHADOW_UNKNOWN,
                       "Production notified sooner than the shadow's group_wait allows. That "
                       "setting differs, or production still had the group.");
    case TIMERS_FREQUENT_FLUSHES:
        return verdict(
            SHADOW_UNKNOWN,
            "Production notified more often than the shadow's group_interval allows. That setting "
            "differs, production was reloaded, or its members flush at different times.");
    case TIMERS_UNKNOWN:
        return verdict(
            SHADOW_UNKNOWN,
            other_side(subject, "did not notify, and the known times of its flushes do not explain "
                                "that. A reload or a restart may have moved them, or its delivery "
                                "may have failed."));
    case TIMERS_FLUSH_WAS_DUE:
        break;
    }

    if (!subject->from_shadow)
        return verdict(failure,
                       "The alert was firing and not muted, but the shadow did not notify when a "
                       "flush was due. See the errors in this report and `tocsinctl alert why`.");
    if (is_late)
        return verdict(SHADOW_UNKNOWN, "Production notified later than the shadow's timers allow. "
                                       "Its timers are longer, or its delivery was delayed.");
    return verdict(
        SHADOW_EXTRA,
        "The alert was firing and not muted in the shadow. Production inhibited or muted it, "
        "routed it elsewhere, has longer timers, did not receive it, or failed to deliver it.");
}

/* Returns the period whose samples include the state that the flush of an entry saw, provided that
 * the delivery needed no retries. */
static struct period flush_period(const struct shadow_compare *compare, const struct logged *entry)
{
    return (struct period){ entry->at - shadow_compare_window_ms(compare, /*flush_ms=*/0),
                            entry->at + LAG_POLLS * compare->options.poll_interval_ms };
}

/* Returns true if production's entry may be the delayed counterpart of the shadow's entry, and the
 * alert had ended or was muted by then. Alertmanager retries a notification with unchanged alerts
 * until the next flush, and logs the time of the success. Both entries list the alert as firing,
 * or are NULL. */
static bool may_be_outdated_retry(const struct shadow_compare *compare,
                                  const struct tracked_alert *alert, const struct logged *shadow,
                                  const struct logged *production)
{
    if (!shadow || !production || shadow->at > production->at)
        return false;
    if (production->previous && production->previous->at >= shadow->at)
        return false;
    return !summarize(alert, flush_period(compare, production)).was_unmuted;
}

static const struct judgement OUTDATED_RETRY = {
    .verdict = SHADOW_UNKNOWN,
    .reason = "Both sides notified, but production did so after the alert had ended or was muted "
              "in the shadow. Production may have retried a failed delivery.",
};

/* Judges an alert that is newly firing, or is repeated after repeat_ms if that is not 0. */
static struct judgement judge_firing(const struct subject *subject, uint64_t hash,
                                     const struct tracked_alert *alert, int64_t repeat_ms)
{
    const wall_ms at = subject->entry->at;
    const int64_t tolerance_ms = shadow_compare_window_ms(subject->compare, /*flush_ms=*/0);
    const struct logged *other = other_side_notified(
        subject, repeat_ms ? subject->window.from : at - tolerance_ms, shadow_lists_firing, hash);
    if (other && (repeat_ms || other->at <= at + tolerance_ms))
        return verdict(SHADOW_EXPLAINED,
                       other_side(subject, "notified of the alert in another flush."));

    /* A notification after the alert had ended belongs to its next incident. */
    const struct summary states = summarize(alert, subject->flush);
    const bool is_late = other && other->at - tolerance_ms <= states.unmuted.to;
    if (!subject->from_shadow) {
        const struct logged *first =
            other_side_notified(subject, subject->window.from, shadow_lists_firing, hash);
        if (may_be_outdated_retry(subject->compare, alert, first, subject->entry))
            return OUTDATED_RETRY;

        const struct judgement judgement = judge_state(subject, states);
        if (judgement.reason)
            return judgement;
    }

    /* Check whether the other side notified first. If so, the delay is reported when its entry is
     * judged. Skip its entries from around the alert's end, which may already omit the alert or
     * list it as resolved. */
    const struct logged *before = latest_at(subject->others, at);
    const wall_ms ending_at = max_i64(states.unmuted.from, states.unmuted.to - tolerance_ms);
    while (before && before->at >= ending_at && !shadow_lists_firing(before, hash))
        before = before->previous;
    if (shadow_lists_firing(before, hash)) {
        if (repeat_ms == 0 || before->at >= subject->window.from - repeat_ms)
            return verdict(
                SHADOW_EXPLAINED,
                other_side(subject,
                           "had already notified of the alert, and its repeat was not due."));
        if (states.unmuted.to - states.unmuted.from >= subject->window_ms)
            return difference(
                subject,
                other_side(subject, "did not repeat the notification. Compare repeat_interval."));
    }

    if (subject->from_shadow &&
        may_be_outdated_retry(subject->compare, alert, subject->entry, other))
        return OUTDATED_RETRY;

    /* The samples do not show when a time interval stopped muting the route. */
    struct period waiting = states.unmuted;
    if (subject->entry->route.time_muted == SHADOW_MUTED_PARTLY)
        waiting.from = max_i64(waiting.from, at);
    if (is_late)
        waiting.to = other->at - tolerance_ms;
    return judge_timers(subject, waiting, is_late);
}

/* Returns true if mute_action may keep the shadow from resolving a group that production
 * resolved. */
static bool may_wait_for_muted_alert(const struct subject *subject)
{
    return subject->entry->route.resolves_muted && subject->entry->firing_count == 0;
}

/* Judges an alert that the previous notification listed as firing and this one as resolved. */
static struct judgement judge_resolved(const struct subject *subject, uint64_t hash,
                                       const struct tracked_alert *alert)
{
    if (other_side_notified(subject, subject->window.from, lists_resolved, hash))
        return verdict(SHADOW_EXPLAINED,
                       other_side(subject, "notified of the resolution in another flush."));

    const struct summary states = summarize(alert, subject->window);

    /* A poll can miss production's resolution, but then its later entry lacks the alert. */
    const wall_ms checked_at = subject->from_shadow ? subject->window.to : subject->entry->at;
    if (!shadow_lists_firing(latest_at(subject->others, checked_at), hash))
        return verdict(
            SHADOW_EXPLAINED,
            other_side(subject, "did not list the alert as firing, so it had nothing to resolve."));

    if (states.ever & SHADOW_STALE)
        return verdict(SHADOW_EXPLAINED,
                       "The alert was stale on the shadow, which could not renew its copy.");
    if (states.ever & (SHADOW_INHIBITED | SHADOW_SILENCED | SHADOW_NEWLY_SILENCED))
        return verdict(SHADOW_EXPLAINED, "The alert was muted around the time of its resolution.");
    if (summarize(alert, (struct period){ subject->flush.from, subject->window.to }).starts > 0)
        return verdict(SHADOW_EXPLAINED,
                       other_side(subject, "logged no resolution, and the alert fired again."));
    if (subject->from_shadow)
        return difference(subject, "Production did not notify of the resolution.");
    if (may_wait_for_muted_alert(subject))
        return verdict(SHADOW_UNKNOWN,
                       "The shadow did not notify of the resolution. With mute_action, it may have "
                       "waited for muted alerts of the group.");

    const struct judgement judgement = judge_state(subject, states);
    return judgement.reason ? judgement
                            : difference(subject, "The shadow did not notify of the resolution.");
}

/* Judges the alert at an index of the notification, and keeps the worse judgement in *worst. */
static void judge_alert(const struct subject *subject, size_t index, int64_t repeat_ms,
                        struct judgement *worst)
{
    const uint64_t hash = subject->entry->hashes[index];
    const struct tracked_alert *alert = map64_get(&subject->compare->alerts, hash);

    struct judgement judgement = { 0 };
    if (hash == nflog_no_alert)
        judgement = verdict(SHADOW_EXPLAINED,
                            "The notification overlapped with another change of the group.");
    else if (subject->from_shadow && alert && alert->is_builtin)
        judgement = verdict(SHADOW_EXPLAINED, "tocsin raised the alert itself.");
    else if (!subject->from_shadow)
        judgement = judge_route(subject, alert);

    if (!judgement.reason && index < subject->entry->firing_count)
        judgement = judge_firing(subject, hash, alert, repeat_ms);
    else if (!judgement.reason)
        judgement = judge_resolved(subject, hash, alert);

    judgement.alert = alert;
    if (judgement.verdict > worst->verdict)
        *worst = judgement;
}

/* ---- Verdicts on a notification ---- */

/* Judges a notification that reports no change and is not a due repeat. */
static struct judgement judge_redundant(const struct subject *subject)
{
    const struct logged *entry = subject->entry;
    for (size_t i = 0; i < entry->resolved_count; i++)
        if (!lists_resolved(entry->previous, entry->hashes[entry->firing_count + i]))
            return verdict(
                SHADOW_EXPLAINED,
                "The notification only resolves alerts that the previous one did not list.");

    /* Prometheus repeats a resolution. A flush that finds nothing else unmuted resolves the
     * group. */
    if (entry->firing_count == 0 && entry->previous && entry->previous->firing_count > 0)
        return verdict(
            SHADOW_EXPLAINED,
            "The sender repeated a resolution while the firing alerts of the group were muted.");
    if (!subject->from_shadow)
        return verdict(SHADOW_EXPLAINED, "Production had already notified of these alerts.");

    for (size_t i = 0; i < entry->firing_count; i++) {
        const struct tracked_alert *alert = map64_get(&subject->compare->alerts, entry->hashes[i]);
        if (summarize(alert, (struct period){ entry->previous->at, subject->flush.to }).starts > 0)
            return (struct judgement){
                SHADOW_EXPLAINED, "The alert had ended and fired again, which is a new incident.",
                alert
            };
        if (alert && alert->postponed_at >= subject->flush.from)
            return (struct judgement){
                SHADOW_EXPLAINED,
                "The shadow reminded the receiver before it resumed a postponed escalation.", alert
            };
    }
    return difference(subject, "The shadow had already notified of these alerts.");
}

static struct judgement judge_notification(const struct subject *subject)
{
    const struct logged *entry = subject->entry, *previous = entry->previous;
    if (entry->route.kind == SHADOW_ROUTE_DERIVED)
        return verdict(SHADOW_EXPLAINED,
                       "The notification belongs to an escalation step or a fallback.");

    struct judgement worst = { 0 };
    for (size_t i = 0; i < entry->firing_count + entry->resolved_count; i++) {
        const bool is_firing = i < entry->firing_count;
        if (is_firing != shadow_lists_firing(previous, entry->hashes[i]))
            judge_alert(subject, i, /*repeat_ms=*/0, &worst);
    }
    if (worst.reason)
        return worst;
    if (entry->firing_count == 0)
        return judge_redundant(subject);

    /* An entry lives for two repeat intervals, which shows if production has a shorter one. The
     * shadow's log may have differed from an initial entry, so the time of that proves nothing. */
    const int64_t repeat_ms = min_i64(entry->route.repeat_ms, (entry->expires_at - entry->at) / 2);
    if (entry->at - previous->at < repeat_ms && !(subject->from_shadow && previous->is_initial))
        return judge_redundant(subject);
    for (size_t i = 0; i < entry->firing_count; i++)
        judge_alert(subject, i, repeat_ms, &worst);
    return worst;
}

struct judgement shadow_judge(const struct shadow_compare *compare, const struct timeline *timeline,
                              enum shadow_side side, const struct logged *entry,
                              struct arena *arena)
{
    const int64_t window_ms = shadow_compare_window_ms(compare, entry->route.flush_ms);
    const struct subject subject = {
        .compare = compare,
        .timeline = timeline,
        .entry = entry,
        .others = timeline->latest[side == SIDE_SHADOW ? SIDE_PRODUCTION : SIDE_SHADOW],
        .from_shadow = side == SIDE_SHADOW,
        .window_ms = window_ms,
        .window = { entry->at - window_ms, entry->at + window_ms },
        .flush = flush_period(compare, entry),
        .arena = arena,
    };

    struct judgement judgement = judge_notification(&subject);

    /* A gap that ended before the alert began cannot hide a notification of it. */
    struct period relevant = { subject.flush.from, subject.window.to };
    if (judgement.alert && judgement.alert->first_began_at <= entry->at)
        relevant.from = max_i64(relevant.from, judgement.alert->first_began_at);

    const char *doubt = NULL;
    if (shadow_periods_overlap(&compare->gaps, relevant))
        doubt = "Production was not observed for a part of the time.";
    else if (entry->route.time_muted == SHADOW_MUTED_PARTLY)
        doubt = "A time interval of the route began or ended at about that time.";
    if (doubt && shadow_verdict_is_difference(judgement.verdict)) {
        judgement.verdict = SHADOW_UNKNOWN;
        judgement.reason = arena_printf(arena, "%s %s", doubt, judgement.reason).p;
    }
    return judgement;
}
