/* GET /api/v2/tocsin/why?filter= explains why an alert was or was not notified. It follows the
 * alert through these steps:
 *
 *      route -> group -> muting -> the notifications to each integration, and their senders
 *
 * If no firing alert has the labels, the response gives the state of the alerting rule, the history
 * of the last such alert, and the routes that a new one would match.
 *
 * A notification for a group need not include a given alert, which may have arrived later or been
 * muted. The alert lists of the history's notification events therefore decide which integrations
 * were notified, regardless of the current routes. If a list is incomplete, the notification log
 * covers the last notification. For earlier ones the result is reported as unknown.
 *
 * The handler fetches the groups, then the silences, and then the history twice: first for the
 * times when the alerts fired, and then, with their routes known, for the notifications. */
#include "api/alertmanager/why_int.h"
#include "api/time_param.h"
#include "model/duration.h"
#include "silence/ack.h"

#define ALERTS_MAX           3
#define PATHS_MAX            128 /* The maximum number of routes per alert, including derived ones. */
#define CONFIGURED_PATHS_MAX 32

/* The maximum number of integrations per alert that were notified through a route that no longer
 * matches. */
#define FORMER_MAX 32

struct attempt { /* A notification attempt from the history. at is 0 if there was none. */
    wall_ms at;
    struct history_event event;
    enum history_part part;
};
struct integration_state { /* The newest attempt of each kind for one integration of one group. */
    struct integration_state *next;

    /* The group key, and the integration name, such as "pager/webhook[0]". */
    struct str group, name;
    const struct route *route; /* NULL if the alert no longer matches the route. */
    const struct api_nflog_entry *logged;
    bool no_resolved;
    struct attempt last; /* The last delivered notification, with or without the alert. */

    /* Delivered before the current firing period, and may have included the alert. */
    struct attempt earlier;
    struct attempt notified, cut, unknown, failed; /* Attempts that concern the firing alert. */
    struct attempt previous; /* The delivery before `notified`, used to detect duplicates. */
    struct attempt resolved_notified, resolved_unknown,
        resolved_failed; /* Attempts that concern the resolution. */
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
    const struct dispatch_alert_row *row; /* NULL if no firing alert has the labels. */

    /* starts is the start time that the client reported. began is the arrival at this replica,
     * which may be later than at its peers. */
    wall_ms starts, began;

    /* When the last alert with the labels resolved, or 0 if it is firing or unknown. */
    wall_ms resolved_at;
    wall_ms since; /* Notifications before this time belong to an earlier firing period. */
    bool expired;

    /* The alert may have been in a notification of a group that it no longer belongs to. */
    bool unlisted;
    fingerprint fp;

    /* The integrations of the current routes, followed by those of former routes. */
    struct integration_state *integrations, **integrations_end;
    size_t former_count;
    struct history_event was_muted;
    struct labels labels;
    struct str rule;         /* Describes the state of the alerting rule. */
    struct str muted;        /* Describes the silences and inhibitions that mute it now. */
    struct str acknowledged; /* see describe_ack() */
    struct route_path *paths;
    size_t paths_count;
};
struct why {
    struct listing l;
    struct subject subjects[ALERTS_MAX];
    size_t subjects_count, matching;
    fingerprint wanted; /* A value of 0 selects any matching alert. */
    struct silence_view *silences;
};

static void append_time(struct buf *b, const char *before, wall_ms t)
{
    buf_c(b, before);
    api_datetime_write(b, wire_time_from_ms(t), 0);
}

static const struct dispatch_alert_row *row_of(const struct dispatch_view *v, fingerprint fp)
{
    for (size_t i = 0; i < v->alerts_count; i++)
        if (v->alerts[i].alert->fp == fp)
            return &v->alerts[i];
    return NULL;
}

/* ---- Muting ---- */

static void write_silence(struct buf *text, const struct silence *s)
{
    buf_printf(text, "%ssilence %.*s by %.*s, \"%.*s\", until ", text->n ? ", " : "",
               STR_ARG(s->id), STR_ARG(s->created_by), STR_ARG(s->comment));
    append_time(text, "", wire_time_to_ms(s->ends_at));
}

/* Describes the acknowledgement that covers the subject. Returns an empty string if there is none. */
static struct str describe_ack(struct why *w, const struct ack_index *acks, const struct subject *s)
{
    const struct ack *ack =
        s->row ? ack_index_find(acks, s->row->alert->fp, s->row->began_at, w->l.now) : NULL;
    if (!ack)
        return STR_EMPTY;

    struct buf text = { 0 };
    buf_printf(&text, "by %.*s (%.*s)", STR_ARG(ack->silence->created_by),
               STR_ARG(ack->silence->id));
    if (ack->silence->comment.n)
        buf_printf(&text, ", \"%.*s\"", STR_ARG(ack->silence->comment));
    append_time(&text, ", until it resolves or until ", wire_time_to_ms(ack->expires_at));
    return arena_str_take(w->l.arena, &text);
}

static bool would_inhibit(const struct inhibit_rule *r, struct labels source, struct labels target)
{
    for (size_t i = 0; i < r->equal_count; i++)
        if (!str_eq(labels_get(source, r->equal[i]), labels_get(target, r->equal[i])))
            return false;
    return matchers_match(&r->source, source) &&
           !(matchers_match(&r->source, target) && matchers_match(&r->target, source));
}

