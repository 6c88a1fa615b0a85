/* Tests merging the rules of several processes. The messages are built from JSON, as in a ruler or
 * sidecar. */
#include "longterm/querier/rules.h"

#include "longterm/storeapi/metadata_apis.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct seen {
    struct arena arena;
    ProtobufCMessage *groups[16];
    struct str last; /* The most recent encoded response. */
    size_t n;
    struct buf out;
};

static bool receive(void *arg, struct str message)
{
    struct seen *s = arg;
    struct str warning;
    struct err err;
    s->last = arena_str(&s->arena, message);
    assert_true(metadata_api_response_read(&s->arena, METADATA_API_RULES, message,
                                           &s->groups[s->n++], &warning, &err));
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

static void rules_responses_may_be_odd_truncated_or_warnings(void **state)
{
    const struct view_rules_filter all = { 0 };
    struct seen s = { 0 };
    (void)state;
    arena_init(&s.arena, ARENA_NO_LIMIT);
    add(&s, "a",
        "{\"name\":\"g\",\"file\":\"f\",\"rules\":[{\"name\":\"A\",\"lastEvaluation\":\"2025-03-"
        "15T16:00:01.5Z\",\"alerts\":[{\"labels\":{\"a\":\"b\"}}],\"type\":\"alerting\"}]}");
    ((Thanos__RuleGroup *)s.groups[0])->interval = NAN;
    assert_true(str_contains(str_c(write(&s, &all, false)), STR("\"interval\":0,")));

    struct str warning;
    struct err err;
    for (size_t cut = 1; cut < s.last.n; cut++) {
        assert_false(metadata_api_response_read(&s.arena, METADATA_API_RULES,
                                                str_sub(s.last, 0, cut), s.groups, &warning, &err));
        assert_int_equal(err.code, ERR_INVALID);
    }
    assert_true(metadata_api_response_read(&s.arena, METADATA_API_RULES, STR("\x12\x01w"), s.groups,
                                           &warning, &err));
    assert_true(!s.groups[0] && str_eq(warning, STR("w")));
    buf_deinit(&s.out);
    arena_deinit(&s.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(querier_merges_the_rules_of_replicas),
        cmocka_unit_test(querier_prefers_the_replica_whose_rule_is_firing),
        cmocka_unit_test(rules_responses_may_be_odd_truncated_or_warnings)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
