/* Prints query results as promtool does. The API's JSON is decoded and formatted again, so sample
 * values never have an exponent. Text output sorts the series of a matrix by labels. The text
 * format is that of the model package in prometheus/common. */
#include "cmd/tocsinctl/query/query_int.h"

#include "base/json/writer.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"

#include <math.h>
#include <stdlib.h>

/* ---- Reading ---- */

static double read_value(struct json_reader *reader)
{
    struct str text;
    double value = 0;
    if (jr_str(reader, &text) && !num_parse_f64(text, &value, /*range=*/NULL))
        jr_fail(reader, "expected a number");
    return value;
}

/* Reads the start of a [time, value] array and returns the time. The reader stops before the value.
 */
static wall_ms begin_point(struct json_reader *reader)
{
    double seconds = 0;
    if (!jr_array(reader) || !jr_element(reader) || !jr_f64(reader, &seconds) ||
        !jr_element(reader))
        jr_fail(reader, "expected a time and a value");
    return (wall_ms)llround(seconds * 1000);
}

static void end_array(struct json_reader *reader)
{
    while (jr_element(reader))
        jr_skip(reader);
}

double promtool_read_point(struct json_reader *reader, wall_ms *t)
{
    *t = begin_point(reader);
    double value = read_value(reader);
    end_array(reader);
    return value;
}

struct promtool_series promtool_read_series(struct json_reader *reader)
{
    struct promtool_series series = { .floats = STR("[]"), .histograms = STR("[]") };
    struct str key;

    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq(key, STR("metric")))
            labels_read_json(reader, reader->arena, &series.labels);
        else if (str_eq(key, STR("values")))
            jr_raw(reader, &series.floats);
        else if (str_eq(key, STR("histograms")))
            jr_raw(reader, &series.histograms);
        else if (str_eq(key, STR("value")) || str_eq(key, STR("histogram")))
            jr_raw(reader, &series.point);
        else
            jr_skip(reader);
    }
    return series;
}

/* ---- Text output ---- */

/* Orders labels as the texts name="value" would sort, which is promtool's order. For example, a1
 * precedes a. */
static int pair_cmp(const void *a, const void *b)
{
    struct str x = ((const struct label *)a)->name, y = ((const struct label *)b)->name;
    if (x.n != y.n && str_starts(x, y))
        return (unsigned char)x.p[y.n] - '=';
    if (x.n != y.n && str_starts(y, x))
        return '=' - (unsigned char)y.p[x.n];
    return str_cmp(x, y);
}

void promtool_write_metric(struct buf *out, struct labels labels)
{
    struct str name = labels_get(labels, STR("__name__"));
    struct label *pairs = mem_alloc_array(labels.n + 1, sizeof *pairs);
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++)
        if (!str_eq(labels.v[i].name, STR("__name__")))
            pairs[n++] = labels.v[i];

    qsort(pairs, n, sizeof *pairs, pair_cmp);
    buf_str(out, name);
    if (n || name.n == 0)
        labels_write(out, (struct labels){ pairs, n });
    mem_free(pairs);
}

/* Prints a native histogram bucket. Its JSON is [boundary rule, lower, upper, count], where the
 * rule specifies which bounds are inclusive. */
static void write_bucket(struct buf *out, struct json_reader *reader)
{
    enum { UPPER_CLOSED, LOWER_CLOSED, BOTH_OPEN, BOTH_CLOSED };
    enum { LOWER, UPPER, COUNT, VALUES };
    int64_t rule = UPPER_CLOSED;
    double values[VALUES] = { 0 };
    if (jr_array(reader) && jr_element(reader))
        jr_i64(reader, &rule);
    for (size_t i = 0; i < VALUES; i++) {
        if (jr_element(reader))
            values[i] = read_value(reader);
        else
            jr_fail(reader, "expected a bucket");
    }
    end_array(reader);

    buf_byte(out, rule == LOWER_CLOSED || rule == BOTH_CLOSED ? '[' : '(');
    num_write_f64(out, values[LOWER], 'g', /*precision=*/-1);
    buf_byte(out, ',');
    num_write_f64(out, values[UPPER], 'g', /*precision=*/-1);
    buf_c(out, rule == UPPER_CLOSED || rule == BOTH_CLOSED ? "]:" : "):");
    num_write_f64(out, values[COUNT], 'f', /*precision=*/-1);
}

static void write_histogram(struct buf *out, struct json_reader *reader)
{
    struct buf buckets = { 0 };
    double count = 0, sum = 0;
    struct str key;

    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq(key, STR("count"))) {
            count = read_value(reader);
        } else if (str_eq(key, STR("sum"))) {
            sum = read_value(reader);
        } else if (str_eq(key, STR("buckets"))) {
            jr_array(reader);
            while (jr_element(reader)) {
                buf_c(&buckets, buckets.n ? " " : "");
                write_bucket(&buckets, reader);
            }
        } else {
            jr_skip(reader);
        }
    }

    buf_c(out, "Count: ");
    num_write_f64(out, count, 'f', /*precision=*/6);
    buf_c(out, ", Sum: ");
    num_write_f64(out, sum, 'f', /*precision=*/6);
    buf_c(out, ", Buckets: [");
    buf_str(out, buf_view(&buckets));
    buf_byte(out, ']');
    buf_deinit(&buckets);
}