/* Finds a firing alert that would inhibit an alert with the target labels. The inhibitor cannot be
 * used because it only tracks existing alerts. */
static const struct dispatch_alert_row *find_inhibiting_alert(struct why *w, struct labels target)
{
    const struct config *config = w->l.config;
    for (size_t r = 0; config && r < config->inhibit_rules_count; r++) {
        struct inhibit_rule rule = inhibit_rule_of(&config->inhibit_rules[r]);
        if (!matchers_match(&rule.target, target))
            continue;
        for (size_t i = 0; i < w->l.view->alerts_count; i++) {
            const struct dispatch_alert_row *row = &w->l.view->alerts[i];
            arena_reset(&w->l.labels);
            if (wire_time_cmp(row->ends_at, w->l.now) > 0 &&
                would_inhibit(&rule, alert_labels(row->alert, &w->l.labels), target))
                return row;
        }
    }
    return NULL;
}

/* Describes the silences and the inhibition that mute the subject. Returns an empty string if there
 * are none. */
static struct str describe_muting(struct why *w, const struct subject *s)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < w->silences->n && !api_cancelled(w->l.call); i++)
        if (silence_state_at(w->silences->v[i], w->l.now) == SILENCE_ACTIVE &&
            silence_matches(w->silences->v[i], s->labels))
            write_silence(&text, w->silences->v[i]);

    bool inhibited = s->row && s->row->inhibited;
    const struct dispatch_alert_row *source = inhibited ? row_of(w->l.view, s->row->inhibited_by)
                                              : s->row  ? NULL
                                                        : find_inhibiting_alert(w, s->labels);

    if (inhibited || source)
        buf_printf(&text, "%san inhibition rule", text.n ? ", " : "");
    if (source) {
        buf_c(&text, ", because ");
        labels_write(&text, alert_labels(source->alert, w->l.arena));
        buf_c(&text, " is firing");
    }
    return arena_str_take(w->l.arena, &text);
}

static const struct notify_window *window_at(const struct notify_window *windows, size_t n,
                                             struct wire_time t)
{
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < windows[i].n; k++)
            if (time_interval_contains(&windows[i].v[k], t.s))
                return &windows[i];
    return NULL;
}

/* Describes the time intervals that mute a route now. Returns an empty string if the route is
 * active. */
static struct str describe_time_intervals(struct why *w, const struct route *r)
{
    struct buf text = { 0 };
    const struct notify_window *mute = window_at(r->mute, r->mute_count, w->l.now);
    if (mute)
        buf_printf(&text, "muted during the time interval %.*s", STR_ARG(mute->name));
    else if (!window_at(r->active, r->active_count, w->l.now))
        for (size_t i = 0; i < r->active_count; i++)
            buf_printf(&text, "%s%.*s", i ? " or " : "active only during the time interval ",
                       STR_ARG(r->active[i].name));
    return arena_str_take(w->l.arena, &text);
}

/* ---- Selecting alerts and their routes ---- */

/* Selects up to ALERTS_MAX firing alerts that match the filter. If none matches, derives one
 * subject from the alerting rules or the filter. */
static void find_subjects(const struct api_call *c, struct why *w)
{
    const struct dispatch_view *v = w->l.view;
    for (size_t i = 0; i < v->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[i];
        if ((!w->wanted || w->wanted == row->alert->fp) && listing_matches(&w->l, row) &&
            w->matching++ < ALERTS_MAX)
            w->subjects[w->subjects_count++] =
                (struct subject){ .row = row, .labels = alert_labels(row->alert, w->l.arena) };
    }
    if (w->subjects_count)
        return;

    struct why_rule rule = why_rule_find(c, &w->l);

    /* Restrict the history to this alert, and exclude other alerts of the same rule. */
    if (rule.is_active && !w->wanted)
        w->wanted = labels_fingerprint(rule.labels);
    if (rule.is_active && w->wanted != labels_fingerprint(rule.labels))
        rule = (struct why_rule){ .labels = listing_filter_labels(&w->l) };
    w->subjects[w->subjects_count++] =
        (struct subject){ .labels = rule.labels, .rule = rule.description };
}

static void add_integration(struct subject *s, struct integration_state *t)
{
    *s->integrations_end = t;
    s->integrations_end = &t->next;
}

static void route_path_init(struct why *w, struct route_path *path, const struct route *route,
                            struct labels ls)
{
    const struct notify_receiver *r = &w->l.view->receivers->v[route->receiver_index];
    struct arena *a = w->l.arena;
    struct buf key = { 0 };
    path->lookup = (struct api_alert_route){ .alert = labels_nflog_hash(ls),
                                             .fp = labels_fingerprint(ls),
                                             .route = route,
                                             .group = route_group_labels(a, route, ls),
                                             .logged = arena_alloc_array(
                                                 a, r->n, sizeof(struct api_nflog_entry)),
                                             .logged_count = r->n };

    route_group_key_write(&key, route, path->lookup.group);
    path->key = arena_str_take(w->l.arena, &key);
    path->muted_by_interval = describe_time_intervals(w, route);
    path->integrations = arena_alloc_array(a, r->n, sizeof *path->integrations);

