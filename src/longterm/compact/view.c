/* Builds the compactor's view of the bucket: the complete blocks that its filter accepts, in
 * groups, without redundant blocks. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

/* Recently marked blocks stay visible, so that no compaction spans a gap while their replacement is
 * not yet visible. Marked empty blocks have no replacement and are hidden. */
static bool is_visible(const struct block_filter *filter, const struct bucket_block *block,
                       wall_ms now)
{
    return block_filter_accepts(filter, block, now) &&
           !(block->marked[MARK_DELETION] && block->meta.stats.samples == 0);
}

static void build_groups(struct compactor *compactor)
{
    struct block_filter filter = compactor->options.filter;
    wall_ms now = compactor->options.now();
    /* A marked block leaves the view after half of the delete delay, well before its removal. */
    filter.deletion_delay_s = compactor->options.delete_delay_ms / 1000 / 2;
    struct bucket_block **visible = mem_alloc_array(compactor->all.n, sizeof *visible);
    size_t n = 0;
    for (size_t i = 0; i < compactor->all.n; i++)
        if (is_visible(&filter, compactor->all.v[i], now))
            visible[n++] = compactor->all.v[i];
    block_groups_build(&compactor->groups, visible, n, &compactor->options.replica_labels);
    mem_free(visible);
}

/* Removes redundant blocks from the group and marks them for deletion. Such blocks remain if a
 * compaction is interrupted before it marks its sources. */
static bool drop_redundant(struct compactor *compactor, struct block_group *group, struct err *err)
{
    size_t kept = 0;
    bool *is_redundant = mem_alloc_array(group->n, sizeof *is_redundant), ok = true;
    for (size_t i = 0; i < group->n; i++)
        is_redundant[i] = block_group_covers(group, group->v[i]) != NULL;

    for (size_t i = 0; ok && i < group->n; i++) {
        struct bucket_block *block = group->v[i];
        if (!is_redundant[i]) {
            group->v[kept++] = block;
        } else if (!block->marked[MARK_DELETION]) {
            log_info("Marking block for deletion because another block contains its data",
                     LOG_CSTR("block", block->ulid.text));
            counter_add(&compactor->stats.garbage, 1);
            ok = compactor_mark_block(compactor, &block->ulid, MARK_DELETION, /*reason=*/"",
                                      STR(MARK_DETAILS_OUTDATED), err);
        }
    }

    ASSERT(!ok || kept > 0); /* G1: blocks cannot cover each other in a cycle. */
    group->n = kept;
    mem_free(is_redundant);
    return ok;
}

void compactor_log_broken(const struct compactor *compactor)
{
    for (size_t i = 0; i < compactor->all.n; i++)
        if (compactor->all.v[i]->state == BLOCK_BROKEN)
            log_warn("meta.json of a block cannot be read, skipping the block",
                     LOG_CSTR("block", compactor->all.v[i]->ulid.text),
                     LOG_STR("err", buf_view(&compactor->all.v[i]->why)));
}

bool compactor_refresh_view(struct compactor *compactor, struct err *err)
{
    block_groups_deinit(&compactor->groups);
    counter_add(&compactor->stats.syncs, 1);
    if (!bucket_blocks_sync(&compactor->all, compactor->options.bucket, compactor->options.parallel,
                            compactor->options.parallel_arg, err)) {
        counter_add(&compactor->stats.sync_failures, 1);
        return err_wrap(err, "sync");
    }

    build_groups(compactor);
    for (size_t i = 0; i < compactor->groups.n; i++)
        if (!drop_redundant(compactor, &compactor->groups.v[i], err))
            return err_wrap(err, "garbage");
    backlog_measure(compactor);
    return true;
}

const struct block_group *compactor_coarser_group(const struct compactor *compactor,
                                                  const struct block_group *group)
{
    return block_groups_find(&compactor->groups, group->labels,
                             group->resolution_ms == RESOLUTION_RAW ? RESOLUTION_5M
                                                                    : RESOLUTION_1H);
}
