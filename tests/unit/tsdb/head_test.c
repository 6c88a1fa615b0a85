/* Tests the head with concurrent writers and readers, multi-threaded replay, crashes and corrupt
 * files. The tests also run under ThreadSanitizer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "lib/memfs.h"
#include "tsdb/db_int.h"
#include "tsdb/wal/record_int.h"
#include "tsdb/wal/wal_int.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define NOW   INT64_C(1700006400000)
#define BLOCK (20 * 60000)

/* Opens the TSDB with a block range of BLOCK, an out-of-order window of BLOCK / 2, and `threads` as
 * its replay_threads option. */
static struct tsdb *open_db(struct memfs *m, unsigned threads)
{
    struct tsdb *db;
    struct err err = { 0 };
    struct tsdb_options o = { .fs = memfs_fs(m),
                              .dir = STR("d"),
                              .block_ms = BLOCK,
                              .out_of_order_ms = BLOCK / 2,
                              .wal_segment_bytes = 1u << 20,
                              .replay_threads = threads,
                              .seed = 7 };
    if (!tsdb_open(&o, NOW, &db, &err))
        fail_msg("%s", err.text);
    return db;
}

/* ---- writers and readers ---- */

enum { WRITERS = 2, READERS = 3, SERIES = 60, SCRAPES = 400 };

struct work {
    struct tsdb *db;
    unsigned number;
    _Atomic bool *done;

    /* Keeps the writers in step, because samples far behind the newest one are rejected. */
    pthread_barrier_t *step;
    uint64_t failures;
};

/* Returns the labels m{i, writer}, which are stored in v and text. */
static struct labels labels_of(struct label v[3], char text[16], unsigned writer, unsigned i)
{
    int n = snprintf(text, 16, "%u", i);
    v[0] = (struct label){ STR("__name__"), STR("m") };
    v[1] = (struct label){ STR("i"), str_of(text, (size_t)n) };
    v[2] = (struct label){ STR("writer"), str_of("0123456789" + writer, 1) };
    return (struct labels){ v, 3 };
}

/* Each batch writes its number to all series of the writer, sometimes adds an out-of-order sample,
 * and replaces one series. */
static void *writes(void *arg)
{
    struct work *w = arg;
    series_ref refs[SERIES] = { 0 };
    for (unsigned n = 0; n < SCRAPES; n++) {
        struct appender *a;
        struct err err = { 0 };
        struct label v[3];
        char text[16];
        int64_t t = NOW + (int64_t)n * 15000;
        if (!storage_appender(tsdb_storage(w->db), NULL, &a, &err))
            abort();
        for (unsigned i = 0; i < SERIES; i++) {
            struct labels ls = labels_of(v, text, w->number, i);
            w->failures += append_sample(a, &refs[i], &ls, t, n) != APPEND_OK;
        }
        series_ref fresh = 0, late = 0;
        struct labels ls = labels_of(v, text, w->number, 1000 + n);
        w->failures += append_sample(a, &fresh, &ls, t, n) != APPEND_OK;
        ls = labels_of(v, text, w->number, 500);
        w->failures += append_sample(a, &late, &ls, n % 3 == 2 ? t - 40000 : t, n) != APPEND_OK;
        w->failures += !append_commit(a, &err);
        pthread_barrier_wait(w->step);
    }
    return NULL;
}

/* Checks the last samples of a series that ends with batch `last`, read as a repeated query would
 * read them. */
static bool ends_with(struct querier *q, const struct matchers *ms, struct columns *c, double last)
{
    const struct select_hints hints = { .range_ms = 10 * 15000 };
    const int64_t from = NOW + ((int64_t)last - 9) * 15000;
    struct err err = { 0 };
    struct series_set *set;
    struct series *s;
    bool ok = querier_select(q, ms, &hints, &set, &err);
    while (ok && series_set_next(set, &s, &err) && s) {
        columns_reset(c);
        ok = series_read(s, from, INT64_MAX, c, &err);
        if (s->labels.v[1].value.n <= 2)
            ok = ok && c->n == (last < 9 ? (size_t)last + 1 : 10) && c->v[c->n - 1] == last;
    }
    return ok;
}

/* Checks that all series of a writer end with the same batch and miss no earlier one. The value of
 * a sample is its batch number. */
static void *reads(void *arg)
{
    struct work *w = arg;
    while (!atomic_load(w->done)) {
        struct arena a;
        struct err err = { 0 };
        struct querier *q;
        struct series_set *set;
        struct series *s;
        struct columns c = { 0 };
        struct matcher writer;
        struct matchers ms = { &writer, 1 };
        double last = -1;
        size_t seen = 0;
        arena_init(&a, ARENA_NO_LIMIT);
        if (!matcher_init(&writer, MATCH_EQ, STR("writer"),
                          str_of("0123456789" + w->number % WRITERS, 1), &err) ||
            !storage_querier(tsdb_storage(w->db), &a, INT64_MIN, INT64_MAX, &q, &err) ||
            !querier_select(q, &ms, NULL, &set, &err))
            return w->failures++, NULL;
        while (series_set_next(set, &s, &err) && s) {
            columns_reset(&c);
            w->failures += !series_read(s, INT64_MIN, INT64_MAX, &c, &err);

            /* Skip out-of-order and short-lived series. */
            if (s->labels.v[1].value.n > 2 || c.n == 0)
                continue;
            w->failures += last >= 0 && c.v[c.n - 1] != last;
            last = c.v[c.n - 1];
            w->failures += c.n != (size_t)last + 1;
            seen++;
        }
        w->failures += seen != 0 && seen != SERIES;
        w->failures += seen != 0 && !ends_with(q, &ms, &c, last);
        querier_close(q);
        matcher_deinit(&writer);
        columns_deinit(&c);
        arena_deinit(&a);
    }
    return NULL;
}

