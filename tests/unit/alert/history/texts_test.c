/* Tests the store of the texts of incidents. The expectations are the rules in "The text" of
 * internals/outcomes.md, and sizes that follow from the input. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/history/catch_up.h"
#include "alert/history/files.h"
#include "alert/history/texts.h"
#include "base/utf8.h"
#include "base/wire/varint.h"
#include "lib/assert_values.h"
#include "lib/memfs.h"

enum { HOUR_MS = 3600000, RETENTION_MS = 168 * HOUR_MS, BYTES_MAX = 1 << 20 };
static const wall_ms START = 1767225600000;
static const char URL[] = "http://prometheus.example:9090/graph?g0.expr=sum+by+%28pod%29+%28rate"
                          "%28errors_total%5B5m%5D%29%29+%3E+0.05&g0.tab=1";

static struct history *history;
static struct arena arena;
static struct buf bytes;

static struct history *new_history(size_t bytes_max)
{
    struct history *result = history_new(bytes_max);
    history_texts_set_retention(history_texts_of(result), RETENTION_MS);
    return result;
}

static void add_annotations(fingerprint fp, wall_ms at, struct labels annotations)
{
    history_texts_add(history_texts_of(history), at,
                      &(struct history_text){ .fp = fp,
                                              .incident_at = at,
                                              .captured_at = at,
                                              .annotations = annotations,
                                              .generator_url = str_c(URL) });
}

static struct str description_of(fingerprint fp)
{
    return arena_printf(&arena, "%llu%% of the requests to pod service-%llx have failed for 15m.",
                        (unsigned long long)fp % 100, (unsigned long long)fp * 0x9e3779b97f4a7c15);
}

/* Adds the alerts from 1 to `count`. They differ only in their descriptions. */
static void add_alerts(size_t count, wall_ms at)
{
    for (fingerprint fp = 1; fp <= count; fp++) {
        const struct label pairs[] = { { STR("description"), description_of(fp) },
                                       { STR("runbook_url"), STR("https://runbooks.example/e") },
                                       { STR("summary"), STR("A service fails requests.") } };
        add_annotations(fp, at, (struct labels){ pairs, ARRAY_LEN(pairs) });
    }
}

static struct history_text_query find(struct history *in, struct history_text_query query)
{
    struct history_view *view = history_view(in);
    query.to = query.to ? query.to : INT64_MAX;
    history_texts_find(history_view_texts(view), &arena, &query, 1);
    history_view_free(view);
    return query;
}

static bool has_alert(struct history *in, fingerprint fp)
{
    const struct history_text text = find(in, (struct history_text_query){ .fp = fp }).text;
    return str_eq(labels_get(text.annotations, STR("description")), description_of(fp)) &&
           str_eq(labels_get(text.annotations, STR("summary")), STR("A service fails requests.")) &&
           str_eq(text.generator_url, str_c(URL));
}

static struct str drain_texts(struct history *from)
{
    buf_reset(&bytes);
    history_texts_drain(history_texts_of(from), &bytes);
    return buf_view(&bytes);
}

static void add_events(size_t total_bytes, wall_ms at)
{
    static const char text[1000];
    for (size_t i = 0; i < total_bytes / sizeof text; i++)
        history_add(history, &(struct history_event){ .kind = HISTORY_JOINED,
                                                      .at = at,
                                                      .text = str_of(text, sizeof text) });
}

/* In full, each text would have more than 280 bytes, of which about 70 are its description. */
static void equal_values_are_stored_once_and_survive_a_restart(void **state)
{
    (void)state;
    add_alerts(5000, START);
    struct history *restarted = new_history(BYTES_MAX);
    const struct str file = drain_texts(history);

    assert_in_range(file.n, 5000 * 70, 5000 * 180);
    assert_int_equal(history_restore(restarted, file), file.n);
    for (fingerprint fp = 1; fp <= 5000; fp += 333)
        assert_true(has_alert(history, fp) && has_alert(restarted, fp));
    history_free(restarted);
}

