/* Tests the order of operations that bucketblocks.h guarantees, and the detection of block states.
 */
#include "longterm/block/bucketblocks.h"

#include "lib/assert_values.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define ONE "01HX0000000000000000000001"
#define TWO "01HX0000000000000000000002"
#define NOW INT64_C(1740787200000)

static struct memfs *disk; /* Holds block ONE below tsdb/, and the bucket's objects. */
static struct bucket *real_bucket;

/* ---- A bucket that logs uploads and removals, and passes all operations to real_bucket ---- */

static struct buf operations;
static struct str failing_suffix; /* Changes to objects whose name ends with this fail. */

static bool log_operation(const char *verb, struct str name, struct err *err)
{
    if (failing_suffix.n && str_ends(name, failing_suffix))
        return err_set(err, ERR_UNAVAILABLE, "refused");

    const struct str name_in_block = str_from(name, ULID_TEXT + 1);
    buf_printf(&operations, "%s %.*s\n", verb, STR_ARG(name_in_block));
    return true;
}

static bool forward_get(struct bucket *self, struct str name, uint64_t offset, uint64_t length,
                        struct buf *out, struct err *err)
{
    (void)self;
    return bucket_get(real_bucket, name, offset, length, out, err);
}

static bool forward_get_file(struct bucket *self, struct str name, struct fs *fs,
                             struct fs_file *into, struct err *err)
{
    (void)self;
    return real_bucket->ops->get_file(real_bucket, name, fs, into, err);
}

static bool forward_stat(struct bucket *self, struct str name, struct bucket_object *object,
                         struct err *err)
{
    (void)self;
    return bucket_stat(real_bucket, name, object, err);
}

static bool log_and_put(struct bucket *self, struct str name, struct str bytes, struct err *err)
{
    (void)self;
    return log_operation("put", name, err) && bucket_put(real_bucket, name, bytes, err);
}

static bool log_and_put_file(struct bucket *self, struct str name, struct fs *fs, struct str path,
                             struct err *err)
{
    (void)self;
    return log_operation("put", name, err) && bucket_put_file(real_bucket, name, fs, path, err);
}

static bool log_and_remove(struct bucket *self, struct str name, struct err *err)
{
    (void)self;
    return log_operation("remove", name, err) && bucket_remove(real_bucket, name, err);
}

static bool forward_list(struct bucket *self, struct str directory, bool recursive,
                         bucket_visit *visit, void *arg, struct err *err)
{
    (void)self;
    return bucket_list(real_bucket, directory, recursive, visit, arg, err);
}

static const struct bucket_ops ops = { .get = forward_get,
                                       .get_file = forward_get_file,
                                       .stat = forward_stat,
                                       .put = log_and_put,
                                       .put_file = log_and_put_file,
                                       .remove = log_and_remove,
                                       .list = forward_list };

static struct bucket bucket;

static int set_up(void **state)
{
    (void)state;
    static const char meta[] =
        "{\"ulid\": \"" ONE
        "\", \"minTime\": 0, \"maxTime\": 7200000, \"version\": 1, \"stats\": {\"numSamples\": 5},"
        " \"compaction\": {\"level\": 1}, \"own\": {\"a\": 1}}";
    disk = memfs_new();
    real_bucket = bucket_in_dir(memfs_fs(disk), STR("bucket"));
    bucket = (struct bucket){ .ops = &ops };
    failing_suffix = STR_EMPTY;

    memfs_put(disk, STR("tsdb/" ONE "/meta.json"), str_c(meta));
    memfs_put(disk, STR("tsdb/" ONE "/index"), STR("the index"));
    memfs_put(disk, STR("tsdb/" ONE "/chunks/000001"), STR("one"));
    memfs_put(disk, STR("tsdb/" ONE "/chunks/000002"), STR("two"));
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    buf_deinit(&operations);
    bucket_free(real_bucket);
    memfs_free(disk);
    return 0;
}

/* Checks the uploads and removals since the last call. */
static void expect_operations(const char *expected)
{
    assert_str(buf_view(&operations), expected);
    buf_reset(&operations);
}

static struct ulid ulid(const char *text)
{
    struct ulid id;
    assert_true(ulid_parse(str_c(text), &id));
    return id;
}

