/* Encodes events for Alertmanager's event recorder. Writes events according to the protobuf JSON
 * mapping: names are in camel case, 64-bit numbers are strings, and empty values are omitted.
 *
 * In the buffer, an event consists of its type (1 byte), its length (4 bytes, big-endian) and its
 * JSON text including the newline. */
#include "dispatch/notify/events.h"

#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/json/writer.h"
#include "base/mem.h"

#define HEADER_BYTES 5

static const struct {
    const char *name, *field;
} types[EVENT_TYPES] = {
    [EVENT_STARTUP] = { "alertmanager_startup_event", "alertmanagerStartupEvent" },
    [EVENT_SHUTDOWN] = { "alertmanager_shutdown_event", "alertmanagerShutdownEvent" },
    [EVENT_ALERT_CREATED] = { "alert_created", "alertCreated" },
    [EVENT_ALERT_GROUPED] = { "alert_grouped", "alertGrouped" },
    [EVENT_ALERT_RESOLVED] = { "alert_resolved", "alertResolved" },
    [EVENT_NOTIFICATION] = { "notification", "notification" },
    [EVENT_SILENCE_CREATED] = { "silence_created", "silenceCreated" },
    [EVENT_SILENCE_UPDATED] = { "silence_updated", "silenceUpdated" },
    [EVENT_SILENCE_MUTED] = { "silence_muted_alert", "silenceMutedAlert" },
    [EVENT_INHIBITION_MUTED] = { "inhibition_muted_alert", "inhibitionMutedAlert" },
};

struct str event_type_name(enum event_type t)
{
    return str_c(types[t].name);
}

bool events_next(struct str *lines, enum event_type *type, struct str *json)
{
    if (lines->n < HEADER_BYTES)
        return false;

    *type = (enum event_type)lines->p[0];
    size_t n = get_be32((const uint8_t *)lines->p + 1);
    *json = str_sub(*lines, HEADER_BYTES, n - 1);
    *lines = str_from(*lines, HEADER_BYTES + n);
    return true;
}

/* ---- Fields ---- */

static void write_string(struct json_writer *w, const char *key, struct str value)
{
    if (value.n)
        jw_kv(w, str_c(key), value);
}

static void write_quoted_u64(struct json_writer *w, uint64_t v)
{
    buf_printf(w->out, "\"%llu\"", (unsigned long long)v);
    w->need_comma = true;
}

static void write_number(struct json_writer *w, const char *key, uint64_t v)
{
    if (v == 0)
        return;
    jw_key(w, str_c(key));
    write_quoted_u64(w, v);
}

static void write_label(struct json_writer *w, struct label l)
{
    jw_object(w);
    write_string(w, "key", l.name);
    write_string(w, "value", l.value);
    jw_object_end(w);
}

static void write_alert_labels(struct json_writer *w, const char *key, struct alert_walk at)
{
    struct label l;
    bool any = false;

    jw_key_object(w, str_c(key));
    while (alert_walk_next(&at, &l)) {
        if (!any)
            jw_key_array(w, STR("labels"));
        any = true;
        write_label(w, l);
    }

    if (any)
        jw_array_end(w);
    jw_object_end(w);
}

static void write_labels(struct json_writer *w, const char *key, struct labels ls)
{
    jw_key_object(w, str_c(key));
    if (ls.n)
        jw_key_array(w, STR("labels"));
    for (size_t i = 0; i < ls.n; i++)
        write_label(w, ls.v[i]);
    if (ls.n)
        jw_array_end(w);
    jw_object_end(w);
}

static void write_matchers(struct json_writer *w, const char *key, const struct matchers *ms)
{
    static const char *const names[] = { [MATCH_EQ] = "TYPE_EQUAL",
                                         [MATCH_NE] = "TYPE_NOT_EQUAL",
                                         [MATCH_RE] = "TYPE_REGEXP",
                                         [MATCH_NRE] = "TYPE_NOT_REGEXP" };
    struct buf rendered = { 0 };
    if (!ms || ms->n == 0)
        return;

    jw_key_array(w, str_c(key));
    for (size_t i = 0; i < ms->n; i++) {
        buf_reset(&rendered);
        matcher_write(&rendered, &ms->v[i]);
        jw_object(w);
        write_string(w, "type", str_c(names[ms->v[i].op]));
        write_string(w, "name", ms->v[i].name);
        write_string(w, "pattern", ms->v[i].value);
        write_string(w, "rendered", buf_view(&rendered));
        jw_object_end(w);
    }

    jw_array_end(w);
    buf_deinit(&rendered);
}

