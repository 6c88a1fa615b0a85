/* Tests the order of operations that bucketblocks.h guarantees, and the detection of block states.
 */
#include "longterm/block/bucketblocks.h"

#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define ONE "01HX0000000000000000000001"
#define TWO "01HX0000000000000000000002"
#define NOW INT64_C(1740787200000)

/* A bucket that records uploads and removals, and fails selected operations. */
struct recording_bucket {
    struct bucket base;
    struct bucket *under;
    struct buf log;
    struct str reject;
};

static bool note(struct bucket *b, const char *what, struct str name, struct err *err)
{
    struct recording_bucket *n = container_of(b, struct recording_bucket, base);
    if (n->reject.n && str_ends(name, n->reject))
        return err_set(err, ERR_UNAVAILABLE, "refused");
    buf_printf(&n->log, "%s%.*s ", what, STR_ARG(str_from(name, ULID_TEXT + 1)));
    return true;
}
static struct bucket *under(struct bucket *b)
{
    return container_of(b, struct recording_bucket, base)->under;
}
static bool get(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                struct err *err)
{
    return bucket_get(under(b), name, at, n, out, err);
}
static bool get_file(struct bucket *b, struct str name, struct fs *fs, struct fs_file *into,
                     struct err *err)
{
    return under(b)->ops->get_file(under(b), name, fs, into, err);
}
static bool stat_of(struct bucket *b, struct str name, struct bucket_object *o, struct err *err)
{
    return bucket_stat(under(b), name, o, err);
}
static bool put(struct bucket *b, struct str name, struct str bytes, struct err *err)
{
    return note(b, "+", name, err) && bucket_put(under(b), name, bytes, err);
}
static bool put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    return note(b, "+", name, err) && bucket_put_file(under(b), name, fs, path, err);
}
static bool take(struct bucket *b, struct str name, struct err *err)
{
    return note(b, "-", name, err) && bucket_remove(under(b), name, err);
}
static bool list(struct bucket *b, struct str directory, bool recursive, bucket_visit *visit,
                 void *arg, struct err *err)
{
    return bucket_list(under(b), directory, recursive, visit, arg, err);
}
static const struct bucket_ops ops = { .get = get,
                                       .get_file = get_file,
                                       .stat = stat_of,
                                       .put = put,
                                       .put_file = put_file,
                                       .remove = take,
                                       .list = list };

struct fixture {
    struct memfs *disk;
    struct recording_bucket n;
    struct bucket *b;
};

static void begin(struct fixture *f)
{
    static const char meta[] =
        "{\"ulid\": \"" ONE
        "\", \"minTime\": 0, \"maxTime\": 7200000, \"version\": 1, \"stats\": {\"numSamples\": 5},"
        " \"compaction\": {\"level\": 1}, \"own\": {\"a\": 1}}";
    *f = (struct fixture){ .disk = memfs_new() };
    f->n = (struct recording_bucket){ .base = { .ops = &ops },
                                      .under = bucket_in_dir(memfs_fs(f->disk), STR("bucket")) };
    f->b = &f->n.base;
    memfs_put(f->disk, STR("tsdb/" ONE "/meta.json"), str_c(meta));
    memfs_put(f->disk, STR("tsdb/" ONE "/index"), STR("the index"));
    memfs_put(f->disk, STR("tsdb/" ONE "/chunks/000001"), STR("one"));
    memfs_put(f->disk, STR("tsdb/" ONE "/chunks/000002"), STR("two"));
}

static void end(struct fixture *f)
{
    buf_deinit(&f->n.log);
    bucket_free(f->n.under);
    memfs_free(f->disk);
}

static void expect_log(struct fixture *f, const char *want)
{
    if (!str_eq(buf_view(&f->n.log), str_c(want)))
        fail_msg("%.*s\nnot\n%s", STR_ARG(buf_view(&f->n.log)), want);
    buf_reset(&f->n.log);
}

static struct ulid ulid(const char *text)
{
    struct ulid u;
    assert_true(ulid_parse(str_c(text), &u));
    return u;
}

static bool upload(struct fixture *f, struct err *err)
{
    static struct label labels[] = { { STR_INIT("cluster"), STR_INIT("<a>") },
                                     { STR_INIT("replica"), STR_INIT("b") } };
    const struct thanos_meta t = { .labels = { labels, 2 },
                                   .source = STR("sidecar"),
                                   .rewrites = STR_EMPTY,
                                   .extensions = STR_EMPTY };
    return bucket_block_upload(f->b, memfs_fs(f->disk), STR("tsdb/" ONE), &t, true, NOW, err);
}