static bool upload_block_one(struct err *err)
{
    static struct label labels[] = { { STR_INIT("cluster"), STR_INIT("<a>") },
                                     { STR_INIT("replica"), STR_INIT("b") } };
    const struct thanos_meta thanos = { .labels = { labels, 2 },
                                        .source = STR("sidecar"),
                                        .rewrites = STR_EMPTY,
                                        .extensions = STR_EMPTY };
    return bucket_block_upload(&bucket, memfs_fs(disk), STR("tsdb/" ONE), &thanos, true, NOW, err);
}

/* Readers treat a block with a meta.json as complete, so that file may exist only while the others
 * do. Block ONE has two chunk files and an index. */
static void meta_json_is_uploaded_last_and_removed_first(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct ulid one = ulid(ONE);
    bool added;
    assert_true(upload_block_one(&err));
    expect_operations("put chunks/000001\n"
                      "put chunks/000002\n"
                      "put index\n"
                      "put meta.json\n");

    /* Marking the block twice uploads only one mark. */
    assert_true(bucket_block_mark(&bucket, &one, MARK_DELETION, STR_EMPTY, STR("because"), NOW,
                                  &added, &err));
    assert_true(added);
    assert_true(bucket_block_mark(&bucket, &one, MARK_DELETION, STR_EMPTY, STR("again"), NOW + 9000,
                                  &added, &err));
    assert_false(added);
    expect_operations("put deletion-mark.json\n");

    /* The mark is removed last. Removing the block again succeeds. */
    assert_true(bucket_block_remove(&bucket, &one, &err));
    expect_operations("remove meta.json\n"
                      "remove chunks/000001\n"
                      "remove chunks/000002\n"
                      "remove index\n"
                      "remove deletion-mark.json\n");
    assert_true(bucket_block_remove(&bucket, &one, &err));
}

static void failed_bucket_upload_leaves_no_partial_block(void **state)
{
    (void)state;
    struct err err = { 0 };
    bool exists;

    /* If the upload of the index fails, the chunks that were already uploaded are removed. */
    failing_suffix = STR("index");
    assert_false(upload_block_one(&err));
    assert_int_equal(err.code, ERR_UNAVAILABLE);

    failing_suffix = STR_EMPTY;
    assert_true(bucket_exists(&bucket, STR(ONE "/chunks/000001"), &exists, &err));
    assert_false(exists);

    /* If the upload of meta.json fails, it may still have arrived, so the other files are kept. */
    failing_suffix = STR("meta.json");
    assert_false(upload_block_one(&err));
    assert_true(bucket_exists(&bucket, STR(ONE "/index"), &exists, &err));
    assert_true(exists);
}

/* Block ONE has the chunk files "one" and "two", an index, and a meta.json with the unknown member
 * "own". It is uploaded at NOW with file hashes, the source "sidecar" and cluster="<a>". */
static void downloaded_block_equals_uploaded_block(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct ulid one = ulid(ONE);
    struct buf bytes = { 0 };
    struct block_meta meta;
    struct thanos_meta thanos;
    struct arena arena;
    struct str own;
    bool present;
    arena_init(&arena, ARENA_NO_LIMIT);

    assert_true(upload_block_one(&err));
    assert_true(bucket_block_download(&bucket, &one, memfs_fs(disk), STR("down"), &err));
    assert_true(memfs_get(disk, STR("down/chunks/000002"), &bytes));
    assert_str(buf_view(&bytes), "two");
    assert_true(block_meta_read(memfs_fs(disk), STR("down"), &meta, &err));
    assert_true(block_meta_extra(&meta, STR("own"), &own));
    assert_str(own, "{\"a\": 1}");
    assert_true(thanos_meta_read(&meta, &arena, &thanos, &present, &err));
    assert_true(present);
    assert_str(labels_get(thanos.labels, STR("cluster")), "<a>");
    assert_str(thanos.source, "sidecar");
    assert_int_equal(thanos.files_count, 4);
    assert_str(thanos.files[0].name, "chunks/000001");
    assert_true(thanos.files[0].size_bytes == 3);
    assert_true(thanos.files[0].sha256.n == 64);
    assert_str(thanos.files[3].name, "meta.json");
    assert_true(thanos.files[3].size_bytes == 0);
    assert_true(wire_time_to_ms(thanos.uploaded) == NOW);
    block_meta_deinit(&meta);
    buf_deinit(&bytes);
    arena_deinit(&arena);
}

