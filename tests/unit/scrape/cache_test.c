/* Tests how the scrape cache recognizes the lines of consecutive responses. */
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
    scrape_cache_init(&w.cache);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    scrape_cache_deinit(&w.cache);
    scrape_cache_walk_deinit(&w.walk);
    assert_null(w.walk.order);
    buf_deinit(&w.trace);

    /* Clear the pointers, so that unfreed memory is reported as a leak. */
    memset(&w, 0, sizeof w);
    return 0;
}

#define FIXTURE_TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

/* Processes one line and traces "=" if it was expected, "?" if it was looked up, or "+" if it is
 * new. The hashes collide on purpose. */
static struct scrape_cache_entry *line(uint32_t id, enum scrape_cache_entry_kind kind)
{
    const struct expfmt_mark mark = { ~(uint64_t)(id / 2 * 40), 1 + id % 2 };
    const bool comment = kind == CACHE_ENTRY_COMMENT;
    struct scrape_cache_entry *k = scrape_cache_expected(&w.walk);
    const bool expected = k && k->hash == mark.hash && k->length == mark.n &&
                          (k->kind == CACHE_ENTRY_COMMENT) == comment;
    k = expected ? k : scrape_cache_find(&w.walk, mark, comment);
    buf_byte(&w.trace, expected ? '=' : k ? '?' : '+');
    if (k)
        scrape_cache_advance(&w.walk, k);
    else
        k = scrape_cache_add(&w.walk, mark, kind);
    k->seen_round = w.cache.round;
    return k;
}

static void note_end(void *arg, series_ref ref)
{
    (void)arg;
    buf_byte(&w.trace, (char)ref);
}

/* Runs one round. A letter is a series line, and its capital is another line of the same series.
 * The prefix "." omits the sample, "#" makes the line a comment, and "-" drops it. "!" fails the
 * scrape. Returns the trace, the stale series, and "*" after a flush. */
static const char *run_round(const char *lines)
{
    const bool whole = !strchr(lines, '!');
    buf_reset(&w.trace);
    scrape_cache_walk_begin(&w.walk, &w.cache);
    for (const char *c = lines; *c && *c != '!'; c++) {
        const char how = ascii_is_alpha(*c) ? ' ' : *c++;
        struct scrape_cache_entry *k = line((uint32_t)*c, how == '#'   ? CACHE_ENTRY_COMMENT
                                                          : how == '-' ? CACHE_ENTRY_DROPPED
                                                                       : CACHE_ENTRY_SERIES);
        if (k->kind != CACHE_ENTRY_SERIES)
            continue;
        k->ref = (series_ref)ascii_lower(*c);
        scrape_cache_track(&w.walk, k, how != '.');
    }
    if (!whole)
        scrape_cache_walk_begin(&w.walk, &w.cache);
    scrape_cache_each_stale(&w.walk, note_end, NULL);
    buf_c(&w.trace, scrape_cache_round_end(&w.walk, whole) ? "*" : "");
    return buf_view(&w.trace).p;
}

/* Each pair is a response and its expected trace, run in order on one cache. In a response, a
 * letter is a series line (see run_round() for the other characters). The trace has "=" for a
 * predicted line, "?" for a lookup and "+" for a new line, followed by the series that became
 * stale. */
static void scrape_cache_predicts_next_line_from_previous_scrape(void **state)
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
        if (strcmp(run_round(pages[i][0]), pages[i][1]) != 0)
            fail_msg("page %zu, %s: %s", i, pages[i][0], w.trace.p);
}

/* Each letter is a line. After a response with a duplicate, a lookup (?) restores the prediction
 * (=) only if the line is within the next 16. Line o is the 16th, and p is the 17th. The letters in
 * a trace are the series that became stale. */
static void scrape_cache_resynchronizes_within_16_repeated_lines(void **state)
{
    (void)state;
    run_round("aabcdefghijklmnopq");
    assert_string_equal(run_round("op"), "?=abcdefghijklmnq");
    run_round("aabcdefghijklmnopq");
    assert_string_equal(run_round("pq"), "??abcdefghijklmno");
    run_round("abb");
    assert_string_equal(run_round("abba"), "===?");
}

