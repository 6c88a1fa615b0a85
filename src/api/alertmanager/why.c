/* GET /api/v2/tocsin/why?filter= explains why an alert was or was not notified. It follows the
 * alert through these steps:
 *
 *      route -> group -> muting -> the notifications to each integration, and their senders
 *
 * An incident that has ended is explained from its record and its events alone, because the
 * configuration may have changed since. That is the alert's last incident, or with time= the last
 * one that had begun by then. If no alert has had the labels, the response gives the state of the
 * alerting rule and the routes that a new alert would match.
 *
 * The record of the incident decides who was notified. The group of a firing alert supplies its
 * last attempt. The history's events only add details: the last sender, the cause of muting and the
 * resolution.
 *
 * The handler fetches the groups, the silences and the history, in which it finds the alerts. With
 * their routes known, it then fetches their records. */
#include "alert/naming.h"
#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/events_int.h"
#include "api/alertmanager/why_int.h"
#include "api/time_param.h"
#include "base/minmax.h"
#include "base/spelling.h"
#include "model/duration.h"
#include "silence/ack.h"

#define ALERTS_MAX 3
/* The maximum number of routes per alert, including derived ones. */
#define PATHS_MAX            128
#define CONFIGURED_PATHS_MAX 32

/* The most other incidents of an alert that are described. */
#define OTHERS_MAX 5

/* Without a route and its group_interval, notifications within this time count as duplicates. */
#define DUPLICATE_MS 60000

/* What is known about the alert at one integration of one route. */
struct integration_state {
    struct integration_state *next;
    struct destination_name to;
    const struct route_path *path; /* NULL unless the alert fires and matches the route. */
    struct api_nflog_entry logged;
    struct incident_delivery delivery; /* Zeroed if the record has none. */
    bool awaits_resolution; /* It has yet to get the resolution, and muting does not prevent it. */
    bool is_repeated;       /* An earlier route leads to the same destination. */

    /* The last two notifications that had the alert as firing, and the last attempt that had it as
     * resolved. `at` is 0 if there is none. */
    struct history_event notified, previous, resolution;
};

/* One route that the alert matches. */
struct route_path {
    struct api_alert_route lookup;
    struct str
        muted_by_interval; /* Describes the time interval that mutes the route now, if any. */
};

/* An incident of the alert other than the one that is explained. */
struct other_incident {
    const struct incident_record *record;
    const struct incident_delivery *deciding;
    struct str muted_by; /* The text of its HISTORY_MUTED event. */
};

/* One alert, or label set, that the response explains. */
struct subject {
    const struct dispatch_alert_row *firing; /* NULL if no firing alert has the labels. */

    wall_ms starts_at;     /* The start of its last firing in the history, or 0. */
    wall_ms next_began_at; /* The start of the following incident, or INT64_MAX. */

    /* The explained incident, and the delivery that decides the outcome. Both are NULL if
     * unknown. */
    const struct incident_record *record;
    const struct incident_delivery *deciding;

    struct other_incident others[OTHERS_MAX]; /* The latest first. */
    size_t others_count, others_total;
    struct history_omissions omissions;

    /* When the last alert with the labels resolved, or 0 if it is firing or unknown. */
    wall_ms resolved_at;
    bool expired;       /* It ended because no client resent it. */
    struct str no_data; /* The text of the history if it ended because its data was missing. */
    fingerprint fp;

