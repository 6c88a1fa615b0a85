/* Tests merging the rules of several processes. The messages are built from JSON, as in a ruler or
 * sidecar. */
#include "longterm/querier/rules.h"

#include "lib/assert_values.h"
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
    struct seen *seen = arg;
    struct str warning;
    struct err err;
    seen->last = arena_str(&seen->arena, message);
    assert_true(metadata_api_response_read(&seen->arena, METADATA_API_RULES, message,
                                           &seen->groups[seen->n++], &warning, &err));
    return true;
}

static void add_replica_groups(struct seen *seen, const char *replica, const char *groups)
{
    const struct label label = { STR("replica"), str_c(replica) };
    struct err err;
    if (!metadata_api_send(METADATA_API_RULES,
                           arena_printf(&seen->arena, "{\"groups\":[%s]}", groups),
                           (struct labels){ &label, 1 }, receive, seen, &err))
        fail_msg("%s", err.text);
}

static const char *merge_as_json(struct seen *seen, const struct view_rules_filter *filter,
                                 bool alerts_only)
{
    struct json_writer writer;
    buf_reset(&seen->out);
    json_writer_init(&writer, &seen->out);
    view_rules_write(&seen->arena, seen->groups, seen->n, filter, alerts_only, &writer);
    buf_byte(&seen->out, '\0');
    return seen->out.p;
}

#define HEAD                                                                                       \
    "{\"name\":\"g\",\"file\":\"f\",\"interval\":1,\"evaluationTime\":0,\"lastEvaluation\":"       \
    "\"0001-01-01T00:00:00Z\","                                                                    \
    "\"partialResponseStrategy\":\"ABORT\",\"limit\":0,\"rules\":["

/* Replicas a and b report the same rule. It is listed once if "replica" is a replica label, and
 * otherwise once for each. */
static void querier_merges_the_rules_of_replicas(void **state)
{
    static const struct str own[] = { STR_INIT("replica") };
    const struct view_rules_filter apart = { 0 }, joined = { .replica_labels = { own, 1 } };
    struct seen seen = { 0 };
    (void)state;
    arena_init(&seen.arena, ARENA_NO_LIMIT);
    const char *group = "{\"name\":\"g\",\"file\":\"f\",\"interval\":1,\"rules\":[{\"name\":\"r\","
                        "\"query\":\"1\",\"health\":\"ok\",\"type\":\"recording\"}]}";

    add_replica_groups(&seen, "b", group);
    add_replica_groups(&seen, "a", group);
    assert_string_equal(
        merge_as_json(&seen, &joined, /*alerts_only=*/false),
        "{\"groups\":[" HEAD
        "{\"name\":\"r\",\"query\":\"1\",\"labels\":{},\"health\":\"ok\",\"evaluationTime\":0,"
        "\"lastEvaluation\":\"0001-01-01T00:00:00Z\",\"type\":\"recording\"}]}]}");
    assert_contains(str_c(merge_as_json(&seen, &apart, /*alerts_only=*/false)),
                    "{\"replica\":\"a\"}");
    assert_contains(str_c(merge_as_json(&seen, &apart, /*alerts_only=*/false)),
                    "{\"replica\":\"b\"}");
    buf_deinit(&seen.out);
    arena_deinit(&seen.arena);
}

/* Alert A is pending with the value 1 on replica a, and firing with the value 2 on replica b. */
static void querier_prefers_the_replica_whose_rule_is_firing(void **state)
{
    static const struct str own[] = { STR_INIT("replica") }, names[] = { STR_INIT("Other") };
    const struct view_rules_filter joined = { .replica_labels = { own, 1 } },
                                   other = { .names = { names, 1 } };
    struct seen seen = { 0 };
    (void)state;
    arena_init(&seen.arena, ARENA_NO_LIMIT);

    add_replica_groups(
        &seen, "a",
        "{\"name\":\"g\",\"rules\":[{\"state\":\"pending\",\"name\":\"A\",\"alerts\":[{\"value\":"
        "\"1\",\"state\":\"pending\"}],\"type\":\"alerting\"}]}");
    add_replica_groups(
        &seen, "b",
        "{\"name\":\"g\",\"rules\":[{\"state\":\"firing\",\"name\":\"A\",\"alerts\":[{\"value\":"
        "\"2\",\"state\":\"firing\"}],\"type\":\"alerting\"}]},"
        "{\"name\":\"empty\",\"rules\":[]}");
    assert_contains(str_c(merge_as_json(&seen, &joined, /*alerts_only=*/true)), "\"value\":\"2\"");
    assert_false(str_contains(str_c(merge_as_json(&seen, &joined, /*alerts_only=*/true)),
                              STR("\"value\":\"1\"")));

    /* A group without rules is listed, but not if a filter on rule names applies. */
    assert_contains(str_c(merge_as_json(&seen, &joined, /*alerts_only=*/false)), "\"empty\"");
    assert_string_equal(merge_as_json(&seen, &other, /*alerts_only=*/false), "{\"groups\":[]}");
    buf_deinit(&seen.out);
    arena_deinit(&seen.arena);
}

static void rules_responses_may_be_odd_truncated_or_warnings(void **state)
{
    const struct view_rules_filter all = { 0 };
    struct seen seen = { 0 };
    (void)state;
    arena_init(&seen.arena, ARENA_NO_LIMIT);
    add_replica_groups(
        &seen, "a",
        "{\"name\":\"g\",\"file\":\"f\",\"rules\":[{\"name\":\"A\",\"lastEvaluation\":\"2025-03-"
        "15T16:00:01.5Z\",\"alerts\":[{\"labels\":{\"a\":\"b\"}}],\"type\":\"alerting\"}]}");

    /* JSON has no NaN, so it is written as 0. */
    ((Thanos__RuleGroup *)seen.groups[0])->interval = NAN;
    assert_contains(str_c(merge_as_json(&seen, &all, /*alerts_only=*/false)), "\"interval\":0,");

    /* Every truncation of the encoded response is invalid. */
    struct str warning;
    struct err err;
    for (size_t cut = 1; cut < seen.last.n; cut++) {
        assert_false(metadata_api_response_read(&seen.arena, METADATA_API_RULES,
                                                str_sub(seen.last, 0, cut), seen.groups, &warning,
                                                &err));
        assert_int_equal(err.code, ERR_INVALID);
    }

    /* This response has only field 2, the warning "w". */
    assert_true(metadata_api_response_read(&seen.arena, METADATA_API_RULES, STR("\x12\x01w"),
                                           seen.groups, &warning, &err));
    assert_false(seen.groups[0]);
    assert_str(warning, "w");
    buf_deinit(&seen.out);
    arena_deinit(&seen.arena);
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
