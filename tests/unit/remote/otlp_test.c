/* Tests how the OTLP receiver handles series limits, invalid UTF-8 and attribute promotion. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/pb.h"
#include "model/storage/memory.h"
#include "remote/receive.h"

#define NOW INT64_C(1700000000000)

/* A storage under memory pressure, which rejects the series "new". */
struct capped {
    struct storage base;
    struct storage *inner;
};
static const struct appender_ops *inner_ops;

static enum append_status capped_sample(struct appender *a, series_ref *ref,
                                        const struct labels *ls, int64_t t, double v)
{
    return str_eq(labels_get(*ls, STR("__name__")), STR("new"))
               ? APPEND_SERIES_CAPPED
               : inner_ops->sample(a, ref, ls, t, v);
}

static bool capped_appender(struct storage *st, const struct append_options *o, struct appender **a,
                            struct err *err)
{
    static struct appender_ops ops;
    assert_true(storage_appender(container_of(st, struct capped, base)->inner, o, a, err));
    inner_ops = (*a)->ops;
    ops = *inner_ops;
    ops.sample = capped_sample;
    (*a)->ops = &ops;
    return true;
}

/* Appends a gauge with one data point that has one attribute. */
static void append_gauge(struct buf *b, const char *name, const char *key, const char *value)
{
    size_t metric = pb_begin(b, 2);
    pb_write_str(b, 1, str_c(name));
    if (str_ends(str_c(name), STR("ratio")))
        pb_write_str(b, 3, STR("1"));
    size_t data = pb_begin(b, 5), point = pb_begin(b, 1);
    pb_write_fixed64(b, 3, NOW * 1000000);
    size_t attribute = pb_begin(b, 7);
    pb_write_str(b, 1, str_c(key));
    size_t any = pb_begin(b, 2);
    pb_write_str(b, 1, str_c(value));
    const size_t open[] = { any, attribute, point, data, metric };
    for (size_t i = 0; i < ARRAY_LEN(open); i++)
        pb_end(b, open[i]);
}

/* Wraps `metrics` in a resource, appends it to b and empties `metrics`. */
static void append_resource(struct buf *b, struct buf *metrics)
{
    size_t at = pb_begin(b, 1);
    pb_write_str(b, 2, buf_view(metrics));
    pb_end(b, at);
    buf_deinit(metrics);
}

/* Sends and empties the message. `stored` lists the labels of the series expected to have samples.
 */
static void send_and_expect(struct buf *message, enum otlp_translation how, int status,
                            const char *stored)
{
    static const struct storage_ops ops = { .appender = capped_appender };
    struct capped st = { { &ops }, memory_storage_new() };
    struct receiver *r = receiver_new(&(struct receiver_options){ .storage = &st.base });
    const struct otlp_config config = { .translation = how,
                                        .promote_all_resource_attributes = true };
    struct write_response response;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    receiver_write_otlp(r, &(struct otlp_settings){ .config = &config }, &a, buf_view(message), NOW,
                        &response);
    assert_int_equal(response.status, status);

    struct querier *q;
    struct series_set *set;
    struct series *s;
    struct err err = { 0 };
    buf_reset(message);
    assert_true(storage_querier(st.inner, &a, NOW, NOW, &q, &err) &&
                querier_select(q, &(struct matchers){ 0 }, NULL, &set, &err));
    while (series_set_next(set, &s, &err) && s)
        labels_write_prometheus(message, s->labels);
    assert_string_equal(arena_printf(&a, "%.*s", STR_ARG(buf_view(message))).p, stored);
    querier_close(q);
    buf_deinit(message);
    arena_deinit(&a);
    receiver_free(r);
    memory_storage_free(st.inner);
}

/* The test storage rejects the series "new" as over the series limit. That is a partial success:
 * "known" is stored. */
