/* Formats OTLP attribute values as label values. Map keys are sorted, as in Go's JSON output.
 * Values nested deeper than DEPTH_MAX become null. */
#include "base/base64.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/remote/receive/otlp_int.h"

#include <math.h>

#define DEPTH_MAX 16

enum { VALUE_STRING = 1, VALUE_BOOL, VALUE_INT, VALUE_DOUBLE, VALUE_LIST, VALUE_MAP, VALUE_BYTES };

/* Finds the member of an AnyValue that is set. The last one wins. Returns false if there is none.
 */
static bool find_value_field(struct str value, struct pb_field *out)
{
    struct pb_reader pb;
    struct pb_field f;
    bool found = false;
    pb_reader_init(&pb, value);
    while (pb_next(&pb, &f)) {
        if (f.number > VALUE_BYTES)
            continue;
        *out = f;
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

static void write_json(struct json_writer *w, struct str value, int depth);

static void write_map(struct json_writer *w, struct str list, int depth)
{
    struct entry *v = NULL;
    size_t n = 0, capacity = 0;
    struct pb_reader pb;
    struct pb_field f[3];
    struct str pair;

    pb_reader_init(&pb, list);
    while (pb_next_bytes(&pb, 1, &pair)) {
        pb_last_fields(pair, f, ARRAY_LEN(f));
        MEM_RESERVE(v, capacity, n + 1);
        v[n++] = (struct entry){ f[1].bytes, f[2].bytes };
    }

    mem_sort(v, n, sizeof *v, by_key);
    jw_object(w);
    for (size_t i = 0; i < n; i++) {
        if (i + 1 < n && str_eq(v[i].key, v[i + 1].key))
            continue;
        jw_key(w, v[i].key);
        write_json(w, v[i].value, depth + 1);
    }
    jw_object_end(w);
    mem_free(v);
}

static void write_list(struct json_writer *w, struct str list, int depth)
{
    struct pb_reader pb;
    pb_reader_init(&pb, list);
    jw_array(w);
    for (struct str item; pb_next_bytes(&pb, 1, &item);)
        write_json(w, item, depth + 1);
    jw_array_end(w);
}

static void write_json(struct json_writer *w, struct str value, int depth)
{
    struct pb_field f;
    struct buf b = { 0 };
    if (depth > DEPTH_MAX || !find_value_field(value, &f)) {
        jw_null(w);
        return;
    }

    switch (f.number) {
    case VALUE_STRING:
        jw_str(w, f.bytes);
        break;
    case VALUE_BOOL:
        jw_bool(w, pb_bool(&f));
        break;
    case VALUE_INT:
        jw_i64(w, pb_i64(&f));
        break;
    case VALUE_DOUBLE:
        jw_f64(w, isfinite(pb_f64(&f)) ? pb_f64(&f) : 0);
        break;
    case VALUE_LIST:
        write_list(w, f.bytes, depth);
        break;
    case VALUE_MAP:
        write_map(w, f.bytes, depth);
        break;
    default:
        base64_encode(f.bytes, BASE64_STD, &b);
        jw_str(w, buf_view(&b));
        buf_deinit(&b);
    }
}

static void write_double(struct buf *out, double v)
{
    struct json_writer w;
    if (isnan(v))
        buf_c(out, "NaN");
    else if (isinf(v))
        buf_c(out, v > 0 ? "Infinity" : "-Infinity");
    else {
        json_writer_init(&w, out);
        jw_f64(&w, v);
    }
}

void otlp_value_text(struct buf *out, struct str value)
{
    struct json_writer w;
    struct pb_field f;
    if (!find_value_field(value, &f))
        return;

    switch (f.number) {
    case VALUE_STRING:
        buf_str(out, f.bytes);
        break;
    case VALUE_BOOL:
        buf_c(out, pb_bool(&f) ? "true" : "false");
        break;
    case VALUE_INT:
        buf_i64(out, pb_i64(&f));
        break;
    case VALUE_DOUBLE:
        write_double(out, pb_f64(&f));
        break;
    case VALUE_BYTES:
        base64_encode(f.bytes, BASE64_STD, out);
        break;
    default:
        json_writer_init(&w, out);
        w.html = false;
        write_json(&w, value, 0);
    }
}
