/* Runs one job: it downloads blocks, merges or downsamples them, and uploads the result.
 * The upload is always complete before a source block is marked for deletion.
 *
 * T1: The cause of a failure determines what follows. After a bucket or disk error, the next round
 * retries the group. If the blocks are at fault, the group is quarantined. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "longterm/compact/plan.h"
#include "longterm/downsample/downsample.h"
#include "tsdb/block/compact.h"
#include "tsdb/block/file.h"
#include "tsdb/block/penalty.h"

/* How long a group may start compactions before the bucket is listed again. */
#define TIME_SLICE_MS 10000

/* The local state of one compaction or downsampling. */
struct work {
    struct job *job;
    struct compactor *compactor;
    const struct block_group *group;
    struct bucket_block *const *inputs;
    size_t inputs_count;
    struct path dir;       /* The working directory. */
    struct path path;      /* The buffer of block_dir(). */
    struct block **blocks; /* The inputs, once they are downloaded and opened. */
};

/* Creates the empty working directory <dir>/<kind>/<block or group>. The caller must call
 * work_end() even after a failure. */
static bool work_begin(struct work *work, const char *kind, struct err *err)
{
    struct fs *fs = work->compactor->options.fs;
    struct str name = name_of(work->group, work->job->block);
    struct str dir = path_set(&work->dir, "%.*s/%s/%.*s", STR_ARG(work->compactor->options.dir),
                              kind, STR_ARG(name));
    work->blocks = mem_alloc_array(work->inputs_count, sizeof(struct block *));
    return fs_remove_tree(fs, dir, err) && fs_mkdir_all(fs, dir, err);
}

static void work_end(struct work *work)
{
    struct err ignored;
    for (size_t i = 0; i < work->inputs_count; i++)
        block_release(work->blocks[i]);

    /* If the removal fails, the next job of this group repeats it. */
    (void)!fs_remove_tree(work->compactor->options.fs, buf_view(&work->dir.text), &ignored);
    mem_free(work->blocks);
    path_deinit(&work->dir);
    path_deinit(&work->path);
}

static struct str block_dir(struct work *work, const struct ulid *ulid)
{
    return path_set(&work->path, "%.*s/%s", STR_ARG(buf_view(&work->dir.text)), ulid->text);
}

/* Downloads and opens the input blocks. */
static bool download_inputs(struct work *work, struct err *err)
{
    struct fs *fs = work->compactor->options.fs;
    for (size_t i = 0; i < work->inputs_count; i++) {
        /* A placeholder from the backlog cannot be downloaded. */
        ASSERT(work->inputs[i]->state == BLOCK_COMPLETE);
        const struct ulid *ulid = &work->inputs[i]->ulid;
        if (is_stopped(work->compactor, err) ||
            !bucket_block_download(work->compactor->options.bucket, ulid, fs, block_dir(work, ulid),
                                   err))
            return false;

        work->blocks[i] = block_open(fs, block_dir(work, ulid), err);
        if (!work->blocks[i]) {
            work->job->corrupt =
                err->code == ERR_CORRUPT || err->code == ERR_INVALID || err->code == ERR_NOT_FOUND;
            return false;
        }

        /* Release the pages that were read to verify the index checksums. */
        file_map_evict(&work->blocks[i]->index_file, 0, UINT64_MAX);
    }
    return true;
}

/* Writes the merged block. Sets *written to false if it would have no samples. */
static bool write_output(struct work *work, struct block_meta *meta,
                         const struct compact_options *options, bool *written, struct err *err)
{
    if (compact_blocks_with(work->compactor->options.fs, buf_view(&work->dir.text), work->blocks,
                            work->inputs_count, meta, options, written, err))
        return true;
    work->job->corrupt = err->code == ERR_CORRUPT || err->code == ERR_INVALID;
    return false;
}

static bool upload_output(struct work *work, const struct block_meta *meta, struct labels labels,
                          int64_t resolution_ms, struct err *err)
{
    const struct thanos_meta thanos = { .labels = labels,
                                        .resolution_ms = resolution_ms,
                                        .source = STR("compactor"),
                                        .series_max_bytes = (int64_t)meta->stats.series_bytes_max,
                                        .chunk_max_bytes = (int64_t)meta->stats.chunk_bytes_max,
                                        .rewrites = STR_EMPTY,
                                        .extensions = STR_EMPTY };
    return bucket_block_upload(
        work->compactor->options.bucket, work->compactor->options.fs, block_dir(work, &meta->ulid),
        &thanos, work->compactor->options.hashes, work->compactor->options.now(), err);
}

/* ---- compaction ---- */

/* Marks the inputs for deletion, or only those without samples, and sets *count to their number. */
static bool mark_sources(struct work *work, bool only_empty, size_t *count, struct err *err)
{
    *count = 0;
    for (size_t i = 0; i < work->inputs_count; i++) {
        if (only_empty && work->inputs[i]->meta.stats.samples > 0)
            continue;
        if (!compactor_mark_block(work->compactor, &work->inputs[i]->ulid, MARK_DELETION,
                                  /*reason=*/"", STR(MARK_DETAILS_SOURCE), err))
            return false;
        ++*count;
    }
    return true;
}

