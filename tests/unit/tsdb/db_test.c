/* Tests the TSDB as a whole: corrupt blocks, retention and compaction metrics, block names, and the
 * limits of the head. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "lib/alloc_count.h"
#include "lib/memfs.h"
#include "lib/tsdb_fixture.h"
#include "resource/query_context.h"
#include "tsdb/block/file.h"
#include "tsdb/block/meta.h"
#include "tsdb/db_int.h"
#include "tsdb/tools.h"

#define NOW      INT64_C(1700006400000)
#define MINUTE   INT64_C(60000)
#define RANGE_MS (20 * MINUTE)

struct fixture {
    struct memfs *fs;
    struct tsdb_options o;
    struct tsdb *db;
};

static void write_at(struct fixture *w, int64_t t)
{
    struct label name = { STR("__name__"), STR("m") };
    struct appender *a;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(tsdb_storage(w->db), NULL, &a, &err));
    assert_int_equal(append_sample(a, &ref, &(struct labels){ &name, 1 }, t, 1), APPEND_OK);
    assert_true(append_commit(a, &err));
}

/* Writes two hours of samples, which become five blocks that are merged up to block_max_ms. */
static struct fixture begin(int64_t block_max_ms)
{
    struct fixture w = { .fs = memfs_new() };
    struct err err = { 0 };
    w.o = (struct tsdb_options){ .fs = memfs_fs(w.fs),
                                 .dir = STR("d"),
                                 .block_ms = RANGE_MS,
                                 .block_max_ms = block_max_ms,
                                 .seed = 7 };
    assert_true(tsdb_open(&w.o, NOW, &w.db, &err));
    for (int64_t t = NOW; t < NOW + 120 * MINUTE; t += MINUTE)
        write_at(&w, t);
    tsdb_maintain(w.db, NOW, NULL);
    return w;
}

static void corrupt_block_error_names_block_and_cause(void **state)
{
    struct fixture w = begin(3 * RANGE_MS);
    struct buf meta = { 0 };
    struct err err = { 0 };
    (void)state;
    const struct block_meta *merged = &w.db->blocks[0]->meta;
    assert_true(merged->parents_count > 0);
    const struct ulid replaced = merged->parents[0].ulid;
    assert_true(memfs_get(w.fs, PATH("d/%s/meta.json", merged->ulid.text), &meta));
    tsdb_close(w.db);

    /* Corruption in a block that has been compacted into another is ignored. */
    memfs_put(w.fs, PATH("d/%s/meta.json", replaced.text), buf_view(&meta));
    memfs_put(w.fs, PATH("d/%s/index", replaced.text), STR("short"));
    memfs_put(w.fs, STR("d/7ZZZZZZZZZZZZZZZZZZZZZZZZZ/meta.json"), buf_view(&meta));
    memfs_put(w.fs, STR("d/7ZZZZZZZZZZZZZZZZZZZZZZZZZ/index"), PATH("%0100d", 0));
    assert_false(tsdb_open(&w.o, NOW, &w.db, &err));
    assert_non_null(strstr(err.text, "corrupted block 7ZZZZZZZZZZZZZZZZZZZZZZZZZ"));
    assert_non_null(strstr(err.text, "invalid magic number 30303030"));
    buf_deinit(&meta);
    memfs_free(w.fs);
}

/* Of five blocks, a retention of two block ranges keeps two, and a size limit of one byte keeps
 * none. The second reload must not count again. */
static void block_retention_is_counted_once_for_the_exceeded_limit(void **state)
{
    (void)state;
    for (int by_size = 0; by_size < 2; by_size++) {
        struct fixture w = begin(RANGE_MS);
        struct err err = { 0 };
        assert_int_equal(w.db->blocks_count, 5);
        tsdb_reconfigure(w.db, /*out_of_order_ms=*/0, (by_size ? 5 : 2) * RANGE_MS,
                         by_size ? 1 : 1u << 30, /*exemplars_max=*/0);
        assert_true(tsdb_reload(w.db, &err));
        assert_true(tsdb_reload(w.db, &err));
        assert_int_equal(w.db->blocks_count, by_size ? 0 : 2);
        assert_int_equal(counter_get(&w.db->stats.retention_size_deletions), by_size);
        assert_int_equal(counter_get(&w.db->stats.retention_time_deletions), !by_size);
        tsdb_close(w.db);
        memfs_free(w.fs);
    }
}

