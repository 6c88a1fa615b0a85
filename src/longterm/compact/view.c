/* What the compactor sees of the bucket: whole blocks that are its own by the filter, in groups, without copies. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

/* Blocks that were marked lately are looked at, so that no gap is compacted over while a successor is on its way; but not empty ones, which
 * have none. */
static bool is_seen(const struct block_filter *f, const struct bucket_block *b, wall_ms now)
{
    return block_filter_accepts(f, b, now) &&
           !(b->marked[MARK_DELETION] && b->meta.stats.samples == 0);
}

static void choose(struct compactor *c)
{
    struct block_filter f = c->o.filter;
    wall_ms now = c->o.now();
    f.deletion_delay_s = c->o.delete_delay_ms / 2000;
    struct bucket_block **seen = mem_alloc_array(c->all.n, sizeof *seen);
    size_t n = 0;
    for (size_t i = 0; i < c->all.n; i++)
        if (is_seen(&f, c->all.v[i], now))
            seen[n++] = c->all.v[i];
    block_groups_build(&c->groups, seen, n, &c->o.replica_labels);
    mem_free(seen);
}

/* A block whose sources are all in another one is what a compaction left that was killed before it had marked its sources. */
static bool drop_copies(struct compactor *c, struct block_group *g, struct err *err)
{
    size_t n = 0;
    bool *is_copy = mem_alloc_array(g->n, sizeof *is_copy), ok = true;
    for (size_t i = 0; i < g->n; i++)
        is_copy[i] = block_group_covers(g, g->v[i]) != NULL;
    for (size_t i = 0; ok && i < g->n; i++) {
        struct bucket_block *b = g->v[i];
        if (!is_copy[i]) {
            g->v[n++] = b;
        } else if (!b->marked[MARK_DELETION]) {
            log_info("marking outdated block for deletion", LOG_CSTR("block", b->ulid.text));
            counter_add(&c->stats.garbage, 1);
            ok = mark(c, &b->ulid, MARK_DELETION, "", STR(MARK_DETAILS_OUTDATED), err);
        }
    }
    ASSERT(!ok || n > 0); /* G1: blocks are not copies of each other in a circle */
    g->n = n;
    mem_free(is_copy);
    return ok;
}

void view_tell_broken(const struct compactor *c)
{
    for (size_t i = 0; i < c->all.n; i++)
        if (c->all.v[i]->state == BLOCK_BROKEN)
            log_warn("meta.json of a block cannot be read; the block is left alone",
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
    choose(c);
    for (size_t i = 0; i < c->groups.n; i++)
        if (!drop_copies(c, &c->groups.v[i], err))
            return err_wrap(err, "garbage");
    backlog_measure(c);
    return true;
}

const struct block_group *view_coarser(const struct compactor *c, const struct block_group *g)
{
    return block_groups_find(&c->groups, g->labels,
                             g->resolution_ms == RESOLUTION_RAW ? RESOLUTION_5M : RESOLUTION_1H);
}
