/* Parses and formats the sample notation of tsdb_fixture.h. */
#include "lib/tsdb_fixture/fixture.h"

enum { WIDE_BUCKETS = 40, LINE_COLUMNS = 100 };

static const struct str kind_names[] = {
    [VALUE_FLOAT] = STR_INIT("float"),
    [VALUE_RANDOM_FLOAT] = STR_INIT("random-float"),
    [VALUE_EXEMPLAR] = STR_INIT("exemplar"),
    [VALUE_HISTOGRAM] = STR_INIT("histogram"),
    [VALUE_FLOAT_HISTOGRAM] = STR_INIT("float-histogram"),
    [VALUE_CUSTOM_HISTOGRAM] = STR_INIT("custom-histogram"),
    [VALUE_CUSTOM_FLOAT_HISTOGRAM] = STR_INIT("custom-float-histogram"),
    [VALUE_GAUGE_HISTOGRAM] = STR_INIT("gauge-histogram"),
    [VALUE_WIDE_HISTOGRAM] = STR_INIT("wide-histogram"),
};

/* Returns pseudo-random bits that depend only on t. */
static uint64_t hash_of(int64_t t)
{
    uint64_t x = (uint64_t)t * UINT64_C(0x9e3779b97f4a7c15);
    return (x ^ x >> 29) * UINT64_C(0xbf58476d1ce4e5b9);
}

/* Returns the value of a random-float sample at t. Bit 62 is the highest bit of the exponent. */
static uint64_t random_float_bits(int64_t t)
{
    return hash_of(t) & ~(UINT64_C(1) << 62); /* never NaN */
}

/* Parses KIND[(VALUE)]@FIRST[,SECOND][..LAST]. For example, "float(2)@10,20..50" is the value 2 at
 * the times 10, 20, 30, 40 and 50. Without SECOND, the step is 1. */
struct sample_range sample_range_parse(struct str word)
{
    struct str description = cut_before(&word, "@");
    const size_t kind = str_index(kind_names, ARRAY_LEN(kind_names), cut_before(&description, "("));
    assert_true(kind < ARRAY_LEN(kind_names));
    cut_prefix(&description, "count=");
    struct sample_range range = { .kind = (enum value_kind)kind,
                                  .value = cut_before(&description, ")"),
                                  .step = 1 };

    struct str listed_times = cut_before(&word, "..");
    range.t = parse_int(cut_before(&listed_times, ","));
    range.last = range.t;
    if (listed_times.n > 0) {
        range.last = parse_int(listed_times);
        range.step = range.last - range.t;
    }
    if (word.n > 0)
        range.last = parse_int(word);
    return range;
}

/* Returns the count of one bucket. A "wide" histogram has many buckets, with noise so that it
 * compresses badly. The noise stays below the step of 1000, so a growing sum never looks like a
 * counter reset. */
static int64_t bucket_count(enum value_kind kind, int64_t sum, int64_t bucket)
{
    if (kind != VALUE_WIDE_HISTOGRAM)
        return sum;
    return sum * 1000 + (int64_t)(hash_of(sum * 64 + bucket) % 997);
}

/* Returns a histogram with this sum. Unless it is wide, it has one bucket with the same count. */
static struct int_histogram *histogram_of(enum value_kind kind, double sum)
{
    struct int_histogram *histogram = ARENA_NEW(scenario_arena(), struct int_histogram);
    histogram->sum = sum;
    if (is_stale_nan(sum))
        return histogram;

    static const struct histogram_span narrow = { .length = 1 }, wide = { .length = WIDE_BUCKETS };
    const struct histogram_span *span = kind == VALUE_WIDE_HISTOGRAM ? &wide : &narrow;
    int64_t *deltas = arena_alloc_array(scenario_arena(), span->length, sizeof *deltas);
    int64_t previous = 0;
    for (uint32_t i = 0; i < span->length; i++) {
        const int64_t count = bucket_count(kind, (int64_t)sum, i);
        deltas[i] = count - previous;
        histogram->count += (uint64_t)count;
        previous = count;
    }
    histogram->positive = (struct int_side){
        .spans = span, .spans_count = 1, .deltas = deltas, .deltas_count = span->length
    };

