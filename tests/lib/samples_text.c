/* Parses and formats the sample notation of samples_text.h. */
#include "lib/samples_text.h"

#include "lib/cut.h"
#include "lib/scenario.h"

static double number_or(struct str text, double fallback)
{
    return text.n > 0 ? scenario_f64(text) : fallback;
}

/* Returns the value after a prefix such as "schema=" in "hint=gauge:schema=1", or 0 if it is
 * absent. */
static double modifier_value(struct str modifiers, const char *prefix)
{
    cut_before(&modifiers, prefix);
    return number_or(cut_before(&modifiers, ":"), 0);
}

/* Returns a histogram with `count` observations in each of two buckets. Its sum is `count` too.
 * modifiers is a list such as "hint=gauge:schema=1". "bound=N" selects custom buckets with the
 * upper bounds 0.5 and N. */
static struct int_histogram *two_bucket_histogram(double count, struct str modifiers)
{
    enum { BUCKETS = 2 };
    static const struct histogram_span span = { .offset = 0, .length = BUCKETS };
    int64_t *deltas = arena_alloc_array(scenario_arena(), BUCKETS, sizeof *deltas);
    deltas[0] = isnan(count) ? 0 : (int64_t)count;

    struct int_histogram *histogram = ARENA_NEW(scenario_arena(), struct int_histogram);
    *histogram = (struct int_histogram){
        .hint = RESET_UNKNOWN,
        .schema = (int32_t)modifier_value(modifiers, "schema="),
        .zero_threshold = modifier_value(modifiers, "zero_threshold="),
        .count = BUCKETS * (uint64_t)deltas[0],
        .sum = count,
        .positive = { .spans = &span, .spans_count = 1, .deltas = deltas, .deltas_count = BUCKETS },
    };
    if (str_contains(modifiers, STR("gauge")))
        histogram->hint = RESET_GAUGE;
    else if (str_contains(modifiers, STR("reset")))
        histogram->hint = RESET_YES;

    const double upper_bound = modifier_value(modifiers, "bound=");
    if (upper_bound > 0) {
        double *bounds = arena_alloc_array(scenario_arena(), BUCKETS, sizeof *bounds);
        bounds[0] = 0.5;
        bounds[1] = upper_bound;
        histogram->schema = HISTOGRAM_SCHEMA_CUSTOM;
        histogram->custom_values = bounds;
        histogram->custom_values_count = BUCKETS;
    }
    return histogram;
}

static struct float_histogram *to_float_histogram(const struct int_histogram *histogram)
{
    struct float_histogram *converted = ARENA_NEW(scenario_arena(), struct float_histogram);
    float_histogram_from_int(scenario_arena(), histogram, converted);
    return converted;
}

static double seconds_or(struct str text, double fallback)
{
    return number_or(cut_before(&text, "s"), fallback);
}

/* Appends the samples of a word of the form FIRST[,SECOND][..LAST]=VALUES[:MODIFIERS]. VALUES is
 * FIRST[,SECOND..], alone or within histogram() or int-histogram(). For example,
 * "60s,70s..80s=5,7.." gives 5 at 60 s, 7 at 70 s and 9 at 80 s. Without a second time the step is
 * 1 s, and without a second value all values are equal. */
static void parse_samples(struct raw_samples *out, struct str word)
{
    struct str times = cut_before(&word, "=");
    struct str listed_times = cut_before(&times, "..");
    const double start_s = seconds_or(cut_before(&listed_times, ","), 0);
    const double step_s = seconds_or(listed_times, start_s + 1) - start_s;
    const double end_s = seconds_or(times.n > 0 ? times : listed_times, start_s);

    struct str values = cut_before(&word, ":");
    const struct str modifiers = word;
    const bool is_float_histogram = cut_prefix(&values, "histogram(");
    const bool is_int_histogram = cut_prefix(&values, "int-histogram(");
    struct str numbers = cut_before(&values, ")");
    const double first = number_or(cut_before(&numbers, ","), 0);
    const double increment = numbers.n > 0 ? scenario_f64(cut_before(&numbers, "..")) - first : 0;

    for (int i = 0; llround((start_s + i * step_s) * 1000) <= llround(end_s * 1000); i++) {
        /* Arithmetic would change the bits of a staleness marker. */
        const double value = increment != 0 ? first + i * increment : first;
        struct raw_sample sample = { .t = llround((start_s + i * step_s) * 1000),
                                     .v = f64_bits(value) };
        if (is_int_histogram)
            sample.h = two_bucket_histogram(value, modifiers);
        if (is_float_histogram)
            sample.fh = to_float_histogram(two_bucket_histogram(value, modifiers));
        raw_samples_push(out, &sample);
    }
}

