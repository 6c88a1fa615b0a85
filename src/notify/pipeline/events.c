/* Encodes events for Alertmanager's event recorder. Writes events according to the protobuf JSON
 * mapping: names are in camel case, 64-bit numbers are strings, and empty values are omitted.
 *
 * In the buffer, an event consists of its type (1 byte), its length (4 bytes, big-endian) and its
 * JSON text including the newline. */
#include "notify/pipeline/events.h"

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

static void write_string(struct json_writer *writer, const char *key, struct str value)
{
    if (value.n)
        jw_kv(writer, str_c(key), value);
}

static void write_quoted_u64(struct json_writer *writer, uint64_t v)
{
    buf_printf(writer->out, "\"%llu\"", (unsigned long long)v);
    writer->need_comma = true;
}

static void write_number(struct json_writer *writer, const char *key, uint64_t v)
{
    if (v == 0)
        return;
    jw_key(writer, str_c(key));
    write_quoted_u64(writer, v);
}

static void write_alert_labels(struct json_writer *writer, const char *key, struct alert_walk walk)
{
    struct label label;
    if (!alert_walk_next(&walk, &label))
        return;

    jw_key_object(writer, str_c(key));
    do
        jw_kv(writer, label.name, label.value);
    while (alert_walk_next(&walk, &label));
    jw_object_end(writer);
}

static void write_labels(struct json_writer *writer, const char *key, struct labels labels)
{
    if (labels.n == 0)
        return;
    jw_key(writer, str_c(key));
    labels_write_json(writer, labels);
}

static void write_matchers(struct json_writer *writer, const char *key,
                           const struct matchers *matchers)
{
    static const char *const names[] = { [MATCH_EQ] = "TYPE_EQUAL",
                                         [MATCH_NE] = "TYPE_NOT_EQUAL",
                                         [MATCH_RE] = "TYPE_REGEXP",
                                         [MATCH_NRE] = "TYPE_NOT_REGEXP" };
    struct buf rendered = { 0 };
    if (!matchers || matchers->n == 0)
        return;

    jw_key_array(writer, str_c(key));
    for (size_t i = 0; i < matchers->n; i++) {
        buf_reset(&rendered);
        matcher_write(&rendered, &matchers->v[i]);
        jw_object(writer);
        write_string(writer, "type", str_c(names[matchers->v[i].op]));
        write_string(writer, "name", matchers->v[i].name);
        write_string(writer, "pattern", matchers->v[i].value);
        write_string(writer, "rendered", buf_view(&rendered));
        jw_object_end(writer);
    }

    jw_array_end(writer);
    buf_deinit(&rendered);
}

static void write_alert(struct json_writer *writer, const char *key, const struct alert *alert,
                        struct wire_time ends_at, bool resolved)
{
    jw_key_object(writer, str_c(key));
    write_number(writer, "fingerprint", alert->fp);
    write_string(writer, "name", alert_label_value(alert, STR("alertname")));
    write_alert_labels(writer, "labels", alert_walk_labels(alert));
    write_alert_labels(writer, "annotations", alert_walk_annotations(alert));
    jw_time(writer, STR("startsAt"), alert->starts_at);
    jw_time(writer, STR("endsAt"), ends_at);
    if (resolved)
        jw_kv_bool(writer, STR("resolved"), true);
    jw_object_end(writer);
}

enum alert_list { LIST_FIRING, LIST_RESOLVED, LIST_MUTED };

static enum alert_list list_of(const struct event_alert *alert)
{
    if (alert->muted)
        return LIST_MUTED;
    return alert->resolved ? LIST_RESOLVED : LIST_FIRING;
}

static void write_fingerprints(struct json_writer *writer, const char *key,
                               const struct event_notification *sent, enum alert_list list)
{
    bool is_open = false;
    for (size_t i = 0; i < sent->alerts_count; i++) {
        if (list_of(&sent->alerts[i]) != list)
            continue;
        if (!is_open)
            jw_key_array(writer, str_c(key));
        is_open = true;
        jw_object(writer);
        write_number(writer, "fingerprint", sent->alerts[i].alert->fp);
        jw_object_end(writer);
    }
    if (is_open)
        jw_array_end(writer);
}

