/* Tests the size limit of the store gateway's cache directory, and the choice of its blocks. */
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
static void serve(struct bucket *bucket, struct fs *fs, uint64_t bytes_max, int64_t blocks)
{
    struct bucket_store *store = bucket_store_new(
        &(struct bucket_store_options){ .bucket = bucket,
                                        .fs = fs,
                                        .dir = STR("kept"),
                                        .dir_bytes_max = bytes_max,
                                        .filter = { .mint = INT64_MIN, .maxt = INT64_MAX } });
    struct arena arena;
    struct err err;
    arena_init(&arena, ARENA_NO_LIMIT);

    assert_true(bucket_store_sync(store, 2 * BLOCKS * WIDTH_MS, &err));
    for (int64_t t = 1; t < blocks * WIDTH_MS; t += WIDTH_MS) {
        struct store_part *parts;
        size_t n;
        assert_true(bucket_store_source(store).open(store, &arena,
                                                    &(struct store_request){ .mint = t, .maxt = t },
                                                    &parts, &n, &(struct strs){ 0 }, &err));
        assert_int_equal(n, 1);
        querier_close(parts->querier);
    }
    arena_deinit(&arena);
    bucket_store_free(store);
}

static void store_gateway_cache_stays_bounded_across_syncs_and_restarts(void **state)
{
    static const struct label server = { STR_INIT("server"), STR_INIT("a") };
    struct memfs *disk = memfs_new();
    struct fs *fs = memfs_fs(disk);
    struct bucket *bucket = bucket_in_dir(fs, STR("bucket"));
    struct rng rng;
    struct err err;
    (void)state;

    rng_seed(&rng, 1);
    for (int64_t t = 0; t < BLOCKS * WIDTH_MS; t += WIDTH_MS) {
        const struct ulid id = ulid_new(t, &rng);
        assert_true(give_block(bucket, fs, &id,
                               &(struct given_block){ .labels = { &server, 1 },
                                                      .mint = t,
                                                      .maxt = t + WIDTH_MS,
                                                      .step_ms = 100,
                                                      .series = 1 },
                               &err));
    }

    /* Each serve() starts a new store and queries that many blocks. With a limit of one byte, only
     * the block that was used last remains. */
    serve(bucket, fs, /*bytes_max=*/1, BLOCKS);
    assert_int_equal(blocks_kept(fs), 1);

    /* With enough room, all blocks stay cached across a restart. */
    serve(bucket, fs, /*bytes_max=*/1 << 20, BLOCKS);
    serve(bucket, fs, /*bytes_max=*/1 << 20, /*blocks=*/0);
    assert_int_equal(blocks_kept(fs), BLOCKS);

    /* A restart with a lower limit evicts them without any query. */
    serve(bucket, fs, /*bytes_max=*/1, /*blocks=*/0);
    assert_int_equal(blocks_kept(fs), 0);
    bucket_free(bucket);
    memfs_free(disk);
}

/* Syncs the store, and returns how many blocks a request without matchers opens. */
static size_t count_served(struct bucket_store *store)
{
    struct arena arena;
    struct err err;
    struct store_part *parts;
    size_t count;
    arena_init(&arena, ARENA_NO_LIMIT);

    assert_true(bucket_store_sync(store, 2 * BLOCKS * WIDTH_MS, &err));
    assert_true(bucket_store_source(store).open(store, &arena,
                                                &(struct store_request){ .maxt = INT32_MAX },
                                                &parts, &count, &(struct strs){ 0 }, &err));

    for (size_t i = 0; i < count; i++)
        querier_close(parts[i].querier);
    arena_deinit(&arena);
    return count;
}

/* A store with an owner serves the blocks whose labels are a subset of the owner's. For `replica`,
 * these are its own block and `merged`. Setting the owner returns whether it changed. */
static void store_with_an_owner_holds_only_its_blocks(void **state)
{
    static const struct label a[] = { { STR_INIT("cluster"), STR_INIT("a") },
                                      { STR_INIT("replica"), STR_INIT("1") } };
    static const struct label b = { STR_INIT("cluster"), STR_INIT("b") };
    const struct labels replica = { a, 2 }, merged = { a, 1 }, other = { &b, 1 };
    const struct labels blocks[] = { replica, other, merged };
    struct memfs *disk = memfs_new();
    struct fs *fs = memfs_fs(disk);
    struct bucket *bucket = bucket_in_dir(fs, STR("bucket"));
    struct rng rng;
    struct err err;
    (void)state;

    rng_seed(&rng, 1);
    for (size_t i = 0; i < ARRAY_LEN(blocks); i++) {
        const struct ulid ulid = ulid_new(0, &rng);
        const struct given_block block = {
            .labels = blocks[i], .maxt = WIDTH_MS, .step_ms = 100, .series = 1
        };
        assert_true(give_block(bucket, fs, &ulid, &block, &err));
    }

    struct bucket_store *store = bucket_store_new(&(struct bucket_store_options){
        .bucket = bucket, .fs = fs, .dir = STR("kept"), .filter.maxt = INT64_MAX });
    assert_int_equal(count_served(store), 3);
    assert_true(bucket_store_set_owner(store, replica));
    assert_int_equal(count_served(store), 2);
    assert_false(bucket_store_set_owner(store, replica));
    assert_int_equal(count_served(store), 2);
    assert_true(bucket_store_set_owner(store, other));
    assert_int_equal(count_served(store), 1);

    bucket_store_free(store);
    bucket_free(bucket);
    memfs_free(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(store_gateway_cache_stays_bounded_across_syncs_and_restarts),
        cmocka_unit_test(store_with_an_owner_holds_only_its_blocks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
