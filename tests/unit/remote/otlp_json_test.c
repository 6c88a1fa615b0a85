/* Tests one OTLP request with every metric type. The expected series are those that Prometheus 3.14
 * produces from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/storage/memory.h"
#include "remote/receive.h"

#define NOW       INT64_C(1700000000000)
#define JSON(...) #__VA_ARGS__

static const char request[] = JSON({
    "resourceMetrics" : [ {
        "resource" : {
            "attributes" : [
                { "key" : "service.name", "value" : { "stringValue" : "shop" } },
                { "key" : "service.namespace", "value" : { "stringValue" : "eu" } },
                { "key" : "service.instance.id", "value" : { "stringValue" : "i1" } },
                { "key" : "host.name", "value" : { "stringValue" : "h" } }
            ]
        },
        "scopeMetrics" : [ {
            "scope" : {
                "name" : "lib",
                "version" : "2",
                "attributes" : [ { "key" : "a.b", "value" : { "boolValue" : true } } ]
            },
            "metrics" : [
                {
                    "name" : "sent",
                    "unit" : "By",
                    "sum" : {
                        "aggregationTemporality" : 2,
                        "isMonotonic" : true,
                        "dataPoints" : [ {
                            "timeUnixNano" : "1700000000000000000",
                            "asInt" : "7",
                            "attributes" : [
                                { "key" : "x_y", "value" : { "intValue" : "-3" } },
                                { "key" : "x.y", "value" : { "doubleValue" : 1.5 } }, {
                                    "key" : "list",
                                    "value" : {
                                        "arrayValue" : {
                                            "values" :
                                                [ { "doubleValue" : 0.5 }, { "stringValue" : "s" } ]
                                        }
                                    }
                                },
                                {
                                    "key" : "map",
                                    "value" : {
                                        "kvlistValue" : {
                                            "values" : [
                                                { "key" : "b", "value" : { "intValue" : "1" } },
                                                { "key" : "a",
                                                  "value" :
                                                      { "bytesValue" : "aGk=" } }
                                            ]
                                        }
                                    }
                                }
                            ]
                        } ]
                    }
                },
                {
                    "name" : "wait",
                    "histogram" : {
                        "aggregationTemporality" : 2,
                        "dataPoints" : [ {
                            "timeUnixNano" : "1700000000000000000",
                            "count" : "6",
                            "sum" : 9.5,
                            "bucketCounts" : [ "0", "2", "4" ],
                            "explicitBounds" : [ 0.5, 1 ],
                            "exemplars" : [ {
                                "timeUnixNano" : "1700000000000000000",
                                "asDouble" : 1,
                                "spanId" : "0102030405060708",
                                "filteredAttributes" :
                                    [ { "key" : "user", "value" : { "stringValue" : "u" } } ]
                            } ]
                        } ]
                    }
                },
                {
                    "name" : "size",
                    "exponentialHistogram" : {
                        "aggregationTemporality" : 2,
                        "dataPoints" : [ {
                            "timeUnixNano" : "1700000000000000000",
                            "count" : "11",
                            "sum" : 12,
                            "scale" : 0,
                            "zeroCount" : "1",
                            "positive" : { "offset" : 1, "bucketCounts" : [ "2", "0", "3" ] },
                            "negative" : { "offset" : -1, "bucketCounts" : ["5"] }
                        } ]
                    }
                },
                {
                    "name" : "fine",
                    "exponentialHistogram" : {
                        "aggregationTemporality" : 2,
                        "dataPoints" : [ {
                            "timeUnixNano" : "1700000000000000000",
                            "count" : "6",
                            "sum" : 6,
                            "scale" : 9,
                            "positive" : { "bucketCounts" : [ "1", "2", "3" ] }
                        } ]
                    }
                },
                {
                    "name" : "took",
                    "summary" : {
                        "dataPoints" : [ {
                            "timeUnixNano" : "1700000000000000000",
                            "count" : "4",
                            "sum" : 8,
                            "quantileValues" : [ { "quantile" : 0.9, "value" : 3 } ]
                        } ]
                    }
                }
            ]
        } ]
    } ]
});

/* Sends `request` to a new receiver, and compares the stored series whose name matches with `want`:
 * one line per series, then one line per exemplar. */
static void expect_stored_series(const struct otlp_config *config, enum match_op op,
                                 struct str name, const char *want)
{
    struct storage *st = memory_storage_new();
    struct receiver *r = receiver_new(&(struct receiver_options){ .storage = st });
    struct arena a;
    struct buf message = { 0 }, got = { 0 };
    struct err err = { 0 };
    struct write_response response;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(otlp_from_json(&a, str_c(request), &message, &err));
    receiver_write_otlp(r, &(struct otlp_settings){ .config = config }, &a, buf_view(&message), NOW,
                        &response);
    assert_true(response.status < 300);

