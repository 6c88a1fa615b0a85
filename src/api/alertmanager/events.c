/* GET /api/v2/tocsin/events returns history events, newest first. It takes these parameters:
 *
 * - filter matches the labels of an alert, and the notifications that included the alert.
 * - fingerprint selects one alert, receiver a receiver by name, and group a group by ID.
 * - kind is alert, group, notification, silence or cluster.
 * - from and to bound the time, and limit bounds the number of events.
 * - latest=true returns only the last event for each integration of a group.
 * - failed=true returns only failed notifications.
 * - alertNames=true adds the names of its alerts to each notification.
 *
 * The handler scans a view of the history outside the alert thread, until it has enough events or
 * reaches the end. */
#include "api/alertmanager/listing_int.h"
#include "api/time_param.h"
#include "base/json/writer.h"
#include "base/map.h"
#include "base/num.h"
#include "model/matcher_effort.h"

#define LIMIT_DEFAULT 100

/* Events from peers are stored in order of arrival but carry the peer's timestamp, so the scan
 * continues this far past `from`. */
#define SKEW_MS 60000

static const struct {
    const char *kind, *text;
} names[HISTORY_KINDS] = {
    [HISTORY_FIRING] = { "alert", "firing" },
    [HISTORY_RESOLVED] = { "alert", "resolved" },
    [HISTORY_SENT] = { "notification", "sent to" },
    [HISTORY_FAILED] = { "notification", "failed" },
    [HISTORY_SILENCED] = { "silence", "silence" },
    [HISTORY_SILENCE_EXPIRED] = { "silence", "silence expired" },
    [HISTORY_JOINED] = { "cluster", "joined" },
    [HISTORY_LEFT] = { "cluster", "left" },
    [HISTORY_MUTED] = { "alert", "muted" },
    [HISTORY_CHANGED] = { "alert", "changed" },
    [HISTORY_DUE] = { "group", "flush due" },
};

static const char *const route_kind_suffixes[] = {
    [ROUTE_CONFIGURED] = "",
    [ROUTE_ESCALATION] = " (escalation)",
    [ROUTE_FALLBACK] = " (fallback)",
};

/* Returns the labels part of a group key such as <route>:{a="x"}. Quoted values may contain any
 * character. */
static struct str labels_of_key(struct str key)
{
    size_t last = key.n;
    bool quoted = false;
    for (size_t i = 1; i < key.n; i++) {
        if (quoted && key.p[i] == '\\')
            i++;
        else if (key.p[i] == '"')
            quoted = !quoted;
        else if (!quoted && key.p[i] == '{' && key.p[i - 1] == ':')
            last = i;
    }
    return str_from(key, last);
}

struct labels listing_event_labels(struct arena *a, const struct history_event *e)
{
    struct matchers ms;
    struct err err = { 0 };
    if (!e->receiver.n ||
        !matchers_parse(a, MATCHER_UTF8, labels_of_key(e->group), &ms, NULL, &err))
        return e->labels;

    struct label *v = arena_alloc_array(a, ms.n, sizeof *v);
    for (size_t i = 0; i < ms.n; i++)
        v[i] = (struct label){ ms.v[i].name, ms.v[i].value };
    struct labels ls = labels_normalize(v, ms.n);
    matchers_deinit(&ms);
    return ls;
}

void listing_event_counts(struct buf *out, const struct history_event *e)
{
    unsigned long long sent = e->count - e->truncated;
    buf_printf(out, " for %llu alert%s", sent, sent == 1 ? "" : "s");
    if (e->resolved)
        buf_printf(out, " (%llu resolved)", (unsigned long long)e->resolved);
    if (e->truncated)
        buf_printf(out, " (%llu more truncated by max_alerts)", (unsigned long long)e->truncated);
}

/* A silence event that lists alerts is the creation or removal of an acknowledgement. */
static const char *event_name(const struct history_event *e)
{
    if (e->kind == HISTORY_SILENCED && e->count)
        return "acknowledgement";
    if (e->kind == HISTORY_SILENCE_EXPIRED && e->count)
        return "removed acknowledgement";
    return names[e->kind].text;
}

static void event_text(struct buf *out, const struct history_event *e, struct labels ls)
{
    buf_c(out, event_name(e));
    if (e->receiver.n)
        buf_printf(out, " %.*s%s", STR_ARG(e->receiver),
                   route_kind_suffixes[route_kind_of_key(e->group)]);
    if (e->count)
        listing_event_counts(out, e);
    if (ls.n) {
        buf_byte(out, ' ');
        labels_write(out, ls);
    }
    if (e->kind == HISTORY_SENT)
        buf_printf(out, " in %.3f s", e->seconds);
    if (e->text.n)
        buf_printf(out, "%s%.*s", e->kind == HISTORY_FAILED ? ": " : " ", STR_ARG(e->text));
}

