/* Tests the recognition of patterns that can be matched without RE2. */
#include "base/regex/regex.h"
#include "base/regex/syntax_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"

/* Describes the analysis, as in "set a b, prefix " or "none, prefix a". The pattern is copied to an
 * allocation of exactly its size, so that the sanitizer detects overreads. */
static void describe(struct str text, struct buf *out)
{
    static const char *const gaps[] = { [GAP_NONE] = "", [GAP_ANY] = "*", [GAP_SOME] = "+" };
    static const char *const kinds[] = { [SIMPLE_NONE] = "none",
                                         [SIMPLE_SET] = "set",
                                         [SIMPLE_PREFIXES] = "prefixes",
                                         [SIMPLE_AFFIX] = "affix" };
    struct arena a;
    struct simple_regex s;
    char *exact = mem_dup(text.p, text.n);
    memset(&s, 0xff, sizeof s);
    arena_init(&a, ARENA_NO_LIMIT);
    regex_simple_parse(&a, str_of(exact, text.n), &s);
    buf_c(out, kinds[s.kind]);
    for (size_t i = 0; i < s.literals_count; i++)
        buf_printf(out, " %.*s", STR_ARG(s.literals[i]));
    if (s.kind == SIMPLE_AFFIX)
        buf_printf(out, " %s%.*s%s", gaps[s.lead], STR_ARG(s.middle), gaps[s.tail]);
    if (s.prefix.n)
        buf_printf(out, ", prefix %.*s", STR_ARG(s.prefix));
    mem_free(exact);
    arena_deinit(&a);
}

/* Each case is a pattern and the text that describe() must produce for it. */
static void assert_descriptions(const char *const (*cases)[2], size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct buf got = { 0 };
        describe(str_c(cases[i][0]), &got);
        if (!str_eq(buf_view(&got), str_c(cases[i][1])))
            fail_msg("%s: %s", cases[i][0], got.p);
        buf_deinit(&got);
    }
}

/* Each case is a pattern and its analysis: "set", the sorted strings that it matches, and their
 * common prefix if they have one. */
static void finite_regex_expands_to_all_its_literals(void **state)
{
    static const char *const cases[][2] = {
        { "", "set " },
        { "a", "set a, prefix a" },
        { "b|a|b", "set a b" },
        { "ab|a|abc", "set a ab abc, prefix a" },
        { "abc|abd", "set abc abd, prefix ab" },
        { "a|", "set  a" },
        { "(|)a", "set a, prefix a" },
        { "(a|b)(?:c|d)e", "set ace ade bce bde" },
        { "((a)|b(c|))", "set a b bc" },
        { "\\.\\\\\\\x7f", "set .\\\x7f, prefix .\\\x7f" },
        { "[a][_ ]", "set a  a_, prefix a" },
        { "[0-2x]", "set 0 1 2 x" },
        { "[a-bY-Z5-5]", "set 5 Y Z a b" },
        { "[a-a]", "set a, prefix a" },
    };
    (void)state;
    assert_descriptions(cases, ARRAY_LEN(cases));
}

static void complex_regex_is_not_expanded_to_literals(void **state)
{
    static const char *const texts[] = {
        "[^a]",   "[a-]",       "[-a]",  "[b-a]", "[A-a]", "[0-a]", "[0-:]",        "[:-;]",
        "[/-9]",  "[A-_]",      "[a-{]", "[]",    "[",     "[a",    "[a-",          "[a]*",
        "(a)+",   "(a",         "(",     "(?",    "(?i)a", "a)",    "\\d",          "\\",
        "\\\x80", "\\\xc3\xa4", "a|b?",  "^a",    ".",     "a\xff", "a\xef\xbf\xbd"
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        assert_descriptions(&(const char *const[2]){ texts[i], "none" }, 1);
}

/* In the expected text, "affix *a+" means the literal a with .* before it and .+ after it.
 * "none" means that the pattern needs the automaton. */
static void regex_literal_with_outer_wildcard_needs_no_automaton(void **state)
{
    static const char *const cases[][2] = {
        { ".*", "affix *" },          { ".+", "affix +" },      { "a.*", "affix a*, prefix a" },
        { ".+a\\.", "affix +a." },    { ".*a.+", "affix *a+" }, { ".*?", "none" },
        { ".*a*", "none" },           { ".*.*", "none" },       { ".*a.*b", "none" },
        { "a.*?", "none, prefix a" }, { ".*a|b", "none" },
    };
    (void)state;
    assert_descriptions(cases, ARRAY_LEN(cases));
}

static void list_of_prefixes_needs_no_automaton(void **state)
{
    static const char *const cases[][2] = {
        { "a.*|b.*", "prefixes a b" },
        { "(a|b):.*", "prefixes a: b:" },
        { "x(a.*|b.*)", "prefixes xa xb, prefix x" },
        { "a.*|b", "none" },
        { "a|b.*", "none" },
        { "(a.*|b.*)c", "none" },
        { "(a|b).*?", "none" },
        { "(a|b).+", "none" },
    };
    (void)state;
    assert_descriptions(cases, ARRAY_LEN(cases));
}

static void list_of_prefixes_matches_like_the_automaton(void **state)
{
    static const char *const subjects[] = { "",   "a", "ab",  "abc",  "abca",   "abd", "abe",
                                            "ac", "b", "b\n", "b\nx", "b\nx\n", "c",   "ab\n" };
    struct err err = { 0 };
    struct regex *re = regex_compile(STR("(ab|abcb|abd|b|b\n).*"), REGEX_ANCHORED, &err);
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(subjects); i++)
        assert_int_equal(
            regex_match(re, str_c(subjects[i])),
            regex_find(re, str_c(subjects[i]), 0, /*groups=*/NULL, /*groups_count=*/0));
    regex_release(re);
}

