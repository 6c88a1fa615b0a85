/* GET /api/v2/tocsin/why?filter=: the way of an alert from its labels to whoever was told, or to where it ended, in plain words. For
 * labels that no alert has: what its rule says, what the history knows of the last one, and the way that one would take now.
 *
 *     route -> group -> muting -> for each integration what was said, and by which replica
 *
 * That an alert's group was notified does not mean that the alert was: it may have come later, or been muted. So the lists of the
 * history's notifications decide who was told, whatever the routes are now. Where a list is incomplete the notification log knows of the
 * last one; beyond that the answer is that it is not known.
 *
 * The groups are asked for first, then the silences, then the history twice: for when the alerts fired, and, with their ways, for what
 * was said. */
#include "model/duration.h"
#include "model/matcher_effort.h"
#include "server/api/time_param.h"
#include "server/api/why_int.h"
#include "silence/ack.h"

#define ALERTS_MAX 3
#define WAYS_MAX   32 /* of one alert */
#define FORMER_MAX                                                                                 \
    32 /* integrations that were told of one alert, and that it does not go to any more */

struct attempt { /* at == 0: there was none */
    wall_ms at;
    struct history_event event;
    enum history_part part;
};
struct said { /* to one integration of one group: the newest of each sort */
    struct said *next;
    struct str group, name;    /* its key; "pager/webhook[0]" */
    const struct route *route; /* NULL: the alert does not go there any more */
    const struct api_logged *logged;
    bool no_resolved;
    struct attempt last;    /* delivered, with the alert or without */
    struct attempt earlier; /* delivered before it began to fire, and not without it */
    struct attempt told, cut, unknown, refused;        /* that it fires */
    struct attempt twin;                               /* the one before `told` */
    struct attempt end_told, end_unknown, end_refused; /* that it is over */
};
struct way {
    struct api_way ask;
    struct str key;    /* of the group */
    struct str closed; /* the time interval that keeps the route quiet now, in words */
    struct said *said; /* beside ask.logged */
};
struct subject {
    const struct dispatch_alert_row *row; /* NULL: no alert has the labels */
    wall_ms starts,
        began; /* as its sender says; when it came here, which may be after it came to other replicas */
    wall_ms over;  /* of the last one that had them; 0: it fires, or none is known */
    wall_ms since; /* notifications before this are of an earlier time that it fired */
    bool ran_out;
    bool unlisted; /* it may have been in a notification of a group that it does not go to now */
    fingerprint fp;
    struct said *said, **said_end; /* those of the ways, then the former */
    size_t former_count;
    struct history_event was_muted;
    struct labels labels;
    struct str rule;         /* what holds it up there, in words */
    struct str muted;        /* by silences and inhibitions now, in words */
    struct str acknowledged; /* see describe_ack() */
    struct way *ways;
    size_t ways_count;
};
struct why {
    struct listing l;
    struct subject subjects[ALERTS_MAX];
    size_t subjects_count, matching;
    fingerprint wanted; /* 0: any that matches */
    struct silence_view *silences;
};

static void say_time(struct buf *b, const char *before, wall_ms t)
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

/* ---- what mutes it ---- */

static void write_silence(struct buf *text, const struct silence *s)
{
    buf_printf(text, "%ssilence %.*s by %.*s, \"%.*s\", until ", text->n ? ", " : "",
               STR_ARG(s->id), STR_ARG(s->created_by), STR_ARG(s->comment));
    say_time(text, "", wire_time_to_ms(s->ends_at));
}

/* Describes the acknowledgement that covers the subject. Returns an empty string if there is none. */
static struct str describe_ack(struct why *w, const struct ack_index *acks, const struct subject *s)
{
    const struct ack *ack = s->row ? ack_index_find(acks, s->row->alert, w->l.now) : NULL;
    if (!ack)
        return STR_EMPTY;

