/* GET /api/v2/tocsin/why?filter= explains why an alert was or was not notified. It follows the
 * alert through these steps:
 *
 *      route -> group -> muting -> the result at each integration
 *
 * The steps describe the present, and the timeline (timeline.c) the past. An incident that has
 * ended has only the latter, because the configuration may have changed. That is the alert's last
 * incident, or with time= the last one that had begun by then. If no alert has had the labels, the
 * response gives the state of the alerting rule and the routes that a new alert would match.
 *
 * The handler fetches the groups, the silences and the history, in which it finds the alerts. With
 * their routes known, it then fetches their records. If several alerts match, it first ranks them
 * by their records (why_ranking.c), and reads the history again for the worst ones. */
#include "alert/naming.h"
#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/events_int.h"
#include "api/alertmanager/timeline_int.h"
#include "api/alertmanager/why_ranking_int.h"
#include "api/rule_state.h"
#include "api/time_param.h"
#include "base/minmax.h"
#include "base/spelling.h"
#include "base/wire/pb.h"
#include "model/duration.h"
#include "silence/ack.h"
#include "silence/override.h"

#define ALERTS_MAX 3
/* The maximum number of routes per alert, including derived ones. */
#define PATHS_MAX            128
#define CONFIGURED_PATHS_MAX 32

/* The most other incidents of an alert that are described. */
#define OTHERS_MAX 5

/* See enum rule_state_field. */
struct why_rule {
    struct labels labels;
    struct str description;
    bool is_active;
};

static struct why_rule decode_rule_state(struct arena *arena, struct str message)
{
    enum { PAIR_NAME = 1, PAIR_VALUE };
    struct label *pairs =
        arena_alloc_array(arena, pb_count(message, RULE_STATE_LABEL), sizeof *pairs);
    struct pb_field fields[RULE_STATE_FIELDS];
    struct pb_reader reader;
    struct str pair;
    size_t count = 0;

    pb_reader_init(&reader, message);
    while (pb_next_bytes(&reader, RULE_STATE_LABEL, &pair))
        if (pb_last_fields(pair, fields, ARRAY_LEN(fields)))
            pairs[count++] = (struct label){ fields[PAIR_NAME].bytes, fields[PAIR_VALUE].bytes };

    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    return (struct why_rule){ labels_normalize(pairs, count), fields[RULE_STATE_DESCRIPTION].bytes,
                              pb_bool(&fields[RULE_STATE_IS_ACTIVE]) };
}

/* One route that the alert matches. */
struct route_path {
    struct api_alert_route lookup;
    struct str muted_by_interval; /* Describes the time interval that mutes it now, if any. */
    bool repeats_receiver;        /* An earlier route leads to the same destinations. */
};

struct described_ack {
    struct str text; /* Such as "by ann (ID), until ...". */
    struct wire_time expires_at;
};

/* One alert, or label set, that the response explains. */
struct subject {
    const struct dispatch_alert_row *firing; /* NULL if no firing alert has the labels. */

    struct timeline timeline; /* The explained incident. */
    wall_ms next_began_at;    /* The start of the following incident, or INT64_MAX. */
    const struct incident_delivery *deciding; /* Decides the outcome. NULL without a record. */
    struct history_omissions omissions;
    struct history_text_query text; /* Zeroed for a firing alert, and without a record. */

    struct labels labels;
    struct str rule_state;      /* Describes the state of the alerting rule. */
    struct str muted_by;        /* Describes the silences and inhibitions that mute it now. */
    struct described_ack *acks; /* The one that expires last comes first. */
    size_t acks_count;
    struct route_path *paths;
    size_t paths_count;
};
/* The state of one request. */
struct why {
    struct listing listing;
    struct subject subjects[ALERTS_MAX];
    size_t subjects_count;
    struct why_match *matches; /* All alerts that match. The firing ones are found first. */
    size_t matches_capacity;
    struct map64 matching; /* The set of their fingerprints. */
    bool is_ranked;        /* The subjects are the worst of several matches. */
    fingerprint wanted_fp; /* A value of 0 selects any matching alert. */
    bool is_new;  /* The filter has all labels of a new alert, and no known one is explained. */
    wall_ms time; /* Incidents that began later are not explained. The default is INT64_MAX. */
    struct silence_view *silences;
    struct override_list overrides; /* Those of the silences. */
    struct incident_set records;
    struct map64 by_fingerprint;                    /* The subjects. */
    uint64_t alerts[ALERTS_MAX];                    /* Their labels_nflog_hash(). */
    struct dispatch_forecast forecasts[ALERTS_MAX]; /* For each subject. */
    const struct matcher *unmet;                    /* See unmet_matcher(). */
    struct spelling similar_name; /* The known alert name that is closest to that of the filter. */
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
               STR_ARG(silence->id), STR_ARG(silence_author(silence)), STR_ARG(silence->comment));
    if (silence->during.n)
        buf_printf(text, "during the time interval %.*s ", STR_ARG(silence->during));
    append_time(text, "until ", until);
}