static void count_by_resolution(struct metric_vec *by_resolution, int64_t resolution_ms)
{
    struct buf text = { 0 };
    buf_i64(&text, resolution_ms);
    const struct str resolution = buf_view(&text);
    counter_add_shared(metric_vec_counter(by_resolution, &resolution), 1);
    buf_deinit(&text);
}

/* Merges the inputs into one block, uploads it, and marks the inputs for deletion. `vertical`
 * means that they overlap. The caller must call work_end(). */
static bool compact_inputs(struct work *work, bool vertical, struct err *err)
{
    ASSERT(!vertical || work->compactor->options.vertical); /* G2 */
    struct compactor *compactor = work->compactor;
    const struct compact_options options = { .merge =
                                                 compactor->options.penalty ? penalty_merge : NULL,
                                             .keeps_all = true,
                                             .stop = &compactor->stopped };
    struct ulid ulid = ulid_new(compactor->options.now(), &work->job->rng);
    struct block_meta meta = { 0 };
    bool written = false;
    size_t marked;

    bool ok = work_begin(work, "compact", err) && download_inputs(work, err);
    if (ok)
        compact_meta(work->blocks, work->inputs_count, &ulid, &meta);

    /* The downloaded meta.json of an input may list no sources. bucket_blocks_sync() has made such
     * a block its own source, which the output must list too. */
    for (size_t i = 0; ok && i < work->inputs_count; i++)
        for (size_t k = 0; k < work->inputs[i]->meta.sources_count; k++)
            block_meta_add_source(&meta, &work->inputs[i]->meta.sources[k]);

    ok = ok && write_output(work, &meta, &options, &written, err);
    if (ok && written)
        ok = upload_output(work, &meta, work->group->labels, work->group->resolution_ms, err);

    /* G1: without an output, only the empty inputs may be deleted. */
    ok = ok && mark_sources(work, /*only_empty=*/!written, &marked, err);
    if (ok && !written && marked == 0) {
        work->job->corrupt = true;
        ok = err_set(err, ERR_CORRUPT, "compacting non-empty blocks produced no samples");
    }

    if (ok && written) {
        count_by_resolution(compactor->stats.compactions, work->group->resolution_ms);
        if (vertical)
            count_by_resolution(compactor->stats.vertical_compactions, work->group->resolution_ms);
        log_info("Compacted blocks in the bucket into a new block", LOG_CSTR("new", ulid.text),
                 LOG_INT("sources", work->inputs_count),
                 LOG_STR("group", buf_view(&work->group->key)),
                 LOG_INT("samples", meta.stats.samples), LOG_BOOL("overlapping_blocks", vertical));
    }
    block_meta_deinit(&meta);
    return ok;
}

static bool check_distinct_sources(const struct plan *plan, struct err *err)
{
    for (size_t i = 0; i < plan->n; i++)
        for (size_t k = 0; k < i; k++)
            for (size_t source = 0; source < plan->v[i]->meta.sources_count; source++)
                if (block_meta_has_source(&plan->v[k]->meta, &plan->v[i]->meta.sources[source]))
                    return err_set(err, ERR_CONFLICT, "blocks %s and %s both come from %s",
                                   plan->v[k]->ulid.text, plan->v[i]->ulid.text,
                                   plan->v[i]->meta.sources[source].text);
    return true;
}

/* Fails if blocks overlap or share a source while vertical compaction is disabled. An operator
 * must then decide which block is correct. */
static bool check_no_conflict(const struct compactor *compactor, const struct block_group *group,
                              const struct plan *plan, struct err *err)
{
    const struct bucket_block *a, *b;
    if (compactor->options.vertical)
        return true;
    if (!plan_overlap(group->v, group->n, &a, &b))
        return check_distinct_sources(plan, err);
    return err_set(err, ERR_CONFLICT, "blocks overlap: %s (%lld to %lld) and %s (%lld to %lld)",
                   a->ulid.text, (long long)a->meta.mint, (long long)a->meta.maxt, b->ulid.text,
                   (long long)b->meta.mint, (long long)b->meta.maxt);
}

/* Adds no-compact marks to overlapping downsampled blocks, because aggregates cannot be merged. */
static bool exclude_aggregates(struct compactor *compactor, const struct plan *plan,
                               struct err *err)
{
    ASSERT(compactor->options.vertical); /* G2 */
    for (size_t i = 0; i < plan->n; i++)
        if (!compactor_mark_block(compactor, &plan->v[i]->ulid, MARK_NO_COMPACT,
                                  "downsample-vertical-compaction",
                                  STR("downsampled blocks overlap"), err))
            return false;
    return true;
}

