/* Scenario driver for native histograms. Results and errors are those of Prometheus 3.14 unless a
 * comment notes a difference.
 *
 *     let NAME [--like=NAME] --schema --zero-threshold --zero-count --count --sum --hint
 *         --bounds=1,2 --positive-spans='offset=0 length=2, ...' --positive-counts=1,2
 *         --negative-spans --negative-counts
 *
 * A result lists its non-empty buckets as [INDEX]=COUNT. A binary command combines its first
 * operand with each of the others. */
#include "lib/cut.h"
#include "lib/scenario.h"
#include "model/histogram.h"

static const char *const hints[] = { "unknown", "yes", "no", "gauge" };
static struct {
    struct str name;
    struct float_histogram histogram;
} known[64];
static size_t known_count;

static void begin(void)
{
    known_count = 0;
}

static void end(void)
{
}

/* ---- reading ---- */

static double *parse_numbers(struct str text, size_t *count)
{
    double *values = text.n ? arena_alloc_array(scenario_arena(), text.n, sizeof *values) : NULL;
    *count = 0;
    for (struct str item; text.n && str_split(&text, ',', &item);)
        values[(*count)++] = scenario_f64(item);
    return values;
}

/* Replaces *side with the spans and counts of two options, if the step has the first one. */
static void read_side(const char *spans_option, const char *counts_option, struct float_side *side)
{
    if (!scenario_has(spans_option))
        return;

    struct str text = scenario_option(spans_option);
    struct histogram_span *spans = arena_alloc_array(scenario_arena(), text.n, sizeof *spans);
    *side = (struct float_side){ .spans = spans };
    while (text.n > 0) {
        struct histogram_span *span = &spans[side->spans_count++];
        assert_true(cut_prefix(&text, "offset="));
        span->offset = (int32_t)scenario_f64(cut_before(&text, " length="));
        span->length = (uint32_t)scenario_f64(cut_before(&text, ", "));
    }
    side->buckets = parse_numbers(scenario_option(counts_option), &side->buckets_count);
}

static void read_number(const char *option, double *parsed)
{
    if (scenario_has(option))
        *parsed = scenario_f64(scenario_option(option));
}

/* Returns a copy of the histogram that --like or argument i names, or an empty one. The step's
 * options override fields of the first operand, and of the histogram that `let` defines. */
static struct float_histogram operand(size_t i)
{
    const struct str name = scenario_has("like") ? scenario_option("like") : scenario_word(i);
    struct float_histogram histogram = { 0 };
    for (size_t k = 0; k < known_count; k++)
        if (str_eq(known[k].name, name))
            float_histogram_copy(scenario_arena(), &known[k].histogram, &histogram);
    if (i > 1 && !str_eq(scenario_word(0), STR("let")))
        return histogram;
    histogram.schema = (int32_t)scenario_number("schema", histogram.schema);
    read_number("zero-threshold", &histogram.zero_threshold);
    read_number("zero-count", &histogram.zero_count);
    read_number("count", &histogram.count);
    read_number("sum", &histogram.sum);
    read_side("positive-spans", "positive-counts", &histogram.positive);
    read_side("negative-spans", "negative-counts", &histogram.negative);
    if (scenario_has("bounds"))
        histogram.custom_values =
            parse_numbers(scenario_option("bounds"), &histogram.custom_values_count);
    for (size_t k = 0; k < ARRAY_LEN(hints); k++)
        if (str_eq(scenario_option("hint"), str_c(hints[k])))
            histogram.hint = (enum counter_reset_hint)k;
    return histogram;
}

static struct int_side int_side_of(const struct float_side *s)
{
    int64_t *deltas = arena_alloc_array(scenario_arena(), s->buckets_count, sizeof *deltas);
    for (size_t i = 0; i < s->buckets_count; i++)
        deltas[i] = (int64_t)(s->buckets[i] - (i ? s->buckets[i - 1] : 0));
    return (struct int_side){ s->spans, s->spans_count, deltas, s->buckets_count };
}

/* Converts to integer counts, and also checks that int_histogram_copy() makes a deep copy. */
static struct int_histogram to_int_histogram(struct float_histogram histogram)
{
    const struct int_histogram ints = { .hint = histogram.hint,
                                        .schema = histogram.schema,
                                        .zero_threshold = histogram.zero_threshold,
                                        .zero_count = (uint64_t)histogram.zero_count,
                                        .count = (uint64_t)histogram.count,
                                        .sum = histogram.sum,
                                        .positive = int_side_of(&histogram.positive),
                                        .negative = int_side_of(&histogram.negative),
                                        .custom_values = histogram.custom_values,
                                        .custom_values_count = histogram.custom_values_count };

