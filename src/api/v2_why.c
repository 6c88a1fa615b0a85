/* GET /api/v2/tocsin/why?filter=: the way of an alert from its labels to whoever was told, or to where it ended, in plain words. For
 * labels that no alert has: what the history knows of the last one, and the way that one would take now.
 *
 *     route -> group -> muting -> for each integration what was said, and by which replica
 *
 * That an alert's group was notified does not mean that the alert was: it may have come later, or been muted. So the notification log,
 * which lists the alerts, decides who was told; the history adds the replica and the errors. Of an alert that is over only the history
 * knows: what its groups were sent while it fired, and whether it was muted.
 *
 * The groups are asked for first, then the silences, then, with the ways of the alerts, the history. */
#include "api/listing_int.h"
#include "api/time_param.h"
#include "model/duration.h"

#define ALERTS_MAX   3
#define WAYS_MAX     32   /* of one alert */
#define SAME_SEND_MS 2000 /* an event and an entry of the notification log that are this close are of one notification */

struct said { /* to one integration, by the history; at == 0: no such event */
    struct str name; /* "pager/webhook[0]" */
    struct history_event sent, refused;
    wall_ms first_sent;        /* since the alert came */
    struct history_event twin; /* just before `sent`, by another replica */
};
struct way {
    struct api_way ask;
    struct str key;    /* of the group */
    struct str closed; /* the time interval that keeps the route quiet now, in words */
    struct said *said; /* beside ask.logged */
};
struct subject {
    const struct dispatch_alert_row *row; /* NULL: no alert has the labels */
    wall_ms starts, began;                /* as its sender says; when it came here, which may be after it came to other replicas */
    wall_ms over;                         /* of the last one that had them; 0: it fires, or none is known */
    bool ran_out;
    struct history_event was_muted;
    struct labels labels;
    struct str muted; /* by silences and inhibitions now, in words */
    struct way *ways;
    size_t ways_count;
};
struct why {
    struct listing l;
    struct subject subjects[ALERTS_MAX];
    size_t subjects_count, matching;
    struct silence_view *silences;
};

static void say_time(struct buf *b, const char *before, wall_ms t)
{
    buf_c(b, before);
    api_datetime_write(b, wire_time_from_ms(t), 0);
}

/* Moves the text into the request's arena. */
static struct str keep(struct why *w, struct buf *text)
{
    struct str kept = arena_str(w->l.arena, buf_view(text));
    buf_deinit(text);
    *text = (struct buf){ 0 };
    return kept;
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
    buf_printf(text, "%s%s %.*s by %.*s, \"%.*s\", until ", text->n ? ", " : "", silence_is_ack(s) ? "acknowledgement" : "silence",
               STR_ARG(s->id), STR_ARG(s->created_by), STR_ARG(s->comment));
    if (silence_is_ack(s))
        buf_c(text, "it is resolved");
    else
        say_time(text, "", wire_time_to_ms(s->ends_at));
}

static bool would_inhibit(const struct inhibit_rule *r, struct labels source, struct labels target)
{
    for (size_t i = 0; i < r->equal_count; i++)
        if (!str_eq(labels_get(source, r->equal[i]), labels_get(target, r->equal[i])))
            return false;
    return matchers_match(&r->source, source) && !(matchers_match(&r->source, target) && matchers_match(&r->target, source));
}

/* The inhibitor knows only of alerts that are there. */
static const struct dispatch_alert_row *source_for(struct why *w, struct labels target)
{
    const struct config *config = w->l.receivers.config;
    for (size_t r = 0; config && r < config->inhibit_rules_count; r++) {
        struct inhibit_rule rule = inhibit_rule_of(&config->inhibit_rules[r]);
        if (!matchers_match(&rule.target, target))
            continue;
        for (size_t i = 0; i < w->l.view->alerts_count; i++) {
            const struct dispatch_alert_row *row = &w->l.view->alerts[i];
            arena_reset(&w->l.labels);
            if (wire_time_cmp(row->ends_at, w->l.now) > 0 && would_inhibit(&rule, alert_labels(row->alert, &w->l.labels), target))
                return row;
        }
    }
    return NULL;
}

