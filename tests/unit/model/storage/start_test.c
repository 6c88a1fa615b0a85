/* Tests the zero sample that marks the start of a counter. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/storage/start.h"

static struct buf appended;

/* A fake append that records "VALUE@TIME" and rejects the sample. It checks that append_start()
 * allows rejection and passes on the test's reference (7) and options. */
static enum append_status report_sample(struct appender *a, series_ref *ref,
                                        const struct labels *ls, int64_t t, double v)
{
    assert_true(a->options.discard_out_of_order && a->options.may_be_rejected && *ref == 7 &&
                ls->n == 0);
    assert_true(a->options.is_essential && a->options.source == 3);
    buf_printf(&appended, "%g@%d", v, (int)t);
    return APPEND_OUT_OF_ORDER;
}

/* A fake append that records the type, schema, zero threshold, number of bounds and first bound. It
 * records count + sum as the value, which is 0 for an empty histogram. */
static enum append_status report_histogram(struct appender *a, series_ref *ref,
                                           const struct labels *ls, int64_t t,
                                           const struct int_histogram *h,
                                           const struct float_histogram *fh)
{
    assert_true(!h != !fh && (h ? h->hint : fh->hint) == RESET_YES);
    if (h)
        buf_printf(&appended, "int %d %g %zu:%g ", h->schema, h->zero_threshold,
                   h->custom_values_count, h->custom_values[0]);
    else
        buf_printf(&appended, "float %d %g %zu:%g ", fh->schema, fh->zero_threshold,
                   fh->custom_values_count, fh->custom_values[0]);
    return report_sample(a, ref, ls, t, h ? (double)h->count + h->sum : fh->count + fh->sum);
}

/* The sample is at time 10. A start of 0 (unknown) or at least 10 appends nothing. `reported` is
 * the appended VALUE@TIME, preceded for a histogram by its type, schema, zero threshold, number of
 * bounds and first bound. The appender's options must be restored afterwards. */
static void earlier_start_timestamp_appends_zero_sample_of_same_type(void **state)
{
    static const struct appender_ops ops = { .sample = report_sample,
                                             .histogram = report_histogram };
    static const double bound = 5;
    static const struct int_histogram h = { .schema = 2,
                                            .zero_threshold = 0.5,
                                            .count = 3,
                                            .sum = 4,
                                            .custom_values = &bound,
                                            .custom_values_count = 1 };
    static const struct float_histogram fh = { .schema = 3,
                                               .zero_threshold = 0.25,
                                               .count = 3,
                                               .sum = 4,
                                               .custom_values = &bound,
                                               .custom_values_count = 1 };
    static const struct {
        int64_t start;
        const struct int_histogram *h;
        const struct float_histogram *fh;
        const char *reported;
    } rows[] = {
        { 0, NULL, NULL, "" },
        { 10, NULL, NULL, "" },
        { 11, &h, NULL, "" },
        { 9, NULL, NULL, "0@9" },
        { 1, NULL, NULL, "0@1" },
        { -1, NULL, NULL, "0@-1" },
        { 9, &h, NULL, "int 2 0.5 1:5 0@9" },
        { 9, NULL, &fh, "float 3 0.25 1:5 0@9" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct appender a = { .ops = &ops, .options = { .is_essential = true, .source = 3 } };
        append_start(&a, &(series_ref){ 7 }, &(struct labels){ 0 }, rows[i].start, /*t=*/10,
                     rows[i].h, rows[i].fh);
        assert_string_equal(buf_view(&appended).p, rows[i].reported);
        assert_true(a.options.is_essential && !a.options.discard_out_of_order &&
                    !a.options.may_be_rejected);
        buf_deinit(&appended);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(earlier_start_timestamp_appends_zero_sample_of_same_type),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