static void meta_json_is_uploaded_last_and_removed_first(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    struct ulid one = ulid(ONE);
    bool added;
    begin(&f);
    assert_true(upload(&f, &err));
    expect_log(&f, "+chunks/000001 +chunks/000002 +index +meta.json ");
    assert_true(
        bucket_block_mark(f.b, &one, MARK_DELETION, STR_EMPTY, STR("because"), NOW, &added, &err) &&
        added);
    assert_true(bucket_block_mark(f.b, &one, MARK_DELETION, STR_EMPTY, STR("again"), NOW + 9000,
                                  &added, &err) &&
                !added);
    expect_log(&f, "+deletion-mark.json ");
    assert_true(bucket_block_remove(f.b, &one, &err));
    expect_log(&f, "-meta.json -chunks/000001 -chunks/000002 -index -deletion-mark.json ");
    assert_true(bucket_block_remove(f.b, &one, &err));
    end(&f);
}

static void failed_bucket_upload_leaves_no_partial_block(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    bool there;
    begin(&f);
    f.n.reject = STR("index");
    assert_false(upload(&f, &err));
    assert_int_equal(err.code, ERR_UNAVAILABLE);
    f.n.reject = STR_EMPTY;
    assert_true(bucket_exists(f.b, STR(ONE "/chunks/000001"), &there, &err));
    assert_false(there);
    f.n.reject = STR("meta.json"); /* The uploader cannot know whether meta.json arrived. */
    assert_false(upload(&f, &err));
    assert_true(bucket_exists(f.b, STR(ONE "/index"), &there, &err) && there);
    end(&f);
}

static void downloaded_block_equals_uploaded_block(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    struct ulid one = ulid(ONE);
    struct buf bytes = { 0 };
    struct block_meta m;
    struct thanos_meta t;
    struct arena a;
    struct str own;
    bool present;
    begin(&f);
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(upload(&f, &err));
    assert_true(bucket_block_download(f.b, &one, memfs_fs(f.disk), STR("down"), &err));
    assert_true(memfs_get(f.disk, STR("down/chunks/000002"), &bytes) &&
                str_eq(buf_view(&bytes), STR("two")));
    assert_true(block_meta_read(memfs_fs(f.disk), STR("down"), &m, &err));
    assert_true(block_meta_extra(&m, STR("own"), &own) && str_eq(own, STR("{\"a\": 1}")));
    assert_true(thanos_meta_read(&m, &a, &t, &present, &err) && present);
    assert_true(str_eq(labels_get(t.labels, STR("cluster")), STR("<a>")) &&
                str_eq(t.source, STR("sidecar")));
    assert_int_equal(t.files_count, 4);
    assert_true(str_eq(t.files[0].name, STR("chunks/000001")) && t.files[0].size_bytes == 3 &&
                t.files[0].sha256.n == 64);
    assert_true(str_eq(t.files[3].name, STR("meta.json")) && t.files[3].size_bytes == 0);
    assert_true(wire_time_to_ms(t.uploaded) == NOW);
    block_meta_deinit(&m);
    buf_deinit(&bytes);
    arena_deinit(&a);
    end(&f);
}

static void block_without_external_labels_is_not_uploaded(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    const struct thanos_meta t = { .source = STR("sidecar"),
                                   .rewrites = STR_EMPTY,
                                   .extensions = STR_EMPTY };
    begin(&f);
    assert_false(
        bucket_block_upload(f.b, memfs_fs(f.disk), STR("tsdb/" ONE), &t, false, NOW, &err));
    assert_int_equal(err.code, ERR_INVALID);
    expect_log(&f, "");
    end(&f);
}

static void bucket_sync_detects_block_states(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    struct bucket_blocks all = { 0 };
    struct ulid one = ulid(ONE);
    begin(&f);
    assert_true(upload(&f, &err) && bucket_put(f.b, STR(TWO "/index"), STR("i"), &err));
    assert_true(bucket_put(f.b, STR("debug/metas/" TWO ".json"), STR("{}"), &err));
    assert_true(bucket_blocks_sync(&all, f.b, NULL, NULL, &err));
    assert_int_equal(all.n, 2);
    struct bucket_block *first = all.v[0];
    assert_int_equal(first->state, BLOCK_COMPLETE);
    assert_true(first->meta.sources_count == 1 &&
                ulid_eq(&first->meta.sources[0], &one)); /* though its meta.json names none */
    assert_int_equal(all.v[1]->state, BLOCK_PARTIAL);
    assert_true(bucket_put(f.b, STR(TWO "/meta.json"), STR("{"), &err));
    assert_true(bucket_block_mark(f.b, &one, MARK_DELETION, STR_EMPTY, STR(MARK_DETAILS_SOURCE),
                                  NOW, NULL, &err));
    assert_true(bucket_blocks_sync(&all, f.b, NULL, NULL, &err));
    assert_ptr_equal(all.v[0], first);
    assert_true(first->marked[MARK_DELETION] && first->replaced &&
                first->marked_s[MARK_DELETION] == NOW / 1000);
    assert_int_equal(all.v[1]->state, BLOCK_BROKEN);
    assert_true(all.v[1]->why.n > 0);
    assert_true(bucket_block_unmark(f.b, &one, MARK_DELETION, &err) &&
                bucket_remove_dir(f.b, STR(TWO), &err));
    assert_true(bucket_blocks_sync(&all, f.b, NULL, NULL, &err));
    assert_true(all.n == 1 && !first->marked[MARK_DELETION]);
    bucket_blocks_deinit(&all);
    end(&f);
}