/* The first 100 minutes from NOW are in blocks. An out-of-order sample at NOW + 1 creates a block
 * that overlaps one of them. */
static void overlapping_compaction_is_counted_as_vertical(void **state)
{
    struct fixture w = begin(3 * RANGE_MS);
    (void)state;
    assert_int_equal(counter_get(&w.db->stats.vertical_compactions), 0);
    tsdb_reconfigure(w.db, 300 * MINUTE, /*retention_ms=*/0, /*retention_bytes=*/0,
                     /*exemplars_max=*/0);
    write_at(&w, NOW + 1);

    /* Out-of-order samples are compacted together with the head. */
    write_at(&w, NOW + 135 * MINUTE);
    tsdb_maintain(w.db, NOW, NULL);
    assert_int_equal(counter_get(&w.db->stats.vertical_compactions), 1);
    tsdb_close(w.db);
    memfs_free(w.fs);
}

static struct fixture begin_empty(void)
{
    struct fixture w = { .fs = memfs_new() };
    struct err err = { 0 };
    w.o = (struct tsdb_options){ .fs = memfs_fs(w.fs), .dir = STR("d") };
    assert_true(tsdb_open(&w.o, NOW, &w.db, &err));
    return w;
}

static void end(struct fixture *w)
{
    tsdb_close(w->db);
    memfs_free(w->fs);
}

/* Each case is { retention, expected range } in milliseconds. Without a retention, the maximum
 * applies. */
static void max_block_range_is_tenth_of_retention_up_to_31_days(void **state)
{
    const int64_t most = 31 * 24 * 60 * MINUTE;
    const int64_t cases[][2] = {
        { 0, most }, { 1, 0 }, { 109, 10 }, { 10 * most - 1, most - 1 }, { 11 * most - 1, most }
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(tsdb_block_max_ms(cases[i][0]), cases[i][1]);
}

/* Each case is { clock, expected time of the ULID }, relative to the opening of the TSDB. */
static void block_ulids_ascend_when_clock_stalls_or_goes_back(void **state)
{
    static const int64_t cases[][2] = { { -5, 0 }, { 0, 1 }, { 1, 2 }, { 9, 9 }, { 3, 10 } };
    struct fixture w = begin_empty();
    struct rng rng;
    (void)state;
    rng_seed(&rng, w.o.seed);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(tsdb_new_ulid(w.db, NOW + cases[i][0]).text,
                            ulid_new(NOW + cases[i][1], &rng).text);
    assert_int_equal(w.db->head.wal.pending_max_bytes, 256u << 20);
    end(&w);
}

static void tsdb_fails_when_appenders_or_series_ids_are_exhausted(void **state)
{
    struct fixture w = begin_empty();
    struct label name = { STR("__name__"), STR("m") };
    struct appender *a, *other;
    struct err err = { 0 };
    (void)state;

    /* Leave room for exactly one more appender. */
    w.db->head.appenders.created = UNLOGGED_UNASSIGNED - 3;
    assert_true(storage_appender(tsdb_storage(w.db), NULL, &a, &err));
    for (int i = 0; i < 3; i++) {
        assert_false(storage_appender(tsdb_storage(w.db), NULL, &other, &err));
        assert_string_equal(err.text, "too many appenders are open");
    }
    w.db->head.index.next_id = UINT32_MAX - 1;
    assert_int_equal(append_sample(a, &(series_ref){ 0 }, &(struct labels){ &name, 1 }, 1, 1),
                     APPEND_STORAGE_FULL);
    append_rollback(a);

    /* The closed appender is reused despite the limit. */
    assert_true(storage_appender(tsdb_storage(w.db), NULL, &other, &err));
    assert_ptr_equal(other, a);
    append_rollback(a);
    end(&w);
}

/* Creates {a=x, b=x} and files it under the hash of four other label sets: a shorter one, a longer
 * one, and ones with another name or value. A lookup of these must not return it. */
static void label_hash_collision_creates_separate_series(void **state)
{
    const struct label v[] = { { STR("a"), STR("x") }, { STR("b"), STR("x") },
                               { STR("c"), STR("x") }, { STR("b"), STR("x") },
                               { STR("b"), STR("x") }, { STR("a"), STR("x") },
                               { STR("b"), STR("y") } };
    const struct labels others[] = { { v, 1 }, { v, 3 }, { v + 3, 2 }, { v + 5, 2 } };
    struct fixture w = begin_empty();
    struct head *h = &w.db->head;
    uint32_t slot;
    bool created;
    (void)state;
    struct head_series *s =
        head_series_get(h, (struct labels){ v, 2 }, 0, /*create=*/true, &created, &slot);
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        s->hash = memindex_hash_labels(others[i]);
        memindex_add(&h->index, 0, s->hash, NULL, 0);
        assert_null(head_series_get(h, others[i], 0, /*create=*/false, &created, &slot));
        assert_false(created);
    }
    end(&w);
}

