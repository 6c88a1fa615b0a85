/* Simulates a compactor that is killed repeatedly, on an in-memory file system. The bucket holds
 * blocks from several servers. Over several simulated days, runs stop at a random file operation,
 * power failures drop or tear unsynced data, and the disk fills up.
 *
 *      compactor_sim [--seeds N] [--seed S] [--jobs J]
 *
 * These checks run after each crash:
 *
 * - kept: Every uploaded sample is in a complete block.
 * - readable: Every block that has a meta.json can be read up to its last chunk.
 *
 * These checks run at the end, after runs without faults:
 *
 * - once: No sample is stored twice, and nothing remains of abandoned blocks.
 * - downsampled: The counts in the downsampled blocks add up to the number of source samples. */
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

enum { SERVERS_MAX = 3, BLOCKS_MAX = 30, SERIES = 2, SAMPLES_PER_SERIES = 6, PROCESSES_MAX = 12 };
#define HOUR_MS     INT64_C(3600000)
#define BLOCK_MS    (2 * HOUR_MS)
#define START_MS    (INT64_C(1740787200000)) /* a Saturday at midnight */
#define SAMPLES_MAX (SERVERS_MAX * BLOCKS_MAX * SERIES * SAMPLES_PER_SERIES)

struct sim {
    uint64_t seed;
    bool verbose;
    bool deduplicates; /* The blocks of all servers are merged as replicas. */
    struct rng rng;
    struct memfs *disk;
    struct bucket *bucket;
    size_t servers, blocks;
    int64_t sample_times
        [SAMPLES_MAX]; /* The timestamp of each sample. A sample's value is its index. */
    size_t samples;
    unsigned copies_found[SAMPLES_MAX];
    double downsampled_count;          /* The sum of the counts in the downsampled blocks. */
    double downsampled_source_samples; /* The samples of the raw blocks that those summarize. */
};
static _Thread_local wall_ms now_ms;

static wall_ms now(void)
{
    return now_ms;
}

static bool fail(const struct sim *sim, const char *check, const char *detail)
{
    printf("FAIL %s: %s (seed 0x%llx)\n", check, detail, (unsigned long long)sim->seed);
    return false;
}

/* ---- Uploading blocks ---- */

/* Uploads a server's block for the two-hour period `number`, and records the time of each
 * sample. */
static bool upload_block(struct sim *sim, size_t server, size_t number, struct err *err)
{
    char name[2] = { (char)('a' + server), 0 };
    struct label labels[] = { { STR("cluster"), STR("c") }, { STR("replica"), str_c(name) } };
    struct given_block block = { .labels = { labels, 2 },
                                 .mint = START_MS + (int64_t)number * BLOCK_MS,
                                 .offset_ms = (int64_t)server * 1000,
                                 .step_ms = BLOCK_MS / SAMPLES_PER_SERIES,
                                 .series = SERIES,
                                 .value = (double)sim->samples };
    struct ulid ulid = ulid_new(block.mint + BLOCK_MS, &sim->rng);
    block.maxt = block.mint + BLOCK_MS;
    for (size_t i = 0; i < SERIES * SAMPLES_PER_SERIES; i++)
        sim->sample_times[sim->samples++] =
            block.mint + block.offset_ms + (int64_t)(i % SAMPLES_PER_SERIES) * block.step_ms;
    return give_block(sim->bucket, memfs_fs(sim->disk), &ulid, &block, err);
}

static bool fill_bucket(struct sim *sim)
{
    struct err err = { 0 };
    sim->servers = 1 + rng_below(&sim->rng, SERVERS_MAX);
    sim->blocks = 4 + rng_below(&sim->rng, BLOCKS_MAX - 3);
    for (size_t server = 0; server < sim->servers; server++)
        for (size_t block = 0; block < sim->blocks; block++) {
            const bool is_gap = rng_below(&sim->rng, 12) == 0;
            if (!is_gap && !upload_block(sim, server, block, &err))
                return fail(sim, /*check=*/"set-up", err.text);
        }
    memfs_write_back(sim->disk);
    return true;
}

/* ---- Checking the bucket ---- */

/* Counts each raw sample in copies_found, or adds the counts of a downsampled chunk to
 * downsampled_count. Fails on a raw sample that was never uploaded. */
