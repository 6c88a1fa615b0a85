/* Tests merging the targets and metadata of two servers. The messages are built from JSON, as in a
 * sidecar. */
#include "longterm/querier/targets.h"

#include "longterm/storeapi/metadata_apis.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct seen {
    struct arena arena;
    enum metadata_api api;
    ProtobufCMessage *messages[16];
    size_t n;
    struct buf out;
    struct json_writer w;
};

static bool receive(void *arg, struct str message)
{
    struct seen *s = arg;
    struct str warning;
    struct err err;
    assert_true(metadata_api_response_read(&s->arena, s->api, message, &s->messages[s->n++],
                                           &warning, &err));
    return true;
}

static void add_replica_response(struct seen *s, enum metadata_api t, const char *replica,
                                 const char *json)
{
    const struct label l = { STR("replica"), str_c(replica) };
    struct err err;
    s->api = t;
    if (!metadata_api_send(t, str_c(json), (struct labels){ &l, 1 }, receive, s, &err))
        fail_msg("%s", err.text);
}

static void begin(struct seen *s)
{
    *s = (struct seen){ 0 };
    arena_init(&s->arena, ARENA_NO_LIMIT);
    json_writer_init(&s->w, &s->out);
}

static void expect_json_and_clean_up(struct seen *s, const char *want)
{
    buf_byte(&s->out, '\0');
    assert_string_equal(s->out.p, want);
    buf_deinit(&s->out);
    arena_deinit(&s->arena);
}

/* Three replicas report the same target: a as up, b as down, and c as down with a later scrape. The
 * entry of c wins. The dropped target that a and b share is listed once. */
static void querier_prefers_down_then_newest_of_duplicate_targets(void **state)
{
    static const struct str own[] = { STR_INIT("replica") };
    const struct str_list replica = { own, 1 };
    struct seen s;
    (void)state;
    begin(&s);
    add_replica_response(
        &s, METADATA_API_TARGETS, "a",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"up\",\"labels\":{\"j\":\"1\"}}],"
        "\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
    add_replica_response(
        &s, METADATA_API_TARGETS, "b",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"down\",\"labels\":{\"j\":\"1\"}}],"
        "\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
    add_replica_response(
        &s, METADATA_API_TARGETS, "c",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"down\",\"labels\":{\"j\":\"1\"},"
        "\"lastScrape\":\"2025-03-15T16:00:01Z\"}]}");
    view_targets_write(&s.arena, s.messages, s.n, &replica, &s.w);
    expect_json_and_clean_up(
        &s, "{\"activeTargets\":[{\"discoveredLabels\":{},\"labels\":{\"j\":\"1\"},\"scrapePool\":"
            "\"\",\"scrapeUrl\":\"u\",\"globalUrl\":\"\",\"lastError\":\"\","
            "\"lastScrape\":\"2025-03-15T16:00:01Z\",\"lastScrapeDuration\":0,\"health\":\"down\"}]"
            ",\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
}

/* Both replicas describe "up" with the help text "h", and b also with "i". The limit of one metric
 * leaves out the others. */
static void querier_lists_duplicate_metric_metadata_once(void **state)
{
    struct seen s;
    (void)state;
    begin(&s);
    add_replica_response(&s, METADATA_API_METADATA, "a",
                         "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"}],\"z\":[]}");
    add_replica_response(
        &s, METADATA_API_METADATA, "b",
        "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"},{\"type\":\"gauge\",\"help\":"
        "\"i\",\"unit\":\"\"}],\"x\":[{\"type\":\"info\",\"help\":\"\",\"unit\":\"s\"}]}");
    view_metadata_write(&s.arena, s.messages, s.n, /*limit=*/1, &s.w);
    expect_json_and_clean_up(
        &s, "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"},{\"type\":\"gauge\","
            "\"help\":\"i\",\"unit\":\"\"}]}");
}

static void metadata_entry_without_a_value_is_omitted(void **state)
{
    struct seen s;
    (void)state;
    begin(&s);
    s.api = METADATA_API_METADATA;

    /* The response has a map entry with the key "m" and no value. */
    receive(&s, STR("\x0a\x05\x0a\x03\x0a\x01m"));
    view_metadata_write(&s.arena, s.messages, s.n, /*limit=*/-1, &s.w);
    expect_json_and_clean_up(&s, "{}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(querier_prefers_down_then_newest_of_duplicate_targets),
        cmocka_unit_test(querier_lists_duplicate_metric_metadata_once),
        cmocka_unit_test(metadata_entry_without_a_value_is_omitted)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