    /* The integrations of the current routes, followed by those of former routes. */
    struct integration_state *integrations, **integrations_end;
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
    size_t subjects_count;
    struct map64 matching; /* The fingerprints of all alerts that match. */
    fingerprint wanted_fp; /* A value of 0 selects any matching alert. */
    wall_ms time; /* Incidents that began later are not explained. The default is INT64_MAX. */
    struct silence_view *silences;
    struct incident_set records;
    struct map64 by_fingerprint;  /* The subjects. */
    uint64_t alerts[ALERTS_MAX];  /* Their labels_nflog_hash(). */
    struct spelling similar_name; /* The known alert name that is closest to that of the filter. */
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
        struct arena *arena = why->listing.arena;
        buf_str(&text, naming_alert_text(arena, alert_labels(source->alert, arena)));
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
            row->incident.began_at > why->time || !listing_matches(&why->listing, row))
            continue;

        map64_put(&why->matching, row->alert->fp, why);
        api_hold(call, 2 * sizeof(struct map64_slot));
        if (why->subjects_count < ALERTS_MAX)
            why->subjects[why->subjects_count++] =
                (struct subject){ .firing = row,
                                  .labels = alert_labels(row->alert, why->listing.arena) };
    }
    if (why->subjects_count)
        return;

    why->similar_name.word = labels_get(listing_filter_labels(&why->listing), STR("alertname"));
    why->similar_name.edits_max = 3;
    for (size_t i = 0; i < view->alerts_count && !api_cancelled(call); i++)
        spelling_consider(&why->similar_name,
                          alert_label_value(view->alerts[i].alert, STR("alertname")));

    /* The current state of a rule says nothing about an earlier time. */
    struct why_rule rule = { .labels = listing_filter_labels(&why->listing) };
    if (why->time == INT64_MAX)
        rule = why_rule_find(call, &why->listing);

    /* Restrict the history to this alert, and exclude other alerts of the same rule. */
    if (rule.is_active && !why->wanted_fp)
        why->wanted_fp = labels_fingerprint(rule.labels);

    /* The request names another fingerprint, so the rule's active alert does not explain it. */
    if (rule.is_active && why->wanted_fp != labels_fingerprint(rule.labels))
        rule = (struct why_rule){ .labels = listing_filter_labels(&why->listing) };
    why->subjects[why->subjects_count++] =
        (struct subject){ .labels = rule.labels, .rule_state = rule.description };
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
    path->lookup.group_key = arena_str_take(why->listing.arena, &key);
    path->muted_by_interval = describe_time_intervals(why, route);

    for (size_t i = 0; i < receiver->n; i++) {
        nflog_key_write(&key, path->lookup.group_key,
                        &(struct nflog_receiver){ receiver->name, str_c(receiver->v[i].name),
                                                  receiver->v[i].idx });
        path->lookup.logged[i].key = arena_str_take(why->listing.arena, &key);
        path->lookup.logged[i].integration = arena_printf(
            arena, "%.*s/%s[%u]", STR_ARG(receiver->name), receiver->v[i].name, receiver->v[i].idx);
    }
}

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
    for (size_t i = 0; i < subject->paths_count; i++)
        route_path_init(why, &subject->paths[i], all[i], subject->labels);
}

/* ---- History: firing periods ---- */

/* Returns a copy of a string of an event, which is `kept` if that is equal. */
static struct str keep_text(struct arena *arena, struct str kept, struct str text)
{
    return str_eq(kept, text) ? kept : arena_str(arena, text);
}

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

/* Sets the time and the cause of the subject's end from a HISTORY_RESOLVED event. */
static void set_end(struct why *why, struct subject *subject, const struct history_event *event)
{
    subject->resolved_at = history_happened_at(event);
    subject->expired = str_eq(event->text, STR(HISTORY_EXPIRED_TEXT));
    subject->no_data =
        keep_text(why->listing.arena, subject->no_data, subject->expired ? STR_EMPTY : event->text);
}

/* Makes the alert of its last event the subject. An expiry enters the history only at the group's
 * next flush, so an alert without a resolved event is treated as expired. */
static void adopt_resolved_alert(struct why *why, struct subject *subject,
                                 const struct history_event *event)
{
    subject->labels = labels_copy(why->listing.arena, event->labels);
    if (event->kind == HISTORY_RESOLVED) {
        set_end(why, subject, event);
    } else if (why->time == INT64_MAX) {
        const struct dispatch_alert_row *row =
            row_of(why->listing.view, labels_fingerprint(event->labels));
        subject->resolved_at = wire_time_to_ms(row ? row->ends_at : why->listing.now);
        subject->expired = true;
    }
}

/* Counts the alert of an event if it is a further match, and explains it if there is room. The
 * first match replaces the subject that find_subjects() has derived. */
static void add_resolved_match(struct why *why, const struct history_event *event)
{
    const fingerprint fp = labels_fingerprint(event->labels);
    if ((why->wanted_fp && why->wanted_fp != fp) || map64_get(&why->matching, fp) ||
        !api_matches(why->listing.call, &why->listing.filters, event->labels))
        return;
    if (why->matching.count < ALERTS_MAX) {
        adopt_resolved_alert(why, &why->subjects[why->matching.count], event);
        why->subjects_count = why->matching.count + 1;
    }
    map64_put(&why->matching, fp, why);
    api_hold(why->listing.call, 2 * sizeof(struct map64_slot));
}

