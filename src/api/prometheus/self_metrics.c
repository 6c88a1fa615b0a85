/* GET /api/v1/status/self_metrics returns the server's own metrics as
 * io.prometheus.client.MetricFamily messages in the protobuf JSON mapping, which encodes 64-bit
 * counts as strings. */
#include "api/prometheus/v1_int.h"

#include <math.h>

struct metrics_response {
    struct json_writer w;
    struct regex *name_filter; /* NULL matches all names. */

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
    else if (isnan(v))
        jw_str(w, STR("NaN"));
    else
        jw_str(w, v > 0 ? STR("Infinity") : STR("-Infinity"));
}

static void write_count(struct json_writer *w, const char *key, uint64_t n)
{
    struct buf text = { 0 };
    buf_u64(&text, n);
    jw_kv(w, str_c(key), buf_view(&text));
    buf_deinit(&text);
}

static uint64_t observation_count(const struct histogram *histogram)
{
    uint64_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(histogram->buckets); i++)
        n += atomic_load(&histogram->buckets[i]);
    return n;
}

static void write_buckets(struct json_writer *w, const struct histogram *histogram)
{
    uint64_t cumulative = 0;
    jw_key_array(w, STR("bucket"));
    for (size_t i = 0; i < histogram->bounds_count; i++) {
        cumulative += atomic_load(&histogram->buckets[i]);
        jw_object(w);
        write_count(w, "cumulativeCount", cumulative);
        write_number(w, "upperBound", histogram->bounds[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_quantiles(struct json_writer *w, const struct histogram *histogram)
{
    jw_key_array(w, STR("quantile"));
    for (size_t i = 0; histogram->sketch && i < histogram->bounds_count; i++) {
        jw_object(w);
        write_number(w, "quantile", histogram->bounds[i]);
        write_number(w, "value", histogram_quantile(histogram, histogram->bounds[i]));
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_value(struct json_writer *w, const struct metric_sample *sample)
{
    jw_key_object(w, str_c(types[sample->desc->type].member));
    if (sample->histogram) {
        write_count(w, "sampleCount", observation_count(sample->histogram));
        write_number(w, "sampleSum", f64_from_bits(atomic_load(&sample->histogram->sum_bits)));
        if (sample->desc->type == METRIC_HISTOGRAM)
            write_buckets(w, sample->histogram);
        else
            write_quantiles(w, sample->histogram);
    } else {
        write_number(w, "value", sample->value);
    }
    jw_object_end(w);
}

static void end_family(struct metrics_response *response)
{
    if (!response->family)
        return;
    jw_array_end(&response->w);
    jw_object_end(&response->w);
}

static void begin_family(struct metrics_response *response, const struct metric_desc *desc)
{
    end_family(response);
    response->family = desc;
    jw_object(&response->w);
    jw_kv(&response->w, STR("name"), str_c(desc->name));
    jw_kv(&response->w, STR("help"), str_c(desc->help));
    jw_kv(&response->w, STR("type"), str_c(types[desc->type].name));
    jw_key_array(&response->w, STR("metric"));
}

/* Writes one sample, and starts a new family when the metric name changes. */
static void write_sample(void *arg, const struct metric_sample *sample)
{
    struct metrics_response *response = arg;
    struct str name = str_c(sample->desc->name);
    if (response->name_filter && !regex_match(response->name_filter, name))
        return;
    if (!response->family || !str_eq(str_c(response->family->name), name))
        begin_family(response, sample->desc);

    jw_object(&response->w);
    if (sample->labels_count) {
        jw_key_array(&response->w, STR("label"));
        for (size_t i = 0; i < sample->labels_count; i++) {
            jw_object(&response->w);
            jw_kv(&response->w, STR("name"), sample->label_names[i]);
            jw_kv(&response->w, STR("value"), sample->label_values[i]);
            jw_object_end(&response->w);
        }
        jw_array_end(&response->w);
    }
    write_value(&response->w, sample);
    jw_object_end(&response->w);
}

void v1_self_metrics(struct api_call *call)
{
    struct str pattern = v1_param(call, "metric_name_pattern");
    struct metrics_response response = { 0 };
    struct err err = { 0 };

    /* The pattern is wrapped in a matcher only to check its cost. */
    const struct matchers filter = { &(struct matcher){ .op = MATCH_RE, .value = pattern }, 1 };
    bool ok = api_check_cheap_matchers(&filter, 1, &err);
    if (ok && pattern.n) {
        response.name_filter =
            pattern_budget_compile(&call->patterns, regex_compile, pattern, REGEX_ANCHORED, &err);
        ok = response.name_filter != NULL;
    }
    if (!ok) {
        v1_bad_request(call, "invalid metric_name_pattern: %.*s", STR_ARG(err_text(&err)));
        return;
    }

    v1_begin(call, &response.w);
    jw_array(&response.w);
    metric_registry_walk(call->v1->status.registry, write_sample, &response);
    end_family(&response);
    jw_array_end(&response.w);
    v1_end(call, &response.w);
    regex_release(response.name_filter);
}
