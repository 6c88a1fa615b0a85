/* Applies retention, and removes marked blocks and abandoned uploads from the bucket. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "longterm/compact/plan.h"
#include "model/duration.h"

/* A partial block that is unmodified for this long is an abandoned upload. */
#define PARTIAL_AGE_MS (48 * INT64_C(3600000))

bool mark(struct compactor *c, const struct ulid *u, enum block_mark kind, const char *reason,
          struct str details, struct err *err)
{
    bool added = false;
    if (!bucket_block_mark(c->o.bucket, u, kind, str_c(reason), details, c->o.now(), &added, err))
        return false;
    const struct str labels[] = { str_c(block_mark_names[kind]), str_c(reason) };
    if (added)
        counter_add_shared(metric_vec_counter(c->stats.marked, labels), 1);
    return true;
}

/* ---- retention ---- */

static int64_t retention_ms(const struct compactor *c, const struct bucket_block *b)
{
    const int64_t resolution_ms = b->thanos.resolution_ms;
    return c->o.retention_ms[resolution_ms == RESOLUTION_RAW  ? 0
                             : resolution_ms == RESOLUTION_5M ? 1
                                                              : 2];
}

/* Returns whether the block still has to be downsampled. It is kept until then, because the coarser
 * resolution may have a longer retention. */
static bool awaits_downsampling(const struct compactor *c, const struct block_group *g,
                                const struct bucket_block *b)
{
    int64_t to_ms;
    return c->o.downsamples && plan_downsample(b, view_coarser(c, g), &to_ms);
}

bool is_expired(const struct compactor *c, const struct bucket_block *b, wall_ms now)
{
    int64_t keep_ms = retention_ms(c, b);
    return keep_ms > 0 && !b->marked[MARK_DELETION] && now - b->meta.maxt > keep_ms;
}

static bool expire(struct compactor *c, const struct block_group *g, const struct bucket_block *b,
                   wall_ms now, struct err *err)
{
    ASSERT(b->state == BLOCK_COMPLETE); /* Its time range comes from meta.json. */
    if (!is_expired(c, b, now) || awaits_downsampling(c, g, b))
        return true;

    struct buf text = { 0 };
    buf_c(&text, "block exceeding retention of ");
    duration_write(&text, retention_ms(c, b));
    log_info("Marking block for deletion because it is older than the retention period",
             LOG_CSTR("block", b->ulid.text));
    bool ok = mark(c, &b->ulid, MARK_DELETION, "", buf_view(&text), err);
    buf_deinit(&text);
    return ok;
}

bool clean_retention(struct compactor *c, struct err *err)
{
    wall_ms now = c->o.now();
    for (size_t i = 0; i < c->groups.n; i++) {
        const struct block_group *g = &c->groups.v[i];

        /* A quarantined group has not been compacted and downsampled yet. */
        if (quarantine_contains(c, g, NULL))
            continue;
        for (size_t k = 0; k < g->n; k++)
            if (is_stopped(c, err) || !expire(c, g, g->v[k], now, err))
                return false;
    }
    return true;
}

/* ---- removal ---- */

static bool is_deletion_due(const struct compactor *c, const struct bucket_block *b, wall_ms now)
{
    return b->marked[MARK_DELETION] &&
           now / 1000 - b->marked_s[MARK_DELETION] >= c->o.delete_delay_ms / 1000;
}

static bool is_abandoned(const struct bucket_block *b, wall_ms now)
{
    wall_ms touched = b->modified_ms ? b->modified_ms : ulid_time(&b->ulid);
    return b->state == BLOCK_PARTIAL && !b->marked[MARK_DELETION] && now - touched > PARTIAL_AGE_MS;
}

/* Returns whether every source of the block is in another complete block that is not itself
 * replaced. */
static bool is_covered_by_others(const struct compactor *c, const struct bucket_block *b)
{
    /* G1: a block without sources would pass the check trivially. */
    ASSERT(b->meta.sources_count > 0);
    for (size_t i = 0; i < b->meta.sources_count; i++) {
        bool found = false;
        for (size_t k = 0; !found && k < c->all.n; k++) {
            const struct bucket_block *o = c->all.v[k];
            found = o != b && o->state == BLOCK_COMPLETE &&
                    !(o->marked[MARK_DELETION] && o->replaced) &&
                    o->thanos.resolution_ms == b->thanos.resolution_ms &&
                    block_meta_has_source(&o->meta, &b->meta.sources[i]);
        }
        if (!found)
            return false;
    }
    return true;
}

/* If the replacement of a marked block has disappeared, the block holds the only copy of its
 * samples. In that case, tries to remove the deletion mark and returns true. */
static bool keep_if_only_copy(struct compactor *c, const struct bucket_block *b)
{
    struct err err = { 0 };
    if (b->state != BLOCK_COMPLETE || !b->replaced || b->meta.stats.samples == 0 ||
        is_covered_by_others(c, b))
        return false;

    if (bucket_block_unmark(c->o.bucket, &b->ulid, MARK_DELETION, &err))
        log_warn("Removed deletion mark from block because the block that replaces it is missing",
                 LOG_CSTR("block", b->ulid.text));
    else
        log_warn("Failed to remove deletion mark from block whose replacement is missing, keeping "
                 "the block",
                 LOG_CSTR("block", b->ulid.text), LOG_ERR(&err));
    return true;
}

bool clean_bucket(struct compactor *c, struct err *err)
{
    wall_ms now = c->o.now();
    for (size_t i = 0; i < c->all.n; i++) {
        struct bucket_block *b = c->all.v[i];
        struct err remove_err = { 0 };
        bool abandoned = is_abandoned(b, now);
        if (!abandoned && !is_deletion_due(c, b, now))
            continue;
        if (is_stopped(c, err))
            return false;
        if (keep_if_only_copy(c, b))
            continue;

        /* G1: no other block is ever removed. */
        ASSERT(b->marked[MARK_DELETION] ||
               b->state == BLOCK_PARTIAL); /* G1: nothing else is ever removed */
        counter_add(&c->stats.partial_removals, abandoned);
        if (bucket_block_remove(c->o.bucket, &b->ulid, &remove_err)) {
            counter_add(&c->stats.blocks_cleaned, 1);
            log_info(abandoned ? "Deleted incompletely uploaded block from the bucket"
                               : "Deleted block that was marked for deletion from the bucket",
                     LOG_CSTR("block", b->ulid.text));
        } else {
            counter_add(&c->stats.cleanup_failures, 1);
            log_warn("Failed to delete block from the bucket, retrying in the next compactor run",
                     LOG_CSTR("block", b->ulid.text), LOG_ERR(&remove_err));
        }
    }

    counter_add(&c->stats.cleanups, 1);
    return true;
}
