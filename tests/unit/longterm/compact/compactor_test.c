/* Tests quarantine, the recovery of marked blocks, and retention over complete rounds. */
#include "longterm/compact/compactor.h"

#include "base/log.h"
#include "lib/block_fixture.h"
#include "lib/memfs.h"

#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define HOUR INT64_C(3600000)

static wall_ms now_ms;
static wall_ms now(void)
{
    return now_ms;
}

struct fixture {
    struct memfs *disk;
    struct bucket *b;
    struct rng rng;
    struct bucket_blocks all;
    struct compactor_options o;
};

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .disk = memfs_new() };
    f->b = bucket_in_dir(memfs_fs(f->disk), STR("bucket"));
    rng_seed(&f->rng, 1);
    now_ms = 1000 * HOUR;
    f->o = (struct compactor_options){ .bucket = f->b,
                                       .fs = memfs_fs(f->disk),
                                       .dir = STR("work"),
                                       .now = now,
                                       .level_max = 4,
                                       .delete_delay_ms = 48 * HOUR,
                                       .filter = { .mint = INT64_MIN, .maxt = INT64_MAX } };
}

static void end(struct fixture *f)
{
    bucket_blocks_deinit(&f->all);
    bucket_free(f->b);
    memfs_free(f->disk);
}

/* Uploads a block of one server for the hours [from, to). */
static struct ulid upload_block(struct fixture *f, const char *server, int64_t from, int64_t to)
{
    struct label label = { STR("server"), str_c(server) };
    const struct given_block g = { .labels = { &label, 1 },
                                   .mint = from * HOUR,
                                   .maxt = to * HOUR,
                                   .step_ms = HOUR / 2,
                                   .series = 1 };
    struct ulid u = ulid_new(to * HOUR, &f->rng);
    struct err err = { 0 };
    if (!give_block(f->b, memfs_fs(f->disk), &u, &g, &err))
        fail_msg("%s", err.text);
    return u;
}

/* Runs one round with a new compactor and updates f->all. Returns the number of quarantined
 * groups. */
static size_t run_round_and_count_quarantined(struct fixture *f)
{
    struct err err = { 0 };
    f->o.seed++; /* Each process generates different ULIDs. */
    struct compactor *c = compactor_new(&f->o);
    if (!compactor_round(c, &err))
        fail_msg("%s", err.text);
    size_t quarantined = compactor_quarantined_count(c);
    assert_true(gauge_get(&compactor_stats(c)->halted) == (quarantined > 0));
    compactor_free(c);
    assert_true(bucket_blocks_sync(&f->all, f->b, NULL, NULL, &err));
    return quarantined;
}

/* Compares the blocks, in ULID order, with entries of the form "server from-to". Marked blocks have
 * a *. */
static void expect_blocks(struct fixture *f, const char *want)
{
    struct buf got = { 0 };
    for (size_t i = 0; i < f->all.n; i++) {
        const struct bucket_block *b = f->all.v[i];
        buf_printf(&got, "%s%.*s%d-%d%s", i ? " " : "",
                   STR_ARG(labels_get(b->thanos.labels, STR("server"))), (int)(b->meta.mint / HOUR),
                   (int)(b->meta.maxt / HOUR), b->marked[MARK_DELETION] ? "*" : "");
    }
    if (!str_eq(buf_view(&got), str_c(want)))
        fail_msg("%.*s\nnot\n%s", STR_ARG(buf_view(&got)), want);
    buf_deinit(&got);
}

/* Servers a and b each have five 2-hour blocks, and a has another for hours 3-5 that overlaps two
 * of them. The group of a is quarantined and left unchanged, while that of b is compacted. */
