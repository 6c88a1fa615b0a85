/* Runs a round of the compactor: it compacts until no work is left, downsamples, applies retention
 * and cleans up.
 *
 * - R1: Jobs change the bucket, so each pass over the groups begins by listing it again. Only the
 *   quarantine carries over.
 * - R2: In one pass, a group runs one compaction, or as many as start within a few seconds. No
 *   group waits for the backlog of another, and the bucket is not listed after every small
 *   compaction. */
#include "longterm/compact/compactor_int.h"

#include "base/mem.h"
#include "longterm/compact/plan.h"

const struct metric_desc compactor_metrics[] = {
    METRIC(GAUGE, struct compactor_stats, halted, "thanos_compact_halted",
           "1 while any group or block is quarantined. The compactor continues with the other "
           "groups."),
    METRIC(GAUGE, struct compactor_stats, delete_delay, "thanos_delete_delay_seconds",
           "Value of --delete-delay."),
    METRIC(GAUGE, struct compactor_stats, todo_compactions, "thanos_compact_todo_compactions",
           "Compaction jobs in the current backlog."),
    METRIC(GAUGE, struct compactor_stats, todo_compaction_blocks,
           "thanos_compact_todo_compaction_blocks",
           "Input blocks of the compaction jobs in the current backlog."),
    METRIC(GAUGE, struct compactor_stats, todo_downsamples, "thanos_compact_todo_downsample_blocks",
           "Blocks that still lack their downsampled copy."),
    METRIC(GAUGE, struct compactor_stats, todo_deletions, "thanos_compact_todo_deletion_blocks",
           "Blocks past their retention that have no deletion mark yet."),
    METRIC(COUNTER, struct compactor_stats, syncs, "thanos_blocks_meta_syncs_total",
           "Scans of the bucket for block metadata."),
    METRIC(COUNTER, struct compactor_stats, sync_failures, "thanos_blocks_meta_sync_failures_total",
           "Scans of the bucket for block metadata that ended in an error."),
    METRIC(COUNTER, struct compactor_stats, retries, "thanos_compact_retries_total",
           "Compactor operations that hit a temporary error and will be tried again."),
    METRIC(COUNTER, struct compactor_stats, iterations, "thanos_compact_iterations_total",
           "Passes over the bucket that completed without an error."),
    METRIC(COUNTER, struct compactor_stats, cleanups, "thanos_compact_block_cleanup_loops_total",
           "Completed sweeps for marked blocks and abandoned uploads."),
    METRIC(COUNTER, struct compactor_stats, partial_removals,
           "thanos_compact_aborted_partial_uploads_deletion_attempts_total",
           "Attempts to remove the files of an abandoned upload."),
    METRIC(COUNTER, struct compactor_stats, blocks_cleaned, "thanos_compact_blocks_cleaned_total",
           "Blocks that the compactor removed from the bucket."),
    METRIC(COUNTER, struct compactor_stats, cleanup_failures,
           "thanos_compact_block_cleanup_failures_total",
           "Attempts to remove a block from the bucket that ended in an error."),
    METRIC(COUNTER, struct compactor_stats, garbage,
           "thanos_compact_garbage_collected_blocks_total",
           "Blocks that got a deletion mark because another block contains their data."),
    METRIC(COUNTER, struct compactor_stats, runs_started,
           "thanos_compact_group_compaction_runs_started_total", "Compaction jobs started."),
    METRIC(COUNTER, struct compactor_stats, runs_completed,
           "thanos_compact_group_compaction_runs_completed_total",
           "Compaction jobs that finished without an error."),
    METRIC(COUNTER, struct compactor_stats, run_failures,
           "thanos_compact_group_compactions_failures_total",
           "Compaction jobs that ended in an error."),
    METRIC_VEC(COUNTER, struct compactor_stats, compactions,
               "thanos_compact_group_compactions_total",
               "Compaction jobs that wrote a block, by resolution.", "resolution"),
    METRIC_VEC(COUNTER, struct compactor_stats, vertical_compactions,
               "thanos_compact_group_vertical_compactions_total",
               "Compaction jobs that merged blocks with overlapping time ranges, by resolution.",
               "resolution"),
    METRIC_VEC(COUNTER, struct compactor_stats, marked, "thanos_compact_blocks_marked_total",
               "Marks that the compactor put on blocks, by kind and reason.", "marker,reason"),
    METRIC_VEC(COUNTER, struct compactor_stats, downsamples, "thanos_compact_downsample_total",
               "Downsampling jobs, by resolution.", "resolution"),
    METRIC_VEC(COUNTER, struct compactor_stats, downsample_failures,
               "thanos_compact_downsample_failures_total",
               "Downsampling jobs that ended in an error, by resolution.", "resolution"),
    METRIC_VEC(GAUGE, struct compactor_stats, quarantined, "tocsin_compact_quarantined",
               "1 for each group or block that is quarantined until its blocks change. The log "
               "gives the reason.",
               "what"),
};
const size_t compactor_metrics_count = ARRAY_LEN(compactor_metrics);

