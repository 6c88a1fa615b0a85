/* Tests the decoding and validation of posted alerts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/alertmanager/alerts_decode.h"
#include "api/time_param.h"

static struct arena arena;
static const struct wire_time now = { 1700000000, 500000000 };

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

/* Decodes a request body that must be rejected as a whole, and returns the rejection. */
static struct api_rejection decode_rejected(const char *body)
{
    struct decoded_alerts in;
    struct api_rejection rejection = { 0 };
    const struct alerts_decode_options rules = { .now = now, .resolve_timeout_ms = 300000 };
    assert_false(alerts_decode(&arena, str_c(body), &rules, &in, &rejection));
    return rejection;
}

/* Decodes a body that must be accepted, with a resolve timeout of five minutes. With `classic`,
 * label names must have the classic syntax instead of any UTF-8. */
static struct decoded_alerts decode_accepted(const char *body, bool classic)
{
    struct decoded_alerts in;
    struct api_rejection rejection = { 0 };
    const struct alerts_decode_options rules = { .now = now,
                                                 .resolve_timeout_ms = 300000,
                                                 .classic_names = classic };
    assert_true(alerts_decode(&arena, str_c(body), &rules, &in, &rejection));
    return in;
}

static void assert_str(struct str s, const char *expected)
{
    assert_int_equal(s.n, strlen(expected));
    assert_memory_equal(s.p, expected, s.n);
}

static void missing_alert_times_default_to_now_and_resolve_timeout(void **state)
{
    (void)state;
    struct decoded_alerts in = decode_accepted(
        "[{\"labels\":{\"b\":\"2\",\"a\":\"1\",\"empty\":\"\"}}]", /*classic=*/false);
    assert_int_equal(in.specs_count, 1);
    const struct alert_spec *spec = &in.specs[0];

    /* The labels are sorted, and the one with an empty value is dropped. */
    assert_int_equal(spec->labels.n, 2);
    assert_str(spec->labels.v[0].name, "a");

    /* The alert starts now and ends after the resolve timeout, which the helper sets to 300 s. */
    assert_true(spec->timeout);
    assert_int_equal(spec->ends_at.s, now.s + 300);
    assert_int_equal(wire_time_cmp(spec->starts_at, now), 0);
    assert_int_equal(in.firing, 1);
}

/* The start in year 1 is Go's zero time. 1577836800 is the end, 2020-01-01, in Unix seconds. It is
 * in the past, so the alert is resolved. */
static void zero_alert_time_is_missing_and_start_defaults_to_end(void **state)
{
    (void)state;
    struct decoded_alerts in =
        decode_accepted("[{\"labels\":{\"a\":\"b\"},\"startsAt\":\"0001-01-01T00:00:00Z\","
                        "\"endsAt\":\"2020-01-01T00:00:00Z\"}]",
                        /*classic=*/false);
    assert_int_equal(in.specs[0].starts_at.s, 1577836800);
    assert_int_equal(in.specs[0].ends_at.s, 1577836800);
    assert_false(in.specs[0].timeout);
    assert_int_equal(in.resolved, 1);
}

static void empty_alert_time_string_is_the_epoch(void **state)
{
    (void)state;
    struct wire_time moment;
    int32_t offset;
    struct err err = { 0 };
    assert_true(api_datetime_parse(STR(""), &moment, &offset, &err));
    assert_int_equal(moment.s, 0);

    /* Nanoseconds and the zone offset (2 h 30 min, or 9000 s) are kept. The zone is optional. */
    assert_true(
        api_datetime_parse(STR("2024-01-02T03:04:05.123456789+02:30"), &moment, &offset, &err));
    assert_int_equal(moment.ns, 123456789);
    assert_int_equal(offset, 9000);
    assert_true(api_datetime_parse(STR("2024-01-02T03:04:05"), &moment, &offset, &err));

    /* Other text, and a day or an hour that does not exist, are rejected. */
    assert_false(api_datetime_parse(STR("yesterday"), &moment, &offset, &err));
    assert_false(api_datetime_parse(STR("2024-02-30T00:00:00Z"), &moment, &offset, &err));
    assert_false(api_datetime_parse(STR("2024-01-02T25:00:00Z"), &moment, &offset, &err));
}