static bool count_chunk_samples(struct sim *sim, int64_t resolution_ms,
                                const struct chunk_bytes *chunk, struct err *err)
{
    struct columns columns = { 0 };
    struct aggr_chunk aggr;
    struct aggr_part part = { chunk->encoding, chunk->bytes };
    bool downsampled = resolution_ms > 0;
    bool ok = !downsampled || aggr_chunk_decode(chunk->bytes, &aggr, err);
    if (ok && downsampled)
        part = aggr.parts[AGGR_COUNT];
    ok = ok && aggr_part_read(&part, &columns, err);

    /* The value of a raw sample identifies it. */
    for (size_t i = 0; ok && i < columns.n; i++) {
        size_t id = (size_t)columns.v[i];
        if (downsampled)
            sim->downsampled_count += columns.v[i];
        else if (id >= sim->samples || sim->sample_times[id] != columns.t[i])
            ok = err_set(err, ERR_CORRUPT, "a sample was never uploaded");
        else
            sim->copies_found[id]++;
    }
    columns_deinit(&columns);
    return ok;
}

static bool count_block_samples(struct sim *sim, const struct bucket_block *listed, struct err *err)
{
    struct buf dir = { 0 };
    struct arena arena;
    struct index_series series = { 0 };
    struct chunk_bytes bytes;
    buf_printf(&dir, "bucket/%s", listed->ulid.text);
    arena_init(&arena, ARENA_NO_LIMIT);
    struct block *block = block_open(memfs_fs(sim->disk), buf_view(&dir), err);
    struct postings *postings =
        block ? block->index.source.ops->all(&block->index.source, &arena, err) : NULL;
    bool ok = postings != NULL;
    while (ok && postings_next(postings)) {
        ok = index_series_read(&block->index, postings->at, &series, err);
        for (size_t i = 0; ok && i < series.chunks_count; i++)
            ok = segments_chunk(&block->chunks, series.chunks[i].ref, &bytes, err) &&
                 count_chunk_samples(sim, listed->thanos.resolution_ms, &bytes, err);
    }
    index_series_deinit(&series);
    block_release(block);
    arena_deinit(&arena);
    buf_deinit(&dir);
    return ok;
}

/* Returns the sample count of the raw block that has the same sources as a downsampled block. */
static double source_samples_of(const struct bucket_blocks *blocks,
                                const struct bucket_block *downsampled)
{
    for (size_t i = 0; i < blocks->n && downsampled->thanos.resolution_ms > 0; i++) {
        const struct block_meta *meta = &blocks->v[i]->meta;
        if (blocks->v[i]->thanos.resolution_ms == 0 &&
            meta->sources_count == downsampled->meta.sources_count &&
            memcmp(meta->sources, downsampled->meta.sources,
                   meta->sources_count * sizeof *meta->sources) == 0)
            return (double)meta->stats.samples;
    }
    return 0;
}

/* Checks the bucket. If `ended` is set, no marked or partial block may remain, and each sample must
 * occur once. */
static bool check_bucket(struct sim *sim, bool ended)
{
    struct bucket_blocks blocks = { 0 };
    struct err err = { 0 };
    bool ok = bucket_blocks_sync(&blocks, sim->bucket, NULL, NULL, &err) ||
              fail(sim, /*check=*/"readable", err.text);
    memset(sim->copies_found, 0, sizeof sim->copies_found);
    sim->downsampled_count = sim->downsampled_source_samples = 0;
    for (size_t i = 0; ok && i < blocks.n; i++) {
        const struct bucket_block *block = blocks.v[i];
        if (block->state == BLOCK_BROKEN ||
            (ended && (block->state != BLOCK_COMPLETE || block->marked[MARK_DELETION])))
            ok = fail(sim, /*check=*/"once", "a broken, partial or marked block remains");
        else if (block->state == BLOCK_COMPLETE)
            ok = count_block_samples(sim, block, &err) || fail(sim, /*check=*/"readable", err.text);
        sim->downsampled_source_samples += source_samples_of(&blocks, block);
    }

    for (size_t i = 0; ok && i < sim->samples; i++) {
        if (sim->copies_found[i] == 0)
            ok = fail(sim, /*check=*/"kept", "a sample is lost");
        else if (ended && sim->copies_found[i] > 1)
            ok = fail(sim, /*check=*/"once", "a sample is stored twice");
    }
    bucket_blocks_deinit(&blocks);
    return ok;
}

/* ---- Compactor runs ---- */

/* Runs one round of a new compactor. The uploaded blocks are all valid, so a quarantined group
 * counts as a failure. */
