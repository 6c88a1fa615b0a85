/* Applies the four rules of docs/developers/internals/shadow.md to an incident, and counts it.
 *
 * Each side flushes a group at least once in a window, whatever the phase of its timer. If the
 * state of an alert has not changed for that long, both logs must therefore have shown that state.
 * No rule depends on when a flush happened. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#include <stdlib.h>

/* An incident and its context. */
struct subject {
    const struct shadow_compare *compare;
    const struct compared_group *group;
    struct incident *incident;
    struct tracked_alert *alert; /* NULL if the shadow does not have it. */
    int64_t window_ms;
};

static bool is_listed(const struct subject *subject, const struct logged *entry)
{
    return entry->firing_count > 0 &&
           bsearch(&subject->incident->hash, entry->firing, entry->firing_count,
                   sizeof *entry->firing, mem_compare_u64);
}

static bool is_listed_by_production(const struct subject *subject)
{
    for (const struct integration_log *log = subject->group->logs; log; log = log->next)
        if (is_listed(subject, &log->latest[SIDE_PRODUCTION]))
            return true;
    return false;
}

/* Returns true if the incident has a notification that the report covers. */
static bool was_notified(const struct subject *subject)
{
    const bool *by = subject->incident->result.was_notified;
    const bool is_builtin = subject->alert && subject->alert->is_builtin;
    return by[SIDE_PRODUCTION] || (by[SIDE_SHADOW] && !is_builtin);
}

/* Returns true if the alert has kept its state for a whole observed window after `from`. */
static bool is_steady_since(const struct subject *subject, wall_ms from)
{
    from = max_i64(from, subject->incident->state_since);
    from = max_i64(from, subject->compare->observed_since);
    from = max_i64(from, subject->group->timers_changed_at);
    return from + subject->window_ms <= subject->compare->polled_at;
}

/* ---- Results ---- */

static void count_once(const struct subject *subject, enum shadow_outcome outcome, wall_ms at)
{
    const struct shadow_compare_options *options = &subject->compare->options;
    if (subject->incident->result.is_counted)
        return;
    subject->incident->result.is_counted = true;
    options->incident(options->arg,
                      &(struct shadow_incident){ .receiver = buf_view(&subject->group->receiver),
                                                 .outcome = outcome,
                                                 .at = at });
}

/* Reports that only `side` sent a notification, at the time `at`. log may be NULL. */
static void report_difference(const struct subject *subject, const struct integration_log *log,
                              enum shadow_side side, wall_ms at, struct str reason)
{
    if (subject->incident->result.has_finding)
        return;
    subject->incident->result.has_finding = true;

    const bool is_extra = side == SIDE_SHADOW;
    count_once(subject, is_extra ? SHADOW_ONLY_SHADOW : SHADOW_ONLY_PRODUCTION, at);
    shadow_emit_finding(subject->compare, subject->group, log, subject->incident->hash,
                        (struct shadow_finding){ .kind = is_extra ? SHADOW_EXTRA : SHADOW_MISSING,
                                                 .at = at,
                                                 .reason = reason });
}

/* Counts an incident that no rule has decided, and prepares the record for the next one. */
static void finish_incident(const struct subject *subject)
{
    struct incident *incident = subject->incident;
    enum shadow_outcome outcome = SHADOW_OTHER_BOTH;
    if (!incident->result.was_notified[SIDE_SHADOW])
        outcome = SHADOW_OTHER_PRODUCTION;
    else if (!incident->result.was_notified[SIDE_PRODUCTION])
        outcome = SHADOW_OTHER_SHADOW;

    if (was_notified(subject) && !incident->impossible_at)
        count_once(subject, outcome, incident->notified_at);
    incident->result = (struct incident_result){ 0 };
}

/* ---- Rules 1 to 3 ---- */