    struct buf text = { 0 };
    buf_printf(&text, "by %.*s (%.*s)", STR_ARG(ack->silence->created_by),
               STR_ARG(ack->silence->id));
    if (ack->silence->comment.n)
        buf_printf(&text, ", \"%.*s\"", STR_ARG(ack->silence->comment));
    say_time(&text, ", until it resolves or until ", wire_time_to_ms(ack->expires_at));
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

/* The inhibitor knows only of alerts that are there. */
static const struct dispatch_alert_row *source_for(struct why *w, struct labels target)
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

static struct str muting(struct why *w, const struct subject *s)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < w->silences->n; i++)
        if (silence_state_at(w->silences->v[i], w->l.now) == SILENCE_ACTIVE &&
            silence_matches(w->silences->v[i], s->labels))
            write_silence(&text, w->silences->v[i]);
    bool inhibited = s->row && s->row->inhibited;
    const struct dispatch_alert_row *source = inhibited ? row_of(w->l.view, s->row->inhibited_by)
                                              : s->row  ? NULL
                                                        : source_for(w, s->labels);
    if (inhibited || source)
        buf_printf(&text, "%san inhibition rule", text.n ? ", " : "");
    if (source) {
        buf_c(&text, ", because ");
        labels_write(&text, alert_labels(source->alert, w->l.arena));
        buf_c(&text, " fires");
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

static struct str closing(struct why *w, const struct route *r)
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

/* ---- who is meant, and where it goes ---- */

static void find_subjects(const struct api_call *c, struct why *w)
{
    const struct dispatch_view *v = w->l.view;
    for (size_t i = 0; i < v->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[i];
        if ((!w->wanted || w->wanted == row->alert->fp) && listing_concerns(&w->l, row) &&
            w->matching++ < ALERTS_MAX)
            w->subjects[w->subjects_count++] =
                (struct subject){ .row = row, .labels = alert_labels(row->alert, w->l.arena) };
    }
    if (w->subjects_count)
        return;
    struct why_rule rule = why_rule_find(c, &w->l);
    if (rule.holds && !w->wanted) /* not the past of a sibling */
        w->wanted = labels_fingerprint(rule.labels);
    if (rule.holds && w->wanted != labels_fingerprint(rule.labels))
        rule = (struct why_rule){ .labels = listing_filter_labels(&w->l) };
    w->subjects[w->subjects_count++] =
        (struct subject){ .labels = rule.labels, .rule = rule.words };
}

static void add_said(struct subject *s, struct said *t)
{
    *s->said_end = t;
    s->said_end = &t->next;
}

static void way_init(struct why *w, struct way *way, const struct route *route, struct labels ls)
{
    const struct notify_receiver *r = &w->l.view->receivers->v[route->receiver_index];
    struct arena *a = w->l.arena;
    struct buf key = { 0 };
    way->ask = (struct api_way){ .alert = labels_nflog_hash(ls),
                                 .route = route,
                                 .group = route_group_labels(a, route, ls),
                                 .logged = arena_alloc_array(a, r->n, sizeof(struct api_logged)),
                                 .logged_count = r->n };
    route_group_key_write(&key, route, way->ask.group);
    way->key = arena_str_take(w->l.arena, &key);
    way->closed = closing(w, route);
    way->said = arena_alloc_array(a, r->n, sizeof *way->said);
    for (size_t i = 0; i < r->n; i++) {
        nflog_key_write(&key, way->key,
                        &(struct nflog_receiver){ r->name, str_c(r->v[i].name), r->v[i].idx });
        way->ask.logged[i].key = arena_str_take(w->l.arena, &key);
        way->said[i] = (struct said){ .group = way->key,
                                      .name = arena_printf(a, "%.*s/%s[%u]", STR_ARG(r->name),
                                                           r->v[i].name, r->v[i].idx),
                                      .route = route,
                                      .logged = &way->ask.logged[i],
                                      .no_resolved = !r->v[i].send_resolved };
    }
}

static void find_ways(struct why *w, struct subject *s)
{
    const struct route_tree *tree = w->l.view->routes;
    uint32_t *routes = arena_alloc_array(w->l.arena, route_tree_count(tree), sizeof *routes);
    size_t n = route_tree_match(tree, s->labels, routes, route_tree_count(tree));
    s->ways_count = n < WAYS_MAX ? n : WAYS_MAX;
    s->ways = arena_alloc_array(w->l.arena, s->ways_count, sizeof *s->ways);
    s->fp = labels_fingerprint(s->labels);
    s->said_end = &s->said;
    for (size_t i = 0; i < s->ways_count; i++) {
        way_init(w, &s->ways[i], route_tree_at(tree, routes[i]), s->labels);
        for (size_t k = 0; k < s->ways[i].ask.logged_count; k++)
            add_said(s, &s->ways[i].said[k]);
    }
}

/* ---- the history: when it fired ---- */

static struct history_event kept_event(struct why *w, const struct history_event *e)
{
    return (struct history_event){ .at = e->at,
                                   .count = e->count,
                                   .resolved = e->resolved,
                                   .cut = e->cut,
                                   .text = arena_str(w->l.arena, e->text),
                                   .node = arena_str(w->l.arena, e->node) };
}

/* The last alert that had the labels and is over. That one ran out is in the history only after the next flush of its group. */
static void take_if_meant(struct why *w, struct subject *s, const struct history_event *e)
{
    if (!matchers_match_bounded(&w->l.filters, e->labels, 1) ||
        (w->wanted && w->wanted != labels_fingerprint(e->labels)))
        return;
    const struct dispatch_alert_row *row = row_of(w->l.view, labels_fingerprint(e->labels));
    s->ran_out = e->kind != HISTORY_RESOLVED || e->text.n;
    s->over = e->kind == HISTORY_RESOLVED ? history_happened_at(e)
                                          : wire_time_to_ms(row ? row->ends_at : w->l.now);
    s->labels = labels_copy(w->l.arena, e->labels);
}

/* Events come newest first. */
static void read_lives(struct why *w, struct history_view *history)
{
    struct history_event e;
    for (; history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels))
        for (struct subject *s = w->subjects; e.labels.n && s < w->subjects + w->subjects_count;
             s++) {
            if (!s->row && !s->over)
                take_if_meant(w, s, &e);
            if (!labels_eq(e.labels, s->labels))
                continue;
            if (e.kind == HISTORY_FIRING && !s->began) {
                s->began = e.at;
                s->since = s->starts = history_happened_at(&e);
            } else if (e.kind == HISTORY_MUTED && !s->began) {
                s->was_muted = kept_event(w, &e);
            } else if (e.kind == HISTORY_RESOLVED && s->began &&
                       history_happened_at(&e) > s->since) {
                s->since = history_happened_at(&e);
            }
        }
}

