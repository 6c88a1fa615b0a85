/* Estimates the pending work by simulating the plans of all groups, without changing the bucket. */
#include "longterm/compact/compactor_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "longterm/compact/plan.h"

#define ROUNDS_MAX 10000 /* The limit for simulated compactions per group. */

void backlog_init(struct backlog *backlog, const struct block_group *group)
{
    *backlog =
        (struct backlog){ .v = mem_dup(group->v, group->n * sizeof *group->v),
                          .n = group->n,
                          .outputs = mem_alloc_array(2 * group->n, sizeof *backlog->outputs) };
}

void backlog_deinit(struct backlog *backlog)
{
    mem_free(backlog->v);
    mem_free(backlog->outputs);
}

/* Removes the plan's blocks from the list and returns the position of the first. */
static size_t drop_planned(struct backlog *backlog, const struct plan *plan)
{
    size_t kept = 0, dropped = 0, first = 0;
    for (size_t i = 0; i < backlog->n; i++) {
        if (dropped < plan->n && backlog->v[i] == plan->v[dropped]) {
            if (dropped == 0)
                first = kept;
            dropped++;
        } else {
            backlog->v[kept++] = backlog->v[i];
        }
    }

    ASSERT(dropped == plan->n); /* A plan lists blocks of the group in the group's order. */
    backlog->n = kept;
    return first;
}

void backlog_simulate(struct backlog *backlog, const struct plan *plan)
{
    ASSERT(plan->n > 0);
    struct bucket_block *result = &backlog->outputs[backlog->outputs_count++];
    *result = (struct bucket_block){ .state = BLOCK_UNREAD, .meta = plan->v[0]->meta };
    result->meta.stats.tombstones = 0;
    for (size_t i = 1; i < plan->n; i++)
        result->meta.maxt = max_i64(plan->v[i]->meta.maxt, result->meta.maxt);

    const size_t at = drop_planned(backlog, plan);
    memmove(backlog->v + at + 1, backlog->v + at, (backlog->n - at) * sizeof *backlog->v);
    backlog->v[at] = result;
    backlog->n++;
}

/* Adds the number of pending compactions of the group to *runs, and their inputs to *blocks. */
static void count_compactions(const struct compactor *compactor, const struct block_group *group,
                              double *runs, double *blocks)
{
    const struct plan_options options = { .level_max = compactor->options.level_max };
    struct backlog backlog;
    backlog_init(&backlog, group);

    /* backlog.outputs has room for two placeholders per block of the group. */
    for (size_t i = 0; i < ROUNDS_MAX && backlog.outputs_count < 2 * group->n; i++) {
        struct plan plan = plan_next(backlog.v, backlog.n, &options);
        bool is_done = plan.kind == PLAN_NOTHING ||
                       (plan.kind == PLAN_OVERLAP && !compactor->options.vertical);
        if (!is_done) {
            ++*runs;
            *blocks += (double)plan.n;
            backlog_simulate(&backlog, &plan);
        }
        mem_free(plan.v);
        if (is_done)
            break;
    }

    backlog_deinit(&backlog);
}

void backlog_measure(struct compactor *compactor)
{
    double runs = 0, blocks = 0, downsamples = 0, deletions = 0;
    int64_t to_ms;
    wall_ms now = compactor->options.now();

    for (size_t i = 0; i < compactor->groups.n; i++) {
        const struct block_group *group = &compactor->groups.v[i];
        const struct block_group *coarser = compactor_coarser_group(compactor, group);
        count_compactions(compactor, group, &runs, &blocks);
        for (size_t k = 0; k < group->n; k++) {
            if (compactor->options.downsamples && plan_downsample(group->v[k], coarser, &to_ms))
                downsamples++;
            if (compactor_is_expired(compactor, group->v[k], now))
                deletions++;
        }
    }

    gauge_set(&compactor->stats.todo_compactions, runs);
    gauge_set(&compactor->stats.todo_compaction_blocks, blocks);
    gauge_set(&compactor->stats.todo_downsamples, downsamples);
    gauge_set(&compactor->stats.todo_deletions, deletions);
}
