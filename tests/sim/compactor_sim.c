/* Simulates a compactor that is killed repeatedly, on an in-memory file system. The bucket holds
 * blocks from several servers. Over several simulated days, runs stop at a random file operation,
 * power failures drop or tear unsynced data, and the disk fills up.
 *
 *      compactor_sim [--seeds N] [--seed S] [--jobs J]
 *
 * These checks run after each crash:
 *
 * - kept: Every uploaded sample is in a complete block.
 * - whole: Every block that has a meta.json can be read up to its last chunk.
 *
 * These checks run at the end, after runs without faults:
 *
 * - once: No sample is stored twice, and nothing remains of abandoned blocks.
 * - coarse: The counts in the downsampled blocks add up to the number of source samples. */
#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "lib/block_fixture.h"
#include "lib/memfs.h"
#include "lib/seeds.h"
#include "longterm/compact/compactor.h"
#include "tsdb/block/block.h"
#include "tsdb/block/chunkenc/aggr.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

enum { SERVERS_MAX = 3, BLOCKS_MAX = 30, SERIES = 2, POINTS = 6, LIVES_MAX = 12 };
#define HOUR_MS     INT64_C(3600000)
#define BLOCK_MS    (2 * HOUR_MS)
#define START_MS    (INT64_C(1740787200000)) /* a Saturday at midnight */
#define SAMPLES_MAX (SERVERS_MAX * BLOCKS_MAX * SERIES * POINTS)

struct sim {
    uint64_t seed;
    bool verbose, replicas;
    bool forgets; /* The second series of each block may be deleted once it is two days old. */
    struct rng rng;
    struct memfs *disk;
    struct bucket *bucket;
    size_t servers, blocks;
    int64_t times[SAMPLES_MAX]; /* The timestamp of each sample. A sample's value is its index. */
    size_t samples;
    unsigned seen[SAMPLES_MAX];
    double counted,
        stood_for; /* by downsampled blocks, and samples of those that they were made of */
};
static _Thread_local wall_ms now_ms;

static wall_ms now(void)
{
    return now_ms;
}

static bool fail(const struct sim *s, const char *what, const char *why)
{
    printf("FAIL %s: %s (seed 0x%llx)\n", what, why, (unsigned long long)s->seed);
    return false;
}

/* ---- Uploading blocks ---- */

static bool upload_block(struct sim *s, size_t server, size_t number, struct err *err)
{
    char name[2] = { (char)('a' + server), 0 };
    struct label labels[] = { { STR("cluster"), STR("c") }, { STR("replica"), str_c(name) } };
    struct given_block g = { .labels = { labels, 2 },
                             .mint = START_MS + (int64_t)number * BLOCK_MS,
                             .offset_ms = (int64_t)server * 1000,
                             .step_ms = BLOCK_MS / POINTS,
                             .series = SERIES,
                             .value = (double)s->samples };
    struct ulid u = ulid_new(g.mint + BLOCK_MS, &s->rng);
    g.maxt = g.mint + BLOCK_MS;
    for (size_t i = 0; i < SERIES * POINTS; i++)
        s->times[s->samples++] = g.mint + g.offset_ms + (int64_t)(i % POINTS) * g.step_ms;
    return give_block(s->bucket, memfs_fs(s->disk), &u, &g, err);
}

static bool fill(struct sim *s)
{
    struct err err = { 0 };
    s->servers = 1 + rng_below(&s->rng, SERVERS_MAX);
    s->blocks = 4 + rng_below(&s->rng, BLOCKS_MAX - 3);
    for (size_t i = 0; i < s->servers; i++)
        for (size_t k = 0; k < s->blocks; k++)
            if (rng_below(&s->rng, 12) &&
                !upload_block(s, i, k, &err)) /* with a gap now and then */
                return fail(s, "set-up", err.text);
    memfs_write_back(s->disk);
    return true;
}

/* ---- Checking the bucket ---- */