static void all_annotations_are_kept_within_the_limit_of_a_value(void **state)
{
    (void)state;
    struct buf text = { 0 }, url = { 0 };
    buf_c(&url, "https://");
    for (size_t i = 0; i < 5000; i++) {
        buf_c(&text, "\xC3\xA9");
        buf_byte(&url, 'x');
    }
    const struct label pairs[] = { { STR("Dashboard"), STR("https://graphs.example/") },
                                   { STR("description"), buf_view(&text) },
                                   { STR("owner"), STR("shop") },
                                   { STR("runbook_url"), buf_view(&url) } };
    add_annotations(1, START, (struct labels){ pairs, ARRAY_LEN(pairs) });

    const struct history_text found = find(history, (struct history_text_query){ .fp = 1 }).text;
    const struct labels kept = found.annotations;
    assert_int_equal(kept.n, 3);
    assert_int_equal(found.omitted_count, 1);
    assert_str(kept.v[2].value, "shop");
    assert_str(kept.v[0].value, "https://graphs.example/");
    assert_in_range(kept.v[1].value.n, 4090, 4096);
    assert_true(utf8_valid(kept.v[1].value) && str_ends(kept.v[1].value, STR("\xE2\x80\xA6")));
    buf_deinit(&text);
    buf_deinit(&url);
}

/* Of 300 annotations, either the number or the size exceeds the limit: 32 KiB hold the summary and
 * 32 others with 1,000 bytes each. The count survives a restart and the copy by a peer. */
