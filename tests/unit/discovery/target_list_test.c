/* Tests the parsing of JSON and YAML target lists. */
#include "discovery/target_list.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void json_and_yaml_target_lists_give_the_same_targets(void **state)
{
    const char json[] =
        "[{\"targets\": [\"a:1\", \"b\"], \"labels\": {\"x\": \"y\"}}, {\"targets\": []}]";
    const char yaml[] = "- targets: ['a:1', b]\n  labels: {x: y}\n- targets: []\n";
    struct arena a;
    struct target_list from_json, from_yaml;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(target_list_read_json(&a, str_c(json), &from_json, &err) &&
                target_list_read_yaml(&a, str_c(yaml), &from_yaml, &err));
    assert_int_equal(from_json.n, 2);
    assert_int_equal(from_yaml.n, 2);
    const struct target_group *one =
        target_list_group(&a, &from_json, 0, "__meta_url", STR("u"), &err);
    const struct target_group *other =
        target_list_group(&a, &from_yaml, 0, "__meta_url", STR("u"), &err);
    assert_true(target_group_eq(one, other));
    assert_true(str_eq(one->source, STR("u:0")) && one->targets_count == 2 && one->labels.n == 2);
    target_group_release(one);
    target_group_release(other);
    arena_deinit(&a);
}

static void one_invalid_item_rejects_the_target_list(void **state)
{
    static const char *const bad[] = { "[null]",
                                       "[{\"targets\": [\"a\"], \"port\": 1}]",
                                       "[{\"targets\": [1]}]",
                                       "{}",
                                       "[{\"targets\": [\"a\"]}",
                                       "[{\"labels\": {\"a\": 1}}]" };
    struct arena a;
    struct target_list l;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct err err = { 0 };
        if (target_list_read_json(&a, str_c(bad[i]), &l, &err))
            fail_msg("%s was taken", bad[i]);
        assert_int_not_equal(err.code, ERR_NONE);
    }
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_and_yaml_target_lists_give_the_same_targets),
        cmocka_unit_test(one_invalid_item_rejects_the_target_list),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
