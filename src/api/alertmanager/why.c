/* GET /api/v2/tocsin/why?filter= explains why an alert was or was not notified. It follows the
 * alert through these steps:
 *
 *      route -> group -> muting -> the notifications to each integration, and their senders
 *
 * If no firing alert has the labels, the response gives the state of the alerting rule, the history
 * of the last such alert, and the routes that a new one would match.
 *
 * The record of outcomes decides which integrations were notified, regardless of the current
 * routes. The history's notification events only add details: the sender, errors and the
 * resolution.
 *
 * The handler fetches the groups, then the silences, and then the history twice: first for the
 * times when the alerts fired, and then, with their routes known, together with the outcomes. */
#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/why_int.h"
#include "api/time_param.h"
#include "base/minmax.h"
#include "model/duration.h"
#include "silence/ack.h"

#define ALERTS_MAX 3
/* The maximum number of routes per alert, including derived ones. */
#define PATHS_MAX            128
#define CONFIGURED_PATHS_MAX 32

/* The maximum number of integrations per alert that were notified through a route that no longer
 * matches. */
#define FORMER_MAX 32

/* What is known about the alert at one integration of one route. */
struct integration_state {
    struct integration_state *next;
    struct str group, name; /* The group key, and a name such as "pager/webhook[0]". */
    outcome_target target;
    const struct route *route; /* NULL if the alert no longer matches the route. */
    const struct api_nflog_entry *logged;
    bool omits_resolved, resolves_muted, is_muted_by_interval;
    bool is_repeated; /* An earlier route leads to the same integration. */

    struct outcome outcome; /* That of the last incident, or zeroed. */
    bool is_open;           /* The incident has not been settled. */
    bool is_failing;

    /* The newest events of each kind. `at` is 0 if there is none. */
    struct history_event last, failed;       /* For the group, with or without the alert. */
    struct history_event notified, previous; /* The last two that had the alert as firing. */
    struct history_event resolved_notified, resolved_unknown, resolved_failed;
};

/* One route that the alert matches. */
struct route_path {
    struct api_alert_route lookup;
    struct str key; /* The group key. */
    struct str
        muted_by_interval; /* Describes the time interval that mutes the route now, if any. */
    struct integration_state
        *integrations; /* Parallel to the notification log entries of `lookup`. */
};

/* One alert, or label set, that the response explains. */
struct subject {
    const struct dispatch_alert_row *firing; /* NULL if no firing alert has the labels. */

    wall_ms starts_at; /* The start time that the client reported. */

    /* The arrival at this replica, which may be later than at its peers. */
    wall_ms arrived_at;

    /* When the last alert with the labels resolved, or 0 if it is firing or unknown. */
    wall_ms resolved_at;
    wall_ms period_start; /* Notifications before this time belong to an earlier firing period. */
    bool expired;         /* It ended because no client resent it. */
    struct str no_data;   /* The text of the history if it ended because its data was missing. */
    fingerprint fp;

    /* The integrations of the current routes, followed by those of former routes. */
    struct integration_state *integrations, **integrations_end;
    size_t former_count;
    struct history_event muted_event;
    struct labels labels;
    struct str rule_state;   /* Describes the state of the alerting rule. */
    struct str muted_by;     /* Describes the silences and inhibitions that mute it now. */
    struct str acknowledged; /* see describe_ack() */
    struct route_path *paths;
    size_t paths_count;
};
/* The state of one request. */
struct why {
    struct listing listing;
    struct subject subjects[ALERTS_MAX];
    size_t subjects_count, matching_count;
    fingerprint wanted_fp; /* A value of 0 selects any matching alert. */
    struct silence_view *silences;
    struct delivery_index deliveries;
    bool is_shadow;
};

static void append_time(struct buf *text, const char *prefix, wall_ms t)
{
    buf_c(text, prefix);
    api_datetime_write(text, wire_time_from_ms(t), /*offset_s=*/0);
}

static const struct dispatch_alert_row *row_of(const struct dispatch_view *view, fingerprint fp)
{
    for (size_t i = 0; i < view->alerts_count; i++)
        if (view->alerts[i].alert->fp == fp)
            return &view->alerts[i];
    return NULL;
}

/* ---- Muting ---- */

/* Describes an active silence and when it stops muting. Writes nothing for a recurring silence
 * outside its time interval. */
static void write_silence(struct buf *text, const struct why *why, const struct silence *silence)
{
    wall_ms until = wire_time_to_ms(silence->ends_at);
    if (silence->during.n) {
        const struct named_interval_config *named =
            config_interval_find(why->listing.config, silence->during);
        const int64_t now_s = why->listing.now.s;
        int64_t end_s;
        if (!named || !time_intervals_contain(named->compiled, named->intervals_count, now_s))
            return;
        if (time_intervals_next_change(named->compiled, named->intervals_count, now_s, &end_s))
            until = min_i64(until, end_s * 1000);
    }

    buf_printf(text, "%ssilence %.*s by %.*s, \"%.*s\", ", text->n ? ", " : "",
               STR_ARG(silence->id), STR_ARG(silence->created_by), STR_ARG(silence->comment));
    if (silence->during.n)
        buf_printf(text, "during the time interval %.*s ", STR_ARG(silence->during));
    append_time(text, "until ", until);
}

/* Describes the acknowledgement that covers the subject. Returns an empty string if there is
 * none. */
static struct str describe_ack(struct why *why, const struct ack_index *acks,
                               const struct subject *subject)
{
    const struct ack *ack = subject->firing
                                ? ack_index_find(acks, subject->firing->alert->fp,
                                                 subject->firing->incident, why->listing.now)
                                : NULL;
    if (!ack)
        return STR_EMPTY;

    struct buf text = { 0 };
    buf_printf(&text, "by %.*s (%.*s)", STR_ARG(ack->silence->created_by),
               STR_ARG(ack->silence->id));
    if (ack->silence->comment.n)
        buf_printf(&text, ", \"%.*s\"", STR_ARG(ack->silence->comment));
    append_time(&text, ", until it resolves or until ", wire_time_to_ms(ack->expires_at));
    return arena_str_take(why->listing.arena, &text);
}

/* Describes the silences and the inhibition that mute the subject. Returns an empty string if there
 * are none. For a subject that is not firing, would_inhibit is the alert that would inhibit it. */
