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

static void each_kind_of_edit_counts_once(void **state)
{
    (void)state;
    assert_true(matches("silnce", "silence", 1));
    assert_true(matches("silences", "silence", 1));
    assert_true(matches("silense", "silence", 1));
    assert_true(matches("sielnce", "silence", 1));
    assert_false(matches("sielnse", "silence", 1));
    assert_true(matches("sielnse", "silence", 2));
}

static void replacing_the_whole_word_is_no_match(void **state)
{
    (void)state;
    assert_false(matches("ab", "xy", 2));
    assert_false(matches("", "x", 2));
}

static void first_of_the_closest_names_wins(void **state)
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
        cmocka_unit_test(each_kind_of_edit_counts_once),
        cmocka_unit_test(replacing_the_whole_word_is_no_match),
        cmocka_unit_test(first_of_the_closest_names_wins),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