/* Returns true if the logs of an integration must follow the alert's current state. */
static bool is_compared(const struct subject *subject, const struct integration_log *log)
{
    const bool is_firing = subject->incident->state == SAMPLED_FIRING;
    const struct notify_receiver *receiver = subject->group->configured;
    for (size_t i = 0; i < receiver->n; i++) {
        const struct notify_integration *integration = &receiver->v[i];
        if (integration->idx == log->index &&
            str_eq(str_c(integration->name), buf_view(&log->type)))
            return is_firing || integration->send_resolved;
    }

    /* The shadow lacks the integration. That matters only if production still uses it. */
    const wall_ms configured_at =
        max_i64(subject->compare->first_poll_at, subject->compare->reloaded_at);
    return is_firing && log->latest[SIDE_PRODUCTION].at > configured_at;
}

/* Returns why only the log of `side` has had the alert's current state since the given time. */
static struct str explain_logs(const struct subject *subject, const struct integration_log *log,
                               enum shadow_side side, wall_ms since)
{
    if (subject->incident->state != SAMPLED_FIRING)
        return side == SIDE_SHADOW ? STR("Production did not send the resolution.")
                                   : STR("The shadow did not send the resolution.");
    if (side == SIDE_PRODUCTION)
        return STR("The alert was firing and not muted, but the shadow did not notify. The "
                   "integration has an error or is absent from the shadow's configuration.");

    /* Production logs only successes, so a failing receiver has no new entry in any group. */
    const wall_ms delivered_at =
        (wall_ms)int_map64_get(&subject->compare->delivered_at, log->integration_hash);
    if (delivered_at < since + subject->group->timers.wait_ms)
        return STR("Only the shadow notified, and production delivered nothing to this integration "
                   "meanwhile. Check whether the receiver was failing. If it was not, compare the "
                   "configurations and the senders.");
    return STR("Only the shadow had the alert notified as firing. Production muted it, routed it "
               "elsewhere, did not have it, has longer timers, or failed to deliver it.");
}

/* Returns true if the shadow's notification is the other half of a difference that rule 4 reports:
 * production has notified the alert in another group instead. The incident is settled once that is
 * certain. The groups of a step come in any order, so the previous step counts too. */
static bool is_misrouted(const struct subject *subject)
{
    const struct tracked_alert *alert = subject->alert;
    struct incident_result *result = &subject->incident->result;
    if (!alert || result->was_notified[SIDE_PRODUCTION] || is_listed_by_production(subject))
        return false;

    const uint64_t previous_step = max_u64(subject->compare->step - 1, 1);
    if (alert->misrouted_step < previous_step)
        return alert->maybe_misrouted_step >= previous_step;
    result->is_counted = result->has_finding = true;
    return true;
}

/* Checks that both logs show that the alert is firing (rule 1) or has ended (rule 3). Returns true
 * if they agree for every integration. */
static bool compare_logs(const struct subject *subject)
{
    struct incident *incident = subject->incident;
    const bool is_firing = incident->state == SAMPLED_FIRING;
    bool both_have_state = false;

    for (const struct integration_log *log = subject->group->logs; log; log = log->next) {
        if (!is_compared(subject, log))
            continue;
        const bool production_has_state =
            is_listed(subject, &log->latest[SIDE_PRODUCTION]) == is_firing;
        const bool shadow_has_state = is_listed(subject, &log->latest[SIDE_SHADOW]) == is_firing;
        both_have_state |= production_has_state && shadow_has_state;
        if (production_has_state == shadow_has_state)
            continue;

        const enum shadow_side side = shadow_has_state ? SIDE_SHADOW : SIDE_PRODUCTION;
        const wall_ms differs_since = max_i64(incident->agreed_at, incident->state_since);
        if (is_steady_since(subject, differs_since) &&
            !(side == SIDE_SHADOW && is_misrouted(subject)))
            report_difference(subject, log, side, differs_since,
                              explain_logs(subject, log, side, differs_since));
        return false;
    }

    if (both_have_state)
        incident->agreed_at = subject->compare->now;
    return both_have_state;
}