/* A schema violation has HTTP status 422 and a go-openapi code: 602 for a missing value, 601 for a
 * wrong format. */
static void posted_alert_schema_errors_use_go_openapi_texts(void **state)
{
    (void)state;
    struct api_rejection rejection = decode_rejected("");
    assert_int_equal(rejection.status, 422);
    assert_int_equal(rejection.code, 602);
    assert_str(rejection.message, "alerts in body is required");
    assert_int_equal(decode_rejected(" \n").code, 602);

    /* A repeated labels member is not an error: the two objects are merged. */
    assert_int_equal(
        decode_accepted("[{\"labels\":{\"a\":\"b\"},\"labels\":{\"c\":\"d\"}}]", /*classic=*/false)
            .specs[0]
            .labels.n,
        2);
    assert_int_equal(decode_accepted("null", /*classic=*/false).specs_count,
                     0); /* Go decodes null as an empty list. */

    /* The message begins with the index of the invalid alert. */
    rejection = decode_rejected("[{\"labels\":{\"a\":\"b\"}},{\"annotations\":{}}]");
    assert_str(rejection.message, "1.labels in body is required");
    rejection = decode_rejected("[{\"labels\":{\"a\":\"b\"},\"generatorURL\":\"not a url\"}]");
    assert_int_equal(rejection.code, 601);
    assert_str(rejection.message, "0.generatorURL in body must be of type uri: \"not a url\"");

    /* Malformed JSON, a wrong JSON type and an unparsable time have status 400 instead. */
    assert_int_equal(decode_rejected("[{").status, 400);
    assert_int_equal(decode_rejected("{}").status, 400);
    assert_int_equal(decode_rejected("[{\"labels\":{\"a\":1}}]").status, 400);
    assert_int_equal(decode_rejected("[{\"labels\":{\"a\":\"b\"},\"startsAt\":\"x\"}]").status,
                     400);
}

/* Of three alerts, the first has no labels and the third ends before it starts. */
static void valid_alerts_are_kept_beside_invalid_ones(void **state)
{
    (void)state;
    struct decoded_alerts in =
        decode_accepted("[{\"labels\":{}},{\"labels\":{\"a\":\"b\"}},{\"labels\":{\"c\":"
                        "\"d\"},\"startsAt\":\"2030-01-01T00:00:00Z\","
                        "\"endsAt\":\"2029-01-01T00:00:00Z\"}]",
                        /*classic=*/false);
    assert_int_equal(in.specs_count, 1);
    assert_int_equal(in.invalid, 2);
    assert_str(in.errors, "at least one label pair required\nstart time must be before end time");
}

static void classic_mode_rejects_utf8_label_names_in_alerts(void **state)
{
    (void)state;
    const char *body = "[{\"labels\":{\"a-b\":\"c\"}}]";
    assert_int_equal(decode_accepted(body, /*classic=*/false).specs_count, 1);
    struct decoded_alerts in = decode_accepted(body, /*classic=*/true);
    assert_int_equal(in.specs_count, 0);
    assert_str(in.errors, "invalid label set: invalid name \"a-b\"");
}

static void alert_annotations_keep_empty_values_and_last_duplicate(void **state)
{
    (void)state;
    struct decoded_alerts in =
        decode_accepted("[{\"labels\":{\"a\":\"1\",\"a\":\"2\"},\"annotations\":{\"z\":"
                        "\"\",\"b\":\"1\",\"b\":\"2\"}}]",
                        /*classic=*/false);
    assert_str(labels_get(in.specs[0].labels, STR("a")), "2");
    assert_int_equal(in.specs[0].annotations.n, 2);
    assert_str(in.specs[0].annotations.v[0].value, "2");
}