static void write_notified_alert(struct json_writer *writer, const struct event_alert *member)
{
    jw_object(writer);
    write_number(writer, "fingerprint", member->alert->fp);
    write_alert(writer, "details", member->alert,
                member->resolved ? member->ends_at : WIRE_TIME_ZERO, member->resolved);
    jw_object_end(writer);
}

static void write_group(struct json_writer *writer, const struct event_group *group)
{
    struct buf id = { 0 };
    hash_sha256_hex(group->key, &id);
    jw_key_object(writer, STR("groupInfo"));
    write_string(writer, "groupKey", group->key);
    write_labels(writer, "groupLabels", group->labels);
    write_string(writer, "groupId", buf_view(&id));
    write_string(writer, "receiverName", group->receiver);
    write_matchers(writer, "matchers", group->matchers);
    jw_object_end(writer);
    buf_deinit(&id);
}

static void write_silence(struct json_writer *writer, const struct silence *silence)
{
    jw_key_object(writer, STR("silence"));
    write_string(writer, "id", silence->id);
    if (silence->sets_count)
        write_matchers(writer, "matchers", &silence->sets[0]);
    write_labels(writer, "annotations", silence->annotations);

    jw_time(writer, STR("startsAt"), silence->starts_at);
    jw_time(writer, STR("endsAt"), silence->ends_at);
    jw_time(writer, STR("updatedAt"), silence->updated_at);
    write_string(writer, "createdBy", silence->created_by);
    write_string(writer, "comment", silence->comment);

    jw_key_array(writer, STR("matcherSets"));
    for (size_t i = 0; i < silence->sets_count; i++) {
        jw_object(writer);
        write_matchers(writer, "matchers", &silence->sets[i]);
        jw_object_end(writer);
    }
    jw_array_end(writer);
    jw_object_end(writer);
}

static void write_muted_alert(struct json_writer *writer, const struct alert *alert)
{
    jw_key_object(writer, STR("mutedAlert"));
    write_alert_labels(writer, "labels", alert_walk_labels(alert));
    write_number(writer, "fingerprint", alert->fp);
    jw_object_end(writer);
}

/* ---- Events ---- */

struct line {
    struct json_writer writer;
    size_t start; /* The offset of the event in the buffer. */
};

/* Starts an event with a placeholder for its length, which end_event() fills in. */
static struct line begin_event(struct event_lines *events, struct wire_time now,
                               enum event_type type)
{
    struct line line = { .start = events->lines.n };
    buf_byte(&events->lines, (char)type);
    buf_str(&events->lines, str_of("\0\0\0\0", 4));

    json_writer_init(&line.writer, &events->lines);
    line.writer.html = false;
    jw_object(&line.writer);
    jw_time(&line.writer, STR("@timestamp"), now);
    write_string(&line.writer, "instance", events->instance);
    jw_key_object(&line.writer, STR("data"));
    jw_key_object(&line.writer, str_c(types[type].field));
    return line;
}

static void end_event(struct event_lines *events, struct line *line)
{
    jw_object_end(&line->writer);
    jw_object_end(&line->writer);
    write_number(&line->writer, "clusterPosition", events->position);
    jw_object_end(&line->writer);
    buf_byte(&events->lines, '\n');
    put_be32((uint8_t *)events->lines.p + line->start + 1,
             u32_from_size(events->lines.n - line->start - HEADER_BYTES));
}

void events_startup(struct event_lines *events, struct wire_time now, struct str version,
                    struct str build)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_STARTUP);
    write_string(&line.writer, "version", version);
    write_string(&line.writer, "buildContext", build);
    end_event(events, &line);
}

void events_shutdown(struct event_lines *events, struct wire_time now)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_SHUTDOWN);
    end_event(events, &line);
}

void events_alert_created(struct event_lines *events, struct wire_time now,
                          const struct alert *alert, struct wire_time ends_at)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_ALERT_CREATED);
    write_alert(&line.writer, "alert", alert, ends_at, wire_time_cmp(ends_at, now) <= 0);
    end_event(events, &line);
}

static void write_group_event(struct event_lines *events, struct wire_time now,
                              enum event_type type, const struct event_group *group,
                              const struct alert *alert, struct wire_time ends_at)
{
    struct line line = begin_event(events, now, type);
    jw_key_object(&line.writer, STR("alert"));
    write_number(&line.writer, "fingerprint", alert->fp);
    write_alert(&line.writer, "details", alert, ends_at,
                type == EVENT_ALERT_RESOLVED || wire_time_cmp(ends_at, now) <= 0);
    jw_object_end(&line.writer);
    write_group(&line.writer, group);
    end_event(events, &line);
}

