/* Tests merging the rules of several processes. The messages are built from JSON, as in a ruler or
 * sidecar. */
#include "longterm/querier/rules.h"

#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct seen {
    struct arena arena;
    struct str groups[16];
    size_t n;
    struct buf out;
};

static bool receive(void *arg, struct str message)
{
    struct seen *s = arg;
    struct pb_reader r;
    struct pb_field f;
    pb_reader_init(&r, arena_str(&s->arena, message));
    while (pb_next(&r, &f))
        s->groups[s->n++] = f.bytes;
    return true;
}

static void add(struct seen *s, const char *replica, const char *groups)
{
    const struct label l = { STR("replica"), str_c(replica) };
    struct err err;
    if (!metadata_api_send(METADATA_API_RULES, arena_printf(&s->arena, "{\"groups\":[%s]}", groups),
                           (struct labels){ &l, 1 }, receive, s, &err))
        fail_msg("%s", err.text);
}

static const char *write(struct seen *s, const struct view_rules_filter *filter, bool alerts_only)
{
    struct json_writer w;
    buf_reset(&s->out);
    json_writer_init(&w, &s->out);
    view_rules_write(&s->arena, s->groups, s->n, filter, alerts_only, &w);
    buf_byte(&s->out, '\0');
    return s->out.p;
}

#define HEAD                                                                                       \
    "{\"name\":\"g\",\"file\":\"f\",\"interval\":1,\"evaluationTime\":0,\"lastEvaluation\":"       \
    "\"0001-01-01T00:00:00Z\","                                                                    \
    "\"partialResponseStrategy\":\"ABORT\",\"limit\":0,\"rules\":["

static void querier_merges_the_rules_of_replicas(void **state)
{
    static const struct str own[] = { STR_INIT("replica") };
    const struct view_rules_filter apart = { 0 }, joined = { .replica_labels = { own, 1 } };
    struct seen s = { 0 };
    (void)state;
    arena_init(&s.arena, ARENA_NO_LIMIT);
    const char *group = "{\"name\":\"g\",\"file\":\"f\",\"interval\":1,\"rules\":[{\"name\":\"r\","
                        "\"query\":\"1\",\"health\":\"ok\",\"type\":\"recording\"}]}";
    add(&s, "b", group);
    add(&s, "a", group);
    assert_string_equal(
        write(&s, &joined, false),
        "{\"groups\":[" HEAD
        "{\"name\":\"r\",\"query\":\"1\",\"labels\":{},\"health\":\"ok\",\"evaluationTime\":0,"
        "\"lastEvaluation\":\"0001-01-01T00:00:00Z\",\"type\":\"recording\"}]}]}");
    assert_true(str_contains(str_c(write(&s, &apart, false)), STR("{\"replica\":\"a\"}")));
    assert_true(str_contains(str_c(write(&s, &apart, false)), STR("{\"replica\":\"b\"}")));
    buf_deinit(&s.out);
    arena_deinit(&s.arena);
}

static void querier_prefers_the_replica_whose_rule_is_firing(void **state)
{
    static const struct str own[] = { STR_INIT("replica") }, names[] = { STR_INIT("Other") };
    const struct view_rules_filter joined = { .replica_labels = { own, 1 } },
                                   other = { .names = { names, 1 } };
    struct seen s = { 0 };
    (void)state;
    arena_init(&s.arena, ARENA_NO_LIMIT);
    add(&s, "a",
        "{\"name\":\"g\",\"rules\":[{\"state\":\"pending\",\"name\":\"A\",\"alerts\":[{\"value\":"
        "\"1\",\"state\":\"pending\"}],\"type\":\"alerting\"}]}");
    add(&s, "b",
        "{\"name\":\"g\",\"rules\":[{\"state\":\"firing\",\"name\":\"A\",\"alerts\":[{\"value\":"
        "\"2\",\"state\":\"firing\"}],\"type\":\"alerting\"}]},"
        "{\"name\":\"empty\",\"rules\":[]}");
    assert_true(str_contains(str_c(write(&s, &joined, true)), STR("\"value\":\"2\"")));
    assert_false(str_contains(str_c(write(&s, &joined, true)), STR("\"value\":\"1\"")));
    assert_true(str_contains(str_c(write(&s, &joined, false)), STR("\"empty\"")));
    assert_string_equal(write(&s, &other, false), "{\"groups\":[]}");
    buf_deinit(&s.out);
    arena_deinit(&s.arena);
}

static void malformed_rules_api_messages_are_tolerated(void **state)
{
    const struct view_rules_filter all = { 0 };
    struct seen s = { 0 };
    (void)state;
    arena_init(&s.arena, ARENA_NO_LIMIT);
    add(&s, "a",
        "{\"name\":\"g\",\"file\":\"f\",\"rules\":[{\"name\":\"A\",\"lastEvaluation\":\"2025-03-"
        "15T16:00:01.5Z\",\"alerts\":[{\"labels\":{\"a\":\"b\"}}],\"type\":\"alerting\"}]}");
    const struct str whole = s.groups[0];
    struct buf odd = { 0 };
    pb_write_f64(&odd, 4, NAN);
    s.groups[0] = buf_view(&odd);
    assert_true(str_contains(str_c(write(&s, &all, false)), STR("\"interval\":0,")));
    buf_deinit(&odd);
    for (size_t cut = 0; cut < whole.n; cut++) {
        s.groups[0] = str_sub(whole, 0, cut);
        assert_non_null(write(&s, &all, false));
    }
    buf_deinit(&s.out);
    arena_deinit(&s.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(querier_merges_the_rules_of_replicas),
        cmocka_unit_test(querier_prefers_the_replica_whose_rule_is_firing),
        cmocka_unit_test(malformed_rules_api_messages_are_tolerated)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