/* Scrapes random responses of up to 26 series, with duplicates. Exactly the new series must be
 * added (+), and exactly the missing ones must become stale. When the response is repeated, every
 * line must be predicted (=). */
static void scrape_cache_predicts_every_line_of_repeated_response(void **state)
{
    (void)state;
    struct rng r;
    bool before[26] = { false };
    rng_seed(&r, /*seed=*/1);
    for (int round = 0; round < 300; round++) {
        char lines[61] = { 0 };
        bool now[26] = { false };
        size_t n = rng_below(&r, round % 2 ? 60 : 8), distinct = 0, ended = 0, added = 0;
        for (size_t i = 0; i < n; i++)
            now[(lines[i] = (char)('a' + rng_below(&r, 26))) - 'a'] = true;
        const char *trace = run_round(lines);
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
        assert_true(w.cache.count == distinct && w.cache.series_count == distinct &&
                    !w.cache.order == (distinct == n));
        assert_true(w.cache.capacity <= distinct + distinct / 8 + 8);
        assert_true(strspn(run_round(lines), "=") == n && w.trace.n == n && !w.walk.differs);
    }
}

/* A dot omits the sample of the next series. b and c lose theirs in turn and become stale each
 * time, as the last letter of the trace shows. Series a must not be reported again in 800
 * rounds. */
static void series_becomes_stale_exactly_once_in_any_round(void **state)
{
    (void)state;
    run_round("abc");
    assert_string_equal(run_round(".abc"), "===a");
    for (int i = 0; i < 400; i++) {
        assert_string_equal(run_round(".a.bc"), "===b");
        assert_string_equal(run_round(".ab.c"), "===c");
    }
}

/* Begins a round with n consecutive line IDs, and checks that the lookup index stays proportional
 * to the cache. The caller ends the round. */
static void many_lines(uint32_t from, uint32_t n, enum scrape_cache_entry_kind kind)
{
    buf_reset(&w.trace);
    scrape_cache_walk_begin(&w.walk, &w.cache);
    for (uint32_t i = 0; i < n; i++) {
        line(from + i, kind);
        assert_true(!w.walk.differs || (w.walk.index_size >= 2 * w.cache.count &&
                                        w.walk.index_size <= 4 * w.cache.count + 64));
    }
}

/* The cache keeps a capacity of up to n + n / 8 + 8 for n lines. That allows 80 entries for 64
 * lines, but not for 63. */
static void scrape_cache_memory_shrinks_with_a_much_smaller_response(void **state)
{
    (void)state;
    many_lines(0, 200, CACHE_ENTRY_SERIES);
    scrape_cache_round_end(&w.walk, /*complete=*/true);
    many_lines(0, 80, CACHE_ENTRY_SERIES);
    scrape_cache_round_end(&w.walk, /*complete=*/true);
    assert_int_equal(w.cache.capacity, 80);
    many_lines(0, 64, CACHE_ENTRY_SERIES);
    scrape_cache_round_end(&w.walk, /*complete=*/true);
    assert_int_equal(w.cache.capacity, 80);
    many_lines(0, 63, CACHE_ENTRY_SERIES);
    scrape_cache_round_end(&w.walk, /*complete=*/true);
    assert_int_equal(w.cache.capacity, 63);
}

/* ---- metadata ---- */

/* Records a HELP, TYPE or UNIT line and returns the slot of its family. */
static size_t set_metadata(enum expfmt_entry entry, const char *family, enum expfmt_type type,
                           const char *text)
{
    return scrape_cache_set_metadata(
        &w.cache, entry,
        &(struct expfmt_parser){ .family = str_c(family), .type = type, .meta = str_c(text) });
}

static void note_family(void *arg, const struct target_metadata *m)
{
    buf_printf(arg, "%.*s:%d,%.*s,%.*s ", STR_ARG(m->family), m->type, STR_ARG(m->help),
               STR_ARG(m->unit));
}

