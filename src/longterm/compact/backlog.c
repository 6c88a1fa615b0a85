/* Estimates the pending work by simulating the plans of all groups, without changing the bucket. */
#include "longterm/compact/compactor_int.h"

#include "base/mem.h"
#include "longterm/compact/plan.h"

#define ROUNDS_MAX 10000 /* The limit for simulated compactions per group. */

void backlog_init(struct backlog *b, const struct block_group *g)
{
    *b = (struct backlog){ .v = mem_dup(g->v, g->n * sizeof *g->v),
                           .n = g->n,
                           .made = mem_alloc_array(2 * g->n, sizeof *b->made) };
}

void backlog_deinit(struct backlog *b)
{
    mem_free(b->v);
    mem_free(b->made);
}

/* Removes the plan's blocks from the list and returns the position of the first. */
static size_t drop_planned(struct backlog *b, const struct plan *p)
{
    size_t n = 0, k = 0, first = 0;
    for (size_t i = 0; i < b->n; i++) {
        if (k < p->n && b->v[i] == p->v[k]) {
            if (k++ == 0)
                first = n;
        } else {
            b->v[n++] = b->v[i];
        }
    }

    ASSERT(k == p->n); /* A plan lists blocks of the group in the group's order. */
    b->n = n;
    return first;
}

void backlog_simulate(struct backlog *b, const struct plan *p)
{
    ASSERT(p->n > 0);
    struct bucket_block *result = &b->made[b->made_count++];
    *result = (struct bucket_block){ .state = BLOCK_UNREAD, .meta = p->v[0]->meta };
    result->meta.stats.tombstones = 0;
    for (size_t i = 1; i < p->n; i++)
        result->meta.maxt =
            p->v[i]->meta.maxt > result->meta.maxt ? p->v[i]->meta.maxt : result->meta.maxt;

    const size_t at = drop_planned(b, p);
    memmove(b->v + at + 1, b->v + at, (b->n - at) * sizeof *b->v);
    b->v[at] = result;
    b->n++;
}

static void count_compactions(const struct compactor *c, const struct block_group *g, double *runs,
                              double *blocks)
{
    const struct plan_options o = { .level_max = c->o.level_max };
    struct backlog b;
    backlog_init(&b, g);

    for (size_t i = 0; i < ROUNDS_MAX && b.made_count < 2 * g->n; i++) {
        struct plan p = plan_next(b.v, b.n, &o);
        bool ends = p.kind == PLAN_NOTHING || (p.kind == PLAN_OVERLAP && !c->o.vertical);
        if (!ends) {
            ++*runs;
            *blocks += (double)p.n;
            backlog_simulate(&b, &p);
        }
        mem_free(p.v);
        if (ends)
            break;
    }

    backlog_deinit(&b);
}

void backlog_measure(struct compactor *c)
{
    double runs = 0, blocks = 0, downsamples = 0, deletions = 0;
    int64_t to_ms;
    wall_ms now = c->o.now();

    for (size_t i = 0; i < c->groups.n; i++) {
        const struct block_group *g = &c->groups.v[i];
        const struct block_group *coarser = view_coarser(c, g);
        count_compactions(c, g, &runs, &blocks);
        for (size_t k = 0; k < g->n; k++) {
            downsamples += c->o.downsamples && plan_downsample(g->v[k], coarser, &to_ms);
            deletions += is_expired(c, g->v[k], now);
        }
    }

    gauge_set(&c->stats.todo_compactions, runs);
    gauge_set(&c->stats.todo_compaction_blocks, blocks);
    gauge_set(&c->stats.todo_downsamples, downsamples);
    gauge_set(&c->stats.todo_deletions, deletions);
}
