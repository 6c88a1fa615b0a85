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

struct compactor *compactor_new(const struct compactor_options *o)
{
    struct compactor *c = MEM_NEW(struct compactor);
    c->o = *o;
    atomic_init(&c->stopped, false);
    rng_seed(&c->rng, o->seed);
    metric_stats_init(compactor_metrics, compactor_metrics_count, &c->stats);
    gauge_set(&c->stats.delete_delay, (double)o->delete_delay_ms / 1000);
    return c;
}

void compactor_free(struct compactor *c)
{
    if (!c)
        return;
    block_groups_deinit(&c->groups);
    bucket_blocks_deinit(&c->all);
    quarantine_deinit(c);
    metric_stats_deinit(compactor_metrics, compactor_metrics_count, &c->stats);
    mem_free(c);
}

void compactor_stop(struct compactor *c)
{
    atomic_store(&c->stopped, true);
}

struct compactor_stats *compactor_stats(struct compactor *c)
{
    return &c->stats;
}

/* ---- jobs of a pass ---- */

struct jobs {
    struct job *v;
    size_t n, capacity;
    void (*step)(struct job *j);
};

static void add_job(struct jobs *js, const struct job *j)
{
    MEM_RESERVE(js->v, js->capacity, js->n + 1);
    js->v[js->n++] = *j;
}

static void run_one(void *arg, size_t i)
{
    const struct jobs *js = arg;
    struct job *j = &js->v[i];
    if (!is_stopped(j->c, &j->err))
        js->step(j);
}

/* Runs the jobs, handles their results and frees the list. Sets *more if a job changed its group.
 * Fails only with ERR_CANCELLED. */
static bool run_jobs(struct compactor *c, struct jobs *js, bool *more, struct err *err)
{
    bool ok = true;
    if (c->o.workers && js->n > 1)
        c->o.workers(c->o.workers_arg, js->n, run_one, js);
    else
        for (size_t i = 0; i < js->n; i++)
            run_one(js, i);

    for (size_t i = 0; i < js->n; i++) {
        ok = job_handle_result(&js->v[i], err) && ok;
        *more |= js->v[i].more;
    }
    mem_free(js->v);
    return ok;
}

/* ---- a round ---- */

static bool compact_all(struct compactor *c, struct err *err)
{
    for (bool again = true; again;) {
        struct jobs js = { .step = step_compact };
        again = false;
        if (!view_refresh(c, err) || !clean_bucket(c, err))
            return false;

        for (size_t i = 0; i < c->groups.n; i++) {
            const struct block_group *g = &c->groups.v[i];
            const struct job j = job_of(c, g, NULL);
            if (!quarantine_contains(c, g, NULL))
                add_job(&js, &j);
        }

        if (!run_jobs(c, &js, &again, err))
            return false;
    }
    return true;
}

static void add_downsamples(struct compactor *c, const struct block_group *g, struct jobs *js)
{
    ASSERT(g->resolution_ms == RESOLUTION_RAW || g->resolution_ms == RESOLUTION_5M);
    const struct block_group *coarser = view_coarser(c, g);
    for (size_t i = 0; i < g->n; i++) {
        struct job j = job_of(c, g, g->v[i]);
        if (!j.block->marked[MARK_DELETION] && plan_downsample(j.block, coarser, &j.to_ms) &&
            !quarantine_contains(c, g, j.block))
            add_job(js, &j);
    }
}

/* Downsamples the blocks of one resolution. The results are the input for the next resolution. */
static bool downsample_all(struct compactor *c, int64_t from_ms, struct err *err)
{
    struct jobs js = { .step = step_downsample };
    bool more = false;
    if (!view_refresh(c, err))
        return false;

    for (size_t i = 0; i < c->groups.n; i++) {
        const struct block_group *g = &c->groups.v[i];
        if (g->resolution_ms == from_ms && !quarantine_contains(c, g, NULL))
            add_downsamples(c, g, &js);
    }
    return run_jobs(c, &js, &more, err);
}

bool compactor_round(struct compactor *c, struct err *err)
{
    quarantine_begin_round(c);
    step_clear(c);

    bool ok = compact_all(c, err) &&
              (!c->o.downsamples ||
               (downsample_all(c, RESOLUTION_RAW, err) && downsample_all(c, RESOLUTION_5M, err))) &&
              rewrite_all(c, err) && view_refresh(c, err) && clean_retention(c, err) &&
              view_refresh(c, err) && clean_bucket(c, err);
    if (!ok)
        return false;

    quarantine_end_round(c);
    step_clear(c);
    view_log_broken(c);
    if (c->first_error.code != ERR_NONE)
        return err_copy(err, &c->first_error);
    counter_add(&c->stats.iterations, 1);
    return true;
}