/* The second alert has the names of the first, and the third has as many in another order. */
static void each_alert_of_a_request_has_its_own_sorted_labels(void **state)
{
    (void)state;
    const struct decoded_alerts in =
        decode_accepted("[{\"labels\":{\"b\":\"1\",\"a\":\"2\",\"b\":\"3\"}},"
                        "{\"labels\":{\"b\":\"4\",\"a\":\"5\",\"b\":\"\"}},"
                        "{\"labels\":{\"b\":\"6\",\"c\":\"7\",\"a\":\"8\"}}]",
                        /*classic=*/false);
    static const char *const expected[] = { "a2b3", "a5", "a8b6c7" };
    assert_int_equal(in.specs_count, ARRAY_LEN(expected));
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        struct buf text = { 0 };
        for (size_t k = 0; k < in.specs[i].labels.n; k++) {
            buf_str(&text, in.specs[i].labels.v[k].name);
            buf_str(&text, in.specs[i].labels.v[k].value);
        }
        assert_string_equal(text.p, expected[i]);
        buf_deinit(&text);
    }
}

/* An invalid escape such as "100%" is accepted in the fragment and the query, but not in the path.
 * Code 601 is go-openapi's error for a wrong format. */
static void alert_generator_url_is_validated_without_fragment(void **state)
{
    (void)state;
    static const char form[] = "[{\"labels\":{\"a\":\"b\"},\"generatorURL\":\"%s\"}]";
    static const char *const good[] = { "http://k/app#/find/100%", "http://k#@x y",
                                        "http://k/?q=100%", "*", "mailto:a" };
    static const char *const bad[] = { "#x", "http://k/100%", "http://[::1", "http://[x]/",
                                       "http://k/?a\\nb" };

    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        assert_int_equal(
            decode_accepted(arena_printf(&arena, form, good[i]).p, /*classic=*/false).specs_count,
            1);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_int_equal(decode_rejected(arena_printf(&arena, form, bad[i]).p).code, 601);

    /* A URL with an expression of 100,000 bytes is accepted. */
    const char *long_query = arena_printf(&arena, "http://p/graph?g0.expr=%0100000d", 1).p;
    assert_int_equal(
        decode_accepted(arena_printf(&arena, form, long_query).p, /*classic=*/false).specs_count,
        1);
}

static void print_pairs(struct buf *b, struct labels ls)
{
    buf_byte(b, '{');
    for (size_t i = 0; i < ls.n; i++)
        buf_printf(b, "%s%.*s=%.*s", i ? "," : "", STR_ARG(ls.v[i].name), STR_ARG(ls.v[i].value));
    buf_byte(b, '}');
}

/* Appends the time in milliseconds from now, and its zone offset. */
static void describe_time(struct buf *b, struct wire_time moment, int32_t offset_s)
{
    buf_printf(b, " %lld", (long long)(wire_time_to_ms(moment) - wire_time_to_ms(now)));
    if (offset_s)
        buf_printf(b, "(%+d)", offset_s);
}

/* Decodes a body, in which ' stands for ", and describes the result. A rejection is "STATUS CODE
 * MESSAGE". Otherwise each valid alert is "{LABELS}{ANNOTATIONS}URL START END; ", and the totals
 * follow. The counters start at 9 to check that the decoder resets them. */
static const char *describe_decoded(const char *text, bool classic)
{
    const struct alerts_decode_options rules = { .now = now,
                                                 .resolve_timeout_ms = 300000,
                                                 .classic_names = classic };
    struct decoded_alerts in = { .specs_count = 9, .firing = 9, .resolved = 9, .invalid = 9 };
    struct api_rejection rejection = { 0 };
    struct buf b = { 0 };

    for (; *text; text++)
        buf_byte(&b, *text == '\'' ? '"' : *text);
    if (!alerts_decode(&arena, arena_str_take(&arena, &b), &rules, &in, &rejection))
        return arena_printf(&arena, "%d %d %.*s", rejection.status, rejection.code,
                            STR_ARG(rejection.message))
            .p;

    for (size_t i = 0; i < in.specs_count; i++) {
        const struct alert_spec *spec = &in.specs[i];
        assert_int_equal(wire_time_cmp(spec->updated_at, now), 0);
        print_pairs(&b, spec->labels);
        print_pairs(&b, spec->annotations);
        buf_str(&b, spec->generator_url);
        describe_time(&b, spec->starts_at, spec->starts_offset_s);
        describe_time(&b, spec->ends_at, spec->ends_offset_s);
        buf_c(&b, spec->timeout ? " by timeout; " : "; ");
    }

    buf_printf(&b, "%zu firing, %zu resolved", in.firing, in.resolved);
    if (in.invalid || in.errors.n)
        buf_printf(&b, ", %zu invalid: %.*s", in.invalid, STR_ARG(in.errors));
    return arena_str_take(&arena, &b).p;
}