    for (size_t i = 0; i < r->n; i++) {
        nflog_key_write(&key, path->key,
                        &(struct nflog_receiver){ r->name, str_c(r->v[i].name), r->v[i].idx });
        path->lookup.logged[i].key = arena_str_take(w->l.arena, &key);
        path->integrations[i] =
            (struct integration_state){ .group = path->key,
                                        .name = arena_printf(a, "%.*s/%s[%u]", STR_ARG(r->name),
                                                             r->v[i].name, r->v[i].idx),
                                        .route = route,
                                        .logged = &path->lookup.logged[i],
                                        .no_resolved = !r->v[i].send_resolved };
    }
}

static void find_routes(struct why *w, struct subject *s)
{
    const struct route_tree *tree = w->l.view->routes;
    uint32_t *routes = arena_alloc_array(w->l.arena, route_tree_count(tree), sizeof *routes);
    size_t n = route_tree_match(tree, s->labels, routes, route_tree_count(tree));
    n = n < CONFIGURED_PATHS_MAX ? n : CONFIGURED_PATHS_MAX;

    /* Each configured route is followed by its derived routes, as far as there is room. */
    const struct route *all[PATHS_MAX];
    for (size_t i = 0; i < n; i++) {
        const struct route *r = all[s->paths_count++] = route_tree_at(tree, routes[i]);
        for (size_t k = 0; k < r->derived_count && s->paths_count + n - i <= PATHS_MAX; k++)
            all[s->paths_count++] = route_tree_at(tree, r->derived_first + k);
    }

    s->paths = arena_alloc_array(w->l.arena, s->paths_count, sizeof *s->paths);
    s->fp = labels_fingerprint(s->labels);
    s->integrations_end = &s->integrations;

    for (size_t i = 0; i < s->paths_count; i++) {
        route_path_init(w, &s->paths[i], all[i], s->labels);
        for (size_t k = 0; k < s->paths[i].lookup.logged_count; k++)
            add_integration(s, &s->paths[i].integrations[k]);
    }
}

/* ---- History: firing periods ---- */

static struct history_event copy_event(struct why *w, const struct history_event *e)
{
    return (struct history_event){ .at = e->at,
                                   .count = e->count,
                                   .resolved = e->resolved,
                                   .truncated = e->truncated,
                                   .text = arena_str(w->l.arena, e->text),
                                   .node = arena_str(w->l.arena, e->node),
                                   .host = arena_str(w->l.arena, e->host) };
}

/* Makes the event's alert the subject if it matches the request. An expiry enters the history only
 * at the group's next flush, so an alert without a resolved event is treated as expired. */
static void adopt_resolved_alert(struct why *w, struct subject *s, const struct history_event *e)
{
    if (!api_matches(w->l.call, &w->l.filters, e->labels) ||
        (w->wanted && w->wanted != labels_fingerprint(e->labels)))
        return;

    const struct dispatch_alert_row *row = row_of(w->l.view, labels_fingerprint(e->labels));
    s->expired = e->kind != HISTORY_RESOLVED || e->text.n;
    s->resolved_at = e->kind == HISTORY_RESOLVED ? history_happened_at(e)
                                                 : wire_time_to_ms(row ? row->ends_at : w->l.now);
    s->labels = labels_copy(w->l.arena, e->labels);
}

/* Determines the last firing period of each subject. Events arrive newest first. */
static void read_firing_periods(struct why *w, struct history_view *history)
{
    struct history_event e;
    for (; history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels))
        for (struct subject *s = w->subjects; e.labels.n && s < w->subjects + w->subjects_count;
             s++) {
            if (!s->row && !s->resolved_at)
                adopt_resolved_alert(w, s, &e);
            if (!labels_eq(e.labels, s->labels))
                continue;
            if (e.kind == HISTORY_FIRING && !s->began) {
                s->began = e.at;
                s->since = s->starts = history_happened_at(&e);
            } else if (e.kind == HISTORY_MUTED && !s->began) {
                s->was_muted = copy_event(w, &e);
            } else if (e.kind == HISTORY_RESOLVED && s->began &&
                       history_happened_at(&e) > s->since) {
                s->since = history_happened_at(&e);
            }
        }
}

/* ---- History: notifications ---- */

/* Stores the event if it is newer. Events from other replicas are not strictly ordered by time. */
static void keep_newest(struct why *w, struct attempt *a, const struct history_event *e,
                        enum history_part part)
{
    if (e->at > a->at)
        *a = (struct attempt){ e->at, copy_event(w, e), part };
}

static bool begun_after_end(const struct subject *s, const struct history_event *e)
{
    return s->resolved_at && history_happened_at(e) > s->resolved_at;
}

/* Returns true if a notification from before the alert's arrival still applies. This happens if the
 * alert reached other replicas first, or was resolved only between two flushes. */
static bool still_applies(const struct subject *s, const struct integration_state *t,
                          const struct history_event *e)
{
    return s->row && t->route && t->logged->has_alert &&
           e->at > t->logged->at - t->route->group_interval_ms;
}

