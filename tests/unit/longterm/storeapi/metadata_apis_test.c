/* Tests the conversion of Prometheus JSON to Thanos messages, field by field. */
#include "longterm/storeapi/metadata_apis.h"

#include "base/wire/pb.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static struct label own[] = { { STR_INIT("cluster"), STR_INIT("c") } };
static const struct labels external = { own, 1 };

struct received {
    struct buf last;
    int n, wanted;
};

static bool receive(void *arg, struct str message)
{
    struct received *h = arg;
    buf_reset(&h->last);
    buf_str(&h->last, message);
    return ++h->n < h->wanted;
}

/* Returns the field at a path of field numbers. At each level, the last match is used. */
static struct pb_field find_field(struct str message, const char *path)
{
    struct pb_field found = { .bytes = message };
    struct str rest = str_c(path), part;
    while (str_split(&rest, '.', &part)) {
        struct pb_reader pb;
        struct pb_field field;
        bool there = false;
        pb_reader_init(&pb, found.bytes);
        while (pb_next(&pb, &field))
            if (field.number == (uint32_t)(part.p[0] - '0')) {
                found = field;
                there = true;
            }
        if (!there)
            fail_msg("no field %.*s of %s", STR_ARG(part), path);
    }
    return found;
}

static void send_all(enum metadata_api t, const char *json, struct received *h, int messages)
{
    struct err err = { 0 };
    h->n = 0;
    h->wanted = 100;
    if (!metadata_api_send(t, str_c(json), external, receive, h, &err))
        fail_msg("%s", err.text);
    assert_int_equal(h->n, messages);
}

#define EXPECT(path, text) assert_true(str_eq(find_field(buf_view(&h.last), path).bytes, STR(text)))

/* Converts the JSON of each API with the external label cluster="c", and inspects the last message.
 * A path such as "1.3.2" lists nested protobuf field numbers, and selects the last element of a
 * repeated field. */
static void http_api_json_is_converted_to_thanos_grpc_messages(void **state)
{
    struct received h = { 0 };
    (void)state;
    send_all(METADATA_API_RULES,
             "{\"groups\": [{\"name\": \"empty\", \"rules\": []}, {\"name\": \"g\", \"file\": "
             "\"f\", \"interval\": 1.5, \"limit\": 7,"
             " \"lastEvaluation\": \"2025-03-15T16:00:01.5Z\", \"rules\": [{\"name\": \"r\", "
             "\"query\": \"1\", \"type\": \"recording\"},"
             " {\"state\": \"firing\", \"name\": \"A\", \"labels\": {\"x\": \"y\"}, \"alerts\": "
             "[{\"partialResponseStrategy\": \"ABORT\", \"labels\": {\"z\": \"1\"}, \"activeAt\": "
             "null, \"value\": \"3\"}],"
             " \"type\": \"alerting\"}]}]}",
             &h, /*messages=*/2);

    /* 1 is the group, 1.6 its last evaluation time, 1.3.2 its alerting rule and 1.3.2.7 the alert.
     * The strategy ABORT is 1, and the state "firing" is 3. */
    EXPECT("1.1", "g");
    EXPECT("1.3.2.2", "A");
    EXPECT("1.3.2.5.1.1", "x"); /* after the external one */
    EXPECT("1.3.2.7.1.1.1", "z");
    assert_int_equal(find_field(buf_view(&h.last), "1.3.2.7.6").value, 1);
    assert_int_equal(find_field(buf_view(&h.last), "1.3.2.1").value, 3);
    assert_int_equal(find_field(buf_view(&h.last), "1.6.1").value, 1742054401);
    assert_int_equal(find_field(buf_view(&h.last), "1.8").value,
                     1); /* Prometheus reports no strategy, which means ABORT. */
    assert_int_equal(find_field(buf_view(&h.last), "1.6.2").value, 500000000);

    send_all(METADATA_API_TARGETS,
             "{\"activeTargets\": [{\"labels\": {\"cluster\": \"other\"}, \"health\": \"up\"}], "
             "\"droppedTargets\": null}",
             &h, /*messages=*/1);

    /* The external label replaces cluster="other". The health (field 9) "up" is 1. */
    EXPECT("1.1.2.1.2", "c");
    assert_int_equal(find_field(buf_view(&h.last), "1.1.9").value, 1);

    send_all(METADATA_API_METADATA,
             "{\"up\": [{\"type\": \"gauge\", \"help\": \"h\", \"unit\": \"\"}]}", &h,
             /*messages=*/1);
    EXPECT("1.1.1", "up");
    EXPECT("1.1.2.2.2", "h");
    send_all(METADATA_API_EXEMPLARS,
             "[{\"seriesLabels\": {}, \"exemplars\": [{\"labels\": {\"t\": \"1\"}, \"value\": "
             "\"6\", \"timestamp\": 1600096945.479}]}]",
             &h, /*messages=*/1);

    /* The exemplar has its timestamp in milliseconds in field 3, and its value in field 2. */
    assert_int_equal(find_field(buf_view(&h.last), "1.2.3").value, INT64_C(1600096945479));
    assert_true(
        pb_f64(&(struct pb_field){ .value = find_field(buf_view(&h.last), "1.2.2").value }) == 6);

    send_all(METADATA_API_STATISTICS,
             "{\"headStats\": {\"numSeries\": 5}, \"seriesCountByMetricName\": [{\"name\": \"up\", "
             "\"value\": 2}]}",
             &h, /*messages=*/1);
    assert_int_equal(find_field(buf_view(&h.last), "1.1.2.1.1").value, 5);
    EXPECT("1.1.2.2.1", "up");
    buf_deinit(&h.last);
}