static void block_without_external_labels_is_not_uploaded(void **state)
{
    (void)state;
    struct err err = { 0 };
    const struct thanos_meta thanos = { .source = STR("sidecar"),
                                        .rewrites = STR_EMPTY,
                                        .extensions = STR_EMPTY };
    assert_false(
        bucket_block_upload(&bucket, memfs_fs(disk), STR("tsdb/" ONE), &thanos, false, NOW, &err));
    assert_int_equal(err.code, ERR_INVALID);
    expect_operations("");
}

static void bucket_sync_detects_block_states(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct bucket_blocks blocks = { 0 };
    struct ulid one = ulid(ONE);

    /* Block ONE is complete, block TWO has no meta.json, and debug/ is not a block. */
    assert_true(upload_block_one(&err));
    assert_true(bucket_put(&bucket, STR(TWO "/index"), STR("i"), &err));
    assert_true(bucket_put(&bucket, STR("debug/metas/" TWO ".json"), STR("{}"), &err));
    assert_true(bucket_blocks_sync(&blocks, &bucket, NULL, NULL, &err));
    assert_int_equal(blocks.n, 2);

    struct bucket_block *first = blocks.v[0];
    assert_int_equal(first->state, BLOCK_COMPLETE);

    /* A block whose meta.json names no sources is its own source. */
    assert_true(first->meta.sources_count == 1);
    assert_true(ulid_eq(&first->meta.sources[0], &one));
    assert_int_equal(blocks.v[1]->state, BLOCK_PARTIAL);

    /* Block TWO gets an invalid meta.json, and block ONE a deletion mark. */
    assert_true(bucket_put(&bucket, STR(TWO "/meta.json"), STR("{"), &err));
    assert_true(bucket_block_mark(&bucket, &one, MARK_DELETION, STR_EMPTY, STR(MARK_DETAILS_SOURCE),
                                  NOW, NULL, &err));
    assert_true(bucket_blocks_sync(&blocks, &bucket, NULL, NULL, &err));
    assert_ptr_equal(blocks.v[0], first);
    assert_true(first->marked[MARK_DELETION]);
    assert_true(first->replaced);
    assert_true(first->marked_s[MARK_DELETION] == NOW / 1000);
    assert_int_equal(blocks.v[1]->state, BLOCK_BROKEN);
    assert_true(blocks.v[1]->why.n > 0);

    /* The next sync notices that the mark and block TWO were removed. */
    assert_true(bucket_block_unmark(&bucket, &one, MARK_DELETION, &err));
    assert_true(bucket_remove_dir(&bucket, STR(TWO), &err));
    assert_true(bucket_blocks_sync(&blocks, &bucket, NULL, NULL, &err));
    assert_true(blocks.n == 1);
    assert_false(first->marked[MARK_DELETION]);
    bucket_blocks_deinit(&blocks);
}

static void bucket_filters_select_blocks_by_time_age_and_marks(void **state)
{
    (void)state;
    struct bucket_block block = { .ulid = ulid(ONE),
                                  .state = BLOCK_COMPLETE,
                                  .meta = { .mint = 100, .maxt = 200 },
                                  .thanos = { .source = STR("sidecar"),
                                              .uploaded = wire_time_from_ms(NOW) } };
    struct block_filter filter = { .mint = 0, .maxt = 1000 };

    assert_true(block_filter_accepts(&filter, &block, NOW));
    filter.maxt = 99;
    assert_false(block_filter_accepts(&filter, &block, NOW));

    /* The block's maxt is exclusive. */
    filter = (struct block_filter){ .mint = 200, .maxt = 1000 };
    assert_false(block_filter_accepts(&filter, &block, NOW));

    /* A block is hidden for delay_ms after its upload, unless a compactor wrote it. */
    filter = (struct block_filter){ .maxt = 1000, .delay_ms = 60000 };
    assert_false(block_filter_accepts(&filter, &block, NOW + 59999));
    assert_true(block_filter_accepts(&filter, &block, NOW + 60000));

    block.thanos.source = STR("compactor");
    assert_true(block_filter_accepts(&filter, &block, NOW));

    /* A block with a deletion mark is accepted until deletion_delay_s has passed. */
    block.marked[MARK_DELETION] = true;
    block.marked_s[MARK_DELETION] = NOW / 1000;
    filter.deletion_delay_s = 10;
    assert_true(block_filter_accepts(&filter, &block, NOW + 10000));
    assert_false(block_filter_accepts(&filter, &block, NOW + 11000));
}

