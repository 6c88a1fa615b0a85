/* Tests copying, comparison and sets of target groups. */
#include "model/target_group.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static const struct target_group *group_of(const char *source, const char *first,
                                           const char *second)
{
    const struct label a = { STR("__address__"), str_c(first) }, b = { a.name, str_c(second) };
    const struct label common[] = { { STR("env"), STR("prod") }, { STR("zone"), STR("1") } };
    const struct labels targets[] = { { &a, 1 }, { &b, 1 } };
    const struct target_group g = {
        .source = str_c(source), .labels = { common, 2 }, .targets = targets, .targets_count = 2
    };
    return target_group_new(&g);
}

/* group_of() takes a source and two addresses, and adds the group labels env="prod" and
 * zone="1". */
static void new_target_group_is_deep_copy(void **state)
{
    char address[] = "a:1";
    (void)state;
    const struct target_group *g = group_of("s", address, "b:2"),
                              *same = group_of("s", "a:1", "b:2");
    address[0] = 'x';
    assert_true(str_eq(labels_get(g->targets[0], STR("__address__")), STR("a:1")));
    assert_true(str_eq(labels_get(g->targets[1], STR("__address__")), STR("b:2")));
    assert_true(str_eq(labels_get(g->labels, STR("zone")), STR("1")));
    assert_true(target_group_eq(g, same));
    target_group_release(same);
    same = group_of("s", "a:1", "b:3");
    assert_false(target_group_eq(g, same));
    target_group_release(same);
    target_group_release(g);
}

static void target_groups_are_sorted_by_source(void **state)
{
    const struct target_group *groups[] = { group_of("z", "a:1", "b:1"),
                                            group_of("b", "c:1", "d:1") };
    (void)state;
    const struct target_set *s = target_set_new(groups, 2), *empty = target_set_new(NULL, 0);
    target_group_release(groups[0]);
    target_group_release(groups[1]);
    assert_true(str_eq(s->groups[0]->source, STR("b")));
    assert_true(str_eq(s->groups[1]->source, STR("z")));
    assert_int_equal(target_set_targets(s), 4);
    assert_int_equal(target_set_targets(empty), 0);
    target_set_release(target_set_retain(s));
    target_set_release(s);
    target_set_release(empty);
    target_set_release(NULL);
}

/* The groups differ from the first in source, labels, a target, or the number of targets. The last
 * one is empty. A copy of each must equal only its original. */
static void target_group_equality_checks_every_field(void **state)
{
    const struct label a = { STR("a"), STR("1") }, b = { STR("a"), STR("2") };
    const struct labels ab[] = { { &a, 1 }, { &b, 1 } }, bb[] = { ab[1], ab[1] };
    const struct target_group groups[] = {
        { STR("s"), ab[0], ab, 2, { 0 } }, { STR("t"), ab[0], ab, 2, { 0 } },
        { STR("s"), ab[1], ab, 2, { 0 } }, { STR("s"), ab[0], bb, 2, { 0 } },
        { STR("s"), ab[0], ab, 1, { 0 } }, { STR("s"), { 0 }, NULL, 0, { 0 } },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
        const struct target_group *copy = target_group_new(&groups[i]);
        assert_true(target_group_eq(copy, copy));
        for (size_t k = 0; k < ARRAY_LEN(groups); k++)
            assert_int_equal(target_group_eq(copy, &groups[k]), i == k);
        target_group_release(copy);
    }
    target_group_release(NULL);
}

/* All three targets have the label name "a", which is copied once. The names "ab" and "abc" start
 * at the same address in the input, and must stay distinct. */
static void target_group_stores_repeated_label_name_once(void **state)
{
    const char *name = "abc";
    const struct label first[] = { { { name, 1 }, STR("1") } },
                       second[] = { { { name, 1 }, STR("2") }, { { name, 2 }, STR("3") } },
                       third[] = { { { name, 1 }, STR("4") }, { { name, 3 }, STR("5") } };
    const struct labels targets[] = { { first, 1 }, { second, 2 }, { third, 2 } };
    const struct target_group given = { .targets = targets, .targets_count = 3 },
                              *g = target_group_new(&given);
    (void)state;
    assert_true(target_group_eq(g, &given));
    assert_ptr_not_equal(g->targets[0].v[0].name.p, name);
    assert_ptr_equal(g->targets[1].v[0].name.p, g->targets[0].v[0].name.p);
    assert_ptr_equal(g->targets[2].v[0].name.p, g->targets[0].v[0].name.p);
    target_group_release(g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(new_target_group_is_deep_copy),
        cmocka_unit_test(target_groups_are_sorted_by_source),
        cmocka_unit_test(target_group_equality_checks_every_field),
        cmocka_unit_test(target_group_stores_repeated_label_name_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