static void block_overlap_halts_compaction_of_only_its_group(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    for (int i = 0; i < 5; i++) {
        upload_block(&f, "a", 2 * i, 2 * i + 2);
        upload_block(&f, "b", 2 * i, 2 * i + 2);
    }
    struct ulid odd = upload_block(&f, "a", 3, 5);
    assert_int_equal(run_round_and_count_quarantined(&f), 1);
    size_t touched = 0;
    for (size_t i = 0; i < f.all.n; i++)
        touched += f.all.v[i]->marked[MARK_DELETION] &&
                   str_eq(labels_get(f.all.v[i]->thanos.labels, STR("server")), STR("a"));
    assert_int_equal(touched, 0);

    /* The bucket has the 11 uploaded blocks and b's new block for hours 0-8. */
    assert_int_equal(f.all.n, 12);
    struct err err;
    assert_true(bucket_block_mark(f.b, &odd, MARK_NO_COMPACT, STR("manual"), STR_EMPTY, now_ms,
                                  NULL, &err));
    assert_int_equal(run_round_and_count_quarantined(&f),
                     0); /* An operator has resolved the overlap. */
    /* With vertical compaction, the overlap needs no mark. */
    assert_true(bucket_block_unmark(f.b, &odd, MARK_NO_COMPACT, &err));
    f.o.vertical = true;
    assert_int_equal(run_round_and_count_quarantined(&f), 0);
    end(&f);
}

/* The third of five 2-hour blocks has a corrupt chunk file. No block is added or marked. */
static void corrupt_block_halts_compaction_of_its_group(void **state)
{
    (void)state;
    struct fixture f;
    struct err err;
    struct buf name = { 0 };
    begin(&f);
    for (int i = 0; i < 5; i++) {
        struct ulid u = upload_block(&f, "a", 2 * i, 2 * i + 2);
        if (i == 2) {
            buf_printf(&name, "%s/chunks/000001", u.text);
            assert_true(bucket_put(f.b, buf_view(&name), STR("nonsense"), &err));
        }
    }
    assert_int_equal(run_round_and_count_quarantined(&f), 1);
    expect_blocks(&f, "a0-2 a2-4 a4-6 a6-8 a8-10");
    buf_deinit(&name);
    end(&f);
}

/* Two blocks were marked 50 hours ago, and the deletion delay is 48 hours. Block 0-2 was marked as
 * a source of a compaction whose result does not exist, so it is restored. Block 2-4 was marked by
 * hand and is deleted. */
static void deletion_mark_is_removed_if_replacement_block_is_missing(void **state)
{
    (void)state;
    struct fixture f;
    struct err err;
    struct ulid u;
    begin(&f);
    u = upload_block(&f, "a", 0, 2);
    assert_true(bucket_block_mark(f.b, &u, MARK_DELETION, STR_EMPTY, STR(MARK_DETAILS_SOURCE),
                                  now_ms - 50 * HOUR, NULL, &err));
    u = upload_block(&f, "a", 2, 4);
    assert_true(bucket_block_mark(f.b, &u, MARK_DELETION, STR_EMPTY, STR("by hand"),
                                  now_ms - 50 * HOUR, NULL, &err));
    run_round_and_count_quarantined(&f);
    expect_blocks(&f, "a0-2");
    end(&f);
}

/* At hour 1000, both raw blocks are past their retention and get a deletion mark (*). Block 0-2 is
 * too short for downsampling. Block 48-96 first gets a 5-minute copy, which is kept. */
static void block_retention_waits_for_the_downsampled_copy(void **state)
{
    (void)state;
    struct fixture f;
    struct err err;
    begin(&f);
    f.o.retention_ms[0] = 100 * HOUR;
    f.o.downsamples = true;
    upload_block(&f, "a", 0, 2);
    struct ulid wide = upload_block(&f, "a", 48, 96);
    assert_true(bucket_block_mark(f.b, &wide, MARK_NO_COMPACT, STR("manual"), STR_EMPTY, now_ms,
                                  NULL, &err));
    run_round_and_count_quarantined(&f);
    expect_blocks(&f, "a0-2* a48-96* a48-96");
    assert_int_equal(f.all.v[2]->thanos.resolution_ms, RESOLUTION_5M);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(block_overlap_halts_compaction_of_only_its_group),
        cmocka_unit_test(corrupt_block_halts_compaction_of_its_group),
        cmocka_unit_test(deletion_mark_is_removed_if_replacement_block_is_missing),
        cmocka_unit_test(block_retention_waits_for_the_downsampled_copy),
    };
    log_set_fd(open("/dev/null", O_WRONLY));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