static void head_series_beyond_first_huge_page_are_distinct(void **state)
{
    struct fixture w = begin_empty();
    struct head *h = &w.db->head;
    const uint32_t n = MEM_HUGE_BYTES / sizeof(struct head_series) + SERIES_PER_SEGMENT + 1;
    uint32_t slot;
    bool created;
    (void)state;
    for (uint32_t i = 0; i < n; i++) {
        const struct label l = { STR("i"), str_of((const char *)&i, sizeof i) };
        assert_true(
            head_series_get(h, (struct labels){ &l, 1 }, 0, /*create=*/true, &created, &slot) &&
            created && slot == i);
    }
    for (uint32_t i = 0; i < n; i++)
        assert_true(head_at(h, i)->ref == i + 1 && head_at(h, i)->id == i);
    end(&w);
}

/* Writes a batch and returns how much it allocated. */
static uint64_t write_batch(struct tsdb_builder *b, int64_t n, bool with_histogram)
{
    static int64_t t;
    const struct label names[] = { { STR("__name__"), STR("m") }, { STR("__name__"), STR("h") } };
    const uint64_t before = alloc_count();
    struct appender *a;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(tsdb_builder_appender(b, &a, &err));
    for (int64_t i = 0; i < n; i++)
        assert_true(append_sample(a, &ref, &(struct labels){ names, 1 }, ++t, 1) == APPEND_OK);
    if (with_histogram)
        assert_true(append_histogram(a, &(series_ref){ 0 }, &(struct labels){ names + 1, 1 }, t,
                                     &(struct int_histogram){ 0 }, NULL) == APPEND_OK);
    append_rollback(a);
    return alloc_count() - before;
}

static void reused_appender_allocates_nothing_and_frees_large_buffers(void **state)
{
    struct memfs *fs = memfs_new();
    struct err err = { 0 };
    struct rng rng;
    (void)state;
    rng_seed(&rng, /*seed=*/1);
    struct tsdb_builder *b = tsdb_builder_new(memfs_fs(fs), STR("d"), RANGE_MS, NOW, &rng, &err);
    write_batch(b, 10000, /*with_histogram=*/true);
    for (int i = 0; i < 100; i++)
        assert_int_equal(write_batch(b, i ? 10 : 10000, /*with_histogram=*/true), 0);

    /* The buffers of a very large batch serve another one, and are freed after a small one. */
    write_batch(b, 40000, /*with_histogram=*/false);
    assert_int_equal(write_batch(b, 40000, /*with_histogram=*/false), 0);
    write_batch(b, 1, /*with_histogram=*/false);
    assert_true(write_batch(b, 1, /*with_histogram=*/false) > 0);
    tsdb_builder_abandon(b);
    memfs_free(fs);
}

/* Opens 32 appenders at once, twice. In the second round, an append that allocates nothing shows
 * that its appender kept its buffers. */
static void most_appenders_of_a_burst_free_their_buffers(void **state)
{
    enum { BURST = 32 };
    struct fixture w = begin_empty();
    struct label name = { STR("__name__"), STR("m") };
    struct appender *open[BURST];
    struct err err = { 0 };
    size_t with_buffers = 0;
    (void)state;
    for (int round = 0; round < 2; round++) {
        with_buffers = 0;
        for (size_t i = 0; i < BURST; i++) {
            assert_true(storage_appender(tsdb_storage(w.db), NULL, &open[i], &err));
            const uint64_t before = alloc_count();
            assert_int_equal(
                append_sample(open[i], &(series_ref){ 0 }, &(struct labels){ &name, 1 }, NOW, 1),
                APPEND_OK);
            with_buffers += alloc_count() == before;
        }
        for (size_t i = 0; i < BURST; i++)
            append_rollback(open[i]);
    }
    assert_in_range(with_buffers, 1, BURST / 4);
    end(&w);
}