/* Returns the slot for an attempt, or NULL if the attempt is irrelevant to the alert. */
static struct attempt *attempt_slot(const struct subject *s, struct integration_state *t,
                                    const struct history_event *e, enum history_part part)
{
    bool sent = e->kind == HISTORY_SENT;
    if (e->at < s->since && !(sent && still_applies(s, t, e)))
        return sent && part != HISTORY_PART_NONE ? &t->earlier : NULL;
    if (!sent && s->row) /* A failed attempt also delays a firing alert that it did not include. */
        return &t->failed;
    switch (part) {
    case HISTORY_PART_FIRING:
        return !sent ? &t->failed : e->at > t->notified.at ? &t->notified : &t->previous;
    case HISTORY_PART_RESOLVED:
        return sent ? &t->resolved_notified : &t->resolved_failed;
    case HISTORY_PART_TRUNCATED:
        return &t->cut;
    case HISTORY_PART_UNKNOWN:
        if (begun_after_end(s, e))
            return sent ? &t->resolved_unknown : NULL;
        return sent ? &t->unknown : &t->failed;
    case HISTORY_PART_NONE:
        break;
    }
    return NULL;
}

static void record_attempt(struct why *w, const struct subject *s, struct integration_state *t,
                           const struct history_event *e, enum history_part part)
{
    struct attempt *a = attempt_slot(s, t, e, part);
    if (a == &t->notified)
        t->previous = t->notified;
    if (a)
        keep_newest(w, a, e, part);
    if (e->kind == HISTORY_SENT)
        keep_newest(w, &t->last, e, part);
}

static bool fits_group(struct why *w, const struct subject *s, const struct history_event *e)
{
    struct labels group = listing_event_labels(&w->l.labels, e);
    for (size_t i = 0; i < group.n; i++)
        if (!str_eq(group.v[i].value, labels_get(s->labels, group.v[i].name)))
            return false;
    return true;
}

/* Records a notification event for its integration. Adds the integration if the alert was notified
 * through a route that no longer matches. */
static void record_notification(struct why *w, struct subject *s, const struct history_event *e)
{
    static const struct api_nflog_entry not_logged;
    enum history_part part = history_part_of(e, s->fp);
    bool recorded = false;

    for (struct integration_state *t = s->integrations; t; t = t->next)
        if (str_eq(t->group, e->group) && str_eq(t->name, e->receiver)) {
            record_attempt(w, s, t, e, part);
            recorded = true;
        }

    if (recorded || part == HISTORY_PART_NONE || e->at < s->since)
        return;
    if (part == HISTORY_PART_UNKNOWN || s->former_count == FORMER_MAX) {
        s->unlisted = s->unlisted ||
                      (e->kind == HISTORY_SENT && !begun_after_end(s, e) && fits_group(w, s, e));
        return;
    }

    struct integration_state *t = ARENA_NEW(w->l.arena, struct integration_state);
    *t = (struct integration_state){ .group = arena_str(w->l.arena, e->group),
                                     .name = arena_str(w->l.arena, e->receiver),
                                     .logged = &not_logged };
    add_integration(s, t);
    s->former_count++;
    record_attempt(w, s, t, e, part);
}

static void read_notifications(struct why *w, struct history_view *history)
{
    struct history_event e;
    for (; history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels))
        for (size_t i = 0;
             (e.kind == HISTORY_SENT || e.kind == HISTORY_FAILED) && i < w->subjects_count; i++)
            record_notification(w, &w->subjects[i], &e);
}

/* ---- Summary ---- */

enum outcome { STOPS, PASSES, INFORMATIONAL };

/* The result for one integration. The summary lists results in this order. */
enum delivery_result { FAILED, NOTIFIED, UNKNOWN, TRUNCATED, NOTIFIED_EARLIER, NOT_NOTIFIED };

static const struct {
    const char *words;
    enum outcome outcome;
} results[] = {
    [FAILED] = { "could not be notified", STOPS },
    [NOTIFIED] = { "was notified", PASSES },
    [UNKNOWN] = { "was notified for the group, but the history lists only some of the alerts, "
                  "so it is unknown whether this one was included",
                  INFORMATIONAL },
    [TRUNCATED] = { "was not notified: max_alerts removed the alert from the notification", STOPS },
    [NOTIFIED_EARLIER] = { "was not notified again: its last notification already had the alert as "
                           "firing",
                           INFORMATIONAL },
    [NOT_NOTIFIED] = { "was not notified", INFORMATIONAL },
};

static bool is_logged(const struct subject *s, const struct integration_state *t)
{
    return t->logged->has_alert && (s->row || t->logged->at >= s->since);
}

/* The notification log also lists alerts that max_alerts removed, so it counts as evidence only if
 * the alert was not truncated. */
static bool was_notified(const struct subject *s, const struct integration_state *t)
{
    return t->notified.at ||
           (is_logged(s, t) && (!t->last.event.truncated || t->last.part == HISTORY_PART_FIRING));
}

static enum delivery_result result_of(const struct subject *s, const struct integration_state *t)
{
    if (s->row && t->route && t->failed.at > t->logged->at && t->failed.at > t->last.at)
        return FAILED;
    if (was_notified(s, t))
        return NOTIFIED;
    if (t->unknown.at || (is_logged(s, t) && t->last.part == HISTORY_PART_UNKNOWN))
        return UNKNOWN;
    if (t->cut.at || is_logged(s, t))
        return TRUNCATED;
    if (s->row && t->route)
        return NOT_NOTIFIED;
    return t->failed.at                             ? FAILED
           : t->earlier.part == HISTORY_PART_FIRING ? NOTIFIED_EARLIER
                                                    : NOT_NOTIFIED;
}

