/* Prints query results as promtool does. The API's JSON is decoded and formatted again, so sample
 * values never have an exponent. Text output sorts the series of a matrix by labels. The text
 * format is that of the model package in prometheus/common. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/json/writer.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"

#include <math.h>
#include <stdlib.h>

/* ---- Reading ---- */

static double read_value(struct json_reader *r)
{
    struct str text;
    double v = 0;
    if (jr_str(r, &text) && !num_parse_f64(text, &v, NULL))
        jr_fail(r, "expected a number");
    return v;
}

/* Reads the start of a [time, value] array and returns the time. The reader stops before the value.
 */
static wall_ms begin_point(struct json_reader *r)
{
    double seconds = 0;
    if (!jr_array(r) || !jr_element(r) || !jr_f64(r, &seconds) || !jr_element(r))
        jr_fail(r, "expected a time and a value");
    return (wall_ms)llround(seconds * 1000);
}

static void end_array(struct json_reader *r)
{
    while (jr_element(r))
        jr_skip(r);
}

double promtool_read_point(struct json_reader *r, wall_ms *t)
{
    *t = begin_point(r);
    double v = read_value(r);
    end_array(r);
    return v;
}

struct promtool_series promtool_read_series(struct json_reader *r)
{
    struct promtool_series s = { .floats = STR("[]"), .histograms = STR("[]") };
    struct str key;

    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("metric")))
            labels_read_json(r, r->arena, &s.labels);
        else if (str_eq(key, STR("values")))
            jr_raw(r, &s.floats);
        else if (str_eq(key, STR("histograms")))
            jr_raw(r, &s.histograms);
        else if (str_eq(key, STR("value")) || str_eq(key, STR("histogram")))
            jr_raw(r, &s.point);
        else
            jr_skip(r);
    }
    return s;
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

void promtool_write_metric(struct buf *out, struct labels ls)
{
    struct str name = labels_get(ls, STR("__name__"));
    struct label *v = mem_alloc_array(ls.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (!str_eq(ls.v[i].name, STR("__name__")))
            v[n++] = ls.v[i];

    qsort(v, n, sizeof *v, pair_cmp);
    buf_str(out, name);
    if (n || name.n == 0)
        labels_write(out, (struct labels){ v, n });
    mem_free(v);
}

/* Prints a native histogram bucket. Its JSON is [boundary rule, lower, upper, count], where the
 * rule specifies which bounds are inclusive. */
static void write_bucket(struct buf *out, struct json_reader *r)
{
    int64_t closed = 0;
    double v[3] = { 0 };
    if (jr_array(r) && jr_element(r))
        jr_i64(r, &closed);
    for (size_t i = 0; i < ARRAY_LEN(v); i++)
        v[i] = jr_element(r) ? read_value(r) : jr_fail(r, "expected a bucket");
    end_array(r);

    buf_byte(out, closed == 1 || closed == 3 ? '[' : '(');
    num_write_f64(out, v[0], 'g', -1);
    buf_byte(out, ',');
    num_write_f64(out, v[1], 'g', -1);
    buf_c(out, closed == 0 || closed == 3 ? "]:" : "):");
    num_write_f64(out, v[2], 'f', -1);
}

static void write_histogram(struct buf *out, struct json_reader *r)
{
    struct buf buckets = { 0 };
    double count = 0, sum = 0;
    struct str key;

    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("count"))) {
            count = read_value(r);
        } else if (str_eq(key, STR("sum"))) {
            sum = read_value(r);
        } else if (str_eq(key, STR("buckets"))) {
            for (jr_array(r); jr_element(r); write_bucket(&buckets, r))
                buf_c(&buckets, buckets.n ? " " : "");
        } else {
            jr_skip(r);
        }
    }

    buf_c(out, "Count: ");
    num_write_f64(out, count, 'f', 6);
    buf_c(out, ", Sum: ");
    num_write_f64(out, sum, 'f', 6);
    buf_c(out, ", Buckets: [");
    buf_str(out, buf_view(&buckets));
    buf_byte(out, ']');
    buf_deinit(&buckets);
}