/* ---- the history: what was said ---- */

/* What other replicas did is not quite in the order of time. */
static void keep_newest(struct why *w, struct attempt *a, const struct history_event *e,
                        enum history_part part)
{
    if (e->at > a->at)
        *a = (struct attempt){ e->at, kept_event(w, e), part };
}

static bool begun_after_end(const struct subject *s, const struct history_event *e)
{
    return s->over && history_happened_at(e) > s->over;
}

/* Of a notification from before the alert began here: it came to other replicas first, or was over only between two flushes. */
static bool still_stands(const struct subject *s, const struct said *t,
                         const struct history_event *e)
{
    return s->row && t->route && t->logged->has_alert &&
           e->at > t->logged->at - t->route->group_interval_ms;
}

/* Where an attempt belongs; NULL: it says nothing of the alert. */
static struct attempt *sort_of(const struct subject *s, struct said *t,
                               const struct history_event *e, enum history_part part)
{
    bool sent = e->kind == HISTORY_SENT;
    if (e->at < s->since && !(sent && still_stands(s, t, e)))
        return sent && part != HISTORY_PART_NONE ? &t->earlier : NULL;
    if (!sent && s->row) /* it waits behind that one, if it was not in it */
        return &t->refused;
    switch (part) {
    case HISTORY_PART_FIRING:
        return !sent ? &t->refused : e->at > t->told.at ? &t->told : &t->twin;
    case HISTORY_PART_RESOLVED:
        return sent ? &t->end_told : &t->end_refused;
    case HISTORY_PART_CUT:
        return &t->cut;
    case HISTORY_PART_UNKNOWN:
        if (begun_after_end(s, e))
            return sent ? &t->end_unknown : NULL;
        return sent ? &t->unknown : &t->refused;
    case HISTORY_PART_NONE:
        break;
    }
    return NULL;
}