/* The event of a delivered notification has a text only if one of its templates failed to render. */
static void append_template_error(struct buf *text, const struct attempt *sent)
{
    if (sent->event.text.n)
        buf_printf(text, ", %.*s", STR_ARG(sent->event.text));
}

/* Describes whether the resolution was sent, and returns the outcome of that step. */
static enum outcome describe_resolution(const struct integration_state *t, struct buf *text)
{
    if (t->resolved_notified.at && t->resolved_notified.at >= t->notified.at) {
        append_time(text, "the resolution was sent at ", t->resolved_notified.at);
        append_template_error(text, &t->resolved_notified);
        return t->resolved_notified.event.text.n ? INFORMATIONAL : PASSES;
    }
    if (t->resolved_unknown.at) {
        buf_c(text, "it is unknown whether the resolution was sent");
    } else if (t->resolved_failed.at) {
        buf_printf(text, "the resolution was not delivered: %.*s",
                   STR_ARG(t->resolved_failed.event.text));
        return STOPS;
    } else {
        buf_c(text, t->no_resolved ? "the resolution is not sent (send_resolved: false)"
                                   : "no notification of the resolution is recorded");
    }
    return INFORMATIONAL;
}

static bool reports_resolution(const struct subject *s, const struct integration_state *t)
{
    return !s->row && (was_notified(s, t) || t->resolved_notified.at || t->resolved_failed.at);
}

static void describe_result(const struct subject *s, const struct integration_state *t,
                            enum delivery_result result, struct buf *text)
{
    buf_printf(text, "%.*s %s", STR_ARG(t->name), results[result].words);
    if (!s->row && (result == NOTIFIED || result == NOT_NOTIFIED))
        buf_c(text, " that the alert fired");
    if (!t->route)
        buf_c(text, " (through a route that no longer matches)");
    else if (t->route->kind == ROUTE_ESCALATION)
        buf_printf(text, " (escalation step %u)", t->route->step);
    else if (t->route->kind == ROUTE_FALLBACK)
        buf_printf(text, " (as the fallback for %.*s)", STR_ARG(t->route->primary->receiver));
    if (result == FAILED)
        buf_printf(text, ": %.*s%s", STR_ARG(t->failed.event.text),
                   was_notified(s, t) ? "; it was notified of this alert earlier" : "");
    if (result == NOTIFIED)
        append_template_error(text, &t->notified);
    if (reports_resolution(s, t)) {
        buf_c(text, "; ");
        describe_resolution(t, text);
    }
    buf_c(text, ". ");
}

/* Explains why no integration was notified, if neither the resolution nor the routes explain it. */
static void describe_past_delay(const struct subject *s, struct buf *text)
{
    int64_t lasted = s->resolved_at - s->starts;
    bool open = false, brief = true;
    for (const struct route_path *path = s->paths; path < s->paths + s->paths_count; path++)
        if (path->lookup.route->kind == ROUTE_CONFIGURED && path->lookup.logged_count &&
            !path->muted_by_interval.n) {
            open = true;
            brief = brief && (lasted < path->lookup.route->group_wait_ms ||
                              lasted < path->lookup.route->group_interval_ms);
        }

    if (open && s->row && s->was_muted.at)
        buf_printf(text, "The alert was muted %.*s. ", STR_ARG(s->was_muted.text));
    else if (open && s->resolved_at && s->began && brief && !s->was_muted.at)
        buf_c(text, "The alert resolved within its group's group_wait or group_interval. ");
}

/* Writes one sentence per integration with a relevant attempt, or a single sentence if there is
 * none. */
static void describe_attempts(const struct subject *s, struct buf *text)
{
    size_t before = text->n;
    for (enum delivery_result result = FAILED; result <= NOT_NOTIFIED; result++)
        for (const struct integration_state *t = s->integrations; t; t = t->next)
            if (result_of(s, t) == result && (result != NOT_NOTIFIED || reports_resolution(s, t)))
                describe_result(s, t, result, text);

    if (text->n > before)
        return;
    buf_printf(text, "No notification %s sent%s. ", s->unlisted ? "is known to have been" : "was",
               s->row ? "" : " while the alert fired");
    if (!s->unlisted)
        describe_past_delay(s, text);
}

/* Returns true if there is evidence that the alert fired. A peer's notification counts even if this
 * replica never had the alert. */
static bool is_known(const struct subject *s)
{
    for (const struct integration_state *t = s->integrations; t; t = t->next)
        if (t->notified.at || t->resolved_notified.at)
            return true;
    return s->row || s->resolved_at;
}

/* Returns true if a derived route has sent the alert, or has tried to. */
static bool was_used(const struct subject *s, const struct route_path *path)
{
    for (size_t i = 0; i < path->lookup.logged_count; i++)
        if (result_of(s, &path->integrations[i]) != NOT_NOTIFIED)
            return true;
    return false;
}

/* Announces the next escalation step, if there is one. */
static void describe_next_escalation(struct why *w, const struct subject *s, struct buf *text)
{
    const struct api_alert_route *next = NULL;
    for (const struct route_path *path = s->paths; path < s->paths + s->paths_count; path++)
        if (path->lookup.route->kind == ROUTE_ESCALATION &&
            path->lookup.due > wire_time_to_ms(w->l.now) && (!next || path->lookup.due < next->due))
            next = &path->lookup;
    if (!next)
        return;

    if (s->acknowledged.n) {
        buf_c(text, "It does not escalate while it is acknowledged. ");
        return;
    }
    buf_printf(text, "Unless it is acknowledged, the alert escalates to %.*s",
               STR_ARG(next->route->receiver));
    append_time(text, " at ", next->due);
    buf_c(text, ". ");
}

