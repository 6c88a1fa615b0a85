/* Tests bookmarks and the newest-sample shortcut. Both must return the same
 * samples as an ordinary read, however the series changes between reads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "lib/memfs.h"
#include "tsdb/tsdb.h"

#include <stdio.h>

#define NOW   INT64_C(1700006400000)
#define BLOCK (20 * 60000)
#define STEP  5000

enum {
    SERIES = 12,
    STEPS = 1500,
    /* The following constants are the series that get special treatment, named after it. */
    LATE = 1,
    HISTOGRAMS = 2,
    GAPS = 3,
    DELETED = 4
};

static void must(bool ok, const struct err *err)
{
    if (!ok)
        fail_msg("%s", err->text);
}

/* Commits batch n at time t. Series GAPS has missing samples and staleness markers, HISTOGRAMS
 * changes its type every 50 batches, and LATE sometimes gets an out-of-order sample. */
static void write_batch(struct tsdb *db, struct rng *r, int64_t t, int64_t n)
{
    struct appender *a;
    struct err err = { 0 };
    must(storage_appender(tsdb_storage(db), NULL, &a, &err), &err);
    for (int i = 0; i < SERIES; i++) {
        char text[8];
        int len = snprintf(text, sizeof text, "%d", i);
        struct label v[2] = { { STR("__name__"), STR("m") },
                              { STR("i"), str_of(text, (size_t)len) } };
        struct labels ls = { v, 2 };
        series_ref ref = 0;
        const struct int_histogram h = { .sum = (double)n };
        if (i == GAPS && rng_u64(r) % 4 == 0)
            continue;
        if (i == HISTOGRAMS && n / 50 % 2)
            append_histogram(a, &ref, &ls, t, &h, NULL);
        else
            append_sample(a, &ref, &ls, t,
                          i == GAPS && n % 7 == 0 ? stale_nan() : (double)n / (i + 1));
        if (i == LATE && n / 100 % 3 == 2)
            append_sample(a, &ref, &ls, t - 12345, 0.5);
    }
    must(append_commit(a, &err), &err);
}

static void delete_some(struct tsdb *db, int64_t from, int64_t to)
{
    struct matcher m;
    struct err err = { 0 };
    must(matcher_init(&m, MATCH_EQ, STR("i"), STR("4"), &err) &&
             storage_delete(tsdb_storage(db), &(struct matchers){ &m, 1 }, 1, from, to, &err),
         &err);
    matcher_deinit(&m);
}

struct reading {
    struct arena arena;
    struct querier *q;
    int64_t mint, maxt;
};

static void open_reading(struct tsdb *db, struct reading *r, int64_t mint, int64_t maxt)
{
    struct err err = { 0 };
    arena_init(&r->arena, ARENA_NO_LIMIT);
    r->mint = mint;
    r->maxt = maxt;
    must(storage_querier(tsdb_storage(db), &r->arena, mint, maxt, &r->q, &err), &err);
}

static struct series_set *select_all(struct reading *r, const struct matchers *ms,
                                     const struct select_hints *hints)
{
    struct err err = { 0 };
    struct series_set *set;
    must(querier_select(r->q, ms, hints, &set, &err), &err);
    return set;
}

static bool next_with_samples(struct series_set *set, const struct reading *r, struct series **s,
                              struct columns *c)
{
    struct err err = { 0 };
    do {
        columns_reset(c);
        must(series_set_next(set, s, &err), &err);
        if (*s)
            must(series_read(*s, r->mint, r->maxt, c, &err), &err);
    } while (*s && c->n + c->hn == 0);
    return *s != NULL;
}

static int64_t newest_of(const struct columns *c, bool *is_float)
{
    int64_t t = c->n ? c->t[c->n - 1] : INT64_MIN, ht = c->hn ? c->ht[c->hn - 1] : INT64_MIN;
    *is_float = t > ht;
    return t > ht ? t : ht;
}

