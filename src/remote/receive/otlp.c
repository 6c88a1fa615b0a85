/* Stores an OTLP ExportMetricsServiceRequest.
 *
 * A request is a tree of resources, scopes, metrics and data points. The receiver walks the
 * encoded message in place and appends to one batch as it goes; no decoded copy is built. decode()
 * reads the singular fields of a message into named slots by means of a table. The four kinds of
 * data point number their fields differently but share the slots, so one code path reads them all.
 *
 * The labels of a series come from three layers. From the weakest to the strongest, they are:
 *
 *   1. the resource attributes that the configuration promotes,
 *   2. the attributes of the data point,
 *   3. job and instance, the scope, the type, the unit and the name, and le or quantile.
 *
 * A data point, metric, scope or resource that cannot be stored is dropped and reported, and the
 * rest is kept. Only a malformed or oversized request and a temporary error reject everything.
 * Every step charges the batch for the text that it reads, which bounds time and memory
 * (REMOTE_EXPANDED_BYTES_MAX).
 *
 * A request is handled on one thread. Any number of requests may run at once. */
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "model/sample.h"
#include "model/storage/exemplar_order.h"
#include "remote/receive/batch_int.h"
#include "remote/receive/otlp_int.h"
#include "remote/receive/otlp_totals_int.h"
#include "remote/receive/receiver_int.h"

#include <math.h>

#define ATTRIBUTES_MAX      1024 /* of one message */
#define EXEMPLARS_MAX       1024 /* of one data point; further ones are ignored */
#define EXEMPLAR_RUNES_MAX  128  /* of all labels of an exemplar, as OpenMetrics specifies */
#define INFO_INTERVALS_MAX  10000
#define LOOKBACK_DEFAULT_MS (5 * 60 * 1000)
#define ZERO_THRESHOLD      1e-128 /* for a data point without its own, as in Prometheus */

enum { TEMPORALITY_DELTA = 1, TEMPORALITY_CUMULATIVE = 2 };
enum { FLAG_NO_RECORDED_VALUE = 1 };

/* ---- the wire format ---- */

/* The meanings of singular fields. The members of a oneof share a slot, so the last one wins. */
enum slot {
    SLOT_IGNORED,
    SLOT_NAME,
    SLOT_TEXT, /* the description of a metric, or the version of a scope */
    SLOT_UNIT,
    SLOT_BODY, /* the nested message */
    SLOT_TEMPORALITY,
    SLOT_MONOTONIC,
    SLOT_START,
    SLOT_TIME,
    SLOT_VALUE,
    SLOT_COUNT,
    SLOT_SUM,
    SLOT_FLAGS,
    SLOT_SCALE,
    SLOT_ZERO_COUNT,
    SLOT_ZERO_THRESHOLD,
    SLOT_POSITIVE,
    SLOT_NEGATIVE,
    SLOT_OFFSET,
    SLOT_QUANTILE,
    SLOT_SPAN_ID,
    SLOT_TRACE_ID,
    SLOTS,
};

#define FIELD_NUMBERS 15
struct schema {
    struct {
        enum slot slot;
        enum pb_type type;
    } fields[FIELD_NUMBERS]; /* by field number */
};

/* The numbers of repeated fields and of the members of oneofs. */
enum {
    REQUEST_RESOURCES = 1,
    RESOURCE_SCOPES = 2,
    RESOURCE_ATTRIBUTES = 1,
    SCOPE_METRICS = 2,
    SCOPE_ATTRIBUTES = 3,
    METRIC_AS_GAUGE = 5,
    METRIC_AS_SUM = 7,
    METRIC_AS_HISTOGRAM = 9,
    METRIC_AS_EXPONENTIAL = 10,
    METRIC_AS_SUMMARY = 11,
    DATA_POINTS = 1,
    VALUE_AS_INT = 6, /* in NumberDataPoint and in Exemplar */
    HISTOGRAM_COUNTS = 6,
    HISTOGRAM_BOUNDS = 7,
    BUCKETS_COUNTS = 2,
    SUMMARY_QUANTILES = 6,
    EXEMPLAR_ATTRIBUTES = 7,
    KEY_VALUE_KEY = 1,
    KEY_VALUE_VALUE = 2,
    ANY_VALUE_STRING = 1,
};

#define BYTES(slot)  { SLOT_##slot, PB_LEN }
#define VARINT(slot) { SLOT_##slot, PB_VARINT }
#define FIXED(slot)  { SLOT_##slot, PB_I64 }

/* clang-format off */
/* ResourceMetrics and ScopeMetrics. The text is the schema URL. */
static const struct schema group_schema = { { [1] = BYTES(BODY), [3] = BYTES(TEXT) } };
static const struct schema scope_schema = { { [1] = BYTES(NAME), [2] = BYTES(TEXT) } };
static const struct schema metric_schema = { {
    [1] = BYTES(NAME), [2] = BYTES(TEXT), [3] = BYTES(UNIT),
    [METRIC_AS_GAUGE] = BYTES(BODY), [METRIC_AS_SUM] = BYTES(BODY),
    [METRIC_AS_HISTOGRAM] = BYTES(BODY), [METRIC_AS_EXPONENTIAL] = BYTES(BODY),
    [METRIC_AS_SUMMARY] = BYTES(BODY),
} };
static const struct schema data_schema = { { [2] = VARINT(TEMPORALITY), [3] = VARINT(MONOTONIC) } };
static const struct schema number_schema = { {
    [2] = FIXED(START), [3] = FIXED(TIME), [4] = FIXED(VALUE), [VALUE_AS_INT] = FIXED(VALUE),
    [8] = VARINT(FLAGS),
} };
static const struct schema histogram_schema = { {
    [2] = FIXED(START), [3] = FIXED(TIME), [4] = FIXED(COUNT), [5] = FIXED(SUM),
    [10] = VARINT(FLAGS),
} };
static const struct schema exponential_schema = { {
    [2] = FIXED(START), [3] = FIXED(TIME), [4] = FIXED(COUNT), [5] = FIXED(SUM),
    [6] = VARINT(SCALE), [7] = FIXED(ZERO_COUNT), [8] = BYTES(POSITIVE), [9] = BYTES(NEGATIVE),
    [10] = VARINT(FLAGS), [14] = FIXED(ZERO_THRESHOLD),
} };
static const struct schema summary_schema = { {
    [2] = FIXED(START), [3] = FIXED(TIME), [4] = FIXED(COUNT), [5] = FIXED(SUM),
    [8] = VARINT(FLAGS),
} };
static const struct schema buckets_schema = { { [1] = VARINT(OFFSET) } };
static const struct schema quantile_schema = { { [1] = FIXED(QUANTILE), [2] = FIXED(VALUE) } };
static const struct schema exemplar_schema = { {
    [2] = FIXED(TIME), [3] = FIXED(VALUE), [4] = BYTES(SPAN_ID), [5] = BYTES(TRACE_ID),
    [VALUE_AS_INT] = FIXED(VALUE),
} };
/* clang-format on */