/* Checks that neither side has repeated the alert while the other's repeat is overdue (rule 2). */
static void compare_repeats(const struct subject *subject)
{
    static const char *const reasons[SIDES] = {
        [SIDE_PRODUCTION] = "The shadow did not repeat the notification.",
        [SIDE_SHADOW] = "Production did not repeat the notification. Compare repeat_interval.",
    };
    for (const struct integration_log *log = subject->group->logs; log; log = log->next) {
        const wall_ms production_at = log->latest[SIDE_PRODUCTION].at;
        const wall_ms shadow_at = log->latest[SIDE_SHADOW].at;
        const enum shadow_side later = shadow_at > production_at ? SIDE_SHADOW : SIDE_PRODUCTION;
        const wall_ms due_at = min_i64(production_at, shadow_at) + subject->group->timers.repeat_ms;
        const struct logged *entry = &log->latest[later];
        if (entry->at >= due_at && is_steady_since(subject, due_at) && is_listed(subject, entry) &&
            is_compared(subject, log))
            report_difference(subject, log, later, entry->at, str_c(reasons[later]));
    }
}

static void check_firing(const struct subject *subject)
{
    struct incident_result *result = &subject->incident->result;
    result->needs_resolution = is_steady_since(subject, /*from=*/0);
    if (!compare_logs(subject) || !result->needs_resolution)
        return;

    if (result->was_notified[SIDE_PRODUCTION] && result->was_notified[SIDE_SHADOW])
        count_once(subject, SHADOW_BOTH, subject->incident->notified_at);
    compare_repeats(subject);
}

/* ---- Rule 4 ---- */

/* Appends why the shadow could not notify the alert through this group. */
static void explain_impossible(const struct subject *subject, struct buf *reason)
{
    const struct tracked_alert *alert = subject->alert;
    if (!alert) {
        buf_c(reason, "The shadow did not receive an alert of this group. Check that "
                      "every sender lists the shadow.");
    } else if (subject->incident->muted_reason) {
        buf_c(reason, subject->incident->muted_reason);
    } else if (subject->incident->starts_at) {
        buf_c(reason,
              "The alert was not firing in the shadow. Check that its sender lists the shadow.");
    } else {
        buf_printf(
            reason,
            "The shadow uses another receiver, route or grouping. It routes the alert to %.*s.",
            STR_ARG(buf_view(&alert->receivers)));
    }
}

/* Returns true if no gap can explain a notification that production sent at the time `at`. */
static bool was_flush_observed(const struct subject *subject, wall_ms at)
{
    const struct shadow_compare *compare = subject->compare;
    wall_ms flushed_after = at - shadow_tolerance_ms(compare);
    if (subject->alert && subject->alert->starts_at <= at)
        flushed_after = max_i64(flushed_after, subject->alert->starts_at);

    /* A restarted member may fail to mute an alert, but it has the same senders and routes. */
    if (subject->incident->muted_reason)
        return flushed_after >= compare->observed_since;
    return flushed_after >= compare->polling_since;
}

/* Checks that the shadow could have notified the alert within a window of production. */
static void check_possible(const struct subject *subject)
{
    const struct shadow_compare *compare = subject->compare;
    struct incident *incident = subject->incident;
    const wall_ms at = incident->impossible_at;

    /* An alert may have ended during a gap. It counts only if production goes on listing it. */
    const bool is_excused =
        incident->follows_gap && (incident->starts_at || !is_listed_by_production(subject));
    if (is_excused || incident->notifiable_at >= at - subject->window_ms) {
        incident->impossible_at = 0;
        return;
    }

    const wall_ms listening_since =
        incident->follows_gap ? compare->polling_since : compare->first_poll_at;
    const bool may_still_arrive = !subject->alert && compare->now < listening_since + RESEND_MS;
    if (compare->polled_at < at + subject->window_ms || may_still_arrive)
        return;

    struct buf reason = { 0 };
    explain_impossible(subject, &reason);
    report_difference(subject, /*log=*/NULL, SIDE_PRODUCTION, at, buf_view(&reason));
    buf_deinit(&reason);
    incident->impossible_at = 0;
}

