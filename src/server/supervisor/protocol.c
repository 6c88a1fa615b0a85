/* Encodes and decodes the messages that have nested fields. */
#include "server/supervisor/protocol.h"

#include "base/utf8.h"
#include "base/wire/pb.h"

enum { ALERTS_GROUP = 1, ALERTS_ALERT, ALERTS_COMPLETE };
enum {
    ALERT_LABEL = 1,
    ALERT_ANNOTATION,
    ALERT_GENERATOR_URL,
    ALERT_STARTS_MS,
    ALERT_ENDS_MS,
    ALERT_PENDING,
    ALERT_ACTIVE,
    ALERT_INTERVAL_MS,
    ALERT_NO_DATA,
    ALERT_GRACE_MS,
    ALERT_FIELDS
};

/* The end of the year 9999, the last time that RFC 3339 can express. */
#define TIME_MS_MAX INT64_C(253402300799999)

/* Reads a repeated field of { 1 name, 2 value } into pairs and returns the number of pairs. Pairs
 * without a name are left out. */
static size_t read_pairs(struct arena *a, struct str message, uint32_t field, struct label **pairs)
{
    struct pb_reader reader;
    struct pb_field fields[3];
    struct str pair;
    size_t n = 0;

    *pairs = arena_alloc_array(a, pb_count(message, field), sizeof **pairs);
    pb_reader_init(&reader, message);
    while (pb_next_bytes(&reader, field, &pair))
        if (pb_last_fields(pair, fields, ARRAY_LEN(fields)) && fields[1].bytes.n)
            (*pairs)[n++] =
                (struct label){ utf8_repair(a, fields[1].bytes), utf8_repair(a, fields[2].bytes) };
    return n;
}

static struct labels read_labels(struct arena *a, struct str message, uint32_t field)
{
    struct label *pairs;
    size_t n = read_pairs(a, message, field, &pairs);
    return labels_normalize(pairs, n);
}

/* Unlike a label, an annotation may have an empty value, so a sorted set is kept as it is. */
static struct labels read_annotations(struct arena *a, struct str message)
{
    struct label *pairs;
    size_t n = read_pairs(a, message, ALERT_ANNOTATION, &pairs);
    for (size_t i = 1; i < n; i++)
        if (str_cmp(pairs[i - 1].name, pairs[i].name) >= 0)
            return labels_normalize(pairs, n);
    return (struct labels){ pairs, n };
}

/* ---- alerts ---- */

void protocol_alerts_begin(struct buf *out, uint64_t group)
{
    pb_write_u64(out, ALERTS_GROUP, group);
}

void protocol_alerts_write(struct buf *out, const struct alert_spec *alert)
{
    size_t mark = pb_begin(out, ALERTS_ALERT);
    labels_write_pb(out, ALERT_LABEL, alert->labels);
    labels_write_pb(out, ALERT_ANNOTATION, alert->annotations);
    pb_write_str(out, ALERT_GENERATOR_URL, alert->generator_url);
    pb_write_i64(out, ALERT_STARTS_MS, wire_time_to_ms(alert->starts_at));
    pb_write_i64(out, ALERT_ENDS_MS, wire_time_to_ms(alert->ends_at));
    pb_write_bool(out, ALERT_PENDING, alert->pending);
    pb_write_bool(out, ALERT_ACTIVE, alert->active);
    pb_write_u64(out, ALERT_INTERVAL_MS, alert->interval_ms);
    if (alert->no_data) {
        pb_write_bool(out, ALERT_NO_DATA, true);
        pb_write_u64(out, ALERT_GRACE_MS, alert->grace_ms);
    }
    pb_end(out, mark);
}

void protocol_alerts_end(struct buf *out)
{
    pb_write_bool(out, ALERTS_COMPLETE, true);
}

static bool read_time(const struct pb_field *field, struct wire_time *time)
{
    const int64_t ms = pb_i64(field);
    if (ms < 0 || ms > TIME_MS_MAX)
        return false;
    *time = wire_time_from_ms(ms);
    return true;
}

