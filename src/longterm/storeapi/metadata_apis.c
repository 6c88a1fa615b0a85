/* Serves the Thanos gRPC APIs for rules, targets, metadata and exemplars from the Prometheus HTTP
 * API. Converts requests to HTTP paths, and JSON responses to protobuf. One table per message maps
 * JSON members to fields.
 *
 * The targets of a large server are hundreds of megabytes of JSON, so the pull parser reads
 * them. */
#include "longterm/storeapi/metadata_apis_int.h"

#include "base/json/reader.h"
#include "base/num.h"
#include "base/url/url.h"

const struct str metadata_api_methods[METADATA_APIS] = {
    [METADATA_API_RULES] = STR_INIT("/thanos.Rules/Rules"),
    [METADATA_API_TARGETS] = STR_INIT("/thanos.Targets/Targets"),
    [METADATA_API_METADATA] = STR_INIT("/thanos.Metadata/MetricMetadata"),
    [METADATA_API_EXEMPLARS] = STR_INIT("/thanos.Exemplars/Exemplars"),
    [METADATA_API_STATISTICS] = STR_INIT("/thanos.Status/TSDBStatistics"),
};

/* ---- requests ---- */

/* Appends a parameter for an enum field with the value 1 or 2. The value 0 means no filter. */
static void param_choice(struct buf *b, const char *name, unsigned choice, const char *one,
                         const char *two)
{
    if (choice == 1 || choice == 2)
        buf_printf(b, "&%s=%s", name, choice == 1 ? one : two);
}

/* Appends the HTTP path and query for a decoded request message of the API. */
static void write_path(enum metadata_api api, const void *message, struct buf *out)
{
    switch (api) {
    case METADATA_API_RULES: {
        const Thanos__RulesRequest *request = message;
        buf_c(out, "rules?");
        param_choice(out, "type", request->type, "alert", "record");
        break;
    }
    case METADATA_API_TARGETS: {
        const Thanos__TargetsRequest *request = message;
        buf_c(out, "targets?");
        param_choice(out, "state", request->state, "active", "dropped");
        break;
    }
    case METADATA_API_METADATA: {
        const Thanos__MetricMetadataRequest *request = message;
        buf_c(out, "metadata?");
        if (request->metric.len)
            http_form_add(out, "metric", proto_to_str(request->metric));
        if (request->limit >= 0)
            buf_printf(out, "&limit=%d", request->limit);
        break;
    }
    case METADATA_API_EXEMPLARS: {
        const Thanos__ExemplarsRequest *request = message;
        buf_c(out, "query_exemplars?");
        http_form_add(out, "query", proto_to_str(request->query));
        buf_printf(out, "&start=%.3f&end=%.3f", (double)request->start / 1000,
                   (double)request->end / 1000);
        break;
    }
    case METADATA_API_STATISTICS: {
        const Thanos__TSDBStatisticsRequest *request = message;
        buf_c(out, "status/tsdb?");
        if (request->limit > 0)
            buf_printf(out, "&limit=%d", request->limit);
        break;
    }
    case METADATA_APIS:
        break;
    }
}

bool metadata_api_path(enum metadata_api api, struct str message, struct buf *out, struct err *err)
{
    static const ProtobufCMessageDescriptor *const types[METADATA_APIS] = {
        [METADATA_API_RULES] = &thanos__rules_request__descriptor,
        [METADATA_API_TARGETS] = &thanos__targets_request__descriptor,
        [METADATA_API_METADATA] = &thanos__metric_metadata_request__descriptor,
        [METADATA_API_EXEMPLARS] = &thanos__exemplars_request__descriptor,
        [METADATA_API_STATISTICS] = &thanos__tsdbstatistics_request__descriptor,
    };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const void *request = proto_decode(&arena, types[api], message, PROTO_REQUEST_MEMORY_MAX, err);
    if (request)
        write_path(api, request, out);
    arena_deinit(&arena);
    return request != NULL;
}

/* ---- responses ---- */

bool metadata_api_data(struct arena *arena, struct str body, int status, struct str *data,
                       struct err *err)
{
    struct json_reader reader;
    struct str key, error_text = STR_EMPTY;
    *data = STR_EMPTY;

    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("data")))
            jr_raw(&reader, data);
        else if (str_eq(key, STR("error")) && jr_peek(&reader) == JR_STRING)
            jr_str(&reader, &error_text);
        else
            jr_skip(&reader);
    }
    bool ok = jr_finish(&reader, err);

    if (status / 100 != 2)
        return err_set(err, status == 400 || status == 422 ? ERR_INVALID : ERR_UNAVAILABLE,
                       "Prometheus answers %d: %.*s", status,
                       STR_ARG(ok ? error_text : STR("no reason is given")));
    return ok || err_wrap(err, "the answer of Prometheus");
}