/* A thread that runs maintenance and deletes from the out-of-order series until *done is set. */
static void *maintains(void *arg)
{
    struct work *w = arg;
    for (int64_t i = 0; !atomic_load(w->done); i++) {
        struct err err = { 0 };
        struct matcher v;
        struct matchers ms = { &v, 1 };
        tsdb_maintain(w->db, NOW + i * 60000, NULL);
        if (!matcher_init(&v, MATCH_EQ, STR("i"), STR("500"), &err))
            return w->failures++, NULL;
        w->failures += !storage_delete(tsdb_storage(w->db), &ms, 1, NOW, NOW + 30000, &err);
        matcher_deinit(&v);
    }
    return NULL;
}

/* Two writers commit numbered batches while another thread compacts and deletes. Three readers
 * count a failure whenever they see part of a batch or miss an earlier one. */
static void head_readers_see_whole_commits_during_maintenance(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    _Atomic bool done = false;
    enum { ALL = WRITERS + READERS + 1 };
    struct work work[ALL];
    pthread_barrier_t step;
    pthread_t threads[ALL];
    pthread_barrier_init(&step, NULL, WRITERS);
    for (unsigned i = 0; i < ALL; i++) {
        work[i] = (struct work){
            .db = db, .number = i < WRITERS ? i : i - WRITERS, .done = &done, .step = &step
        };
        pthread_create(&threads[i], NULL,
                       i < WRITERS   ? writes
                       : i < ALL - 1 ? reads
                                     : maintains,
                       &work[i]);
    }
    for (unsigned i = 0; i < WRITERS; i++)
        pthread_join(threads[i], NULL);
    atomic_store(&done, true);
    for (unsigned i = WRITERS; i < ALL; i++)
        pthread_join(threads[i], NULL);
    for (unsigned i = 0; i < ALL; i++)
        assert_int_equal(work[i].failures, 0);
    pthread_barrier_destroy(&step);
    tsdb_close(db);
    memfs_free(m);
}

/* ---- replay ---- */

enum { MANY = 6000 }; /* This fills more than two segments of slots. */

/* Commits a sample at t to the series from, from + step, and so on. Every tenth series gets a
 * histogram, or a staleness marker if value is 7. */
static void put_many(struct tsdb *db, int64_t t, unsigned from, unsigned step, double value)
{
    struct appender *a;
    struct err err = { 0 };
    assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
    for (unsigned i = from; i < MANY; i += step) {
        struct label v[3];
        char text[16];
        series_ref ref = 0;
        struct labels ls = labels_of(v, text, 0, i);
        if (i % 10 != 9) {
            assert_int_equal(append_sample(a, &ref, &ls, t, value + i), APPEND_OK);
            continue;
        }
        struct histogram_span span = { 0, 1 };
        int64_t delta = (int64_t)value + i;
        struct int_histogram h = { .count = (uint64_t)delta,
                                   .sum = value,
                                   .positive = { &span, 1, &delta, 1 } };
        assert_int_equal(value == 7 ? append_sample(a, &ref, &ls, t, stale_nan())
                                    : append_histogram(a, &ref, &ls, t, &h, NULL),
                         APPEND_OK);
    }
    assert_true(append_commit(a, &err));
}

/* Returns a checksum that depends on the position and value of every sample. */
static uint64_t digest(struct tsdb *db, size_t *samples)
{
    struct arena a;
    struct err err = { 0 };
    struct querier *q;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };
    struct matchers none = { 0 };
    uint64_t sum = 0;
    *samples = 0;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(db), &a, INT64_MIN, INT64_MAX, &q, &err));
    assert_true(querier_select(q, &none, NULL, &set, &err));
    while (series_set_next(set, &s, &err) && s) {
        columns_reset(&c);
        assert_true(series_read(s, INT64_MIN, INT64_MAX, &c, &err));
        uint64_t h = str_hash(s->labels.v[1].value, /*seed=*/0);
        for (size_t i = 0; i < c.n; i++)
            sum += str_hash(str_of((const char *)&c.v[i], 8), h + (uint64_t)c.t[i]);
        for (size_t i = 0; i < c.hn; i++)
            sum += str_hash(str_of((const char *)&c.h[i]->count, 8), h + (uint64_t)c.ht[i]);
        *samples += c.n + c.hn;
    }
    querier_close(q);
    columns_deinit(&c);
    arena_deinit(&a);
    return sum;
}

/* Writes floats, histograms, staleness markers and a deletion. A replay with 0 to 4 threads must
 * give the same checksum over all samples as before the restart. */
static void wal_replay_gives_same_data_with_and_without_workers(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    size_t want_n, n;
    for (unsigned k = 0; k < 9; k++)
        put_many(db, NOW + (int64_t)k * 15000, k % 3 == 2 ? 1 : 0, k % 3 + 1, k);
    put_many(db, NOW + INT64_C(40) * 24 * 3600 * 1000, 3, 11,
             3); /* The time difference does not fit 32 bits. */
    struct err err = { 0 };
    struct matcher v;
    struct matchers ms = { &v, 1 };
    assert_true(matcher_init(&v, MATCH_RE, STR("i"), STR(".*7"), &err));
    assert_true(storage_delete(tsdb_storage(db), &ms, 1, NOW, NOW + 20000, &err));
    matcher_deinit(&v);
    uint64_t want = digest(db, &want_n);
    tsdb_close(db);
    for (unsigned threads = 0; threads < 5; threads++) {
        db = open_db(m, threads);
        assert_true(digest(db, &n) == want);
        assert_int_equal(n, want_n);
        tsdb_close(db);
    }
    memfs_free(m);
}

