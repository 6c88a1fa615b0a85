/* Groups blocks by resolution and external labels, and finds blocks that another block makes
 * redundant. */
#include "base/mem.h"
#include "longterm/block/bucketblocks.h"

#include <stdlib.h>

static struct labels labels_without(struct arena *a, struct labels ls,
                                    const struct str_list *without)
{
    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (!str_list_has(without, ls.v[i].name))
            v[n++] = ls.v[i];
    if (n == 0 && ls.n > 0)
        v[n++] = (struct label){ without->v[0], STR("deduped") };
    return (struct labels){ v, n };
}

/* A bucket with many tenants has thousands of groups, so labels are compared only if their hashes
 * match. */
const struct block_group *block_groups_find(const struct block_groups *gs, struct labels labels,
                                            int64_t resolution_ms)
{
    uint64_t hash = labels_nflog_hash(labels);
    for (size_t i = gs->n; i-- > 0;) { /* Consecutive blocks often belong to the same group. */
        const struct block_group *g = &gs->v[i];
        if (g->labels_hash == hash && g->resolution_ms == resolution_ms &&
            labels_eq(g->labels, labels))
            return g;
    }
    return NULL;
}

static struct block_group *find_or_add_group(struct block_groups *gs, struct labels labels,
                                             int64_t resolution_ms)
{
    const struct block_group *found = block_groups_find(gs, labels, resolution_ms);
    if (found)
        return &gs->v[found - gs->v];

    MEM_RESERVE(gs->v, gs->capacity, gs->n + 1);
    const struct thanos_meta t = { .labels = labels, .resolution_ms = resolution_ms };
    struct block_group *g = &gs->v[gs->n++];
    *g = (struct block_group){ .labels = labels,
                               .labels_hash = labels_nflog_hash(labels),
                               .resolution_ms = resolution_ms };
    thanos_group_key(&t, &g->key);
    return g;
}

static int compare_by_time(const void *a, const void *b)
{
    const struct bucket_block *x = *(struct bucket_block *const *)a,
                              *y = *(struct bucket_block *const *)b;
    if (x->meta.mint != y->meta.mint)
        return x->meta.mint < y->meta.mint ? -1 : 1;
    if (x->meta.maxt != y->meta.maxt)
        return x->meta.maxt < y->meta.maxt ? -1 : 1;
    return ulid_cmp(&x->ulid, &y->ulid);
}

static int compare_by_key(const void *a, const void *b)
{
    return str_cmp(buf_view(&((const struct block_group *)a)->key),
                   buf_view(&((const struct block_group *)b)->key));
}

void block_groups_build(struct block_groups *gs, struct bucket_block *const *v, size_t n,
                        const struct str_list *without)
{
    ASSERT(gs->n == 0); /* Existing groups would point into the arena that is initialized next. */
    arena_init(&gs->arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < n; i++) {
        struct labels ls = without->n ? labels_without(&gs->arena, v[i]->thanos.labels, without)
                                      : v[i]->thanos.labels;
        struct block_group *g = find_or_add_group(gs, ls, v[i]->thanos.resolution_ms);
        MEM_RESERVE(g->v, g->capacity, g->n + 1);
        g->v[g->n++] = v[i];
    }

    for (size_t i = 0; i < gs->n; i++)
        qsort(gs->v[i].v, gs->v[i].n, sizeof *gs->v[i].v, compare_by_time);
    mem_sort(gs->v, gs->n, sizeof *gs->v, compare_by_key);
}

void block_groups_deinit(struct block_groups *gs)
{
    for (size_t i = 0; i < gs->n; i++) {
        buf_deinit(&gs->v[i].key);
        mem_free(gs->v[i].v);
    }
    mem_free(gs->v);
    arena_deinit(&gs->arena);
    *gs = (struct block_groups){ 0 };
}

static bool has_all_sources(const struct block_meta *more, const struct block_meta *less)
{
    size_t at = 0;
    for (size_t i = 0; i < less->sources_count; i++, at++) { /* Both lists are sorted. */
        while (at < more->sources_count && ulid_cmp(&more->sources[at], &less->sources[i]) < 0)
            at++;
        if (at == more->sources_count || !ulid_eq(&more->sources[at], &less->sources[i]))
            return false;
    }
    return true;
}

const struct bucket_block *block_group_covers(const struct block_group *g,
                                              const struct bucket_block *b)
{
    /* A downsampled block has the same sources as its input. */
    ASSERT(b->thanos.resolution_ms == g->resolution_ms);
    size_t count = b->meta.sources_count;
    for (size_t i = 0; i < g->n && count > 0; i++) {
        const struct bucket_block *c = g->v[i];
        if (c == b || (c->marked[MARK_DELETION] && !b->marked[MARK_DELETION]) ||
            c->meta.sources_count < count)
            continue;
        bool wins = c->meta.sources_count > count || ulid_cmp(&c->ulid, &b->ulid) < 0;
        if (wins && has_all_sources(&c->meta, &b->meta))
            return c;
    }
    return NULL;
}
