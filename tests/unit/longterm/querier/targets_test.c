/* Tests merging the targets and metadata of two servers. The messages are built from JSON, as in a
 * sidecar. */
#include "longterm/querier/targets.h"

#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct seen {
    struct arena arena;
    struct str messages[16];
    size_t n;
    struct buf out;
    struct json_writer w;
};

static bool receive(void *arg, struct str message)
{
    struct seen *s = arg;
    struct pb_reader r;
    struct pb_field f;
    pb_reader_init(&r, arena_str(&s->arena, message));
    while (pb_next(&r, &f))
        s->messages[s->n++] = f.bytes;
    return true;
}

static void add(struct seen *s, enum metadata_api t, const char *replica, const char *json)
{
    const struct label l = { STR("replica"), str_c(replica) };
    struct err err;
    if (!metadata_api_send(t, str_c(json), (struct labels){ &l, 1 }, receive, s, &err))
        fail_msg("%s", err.text);
}

static void begin(struct seen *s)
{
    *s = (struct seen){ 0 };
    arena_init(&s->arena, ARENA_NO_LIMIT);
    json_writer_init(&s->w, &s->out);
}

static void end(struct seen *s, const char *want)
{
    buf_byte(&s->out, '\0');
    assert_string_equal(s->out.p, want);
    buf_deinit(&s->out);
    arena_deinit(&s->arena);
}

static void querier_prefers_down_then_newest_of_duplicate_targets(void **state)
{
    static const struct str own[] = { STR_INIT("replica") };
    const struct str_list replica = { own, 1 };
    struct seen s;
    (void)state;
    begin(&s);
    add(&s, METADATA_API_TARGETS, "a",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"up\",\"labels\":{\"j\":\"1\"}}],"
        "\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
    add(&s, METADATA_API_TARGETS, "b",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"down\",\"labels\":{\"j\":\"1\"}}],"
        "\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
    add(&s, METADATA_API_TARGETS, "c",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"health\":\"down\",\"labels\":{\"j\":\"1\"},"
        "\"lastScrape\":\"2025-03-15T16:00:01Z\"}]}");
    view_targets_write(&s.arena, s.messages, s.n, &replica, &s.w);
    end(&s, "{\"activeTargets\":[{\"discoveredLabels\":{},\"labels\":{\"j\":\"1\"},\"scrapePool\":"
            "\"\",\"scrapeUrl\":\"u\",\"globalUrl\":\"\",\"lastError\":\"\","
            "\"lastScrape\":\"2025-03-15T16:00:01Z\",\"lastScrapeDuration\":0,\"health\":\"down\"}]"
            ",\"droppedTargets\":[{\"discoveredLabels\":{\"d\":\"1\"}}]}");
}

static void querier_lists_duplicate_metric_metadata_once(void **state)
{
    struct seen s;
    (void)state;
    begin(&s);
    add(&s, METADATA_API_METADATA, "a",
        "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"}],\"z\":[]}");
    add(&s, METADATA_API_METADATA, "b",
        "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"},{\"type\":\"gauge\",\"help\":"
        "\"i\",\"unit\":\"\"}],\"x\":[{\"type\":\"info\",\"help\":\"\",\"unit\":\"s\"}]}");
    view_metadata_write(&s.arena, s.messages, s.n, 1, &s.w);
    end(&s, "{\"up\":[{\"type\":\"gauge\",\"help\":\"h\",\"unit\":\"\"},{\"type\":\"gauge\","
            "\"help\":\"i\",\"unit\":\"\"}]}");
}

static void malformed_targets_api_messages_are_tolerated(void **state)
{
    const struct str_list none = { NULL, 0 };
    struct seen s;
    (void)state;
    begin(&s);
    add(&s, METADATA_API_TARGETS, "a",
        "{\"activeTargets\":[{\"scrapeUrl\":\"u\",\"lastScrape\":\"2025-03-15T16:00:01.5Z\","
        "\"health\":\"up\",\"labels\":{\"j\":\"1\"}}],\"droppedTargets\":null}");
    const struct str whole = s.messages[0];
    for (size_t cut = 0; cut < whole.n; cut++) {
        const struct str part = str_sub(whole, 0, cut);
        view_targets_write(&s.arena, &part, 1, &none, &s.w);
        view_metadata_write(&s.arena, &part, 1, -1, &s.w);
    }
    buf_reset(&s.out);
    end(&s, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(querier_prefers_down_then_newest_of_duplicate_targets),
        cmocka_unit_test(querier_lists_duplicate_metric_metadata_once),
        cmocka_unit_test(malformed_targets_api_messages_are_tolerated)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