static struct str describe_muting(struct why *why, const struct subject *subject,
                                  fingerprint would_inhibit)
{
    struct buf text = { 0 };
    const struct silence *silence;
    for (size_t cursor = 0; !api_cancelled(why->listing.call) &&
                            (silence = silence_view_next(why->silences, &cursor)) != NULL;)
        if (silence_state_at(silence, why->listing.now) == SILENCE_ACTIVE &&
            silence_matches(silence, subject->labels))
            write_silence(&text, why, silence);

    bool inhibited = subject->firing && subject->firing->inhibited;
    const struct dispatch_alert_row *source = NULL;
    if (inhibited)
        source = row_of(why->listing.view, subject->firing->inhibited_by);
    else if (would_inhibit)
        source = row_of(why->listing.view, would_inhibit);
    if (inhibited || would_inhibit)
        buf_printf(&text, "%san inhibition rule", text.n ? ", " : "");
    if (source) {
        buf_c(&text, ", because ");
        labels_write(&text, alert_labels(source->alert, why->listing.arena));
        buf_c(&text, " is firing");
    }
    return arena_str_take(why->listing.arena, &text);
}

/* Appends the name of a time interval and, if it is known, when it next begins or ends. */
static void write_window(struct buf *text, const struct notify_window *window, struct wire_time now)
{
    int64_t change_s;
    buf_str(text, window->name);
    if (!time_intervals_next_change(window->v, window->n, now.s, &change_s))
        return;
    const bool is_inside = time_intervals_contain(window->v, window->n, now.s);
    append_time(text, is_inside ? " (ends at " : " (begins at ", change_s * 1000);
    buf_byte(text, ')');
}

/* Describes the time intervals that mute a route now. Returns an empty string if the route is
 * active. */
static struct str describe_time_intervals(struct why *why, const struct route *route)
{
    struct buf text = { 0 };
    struct str_list names;
    const enum notify_schedule_state state =
        notify_schedule_at(route_schedule(route), why->listing.now, why->listing.arena, &names);
    if (state == SCHEDULE_MUTED) {
        const struct notify_window *mute = route->mute;
        while (!str_eq(mute->name, names.v[0]))
            mute++;
        buf_c(&text, "muted during the time interval ");
        write_window(&text, mute, why->listing.now);
    } else if (state == SCHEDULE_INACTIVE) {
        for (size_t i = 0; i < route->active_count && !api_cancelled(why->listing.call); i++) {
            buf_c(&text, i ? " or " : "active only during the time interval ");
            write_window(&text, &route->active[i], why->listing.now);
        }
    }
    return arena_str_take(why->listing.arena, &text);
}

/* ---- Selecting alerts and their routes ---- */

/* Selects up to ALERTS_MAX firing alerts that match the filter. If none matches, derives one
 * subject from the alerting rules or the filter. */
static void find_subjects(const struct api_call *call, struct why *why)
{
    const struct dispatch_view *view = why->listing.view;
    for (size_t i = 0; i < view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[i];
        if ((why->wanted_fp && why->wanted_fp != row->alert->fp) ||
            !listing_matches(&why->listing, row))
            continue;

        why->matching_count++;
        if (why->subjects_count < ALERTS_MAX)
            why->subjects[why->subjects_count++] =
                (struct subject){ .firing = row,
                                  .labels = alert_labels(row->alert, why->listing.arena) };
    }
    if (why->subjects_count)
        return;

    struct why_rule rule = why_rule_find(call, &why->listing);

    /* Restrict the history to this alert, and exclude other alerts of the same rule. */
    if (rule.is_active && !why->wanted_fp)
        why->wanted_fp = labels_fingerprint(rule.labels);

    /* The request names another fingerprint, so the rule's active alert does not explain it. */
    if (rule.is_active && why->wanted_fp != labels_fingerprint(rule.labels))
        rule = (struct why_rule){ .labels = listing_filter_labels(&why->listing) };
    why->subjects[why->subjects_count++] =
        (struct subject){ .labels = rule.labels, .rule_state = rule.description };
}

static struct integration_state *find_integration(const struct subject *subject,
                                                  outcome_target target)
{
    struct integration_state *integration = subject->integrations;
    while (integration && integration->target != target)
        integration = integration->next;
    return integration;
}

static void add_integration(struct subject *subject, struct integration_state *integration)
{
    integration->is_repeated = find_integration(subject, integration->target) != NULL;
    *subject->integrations_end = integration;
    subject->integrations_end = &integration->next;
}

/* Prepares the lookups of the alert's group and notification log entries on one route. */
static void route_path_init(struct why *why, struct route_path *path, const struct route *route,
                            struct labels labels)
{
    const struct notify_receiver *receiver =
        &why->listing.view->receivers->v[route->receiver_index];
    struct arena *arena = why->listing.arena;
    struct buf key = { 0 };
    path->lookup =
        (struct api_alert_route){ .alert = labels_nflog_hash(labels),
                                  .fp = labels_fingerprint(labels),
                                  .route = route,
                                  .group = route_group_labels(arena, route, labels),
                                  .logged = arena_alloc_array(arena, receiver->n,
                                                              sizeof(struct api_nflog_entry)),
                                  .logged_count = receiver->n };

    route_group_key_write(&key, route, path->lookup.group);
    path->key = arena_str_take(why->listing.arena, &key);
    path->muted_by_interval = describe_time_intervals(why, route);
    path->integrations = arena_alloc_array(arena, receiver->n, sizeof *path->integrations);

    for (size_t i = 0; i < receiver->n; i++) {
        nflog_key_write(&key, path->key,
                        &(struct nflog_receiver){ receiver->name, str_c(receiver->v[i].name),
                                                  receiver->v[i].idx });
        path->lookup.logged[i].key = arena_str_take(why->listing.arena, &key);
        const struct str name =
            arena_str(arena, delivery_index_name(&why->deliveries, route, &receiver->v[i]));
        path->integrations[i] = (struct integration_state){
            .group = path->key,
            .name = name,
            .target = outcome_target_of(name, route_derivation_of_key(route->key)),
            .route = route,
            .logged = &path->lookup.logged[i],
            .omits_resolved = !receiver->v[i].send_resolved,
            .resolves_muted = receiver->v[i].resolves_muted,
            .is_muted_by_interval = path->muted_by_interval.n > 0
        };
    }
}

