/* Tests label normalization and the size limits of the target group builder. */
#include "discovery/group_builder.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void target_group_labels_are_sorted_non_empty_and_last_wins(void **state)
{
    struct arena a;
    struct group_builder g;
    struct err err = { 0 };
    struct buf text = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    group_builder_init(&g, &a, STR("s"));
    struct target_labels *t = group_builder_add_target(&g);
    sd_label_put(t, "z", STR("1"));
    sd_label_put(t, "empty", STR_EMPTY);
    sd_label_put(t, "b", STR("first"));
    sd_label_put_key(t, "k_", STR("a.b/\xc3\xa4"), STR("v"));
    sd_label_put(t, "b", STR("last"));
    sd_label_put_address(t, STR("fd::1"), 80);
    const struct target_group *made = group_builder_finish(&g, &err);
    arena_deinit(&a); /* The group owns its memory. */
    labels_write(&text, made->targets[0]);
    assert_true(str_eq(buf_view(&text),
                       STR("{__address__=\"[fd::1]:80\", b=\"last\", k_a_b__=\"v\", z=\"1\"}")));
    buf_deinit(&text);
    target_group_release(made);
}

static void target_group_with_too_many_targets_is_rejected(void **state)
{
    struct arena a;
    struct group_builder g;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    group_builder_init(&g, &a, STR("s"));
    for (size_t i = 0; i <= GROUP_BUILDER_TARGETS_MAX; i++)
        sd_label_put(group_builder_add_target(&g), "a", STR("b"));
    assert_null(group_builder_finish(&g, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    arena_deinit(&a);
}

/* The label first fills the limit exactly and then exceeds it by one byte. The source "s" and
 * the name "a" take the 2 bytes that are subtracted. The builder never reads the value, so it
 * needs no memory. */
static void target_group_byte_limit_covers_names_values_and_source(void **state)
{
    struct arena a;
    struct group_builder g;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t more = 0; more < 2; more++) {
        group_builder_init(&g, &a, STR("s"));
        sd_label_put(&g.labels, "a",
                     str_of("", GROUP_BUILDER_BYTES_MAX - 2 - sizeof(struct label) + more));
        assert_true(g.overflow == more && g.labels.n == !more);
    }
    assert_null(group_builder_finish(&g, &err));
    assert_string_equal(err.text, "s: more than 200000 targets or 256 MiB of labels");
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(target_group_labels_are_sorted_non_empty_and_last_wins),
        cmocka_unit_test(target_group_with_too_many_targets_is_rejected),
        cmocka_unit_test(target_group_byte_limit_covers_names_values_and_source),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