/* Chunks of every length up to several buffer pieces are cut, stored and read. */
static void head_chunks_of_noisy_values_survive_growth_and_restart(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    uint64_t x = 88172645463325252u;
    size_t n;
    for (int64_t k = 0; k < 300; k++) {
        struct appender *a;
        struct err err = { 0 };
        assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
        for (unsigned i = 0; i < 20; i++) {
            struct label v[3];
            char text[16];
            series_ref ref = 0;
            struct labels ls = labels_of(v, text, 0, i);
            x ^= x << 13, x ^= x >> 7, x ^= x << 17;
            double value = i < 5 ? 1 : i < 10 ? (double)k * 15 : (double)(x >> (40 - i)) / 3;
            assert_int_equal(
                append_sample(a, &ref, &ls, NOW + k * 1000 + (int64_t)(x % (i + 1)), value),
                APPEND_OK);
        }
        assert_true(append_commit(a, &err));
        if (k % 37 == 36) {
            uint64_t want = digest(db, &n);
            assert_int_equal(n, (size_t)(k + 1) * 20);
            tsdb_close(db);
            db = open_db(m, k % 2 ? 1 : 0);
            assert_true(digest(db, &n) == want);
        }
    }
    tsdb_close(db);
    memfs_free(m);
}

/* ---- out of order ---- */

/* Commits one sample at t to the series m{i="0", writer="0"}. */
static void commit_sample_at(struct tsdb *db, int64_t t)
{
    struct appender *a;
    struct err err = { 0 };
    struct label v[3];
    char text[16];
    series_ref ref = 0;
    struct labels ls = labels_of(v, text, 0, 0);
    assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
    assert_int_equal(append_sample(a, &ref, &ls, t, 1), APPEND_OK);
    assert_true(append_commit(a, &err));
}

static struct tsdb *open_small_chunks(struct memfs *m)
{
    struct tsdb *db;
    struct err err = { 0 };
    struct tsdb_options o = { .fs = memfs_fs(m),
                              .dir = STR("d"),
                              .block_ms = BLOCK,
                              .out_of_order_ms = BLOCK / 2,
                              .out_of_order_chunk = 4,
                              .seed = 7 };
    assert_true(tsdb_open(&o, NOW, &db, &err));
    return db;
}

static size_t count_samples(struct tsdb *db)
{
    size_t n;
    digest(db, &n);
    return n;
}

static void log_out_of_order_sample(struct wal *w, int64_t t)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    record_samples_begin(&b, RECORD_SAMPLES, 1, t);
    record_sample_item(&b, 1, t, 1, t, 0);
    struct wal_item item = { buf_view(&b), WAL_PLAIN, NULL };
    assert_true(wal_log(w, &item, 1, &err));
    buf_deinit(&b);
}

static void log_marker(struct wal *w, uint64_t chunk_ref)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    record_begin(&b, RECORD_MMAP_MARKERS);
    record_marker_item(&b, 1, chunk_ref);
    struct wal_item item = { buf_view(&b), WAL_PLAIN, NULL };
    assert_true(wal_log(w, &item, 1, &err));
    buf_deinit(&b);
}

/* A crash loses chunks_head, and the chunks written afterwards get the references of the lost ones.
 */
static void out_of_order_samples_survive_loss_of_head_chunk_files(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct wal w;
    struct err err = { 0 };
    struct tsdb *db = open_small_chunks(m);
    commit_sample_at(db, NOW + 500000);
    tsdb_close(db);

    /* Add five out-of-order samples to the WBL, with markers for chunks that do not exist. Every
     * restart must find them, the in-order sample, and those added since. */
    assert_true(wal_open(&w, memfs_fs(m), STR("d/wbl"), NULL, &err));
    for (int i = 0; i < 4; i++)
        log_out_of_order_sample(&w, NOW + i * 1000);
    log_marker(&w, UINT64_C(1) << 32 | 1000);
    log_out_of_order_sample(&w, NOW + 4000);

    /* This is the reference of the first chunk in a new file. */
    log_marker(&w, UINT64_C(1) << 32 | 8);
    wal_close(&w, &err);
    for (int i = 0; i < 3; i++) {
        db = open_small_chunks(m);
        assert_int_equal(count_samples(db), 6 + i);
        commit_sample_at(db, NOW + 5000 + i * 1000);
        assert_int_equal(count_samples(db), 7 + i);
        tsdb_close(db);
    }
    memfs_free(m);
}

/* A start with too little memory moves the series to blocks. Four of its out-of-order samples were
 * in chunks_head and the fifth only in the WBL. Neither may bring it back into the head. */
static void series_moved_to_blocks_stay_there_after_power_failure(void **state)
{
    (void)state;
    struct memfs *disk = memfs_new();
    struct tsdb *db = open_small_chunks(disk);
    commit_sample_at(db, NOW + 500000);
    for (int i = 0; i < 5; i++)
        commit_sample_at(db, NOW + i * 1000);
    tsdb_close(db);
    memfs_write_back(disk);

    const struct tsdb_options small_budget = {
        .fs = memfs_fs(disk), .dir = STR("d"), .block_ms = BLOCK, .series_max_bytes = 1
    };
    struct err err = { 0 };
    assert_true(tsdb_open(&small_budget, NOW, &db, &err));
    memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    tsdb_close(db);
    memfs_crash(disk, /*rng=*/NULL);

    db = open_small_chunks(disk);
    assert_int_equal(count_samples(db), 6);
    assert_int_equal(db->head.series_count, 0);
    tsdb_close(db);
    memfs_free(disk);
}

/* A range whose samples were all deleted gives no block, so the next start loads its chunk from
 * chunks_head. The tombstone must outlast both a checkpoint and a rewrite of the WAL. */
static void range_without_block_stays_deleted_after_restart(void **state)
{
    (void)state;
    for (int loses_wal = 0; loses_wal <= 1; loses_wal++) {
        struct memfs *disk = memfs_new();
        struct err err = { 0 };
        struct matcher any;
        assert_true(matcher_init(&any, MATCH_EQ, STR("__name__"), STR("m"), &err));
        struct tsdb *db = open_db(disk, /*threads=*/0);
        commit_sample_at(db, NOW);
        commit_sample_at(db, NOW + 2 * BLOCK);
        assert_true(
            storage_delete(tsdb_storage(db), &(struct matchers){ &any, 1 }, 1, NOW, NOW, &err));

        /* A checkpoint covers only the older segments. */
        for (int i = 0; i < 4; i++)
            assert_true(wal_cut(&db->head.wal, &err));
        tsdb_maintain(db, NOW + 2 * BLOCK, /*stop=*/NULL);
        if (loses_wal) {
            assert_true(fs_remove_tree(memfs_fs(disk), STR("d/wal"), &err));
            tsdb_maintain(db, NOW + 2 * BLOCK, /*stop=*/NULL);
        }
        tsdb_close(db);

        db = open_db(disk, /*threads=*/0);
        assert_int_equal(count_samples(db), 1);
        tsdb_close(db);
        matcher_deinit(&any);
        memfs_free(disk);
    }
}

