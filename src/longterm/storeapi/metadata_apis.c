/* Serves the Thanos gRPC APIs for rules, targets, metadata and exemplars from the Prometheus HTTP
 * API. Converts requests to HTTP paths, and JSON responses to protobuf. One table per message maps
 * JSON members to fields. */
#include "longterm/storeapi/metadata_apis_int.h"

#include "base/json/reader.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/wire/pb.h"
#include "io/auth/json_members.h"

const struct str metadata_api_methods[METADATA_APIS] = {
    [METADATA_API_RULES] = STR_INIT("/thanos.Rules/Rules"),
    [METADATA_API_TARGETS] = STR_INIT("/thanos.Targets/Targets"),
    [METADATA_API_METADATA] = STR_INIT("/thanos.Metadata/MetricMetadata"),
    [METADATA_API_EXEMPLARS] = STR_INIT("/thanos.Exemplars/Exemplars"),
    [METADATA_API_STATISTICS] = STR_INIT("/thanos.Status/TSDBStatistics"),
};

/* ---- requests ---- */

struct api_request {
    uint64_t choice; /* The rule type or target state. */
    struct str text; /* The metric name or query. */
    int64_t limit, start, end;
};

static void param_choice(struct buf *b, const char *name, uint64_t choice, const char *one,
                         const char *two)
{
    if (choice == 1 || choice == 2)
        buf_printf(b, "&%s=%s", name, choice == 1 ? one : two);
}

static void write_path(enum metadata_api t, const struct api_request *q, struct buf *b)
{
    switch (t) {
    case METADATA_API_RULES:
        buf_c(b, "rules?");
        param_choice(b, "type", q->choice, "alert", "record");
        break;
    case METADATA_API_TARGETS:
        buf_c(b, "targets?");
        param_choice(b, "state", q->choice, "active", "dropped");
        break;
    case METADATA_API_METADATA:
        buf_c(b, "metadata?");
        if (q->text.n)
            http_form_add(b, "metric", q->text);
        if (q->limit >= 0)
            buf_printf(b, "&limit=%lld", (long long)q->limit);
        break;
    case METADATA_API_EXEMPLARS:
        buf_c(b, "query_exemplars?");
        http_form_add(b, "query", q->text);
        buf_printf(b, "&start=%.3f&end=%.3f", (double)q->start / 1000, (double)q->end / 1000);
        break;
    case METADATA_API_STATISTICS:
        buf_c(b, "status/tsdb?");
        if (q->limit > 0)
            buf_printf(b, "&limit=%lld", (long long)q->limit);
        break;
    case METADATA_APIS:
        break;
    }
}

bool metadata_api_path(enum metadata_api t, struct str message, struct buf *out, struct err *err)
{
    struct api_request q = { .text = STR_EMPTY };
    struct pb_reader pb;
    struct pb_field f;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_VARINT)
            q.choice = f.value;
        else if (f.number == 1 && f.type == PB_LEN)
            q.text = f.bytes;
        else if (f.number == 2 && t == METADATA_API_EXEMPLARS)
            q.start = pb_i64(&f);
        else if (f.number == 2)
            q.limit = pb_i64(&f);
        else if (f.number == 3)
            q.end = pb_i64(&f);
    }

    if (pb.failed)
        return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
    write_path(t, &q, out);
    return true;
}

/* ---- responses ---- */

bool metadata_api_data(struct arena *a, struct str body, int status, struct str *data,
                       struct err *err)
{
    struct json_reader r;
    struct str key, error_text = STR_EMPTY;
    *data = STR_EMPTY;

    json_reader_init(&r, body, a);
    jr_object(&r);
    while (jr_member(&r, &key)) {
        if (str_eq(key, STR("data")))
            jr_raw(&r, data);
        else if (str_eq(key, STR("error")) && jr_peek(&r) == JR_STRING)
            jr_str(&r, &error_text);
        else
            jr_skip(&r);
    }
    bool ok = jr_finish(&r, err);

    if (status / 100 != 2)
        return err_set(err, status == 400 || status == 422 ? ERR_INVALID : ERR_UNAVAILABLE,
                       "Prometheus answers %d: %.*s", status,
                       STR_ARG(ok ? error_text : STR("no reason is given")));
    return ok || err_wrap(err, "the answer of Prometheus");
}

#define FIELD(name_, number_, kind_, ...)                                                          \
    { .name = (name_), .number = (number_), .kind = (kind_), __VA_ARGS__ }
#define MESSAGE(fields_) { fields_, ARRAY_LEN(fields_) }