static struct str muting(struct why *w, const struct subject *s)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < w->silences->n; i++)
        if (silence_state_at(w->silences->v[i], w->l.now) == SILENCE_ACTIVE && silence_matches(w->silences->v[i], s->labels))
            write_silence(&text, w->silences->v[i]);
    bool inhibited = s->row && s->row->inhibited;
    const struct dispatch_alert_row *source = inhibited ? row_of(w->l.view, s->row->inhibited_by) : s->row ? NULL : source_for(w, s->labels);
    if (inhibited || source)
        buf_printf(&text, "%san inhibition rule", text.n ? ", " : "");
    if (source) {
        buf_c(&text, ", because ");
        labels_write(&text, alert_labels(source->alert, w->l.arena));
        buf_c(&text, " fires");
    }
    return keep(w, &text);
}

static const struct notify_window *window_at(const struct notify_window *windows, size_t n, struct wire_time t)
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
            buf_printf(&text, "%s%.*s", i ? " or " : "active only during the time interval ", STR_ARG(r->active[i].name));
    return keep(w, &text);
}

/* ---- who is meant, and where it goes ---- */

static void find_subjects(struct why *w)
{
    const struct dispatch_view *v = w->l.view;
    for (size_t i = 0; i < v->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[i];
        if (listing_concerns(&w->l, row) && w->matching++ < ALERTS_MAX)
            w->subjects[w->subjects_count++] = (struct subject){ .row = row, .labels = alert_labels(row->alert, w->l.arena) };
    }
    if (w->subjects_count == 0)
        w->subjects[w->subjects_count++] = (struct subject){ .labels = listing_filter_labels(&w->l) };
}

static void way_init(struct why *w, struct way *way, const struct route *route, struct labels ls)
{
    const struct notify_receiver *r = &w->l.view->receivers->v[route->receiver_index];
    struct arena *a = w->l.arena;
    struct buf key = { 0 };
    way->ask = (struct api_way){ .alert = labels_nflog_hash(ls), .route = route, .group = route_group_labels(a, route, ls),
                                 .logged = arena_alloc_array(a, r->n, sizeof(struct api_logged)), .logged_count = r->n };
    route_group_key_write(&key, route, way->ask.group);
    way->key = keep(w, &key);
    way->closed = closing(w, route);
    way->said = arena_alloc_array(a, r->n, sizeof *way->said);
    for (size_t i = 0; i < r->n; i++) {
        nflog_key_write(&key, way->key, &(struct nflog_receiver){ r->name, str_c(r->v[i].name), r->v[i].idx });
        way->ask.logged[i].key = keep(w, &key);
        way->said[i].name = arena_printf(a, "%.*s/%s[%u]", STR_ARG(r->name), r->v[i].name, r->v[i].idx);
    }
}

static void find_ways(struct why *w, struct subject *s)
{
    const struct route_tree *tree = w->l.view->routes;
    uint32_t *routes = arena_alloc_array(w->l.arena, route_tree_count(tree), sizeof *routes);
    size_t n = route_tree_match(tree, s->labels, routes, route_tree_count(tree));
    s->ways_count = n < WAYS_MAX ? n : WAYS_MAX;
    s->ways = arena_alloc_array(w->l.arena, s->ways_count, sizeof *s->ways);
    for (size_t i = 0; i < s->ways_count; i++)
        way_init(w, &s->ways[i], route_tree_at(tree, routes[i]), s->labels);
}

/* ---- the history ---- */

static struct history_event kept_event(struct why *w, const struct history_event *e)
{
    return (struct history_event){ .at = e->at, .count = e->count, .seconds = e->seconds,
                                   .text = arena_str(w->l.arena, e->text), .node = arena_str(w->l.arena, e->node) };
}

/* Events come newest first. */
static void hear(struct why *w, const struct subject *s, struct way *way, const struct history_event *e)
{
    for (size_t i = 0; i < way->ask.logged_count; i++) {
        struct said *t = &way->said[i];
        if (!str_eq(t->name, e->receiver))
            continue;
        if (e->kind == HISTORY_SENT && !s->began)
            t->first_sent = e->at;
        struct history_event *last = e->kind == HISTORY_SENT ? &t->sent : &t->refused;
        if (!last->at)
            *last = kept_event(w, e);
        else if (e->kind == HISTORY_SENT && !t->twin.at && !str_eq(e->node, last->node) && e->count == last->count &&
                 last->at - e->at < way->ask.route->group_interval_ms)
            t->twin = kept_event(w, e);
    }
}