/* Finds the resolved alerts that match, and the last firing of each subject. */
static void read_firings(struct why *why, struct history_view *history)
{
    const struct str name = labels_get(listing_filter_labels(&why->listing), STR("alertname"));
    if (why->wanted_fp)
        history_view_select_alert(history, why->wanted_fp);
    else if (name.n)
        history_view_select_name(history, name);

    struct history_event event;
    while (!api_cancelled(why->listing.call) &&
           history_view_next(history, &why->listing.scratch, &event)) {
        /* A silence can have begun long before the alert that it mutes. */
        const wall_ms at = event.kind == HISTORY_MUTED ? event.at : history_happened_at(&event);
        const bool counts = event.labels.n && at <= why->time;
        if (counts)
            add_resolved_match(why, &event);
        for (size_t i = 0; counts && event.kind == HISTORY_FIRING && i < why->subjects_count; i++) {
            struct subject *subject = &why->subjects[i];
            if (!subject->starts_at && labels_eq(event.labels, subject->labels))
                subject->starts_at = at;
        }
        arena_reset(&why->listing.scratch);
    }
}

/* ---- Records and notifications ---- */

static struct integration_state *find_integration(const struct subject *subject,
                                                  struct destination_name to)
{
    struct integration_state *integration = subject->integrations;
    while (integration && !(str_eq(integration->to.integration, to.integration) &&
                            str_eq(integration->to.derivation, to.derivation)))
        integration = integration->next;
    return integration;
}

static struct integration_state *add_integration(struct why *why, struct subject *subject,
                                                 struct destination_name to)
{
    struct integration_state *integration = ARENA_NEW(why->listing.arena, struct integration_state);
    const struct incident_delivery *delivery =
        subject->record ? incident_find(subject->record, &to) : NULL;
    integration->to = to;
    integration->is_repeated = find_integration(subject, to) != NULL;
    if (delivery)
        integration->delivery = *delivery;
    *subject->integrations_end = integration;
    subject->integrations_end = &integration->next;
    return integration;
}

/* Selects the record that the response explains, and lists the alert's other incidents. */
static void find_record(struct why *why, struct subject *subject)
{
    bool may_select = true;
    subject->next_began_at = INT64_MAX;
    for (const struct incident_record *record = map64_get(&why->records.latest, subject->fp);
         record; record = record->older) {
        const struct incident_delivery *deciding =
            incident_deciding(record, /*receiver=*/STR_EMPTY);
        if (!deciding)
            continue;

        if (may_select && !subject->firing && incident_shown_start(record, deciding) > why->time) {
            subject->next_began_at = max_i64(record->began_at, record->reported_at);
        } else if (may_select) {
            /* If the alert has fired since this record ended, that incident has none. */
            may_select = false;
            if (!record->ended_at || record->ended_at >= subject->starts_at) {
                subject->record = record;
                subject->deciding = deciding;
                continue;
            }
        }
        subject->others_total++;
        if (subject->others_count < OTHERS_MAX)
            subject->others[subject->others_count++] =
                (struct other_incident){ .record = record, .deciding = deciding };
    }

    if (subject->record)
        subject->starts_at = incident_shown_start(subject->record, subject->deciding);
    if (subject->record && subject->record->ended_at && !subject->firing)
        subject->resolved_at = subject->record->ended_at;
}

/* Lists the integrations of the subject's record, and of its routes if it fires. */
static void find_integrations(struct why *why, struct subject *subject)
{
    subject->integrations_end = &subject->integrations;
    for (size_t k = 0; subject->firing && k < subject->paths_count; k++) {
        const struct api_alert_route *lookup = &subject->paths[k].lookup;
        for (size_t i = 0; i < lookup->logged_count; i++) {
            const struct destination_name to = { lookup->logged[i].integration,
                                                 route_derivation_of_key(lookup->route->key) };
            struct integration_state *integration = add_integration(why, subject, to);
            integration->path = &subject->paths[k];
            integration->logged = lookup->logged[i];
        }
    }

    /* The former route of a firing alert matters only if it has made an attempt. */
    const enum outcome_reason weakest = subject->firing ? REASON_FAILED : REASON_DISCARDED;
    const struct incident_record *record = subject->record;
    for (size_t i = 0; record && i < record->deliveries_count; i++)
        if (record->deliveries[i].reason >= weakest &&
            !find_integration(subject, *record->deliveries[i].to))
            add_integration(why, subject, *record->deliveries[i].to);
}

/* Marks the integrations to which mute_action will send the resolution of the last incident. */
static void find_pending_resolutions(const struct why *why, struct subject *subject)
{
    for (size_t k = 0; subject->next_began_at == INT64_MAX && k < subject->paths_count; k++) {
        const struct api_alert_route *lookup = &subject->paths[k].lookup;
        const struct notify_receiver *receiver =
            &why->listing.view->receivers->v[lookup->route->receiver_index];
        for (size_t i = 0; i < receiver->n; i++) {
            const struct api_nflog_entry *logged = &lookup->logged[i];
            if (!receiver->v[i].resolves_muted || !(logged->has_alert || logged->is_unresolved))
                continue;
            const struct destination_name to = { logged->integration,
                                                 route_derivation_of_key(lookup->route->key) };
            struct integration_state *integration = find_integration(subject, to);
            if (integration)
                integration->awaits_resolution = true;
        }
    }
}