static void head_selector_cache_is_cleared_at_its_limit(void **state)
{
    struct fixture w = begin_empty();
    struct select_cache *s = &w.db->head.select_cache;
    struct matcher names[] = { { .name = STR("a"), .value = STR("x") },
                               { .name = STR("b"), .value = STR("x") } };
    const uint32_t slot = 0;
    (void)state;
    write_at(&w, NOW);

    /* A selector is cached at its second use. Cache two, so that the IDs reach their limit
     * exactly. */
    for (size_t i = 0; i < 4; i++) {
        s->ids = i == 3 ? SELECT_CACHE_IDS_MAX - 1 : s->ids;
        select_cache_put(&w.db->head, &(struct matchers){ names + i / 2, 1 }, 1, &slot, 1);
    }
    assert_true(s->by_text.count == 2 && s->ids == SELECT_CACHE_IDS_MAX);

    /* Fill the set of seen selectors. One more cached ID then clears the results but not that
     * set. */
    for (uint64_t hash = 1; s->seen.count < SELECT_CACHE_SEEN_MAX; hash++)
        map64_put(&s->seen, hash, s);
    select_cache_put(&w.db->head, &(struct matchers){ names, 1 }, 1, &slot, 1);
    assert_true(s->by_text.count == 1 && s->ids == 1 && s->seen.count == SELECT_CACHE_SEEN_MAX);

    /* One more unseen selector clears the set. */
    select_cache_put(&w.db->head, &(struct matchers){ names, 2 }, 1, &slot, 1);
    assert_int_equal(s->seen.count, 0);
    end(&w);
}

/* Creates the series numbered from `first` to `end`. Their label order differs from that order, and
 * every second one is named "m". */
static void create_scattered_series(struct fixture *w, unsigned first, unsigned end)
{
    struct appender *a;
    struct err err = { 0 };
    assert_true(storage_appender(tsdb_storage(w->db), NULL, &a, &err));
    for (unsigned i = first; i < end; i++) {
        struct buf value = { 0 };
        buf_printf(&value, "%04u", (i * 3571 + 5000) % 9973);
        struct label v[] = { { STR("__name__"), i % 2 ? STR("other") : STR("m") },
                             { STR("pod"), buf_view(&value) } };
        series_ref ref = 0;
        assert_int_equal(append_sample(a, &ref, &(struct labels){ v, 2 }, NOW, 1), APPEND_OK);
        buf_deinit(&value);
    }
    assert_true(append_commit(a, &err));
}

/* Caches an empty result for the name m, and creates series in batches of various sizes. Every
 * second one is named m. After each batch, the cache must equal a sorted lookup in the index. */
static void head_selector_cache_follows_any_number_of_new_series(void **state)
{
    static const unsigned batches[] = { 600, 4, 0, SELECT_CACHE_NEWER_MAX + 2, 2, 3000 };
    struct fixture w = begin_empty();
    struct head *h = &w.db->head;
    struct matcher name = { .name = STR("__name__"), .value = STR("m") };
    const struct matchers ms = { &name, 1 };
    unsigned created = 0;
    (void)state;
    for (int i = 0; i < 2; i++)
        select_cache_put(h, &ms, 0, NULL, 0);

    for (size_t i = 0; i < ARRAY_LEN(batches); i++) {
        struct arena a;
        struct err err = { 0 };
        uint32_t *cached, *expected;
        size_t cached_count, expected_count;
        arena_init(&a, ARENA_NO_LIMIT);
        create_scattered_series(&w, created, created + batches[i]);
        created += batches[i];

        rwlock_read_lock(&h->index_lock);
        assert_true(select_cache_get(h, &ms, &a, &cached, &cached_count));
        assert_true(head_matching(h, &ms, 0, &a, &expected, &expected_count, &err));
        head_sort(h, expected, expected_count);
        rwlock_read_unlock(&h->index_lock);
        assert_int_equal(cached_count, created / 2);
        assert_int_equal(h->select_cache.ids, expected_count);
        assert_memory_equal(cached, expected, expected_count * sizeof *cached);
        arena_deinit(&a);
    }
    end(&w);
}

struct concurrent_scrape {
    struct fixture *fixture;
    unsigned created, created_max;
};

/* An interrupt handler that creates series in the middle of a selection. */
static bool scrape_during_selection(void *arg, struct err *err)
{
    struct concurrent_scrape *scrape = arg;
    struct rwlock *lock = &scrape->fixture->db->head.index_lock;
    (void)err;
    assert_int_equal(pthread_rwlock_trywrlock(&lock->l), 0);
    rwlock_write_unlock(lock);
    if (scrape->created < scrape->created_max) {
        create_scattered_series(scrape->fixture, scrape->created, scrape->created + 2);
        scrape->created += 2;
    }
    return true;
}

