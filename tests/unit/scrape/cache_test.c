/* What is known of the last page, and how the next one is recognised. */
#include "scrape/cache_int.h"

#include "base/rng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static struct {
    struct scrape_cache cache;
    struct cache_walk walk;
    struct buf trace;
} w;

static int set_up(void **state)
{
    (void)state;
    cache_init(&w.cache);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    cache_deinit(&w.cache);
    cache_walk_deinit(&w.walk);
    assert_null(w.walk.order);
    buf_deinit(&w.trace);
    memset(&w, 0, sizeof w); /* what is still held is a leak */
    return 0;
}

#define CLAIM(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

/* Traces "=" if it was expected, "?" if it was looked for, "+" if it is new. Many lines have one hash, and many hashes one place. */
static struct known *line(uint32_t id, enum known_kind kind)
{
    const struct expfmt_mark mark = { ~(uint64_t)(id / 2 * 40), 1 + id % 2 };
    const bool comment = kind == KNOWN_COMMENT;
    struct known *k = cache_expected(&w.walk);
    const bool expected =
        k && k->hash == mark.hash && k->n == mark.n && (k->kind == KNOWN_COMMENT) == comment;
    k = expected ? k : cache_find(&w.walk, mark, comment);
    buf_byte(&w.trace, expected ? '=' : k ? '?' : '+');
    if (k)
        cache_pass(&w.walk, k);
    else
        k = cache_add(&w.walk, mark, kind);
    k->seen = w.cache.round;
    return k;
}

static void note_end(void *arg, series_ref ref)
{
    (void)arg;
    buf_byte(&w.trace, (char)ref);
}

/* A letter is the line of a series, its capital another line of the same series; "." has no sample for the series that follows, "#" is a
 * comment of its letter's mark, "-" is dropped; "!" fails the page. Gives the trace, the series that ended, and "*" for a flush. */
static const char *page(const char *lines)
{
    const bool whole = !strchr(lines, '!');
    buf_reset(&w.trace);
    cache_walk_begin(&w.walk, &w.cache);
    for (const char *c = lines; *c && *c != '!'; c++) {
        const char how = ascii_is_alpha(*c) ? ' ' : *c++;
        struct known *k = line((uint32_t)*c, how == '#'   ? KNOWN_COMMENT
                                             : how == '-' ? KNOWN_DROPPED
                                                          : KNOWN_SERIES);
        if (k->kind != KNOWN_SERIES)
            continue;
        k->ref = (series_ref)ascii_lower(*c);
        cache_track(&w.walk, k, how != '.');
    }
    if (!whole)
        cache_walk_begin(&w.walk, &w.cache);
    cache_each_ended(&w.walk, note_end, NULL);
    buf_c(&w.trace, cache_round_end(&w.walk, whole) ? "*" : "");
    return buf_view(&w.trace).p;
}

static void after_a_line_that_was_looked_for_its_old_neighbour_is_expected(void **state)
{
    (void)state;
    static const char *const pages[][2] = {
        { "abcd", "++++" }, { "abcd", "====" }, { "abd", "==?c" },  { "axbd", "=+==" },
        { "bdax", "?=?=" }, { "bd", "==ax" },   { "b.d", "==d" },   { "b.d", "==" },
        { "Bd", "+?" },     { "bB", "+=d" },    { "", "b" },        { "", "" },
        { "a#a-b", "+++" }, { "#aa", "??" },    { "aba", "?+?" },   { "aba", "===" },
        { "ab", "==" },     { "aab", "=?=" },   { "aac", "==+b" },  { "aac", "===" },
        { "ad!", "=+c" },   { "ade!", "=?+" },  { "acde", "====" }, { "!", "acde" },
        { "!", "" },        { "acde", "====" },
    };
    for (size_t i = 0; i < ARRAY_LEN(pages); i++)
        if (strcmp(page(pages[i][0]), pages[i][1]) != 0)
            fail_msg("page %zu, %s: %s", i, pages[i][0], w.trace.p);
}

static void in_a_page_with_repeated_lines_the_place_is_found_16_lines_ahead(void **state)
{
    (void)state;
    page("aabcdefghijklmnopq");
    assert_string_equal(page("op"), "?=abcdefghijklmnq");
    page("aabcdefghijklmnopq");
    assert_string_equal(page("pq"), "??abcdefghijklmno");
    page("abb");
    assert_string_equal(page("abba"), "===?");
}

static void any_page_is_expected_once_it_was_read(void **state)
{
    (void)state;
    struct rng r;
    bool before[26] = { false };
    rng_seed(&r, 1);
    for (int round = 0; round < 300; round++) {
        char lines[61] = { 0 };
        bool now[26] = { false };
        size_t n = rng_below(&r, round % 2 ? 60 : 8), distinct = 0, ended = 0, added = 0;
        for (size_t i = 0; i < n; i++)
            now[(lines[i] = (char)('a' + rng_below(&r, 26))) - 'a'] = true;
        const char *trace = page(lines);
        for (size_t i = 0; i < n; i++)
            added += trace[i] == '+';
        for (int i = 0; i < 26; i++) {
            assert_int_equal(strchr(trace, 'a' + i) != NULL, before[i] && !now[i]);
            distinct += now[i];
            ended += before[i] && !now[i];
            added -= now[i] && !before[i];
            before[i] = now[i];
        }
        assert_true(added == 0 && w.trace.n == n + ended);
        assert_true(w.cache.n == distinct && w.cache.series == distinct &&
                    !w.cache.order == (distinct == n));
        assert_true(w.cache.capacity <= distinct + distinct / 8 + 8);
        assert_true(strspn(page(lines), "=") == n && w.trace.n == n && !w.walk.differs);
    }
}