static void check_newest(const struct columns *x, const struct columns *y)
{
    bool x_float, y_float;
    assert_int_equal(newest_of(x, &x_float), newest_of(y, &y_float));
    assert_int_equal(x_float, y_float);
    if (x_float)
        assert_memory_equal(&x->v[x->n - 1], &y->v[y->n - 1], sizeof *x->v);
}

/* Reads all series without hints, with the range hint and with the `newest` hint. The second read
 * must have the same floats and number of histograms as the first, and the third the same last
 * sample. */
static void check_and_close(struct reading *r)
{
    struct matcher m;
    struct err err = { 0 };
    must(matcher_init(&m, MATCH_EQ, STR("__name__"), STR("m"), &err), &err);
    const struct matchers ms = { &m, 1 };
    struct columns plain = { 0 }, again = { 0 }, newest = { 0 };
    struct series *s, *k, *l;
    struct series_set *as_ever = select_all(r, &ms, NULL),
                      *repeating = select_all(
                          r, &ms, &(struct select_hints){ .range_ms = r->maxt - r->mint });
    struct series_set *last = select_all(r, &ms, &(struct select_hints){ .newest = true });
    while (next_with_samples(as_ever, r, &s, &plain)) {
        assert_true(next_with_samples(repeating, r, &k, &again));
        assert_true(next_with_samples(last, r, &l, &newest));
        assert_true(labels_eq(s->labels, k->labels) && labels_eq(s->labels, l->labels));
        assert_int_equal(plain.n, again.n);
        assert_int_equal(plain.hn, again.hn);
        if (plain.n) {
            assert_memory_equal(plain.t, again.t, plain.n * sizeof *plain.t);
            assert_memory_equal(plain.v, again.v, plain.n * sizeof *plain.v);
        }
        check_newest(&plain, &newest);
    }
    assert_false(next_with_samples(repeating, r, &k, &again));
    assert_false(next_with_samples(last, r, &l, &newest));
    columns_deinit(&plain);
    columns_deinit(&again);
    columns_deinit(&newest);
    matcher_deinit(&m);
    querier_close(r->q);
    arena_deinit(&r->arena);
}

/* After every batch, compares hinted and plain reads of a random recent window, which ends at that
 * batch or the one before. Deletions and compactions change the series between the reads. */
static void reads_from_bookmarks_match_chunk_reads(void **state)
{
    (void)state;
    static const int64_t windows[] = { 30000, 60000, 5 * 60000, 20 * 60000 };
    struct memfs *m = memfs_new();
    struct tsdb *db;
    struct err err = { 0 };
    struct rng r;
    struct reading early;
    const struct tsdb_options o = { .fs = memfs_fs(m),
                                    .dir = STR("d"),
                                    .block_ms = BLOCK,
                                    .out_of_order_ms = BLOCK / 2,
                                    .seed = 7 };
    must(tsdb_open(&o, NOW, &db, &err), &err);
    rng_seed(&r, /*seed=*/3);
    for (int64_t n = 0, t = NOW; n < STEPS; n++, t += STEP) {
        int64_t window = windows[rng_u64(&r) % 4];

        /* A querier that was opened before a batch does not see it. */
        bool hidden = rng_u64(&r) % 8 == 0;
        if (hidden)
            open_reading(db, &early, t - window, t);
        write_batch(db, &r, t, n);
        if (n % 20 == 15)
            delete_some(db, t - 10000, t - (n % 3 == 0 ? 0 : 5000));
        if (n % 60 == 59)
            tsdb_maintain(db, t, NULL);
        if (hidden)
            check_and_close(&early);
        for (int64_t back = 0; back < 2; back++) {
            open_reading(db, &early, t - window, t - back * STEP);
            check_and_close(&early);
        }
    }
    tsdb_close(db);
    memfs_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reads_from_bookmarks_match_chunk_reads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