/* Keeps an attempt if it lists the subject. */
static void read_attempt(struct why *why, struct subject *subject,
                         const struct history_event *event)
{
    const enum history_part part = history_part_of(event, subject->fp);
    const bool is_notification = part == HISTORY_PART_FIRING && event->kind == HISTORY_SENT;
    if (!is_notification && part != HISTORY_PART_RESOLVED)
        return;

    const struct destination_name to = { event->receiver, route_derivation_of_key(event->group) };
    struct integration_state *integration = find_integration(subject, to);
    if (!integration && !subject->firing)
        integration = add_integration(why, subject, *destination_copy(why->listing.arena, to));
    if (!integration)
        return;

    if (is_notification) {
        integration->previous = integration->notified;
        keep_event(why, &integration->notified, event);
        integration->resolution = (struct history_event){ 0 };
    } else if (integration->resolution.kind != HISTORY_SENT) {
        keep_event(why, &integration->resolution, event);
    }
}

/* Keeps the cause of a HISTORY_MUTED event that belongs to another incident of the subject. */
static void read_other_muting(struct why *why, struct subject *subject,
                              const struct history_event *event)
{
    for (size_t i = 0; i < subject->others_count; i++) {
        struct other_incident *other = &subject->others[i];
        if (other->record->began_at <= event->at) {
            other->muted_by = keep_text(why->listing.arena, other->muted_by, event->text);
            return;
        }
    }
}

/* Adds the details of an event to the subjects. Events arrive oldest first. */
static bool read_details(void *arg, const struct history_event *event)
{
    struct why *why = arg;
    for (size_t i = 0; i < why->subjects_count; i++) {
        struct subject *subject = &why->subjects[i];
        const bool is_own = labels_eq(event->labels, subject->labels);
        api_omissions_add(&subject->omissions, event);

        if (event->at < subject->starts_at || event->at >= subject->next_began_at) {
            if (is_own && event->kind == HISTORY_MUTED)
                read_other_muting(why, subject, event);
        } else if (event->kind == HISTORY_SENT || event->kind == HISTORY_FAILED) {
            read_attempt(why, subject, event);
        } else if (is_own && event->kind == HISTORY_MUTED) {
            keep_event(why, &subject->muted_event, event);
        } else if (is_own && event->kind == HISTORY_RESOLVED && !subject->firing &&
                   event->at >= subject->resolved_at) {
            set_end(why, subject, event);
        }
    }
    return !api_cancelled(why->listing.call);
}

/* ---- Summary ---- */

/* Whether a step stops the alert or lets it pass. The response has it as "ok": false, true or
 * null. */
enum step_result { STOPS, PASSES, INFORMATIONAL };

/* Returns the time of the first notification, or 0. Where the record has no result, the event of a
 * peer is evidence too. */
static wall_ms notified_at(const struct integration_state *integration)
{
    const enum outcome_reason reason = integration->delivery.reason;
    if (reason < REASON_TOO_LONG || reason == REASON_UNANSWERED)
        return integration->notified.at;
    return integration->delivery.notified_at;
}

static bool is_failing(const struct subject *subject, const struct integration_state *integration)
{
    return subject->firing && integration->logged.last.failed_at > subject->starts_at;
}

/* Returns true if there is more to say about the integration than that it waits or is muted. */
static bool has_result(const struct subject *subject, const struct integration_state *integration)
{
    const enum outcome_reason reason = integration->delivery.reason;
    return is_failing(subject, integration) || notified_at(integration) ||
           reason >= REASON_FAILED || reason == REASON_LISTED_EARLIER ||
           (!subject->firing && integration->resolution.at);
}

/* Describes whether the integration was notified of the alert, and returns the result of that
 * step. */
static enum step_result describe_delivery(const struct subject *subject,
                                          const struct integration_state *integration,
                                          struct buf *text)
{
    const struct incident_delivery *delivery = &integration->delivery;
    if (is_failing(subject, integration)) {
        buf_printf(text, "could not be notified: %.*s", STR_ARG(integration->logged.last.error));
        append_time(text, ", last attempt at ", integration->logged.last.failed_at);
        if (notified_at(integration))
            append_time(text, "; it was notified of this alert earlier, at ",
                        notified_at(integration));
        return STOPS;
    }
    if (notified_at(integration)) {
        append_time(text, "was notified at ", notified_at(integration));
        return PASSES;
    }
    if (delivery->reason == REASON_NOT_DUE) {
        buf_c(text, "is not known to have been notified");
        return INFORMATIONAL;
    }