static void read_history(struct why *w, struct history_view *history)
{
    struct history_event e;
    for (; history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels))
        for (struct subject *s = w->subjects; s < w->subjects + w->subjects_count; s++) {
            if (e.kind == HISTORY_FIRING && !s->began && labels_eq(e.labels, s->labels)) {
                s->began = e.at;
                s->starts = history_happened_at(&e);
            }
            if (e.kind == HISTORY_MUTED && !s->began && labels_eq(e.labels, s->labels))
                s->was_muted = kept_event(w, &e);
            for (size_t i = 0; (s->row || e.at <= s->over) && i < s->ways_count; i++)
                if (str_eq(s->ways[i].key, e.group))
                    hear(w, s, &s->ways[i], &e);
        }
}

/* The last alert that had the labels and is over. That one ran out is in the history only after the next flush of its group. */
static void find_in_history(struct why *w, struct history_view *history)
{
    struct history_event e;
    struct subject *s = &w->subjects[0];
    for (; !s->over && history_view_next(history, &w->l.labels, &e); arena_reset(&w->l.labels)) {
        if (!e.labels.n || !matchers_match(&w->l.filters, e.labels))
            continue;
        const struct dispatch_alert_row *row = row_of(w->l.view, labels_fingerprint(e.labels));
        s->ran_out = e.kind != HISTORY_RESOLVED || e.text.n;
        s->over = e.kind == HISTORY_RESOLVED ? history_happened_at(&e) : wire_time_to_ms(row ? row->ends_at : w->l.now);
        s->labels = labels_copy(w->l.arena, e.labels);
    }
}

/* ---- the verdict ---- */

enum fate {
    NOT_TOLD,
    TOLD,
    GROUP_TOLD, /* of an alert that is over, and was muted for a time or came late: whether it was part of that is not known */
    NOT_REACHED,
};

static enum fate fate_of(const struct subject *s, const struct way *way, size_t i)
{
    const struct said *t = &way->said[i];
    const struct api_logged *logged = &way->ask.logged[i];
    bool refused = t->refused.at && t->refused.at >= s->starts;
    if (s->row)
        return refused && t->refused.at > logged->at ? NOT_REACHED : logged->has_alert ? TOLD : NOT_TOLD;
    if (logged->has_alert && logged->at >= s->starts)
        return TOLD;
    if (t->first_sent && (!s->was_muted.at || t->first_sent <= history_happened_at(&s->was_muted)))
        return TOLD;
    if (t->sent.at && t->sent.at >= s->starts)
        return GROUP_TOLD;
    return refused ? NOT_REACHED : NOT_TOLD;
}

/* A sentence for each integration that has this fate; returns how many. */
static size_t say_fates(const struct subject *s, enum fate fate, const char *words, struct buf *text)
{
    size_t n = 0;
    for (const struct way *way = s->ways; way < s->ways + s->ways_count; way++)
        for (size_t i = 0; i < way->ask.logged_count; i++) {
            if (fate_of(s, way, i) != fate)
                continue;
            struct str error = fate == NOT_REACHED ? way->said[i].refused.text : STR("");
            buf_printf(text, "%.*s %s%.*s. ", STR_ARG(way->said[i].name), words, STR_ARG(error));
            n++;
        }
    return n;
}

static size_t say_attempts(const struct subject *s, struct buf *text)
{
    size_t failed = say_fates(s, NOT_REACHED, "was not reached: ", text);
    return failed + say_fates(s, TOLD, "was told", text);
}