/* Each case is a request body and the text that describe_decoded() must return for it. */
static void check_decode_cases(const char *const (*cases)[2], size_t n, bool classic)
{
    for (size_t i = 0; i < n; i++)
        assert_string_equal(describe_decoded(cases[i][0], classic), cases[i][1]);
}

/* ONE is a body with one alert {a="b"} and additional members. The other macros are parts of
 * expected results. PLAIN stands for the default times: from now until the resolve timeout. */
#define ONE(members) "[{'labels':{'a':'b'}," members "}]"
#define FIRES        "1 firing, 0 resolved"
#define IS_OVER      "0 firing, 1 resolved"
#define PLAIN        " 0 300000 by timeout; "
#define NO_JSON      "400 400 parsing alerts body from \"\" failed, because "

/* The current time is 2023-11-14T22:13:20.5Z and the resolve timeout is five minutes. A result
 * shows the start and the end in milliseconds from now, with zone offsets in seconds in
 * parentheses. */
static void alert_times_keep_zone_and_alert_resolves_at_its_end(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        /* Null and Go's zero time, in any zone, select the default times. */
        { ONE("'startsAt':null,'endsAt':null"), "{a=b}{}" PLAIN FIRES },
        { ONE("'startsAt':'0001-01-01T01:00:00+01:00','endsAt':'0001-01-01T02:00:00+02:00'"),
          "{a=b}{}" PLAIN FIRES },
        /* Each time keeps its zone. A missing start is copied from the end. */
        { ONE("'startsAt':'2023-11-14T23:13:20+01:00'"),
          "{a=b}{} -500(+3600) 300000 by timeout; " FIRES },
        { ONE("'endsAt':'2023-11-14T21:13:21-01:00'"), "{a=b}{} 500(-3600) 500(-3600); " FIRES },
        { ONE("'STARTSAT':'2023-11-14T22:14:20+00:01','endsat':'2023-11-14T22:15:22+00:02'"),
          "{a=b}{} -500(+60) 1500(+120); " FIRES },
        /* An alert that ends in 1 ms is firing, and one that ends now is resolved. */
        { ONE("'endsAt':'2023-11-14T22:13:20.501Z'"), "{a=b}{} 1 1; " FIRES },
        { ONE("'endsAt':'2023-11-14T22:13:20.5Z'"), "{a=b}{} 0 0; " IS_OVER },
        /* The start may equal the end, but must not be later. */
        { ONE("'startsAt':'2023-11-14T22:18:20.5Z'"), "{a=b}{} 300000 300000 by timeout; " FIRES },
        { ONE("'startsAt':'2023-11-14T22:18:20.501Z'"),
          FIRES ", 1 invalid: start time must be before end time" },
        { ONE("'startsAt':'2023-01-02','endsAt':'2023-01-01'"),
          IS_OVER ", 1 invalid: start time must be before end time" },
    };
    check_decode_cases(cases, ARRAY_LEN(cases), /*classic=*/false);
}

/* Each case is a body and the decoded alerts, as {labels}{annotations}URL and times. ONE() adds
 * members to an alert with the labels {a="b"}. */