static void thanos_api_proxy_separates_bad_json_from_disconnect(void **state)
{
    struct received h = { .wanted = 1 };
    struct err err = { 0 };
    (void)state;

    /* The client disconnects after the first of two groups. */
    assert_false(metadata_api_send(METADATA_API_RULES, STR("{\"groups\": [{}, {}]}"), external,
                                   receive, &h, &err));
    assert_int_equal(err.code, ERR_CANCELLED);
    assert_int_equal(h.n, 1);

    /* "soon" is not a timestamp. */
    assert_false(metadata_api_send(METADATA_API_TARGETS,
                                   STR("{\"activeTargets\": [{\"lastScrape\": \"soon\"}]}"),
                                   external, receive, &h, &err));
    assert_int_equal(err.code, ERR_INVALID);
    buf_deinit(&h.last);
}

/* Each row has an encoded gRPC request, whose fields appear as the parameters of the expected
 * path. */
static void thanos_grpc_requests_are_converted_to_http_paths(void **state)
{
    static const struct {
        enum metadata_api topic;
        struct str message;
        const char *path;
    } rows[] = {
        { METADATA_API_RULES, STR_INIT(""), "rules?" },
        { METADATA_API_RULES, STR_INIT("\x08\x02"), "rules?&type=record" },
        { METADATA_API_TARGETS, STR_INIT("\x08\x01"), "targets?&state=active" },
        { METADATA_API_METADATA, STR_INIT("\x0a\x02up\x10\x03"), "metadata?&metric=up&limit=3" },
        { METADATA_API_EXEMPLARS, STR_INIT("\x0a\x02up\x10\xdc\x0b\x18\xd0\x0f"),
          "query_exemplars?&query=up&start=1.500&end=2.000" },
        { METADATA_API_STATISTICS, STR_INIT("\x10\x05"), "status/tsdb?&limit=5" },
    };
    struct buf b = { 0 };
    struct err err;
    (void)state;

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_reset(&b);
        assert_true(metadata_api_path(rows[i].topic, rows[i].message, &b, &err));
        if (!str_eq(buf_view(&b), str_c(rows[i].path)))
            fail_msg("%.*s, not %s", STR_ARG(buf_view(&b)), rows[i].path);
    }

    /* The field declares nine bytes but has only two. */
    assert_false(metadata_api_path(METADATA_API_RULES, STR("\x0a\x09up"), &b, &err));
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_api_json_is_converted_to_thanos_grpc_messages),
        cmocka_unit_test(thanos_api_proxy_separates_bad_json_from_disconnect),
        cmocka_unit_test(thanos_grpc_requests_are_converted_to_http_paths),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