    const struct matchers chosen = {
        &(struct matcher){ .op = op, .name = STR("__name__"), .value = name }, 1
    };
    struct querier *q;
    struct series_set *set;
    struct series *s;
    assert_true(storage_querier(st, &a, NOW, NOW, &q, &err) &&
                querier_select(q, &chosen, NULL, &set, &err));
    while (series_set_next(set, &s, &err) && s) {
        struct columns c = { 0 };
        assert_true(series_read(s, NOW, NOW, &c, &err) && c.n + c.hn == 1);
        labels_write_prometheus(&got, s->labels);
        if (c.hn)
            float_histogram_write(&got, c.h[0]);
        else
            buf_printf(&got, " %g", c.v[0]);
        buf_byte(&got, '\n');
        columns_deinit(&c);
    }
    struct exemplar_series *with;
    size_t n;
    assert_true(querier_exemplars(q, &chosen, 1, &with, &n, &err));
    for (size_t i = 0; i < n; i++) {
        assert_int_equal(with[i].n, 1);
        buf_printf(&got, "le=%.*s ", STR_ARG(labels_get(with[i].labels, STR("le"))));
        labels_write_prometheus(&got, with[i].v->labels);
        buf_printf(&got, " %g\n", with[i].v->value);
    }
    assert_string_equal(got.p, want);
    querier_close(q);
    buf_deinit(&got);
    buf_deinit(&message);
    arena_deinit(&a);
    receiver_free(r);
    memory_storage_free(st);
}

/* The request comes from instance i1 of the service eu/shop. It has the counter "sent" in bytes,
 * the histogram "wait" with an exemplar, the summary "took", and the exponential histograms "size"
 * and "fine". The scale of "fine" is reduced from 9 to 8. The attributes x.y and x_y of "sent" get
 * the same label name, so their values are joined. */
static void every_kind_of_otlp_json_metric_becomes_series(void **state)
{
    (void)state;
    expect_stored_series(
        &(struct otlp_config){ .translation = OTLP_UNDERSCORE_WITH_SUFFIXES }, MATCH_NE, STR_EMPTY,
        "{__name__=\"fine\", instance=\"i1\", job=\"eu/shop\"}{count:6, sum:6, "
        "(1,1.0027112750502025]:3, "
        "(1.0027112750502025,1.0054299011128027]:3}\n"
        "{__name__=\"sent_bytes_total\", instance=\"i1\", job=\"eu/shop\", "
        "list=\"[0.5,\\\"s\\\"]\", "
        "map=\"{\\\"a\\\":\\\"aGk=\\\",\\\"b\\\":1}\", x_y=\"1.5;-3\"} 7\n"
        "{__name__=\"size\", instance=\"i1\", job=\"eu/shop\"}{count:11, sum:12, "
        "[-1,-0.5):5, [-1e-128,1e-128]:1, (2,4]:2, "
        "(8,16]:3}\n"
        "{__name__=\"target_info\", host_name=\"h\", instance=\"i1\", job=\"eu/shop\"} 1\n"
        "{__name__=\"took\", instance=\"i1\", job=\"eu/shop\", quantile=\"0.9\"} 3\n"
        "{__name__=\"took_count\", instance=\"i1\", job=\"eu/shop\"} 4\n"
        "{__name__=\"took_sum\", instance=\"i1\", job=\"eu/shop\"} 8\n"
        "{__name__=\"wait_bucket\", instance=\"i1\", job=\"eu/shop\", le=\"+Inf\"} 6\n"
        "{__name__=\"wait_bucket\", instance=\"i1\", job=\"eu/shop\", le=\"0.5\"} 0\n"
        "{__name__=\"wait_bucket\", instance=\"i1\", job=\"eu/shop\", le=\"1\"} 2\n"
        "{__name__=\"wait_count\", instance=\"i1\", job=\"eu/shop\"} 6\n"
        "{__name__=\"wait_sum\", instance=\"i1\", job=\"eu/shop\"} 9.5\n"
        "le=1 {span_id=\"0102030405060708\", user=\"u\"} 1\n");
}

/* The request has the classic histogram "wait", the resource attribute host.name, and the scope
 * "lib" with the attribute a.b. "wait" becomes a native histogram with these as labels, and
 * target_info keeps the service.* attributes. */
static void otlp_attribute_promotion_and_histogram_conversion_apply(void **state)
{
    (void)state;
    const struct otlp_config c = {
        .translation = OTLP_NO_TRANSLATION,
        .convert_histograms_to_nhcb = true,
        .promote_scope_metadata = true,
        .promote_resource_attributes = { (struct str[]){ STR("host.name") }, 1 },
        .keep_identifying_resource_attributes = true
    };
    expect_stored_series(
        &c, MATCH_EQ, STR("wait"),
        "{__name__=\"wait\", \"host.name\"=\"h\", instance=\"i1\", job=\"eu/shop\", "
        "\"otel_scope_a.b\"=\"true\", "
        "otel_scope_name=\"lib\", otel_scope_version=\"2\"}{count:6, sum:9.5, (0.5,1]:2, "
        "(1,+Inf]:4}\n"
        "le= {span_id=\"0102030405060708\", user=\"u\"} 1\n");
    expect_stored_series(
        &c, MATCH_EQ, STR("target_info"),
        "{__name__=\"target_info\", \"host.name\"=\"h\", instance=\"i1\", job=\"eu/shop\", "
        "\"service.instance.id\"=\"i1\", "
        "\"service.name\"=\"shop\", \"service.namespace\"=\"eu\"} 1\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_of_otlp_json_metric_becomes_series),
        cmocka_unit_test(otlp_attribute_promotion_and_histogram_conversion_apply),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