static void hear(struct why *w, const struct subject *s, struct said *t,
                 const struct history_event *e, enum history_part part)
{
    struct attempt *a = sort_of(s, t, e, part);
    if (a == &t->told)
        t->twin = t->told;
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

static void hear_notification(struct why *w, struct subject *s, const struct history_event *e)
{
    static const struct api_logged not_logged;
    enum history_part part = history_part_of(e, s->fp);
    bool placed = false;
    for (struct said *t = s->said; t; t = t->next)
        if (str_eq(t->group, e->group) && str_eq(t->name, e->receiver)) {
            hear(w, s, t, e, part);
            placed = true;
        }
    if (placed || part == HISTORY_PART_NONE || e->at < s->since)
        return;
    if (part == HISTORY_PART_UNKNOWN || s->former_count == FORMER_MAX) {
        s->unlisted = s->unlisted ||
                      (e->kind == HISTORY_SENT && !begun_after_end(s, e) && fits_group(w, s, e));
        return;
    }
    struct said *t = ARENA_NEW(w->l.arena, struct said);
    *t = (struct said){ .group = arena_str(w->l.arena, e->group),
                        .name = arena_str(w->l.arena, e->receiver),
                        .logged = &not_logged };
    add_said(s, t);
    s->former_count++;
    hear(w, s, t, e, part);
}

static void read_notifications(struct why *w, struct history_view *history)
{
    struct history_event e;
    for (; history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels))
        for (size_t i = 0;
             (e.kind == HISTORY_SENT || e.kind == HISTORY_REFUSED) && i < w->subjects_count; i++)
            hear_notification(w, &w->subjects[i], &e);
}

/* ---- the verdict ---- */

enum outcome { STOPS, PASSES, OPEN };
enum fate {
    NOT_REACHED,
    TOLD,
    UNKNOWN,
    CUT,
    TOLD_EARLIER,
    NOT_TOLD
}; /* in the order in which they are said */

static const struct {
    const char *words;
    enum outcome outcome;
} fates[] = {
    [NOT_REACHED] = { "was not reached", STOPS },
    [TOLD] = { "was told", PASSES },
    [UNKNOWN] = { "heard of its group, but whether of this alert is not known: the history does "
                  "not list them all",
                  OPEN },
    [CUT] = { "was not told: max_alerts cut it from the notification", STOPS },
    [TOLD_EARLIER] = { "was not told anew: the last that it had heard was that it fires", OPEN },
    [NOT_TOLD] = { "was not told", OPEN },
};

static bool is_logged(const struct subject *s, const struct said *t)
{
    return t->logged->has_alert && (s->row || t->logged->at >= s->since);
}

/* The notification log also has the alerts that were cut. */
static bool was_told(const struct subject *s, const struct said *t)
{
    return t->told.at ||
           (is_logged(s, t) && (!t->last.event.cut || t->last.part == HISTORY_PART_FIRING));
}