static const char *const states[] = { "unknown", "inactive", "pending", "firing", NULL };
static const char *const strategies[] = { "WARN", "ABORT", NULL };
static const char *const healths[] = { "down", "up", "unknown", NULL };

static const struct schema_field instance_fields[] = {
    FIELD("labels", 1, LABELS),
    FIELD("annotations", 2, LABELS),
    FIELD("state", 3, WORD, .words = states),
    FIELD("activeAt", 4, TIME),
    FIELD("value", 5, TEXT),
    FIELD("partialResponseStrategy", 6, WORD, .words = strategies),
};
const struct message_schema schema_alert = MESSAGE(instance_fields);
static const struct schema_field alert_fields[] = {
    FIELD("state", 1, WORD, .words = states),
    FIELD("name", 2, TEXT),
    FIELD("query", 3, TEXT),
    FIELD("duration", 4, NUMBER),
    FIELD("labels", 5, OWN_LABELS),
    FIELD("annotations", 6, LABELS),
    FIELD("alerts", 7, OBJECT, .type = &schema_alert),
    FIELD("health", 8, TEXT),
    FIELD("lastError", 9, TEXT, .is_optional = true),
    FIELD("evaluationTime", 10, NUMBER),
    FIELD("lastEvaluation", 11, TIME),
    FIELD("keepFiringFor", 12, NUMBER),
};
const struct message_schema schema_alerting_rule = MESSAGE(alert_fields);
static const struct schema_field recording_fields[] = {
    FIELD("name", 1, TEXT),
    FIELD("query", 2, TEXT),
    FIELD("labels", 3, OWN_LABELS),
    FIELD("health", 4, TEXT),
    FIELD("lastError", 5, TEXT, .is_optional = true),
    FIELD("evaluationTime", 6, NUMBER),
    FIELD("lastEvaluation", 7, TIME),
};
const struct message_schema schema_recording_rule = MESSAGE(recording_fields);
static const struct schema_field group_fields[] = {
    FIELD("name", 1, TEXT),
    FIELD("file", 2, TEXT),
    FIELD("rules", 3, RULES),
    FIELD("interval", 4, NUMBER),
    FIELD("evaluationTime", 5, NUMBER),
    FIELD("lastEvaluation", 6, TIME),
    FIELD("partialResponseStrategy", 8, WORD, .words = strategies, .otherwise = 1),
    FIELD("limit", 9, WHOLE),
};
const struct message_schema schema_rule_group = MESSAGE(group_fields);
static const struct schema_field active_fields[] = {
    FIELD("discoveredLabels", 1, OWN_LABELS),
    FIELD("labels", 2, OWN_LABELS),
    FIELD("scrapePool", 3, TEXT),
    FIELD("scrapeUrl", 4, TEXT),
    FIELD("globalUrl", 5, TEXT),
    FIELD("lastError", 6, TEXT),
    FIELD("lastScrape", 7, TIME),
    FIELD("lastScrapeDuration", 8, NUMBER),
    FIELD("health", 9, WORD, .words = healths),
};
const struct message_schema schema_active_target = MESSAGE(active_fields);
static const struct schema_field dropped_fields[] = { FIELD("discoveredLabels", 1, OWN_LABELS) };
const struct message_schema schema_dropped_target = MESSAGE(dropped_fields);
static const struct schema_field targets_fields[] = {
    FIELD("activeTargets", 1, OBJECT, .type = &schema_active_target),
    FIELD("droppedTargets", 2, OBJECT, .type = &schema_dropped_target)
};
static const struct message_schema targets = MESSAGE(targets_fields);
static const struct schema_field meta_fields[] = { FIELD("type", 1, TEXT), FIELD("help", 2, TEXT),
                                                   FIELD("unit", 3, TEXT) };
const struct message_schema schema_metadata = MESSAGE(meta_fields);
static const struct schema_field exemplar_fields[] = { FIELD("labels", 1, LABELS),
                                                       FIELD("value", 2, NUMBER),
                                                       FIELD("timestamp", 3, SECONDS) };
static const struct message_schema exemplar = MESSAGE(exemplar_fields);
static const struct schema_field exemplars_fields[] = {
    FIELD("seriesLabels", 1, OWN_LABELS), FIELD("exemplars", 2, OBJECT, .type = &exemplar)
};
static const struct message_schema exemplars = MESSAGE(exemplars_fields);
static const struct schema_field head_fields[] = {
    FIELD("numSeries", 1, WHOLE), FIELD("numLabelPairs", 2, WHOLE), FIELD("chunkCount", 3, WHOLE),
    FIELD("minTime", 4, WHOLE),   FIELD("maxTime", 5, WHOLE),
};
static const struct message_schema head = MESSAGE(head_fields);
static const struct schema_field statistic_fields[] = { FIELD("name", 1, TEXT),
                                                        FIELD("value", 2, WHOLE) };