    histogram->hint = kind == VALUE_GAUGE_HISTOGRAM ? RESET_GAUGE : RESET_UNKNOWN;
    if (kind == VALUE_CUSTOM_HISTOGRAM || kind == VALUE_CUSTOM_FLOAT_HISTOGRAM) {
        static const double upper_bound = 5;
        histogram->schema = HISTOGRAM_SCHEMA_CUSTOM;
        histogram->custom_values = &upper_bound;
        histogram->custom_values_count = 1;
    }
    return histogram;
}

static struct float_histogram *to_float_histogram(const struct int_histogram *histogram)
{
    struct float_histogram *converted = ARENA_NEW(scenario_arena(), struct float_histogram);
    float_histogram_from_int(scenario_arena(), histogram, converted);
    return converted;
}

/* Stores the next sample in out, or returns false after the last one. If the range specifies no
 * value, each sample's value is its timestamp. */
bool sample_range_next(struct sample_range *range, struct raw_sample *out)
{
    if (range->done)
        return false;

    const double value = range->value.n > 0 ? scenario_f64(range->value) : (double)range->t;
    *out = (struct raw_sample){ .t = range->t, .v = f64_bits(value) };
    switch (range->kind) {
    case VALUE_FLOAT:
    case VALUE_EXEMPLAR:
        break;
    case VALUE_RANDOM_FLOAT:
        out->v = random_float_bits(range->t);
        break;
    case VALUE_HISTOGRAM:
    case VALUE_CUSTOM_HISTOGRAM:
    case VALUE_GAUGE_HISTOGRAM:
    case VALUE_WIDE_HISTOGRAM:
        out->h = histogram_of(range->kind, value);
        break;
    case VALUE_FLOAT_HISTOGRAM:
    case VALUE_CUSTOM_FLOAT_HISTOGRAM:
        out->fh = to_float_histogram(histogram_of(range->kind, value));
        break;
    }

    range->done = range->last - range->t < range->step;
    if (!range->done)
        range->t += range->step;
    return true;
}

/* ---- Formatting ---- */

/* Formats a value. The result is empty if the value equals its timestamp, which is the default. */
static const char *format_value(const char *prefix, int64_t t, double value)
{
    if (is_stale_nan(value))
        return "stale";
    if (value == (double)t)
        return "";
    return arena_printf(scenario_arena(), "%s%g", prefix, value).p;
}

/* Returns KIND(VALUE,HINT) without the parts that are empty. */
static const char *format_kind(enum value_kind kind, const char *value, const char *hint)
{
    if (!*value && !*hint)
        return kind_names[kind].p;
    const char *comma = *value && *hint ? "," : "";
    return arena_printf(scenario_arena(), "%s(%s%s%s)", kind_names[kind].p, value, comma, hint).p;
}

/* A query returns every histogram as a float histogram, and determines its counter reset hint. */
enum sample_origin { FROM_LOG, FROM_QUERY };

static enum value_kind kind_of(const struct float_histogram *histogram, bool stored_as_float)
{
    if (histogram->hint == RESET_GAUGE)
        return VALUE_GAUGE_HISTOGRAM;
    if (histogram->positive.buckets_count > 1)
        return VALUE_WIDE_HISTOGRAM;
    if (histogram->custom_values_count > 0)
        return stored_as_float ? VALUE_CUSTOM_FLOAT_HISTOGRAM : VALUE_CUSTOM_HISTOGRAM;
    return stored_as_float ? VALUE_FLOAT_HISTOGRAM : VALUE_HISTOGRAM;
}

/* Returns the kind and the count of a histogram. A query result also has its counter reset hint,
 * unless there was no reset. */
