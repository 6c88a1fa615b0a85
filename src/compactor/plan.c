/* The planner.
 *
 * P1  What overlaps comes first: as long as there is any, nothing else is planned.
 * P2  The newest block is left out of windows, but counts as what follows them. */
#include "compactor/plan.h"

#include "base/mem.h"

#define HOUR_MS INT64_C(3600000)

const int64_t plan_ranges_ms[PLAN_LEVELS] = { HOUR_MS, 2 * HOUR_MS, 8 * HOUR_MS, 48 * HOUR_MS, 336 * HOUR_MS };

#define RANGE_FOR_5M (40 * HOUR_MS)
#define RANGE_FOR_1H (240 * HOUR_MS)
#define TOMBSTONES_WORTH_IT 0.05 /* of the series */

static struct plan plan_of(enum plan_kind kind, struct bucket_block *const *v, size_t n)
{
    ASSERT(n >= (kind == PLAN_OVERLAP ? 2u : 1u));
    return (struct plan){ kind, mem_dup(v, n * sizeof(struct bucket_block *)), n };
}

static bool is_excluded(const struct bucket_block *b)
{
    return b->marked[MARK_NO_COMPACT];
}

/* ---- overlaps ---- */

bool plan_overlap(struct bucket_block *const *v, size_t n, const struct bucket_block **a, const struct bucket_block **b)
{
    const struct bucket_block *longest = NULL;
    for (size_t i = 0; i < n; i++) {
        if (is_excluded(v[i]))
            continue;
        if (longest && v[i]->meta.mint < longest->meta.maxt) {
            *a = longest;
            *b = v[i];
            return true;
        }
        if (!longest || v[i]->meta.maxt > longest->meta.maxt)
            longest = v[i];
    }
    return false;
}

/* The first run of blocks that overlap each other. */
static size_t overlapping(struct bucket_block *const *v, size_t n, size_t *from)
{
    size_t count = 0;
    int64_t reach = n ? v[0]->meta.maxt : 0;
    for (size_t i = 1; i < n; i++) {
        if (v[i]->meta.mint < reach) {
            if (count == 0) {
                *from = i - 1;
                count = 1;
            }
            count++;
        } else if (count > 0) {
            break;
        }
        reach = v[i]->meta.maxt > reach ? v[i]->meta.maxt : reach;
    }
    return count;
}

/* ---- windows ---- */

static int64_t window_start(int64_t t, int64_t range)
{
    int64_t rest = t % range;
    return t - (rest < 0 ? rest + range : rest);
}

/* The longest run without a marked block that begins first. */
static bool unmarked_run(struct bucket_block *const *v, size_t n, size_t *from, size_t *count)
{
    for (size_t i = 0, start = 0; i <= n; i++) {
        if (i < n && !is_excluded(v[i]))
            continue;
        if (i - start > 1) {
            *from = start;
            *count = i - start;
            return true;
        }
        start = i + 1;
    }
    return false;
}

static bool is_ripe(struct bucket_block *const *v, size_t n, int64_t range, int64_t newest_mint)
{
    int64_t maxt = v[n - 1]->meta.maxt;
    for (size_t i = 0; i < n; i++)
        if (v[i]->meta.failed)
            return false;
    return n > 1 && (maxt - v[0]->meta.mint == range || maxt <= newest_mint);
}

static struct plan full_window(struct bucket_block *const *v, size_t n, int64_t range)
{
    ASSERT(n > 0);
    int64_t newest_mint = v[n - 1]->meta.mint;
    for (size_t i = 0, to, from, count; i < n; i = to) {
        int64_t end = window_start(v[i]->meta.mint, range) + range;
        for (to = i; to < n && v[to]->meta.maxt <= end;)
            to++;
        if (to == i) /* wider than the window, or across its border */
            to++;
        else if (is_ripe(v + i, to - i, range, newest_mint) && unmarked_run(v + i, to - i, &from, &count))
            return plan_of(PLAN_COMPACT, v + i + from, count);
    }
    return (struct plan){ 0 };
}