/* ---- time boundaries ---- */

/* NOW is the start of a block range. The third sample makes the first two due for compaction. */
static void out_of_order_sample_at_block_start_is_kept(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    commit_sample_at(db, NOW + 1000);
    commit_sample_at(db, NOW);
    commit_sample_at(db, NOW + 3 * BLOCK);
    tsdb_maintain(db, NOW + 3 * BLOCK, NULL);
    assert_int_equal(count_samples(db), 3);
    tsdb_close(db);
    memfs_free(m);
}

/* open_db() sets an out-of-order window of BLOCK / 2. */
static void out_of_order_window_includes_its_lower_bound(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    commit_sample_at(db, NOW + BLOCK / 2);
    commit_sample_at(db, NOW);
    assert_int_equal(count_samples(db), 2);
    tsdb_close(db);
    memfs_free(m);
}

/* The later sample lets maintenance move the one at NOW + 1000 into a block. */
static void query_starting_at_last_block_sample_finds_it(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    struct arena a;
    struct err err = { 0 };
    struct matchers none = { 0 };
    struct querier *q;
    struct series_set *set;
    struct series *s;
    commit_sample_at(db, NOW + 1000);
    commit_sample_at(db, NOW + 3 * BLOCK);
    tsdb_maintain(db, NOW + 3 * BLOCK, NULL);
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(db), &a, NOW + 1000, NOW + 2000, &q, &err));
    assert_true(querier_select(q, &none, NULL, &set, &err) && series_set_next(set, &s, &err));
    assert_non_null(s);
    querier_close(q);
    arena_deinit(&a);
    tsdb_close(db);
    memfs_free(m);
}

/* ---- chunks on disk ---- */

/* Opens the TSDB, commits 260 samples, which complete at least one chunk, and closes it. Stops at
 * the first error, because callers inject faults. */
static void write_260_samples(struct memfs *m, bool snapshot)
{
    struct tsdb_options o = {
        .fs = memfs_fs(m), .dir = STR("d"), .seed = 7, .snapshot_on_shutdown = snapshot
    };
    struct tsdb *db;
    struct err err = { 0 };
    if (!tsdb_open(&o, NOW, &db, &err))
        return;
    for (int i = 0; i < 260; i++) {
        struct appender *a;
        struct label v[3];
        char text[16];
        struct labels ls = labels_of(v, text, 0, 0);
        series_ref ref = 0;
        if (!storage_appender(tsdb_storage(db), NULL, &a, &err))
            break;
        if (append_sample(a, &ref, &ls, NOW + i * 1000, i) != APPEND_OK || !append_commit(a, &err))
            break;
    }
    tsdb_close(db);
}

#ifndef __SANITIZE_THREAD__ /* The test has one thread, and takes minutes under TSan. */
static bool has_temporary_chunk_file(struct memfs *m)
{
    struct buf names = { 0 };
    struct err err = { 0 };
    bool found = memfs_fs(m)->list(memfs_fs(m), STR("d/chunks_head"), &names, &err) &&
                 str_find(buf_view(&names), STR(".tmp")) != STR_NPOS;
    buf_deinit(&names);
    return found;
}

/* Simulates a power failure at every file operation, with every possible outcome. No chunk file may
 * have an incomplete header, and temporary files must be removed. */
static void power_failure_leaves_no_torn_chunk_file(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    uint64_t left_over = 0;
    write_260_samples(m, /*snapshot=*/false);
    uint64_t changes = memfs_ops(m);
    memfs_free(m);
    for (uint64_t at = 1; at <= changes; at++) {
        for (uint64_t seed = 1; seed <= 12; seed++) {
            struct rng rng;
            rng_seed(&rng, seed);
            m = memfs_new();
            memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = at });
            write_260_samples(m, /*snapshot=*/false);
            memfs_crash(m, &rng);
            left_over += has_temporary_chunk_file(m);
            tsdb_close(open_db(m, /*threads=*/0));
            assert_false(has_temporary_chunk_file(m));
            memfs_free(m);
        }
    }
    assert_true(left_over > 0);
}
#endif

/* Opens the TSDB with snapshots enabled and returns its number of samples. If `killed` is set, the
 * shutdown writes nothing. */
static size_t reopen_and_count_samples(struct memfs *m, bool killed)
{
    struct tsdb_options o = {
        .fs = memfs_fs(m), .dir = STR("d"), .seed = 7, .snapshot_on_shutdown = true
    };
    struct tsdb *db;
    struct err err = { 0 };
    assert_true(tsdb_open(&o, NOW, &db, &err));
    size_t n = count_samples(db);
    if (killed)
        memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    tsdb_close(db);
    memfs_set_faults(m, NULL);
    return n;
}

static void power_failure_after_memory_snapshot_loses_nothing(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    write_260_samples(m, /*snapshot=*/true);
    memfs_crash(m, NULL);
    assert_int_equal(reopen_and_count_samples(m, /*killed=*/false), 260);
    memfs_free(m);
}

/* A snapshot has only the open chunks. If the chunk files are corrupt, their samples must come from
 * the WAL. That also holds for the following startup, if the process is killed before it has
 * written them again. */