    struct int_histogram copy;
    int_histogram_copy(scenario_arena(), &ints, &copy);
    assert_true(copy.positive.deltas != ints.positive.deltas &&
                copy.negative.deltas != ints.negative.deltas);
    assert_true(!histogram.custom_values_count || copy.custom_values != histogram.custom_values);
    return copy;
}

/* ---- printing ---- */

/* Writes the buckets as [INDEX]=COUNT. with_spans adds the spans and the empty buckets. */
static void write_side(struct buf *out, const char *sign, const struct float_side *s,
                       bool with_spans)
{
    size_t bucket = 0;
    int32_t index = 0;
    if (s->spans_count && with_spans)
        buf_c(out, sign);
    for (size_t i = 0; i < s->spans_count; i++) {
        index += s->spans[i].offset;
        if (with_spans)
            buf_printf(out, " span(offset=%d length=%u)", s->spans[i].offset, s->spans[i].length);
        for (uint32_t k = 0; k < s->spans[i].length; k++, index++, bucket++)
            if (with_spans || s->buckets[bucket] != 0) {
                buf_printf(out, "%s [%d]=%.17g", with_spans ? "" : sign, index, s->buckets[bucket]);
                sign = "";
            }
    }
    assert_int_equal(bucket, s->buckets_count);
}

static const char *format_histogram(const struct float_histogram *histogram, bool with_spans)
{
    struct buf out = { 0 };
    buf_printf(&out,
               "hint %s, schema %d, zero threshold %g, zero count %.17g, count %.17g, sum %.17g",
               hints[histogram->hint], histogram->schema, histogram->zero_threshold,
               histogram->zero_count, histogram->count, histogram->sum);
    write_side(&out, ", positive buckets", &histogram->positive, with_spans);
    write_side(&out, ", negative buckets", &histogram->negative, with_spans);
    for (size_t i = 0; i < histogram->custom_values_count; i++)
        buf_printf(&out, i ? " %g" : ", bounds %g", histogram->custom_values[i]);
    return arena_str_take(scenario_arena(), &out).p;
}

/* ---- commands ---- */

static void let(void)
{
    assert_true(known_count < ARRAY_LEN(known));
    known[known_count].histogram = operand(2);
    known[known_count++].name = scenario_word(1);
}

/* add|sub FIRST OTHER...: prints each result, and checks that the other operand is unchanged. */
static void combine(void)
{
    bool adds = str_eq(scenario_word(0), STR("add"));
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram histogram = operand(1), other = operand(i), before = operand(i);
        struct histogram_notes notes = { .reset_collision = true, .bounds_reconciled = true };
        bool ok = (adds ? float_histogram_add : float_histogram_sub)(scenario_arena(), &histogram,
                                                                     &other, &notes);
        scenario_print("%s %c %s: %s%s%s", scenario_word(1).p, adds ? '+' : '-', scenario_word(i).p,
                       ok ? format_histogram(&histogram, /*with_spans=*/false) : "incompatible",
                       notes.reset_collision ? ", reset hints collide" : "",
                       notes.bounds_reconciled ? ", bounds reconciled" : "");
        assert_true(float_histogram_eq(&other, &before));
    }
}

/* Sums all operands with Kahan compensation. */
static void sum(void)
{
    struct float_histogram total = operand(1), compensation;
    float_histogram_kahan_init(scenario_arena(), &total, &compensation);
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram other = operand(i);
        assert_true(
            float_histogram_kahan_add(scenario_arena(), &total, &compensation, &other, NULL));
    }
    assert_true(compensation.schema == total.schema &&
                compensation.zero_threshold == total.zero_threshold &&
                compensation.custom_values_count == total.custom_values_count);

    /* Finishing must be the same as adding the compensation. */
    struct float_histogram added;
    float_histogram_copy(scenario_arena(), &total, &added);
    assert_true(float_histogram_add(scenario_arena(), &added, &compensation, NULL));
    float_histogram_kahan_finish(&total, &compensation);
    assert_true(float_histogram_eq(&total, &added));
    scenario_print("%s", format_histogram(&total, /*with_spans=*/false));
}

/* mul|div HISTOGRAM FACTOR... */
static void scale(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram histogram = operand(1);
        const double factor = scenario_f64(scenario_word(i));
        const bool multiplies = str_eq(scenario_word(0), STR("mul"));
        if (multiplies)
            float_histogram_mul(&histogram, factor);
        else
            float_histogram_div(&histogram, factor);
        scenario_print("%s %c %s: %s", scenario_word(1).p, multiplies ? '*' : '/',
                       scenario_word(i).p, format_histogram(&histogram, /*with_spans=*/false));
    }
}

