/* Scenario driver for native histograms. Results and errors are those of Prometheus 3.14 unless a
 * comment notes a difference.
 *
 *     let NAME [LIKE] --schema --threshold --zero --count --sum --hint --bounds=1,2
 *                     --positive=OFFSET:LENGTH,.../COUNT,... --negative
 *
 * A result lists its non-empty buckets as INDEX:COUNT. A binary command combines its first operand
 * with each of the others. */
#include "lib/scenario.h"
#include "model/histogram.h"

static const char *const hints[] = { "unknown", "yes", "no", "gauge" };
static struct {
    struct str name;
    struct float_histogram h;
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

static double *numbers(struct str text, size_t *n)
{
    double *v = text.n ? arena_alloc_array(scenario_arena(), text.n, sizeof *v) : NULL;
    *n = 0;
    for (struct str one; text.n && str_split(&text, ',', &one);)
        v[(*n)++] = scenario_f64(one);
    return v;
}

static void read_side(const char *option, struct float_side *side)
{
    struct str counts = scenario_option(option), spans, length, offset;
    if (!scenario_has(option) || !str_split(&counts, '/', &spans))
        return;
    struct histogram_span *v = arena_alloc_array(scenario_arena(), spans.n, sizeof *v);
    *side = (struct float_side){ .spans = v };
    while (spans.n && str_split(&spans, ',', &length) && str_split(&length, ':', &offset))
        v[side->spans_count++] = (struct histogram_span){ (int32_t)scenario_f64(offset),
                                                          (uint32_t)scenario_f64(length) };
    side->buckets = numbers(counts, &side->buckets_count);
}

static void read_number(const char *option, double *v)
{
    if (scenario_has(option))
        *v = scenario_f64(scenario_option(option));
}

/* Returns a copy of the histogram that argument i names, or an empty one, with the options applied.
 */
static struct float_histogram operand(size_t i)
{
    struct float_histogram h = { 0 };
    for (size_t k = 0; k < known_count; k++)
        if (str_eq(known[k].name, scenario_word(i)))
            float_histogram_copy(scenario_arena(), &known[k].h, &h);
    if (i > 1 && !str_eq(scenario_word(0), STR("let")))
        return h;
    h.schema = (int32_t)scenario_number("schema", h.schema);
    read_number("threshold", &h.zero_threshold);
    read_number("zero", &h.zero_count);
    read_number("count", &h.count);
    read_number("sum", &h.sum);
    read_side("positive", &h.positive);
    read_side("negative", &h.negative);
    if (scenario_has("bounds"))
        h.custom_values = numbers(scenario_option("bounds"), &h.custom_values_count);
    for (size_t k = 0; k < ARRAY_LEN(hints); k++)
        if (str_eq(scenario_option("hint"), str_c(hints[k])))
            h.hint = (enum counter_reset_hint)k;
    return h;
}

static struct int_side int_side_of(const struct float_side *s)
{
    int64_t *deltas = arena_alloc_array(scenario_arena(), s->buckets_count, sizeof *deltas);
    for (size_t i = 0; i < s->buckets_count; i++)
        deltas[i] = (int64_t)(s->buckets[i] - (i ? s->buckets[i - 1] : 0));
    return (struct int_side){ s->spans, s->spans_count, deltas, s->buckets_count };
}

static struct int_histogram ints_of(struct float_histogram h)
{
    const struct int_histogram ints = { h.hint,
                                        h.schema,
                                        h.zero_threshold,
                                        (uint64_t)h.zero_count,
                                        (uint64_t)h.count,
                                        h.sum,
                                        int_side_of(&h.positive),
                                        int_side_of(&h.negative),
                                        h.custom_values,
                                        h.custom_values_count };
    struct int_histogram copy;
    int_histogram_copy(scenario_arena(), &ints, &copy);
    assert_true(copy.positive.deltas != ints.positive.deltas &&
                copy.negative.deltas != ints.negative.deltas);
    assert_true(!h.custom_values_count || copy.custom_values != h.custom_values);
    return copy;
}

/* ---- printing ---- */

static void write_side(struct buf *b, const char *sign, const struct float_side *s, bool spans)
{
    size_t at = 0;
    int32_t index = 0;
    if (s->spans_count && spans)
        buf_c(b, sign);
    for (size_t i = 0; i < s->spans_count; i++) {
        index += s->spans[i].offset;
        if (spans)
            buf_printf(b, " (%d:%u)", s->spans[i].offset, s->spans[i].length);
        for (uint32_t k = 0; k < s->spans[i].length; k++, index++, at++)
            if (spans || s->buckets[at] != 0) {
                buf_printf(b, "%s %d:%.17g", spans ? "" : sign, index, s->buckets[at]);
                sign = "";
            }
    }
    assert_int_equal(at, s->buckets_count);
}

static const char *shown(const struct float_histogram *h, bool spans)
{
    struct buf b = { 0 };
    buf_printf(&b, "%s, schema %d, zero %g:%.17g, count %.17g, sum %.17g", hints[h->hint],
               h->schema, h->zero_threshold, h->zero_count, h->count, h->sum);
    write_side(&b, ", +", &h->positive, spans);
    write_side(&b, ", -", &h->negative, spans);
    for (size_t i = 0; i < h->custom_values_count; i++)
        buf_printf(&b, i ? " %g" : ", bounds %g", h->custom_values[i]);
    return arena_str_take(scenario_arena(), &b).p;
}

/* ---- commands ---- */

static void let(void)
{
    assert_true(known_count < ARRAY_LEN(known));
    known[known_count].h = operand(2);
    known[known_count++].name = scenario_word(1);
}

static void combine(void)
{
    bool adds = str_eq(scenario_word(0), STR("add"));
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram h = operand(1), other = operand(i), before = operand(i);
        struct histogram_notes notes = { true, true };
        bool ok = (adds ? float_histogram_add : float_histogram_sub)(scenario_arena(), &h, &other,
                                                                     &notes);
        scenario_print("%s%s%s", ok ? shown(&h, false) : "incompatible",
                       notes.reset_collision ? ", collision" : "",
                       notes.bounds_reconciled ? ", reconciled" : "");
        assert_true(float_histogram_eq(&other, &before));
    }
}

