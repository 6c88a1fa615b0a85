/* Compaction and downsampling policy for a bucket. The choice of blocks is made by
 * tsdb/block/planner.c; this file supplies the ranges and the marks, and enforces the limit on
 * the size of an index. The durations and thresholds are those of Thanos, so that either program
 * can take over a bucket. */
#include "longterm/compact/plan.h"

#include "base/mem.h"
#include "tsdb/block/planner.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS  (24 * HOUR_MS)

static const int64_t ranges_ms[PLAN_LEVELS] = { HOUR_MS, 2 * HOUR_MS, 8 * HOUR_MS, 2 * DAY_MS,
                                                14 * DAY_MS };

static const struct downsample_step {
    int64_t from_ms, to_ms; /* resolutions */
    int64_t duration_min_ms;
} downsample_steps[] = {
    { RESOLUTION_RAW, RESOLUTION_5M, 40 * HOUR_MS },
    { RESOLUTION_5M, RESOLUTION_1H, 10 * DAY_MS },
};

/* The sum of the input indexes only estimates the new index, so it must stay below this share of
 * the limit. */
#define INDEX_SHARE_PERCENT 85

/* Returns the size of the index, or that of the whole block if meta.json does not list its
 * files. */
static double index_bytes(const struct bucket_block *block)
{
    for (size_t i = 0; i < block->thanos.files_count; i++)
        if (str_eq(block->thanos.files[i].name, STR("index")))
            return (double)block->thanos.files[i].size_bytes;
    return (double)block->size_bytes;
}

/* If the indexes of the plan reach the limit, reduces it to the largest block up to that point. */
static void enforce_index_limit(struct plan *plan, uint64_t limit_bytes)
{
    double sum = 0;
    size_t largest = 0;
    for (size_t i = 0; i < plan->n; i++) {
        const double bytes = index_bytes(plan->v[i]);
        sum += bytes;
        if (bytes > index_bytes(plan->v[largest]))
            largest = i;

        if (100 * sum >= INDEX_SHARE_PERCENT * (double)limit_bytes) {
            plan->kind = PLAN_TOO_BIG;
            plan->v[0] = plan->v[largest];
            plan->n = 1;
        }
    }
}

struct plan plan_next(struct bucket_block *const *blocks, size_t n,
                      const struct plan_options *options)
{
    ASSERT(options->level_max >= 0 && options->level_max < PLAN_LEVELS);
    const struct planner_options planner_options = { .ranges_ms = ranges_ms,
                                                     .ranges_count = (size_t)options->level_max + 1,
                                                     .merge_overlaps = true };

    struct planner_block *candidates = mem_alloc_array(n, sizeof *candidates);
    for (size_t i = 0; i < n; i++)
        candidates[i] =
            (struct planner_block){ &blocks[i]->meta, blocks[i]->marked[MARK_NO_COMPACT] };
    const struct planner_choice choice = planner_choose(candidates, n, &planner_options);
    mem_free(candidates);
    if (choice.reason == PLANNER_NOTHING)
        return (struct plan){ .kind = PLAN_NOTHING };

    struct plan plan = { .kind = choice.reason == PLANNER_OVERLAP ? PLAN_OVERLAP : PLAN_COMPACT,
                         .v = mem_alloc_array(choice.end - choice.first,
                                              sizeof(struct bucket_block *)) };
    for (size_t i = choice.first; i < choice.end; i++)
        if (!blocks[i]->marked[MARK_NO_COMPACT])
            plan.v[plan.n++] = blocks[i];

    if (options->index_bytes_max > 0)
        enforce_index_limit(&plan, options->index_bytes_max);
    return plan;
}

bool plan_overlap(struct bucket_block *const *blocks, size_t n, const struct bucket_block **a,
                  const struct bucket_block **b)
{
    const struct bucket_block *ends_last = NULL;
    for (size_t i = 0; i < n; i++) {
        if (blocks[i]->marked[MARK_NO_COMPACT])
            continue;
        if (ends_last && blocks[i]->meta.mint < ends_last->meta.maxt) {
            *a = ends_last;
            *b = blocks[i];
            return true;
        }
        if (!ends_last || blocks[i]->meta.maxt > ends_last->meta.maxt)
            ends_last = blocks[i];
    }
    return false;
}

/* Returns whether the block has sources and each of them is in some block of the group. */
static bool is_covered(const struct block_meta *meta, const struct block_group *group)
{
    /* Neighboring sources are usually in the same block, so each search begins at the last
     * match. */
    size_t at = 0;
    for (size_t i = 0; i < meta->sources_count; i++) {
        size_t untried = group->n;
        while (untried > 0 && !block_meta_has_source(&group->v[at]->meta, &meta->sources[i])) {
            at = (at + 1) % group->n;
            untried--;
        }
        if (untried == 0)
            return false;
    }
    return meta->sources_count > 0;
}

bool plan_downsample(const struct bucket_block *block, const struct block_group *coarser,
                     int64_t *to_ms)
{
    const struct block_meta *meta = &block->meta;
    for (size_t i = 0; i < ARRAY_LEN(downsample_steps); i++) {
        const struct downsample_step *step = &downsample_steps[i];
        if (step->from_ms != block->thanos.resolution_ms)
            continue;

        *to_ms = step->to_ms;
        /* The first comparison keeps the addition from overflowing. */
        const bool long_enough = meta->mint <= INT64_MAX - step->duration_min_ms &&
                                 meta->maxt >= meta->mint + step->duration_min_ms;
        return long_enough && !block->marked[MARK_NO_DOWNSAMPLE] &&
               !(coarser && is_covered(meta, coarser));
    }
    return false;
}