/* A decoded message. The slot of an absent field is zero, including its field number. */
struct message {
    struct str encoded;
    struct pb_field slots[SLOTS];
};

/* The resource that is being read. */
struct current_resource {
    struct arena arena;
    struct otlp_labels promoted; /* layer 1 */
    struct otlp_labels identity; /* job and instance */
    int64_t first_ms, last_ms;   /* the time range of its data points */
};

struct current_metric {
    struct str name;
    struct series_metadata metadata;
    bool described; /* the metadata has been stored */
    bool delta;     /* deltas are stored unchanged */
    bool summed;    /* deltas are added to the totals of their series */
};

struct current_point {
    int64_t start_ms, time_ms;
    struct interval_value interval; /* the times and the bucket layout */
    bool stale;
    bool has_samples;           /* a sample was appended */
    struct exemplar *exemplars; /* those that are not stored yet */
    size_t exemplars_count;
};

/* The state of one request. */
struct ingest {
    const struct otlp_settings *settings;
    const struct otlp_config *config;
    struct in_batch batch;   /* batch.scratch is reset for each data point */
    struct arena *arena;     /* lasts for the request */
    struct buf text;         /* scratch space for one name or value */
    struct map info_samples; /* the samples of target_info written so far */
    struct totals_transaction totals;
    uint64_t stored_points, dropped_points;
    uint64_t storage_rejections;
    bool has_non_cumulative; /* A metric has delta or unspecified temporality. */

    /* The position in the tree. */
    struct current_resource resource;
    struct otlp_labels scope; /* the otel_scope_* labels */
    struct current_metric metric;
    struct current_point point;

    /* Hashes for the identity of an OTLP stream. Each includes the one before it. */
    uint64_t resource_hash, scope_hash, metric_hash;

    /* The current series. One data point can have several. */
    struct otlp_labels labels;
    series_ref ref;
};

/* Reports an error in a part of the request. Always returns false. */
static bool PRINTF_LIKE(2, 3) reject(struct ingest *ingest, const char *format, ...)
{
    struct err err;
    va_list args;
    va_start(args, format);
    err_vset(&err, ERR_INVALID, format, args);
    va_end(args);

    (void)in_batch_problem(&ingest->batch, 400, "%s", err.text);
    return false;
}

static bool reject_encoding(struct ingest *ingest)
{
    ingest->batch.partial = false;
    return reject(ingest, "proto: illegal wireType or unexpected EOF");
}

/* Returns whether the rest of the request can be stored after a step has failed. */
static bool may_continue(const struct ingest *ingest)
{
    return ingest->batch.partial && ingest->batch.status < 500;
}

/* Reads the singular fields of a message and checks the framing of all its fields. Unknown fields
 * and fields of the wrong wire type are ignored. */
static bool decode(struct ingest *ingest, struct str encoded, const struct schema *schema,
                   struct message *message)
{
    struct pb_reader reader;
    *message = (struct message){ .encoded = encoded };
    pb_reader_init(&reader, encoded);

    for (struct pb_field field; pb_next(&reader, &field);)
        if (field.number < FIELD_NUMBERS && field.type == schema->fields[field.number].type)
            message->slots[schema->fields[field.number].slot] = field;
    return !reader.failed || reject_encoding(ingest);
}

/* Calls visit for each nested message with the given field number, until one call fails. */
static bool visit_each(struct ingest *ingest, struct str encoded, uint32_t number,
                       bool (*visit)(struct ingest *, struct str))
{
    struct pb_reader reader;
    pb_reader_init(&reader, encoded);

    for (struct str nested; pb_next_bytes(&reader, number, &nested);)
        if (!visit(ingest, nested))
            return false;
    return !reader.failed || reject_encoding(ingest);
}

static int64_t milliseconds(const struct message *message, enum slot slot)
{
    return pb_i64(&message->slots[slot]) / 1000000;
}

static double number_value(const struct message *message)
{
    const struct pb_field *field = &message->slots[SLOT_VALUE];
    return field->number == VALUE_AS_INT ? (double)pb_i64(field) : pb_f64(field);
}

/* The values of a repeated numeric field, as raw bits. */
struct numbers {
    uint64_t *v;
    size_t n, capacity;
};

static bool numbers_push(struct ingest *ingest, struct numbers *list, uint64_t bits)
{
    if (list->n == REMOTE_BUCKETS_MAX)
        return reject(ingest, "more than %d buckets in one histogram", REMOTE_BUCKETS_MAX);
    ARENA_RESERVE(&ingest->batch.scratch, list->v, list->capacity, list->n + 1);
    list->v[list->n++] = bits;
    return true;
}

/* Reads a repeated field of varints or 64-bit values, packed or not, into the scratch arena. */
static bool read_numbers(struct ingest *ingest, struct str encoded, uint32_t number,
                         enum pb_type type, struct numbers *list)
{
    struct pb_reader reader;
    bool ok = true, truncated = false;
    *list = (struct numbers){ 0 };
    pb_reader_init(&reader, encoded);

    for (struct pb_field field; ok && !truncated && pb_next(&reader, &field);) {
        if (field.number != number)
            continue;
        if (field.type == type) {
            ok = numbers_push(ingest, list, field.value);
        } else if (field.type == PB_LEN && type == PB_VARINT) {
            for (uint64_t v; ok && pb_packed_varint(&field.bytes, &v, &truncated);)
                ok = numbers_push(ingest, list, v);
        } else if (field.type == PB_LEN) {
            truncated = field.bytes.n % 8 != 0;
            for (size_t at = 0; ok && at + 8 <= field.bytes.n; at += 8)
                ok = numbers_push(ingest, list, get_le64((const uint8_t *)field.bytes.p + at));
        }
    }
    return ok && (!truncated || reject_encoding(ingest)) &&
           in_batch_spend(&ingest->batch, list->n * COST_BUCKET);
}

/* ---- attributes and labels ---- */

/* Returns an AnyValue as a label value. A plain string is not copied. */
static struct str attribute_value(struct ingest *ingest, struct arena *arena, struct str any_value)
{
    struct pb_reader reader;
    struct pb_field field;
    pb_reader_init(&reader, any_value);
    if (pb_next(&reader, &field) && field.number == ANY_VALUE_STRING && field.type == PB_LEN &&
        reader.rest.n == 0)
        return utf8_repair(arena, field.bytes);