static bool run_plan(struct work *work, const struct plan *plan, struct err *err)
{
    ASSERT((plan->kind == PLAN_NOTHING) == (plan->n == 0));
    work->inputs = plan->v;
    work->inputs_count = plan->n;
    if (plan->kind == PLAN_NOTHING)
        return true;
    if (plan->kind == PLAN_TOO_BIG)
        return compactor_mark_block(
            work->compactor, &plan->v[0]->ulid, MARK_NO_COMPACT, "index-size-exceeding",
            STR("the index of the compacted block could become too big"), err);
    if (plan->kind == PLAN_OVERLAP && work->group->resolution_ms > 0)
        return exclude_aggregates(work->compactor, plan, err);

    counter_add_shared(&work->compactor->stats.runs_started, 1);
    bool ok = compact_inputs(work, plan->kind == PLAN_OVERLAP, err);
    work_end(work);
    if (ok)
        counter_add_shared(&work->compactor->stats.runs_completed, 1);
    return ok;
}

/* Returns whether the plan can run without listing the bucket again, that is, whether it is a
 * compaction that needs no newly created block. */
static bool can_follow(const struct plan *plan)
{
    for (size_t i = 0; i < plan->n; i++)
        if (plan->v[i]->state != BLOCK_COMPLETE)
            return false;
    return plan->kind == PLAN_COMPACT;
}

void compactor_job_compact(struct job *job)
{
    ASSERT(job->block == NULL);
    const struct compactor *compactor = job->compactor;
    const struct block_group *group = job->group;
    const struct plan_options options = { .level_max = compactor->options.level_max,
                                          .index_bytes_max = compactor->options.index_bytes_max };
    const wall_ms until = compactor->options.now() + TIME_SLICE_MS;
    struct plan plan = plan_next(group->v, group->n, &options);
    /* The backlog is a copy of the group in which finished compactions are replaced by
     * placeholders. It allows planning the next one without listing the bucket. */
    struct backlog backlog;
    backlog_init(&backlog, group);

    do {
        struct work work = { .job = job, .compactor = job->compactor, .group = group };
        job->corrupt = !check_no_conflict(compactor, group, &plan, &job->err);
        job->ok = !job->corrupt && run_plan(&work, &plan, &job->err);
        job->plan_again |= job->ok && plan.kind != PLAN_NOTHING;
        if (!job->ok || plan.kind != PLAN_COMPACT)
            break;

        backlog_simulate(&backlog, &plan);
        mem_free(plan.v);
        plan = plan_next(backlog.v, backlog.n, &options);
    } while (can_follow(&plan) && compactor->options.now() < until);

    backlog_deinit(&backlog);
    mem_free(plan.v);
}

/* ---- downsampling ---- */

/* Uploads a copy of the input at the resolution to_ms. If the copy would be empty, the input
 * gets a no-downsample mark instead, so that later rounds do not try again. */
static bool downsample_input(struct work *work, int64_t to_ms, struct err *err)
{
    ASSERT(to_ms > work->group->resolution_ms);
    struct compactor *compactor = work->compactor;
    struct downsampler downsampler = { .from_ms = work->group->resolution_ms, .to_ms = to_ms };
    const struct compact_options options = { .rewrite = downsample_series,
                                             .arg = &downsampler,
                                             .stop = &compactor->stopped };
    struct block_meta meta;
    bool written = false;
    block_meta_copy(&work->inputs[0]->meta,
                    &meta); /* The result has the same sources and time range. */
    meta.ulid = ulid_new(compactor->options.now(), &work->job->rng);

    bool ok = work_begin(work, "downsample", err) && download_inputs(work, err) &&
              write_output(work, &meta, &options, &written, err) &&
              (!written || upload_output(work, &meta, work->group->labels, to_ms, err));

    if (ok && written)
        log_info("Created downsampled copy of block", LOG_CSTR("from", work->inputs[0]->ulid.text),
                 LOG_CSTR("to", meta.ulid.text), LOG_INT("resolution", to_ms));
    if (ok && !written)
        ok = compactor_mark_block(compactor, &work->inputs[0]->ulid, MARK_NO_DOWNSAMPLE, "manual",
                                  STR("nothing is left of it when it is downsampled"), err);

    downsampler_deinit(&downsampler);
    block_meta_deinit(&meta);
    work_end(work);
    return ok;
}

void compactor_job_downsample(struct job *job)
{
    struct work work = { .job = job,
                         .compactor = job->compactor,
                         .group = job->group,
                         .inputs = &job->block,
                         .inputs_count = 1 };
    job->ok = downsample_input(&work, job->to_ms, &job->err);
    count_by_resolution(job->ok ? job->compactor->stats.downsamples
                                : job->compactor->stats.downsample_failures,
                        job->to_ms);
}

/* ---- jobs ---- */

void compactor_clear_work_dirs(struct compactor *compactor)
{
    static const char *const kinds[] = { "compact", "downsample" };
    struct err err;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        struct str path = PATH("%.*s/%s", STR_ARG(compactor->options.dir), kinds[i]);
        if (!fs_remove_tree(compactor->options.fs, path, &err))
            log_warn("Failed to remove working directory of the compactor", LOG_STR("dir", path),
                     LOG_ERR(&err));
    }
}

struct job compactor_job_for(struct compactor *compactor, const struct block_group *group,
                             struct bucket_block *block)
{
    ASSERT(!block || block->thanos.resolution_ms == group->resolution_ms);
    struct job job = { .compactor = compactor, .group = group, .block = block };
    rng_seed(&job.rng, rng_u64(&compactor->rng));
    return job;
}
