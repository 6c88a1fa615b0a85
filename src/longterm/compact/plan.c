/* Compaction and downsampling policy for a bucket. The choice of blocks is made by tsdb/block/planner.c;
 * this file supplies the ranges and the marks, and enforces the limit on the size of an index. The
 * durations and thresholds are those of Thanos, so that either program can take over a bucket. */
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
static double index_bytes(const struct bucket_block *b)
{
    for (size_t i = 0; i < b->thanos.files_count; i++)
        if (str_eq(b->thanos.files[i].name, STR("index")))
            return (double)b->thanos.files[i].size_bytes;
    return (double)b->size_bytes;
}

/* If the indexes of the plan reach the limit, reduces it to the largest block up to that point. */
static void enforce_index_limit(struct plan *p, uint64_t limit_bytes)
{
    double sum = 0;
    size_t largest = 0;
    for (size_t i = 0; i < p->n; i++) {
        const double bytes = index_bytes(p->v[i]);
        sum += bytes;
        if (bytes > index_bytes(p->v[largest]))
            largest = i;

        if (100 * sum >= INDEX_SHARE_PERCENT * (double)limit_bytes) {
            p->kind = PLAN_TOO_BIG;
            p->v[0] = p->v[largest];
            p->n = 1;
        }
    }
}

struct plan plan_next(struct bucket_block *const *v, size_t n, const struct plan_options *o)
{
    ASSERT(o->level_max >= 0 && o->level_max < PLAN_LEVELS);
    const struct planner_options options = { .ranges_ms = ranges_ms,
                                             .ranges_count = (size_t)o->level_max + 1,
                                             .merge_overlaps = true };

    struct planner_block *blocks = mem_alloc_array(n, sizeof *blocks);
    for (size_t i = 0; i < n; i++)
        blocks[i] = (struct planner_block){ &v[i]->meta, v[i]->marked[MARK_NO_COMPACT] };
    const struct planner_choice choice = planner_choose(blocks, n, &options);
    mem_free(blocks);
    if (choice.reason == PLANNER_NOTHING)
        return (struct plan){ .kind = PLAN_NOTHING };

    struct plan p = { .kind = choice.reason == PLANNER_OVERLAP ? PLAN_OVERLAP : PLAN_COMPACT,
                      .v = mem_alloc_array(choice.end - choice.first,
                                           sizeof(struct bucket_block *)) };
    for (size_t i = choice.first; i < choice.end; i++)
        if (!v[i]->marked[MARK_NO_COMPACT])
            p.v[p.n++] = v[i];

    if (o->index_bytes_max > 0)
        enforce_index_limit(&p, o->index_bytes_max);
    return p;
}

bool plan_overlap(struct bucket_block *const *v, size_t n, const struct bucket_block **a,
                  const struct bucket_block **b)
{
    const struct bucket_block *ends_last = NULL;
    for (size_t i = 0; i < n; i++) {
        if (v[i]->marked[MARK_NO_COMPACT])
            continue;
        if (ends_last && v[i]->meta.mint < ends_last->meta.maxt) {
            *a = ends_last;
            *b = v[i];
            return true;
        }
        if (!ends_last || v[i]->meta.maxt > ends_last->meta.maxt)
            ends_last = v[i];
    }
    return false;
}

/* Returns whether the block has sources and each of them is in some block of the group. */
static bool is_covered(const struct block_meta *m, const struct block_group *g)
{
    /* Neighboring sources are usually in the same block, so each search begins at the last
     * match. */
    size_t at = 0;
    for (size_t i = 0; i < m->sources_count; i++) {
        size_t untried = g->n;
        for (; untried > 0 && !block_meta_has_source(&g->v[at]->meta, &m->sources[i]); untried--)
            at = (at + 1) % g->n;
        if (untried == 0)
            return false;
    }
    return m->sources_count > 0;
}

bool plan_downsample(const struct bucket_block *b, const struct block_group *coarser,
                     int64_t *to_ms)
{
    const struct block_meta *m = &b->meta;
    for (size_t i = 0; i < ARRAY_LEN(downsample_steps); i++) {
        const struct downsample_step *step = &downsample_steps[i];
        if (step->from_ms != b->thanos.resolution_ms)
            continue;

        *to_ms = step->to_ms;
        const bool long_enough = m->mint <= INT64_MAX - step->duration_min_ms &&
                                 m->maxt >= m->mint + step->duration_min_ms;
        return long_enough && !b->marked[MARK_NO_DOWNSAMPLE] &&
               !(coarser && is_covered(m, coarser));
    }
    return false;
}