static void corrupt_chunks_are_restored_from_wal_despite_snapshot(void **state)
{
    /* The offsets of the magic number, the version and a chunk. */
    static const size_t places[] = { 1, 4, 20 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        struct memfs *m = memfs_new();
        struct buf file = { 0 };
        write_260_samples(m, /*snapshot=*/true);
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/false), 260);
        assert_true(memfs_get(m, STR("d/chunks_head/000001"), &file));
        file.p[places[i]] ^= 0x20;
        memfs_put(m, STR("d/chunks_head/000001"), buf_view(&file));
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/true), 260);
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/false), 260);
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/false), 260);
        buf_deinit(&file);
        memfs_free(m);
    }
}

/* Stops the disk at each of the last operations of a run, which include the whole shutdown. A write
 * may also be cut short. */
static void kill_during_snapshot_loses_nothing(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct buf snapshot = { 0 };
    write_260_samples(m, /*snapshot=*/true);
    const uint64_t last_op = memfs_ops(m);
    assert_true(memfs_get(m, STR("d/head_snapshot"), &snapshot));

    /* Removing the segment that each start adds keeps the snapshot up to date. */
    for (size_t size = 0; size < snapshot.n; size += 7) {
        struct err err = { 0 };
        memfs_put(m, STR("d/head_snapshot"), str_of(snapshot.p, size));
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/true), 260);
        assert_true(memfs_fs(m)->remove(memfs_fs(m), STR("d/wal/00000001"), &err));
    }
    buf_deinit(&snapshot);
    memfs_free(m);

    /* The shutdown writes the chunks, pads and syncs the WAL, creates the snapshot, writes its two
     * frames and removes the lock. */
    for (uint64_t op = last_op - 7; op <= last_op; op++) {
        m = memfs_new();
        memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = op });
        write_260_samples(m, /*snapshot=*/true);
        memfs_write_back(m);
        memfs_crash(m, NULL);
        assert_int_equal(reopen_and_count_samples(m, /*killed=*/false), 260);
        memfs_free(m);
    }
}

/* Closes db without letting it write, as if the process were killed, and opens the TSDB again. db
 * may be NULL. */
static struct tsdb *kill_and_open(struct memfs *m, struct tsdb *db)
{
    const struct tsdb_options o = { .fs = memfs_fs(m),
                                    .dir = STR("d"),
                                    .block_ms = BLOCK,
                                    .out_of_order_ms = BLOCK / 2,
                                    .exemplars_max = 10 };
    struct err err = { 0 };
    memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    tsdb_close(db);
    memfs_set_faults(m, NULL);
    if (!tsdb_open(&o, NOW, &db, &err))
        fail_msg("%s", err.text);
    return db;
}

/* Corrupts every finished segment. The last segment is still being written. */
static void damage_log(struct memfs *m)
{
    char path[32];
    struct buf file = { 0 }, next = { 0 };
    for (int i = 0;
         snprintf(path, sizeof path, "d/wal/%08d", i + 1), memfs_get(m, str_c(path), &next); i++) {
        snprintf(path, sizeof path, "d/wal/%08d", i);
        buf_reset(&file);
        assert_true(memfs_get(m, str_c(path), &file));
        file.p[20] ^= 0x20;
        memfs_put(m, str_c(path), buf_view(&file));
        buf_reset(&next);
    }
    buf_deinit(&file);
    buf_deinit(&next);
}

/* Segments are corrupted while the server runs. The next checkpoint is written from memory. */
static void corrupt_wal_loses_nothing_that_is_in_memory(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    for (int i = 0; i < 32; i++) { /* Checkpoints are written at 19 and at 27. */
        commit_sample_at(db, NOW + i * BLOCK / 4);
        if (i == 14)
            damage_log(m);
        tsdb_maintain(db, NOW + i * BLOCK / 4, NULL);
    }
    assert_int_equal(count_samples(db), 32);
    db = kill_and_open(m, db);
    assert_int_equal(count_samples(db), 32);
    tsdb_close(db);
    memfs_free(m);
}

/* Each of four WAL segments has one sample. One is deleted externally, even the one that is being
 * written, or is emptied (""). After maintenance and a kill, those four and a fifth sample must
 * exist. */
static void deleted_wal_is_rewritten(void **state)
{
    static const char *const removed[] = { "d/wal/00000000", "d/wal/00000001", "d/wal/00000002",
                                           "d/wal/00000003", "" };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(removed); i++) {
        struct memfs *m = memfs_new();
        struct err err = { 0 };
        struct tsdb *db = open_db(m, /*threads=*/0);
        for (int k = 0; k < 4; k++) {
            commit_sample_at(db, NOW + k);
            assert_true(k == 3 || wal_cut(&db->head.wal, &err));
        }
        tsdb_maintain(db, NOW, NULL);
        if (removed[i][0])
            assert_true(memfs_fs(m)->remove(memfs_fs(m), str_c(removed[i]), &err));
        else
            memfs_put(m, STR("d/wal/00000001"), STR_EMPTY);
        tsdb_maintain(db, NOW, NULL);
        commit_sample_at(db, NOW + 4);
        db = kill_and_open(m, db);
        assert_int_equal(count_samples(db), 5);
        tsdb_close(db);
        memfs_free(m);
    }
}

/* The data directory is deleted while the server runs. Full chunks are still readable from the
 * unlinked files, and the rest is in memory. */
static void deleted_wal_and_chunks_are_rewritten(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct err err = { 0 };
    struct tsdb *db = open_db(m, /*threads=*/0);
    for (int i = 0; i < 300; i++)
        commit_sample_at(db, NOW + i);
    tsdb_maintain(db, NOW, NULL);
    assert_true(fs_remove_tree(memfs_fs(m), STR("d/chunks_head"), &err));
    assert_true(fs_remove_tree(memfs_fs(m), STR("d/wal"), &err));
    tsdb_maintain(db, NOW, NULL);
    commit_sample_at(db, NOW + 300);
    db = kill_and_open(m, db);
    assert_int_equal(count_samples(db), 301);
    tsdb_close(db);
    memfs_free(m);
}