struct events {
    struct matchers filters;
    struct str kind, receiver;
    uint64_t alert, group; /* A value of 0 matches any ID. */
    int64_t from, to, limit;
    bool latest, failed, with_names;

    /* With with_names: maps a fingerprint to a struct str in the request's arena. */
    struct map64 alert_names;
    struct map64 seen; /* With latest: the pairs of group and integration that have been seen. */

    /* Fingerprints of the history's alerts that match or do not match the filter. */
    struct map64 wanted, unwanted;
};

/* Returns the receiver name. Notification events store the integration, as in
 * "<receiver>/webhook[0]". */
static struct str receiver_of(const struct history_event *e)
{
    if (e->kind == HISTORY_DUE)
        return e->receiver;
    size_t n = e->receiver.n;
    while (n && e->receiver.p[--n] != '/')
        ;
    return str_sub(e->receiver, 0, n);
}

/* Implements latest=true. Returns false if a newer event for the same group and integration has
 * been seen. */
static bool is_latest(struct events *ev, const struct history_event *e)
{
    return !ev->latest || !e->receiver.n ||
           !map64_put(&ev->seen, str_hash(e->receiver, str_hash(e->group, 0)) | 1, ev);
}

/* Applies all parameters except filter. */
static bool passes(struct events *ev, const struct history_event *e)
{
    if (e->at < ev->from || e->at > ev->to ||
        (ev->kind.n && !str_eq(ev->kind, str_c(names[e->kind].kind))))
        return false;
    if ((ev->alert && ev->alert != labels_fingerprint(e->labels)) ||
        (ev->receiver.n && !str_eq(ev->receiver, receiver_of(e))))
        return false;
    if (ev->group && ev->group != listing_group_id(e->group, receiver_of(e)))
        return false;
    return is_latest(ev, e) && (!ev->failed || e->kind == HISTORY_FAILED);
}

/* Applies the filter to an event's labels. A group has only some labels of its alerts, so matchers
 * on other labels are skipped; at least one matcher must apply. */
static bool labels_pass(const struct matchers *ms, const struct history_event *e, struct labels ls)
{
    size_t applied = 0;
    for (size_t i = 0; ls.n && i < ms->n; i++) {
        if (e->receiver.n && !labels_has(ls, ms->v[i].name))
            continue;
        if (!matchers_match_bounded(&(struct matchers){ .v = &ms->v[i], .n = 1 }, ls, ms->n))
            return false;
        applied++;
    }
    return ms->n == 0 || applied > 0;
}

/* A notification matches if one of its alerts does. The group's labels are used only if some of its
 * alerts are unknown. */
static bool matches(const struct events *ev, const struct history_event *e, struct labels ls)
{
    bool all_known = ev->filters.n && e->receiver.n && history_list_is_complete(e);
    for (size_t i = 0; ev->filters.n && i < history_list_count(e) && i < e->count - e->truncated;
         i++) {
        fingerprint fp;
        history_list_at(e, i, &fp);
        if (map64_get(&ev->wanted, fp))
            return true;
        all_known = all_known && map64_get(&ev->unwanted, fp);
    }
    return !all_known && labels_pass(&ev->filters, e, ls);
}

/* Writes the distinct names of the alerts that a notification lists, as far as the history has their labels. */
static void write_alert_names(struct json_writer *w, const struct events *ev,
                              const struct history_event *e)
{
    struct map written = { 0 };
    jw_key_array(w, STR("alertNames"));
    for (size_t i = 0; i < history_list_count(e) && i < e->count - e->truncated; i++) {
        fingerprint fp;
        history_list_at(e, i, &fp);
        struct str *name = map64_get(&ev->alert_names, fp);
        if (name && name->n && !map_put(&written, *name, name))
            jw_str(w, *name);
    }
    jw_array_end(w);
    map_deinit(&written);
}

static void write_event(struct json_writer *w, const struct events *ev,
                        const struct history_event *e, struct labels ls)
{
    struct buf text = { 0 };
    jw_object(w);
    api_write_time(w, STR("at"), wire_time_from_ms(e->at));
    jw_kv(w, STR("kind"), str_c(names[e->kind].kind));
    event_text(&text, e, ls);
    jw_kv(w, STR("text"), buf_view(&text));
    jw_kv_bool(w, STR("ok"), e->kind != HISTORY_FAILED);

    if (e->kind == HISTORY_FAILED)
        jw_kv(w, STR("error"), e->text);
    if (e->receiver.n) {
        jw_kv(w, STR("receiver"), e->receiver);
        buf_reset(&text);
        fingerprint_write(&text, listing_group_id(e->group, receiver_of(e)));
        jw_kv(w, STR("groupId"), buf_view(&text));
    }

    if (ev->with_names && (e->kind == HISTORY_SENT || e->kind == HISTORY_FAILED))
        write_alert_names(w, ev, e);
    if (e->group.n)
        jw_kv(w, STR("group"), e->group);
    if (e->node.n)
        jw_kv(w, STR("node"), e->node);
    if (e->host.n)
        jw_kv(w, STR("host"), e->host);
    api_write_labels(w, STR("labels"), ls);
    jw_object_end(w);
    buf_deinit(&text);
}

