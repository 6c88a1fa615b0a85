/* Tests the size limit of the store gateway's cache directory. */
#include "longterm/store_gateway/bucketstore.h"

#include "lib/block_fixture.h"
#include "lib/memfs.h"
#include "tsdb/block/file.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { BLOCKS = 4, WIDTH_MS = 1000 };

static size_t blocks_kept(struct fs *fs)
{
    struct buf names = { 0 };
    struct err err;
    assert_true(fs->list(fs, STR("kept"), &names, &err));
    const size_t n = names.n / (ULID_TEXT + 1);
    buf_deinit(&names);
    return n;
}

/* Simulates one process that queries the first blocks in turn. */
static void serve(struct bucket *b, struct fs *fs, uint64_t bytes_max, int64_t blocks)
{
    struct bucket_store *s = bucket_store_new(
        &(struct bucket_store_options){ .bucket = b,
                                        .fs = fs,
                                        .dir = STR("kept"),
                                        .dir_bytes_max = bytes_max,
                                        .filter = { .mint = INT64_MIN, .maxt = INT64_MAX } });
    struct arena a;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(bucket_store_sync(s, 2 * BLOCKS * WIDTH_MS, &err));
    for (int64_t t = 1; t < blocks * WIDTH_MS; t += WIDTH_MS) {
        struct store_part *parts;
        size_t n;
        assert_true(bucket_store_source(s).open(s, &a,
                                                &(struct store_request){ .mint = t, .maxt = t },
                                                &parts, &n, &(struct strs){ 0 }, &err));
        assert_int_equal(n, 1);
        querier_close(parts->querier);
    }
    arena_deinit(&a);
    bucket_store_free(s);
}

static void store_gateway_cache_stays_bounded_across_syncs_and_restarts(void **state)
{
    static const struct label server = { STR_INIT("server"), STR_INIT("a") };
    struct memfs *disk = memfs_new();
    struct fs *fs = memfs_fs(disk);
    struct bucket *b = bucket_in_dir(fs, STR("bucket"));
    struct rng rng;
    struct err err;
    (void)state;
    rng_seed(&rng, 1);
    for (int64_t t = 0; t < BLOCKS * WIDTH_MS; t += WIDTH_MS) {
        const struct ulid u = ulid_new(t, &rng);
        assert_true(give_block(b, fs, &u,
                               &(struct given_block){ .labels = { &server, 1 },
                                                      .mint = t,
                                                      .maxt = t + WIDTH_MS,
                                                      .step_ms = 100,
                                                      .series = 1 },
                               &err));
    }
    serve(b, fs, 1, BLOCKS);
    assert_int_equal(blocks_kept(fs), 1);
    serve(b, fs, 1 << 20, BLOCKS);
    serve(b, fs, 1 << 20, 0);
    assert_int_equal(blocks_kept(fs), BLOCKS);
    serve(b, fs, 1, 0);
    assert_int_equal(blocks_kept(fs), 0);
    bucket_free(b);
    memfs_free(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        store_gateway_cache_stays_bounded_across_syncs_and_restarts) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