    buf_reset(&ingest->text);
    otlp_value_text(&ingest->text, any_value);
    return utf8_repair(arena, arena_str(arena, buf_view(&ingest->text)));
}

/* Attributes as pairs of text, in the order of the message. Keys are not translated yet. */
struct attributes {
    struct label *v;
    size_t n, capacity;
};

static bool read_attribute(struct ingest *ingest, struct arena *arena, struct str encoded,
                           struct label *out)
{
    if (encoded.n > REMOTE_LABEL_BYTES_MAX)
        return reject(ingest, "attribute too large: %zu bytes, the limit is %zu", encoded.n,
                      REMOTE_LABEL_BYTES_MAX);

    struct str key = STR_EMPTY, value = STR_EMPTY;
    struct pb_reader reader;
    pb_reader_init(&reader, encoded);
    for (struct pb_field field; pb_next(&reader, &field);) {
        if (field.type == PB_LEN && field.number == KEY_VALUE_KEY)
            key = field.bytes;
        else if (field.type == PB_LEN && field.number == KEY_VALUE_VALUE)
            value = field.bytes;
    }
    if (reader.failed)
        return reject_encoding(ingest);

    *out = (struct label){ utf8_repair(arena, key), attribute_value(ingest, arena, value) };
    return true;
}

static bool read_attributes(struct ingest *ingest, struct arena *arena, struct str encoded,
                            uint32_t number, struct attributes *list)
{
    struct pb_reader reader;
    *list = (struct attributes){ 0 };
    pb_reader_init(&reader, encoded);

    for (struct str pair; pb_next_bytes(&reader, number, &pair); list->n++) {
        if (list->n == ATTRIBUTES_MAX)
            return reject(ingest, "more than %d attributes", ATTRIBUTES_MAX);
        ARENA_RESERVE(arena, list->v, list->capacity, list->n + 1);
        if (!read_attribute(ingest, arena, pair, &list->v[list->n]))
            return false;

        /* Text that is used in place costs no more than the request itself. */
        size_t bytes = list->v[list->n].name.n + list->v[list->n].value.n;
        if (bytes > pair.n && !in_batch_spend(&ingest->batch, bytes))
            return false;
    }
    return !reader.failed || reject_encoding(ingest);
}

/* Returns a hash that does not depend on the order of the attributes. */
static uint64_t hash_attributes(const struct attributes *list, uint64_t seed)
{
    uint64_t hash = seed;
    for (size_t i = 0; i < list->n; i++)
        hash += str_hash(list->v[i].value, str_hash(list->v[i].name, seed));
    return hash;
}

static bool label_name(struct ingest *ingest, struct arena *arena, struct str key, struct str *name)
{
    struct err err;
    buf_reset(&ingest->text);
    if (!otlp_label_name(&ingest->text, ingest->config, key, &err))
        return reject(ingest, "%s", err.text);

    *name = str_eq(buf_view(&ingest->text), key) ? key : arena_str(arena, buf_view(&ingest->text));
    return true;
}

/* Sorts attributes by key and keeps equal keys in their order. They are usually sorted already. */
static void sort_attributes(struct attributes *list)
{
    for (size_t i = 1; i < list->n; i++) {
        const struct label moving = list->v[i];
        if (str_cmp(list->v[i - 1].name, moving.name) <= 0)
            continue;

        size_t low = 0, high = i - 1;
        while (low < high) {
            size_t middle = (low + high) / 2;
            if (str_cmp(list->v[middle].name, moving.name) <= 0)
                low = middle + 1;
            else
                high = middle;
        }
        memmove(&list->v[low + 1], &list->v[low], (i - low) * sizeof moving);
        list->v[low] = moving;
    }
}

/* Makes attributes the labels of the current series (layer 2). If escaping gives several keys the
 * same name, their values are joined with semicolons in the order of the keys. Without escaping, a
 * repeated key stays repeated, and begin_series() rejects it. */
static bool set_labels(struct ingest *ingest, struct attributes *list)
{
    struct arena *arena = &ingest->batch.scratch;
    sort_attributes(list);
    ingest->labels.n = 0;

    for (size_t i = 0; i < list->n; i++) {
        struct str name = STR_EMPTY, value = list->v[i].value;
        if (!label_name(ingest, arena, list->v[i].name, &name))
            return false;

        /* Escaping seldom changes the order, so most labels belong at the end. */
        size_t n = ingest->labels.n;
        if (n == 0 || !otlp_escapes(ingest->config->translation) ||
            str_cmp(ingest->labels.v[n - 1].name, name) < 0) {
            if (value.n > 0)
                otlp_labels_insert(&ingest->labels, n, name, value);
            continue;
        }

        const struct str parts[] = { otlp_labels_get(&ingest->labels, name), STR(";"), value };
        if (parts[0].n > 0) {
            if (!in_batch_spend(&ingest->batch, parts[0].n + value.n))
                return false;
            value = arena_concat(arena, parts, ARRAY_LEN(parts));
        }
        otlp_labels_put(&ingest->labels, name, value);
    }
    return true;
}

static struct labels current_labels(const struct ingest *ingest)
{
    return (struct labels){ ingest->labels.v, ingest->labels.n };
}

static void add_type_and_unit(struct ingest *ingest)
{
    if (!ingest->settings->type_and_unit)
        return;
    if (ingest->metric.metadata.type != SERIES_UNKNOWN)
        otlp_labels_put(&ingest->labels, STR("__type__"),
                        series_type_text(ingest->metric.metadata.type));
    if (ingest->metric.metadata.unit.n > 0)
        otlp_labels_put(&ingest->labels, STR("__unit__"), ingest->metric.metadata.unit);
}

/* ---- series ---- */

/* Names the current series after the metric and a suffix, and checks its labels. */
static bool begin_series(struct ingest *ingest, struct str suffix)
{
    const struct str parts[] = { ingest->metric.name, suffix };
    struct str name =
        suffix.n > 0 ? arena_concat(&ingest->batch.scratch, parts, 2) : ingest->metric.name;
    otlp_labels_put(&ingest->labels, STR("__name__"), name);
    ingest->ref = 0;

    /* Labels that are rejected have taken time too, and further points can repeat them. */
    if (!in_batch_spend_labels(&ingest->batch, current_labels(ingest))) {
        (void)in_batch_spend(&ingest->batch, REMOTE_LABEL_BYTES_MAX);
        return false;
    }
    if (name.n == 0)
        return reject(ingest, "invalid metric name or labels");
    /* A full set ignores further labels, so it may be incomplete. */
    if (ingest->labels.n == OTLP_LABELS_MAX)
        return reject(ingest, "more than %d labels in one series", OTLP_LABELS_MAX);
    for (size_t i = 1; i < ingest->labels.n && !otlp_escapes(ingest->config->translation); i++)
        if (str_eq(ingest->labels.v[i - 1].name, ingest->labels.v[i].name))
            return reject(ingest, "label name %s is not unique: invalid sample",
                          go_quoted(ingest->labels.v[i].name).text);
    return true;
}