/* The WAL still has the samples of a block that is emptied by deletion and cleaning. */
static void deleted_samples_stay_deleted_after_cleaning_tombstones(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct err err = { 0 };
    struct matcher any;
    struct matchers ms = { &any, 1 };
    struct tsdb *db = open_db(m, /*threads=*/0);
    commit_sample_at(db, NOW);
    commit_sample_at(db, NOW + 3 * BLOCK);
    tsdb_maintain(db, NOW + 3 * BLOCK, NULL);
    assert_true(matcher_init(&any, MATCH_EQ, STR("__name__"), STR("m"), &err));
    assert_true(storage_delete(tsdb_storage(db), &ms, 1, NOW, NOW, &err));
    assert_true(storage_clean_tombstones(tsdb_storage(db), NOW + 3 * BLOCK, &err));
    assert_int_equal(count_samples(db), 1);
    tsdb_close(db);
    db = open_db(m, /*threads=*/0);
    assert_int_equal(count_samples(db), 1);
    tsdb_close(db);
    matcher_deinit(&any);
    memfs_free(m);
}

/* The open WAL segment is left intact, changed, shortened or removed. If it was damaged, the
 * shutdown must write a checkpoint from memory, so that no sample is lost. */
static void shutdown_repairs_corrupt_wal(void **state)
{
    (void)state;
    enum { WHOLE, CHANGED, SHORTENED, REMOVED, WAYS };
    for (int way = 0; way < WAYS; way++) {
        struct memfs *m = memfs_new();
        struct err err = { 0 };
        struct buf file = { 0 };
        struct str path = STR("d/wal/00000000");
        struct tsdb *db = open_db(m, /*threads=*/0);
        commit_sample_at(db, NOW);
        tsdb_maintain(db, NOW, NULL);
        assert_true(memfs_get(m, path, &file));
        commit_sample_at(db, NOW + 1);
        assert_true(wal_flush(&db->head.wal, &err));
        file.p[20] ^= way == CHANGED ? 0x20 : 0;
        if (way == REMOVED)
            assert_true(memfs_fs(m)->remove(memfs_fs(m), path, &err));
        else if (way != WHOLE)
            memfs_put(m, path, buf_view(&file));
        if (way == CHANGED)
            commit_sample_at(db, NOW + 2); /* This restores the length of the file. */
        tsdb_close(db);
        assert_int_equal(fs_exists(memfs_fs(m), STR("d/wal/checkpoint.00000000")), way != WHOLE);
        db = open_db(m, /*threads=*/0);
        assert_int_equal(count_samples(db), way == CHANGED ? 3 : 2);
        tsdb_close(db);
        buf_deinit(&file);
        memfs_free(m);
    }
}

enum harm { HARM_FLIP, HARM_ZERO, HARM_EMPTY, HARM_REMOVE, HARMS };

/* Flips a bit in a file, fills it with zeros, empties it or removes it. */
static void damage_file(struct memfs *m, const char *path, enum harm how)
{
    struct buf file = { 0 };
    struct err err = { 0 };
    assert_true(memfs_get(m, str_c(path), &file));
    file.p[20] ^= 0x20;
    if (how == HARM_ZERO)
        memset(file.p, 0, file.n);
    if (how == HARM_REMOVE)
        assert_true(memfs_fs(m)->remove(memfs_fs(m), str_c(path), &err));
    else
        memfs_put(m, str_c(path), how == HARM_EMPTY ? STR_EMPTY : buf_view(&file));
    buf_deinit(&file);
}

/* The corrupt segment is the current one, or was when it was corrupted. Most out-of-order samples
 * are in chunk files, which are removed too. */
static void crash_after_wal_or_wbl_integrity_check_loses_nothing(void **state)
{
    (void)state;

    /* Combine each kind of damage with the WAL or the WBL (late), and an open or finished
     * segment. */
    for (int way = 0; way < HARMS * 4; way++) {
        const bool late = way & 1, finished = way & 2;
        struct memfs *m = memfs_new();
        struct err err = { 0 };
        struct tsdb *db = open_small_chunks(m);
        for (int i = 0; i < 10; i++)
            commit_sample_at(db, late ? NOW - i : NOW + i);
        tsdb_maintain(db, NOW, NULL);
        damage_file(m, late ? "d/wbl/00000000" : "d/wal/00000000", (enum harm)(way / 4));
        commit_sample_at(db, late ? NOW - 10 : NOW + 10);
        assert_true(!finished || wal_cut(late ? &db->head.wbl : &db->head.wal, &err));
        tsdb_maintain(db, NOW, NULL);
        tsdb_maintain(db, NOW, NULL);
        assert_int_equal(
            counter_get(late ? &db->head.stats.wbl_corruptions : &db->head.stats.wal_corruptions),
            1);
        assert_true(fs_remove_tree(memfs_fs(m), STR("d/chunks_head"), &err));
        db = kill_and_open(m, db);
        assert_int_equal(count_samples(db), 11);
        tsdb_close(db);
        memfs_free(m);
    }
}

static void corrupt_wal_checkpoint_is_rewritten_when_disk_has_space(void **state)
{
    (void)state;
    static const char *const files[] = { "d/wal/checkpoint.00000000/00000000", "d/wal/00000001" };
    for (int way = 0; way < 4; way++) {
        struct memfs *m = memfs_new();
        struct tsdb *db = open_db(m, /*threads=*/0);

        /* The loss of segment 0 makes maintenance write a checkpoint. Segment 1 gets three more
         * samples. */
        commit_sample_at(db, NOW);
        damage_file(m, "d/wal/00000000", HARM_REMOVE);
        tsdb_maintain(db, NOW, NULL);
        for (int i = 1; i < 4; i++)
            commit_sample_at(db, NOW + i);
        db = kill_and_open(m, db);
        tsdb_maintain(db, NOW, NULL);

        /* Remove or empty one of the two. The disk is full at the first repair, but not at the
         * second. */
        damage_file(m, files[way & 1], way & 2 ? HARM_EMPTY : HARM_REMOVE);
        memfs_set_faults(m, &(struct memfs_faults){ .capacity_bytes = memfs_bytes(m) + 1 });
        tsdb_maintain(db, NOW, NULL);
        memfs_set_faults(m, NULL);
        tsdb_maintain(db, NOW, NULL);
        db = kill_and_open(m, db);
        assert_int_equal(count_samples(db), 4);
        tsdb_close(db);
        memfs_free(m);
    }
}