static bool see_chunk(struct sim *s, int64_t resolution_ms, const struct chunk_bytes *c,
                      struct err *err)
{
    struct columns columns = { 0 };
    struct aggr_chunk aggr;
    struct aggr_part part = { c->encoding, c->bytes };
    bool coarse = resolution_ms > 0;
    bool ok = !coarse || aggr_chunk_decode(c->bytes, &aggr, err);
    if (ok && coarse)
        part = aggr.parts[AGGR_COUNT];
    ok = ok && aggr_part_read(&part, &columns, err);
    for (size_t i = 0; ok && i < columns.n; i++) {
        size_t id = (size_t)columns.v[i];
        if (coarse)
            s->counted += columns.v[i];
        else if (id >= s->samples || s->times[id] != columns.t[i])
            ok = err_set(err, ERR_CORRUPT, "a sample that nobody wrote");
        else
            s->seen[id]++;
    }
    columns_deinit(&columns);
    return ok;
}

static bool see_block(struct sim *s, const struct bucket_block *b, struct err *err)
{
    struct buf dir = { 0 };
    struct arena a;
    struct index_series series = { 0 };
    struct chunk_bytes bytes;
    buf_printf(&dir, "bucket/%s", b->ulid.text);
    arena_init(&a, ARENA_NO_LIMIT);
    struct block *block = block_open(memfs_fs(s->disk), buf_view(&dir), err);
    struct postings *p = block ? block->index.source.ops->all(&block->index.source, &a, err) : NULL;
    bool ok = p != NULL;
    while (ok && postings_next(p)) {
        ok = index_series_read(&block->index, p->at, &series, err);
        for (size_t i = 0; ok && i < series.chunks_count; i++)
            ok = segments_chunk(&block->chunks, series.chunks[i].ref, &bytes, err) &&
                 see_chunk(s, b->thanos.resolution_ms, &bytes, err);
    }
    index_series_deinit(&series);
    block_release(block);
    arena_deinit(&a);
    buf_deinit(&dir);
    return ok;
}

/* Returns the sample count of the raw block that has the same sources as a downsampled block. */
static double samples_behind(const struct bucket_blocks *all, const struct bucket_block *coarse)
{
    for (size_t i = 0; i < all->n && coarse->thanos.resolution_ms > 0; i++) {
        const struct block_meta *m = &all->v[i]->meta;
        if (all->v[i]->thanos.resolution_ms == 0 &&
            m->sources_count == coarse->meta.sources_count &&
            memcmp(m->sources, coarse->meta.sources, m->sources_count * sizeof *m->sources) == 0)
            return (double)m->stats.samples;
    }
    return 0;
}

static bool may_go(const struct sim *s, size_t sample)
{
    return s->forgets && sample / POINTS % SERIES == 1;
}

/* Checks the bucket. If `ended` is set, no marked or partial block may remain, and each sample must
 * occur once. */
static bool check(struct sim *s, bool ended)
{
    struct bucket_blocks all = { 0 };
    struct err err = { 0 };
    bool ok = bucket_blocks_sync(&all, s->bucket, NULL, NULL, &err) || fail(s, "whole", err.text);
    memset(s->seen, 0, sizeof s->seen);
    s->counted = s->stood_for = 0;
    for (size_t i = 0; ok && i < all.n; i++) {
        const struct bucket_block *b = all.v[i];
        if (b->state == BLOCK_BROKEN ||
            (ended && (b->state != BLOCK_COMPLETE || b->marked[MARK_DELETION])))
            ok = fail(s, "once", "something is left that should have gone");
        else if (b->state == BLOCK_COMPLETE)
            ok = see_block(s, b, &err) || fail(s, "whole", err.text);
        s->stood_for += samples_behind(&all, b);
    }
    for (size_t i = 0; ok && i < s->samples; i++)
        if ((s->seen[i] == 0 && !may_go(s, i)) || (ended && s->seen[i] > 1))
            ok = fail(s, s->seen[i] ? "once" : "kept",
                      s->seen[i] ? "a sample is there twice" : "a sample is lost");
    bucket_blocks_deinit(&all);
    return ok;
}

/* ---- Compactor runs ---- */

