#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/glob.h"
#include "base/mem.h"
#include "base/rng.h"
#include "lib/memfs.h"

#include <fnmatch.h>

static void matches(const char *pattern, const char *name, bool want)
{
    bool matched;
    struct err err = { 0 };
    if (!glob_match(str_c(pattern), str_c(name), &matched, &err))
        fail_msg("`%s`: %s", pattern, err.text);
    if (matched != want)
        fail_msg("`%s` %s `%s`", pattern, matched ? "matches" : "does not match", name);
}

static void refuses(const char *pattern, const char *name)
{
    bool matched;
    struct err err = { 0 };
    if (glob_match(str_c(pattern), str_c(name), &matched, &err))
        fail_msg("`%s` was taken", pattern);
    assert_string_equal(err.text, "syntax error in pattern");
}

/* The cases of Go's path/filepath match_test.go. */
static void patterns_mean_what_go_says(void **state)
{
    (void)state;
    static const struct {
        const char *pattern, *name;
        bool match;
    } cases[] = {
        { "abc", "abc", true },
        { "*", "abc", true },
        { "*c", "abc", true },
        { "a*", "a", true },
        { "a*", "abc", true },
        { "a*", "ab/c", false },
        { "a*/b", "abc/b", true },
        { "a*/b", "a/c/b", false },
        { "a*b*c*d*e*/f", "axbxcxdxe/f", true },
        { "a*b*c*d*e*/f", "axbxcxdxexxx/f", true },
        { "a*b*c*d*e*/f", "axbxcxdxe/xxx/f", false },
        { "a*b*c*d*e*/f", "axbxcxdxexxx/fff", false },
        { "a*b?c*x", "abxbbxdbxebxczzx", true },
        { "a*b?c*x", "abxbbxdbxebxczzy", false },
        { "ab[c]", "abc", true },
        { "ab[b-d]", "abc", true },
        { "ab[e-g]", "abc", false },
        { "ab[^c]", "abc", false },
        { "ab[^b-d]", "abc", false },
        { "ab[^e-g]", "abc", true },
        { "a\\*b", "a*b", true },
        { "a\\*b", "ab", false },
        { "a?b",
          "a\xe2\x98\xba"
          "b",
          true },
        { "a[^a]b",
          "a\xe2\x98\xba"
          "b",
          true },
        { "a???b",
          "a\xe2\x98\xba"
          "b",
          false },
        { "a[^a][^a][^a]b",
          "a\xe2\x98\xba"
          "b",
          false },
        { "[a-\xce\xb6]*", "\xce\xb1", true },
        { "*[a-\xce\xb6]", "A", false },
        { "a?b", "a/b", false },
        { "a*b", "a/b", false },
        { "[\\]a]", "]", true },
        { "[\\-]", "-", true },
        { "[x\\-]", "x", true },
        { "[x\\-]", "-", true },
        { "[x\\-]", "z", false },
        { "[\\-x]", "a", false },
        { "*x", "xxx", true },
        { "", "", true },
        { "", "a", false },
        { "*", "", true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        matches(cases[i].pattern, cases[i].name, cases[i].match);
    static const char *const bad[] = { "[]a]", "[-]", "[x-]", "[-x]", "\\", "[a-b-c]", "[", "[^", "[^bc", "a[" };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        refuses(bad[i], "a");
    refuses("a[", "ab");
    refuses("a[", "x");
    refuses("a/b[", "x");
}

static void lists(struct fs *fs, const char *pattern, const char *want)
{
    struct buf out = { 0 };
    struct err err = { 0 };
    if (!glob_list(fs, str_c(pattern), &out, &err))
        fail_msg("`%s`: %s", pattern, err.text);
    for (size_t i = 0; i < out.n; i++)
        if (out.p[i] == '\0')
            out.p[i] = ' ';
    assert_string_equal(out.p ? out.p : "", want);
    buf_deinit(&out);
}

static void globs_list_files_in_order(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    static const char *const files[] = { "/t/b.tmpl", "/t/a.tmpl", "/t/c.txt", "/t/sub/x.tmpl", "/t/other/x.tmpl" };
    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        memfs_put(m, str_c(files[i]), STR("x"));
    struct fs *fs = memfs_fs(m);
    lists(fs, "/t/*.tmpl", "/t/a.tmpl /t/b.tmpl ");
    lists(fs, "/t/*/x.tmpl", "/t/other/x.tmpl /t/sub/x.tmpl ");
    lists(fs, "/t/c.txt", "/t/c.txt ");
    lists(fs, "/t/none", "");
    lists(fs, "/nowhere/*", "");
    struct buf out = { 0 };
    struct err err = { 0 };
    assert_false(glob_list(NULL, STR("/t/[x"), &out, &err));
    memfs_free(m);
}

/* Of these pieces, a pattern means the same to libc. */
static void random_patterns_agree_with_fnmatch(void **state)
{
    (void)state;
    static const char *const pieces[] = { "a", "b", "/", "*", "*", "?", "\\*", "\\[", "]", "[a]", "[*b]", "[a-b]", "[\\]-a]" };
    struct rng rng;
    rng_seed(&rng, 1);
    for (int round = 0; round < 20000; round++) {
        struct buf pattern = { 0 };
        char name[6] = { 0 };
        for (uint64_t n = 1 + rng_below(&rng, 4); n > 0; n--)
            buf_c(&pattern, pieces[rng_below(&rng, ARRAY_LEN(pieces))]);
        for (size_t i = 0, n = (size_t)rng_below(&rng, sizeof name); i < n; i++)
            name[i] = "aaabb/*[]"[rng_below(&rng, 9)];
        matches(pattern.p, name, fnmatch(pattern.p, name, FNM_PATHNAME) == 0);
        buf_deinit(&pattern);
    }
}

static void a_pattern_is_checked_to_its_end(void **state)
{
    (void)state;
    static const char *const bad[] = { "[\\", "[a-", "[a-\\", "[\xff]", "[a", "*[", "x*y*\\", "x*[*y", "[a]\\" };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        bool matched = true;
        struct err err;
        char *exact = mem_dup(bad[i], strlen(bad[i]));
        assert_false(glob_match(str_of(exact, strlen(bad[i])), STR("a"), &matched, &err) || matched);
        mem_free(exact);
    }
    matches("[\uFFFD]", "\uFFFD", true);
}

static void paths_begin_as_their_pattern_does_and_64_folders_may_be_patterns(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct buf pattern = { 0 }, out = { 0 };
    struct err err = { 0 };
    memfs_put(m, STR("a/f"), STR("x"));
    memfs_put(m, STR("b/*"), STR("x"));
    memfs_put(m, STR("b/f"), STR("x"));
    lists(memfs_fs(m), "?", "a b ");
    lists(memfs_fs(m), "/[b]", "/b ");
    lists(memfs_fs(m), "b/*", "b/* b/f ");
    lists(memfs_fs(m), "\\b/\\*", "b/* ");
    lists(memfs_fs(m), "*/f", "a/f b/f ");
    lists(memfs_fs(m), "a//f", "a//f ");
    lists(NULL, "a/*", "");
    for (size_t i = 0; i <= 64; i++)
        buf_c(&pattern, i ? "/*" : "*");
    lists(memfs_fs(m), pattern.p, "");
    buf_c(&pattern, "/*");
    assert_false(glob_list(memfs_fs(m), buf_view(&pattern), &out, &err));
    assert_string_equal(err.text, "pattern has too many directories");
    assert_false(glob_list(memfs_fs(m), STR("[a/]/f"), &out, &err));
    buf_deinit(&pattern);
    memfs_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patterns_mean_what_go_says),
        cmocka_unit_test(globs_list_files_in_order),
        cmocka_unit_test(random_patterns_agree_with_fnmatch),
        cmocka_unit_test(a_pattern_is_checked_to_its_end),
        cmocka_unit_test(paths_begin_as_their_pattern_does_and_64_folders_may_be_patterns),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
