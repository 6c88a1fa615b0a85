/* GET /api/v1/status/self_metrics returns the server's own metrics as
 * io.prometheus.client.MetricFamily messages in the protobuf JSON mapping, which encodes 64-bit
 * counts as strings. */
#include "api/prometheus/v1_int.h"

#include <math.h>

struct families {
    struct json_writer w;
    struct regex *name; /* NULL matches all names. */

    /* The family that is being written, or NULL before the first. */
    const struct metric_desc *family;
};

static const struct {
    const char *name, *member;
} types[] = {
    [METRIC_COUNTER] = { "COUNTER", "counter" }, [METRIC_FCOUNTER] = { "COUNTER", "counter" },
    [METRIC_GAUGE] = { "GAUGE", "gauge" },       [METRIC_HISTOGRAM] = { "HISTOGRAM", "histogram" },
    [METRIC_SUMMARY] = { "SUMMARY", "summary" },
};

static void write_number(struct json_writer *w, const char *key, double v)
{
    jw_key(w, str_c(key));
    if (isfinite(v))
        jw_f64(w, v);
    else
        jw_str(w, isnan(v) ? STR("NaN") : v > 0 ? STR("Infinity") : STR("-Infinity"));
}

static void write_count(struct json_writer *w, const char *key, uint64_t n)
{
    struct buf text = { 0 };
    buf_u64(&text, n);
    jw_kv(w, str_c(key), buf_view(&text));
    buf_deinit(&text);
}

static uint64_t count_of(const struct histogram *h)
{
    uint64_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(h->buckets); i++)
        n += atomic_load(&h->buckets[i]);
    return n;
}

static void write_buckets(struct json_writer *w, const struct histogram *h)
{
    uint64_t below = 0;
    jw_key_array(w, STR("bucket"));
    for (size_t i = 0; i < h->bounds_count; i++) {
        below += atomic_load(&h->buckets[i]);
        jw_object(w);
        write_count(w, "cumulativeCount", below);
        write_number(w, "upperBound", h->bounds[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_quantiles(struct json_writer *w, const struct histogram *h)
{
    jw_key_array(w, STR("quantile"));
    for (size_t i = 0; h->sketch && i < h->bounds_count; i++) {
        jw_object(w);
        write_number(w, "quantile", h->bounds[i]);
        write_number(w, "value", histogram_quantile(h, h->bounds[i]));
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_value(struct json_writer *w, const struct metric_sample *s)
{
    jw_key_object(w, str_c(types[s->desc->type].member));
    if (s->histogram) {
        write_count(w, "sampleCount", count_of(s->histogram));
        write_number(w, "sampleSum", f64_from_bits(atomic_load(&s->histogram->sum_bits)));
        if (s->desc->type == METRIC_HISTOGRAM)
            write_buckets(w, s->histogram);
        else
            write_quantiles(w, s->histogram);
    } else {
        write_number(w, "value", s->value);
    }
    jw_object_end(w);
}

static void end_family(struct families *f)
{
    if (!f->family)
        return;
    jw_array_end(&f->w);
    jw_object_end(&f->w);
}

static void begin_family(struct families *f, const struct metric_desc *d)
{
    end_family(f);
    f->family = d;
    jw_object(&f->w);
    jw_kv(&f->w, STR("name"), str_c(d->name));
    jw_kv(&f->w, STR("help"), str_c(d->help));
    jw_kv(&f->w, STR("type"), str_c(types[d->type].name));
    jw_key_array(&f->w, STR("metric"));
}

/* Writes one sample, and starts a new family when the metric name changes. */
static void visit(void *arg, const struct metric_sample *s)
{
    struct families *f = arg;
    struct str name = str_c(s->desc->name);
    if (f->name && !regex_match(f->name, name))
        return;
    if (!f->family || !str_eq(str_c(f->family->name), name))
        begin_family(f, s->desc);

    jw_object(&f->w);
    if (s->labels_count) {
        jw_key_array(&f->w, STR("label"));
        for (size_t i = 0; i < s->labels_count; i++) {
            jw_object(&f->w);
            jw_kv(&f->w, STR("name"), s->label_names[i]);
            jw_kv(&f->w, STR("value"), s->label_values[i]);
            jw_object_end(&f->w);
        }
        jw_array_end(&f->w);
    }
    write_value(&f->w, s);
    jw_object_end(&f->w);
}

void v1_self_metrics(struct api_call *c)
{
    struct str pattern = v1_param(c, "metric_name_pattern");
    struct families f = { 0 };
    struct err err = { 0 };
    const struct matchers filter = { &(struct matcher){ .op = MATCH_RE, .value = pattern }, 1 };
    if (!api_check_cheap_matchers(&filter, 1, &err) ||
        (pattern.n && !(f.name = regex_compile(pattern, REGEX_ANCHORED, &err)))) {
        v1_bad(c, "invalid metric_name_pattern: %.*s", STR_ARG(err_text(&err)));
        return;
    }

    v1_begin(c, &f.w);
    jw_array(&f.w);
    metric_registry_walk(c->v1->status.registry, visit, &f);
    end_family(&f);
    jw_array_end(&f.w);
    v1_end(c, &f.w);
    regex_release(f.name);
}
