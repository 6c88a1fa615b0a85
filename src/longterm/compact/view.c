/* Builds the compactor's view of the bucket: the complete blocks that its filter accepts, in
 * groups, without redundant blocks. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

/* Recently marked blocks stay visible, so that no compaction spans a gap while their replacement is
 * not yet visible. Marked empty blocks have no replacement and are hidden. */
static bool is_visible(const struct block_filter *f, const struct bucket_block *b, wall_ms now)
{
    return block_filter_accepts(f, b, now) &&
           !(b->marked[MARK_DELETION] && b->meta.stats.samples == 0);
}

static void build_groups(struct compactor *c)
{
    struct block_filter f = c->o.filter;
    wall_ms now = c->o.now();
    f.deletion_delay_s = c->o.delete_delay_ms / 2000;
    struct bucket_block **seen = mem_alloc_array(c->all.n, sizeof *seen);
    size_t n = 0;
    for (size_t i = 0; i < c->all.n; i++)
        if (is_visible(&f, c->all.v[i], now))
            seen[n++] = c->all.v[i];
    block_groups_build(&c->groups, seen, n, &c->o.replica_labels);
    mem_free(seen);
}

/* Removes redundant blocks from the group and marks them for deletion. Such blocks remain if a
 * compaction is interrupted before it marks its sources. */
static bool drop_redundant(struct compactor *c, struct block_group *g, struct err *err)
{
    size_t n = 0;
    bool *is_redundant = mem_alloc_array(g->n, sizeof *is_redundant), ok = true;
    for (size_t i = 0; i < g->n; i++)
        is_redundant[i] = block_group_covers(g, g->v[i]) != NULL;

    for (size_t i = 0; ok && i < g->n; i++) {
        struct bucket_block *b = g->v[i];
        if (!is_redundant[i]) {
            g->v[n++] = b;
        } else if (!b->marked[MARK_DELETION]) {
            log_info("Marking block for deletion because another block contains its data",
                     LOG_CSTR("block", b->ulid.text));
            counter_add(&c->stats.garbage, 1);
            ok = mark(c, &b->ulid, MARK_DELETION, "", STR(MARK_DETAILS_OUTDATED), err);
        }
    }

    ASSERT(!ok || n > 0); /* G1: blocks cannot cover each other in a cycle. */
    g->n = n;
    mem_free(is_redundant);
    return ok;
}

void view_log_broken(const struct compactor *c)
{
    for (size_t i = 0; i < c->all.n; i++)
        if (c->all.v[i]->state == BLOCK_BROKEN)
            log_warn("meta.json of a block cannot be read, skipping the block",
                     LOG_CSTR("block", c->all.v[i]->ulid.text),
                     LOG_STR("err", buf_view(&c->all.v[i]->why)));
}

bool view_refresh(struct compactor *c, struct err *err)
{
    block_groups_deinit(&c->groups);
    counter_add(&c->stats.syncs, 1);
    if (!bucket_blocks_sync(&c->all, c->o.bucket, c->o.parallel, c->o.parallel_arg, err)) {
        counter_add(&c->stats.sync_failures, 1);
        return err_wrap(err, "sync");
    }

    build_groups(c);
    for (size_t i = 0; i < c->groups.n; i++)
        if (!drop_redundant(c, &c->groups.v[i], err))
            return err_wrap(err, "garbage");
    backlog_measure(c);
    return true;
}

const struct block_group *view_coarser(const struct compactor *c, const struct block_group *g)
{
    return block_groups_find(&c->groups, g->labels,
                             g->resolution_ms == RESOLUTION_RAW ? RESOLUTION_5M : RESOLUTION_1H);
}
