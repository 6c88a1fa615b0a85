/* Groups blocks by resolution and external labels, and finds blocks that another block makes
 * redundant. */
#include "base/mem.h"
#include "longterm/block/bucketblocks.h"

#include <stdlib.h>

/* Returns the labels without the replica labels. A block must have an external label, so if none is
 * left, the first replica label gets the value "deduped". */
static struct labels deduplicated_labels(struct arena *arena, struct labels labels,
                                         const struct str_list *without)
{
    const struct labels kept = labels_without(arena, labels, *without);
    if (kept.n > 0 || labels.n == 0)
        return kept;
    const struct label placeholder = { without->v[0], STR(LABEL_VALUE_DEDUPED) };
    return labels_copy(arena, (struct labels){ &placeholder, 1 });
}

/* A bucket with many tenants has thousands of groups, so labels are compared only if their hashes
 * match. */
const struct block_group *block_groups_find(const struct block_groups *groups, struct labels labels,
                                            int64_t resolution_ms)
{
    uint64_t hash = labels_nflog_hash(labels);
    for (size_t i = groups->n; i-- > 0;) { /* Consecutive blocks often belong to the same group. */
        const struct block_group *group = &groups->v[i];
        if (group->labels_hash == hash && group->resolution_ms == resolution_ms &&
            labels_eq(group->labels, labels))
            return group;
    }
    return NULL;
}

static struct block_group *find_or_add_group(struct block_groups *groups, struct labels labels,
                                             int64_t resolution_ms)
{
    const struct block_group *found = block_groups_find(groups, labels, resolution_ms);
    if (found)
        /* This is `found` without its const qualifier. */
        return &groups->v[found - groups->v];

    MEM_RESERVE(groups->v, groups->capacity, groups->n + 1);
    const struct thanos_meta thanos = { .labels = labels, .resolution_ms = resolution_ms };
    struct block_group *group = &groups->v[groups->n++];
    *group = (struct block_group){ .labels = labels,
                                   .labels_hash = labels_nflog_hash(labels),
                                   .resolution_ms = resolution_ms };
    thanos_group_key(&thanos, &group->key);
    return group;
}

static int compare_by_time(const void *a, const void *b)
{
    const struct bucket_block *x = *(struct bucket_block *const *)a;
    const struct bucket_block *y = *(struct bucket_block *const *)b;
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

void block_groups_build(struct block_groups *groups, struct bucket_block *const *blocks, size_t n,
                        const struct str_list *without)
{
    ASSERT(groups->n ==
           0); /* Existing groups would point into the arena that is initialized next. */
    arena_init(&groups->arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < n; i++) {
        struct labels labels =
            without->n ? deduplicated_labels(&groups->arena, blocks[i]->thanos.labels, without)
                       : blocks[i]->thanos.labels;
        struct block_group *group =
            find_or_add_group(groups, labels, blocks[i]->thanos.resolution_ms);
        MEM_RESERVE(group->v, group->capacity, group->n + 1);
        group->v[group->n++] = blocks[i];
    }

    for (size_t i = 0; i < groups->n; i++)
        qsort(groups->v[i].v, groups->v[i].n, sizeof *groups->v[i].v, compare_by_time);
    mem_sort(groups->v, groups->n, sizeof *groups->v, compare_by_key);
}

void block_groups_deinit(struct block_groups *groups)
{
    for (size_t i = 0; i < groups->n; i++) {
        buf_deinit(&groups->v[i].key);
        mem_free(groups->v[i].v);
    }
    mem_free(groups->v);
    arena_deinit(&groups->arena);
    *groups = (struct block_groups){ 0 };
}

static bool has_all_sources(const struct block_meta *superset, const struct block_meta *subset)
{
    size_t at = 0;
    for (size_t i = 0; i < subset->sources_count; i++) { /* Both lists are sorted. */
        while (at < superset->sources_count &&
               ulid_cmp(&superset->sources[at], &subset->sources[i]) < 0)
            at++;
        if (at == superset->sources_count || !ulid_eq(&superset->sources[at], &subset->sources[i]))
            return false;
        at++;
    }
    return true;
}

const struct bucket_block *block_group_covers(const struct block_group *group,
                                              const struct bucket_block *block)
{
    /* A downsampled block has the same sources as its input. */
    ASSERT(block->thanos.resolution_ms == group->resolution_ms);
    size_t count = block->meta.sources_count;
    for (size_t i = 0; i < group->n && count > 0; i++) {
        const struct bucket_block *other = group->v[i];
        if (other == block || (other->marked[MARK_DELETION] && !block->marked[MARK_DELETION]) ||
            other->meta.sources_count < count)
            continue;
        /* The ULID decides between equal sources, so two blocks never cover each other. */
        bool is_preferred =
            other->meta.sources_count > count || ulid_cmp(&other->ulid, &block->ulid) < 0;
        if (is_preferred && has_all_sources(&other->meta, &block->meta))
            return other;
    }
    return NULL;
}
