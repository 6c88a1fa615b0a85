/* Collects annotations, which are warnings and informational messages that do not change the query
 * result. Annotations are deduplicated by message and keep the position of the expression that
 * raised them last. Those about forced monotonicity are merged per metric over the whole query. */
#include "promql/eval_int.h"

#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"

#define ANNOTATIONS_MAX 10000

/* Finds or adds the annotation with this key. Returns NULL if the limit prevents adding it. */
static struct query_annotation *find_or_add_annotation(struct eval *ev, struct str key)
{
    struct query_annotations *list = &ev->annotations;
    uint64_t index_plus_one = int_map_get(&list->by_key, key);
    if (index_plus_one)
        return &list->v[index_plus_one - 1];
    if (list->n >= ANNOTATIONS_MAX)
        return NULL;

    ARENA_RESERVE(ev->arena, list->v, list->capacity, list->n + 1);
    struct query_annotation *annotation = &list->v[list->n++];
    *annotation = (struct query_annotation){ .key = arena_str(ev->arena, key) };
    int_map_put(&list->by_key, annotation->key, list->n);
    return annotation;
}

static void PRINTF_LIKE(4, 0)
    add_annotation(struct eval *ev, bool is_warning, uint32_t at, const char *fmt, va_list ap)
{
    struct buf b = { 0 };
    buf_vprintf(&b, fmt, ap);
    struct query_annotation *annotation = find_or_add_annotation(ev, buf_view(&b));
    buf_deinit(&b);
    if (!annotation)
        return;

    annotation->is_warning = is_warning;
    annotation->at = at;
}

void annotate_warning(struct eval *ev, uint32_t at, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_annotation(ev, /*is_warning=*/true, at, fmt, ap);
    va_end(ap);
}

void annotate_info(struct eval *ev, uint32_t at, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_annotation(ev, /*is_warning=*/false, at, fmt, ap);
    va_end(ap);
}

/* Combines the summary of monotonicity repairs in `from` with that of annotation. */
static void add_repairs(struct eval *ev, struct query_annotation *annotation,
                        const struct query_annotation *from)
{
    if (!annotation->forced) {
        const struct str key = annotation->key;
        *annotation = *from;
        annotation->key = key;
        annotation->metric = arena_str(ev->arena, from->metric);
        return;
    }

    annotation->count += from->count;
    annotation->bucket_min =
        from->bucket_min < annotation->bucket_min ? from->bucket_min : annotation->bucket_min;
    annotation->bucket_max =
        from->bucket_max > annotation->bucket_max ? from->bucket_max : annotation->bucket_max;
    annotation->diff_max =
        from->diff_max > annotation->diff_max ? from->diff_max : annotation->diff_max;
    annotation->t_first = min_i64(from->t_first, annotation->t_first);
    annotation->t_last = max_i64(from->t_last, annotation->t_last);
}

static void merge_annotation(struct eval *ev, const struct query_annotation *from)
{
    struct query_annotation *annotation = find_or_add_annotation(ev, from->key);
    if (!annotation)
        return;

    annotation->is_warning = from->is_warning;
    annotation->at = from->at;
    if (from->forced)
        add_repairs(ev, annotation, from);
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

struct str eval_metric_name(struct labels ls)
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

/* Appends a time in milliseconds as RFC 3339, rounded down to a whole second. */
static void write_time(struct buf *b, int64_t t)
{
    struct wire_time at = { .s = t >= 0 ? t / 1000 : -((-t + 999) / 1000) };
    rfc3339_write_nano(b, at, /*offset_s=*/0);
}

/* Formats an annotation with its severity and position, as Prometheus does. */
static struct str format_annotation(struct eval *ev, const struct query_annotation *annotation)
{
    uint32_t line, column;
    promql_position(ev->text, annotation->at, &line, &column);
    struct buf b = { 0 };
    buf_c(&b, annotation->is_warning ? "PromQL warning: " : "PromQL info: ");

    if (annotation->forced) {
        buf_c(
            &b,
            "input to histogram_quantile needed to be fixed for monotonicity (see "
            "https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile)");
        buf_str(&b, annotation_metric_suffix(ev, annotation->metric));
        buf_c(&b, ", from buckets ");
        num_write_f64(&b, annotation->bucket_min, 'g', -1);
        buf_c(&b, " to ");
        num_write_f64(&b, annotation->bucket_max, 'g', -1);
        buf_c(&b, ", with a max diff of ");
        num_write_f64(&b, annotation->diff_max, 'g', 2);
        buf_printf(&b, ", over %llu samples from ", (unsigned long long)annotation->count);
        write_time(&b, annotation->t_first);
        buf_c(&b, " to ");
        write_time(&b, annotation->t_last);
    } else {
        buf_str(&b, annotation->key);
    }

    buf_printf(&b, " (%u:%u)", line, column);
    return arena_str_take(ev->arena, &b);
}

void annotations_format(struct eval *ev, bool warnings, struct str_list *out)
{
    struct str *v = arena_alloc_array(ev->arena, ev->annotations.n + 1, sizeof *v);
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
    return arena_str_take(ev->arena, &b).p;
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