static enum fate fate_of(const struct subject *s, const struct said *t)
{
    if (s->row && t->route && t->refused.at > t->logged->at && t->refused.at > t->last.at)
        return NOT_REACHED;
    if (was_told(s, t))
        return TOLD;
    if (t->unknown.at || (is_logged(s, t) && t->last.part == HISTORY_PART_UNKNOWN))
        return UNKNOWN;
    if (t->cut.at || is_logged(s, t))
        return CUT;
    if (s->row && t->route)
        return NOT_TOLD;
    return t->refused.at                            ? NOT_REACHED
           : t->earlier.part == HISTORY_PART_FIRING ? TOLD_EARLIER
                                                    : NOT_TOLD;
}

/* The event of a delivered notification has a text only if one of its templates failed to render. */
static void say_template_error(struct buf *text, const struct attempt *sent)
{
    if (sent->event.text.n)
        buf_printf(text, ", %.*s", STR_ARG(sent->event.text));
}

static enum outcome say_end(const struct said *t, struct buf *text)
{
    if (t->end_told.at && t->end_told.at >= t->told.at) {
        say_time(text, "its end was told ", t->end_told.at);
        say_template_error(text, &t->end_told);
        return t->end_told.event.text.n ? OPEN : PASSES;
    }
    if (t->end_unknown.at) {
        buf_c(text, "whether its end was told is not known");
    } else if (t->end_refused.at) {
        buf_printf(text, "its end was not delivered: %.*s", STR_ARG(t->end_refused.event.text));
        return STOPS;
    } else {
        buf_c(text, t->no_resolved ? "its end is not sent (send_resolved: false)"
                                   : "no notification of its end is known");
    }
    return OPEN;
}

static bool end_matters(const struct subject *s, const struct said *t)
{
    return !s->row && (was_told(s, t) || t->end_told.at || t->end_refused.at);
}

static void say_fate(const struct subject *s, const struct said *t, enum fate fate,
                     struct buf *text)
{
    buf_printf(text, "%.*s %s", STR_ARG(t->name), fates[fate].words);
    if (!s->row && (fate == TOLD || fate == NOT_TOLD))
        buf_c(text, " that it fired");
    if (!t->route)
        buf_c(text, " (by a route that it does not take now)");
    if (fate == NOT_REACHED)
        buf_printf(text, ": %.*s%s", STR_ARG(t->refused.event.text),
                   was_told(s, t) ? "; it was told of this alert before" : "");
    if (fate == TOLD)
        say_template_error(text, &t->told);
    if (end_matters(s, t)) {
        buf_c(text, "; ");
        say_end(t, text);
    }
    buf_c(text, ". ");
}

/* What kept it from all integrations, where neither its end nor its routes say so. */
static void say_what_held_back(const struct subject *s, struct buf *text)
{
    int64_t lasted = s->over - s->starts;
    bool open = false, brief = true;
    for (const struct way *way = s->ways; way < s->ways + s->ways_count; way++)
        if (way->ask.logged_count && !way->closed.n) {
            open = true;
            brief = brief && (lasted < way->ask.route->group_wait_ms ||
                              lasted < way->ask.route->group_interval_ms);
        }
    if (open && s->row && s->was_muted.at)
        buf_printf(text, "It was muted %.*s. ", STR_ARG(s->was_muted.text));
    else if (open && s->over && s->began && brief && !s->was_muted.at)
        buf_c(text, "It was over sooner than its group may wait (group_wait, group_interval). ");
}

/* A sentence for each integration of which there is something to say, or one for all. */
static void say_attempts(const struct subject *s, struct buf *text)
{
    size_t before = text->n;
    for (enum fate fate = NOT_REACHED; fate <= NOT_TOLD; fate++)
        for (const struct said *t = s->said; t; t = t->next)
            if (fate_of(s, t) == fate && (fate != NOT_TOLD || end_matters(s, t)))
                say_fate(s, t, fate, text);
    if (text->n > before)
        return;
    buf_printf(text, "Nobody %s told%s. ", s->unlisted ? "is known to have been" : "was",
               s->row ? "" : " while it fired");
    if (!s->unlisted)
        say_what_held_back(s, text);
}