static void bucket_filters_select_blocks_by_time_age_and_marks(void **state)
{
    (void)state;
    struct bucket_block b = { .ulid = ulid(ONE),
                              .state = BLOCK_COMPLETE,
                              .meta = { .mint = 100, .maxt = 200 },
                              .thanos = { .source = STR("sidecar"),
                                          .uploaded = wire_time_from_ms(NOW) } };
    struct block_filter f = { .mint = 0, .maxt = 1000 };
    assert_true(block_filter_accepts(&f, &b, NOW));
    f.maxt = 99;
    assert_false(block_filter_accepts(&f, &b, NOW));
    f = (struct block_filter){ .mint = 200, .maxt = 1000 }; /* the end is not part of the block */
    assert_false(block_filter_accepts(&f, &b, NOW));
    f = (struct block_filter){ .maxt = 1000, .delay_ms = 60000 };
    assert_false(block_filter_accepts(&f, &b, NOW + 59999));
    assert_true(block_filter_accepts(&f, &b, NOW + 60000));
    b.thanos.source = STR("compactor");
    assert_true(block_filter_accepts(&f, &b, NOW));
    b.marked[MARK_DELETION] = true;
    b.marked_s[MARK_DELETION] = NOW / 1000;
    f.deletion_delay_s = 10;
    assert_true(block_filter_accepts(&f, &b, NOW + 10000));
    assert_false(block_filter_accepts(&f, &b, NOW + 11000));
}

static void bucket_blocks_are_grouped_by_resolution_and_labels(void **state)
{
    (void)state;
    struct label a[] = { { STR("cluster"), STR("c") }, { STR("replica"), STR("a") } };
    struct label b[] = { { STR("cluster"), STR("c") }, { STR("replica"), STR("b") } };
    struct ulid sources[] = { ulid(ONE), ulid(TWO) };
    struct bucket_block x = { .ulid = ulid(ONE),
                              .meta = { .sources = sources, .sources_count = 1 },
                              .thanos = { .labels = { a, 2 } } };
    struct bucket_block y = { .ulid = ulid(TWO),
                              .meta = { .sources = sources, .sources_count = 2 },
                              .thanos = { .labels = { b, 2 } } };
    struct bucket_block *v[] = { &y, &x };
    struct str replica[] = { STR("replica") }, both[] = { STR("replica"), STR("cluster") };
    struct block_groups gs = { 0 };
    block_groups_build(&gs, v, 2, &(struct str_list){ 0 });
    assert_int_equal(gs.n, 2);
    struct str key = STR("0@18207539984468730714"); /* recorded from Thanos */
    assert_true(str_eq(buf_view(&gs.v[0].key), key) || str_eq(buf_view(&gs.v[1].key), key));
    assert_null(block_group_covers(&gs.v[0], gs.v[0].v[0]));
    block_groups_deinit(&gs);
    block_groups_build(&gs, v, 2, &(struct str_list){ replica, 1 });
    assert_true(gs.n == 1 && gs.v[0].n == 2 && gs.v[0].labels.n == 1);
    assert_ptr_equal(block_group_covers(&gs.v[0], &x), &y);
    assert_null(block_group_covers(&gs.v[0], &y));
    y.marked[MARK_DELETION] = true;
    assert_null(block_group_covers(&gs.v[0], &x));
    block_groups_deinit(&gs);
    block_groups_build(&gs, v, 2, &(struct str_list){ both, 2 });
    assert_true(gs.n == 1 && str_eq(labels_get(gs.v[0].labels, STR("replica")), STR("deduped")));
    block_groups_deinit(&gs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(meta_json_is_uploaded_last_and_removed_first),
        cmocka_unit_test(failed_bucket_upload_leaves_no_partial_block),
        cmocka_unit_test(downloaded_block_equals_uploaded_block),
        cmocka_unit_test(block_without_external_labels_is_not_uploaded),
        cmocka_unit_test(bucket_sync_detects_block_states),
        cmocka_unit_test(bucket_filters_select_blocks_by_time_age_and_marks),
        cmocka_unit_test(bucket_blocks_are_grouped_by_resolution_and_labels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