/* Sets the paths of the subject and links their integrations into its list. */
static void find_routes(struct why *why, struct subject *subject)
{
    const struct route_tree *tree = why->listing.view->routes;
    uint32_t *routes =
        arena_alloc_array(why->listing.arena, route_tree_count(tree), sizeof *routes);
    size_t configured_count =
        route_tree_match(tree, subject->labels, routes, route_tree_count(tree));
    configured_count = min_size(configured_count, CONFIGURED_PATHS_MAX);

    /* Each configured route is followed by its derived routes, as far as there is room. */
    const struct route *all[PATHS_MAX];
    for (size_t i = 0; i < configured_count; i++) {
        const struct route *route = route_tree_at(tree, routes[i]);
        const size_t configured_left = configured_count - i - 1;
        all[subject->paths_count++] = route;
        for (size_t k = 0;
             k < route->derived_count && subject->paths_count + configured_left < PATHS_MAX; k++)
            all[subject->paths_count++] = route_tree_at(tree, route->derived_first + k);
    }

    subject->paths =
        arena_alloc_array(why->listing.arena, subject->paths_count, sizeof *subject->paths);
    subject->fp = labels_fingerprint(subject->labels);
    subject->integrations_end = &subject->integrations;

    for (size_t i = 0; i < subject->paths_count; i++) {
        route_path_init(why, &subject->paths[i], all[i], subject->labels);
        for (size_t k = 0; k < subject->paths[i].lookup.logged_count; k++)
            add_integration(subject, &subject->paths[i].integrations[k]);
    }
}

/* ---- History: firing periods ---- */

/* Replaces *kept with the fields of the event that the response needs. */
static void keep_event(struct why *why, struct history_event *kept,
                       const struct history_event *event)
{
    struct arena *arena = why->listing.arena;
    *kept = (struct history_event){ .kind = event->kind,
                                    .at = event->at,
                                    .count = event->count,
                                    .seconds = event->seconds,
                                    .resolved = event->resolved,
                                    .truncated = event->truncated,
                                    .group = keep_text(arena, kept->group, event->group),
                                    .text = keep_text(arena, kept->text, event->text),
                                    .node = keep_text(arena, kept->node, event->node),
                                    .host = keep_text(arena, kept->host, event->host) };
}

/* Makes the event's alert the subject if it matches the request. An expiry enters the history only
 * at the group's next flush, so an alert without a resolved event is treated as expired. */
static void adopt_resolved_alert(struct why *why, struct subject *subject,
                                 const struct history_event *event)
{
    if (!api_matches(why->listing.call, &why->listing.filters, event->labels) ||
        (why->wanted_fp && why->wanted_fp != labels_fingerprint(event->labels)))
        return;

    const struct dispatch_alert_row *row =
        row_of(why->listing.view, labels_fingerprint(event->labels));

    subject->expired =
        event->kind != HISTORY_RESOLVED || str_eq(event->text, STR(HISTORY_EXPIRED_TEXT));
    if (!subject->expired)
        subject->no_data = arena_str(why->listing.arena, event->text);
    if (event->kind == HISTORY_RESOLVED)
        subject->resolved_at = history_happened_at(event);
    else
        subject->resolved_at = wire_time_to_ms(row ? row->ends_at : why->listing.now);
    subject->labels = labels_copy(why->listing.arena, event->labels);
}

/* Applies an alert event to the subject. Events arrive newest first, so the first firing event
 * begins the last firing period, and a resolution that is read after it ends the period before. */
static void update_firing_period(struct why *why, struct subject *subject,
                                 const struct history_event *event)
{
    if (!subject->firing && !subject->resolved_at)
        adopt_resolved_alert(why, subject, event);
    if (!labels_eq(event->labels, subject->labels))
        return;

    if (event->kind == HISTORY_FIRING && !subject->arrived_at) {
        subject->arrived_at = event->at;
        subject->starts_at = history_happened_at(event);
        subject->period_start = subject->starts_at;
    } else if (event->kind == HISTORY_MUTED && !subject->arrived_at) {
        keep_event(why, &subject->muted_event, event);
    } else if (event->kind == HISTORY_RESOLVED && subject->arrived_at) {
        subject->period_start = max_i64(subject->period_start, history_happened_at(event));
    }
}

/* Determines the last firing period of each subject. */
static void read_firing_periods(struct why *why, struct history_view *history)
{
    struct history_event event;

    while (history_view_next(history, &why->listing.scratch, &event)) {
        if (event.labels.n)
            for (size_t i = 0; i < why->subjects_count; i++)
                update_firing_period(why, &why->subjects[i], &event);
        arena_reset(&why->listing.scratch);
    }
}

/* ---- Outcomes and notifications ---- */

static bool is_of_last_firing(const struct subject *subject, const struct outcome *outcome)
{
    return max_i64(outcome->began_at, outcome->notified_at) >= subject->period_start;
}

/* Applies a recorded outcome of the subject. Adds its integration if no current route leads
 * there. */
static void apply_outcome(struct why *why, struct subject *subject, const struct outcome *outcome)
{
    static const struct api_nflog_entry not_logged;
    const outcome_target target = outcome_target_of(outcome->integration, outcome->derivation);
    if (!find_integration(subject, target) && is_of_last_firing(subject, outcome) &&
        subject->former_count < FORMER_MAX) {
        struct integration_state *former = ARENA_NEW(why->listing.arena, struct integration_state);
        *former =
            (struct integration_state){ .name = arena_str(why->listing.arena, outcome->integration),
                                        .target = target,
                                        .logged = &not_logged };
        add_integration(subject, former);
        subject->former_count++;
    }

    for (struct integration_state *integration = subject->integrations; integration;
         integration = integration->next) {
        if (integration->target != target || integration->is_open)
            continue;
        integration->outcome = (struct outcome){
            .fp = outcome->fp,
            .reason = outcome->reason,
            .began_at = outcome->began_at,
            .notified_at = outcome->notified_at,
            .delay_ms = outcome->delay_ms,
            .error = keep_text(why->listing.arena, integration->outcome.error, outcome->error),
        };
    }
}

static bool read_outcome(void *arg, const struct history_event *event)
{
    struct why *why = arg;
    struct outcome outcome;
    if (outcome_from_event(event, &outcome))
        for (size_t i = 0; i < why->subjects_count; i++)
            if (why->subjects[i].fp == outcome.fp)
                apply_outcome(why, &why->subjects[i], &outcome);
    return true;
}

