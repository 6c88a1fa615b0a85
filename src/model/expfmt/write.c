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

/* The location of a rendered series in the writer's keys and texts. */
struct series {
    size_t key_from, key_length, text_from, text_length;
    const struct writer *writer;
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

void expfmt_write_escaped(struct buf *out, struct str s, bool quotes)
{
    size_t from = 0;
    for (size_t i = 0; i < s.n; i++) {
        const char c = s.p[i];
        if (c == '\n' || c == '\\' || (quotes && c == '"')) {
            buf_str(out, str_sub(s, from, i - from));
            buf_append(out, (const char[]){ '\\', c == '\n' ? 'n' : c }, 2);
            from = i + 1;
        }
    }
    buf_str(out, str_from(s, from));
}

void expfmt_write_float(struct buf *out, double v)
{
    num_write_f64(out, v == 0 ? 0 : v, 'g', -1); /* -0 prints as 0 */
}

static void write_header(const struct writer *writer)
{
    static const char *const types[] = {
        [METRIC_COUNTER] = " counter\n", [METRIC_FCOUNTER] = " counter\n",
        [METRIC_GAUGE] = " gauge\n",     [METRIC_HISTOGRAM] = " histogram\n",
        [METRIC_SUMMARY] = " summary\n",
    };

    const struct str name = str_c(writer->family->name);
    buf_str(writer->out, STR("# HELP "));
    buf_str(writer->out, name);
    buf_byte(writer->out, ' ');
    expfmt_write_escaped(writer->out, str_c(writer->family->help), /*quotes=*/false);

    buf_str(writer->out, STR("\n# TYPE "));
    buf_str(writer->out, name);
    buf_c(writer->out, types[writer->family->type]);
}

static int by_key(const void *x, const void *y)
{
    const struct series *a = x, *b = y;
    struct str keys = buf_view(&a->writer->keys);
    int order = str_cmp(str_sub(keys, a->key_from, a->key_length),
                        str_sub(keys, b->key_from, b->key_length));
    if (order != 0 || a->text_from == b->text_from)
        return order;
    return a->text_from < b->text_from ? -1 : 1; /* Equal keys keep their order. */
}

static void end_family(struct writer *writer)
{
    if (writer->count == 0)
        return;

    write_header(writer);
    qsort(writer->series, writer->count, sizeof *writer->series, by_key);
    for (size_t i = 0; i < writer->count; i++)
        buf_str(writer->out, str_sub(buf_view(&writer->texts), writer->series[i].text_from,
                                     writer->series[i].text_length));

    writer->count = 0;
    buf_reset(&writer->keys);
    buf_reset(&writer->texts);
}

/* Fills `order` with the label indexes, sorted by label name. */
static void sort_labels(const struct metric_sample *sample, size_t order[METRIC_LABELS_MAX])
{
    for (size_t i = 0; i < sample->labels_count; i++) {
        size_t at = i;
        for (; at > 0 && str_cmp(sample->label_names[order[at - 1]], sample->label_names[i]) > 0;
             at--)
            order[at] = order[at - 1];
        order[at] = i;
    }
}

/* Writes one line. le points to a bucket bound or a summary quantile, or is NULL. */
static void write_line(struct writer *writer, const char *suffix, const double *le, double value)
{
    const struct metric_sample *sample = writer->sample;
    struct buf *out = &writer->texts;
    buf_c(out, sample->desc->name);
    buf_c(out, suffix);

    char separator = '{';
    for (size_t i = 0; i < sample->labels_count; i++) {
        buf_byte(out, separator);
        separator = ',';
        buf_str(out, sample->label_names[writer->order[i]]);
        buf_c(out, "=\"");
        expfmt_write_escaped(out, sample->label_values[writer->order[i]], /*quotes=*/true);
        buf_byte(out, '"');
    }

    if (le != NULL) {
        buf_byte(out, separator);
        separator = ',';
        buf_c(out, sample->desc->type == METRIC_SUMMARY ? "quantile=\"" : "le=\"");
        expfmt_write_float(out, *le);
        buf_byte(out, '"');
    }

    /* The separator is a comma once a brace has been opened. */
    buf_c(out, separator == ',' ? "} " : " ");
    expfmt_write_float(out, value);
    buf_byte(out, '\n');
}

/* Writes a histogram or summary. _count is the last cumulative bucket count, so the two agree even
 * during concurrent updates. */
static void write_histogram(struct writer *writer, const struct histogram *h)
{
    uint64_t count = 0;
    ASSERT(h->bounds_count <= HISTOGRAM_BUCKETS_MAX);
    /* Only a summary has a sketch. Its `bounds` are the quantiles to report. */
    for (size_t i = 0; h->sketch && i < h->bounds_count; i++)
        write_line(writer, "", &h->bounds[i], histogram_quantile(h, h->bounds[i]));

    for (size_t i = 0; i <= h->bounds_count; i++) {
        double bound = i < h->bounds_count ? h->bounds[i] : (double)INFINITY;
        count += atomic_load_explicit(&h->buckets[i], memory_order_relaxed);
        if (writer->sample->desc->type == METRIC_HISTOGRAM)
            write_line(writer, "_bucket", &bound, (double)count);
    }

    write_line(writer, "_sum", /*le=*/NULL,
               f64_from_bits(atomic_load_explicit(&h->sum_bits, memory_order_relaxed)));
    write_line(writer, "_count", /*le=*/NULL, (double)count);
}

static struct series *add_series(struct writer *writer)
{
    MEM_RESERVE(writer->series, writer->capacity, writer->count + 1);
    struct series *series = &writer->series[writer->count++];
    *series = (struct series){ .key_from = writer->keys.n,
                               .text_from = writer->texts.n,
                               .writer = writer };
    return series;
}

static void visit_sample(void *arg, const struct metric_sample *sample)
{
    struct writer *writer = arg;
    if (writer->family == NULL || !str_eq(str_c(writer->family->name), str_c(sample->desc->name))) {
        end_family(writer);
        writer->family = sample->desc;
    }

    writer->sample = sample;
    sort_labels(sample, writer->order);
    struct series *series = add_series(writer);

    buf_byte(&writer->keys, (char)sample->labels_count);
    for (size_t i = 0; i < sample->labels_count; i++) {
        buf_str(&writer->keys, sample->label_values[writer->order[i]]);
        buf_byte(&writer->keys, '\0');
    }
    series->key_length = writer->keys.n - series->key_from;

    if (sample->histogram != NULL)
        write_histogram(writer, sample->histogram);
    else
        write_line(writer, "", /*le=*/NULL, sample->value);
    series->text_length = writer->texts.n - series->text_from;
}

void expfmt_write(struct buf *out, struct metric_registry *registry)
{
    struct writer writer = { .out = out };
    metric_registry_walk(registry, visit_sample, &writer);
    end_family(&writer);
    mem_free(writer.series);
    buf_deinit(&writer.keys);
    buf_deinit(&writer.texts);
}