/* Returns the cached metadata as "name:type,help,unit " per family, in slot order. */
static const char *families(void)
{
    buf_reset(&w.trace);
    scrape_cache_read_metadata(&w.cache, STR_EMPTY, note_family, &w.trace);
    return buf_view(&w.trace).p;
}

/* The expected text is "name:type,help,unit", where type 0 is unknown and 2 is gauge. */
static void scrape_cache_metadata_line_changes_only_its_own_field(void **state)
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
        assert_int_equal(set_metadata(lines[i].entry, "a", lines[i].type, lines[i].text), 0);
        assert_string_equal(families(), lines[i].families);
        run_round("");
    }
}

static void scrape_cache_keeps_metadata_while_seen_and_reuses_slot(void **state)
{
    (void)state;

    /* Put the families a to d in slots 0 to 3, and link each to a cached comment line. */
    for (const char *name = "a\0b\0c\0d\0"; *name; name += 2)
        set_metadata(EXPFMT_HELP, name, EXPFMT_UNKNOWN, "");
    run_round("#a#b#c#d");
    for (size_t i = 0; i < 4; i++)
        w.cache.entries[i].ref = 1 + i;

    /* a and c expire when they have been absent for more than FAMILY_ROUNDS scrapes. */
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        run_round("#b#d");
    assert_string_equal(families(), "a:0,, b:0,, c:0,, d:0,, ");
    run_round("#b#d");
    assert_string_equal(families(), "b:0,, d:0,, ");
    assert_false(w.cache.families_expiring);
    for (int i = 0; i < 5; i++)
        run_round("#b#d");
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        run_round("#d");

    /* New families take the slots of a and c. b keeps slot 1 until the next scrape. */
    assert_int_equal(set_metadata(EXPFMT_HELP, "e", EXPFMT_UNKNOWN, ""), 0);
    assert_int_equal(set_metadata(EXPFMT_HELP, "f", EXPFMT_UNKNOWN, ""), 2);
    assert_int_equal(set_metadata(EXPFMT_HELP, "g", EXPFMT_UNKNOWN, ""), 4);
    assert_int_equal(w.cache.families_first_free, 5);
    run_round("#d");
    assert_string_equal(families(), "e:0,, f:0,, d:0,, g:0,, ");
}

/* The cache held two lines and two families, so it may grow to 1008 entries. */
static void failed_scrapes_grow_scrape_cache_to_double_plus_1000(void **state)
{
    (void)state;
    set_metadata(EXPFMT_HELP, "old", EXPFMT_UNKNOWN, "");
    set_metadata(EXPFMT_HELP, "passed", EXPFMT_UNKNOWN, "");
    run_round("a#b");
    w.cache.entries[1].ref = 2;
    for (int i = 0; i < FAMILY_ROUNDS; i++)
        run_round("a#b!");

    /* Reach exactly 1008 entries. The failed scrape (!) makes a stale but does not flush. */
    many_lines(1000, 1004, CACHE_ENTRY_DROPPED);
    assert_string_equal(run_round("!"), "a");
    assert_int_equal(w.cache.series_count, 1);

    /* Two more lines cause a flush (*), which keeps only the lines of this scrape. */
    assert_string_equal(run_round("x-y!"), "++*");
    assert_true(w.cache.count == 2 && w.cache.series_count == 1);
    assert_string_equal(families(), "passed:0,, ");
    assert_string_equal(run_round("x-y"), "==");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(scrape_cache_predicts_next_line_from_previous_scrape),
        FIXTURE_TEST(scrape_cache_resynchronizes_within_16_repeated_lines),
        FIXTURE_TEST(scrape_cache_predicts_every_line_of_repeated_response),
        FIXTURE_TEST(series_becomes_stale_exactly_once_in_any_round),
        FIXTURE_TEST(scrape_cache_memory_shrinks_with_a_much_smaller_response),
        FIXTURE_TEST(scrape_cache_metadata_line_changes_only_its_own_field),
        FIXTURE_TEST(scrape_cache_keeps_metadata_while_seen_and_reuses_slot),
        FIXTURE_TEST(failed_scrapes_grow_scrape_cache_to_double_plus_1000),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