static bool copy_only_chunk(void *arg, const struct encoded_chunk *chunk, struct err *err)
{
    struct encoded_chunk *copy = arg;
    if (copy->encoding != CHUNK_NONE)
        return err_set(err, ERR_INVALID, "the samples need more than one chunk");
    *copy = *chunk;
    copy->bytes = arena_str(scenario_arena(), chunk->bytes);
    return true;
}

/* Encodes samples such as "10s=1 20s=2" as one chunk. The texts "damaged" and "damaged histograms"
 * give a corrupt chunk, which declares 9 samples and then ends. */
struct encoded_chunk chunk_of_text(struct str text)
{
    if (str_starts(text, STR("damaged"))) {
        const struct str count_without_samples = STR("\0\x09");
        const bool has_histograms = str_ends(text, STR("histograms"));
        return (struct encoded_chunk){ .encoding =
                                           has_histograms ? CHUNK_FLOAT_HISTOGRAM : CHUNK_XOR,
                                       .bytes = count_without_samples };
    }

    struct raw_samples samples = { 0 };
    while (text.n > 0)
        parse_samples(&samples, cut_before(&text, " "));

    struct encoded_chunk chunk = { 0 };
    struct err err;
    if (!raw_encode(&samples, (struct raw_limits){ 0 }, copy_only_chunk, &chunk, &err))
        fail_msg("%s", err.text);
    raw_samples_deinit(&samples);
    return chunk;
}

/* Formats a histogram as "histogram(N)" with its modifiers. Test histograms have two equal buckets,
 * so N is half of the count. */
static void format_histogram(struct buf *out, const struct float_histogram *histogram)
{
    static const char *const hints[] = { [RESET_UNKNOWN] = ":hint=unknown",
                                         [RESET_YES] = ":hint=reset",
                                         [RESET_NO] = "",
                                         [RESET_GAUGE] = ":hint=gauge" };
    const double per_bucket =
        float_histogram_is_stale(histogram) ? histogram->sum : histogram->count / 2;

    buf_printf(out, "histogram(%g)%s", per_bucket, hints[histogram->hint]);
    if (histogram->schema != 0)
        buf_printf(out, ":schema=%d", histogram->schema);
    if (histogram->zero_threshold != 0)
        buf_printf(out, ":zero_threshold=%g", histogram->zero_threshold);
}

const char *columns_as_text(const struct columns *columns)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < columns->n; i++) {
        buf_printf(&text, " %.15gs=", (double)columns->t[i] / 1000);
        if (is_stale_nan(columns->v[i]))
            buf_c(&text, "stale");
        else
            buf_printf(&text, "%.15g", columns->v[i]);
    }
    for (size_t i = 0; i < columns->hn; i++) {
        buf_printf(&text, " %.15gs=", (double)columns->ht[i] / 1000);
        format_histogram(&text, columns->h[i]);
    }

    if (text.n == 0)
        return "none";
    return str_trim(arena_str_take(scenario_arena(), &text)).p;
}

const char *aggregates_as_text(unsigned mask)
{
    static const char *const names[] = { "raw", "count", "sum", "min", "max", "counter" };
    assert_int_equal(mask >> ARRAY_LEN(names), 0);

    struct buf text = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (mask & 1u << i)
            buf_printf(&text, "%s%s", text.n > 0 ? " " : "", names[i]);
    return arena_str_take(scenario_arena(), &text).p;
}