/* Sets the acknowledgements that cover the subject. */
static void describe_acks(struct why *why, const struct ack_index *index, struct subject *subject)
{
    if (!subject->firing)
        return;
    const struct ack_set acks = ack_index_find_all(index, subject->firing->alert->fp,
                                                   subject->firing->ack_period, why->listing.now);
    subject->acks = arena_alloc_array(why->listing.arena, acks.n, sizeof *subject->acks);
    subject->acks_count = acks.n;

    for (size_t i = 0; i < acks.n; i++) {
        const struct silence *record = acks.v[i]->silence;
        struct buf text = { 0 };
        buf_printf(&text, "by %.*s (%.*s)", STR_ARG(silence_author(record)), STR_ARG(record->id));
        if (record->comment.n)
            buf_printf(&text, ", \"%.*s\"", STR_ARG(record->comment));
        append_time(&text, ", until it resolves or until ", wire_time_to_ms(acks.v[i]->expires_at));
        subject->acks[i] = (struct described_ack){ arena_str_take(why->listing.arena, &text),
                                                   acks.v[i]->expires_at };
    }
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
        buf_str(&text, naming_alert_with_severity(arena, alert_labels(source->alert, arena)));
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

/* Returns the shift of a route's rotation at the time that the request asks about. */
static struct shift shift_of(const struct why *why, const struct route *owner)
{
    const struct roster roster = { owner->receiver, owner->rotation, why->overrides.v,
                                   why->overrides.n };
    return roster_shift_at(&roster,
                           why->time == INT64_MAX ? wire_time_to_ms(why->listing.now) : why->time);
}

static bool is_on_duty(const struct why *why, const struct route *member)
{
    return str_eq(shift_of(why, member->owner).member, member->receiver);
}

/* Returns true unless the route leads to a member that is off duty, or to its steps or
 * fallbacks. */
static bool is_reachable(const struct why *why, const struct route *route)
{
    const struct route *member = route->member;
    return !member || (is_on_duty(why, member) && is_reachable(why, member->owner));
}

/* ---- Selecting alerts and their routes ---- */

/* Returns a matcher that the labels of a made-up alert do not satisfy, or NULL. Only an equality
 * gives such an alert a label, so its routes would not be those of the alert that was meant. */
static const struct matcher *unmet_matcher(const struct matchers *filters, struct labels labels)
{
    for (const struct matcher *matcher = filters->v; matcher < filters->v + filters->n; matcher++)
        if (!matcher_matches(matcher, labels))
            return matcher;
    return NULL;
}

static void add_match(struct why *why, struct why_match match)
{
    ARENA_RESERVE(why->listing.arena, why->matches, why->matches_capacity, why->matching.count + 1);
    why->matches[why->matching.count] = match;
    map64_put(&why->matching, match.fp, why);
    api_hold(why->listing.call, 2 * sizeof(struct map64_slot));
}

/* An alert that has ended gets its labels from read_firings(). */
static struct subject subject_of(const struct why *why, struct why_match match)
{
    struct subject subject = { .firing = match.firing, .timeline.fp = match.fp };
    if (match.firing)
        subject.labels = alert_labels(match.firing->alert, why->listing.arena);
    return subject;
}

/* Finds the firing alerts that match the filter, and makes the first one the subject. If none
 * matches, derives the subject from the alerting rules or the filter. */
static void find_subjects(const struct api_call *call, struct why *why)
{
    const struct dispatch_view *view = why->listing.view;
    for (size_t i = 0; !why->is_new && i < view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[i];
        if ((why->wanted_fp && why->wanted_fp != row->alert->fp) || row->began_at > why->time ||
            !listing_matches(&why->listing, row))
            continue;

        add_match(why, (struct why_match){ row->alert->fp, row });
    }
    why->subjects_count = 1;
    if (why->matching.count) {
        why->subjects[0] = subject_of(why, why->matches[0]);
        return;
    }

    why->similar_name.word =
        labels_get(api_filter_labels(why->listing.arena, &why->listing.filters), STR("alertname"));
    why->similar_name.edits_max = 3;
    for (size_t i = 0; i < view->alerts_count && !api_cancelled(call); i++)
        spelling_consider(&why->similar_name,
                          alert_label_value(view->alerts[i].alert, STR("alertname")));

    /* The current state of a rule says nothing about an earlier time. */
    struct why_rule rule = { .labels =
                                 api_filter_labels(why->listing.arena, &why->listing.filters) };
    if (why->time == INT64_MAX && !why->is_new && call->fetched.n)
        rule = decode_rule_state(why->listing.arena, call->fetched);

    /* Restrict the history to this alert, and exclude other alerts of the same rule. */
    if (rule.is_active && !why->wanted_fp)
        why->wanted_fp = labels_fingerprint(rule.labels);

    /* The request names another fingerprint, so the rule's active alert does not explain it. */
    if (rule.is_active && why->wanted_fp != labels_fingerprint(rule.labels))
        rule = (struct why_rule){ .labels = api_filter_labels(why->listing.arena,
                                                              &why->listing.filters) };
    if (!rule.is_active)
        why->unmet = unmet_matcher(&why->listing.filters, rule.labels);
    why->subjects[0] = (struct subject){ .labels = rule.labels,
                                         .rule_state = rule.description,
                                         .timeline.fp = why->wanted_fp };
}

/* Prepares the lookups of the alert's group and notification log entries on one route. */
static void route_path_init(struct why *why, struct route_path *path, const struct route *route,
                            struct labels labels)
{
    path->lookup = (struct api_alert_route){
        .alert = labels_nflog_hash(labels),
        .fp = labels_fingerprint(labels),
        .route = route,
        .group = route_group_labels(why->listing.arena, route, labels),
    };
    listing_ask_for_log(&why->listing, &path->lookup);
    path->muted_by_interval = describe_time_intervals(why, route);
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
    for (size_t i = 0; i < subject->paths_count; i++) {
        route_path_init(why, &subject->paths[i], all[i], subject->labels);
        subject->paths[i].lookup.wants_disagreement = i == 0 && subject->firing;
        for (size_t k = 0; k < i; k++)
            subject->paths[i].repeats_receiver |=
                all[k]->receiver_index == all[i]->receiver_index &&
                str_eq(route_derivation_of_key(all[k]->key), route_derivation_of_key(all[i]->key));
    }
}

/* ---- History: firing periods ---- */

/* Makes the alert of its last event the subject. An expiry enters the history only at the group's
 * next flush, so an alert without a resolved event is treated as expired. */
static void adopt_resolved_alert(struct why *why, struct subject *subject,
                                 const struct history_event *event)
{
    subject->labels = labels_copy(why->listing.arena, event->labels);
    if (event->kind == HISTORY_RESOLVED) {
        subject->timeline.ended_at = history_happened_at(event);
    } else if (why->time == INT64_MAX) {
        const struct dispatch_alert_row *row =
            row_of(why->listing.view, labels_fingerprint(event->labels));
        subject->timeline.ended_at = wire_time_to_ms(row ? row->ends_at : why->listing.now);
        subject->timeline.has_expired = true;
    }
}

/* Counts the alert of an event if it is a further match. The first match replaces the subject that
 * find_subjects() has derived. After the ranking, it completes the subjects that have ended. */
static void add_resolved_match(struct why *why, const struct history_event *event)
{
    const fingerprint fp = labels_fingerprint(event->labels);
    for (size_t i = 0; why->is_ranked && i < why->subjects_count; i++)
        if (why->subjects[i].timeline.fp == fp && why->subjects[i].labels.n == 0)
            adopt_resolved_alert(why, &why->subjects[i], event);

    if (why->is_ranked || (why->wanted_fp && why->wanted_fp != fp) ||
        map64_get(&why->matching, fp) ||
        !api_matches(why->listing.call, &why->listing.filters, event->labels))
        return;
    if (why->matching.count == 0)
        adopt_resolved_alert(why, &why->subjects[0], event);
    add_match(why, (struct why_match){ .fp = fp });
}

/* Finds the resolved alerts that match, and the last firing of each subject. */
static void read_firings(struct why *why, struct history_view *history)
{
    const struct str name =
        labels_get(api_filter_labels(why->listing.arena, &why->listing.filters), STR("alertname"));
    if (why->is_ranked) {
        for (size_t i = 0; i < why->subjects_count; i++)
            history_view_select_alert(history, why->subjects[i].timeline.fp);
    } else if (why->wanted_fp) {
        history_view_select_alert(history, why->wanted_fp);
    } else if (name.n) {
        history_view_select_name(history, name);
    }

    /* A subject that is derived from a rule need not match the filters. */
    struct history_needs needs = { .kinds = ~HISTORY_KIND_BIT(HISTORY_OUTCOME) };
    if (api_matches(why->listing.call, &why->listing.filters, why->subjects[0].labels))
        needs.label_value = api_filter_longest_value(&why->listing.filters);
    history_view_narrow(history, needs);

    struct history_event event;
    while (!api_cancelled(why->listing.call) &&
           history_view_next(history, &why->listing.scratch, &event)) {
        const wall_ms at = history_happened_at(&event);
        const bool counts = event.labels.n && at <= why->time;
        if (counts)
            add_resolved_match(why, &event);
        for (size_t i = 0; counts && event.kind == HISTORY_FIRING && i < why->subjects_count; i++) {
            struct subject *subject = &why->subjects[i];
            if (!subject->timeline.began_at && labels_eq(event.labels, subject->labels))
                subject->timeline.began_at = at;
        }
        arena_reset(&why->listing.scratch);
    }
}

/* ---- The incident ---- */

/* Selects the record that the response explains. */
static void find_record(struct why *why, struct subject *subject)
{
    subject->next_began_at = INT64_MAX;
    for (const struct incident_record *record =
             map64_get(&why->records.latest, subject->timeline.fp);
         record; record = record->older) {
        const struct incident_delivery *deciding =
            incident_deciding(record, /*receiver=*/STR_EMPTY);
        if (!deciding)
            continue;
        if (!subject->firing && incident_shown_start(record, deciding) > why->time) {
            subject->next_began_at = max_i64(record->began_at, record->reported_at);
            continue;
        }

        /* If the alert has fired since this record ended, that incident has none. */
        if (record->ended_at && record->ended_at < subject->timeline.began_at)
            return;
        subject->timeline.record = record;
        subject->deciding = deciding;
        subject->timeline.began_at = incident_shown_start(record, deciding);
        if (!subject->firing && (record->ended_at || subject->timeline.ended_at < record->began_at))
            subject->timeline.ended_at = record->ended_at;
        return;
    }
}

static void find_text(struct why *why, struct subject *subject, const struct history_view *history)
{
    if (subject->firing || !subject->timeline.record)
        return;
    subject->text = incident_text_query(subject->timeline.record, subject->next_began_at);
    history_texts_find(history_view_texts(history), why->listing.arena, &subject->text, 1);
}

static bool read_event(void *arg, const struct history_event *event)
{
    struct why *why = arg;
    for (size_t i = 0; i < why->subjects_count; i++) {
        struct subject *subject = &why->subjects[i];
        api_omissions_add(&subject->omissions, event);
        if (event->at >= subject->timeline.began_at && event->at < subject->next_began_at)
            timeline_add_event(&subject->timeline, event);
    }
    return !api_cancelled(why->listing.call);
}

/* ---- Summary ---- */

/* Whether a step stops the alert or lets it pass. The response has it as "ok": false, true or
 * null. */
enum step_result { STOPS, PASSES, INFORMATIONAL };

/* Returns the delivery to integration i of a route, which is zeroed if there is none. Where the
 * record has no notification, the event of a peer is evidence too. */
static struct incident_delivery delivery_of(const struct subject *subject,
                                            const struct api_alert_route *lookup, size_t i)
{
    const struct destination_name to = { lookup->logged[i].integration,
                                         route_derivation_of_key(lookup->route->key) };
    const struct incident_delivery sent = timeline_notification(&subject->timeline, &to);
    const struct incident_delivery *recorded =
        subject->timeline.record ? incident_find(subject->timeline.record, &to) : NULL;
    return recorded && (recorded->notified_at || !sent.notified_at) ? *recorded : sent;
}

/* The state of a firing alert at one integration. NO_RESULT means that it waits or is muted. */
enum progress { NO_RESULT, FAILING, HAS_RESULT };

static enum progress progress_of(const struct subject *subject,
                                 const struct api_alert_route *lookup, size_t i)
{
    if (lookup->logged[i].last.failed_at > subject->timeline.began_at)
        return FAILING;
    const struct incident_delivery delivery = delivery_of(subject, lookup, i);
    const bool has_result = delivery.notified_at || delivery.reason >= REASON_FAILED ||
                            delivery.reason == REASON_LISTED_EARLIER;
    return has_result ? HAS_RESULT : NO_RESULT;
}

/* Describes whether integration i was notified of a firing alert, and returns the step's result. */
static enum step_result describe_delivery(const struct subject *subject,
                                          const struct api_alert_route *lookup, size_t i,
                                          struct buf *text)
{
    const struct incident_delivery delivery = delivery_of(subject, lookup, i);
    const enum progress progress = progress_of(subject, lookup, i);
    if (progress == FAILING) {
        buf_printf(text, " could not be notified: %.*s", STR_ARG(lookup->logged[i].last.error));
        append_time(text, ", last attempt at ", lookup->logged[i].last.failed_at);
        if (delivery.notified_at)
            append_time(text, "; it was notified of this alert earlier, at ", delivery.notified_at);
        return STOPS;
    }

    const bool is_unknown =
        delivery.reason == REASON_NOT_DUE ||
        incident_outcome(subject->timeline.record, &delivery) == OUTCOME_UNKNOWN;
    if (progress == NO_RESULT)
        buf_c(text, is_unknown ? " has no notification on record" : " was not notified yet");
    else
        timeline_append_outcome(text, subject->timeline.record, &delivery);
    if (lookup->logged[i].has_alert && api_is_repeat(&delivery, lookup->logged[i].last.sent_at))
        append_time(text, ", and last at ", lookup->logged[i].last.sent_at);
    if (delivery.notified_at)
        return PASSES;
    return is_unknown || delivery.reason < REASON_FAILED ? INFORMATIONAL : STOPS;
}

/* Writes a sentence for each integration of a firing alert that is in this state. */
static void describe_results(const struct subject *subject, enum progress progress,
                             struct buf *text)
{
    for (size_t k = 0; subject->firing && k < subject->paths_count; k++) {
        const struct api_alert_route *lookup = &subject->paths[k].lookup;
        const struct route *route = route_role(lookup->route);
        for (size_t i = 0; i < lookup->logged_count; i++) {
            if (progress_of(subject, lookup, i) != progress ||
                (progress == HAS_RESULT && subject->paths[k].repeats_receiver))
                continue;
            buf_str(text, lookup->logged[i].integration);
            if (route->kind == ROUTE_ESCALATION)
                buf_printf(text, " (escalation step %u)", route->step);
            else if (route->kind == ROUTE_FALLBACK)
                buf_printf(text, " (as the fallback for %.*s)", STR_ARG(route->primary->receiver));
            describe_delivery(subject, lookup, i, text);
            buf_c(text, ". ");
        }
    }
}

/* Writes a sentence for each step, fallback or member that had an attempt, except for `said`. */
static void describe_derived_outcomes(const struct incident_record *record,
                                      const struct destination_name *said, struct buf *text)
{
    for (size_t i = 0; record && i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        if (delivery->to->derivation.n == 0 || delivery->reason < REASON_FAILED ||
            (said && destination_eq(delivery->to, said)))
            continue;
        timeline_append_destination(text, delivery->to);
        timeline_append_outcome(text, record, delivery);
        buf_c(text, ". ");
    }
}

/* States who was notified of the incident first, or why nobody was, and how it escalated. */
static void describe_outcome(const struct subject *subject, struct buf *text)
{
    const struct incident_record *record = subject->timeline.record;
    struct incident_delivery first = timeline_notification(&subject->timeline, /*to=*/NULL);
    if (record && (subject->deciding->notified_at || !first.notified_at))
        first = *subject->deciding;
    const bool is_unknown = record && incident_outcome(record, &first) == OUTCOME_UNKNOWN;

    if (first.notified_at || first.reason >= REASON_FAILED) {
        timeline_append_destination(text, first.to);
        timeline_append_outcome(text, record, &first);
    } else if (!record) {
        buf_c(text, "It is unknown whether anybody was notified: this replica has no record of the "
                    "incident");
    } else if (subject->firing && is_unknown) {
        buf_printf(text, "No notification is on record, but %s", outcome_gap_text(record->gap));
    } else if (subject->firing) {
        buf_c(text, "No notification was sent");
    } else {
        buf_c(text, is_unknown ? "It is unknown whether anybody was notified: "
                               : "No notification was sent while the alert fired: ");
        incident_write_reason(text, record, &first);
    }
    buf_c(text, ". ");
    describe_derived_outcomes(record, first.to, text);
    if (subject->timeline.muted_by.n == 0)
        return;
    buf_printf(text, "The alert was muted %.*s", STR_ARG(subject->timeline.muted_by));
    if (subject->timeline.unmuted_at)
        append_time(text, ", until ", subject->timeline.unmuted_at);
    buf_c(text, ". ");
}

/* A peer's notification is evidence even if this replica never had the alert. */
static bool is_known_to_have_fired(const struct subject *subject)
{
    const struct timeline *timeline = &subject->timeline;
    return subject->firing || timeline->began_at || timeline->ended_at || timeline->count > 0;
}

/* Returns true if the response shows the current routes, silences and inhibitions. */
static bool shows_routing(const struct why *why, const struct subject *subject)
{
    return subject->firing ||
           (!is_known_to_have_fired(subject) && why->time == INT64_MAX && !why->unmet);
}

static wall_ms forecast_of(const struct why *why, const struct subject *subject)
{
    return why->forecasts[subject - why->subjects].next_at;
}

/* Says when the next notification is due, unless describe_route_delay() gives that same flush. */
static void describe_forecast(const struct why *why, const struct subject *subject,
                              struct buf *text)
{
    const wall_ms next_at = forecast_of(why, subject);
    bool is_said = next_at <= wire_time_to_ms(why->listing.now);
    for (size_t i = 0; !subject->acks_count && !subject->muted_by.n && i < subject->paths_count;
         i++) {
        const struct api_alert_route *lookup = &subject->paths[i].lookup;
        for (size_t k = 0; k < lookup->logged_count; k++)
            is_said |= lookup->next_flush / 1000 == next_at / 1000 && !lookup->logged[k].has_alert;
    }
    if (is_said)
        return;
    append_time(text, "The next notification is due at ", next_at);
    buf_c(text, ". ");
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

    if (subject->acks_count) {
        buf_c(text, "It does not escalate while it is acknowledged. ");
        return;
    }
    if (next && forecast_of(why, subject) > next->due + next->route->group_wait_ms) {
        buf_c(text, "Its next step falls due while it is muted, and will be postponed. ");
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
            path->lookup.logged[i].last.failed_at <= subject->timeline.began_at)
            waits = true;

    if (path->lookup.logged_count == 0 && path->lookup.route->rotation)
        return;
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

/* Names the integrations to which mute_action will send the resolution of the last incident. */
static void describe_muted_resolutions(const struct why *why, const struct subject *subject,
                                       struct buf *text)
{
    for (size_t k = 0; subject->next_began_at == INT64_MAX && k < subject->paths_count; k++) {
        const struct route_path *path = &subject->paths[k];
        const struct notify_receiver *receiver =
            &why->listing.view->receivers->v[path->lookup.route->receiver_index];
        for (size_t i = 0; i < receiver->n; i++) {
            const struct api_nflog_entry *logged = &path->lookup.logged[i];
            if (!receiver->v[i].resolves_muted || !logged->is_open)
                continue;
            if (!subject->firing)
                buf_printf(text, "For %.*s, the resolution is pending. ",
                           STR_ARG(logged->integration));
            else if (subject->muted_by.n || path->muted_by_interval.n)
                buf_printf(text,
                           "%.*s gets the resolution even while the alert is muted (mute_action). ",
                           STR_ARG(logged->integration));
        }
    }
}

static struct str disagreement_of(const struct subject *subject)
{
    return subject->paths_count ? subject->paths[0].lookup.disagreement : STR_EMPTY;
}

/* Writes the summary, most important fact first. Every sentence ends with a space. */
static void write_summary(struct why *why, const struct subject *subject, struct buf *text)
{
    if (subject->firing && subject->firing->no_data_since) {
        buf_c(text, "The alert has had ");
        alert_describe_no_data(text, subject->firing->no_data_since);
        buf_c(text, ". ");
    }

    if (disagreement_of(subject).n)
        buf_printf(text, "The replicas disagree: %.*s. ", STR_ARG(disagreement_of(subject)));

    if (subject->firing && subject->muted_by.n) {
        buf_printf(text, "No notification is sent: the alert is muted by %.*s. ",
                   STR_ARG(subject->muted_by));
        describe_results(subject, HAS_RESULT, text);
        describe_forecast(why, subject, text);
        return;
    }

    if (why->is_new) {
        buf_c(text, "The steps show how a new alert with these labels would be routed. ");
    } else if (subject->timeline.ended_at) {
        append_time(text, "The alert resolved at ", subject->timeline.ended_at);
        buf_printf(text, "%s. ", timeline_end_cause(&subject->timeline));
    } else if (!is_known_to_have_fired(subject) && why->time != INT64_MAX) {
        buf_c(text, "The history has no such incident that had begun by that time. ");
    } else if (!is_known_to_have_fired(subject) && why->unmet) {
        buf_printf(text,
                   "No such alert is firing. To see how one would be routed, give the label %.*s "
                   "one value with =. ",
                   STR_ARG(why->unmet->name));
    } else if (!is_known_to_have_fired(subject)) {
        buf_c(text, "No such alert is firing. The steps show how one would be routed. ");
    } else if (!subject->firing) {
        buf_c(text,
              "The alert is not firing. Only other replicas may have a record of when it fired. ");
    }

    const size_t length_before = text->n;
    describe_results(subject, FAILING, text);
    describe_results(subject, HAS_RESULT, text);
    if (text->n == length_before && is_known_to_have_fired(subject))
        describe_outcome(subject, text);
    for (size_t i = 0; i < subject->acks_count; i++)
        buf_printf(text, "%s acknowledged %.*s. ", i == 0 ? "The alert is" : "It is also",
                   STR_ARG(subject->acks[i].text));
    if (subject->acks_count)
        buf_c(text, "Its group is not repeated while all of its firing alerts are acknowledged. ");
    describe_forecast(why, subject, text);
    if (subject->rule_state.n)
        buf_printf(text, "The alerting rule %.*s. ", STR_ARG(subject->rule_state));
    if (subject->muted_by.n && why->time == INT64_MAX &&
        (!why->unmet || is_known_to_have_fired(subject)))
        buf_printf(text, "A new alert with these labels would be muted by %.*s. ",
                   STR_ARG(subject->muted_by));
    if (!shows_routing(why, subject))
        return;

    for (size_t i = 0; i < subject->paths_count; i++) {
        const struct route *route = subject->paths[i].lookup.route;
        if (route->kind == ROUTE_CONFIGURED || (route_role(route)->kind == ROUTE_CONFIGURED &&
                                                is_on_duty(why, route) && !subject->acks_count))
            describe_route_delay(why, subject, &subject->paths[i], text);
    }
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

/* Writes a step for each integration of a firing alert's route. */
static void write_integrations(const struct subject *subject, const struct route_path *path,
                               struct json_writer *out, struct buf *text)
{
    for (size_t i = 0; subject->firing && i < path->lookup.logged_count; i++) {
        buf_str(text, path->lookup.logged[i].integration);
        write_step(out, "sent", describe_delivery(subject, &path->lookup, i, text), text);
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
    const bool discards = path->lookup.logged_count == 0 && !route->rotation;
    if (discards)
        buf_c(text, "; the receiver has no integration");
    step_begin(out, "route", path->muted_by_interval.n || discards ? STOPS : PASSES, text);
    if (!route->is_for_pages)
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

/* Writes the step that names the member on duty. */
static void write_rotation(const struct why *why, const struct route *owner,
                           struct json_writer *out, struct buf *text)
{
    const struct shift shift = shift_of(why, owner);
    buf_printf(text, "%.*s is on duty for %.*s", STR_ARG(shift.member), STR_ARG(owner->receiver));
    append_time(text, " from ", shift.from);
    append_time(text, " until ", shift.until);
    if (shift.override)
        buf_printf(text, ", by the override %.*s", STR_ARG(shift.override->id));
    write_step(out, "rotation", INFORMATIONAL, text);
}

/* Writes the step for an escalation step or a fallback, and those of its integrations if it was
 * used. */
static void write_derived_route(struct why *why, const struct subject *subject,
                                const struct route_path *path, struct json_writer *out,
                                struct buf *text)
{
    const struct route *route = path->lookup.route;
    const bool is_fallback = route->kind == ROUTE_FALLBACK;
    bool used = false;
    for (size_t i = 0; subject->firing && i < path->lookup.logged_count; i++)
        used |= progress_of(subject, &path->lookup, i) != NO_RESULT;
    if (!used && !is_reachable(why, route))
        return;
    if (route->kind == ROUTE_MEMBER) {
        if (used || route->owner->kind == ROUTE_CONFIGURED)
            write_integrations(subject, path, out, text);
        return;
    }

    if (is_fallback)
        buf_printf(text, "%.*s if delivery to %.*s is rejected or fails for ",
                   STR_ARG(route->receiver), STR_ARG(route->primary->receiver));
    else
        buf_printf(text, "step %u to %.*s after ", route->step, STR_ARG(route->receiver));
    duration_write(text, is_fallback ? route->fallback_after_ms : route->step_after_ms);

    const wall_ms due = path->lookup.due;

    /* An acknowledgement stops only escalation steps, and only those that were not sent yet. */
    const bool is_postponed = subject->firing && path->lookup.is_postponed;
    if ((due || is_postponed) && route->step && subject->acks_count && !used)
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

/* Writes the step for a firing alert, and another one if it is held or stale. */
static void write_firing(struct why *why, const struct subject *subject, struct json_writer *out,
                         struct buf *text)
{
    const wall_ms starts_at = wire_time_to_ms(subject->firing->alert->starts_at);
    bool starts_in_future = wire_time_cmp(subject->firing->alert->starts_at, why->listing.now) > 0;
    append_time(text, starts_in_future ? "although its start time is in the future, at " : "since ",
                starts_at);
    append_time(text, ", last received at ", wire_time_to_ms(subject->firing->updated_at));
    const wall_ms notified_at = subject->deciding ? subject->deciding->notified_at : 0;
    if (!starts_in_future && notified_at && notified_at < starts_at)
        append_time(text, "; this continues the incident that began at ",
                    subject->timeline.record->began_at);
    write_step(out, "firing", PASSES, text);
    if (disagreement_of(subject).n) {
        buf_str(text, disagreement_of(subject));
        write_step(out, "replicas", INFORMATIONAL, text);
    }
    if (subject->firing->no_data_since) {
        alert_describe_no_data(text, subject->firing->no_data_since);
        append_time(text, "; it goes on firing, and without new data it ends at ",
                    wire_time_to_ms(subject->firing->ends_at));
        write_step(out, "held", INFORMATIONAL, text);
    } else if (subject->firing->stale) {
        append_time(text, "it stopped firing at ", wire_time_to_ms(subject->firing->ends_at));
        buf_c(text, ", but this replica may have missed its renewals");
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
    write_step(out, "muted by", subject->muted_by.n ? STOPS : PASSES, text);
    for (size_t i = 0; i < subject->acks_count; i++) {
        buf_str(text, subject->acks[i].text);
        step_begin(out, "ack", INFORMATIONAL, text);
        api_write_time(out, STR("expiresAt"), subject->acks[i].expires_at);
        jw_object_end(out);
    }

    for (size_t i = 0; i < subject->paths_count; i++) {
        const struct route *route = subject->paths[i].lookup.route;
        if (route->kind == ROUTE_CONFIGURED)
            write_route(why, subject, &subject->paths[i], out, text);
        else
            write_derived_route(why, subject, &subject->paths[i], out, text);
        if (route->rotation && is_reachable(why, route))
            write_rotation(why, route, out, text);
    }
}

/* Writes a step for each of the alert's other incidents. */
static void write_others(const struct why *why, const struct subject *subject,
                         struct json_writer *out, struct buf *text)
{
    size_t count = 0;
    for (const struct incident_record *other =
             map64_get(&why->records.latest, subject->timeline.fp);
         other; other = other->older) {
        const struct incident_delivery *deciding = incident_deciding(other, /*receiver=*/STR_EMPTY);
        if (!deciding || other == subject->timeline.record)
            continue;
        count++;
        if (count > OTHERS_MAX)
            continue;

        const wall_ms began_at = incident_shown_start(other, deciding);
        append_time(text, "incident from ", began_at);
        if (other->ended_at)
            append_time(text, " until ", other->ended_at);
        buf_c(text, ": ");
        timeline_append_destination(text, deciding->to);
        timeline_append_outcome(text, other, deciding);
        step_begin(out, began_at < subject->timeline.began_at ? "earlier" : "later", INFORMATIONAL,
                   text);
        api_write_time(out, STR("beganAt"), wire_time_from_ms(began_at));
        jw_object_end(out);
    }

    if (count > OTHERS_MAX) {
        buf_printf(text, "%d of the alert's %zu other incidents are shown; the history lists all",
                   OTHERS_MAX, count);
        write_step(out, "more", INFORMATIONAL, text);
    }
}

/* Writes the explanation for one alert: its summary, labels, steps and timeline. */
static void write_subject(struct why *why, struct subject *subject, struct json_writer *out)
{
    struct buf text = { 0 };
    jw_object(out);
    write_summary(why, subject, &text);
    describe_muted_resolutions(why, subject, &text);
    if (why->listing.call->api->write_shadow_report)
        buf_c(&text, "This server is a shadow, so its own notifications were not sent.");
    jw_kv(out, STR("summary"), str_trim(buf_view(&text)));
    buf_reset(&text);
    api_write_labels(out, STR("labels"), subject->labels);
    if (why->matching.count > why->subjects_count)
        jw_kv_u64(out, STR("matchesTotal"), why->matching.count);

    /* The annotations in the store belong to the alert's last incident. */
    const struct dispatch_alert_row *row = row_of(why->listing.view, subject->timeline.fp);
    api_write_text(out, &subject->text,
                   row && subject->next_began_at == INT64_MAX && !why->is_new ? row->alert : NULL,
                   why->listing.arena);

    /* A firing alert has an outcome only once it is notified. */
    if (subject->timeline.record && (!subject->firing || subject->deciding->notified_at)) {
        jw_key_object(out, STR("incident"));
        api_write_incident(out, subject->timeline.record, subject->deciding, /*attempts=*/NULL);
        jw_object_end(out);
    } else if (!is_known_to_have_fired(subject) && !subject->rule_state.n && !why->is_new) {
        jw_kv_bool(out, STR("notFound"), true);
        if (why->similar_name.edits > 0)
            jw_kv(out, STR("similarName"), why->similar_name.best);
    }

    jw_key_array(out, STR("steps"));
    if (subject->firing)
        write_firing(why, subject, out, &text);
    if (subject->rule_state.n) {
        buf_str(&text, subject->rule_state);
        write_step(out, "rule", INFORMATIONAL, &text);
    }

    if (shows_routing(why, subject))
        write_routing(why, subject, out, &text);
    else if (why->time != INT64_MAX)
        for (size_t i = 0; i < subject->paths_count; i++)
            if (subject->paths[i].lookup.route->rotation &&
                is_reachable(why, subject->paths[i].lookup.route))
                write_rotation(why, subject->paths[i].lookup.route, out, &text);
    write_others(why, subject, out, &text);
    jw_array_end(out);
    timeline_write(&subject->timeline, out);
    if (!why->is_new)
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
    if (subject->timeline.record && !extent.is_full)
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

    if (!why->is_new)
        api_read_incidents(op, &why->by_fingerprint, &why->records);
    for (size_t i = 0; i < why->subjects_count; i++) {
        find_record(why, &why->subjects[i]);
        find_text(why, &why->subjects[i], op->history);
        why->subjects[i].omissions =
            omissions_of(why, &why->subjects[i], history_view_extent(op->history));
        why->subjects[i].muted_by =
            describe_muting(why, &why->subjects[i], i == 0 ? op->deliveries.inhibited_by : 0);
    }
    history_view_select_incomplete(op->history);
    if (!why->is_new)
        history_view_visit(op->history, read_event, why);
    history_view_free(op->history);

    api_body_begin(call, &out);
    jw_array(&out);
    for (size_t i = 0; i < why->subjects_count; i++)
        write_subject(why, &why->subjects[i], &out);
    jw_array_end(&out);
    why_end(why);
    api_body_end_tagged(call);
}

static void on_firing_history(struct api_op *op);

/* Makes the worst matches the subjects. */
static void on_records_of_matches(struct api_op *op)
{
    struct why *why = op->state;
    if (!api_op_ok(op, 503, why_end))
        return;

    struct incident_set records;
    incident_set_init(&records, why->listing.arena);
    api_read_incidents(op, &why->matching, &records);
    why_rank_matches(why->matches, why->matching.count, ALERTS_MAX, &records, why->time);
    incident_set_deinit(&records);
    history_view_free(op->history);
    op->history = NULL;
    op->deliveries = (struct api_deliveries_op){ 0 };

    const struct str rule_state = why->subjects[0].rule_state;
    why->is_ranked = true;
    why->subjects_count = min_size(why->matching.count, ALERTS_MAX);
    for (size_t i = 0; i < why->subjects_count; i++)
        why->subjects[i] = subject_of(why, why->matches[i]);
    why->subjects[0].rule_state = rule_state;
    api_submit(op->user, API_HISTORY, on_firing_history);
}

static void fetch_records_of_matches(struct why *why, struct api_op *op)
{
    uint64_t *alerts = arena_alloc_array(why->listing.arena, why->matching.count, sizeof *alerts);
    for (size_t i = 0; i < why->matching.count; i++) {
        const struct why_match *match = &why->matches[i];
        if (match->firing)
            alerts[op->deliveries.incident_alerts_count++] = match->firing->alert->nflog_hash;
    }
    op->deliveries.incident_alerts = alerts;
    api_submit(op->user, API_DELIVERIES, on_records_of_matches);
}

/* Completes the subjects, and then requests their records together with the state of their
 * routes. */
static void on_firing_history(struct api_op *op)
{
    struct why *why = op->state;
    if (!api_op_ok(op, 503, why_end))
        return;

    if (!why->is_new)
        read_firings(why, op->history);
    history_view_free(op->history);
    op->history = NULL;
    if (why->matching.count > 1 && !why->is_ranked) {
        fetch_records_of_matches(why, op);
        return;
    }
    if (!why->subjects[0].firing)
        op->deliveries.new_alert = why->subjects[0].labels;

    op->deliveries.alert_routes = arena_alloc_array(why->listing.arena, ALERTS_MAX * PATHS_MAX,
                                                    sizeof(struct api_alert_route *));
    why->overrides = override_list_of_view(why->listing.arena, why->silences);
    struct ack_index *acks = ack_index_new(why->silences, why->listing.now);
    for (struct subject *subject = why->subjects; subject < why->subjects + why->subjects_count;
         subject++) {
        subject->timeline.arena = why->listing.arena;
        subject->timeline.labels = subject->labels;
        if (subject->labels.n)
            subject->timeline.fp = labels_fingerprint(subject->labels);
        map64_put(&why->by_fingerprint, subject->timeline.fp, subject);
        why->alerts[op->deliveries.incident_alerts_count++] = labels_nflog_hash(subject->labels);
        describe_acks(why, acks, subject);
        find_routes(why, subject);
        for (size_t i = 0; i < subject->paths_count; i++)
            op->deliveries.alert_routes[op->deliveries.alert_routes_count++] =
                &subject->paths[i].lookup;
    }
    for (size_t i = 0; i < why->subjects_count; i++)
        if (why->subjects[i].firing)
            why->forecasts[i] = (struct dispatch_forecast){ .alerts = &why->subjects[i].timeline.fp,
                                                            .alerts_count = 1 };
    op->deliveries.forecasts = why->forecasts;
    op->deliveries.forecasts_count = why->subjects_count;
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
    if (why->is_new && why->unmet) {
        const struct str error =
            arena_printf(call->req->arena,
                         "filter: a new alert needs one value for the label %.*s, given with =",
                         STR_ARG(why->unmet->name));
        why_end(why);
        api_respond_bad(call, error);
        return;
    }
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
    why->is_new = api_param_bool(call, STR("new"), /*fallback=*/false);
    call->op.state = why;
    incident_set_init(&why->records, call->req->arena);
    if (!http_param_has(&call->params, STR("filter")) &&
        !http_param_has(&call->params, STR("fingerprint")))
        api_respond_bad(call, STR("filter: matchers for the labels of an alert are required"));
    else if (why->is_new && (http_param_has(&call->params, STR("fingerprint")) ||
                             http_param_has(&call->params, STR("time"))))
        api_respond_bad(call, STR("new: cannot be combined with fingerprint or time"));
    else if (listing_param_id(call, STR("fingerprint"), &why->wanted_fp) &&
             api_event_param_time(call, STR("time"), &why->time) &&
             listing_begin(call, &why->listing))
        fetch_state(call);
}