/* Returns where to keep a notification event as a detail, or NULL if it is of no interest. */
static struct history_event *detail_of(const struct subject *subject,
                                       struct integration_state *integration,
                                       const struct history_event *event, enum history_part part)
{
    const bool sent = event->kind == HISTORY_SENT;
    const bool is_after_end =
        subject->resolved_at && history_happened_at(event) > subject->resolved_at;
    if (sent && part == HISTORY_PART_FIRING) {
        integration->previous = integration->notified;
        return &integration->notified;
    }
    if (sent && part == HISTORY_PART_RESOLVED)
        return &integration->resolved_notified;
    if (event->at < subject->period_start)
        return NULL;
    if (sent)
        return part == HISTORY_PART_UNKNOWN && is_after_end ? &integration->resolved_unknown : NULL;
    if (part == HISTORY_PART_RESOLVED && !subject->firing)
        return &integration->resolved_failed;
    return is_after_end && part != HISTORY_PART_FIRING ? NULL : &integration->failed;
}

/* Keeps a notification event if it lists the subject or belongs to its group. */
static void keep_details(struct why *why, struct subject *subject,
                         const struct history_event *event)
{
    for (struct integration_state *integration = subject->integrations; integration;
         integration = integration->next) {
        if (!str_eq(integration->name, event->receiver))
            continue;
        const enum history_part part = history_part_of(event, subject->fp);
        const bool is_listed = part == HISTORY_PART_FIRING || part == HISTORY_PART_RESOLVED;
        const bool is_own_group = str_eq(integration->group, event->group);
        if (!is_own_group &&
            !(is_listed &&
              integration->target ==
                  outcome_target_of(event->receiver, route_derivation_of_key(event->group))))
            continue;

        struct history_event *detail = detail_of(subject, integration, event, part);
        if (detail)
            keep_event(why, detail, event);
        if (is_own_group && event->kind == HISTORY_SENT)
            keep_event(why, &integration->last, event);
    }
}

static bool read_notification(void *arg, const struct history_event *event)
{
    struct why *why = arg;
    if (event->kind == HISTORY_SENT || event->kind == HISTORY_FAILED)
        for (size_t i = 0; i < why->subjects_count; i++)
            keep_details(why, &why->subjects[i], event);
    return true;
}

/* Reads the outcomes that are not settled, then those in the history, and then the details. */
static void read_deliveries(struct why *why)
{
    struct delivery_index *index = &why->deliveries;
    for (size_t i = 0; i < why->subjects_count; i++) {
        const struct subject *subject = &why->subjects[i];
        for (struct integration_state *integration = subject->integrations; integration;
             integration = integration->next) {
            integration->is_open =
                outcome_view_find(index->outcomes, labels_nflog_hash(subject->labels),
                                  integration->target, &integration->outcome);
            integration->is_failing =
                integration->is_open && subject->firing &&
                delivery_index_is_failing(index, integration->group, integration->name,
                                          &integration->outcome);
        }
    }
    history_view_visit(index->history, read_outcome, why);
    history_view_visit(index->history, read_notification, why);

    /* A peer may have sent an alert that never reached this replica, and so has no outcome here. */
    for (const struct subject *subject = why->subjects;
         subject < why->subjects + why->subjects_count; subject++)
        for (struct integration_state *it = subject->integrations; it; it = it->next)
            if (!it->is_open && it->notified.at > subject->period_start &&
                (!it->outcome.fp || !is_of_last_firing(subject, &it->outcome)))
                it->outcome =
                    (struct outcome){ .reason = REASON_NOTIFIED, .notified_at = it->notified.at };
}

/* ---- Summary ---- */

/* Whether a step stops the alert or lets it pass. The response has it as "ok": false, true or
 * null. */
enum step_result { STOPS, PASSES, INFORMATIONAL };

/* The result for one integration. The summary lists results in this order. */
enum verdict { FAILED, NOTIFIED, UNKNOWN, TRUNCATED, NOTIFIED_EARLIER, NOT_NOTIFIED };

static const struct {
    const char *words;
    enum step_result step;
} results[] = {
    [FAILED] = { "could not be notified", STOPS },
    [NOTIFIED] = { "was notified", PASSES },
    [UNKNOWN] = { "is not known to have been notified", INFORMATIONAL },
    [TRUNCATED] = { "was not notified: max_alerts removed the alert from the notification", STOPS },
    [NOTIFIED_EARLIER] = { "was not notified again: its last notification already had the alert as "
                           "firing",
                           INFORMATIONAL },
    [NOT_NOTIFIED] = { "was not notified", INFORMATIONAL },
};

/* An open incident continues if its alert ends and fires again between two flushes. */
static bool is_current(const struct subject *subject, const struct integration_state *integration)
{
    return (subject->firing && integration->is_open) ||
           is_of_last_firing(subject, &integration->outcome);
}

static bool was_notified(const struct subject *subject, const struct integration_state *integration)
{
    return integration->outcome.reason == REASON_NOTIFIED && is_current(subject, integration);
}

/* Returns what to report for an integration. A failure that is still going on takes precedence. */
static enum verdict result_of(const struct subject *subject,
                              const struct integration_state *integration)
{
    const enum outcome_reason reason = integration->outcome.reason;
    if (integration->is_failing)
        return FAILED;
    if (was_notified(subject, integration))
        return NOTIFIED;
    if (reason == REASON_NOTIFIED && !subject->firing && integration->route &&
        integration->route->kind == ROUTE_CONFIGURED &&
        (integration->resolved_notified.at < integration->outcome.notified_at ||
         integration->resolved_notified.at >= subject->period_start))
        return NOTIFIED_EARLIER;
    if (!integration->is_open && !is_current(subject, integration))
        return NOT_NOTIFIED;

    if (reason == REASON_TRUNCATED)
        return TRUNCATED;
    if (reason == REASON_LISTED_EARLIER)
        return NOTIFIED_EARLIER;
    if (outcome_kind_of(reason) == OUTCOME_UNKNOWN)
        return UNKNOWN;
    if (outcome_kind_of(reason) == OUTCOME_FAILED && !(subject->firing && integration->route))
        return FAILED;
    return NOT_NOTIFIED;
}

static struct str error_of(const struct integration_state *integration)
{
    if (integration->failed.at)
        return integration->failed.text;
    return integration->outcome.error.n ? integration->outcome.error
                                        : str_c(outcome_reason_text(integration->outcome.reason));
}

static bool has_resolution(const struct subject *subject,
                           const struct integration_state *integration)
{
    return integration->resolved_notified.at &&
           integration->resolved_notified.at >=
               max_i64(subject->period_start, integration->notified.at);
}

