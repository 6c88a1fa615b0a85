/* Tests that OpenTelemetry names, units and buckets are translated as in Prometheus. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "remote/receive.h"
#include "remote/receive/otlp_int.h"

static void expect_metric_name(enum otlp_translation how, const char *name, const char *unit,
                               enum otlp_kind kind, const char *want)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    bool ok = otlp_metric_name(&b, how, str_c(name), str_c(unit), kind, &err);
    buf_byte(&b, 0);
    assert_string_equal(ok ? b.p : "refused", want);
    buf_deinit(&b);
}

/* The arguments are the strategy, the OTLP name, unit and kind, and the expected Prometheus name.
 * "refused" stands for an error. */
static void otlp_metric_names_get_unit_and_type_suffix_once(void **state)
{
    (void)state;
    expect_metric_name(OTLP_UNDERSCORE_WITH_SUFFIXES, "http.server.duration", "s", OTLP_HISTOGRAM,
                       "http_server_duration_seconds");
    expect_metric_name(OTLP_UNDERSCORE_WITH_SUFFIXES, "net_io_total.x", "By/s", OTLP_COUNTER,
                       "net_io_x_bytes_per_second_total");
    expect_metric_name(OTLP_UNDERSCORE_WITH_SUFFIXES, "ratio.used", "1", OTLP_GAUGE, "used_ratio");
    expect_metric_name(OTLP_UNDERSCORE_WITH_SUFFIXES, "2xx", "{request}", OTLP_SUM, "_2xx");
    expect_metric_name(OTLP_UNDERSCORE_WITH_SUFFIXES, "..", "", OTLP_GAUGE, "refused");
    expect_metric_name(OTLP_UNDERSCORE_WITHOUT_SUFFIXES, "a..b__c", "s", OTLP_COUNTER, "a_b__c");
    expect_metric_name(OTLP_UTF8_WITH_SUFFIXES, "a.b", "ms", OTLP_COUNTER,
                       "a.b_milliseconds_total");
    expect_metric_name(OTLP_UTF8_WITH_SUFFIXES, "a.total", "", OTLP_COUNTER, "a_total");
    expect_metric_name(OTLP_NO_TRANSLATION, "a.b", "ms", OTLP_COUNTER, "a.b");
}

static void expect_label_name(const struct otlp_config *c, const char *name, const char *want)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    bool ok = otlp_label_name(&b, c, str_c(name), &err);
    buf_byte(&b, 0);
    assert_string_equal(ok ? b.p : "refused", want);
    buf_deinit(&b);
}

static void otlp_labels_are_escaped_as_configured(void **state)
{
    struct otlp_config c = { .label_name_underscore_sanitization = true,
                             .label_name_preserve_multiple_underscores = true };
    (void)state;
    expect_label_name(&c, "a..b", "a__b");
    expect_label_name(&c, "1st", "key_1st");
    expect_label_name(&c, "_own", "key_own");
    expect_label_name(&c, "__x__", "__x__");
    expect_label_name(&c, "\xc3\xbc", "key_"); /* A multi-byte character becomes one underscore. */
    c.label_name_preserve_multiple_underscores = c.label_name_underscore_sanitization = false;
    expect_label_name(&c, "a..b", "a_b");
    expect_label_name(&c, "_", "refused");
    c.translation = OTLP_NO_TRANSLATION;
    expect_label_name(&c, "a..b", "a..b");
}

static void otlp_histogram_merges_fine_buckets_and_skips_long_gaps(void **state)
{
    struct arena a;
    const uint64_t counts[] = { 1, 0, 0, 0, 0, 2, 3 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);

    /* At OTLP offset -2, the first bucket has index -1. The four empty buckets split the span. */
    struct int_side s = otlp_buckets(&a, counts, 7, -2, 0, true);
    assert_int_equal(s.spans_count, 2);
    assert_int_equal(s.spans[0].offset, -1);
    assert_int_equal(s.spans[0].length, 1);
    assert_int_equal(s.spans[1].offset, 4);
    assert_int_equal(s.spans[1].length, 2);
    assert_int_equal(s.deltas_count, 3);

    /* Reducing the scale by 2 merges four buckets into one: the counts are 1 and 5. */
    s = otlp_buckets(&a, counts, 7, 0, 2, true);
    assert_int_equal(s.spans_count, 1);
    assert_int_equal(s.deltas_count, 2);
    assert_int_equal(s.deltas[0], 1);
    assert_int_equal(s.deltas[1], 4);

    /* Reducing it by 1 gives the counts 1, 0 and 5. A gap this short stays in the span. */
    s = otlp_buckets(&a, (const uint64_t[]){ 1, 0, 0, 0, 2, 3 }, 6, 0, 1, true);
    assert_int_equal(s.deltas_count, 3);
    assert_int_equal(s.deltas[1], -1);
    assert_int_equal(s.deltas[2], 5);
    arena_deinit(&a);
}