/* Explains why a route is not notifying now. */
static void describe_route_delay(struct why *w, const struct subject *s,
                                 const struct route_path *path, struct buf *text)
{
    struct str receiver = path->lookup.route->receiver;
    bool waits = false;
    for (size_t i = 0; i < path->lookup.logged_count; i++)
        waits |= s->row && !path->lookup.logged[i].has_alert &&
                 result_of(s, &path->integrations[i]) != FAILED;

    if (path->lookup.logged_count == 0) {
        buf_printf(text, "The receiver %.*s has no integration. ", STR_ARG(receiver));
    } else if (path->muted_by_interval.n) {
        buf_printf(text, "The route to %.*s is %.*s. ", STR_ARG(receiver),
                   STR_ARG(path->muted_by_interval));
    } else if (waits && path->lookup.next_flush <= wire_time_to_ms(w->l.now)) {
        buf_printf(text,
                   "The group for %.*s is due and is waiting for the cluster or for the receiver. ",
                   STR_ARG(receiver));
    } else if (waits) {
        buf_printf(text, "The group for %.*s is waiting for its next flush", STR_ARG(receiver));
        append_time(text, " at ", path->lookup.next_flush);
        buf_c(text, ". ");
    }
}

static void describe_resolved_alert(const struct subject *s, struct buf *text)
{
    append_time(text, "The alert resolved at ", s->resolved_at);
    buf_c(text, s->expired ? " because no client resent it. " : ". ");
    if (s->was_muted.at)
        buf_printf(text, "The alert was muted %.*s. ", STR_ARG(s->was_muted.text));
}

/* Writes the summary, most important fact first. Every sentence ends with a space. */
static void write_summary(struct why *w, const struct subject *s, struct buf *text)
{
    if (s->row && s->muted.n) {
        buf_printf(text, "No notification is sent: the alert is muted by %.*s. ",
                   STR_ARG(s->muted));
        for (const struct integration_state *t = s->integrations; t; t = t->next)
            if (was_notified(s, t))
                buf_printf(text, "%.*s was notified earlier. ", STR_ARG(t->name));
        return;
    }

    if (s->resolved_at)
        describe_resolved_alert(s, text);
    else if (!is_known(s))
        buf_c(text, "No such alert is firing. The steps show how one would be routed. ");
    else if (!s->row)
        buf_c(text,
              "The alert is not firing. Only other replicas may have a record of when it fired. ");

    if (is_known(s))
        describe_attempts(s, text);
    if (s->acknowledged.n)
        buf_printf(text,
                   "The alert is acknowledged %.*s. Its group is not repeated while all of its "
                   "firing alerts are acknowledged. ",
                   STR_ARG(s->acknowledged));
    if (s->rule.n)
        buf_printf(text, "The alerting rule %.*s. ", STR_ARG(s->rule));
    if (s->muted.n)
        buf_printf(text, "A new alert with these labels would be muted by %.*s. ",
                   STR_ARG(s->muted));

    for (size_t i = 0; i < s->paths_count; i++)
        if (s->paths[i].lookup.route->kind == ROUTE_CONFIGURED)
            describe_route_delay(w, s, &s->paths[i], text);
    describe_next_escalation(w, s, text);
}

/* ---- Steps ---- */

static void step_begin(struct json_writer *w, const char *name, enum outcome outcome,
                       struct buf *text)
{
    jw_object(w);
    jw_kv(w, STR("step"), str_c(name));
    jw_key(w, STR("ok"));
    if (outcome == INFORMATIONAL)
        jw_null(w);
    else
        jw_bool(w, outcome == PASSES);
    jw_kv(w, STR("text"), buf_view(text));
    buf_reset(text);
}

static void step(struct json_writer *w, const char *name, enum outcome outcome, struct buf *text)
{
    step_begin(w, name, outcome, text);
    jw_object_end(w);
}

static void append_event(struct buf *text, const char *before, const struct history_event *e)
{
    append_time(text, before, e->at);
    if (e->node.n)
        buf_printf(text, " by %.*s", STR_ARG(e->host.n ? e->host : e->node));
}

/* Returns true if two replicas sent the same notification within one group interval. */
static bool has_duplicate(const struct integration_state *t)
{
    return t->route && t->previous.at && !str_eq(t->previous.event.node, t->notified.event.node) &&
           t->previous.event.count == t->notified.event.count &&
           t->notified.at - t->previous.at < t->route->group_interval_ms;
}