static void write_alert(struct json_writer *w, const char *key, const struct alert *a,
                        struct wire_time ends_at, bool resolved)
{
    jw_key_object(w, str_c(key));
    write_number(w, "fingerprint", a->fp);
    write_string(w, "name", alert_label_value(a, STR("alertname")));
    write_alert_labels(w, "labels", alert_walk_labels(a));
    write_alert_labels(w, "annotations", alert_walk_annotations(a));
    jw_time(w, STR("startsAt"), a->starts_at);
    jw_time(w, STR("endsAt"), ends_at);
    if (resolved)
        jw_kv_bool(w, STR("resolved"), true);
    jw_object_end(w);
}

static void write_hashes(struct json_writer *w, const char *key, const uint64_t *v, size_t n)
{
    if (n == 0)
        return;
    jw_key_array(w, str_c(key));
    for (size_t i = 0; i < n; i++) {
        jw_object(w);
        write_number(w, "hash", v[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_group(struct json_writer *w, const struct event_group *g)
{
    struct buf id = { 0 };
    hash_sha256_hex(g->key, &id);
    jw_key_object(w, STR("groupInfo"));
    write_string(w, "groupKey", g->key);
    write_labels(w, "groupLabels", g->labels);
    write_string(w, "groupId", buf_view(&id));
    write_string(w, "receiverName", g->receiver);
    write_matchers(w, "matchers", g->matchers);
    jw_object_end(w);
    buf_deinit(&id);
}

static void write_silence(struct json_writer *w, const struct silence *s)
{
    jw_key_object(w, STR("silence"));
    write_string(w, "id", s->id);
    if (s->sets_count)
        write_matchers(w, "matchers", &s->sets[0]);
    if (s->annotations.n)
        write_labels(w, "annotations", s->annotations);

    jw_time(w, STR("startsAt"), s->starts_at);
    jw_time(w, STR("endsAt"), s->ends_at);
    jw_time(w, STR("updatedAt"), s->updated_at);
    write_string(w, "createdBy", s->created_by);
    write_string(w, "comment", s->comment);

    jw_key_array(w, STR("matcherSets"));
    for (size_t i = 0; i < s->sets_count; i++) {
        jw_object(w);
        write_matchers(w, "matchers", &s->sets[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
    jw_object_end(w);
}

static void write_muted_alert(struct json_writer *w, const struct alert *a)
{
    jw_key_object(w, STR("mutedAlert"));
    write_alert_labels(w, "labels", alert_walk_labels(a));
    write_number(w, "fingerprint", a->fp);
    jw_object_end(w);
}

/* ---- Events ---- */

struct line {
    struct json_writer w;
    size_t at;
};

/* Starts an event with a placeholder for its length, which end_event() fills in. */
static struct line begin_event(struct event_lines *ev, struct wire_time now, enum event_type type)
{
    struct line l = { .at = ev->lines.n };
    buf_byte(&ev->lines, (char)type);
    buf_str(&ev->lines, str_of("\0\0\0\0", 4));

    json_writer_init(&l.w, &ev->lines);
    l.w.html = false;
    jw_object(&l.w);
    jw_time(&l.w, STR("@timestamp"), now);
    write_string(&l.w, "instance", ev->instance);
    jw_key_object(&l.w, STR("data"));
    jw_key_object(&l.w, str_c(types[type].field));
    return l;
}

static void end_event(struct event_lines *ev, struct line *l)
{
    jw_object_end(&l->w);
    jw_object_end(&l->w);
    if (ev->position)
        jw_kv_u64(&l->w, STR("clusterPosition"), ev->position);
    jw_object_end(&l->w);
    buf_byte(&ev->lines, '\n');
    put_be32((uint8_t *)ev->lines.p + l->at + 1, u32_from_size(ev->lines.n - l->at - HEADER_BYTES));
}

void events_startup(struct event_lines *ev, struct wire_time now, struct str version,
                    struct str build)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_STARTUP);
    write_string(&l.w, "version", version);
    write_string(&l.w, "buildContext", build);
    end_event(ev, &l);
}

void events_shutdown(struct event_lines *ev, struct wire_time now)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_SHUTDOWN);
    end_event(ev, &l);
}

void events_alert_created(struct event_lines *ev, struct wire_time now, const struct alert *a,
                          struct wire_time ends_at)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_ALERT_CREATED);
    write_alert(&l.w, "alert", a, ends_at, wire_time_cmp(ends_at, now) <= 0);
    end_event(ev, &l);
}

static void write_group_event(struct event_lines *ev, struct wire_time now, enum event_type type,
                              const struct event_group *g, const struct alert *a,
                              struct wire_time ends_at)
{
    struct line l = begin_event(ev, now, type);
    jw_key_object(&l.w, STR("alert"));
    write_number(&l.w, "hash", a->nflog_hash);
    write_alert(&l.w, "details", a, ends_at,
                type == EVENT_ALERT_RESOLVED || wire_time_cmp(ends_at, now) <= 0);
    jw_object_end(&l.w);
    write_group(&l.w, g);
    end_event(ev, &l);
}

void events_alert_grouped(struct event_lines *ev, struct wire_time now, const struct event_group *g,
                          const struct alert *a, struct wire_time ends_at)
{
    if (ev)
        write_group_event(ev, now, EVENT_ALERT_GROUPED, g, a, ends_at);
}

void events_alert_resolved(struct event_lines *ev, struct wire_time now,
                           const struct event_group *g, const struct alert *a,
                           struct wire_time ends_at)
{
    if (ev)
        write_group_event(ev, now, EVENT_ALERT_RESOLVED, g, a, ends_at);
}

/* Reasons that map to an empty string are omitted, like protobuf's unspecified value. */
static const char *const reasons[] = {
    [NOTIFY_REASON_FIRST] = "NOTIFY_REASON_FIRST_NOTIFICATION",
    [NOTIFY_REASON_NEW_ALERTS] = "NOTIFY_REASON_NEW_ALERTS_IN_GROUP",
    [NOTIFY_REASON_SOME_RESOLVED] = "NOTIFY_REASON_NEW_RESOLVED_ALERTS",
    [NOTIFY_REASON_ALL_RESOLVED] = "NOTIFY_REASON_ALL_ALERTS_RESOLVED",
    [NOTIFY_REASON_REPEAT] = "NOTIFY_REASON_REPEAT_INTERVAL_ELAPSED",
    [NOTIFY_REASON_NONE] = "",
    [NOTIFY_REASON_UNKNOWN] = "",
};

void events_notification(struct event_lines *ev, struct wire_time now,
                         const struct event_notification *sent)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_NOTIFICATION);
    struct buf interval = { 0 };

    jw_key_array(&l.w, STR("alerts"));
    for (size_t i = 0; i < sent->n->alerts_count; i++) {
        const struct notification_alert *a = &sent->n->alerts[i];
        jw_object(&l.w);
        write_number(&l.w, "hash", a->alert->nflog_hash);
        write_alert(&l.w, "details", a->alert, a->resolved ? a->ends_at : WIRE_TIME_ZERO,
                    a->resolved);
        jw_object_end(&l.w);
    }
    jw_array_end(&l.w);

    write_hashes(&l.w, "firingAlerts", sent->firing, sent->firing_count);
    write_hashes(&l.w, "resolvedAlerts", sent->resolved, sent->resolved_count);
    write_hashes(&l.w, "mutedAlerts", sent->muted, sent->muted_count);
    write_group(&l.w, &sent->group);

    buf_printf(&interval, "%lld", (long long)(sent->repeat_interval_ms / 1000));
    if (sent->repeat_interval_ms % 1000)
        buf_printf(&interval, ".%03lld", (long long)(sent->repeat_interval_ms % 1000));
    buf_byte(&interval, 's');
    write_string(&l.w, "repeatInterval", buf_view(&interval));

    write_string(&l.w, "reason", str_c(reasons[sent->n->reason]));
    write_number(&l.w, "flushId", sent->flush);
    jw_key_object(&l.w, STR("integration"));
    write_string(&l.w, "name", str_c(sent->integration));
    write_number(&l.w, "index", sent->index);
    jw_object_end(&l.w);

    end_event(ev, &l);
    buf_deinit(&interval);
}