static bool run_compactor(struct sim *sim, int64_t delete_delay_ms, struct err *err)
{
    static const struct str replica[] = { STR_INIT("replica") };
    const struct compactor_options options = {
        .bucket = sim->bucket,
        .fs = memfs_fs(sim->disk),
        .dir = STR("work"),
        .now = now,
        .seed = rng_u64(&sim->rng),
        .replica_labels = { replica, sim->deduplicates },
        .vertical = sim->deduplicates,
        .downsamples = true,
        .level_max = 4,
        .delete_delay_ms = delete_delay_ms,
        .filter = { .mint = INT64_MIN, .maxt = INT64_MAX },
    };

    struct compactor *compactor = compactor_new(&options);
    bool ok = compactor_round(compactor, err);
    if (ok && compactor_quarantined_count(compactor))
        ok = err_set(err, ERR_CORRUPT, "a group was set aside");
    compactor_free(compactor);
    return ok;
}

/* Runs one compactor process, which may stop at any file operation or run out of disk space. */
static bool run_faulty_process(struct sim *sim)
{
    struct memfs_faults faults = { 0 };
    struct err err = { 0 };
    switch (rng_below(&sim->rng, 8)) {
    case 0:
        faults.capacity_bytes = memfs_bytes(sim->disk) + rng_below(&sim->rng, 20000);
        break;
    case 1:
        faults.fail_write_at = 1 + rng_below(&sim->rng, 300);
        faults.fail_write_keep = rng_below(&sim->rng, 100);
        break;
    default:
        faults.stop_after_ops = 1 + rng_below(&sim->rng, rng_below(&sim->rng, 4) ? 300 : 5000);
    }
    memfs_set_faults(sim->disk, &faults);

    const int64_t delete_delay_ms = rng_below(&sim->rng, 3) ? 48 * HOUR_MS : 0;
    bool ok = run_compactor(sim, delete_delay_ms, &err);
    if (sim->verbose)
        printf("%s\n", ok ? "a whole round" : err.text);
    if (!ok && err.code == ERR_CORRUPT)
        return fail(sim, /*check=*/"readable", err.text);

    if (rng_below(&sim->rng, 3) == 0)
        memfs_write_back(sim->disk); /* Only the process dies, so its writes survive. */
    memfs_crash(sim->disk, rng_below(&sim->rng, 2) ? &sim->rng : NULL);
    now_ms += (int64_t)rng_below(&sim->rng, 30) * HOUR_MS;
    return check_bucket(sim, /*ended=*/false);
}

/* Runs the compactor four times without faults, and then checks the final bucket. The runs are 50
 * hours apart, so that the 48-hour deletion delay passes between them. */
static bool run_without_faults(struct sim *sim)
{
    struct err err = { 0 };
    for (int i = 0; i < 4; i++) {
        if (!run_compactor(sim, /*delete_delay_ms=*/48 * HOUR_MS, &err))
            return fail(sim, /*check=*/"ends", err.text);
        now_ms += 50 * HOUR_MS;
    }
    if (!check_bucket(sim, /*ended=*/true))
        return false;
    if (sim->verbose)
        printf("%zu samples, %.0f in downsampled blocks\n", sim->samples, sim->downsampled_count);
    return sim->downsampled_count == sim->downsampled_source_samples ||
           fail(sim, /*check=*/"downsampled", "counts do not add up to the samples");
}

static bool simulate(uint64_t seed, bool verbose)
{
    struct sim *sim = MEM_NEW(struct sim);
    sim->seed = seed;
    sim->verbose = verbose;
    rng_seed(&sim->rng, seed);
    sim->deduplicates = rng_below(&sim->rng, 2);
    sim->disk = memfs_new();
    sim->bucket = bucket_in_dir(memfs_fs(sim->disk), STR("bucket"));
    now_ms = START_MS + BLOCKS_MAX * BLOCK_MS + HOUR_MS;
    bool ok = fill_bucket(sim);
    for (uint64_t i = 0, processes = 1 + rng_below(&sim->rng, PROCESSES_MAX); ok && i < processes;
         i++)
        ok = run_faulty_process(sim);
    ok = ok && run_without_faults(sim);
    bucket_free(sim->bucket);
    memfs_free(sim->disk);
    mem_free(sim);
    return ok;
}

int main(int argc, char **argv)
{
    if (!getenv("LOG"))
        log_set_fd(open("/dev/null", O_WRONLY));
    return seeds_main(argc, argv, "compactor_sim", 200, simulate);
}