/* The WAL segment is removed, so maintenance rewrites it from memory. After a kill, the exemplar
 * must still exist, and the histogram must still have integer counts. */
static void rewritten_wal_has_exemplars_and_int_histograms(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct err err = { 0 };
    struct appender *a;
    struct label v[3];
    char text[16];
    series_ref ref = 0;
    const struct labels ls = labels_of(v, text, 0, 0);
    struct tsdb *db = kill_and_open(m, NULL);
    assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
    assert_int_equal(append_histogram(a, &ref, &ls, NOW, &(struct int_histogram){ .sum = 1 }, NULL),
                     APPEND_OK);
    assert_int_equal(
        append_exemplar(a, ref,
                        &(struct exemplar){ .labels = { v + 1, 1 }, .t = NOW, .has_t = true }),
        APPEND_OK);
    assert_true(append_commit(a, &err));
    damage_file(m, "d/wal/00000000", HARM_REMOVE);
    tsdb_maintain(db, NOW, NULL);
    db = kill_and_open(m, db);
    assert_int_equal(exemplar_ring_count(db->head.exemplars), 1);
    assert_false(head_at(&db->head, 0)->extra->histogram.is_float);
    tsdb_close(db);
    memfs_free(m);
}

static void *commits(void *arg)
{
    struct err err = { 0 };
    return append_commit(arg, &err) ? arg : NULL;
}

static void *maintains_once(void *arg)
{
    tsdb_maintain(arg, NOW, NULL);
    return NULL;
}

/* A commit is in the segment that is removed, but is blocked before it reaches the series that is
 * rewritten first. */
static void rewritten_wal_includes_concurrent_commit(void **state)
{
    (void)state;
    enum { COUNT = 40 }; /* The series span two stripes. */
    struct memfs *m = memfs_new();
    struct err err = { 0 };
    struct appender *a;
    pthread_t committer, maintainer;
    struct tsdb *db = open_db(m, /*threads=*/0);
    for (int round = 0; round < 2; round++) {
        assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
        for (unsigned i = 0; i < COUNT; i++) {
            struct label v[3];
            char text[16];
            const struct labels ls = labels_of(v, text, 0, round ? COUNT - 1 - i : i);
            assert_int_equal(append_sample(a, &(series_ref){ 0 }, &ls, NOW + round, 1), APPEND_OK);
        }
        assert_true(round || append_commit(a, &err));
    }
    damage_file(m, "d/wal/00000000", HARM_REMOVE);
    struct mutex *stripe = &head_stripe(&db->head, head_at(&db->head, COUNT - 1))->lock;
    const uint64_t before = tsdb_tail_end(db).offset;
    mutex_lock(stripe);
    assert_int_equal(pthread_create(&committer, NULL, commits, a), 0);
    while (tsdb_tail_end(db).offset == before)
        usleep(1000);
    assert_int_equal(pthread_create(&maintainer, NULL, maintains_once, db), 0);

    /* This lets a maintenance run that does not wait get ahead. A correct one passes however long
     * the delay is. */
    usleep(100000);
    mutex_unlock(stripe);
    pthread_join(committer, NULL);
    pthread_join(maintainer, NULL);
    db = kill_and_open(m, db);
    assert_int_equal(count_samples(db), 2 * COUNT);
    tsdb_close(db);
    memfs_free(m);
}

/* Each startup begins a new chunk file. The WAL is intact, but replay trusts the chunk files. */
static void incomplete_chunk_file_hides_no_wal_samples(void **state)
{
    (void)state;
    static const char *const files[] = { "d/chunks_head/000001", "d/chunks_head/000002" };
    for (int way = 0; way < 3; way++) {
        struct memfs *m = memfs_new();
        struct buf file = { 0 };
        struct tsdb *db = NULL;
        for (int i = 0; i < 1800; i++) {
            if (i % 600 == 0) {
                tsdb_close(db);
                db = open_db(m, /*threads=*/0);
            }
            commit_sample_at(db, NOW + i);
        }

        /* Remove the first or the second of the chunk files, or overwrite the start of the
         * first. */
        if (way < 2) {
            damage_file(m, files[way], HARM_REMOVE);
        } else {
            assert_true(memfs_get(m, str_c(files[0]), &file));
            memset(file.p + 8, 0, 32); /* Zeros look like the end of the file. */
            memfs_put(m, str_c(files[0]), buf_view(&file));
        }
        tsdb_maintain(db, NOW, NULL);
        db = kill_and_open(m, db);
        assert_int_equal(count_samples(db), 1800);
        tsdb_close(db);
        buf_deinit(&file);
        memfs_free(m);
    }
}

static void duplicate_stale_histogram_is_accepted(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    const struct label name = { STR("__name__"), STR("m") };
    const struct int_histogram stale = { .schema = 3, .zero_threshold = 0.001, .sum = stale_nan() };
    for (int i = 0; i < 2; i++) {
        struct appender *a;
        struct err err = { 0 };
        series_ref ref = 0;
        assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
        assert_int_equal(append_histogram(a, &ref, &(struct labels){ &name, 1 }, NOW, &stale, NULL),
                         APPEND_OK);
        assert_true(append_commit(a, &err));
    }
    tsdb_close(db);
    memfs_free(m);
}

/* The sample near INT64_MIN is rejected even by an empty head. The other two span two block ranges,
 * which causes one compaction. */