void events_silence(struct event_lines *ev, struct wire_time now, const struct silence *s,
                    bool updated)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, updated ? EVENT_SILENCE_UPDATED : EVENT_SILENCE_CREATED);
    write_silence(&l.w, s);
    end_event(ev, &l);
}

void events_silence_muted(struct event_lines *ev, struct wire_time now, const struct silence *s,
                          const struct alert *a)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_SILENCE_MUTED);
    write_silence(&l.w, s);
    write_muted_alert(&l.w, a);
    end_event(ev, &l);
}

void events_inhibition_muted(struct event_lines *ev, struct wire_time now,
                             const struct inhibit_rule *rule, const struct alert *a, fingerprint by)
{
    if (!ev)
        return;
    struct line l = begin_event(ev, now, EVENT_INHIBITION_MUTED);

    jw_key_array(&l.w, STR("inhibitRules"));
    jw_object(&l.w);
    write_matchers(&l.w, "sourceMatchers", &rule->source);
    write_matchers(&l.w, "targetMatchers", &rule->target);
    if (rule->equal_count)
        jw_key_array(&l.w, STR("equalLabels"));
    for (size_t i = 0; i < rule->equal_count; i++)
        jw_str(&l.w, rule->equal[i]);
    if (rule->equal_count)
        jw_array_end(&l.w);
    write_string(&l.w, "name", rule->name);
    jw_object_end(&l.w);
    jw_array_end(&l.w);

    write_muted_alert(&l.w, a);
    jw_key_array(&l.w, STR("inhibitingFingerprints"));
    write_quoted_u64(&l.w, by);
    jw_array_end(&l.w);
    end_event(ev, &l);
}
