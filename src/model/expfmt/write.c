/* Writes the metric registry in the text format.
 *
 * The registry visits the series of a family consecutively, in registration order. Each series is
 * rendered into a buffer together with a sort key, and the family is copied to the output in key
 * order when it ends. It gets one HELP and one TYPE line, even if several descriptors share its
 * name.
 *
 * The key is the number of labels followed by their values in name order, which gives the same
 * order as client_golang. */
#include "model/expfmt/write.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/num.h"
#include "model/expfmt/write_int.h"

#include <math.h>
#include <stdlib.h>

struct series {
    size_t key_from, key_n, text_from, text_n;
    const struct writer *w;
};
struct writer {
    struct buf *out;
    const struct metric_desc *family; /* NULL before the first family. */
    struct series *series;
    size_t count, capacity;
    struct buf keys, texts;
    const struct metric_sample *sample; /* The sample being written. */
    size_t order[METRIC_LABELS_MAX];    /* Its label indexes, sorted by name. */
};

void expfmt_write_escaped(struct buf *b, struct str s, bool quotes)
{
    size_t from = 0;
    for (size_t i = 0; i < s.n; i++) {
        const char c = s.p[i];
        if (c == '\n' || c == '\\' || (quotes && c == '"')) {
            buf_str(b, str_sub(s, from, i - from));
            buf_append(b, (const char[]){ '\\', c == '\n' ? 'n' : c }, 2);
            from = i + 1;
        }
    }
    buf_str(b, str_from(s, from));
}

void expfmt_write_float(struct buf *b, double v)
{
    num_write_f64(b, v == 0 ? 0 : v, 'g', -1); /* -0 prints as 0 */
}

static void write_header(const struct writer *w)
{
    static const char *const types[] = {
        [METRIC_COUNTER] = " counter\n", [METRIC_FCOUNTER] = " counter\n",
        [METRIC_GAUGE] = " gauge\n",     [METRIC_HISTOGRAM] = " histogram\n",
        [METRIC_SUMMARY] = " summary\n",
    };

    const struct str name = str_c(w->family->name);
    buf_str(w->out, STR("# HELP "));
    buf_str(w->out, name);
    buf_byte(w->out, ' ');
    expfmt_write_escaped(w->out, str_c(w->family->help), false);

    buf_str(w->out, STR("\n# TYPE "));
    buf_str(w->out, name);
    buf_c(w->out, types[w->family->type]);
}

static int by_key(const void *x, const void *y)
{
    const struct series *a = x, *b = y;
    struct str keys = buf_view(&a->w->keys);
    int order = str_cmp(str_sub(keys, a->key_from, a->key_n), str_sub(keys, b->key_from, b->key_n));
    return order != 0 ? order : (a->text_from > b->text_from) - (a->text_from < b->text_from);
}

static void end_family(struct writer *w)
{
    if (w->count == 0)
        return;

    write_header(w);
    qsort(w->series, w->count, sizeof *w->series, by_key);
    for (size_t i = 0; i < w->count; i++)
        buf_str(w->out, str_sub(buf_view(&w->texts), w->series[i].text_from, w->series[i].text_n));

    w->count = 0;
    buf_reset(&w->keys);
    buf_reset(&w->texts);
}

/* Fills `order` with the label indexes, sorted by label name. */
static void sort_labels(const struct metric_sample *s, size_t order[METRIC_LABELS_MAX])
{
    for (size_t i = 0; i < s->labels_count; i++) {
        size_t at = i;
        for (; at > 0 && str_cmp(s->label_names[order[at - 1]], s->label_names[i]) > 0; at--)
            order[at] = order[at - 1];
        order[at] = i;
    }
}

/* Writes one line. le points to a bucket bound or a summary quantile, or is NULL. */
static void write_line(struct writer *w, const char *suffix, const double *le, double value)
{
    const struct metric_sample *s = w->sample;
    struct buf *b = &w->texts;
    buf_c(b, s->desc->name);
    buf_c(b, suffix);

    char separator = '{';
    for (size_t i = 0; i < s->labels_count; i++) {
        buf_byte(b, separator);
        separator = ',';
        buf_str(b, s->label_names[w->order[i]]);
        buf_c(b, "=\"");
        expfmt_write_escaped(b, s->label_values[w->order[i]], true);
        buf_byte(b, '"');
    }

    if (le != NULL) {
        buf_byte(b, separator);
        separator = ',';
        buf_c(b, s->desc->type == METRIC_SUMMARY ? "quantile=\"" : "le=\"");
        expfmt_write_float(b, *le);
        buf_byte(b, '"');
    }

    buf_c(b, separator == ',' ? "} " : " ");
    expfmt_write_float(b, value);
    buf_byte(b, '\n');
}

/* Writes a histogram or summary. _count is the last cumulative bucket count, so the two agree even
 * during concurrent updates. */
static void write_histogram(struct writer *w, const struct histogram *h)
{
    uint64_t count = 0;
    ASSERT(h->bounds_count <= HISTOGRAM_BUCKETS_MAX);
    for (size_t i = 0; h->sketch && i < h->bounds_count; i++)
        write_line(w, "", &h->bounds[i], histogram_quantile(h, h->bounds[i]));

    for (size_t i = 0; i <= h->bounds_count; i++) {
        double bound = i < h->bounds_count ? h->bounds[i] : (double)INFINITY;
        count += atomic_load_explicit(&h->buckets[i], memory_order_relaxed);
        if (w->sample->desc->type == METRIC_HISTOGRAM)
            write_line(w, "_bucket", &bound, (double)count);
    }

    write_line(w, "_sum", NULL,
               f64_from_bits(atomic_load_explicit(&h->sum_bits, memory_order_relaxed)));
    write_line(w, "_count", NULL, (double)count);
}

static struct series *add_series(struct writer *w)
{
    MEM_RESERVE(w->series, w->capacity, w->count + 1);
    struct series *one = &w->series[w->count++];
    *one = (struct series){ .key_from = w->keys.n, .text_from = w->texts.n, .w = w };
    return one;
}

static void visit_sample(void *arg, const struct metric_sample *s)
{
    struct writer *w = arg;
    if (w->family == NULL || !str_eq(str_c(w->family->name), str_c(s->desc->name))) {
        end_family(w);
        w->family = s->desc;
    }

    w->sample = s;
    sort_labels(s, w->order);
    struct series *one = add_series(w);

    buf_byte(&w->keys, (char)s->labels_count);
    for (size_t i = 0; i < s->labels_count; i++) {
        buf_str(&w->keys, s->label_values[w->order[i]]);
        buf_byte(&w->keys, '\0');
    }
    one->key_n = w->keys.n - one->key_from;

    if (s->histogram != NULL)
        write_histogram(w, s->histogram);
    else
        write_line(w, "", NULL, s->value);
    one->text_n = w->texts.n - one->text_from;
}

void expfmt_write(struct buf *out, struct metric_registry *registry)
{
    struct writer w = { .out = out };
    metric_registry_walk(registry, visit_sample, &w);
    end_family(&w);
    mem_free(w.series);
    buf_deinit(&w.keys);
    buf_deinit(&w.texts);
}