/* ---- deleted series ---- */

static struct plan much_deleted(struct bucket_block *const *v, size_t n, int levels)
{
    for (size_t i = n; i-- > 0;) {
        const struct block_meta *m = &v[i]->meta;
        if (m->maxt - m->mint < plan_ranges_ms[levels / 2])
            break;
        if ((double)m->stats.tombstones / (double)(m->stats.series + 1) > TOMBSTONES_WORTH_IT)
            return plan_of(PLAN_COMPACT, v + i, 1);
    }
    return (struct plan){ 0 };
}

/* ---- all together ---- */

static struct plan next(struct bucket_block *const *v, size_t n, struct bucket_block **open, size_t open_count, int level_max)
{
    size_t from;
    size_t count = overlapping(open, open_count, &from);
    if (count > 0)
        return plan_of(PLAN_OVERLAP, open + from, count);
    ASSERT(is_excluded(v[n - 1]) || open[open_count - 1] == v[n - 1]); /* P2 */
    if (!is_excluded(v[n - 1]))
        open_count--;
    for (int level = 1; n > 1 && level <= level_max; level++) {
        struct plan p = full_window(v, n - 1, plan_ranges_ms[level]);
        if (p.n)
            return p;
    }
    return much_deleted(open, open_count, level_max + 1);
}

static uint64_t index_bytes(const struct bucket_block *b)
{
    for (size_t i = 0; i < b->thanos.files_count; i++)
        if (str_eq(b->thanos.files[i].name, STR("index")))
            return b->thanos.files[i].size_bytes;
    return b->size_bytes; /* it cannot be more */
}

/* Names the block with the biggest index if together they come near the limit; indexes grow by up to 15 % on the way. */
static void check_size(struct plan *p, const struct plan_options *o)
{
    uint64_t total = 0, most = 0;
    size_t biggest = 0;
    for (size_t i = 0; i < p->n; i++) {
        uint64_t bytes = index_bytes(p->v[i]);
        if (bytes > most) {
            most = bytes;
            biggest = i;
        }
        total += bytes;
        if (o->index_bytes_max && (double)total >= (double)o->index_bytes_max * 0.85) {
            p->v[0] = p->v[biggest];
            p->n = 1;
            p->kind = PLAN_TOO_BIG;
            return;
        }
    }
}

struct plan plan_next(struct bucket_block *const *v, size_t n, const struct plan_options *o)
{
    if (n == 0)
        return (struct plan){ 0 };
    ASSERT(o->level_max >= 0 && o->level_max < PLAN_LEVELS);
    struct bucket_block **open = mem_alloc_array(n, sizeof *open);
    size_t count = 0;
    for (size_t i = 0; i < n; i++)
        if (!is_excluded(v[i]))
            open[count++] = v[i];
    struct plan p = next(v, n, open, count, o->level_max);
    mem_free(open);
    check_size(&p, o);
    return p;
}

/* ---- downsampling ---- */

static bool is_covered(const struct bucket_block *b, const struct block_group *by)
{
    for (size_t i = 0; i < b->meta.sources_count; i++) {
        bool found = false;
        for (size_t k = 0; by && !found && k < by->n; k++)
            found = block_meta_has_source(&by->v[k]->meta, &b->meta.sources[i]);
        if (!found)
            return false;
    }
    return b->meta.sources_count > 0;
}

bool plan_downsample(const struct bucket_block *b, const struct block_group *coarser, int64_t *to_ms)
{
    bool raw = b->thanos.resolution_ms == RESOLUTION_RAW;
    *to_ms = raw ? RESOLUTION_5M : RESOLUTION_1H;
    if (b->thanos.resolution_ms >= RESOLUTION_1H || b->marked[MARK_NO_DOWNSAMPLE])
        return false;
    return b->meta.maxt - b->meta.mint >= (raw ? RANGE_FOR_5M : RANGE_FOR_1H) && !is_covered(b, coarser);
}