static void first_sample_at_minimum_time_does_not_stop_compaction(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/1);
    const int64_t times[] = { INT64_MIN + 1, NOW, NOW + 2 * BLOCK };
    struct label v[3];
    char text[16];
    const struct labels ls = labels_of(v, text, 0, 0);
    for (size_t i = 0; i < ARRAY_LEN(times); i++) {
        struct appender *a;
        struct err err = { 0 };
        series_ref ref = 0;
        assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
        assert_int_equal(append_sample(a, &ref, &ls, times[i], 1), i ? APPEND_OK : APPEND_TOO_OLD);
        assert_true(append_commit(a, &err));
    }
    tsdb_maintain(db, NOW + 2 * BLOCK, NULL);
    assert_int_equal(counter_get(&db->stats.compactions), 1);
    tsdb_close(db);
    memfs_free(m);
}

/* Checks the number of series, label names and metric names from mint onward. */
static void assert_listed_from(struct tsdb *db, int64_t mint, size_t series, size_t names)
{
    struct arena a;
    struct err err = { 0 };
    struct querier *q;
    struct series_set *set;
    struct series *s;
    struct strs list;
    struct matcher m = { .op = MATCH_EQ, .name = STR("__name__"), .value = STR("m") };
    size_t found = 0;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(db), &a, mint, INT64_MAX, &q, &err));
    assert_true(querier_select(q, &(struct matchers){ &m, 1 }, NULL, &set, &err));
    while (series_set_next(set, &s, &err) && s)
        found++;
    assert_int_equal(found, series);
    assert_true(querier_label_names(q, NULL, /*limit=*/0, &list, &err));
    assert_int_equal(list.n, names);
    assert_true(querier_label_values(q, m.name, NULL, /*limit=*/0, &list, &err));
    assert_int_equal(list.n, names > 0);
    querier_close(q);
    arena_deinit(&a);
}

/* Two series with three labels each have their only samples at NOW and NOW + 1. The last two
 * arguments of each check are the expected numbers of series and of label names. */
static void series_ending_before_range_are_not_listed(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    for (unsigned i = 0; i < 2; i++) {
        struct appender *a;
        struct err err = { 0 };
        struct label v[3];
        char text[16];
        const struct labels ls = labels_of(v, text, 0, i);
        series_ref ref = 0;
        assert_true(storage_appender(tsdb_storage(db), NULL, &a, &err));
        assert_int_equal(append_sample(a, &ref, &ls, NOW + i, 1), APPEND_OK);
        assert_true(append_commit(a, &err));
    }
    assert_listed_from(db, NOW, /*series=*/2, /*names=*/3);
    assert_listed_from(db, NOW + 1, /*series=*/1, /*names=*/3);
    assert_listed_from(db, NOW + 2, /*series=*/0, /*names=*/0);
    tsdb_close(db);
    memfs_free(m);
}

/* The block has only the series m{i="0", writer="0"}. Label i therefore has one value for
 * writer="0" and none for writer="1". */
static void block_label_values_come_from_matching_series(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct tsdb *db = open_db(m, /*threads=*/0);
    struct arena a;
    struct err err = { 0 };
    struct querier *q;
    struct strs values;
    commit_sample_at(db, NOW + 1000);
    commit_sample_at(db, NOW + 3 * BLOCK);
    tsdb_maintain(db, NOW + 3 * BLOCK, NULL);
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(db), &a, NOW, NOW + 2000, &q, &err));
    for (int is_there = 0; is_there <= 1; is_there++) {
        struct matcher writer = { .op = MATCH_EQ,
                                  .name = STR("writer"),
                                  .value = is_there ? STR("0") : STR("1") };
        assert_true(querier_label_values(q, STR("i"), &(struct matchers){ &writer, 1 }, /*limit=*/0,
                                         &values, &err));
        assert_int_equal(values.n, is_there);
    }
    querier_close(q);
    arena_deinit(&a);
    tsdb_close(db);
    memfs_free(m);
}

int main(void)
{
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (null >= 0)
        log_set_fd(null);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_sample_at_minimum_time_does_not_stop_compaction),
        cmocka_unit_test(head_readers_see_whole_commits_during_maintenance),
        cmocka_unit_test(wal_replay_gives_same_data_with_and_without_workers),
        cmocka_unit_test(head_chunks_of_noisy_values_survive_growth_and_restart),
        cmocka_unit_test(out_of_order_sample_at_block_start_is_kept),
        cmocka_unit_test(out_of_order_window_includes_its_lower_bound),
        cmocka_unit_test(query_starting_at_last_block_sample_finds_it),
        cmocka_unit_test(out_of_order_samples_survive_loss_of_head_chunk_files),
        cmocka_unit_test(series_moved_to_blocks_stay_there_after_power_failure),
        cmocka_unit_test(range_without_block_stays_deleted_after_restart),
#ifndef __SANITIZE_THREAD__
        cmocka_unit_test(power_failure_leaves_no_torn_chunk_file),
#endif
        cmocka_unit_test(power_failure_after_memory_snapshot_loses_nothing),
        cmocka_unit_test(corrupt_wal_loses_nothing_that_is_in_memory),
        cmocka_unit_test(deleted_wal_is_rewritten),
        cmocka_unit_test(deleted_wal_and_chunks_are_rewritten),
        cmocka_unit_test(corrupt_chunks_are_restored_from_wal_despite_snapshot),
        cmocka_unit_test(kill_during_snapshot_loses_nothing),
        cmocka_unit_test(deleted_samples_stay_deleted_after_cleaning_tombstones),
        cmocka_unit_test(shutdown_repairs_corrupt_wal),
        cmocka_unit_test(crash_after_wal_or_wbl_integrity_check_loses_nothing),
        cmocka_unit_test(corrupt_wal_checkpoint_is_rewritten_when_disk_has_space),
        cmocka_unit_test(rewritten_wal_has_exemplars_and_int_histograms),
        cmocka_unit_test(rewritten_wal_includes_concurrent_commit),
        cmocka_unit_test(incomplete_chunk_file_hides_no_wal_samples),
        cmocka_unit_test(duplicate_stale_histogram_is_accepted),
        cmocka_unit_test(series_ending_before_range_are_not_listed),
        cmocka_unit_test(block_label_values_come_from_matching_series),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
