/* Collects annotations, which are warnings and informational messages that do not change the query
 * result. Annotations are deduplicated by message and keep the position of the expression that
 * raised them last. Those about forced monotonicity are merged per metric over the whole query. */
#include "promql/eval_int.h"

#include "base/num.h"
#include "base/utf8.h"

#define ANNOTATIONS_MAX 10000

/* Finds or adds the annotation with this key. Returns NULL if the limit prevents adding it. */
static struct query_annotation *find_or_add_annotation(struct eval *ev, struct str key)
{
    struct query_annotations *ns = &ev->annotations;
    uintptr_t at = (uintptr_t)map_get(&ns->by_key, key);
    if (at)
        return &ns->v[at - 1];
    if (ns->n >= ANNOTATIONS_MAX)
        return NULL;

    ARENA_RESERVE(ev->a, ns->v, ns->capacity, ns->n + 1);
    struct query_annotation *n = &ns->v[ns->n++];
    *n = (struct query_annotation){ .key = arena_str(ev->a, key) };
    map_put(&ns->by_key, n->key, (void *)(uintptr_t)ns->n);
    return n;
}

static void PRINTF_LIKE(4, 0)
    add_annotation(struct eval *ev, bool is_warning, uint32_t at, const char *fmt, va_list ap)
{
    struct buf b = { 0 };
    buf_vprintf(&b, fmt, ap);
    struct query_annotation *n = find_or_add_annotation(ev, buf_view(&b));
    buf_deinit(&b);
    if (!n)
        return;

    n->is_warning = is_warning;
    n->at = at;
}

void annotate_warning(struct eval *ev, uint32_t at, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_annotation(ev, true, at, fmt, ap);
    va_end(ap);
}

void annotate_info(struct eval *ev, uint32_t at, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_annotation(ev, false, at, fmt, ap);
    va_end(ap);
}

/* Combines the summary of monotonicity repairs in `from` with that of n. */
static void add_repairs(struct eval *ev, struct query_annotation *n,
                        const struct query_annotation *from)
{
    if (!n->forced) {
        const struct str key = n->key;
        *n = *from;
        n->key = key;
        n->metric = arena_str(ev->a, from->metric);
        return;
    }

    n->count += from->count;
    n->bucket_min = from->bucket_min < n->bucket_min ? from->bucket_min : n->bucket_min;
    n->bucket_max = from->bucket_max > n->bucket_max ? from->bucket_max : n->bucket_max;
    n->diff_max = from->diff_max > n->diff_max ? from->diff_max : n->diff_max;
    n->t_first = from->t_first < n->t_first ? from->t_first : n->t_first;
    n->t_last = from->t_last > n->t_last ? from->t_last : n->t_last;
}

static void merge_annotation(struct eval *ev, const struct query_annotation *from)
{
    struct query_annotation *n = find_or_add_annotation(ev, from->key);
    if (!n)
        return;

    n->is_warning = from->is_warning;
    n->at = from->at;
    if (from->forced)
        add_repairs(ev, n, from);
}

void annotations_merge(struct eval *ev, const struct query_annotations *from)
{
    for (size_t i = 0; i < from->n; i++)
        merge_annotation(ev, &from->v[i]);
}

void annotate_forced_monotonicity(struct eval *ev, uint32_t at, struct str metric, double lo,
                                  double hi, double diff, int64_t t)
{
    struct buf key = { 0 };
    buf_printf(&key, "forced monotonicity %.*s", STR_ARG(metric));
    merge_annotation(ev, &(struct query_annotation){ .at = at,
                                                     .key = buf_view(&key),
                                                     .forced = true,
                                                     .bucket_min = lo,
                                                     .bucket_max = hi,
                                                     .diff_max = diff,
                                                     .count = 1,
                                                     .t_first = t,
                                                     .t_last = t,
                                                     .metric = metric });
    buf_deinit(&key);
}

struct str metric_name(struct labels ls)
{
    /* The name is almost always the first label, and this comparison is inlined. */
    if (ls.n && str_eq(ls.v[0].name, STR("__name__")))
        return ls.v[0].value;
    return labels_get(ls, STR("__name__"));
}

struct str annotation_metric_suffix(struct eval *ev, struct str metric)
{
    if (metric.n == 0)
        return STR_EMPTY;
    struct buf b = { 0 };
    buf_c(&b, " for metric name ");
    go_quote(&b, metric);
    return arena_str_take(eval_scratch(ev), &b);
}

static void write_time(struct buf *b, int64_t t)
{
    struct wire_time at = { .s = t >= 0 ? t / 1000 : -((-t + 999) / 1000) };
    rfc3339_write_nano(b, at, 0);
}

/* Formats an annotation with its severity and position, as Prometheus does. */
static struct str format_annotation(struct eval *ev, const struct query_annotation *n)
{
    uint32_t line, column;
    promql_position(ev->text, n->at, &line, &column);
    struct buf b = { 0 };
    buf_c(&b, n->is_warning ? "PromQL warning: " : "PromQL info: ");

    if (n->forced) {
        buf_c(
            &b,
            "input to histogram_quantile needed to be fixed for monotonicity (see "
            "https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)");
        buf_str(&b, annotation_metric_suffix(ev, n->metric));
        buf_c(&b, ", from buckets ");
        num_write_f64(&b, n->bucket_min, 'g', -1);
        buf_c(&b, " to ");
        num_write_f64(&b, n->bucket_max, 'g', -1);
        buf_c(&b, ", with a max diff of ");
        num_write_f64(&b, n->diff_max, 'g', 2);
        buf_printf(&b, ", over %llu samples from ", (unsigned long long)n->count);
        write_time(&b, n->t_first);
        buf_c(&b, " to ");
        write_time(&b, n->t_last);
    } else {
        buf_str(&b, n->key);
    }

    buf_printf(&b, " (%u:%u)", line, column);
    return arena_str_take(ev->a, &b);
}

void annotations_format(struct eval *ev, bool warnings, struct str_list *out)
{
    struct str *v = arena_alloc_array(ev->a, ev->annotations.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ev->annotations.n; i++)
        if (ev->annotations.v[i].is_warning == warnings)
            v[n++] = format_annotation(ev, &ev->annotations.v[i]);
    *out = (struct str_list){ v, n };
}

const char *eval_quote(struct eval *ev, struct str s)
{
    return go_quote_in(eval_scratch(ev), s).p;
}

const char *eval_format_labels(struct eval *ev, struct labels ls)
{
    struct buf b = { 0 };
    labels_write_prometheus(&b, ls);
    return arena_str_take(ev->a, &b).p;
}

void annotate_mixed_types(struct eval *ev, uint32_t at, struct str metric)
{
    annotate_warning(ev, at, "encountered a mix of histograms and floats%.*s",
                     STR_ARG(annotation_metric_suffix(ev, metric)));
}

void annotate_mixed_schemas(struct eval *ev, uint32_t at, struct str metric)
{
    annotate_warning(
        ev, at,
        "vector contains a mix of histograms with exponential and custom buckets schemas%.*s",
        STR_ARG(annotation_metric_suffix(ev, metric)));
}

void annotate_bad_quantile(struct eval *ev, uint32_t at, double q)
{
    char text[NUM_F64_MAX];
    if (!(q >= 0 && q <= 1))
        annotate_warning(ev, at, "quantile value should be between 0 and 1, got %.*s",
                         (int)num_format_f64(text, q), text);
}