/* Handles the result of an append to the current series. The first series of a metric that the
 * storage accepts gets the metadata. */
static bool finish_append(struct ingest *ingest, enum append_status status)
{
    if (status != APPEND_OK) {
        ingest->ref = 0;
        ingest->storage_rejections++;
        return in_batch_rejected(&ingest->batch, status, current_labels(ingest));
    }
    if (!ingest->metric.described)
        (void)append_metadata(ingest->batch.appender, ingest->ref, &ingest->metric.metadata);
    ingest->metric.described = true;
    ingest->point.has_samples = true;
    return true;
}

/* Appends a number, or a histogram if h is not NULL, to the current series. */
static enum append_status append_to_series(struct ingest *ingest, int64_t start_ms, int64_t time_ms,
                                           double number, const struct int_histogram *h)
{
    const struct labels labels = current_labels(ingest);
    if (!h)
        return in_batch_sample(&ingest->batch, &ingest->ref, &labels, start_ms, time_ms, number);

    struct histogram_message sample = { .t = time_ms, .start = start_ms, .h = *h };
    return in_batch_histogram(&ingest->batch, &ingest->ref, &labels, &sample);
}

/* Adds a delta to the total of the current series, and appends the total. */
static bool append_total(struct ingest *ingest, double number, const struct int_histogram *h)
{
    struct err *detail = &ingest->batch.appender->detail;
    struct interval_value value = ingest->point.interval;
    value.number = number;
    value.histogram = h;
    if (h && !int_histogram_check(h, detail))
        return finish_append(ingest, APPEND_BAD_HISTOGRAM);

    const enum totals_result result =
        otlp_totals_add(&ingest->totals, &ingest->batch.scratch, current_labels(ingest), &value);
    if (result == TOTALS_ADDED) {
        const enum append_status status =
            append_to_series(ingest, value.start_ns / 1000000, value.end_ns / 1000000, value.number,
                             value.histogram);
        if (status == APPEND_OK)
            otlp_totals_accept(&ingest->totals);
        return finish_append(ingest, status);
    }

    /* Adding a histogram takes time even if nothing is appended. */
    const struct int_histogram *sum = value.histogram;
    const size_t buckets = sum ? sum->positive.deltas_count + sum->negative.deltas_count : 0;
    if (!in_batch_spend(&ingest->batch, COST_ITEM + buckets * COST_BUCKET))
        return false;
    if (result != TOTALS_FULL)
        return true;

    err_set(detail, ERR_LIMIT, "the totals of delta metrics have reached their memory limit");
    return finish_append(ingest, APPEND_SERIES_CAPPED);
}

/* Stores a value of the current data point. A staleness marker leaves a total unchanged. */
static bool append_value(struct ingest *ingest, double number, const struct int_histogram *h)
{
    if (ingest->metric.summed && !ingest->point.stale)
        return append_total(ingest, number, h);
    return finish_append(ingest,
                         append_to_series(ingest, ingest->point.start_ms, ingest->point.time_ms,
                                          ingest->point.stale ? stale_nan() : number, h));
}

static bool store_float(struct ingest *ingest, struct str suffix, double value)
{
    return begin_series(ingest, suffix) && append_value(ingest, value, /*h=*/NULL);
}

/* Sets the label le or quantile. */
static void set_number_label(struct ingest *ingest, struct str name, double value)
{
    buf_reset(&ingest->text);
    num_write_f64(&ingest->text, value, 'f', -1);
    otlp_labels_put(&ingest->labels, name,
                    arena_str(&ingest->batch.scratch, buf_view(&ingest->text)));
}

/* ---- exemplars ---- */

/* Adds a trace or span ID in hexadecimal. An ID that consists of zeros means that there is none.
 * The ID replaces attributes of the same name, which are emptied so that they count toward no
 * limit. */
static void add_id_label(struct arena *arena, struct attributes *list, struct str name,
                         struct str id)
{
    size_t zeros = 0;
    while (zeros < id.n && id.p[zeros] == 0)
        zeros++;
    if (zeros == id.n)
        return;

    for (size_t i = 0; i < list->n; i++)
        if (str_eq(list->v[i].name, name))
            list->v[i] = (struct label){ STR_EMPTY, STR_EMPTY };

    char *hex = arena_alloc_array(arena, id.n, 2);
    for (size_t i = 0; i < id.n; i++) {
        hex[2 * i] = "0123456789abcdef"[(unsigned char)id.p[i] >> 4];
        hex[2 * i + 1] = "0123456789abcdef"[id.p[i] & 15];
    }
    ARENA_RESERVE(arena, list->v, list->capacity, list->n + 1);
    list->v[list->n++] = (struct label){ name, str_of(hex, 2 * id.n) };
}

/* The labels of an exemplar are its IDs, and its attributes if all of them fit the length limit. */
static bool read_exemplar(struct ingest *ingest, struct str encoded, struct exemplar *out)
{
    struct arena *arena = &ingest->batch.scratch;
    struct message message;
    struct attributes list;
    if (!decode(ingest, encoded, &exemplar_schema, &message) ||
        !read_attributes(ingest, arena, encoded, EXEMPLAR_ATTRIBUTES, &list))
        return false;

    size_t attributes_count = list.n, runes = 0;
    add_id_label(arena, &list, STR("trace_id"), message.slots[SLOT_TRACE_ID].bytes);
    add_id_label(arena, &list, STR("span_id"), message.slots[SLOT_SPAN_ID].bytes);
    for (size_t i = 0; i < list.n; i++)
        runes += utf8_count(list.v[i].name) + utf8_count(list.v[i].value);

    *out = (struct exemplar){
        .value = number_value(&message),
        .t = milliseconds(&message, SLOT_TIME),
        .has_t = true,
    };
    /* The IDs follow the attributes in the list, so starting there omits the attributes. */
    size_t first = runes > EXEMPLAR_RUNES_MAX ? attributes_count : 0;
    if (first < list.n)
        out->labels = labels_normalize(list.v + first, list.n - first);
    return in_batch_spend(&ingest->batch, list.n * COST_LABEL);
}

