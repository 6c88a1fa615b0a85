/* Converts the JSON form of OTLP to protobuf. The two forms correspond field by field, so tables
 * drive the conversion, and unknown members are skipped. The JSON reader keeps its first error and
 * stops there, so the functions need not return errors. */
#include "base/base64.h"
#include "base/json/reader.h"
#include "base/num.h"
#include "base/wire/pb.h"
#include "longterm/remote/receive.h"

enum form { TEXT, HEX, BASE64, VARINT, SIGNED, FIXED, DOUBLE, MESSAGE };
struct member {
    struct str name;
    uint32_t number;
    enum form form;
    const struct message *message; /* The nested type if the form is MESSAGE. */
};
struct message {
    const struct member *v;
    size_t n;
};

#define M(name_, number_, form_)      { STR_INIT(name_), number_, form_, NULL }
#define SUB(name_, number_, message_) { STR_INIT(name_), number_, MESSAGE, &message_ }
#define MESSAGE_OF(name_, ...)                                                                     \
    static const struct member name_##_members[] = { __VA_ARGS__ };                                \
    static const struct message name_ = { name_##_members, ARRAY_LEN(name_##_members) }

static const struct message any_value;
MESSAGE_OF(key_value, M("key", 1, TEXT), SUB("value", 2, any_value));
MESSAGE_OF(array_value, SUB("values", 1, any_value));
MESSAGE_OF(key_values, SUB("values", 1, key_value));
static const struct member any_value_members[] = {
    M("stringValue", 1, TEXT),         M("boolValue", 2, VARINT),
    M("intValue", 3, VARINT),          M("doubleValue", 4, DOUBLE),
    SUB("arrayValue", 5, array_value), SUB("kvlistValue", 6, key_values),
    M("bytesValue", 7, BASE64),
};
static const struct message any_value = { any_value_members, ARRAY_LEN(any_value_members) };

MESSAGE_OF(exemplar, M("timeUnixNano", 2, FIXED), M("asDouble", 3, DOUBLE), M("spanId", 4, HEX),
           M("traceId", 5, HEX), M("asInt", 6, FIXED), SUB("filteredAttributes", 7, key_value));
MESSAGE_OF(number_point, M("startTimeUnixNano", 2, FIXED), M("timeUnixNano", 3, FIXED),
           M("asDouble", 4, DOUBLE), SUB("exemplars", 5, exemplar), M("asInt", 6, FIXED),
           SUB("attributes", 7, key_value), M("flags", 8, VARINT));
MESSAGE_OF(histogram_point, M("startTimeUnixNano", 2, FIXED), M("timeUnixNano", 3, FIXED),
           M("count", 4, FIXED), M("sum", 5, DOUBLE), M("bucketCounts", 6, FIXED),
           M("explicitBounds", 7, DOUBLE), SUB("exemplars", 8, exemplar),
           SUB("attributes", 9, key_value), M("flags", 10, VARINT));
MESSAGE_OF(buckets, M("offset", 1, SIGNED), M("bucketCounts", 2, VARINT));
MESSAGE_OF(exponential_point, SUB("attributes", 1, key_value), M("startTimeUnixNano", 2, FIXED),
           M("timeUnixNano", 3, FIXED), M("count", 4, FIXED), M("sum", 5, DOUBLE),
           M("scale", 6, SIGNED), M("zeroCount", 7, FIXED), SUB("positive", 8, buckets),
           SUB("negative", 9, buckets), M("flags", 10, VARINT), SUB("exemplars", 11, exemplar));
MESSAGE_OF(quantile, M("quantile", 1, DOUBLE), M("value", 2, DOUBLE));
MESSAGE_OF(summary_point, M("startTimeUnixNano", 2, FIXED), M("timeUnixNano", 3, FIXED),
           M("count", 4, FIXED), M("sum", 5, DOUBLE), SUB("quantileValues", 6, quantile),
           SUB("attributes", 7, key_value), M("flags", 8, VARINT));

MESSAGE_OF(gauge, SUB("dataPoints", 1, number_point));
MESSAGE_OF(sum, SUB("dataPoints", 1, number_point), M("aggregationTemporality", 2, VARINT),
           M("isMonotonic", 3, VARINT));
MESSAGE_OF(histogram, SUB("dataPoints", 1, histogram_point),
           M("aggregationTemporality", 2, VARINT));
MESSAGE_OF(exponential, SUB("dataPoints", 1, exponential_point),
           M("aggregationTemporality", 2, VARINT));
MESSAGE_OF(summary, SUB("dataPoints", 1, summary_point));
MESSAGE_OF(metric, M("name", 1, TEXT), M("description", 2, TEXT), M("unit", 3, TEXT),
           SUB("gauge", 5, gauge), SUB("sum", 7, sum), SUB("histogram", 9, histogram),
           SUB("exponentialHistogram", 10, exponential), SUB("summary", 11, summary));
MESSAGE_OF(scope, M("name", 1, TEXT), M("version", 2, TEXT), SUB("attributes", 3, key_value));
MESSAGE_OF(scope_metrics, SUB("scope", 1, scope), SUB("metrics", 2, metric),
           M("schemaUrl", 3, TEXT));
MESSAGE_OF(resource, SUB("attributes", 1, key_value));
MESSAGE_OF(resource_metrics, SUB("resource", 1, resource), SUB("scopeMetrics", 2, scope_metrics));
MESSAGE_OF(request, SUB("resourceMetrics", 1, resource_metrics));

/* Reads an integer, which may also be a string, a boolean or the name of a temporality. */
static uint64_t read_integer(struct json_reader *r)
{
    static const struct str names[] = { STR_INIT("AGGREGATION_TEMPORALITY_UNSPECIFIED"),
                                        STR_INIT("AGGREGATION_TEMPORALITY_DELTA"),
                                        STR_INIT("AGGREGATION_TEMPORALITY_CUMULATIVE") };
    struct str text = STR_EMPTY;
    int64_t negative;
    bool truth;

    enum jr_type type = jr_peek(r);
    if (type == JR_BOOL)
        return jr_bool(r, &truth) && truth;

    (type == JR_STRING ? jr_str : jr_number)(r, &text);
    uint64_t v = str_index(names, ARRAY_LEN(names), text);
    if (num_parse_i64(text, 10, &negative))
        return (uint64_t)negative;
    if (v == ARRAY_LEN(names) && !num_parse_u64(text, 10, &v))
        jr_fail(r, "invalid number");
    return v;
}

static double read_double(struct json_reader *r)
{
    struct str text;
    double v = 0;
    if (jr_peek(r) != JR_STRING)
        jr_f64(r, &v);
    else if (jr_str(r, &text) && !num_parse_f64(text, &v, NULL))
        jr_fail(r, "invalid number");
    return v;
}

static void write_text(struct json_reader *r, const struct member *m, struct buf *out)
{
    struct str text;
    struct buf b = { 0 };
    if (!jr_str(r, &text))
        return;
    if (m->form != TEXT &&
        !(m->form == HEX ? hex_decode(text, &b) : base64_decode(text, BASE64_STD, &b)))
        jr_fail(r, "invalid encoding");
    pb_write_str(out, m->number, m->form == TEXT ? text : buf_view(&b));
    buf_deinit(&b);
}

static void write_message(struct json_reader *r, const struct message *m, struct buf *out);

static void write_one(struct json_reader *r, const struct member *m, struct buf *out)
{
    size_t at;
    switch (m->form) {
    case TEXT:
    case HEX:
    case BASE64:
        write_text(r, m, out);
        break;
    case VARINT:
        pb_write_u64(out, m->number, read_integer(r));
        break;
    case SIGNED:
        pb_write_s64(out, m->number, (int64_t)read_integer(r));
        break;
    case FIXED:
        pb_write_fixed64(out, m->number, read_integer(r));
        break;
    case DOUBLE:
        pb_write_f64(out, m->number, read_double(r));
        break;
    case MESSAGE:
        at = pb_begin(out, m->number);
        write_message(r, m->message, out);
        pb_end(out, at);
    }
}

static void write_member(struct json_reader *r, const struct member *m, struct buf *out)
{
    if (jr_peek(r) == JR_ARRAY) {
        for (jr_array(r); jr_element(r);)
            write_one(r, m, out);
    } else if (!jr_take_null(r)) {
        write_one(r, m, out);
    }
}

/* Compares a key with a name in both spellings, such as "timeUnixNano" and "time_unix_nano". */
static bool is_named(struct str name, struct str key)
{
    size_t k = 0;
    for (size_t i = 0; i < name.n; i++, k++) {
        char c = name.p[i];
        if (c != ascii_lower(c) && k < key.n && key.p[k] == '_') {
            c = ascii_lower(c);
            k++;
        }
        if (k == key.n || key.p[k] != c)
            return false;
    }
    return k == key.n;
}

static void write_message(struct json_reader *r, const struct message *m, struct buf *out)
{
    struct str key;
    jr_object(r);
    while (jr_member(r, &key)) {
        size_t i = 0;
        while (i < m->n && !is_named(m->v[i].name, key))
            i++;
        if (i < m->n)
            write_member(r, &m->v[i], out);
        else
            jr_skip(r);
    }
}

bool otlp_from_json(struct arena *a, struct str json, struct buf *out, struct err *err)
{
    struct json_reader r;
    json_reader_init(&r, json, a);
    write_message(&r, &request, out);
    return jr_finish(&r, err);
}
