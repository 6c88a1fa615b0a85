/* Writes stored samples as text or protobuf. A new family starts whenever the metric name or the
 * sample type changes. One name can therefore have several families, which Prometheus accepts. */
#include "model/expfmt/samples.h"

#include "base/num.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "model/expfmt/write_int.h"

#include <math.h>

enum { TYPE_UNTYPED = 3, TYPE_HISTOGRAM = 4, TYPE_GAUGE_HISTOGRAM = 5 };

/* ---- names ---- */

static void escape_rune(struct buf *b, rune r, bool classic, enum expfmt_escaping escaping)
{
    if (escaping == EXPFMT_DOTS && r == '.')
        buf_c(b, "_dot_");
    else if (escaping != EXPFMT_UNDERSCORES && (r == '_' || (escaping == EXPFMT_DOTS && !classic)))
        buf_c(b, "__");
    else if (classic)
        buf_byte(b, (char)r);
    else if (escaping == EXPFMT_UNDERSCORES)
        buf_byte(b, '_');
    else
        buf_printf(b, "_%x_", (unsigned)r);
}

/* Appends a name, escaped with the negotiated scheme if it is not a classic name. */
static void write_name(const struct expfmt_samples *w, struct buf *b, struct str name)
{
    enum expfmt_escaping escaping = w->choice.escaping;
    if (metric_name_is_classic(name) || escaping == EXPFMT_UTF8) {
        buf_str(b, name);
        return;
    }

    if (escaping == EXPFMT_VALUES)
        buf_c(b, "U__");
    for (size_t i = 0, n; i < name.n; i += n) {
        rune r = utf8_decode(str_from(name, i), &n);
        bool classic = r == '_' || r == ':' ||
                       (r < 128 && (ascii_is_alpha((char)r) || (ascii_is_digit((char)r) && i > 0)));
        escape_rune(b, r, classic, escaping);
    }
}

/* ---- text ---- */

/* Writes a name and suffix, in quotes if UTF-8 names are allowed and the name is not classic. */
static void write_text_name(const struct expfmt_samples *w, struct str name, const char *suffix)
{
    bool quoted = w->choice.escaping == EXPFMT_UTF8 && !metric_name_is_classic(name);
    if (!quoted) {
        write_name(w, w->out, name);
        buf_c(w->out, suffix);
        return;
    }

    buf_byte(w->out, '"');
    expfmt_write_escaped(w->out, name, true);
    buf_c(w->out, suffix);
    buf_byte(w->out, '"');
}

static void write_line(const struct expfmt_samples *w, const struct expfmt_sample *s,
                       const char *suffix, const double *le, double v)
{
    struct buf *b = w->out;
    char separator = '{';
    if (w->choice.escaping == EXPFMT_UTF8 && !metric_name_is_classic(s->name)) {
        buf_byte(b, separator);
        separator = ',';
    }
    write_text_name(w, s->name, suffix);

    for (size_t i = 0; i < s->labels.n; i++) {
        buf_byte(b, separator);
        separator = ',';
        write_text_name(w, s->labels.v[i].name, "");
        buf_c(b, "=\"");
        expfmt_write_escaped(b, s->labels.v[i].value, true);
        buf_byte(b, '"');
    }

    if (le) {
        buf_byte(b, separator);
        separator = ',';
        buf_c(b, "le=\"");
        expfmt_write_float(b, *le);
        buf_byte(b, '"');
    }

    buf_c(b, separator == ',' ? "} " : " ");
    expfmt_write_float(b, v);
    buf_byte(b, ' ');
    buf_i64(b, s->t);
    buf_byte(b, '\n');
}

/* ---- histograms with custom buckets ---- */

/* An iterator that yields the cumulative count for each bound in turn. */
struct bounds {
    struct histogram_walk walk;
    struct histogram_bucket bucket;
    bool has_bucket;
    double sum;
};

static void bounds_start(struct bounds *x, const struct float_histogram *h)
{
    *x = (struct bounds){ 0 };
    histogram_walk_start(&x->walk, h, false);
    x->has_bucket = histogram_walk_next(&x->walk, &x->bucket);
}

static double bounds_next(struct bounds *x, size_t i)
{
    for (; x->has_bucket && x->bucket.index <= (int32_t)i;
         x->has_bucket = histogram_walk_next(&x->walk, &x->bucket))
        x->sum += x->bucket.count;
    return x->sum;
}

