/* Tests opening blocks and deleting series from them. */
#include "unit/tsdb/block/text_fixture.h"

#define DIR "d/" ULID("A")

static const char series[] = "a=1: 10=1 20=2|30=3 40=4|60=6; a=2: 20=2";

static bool open_and_release(void)
{
    struct block *b = block_open(w.fs, STR(DIR), &w.err);
    block_release(b);
    return b;
}

/* An empty tombstones file has 9 bytes. The block also opens without that file, and is then smaller
 * by as much. */
static void block_size_is_sum_of_its_files(void **state)
{
    (void)state;
    struct block *b = given_block('A', series);
    const size_t size = file(STR(DIR "/index")).n + file(STR(DIR "/meta.json")).n +
                        file(STR(DIR "/chunks/000001")).n;
    assert_int_equal(b->size_bytes, size + 9);
    assert_ptr_equal(block_retain(b), b);
    block_release(b);
    assert_true(b->fs == w.fs && w.fs->remove(w.fs, STR(DIR "/tombstones"), &w.err));
    block_release(b);
    b = opened('A');
    assert_int_equal(b->size_bytes, size);
    block_release(b);
    block_tombstones_release(NULL);
}

/* Flips a bit in the magic number of each file. The damage accumulates, so the cases are in the
 * reverse of the order in which the files are read. */
static void block_open_error_names_block_and_cause(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "tombstones",
          "open block " ULID("A") ": " DIR "/tombstones: invalid magic number 30ba30" },
        { "chunks/000001",
          "open block " ULID("A") ": " DIR "/chunks/000001: invalid magic number 84bd40dd" },
        { "index", "open block " ULID("A") ": invalid magic number bbaad700" },
    };
    block_release(given_block('A', series));
    assert_true(check_each_fault_is_reported(open_and_release) > 10);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct str path = text_of(DIR "/%s", cases[i][0]);
        memfs_put(w.disk, path, corrupted(file(path), 0));
        assert_rejected(open_and_release(), ERR_CORRUPT, cases[i][1]);
    }
    memfs_put(w.disk, STR(DIR "/meta.json"), STR("{}"));
    assert_rejected(open_and_release(), ERR_INVALID,
                    "read " DIR "/meta.json: unexpected meta file version 0");
}

static void blocks_sort_by_metadata(void **state)
{
    (void)state;
    struct block early = { .meta.mint = 1 }, late = { .meta.mint = 2 }, *v[] = { &early, &late };
    assert_true(block_cmp(&v[0], &v[1]) < 0 && block_cmp(&v[1], &v[0]) > 0);
}

/* Returns the tombstones of the first two series as text. */
static const char *tombstones_as_text(struct block *b)
{
    struct shared_tombstones *t = block_tombstones(b);
    struct buf text = { 0 };
    for (uint64_t ref = 0; ref < 9; ref++) {
        const struct intervals *s = tombstones_get(&t->set, ref);
        for (size_t i = 0; s && i < s->n; i++)
            buf_printf(&text, "%s%lld..%lld",
                       i        ? ","
                       : text.n ? " "
                                : "",
                       (long long)s->v[i].mint, (long long)s->v[i].maxt);
    }
    block_tombstones_release(t);
    return taken(&text);
}

/* Series a=1 has chunks at 10..20, 30..40 and 60, and a=2 has one sample at 20. Each case deletes a
 * range and lists the expected tombstones, which must survive a crash. A range that touches no
 * chunk writes nothing. */
static void block_deletion_is_clamped_per_series_and_durable(void **state)
{
    (void)state;
    static const struct {
        const char *matchers;
        int64_t mint, maxt;
        const char *deleted;
        uint64_t count;
    } cases[] = {
        { "", 0, 99, "10..60 20..20", 2 },
        { "a=2", 0, 99, "20..20", 1 },
        { "a=3", 0, 99, "", 0 },
        { "", 0, 9, "", 0 },
        { "", 0, 10, "10..10", 1 },
        { "", 21, 29, "", 0 },
        { "", 35, 45, "35..45", 1 },
        { "", 60, 99, "60..60", 1 },
        { "", 61, 99, "", 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_directory("d");
        struct block *b = given_block('A', series);
        const uint64_t ops = memfs_ops(w.disk);
        bool changed = !cases[i].count;
        assert_true(block_delete(b, matchers_of(cases[i].matchers), cases[i].mint, cases[i].maxt,
                                 &changed, &w.err));
        assert_true(changed == (cases[i].count > 0) && changed == (memfs_ops(w.disk) > ops));
        assert_string_equal(tombstones_as_text(b), cases[i].deleted);
        block_release(b);
        memfs_crash(w.disk, NULL);
        b = opened('A');
        assert_string_equal(tombstones_as_text(b), cases[i].deleted);
        assert_int_equal(b->meta.stats.tombstones, cases[i].count);
        block_release(b);
    }
}

static struct block *block;

/* Checks that earlier failed attempts left the tombstones unchanged, and deletes another range. */
static bool delete_more(void)
{
    bool changed;
    assert_string_equal(tombstones_as_text(block), "10..12");
    return block_delete(block, matchers_of("a=1"), 30, 32, &changed, &w.err);
}

/* A reader holds the tombstones of the first deletion and must not see the second. The second is
 * retried with a fault at each file system call: four each for the tombstones and for meta.json. */
static void series_deletion_is_visible_only_to_new_block_readers(void **state)
{
    (void)state;
    block = given_block('A', series);
    delete (block, "a=1", 10, 12);
    struct shared_tombstones *before = block_tombstones(block);
    assert_int_equal(check_each_fault_is_reported(delete_more), 2 * 4);
    assert_string_equal(tombstones_as_text(block), "10..12,30..32");
    assert_int_equal(tombstones_count(&before->set), 1);
    block_tombstones_release(before);
    block_release(block);
}

/* Corrupts the first series entry (byte 34), and then the postings list of all series. */
static void corrupt_index_prevents_series_deletion(void **state)
{
    (void)state;
    struct block *b = with_damage(given_block('A', series), "index", 34);
    bool changed;
    assert_rejected(block_delete(b, matchers_of(""), 0, 99, &changed, &w.err), ERR_CORRUPT,
                    "index: read series: invalid checksum");
    b = with_damage(b, "index", b->index.all_at + 9);
    assert_rejected(block_delete(b, matchers_of(""), 0, 99, &changed, &w.err), ERR_CORRUPT,
                    "read postings: index: invalid checksum");
    assert_string_equal(tombstones_as_text(b), "");
    block_release(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_size_is_sum_of_its_files),
        FIXTURE_TEST(block_open_error_names_block_and_cause),
        FIXTURE_TEST(blocks_sort_by_metadata),
        FIXTURE_TEST(block_deletion_is_clamped_per_series_and_durable),
        FIXTURE_TEST(series_deletion_is_visible_only_to_new_block_readers),
        FIXTURE_TEST(corrupt_index_prevents_series_deletion),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