/* Writes the steps for one integration: sent, and if applicable duplicate and resolved. */
static void write_integration(const struct subject *s, const struct integration_state *t,
                              struct json_writer *out, struct buf *text)
{
    enum delivery_result result = result_of(s, t);
    buf_printf(text, "%.*s: ", STR_ARG(t->name));
    if (result == FAILED) {
        buf_str(text, t->failed.event.text);
        append_event(text, ", last attempt at ", &t->failed.event);
        if (was_notified(s, t))
            append_time(text, "; notified earlier at ",
                        t->notified.at ? t->notified.at : t->logged->at);
    } else if (result == NOTIFIED && t->notified.at) {
        buf_c(text, "notification sent");
        listing_event_counts(text, &t->notified.event);
        append_event(text, " at ", &t->notified.event);
        append_template_error(text, &t->notified);
    } else if (result == NOTIFIED) {
        append_time(text, "notified, according to the notification log, at ", t->logged->at);
    } else if (result == NOTIFIED_EARLIER) {
        append_event(text, "notified of an earlier firing at ", &t->earlier.event);
    } else if (result != NOT_NOTIFIED) {
        buf_c(text, results[result].words);
    } else if (s->row && t->last.at) {
        append_event(text, "the alert was not in the last notification of its group at ",
                     &t->last.event);
    } else {
        buf_c(text, s->row ? "not notified yet" : "not notified");
    }

    step(out, "sent",
         result == NOTIFIED && t->notified.event.text.n ? INFORMATIONAL : results[result].outcome,
         text);
    if (result == NOTIFIED && has_duplicate(t)) {
        buf_str(text, t->name);
        append_event(text, ": also notified at ", &t->previous.event);
        buf_c(text, "; replicas send duplicates if they cannot reach each other in time");
        step(out, "duplicate", INFORMATIONAL, text);
    }

    if (reports_resolution(s, t)) {
        buf_printf(text, "%.*s: ", STR_ARG(t->name));
        step(out, "resolved", describe_resolution(t, text), text);
    }
}

static void write_route(struct why *w, const struct subject *s, const struct route_path *path,
                        struct json_writer *out, struct buf *text)
{
    const struct route *r = path->lookup.route;
    buf_printf(text, "%.*s -> %.*s", STR_ARG(r->key), STR_ARG(r->receiver));
    if (r->parent && !str_eq(r->parent->receiver, r->receiver))
        buf_printf(text, " (the parent route uses %.*s)", STR_ARG(r->parent->receiver));
    if (path->muted_by_interval.n)
        buf_printf(text, "; %.*s", STR_ARG(path->muted_by_interval));
    if (path->lookup.logged_count == 0)
        buf_c(text, "; the receiver has no integration");
    step_begin(out, "route",
               path->muted_by_interval.n || path->lookup.logged_count == 0 ? STOPS : PASSES, text);
    jw_kv_u64(out, STR("route"), r->index);
    jw_object_end(out);

    labels_write(text, path->lookup.group);
    buf_c(text, "; group_wait ");
    duration_write(text, r->group_wait_ms);
    buf_c(text, ", group_interval ");
    duration_write(text, r->group_interval_ms);
    buf_c(text, ", repeat_interval ");
    duration_write(text, r->repeat_interval_ms);
    if (s->row && path->lookup.next_flush)
        append_time(text,
                    path->lookup.next_flush > wire_time_to_ms(w->l.now) ? "; next flush at "
                                                                        : "; flush due since ",
                    path->lookup.next_flush);
    step(out, "group", PASSES, text);

    for (size_t i = 0; is_known(s) && i < path->lookup.logged_count; i++)
        write_integration(s, &path->integrations[i], out, text);
}

/* Writes the step for an escalation step or a fallback, and those of its integrations if it was used. */
static void write_derived_route(struct why *w, const struct subject *s,
                                const struct route_path *path, struct json_writer *out,
                                struct buf *text)
{
    const struct route *r = path->lookup.route;
    const bool is_fallback = r->kind == ROUTE_FALLBACK, used = was_used(s, path);
    if (is_fallback)
        buf_printf(text, "%.*s if delivery to %.*s is rejected or fails for ", STR_ARG(r->receiver),
                   STR_ARG(r->primary->receiver));
    else
        buf_printf(text, "step %u to %.*s after ", r->step, STR_ARG(r->receiver));
    duration_write(text, is_fallback ? r->fallback_after_ms : r->step_after_ms);

    const wall_ms due = path->lookup.due;
    if (due && r->step && s->acknowledged.n && !used)
        buf_c(text, "; stopped by the acknowledgement");
    else if (due)
        append_time(text, due > wire_time_to_ms(w->l.now) ? "; due at " : "; due since ", due);
    else if (is_fallback && s->row)
        buf_c(text, "; not needed now");
    step(out, is_fallback ? "fallback" : "escalation", used ? PASSES : INFORMATIONAL, text);

    for (size_t i = 0; used && i < path->lookup.logged_count; i++)
        write_integration(s, &path->integrations[i], out, text);
}