static void say_what_holds_back(struct why *w, const struct subject *s, const struct way *way, struct buf *text)
{
    struct str receiver = way->ask.route->receiver;
    bool waits = false;
    for (size_t i = 0; i < way->ask.logged_count; i++)
        waits |= s->row && fate_of(s, way, i) == NOT_TOLD;
    if (way->ask.logged_count == 0) {
        buf_printf(text, "The receiver %.*s has no integration. ", STR_ARG(receiver));
    } else if (way->closed.n) {
        buf_printf(text, "The route to %.*s is %.*s. ", STR_ARG(receiver), STR_ARG(way->closed));
    } else if (waits && way->ask.next_flush <= wire_time_to_ms(w->l.now)) {
        buf_printf(text, "Its group for %.*s is due, and waits for the cluster or for the receiver's answer. ", STR_ARG(receiver));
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
    size_t said = say_attempts(s, text);
    if (said + say_fates(s, GROUP_TOLD, "heard of its group, perhaps without it", text) == 0)
        buf_c(text, "Nobody was told while it fired. ");
}

/* What a person who was woken, or was not, wants to know first. Every sentence ends with a blank. */
static void say_answer(struct why *w, const struct subject *s, struct buf *text)
{
    if (s->row && s->muted.n) {
        buf_printf(text, "Nobody is told: it is muted by %.*s. ", STR_ARG(s->muted));
        say_fates(s, TOLD, "was told before", text);
        return;
    }
    if (s->over)
        say_the_past(s, text);
    else if (!s->row)
        buf_c(text, "No such alert fires; this is the way that one would take. ");
    else if (say_attempts(s, text) == 0)
        buf_c(text, "Nobody was told. ");
    if (s->muted.n)
        buf_printf(text, "One that came now would be muted by %.*s. ", STR_ARG(s->muted));
    for (size_t i = 0; i < s->ways_count; i++)
        say_what_holds_back(w, s, &s->ways[i], text);
}

/* ---- the steps in words ---- */

enum outcome { STOPS, PASSES, OPEN };

static void step(struct json_writer *w, const char *name, enum outcome outcome, struct buf *text)
{
    jw_object(w);
    jw_kv(w, STR("step"), str_c(name));
    jw_key(w, STR("ok"));
    if (outcome == OPEN)
        jw_null(w);
    else
        jw_bool(w, outcome == PASSES);
    jw_kv(w, STR("text"), buf_view(text));
    jw_object_end(w);
    buf_reset(text);
}

static void say_event(struct buf *text, const char *before, const struct history_event *e)
{
    say_time(text, before, e->at);
    if (e->node.n)
        buf_printf(text, " by %.*s", STR_ARG(e->node));
}

static void write_told(const struct subject *s, const struct way *way, size_t i, struct json_writer *out, struct buf *text)
{
    const struct said *t = &way->said[i];
    const struct api_logged *logged = &way->ask.logged[i];
    enum fate fate = fate_of(s, way, i);
    buf_printf(text, "%.*s: ", STR_ARG(t->name));
    if (fate == NOT_REACHED) {
        buf_str(text, t->refused.text);
        say_event(text, ", last tried ", &t->refused);
        if (logged->has_alert)
            say_time(text, "; told before, ", logged->at);
    } else if (fate == NOT_TOLD && s->row && t->sent.at) {
        say_event(text, "it was not in the last notification of its group, ", &t->sent);
    } else if (fate == NOT_TOLD) {
        buf_c(text, s->row ? "not told yet" : "not told");
    } else if (t->sent.at && t->sent.at >= (s->row ? logged->at - SAME_SEND_MS : s->starts)) {
        buf_printf(text, "told of %llu alert%s", (unsigned long long)t->sent.count, t->sent.count == 1 ? "" : "s");
        say_event(text, " ", &t->sent);
    } else {
        say_time(text, "told, as the notification log says, ", logged->at);
    }
    step(out, "sent", fate == TOLD ? PASSES : fate == NOT_REACHED ? STOPS : OPEN, text);
    if (fate == TOLD && t->twin.at) {
        buf_str(text, t->name);
        say_event(text, ": also told ", &t->twin);
        buf_c(text, "; replicas that do not hear each other in time both send");
        step(out, "twice", OPEN, text);
    }
}

static void write_way(struct why *w, const struct subject *s, const struct way *way, struct json_writer *out, struct buf *text)
{
    const struct route *r = way->ask.route;
    buf_printf(text, "%.*s -> %.*s", STR_ARG(r->key), STR_ARG(r->receiver));
    if (r->parent && !str_eq(r->parent->receiver, r->receiver))
        buf_printf(text, " (the route above it has %.*s)", STR_ARG(r->parent->receiver));
    if (way->closed.n)
        buf_printf(text, "; %.*s", STR_ARG(way->closed));
    if (way->ask.logged_count == 0)
        buf_c(text, "; the receiver has no integration");
    step(out, "route", way->closed.n || way->ask.logged_count == 0 ? STOPS : PASSES, text);
    labels_write(text, way->ask.group);
    buf_c(text, "; waits ");
    duration_write(text, r->group_wait_ms);
    buf_c(text, ", looked at every ");
    duration_write(text, r->group_interval_ms);
    buf_c(text, ", repeated after ");
    duration_write(text, r->repeat_interval_ms);
    if (s->row && way->ask.next_flush)
        say_time(text, way->ask.next_flush > wire_time_to_ms(w->l.now) ? "; next look " : "; due since ", way->ask.next_flush);
    step(out, "group", PASSES, text);
    for (size_t i = 0; (s->row || s->over) && i < way->ask.logged_count; i++)
        write_told(s, way, i, out, text);
}

static void write_subject(struct why *w, const struct subject *s, struct json_writer *out)
{
    struct buf text = { 0 };
    jw_object(out);
    say_answer(w, s, &text);
    jw_kv(out, STR("answer"), str_trim(buf_view(&text)));
    buf_reset(&text);
    jw_key(out, STR("labels"));
    labels_write_json(out, s->labels);
    jw_key(out, STR("steps"));
    jw_array(out);
    if (s->row) {
        say_time(&text, "since ", wire_time_to_ms(s->row->alert->starts_at));
        say_time(&text, ", last heard of ", wire_time_to_ms(s->row->updated_at));
        step(out, "fires", PASSES, &text);
    } else if (s->over && s->began) {
        say_time(&text, "from ", s->starts);
        say_time(&text, " until ", s->over);
        step(out, "fired", PASSES, &text);
    }
    buf_str(&text, s->muted.n ? s->muted : STR("no silence and no inhibition"));
    if (s->was_muted.at && !s->muted.n) {
        say_time(&text, " now; it was left out ", s->was_muted.at);
        buf_printf(&text, " %.*s", STR_ARG(s->was_muted.text));
    }
    step(out, "muted by", s->muted.n ? STOPS : PASSES, &text);
    for (size_t i = 0; i < s->ways_count; i++)
        write_way(w, s, &s->ways[i], out, &text);
    if (w->matching > ALERTS_MAX && s == &w->subjects[ALERTS_MAX - 1]) {
        buf_printf(&text, "%zu alerts match, and these are %d of them: name more labels", w->matching, ALERTS_MAX);
        step(out, "more", OPEN, &text);
    }
    jw_array_end(out);
    jw_object_end(out);
    buf_deinit(&text);
}

/* ---- requests ---- */

static void why_end(struct why *w)
{
    silence_view_release(w->silences);
    listing_end(&w->l);
}

/* False: answered. */
static bool answered_ok(struct api_ask *q)
{
    if (q->ok)
        return true;
    why_end(q->state);
    api_answer_string(q->user, 503, err_text(&q->err));
    return false;
}

static void history_done(struct api_ask *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    struct buf body = { 0 };
    struct json_writer out;
    if (!answered_ok(q))
        return;
    read_history(w, q->history);
    history_view_free(q->history);
    json_writer_init(&out, &body);
    jw_array(&out);
    for (size_t i = 0; i < w->subjects_count; i++)
        write_subject(w, &w->subjects[i], &out);
    jw_array_end(&out);
    buf_byte(&body, '\n');
    why_end(w);
    api_answer_json(c, 200, buf_view(&body));
    buf_deinit(&body);
}

static void ask_of_ways(struct api_ask *q)
{
    struct why *w = q->state;
    q->ways = arena_alloc_array(w->l.arena, ALERTS_MAX * WAYS_MAX, sizeof(struct api_way *));
    for (struct subject *s = w->subjects; s < w->subjects + w->subjects_count; s++) {
        s->muted = muting(w, s);
        find_ways(w, s);
        for (size_t i = 0; i < s->ways_count; i++)
            q->ways[q->ways_count++] = &s->ways[i].ask;
    }
    api_ask(q->user, API_HISTORY, history_done);
}

static void past_done(struct api_ask *q)
{
    if (!answered_ok(q))
        return;
    find_in_history(q->state, q->history);
    history_view_free(q->history);
    ask_of_ways(q);
}

static void silences_done(struct api_ask *q)
{
    struct why *w = q->state;
    if (!answered_ok(q))
        return;
    w->silences = q->silences;
    if (w->subjects[0].row)
        ask_of_ways(q);
    else
        api_ask(q->user, API_HISTORY, past_done);
}

static void groups_done(struct api_ask *q)
{
    struct api_call *c = q->user;
    struct why *w = q->state;
    if (!answered_ok(q))
        return;
    if (!q->view) {
        why_end(w);
        api_answer_string(c, 503, STR("the dispatcher has not loaded yet"));
        return;
    }
    w->l.view = q->view;
    w->l.now = q->now;
    find_subjects(w);
    api_ask(c, API_SILENCES, silences_done);
}

void api_get_why(struct api_call *c)
{
    struct why *w = ARENA_NEW(c->req->arena, struct why);
    if (!http_param_has(&c->params, STR("filter"))) {
        api_answer_string(c, 400, STR("filter: the labels of an alert, as matchers"));
        return;
    }
    c->ask.state = w;
    c->ask.takes_long = true;
    if (listing_begin(c, &w->l))
        api_ask(c, API_GROUPS, groups_done);
}