    const bool is_unknown = incident_outcome(subject->record, delivery) == OUTCOME_UNKNOWN;
    if (subject->firing && !has_result(subject, integration)) {
        buf_c(text, is_unknown ? "has no notification on record" : "was not notified yet");
        return INFORMATIONAL;
    }
    buf_c(text, is_unknown ? "is not known to have been notified: " : "was not notified: ");
    incident_write_reason(text, subject->record, delivery);
    const bool may_follow = subject->firing && delivery->reason < REASON_FAILED;
    return is_unknown || may_follow ? INFORMATIONAL : STOPS;
}

/* The event of a delivered notification has a text only if there was a warning. */
static void append_warning(struct buf *text, const struct history_event *sent)
{
    if (sent->text.n)
        buf_printf(text, ", %.*s", STR_ARG(sent->text));
}

/* Describes whether the resolution was sent, and returns the result of that step. */
static enum step_result describe_resolution(const struct integration_state *integration,
                                            struct buf *text)
{
    const struct history_event *resolution = &integration->resolution;
    if (resolution->kind == HISTORY_SENT) {
        append_time(text, "the resolution was sent at ", resolution->at);
        append_warning(text, resolution);
        return resolution->text.n ? INFORMATIONAL : PASSES;
    }
    if (resolution->kind == HISTORY_FAILED) {
        buf_printf(text, "an attempt to send the resolution failed: %.*s",
                   STR_ARG(resolution->text));
        return STOPS;
    }

    if (integration->awaits_resolution)
        buf_c(text, "the resolution is pending, and waits while the notified alerts that still "
                    "fire in its group are all muted (mute_action)");
    else
        buf_c(text, "no notification of the resolution is recorded");
    return INFORMATIONAL;
}

static bool reports_resolution(const struct subject *subject,
                               const struct integration_state *integration)
{
    return !subject->firing && !integration->is_repeated &&
           (notified_at(integration) || integration->resolution.at);
}

/* Appends the name of a destination as its record has it, followed by a space. */
static void write_destination(struct buf *text, const struct destination_name *to)
{
    const bool has_integration = !str_ends(to->integration, STR("/none[0]"));
    buf_str(text, has_integration ? to->integration : destination_receiver(to->integration));
    const enum route_kind kind = route_kind_of_key(to->derivation);
    if (kind != ROUTE_CONFIGURED)
        buf_c(text, kind == ROUTE_FALLBACK ? " (fallback)" : " (escalation)");
    buf_byte(text, ' ');
}

/* Like write_destination(), but omits the kind of a current route, which is described apart. */
static void write_integration_name(struct buf *text, const struct integration_state *integration)
{
    if (integration->path)
        buf_printf(text, "%.*s ", STR_ARG(integration->to.integration));
    else
        write_destination(text, &integration->to);
}

static void describe_result(const struct subject *subject,
                            const struct integration_state *integration, struct buf *text)
{
    const struct route *route = integration->path ? integration->path->lookup.route : NULL;
    write_integration_name(text, integration);
    if (!route && subject->firing)
        buf_c(text, "(through a route that no longer matches) ");
    else if (route && route->kind == ROUTE_ESCALATION)
        buf_printf(text, "(escalation step %u) ", route->step);
    else if (route && route->kind == ROUTE_FALLBACK)
        buf_printf(text, "(as the fallback for %.*s) ", STR_ARG(route->primary->receiver));

    describe_delivery(subject, integration, text);
    append_warning(text, &integration->notified);
    if (reports_resolution(subject, integration)) {
        buf_c(text, "; ");
        describe_resolution(integration, text);
    }
    buf_c(text, ". ");
}

/* Explains an incident for which no integration has a result. */
static void describe_no_result(const struct subject *subject, struct buf *text)
{
    if (!subject->record) {
        buf_c(text, "It is unknown whether anybody was notified: this replica has no record of the "
                    "incident. ");
        return;
    }

    const bool is_unknown = incident_outcome(subject->record, subject->deciding) == OUTCOME_UNKNOWN;
    if (subject->firing && is_unknown) {
        buf_printf(text, "No notification is on record, but %s",
                   outcome_gap_text(subject->record->gap));
    } else if (subject->firing) {
        buf_c(text, "No notification was sent");
    } else {
        buf_c(text, is_unknown ? "It is unknown whether anybody was notified: "
                               : "No notification was sent while the alert fired: ");
        incident_write_reason(text, subject->record, subject->deciding);
    }
    buf_c(text, ". ");
    if (subject->firing && subject->muted_event.at)
        buf_printf(text, "The alert was muted %.*s. ", STR_ARG(subject->muted_event.text));
}