/* Sums all operands with Kahan compensation. */
static void sum(void)
{
    struct float_histogram h = operand(1), c;
    float_histogram_kahan_init(scenario_arena(), &h, &c);
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram other = operand(i);
        assert_true(float_histogram_kahan_add(scenario_arena(), &h, &c, &other, NULL));
    }
    assert_true(c.schema == h.schema && c.zero_threshold == h.zero_threshold &&
                c.custom_values_count == h.custom_values_count);
    struct float_histogram added;
    float_histogram_copy(scenario_arena(), &h, &added);
    assert_true(float_histogram_add(scenario_arena(), &added, &c, NULL));
    float_histogram_kahan_finish(&h, &c);
    assert_true(float_histogram_eq(&h, &added));
    scenario_print("%s", shown(&h, false));
}

static void scale(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram h = operand(1);
        (str_eq(scenario_word(0), STR("mul")) ? float_histogram_mul : float_histogram_div)(
            &h, scenario_f64(scenario_word(i)));
        scenario_print("%s", shown(&h, false));
    }
}

/* Prints a result and checks that its integer and float forms agree. */
static void print_both_forms(const struct float_histogram *h, const struct int_histogram *ints,
                             bool spans)
{
    struct float_histogram converted;
    float_histogram_from_int(scenario_arena(), ints, &converted);
    assert_string_equal(shown(h, spans), shown(&converted, spans));
    scenario_print("%s", shown(h, spans));
}

static void compact(void)
{
    struct float_histogram h = operand(1);
    struct int_histogram ints = ints_of(h);
    float_histogram_compact(scenario_arena(), &h);
    int_histogram_compact(scenario_arena(), &ints);
    print_both_forms(&h, &ints, true);
}

static void reduce(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct float_histogram h = operand(1);
        struct int_histogram ints = ints_of(h);
        float_histogram_reduce(scenario_arena(), &h, (int32_t)scenario_f64(scenario_word(i)));
        int_histogram_reduce(scenario_arena(), &ints, h.schema);
        print_both_forms(&h, &ints, true);
    }
}

/* Prints the other operands for which the predicate holds against the first. */
static void print_matching(bool (*holds)(struct float_histogram a, struct float_histogram b))
{
    struct buf b = { 0 };
    for (size_t i = 2; scenario_word(i).n; i++)
        if (holds(operand(1), operand(i)))
            buf_printf(&b, b.n ? " %.*s" : "%.*s", STR_ARG(scenario_word(i)));
    scenario_print("%s", b.n ? b.p : "none");
    buf_deinit(&b);
}

static bool is_reset(struct float_histogram cur, struct float_histogram prev)
{
    return float_histogram_is_reset(scenario_arena(), &cur, &prev);
}

static bool is_equal(struct float_histogram a, struct float_histogram b)
{
    const struct int_histogram x = ints_of(a), y = ints_of(b);
    bool equal = float_histogram_eq(&a, &b);
    assert_true(equal == float_histogram_eq(&b, &a) && equal == int_histogram_eq(&x, &y) &&
                equal == int_histogram_eq(&y, &x));
    return equal;
}

static void reset_after(void)
{
    print_matching(is_reset);
}

static void equal(void)
{
    print_matching(is_equal);
}

static void check(void)
{
    const struct float_histogram h = operand(1);
    struct err err = { 0 };
    bool ok;
    if (scenario_has("ints")) {
        const struct int_histogram ints = ints_of(h);
        ok = int_histogram_check(&ints, &err);
    } else {
        ok = float_histogram_check(&h, &err);
    }
    scenario_print("%s", ok ? "good" : err.text);
}

/* Prints the text form, the size and the buckets in both directions. */
static void show(void)
{
    const struct float_histogram h = operand(1);
    struct buf b = { 0 };
    float_histogram_write(&b, &h);
    scenario_print("%s, %zu bytes", b.p, float_histogram_size(&h));
    for (int descending = 0; descending < 2; descending++) {
        struct histogram_walk w;
        struct histogram_bucket k;
        buf_reset(&b);
        for (histogram_walk_start(&w, &h, descending); histogram_walk_next(&w, &k);) {
            buf_printf(&b, " %d%c%g,%g%c:%g", k.index, k.lower_inclusive ? '[' : '(', k.lower,
                       k.upper, k.upper_inclusive ? ']' : ')', k.count);
            assert_true(h.schema == HISTOGRAM_SCHEMA_CUSTOM ||
                        k.side == (k.lower > 0) - (k.upper < 0));
        }
        scenario_print("%s%.*s", descending ? "down" : "up", STR_ARG(buf_view(&b)));
    }
    buf_deinit(&b);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "let", let },
        { "add", combine },
        { "sub", combine },
        { "sum", sum },
        { "mul", scale },
        { "div", scale },
        { "compact", compact },
        { "reduce", reduce },
        { "reset-after", reset_after },
        { "equal", equal },
        { "check", check },
        { "show", show },
        { 0 },
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands },
                         (const char *[]){ "tests/unit/model/histogram.scn", NULL });
}