static void write_subject(struct why *w, const struct subject *s, struct json_writer *out)
{
    struct buf text = { 0 };
    jw_object(out);
    write_summary(w, s, &text);
    jw_kv(out, STR("summary"), str_trim(buf_view(&text)));
    buf_reset(&text);
    api_write_labels(out, STR("labels"), s->labels);

    jw_key_array(out, STR("steps"));
    if (s->row) {
        bool ahead = wire_time_cmp(s->row->alert->starts_at, w->l.now) > 0;
        append_time(&text, ahead ? "although its start time is in the future, at " : "since ",
                    wire_time_to_ms(s->row->alert->starts_at));
        append_time(&text, ", last received at ", wire_time_to_ms(s->row->updated_at));
        step(out, "firing", PASSES, &text);
        if (s->row->uncertain) {
            if (wire_time_cmp(s->row->ends_at, w->l.now) > 0) {
                buf_c(&text, "one source has resolved it, and another has not reported since");
            } else {
                append_time(&text, "it stopped firing at ", wire_time_to_ms(s->row->ends_at));
                buf_c(&text, ", but its source may have been unable to report");
            }
            buf_c(&text, "; it is neither repeated nor notified as resolved until that is clear");
            step(out, "uncertain", INFORMATIONAL, &text);
        }
    } else if (s->resolved_at && s->began) {
        append_time(&text, "from ", s->starts);
        append_time(&text, " until ", s->resolved_at);
        step(out, "fired", PASSES, &text);
    }

    if (s->rule.n) {
        buf_str(&text, s->rule);
        step(out, "rule", INFORMATIONAL, &text);
    }

    buf_str(&text, s->muted.n ? s->muted : STR("no silence and no inhibition"));
    if (s->was_muted.at && !s->muted.n) {
        append_time(&text, " now; the alert was muted at ", s->was_muted.at);
        buf_printf(&text, " %.*s", STR_ARG(s->was_muted.text));
    }
    step(out, "muted by", s->muted.n ? STOPS : PASSES, &text);
    if (s->acknowledged.n) {
        buf_str(&text, s->acknowledged);
        step(out, "ack", INFORMATIONAL, &text);
    }

    for (size_t i = 0; i < s->paths_count; i++)
        if (s->paths[i].lookup.route->kind == ROUTE_CONFIGURED)
            write_route(w, s, &s->paths[i], out, &text);
        else
            write_derived_route(w, s, &s->paths[i], out, &text);
    for (const struct integration_state *t = s->integrations; t; t = t->next)
        if (!t->route) {
            buf_printf(&text, "%.*s, from a route that no longer matches", STR_ARG(t->group));
            step(out, "group", INFORMATIONAL, &text);
            write_integration(s, t, out, &text);
        }

    if (w->matching > ALERTS_MAX && s == &w->subjects[ALERTS_MAX - 1]) {
        buf_printf(&text, "%zu alerts match, and %d of them are shown; add more matchers",
                   w->matching, ALERTS_MAX);
        step(out, "more", INFORMATIONAL, &text);
    }

    jw_array_end(out);
    jw_object_end(out);
    buf_deinit(&text);
}

/* ---- requests ---- */

static void why_end(void *why)
{
    struct why *w = why;
    silence_view_release(w->silences);
    listing_end(&w->l);
}

static void on_notification_history(struct api_op *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    struct json_writer out;
    if (!api_op_ok(q, 503, why_end))
        return;

    read_notifications(w, q->history);
    history_view_free(q->history);

    api_body_begin(c, &out);
    jw_array(&out);
    for (size_t i = 0; i < w->subjects_count; i++)
        write_subject(w, &w->subjects[i], &out);
    jw_array_end(&out);
    why_end(w);
    api_body_end_tagged(c);
}

static void on_firing_history(struct api_op *q)
{
    struct why *w = q->state;
    if (!api_op_ok(q, 503, why_end))
        return;

    read_firing_periods(w, q->history);
    history_view_free(q->history);

    q->alert_routes =
        arena_alloc_array(w->l.arena, ALERTS_MAX * PATHS_MAX, sizeof(struct api_alert_route *));
    struct ack_index *acks = ack_index_new(w->silences, w->l.now);
    for (struct subject *s = w->subjects; s < w->subjects + w->subjects_count; s++) {
        s->muted = describe_muting(w, s);
        s->acknowledged = describe_ack(w, acks, s);
        find_routes(w, s);
        for (size_t i = 0; i < s->paths_count; i++)
            q->alert_routes[q->alert_routes_count++] = &s->paths[i].lookup;
    }
    ack_index_free(acks);
    api_submit(q->user, API_HISTORY, on_notification_history);
}

static void silences_done(struct api_op *q)
{
    struct why *w = q->state;
    if (!api_op_ok(q, 503, why_end))
        return;
    w->silences = q->silences;
    api_submit(q->user, API_HISTORY, on_firing_history);
}

static void groups_done(struct api_op *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    w->l.lists_uncertain = true;
    if (!listing_take_groups(&w->l, q, why_end))
        return;
    find_subjects(c, w);
    api_submit(c, API_SILENCES, silences_done);
}

static void rule_state_fetched(void *call, struct str body)
{
    struct api_call *c = call;
    c->fetched = body;
    api_submit(c, API_GROUPS, groups_done);
}

/* Requests the state of the rules if they run in another process, and then the alert groups. */
static void fetch_state(struct api_call *c)
{
    if (c->api->fetch)
        c->api->fetch(
            c->api->fetch_arg, c,
            arena_printf(c->req->arena, API_RULE_STATE_PATH "?%.*s", STR_ARG(c->req->query)),
            rule_state_fetched);
    else
        api_submit(c, API_GROUPS, groups_done);
}

void api_get_why(struct api_call *c)
{
    struct why *w = ARENA_NEW(c->req->arena, struct why);
    c->op.state = w;
    if (!http_param_has(&c->params, STR("filter")))
        api_respond_bad(c, STR("filter: matchers for the labels of an alert are required"));
    else if (listing_param_id(c, STR("fingerprint"), &w->wanted) && listing_begin(c, &w->l))
        fetch_state(c);
}