static bool round_of(struct sim *s, int64_t delay_ms, struct err *err)
{
    static const struct str replica[] = { STR_INIT("replica") };
    struct matcher second;
    if (!matcher_init(&second, MATCH_EQ, STR("n"), STR("1"), err))
        return false;
    const struct series_retention rule = { .text = STR("second"),
                                           .matchers = { &second, 1 },
                                           .keep_ms = 48 * HOUR_MS };
    const struct compactor_options o = {
        .series_retention = &rule,
        .series_retention_count = s->forgets,
        .bucket = s->bucket,
        .fs = memfs_fs(s->disk),
        .dir = STR("work"),
        .now = now,
        .seed = rng_u64(&s->rng),
        .replica_labels = { replica, s->replicas },
        .vertical = s->replicas,
        .downsamples = true,
        .level_max = 4,
        .delete_delay_ms = delay_ms,
        .filter = { .mint = INT64_MIN, .maxt = INT64_MAX },
    };
    struct compactor *c = compactor_new(&o);
    bool ok = compactor_round(c, err);
    matcher_deinit(&second);
    if (ok && compactor_quarantined_count(c))
        ok = err_set(err, ERR_CORRUPT, "a group was set aside");
    compactor_free(c);
    return ok;
}

/* Runs one compactor process, which may stop at any file operation or run out of disk space. */
static bool live(struct sim *s)
{
    struct memfs_faults f = { 0 };
    struct err err = { 0 };
    switch (rng_below(&s->rng, 8)) {
    case 0:
        f.capacity_bytes = memfs_bytes(s->disk) + rng_below(&s->rng, 20000);
        break;
    case 1:
        f.fail_write_at = 1 + rng_below(&s->rng, 300);
        f.fail_write_keep = rng_below(&s->rng, 100);
        break;
    default:
        f.stop_after_ops = 1 + rng_below(&s->rng, rng_below(&s->rng, 4) ? 300 : 5000);
    }
    memfs_set_faults(s->disk, &f);
    bool ok = round_of(s, rng_below(&s->rng, 3) ? 48 * HOUR_MS : 0, &err);
    if (s->verbose)
        printf("%s\n", ok ? "a whole round" : err.text);
    if (!ok && err.code == ERR_CORRUPT)
        return fail(s, "whole", err.text);
    if (rng_below(&s->rng, 3) == 0)
        memfs_write_back(s->disk); /* Only the process dies, so its writes survive. */
    memfs_crash(s->disk, rng_below(&s->rng, 2) ? &s->rng : NULL);
    now_ms += (int64_t)rng_below(&s->rng, 30) * HOUR_MS;
    return check(s, false);
}

/* Runs the compactor without faults, days apart, until the bucket stops changing. */
static bool finish(struct sim *s)
{
    struct err err = { 0 };
    for (int i = 0; i < 4; i++) {
        if (!round_of(s, 48 * HOUR_MS, &err))
            return fail(s, "ends", err.text);
        now_ms += 50 * HOUR_MS;
    }
    if (!check(s, true))
        return false;
    if (s->verbose)
        printf("%zu samples, %.0f in downsampled blocks\n", s->samples, s->counted);
    return s->forgets || s->counted == s->stood_for ||
           fail(s, "coarse", "counts do not add up to the samples");
}

static bool simulate(uint64_t seed, bool verbose)
{
    struct sim *s = MEM_NEW(struct sim);
    s->seed = seed;
    s->verbose = verbose;
    rng_seed(&s->rng, seed);
    s->replicas = rng_below(&s->rng, 2);
    s->forgets = rng_below(&s->rng, 3) == 0;
    s->disk = memfs_new();
    s->bucket = bucket_in_dir(memfs_fs(s->disk), STR("bucket"));
    now_ms = START_MS + BLOCKS_MAX * BLOCK_MS + HOUR_MS;
    bool ok = fill(s);
    for (uint64_t i = 0, lives = 1 + rng_below(&s->rng, LIVES_MAX); ok && i < lives; i++)
        ok = live(s);
    ok = ok && finish(s);
    bucket_free(s->bucket);
    memfs_free(s->disk);
    mem_free(s);
    return ok;
}

int main(int argc, char **argv)
{
    if (!getenv("LOG"))
        log_set_fd(open("/dev/null", O_WRONLY));
    return seeds_main(argc, argv, "compactor_sim", 200, simulate);
}