static const char *describe_histogram(const struct raw_sample *sample, enum sample_origin origin)
{
    const struct float_histogram *histogram =
        sample->h ? to_float_histogram(sample->h) : sample->fh;

    /* One number is printed, so check that the count, the sum and the bucket still agree. */
    if (histogram->positive.buckets_count == 1) {
        assert_true(histogram->count == histogram->sum);
        assert_true(histogram->positive.buckets[0] == histogram->sum);
    }

    const char *hint = "";
    if (origin == FROM_QUERY && histogram->hint == RESET_UNKNOWN)
        hint = "reset=unknown";
    if (origin == FROM_QUERY && histogram->hint == RESET_YES)
        hint = "reset=yes";

    const enum value_kind kind = kind_of(histogram, sample->fh && origin == FROM_LOG);
    const char *prefix = kind == VALUE_WIDE_HISTOGRAM ? "sum=" : "count=";
    return format_kind(kind, format_value(prefix, sample->t, histogram->sum), hint);
}

/* Returns the text that precedes the timestamp, such as "float(2.5)". */
static const char *describe_value(const struct raw_sample *sample, enum sample_origin origin)
{
    if (sample->h || sample->fh)
        return describe_histogram(sample, origin);
    if (sample->v == random_float_bits(sample->t) && sample->t != 0)
        return kind_names[VALUE_RANDOM_FLOAT].p;
    return format_kind(VALUE_FLOAT, format_value("", sample->t, f64_from_bits(sample->v)), "");
}

void format_sample(struct buf *out, const struct raw_sample *sample)
{
    buf_printf(out, "%s@%lld", describe_value(sample, FROM_LOG), (long long)sample->t);
}

void format_metadata(struct buf *out, const struct series_metadata *metadata)
{
    buf_printf(out, "type=%.*s unit=\"%.*s\" help=\"%.*s\"",
               STR_ARG(series_type_text(metadata->type)), STR_ARG(metadata->unit),
               STR_ARG(metadata->help));
}

struct formatted_sample {
    int64_t t;
    const char *value;
};

/* Returns how many samples at the start are evenly spaced and have the same value text. */
static size_t run_length(const struct formatted_sample *samples, size_t count)
{
    size_t length = 1;
    while (length < count && strcmp(samples[length].value, samples[0].value) == 0 &&
           samples[length].t - samples[length - 1].t == samples[1].t - samples[0].t)
        length++;
    return length;
}

/* Appends a space and a word, on a new line if the current one is full. */
static void write_wrapped(struct buf *out, struct str word)
{
    const size_t newline = str_rfind_byte(buf_view(out), '\n');
    const size_t column = newline == STR_NPOS ? out->n : out->n - newline;
    buf_c(out, column + word.n > LINE_COLUMNS ? "\n    " : " ");
    buf_str(out, word);
}

/* Appends the samples, and abbreviates the times of a run of four or more, as in 10,20..50. */
static void write_runs(struct buf *out, const struct formatted_sample *samples, size_t count)
{
    size_t done = 0;
    while (done < count) {
        const struct formatted_sample *run = samples + done;
        size_t length = run_length(run, count - done);
        if (length < 4)
            length = 1;

        struct buf word = { 0 };
        buf_printf(&word, "%s@%lld", run[0].value, (long long)run[0].t);
        if (length > 1 && run[1].t != run[0].t + 1)
            buf_printf(&word, ",%lld", (long long)run[1].t);
        if (length > 1)
            buf_printf(&word, "..%lld", (long long)run[length - 1].t);
        write_wrapped(out, buf_view(&word));
        buf_deinit(&word);
        done += length;
    }
}

void format_columns(struct buf *out, const struct columns *columns)
{
    const size_t count = columns->n + columns->hn;
    struct formatted_sample *merged = mem_alloc_array(count, sizeof *merged);

    /* Merge the floats and the histograms by time. */
    size_t floats = 0, histograms = 0;
    for (size_t i = 0; i < count; i++) {
        const bool float_is_next =
            histograms == columns->hn ||
            (floats < columns->n && columns->t[floats] <= columns->ht[histograms]);
        struct raw_sample sample = { 0 };
        if (float_is_next) {
            sample.t = columns->t[floats];
            sample.v = f64_bits(columns->v[floats]);
            floats++;
        } else {
            sample.t = columns->ht[histograms];
            sample.fh = columns->h[histograms];
            histograms++;
        }
        merged[i] = (struct formatted_sample){ .t = sample.t,
                                               .value = describe_value(&sample, FROM_QUERY) };
    }

    write_runs(out, merged, count);
    mem_free(merged);
}