static void write_text(const struct expfmt_samples *w, const struct expfmt_sample *s)
{
    const struct float_histogram *h = s->h;
    const double infinite = (double)INFINITY;
    if (!h) {
        write_line(w, s, "", NULL, s->v);
        return;
    }

    struct bounds x;
    bounds_start(&x, h);
    for (size_t i = 0; i < h->custom_values_count; i++)
        write_line(w, s, "_bucket", &h->custom_values[i], bounds_next(&x, i));

    write_line(w, s, "_bucket", &infinite, h->count);
    write_line(w, s, "_sum", NULL, h->sum);
    write_line(w, s, "_count", NULL, h->count);
}

/* ---- protobuf: io.prometheus.client ---- */

static void write_side(struct buf *b, const struct float_side *side, uint32_t span_field,
                       uint32_t count_field)
{
    for (size_t i = 0; i < side->spans_count; i++) {
        size_t mark = pb_begin(b, span_field);
        pb_write_s64(b, 1, side->spans[i].offset);
        pb_write_u64(b, 2, side->spans[i].length);
        pb_end(b, mark);
    }
    for (size_t i = 0; i < side->buckets_count; i++)
        pb_write_f64(b, count_field, side->buckets[i]);
}

static void write_histogram(struct buf *b, const struct float_histogram *h)
{
    pb_write_f64(b, 2, h->sum);
    pb_write_f64(b, 4, h->count);
    if (h->schema != HISTOGRAM_SCHEMA_CUSTOM) {
        pb_write_s64(b, 5, h->schema);
        pb_write_f64(b, 6, h->zero_threshold);
        pb_write_f64(b, 8, h->zero_count);
        write_side(b, &h->negative, 9, 11);
        write_side(b, &h->positive, 12, 14);
        return;
    }

    struct bounds x;
    bounds_start(&x, h);
    for (size_t i = 0; i < h->custom_values_count; i++) {
        size_t mark = pb_begin(b, 3);
        pb_write_f64(b, 2, h->custom_values[i]);
        pb_write_f64(b, 4, bounds_next(&x, i));
        pb_end(b, mark);
    }
}

static void write_pb_name(struct expfmt_samples *w, uint32_t field, struct str name)
{
    buf_reset(&w->name);
    write_name(w, &w->name, name);
    pb_write_str(w->out, field, buf_view(&w->name));
}

static void write_metric(struct expfmt_samples *w, const struct expfmt_sample *s)
{
    struct buf *b = w->out;
    size_t metric = pb_begin(b, 4);
    for (size_t i = 0; i < s->labels.n; i++) {
        size_t pair = pb_begin(b, 1);
        write_pb_name(w, 1, s->labels.v[i].name);
        pb_write_str(b, 2, s->labels.v[i].value);
        pb_end(b, pair);
    }

    size_t value = pb_begin(b, s->h ? 7 : 5);
    if (s->h)
        write_histogram(b, s->h);
    else
        pb_write_f64(b, 1, s->v);
    pb_end(b, value);

    pb_write_i64(b, 6, s->t);
    pb_end(b, metric);
}

/* ---- families ---- */

static void end_family(struct expfmt_samples *w)
{
    if (w->family.n && w->choice.format == EXPFMT_PROTOBUF)
        pb_end(w->out, w->mark);
    w->family = STR_EMPTY;
}

static void start_family(struct expfmt_samples *w, struct str name, int type)
{
    w->family = name;
    w->type = type;
    if (w->choice.format == EXPFMT_PROTOBUF) {
        w->mark = pb_begin_delimited(w->out);
        write_pb_name(w, 1, name);
        pb_write_i64(w->out, 3, type);
        return;
    }

    buf_c(w->out, "# TYPE ");
    write_text_name(w, name, "");
    buf_c(w->out, type == TYPE_UNTYPED ? " untyped\n" : " histogram\n");
}

void expfmt_samples_put(struct expfmt_samples *w, const struct expfmt_sample *s)
{
    bool protobuf = w->choice.format == EXPFMT_PROTOBUF;
    if (s->name.n == 0 || (s->h && s->h->schema != HISTOGRAM_SCHEMA_CUSTOM && !protobuf))
        return;

    int type = !s->h                       ? TYPE_UNTYPED
               : s->h->hint == RESET_GAUGE ? TYPE_GAUGE_HISTOGRAM
                                           : TYPE_HISTOGRAM;
    if (!str_eq(s->name, w->family) || type != w->type) {
        end_family(w);
        start_family(w, s->name, type);
    }

    if (protobuf)
        write_metric(w, s);
    else
        write_text(w, s);
}

void expfmt_samples_end(struct expfmt_samples *w)
{
    end_family(w);
    buf_deinit(&w->name);
}