static void many_lines(uint32_t from, uint32_t n, enum known_kind kind)
{
    buf_reset(&w.trace);
    cache_walk_begin(&w.walk, &w.cache);
    for (uint32_t i = 0; i < n; i++) {
        line(from + i, kind);
        assert_true(!w.walk.differs || (w.walk.index_size >= 2 * w.cache.n &&
                                        w.walk.index_size <= 4 * w.cache.n + 64));
    }
}

static void memory_follows_a_page_that_has_shrunk_by_more_than_a_little(void **state)
{
    (void)state;
    many_lines(0, 200, KNOWN_SERIES);
    cache_round_end(&w.walk, true);
    many_lines(0, 80, KNOWN_SERIES);
    cache_round_end(&w.walk, true);
    assert_int_equal(w.cache.capacity, 80);
    many_lines(0, 64, KNOWN_SERIES);
    cache_round_end(&w.walk, true);
    assert_int_equal(w.cache.capacity, 80);
    many_lines(0, 63, KNOWN_SERIES);
    cache_round_end(&w.walk, true);
    assert_int_equal(w.cache.capacity, 63);
}

/* ---- metadata ---- */

static size_t say(enum expfmt_entry entry, const char *family, enum expfmt_type type,
                  const char *text)
{
    return cache_set_metadata(
        &w.cache, entry,
        &(struct expfmt_parser){ .family = str_c(family), .type = type, .meta = str_c(text) });
}

static void note_family(void *arg, const struct target_metadata *m)
{
    buf_printf(arg, "%.*s:%d,%.*s,%.*s ", STR_ARG(m->family), m->type, STR_ARG(m->help),
               STR_ARG(m->unit));
}

static const char *families(void)
{
    buf_reset(&w.trace);
    cache_read_metadata(&w.cache, STR_EMPTY, note_family, &w.trace);
    return buf_view(&w.trace).p;
}

static void a_family_changes_only_by_what_its_line_says(void **state)
{
    (void)state;
    static const struct {
        enum expfmt_entry entry;
        enum expfmt_type type;
        const char *text, *families;
    } lines[] = {
        { EXPFMT_HELP, EXPFMT_GAUGE, "h", "a:0,h, " },
        { EXPFMT_HELP, EXPFMT_GAUGE, "h", "a:0,h, " },
        { EXPFMT_TYPE, EXPFMT_GAUGE, "x", "a:2,h, " },
        { EXPFMT_TYPE, EXPFMT_GAUGE, "x", "a:2,h, " },
        { EXPFMT_UNIT, EXPFMT_COUNTER, "u", "a:2,h,u " },
        { EXPFMT_HELP, EXPFMT_GAUGE, "i", "a:2,i,u " },
    };
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        assert_int_equal(say(lines[i].entry, "a", lines[i].type, lines[i].text), 0);
        assert_string_equal(families(), lines[i].families);
        page("");
    }
}

static void a_family_lives_while_its_line_is_passed_and_leaves_its_place_to_the_next(void **state)
{
    (void)state;
    for (const char *name = "a\0b\0c\0d\0"; *name; name += 2)
        say(EXPFMT_HELP, name, EXPFMT_UNKNOWN, "");
    page("#a#b#c#d");
    for (size_t i = 0; i < 4; i++)
        w.cache.v[i].ref = 1 + i;
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        page("#b#d");
    assert_string_equal(families(), "a:0,, b:0,, c:0,, d:0,, ");
    page("#b#d");
    assert_string_equal(families(), "b:0,, d:0,, ");
    assert_false(w.cache.families_leave);
    for (int i = 0; i < 5; i++)
        page("#b#d");
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        page("#d");
    assert_int_equal(say(EXPFMT_HELP, "e", EXPFMT_UNKNOWN, ""), 0);
    assert_int_equal(say(EXPFMT_HELP, "f", EXPFMT_UNKNOWN, ""), 2);
    assert_int_equal(say(EXPFMT_HELP, "g", EXPFMT_UNKNOWN, ""), 4);
    assert_int_equal(w.cache.families_taken, 5);
    page("#d");
    assert_string_equal(families(), "e:0,, f:0,, d:0,, g:0,, ");
}

/* Two lines and two families were there, so 1008 may be. */
static void pages_that_fail_may_add_a_thousand_and_as_many_again(void **state)
{
    (void)state;
    say(EXPFMT_HELP, "old", EXPFMT_UNKNOWN, "");
    say(EXPFMT_HELP, "passed", EXPFMT_UNKNOWN, "");
    page("a#b");
    w.cache.v[1].ref = 2;
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        page("a#b!");
    many_lines(1000, 1004, KNOWN_DROPPED);
    assert_string_equal(page("!"), "a");
    assert_int_equal(w.cache.series, 1);
    assert_string_equal(page("x-y!"), "++*");
    assert_true(w.cache.n == 2 && w.cache.series == 1);
    assert_string_equal(families(), "passed:0,, ");
    assert_string_equal(page("x-y"), "==");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLAIM(after_a_line_that_was_looked_for_its_old_neighbour_is_expected),
        CLAIM(in_a_page_with_repeated_lines_the_place_is_found_16_lines_ahead),
        CLAIM(any_page_is_expected_once_it_was_read),
        CLAIM(memory_follows_a_page_that_has_shrunk_by_more_than_a_little),
        CLAIM(a_family_changes_only_by_what_its_line_says),
        CLAIM(a_family_lives_while_its_line_is_passed_and_leaves_its_place_to_the_next),
        CLAIM(pages_that_fail_may_add_a_thousand_and_as_many_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