static const struct message_schema statistic = MESSAGE(statistic_fields);
static const struct schema_field statistics_fields[] = {
    FIELD("headStats", 1, OBJECT, .type = &head),
    FIELD("seriesCountByMetricName", 2, OBJECT, .type = &statistic),
    FIELD("labelValueCountByLabelName", 3, OBJECT, .type = &statistic),
    FIELD("memoryInBytesByLabelName", 4, OBJECT, .type = &statistic),
    FIELD("seriesCountByLabelValuePair", 5, OBJECT, .type = &statistic),
};
static const struct message_schema statistics = MESSAGE(statistics_fields);

struct sending {
    struct json_reader r;
    struct arena arena;
    struct labels external;
    struct buf out;
    store_send *send;
    void *arg;
    bool gone;
};

/* ---- single values ---- */

static void write_labels(struct sending *s, uint32_t number, struct labels ls, bool own)
{
    if (own) {
        struct label *v = arena_alloc_array(&s->arena, ls.n + s->external.n, sizeof *v);
        for (size_t i = 0; i < ls.n; i++)
            v[i] = ls.v[i];
        for (size_t i = 0; i < s->external.n; i++)
            v[ls.n + i] = s->external.v[i];
        ls = labels_normalize(v, ls.n + s->external.n); /* Of equal names, the last is kept. */
    }
    size_t set = pb_begin(&s->out, number);
    labels_write_pb(&s->out, 1, ls);
    pb_end(&s->out, set);
}

static void convert_time(struct sending *s, uint32_t number)
{
    struct str text;
    struct wire_time t;
    int32_t offset;
    if (!jr_str(&s->r, &text))
        return;
    if (!rfc3339_parse(text, &t, &offset)) {
        jr_fail(&s->r, "\"%.*s\" is not a valid timestamp", STR_ARG(text));
        return;
    }

    size_t at = pb_begin(&s->out, number);
    pb_write_i64(&s->out, 1, t.s);
    pb_write_i64(&s->out, 2, t.ns);
    pb_end(&s->out, at);
}

static double parse_number(struct json_reader *r)
{
    struct str text;
    double v = 0;
    if (jr_peek(r) != JR_STRING)
        jr_f64(r, &v);
    else if (jr_str(r, &text) && !num_parse_f64(text, &v, NULL))
        jr_fail(r, "\"%.*s\" is not a valid number", STR_ARG(text));
    return v;
}

static void convert_enum(struct sending *s, const struct schema_field *f)
{
    struct str text;
    if (!jr_str(&s->r, &text))
        return;
    for (size_t i = 0; f->words[i]; i++)
        if (str_eq(text, str_c(f->words[i])))
            pb_write_u64(&s->out, f->number, i);
}

/* ---- objects ---- */

static void convert_object(struct sending *s, uint32_t number, const struct message_schema *m);

/* Converts a rule. Its "type" member may come last, so a copy of the reader looks ahead. */
static void convert_rule(struct sending *s, uint32_t number)
{
    struct json_reader lookahead = s->r;
    struct str type = STR_EMPTY;
    members_read(&lookahead, (const struct json_member[]){ { "type", .text = &type }, { 0 } }, 0);
    bool is_alert = str_eq(type, STR("alerting"));
    size_t rule = pb_begin(&s->out, number);
    convert_object(s, is_alert ? 2 : 1, is_alert ? &schema_alerting_rule : &schema_recording_rule);
    pb_end(&s->out, rule);
}