struct compactor *compactor_new(const struct compactor_options *options)
{
    struct compactor *compactor = MEM_NEW(struct compactor);
    compactor->options = *options;
    atomic_init(&compactor->stopped, false);
    rng_seed(&compactor->rng, options->seed);
    metric_stats_init(compactor_metrics, compactor_metrics_count, &compactor->stats);
    gauge_set(&compactor->stats.delete_delay, (double)options->delete_delay_ms / 1000);
    return compactor;
}

void compactor_free(struct compactor *compactor)
{
    if (!compactor)
        return;
    block_groups_deinit(&compactor->groups);
    bucket_blocks_deinit(&compactor->all);
    quarantine_deinit(compactor);
    metric_stats_deinit(compactor_metrics, compactor_metrics_count, &compactor->stats);
    mem_free(compactor);
}

void compactor_stop(struct compactor *compactor)
{
    atomic_store(&compactor->stopped, true);
}

struct compactor_stats *compactor_stats(struct compactor *compactor)
{
    return &compactor->stats;
}

/* ---- jobs of a pass ---- */

struct jobs {
    struct job *v;
    size_t n, capacity;
    void (*step)(struct job *j);
};

static void add_job(struct jobs *jobs, const struct job *job)
{
    MEM_RESERVE(jobs->v, jobs->capacity, jobs->n + 1);
    jobs->v[jobs->n++] = *job;
}

static void run_one(void *arg, size_t i)
{
    const struct jobs *jobs = arg;
    struct job *job = &jobs->v[i];
    if (!is_stopped(job->compactor, &job->err))
        jobs->step(job);
}

/* Runs the jobs, handles their results and frees the list. Sets *more if a job changed its group.
 * Fails only with ERR_CANCELLED. */
static bool run_jobs(struct compactor *compactor, struct jobs *jobs, bool *more, struct err *err)
{
    bool ok = true;
    if (compactor->options.workers && jobs->n > 1)
        compactor->options.workers(compactor->options.workers_arg, jobs->n, run_one, jobs);
    else
        for (size_t i = 0; i < jobs->n; i++)
            run_one(jobs, i);

    for (size_t i = 0; i < jobs->n; i++) {
        ok = compactor_handle_result(&jobs->v[i], err) && ok;
        *more |= jobs->v[i].plan_again;
    }
    mem_free(jobs->v);
    return ok;
}

/* ---- a round ---- */

/* Runs passes with one compaction job per group, until a pass changes no group. */
static bool compact_all(struct compactor *compactor, struct err *err)
{
    for (bool again = true; again;) {
        struct jobs jobs = { .step = compactor_job_compact };
        again = false;
        if (!compactor_refresh_view(compactor, err) || !compactor_clean_bucket(compactor, err))
            return false;

        for (size_t i = 0; i < compactor->groups.n; i++) {
            const struct block_group *group = &compactor->groups.v[i];
            const struct job job = compactor_job_for(compactor, group, /*block=*/NULL);
            if (!quarantine_contains(compactor, group, /*block=*/NULL))
                add_job(&jobs, &job);
        }

        if (!run_jobs(compactor, &jobs, &again, err))
            return false;
    }
    return true;
}

static void add_downsamples(struct compactor *compactor, const struct block_group *group,
                            struct jobs *jobs)
{
    ASSERT(group->resolution_ms == RESOLUTION_RAW || group->resolution_ms == RESOLUTION_5M);
    const struct block_group *coarser = compactor_coarser_group(compactor, group);
    for (size_t i = 0; i < group->n; i++) {
        struct job job = compactor_job_for(compactor, group, group->v[i]);
        if (!job.block->marked[MARK_DELETION] && plan_downsample(job.block, coarser, &job.to_ms) &&
            !quarantine_contains(compactor, group, job.block))
            add_job(jobs, &job);
    }
}

/* Downsamples the blocks of one resolution. The results are the input for the next resolution. */
static bool downsample_all(struct compactor *compactor, int64_t from_ms, struct err *err)
{
    struct jobs jobs = { .step = compactor_job_downsample };
    bool more = false;
    if (!compactor_refresh_view(compactor, err))
        return false;

    for (size_t i = 0; i < compactor->groups.n; i++) {
        const struct block_group *group = &compactor->groups.v[i];
        if (group->resolution_ms == from_ms &&
            !quarantine_contains(compactor, group, /*block=*/NULL))
            add_downsamples(compactor, group, &jobs);
    }
    return run_jobs(compactor, &jobs, &more, err);
}

bool compactor_round(struct compactor *compactor, struct err *err)
{
    quarantine_begin_round(compactor);
    compactor_clear_work_dirs(compactor);

    if (!compact_all(compactor, err))
        return false;
    if (compactor->options.downsamples && (!downsample_all(compactor, RESOLUTION_RAW, err) ||
                                           !downsample_all(compactor, RESOLUTION_5M, err)))
        return false;

    /* R1: each step must see the blocks and marks that the previous one added. */
    if (!compactor_refresh_view(compactor, err) || !compactor_apply_retention(compactor, err))
        return false;
    if (!compactor_refresh_view(compactor, err) || !compactor_clean_bucket(compactor, err))
        return false;

    quarantine_end_round(compactor);
    compactor_clear_work_dirs(compactor);
    compactor_log_broken(compactor);
    if (compactor->first_error.code != ERR_NONE)
        return err_copy(err, &compactor->first_error);
    counter_add(&compactor->stats.iterations, 1);
    return true;
}