static void text_that_is_too_large_keeps_the_usual_annotations(void **state)
{
    (void)state;
    static const struct {
        int value_bytes;
        size_t kept_count;
    } cases[] = { { 1, 256 }, { 996, 33 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct label pairs[300];
        for (size_t k = 0; k < ARRAY_LEN(pairs); k++)
            pairs[k] = (struct label){ arena_printf(&arena, "a%03zu", k),
                                       arena_printf(&arena, "%0*d", cases[i].value_bytes, 0) };
        pairs[299] = (struct label){ STR("summary"), STR("Slow") };
        const struct history_text_query query = { .fp = i + 1 };
        add_annotations(query.fp, START, (struct labels){ pairs, ARRAY_LEN(pairs) });

        struct history *restarted = new_history(BYTES_MAX), *peer = new_history(BYTES_MAX);
        const struct str file = drain_texts(history);
        assert_int_equal(history_restore(restarted, file), file.n);
        const struct history_text restored = find(restarted, query).text;
        history_texts_add(history_texts_of(peer), START, &restored);

        const struct history_text text = find(peer, query).text;
        assert_int_equal(text.annotations.n, cases[i].kept_count);
        assert_int_equal(text.omitted_count, ARRAY_LEN(pairs) - cases[i].kept_count);
        assert_str(labels_get(text.annotations, STR("summary")), "Slow");
        history_free(restarted);
        history_free(peer);
    }
}

/* The texts arrive out of order, as on a replica that fetches the older ones from a peer. */
static void query_selects_last_text_before_notification_or_first(void **state)
{
    (void)state;
    static const wall_ms times[] = { 40, 20, 10, 30, 90 };
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        add_alerts(1, times[i]);

    static const struct {
        wall_ms from, to, notified_at, expected;
    } cases[] = {
        { 1, 50, 0, 10 }, { 1, 50, 35, 30 }, { 1, 50, 5, 10 }, { 51, 99, 0, 90 }, { 51, 89, 0, 0 }
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct history_text_query query = {
            .fp = 1, .from = cases[i].from, .to = cases[i].to, .notified_at = cases[i].notified_at
        };
        assert_int_equal(find(history, query).text.captured_at, cases[i].expected);
    }
}

static void texts_yield_to_other_events_in_memory(void **state)
{
    (void)state;
    add_events(BYTES_MAX / 4, START - 1);
    add_alerts(3000, START);
    assert_true(has_alert(history, 1));

    add_events(BYTES_MAX * 2 / 3, START);

    assert_false(has_alert(history, 1));
    assert_true(has_alert(history, 3000));
    assert_int_equal(history_extent(history).oldest, START - 1);
}

static size_t count_loaded(const struct history_files *files, bool *has_texts)
{
    struct history *loaded = new_history(0);
    const struct history_files texts = history_files_for_texts(files);
    history_files_read(files, START, loaded);
    history_files_read(&texts, START, loaded);
    const size_t events_bytes = history_extent(loaded).bytes;
    *has_texts = has_alert(loaded, 1);
    history_free(loaded);
    return events_bytes;
}

/* Half of the limit is taken by events, and a third by texts. Then either the events grow, or the
 * volume shrinks, to a point at which the events alone still fit. */
static void texts_yield_to_other_events_on_disk(void **state)
{
    (void)state;
    for (int grows = 0; grows < 2; grows++) {
        struct memfs *disk = memfs_new();
        memfs_put(disk, STR("data/history"), STR_EMPTY);
        struct history_files files = { .fs = memfs_fs(disk),
                                       .dir = STR("data"),
                                       .retention_ms = RETENTION_MS,
                                       .bytes_max = BYTES_MAX,
                                       .volume_bytes = UINT64_MAX };
        struct history_files texts = history_files_for_texts(&files);
        struct buf events = { 0 };
        struct err err = { 0 };
        bool has_texts;
        history_free(history);
        history = new_history(BYTES_MAX);
        add_events(BYTES_MAX / 2, START);
        add_alerts(2000, START);
        history_drain(history, &events);
        assert_true(history_files_append(&files, START, buf_view(&events), &err));
        history_files_fit_texts(&texts, &files);
        assert_true(history_files_append(&texts, START, drain_texts(history), &err));
        assert_true(count_loaded(&files, &has_texts) >= BYTES_MAX / 2 && has_texts);

        if (grows) {
            buf_reset(&events);
            add_events(BYTES_MAX * 2 / 5, START);
            history_drain(history, &events);
            assert_true(history_files_append(&files, START, buf_view(&events), &err));
            history_files_fit_texts(&texts, &files);
        } else {
            history_files_shrink(files.fs, files.dir, BYTES_MAX * 3 / 5);
        }

        assert_int_equal(count_loaded(&files, &has_texts), history_extent(history).bytes);
        assert_false(has_texts);
        assert_true(memfs_bytes(disk) <= (grows ? BYTES_MAX : BYTES_MAX * 3 / 5));
        buf_deinit(&events);
        memfs_free(disk);
    }
}

/* The file with the first text has expired. A text from a day later must not depend on it. */
static void text_does_not_refer_to_a_much_older_value(void **state)
{
    (void)state;
    add_alerts(1, START);
    drain_texts(history);
    add_alerts(2, START + 24 * HOUR_MS);
    struct history *restarted = new_history(BYTES_MAX);

    history_restore(restarted, drain_texts(history));

    assert_true(has_alert(restarted, 1) && has_alert(restarted, 2));
    history_free(restarted);
}

/* Runs the exchange with one peer. Returns the size of the largest message. */
static size_t fetch(struct history_catch_up *catch_up, wall_ms now, const struct history *peer)
{
    struct buf request = { 0 }, page = { 0 };
    size_t largest_bytes = 0;
    history_catch_up_add_peer(catch_up, now, STR("peer"), /*shares_alerts=*/true);
    while (history_catch_up_request(catch_up, now, STR("self"), &request).n) {
        history_catch_up_respond(peer, now, STR("peer"), buf_view(&request), &page);
        assert_true(history_catch_up_receive(catch_up, now, buf_view(&page)));
        largest_bytes = page.n > largest_bytes ? page.n : largest_bytes;
        buf_reset(&request);
        buf_reset(&page);
    }
    buf_deinit(&request);
    buf_deinit(&page);
    return largest_bytes;
}

/* The first peer has lost its texts, and the other two have them. */
static void replaced_replica_fetches_each_text_once(void **state)
{
    (void)state;
    struct history *local = new_history(0), *without_texts = new_history(0);
    history_add(without_texts, &(struct history_event){ .kind = HISTORY_FIRING, .at = START });
    add_alerts(2000, START);
    const size_t original_bytes = drain_texts(history).n;

    const wall_ms now = START + HOUR_MS;
    const struct history *peers[] = { without_texts, history, history };
    struct history_catch_up *catch_up = history_catch_up_new(local, now, RETENTION_MS);
    for (size_t i = 0; i < ARRAY_LEN(peers); i++)
        fetch(catch_up, now, peers[i]);

    assert_true(has_alert(local, 1) && has_alert(local, 2000));
    assert_int_equal(drain_texts(local).n, original_bytes);
    history_catch_up_free(catch_up);
    history_free(without_texts);
    history_free(local);
}

/* 60,000 texts have more than the 4 MiB of one message, whether they have one time or many. */
static void storm_of_texts_is_fetched_whole(void **state)
{
    (void)state;
    enum { COUNT = 60000 };
    for (wall_ms step_ms = 0; step_ms <= 1; step_ms++) {
        history_free(history);
        history = new_history(0);
        for (fingerprint fp = 1; fp <= COUNT; fp++) {
            const struct label pair = { STR("description"), description_of(fp) };
            add_annotations(fp, START + (wall_ms)fp * step_ms, (struct labels){ &pair, 1 });
        }
        struct history *local = new_history(0);
        struct history_catch_up *catch_up =
            history_catch_up_new(local, START + HOUR_MS, RETENTION_MS);

        assert_true(fetch(catch_up, START + HOUR_MS, history) < 5 << 20);

        assert_int_equal(drain_texts(local).n, drain_texts(history).n);
        history_catch_up_free(catch_up);
        history_free(local);
    }
}

/* The first text has the summary that the second refers to. */
static void text_keeps_its_own_values_if_a_shared_one_is_lost(void **state)
{
    (void)state;
    add_alerts(2, START);
    struct str file = drain_texts(history), first;
    assert_true(uvarint_take_str(&file, &first));
    struct history *restarted = new_history(BYTES_MAX);
    history_restore(restarted, file);

    const struct history_text text = find(restarted, (struct history_text_query){ .fp = 2 }).text;

    assert_int_equal(text.annotations.n, 1);
    assert_true(str_eq(text.annotations.v[0].value, description_of(2)));
    history_free(restarted);
}

/* An earlier version skips kind 9, and discards the rest of a file or page at a kind above 11. */
static void new_kinds_are_encoded_as_kind_9(void **state)
{
    (void)state;
    for (enum history_kind kind = HISTORY_UNMUTED; kind < HISTORY_KINDS; kind++) {
        buf_reset(&bytes);
        history_write(&bytes, &(struct history_event){ .kind = kind, .at = 1 });
        assert_int_equal(bytes.p[1], 9); /* The kind follows the length. */
    }
}

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    history = new_history(BYTES_MAX);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    history_free(history);
    buf_deinit(&bytes);
    arena_deinit(&arena);
    return 0;
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(equal_values_are_stored_once_and_survive_a_restart),
        TEST(all_annotations_are_kept_within_the_limit_of_a_value),
        TEST(text_that_is_too_large_keeps_the_usual_annotations),
        TEST(query_selects_last_text_before_notification_or_first),
        TEST(texts_yield_to_other_events_in_memory),
        TEST(texts_yield_to_other_events_on_disk),
        TEST(text_does_not_refer_to_a_much_older_value),
        TEST(replaced_replica_fetches_each_text_once),
        TEST(storm_of_texts_is_fetched_whole),
        TEST(text_keeps_its_own_values_if_a_shared_one_is_lost),
        TEST(new_kinds_are_encoded_as_kind_9),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