static bool read_exemplars(struct ingest *ingest, struct str point, uint32_t number)
{
    struct pb_reader reader;
    size_t capacity = 0;
    pb_reader_init(&reader, point);

    struct str encoded;
    while (ingest->point.exemplars_count < EXEMPLARS_MAX &&
           pb_next_bytes(&reader, number, &encoded)) {
        ARENA_RESERVE(&ingest->batch.scratch, ingest->point.exemplars, capacity,
                      ingest->point.exemplars_count + 1);
        struct exemplar *exemplar = &ingest->point.exemplars[ingest->point.exemplars_count++];
        if (!read_exemplar(ingest, encoded, exemplar))
            return false;
    }
    return true;
}

/* Stores the pending exemplars with the current series, up to the first one above `bound`. An
 * exemplar that the storage rejects is dropped silently. The storage accepts only ascending times,
 * so the exemplars are sorted, and one from the distant future is left out. */
static bool store_exemplars(struct ingest *ingest, double bound)
{
    /* The comparison is negated so that an exemplar with the value NaN is stored too. */
    struct current_point *point = &ingest->point;
    size_t count = 0;
    while (count < point->exemplars_count && !(point->exemplars[count].value > bound))
        count++;
    exemplars_sort(point->exemplars, count);
    point->exemplars_count -= count;

    for (size_t i = 0; i < count; i++) {
        const struct exemplar *exemplar = point->exemplars++;
        if (!in_batch_spend_exemplar(&ingest->batch, current_labels(ingest)))
            return false;
        if (ingest->ref && exemplar->t <= ingest->batch.latest &&
            append_exemplar(ingest->batch.appender, ingest->ref, exemplar) == APPEND_OK)
            ingest->batch.written[WRITE_EXEMPLARS]++;
    }
    return true;
}

/* ---- data points ---- */

static bool store_number(struct ingest *ingest, const struct message *point)
{
    return store_float(ingest, STR_EMPTY, number_value(point)) && store_exemplars(ingest, HUGE_VAL);
}

/* Completes a native histogram that has its buckets already, and stores it. */
static bool store_native(struct ingest *ingest, const struct message *point, struct int_histogram h)
{
    h.hint = ingest->metric.delta ? RESET_GAUGE : RESET_UNKNOWN;
    h.count = pb_u64(&point->slots[SLOT_COUNT]);
    h.sum = pb_f64(&point->slots[SLOT_SUM]);
    if (ingest->point.stale) {
        h.sum = stale_nan();
        h.count = 0;
        h.zero_count = 0;
        h.zero_threshold = 0;
        h.positive = (struct int_side){ 0 };
        h.negative = (struct int_side){ 0 };
    }
    return begin_series(ingest, STR_EMPTY) && append_value(ingest, /*number=*/0, &h) &&
           store_exemplars(ingest, HUGE_VAL);
}

static bool store_bucket(struct ingest *ingest, double bound, uint64_t cumulative_count)
{
    set_number_label(ingest, STR("le"), bound);
    return store_float(ingest, STR("_bucket"), (double)cumulative_count) &&
           store_exemplars(ingest, bound);
}

static bool store_sum(struct ingest *ingest, const struct message *point)
{
    return store_float(ingest, STR("_sum"), pb_f64(&point->slots[SLOT_SUM]));
}

static bool store_count(struct ingest *ingest, const struct message *point)
{
    return store_float(ingest, STR("_count"), (double)pb_u64(&point->slots[SLOT_COUNT]));
}

/* Stores a histogram with explicit bounds, as a native histogram or as classic series. */
static bool store_histogram(struct ingest *ingest, const struct message *point)
{
    struct arena *arena = &ingest->batch.scratch;
    struct numbers counts, bounds;
    if (!read_numbers(ingest, point->encoded, HISTOGRAM_COUNTS, PB_I64, &counts) ||
        !read_numbers(ingest, point->encoded, HISTOGRAM_BOUNDS, PB_I64, &bounds))
        return false;

    if (ingest->metric.summed && bounds.n > 0)
        ingest->point.interval.layout =
            str_hash(str_of((const char *)bounds.v, bounds.n * sizeof *bounds.v), 0);

    if (ingest->config->convert_histograms_to_nhcb) {
        double *values = arena_alloc_array(arena, bounds.n, sizeof *values);
        for (size_t i = 0; i < bounds.n; i++)
            values[i] = f64_from_bits(bounds.v[i]);
        const struct int_histogram h = {
            .schema = HISTOGRAM_SCHEMA_CUSTOM,
            .positive = otlp_buckets(arena, counts.v, counts.n, /*offset=*/0, /*down=*/0,
                                     /*exponential=*/false),
            .custom_values = bounds.n > 0 ? values : NULL,
            .custom_values_count = bounds.n,
        };
        return store_native(ingest, point, h);
    }

    /* The sum is optional. The slot of an absent field has the field number 0. */
    const bool has_sum = point->slots[SLOT_SUM].number != 0;
    bool ok = (!has_sum || store_sum(ingest, point)) && store_count(ingest, point);
    uint64_t cumulative = 0;
    for (size_t i = 0; ok && i < bounds.n && i < counts.n; i++) {
        const double bound = f64_from_bits(bounds.v[i]);
        cumulative += counts.v[i];
        ok = store_bucket(ingest, bound, cumulative);
        if (bound == HUGE_VAL) /* As in Prometheus, this takes the place of the implicit bucket. */
            return ok;
    }
    return ok && store_bucket(ingest, HUGE_VAL, pb_u64(&point->slots[SLOT_COUNT]));
}

/* Reads the positive or negative buckets of a point, and halves their resolution `down` times. */
static bool read_side(struct ingest *ingest, struct str encoded, int32_t down,
                      struct int_side *side)
{
    struct message message;
    struct numbers counts;
    if (!decode(ingest, encoded, &buckets_schema, &message) ||
        !read_numbers(ingest, encoded, BUCKETS_COUNTS, PB_VARINT, &counts))
        return false;

    int32_t offset = (int32_t)pb_s64(&message.slots[SLOT_OFFSET]);
    *side = otlp_buckets(&ingest->batch.scratch, counts.v, counts.n, offset, down,
                         /*exponential=*/true);
    return true;
}

