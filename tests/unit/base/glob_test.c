/* File name patterns. The expected results follow from the syntax in base/glob.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/glob.h"
#include "base/mem.h"
#include "lib/memfs.h"

static int create_files(void **state)
{
    static const char *const paths[] = {
        "rules/db.yml",
        "rules/.old.yml",
        "rules/web1.yml",
        "rules/web2.yaml",
        "rules/größe.yml",
        "teams/b/main.tmpl",
        "teams/a/main.tmpl",
        "teams/c/other.tmpl",
        "odd/!",
        "odd/*",
        "odd/-",
        "odd/]",
        "odd/^",
        "odd/a",
        "odd/z",
    };
    struct memfs *files = memfs_new();
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        memfs_put(files, str_c(paths[i]), STR("x"));
    *state = files;
    return 0;
}

static int free_files(void **state)
{
    memfs_free(*state);
    return 0;
}

/* `expected` has a space after each path. */
static void expect_paths(void **state, const char *pattern, const char *expected)
{
    struct buf paths = { 0 };
    struct err err = { 0 };
    if (!glob_list(memfs_fs(*state), str_c(pattern), &paths, &err))
        fail_msg("%s: %s", pattern, err.text);

    for (size_t i = 0; i < paths.n; i++) {
        if (paths.p[i] == '\0')
            paths.p[i] = ' ';
    }
    assert_string_equal(buf_view(&paths).p, expected);
    buf_deinit(&paths);
}

/* The directory rules has .old.yml, db.yml, größe.yml, web1.yml and web2.yaml. The last argument
 * lists the expected matches. */
static void glob_wildcards_match_within_one_component(void **state)
{
    expect_paths(state, "rules/*.yml",
                 "rules/.old.yml rules/db.yml rules/größe.yml rules/web1.yml ");
    expect_paths(state, "rules/web?.y*ml", "rules/web1.yml rules/web2.yaml ");
    expect_paths(state, "rules/grö*", "rules/größe.yml ");
    expect_paths(state, "rules/db?.yml", "");
    expect_paths(state, "*.yml", "");
    expect_paths(state, "rules?db.yml", "");
}

/* The directory odd has seven files, named ! * - ] ^ a and z. Only ^ negates a set: ! is an
 * ordinary character, and POSIX classes are not supported. */
static void glob_character_sets_support_ranges_negation_and_escapes(void **state)
{
    expect_paths(state, "odd/[a-y]", "odd/a ");
    expect_paths(state, "odd/[^!-a]", "odd/z ");
    expect_paths(state, "odd/[!a]", "odd/! odd/a ");
    expect_paths(state, "odd/[z^*]", "odd/* odd/^ odd/z ");
    expect_paths(state, "odd/[\\]\\-]", "odd/- odd/] ");
    expect_paths(state, "odd/[[:alpha:]]", "");
    expect_paths(state, "\\odd/\\*", "odd/* ");
}

/* The root has the directories odd, rules and teams. Below teams are a/main.tmpl, b/main.tmpl and
 * c/other.tmpl. */
static void glob_directories_expand_in_sorted_order(void **state)
{
    expect_paths(state, "teams/*/main.tmpl", "teams/a/main.tmpl teams/b/main.tmpl ");
    expect_paths(state, "t*/[bc]/*", "teams/b/main.tmpl teams/c/other.tmpl ");
    expect_paths(state, "???", "odd ");
    expect_paths(state, "/???", "/odd ");
    expect_paths(state, "rules//d*", "rules/db.yml ");
    expect_paths(state, "teams/*/", "");
    expect_paths(state, "missing/*", "");
}

static void glob_literal_path_is_returned_unchanged_if_it_exists(void **state)
{
    expect_paths(state, "rules//db.yml", "rules//db.yml ");
    expect_paths(state, "rules/missing.yml", "");
    expect_paths(state, "", "");
}

static void malformed_glob_is_rejected_without_a_file_system(void **state)
{
    static const char *const patterns[] = {
        "rules/[0-9", "x*[^",    "web[].yml", "[^]",   "[0-]",        "[-9]",
        "[0--9]",     "rules\\", "[0\\",      "[0/9]", "missing/*/[",
    };
    struct buf paths = { 0 };
    struct err err = { 0 };
    (void)state;

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        /* The copy has no NUL, so the sanitizer detects a read past its end. */
        size_t n = strlen(patterns[i]);
        char *exact = mem_dup(patterns[i], n);
        if (glob_list(NULL, str_of(exact, n), &paths, &err))
            fail_msg("%s was accepted", patterns[i]);
        assert_string_equal(err.text, "syntax error in pattern");
        mem_free(exact);
    }
    assert_false(glob_list(NULL, STR("*\0x"), &paths, &err));
    assert_true(glob_list(NULL, STR("rules/*"), &paths, &err));
    assert_int_equal(paths.n, 0);
}

/* A pattern with 65 components is valid, one with 66 is too deep, and one of over 4096 bytes is too
 * long. */
static void glob_pattern_depth_and_length_are_limited(void **state)
{
    struct buf pattern = { 0 }, paths = { 0 };
    struct err err = { 0 };
    for (size_t i = 0; i < 65; i++)
        buf_c(&pattern, "/*");
    expect_paths(state, pattern.p, "");

    buf_c(&pattern, "/*");
    assert_false(glob_list(memfs_fs(*state), buf_view(&pattern), &paths, &err));
    assert_string_equal(err.text, "pattern has too many directories");

    buf_fill(&pattern, '/', 4096);
    assert_false(glob_list(memfs_fs(*state), buf_view(&pattern), &paths, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    buf_deinit(&pattern);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(glob_wildcards_match_within_one_component),
        cmocka_unit_test(glob_character_sets_support_ranges_negation_and_escapes),
        cmocka_unit_test(glob_directories_expand_in_sorted_order),
        cmocka_unit_test(glob_literal_path_is_returned_unchanged_if_it_exists),
        cmocka_unit_test(malformed_glob_is_rejected_without_a_file_system),
        cmocka_unit_test(glob_pattern_depth_and_length_are_limited),
    };
    return cmocka_run_group_tests(tests, create_files, free_files);
}