static void otlp_series_over_series_limit_does_not_affect_others(void **state)
{
    (void)state;
    struct buf m = { 0 }, metrics = { 0 };
    append_gauge(&metrics, "new", "k", "v");
    append_resource(&m, &metrics);
    append_gauge(&metrics, "known", "k", "v");
    append_resource(&m, &metrics);
    send_and_expect(&m, OTLP_UNDERSCORE_WITH_SUFFIXES, 204, "{__name__=\"known\", k=\"v\"}");
}

/* The test storage rejects "new" as over the series limit, and "wrong" has an empty attribute
 * name. */
static void otlp_error_after_series_limit_keeps_the_rest(void **state)
{
    (void)state;
    struct buf m = { 0 }, metrics = { 0 };
    append_gauge(&metrics, "known", "k", "v");
    append_gauge(&metrics, "new", "k", "v");
    append_gauge(&metrics, "wrong", "", "v");
    append_resource(&m, &metrics);
    send_and_expect(&m, OTLP_UNDERSCORE_WITH_SUFFIXES, 204, "{__name__=\"known\", k=\"v\"}");
}

static void otlp_invalid_utf8_is_replaced(void **state)
{
    (void)state;
    struct buf m = { 0 }, metrics = { 0 };
    append_gauge(&metrics, "m\xff", "k\xff", "cut \xc3");
    append_resource(&m, &metrics);
    send_and_expect(&m, OTLP_NO_TRANSLATION, 204,
                    "{__name__=\"m\uFFFD\", \"k\uFFFD\"=\"cut \uFFFD\"}");

    /* The byte before a suffix is removed with the suffix. */
    append_gauge(&metrics, "m\u00E9ratio", "k", "v");
    append_resource(&m, &metrics);
    send_and_expect(&m, OTLP_UTF8_WITH_SUFFIXES, 204, "{__name__=\"m\uFFFD_ratio\", k=\"v\"}");
}

static void otlp_metric_without_points_is_harmless(void **state)
{
    (void)state;
    struct buf m = { 0 }, metrics = { 0 };

    /* A metric with the name "idle" (field 1) and a gauge (field 5) without data points. */
    size_t at = pb_begin(&metrics, 2);
    pb_write_str(&metrics, 1, STR("idle"));
    pb_write_str(&metrics, 5, STR_EMPTY);
    pb_end(&metrics, at);
    append_gauge(&metrics, "busy", "k", "v");
    append_resource(&m, &metrics);
    send_and_expect(&m, OTLP_UNDERSCORE_WITH_SUFFIXES, 204, "{__name__=\"busy\", k=\"v\"}");
}

/* The resource has the attributes a_b and a.b, each with its own name as the value. Both are
 * promoted to the label a_b. */
static void last_colliding_otlp_promoted_attribute_wins(void **state)
{
    (void)state;
    static const char *const keys[] = { "a_b", "a.b" };
    struct buf m = { 0 };
    size_t all = pb_begin(&m, 1), at = pb_begin(&m, 1);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        size_t attribute = pb_begin(&m, 1);
        pb_write_str(&m, 1, str_c(keys[i]));
        size_t any = pb_begin(&m, 2);
        pb_write_str(&m, 1, str_c(keys[i]));
        pb_end(&m, any);
        pb_end(&m, attribute);
    }
    pb_end(&m, at);
    at = pb_begin(&m, 2);
    append_gauge(&m, "m", "k", "v");
    pb_end(&m, at);
    pb_end(&m, all);
    send_and_expect(&m, OTLP_UNDERSCORE_WITH_SUFFIXES, 204,
                    "{__name__=\"m\", a_b=\"a.b\", k=\"v\"}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(otlp_series_over_series_limit_does_not_affect_others),
        cmocka_unit_test(otlp_error_after_series_limit_keeps_the_rest),
        cmocka_unit_test(otlp_invalid_utf8_is_replaced),
        cmocka_unit_test(otlp_metric_without_points_is_harmless),
        cmocka_unit_test(last_colliding_otlp_promoted_attribute_wins),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