/* The event of a delivered notification has a text only if one of its templates failed to
 * render. */
static void append_template_error(struct buf *text, const struct history_event *sent)
{
    if (sent->text.n)
        buf_printf(text, ", %.*s", STR_ARG(sent->text));
}

/* Returns true if the integration has yet to get the resolution, and muting does not prevent it. */
static bool awaits_resolution(const struct integration_state *integration)
{
    return integration->resolves_muted &&
           (integration->logged->has_alert || integration->logged->is_unresolved);
}

/* Describes whether the resolution was sent, and returns the result of that step. */
static enum step_result describe_resolution(const struct subject *subject,
                                            const struct integration_state *integration,
                                            struct buf *text)
{
    if (has_resolution(subject, integration)) {
        append_time(text, "the resolution was sent at ", integration->resolved_notified.at);
        append_template_error(text, &integration->resolved_notified);

        /* The text is a template error, with which the step does not count as passed. */
        return integration->resolved_notified.text.n ? INFORMATIONAL : PASSES;
    }
    if (integration->resolved_unknown.at) {
        buf_c(text, "it is unknown whether the resolution was sent");
    } else if (integration->resolved_failed.at) {
        buf_printf(text, "the resolution was not delivered: %.*s",
                   STR_ARG(integration->resolved_failed.text));
        return STOPS;
    } else if (awaits_resolution(integration)) {
        buf_c(text, "the resolution is pending, and waits while the notified alerts that still "
                    "fire in its group are all muted (mute_action)");
    } else {
        buf_c(text, integration->omits_resolved
                        ? "the resolution is not sent (send_resolved: false)"
                        : "no notification of the resolution is recorded");
    }
    return INFORMATIONAL;
}

static bool reports_resolution(const struct subject *subject,
                               const struct integration_state *integration)
{
    return !subject->firing &&
           (was_notified(subject, integration) || has_resolution(subject, integration) ||
            integration->resolved_failed.at);
}

static void describe_result(const struct subject *subject,
                            const struct integration_state *integration, enum verdict result,
                            struct buf *text)
{
    buf_printf(text, "%.*s %s", STR_ARG(integration->name), results[result].words);
    if (!subject->firing && (result == NOTIFIED || result == NOT_NOTIFIED))
        buf_c(text, " that the alert fired");
    if (!integration->route)
        buf_c(text, " (through a route that no longer matches)");
    else if (integration->route->kind == ROUTE_ESCALATION)
        buf_printf(text, " (escalation step %u)", integration->route->step);
    else if (integration->route->kind == ROUTE_FALLBACK)
        buf_printf(text, " (as the fallback for %.*s)",
                   STR_ARG(integration->route->primary->receiver));
    if (result == FAILED)
        buf_printf(text, ": %.*s%s", STR_ARG(error_of(integration)),
                   was_notified(subject, integration) ? "; it was notified of this alert earlier"
                                                      : "");
    if (result == UNKNOWN)
        buf_printf(text, ": %s", outcome_reason_text(integration->outcome.reason));
    if (result == NOTIFIED)
        append_template_error(text, &integration->notified);
    if (reports_resolution(subject, integration)) {
        buf_c(text, "; ");
        describe_resolution(subject, integration, text);
    }
    buf_c(text, ". ");
}

/* Explains why no integration was notified, if neither the resolution nor the routes explain it. */
static void describe_past_delay(const struct subject *subject, struct buf *text)
{
    bool has_usable_route = false, ended_before_flush = false;
    for (const struct route_path *path = subject->paths;
         path < subject->paths + subject->paths_count; path++)
        if (path->lookup.route->kind == ROUTE_CONFIGURED && path->lookup.logged_count &&
            !path->muted_by_interval.n) {
            const struct integration_state *first = path->integrations;
            has_usable_route = true;
            ended_before_flush |= first->outcome.reason == REASON_NO_FLUSH &&
                                  (first->is_open || is_current(subject, first));
        }

    if (has_usable_route && subject->firing && subject->muted_event.at)
        buf_printf(text, "The alert was muted %.*s. ", STR_ARG(subject->muted_event.text));
    else if (subject->resolved_at && ended_before_flush && !subject->muted_event.at)
        buf_c(text, "The alert resolved within its group's group_wait or group_interval. ");
}

/* Writes one sentence per integration with a relevant attempt, or a single sentence if there is
 * none. */
static void describe_attempts(const struct subject *subject, struct buf *text)
{
    size_t before = text->n;
    for (enum verdict result = FAILED; result <= NOT_NOTIFIED; result++)
        for (const struct integration_state *integration = subject->integrations; integration;
             integration = integration->next)
            if (result_of(subject, integration) == result &&
                (result == FAILED || !integration->is_repeated) &&
                (result != NOT_NOTIFIED || reports_resolution(subject, integration)))
                describe_result(subject, integration, result, text);

    if (text->n > before)
        return;
    buf_printf(text, "No notification was sent%s. ",
               subject->firing ? "" : " while the alert fired");
    describe_past_delay(subject, text);
}

/* Returns true if there is evidence that the alert fired. A peer's notification counts even if this
 * replica never had the alert. */
static bool is_known_to_have_fired(const struct subject *subject)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (integration->notified.at || integration->resolved_notified.at)
            return true;
    return subject->firing || subject->resolved_at;
}

/* Returns true if a derived route has sent the alert, or has tried to. */
static bool was_used(const struct subject *subject, const struct route_path *path)
{
    for (size_t i = 0; i < path->lookup.logged_count; i++)
        if (result_of(subject, &path->integrations[i]) != NOT_NOTIFIED)
            return true;
    return false;
}

/* Announces the next escalation step, if there is one. */
static void describe_next_escalation(struct why *why, const struct subject *subject,
                                     struct buf *text)
{
    const struct api_alert_route *next = NULL;
    bool is_postponed = false;
    for (size_t i = 0; subject->firing && i < subject->paths_count; i++) {
        const struct api_alert_route *lookup = &subject->paths[i].lookup;
        is_postponed |= lookup->is_postponed;
        if (lookup->route->kind == ROUTE_ESCALATION &&
            lookup->due > wire_time_to_ms(why->listing.now) && (!next || lookup->due < next->due))
            next = lookup;
    }
    if (!next && !is_postponed)
        return;