/* Writes one sentence for each integration with a result, beginning with those that fail. */
static void describe_attempts(const struct subject *subject, struct buf *text)
{
    const size_t before = text->n;
    const struct integration_state *integration;
    for (integration = subject->integrations; integration; integration = integration->next)
        if (is_failing(subject, integration))
            describe_result(subject, integration, text);
    for (integration = subject->integrations; integration; integration = integration->next)
        if (has_result(subject, integration) && !is_failing(subject, integration) &&
            !integration->is_repeated)
            describe_result(subject, integration, text);
    if (text->n == before)
        describe_no_result(subject, text);
}

/* Returns true if there is evidence that the alert fired. A peer's notification counts even if this
 * replica never had the alert. */
static bool is_known_to_have_fired(const struct subject *subject)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (integration->notified.at || integration->resolution.at)
            return true;
    return subject->firing || subject->resolved_at || subject->starts_at;
}

static bool is_past_incident(const struct subject *subject)
{
    return !subject->firing && is_known_to_have_fired(subject);
}

/* Returns true if the response shows the current routes, silences and inhibitions. */
static bool shows_routing(const struct why *why, const struct subject *subject)
{
    return subject->firing || (!is_past_incident(subject) && why->time == INT64_MAX);
}

/* Returns true if a derived route has sent the alert, or has tried to. */
static bool was_used(const struct subject *subject, const struct route_path *path)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (integration->path == path && has_result(subject, integration))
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
            path->lookup.logged[i].last.failed_at <= subject->starts_at)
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
        if (integration->awaits_resolution &&
            (subject->muted_by.n || integration->path->muted_by_interval.n))
            buf_printf(text,
                       "%.*s gets the resolution even while the alert is muted (mute_action). ",
                       STR_ARG(integration->to.integration));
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
            if (notified_at(integration) && !integration->is_repeated)
                describe_result(subject, integration, text);
        describe_muted_resolutions(subject, text);
        return;
    }

    if (subject->resolved_at)
        describe_resolved_alert(subject, text);
    else if (!is_known_to_have_fired(subject) && why->time != INT64_MAX)
        buf_c(text, "The history has no such incident that had begun by that time. ");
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
    if (!shows_routing(why, subject))
        return;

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
    const int64_t interval_ms =
        integration->path ? integration->path->lookup.route->group_interval_ms : DUPLICATE_MS;
    return integration->previous.at &&
           str_eq(integration->previous.group, integration->notified.group) &&
           !str_eq(integration->previous.node, integration->notified.node) &&
           integration->previous.count == integration->notified.count &&
           integration->notified.at - integration->previous.at < interval_ms;
}

/* Writes the steps for one integration: sent, and if applicable duplicate and resolved. */
static void write_integration(const struct subject *subject,
                              const struct integration_state *integration, struct json_writer *out,
                              struct buf *text)
{
    write_integration_name(text, integration);
    const enum step_result result = describe_delivery(subject, integration, text);
    if (integration->notified.at) {
        buf_c(text, "; last sent");
        listing_event_counts(text, &integration->notified);
        append_event(text, " at ", &integration->notified);
        append_warning(text, &integration->notified);
    }
    write_step(out, "sent", result, text);

    if (has_duplicate(integration)) {
        buf_str(text, integration->to.integration);
        append_event(text, ": also notified at ", &integration->previous);
        buf_c(text, "; replicas send duplicates if they cannot reach each other in time");
        write_step(out, "duplicate", INFORMATIONAL, text);
    }
    if (reports_resolution(subject, integration)) {
        buf_printf(text, "%.*s: ", STR_ARG(integration->to.integration));
        write_step(out, "resolved", describe_resolution(integration, text), text);
    }
}

/* Writes the steps for the integrations of a path. With NULL, they are those of the record. */
static void write_integrations(const struct subject *subject, const struct route_path *path,
                               struct json_writer *out, struct buf *text)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next) {
        if (integration->path != path)
            continue;
        if (!path && subject->firing) {
            buf_c(text, "of a route that no longer matches");
            write_step(out, "group", INFORMATIONAL, text);
        }
        write_integration(subject, integration, out, text);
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

    write_integrations(subject, path, out, text);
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

    if (used)
        write_integrations(subject, path, out, text);
}

static bool was_notified_before(const struct subject *subject, wall_ms at)
{
    for (const struct integration_state *integration = subject->integrations; integration;
         integration = integration->next)
        if (notified_at(integration) && notified_at(integration) < at)
            return true;
    return false;
}