static bool read_alert(struct arena *a, struct str message, struct alert_spec *out)
{
    struct pb_field fields[ALERT_FIELDS];
    if (!pb_last_fields(message, fields, ARRAY_LEN(fields)))
        return false;

    *out = (struct alert_spec){ .labels = read_labels(a, message, ALERT_LABEL),
                                .annotations = read_annotations(a, message),
                                .generator_url = utf8_repair(a, fields[ALERT_GENERATOR_URL].bytes),
                                .interval_ms = (uint32_t)pb_u64(&fields[ALERT_INTERVAL_MS]),
                                .no_data = pb_bool(&fields[ALERT_NO_DATA]),
                                .grace_ms = (uint32_t)pb_u64(&fields[ALERT_GRACE_MS]),
                                .pending = pb_bool(&fields[ALERT_PENDING]),
                                .active = pb_bool(&fields[ALERT_PENDING]) ||
                                          pb_bool(&fields[ALERT_ACTIVE]) };
    return out->labels.n && read_time(&fields[ALERT_STARTS_MS], &out->starts_at) &&
           read_time(&fields[ALERT_ENDS_MS], &out->ends_at);
}

struct group_alerts protocol_alerts_read(struct arena *a, struct str message)
{
    struct group_alerts result = { 0 };
    struct pb_reader reader;
    struct pb_field field;
    size_t capacity = 0;

    pb_reader_init(&reader, message);
    while (pb_next(&reader, &field)) {
        struct alert_spec alert;
        if (field.number == ALERTS_GROUP) {
            result.group = pb_u64(&field);
        } else if (field.number == ALERTS_COMPLETE) {
            result.complete = pb_bool(&field);
        } else if (field.number == ALERTS_ALERT && field.type == PB_LEN &&
                   read_alert(a, field.bytes, &alert)) {
            ARENA_RESERVE(a, result.alerts, capacity, result.alerts_count + 1);
            result.alerts[result.alerts_count++] = alert;
        } else {
            result.invalid_count++;
        }
    }
    return result;
}

/* ---- status ---- */

enum { CONDITIONS_UNDECIDED = BUILTIN_KINDS + 1 };

void protocol_conditions_write(struct buf *out, const struct builtin_conditions *conditions)
{
    for (uint32_t kind = 0; kind < BUILTIN_KINDS; kind++)
        pb_write_str(out, kind + 1, conditions->text[kind]);
    pb_write_u64(out, CONDITIONS_UNDECIDED, conditions->undecided);
}

struct builtin_conditions protocol_conditions_read(struct arena *a, struct str message)
{
    struct builtin_conditions conditions = { 0 };
    struct pb_field fields[CONDITIONS_UNDECIDED + 1];
    if (!pb_last_fields(message, fields, ARRAY_LEN(fields)))
        return conditions;

    for (size_t kind = 0; kind < BUILTIN_KINDS; kind++)
        conditions.text[kind] = utf8_repair(a, fields[kind + 1].bytes);
    conditions.undecided = (uint32_t)pb_u64(&fields[CONDITIONS_UNDECIDED]);
    return conditions;
}

struct str_list protocol_strings_read(struct arena *a, struct str message, uint32_t field)
{
    struct str *values = arena_alloc_array(a, pb_count(message, field), sizeof *values), value;
    struct pb_reader reader;
    size_t n = 0;

    pb_reader_init(&reader, message);
    while (pb_next_bytes(&reader, field, &value))
        values[n++] = arena_str(a, value);
    return (struct str_list){ values, n };
}

/* ---- memory ---- */

enum { DEMAND_FIELD_RECLAIMABLE = 1, DEMAND_FIELD_WANTED, DEMAND_FIELDS };

bool protocol_demand_update(struct memory_policy *memory, struct memory_demand *reported,
                            struct buf *out)
{
    const struct memory_demand demand = memory_get_demand(memory);
    if (demand.reclaimable_bytes == reported->reclaimable_bytes &&
        demand.wanted_bytes == reported->wanted_bytes)
        return false;

    *reported = demand;
    pb_write_u64(out, DEMAND_FIELD_RECLAIMABLE, demand.reclaimable_bytes);
    pb_write_u64(out, DEMAND_FIELD_WANTED, demand.wanted_bytes);
    return true;
}

struct memory_demand protocol_demand_read(struct str payload)
{
    struct pb_field fields[DEMAND_FIELDS];
    (void)pb_last_fields(payload, fields, ARRAY_LEN(fields));
    return (struct memory_demand){ .reclaimable_bytes = pb_u64(&fields[DEMAND_FIELD_RECLAIMABLE]),
                                   .wanted_bytes = pb_u64(&fields[DEMAND_FIELD_WANTED]) };
}