static void events_end(void *events)
{
    struct events *ev = events;
    map64_deinit(&ev->seen);
    map64_deinit(&ev->alert_names);
    map64_deinit(&ev->wanted);
    map64_deinit(&ev->unwanted);
    matchers_deinit(&ev->filters);
}

static void write_events(struct api_op *q)
{
    struct api_call *c = q->user;
    struct events *ev = q->state;
    struct json_writer w;
    struct arena a;
    struct history_event e;
    if (!api_op_ok(q, 503, events_end))
        return;

    arena_init(&a, ARENA_NO_LIMIT);
    api_body_begin(c, &w);
    jw_object(&w);
    jw_key_array(&w, STR("events"));
    for (int64_t n = 0; n < ev->limit && !api_cancelled(c) &&
                        history_view_next(q->history, &a, &e) && e.at >= ev->from - SKEW_MS;
         arena_reset(&a)) {
        if (!passes(ev, &e))
            continue;
        struct labels ls = listing_event_labels(&a, &e);
        if (!matches(ev, &e, ls))
            continue;
        write_event(&w, ev, &e, ls);
        n++;
    }
    jw_array_end(&w);
    jw_object_end(&w);

    history_view_free(q->history);
    events_end(ev);
    arena_deinit(&a);
    api_body_end_tagged(c);
}

/* Collects the filter result and the name of each alert. This needs a separate pass because the
 * events with an alert's labels are older than its notifications. */
static void index_alerts(struct api_op *q)
{
    const struct api_call *c = q->user;
    struct events *ev = q->state;
    struct arena a;
    struct history_event e;
    if (!api_op_ok(q, 503, events_end))
        return;
    for (arena_init(&a, ARENA_NO_LIMIT); history_view_next(q->history, &a, &e); arena_reset(&a)) {
        if (e.labels.n == 0)
            continue;
        fingerprint fp = labels_fingerprint(e.labels);
        if (ev->filters.n)
            map64_put(api_matches(c, &ev->filters, e.labels) ? &ev->wanted : &ev->unwanted, fp, ev);
        if (ev->with_names && !map64_get(&ev->alert_names, fp)) {
            struct str *name = ARENA_NEW(c->req->arena, struct str);
            *name = arena_str(c->req->arena, labels_get(e.labels, STR("alertname")));
            map64_put(&ev->alert_names, fp, name);
        }
    }

    arena_deinit(&a);
    history_view_free(q->history);
    api_submit(q->user, API_HISTORY, write_events);
}

static bool read_time(struct api_call *c, struct str name, int64_t *ms)
{
    struct str text = http_param_get(&c->params, name);
    struct wire_time t;
    if (text.n == 0)
        return true;
    if (!rfc3339_parse(text, &t, NULL))
        return api_respond_bad(c, arena_printf(c->req->arena,
                                               "%.*s: a time such as 2026-01-31T12:00:00Z",
                                               STR_ARG(name)));
    *ms = wire_time_to_ms(t);
    return true;
}

void api_get_events(struct api_call *c)
{
    struct events *ev = ARENA_NEW(c->req->arena, struct events);
    ev->kind = http_param_get(&c->params, STR("kind"));
    ev->receiver = http_param_get(&c->params, STR("receiver"));
    ev->latest = api_param_bool(c, STR("latest"), false);
    ev->failed = api_param_bool(c, STR("failed"), false);
    ev->with_names = api_param_bool(c, STR("alertNames"), false);
    ev->limit = LIMIT_DEFAULT;
    ev->to = INT64_MAX;

    if (!listing_param_limit(c, &ev->limit) || !read_time(c, STR("from"), &ev->from) ||
        !read_time(c, STR("to"), &ev->to) || !listing_param_id(c, STR("fingerprint"), &ev->alert) ||
        !listing_param_id(c, STR("group"), &ev->group) || !api_param_filter(c, &ev->filters))
        return;

    c->op.state = ev;
    api_submit(c, API_HISTORY, ev->filters.n || ev->with_names ? index_alerts : write_events);
}