static void posted_alert_fields_are_decoded_like_go_json(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        /* Text after the first JSON value is ignored. */
        { "[]", "0 firing, 0 resolved" },
        { "[] and more", "0 firing, 0 resolved" },
        /* Member names are case-insensitive, and unknown members are skipped. */
        { "[{'LABELS':{'a':'b'},'Annotations':{'c':'d'},'generatorurl':'/x'}]",
          "{a=b}{c=d}/x" PLAIN FIRES },
        { ONE("'other':{'labels':[1,null]},'annotations':{'c':'d'}"), "{a=b}{c=d}" PLAIN FIRES },
        /* Null clears a map. Repeated maps are merged, and the last value of a key is kept. */
        { ONE("'labels':null,'labels':{'c':'d','e':null}"), "{c=d}{}" PLAIN FIRES },
        { ONE("'labels':null"), "422 602 0.labels in body is required" },
        { ONE("'annotations':{'c':'d'},'annotations':null"), "{a=b}{}" PLAIN FIRES },
        { ONE("'annotations':{'c':null},'annotations':{'b':'1'}"), "{a=b}{b=1,c=}" PLAIN FIRES },
        { ONE("'annotations':{'d':'1','c':'2','b':'3','a':'4','c':'5','d':'6','a':'7'}"),
          "{a=b}{a=7,b=3,c=5,d=6}" PLAIN FIRES },
        /* Null leaves a string unchanged. */
        { ONE("'generatorURL':'/x','generatorURL':null"), "{a=b}{}/x" PLAIN FIRES },
        { ONE("'generatorURL':'http://p/graph?g0.expr=a b~'"),
          "{a=b}{}http://p/graph?g0.expr=a b~" PLAIN FIRES },
        /* An alert inherits nothing from the previous one. */
        { "[{'labels':{'a':'1','b':'2'},'annotations':{'c':'3','d':'4'},'generatorURL':'/"
          "x'},{'labels':{'e':'5'}},"
          "{'labels':{'f':'6'},'annotations':{'g':'7'}}]",
          "{a=1,b=2}{c=3,d=4}/x" PLAIN "{e=5}{}" PLAIN "{f=6}{g=7}" PLAIN "3 firing, 0 resolved" },
    };
    check_decode_cases(cases, ARRAY_LEN(cases), /*classic=*/false);
}

/* Each case is a body and its rejection: HTTP status, go-openapi code and message. */
static void first_alert_schema_error_rejects_body_unless_json_is_bad(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "[{},{'generatorURL':'x'}]", "422 602 0.labels in body is required" },
        { "[{'labels':{}},{'generatorURL':'x'},{}]",
          "422 601 1.generatorURL in body must be of type uri: \"x\"" },
        { ONE("'generatorURL':'/?\\u001f'"),
          "422 601 0.generatorURL in body must be of type uri: \"/?\\x1f\"" },
        { ONE("'generatorURL':'/?\\u007f'"),
          "422 601 0.generatorURL in body must be of type uri: \"/?\\x7f\"" },
        /* A JSON type or syntax error is reported even if a schema error precedes it. */
        { "[{},1]", NO_JSON "[1]: expected an object, got a number" },
        { "{}", NO_JSON "expected an array, got an object" },
        { "[", NO_JSON "unexpected end of JSON input" },
        { ONE("'generatorURL':1"), NO_JSON "[0].generatorURL: expected a string, got a number" },
    };
    check_decode_cases(cases, ARRAY_LEN(cases), /*classic=*/false);
}

/* Each case is a body and the decoded result. An invalid alert is dropped, but still counts as
 * firing. The first table uses UTF-8 names, which may contain a dot. The second uses classic names,
 * which may not. */
static void each_invalid_alert_reports_its_first_error(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "[{'labels':{'':'b'}}]", FIRES ", 1 invalid: invalid label set: invalid name \"\"" },
        { "[{'labels':{'a':''},'annotations':{'':''}}]",
          FIRES ", 1 invalid: at least one label pair required" },
        { ONE("'annotations':{'':'x'}"),
          FIRES ", 1 invalid: invalid annotations: invalid name \"\"" },
        { ONE("'annotations':{'c.d':'e'}"), "{a=b}{c.d=e}" PLAIN FIRES },
    };
    static const char *const classic[][2] = {
        { ONE("'annotations':{'_c1':'e'}"), "{a=b}{_c1=e}" PLAIN FIRES },
        { "[{'labels':{'a':'1','b.':'2','c.':'3'}},{'labels':{'a':'1'},'annotations':{'a':'1','z.':"
          "'2'}},"
          "{'labels':{}}]",
          "3 firing, 0 resolved, 3 invalid: invalid label set: invalid name \"b.\"\n"
          "invalid annotations: invalid name \"z.\"\nat least one label pair required" },
    };
    check_decode_cases(cases, ARRAY_LEN(cases), /*classic=*/false);
    check_decode_cases(classic, ARRAY_LEN(classic), /*classic=*/true);
}