/* Writes the step for a firing alert, and another one if it is stale. */
static void write_firing(struct why *why, const struct subject *subject, struct json_writer *out,
                         struct buf *text)
{
    const wall_ms starts_at = wire_time_to_ms(subject->firing->alert->starts_at);
    bool starts_in_future = wire_time_cmp(subject->firing->alert->starts_at, why->listing.now) > 0;
    append_time(text, starts_in_future ? "although its start time is in the future, at " : "since ",
                starts_at);
    append_time(text, ", last received at ", wire_time_to_ms(subject->firing->updated_at));
    if (!starts_in_future && subject->record && was_notified_before(subject, starts_at))
        append_time(text, "; this continues the incident that began at ",
                    subject->record->began_at);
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

/* Writes the steps for what mutes the alert now, and for its current routes. */
static void write_routing(struct why *why, const struct subject *subject, struct json_writer *out,
                          struct buf *text)
{
    buf_str(text, subject->muted_by.n ? subject->muted_by : STR("no silence and no inhibition"));
    if (subject->muted_event.at && !subject->muted_by.n) {
        append_time(text, " now; the alert was muted at ", subject->muted_event.at);
        buf_printf(text, " %.*s", STR_ARG(subject->muted_event.text));
    }
    write_step(out, "muted by", subject->muted_by.n ? STOPS : PASSES, text);
    if (subject->acknowledged.n) {
        buf_str(text, subject->acknowledged);
        write_step(out, "ack", INFORMATIONAL, text);
    }