    if (subject->acknowledged.n) {
        buf_c(text, "It does not escalate while it is acknowledged. ");
        return;
    }
    if (!next) {
        buf_c(text, "Its escalation is postponed until the route's receiver is notified again. ");
        return;
    }
    buf_printf(text, "Unless it is acknowledged, the alert escalates to %.*s",
               STR_ARG(next->route->receiver));
    append_time(text, " at ", next->due);
    buf_c(text, ". ");
}

/* Explains why a route is not notifying now. */
static void describe_route_delay(struct why *why, const struct subject *subject,
                                 const struct route_path *path, struct buf *text)
{
    struct str receiver = path->lookup.route->receiver;

    /* The alert waits if an integration has neither sent it nor failed to. */
    bool waits = false;
    for (size_t i = 0; i < path->lookup.logged_count; i++)
        if (subject->firing && !path->lookup.logged[i].has_alert &&
            result_of(subject, &path->integrations[i]) != FAILED)
            waits = true;

    if (path->lookup.logged_count == 0) {
        buf_printf(text, "The receiver %.*s has no integration. ", STR_ARG(receiver));
    } else if (path->muted_by_interval.n) {
        buf_printf(text, "The route to %.*s is %.*s. ", STR_ARG(receiver),
                   STR_ARG(path->muted_by_interval));
    } else if (waits && path->lookup.next_flush <= wire_time_to_ms(why->listing.now)) {
        buf_printf(text,
                   "The group for %.*s is due and is waiting for the cluster or for the receiver. ",
                   STR_ARG(receiver));
    } else if (waits) {
        buf_printf(text, "The group for %.*s is waiting for its next flush", STR_ARG(receiver));
        append_time(text, " at ", path->lookup.next_flush);
        buf_c(text, ". ");
    }
}

static void describe_resolved_alert(const struct subject *subject, struct buf *text)
{
    append_time(text, "The alert resolved at ", subject->resolved_at);
    if (subject->no_data.n)
        buf_printf(text, " %.*s", STR_ARG(subject->no_data));
    buf_c(text, subject->expired ? " because no client resent it. " : ". ");
    if (subject->muted_event.at)
        buf_printf(text, "The alert was muted %.*s. ", STR_ARG(subject->muted_event.text));
}

static void describe_muted_resolutions(const struct subject *subject, struct buf *text)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (awaits_resolution(integration) &&
            (subject->muted_by.n || integration->is_muted_by_interval))
            buf_printf(text,
                       "%.*s gets the resolution even while the alert is muted (mute_action). ",
                       STR_ARG(integration->name));
}

/* Writes the summary, most important fact first. Every sentence ends with a space. */
static void write_summary(struct why *why, const struct subject *subject, struct buf *text)
{
    if (subject->firing && subject->firing->no_data_since) {
        buf_c(text, "The alert has had ");
        alert_describe_no_data(text, subject->labels, subject->firing->no_data_since);
        buf_c(text, ". ");
    }

    if (subject->firing && subject->muted_by.n) {
        buf_printf(text, "No notification is sent: the alert is muted by %.*s. ",
                   STR_ARG(subject->muted_by));
        for (const struct integration_state *integration = subject->integrations; integration;
             integration = integration->next)
            if (was_notified(subject, integration) && !integration->is_repeated)
                buf_printf(text, "%.*s was notified earlier. ", STR_ARG(integration->name));
        describe_muted_resolutions(subject, text);
        return;
    }

    if (subject->resolved_at)
        describe_resolved_alert(subject, text);
    else if (!is_known_to_have_fired(subject))
        buf_c(text, "No such alert is firing. The steps show how one would be routed. ");
    else if (!subject->firing)
        buf_c(text,
              "The alert is not firing. Only other replicas may have a record of when it fired. ");

    if (is_known_to_have_fired(subject))
        describe_attempts(subject, text);
    if (subject->acknowledged.n)
        buf_printf(text,
                   "The alert is acknowledged %.*s. Its group is not repeated while all of its "
                   "firing alerts are acknowledged. ",
                   STR_ARG(subject->acknowledged));
    if (subject->rule_state.n)
        buf_printf(text, "The alerting rule %.*s. ", STR_ARG(subject->rule_state));
    if (subject->muted_by.n)
        buf_printf(text, "A new alert with these labels would be muted by %.*s. ",
                   STR_ARG(subject->muted_by));

    for (size_t i = 0; i < subject->paths_count; i++)
        if (subject->paths[i].lookup.route->kind == ROUTE_CONFIGURED)
            describe_route_delay(why, subject, &subject->paths[i], text);
    if (subject->firing)
        describe_muted_resolutions(subject, text);
    describe_next_escalation(why, subject, text);
}

/* ---- Steps ---- */

/* Opens the object of a step, and empties text for the next step. */
static void step_begin(struct json_writer *out, const char *name, enum step_result result,
                       struct buf *text)
{
    jw_object(out);
    jw_kv(out, STR("step"), str_c(name));
    jw_key(out, STR("ok"));
    if (result == INFORMATIONAL)
        jw_null(out);
    else
        jw_bool(out, result == PASSES);
    jw_kv(out, STR("text"), buf_view(text));
    buf_reset(text);
}

static void write_step(struct json_writer *out, const char *name, enum step_result result,
                       struct buf *text)
{
    step_begin(out, name, result, text);
    jw_object_end(out);
}

static void append_event(struct buf *text, const char *prefix, const struct history_event *event)
{
    append_time(text, prefix, event->at);
    if (event->node.n)
        buf_printf(text, " by %.*s", STR_ARG(event->host.n ? event->host : event->node));
}

/* Returns true if two replicas sent the same notification within one group interval. */
static bool has_duplicate(const struct integration_state *integration)
{
    return integration->resolved_notified.at < integration->previous.at && integration->route &&
           str_eq(integration->previous.group, integration->notified.group) &&
           !str_eq(integration->previous.node, integration->notified.node) &&
           integration->previous.count == integration->notified.count &&
           integration->notified.at - integration->previous.at <
               integration->route->group_interval_ms;
}