/* The scale of OTLP is the schema of Prometheus. Finer scales than it supports are reduced. */
static bool store_exponential(struct ingest *ingest, const struct message *point)
{
    int32_t scale = (int32_t)pb_s64(&point->slots[SLOT_SCALE]);
    if (scale < HISTOGRAM_SCHEMA_MIN)
        return reject(ingest,
                      "cannot convert exponential to native histogram. Scale must be >= %d, was %d",
                      HISTOGRAM_SCHEMA_MIN, scale);

    const double zero_threshold = pb_f64(&point->slots[SLOT_ZERO_THRESHOLD]);
    struct int_histogram h = {
        .schema = min_int(scale, HISTOGRAM_SCHEMA_MAX),
        .zero_threshold = zero_threshold > 0 ? zero_threshold : ZERO_THRESHOLD,
        .zero_count = pb_u64(&point->slots[SLOT_ZERO_COUNT]),
    };
    return read_side(ingest, point->slots[SLOT_POSITIVE].bytes, scale - h.schema, &h.positive) &&
           read_side(ingest, point->slots[SLOT_NEGATIVE].bytes, scale - h.schema, &h.negative) &&
           store_native(ingest, point, h);
}

static bool store_quantile(struct ingest *ingest, struct str encoded)
{
    struct message message;
    if (!decode(ingest, encoded, &quantile_schema, &message))
        return false;
    set_number_label(ingest, STR("quantile"), pb_f64(&message.slots[SLOT_QUANTILE]));
    return store_float(ingest, STR_EMPTY, number_value(&message));
}

static bool store_summary(struct ingest *ingest, const struct message *point)
{
    return store_sum(ingest, point) && store_count(ingest, point) &&
           visit_each(ingest, point->encoded, SUMMARY_QUANTILES, store_quantile);
}

/* How each kind of metric is read and stored. */
static const struct metric_format {
    enum otlp_kind kind;
    enum series_type type;
    bool has_temporality;
    const struct schema *point_schema;
    uint32_t attributes_field, exemplars_field; /* 0 if exemplars are not stored */
    bool (*store)(struct ingest *in, const struct message *point);
} metric_formats[FIELD_NUMBERS] = {
    [METRIC_AS_GAUGE] = { OTLP_GAUGE, SERIES_GAUGE, false, &number_schema, 7, 0, store_number },
    [METRIC_AS_SUM] = { OTLP_SUM, SERIES_GAUGE, true, &number_schema, 7, 5, store_number },
    [METRIC_AS_HISTOGRAM] = { OTLP_HISTOGRAM, SERIES_TYPE_HISTOGRAM, true, &histogram_schema, 9, 8,
                              store_histogram },
    [METRIC_AS_EXPONENTIAL] = { OTLP_EXPONENTIAL, SERIES_TYPE_HISTOGRAM, true, &exponential_schema,
                                1, 11, store_exponential },
    [METRIC_AS_SUMMARY] = { OTLP_SUMMARY, SERIES_SUMMARY, false, &summary_schema, 7, 0,
                            store_summary },
};

/* Decodes one data point, builds its labels from the three layers, and stores its series. */
static bool ingest_point(struct ingest *ingest, const struct metric_format *format,
                         struct str encoded)
{
    struct message point;
    struct attributes attributes;
    arena_reset(&ingest->batch.scratch);
    ingest->point.exemplars = NULL;
    ingest->point.exemplars_count = 0;
    if (!decode(ingest, encoded, format->point_schema, &point) ||
        !read_attributes(ingest, &ingest->batch.scratch, encoded, format->attributes_field,
                         &attributes) ||
        !set_labels(ingest, &attributes) ||
        (format->exemplars_field && !read_exemplars(ingest, encoded, format->exemplars_field)))
        return false;

    otlp_labels_merge(&ingest->labels, &ingest->resource.promoted, /*replace=*/false);
    otlp_labels_merge(&ingest->labels, &ingest->resource.identity, /*replace=*/true);
    otlp_labels_merge(&ingest->labels, &ingest->scope, /*replace=*/true);
    add_type_and_unit(ingest);

    ingest->point.start_ms = milliseconds(&point, SLOT_START);
    ingest->point.time_ms = milliseconds(&point, SLOT_TIME);
    ingest->point.stale = pb_u64(&point.slots[SLOT_FLAGS]) & FLAG_NO_RECORDED_VALUE;
    ingest->point.interval = (struct interval_value){ .start_ns = pb_i64(&point.slots[SLOT_START]),
                                                      .end_ns = pb_i64(&point.slots[SLOT_TIME]) };
    if (ingest->metric.summed)
        ingest->point.interval.stream = hash_attributes(&attributes, ingest->metric_hash);
    ingest->point.has_samples = false;
    const bool ok = format->store(ingest, &point);

    /* A dropped delta must not produce a sample of target_info, which would be out of order. */
    if (ingest->point.has_samples) {
        ingest->resource.first_ms = min_i64(ingest->point.time_ms, ingest->resource.first_ms);
        ingest->resource.last_ms = max_i64(ingest->point.time_ms, ingest->resource.last_ms);
    }
    return ok;
}

/* ---- metrics, scopes and resources ---- */

/* These count the data points of a part of the request as dropped. */
static bool drop_point(struct ingest *ingest, struct str)
{
    ingest->dropped_points++;
    return true;
}

static bool drop_metric(struct ingest *ingest, struct str encoded)
{
    struct message metric;
    return decode(ingest, encoded, &metric_schema, &metric) &&
           visit_each(ingest, metric.slots[SLOT_BODY].bytes, DATA_POINTS, drop_point);
}

static bool drop_scope(struct ingest *ingest, struct str encoded)
{
    return visit_each(ingest, encoded, SCOPE_METRICS, drop_metric);
}

/* Sets the name and the metadata of the current metric. */
static bool describe_metric(struct ingest *ingest, const struct message *metric,
                            enum otlp_kind kind, enum series_type type)
{
    struct arena *arena = &ingest->resource.arena;
    struct str name = metric->slots[SLOT_NAME].bytes, unit = metric->slots[SLOT_UNIT].bytes;
    struct err err;

    buf_reset(&ingest->text);
    if (!otlp_metric_name(&ingest->text, ingest->config->translation, name, unit, kind, &err))
        return reject(ingest, "%s", err.text);
    ingest->metric.name = utf8_repair(arena, arena_str(arena, buf_view(&ingest->text)));

    buf_reset(&ingest->text);
    otlp_unit_name(&ingest->text, unit);
    ingest->metric.metadata = (struct series_metadata){
        .type = type,
        .unit = arena_str(arena, buf_view(&ingest->text)),
        .help = utf8_repair(arena, metric->slots[SLOT_TEXT].bytes),
    };
    ingest->metric.described = false;
    return in_batch_spend(&ingest->batch,
                          COST_LABEL + ingest->metric.name.n + ingest->metric.metadata.help.n);
}