/* Returns the number of series that match the selector, or -1 if both the selection and the listing
 * of the metric names are cancelled. */
static int count_selected(struct fixture *w, const char *selector, int64_t maxt)
{
    struct arena arena;
    struct matchers matchers;
    struct querier *querier;
    struct series_set *set;
    struct series *series;
    struct strs names;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(matchers_parse(&arena, MATCHER_UTF8, str_c(selector), &matchers, NULL, &err));
    assert_true(storage_querier(tsdb_storage(w->db), &arena, maxt - MINUTE, maxt, &querier, &err));

    int count = 0;
    const bool selected = querier_select(querier, &matchers, NULL, &set, &err);
    while (selected && series_set_next(set, &series, &err) && series)
        count++;
    assert_int_equal(
        querier_label_values(querier, STR("__name__"), &matchers, /*limit=*/0, &names, &err),
        selected);

    querier_close(querier);
    matchers_deinit(&matchers);
    arena_deinit(&arena);
    return err.code == ERR_CANCELLED ? -1 : count;
}

/* The interrupt handler checks that the index is unlocked and creates series during each selection.
 * Every second series is named m, and a selection returns those that existed when it began. */
static void series_are_created_while_a_regex_is_matched(void **state)
{
    struct fixture w = begin_empty();
    struct concurrent_scrape scrape = { .fixture = &w, .created = 400 };
    (void)state;
    create_scattered_series(&w, 0, scrape.created);
    query_context_set(&(struct query_context){ .check = scrape_during_selection, .arg = &scrape });

    /* The later rounds use the cache, which must not miss the series of the round before. */
    for (int round = 0; round < 5; round++) {
        const unsigned before = scrape.created;
        scrape.created_max = before + 400;
        assert_int_equal(count_selected(&w, "__name__=m,pod=~\"[0-9]+\"", NOW), before / 2);
        assert_int_equal(scrape.created, before + 400);
    }

    /* The scan does not see the new values, so it cannot exclude their series. */
    scrape.created_max += 400;
    assert_int_equal(count_selected(&w, "pod!~\"[0-9]+\"", NOW), 0);
    query_context_set(NULL);
    end(&w);
}

static bool cancel(void *arg, struct err *err)
{
    (void)arg;
    return err_set(err, ERR_CANCELLED, "cancelled");
}

/* The only series is m. The first time is in a block, and the second in the head. A count of -1
 * means that the query was cancelled. */
static void regex_matching_is_interrupted_in_blocks_and_head(void **state)
{
    const int64_t times[] = { NOW + MINUTE, NOW + 119 * MINUTE };
    struct fixture w = begin(RANGE_MS);
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(times); i++) {
        query_context_set(&(struct query_context){ .check = cancel });
        assert_int_equal(count_selected(&w, "__name__=~\"m+\"", times[i]), -1);
        query_context_set(NULL);
        assert_int_equal(count_selected(&w, "__name__=~\"m+\"", times[i]), 1);
    }
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(series_are_created_while_a_regex_is_matched),
        cmocka_unit_test(regex_matching_is_interrupted_in_blocks_and_head),
        cmocka_unit_test(corrupt_block_error_names_block_and_cause),
        cmocka_unit_test(block_retention_is_counted_once_for_the_exceeded_limit),
        cmocka_unit_test(overlapping_compaction_is_counted_as_vertical),
        cmocka_unit_test(max_block_range_is_tenth_of_retention_up_to_31_days),
        cmocka_unit_test(block_ulids_ascend_when_clock_stalls_or_goes_back),
        cmocka_unit_test(tsdb_fails_when_appenders_or_series_ids_are_exhausted),
        cmocka_unit_test(label_hash_collision_creates_separate_series),
        cmocka_unit_test(head_series_beyond_first_huge_page_are_distinct),
        cmocka_unit_test(reused_appender_allocates_nothing_and_frees_large_buffers),
        cmocka_unit_test(most_appenders_of_a_burst_free_their_buffers),
        cmocka_unit_test(head_selector_cache_is_cleared_at_its_limit),
        cmocka_unit_test(head_selector_cache_follows_any_number_of_new_series),
    };
    static const char *const paths[] = { "tests/unit/tsdb/admin.scn", "tests/unit/tsdb/tools.scn",
                                         NULL };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return failed + tsdb_fixture_main(paths);
}