static void alert_label_sets_are_limited_but_alert_count_is_not(void **state)
{
    (void)state;
    struct buf pairs = { 0 }, alerts = { 0 };

    /* The label a and 4095 more reach the limit of 4096. */
    for (int i = 1; i < 4096; i++)
        buf_printf(&pairs, ",\"l%04d\":\"v\"", i);
    assert_int_equal(
        decode_accepted(arena_printf(&arena, "[{\"labels\":{\"a\":\"b\"%s}}]", pairs.p).p,
                        /*classic=*/false)
            .specs[0]
            .labels.n,
        4096);

    /* One more pair exceeds the limit, even though its value is empty. */
    struct api_rejection rejection = decode_rejected(
        arena_printf(&arena, "[{\"labels\":{\"a\":\"b\"%s,\"z\":\"\"}}]", pairs.p).p);
    assert_int_equal(rejection.status, 400);
    assert_true(str_ends(rejection.message, STR("more than 4096 pairs in one set")));

    /* All of 100 alerts in one request are decoded, in order. */
    for (int i = 0; i < 100; i++)
        buf_printf(&alerts, "%s{\"labels\":{\"i\":\"%d\"}}", i ? "," : "", i);
    struct decoded_alerts in =
        decode_accepted(arena_printf(&arena, "[%s]", alerts.p).p, /*classic=*/false);
    assert_int_equal(in.specs_count, 100);

    for (size_t i = 0; i < in.specs_count; i++)
        assert_str(labels_get(in.specs[i].labels, STR("i")), arena_printf(&arena, "%zu", i).p);
    buf_deinit(&pairs);
    buf_deinit(&alerts);
}

/* Returns the source ID of an alert that is posted from `address`. `times` holds additional JSON
 * members, each with a leading comma. */
static uint64_t source_of(const char *address, const char *times)
{
    const struct alerts_decode_options options = { .now = now,
                                                   .address = str_c(address),
                                                   .resolve_timeout_ms = 300000 };
    const struct str body = arena_printf(
        &arena, "[{\"labels\":{\"a\":\"b\"},\"generatorURL\":\"http://p/graph?g0.expr=up\"%s}]",
        times);
    struct decoded_alerts in;
    assert_true(alerts_decode(&arena, body, &options, &in, &(struct api_rejection){ 0 }));
    return in.specs[0].source;
}

/* Without a start time, each report would otherwise be a new source. */
static void source_needs_a_start_time_and_includes_the_address(void **state)
{
    (void)state;
    const char *start = ",\"startsAt\":\"2020-01-01T00:00:00Z\"";
    assert_int_not_equal(source_of("10.0.0.1", start), source_of("10.0.0.2", start));
    assert_int_equal(source_of("10.0.0.1", ""), ALERT_SOURCE_CLIENTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missing_alert_times_default_to_now_and_resolve_timeout),
        cmocka_unit_test(zero_alert_time_is_missing_and_start_defaults_to_end),
        cmocka_unit_test(empty_alert_time_string_is_the_epoch),
        cmocka_unit_test(posted_alert_schema_errors_use_go_openapi_texts),
        cmocka_unit_test(valid_alerts_are_kept_beside_invalid_ones),
        cmocka_unit_test(classic_mode_rejects_utf8_label_names_in_alerts),
        cmocka_unit_test(alert_annotations_keep_empty_values_and_last_duplicate),
        cmocka_unit_test(each_alert_of_a_request_has_its_own_sorted_labels),
        cmocka_unit_test(alert_generator_url_is_validated_without_fragment),
        cmocka_unit_test(alert_times_keep_zone_and_alert_resolves_at_its_end),
        cmocka_unit_test(posted_alert_fields_are_decoded_like_go_json),
        cmocka_unit_test(first_alert_schema_error_rejects_body_unless_json_is_bad),
        cmocka_unit_test(each_invalid_alert_reports_its_first_error),
        cmocka_unit_test(alert_label_sets_are_limited_but_alert_count_is_not),
        cmocka_unit_test(source_needs_a_start_time_and_includes_the_address),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