/* Checks the kind and the temporality of a metric, and makes it the current one. */
static bool begin_metric(struct ingest *ingest, const struct metric_format *format,
                         const struct message *metric, const struct message *data)
{
    struct str name = metric->slots[SLOT_NAME].bytes;
    if (!format->store)
        return reject(ingest,
                      "could not get aggregation temporality for %.*s as it has unsupported metric "
                      "type Empty",
                      STR_ARG(name));

    uint64_t temporality =
        format->has_temporality ? pb_u64(&data->slots[SLOT_TEMPORALITY]) : TEMPORALITY_CUMULATIVE;
    ingest->has_non_cumulative |= temporality != TEMPORALITY_CUMULATIVE;
    ingest->metric.delta = temporality == TEMPORALITY_DELTA && ingest->settings->delta;
    ingest->metric.summed = temporality == TEMPORALITY_DELTA && !ingest->metric.delta &&
                            ingest->batch.options->sums_otlp_deltas;
    if (temporality != TEMPORALITY_CUMULATIVE && !ingest->metric.delta && !ingest->metric.summed)
        return reject(ingest, "invalid temporality and type combination for metric %s",
                      go_quoted(name).text);

    ingest->metric_hash = str_hash(name, ingest->scope_hash);

    /* Prometheus has no type for deltas. */
    bool counter = format->kind == OTLP_SUM && pb_bool(&data->slots[SLOT_MONOTONIC]);
    enum series_type type = format->type;
    if (ingest->metric.delta)
        type = SERIES_UNKNOWN;
    else if (counter)
        type = SERIES_COUNTER;
    return describe_metric(ingest, metric, counter ? OTLP_COUNTER : format->kind, type);
}

static bool ingest_metric(struct ingest *ingest, struct str encoded)
{
    struct message metric, data;
    if (!decode(ingest, encoded, &metric_schema, &metric) ||
        !decode(ingest, metric.slots[SLOT_BODY].bytes, &data_schema, &data))
        return false;

    /* The field number of the body identifies the kind of metric. */
    const struct metric_format *format = &metric_formats[metric.slots[SLOT_BODY].number];
    if (!begin_metric(ingest, format, &metric, &data))
        return may_continue(ingest) && drop_metric(ingest, encoded);

    struct pb_reader points;
    pb_reader_init(&points, data.encoded);
    for (struct str point; pb_next_bytes(&points, DATA_POINTS, &point);) {
        const uint64_t rejections = ingest->storage_rejections;
        if (ingest_point(ingest, format, point) && ingest->storage_rejections == rejections)
            ingest->stored_points++;
        else if (may_continue(ingest))
            ingest->dropped_points++;
        else
            return false;
    }
    return true;
}

/* Sets the otel_scope_* labels from a ScopeMetrics message. A scope without a name has none. */
static bool read_scope_labels(struct ingest *ingest, const struct message *group)
{
    struct arena *arena = &ingest->resource.arena;
    struct message scope;
    struct attributes attributes;
    if (!decode(ingest, group->slots[SLOT_BODY].bytes, &scope_schema, &scope))
        return false;
    if (scope.slots[SLOT_NAME].bytes.n == 0)
        return true;
    if (!read_attributes(ingest, arena, scope.encoded, SCOPE_ATTRIBUTES, &attributes) ||
        !in_batch_spend(&ingest->batch, attributes.n * COST_ITEM))
        return false;

    for (size_t i = 0; i < attributes.n; i++) {
        const struct str parts[] = { STR("otel_scope_"), attributes.v[i].name };
        struct str name = STR_EMPTY;
        if (!label_name(ingest, arena, arena_concat(arena, parts, ARRAY_LEN(parts)), &name))
            return false;
        otlp_labels_put(&ingest->scope, name, attributes.v[i].value);
    }

    otlp_labels_put(&ingest->scope, STR("otel_scope_name"),
                    utf8_repair(arena, scope.slots[SLOT_NAME].bytes));
    otlp_labels_put(&ingest->scope, STR("otel_scope_version"),
                    utf8_repair(arena, scope.slots[SLOT_TEXT].bytes));
    otlp_labels_put(&ingest->scope, STR("otel_scope_schema_url"),
                    utf8_repair(arena, group->slots[SLOT_TEXT].bytes));
    return true;
}

static bool ingest_scope(struct ingest *ingest, struct str encoded)
{
    struct message group;
    ingest->scope.n = 0;
    if (!decode(ingest, encoded, &group_schema, &group))
        return false;

    ingest->scope_hash = str_hash(group.slots[SLOT_BODY].bytes, ingest->resource_hash);
    if (ingest->config->promote_scope_metadata && !read_scope_labels(ingest, &group))
        return may_continue(ingest) && drop_scope(ingest, encoded);
    return visit_each(ingest, encoded, SCOPE_METRICS, ingest_metric);
}

/* The resource attributes that identify a service. */
enum { SERVICE_NAMESPACE, SERVICE_NAME, SERVICE_INSTANCE, SERVICE_KEYS };
static const struct str service_keys[SERVICE_KEYS] = {
    STR_INIT("service.namespace"),
    STR_INIT("service.name"),
    STR_INIT("service.instance.id"),
};

/* Derives job and instance, and the promoted labels, from the attributes of a resource. */
static bool read_resource_labels(struct ingest *ingest, const struct attributes *attributes)
{
    const struct otlp_config *config = ingest->config;
    struct arena *arena = &ingest->resource.arena;
    const struct str *service[SERVICE_KEYS] = { 0 };
    ingest->resource.promoted.n = 0;
    ingest->resource.identity.n = 0;
    ingest->resource_hash = hash_attributes(attributes, 0);

    for (size_t i = 0; i < attributes->n; i++) {
        const struct label *attribute = &attributes->v[i];
        size_t key = str_index(service_keys, SERVICE_KEYS, attribute->name);
        if (key < SERVICE_KEYS && !service[key])
            service[key] = &attribute->value;

        const bool is_promoted =
            config->promote_all_resource_attributes
                ? !str_list_has(&config->ignore_resource_attributes, attribute->name)
                : str_list_has(&config->promote_resource_attributes, attribute->name);
        if (!is_promoted)
            continue;

        struct str name = STR_EMPTY;
        if (!label_name(ingest, arena, attribute->name, &name))
            return false;
        otlp_labels_put(&ingest->resource.promoted, name, attribute->value);
    }

    if (service[SERVICE_NAME] && service[SERVICE_NAMESPACE]) {
        const struct str parts[] = { *service[SERVICE_NAMESPACE], STR("/"),
                                     *service[SERVICE_NAME] };
        otlp_labels_put(&ingest->resource.identity, STR("job"),
                        arena_concat(arena, parts, ARRAY_LEN(parts)));
    } else if (service[SERVICE_NAME]) {
        otlp_labels_put(&ingest->resource.identity, STR("job"), *service[SERVICE_NAME]);
    }
    if (service[SERVICE_INSTANCE])
        otlp_labels_put(&ingest->resource.identity, STR("instance"), *service[SERVICE_INSTANCE]);
    return true;
}