/* Writes the steps for one integration: sent, and if applicable duplicate and resolved. */
static void write_integration(const struct subject *subject,
                              const struct integration_state *integration, struct json_writer *out,
                              struct buf *text)
{
    enum verdict result = result_of(subject, integration);
    buf_printf(text, "%.*s: ", STR_ARG(integration->name));
    if (result == FAILED) {
        buf_str(text, error_of(integration));
        if (integration->failed.at)
            append_event(text, ", last attempt at ", &integration->failed);
        if (was_notified(subject, integration))
            append_time(text, "; notified earlier at ", integration->outcome.notified_at);
    } else if (result == NOTIFIED && integration->notified.at &&
               integration->notified.at >= integration->outcome.began_at) {
        buf_c(text, "notification sent");
        listing_event_counts(text, &integration->notified);
        append_event(text, " at ", &integration->notified);
        append_template_error(text, &integration->notified);
    } else if (result == NOTIFIED) {
        append_time(text, "notified, according to the notification log, at ",
                    integration->outcome.notified_at);
    } else if (result == NOTIFIED_EARLIER && integration->notified.at) {
        append_event(text, "notified of an earlier firing at ", &integration->notified);
    } else if (result != NOT_NOTIFIED) {
        buf_c(text, results[result].words);
    } else if (subject->firing && integration->last.at) {
        append_event(text, "the alert was not in the last notification of its group at ",
                     &integration->last);
    } else {
        buf_c(text, subject->firing ? "not notified yet" : "not notified");
    }

    /* A delivery whose event has a text had a template error, and does not count as passed. */
    write_step(out, "sent",
               result == NOTIFIED && integration->notified.text.n ? INFORMATIONAL
                                                                  : results[result].step,
               text);
    if ((result == NOTIFIED || result == NOTIFIED_EARLIER) && has_duplicate(integration)) {
        buf_str(text, integration->name);
        append_event(text, ": also notified at ", &integration->previous);
        buf_c(text, "; replicas send duplicates if they cannot reach each other in time");
        write_step(out, "duplicate", INFORMATIONAL, text);
    }

    if (reports_resolution(subject, integration)) {
        buf_printf(text, "%.*s: ", STR_ARG(integration->name));
        write_step(out, "resolved", describe_resolution(subject, integration, text), text);
    }
}

/* Writes the route and group steps of a configured route, and the steps of its integrations. */
static void write_route(struct why *why, const struct subject *subject,
                        const struct route_path *path, struct json_writer *out, struct buf *text)
{
    const struct route *route = path->lookup.route;
    buf_printf(text, "%.*s -> %.*s", STR_ARG(route->key), STR_ARG(route->receiver));
    if (route->parent && !str_eq(route->parent->receiver, route->receiver))
        buf_printf(text, " (the parent route uses %.*s)", STR_ARG(route->parent->receiver));
    if (path->muted_by_interval.n)
        buf_printf(text, "; %.*s", STR_ARG(path->muted_by_interval));
    if (path->lookup.logged_count == 0)
        buf_c(text, "; the receiver has no integration");
    step_begin(out, "route",
               path->muted_by_interval.n || path->lookup.logged_count == 0 ? STOPS : PASSES, text);
    jw_kv_u64(out, STR("route"), route->index);
    jw_object_end(out);

    labels_write(text, path->lookup.group);
    buf_c(text, "; group_wait ");
    duration_write(text, route->group_wait_ms);
    buf_c(text, ", group_interval ");
    duration_write(text, route->group_interval_ms);
    buf_c(text, ", repeat_interval ");
    duration_write(text, route->repeat_interval_ms);
    if (subject->firing && path->lookup.next_flush)
        append_time(text,
                    path->lookup.next_flush > wire_time_to_ms(why->listing.now)
                        ? "; next flush at "
                        : "; flush due since ",
                    path->lookup.next_flush);
    write_step(out, "group", PASSES, text);

    for (size_t i = 0; is_known_to_have_fired(subject) && i < path->lookup.logged_count; i++)
        write_integration(subject, &path->integrations[i], out, text);
}

/* Writes the step for an escalation step or a fallback, and those of its integrations if it was
 * used. */
static void write_derived_route(struct why *why, const struct subject *subject,
                                const struct route_path *path, struct json_writer *out,
                                struct buf *text)
{
    const struct route *route = path->lookup.route;
    const bool is_fallback = route->kind == ROUTE_FALLBACK, used = was_used(subject, path);
    if (is_fallback)
        buf_printf(text, "%.*s if delivery to %.*s is rejected or fails for ",
                   STR_ARG(route->receiver), STR_ARG(route->primary->receiver));
    else
        buf_printf(text, "step %u to %.*s after ", route->step, STR_ARG(route->receiver));
    duration_write(text, is_fallback ? route->fallback_after_ms : route->step_after_ms);

    const wall_ms due = path->lookup.due;

    /* An acknowledgement stops only escalation steps, and only those that were not sent yet. */
    const bool is_postponed = subject->firing && path->lookup.is_postponed;
    if ((due || is_postponed) && route->step && subject->acknowledged.n && !used)
        buf_c(text, "; stopped by the acknowledgement");
    else if (is_postponed)
        buf_printf(text, "; postponed until %.*s is notified again",
                   STR_ARG(route->escalated_from));
    else if (due)
        append_time(text, due > wire_time_to_ms(why->listing.now) ? "; due at " : "; due since ",
                    due);
    else if (is_fallback && subject->firing)
        buf_c(text, "; not needed now");
    write_step(out, is_fallback ? "fallback" : "escalation", used ? PASSES : INFORMATIONAL, text);

    for (size_t i = 0; used && i < path->lookup.logged_count; i++)
        write_integration(subject, &path->integrations[i], out, text);
}

/* Writes the step for a firing alert, and another one if it is stale. */
static void write_firing(struct why *why, const struct subject *subject, struct json_writer *out,
                         struct buf *text)
{
    bool starts_in_future = wire_time_cmp(subject->firing->alert->starts_at, why->listing.now) > 0;
    append_time(text, starts_in_future ? "although its start time is in the future, at " : "since ",
                wire_time_to_ms(subject->firing->alert->starts_at));
    append_time(text, ", last received at ", wire_time_to_ms(subject->firing->updated_at));
    write_step(out, "firing", PASSES, text);
    if (subject->firing->stale) {
        if (subject->firing->no_data_since) {
            alert_describe_no_data(text, subject->labels, subject->firing->no_data_since);
        } else {
            append_time(text, "it stopped firing at ", wire_time_to_ms(subject->firing->ends_at));
            buf_c(text, ", but this replica may have missed its renewals");
        }
        append_time(text, "; notifications leave it out, and without a new report it ends at ",
                    subject->firing->stale_until);
        write_step(out, "stale", INFORMATIONAL, text);
    }
}