static void convert_value(struct sending *s, const struct schema_field *f)
{
    struct str text;
    struct labels ls;
    int64_t whole;
    if (jr_take_null(&s->r))
        return;
    switch (f->kind) {
    case TEXT:
        if (jr_str(&s->r, &text))
            pb_write_str(&s->out, f->number, text);
        break;
    case WHOLE:
        if (jr_i64(&s->r, &whole))
            pb_write_i64(&s->out, f->number, whole);
        break;
    case NUMBER:
        pb_write_f64(&s->out, f->number, parse_number(&s->r));
        break;
    case SECONDS:
        pb_write_i64(&s->out, f->number, (int64_t)(parse_number(&s->r) * 1000 + 0.5));
        break;
    case TIME:
        convert_time(s, f->number);
        break;
    case LABELS:
    case OWN_LABELS:
        labels_read_json(&s->r, &s->arena, &ls);
        write_labels(s, f->number, ls, f->kind == OWN_LABELS);
        break;
    case WORD:
        convert_enum(s, f);
        break;
    case OBJECT:
        if (jr_peek(&s->r) != JR_ARRAY) {
            convert_object(s, f->number, f->type);
            break;
        }
        jr_array(&s->r);
        while (jr_element(&s->r))
            convert_object(s, f->number, f->type);
        break;
    case RULES:
        jr_array(&s->r);
        while (jr_element(&s->r))
            convert_rule(s, f->number);
        break;
    }
}

static void convert_object(struct sending *s, uint32_t number, const struct message_schema *m)
{
    size_t at = pb_begin(&s->out, number), i;
    uint32_t seen = 0; /* a bit for each field, and one for others */
    struct str key;

    jr_object(&s->r);
    while (jr_member(&s->r, &key)) {
        for (i = 0; i < m->n && !str_eq(key, str_c(m->fields[i].name)); i++)
            ;
        if (i < m->n)
            convert_value(s, &m->fields[i]);
        else
            jr_skip(&s->r);
        seen |= 1u << i;
    }

    for (i = 0; i < m->n; i++) {
        const struct schema_field *f = &m->fields[i];
        if (seen & 1u << i)
            continue;
        if (f->kind == OWN_LABELS) /* Older Prometheus versions omit empty label sets. */
            write_labels(s, f->number, (struct labels){ 0 }, true);
        else if (f->otherwise)
            pb_write_u64(&s->out, f->number, f->otherwise);
    }
    pb_end(&s->out, at);
}

/* ---- complete responses ---- */

static void flush(struct sending *s)
{
    s->gone |= s->r.failed || !s->send(s->arg, buf_view(&s->out));
    buf_reset(&s->out);
}

static void send_each(struct sending *s, const struct message_schema *m)
{
    jr_array(&s->r);
    while (!s->gone && jr_element(&s->r)) {
        convert_object(s, 1, m);
        flush(s);
    }
}

static void send_rules(struct sending *s)
{
    struct str key;
    jr_object(&s->r);
    while (!s->gone && jr_member(&s->r, &key))
        if (str_eq(key, STR("groups")))
            send_each(s, &schema_rule_group);
        else
            jr_skip(&s->r);
}

static void send_metadata(struct sending *s)
{
    struct str key;
    size_t map = pb_begin(&s->out, 1);
    jr_object(&s->r);
    while (jr_member(&s->r, &key)) {
        size_t entry = pb_begin(&s->out, 1);
        pb_write_str(&s->out, 1, key);
        size_t metas = pb_begin(&s->out, 2);
        jr_array(&s->r);
        while (jr_element(&s->r))
            convert_object(s, 2, &schema_metadata);
        pb_end(&s->out, metas);
        pb_end(&s->out, entry);
    }

    pb_end(&s->out, map);
    flush(s);
}

/* Sends the statistics under the empty tenant name. */
static void send_statistics(struct sending *s)
{
    size_t map = pb_begin(&s->out, 1), entry = pb_begin(&s->out, 1);
    convert_object(s, 2, &statistics);
    pb_end(&s->out, entry);
    pb_end(&s->out, map);
    flush(s);
}

bool metadata_api_send(enum metadata_api t, struct str data, struct labels external,
                       store_send *send, void *arg, struct err *err)
{
    struct sending s = { .external = external, .send = send, .arg = arg };
    arena_init(&s.arena, ARENA_NO_LIMIT);
    json_reader_init(&s.r, data, &s.arena);

    switch (t) {
    case METADATA_API_RULES:
        send_rules(&s);
        break;
    case METADATA_API_TARGETS:
        convert_object(&s, 1, &targets);
        flush(&s);
        break;
    case METADATA_API_METADATA:
        send_metadata(&s);
        break;
    case METADATA_API_EXEMPLARS:
        send_each(&s, &exemplars);
        break;
    case METADATA_API_STATISTICS:
        send_statistics(&s);
        break;
    case METADATA_APIS:
        break;
    }

    bool ok = s.gone && !s.r.failed ? err_set(err, ERR_CANCELLED, "the client has gone")
                                    : jr_finish(&s.r, err);
    buf_deinit(&s.out);
    arena_deinit(&s.arena);
    return ok;
}