/* Of an alert that this replica has no record of, a notification may still tell. */
static bool is_known(const struct subject *s)
{
    for (const struct said *t = s->said; t; t = t->next)
        if (t->told.at || t->end_told.at)
            return true;
    return s->row || s->over;
}

static void say_what_holds_back(struct why *w, const struct subject *s, const struct way *way,
                                struct buf *text)
{
    struct str receiver = way->ask.route->receiver;
    bool waits = false;
    for (size_t i = 0; i < way->ask.logged_count; i++)
        waits |=
            s->row && !way->ask.logged[i].has_alert && fate_of(s, &way->said[i]) != NOT_REACHED;
    if (way->ask.logged_count == 0) {
        buf_printf(text, "The receiver %.*s has no integration. ", STR_ARG(receiver));
    } else if (way->closed.n) {
        buf_printf(text, "The route to %.*s is %.*s. ", STR_ARG(receiver), STR_ARG(way->closed));
    } else if (waits && way->ask.next_flush <= wire_time_to_ms(w->l.now)) {
        buf_printf(
            text,
            "Its group for %.*s is due, and waits for the cluster or for the receiver's answer. ",
            STR_ARG(receiver));
    } else if (waits) {
        buf_printf(text, "Its group for %.*s waits for its time", STR_ARG(receiver));
        say_time(text, ", ", way->ask.next_flush);
        buf_c(text, ". ");
    }
}

static void say_the_past(const struct subject *s, struct buf *text)
{
    say_time(text, "It was resolved ", s->over);
    buf_c(text, s->ran_out ? ", because no sender repeated it. " : ". ");
    if (s->was_muted.at)
        buf_printf(text, "It was muted %.*s. ", STR_ARG(s->was_muted.text));
}

/* What a person who was woken, or was not, wants to know first. Every sentence ends with a blank. */
static void say_answer(struct why *w, const struct subject *s, struct buf *text)
{
    if (s->row && s->muted.n) {
        buf_printf(text, "Nobody is told: it is muted by %.*s. ", STR_ARG(s->muted));
        for (const struct said *t = s->said; t; t = t->next)
            if (was_told(s, t))
                buf_printf(text, "%.*s was told before. ", STR_ARG(t->name));
        return;
    }
    if (s->over)
        say_the_past(s, text);
    else if (!is_known(s))
        buf_c(text, "No such alert fires; this is the way that one with these labels would take. ");
    else if (!s->row)
        buf_c(
            text,
            "It does not fire, and this replica has no record of when it did; another may have. ");
    if (is_known(s))
        say_attempts(s, text);
    if (s->acknowledged.n)
        buf_printf(text,
                   "The alert is acknowledged %.*s. Its group is not repeated while all of its "
                   "firing alerts are acknowledged. ",
                   STR_ARG(s->acknowledged));
    if (s->rule.n)
        buf_printf(text, "Its rule %.*s. ", STR_ARG(s->rule));
    if (s->muted.n)
        buf_printf(text, "One that came now would be muted by %.*s. ", STR_ARG(s->muted));
    for (size_t i = 0; i < s->ways_count; i++)
        say_what_holds_back(w, s, &s->ways[i], text);
}

/* ---- the steps in words ---- */