void events_alert_grouped(struct event_lines *events, struct wire_time now,
                          const struct event_group *group, const struct alert *alert,
                          struct wire_time ends_at)
{
    if (events)
        write_group_event(events, now, EVENT_ALERT_GROUPED, group, alert, ends_at);
}

void events_alert_resolved(struct event_lines *events, struct wire_time now,
                           const struct event_group *group, const struct alert *alert,
                           struct wire_time ends_at)
{
    if (events)
        write_group_event(events, now, EVENT_ALERT_RESOLVED, group, alert, ends_at);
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

void events_notification(struct event_lines *events, struct wire_time now,
                         const struct event_notification *sent)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_NOTIFICATION);
    struct buf interval = { 0 };

    jw_key_array(&line.writer, STR("alerts"));
    for (size_t i = 0; i < sent->alerts_count; i++)
        if (!sent->alerts[i].muted)
            write_notified_alert(&line.writer, &sent->alerts[i]);
    for (size_t i = 0; i < sent->alerts_count; i++)
        if (sent->alerts[i].muted)
            write_notified_alert(&line.writer, &sent->alerts[i]);
    jw_array_end(&line.writer);

    write_fingerprints(&line.writer, "firingAlerts", sent, LIST_FIRING);
    write_fingerprints(&line.writer, "resolvedAlerts", sent, LIST_RESOLVED);
    write_fingerprints(&line.writer, "mutedAlerts", sent, LIST_MUTED);
    write_group(&line.writer, &sent->group);

    buf_printf(&interval, "%lld", (long long)(sent->repeat_interval_ms / 1000));
    if (sent->repeat_interval_ms % 1000)
        buf_printf(&interval, ".%03lld", (long long)(sent->repeat_interval_ms % 1000));
    buf_byte(&interval, 's');
    write_string(&line.writer, "repeatInterval", buf_view(&interval));

    write_string(&line.writer, "reason", str_c(reasons[sent->reason]));
    write_number(&line.writer, "flushId", sent->flush);
    jw_key_object(&line.writer, STR("integration"));
    write_string(&line.writer, "name", str_c(sent->integration));
    write_number(&line.writer, "index", sent->index);
    jw_object_end(&line.writer);

    end_event(events, &line);
    buf_deinit(&interval);
}

void events_silence(struct event_lines *events, struct wire_time now, const struct silence *silence,
                    bool updated)
{
    if (!events)
        return;
    struct line line =
        begin_event(events, now, updated ? EVENT_SILENCE_UPDATED : EVENT_SILENCE_CREATED);
    write_silence(&line.writer, silence);
    end_event(events, &line);
}

void events_silence_muted(struct event_lines *events, struct wire_time now,
                          const struct silence *silence, const struct alert *alert)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_SILENCE_MUTED);
    write_silence(&line.writer, silence);
    write_muted_alert(&line.writer, alert);
    end_event(events, &line);
}

void events_inhibition_muted(struct event_lines *events, struct wire_time now,
                             const struct inhibit_rule *rule, const struct alert *alert,
                             fingerprint by)
{
    if (!events)
        return;
    struct line line = begin_event(events, now, EVENT_INHIBITION_MUTED);

    jw_key_array(&line.writer, STR("inhibitRules"));
    jw_object(&line.writer);
    write_matchers(&line.writer, "sourceMatchers", &rule->source);
    write_matchers(&line.writer, "targetMatchers", &rule->target);
    if (rule->equal_count)
        jw_key_array(&line.writer, STR("equalLabels"));
    for (size_t i = 0; i < rule->equal_count; i++)
        jw_str(&line.writer, rule->equal[i]);
    if (rule->equal_count)
        jw_array_end(&line.writer);
    write_string(&line.writer, "name", rule->name);
    jw_object_end(&line.writer);
    jw_array_end(&line.writer);

    write_muted_alert(&line.writer, alert);
    jw_key_array(&line.writer, STR("inhibitingFingerprints"));
    write_quoted_u64(&line.writer, by);
    jw_array_end(&line.writer);
    end_event(events, &line);
}