static void otlp_list_values_become_json_without_html_escaping(void **state)
{
    (void)state;
    struct buf b = { 0 };

    /* The input is an encoded AnyValue: an array with the one string "<&>". */
    otlp_value_text(&b, STR("\x2a\x07\x0a\x05\x0a\x03<&>"));
    assert_true(str_eq(buf_view(&b), STR("[\"<&>\"]")));
    buf_deinit(&b);
}

static void otlp_json_members_accept_proto_field_names(void **state)
{
    (void)state;
    struct arena a;
    struct buf camel = { 0 }, snake = { 0 };
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(otlp_from_json(
        &a, STR("{\"resourceMetrics\":[{\"scopeMetrics\":[{\"schemaUrl\":\"u\"}]}]}"), &camel,
        &err));
    assert_true(otlp_from_json(
        &a,
        STR("{\"resource_metrics\":[{\"scope_metrics\":[{\"schema_url\":\"u\",\"schema_\":1}]}]}"),
        &snake, &err));
    assert_true(camel.n && str_eq(buf_view(&camel), buf_view(&snake)));
    buf_deinit(&camel);
    buf_deinit(&snake);
    arena_deinit(&a);
}

/* The name "a..a..a" grows by one word at a time and always gets its suffixes. Up to 127 words, the
 * test also checks that each word becomes "a_". */
static void otlp_name_with_many_words_gets_suffixes(void **state)
{
    struct buf name = { 0 };
    struct err err;
    (void)state;
    for (size_t words = 1; words < 140; words++) {
        struct buf made = { 0 };
        buf_c(&name, words > 1 ? "..a" : "a");
        assert_true(otlp_metric_name(&made, OTLP_UNDERSCORE_WITH_SUFFIXES, buf_view(&name),
                                     STR("By/s"), OTLP_COUNTER, &err));
        assert_true(str_ends(buf_view(&made), STR("a_bytes_per_second_total")));
        assert_true(words > 127 || made.n == 2 * words + strlen("bytes_per_second_total"));
        buf_deinit(&made);
    }
    buf_deinit(&name);
}

static void otlp_label_set_stays_sorted_and_empty_value_removes(void **state)
{
    static const struct {
        const char *name, *value, *then;
    } steps[] = {
        { "b", "", "{}" },
        { "b", "1", "{b=\"1\"}" },
        { "c", "2", "{b=\"1\", c=\"2\"}" },
        { "a", "3", "{a=\"3\", b=\"1\", c=\"2\"}" },
        { "c", "4", "{a=\"3\", b=\"1\", c=\"4\"}" },
        { "a", "", "{b=\"1\", c=\"4\"}" },
        { "c", "", "{b=\"1\"}" },
        { "c", "5", "{b=\"1\", c=\"5\"}" },
    };
    struct label room[3];
    struct otlp_labels s = { room, 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        struct buf b = { 0 };
        otlp_labels_put(&s, str_c(steps[i].name), str_c(steps[i].value));
        labels_write_prometheus(&b, (struct labels){ s.v, s.n });
        assert_string_equal(b.p, steps[i].then);
        buf_deinit(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(otlp_metric_names_get_unit_and_type_suffix_once),
        cmocka_unit_test(otlp_labels_are_escaped_as_configured),
        cmocka_unit_test(otlp_histogram_merges_fine_buckets_and_skips_long_gaps),
        cmocka_unit_test(otlp_list_values_become_json_without_html_escaping),
        cmocka_unit_test(otlp_json_members_accept_proto_field_names),
        cmocka_unit_test(otlp_name_with_many_words_gets_suffixes),
        cmocka_unit_test(otlp_label_set_stays_sorted_and_empty_value_removes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
