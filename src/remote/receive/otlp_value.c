/* Formats OTLP attribute values as label values. Map keys are sorted, as in Go's JSON output.
 * Values nested deeper than DEPTH_MAX become null. */
#include "base/base64.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "remote/receive/otlp_int.h"

#include <math.h>

#define DEPTH_MAX 16

enum { VALUE_STRING = 1, VALUE_BOOL, VALUE_INT, VALUE_DOUBLE, VALUE_LIST, VALUE_MAP, VALUE_BYTES };

/* The field numbers of ArrayValue and KeyValueList, and of KeyValue. */
enum { LIST_VALUES = 1 };
enum { PAIR_KEY = 1, PAIR_VALUE = 2, PAIR_FIELDS };

/* Finds the member of an AnyValue that is set. The last one wins. Returns false if there is none.
 */
static bool find_value_field(struct str value, struct pb_field *out)
{
    struct pb_reader pb;
    struct pb_field field;
    bool found = false;
    pb_reader_init(&pb, value);
    while (pb_next(&pb, &field)) {
        if (field.number > VALUE_BYTES)
            continue;
        *out = field;
        found = true;
    }
    return found;
}

struct entry {
    struct str key, value;
};

static int by_key(const void *a, const void *b)
{
    return str_cmp(((const struct entry *)a)->key, ((const struct entry *)b)->key);
}

static void write_json(struct json_writer *writer, struct str value, int depth);

static void write_map(struct json_writer *writer, struct str list, int depth)
{
    struct entry *entries = NULL;
    size_t n = 0, capacity = 0;
    struct pb_reader pb;
    struct pb_field fields[PAIR_FIELDS];
    struct str pair;

    pb_reader_init(&pb, list);
    while (pb_next_bytes(&pb, LIST_VALUES, &pair)) {
        pb_last_fields(pair, fields, ARRAY_LEN(fields));
        MEM_RESERVE(entries, capacity, n + 1);
        entries[n++] = (struct entry){ fields[PAIR_KEY].bytes, fields[PAIR_VALUE].bytes };
    }

    mem_sort(entries, n, sizeof *entries, by_key);
    jw_object(writer);
    for (size_t i = 0; i < n; i++) {
        /* A repeated key is written only once. */
        if (i + 1 < n && str_eq(entries[i].key, entries[i + 1].key))
            continue;
        jw_key(writer, entries[i].key);
        write_json(writer, entries[i].value, depth + 1);
    }
    jw_object_end(writer);
    mem_free(entries);
}

static void write_list(struct json_writer *writer, struct str list, int depth)
{
    struct pb_reader pb;
    pb_reader_init(&pb, list);
    jw_array(writer);
    for (struct str item; pb_next_bytes(&pb, LIST_VALUES, &item);)
        write_json(writer, item, depth + 1);
    jw_array_end(writer);
}

static void write_json(struct json_writer *writer, struct str value, int depth)
{
    struct pb_field field;
    struct buf encoded = { 0 };
    if (depth > DEPTH_MAX || !find_value_field(value, &field)) {
        jw_null(writer);
        return;
    }

    switch (field.number) {
    case VALUE_STRING:
        jw_str(writer, field.bytes);
        break;
    case VALUE_BOOL:
        jw_bool(writer, pb_bool(&field));
        break;
    case VALUE_INT:
        jw_i64(writer, pb_i64(&field));
        break;
    case VALUE_DOUBLE:
        jw_f64(writer, isfinite(pb_f64(&field)) ? pb_f64(&field) : 0);
        break;
    case VALUE_LIST:
        write_list(writer, field.bytes, depth);
        break;
    case VALUE_MAP:
        write_map(writer, field.bytes, depth);
        break;
    default:
        base64_encode(field.bytes, BASE64_STD, &encoded);
        jw_str(writer, buf_view(&encoded));
        buf_deinit(&encoded);
    }
}

static void write_double(struct buf *out, double v)
{
    struct json_writer writer;
    if (isnan(v))
        buf_c(out, "NaN");
    else if (isinf(v))
        buf_c(out, v > 0 ? "Infinity" : "-Infinity");
    else {
        json_writer_init(&writer, out);
        jw_f64(&writer, v);
    }
}

void otlp_value_text(struct buf *out, struct str value)
{
    struct json_writer writer;
    struct pb_field field;
    if (!find_value_field(value, &field))
        return;

    switch (field.number) {
    case VALUE_STRING:
        buf_str(out, field.bytes);
        break;
    case VALUE_BOOL:
        buf_c(out, pb_bool(&field) ? "true" : "false");
        break;
    case VALUE_INT:
        buf_i64(out, pb_i64(&field));
        break;
    case VALUE_DOUBLE:
        write_double(out, pb_f64(&field));
        break;
    case VALUE_BYTES:
        base64_encode(field.bytes, BASE64_STD, out);
        break;
    default:
        json_writer_init(&writer, out);
        writer.html = false;
        write_json(&writer, value, 0);
    }
}
