/* Tests the conversion of classic histograms to native histograms with custom buckets. */
#include "model/expfmt/parse.h"

#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* Parses the text and compares its series, one per line, with the expected output. */
static void expect(const char *text, bool keep_classic, const char *shown)
{
    struct expfmt_parser p = { 0 };
    struct buf out = { 0 };
    struct arena a;
    struct err err = { 0 };
    enum expfmt_entry entry;
    struct labels ls;
    bool duplicate;
    arena_init(&a, ARENA_NO_LIMIT);
    expfmt_parser_init(&p, EXPFMT_SYNTAX_TEXT, str_c(text));
    expfmt_parser_nhcb(&p, keep_classic);
    for (;;) {
        assert_true(expfmt_next(&p, &entry, &err));
        if (entry == EXPFMT_END)
            break;
        if (entry != EXPFMT_SERIES && entry != EXPFMT_HISTOGRAM)
            continue;
        assert_true(expfmt_labels(&p, &a, &ls, &duplicate, &err));
        labels_write(&out, ls);
        struct float_histogram of_int;
        if (p.h)
            float_histogram_from_int(&a, p.h, &of_int);
        if (p.h || p.fh)
            float_histogram_write(&out, p.h ? &of_int : p.fh);
        else
            buf_printf(&out, " %g", p.value);
        buf_byte(&out, '\n');
    }
    buf_byte(&out, '\0');
    assert_string_equal(out.p, shown);
    buf_deinit(&out);
    arena_deinit(&a);
    expfmt_parser_deinit(&p);
}

#define HISTOGRAM(x, one, two, inf)                                                                \
    "h_bucket{x=\"" x "\",le=\"1\"} " one "\nh_bucket{x=\"" x "\",le=\"2\"} " two                  \
    "\nh_bucket{x=\"" x "\",le=\"+Inf\"} " inf "\n"                                                \
    "h_sum{x=\"" x "\"} 5\nh_count{x=\"" x "\"} " inf "\n"

/* HISTOGRAM() writes a classic histogram with the label x, the cumulative counts for le=1, 2 and
 * +Inf, and the sum 5. The two become separate native histograms, and a and c are unchanged. */
static void classic_to_native_conversion_groups_series_by_labels(void **state)
{
    (void)state;
    expect(
        "a 1\n# TYPE h histogram\n" HISTOGRAM("a", "1", "3", "4")
            HISTOGRAM("b", "0", "0.5", "2") "# TYPE c counter\nc 2\n",
        /*keep_classic=*/false,
        "{__name__=\"a\"} 1\n{__name__=\"h\", x=\"a\"}{count:4, sum:5, [-Inf,1]:1, (1,2]:2, "
        "(2,+Inf]:1}\n"
        "{__name__=\"h\", x=\"b\"}{count:2, sum:5, (1,2]:0.5, (2,+Inf]:1.5}\n{__name__=\"c\"} 2\n");
}

static void classic_to_native_conversion_can_keep_classic_series(void **state)
{
    (void)state;
    expect("# TYPE h histogram\nh_bucket{le=\"+Inf\"} 4\nh_count 4\n", /*keep_classic=*/true,
           "{__name__=\"h_bucket\", le=\"+Inf\"} 4\n{__name__=\"h_count\"} "
           "4\n{__name__=\"h\"}{count:4, sum:0, [-Inf,+Inf]:4}\n");
}

static void classic_to_native_conversion_passes_other_series_through(void **state)
{
    (void)state;

    /* The first two series precede the TYPE line, and _other is not a histogram suffix. */
    expect("h_bucket{le=\"1\"} 1\nh_count 1\n# TYPE h histogram\nh_other 3\n",
           /*keep_classic=*/false,
           "{__name__=\"h_bucket\", le=\"1\"} 1\n{__name__=\"h_count\"} 1\n{__name__=\"h_other\"} "
           "3\n");

    /* An inconsistent histogram is dropped, as in Prometheus. */
    expect("# TYPE h histogram\nh_bucket{le=\"1\"} 5\nh_bucket{le=\"2\"} 1\nh_count 5\na 1\n",
           /*keep_classic=*/false, "{__name__=\"a\"} 1\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(classic_to_native_conversion_groups_series_by_labels),
        cmocka_unit_test(classic_to_native_conversion_can_keep_classic_series),
        cmocka_unit_test(classic_to_native_conversion_passes_other_series_through),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