/* Prints a result and checks that its integer and float forms agree. */
static void print_both_forms(const struct float_histogram *histogram,
                             const struct int_histogram *ints, bool with_spans)
{
    struct float_histogram converted;
    float_histogram_from_int(scenario_arena(), ints, &converted);
    assert_string_equal(format_histogram(histogram, with_spans),
                        format_histogram(&converted, with_spans));
    scenario_print("%s", format_histogram(histogram, with_spans));
}

static void compact(void)
{
    struct float_histogram histogram = operand(1);
    struct int_histogram ints = to_int_histogram(histogram);
    float_histogram_compact(scenario_arena(), &histogram);
    int_histogram_compact(scenario_arena(), &ints);
    print_both_forms(&histogram, &ints, /*with_spans=*/true);
}

/* reduce-schema HISTOGRAM SCHEMA... */
static void reduce(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram histogram = operand(1);
        struct int_histogram ints = to_int_histogram(histogram);
        float_histogram_reduce(scenario_arena(), &histogram,
                               (int32_t)scenario_f64(scenario_word(i)));
        int_histogram_reduce(scenario_arena(), &ints, histogram.schema);
        print_both_forms(&histogram, &ints, /*with_spans=*/true);
    }
}

/* Prints the other operands for which the predicate holds against the first. */
static void print_matching(const char *relation,
                           bool (*holds)(struct float_histogram a, struct float_histogram b))
{
    struct buf b = { 0 };
    for (size_t i = 2; scenario_word(i).n; i++)
        if (holds(operand(1), operand(i)))
            buf_printf(&b, b.n ? " %.*s" : "%.*s", STR_ARG(scenario_word(i)));
    scenario_print("%s %s: %s", scenario_word(1).p, relation, b.n ? b.p : "none");
    buf_deinit(&b);
}

static bool is_reset(struct float_histogram cur, struct float_histogram prev)
{
    return float_histogram_is_reset(scenario_arena(), &cur, &prev);
}

/* Also checks that equality is symmetric, and the same for integer counts. */
static bool is_equal(struct float_histogram a, struct float_histogram b)
{
    const struct int_histogram int_a = to_int_histogram(a), int_b = to_int_histogram(b);
    bool equal = float_histogram_eq(&a, &b);
    assert_true(equal == float_histogram_eq(&b, &a) && equal == int_histogram_eq(&int_a, &int_b) &&
                equal == int_histogram_eq(&int_b, &int_a));
    return equal;
}

static void reset_after(void)
{
    print_matching("is a reset after", is_reset);
}

static void equal(void)
{
    print_matching("equals", is_equal);
}

/* validate HISTOGRAM [--integer]: prints the result of validation. */
static void check(void)
{
    const struct float_histogram histogram = operand(1);
    struct err err = { 0 };
    bool ok;
    if (scenario_has("integer")) {
        const struct int_histogram ints = to_int_histogram(histogram);
        ok = int_histogram_check(&ints, &err);
    } else {
        ok = float_histogram_check(&histogram, &err);
    }
    scenario_print("%s", ok ? "valid" : err.text);
}

/* Prints the text form, the size and the buckets in both directions. */
static void show(void)
{
    const struct float_histogram histogram = operand(1);
    struct buf text = { 0 };
    float_histogram_write(&text, &histogram);
    scenario_print("%s, %zu bytes", text.p, float_histogram_size(&histogram));
    for (int descending = 0; descending < 2; descending++) {
        struct histogram_walk w;
        struct histogram_bucket bucket;
        buf_reset(&text);
        for (histogram_walk_start(&w, &histogram, descending); histogram_walk_next(&w, &bucket);) {
            buf_printf(&text, " index %d %c%g,%g%c:%g", bucket.index,
                       bucket.lower_inclusive ? '[' : '(', bucket.lower, bucket.upper,
                       bucket.upper_inclusive ? ']' : ')', bucket.count);
            assert_true(histogram.schema == HISTOGRAM_SCHEMA_CUSTOM ||
                        bucket.side == (bucket.lower > 0) - (bucket.upper < 0));
        }
        scenario_print("%s%.*s",
                       descending ? "descending:" : "ascending:", STR_ARG(buf_view(&text)));
    }
    buf_deinit(&text);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "let", let },
        { "add", combine },
        { "sub", combine },
        { "kahan-sum", sum },
        { "mul", scale },
        { "div", scale },
        { "compact", compact },
        { "reduce-schema", reduce },
        { "is-reset-after", reset_after },
        { "is-equal-to", equal },
        { "validate", check },
        { "show", show },
        { 0 },
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands },
                         (const char *[]){ "tests/unit/model/histogram.scn", NULL });
}