/* Writes the explanation for one alert: its summary, its labels and its steps. */
static void write_subject(struct why *why, const struct subject *subject, struct json_writer *out)
{
    struct buf text = { 0 };
    jw_object(out);
    write_summary(why, subject, &text);
    if (why->is_shadow) {
        if (!str_ends(buf_view(&text), STR(" ")))
            buf_byte(&text, ' ');
        buf_c(&text, "This server is a shadow, so its own notifications were not sent.");
    }
    jw_kv(out, STR("summary"), str_trim(buf_view(&text)));
    buf_reset(&text);
    api_write_labels(out, STR("labels"), subject->labels);

    jw_key_array(out, STR("steps"));
    if (subject->firing) {
        write_firing(why, subject, out, &text);
    } else if (subject->resolved_at && subject->arrived_at) {
        append_time(&text, "from ", subject->starts_at);
        append_time(&text, " until ", subject->resolved_at);
        write_step(out, "fired", PASSES, &text);
    }

    if (subject->rule_state.n) {
        buf_str(&text, subject->rule_state);
        write_step(out, "rule", INFORMATIONAL, &text);
    }

    buf_str(&text, subject->muted_by.n ? subject->muted_by : STR("no silence and no inhibition"));
    if (subject->muted_event.at && !subject->muted_by.n) {
        append_time(&text, " now; the alert was muted at ", subject->muted_event.at);
        buf_printf(&text, " %.*s", STR_ARG(subject->muted_event.text));
    }
    write_step(out, "muted by", subject->muted_by.n ? STOPS : PASSES, &text);
    if (subject->acknowledged.n) {
        buf_str(&text, subject->acknowledged);
        write_step(out, "ack", INFORMATIONAL, &text);
    }

    for (size_t i = 0; i < subject->paths_count; i++)
        if (subject->paths[i].lookup.route->kind == ROUTE_CONFIGURED)
            write_route(why, subject, &subject->paths[i], out, &text);
        else
            write_derived_route(why, subject, &subject->paths[i], out, &text);
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (!integration->route) {
            const struct str key = integration->notified.group;
            buf_printf(&text, "%.*s, from a route that no longer matches",
                       STR_ARG(key.n ? key : integration->name));
            write_step(out, "group", INFORMATIONAL, &text);
            write_integration(subject, integration, out, &text);
        }

    if (why->matching_count > ALERTS_MAX && subject == &why->subjects[ALERTS_MAX - 1]) {
        buf_printf(&text, "%zu alerts match, and %d of them are shown; add more matchers",
                   why->matching_count, ALERTS_MAX);
        write_step(out, "more", INFORMATIONAL, &text);
    }

    jw_array_end(out);
    jw_object_end(out);
    buf_deinit(&text);
}

/* ---- Requests ---- */

static void why_end(void *arg)
{
    struct why *why = arg;
    silence_view_release(why->silences);
    delivery_index_deinit(&why->deliveries);
    listing_end(&why->listing);
}

static void on_deliveries(struct api_op *op)
{
    struct api_call *call = op->user;
    struct why *why = op->state;
    struct json_writer out;
    delivery_index_deinit(&why->deliveries);
    why->deliveries = delivery_index_of(&why->listing, op);
    if (!api_op_ok(op, 503, why_end))
        return;

    read_deliveries(why);
    for (size_t i = 0; i < why->subjects_count; i++)
        why->subjects[i].muted_by = describe_muting(why, &why->subjects[i], op->inhibited_by);
    why->is_shadow = call->api->write_shadow_report != NULL;

    api_body_begin(call, &out);
    jw_array(&out);
    for (size_t i = 0; i < why->subjects_count; i++)
        write_subject(why, &why->subjects[i], &out);
    jw_array_end(&out);
    why_end(why);
    api_body_end_tagged(call);
}

/* Completes the subjects, and then requests their outcomes together with the state of their
 * routes. */
static void on_firing_history(struct api_op *op)
{
    struct why *why = op->state;
    if (!api_op_ok(op, 503, why_end))
        return;

    read_firing_periods(why, op->history);
    history_view_free(op->history);
    op->history = NULL;
    if (!why->subjects[0].firing)
        op->new_alert = why->subjects[0].labels;

    op->alert_routes = arena_alloc_array(why->listing.arena, ALERTS_MAX * PATHS_MAX,
                                         sizeof(struct api_alert_route *));
    struct ack_index *acks = ack_index_new(why->silences, why->listing.now);
    for (struct subject *subject = why->subjects; subject < why->subjects + why->subjects_count;
         subject++) {
        subject->acknowledged = describe_ack(why, acks, subject);
        find_routes(why, subject);
        for (size_t i = 0; i < subject->paths_count; i++)
            op->alert_routes[op->alert_routes_count++] = &subject->paths[i].lookup;
    }
    ack_index_free(acks);
    api_submit(op->user, API_DELIVERIES, on_deliveries);
}

static void on_silences(struct api_op *op)
{
    struct why *why = op->state;
    if (!api_op_ok(op, 503, why_end))
        return;
    why->silences = op->silences;
    api_submit(op->user, API_HISTORY, on_firing_history);
}

static void on_groups(struct api_op *op)
{
    struct api_call *call = op->user;
    struct why *why = op->state;
    why->listing.shows.stale = true;
    if (!listing_take_groups(&why->listing, op, why_end))
        return;
    find_subjects(call, why);
    api_submit(call, API_SILENCES, on_silences);
}

static void rule_state_fetched(void *arg, struct str body)
{
    struct api_call *call = arg;
    call->fetched = body;
    api_submit(call, API_GROUPS, on_groups);
}

/* Requests the state of the rules if they run in another process, and then the alert groups. */
static void fetch_state(struct api_call *call)
{
    if (call->api->fetch)
        call->api->fetch(
            call->api->fetch_arg, call,
            arena_printf(call->req->arena, API_RULE_STATE_PATH "?%.*s", STR_ARG(call->req->query)),
            rule_state_fetched);
    else
        api_submit(call, API_GROUPS, on_groups);
}

void api_get_why(struct api_call *call)
{
    struct why *why = ARENA_NEW(call->req->arena, struct why);
    call->op.state = why;
    if (!http_param_has(&call->params, STR("filter")))
        api_respond_bad(call, STR("filter: matchers for the labels of an alert are required"));
    else if (listing_param_id(call, STR("fingerprint"), &why->wanted_fp) &&
             listing_begin(call, &why->listing))
        fetch_state(call);
}