static void step_begin(struct json_writer *w, const char *name, enum outcome outcome,
                       struct buf *text)
{
    jw_object(w);
    jw_kv(w, STR("step"), str_c(name));
    jw_key(w, STR("ok"));
    if (outcome == OPEN)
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

static void say_event(struct buf *text, const char *before, const struct history_event *e)
{
    say_time(text, before, e->at);
    if (e->node.n)
        buf_printf(text, " by %.*s", STR_ARG(e->node));
}

static bool was_told_twice(const struct said *t)
{
    return t->route && t->twin.at && !str_eq(t->twin.event.node, t->told.event.node) &&
           t->twin.event.count == t->told.event.count &&
           t->told.at - t->twin.at < t->route->group_interval_ms;
}

static void write_told(const struct subject *s, const struct said *t, struct json_writer *out,
                       struct buf *text)
{
    enum fate fate = fate_of(s, t);
    buf_printf(text, "%.*s: ", STR_ARG(t->name));
    if (fate == NOT_REACHED) {
        buf_str(text, t->refused.event.text);
        say_event(text, ", last tried ", &t->refused.event);
        if (was_told(s, t))
            say_time(text, "; told before, ", t->told.at ? t->told.at : t->logged->at);
    } else if (fate == TOLD && t->told.at) {
        buf_c(text, "told");
        listing_event_counts(text, &t->told.event);
        say_event(text, " ", &t->told.event);
        say_template_error(text, &t->told);
    } else if (fate == TOLD) {
        say_time(text, "told, as the notification log says, ", t->logged->at);
    } else if (fate == TOLD_EARLIER) {
        say_event(text, "told when it fired before, ", &t->earlier.event);
    } else if (fate != NOT_TOLD) {
        buf_c(text, fates[fate].words);
    } else if (s->row && t->last.at) {
        say_event(text, "it was not in the last notification of its group, ", &t->last.event);
    } else {
        buf_c(text, s->row ? "not told yet" : "not told");
    }
    step(out, "sent", fate == TOLD && t->told.event.text.n ? OPEN : fates[fate].outcome, text);
    if (fate == TOLD && was_told_twice(t)) {
        buf_str(text, t->name);
        say_event(text, ": also told ", &t->twin.event);
        buf_c(text, "; replicas that do not hear each other in time both send");
        step(out, "twice", OPEN, text);
    }
    if (end_matters(s, t)) {
        buf_printf(text, "%.*s: ", STR_ARG(t->name));
        step(out, "end", say_end(t, text), text);
    }
}

static void write_way(struct why *w, const struct subject *s, const struct way *way,
                      struct json_writer *out, struct buf *text)
{
    const struct route *r = way->ask.route;
    buf_printf(text, "%.*s -> %.*s", STR_ARG(r->key), STR_ARG(r->receiver));
    if (r->parent && !str_eq(r->parent->receiver, r->receiver))
        buf_printf(text, " (the route above it has %.*s)", STR_ARG(r->parent->receiver));
    if (way->closed.n)
        buf_printf(text, "; %.*s", STR_ARG(way->closed));
    if (way->ask.logged_count == 0)
        buf_c(text, "; the receiver has no integration");
    step_begin(out, "route", way->closed.n || way->ask.logged_count == 0 ? STOPS : PASSES, text);
    jw_kv_u64(out, STR("route"), r->index);
    jw_object_end(out);
    labels_write(text, way->ask.group);
    buf_c(text, "; waits ");
    duration_write(text, r->group_wait_ms);
    buf_c(text, ", looked at every ");
    duration_write(text, r->group_interval_ms);
    buf_c(text, ", repeated after ");
    duration_write(text, r->repeat_interval_ms);
    if (s->row && way->ask.next_flush)
        say_time(text,
                 way->ask.next_flush > wire_time_to_ms(w->l.now) ? "; next look " : "; due since ",
                 way->ask.next_flush);
    step(out, "group", PASSES, text);
    for (size_t i = 0; is_known(s) && i < way->ask.logged_count; i++)
        write_told(s, &way->said[i], out, text);
}

static void write_subject(struct why *w, const struct subject *s, struct json_writer *out)
{
    struct buf text = { 0 };
    jw_object(out);
    say_answer(w, s, &text);
    jw_kv(out, STR("answer"), str_trim(buf_view(&text)));
    buf_reset(&text);
    api_write_labels(out, STR("labels"), s->labels);
    jw_key_array(out, STR("steps"));
    if (s->row) {
        bool ahead = wire_time_cmp(s->row->alert->starts_at, w->l.now) > 0;
        say_time(&text, ahead ? "though its sender says that it begins only " : "since ",
                 wire_time_to_ms(s->row->alert->starts_at));
        say_time(&text, ", last heard of ", wire_time_to_ms(s->row->updated_at));
        if (s->row->held && wire_time_cmp(s->row->ends_at, w->l.now) <= 0) {
            say_time(&text, "; it ran out ", wire_time_to_ms(s->row->ends_at));
            buf_c(&text,
                  ", but this replica was away, so its sender has resolve_timeout to repeat it");
        }
        step(out, "fires", PASSES, &text);
    } else if (s->over && s->began) {
        say_time(&text, "from ", s->starts);
        say_time(&text, " until ", s->over);
        step(out, "fired", PASSES, &text);
    }
    if (s->rule.n) {
        buf_str(&text, s->rule);
        step(out, "rule", OPEN, &text);
    }
    buf_str(&text, s->muted.n ? s->muted : STR("no silence and no inhibition"));
    if (s->was_muted.at && !s->muted.n) {
        say_time(&text, " now; it was left out ", s->was_muted.at);
        buf_printf(&text, " %.*s", STR_ARG(s->was_muted.text));
    }
    step(out, "muted by", s->muted.n ? STOPS : PASSES, &text);
    if (s->acknowledged.n) {
        buf_str(&text, s->acknowledged);
        step(out, "ack", OPEN, &text);
    }
    for (size_t i = 0; i < s->ways_count; i++)
        write_way(w, s, &s->ways[i], out, &text);
    for (const struct said *t = s->said; t; t = t->next)
        if (!t->route) {
            buf_printf(&text, "%.*s, of a route that it does not take now", STR_ARG(t->group));
            step(out, "group", OPEN, &text);
            write_told(s, t, out, &text);
        }
    if (w->matching > ALERTS_MAX && s == &w->subjects[ALERTS_MAX - 1]) {
        buf_printf(&text, "%zu alerts match, and these are %d of them: name more labels",
                   w->matching, ALERTS_MAX);
        step(out, "more", OPEN, &text);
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

static void history_done(struct api_ask *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    struct json_writer out;
    if (!api_ask_ok(q, 503, why_end))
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

static void past_done(struct api_ask *q)
{
    struct why *w = q->state;
    if (!api_ask_ok(q, 503, why_end))
        return;
    read_lives(w, q->history);
    history_view_free(q->history);
    q->ways = arena_alloc_array(w->l.arena, ALERTS_MAX * WAYS_MAX, sizeof(struct api_way *));
    struct ack_index *acks = ack_index_new(w->silences, w->l.now);
    for (struct subject *s = w->subjects; s < w->subjects + w->subjects_count; s++) {
        s->muted = muting(w, s);
        s->acknowledged = describe_ack(w, acks, s);
        find_ways(w, s);
        for (size_t i = 0; i < s->ways_count; i++)
            q->ways[q->ways_count++] = &s->ways[i].ask;
    }
    ack_index_free(acks);
    api_ask(q->user, API_HISTORY, history_done);
}

static void silences_done(struct api_ask *q)
{
    struct why *w = q->state;
    if (!api_ask_ok(q, 503, why_end))
        return;
    w->silences = q->silences;
    api_ask(q->user, API_HISTORY, past_done);
}

static void groups_done(struct api_ask *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    if (!listing_take_groups(&w->l, q, why_end))
        return;
    find_subjects(c, w);
    api_ask(c, API_SILENCES, silences_done);
}

void api_get_why(struct api_call *c)
{
    struct why *w = ARENA_NEW(c->req->arena, struct why);
    c->ask.state = w;
    c->ask.takes_long = true;
    if (!http_param_has(&c->params, STR("filter")))
        api_answer_bad(c, STR("filter: the labels of an alert, as matchers"));
    else if (listing_param_id(c, STR("fingerprint"), &w->wanted) && listing_begin(c, &w->l))
        api_ask(c, API_GROUPS, groups_done);
}