/* All these patterns need the automaton, which is shown as "none". "prefix" is literal text that
 * every match is known to start with. */
static void other_regexes_yield_literal_prefix_unless_alternated(void **state)
{
    static const char *const cases[][2] = {
        { "ab{2}", "none, prefix a" },
        { "ab\\", "none, prefix ab" },
        { "a(b|c)+", "none, prefix a" },
        { "a(b)+|c", "none" },
        { "a((b)|c)+", "none, prefix a" },
        { "a\\|b+", "none, prefix a|" },
        { "a\\(.|b", "none" },
        { "a.\\Q", "none" },
        { "a.\\\\Q", "none, prefix a" },
        { "a[^b]", "none, prefix a" },
        { "a[^b]|c", "none" },
        { "a[^b])", "none" },
        { "a(b|c)[^d]", "none, prefix a" },
        { "a.)(", "none" },
        { "|a.", "none" },
    };
    (void)state;
    assert_descriptions(cases, ARRAY_LEN(cases));
}

static void nul_in_regex_is_a_literal_except_in_a_class(void **state)
{
    const struct str texts[] = { STR("(a)\0"), STR("[\0]"), STR("\\\0") };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct buf got = { 0 };
        describe(texts[i], &got);
        assert_true(str_starts(buf_view(&got), i == 0 ? STR("set") : STR("none")));
        buf_deinit(&got);
    }
}

/* The pattern is `first`, then `piece` repeated `times` times, then `last`. `is_set` says
 * whether it must be expanded to a set of literals. */
static void regex_expansion_to_literals_is_limited(void **state)
{
    static const struct {
        const char *first, *piece;
        size_t times;
        const char *last;
        bool is_set;
    } cases[] = {
        /* The number of literals. Twelve classes of two characters give 4096. */
        { "", "[ab]", 12, "", true },
        { "", "[ab]", 12, "|c", false },
        { "", "[ab]", 11, "[abc]", false },
        { "", "a|", SIMPLE_LITERALS_MAX - 1, "a", true },
        { "", "a|", SIMPLE_LITERALS_MAX, "a", false },
        { "", "abcdefghijklmnop|", 2 * SIMPLE_LITERALS_MAX, "a", true },
        /* The total size of the literals. */
        { "", "a", SIMPLE_BYTES_MAX, "|b", true },
        { "[ab]", "a", SIMPLE_BYTES_MAX / 2 - 1, "", true },
        { "[ab]", "a", SIMPLE_BYTES_MAX / 2, "", false },
        { "", "a", SIMPLE_BYTES_MAX / 2, "[ab]", false },
        /* The nesting depth, which is at most 16. */
        { "((((((((((((((((a", ")", 16, "", true },
        { "(((((((((((((((((a", ")", 17, "", false },
        { "", "(a)", 17, "", true },
        /* The work that the expansion takes. */
        { "[a-p][a-p][a-p]", "()", 20, "", true }, /* Each group copies all 4096 literals again. */
        { "[a-p][a-p][a-p]", "()", 30, "", false },
        { "", "()", 60000, "[a][b]", true },
        { "", "()", 70000, "[a][b]", false },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf text = { 0 }, got = { 0 };
        buf_c(&text, cases[i].first);
        for (size_t k = 0; k < cases[i].times; k++)
            buf_c(&text, cases[i].piece);
        buf_c(&text, cases[i].last);
        describe(buf_view(&text), &got);
        if (str_starts(buf_view(&got), STR("set")) != cases[i].is_set)
            fail_msg("case %zu", i);
        buf_deinit(&text);
        buf_deinit(&got);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finite_regex_expands_to_all_its_literals),
        cmocka_unit_test(complex_regex_is_not_expanded_to_literals),
        cmocka_unit_test(regex_literal_with_outer_wildcard_needs_no_automaton),
        cmocka_unit_test(list_of_prefixes_needs_no_automaton),
        cmocka_unit_test(list_of_prefixes_matches_like_the_automaton),
        cmocka_unit_test(other_regexes_yield_literal_prefix_unless_alternated),
        cmocka_unit_test(nul_in_regex_is_a_literal_except_in_a_class),
        cmocka_unit_test(regex_expansion_to_literals_is_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