/* ---- Steps ---- */

/* Applies the sample and then the new entries, which may belong to an incident that it begins. */
static void consume_input(const struct subject *subject)
{
    struct incident *incident = subject->incident;
    const struct alert_sample sample = incident->sample;
    incident->sample = (struct alert_sample){ 0 };

    const bool has_recurred = incident->starts_at && sample.starts_at > incident->starts_at;
    if (has_recurred)
        finish_incident(subject);
    if (has_recurred || sample.state != incident->state)
        incident->state_since = subject->compare->now;
    incident->state = sample.state;
    incident->starts_at = max_i64(incident->starts_at, sample.starts_at);
    incident->notifiable_at = max_i64(incident->notifiable_at, sample.notifiable_at);
    if (sample.muted_reason || sample.notifiable_at)
        incident->muted_reason = sample.muted_reason;

    if (incident->has_new_entry[SIDE_PRODUCTION] && !incident->impossible_at) {
        incident->follows_gap = !was_flush_observed(subject, incident->notified_at);
        if (!incident->follows_gap || incident->starts_at == 0)
            incident->impossible_at = incident->notified_at;
    }
    for (size_t side = 0; side < SIDES; side++) {
        incident->result.was_notified[side] |= incident->has_new_entry[side];
        incident->has_new_entry[side] = false;
    }
}

/* Returns true if no further notification can belong to the incident. */
static bool is_over(const struct subject *subject)
{
    const struct incident *incident = subject->incident;
    if (incident->state == SAMPLED_FIRING || incident->state == SAMPLED_MUTED ||
        incident->impossible_at)
        return false;

    /* Only production's log shows the end of an alert that the shadow does not have here. */
    if (incident->starts_at == 0 && is_listed_by_production(subject))
        return false;

    const wall_ms changed_at = max_i64(incident->state_since, incident->notifiable_at);
    const wall_ms known_until =
        max_i64(subject->compare->polled_at, subject->compare->observed_since);
    return changed_at + subject->window_ms <= known_until;
}

void shadow_incident_abandon(const struct shadow_compare *compare,
                             const struct compared_group *group, struct incident *incident)
{
    incident->impossible_at = 0;
    finish_incident(&(struct subject){ .compare = compare,
                                       .group = group,
                                       .incident = incident,
                                       .alert = map64_get(&compare->alerts, incident->hash) });
}

bool shadow_incident_step(const struct shadow_compare *compare, const struct compared_group *group,
                          struct incident *incident, struct shadow_progress *progress)
{
    const struct subject subject = { .compare = compare,
                                     .group = group,
                                     .incident = incident,
                                     .alert = map64_get(&compare->alerts, incident->hash),
                                     .window_ms = shadow_window_ms(compare, group) };
    const bool is_sampled = incident->sample.starts_at != 0;
    consume_input(&subject);
    if (incident->impossible_at)
        check_possible(&subject);
    if (subject.alert && !is_sampled && incident->result.was_notified[SIDE_PRODUCTION]) {
        if (incident->result.has_finding)
            subject.alert->misrouted_step = compare->step;
        else if (incident->impossible_at)
            subject.alert->maybe_misrouted_step = compare->step;
    }

    /* A side drops a resolved alert without a notification if a flush finds it muted. */
    if (incident->state == SAMPLED_FIRING && was_notified(&subject))
        check_firing(&subject);
    else if (incident->state == SAMPLED_RESOLVED && incident->result.needs_resolution)
        incident->result.needs_resolution = !compare_logs(&subject);
    else
        incident->result.needs_resolution = false;

    if (is_over(&subject)) {
        finish_incident(&subject);
        return is_sampled;
    }
    if (was_notified(&subject) && !incident->result.is_counted)
        progress->pending++;
    return true;
}