static void write_point(struct buf *out, struct json_reader *reader)
{
    wall_ms t = begin_point(reader);
    if (jr_peek(reader) == JR_OBJECT)
        write_histogram(out, reader);
    else
        num_write_f64(out, read_value(reader), 'f', /*precision=*/-1);
    end_array(reader);
    buf_c(out, " @[");
    num_write_f64(out, (double)t / 1000, 'f', /*precision=*/-1);
    buf_byte(out, ']');
}

static bool write_points(struct ctl *ctl, struct str list)
{
    struct json_reader reader;
    json_reader_init(&reader, list, ctl->arena);
    jr_array(&reader);
    while (jr_element(&reader)) {
        buf_byte(&ctl->out, '\n');
        write_point(&ctl->out, &reader);
    }
    return jr_finish(&reader, &ctl->err);
}

static bool write_series(struct ctl *ctl, const struct promtool_series *series)
{
    struct json_reader reader;
    promtool_write_metric(&ctl->out, series->labels);
    buf_c(&ctl->out, " =>");
    if (series->point.n == 0)
        return write_points(ctl, series->floats) && write_points(ctl, series->histograms);

    buf_byte(&ctl->out, ' ');
    json_reader_init(&reader, series->point, ctl->arena);
    write_point(&ctl->out, &reader);
    return jr_finish(&reader, &ctl->err);
}

static int series_cmp(const void *a, const void *b)
{
    return labels_cmp(((const struct promtool_series *)a)->labels,
                      ((const struct promtool_series *)b)->labels);
}

static bool write_all_series(struct ctl *ctl, struct json_reader *reader, bool sorts)
{
    struct promtool_series *series = NULL;
    size_t n = 0, capacity = 0;
    bool ok = true;
    jr_array(reader);
    while (jr_element(reader)) {
        ARENA_RESERVE(ctl->arena, series, capacity, n + 1);
        series[n++] = promtool_read_series(reader);
    }

    if (sorts && n)
        qsort(series, n, sizeof *series, series_cmp);
    for (size_t i = 0; ok && i < n; i++) {
        buf_c(&ctl->out, i ? "\n" : "");
        ok = write_series(ctl, &series[i]);
    }
    return ok;
}

bool promtool_print_text(struct ctl *ctl, struct str type, struct str result)
{
    struct json_reader reader;
    struct str text = STR_EMPTY;
    json_reader_init(&reader, result, ctl->arena);

    if (str_eq(type, STR("string"))) {
        begin_point(&reader);
        jr_str(&reader, &text);
        end_array(&reader);
        buf_str(&ctl->out, text);
    } else if (str_eq(type, STR("scalar"))) {
        buf_c(&ctl->out, "scalar: ");
        write_point(&ctl->out, &reader);
    } else if (!write_all_series(ctl, &reader, str_eq(type, STR("matrix")))) {
        return false;
    }

    buf_byte(&ctl->out, '\n');
    return jr_finish(&reader, &ctl->err);
}

/* ---- JSON output ---- */

/* Copies a JSON value and reformats its numbers. If texts_are_numbers is true, strings outside
 * "metric" objects are treated as sample values. The reader's depth limit bounds the recursion. */
static void rewrite(struct json_writer *writer, struct json_reader *reader, bool texts_are_numbers)
{
    enum jr_type type = jr_peek(reader);
    struct str text;
    double value;
    if (type == JR_ARRAY) {
        jw_array(writer);
        jr_array(reader);
        while (jr_element(reader))
            rewrite(writer, reader, texts_are_numbers);
        jw_array_end(writer);
    } else if (type == JR_OBJECT) {
        jw_object(writer);
        jr_object(reader);
        while (jr_member(reader, &text)) {
            jw_key(writer, text);
            rewrite(writer, reader, texts_are_numbers && !str_eq(text, STR("metric")));
        }
        jw_object_end(writer);
    } else if (type == JR_STRING && texts_are_numbers) {
        struct buf number = { 0 };
        num_write_f64(&number, read_value(reader), 'f', /*precision=*/-1);
        jw_str(writer, buf_view(&number));
        buf_deinit(&number);
    } else if (type == JR_STRING && jr_str(reader, &text)) {
        jw_str(writer, text);
    } else if (type == JR_NUMBER && jr_f64(reader, &value)) {
        jw_f64(writer, value);
    } else if (jr_raw(reader, &text)) {
        jw_raw(writer, text);
    }
}

bool promtool_print_json(struct ctl *ctl, struct str type, struct str result)
{
    struct json_reader reader;
    struct json_writer writer;
    json_reader_init(&reader, result, ctl->arena);
    json_writer_init(&writer, &ctl->out);
    rewrite(&writer, &reader, type.n && !str_eq(type, STR("string")));
    buf_byte(&ctl->out, '\n');
    return jr_finish(&reader, &ctl->err);
}