    for (size_t i = 0; i < subject->paths_count; i++)
        if (subject->paths[i].lookup.route->kind == ROUTE_CONFIGURED)
            write_route(why, subject, &subject->paths[i], out, text);
        else
            write_derived_route(why, subject, &subject->paths[i], out, text);
}

/* Writes a step for each of the alert's other incidents. */
static void write_others(const struct subject *subject, struct json_writer *out, struct buf *text)
{
    for (size_t i = 0; i < subject->others_count; i++) {
        const struct other_incident *other = &subject->others[i];
        const wall_ms began_at = incident_shown_start(other->record, other->deciding);
        append_time(text, "incident from ", began_at);
        if (other->record->ended_at)
            append_time(text, " until ", other->record->ended_at);
        buf_c(text, ": ");
        write_destination(text, other->deciding->to);

        if (other->deciding->notified_at) {
            append_time(text, "was notified at ", other->deciding->notified_at);
        } else {
            const bool is_unknown =
                incident_outcome(other->record, other->deciding) == OUTCOME_UNKNOWN;
            buf_c(text, is_unknown ? "is not known to have been notified: " : "was not notified: ");
            incident_write_reason(text, other->record, other->deciding);
            if (other->muted_by.n)
                buf_printf(text, "; muted %.*s", STR_ARG(other->muted_by));
        }
        step_begin(out, began_at < subject->starts_at ? "earlier" : "later", INFORMATIONAL, text);
        api_write_time(out, STR("beganAt"), wire_time_from_ms(began_at));
        jw_object_end(out);
    }

    if (subject->others_total > subject->others_count) {
        buf_printf(text, "%zu of the alert's %zu other incidents are shown; the history lists all",
                   subject->others_count, subject->others_total);
        write_step(out, "more", INFORMATIONAL, text);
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

    /* A firing alert has an outcome only once it is notified. */
    if (subject->record && (!subject->firing || subject->deciding->notified_at)) {
        jw_key_object(out, STR("incident"));
        api_write_incident(out, subject->record, subject->deciding, /*attempts=*/NULL);
        jw_object_end(out);
    } else if (!is_known_to_have_fired(subject) && !subject->rule_state.n) {
        jw_kv_bool(out, STR("notFound"), true);
        if (why->similar_name.edits > 0)
            jw_kv(out, STR("similarName"), why->similar_name.best);
    }

    jw_key_array(out, STR("steps"));
    if (subject->firing) {
        write_firing(why, subject, out, &text);
    } else if (subject->resolved_at && subject->starts_at) {
        append_time(&text, "from ", subject->starts_at);
        append_time(&text, " until ", subject->resolved_at);
        write_step(out, "fired", PASSES, &text);
    }

    if (subject->rule_state.n) {
        buf_str(&text, subject->rule_state);
        write_step(out, "rule", INFORMATIONAL, &text);
    }

    if (shows_routing(why, subject)) {
        write_routing(why, subject, out, &text);
    } else if (subject->muted_event.at) {
        append_time(&text, "at ", subject->muted_event.at);
        buf_printf(&text, " %.*s", STR_ARG(subject->muted_event.text));
        write_step(out, "muted", was_notified_before(subject, INT64_MAX) ? INFORMATIONAL : STOPS,
                   &text);
    }
    write_integrations(subject, /*path=*/NULL, out, &text);
    write_others(subject, out, &text);

    if (why->matching.count > ALERTS_MAX && subject == &why->subjects[ALERTS_MAX - 1]) {
        buf_printf(&text,
                   "%zu alerts match, and %d of them are shown; add more matchers, or list all in "
                   "the history",
                   why->matching.count, ALERTS_MAX);
        write_step(out, "more", INFORMATIONAL, &text);
    }

    jw_array_end(out);
    api_omissions_write(&subject->omissions, why->listing.arena, out);
    jw_object_end(out);
    buf_deinit(&text);
}

/* ---- Requests ---- */

static void why_end(void *arg)
{
    struct why *why = arg;
    silence_view_release(why->silences);
    incident_set_deinit(&why->records);
    map64_deinit(&why->matching);
    map64_deinit(&why->by_fingerprint);
    listing_end(&why->listing);
}

/* Returns the period for the warnings of a subject. The start of the history is worth a warning
 * only if no record was found, or if the size limit has cut the retention short. */
static struct history_omissions omissions_of(const struct why *why, const struct subject *subject,
                                             struct history_extent extent)
{
    struct history_omissions omissions = { .to = why->time, .extent = extent };
    if (subject->record && !extent.is_full)
        omissions.from = extent.oldest;
    return omissions;
}

static void on_deliveries(struct api_op *op)
{
    struct api_call *call = op->user;
    struct why *why = op->state;
    struct json_writer out;
    if (!api_op_ok(op, 503, why_end))
        return;

    api_read_incidents(op, &why->by_fingerprint, &why->records);
    for (size_t i = 0; i < why->subjects_count; i++) {
        find_record(why, &why->subjects[i]);
        find_integrations(why, &why->subjects[i]);
        find_pending_resolutions(why, &why->subjects[i]);
        why->subjects[i].omissions =
            omissions_of(why, &why->subjects[i], history_view_extent(op->history));
        why->subjects[i].muted_by =
            describe_muting(why, &why->subjects[i], i == 0 ? op->deliveries.inhibited_by : 0);
    }
    history_view_visit(op->history, read_details, why);
    history_view_free(op->history);
    why->is_shadow = call->api->write_shadow_report != NULL;

    api_body_begin(call, &out);
    jw_array(&out);
    for (size_t i = 0; i < why->subjects_count; i++)
        write_subject(why, &why->subjects[i], &out);
    jw_array_end(&out);
    why_end(why);
    api_body_end_tagged(call);
}

/* Completes the subjects, and then requests their records together with the state of their
 * routes. */
static void on_firing_history(struct api_op *op)
{
    struct why *why = op->state;
    if (!api_op_ok(op, 503, why_end))
        return;

    read_firings(why, op->history);
    history_view_free(op->history);
    op->history = NULL;
    if (!why->subjects[0].firing)
        op->deliveries.new_alert = why->subjects[0].labels;

    op->deliveries.alert_routes = arena_alloc_array(why->listing.arena, ALERTS_MAX * PATHS_MAX,
                                                    sizeof(struct api_alert_route *));
    struct ack_index *acks = ack_index_new(why->silences, why->listing.now);
    for (struct subject *subject = why->subjects; subject < why->subjects + why->subjects_count;
         subject++) {
        subject->fp = labels_fingerprint(subject->labels);
        map64_put(&why->by_fingerprint, subject->fp, subject);
        why->alerts[op->deliveries.incident_alerts_count++] = labels_nflog_hash(subject->labels);
        subject->acknowledged = describe_ack(why, acks, subject);
        find_routes(why, subject);
        for (size_t i = 0; i < subject->paths_count; i++)
            op->deliveries.alert_routes[op->deliveries.alert_routes_count++] =
                &subject->paths[i].lookup;
    }
    ack_index_free(acks);
    op->deliveries.incident_alerts = why->alerts;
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
    why->time = INT64_MAX;
    call->op.state = why;
    incident_set_init(&why->records, call->req->arena);
    if (!http_param_has(&call->params, STR("filter")))
        api_respond_bad(call, STR("filter: matchers for the labels of an alert are required"));
    else if (listing_param_id(call, STR("fingerprint"), &why->wanted_fp) &&
             api_event_param_time(call, STR("time"), &why->time) &&
             listing_begin(call, &why->listing))
        fetch_state(call);
}