static void bucket_blocks_are_grouped_by_resolution_and_labels(void **state)
{
    (void)state;
    struct label labels_a[] = { { STR("cluster"), STR("c") }, { STR("replica"), STR("a") } };
    struct label labels_b[] = { { STR("cluster"), STR("c") }, { STR("replica"), STR("b") } };
    struct ulid sources[] = { ulid(ONE), ulid(TWO) };
    struct bucket_block smaller = { .ulid = ulid(ONE),
                                    .meta = { .sources = sources, .sources_count = 1 },
                                    .thanos = { .labels = { labels_a, 2 } } };
    struct bucket_block larger = { .ulid = ulid(TWO),
                                   .meta = { .sources = sources, .sources_count = 2 },
                                   .thanos = { .labels = { labels_b, 2 } } };
    struct bucket_block *blocks[] = { &larger, &smaller };
    struct str ignore_replica[] = { STR("replica") },
               ignore_all[] = { STR("replica"), STR("cluster") };
    struct block_groups groups = { 0 };

    /* The replica labels differ, so each block has its own group. */
    block_groups_build(&groups, blocks, 2, &(struct str_list){ 0 });
    assert_int_equal(groups.n, 2);
    struct str key = STR("0@18207539984468730714"); /* recorded from Thanos */
    assert_true(str_eq(buf_view(&groups.v[0].key), key) || str_eq(buf_view(&groups.v[1].key), key));
    assert_null(block_group_covers(&groups.v[0], groups.v[0].v[0]));
    block_groups_deinit(&groups);

    /* Without the replica label, both are in one group, and the larger has all sources of the smaller. */
    block_groups_build(&groups, blocks, 2, &(struct str_list){ ignore_replica, 1 });
    assert_true(groups.n == 1);
    assert_true(groups.v[0].n == 2);
    assert_true(groups.v[0].labels.n == 1);
    assert_ptr_equal(block_group_covers(&groups.v[0], &smaller), &larger);
    assert_null(block_group_covers(&groups.v[0], &larger));

    /* A block that is marked for deletion covers no other block. */
    larger.marked[MARK_DELETION] = true;
    assert_null(block_group_covers(&groups.v[0], &smaller));
    block_groups_deinit(&groups);

    /* If all labels are ignored, the first ignored label gets the value "deduped". */
    block_groups_build(&groups, blocks, 2, &(struct str_list){ ignore_all, 2 });
    assert_true(groups.n == 1);
    assert_str(labels_get(groups.v[0].labels, STR("replica")), "deduped");
    block_groups_deinit(&groups);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

/* The compactor writes this label only for servers that have no labels but replica labels. */
static void deduped_block_belongs_to_servers_without_other_labels(void **state)
{
    const struct label deduped = { STR("node"), STR("deduped") };
    const struct label names[] = { { STR("cluster"), STR("c") },
                                   { STR("node"), STR("a") },
                                   { STR("prometheus_replica"), STR("a") } };
    const struct labels block = { &deduped, 1 };
    (void)state;
    assert_true(block_belongs_to(block, (struct labels){ names + 1, 1 }));
    assert_true(block_belongs_to(block, (struct labels){ names + 1, 2 }));
    assert_true(block_belongs_to(block, (struct labels){ names + 2, 1 }));
    assert_false(block_belongs_to(block, (struct labels){ names, 1 }));
    assert_false(block_belongs_to(block, (struct labels){ names, 2 }));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deduped_block_belongs_to_servers_without_other_labels),
        TEST(meta_json_is_uploaded_last_and_removed_first),
        TEST(failed_bucket_upload_leaves_no_partial_block),
        TEST(downloaded_block_equals_uploaded_block),
        TEST(block_without_external_labels_is_not_uploaded),
        TEST(bucket_sync_detects_block_states),
        TEST(bucket_filters_select_blocks_by_time_age_and_marks),
        TEST(bucket_blocks_are_grouped_by_resolution_and_labels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
