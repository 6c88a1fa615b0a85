/* Tests the search for a similar name. The expected distances were counted by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/spelling.h"

static bool matches(const char *word, const char *name, size_t edits_max)
{
    return spelling_consider(&(struct spelling){ .word = str_c(word), .edits_max = edits_max },
                             str_c(name));
}

static void edit_distance_counts_each_kind_of_edit_once(void **state)
{
    (void)state;
    assert_true(matches("silnce", "silence", /*edits_max=*/1));
    assert_true(matches("silences", "silence", /*edits_max=*/1));
    assert_true(matches("silense", "silence", /*edits_max=*/1));
    assert_true(matches("sielnce", "silence", /*edits_max=*/1));
    assert_false(matches("sielnse", "silence", /*edits_max=*/1));
    assert_true(matches("sielnse", "silence", /*edits_max=*/2));
}

static void entirely_different_word_gets_no_spelling_suggestion(void **state)
{
    (void)state;
    assert_false(matches("ab", "xy", /*edits_max=*/2));
    assert_false(matches("", "x", /*edits_max=*/2));
}

static void spelling_suggestion_is_first_of_the_closest_names(void **state)
{
    (void)state;
    struct spelling s = { .word = STR("rout"), .edits_max = 2 };
    assert_true(spelling_consider(&s, STR("routes")));
    assert_true(spelling_consider(&s, STR("route")));
    assert_false(spelling_consider(&s, STR("root")));
    assert_true(str_eq(s.best, STR("route")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(edit_distance_counts_each_kind_of_edit_once),
        cmocka_unit_test(entirely_different_word_gets_no_spelling_suggestion),
        cmocka_unit_test(spelling_suggestion_is_first_of_the_closest_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