/* Appends samples of 1 to the current series over the time range of the resource. They are half a
 * lookback interval apart, so that a query finds one at any time. A request often repeats a
 * resource, and a sample that it has produced already is skipped. */
static bool append_info_samples(struct ingest *ingest)
{
    int64_t lookback_ms = ingest->settings->lookback_ms;
    int64_t step_ms = (lookback_ms > 0 ? lookback_ms : LOOKBACK_DEFAULT_MS) / 2;
    int64_t least_step_ms =
        (ingest->resource.last_ms - ingest->resource.first_ms - 1) / INFO_INTERVALS_MAX + 1;
    step_ms = max_i64(step_ms, least_step_ms);

    /* A sample is identified by the hash of its labels and, in key[1], its timestamp. */
    uint64_t key[2] = { labels_nflog_hash(current_labels(ingest)) };
    const struct str key_bytes = str_of((const char *)key, sizeof key);
    ingest->point.start_ms = 0;
    ingest->point.stale = false;
    ingest->metric.summed = false;

    for (int64_t t = ingest->resource.first_ms; t < ingest->resource.last_ms + step_ms;
         t += step_ms) {
        ingest->point.time_ms = min_i64(t, ingest->resource.last_ms);
        key[1] = (uint64_t)ingest->point.time_ms;
        if (!in_batch_spend(&ingest->batch, COST_ITEM))
            return false;
        if (map_get(&ingest->info_samples, key_bytes))
            continue;
        map_put(&ingest->info_samples, arena_str(ingest->arena, key_bytes), ingest);
        if (!append_value(ingest, /*number=*/1, /*h=*/NULL))
            return false;
    }
    return true;
}

/* Stores the attributes of a resource as the series target_info. Nothing is stored if no attribute
 * is left for it, or if there is no job or instance by which queries could join it. */
static bool store_target_info(struct ingest *ingest, struct attributes *attributes)
{
    size_t kept = 0;
    for (size_t i = 0; i < attributes->n; i++) {
        bool identifying = str_among(service_keys, SERVICE_KEYS, attributes->v[i].name);
        if (!identifying || ingest->config->keep_identifying_resource_attributes)
            attributes->v[kept++] = attributes->v[i];
    }
    attributes->n = kept;
    if (kept == 0)
        return true;

    ingest->metric.name = STR("target_info");
    ingest->metric.metadata =
        (struct series_metadata){ SERIES_GAUGE, STR_EMPTY, STR("Target metadata") };
    ingest->metric.described = false;
    if (!set_labels(ingest, attributes))
        return false;
    otlp_labels_merge(&ingest->labels, &ingest->resource.identity, /*replace=*/true);

    if (otlp_labels_get(&ingest->labels, STR("job")).n == 0 &&
        otlp_labels_get(&ingest->labels, STR("instance")).n == 0)
        return true;
    return begin_series(ingest, STR_EMPTY) && append_info_samples(ingest);
}

static bool ingest_resource(struct ingest *ingest, struct str encoded)
{
    struct message group;
    struct attributes attributes;
    arena_reset(&ingest->resource.arena);
    ingest->resource.first_ms = INT64_MAX;
    ingest->resource.last_ms = INT64_MIN;

    if (!decode(ingest, encoded, &group_schema, &group) ||
        !read_attributes(ingest, &ingest->resource.arena, group.slots[SLOT_BODY].bytes,
                         RESOURCE_ATTRIBUTES, &attributes) ||
        !read_resource_labels(ingest, &attributes))
        return may_continue(ingest) && visit_each(ingest, encoded, RESOURCE_SCOPES, drop_scope);
    if (!visit_each(ingest, encoded, RESOURCE_SCOPES, ingest_scope))
        return false;

    bool has_points = ingest->resource.first_ms <= ingest->resource.last_ms;
    return !has_points || store_target_info(ingest, &attributes) || may_continue(ingest);
}

void receiver_write_otlp(struct receiver *receiver, const struct otlp_settings *settings,
                         struct arena *arena, struct str message, wall_ms now,
                         struct write_response *out)
{
    struct ingest ingest = { .settings = settings,
                             .config = settings->config,
                             .arena = arena,
                             .totals = { .totals = receiver_totals_of(receiver), .now = now } };
    if (!in_batch_begin(&ingest.batch, receiver_options_of(receiver), now, /*partial=*/true, arena,
                        out))
        return;

    /* The sets are not cleared, so that a small request touches little of their memory. */
    struct otlp_labels *const sets[] = { &ingest.resource.promoted, &ingest.resource.identity,
                                         &ingest.scope, &ingest.labels };
    struct label *space = mem_realloc_array(NULL, ARRAY_LEN(sets) * OTLP_LABELS_MAX, sizeof *space);
    for (size_t i = 0; i < ARRAY_LEN(sets); i++)
        sets[i]->v = space + i * OTLP_LABELS_MAX;
    arena_init(&ingest.resource.arena, ARENA_NO_LIMIT);

    if (!visit_each(&ingest, message, REQUEST_RESOURCES, ingest_resource))
        ingest.batch.partial = false;
    in_batch_end(&ingest.batch, arena, out);
    if (ingest.batch.committed)
        otlp_totals_commit(&ingest.totals);
    else
        otlp_totals_rollback(&ingest.totals);

    /* A request of which a part is stored is a partial success (OTLP/HTTP). As in Prometheus, so is
     * one that has nothing but unsupported temporalities. */
    if (ingest.batch.committed && out->status == 400) {
        out->dropped_points = ingest.dropped_points;
        if (ingest.stored_points > 0 ||
            (ingest.has_non_cumulative && ingest.storage_rejections == 0))
            out->status = 204;
    }
    receiver_count(receiver, out);
    if (out->dropped_points)
        receiver_report_dropped(receiver, out, now);

    arena_deinit(&ingest.resource.arena);
    mem_free(space);
    map_deinit(&ingest.info_samples);
    buf_deinit(&ingest.text);
}