/* Sets *result and *warning from a response whose oneof has these two alternatives. */
#define SPLIT_RESPONSE(type, prefix, RESULT, member)                                               \
    do {                                                                                           \
        const type *m = response;                                                                  \
        if (m->result_case == prefix##__RESULT_##RESULT)                                           \
            *result = &m->member->base;                                                            \
        else if (m->result_case == prefix##__RESULT_WARNING)                                       \
            *warning = proto_to_str(m->warning);                                                   \
    } while (0)

bool metadata_api_response_read(struct arena *arena, enum metadata_api api, struct str message,
                                ProtobufCMessage **result, struct str *warning, struct err *err)
{
    static const ProtobufCMessageDescriptor *const types[METADATA_APIS] = {
        [METADATA_API_RULES] = &thanos__rules_response__descriptor,
        [METADATA_API_TARGETS] = &thanos__targets_response__descriptor,
        [METADATA_API_METADATA] = &thanos__metric_metadata_response__descriptor,
        [METADATA_API_EXEMPLARS] = &thanos__exemplars_response__descriptor,
    };
    ASSERT(types[api]);
    *result = NULL;
    *warning = STR_EMPTY;
    const void *response = proto_decode(arena, types[api], message, PROTO_RESPONSE_MEMORY_MAX, err);
    if (!response)
        return false;

    if (api == METADATA_API_RULES)
        SPLIT_RESPONSE(Thanos__RulesResponse, THANOS__RULES_RESPONSE, GROUP, group);
    else if (api == METADATA_API_TARGETS)
        SPLIT_RESPONSE(Thanos__TargetsResponse, THANOS__TARGETS_RESPONSE, TARGETS, targets);
    else if (api == METADATA_API_METADATA)
        SPLIT_RESPONSE(Thanos__MetricMetadataResponse, THANOS__METRIC_METADATA_RESPONSE, METADATA,
                       metadata);
    else
        SPLIT_RESPONSE(Thanos__ExemplarsResponse, THANOS__EXEMPLARS_RESPONSE, DATA, data);
    return true;
}

/* ---- the JSON names of the fields ---- */

#define FIELD(name_, message, member, kind_, ...)                                                  \
    { .name = (name_), .offset = offsetof(message, member), .kind = (kind_), __VA_ARGS__ }
#define REPEATED(name_, message, member, descriptor)                                               \
    FIELD(name_, message, member, OBJECTS, .count_offset = offsetof(message, n_##member),          \
          .type = &(descriptor))
#define SCHEMA(name) { &thanos__##name##__descriptor, name##_fields, ARRAY_LEN(name##_fields) }

static const char *const states[] = { "unknown", "inactive", "pending", "firing", NULL };
static const char *const strategies[] = { "WARN", "ABORT", NULL };
static const char *const healths[] = { "down", "up", "unknown", NULL };

static const struct schema_field alert_fields[] = {
    FIELD("labels", Thanos__Alert, labels, LABELS),
    FIELD("annotations", Thanos__Alert, annotations, LABELS),
    FIELD("state", Thanos__Alert, state, WORD, .words = states),
    FIELD("activeAt", Thanos__Alert, active_at, TIME),
    FIELD("value", Thanos__Alert, value, TEXT),
    FIELD("partialResponseStrategy", Thanos__Alert, partial_response_strategy, WORD,
          .words = strategies),
};
static const struct schema_field alerting_rule_fields[] = {
    FIELD("state", Thanos__AlertingRule, state, WORD, .words = states),
    FIELD("name", Thanos__AlertingRule, name, TEXT),
    FIELD("query", Thanos__AlertingRule, query, TEXT),
    FIELD("duration", Thanos__AlertingRule, duration, NUMBER),
    FIELD("labels", Thanos__AlertingRule, labels, EXTENDED_LABELS),
    FIELD("annotations", Thanos__AlertingRule, annotations, LABELS),
    REPEATED("alerts", Thanos__AlertingRule, alerts, thanos__alert__descriptor),
    FIELD("health", Thanos__AlertingRule, health, TEXT),
    FIELD("lastError", Thanos__AlertingRule, last_error, TEXT, .is_optional = true),
    FIELD("evaluationTime", Thanos__AlertingRule, evaluation_time, NUMBER),
    FIELD("lastEvaluation", Thanos__AlertingRule, last_evaluation, TIME),
    FIELD("keepFiringFor", Thanos__AlertingRule, keep_firing_for, NUMBER),
};
static const struct schema_field recording_rule_fields[] = {
    FIELD("name", Thanos__RecordingRule, name, TEXT),
    FIELD("query", Thanos__RecordingRule, query, TEXT),
    FIELD("labels", Thanos__RecordingRule, labels, EXTENDED_LABELS),
    FIELD("health", Thanos__RecordingRule, health, TEXT),
    FIELD("lastError", Thanos__RecordingRule, last_error, TEXT, .is_optional = true),
    FIELD("evaluationTime", Thanos__RecordingRule, evaluation_time, NUMBER),
    FIELD("lastEvaluation", Thanos__RecordingRule, last_evaluation, TIME),
};
static const struct schema_field rule_group_fields[] = {
    FIELD("name", Thanos__RuleGroup, name, TEXT),
    FIELD("file", Thanos__RuleGroup, file, TEXT),
    FIELD("interval", Thanos__RuleGroup, interval, NUMBER),
    FIELD("evaluationTime", Thanos__RuleGroup, evaluation_time, NUMBER),
    FIELD("lastEvaluation", Thanos__RuleGroup, last_evaluation, TIME),
    FIELD("partialResponseStrategy", Thanos__RuleGroup, partial_response_strategy, WORD,
          .words = strategies, .default_value = THANOS__PARTIAL_RESPONSE_STRATEGY__ABORT),
    FIELD("limit", Thanos__RuleGroup, limit, INTEGER),
    REPEATED("rules", Thanos__RuleGroup, rules, thanos__rule__descriptor),
};
static const struct schema_field active_target_fields[] = {
    FIELD("discoveredLabels", Thanos__ActiveTarget, discovered_labels, EXTENDED_LABELS),
    FIELD("labels", Thanos__ActiveTarget, labels, EXTENDED_LABELS),
    FIELD("scrapePool", Thanos__ActiveTarget, scrape_pool, TEXT),
    FIELD("scrapeUrl", Thanos__ActiveTarget, scrape_url, TEXT),
    FIELD("globalUrl", Thanos__ActiveTarget, global_url, TEXT),
    FIELD("lastError", Thanos__ActiveTarget, last_error, TEXT),
    FIELD("lastScrape", Thanos__ActiveTarget, last_scrape, TIME),
    FIELD("lastScrapeDuration", Thanos__ActiveTarget, last_scrape_duration, NUMBER),
    FIELD("health", Thanos__ActiveTarget, health, WORD, .words = healths),
};
static const struct schema_field dropped_target_fields[] = {
    FIELD("discoveredLabels", Thanos__DroppedTarget, discovered_labels, EXTENDED_LABELS),
};
static const struct schema_field target_discovery_fields[] = {
    REPEATED("activeTargets", Thanos__TargetDiscovery, active_targets,
             thanos__active_target__descriptor),
    REPEATED("droppedTargets", Thanos__TargetDiscovery, dropped_targets,
             thanos__dropped_target__descriptor),
};
static const struct schema_field meta_fields[] = {
    FIELD("type", Thanos__Meta, type, TEXT),
    FIELD("help", Thanos__Meta, help, TEXT),
    FIELD("unit", Thanos__Meta, unit, TEXT),
};
static const struct schema_field exemplar_fields[] = {
    FIELD("labels", Thanos__Exemplar, labels, LABELS),
    FIELD("value", Thanos__Exemplar, value, NUMBER),
    FIELD("timestamp", Thanos__Exemplar, timestamp_ms, SECONDS),
};
static const struct schema_field exemplar_data_fields[] = {
    FIELD("seriesLabels", Thanos__ExemplarData, series_labels, EXTENDED_LABELS),
    REPEATED("exemplars", Thanos__ExemplarData, exemplars, thanos__exemplar__descriptor),
};
static const struct schema_field head_statistics_fields[] = {
    FIELD("numSeries", Thanos__HeadStatistics, series, INTEGER),
    FIELD("numLabelPairs", Thanos__HeadStatistics, label_pairs, INTEGER),
    FIELD("chunkCount", Thanos__HeadStatistics, chunks, INTEGER),
    FIELD("minTime", Thanos__HeadStatistics, min_time, INTEGER),
    FIELD("maxTime", Thanos__HeadStatistics, max_time, INTEGER),
};
static const struct schema_field statistic_fields[] = {
    FIELD("name", Thanos__Statistic, name, TEXT),
    FIELD("value", Thanos__Statistic, value, INTEGER),
};
static const struct schema_field statistics_fields[] = {
    FIELD("headStats", Thanos__Statistics, head, OBJECT,
          .type = &thanos__head_statistics__descriptor),
    REPEATED("seriesCountByMetricName", Thanos__Statistics, series_by_metric_name,
             thanos__statistic__descriptor),
    REPEATED("labelValueCountByLabelName", Thanos__Statistics, values_by_label_name,
             thanos__statistic__descriptor),
    REPEATED("memoryInBytesByLabelName", Thanos__Statistics, bytes_by_label_name,
             thanos__statistic__descriptor),
    REPEATED("seriesCountByLabelValuePair", Thanos__Statistics, series_by_label_pair,
             thanos__statistic__descriptor),
};

const struct message_schema *metadata_api_schema(const ProtobufCMessageDescriptor *type)
{
    static const struct message_schema schemas[] = {
        SCHEMA(alert),         SCHEMA(alerting_rule),  SCHEMA(recording_rule),   SCHEMA(rule_group),
        SCHEMA(active_target), SCHEMA(dropped_target), SCHEMA(target_discovery), SCHEMA(meta),
        SCHEMA(exemplar),      SCHEMA(exemplar_data),  SCHEMA(head_statistics),  SCHEMA(statistic),
        SCHEMA(statistics),
    };
    size_t i = 0;
    for (; schemas[i].type != type; i++)
        ASSERT(i + 1 < ARRAY_LEN(schemas));
    return &schemas[i];
}

/* ---- from JSON to messages ---- */

struct converter {
    struct json_reader reader;
    struct arena arena; /* Holds the message that is being built. */
    struct labels external;
    struct buf out;
    store_send *send;
    void *arg;
    bool stopped; /* The JSON is malformed or the client has gone away. */
};

static Thanos__ZLabelSet *with_external_labels(struct converter *converter, struct labels labels)
{
    struct label *v =
        arena_alloc_array(&converter->arena, labels.n + converter->external.n, sizeof *v);
    for (size_t i = 0; i < labels.n; i++)
        v[i] = labels.v[i];
    for (size_t i = 0; i < converter->external.n; i++)
        v[labels.n + i] = converter->external.v[i];

    /* Of equal names, the last is kept. */
    return proto_from_labels(&converter->arena,
                             labels_normalize(v, labels.n + converter->external.n));
}

static Thanos__Timestamp *read_time(struct converter *converter)
{
    struct str text;
    struct wire_time t = { 0 };
    int32_t offset;
    if (jr_str(&converter->reader, &text) && !rfc3339_parse(text, &t, &offset))
        jr_fail(&converter->reader, "\"%.*s\" is not a valid timestamp", STR_ARG(text));

    Thanos__Timestamp *timestamp = proto_new(&converter->arena, &thanos__timestamp__descriptor);
    timestamp->seconds = t.s;
    timestamp->nanos = t.ns;
    return timestamp;
}

static double read_number(struct json_reader *reader)
{
    struct str text;
    double v = 0;
    if (jr_peek(reader) != JR_STRING)
        jr_f64(reader, &v);
    else if (jr_str(reader, &text) && !num_parse_f64(text, &v, NULL))
        jr_fail(reader, "\"%.*s\" is not a valid number", STR_ARG(text));
    return v;
}

static int64_t read_seconds_as_ms(struct json_reader *reader)
{
    /* Adding 0.5 rounds a positive time. The bounds are those of int64_t, and also reject NaN. */
    const double ms = read_number(reader) * 1000 + 0.5;
    if (ms > -0x1p63 && ms < 0x1p63)
        return (int64_t)ms;
    jr_fail(reader, "the timestamp is out of range");
    return 0;
}

static void *read_object(struct converter *converter, const ProtobufCMessageDescriptor *type);

/* Reads an array of objects, and returns the array of pointers to their messages. */
static void *read_objects(struct converter *converter, const ProtobufCMessageDescriptor *type,
                          size_t *n)
{
    void **v = NULL;
    size_t capacity = 0;
    *n = 0;
    jr_array(&converter->reader);
    while (jr_element(&converter->reader)) {
        ARENA_RESERVE(&converter->arena, v, capacity, *n + 1);
        v[*n] = read_object(converter, type);
        (*n)++;
    }
    return v;
}

/* Reads a rule. Its "type" member may come last, so a copy of the reader looks ahead. */
static Thanos__Rule *read_rule(struct converter *converter)
{
    struct json_reader ahead = converter->reader;
    struct str key, type = STR_EMPTY;
    jr_object(&ahead);
    while (jr_member(&ahead, &key))
        if (str_eq(key, STR("type")))
            jr_str(&ahead, &type);
        else
            jr_skip(&ahead);

    Thanos__Rule *rule = proto_new(&converter->arena, &thanos__rule__descriptor);
    if (str_eq(type, STR("alerting"))) {
        rule->kind_case = THANOS__RULE__KIND_ALERTING;
        rule->alerting = read_object(converter, &thanos__alerting_rule__descriptor);
    } else {
        rule->kind_case = THANOS__RULE__KIND_RECORDING;
        rule->recording = read_object(converter, &thanos__recording_rule__descriptor);
    }
    return rule;
}

/* Reads the next JSON value into the member of the message that the field describes. */
static void read_field(struct converter *converter, const struct schema_field *field, char *message)
{
    void *member = message + field->offset;
    struct str text = STR_EMPTY;
    struct labels labels;
    switch (field->kind) {
    case TEXT:
        jr_str(&converter->reader, &text);
        *(ProtobufCBinaryData *)member = proto_from_str(text);
        break;
    case INTEGER:
        jr_i64(&converter->reader, member);
        break;
    case NUMBER:
        *(double *)member = read_number(&converter->reader);
        break;
    case SECONDS:
        *(int64_t *)member = read_seconds_as_ms(&converter->reader);
        break;
    case TIME:
        *(Thanos__Timestamp **)member = read_time(converter);
        break;
    case LABELS:
    case EXTENDED_LABELS:
        labels_read_json(&converter->reader, &converter->arena, &labels);
        *(Thanos__ZLabelSet **)member = field->kind == EXTENDED_LABELS
                                            ? with_external_labels(converter, labels)
                                            : proto_from_labels(&converter->arena, labels);
        break;
    case WORD:
        jr_str(&converter->reader, &text);
        for (int i = 0; field->words[i]; i++)
            if (str_eq(text, str_c(field->words[i])))
                *(int *)member = i;
        break;
    case OBJECT:
        *(void **)member = read_object(converter, field->type);
        break;
    case OBJECTS:
        *(void **)member =
            read_objects(converter, field->type, (void *)(message + field->count_offset));
        break;
    }
}

/* Returns the message for the next JSON object. It is incomplete if the reader has failed. */
static void *read_object(struct converter *converter, const ProtobufCMessageDescriptor *type)
{
    if (type == &thanos__rule__descriptor)
        return read_rule(converter);
    const struct message_schema *schema = metadata_api_schema(type);
    const struct schema_field *const end = schema->fields + schema->n;
    char *message = proto_new(&converter->arena, type);
    for (const struct schema_field *field = schema->fields; field < end; field++)
        if (field->kind == WORD)
            *(int *)(void *)(message + field->offset) = field->default_value;

    struct str key;
    jr_object(&converter->reader);
    while (jr_member(&converter->reader, &key)) {
        const struct schema_field *field = schema->fields;
        while (field < end && !str_eq(key, str_c(field->name)))
            field++;
        if (field == end)
            jr_skip(&converter->reader);
        else if (!jr_take_null(&converter->reader))
            read_field(converter, field, message);
    }

    /* Older Prometheus versions omit empty label sets. */
    for (const struct schema_field *field = schema->fields; field < end; field++) {
        Thanos__ZLabelSet **set = (void *)(message + field->offset);
        if (field->kind == EXTENDED_LABELS && !*set)
            *set = proto_from_labels(&converter->arena, converter->external);
    }
    return message;
}

/* ---- complete responses ---- */

/* Sends the response unless the JSON was malformed, and frees it. */
static void send_response(struct converter *converter, const ProtobufCMessage *response)
{
    buf_reset(&converter->out);
    proto_encode(&converter->out, response);
    if (converter->reader.failed || !converter->send(converter->arg, buf_view(&converter->out)))
        converter->stopped = true;
    arena_reset(&converter->arena);
}

static void send_groups(struct converter *converter)
{
    Thanos__RulesResponse response = THANOS__RULES_RESPONSE__INIT;
    response.result_case = THANOS__RULES_RESPONSE__RESULT_GROUP;
    jr_array(&converter->reader);
    while (!converter->stopped && jr_element(&converter->reader)) {
        response.group = read_object(converter, &thanos__rule_group__descriptor);
        send_response(converter, &response.base);
    }
}

static void send_rules(struct converter *converter)
{
    struct str key;
    jr_object(&converter->reader);
    while (!converter->stopped && jr_member(&converter->reader, &key))
        if (str_eq(key, STR("groups")))
            send_groups(converter);
        else
            jr_skip(&converter->reader);
}

static void send_targets(struct converter *converter)
{
    Thanos__TargetsResponse response = THANOS__TARGETS_RESPONSE__INIT;
    response.result_case = THANOS__TARGETS_RESPONSE__RESULT_TARGETS;
    response.targets = read_object(converter, &thanos__target_discovery__descriptor);
    send_response(converter, &response.base);
}

static void send_metadata(struct converter *converter)
{
    Thanos__MetricMetadata all = THANOS__METRIC_METADATA__INIT;
    size_t capacity = 0;
    struct str metric;
    jr_object(&converter->reader);
    while (jr_member(&converter->reader, &metric)) {
        Thanos__MetricMetadata__Entry *entry =
            proto_new(&converter->arena, &thanos__metric_metadata__entry__descriptor);
        entry->key = proto_from_str(metric);
        entry->value = proto_new(&converter->arena, &thanos__meta_list__descriptor);
        entry->value->metas =
            read_objects(converter, &thanos__meta__descriptor, &entry->value->n_metas);
        ARENA_RESERVE(&converter->arena, all.entries, capacity, all.n_entries + 1);
        all.entries[all.n_entries++] = entry;
    }

    Thanos__MetricMetadataResponse response = THANOS__METRIC_METADATA_RESPONSE__INIT;
    response.result_case = THANOS__METRIC_METADATA_RESPONSE__RESULT_METADATA;
    response.metadata = &all;
    send_response(converter, &response.base);
}

static void send_exemplars(struct converter *converter)
{
    Thanos__ExemplarsResponse response = THANOS__EXEMPLARS_RESPONSE__INIT;
    response.result_case = THANOS__EXEMPLARS_RESPONSE__RESULT_DATA;
    jr_array(&converter->reader);
    while (!converter->stopped && jr_element(&converter->reader)) {
        response.data = read_object(converter, &thanos__exemplar_data__descriptor);
        send_response(converter, &response.base);
    }
}

/* Sends the statistics under the empty tenant name. */
static void send_statistics(struct converter *converter)
{
    Thanos__TenantStatistics__Entry entry = THANOS__TENANT_STATISTICS__ENTRY__INIT;
    Thanos__TenantStatistics__Entry *entries[] = { &entry };
    entry.value = read_object(converter, &thanos__statistics__descriptor);

    Thanos__TenantStatistics tenants = THANOS__TENANT_STATISTICS__INIT;
    tenants.entries = entries;
    tenants.n_entries = ARRAY_LEN(entries);

    Thanos__TSDBStatisticsResponse response = THANOS__TSDBSTATISTICS_RESPONSE__INIT;
    response.statistics = &tenants;
    send_response(converter, &response.base);
}

bool metadata_api_send(enum metadata_api api, struct str data, struct labels external,
                       store_send *send, void *arg, struct err *err)
{
    static void (*const senders[METADATA_APIS])(struct converter *) = {
        [METADATA_API_RULES] = send_rules,           [METADATA_API_TARGETS] = send_targets,
        [METADATA_API_METADATA] = send_metadata,     [METADATA_API_EXEMPLARS] = send_exemplars,
        [METADATA_API_STATISTICS] = send_statistics,
    };
    struct converter converter = { .external = external, .send = send, .arg = arg };
    arena_init(&converter.arena, ARENA_NO_LIMIT);
    json_reader_init(&converter.reader, data, &converter.arena);

    senders[api](&converter);
    bool ok = converter.stopped && !converter.reader.failed
                  ? err_set(err, ERR_CANCELLED, "the client has gone")
                  : jr_finish(&converter.reader, err);
    buf_deinit(&converter.out);
    arena_deinit(&converter.arena);
    return ok;
}