static void write_point(struct buf *out, struct json_reader *r)
{
    wall_ms t = begin_point(r);
    if (jr_peek(r) == JR_OBJECT)
        write_histogram(out, r);
    else
        num_write_f64(out, read_value(r), 'f', -1);
    end_array(r);
    buf_c(out, " @[");
    num_write_f64(out, (double)t / 1000, 'f', -1);
    buf_byte(out, ']');
}

static bool write_points(struct ctl *c, struct str list)
{
    struct json_reader r;
    json_reader_init(&r, list, c->arena);
    for (jr_array(&r); jr_element(&r); write_point(&c->out, &r))
        buf_byte(&c->out, '\n');
    return jr_finish(&r, &c->err);
}

static bool write_series(struct ctl *c, const struct promtool_series *s)
{
    struct json_reader r;
    promtool_write_metric(&c->out, s->labels);
    buf_c(&c->out, " =>");
    if (s->point.n == 0)
        return write_points(c, s->floats) && write_points(c, s->histograms);

    buf_byte(&c->out, ' ');
    json_reader_init(&r, s->point, c->arena);
    write_point(&c->out, &r);
    return jr_finish(&r, &c->err);
}

static int series_cmp(const void *a, const void *b)
{
    return labels_cmp(((const struct promtool_series *)a)->labels,
                      ((const struct promtool_series *)b)->labels);
}

static bool write_all_series(struct ctl *c, struct json_reader *r, bool sorts)
{
    struct promtool_series *v = NULL;
    size_t n = 0, capacity = 0;
    bool ok = true;
    for (jr_array(r); jr_element(r); v[n++] = promtool_read_series(r))
        ARENA_RESERVE(c->arena, v, capacity, n + 1);

    if (sorts && n)
        qsort(v, n, sizeof *v, series_cmp);
    for (size_t i = 0; ok && i < n; i++) {
        buf_c(&c->out, i ? "\n" : "");
        ok = write_series(c, &v[i]);
    }
    return ok;
}

bool promtool_print_text(struct ctl *c, struct str type, struct str result)
{
    struct json_reader r;
    struct str text = STR_EMPTY;
    json_reader_init(&r, result, c->arena);

    if (str_eq(type, STR("string"))) {
        begin_point(&r);
        jr_str(&r, &text);
        end_array(&r);
        buf_str(&c->out, text);
    } else if (str_eq(type, STR("scalar"))) {
        buf_c(&c->out, "scalar: ");
        write_point(&c->out, &r);
    } else if (!write_all_series(c, &r, str_eq(type, STR("matrix")))) {
        return false;
    }

    buf_byte(&c->out, '\n');
    return jr_finish(&r, &c->err);
}

/* ---- JSON output ---- */

/* Copies a JSON value and reformats its numbers. If texts_are_numbers is true, strings outside
 * "metric" objects are treated as sample values. The reader's depth limit bounds the recursion. */
static void rewrite(struct json_writer *w, struct json_reader *r, bool texts_are_numbers)
{
    enum jr_type type = jr_peek(r);
    struct str text;
    double v;
    if (type == JR_ARRAY) {
        jw_array(w);
        for (jr_array(r); jr_element(r);)
            rewrite(w, r, texts_are_numbers);
        jw_array_end(w);
    } else if (type == JR_OBJECT) {
        jw_object(w);
        for (jr_object(r); jr_member(r, &text);) {
            jw_key(w, text);
            rewrite(w, r, texts_are_numbers && !str_eq(text, STR("metric")));
        }
        jw_object_end(w);
    } else if (type == JR_STRING && texts_are_numbers) {
        struct buf number = { 0 };
        num_write_f64(&number, read_value(r), 'f', -1);
        jw_str(w, buf_view(&number));
        buf_deinit(&number);
    } else if (type == JR_STRING && jr_str(r, &text)) {
        jw_str(w, text);
    } else if (type == JR_NUMBER && jr_f64(r, &v)) {
        jw_f64(w, v);
    } else if (jr_raw(r, &text)) {
        jw_raw(w, text);
    }
}

bool promtool_print_json(struct ctl *c, struct str type, struct str result)
{
    struct json_reader r;
    struct json_writer w;
    json_reader_init(&r, result, c->arena);
    json_writer_init(&w, &c->out);
    rewrite(&w, &r, type.n && !str_eq(type, STR("string")));
    buf_byte(&c->out, '\n');
    return jr_finish(&r, &c->err);
}
