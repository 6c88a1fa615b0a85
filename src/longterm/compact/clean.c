/* Applies retention, and removes marked blocks and abandoned uploads from the bucket. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "longterm/compact/plan.h"
#include "model/duration.h"

/* A partial block that is unmodified for this long is an abandoned upload. */
#define PARTIAL_AGE_MS (48 * INT64_C(3600000))

bool compactor_mark_block(struct compactor *compactor, const struct ulid *ulid,
                          enum block_mark kind, const char *reason, struct str details,
                          struct err *err)
{
    bool added = false;
    if (!bucket_block_mark(compactor->options.bucket, ulid, kind, str_c(reason), details,
                           compactor->options.now(), &added, err))
        return false;
    const struct str labels[] = { str_c(block_mark_names[kind]), str_c(reason) };
    if (added)
        counter_add_shared(metric_vec_counter(compactor->stats.marked, labels), 1);
    return true;
}

/* ---- retention ---- */

static int64_t retention_ms(const struct compactor *compactor, const struct bucket_block *block)
{
    const int64_t resolution_ms = block->thanos.resolution_ms;
    if (resolution_ms == RESOLUTION_RAW)
        return compactor->options.retention_ms[0];
    if (resolution_ms == RESOLUTION_5M)
        return compactor->options.retention_ms[1];
    return compactor->options.retention_ms[2];
}

/* Returns whether the block still has to be downsampled. It is kept until then, because the coarser
 * resolution may have a longer retention. */
static bool awaits_downsampling(const struct compactor *compactor, const struct block_group *group,
                                const struct bucket_block *block)
{
    int64_t to_ms;
    return compactor->options.downsamples &&
           plan_downsample(block, compactor_coarser_group(compactor, group), &to_ms);
}

bool compactor_is_expired(const struct compactor *compactor, const struct bucket_block *block,
                          wall_ms now)
{
    int64_t keep_ms = retention_ms(compactor, block);
    return keep_ms > 0 && !block->marked[MARK_DELETION] && now - block->meta.maxt > keep_ms;
}

static bool mark_if_expired(struct compactor *compactor, const struct block_group *group,
                            const struct bucket_block *block, wall_ms now, struct err *err)
{
    ASSERT(block->state == BLOCK_COMPLETE); /* Its time range comes from meta.json. */
    if (!compactor_is_expired(compactor, block, now) ||
        awaits_downsampling(compactor, group, block))
        return true;

    struct buf text = { 0 };
    buf_c(&text, "block exceeding retention of ");
    duration_write(&text, retention_ms(compactor, block));
    log_info("Marking block for deletion because it is older than the retention period",
             LOG_CSTR("block", block->ulid.text));
    bool ok = compactor_mark_block(compactor, &block->ulid, MARK_DELETION, /*reason=*/"",
                                   buf_view(&text), err);
    buf_deinit(&text);
    return ok;
}

bool compactor_apply_retention(struct compactor *compactor, struct err *err)
{
    wall_ms now = compactor->options.now();
    for (size_t i = 0; i < compactor->groups.n; i++) {
        const struct block_group *group = &compactor->groups.v[i];

        /* A quarantined group has not been compacted and downsampled yet. */
        if (quarantine_contains(compactor, group, /*block=*/NULL))
            continue;
        for (size_t k = 0; k < group->n; k++)
            if (is_stopped(compactor, err) ||
                !mark_if_expired(compactor, group, group->v[k], now, err))
                return false;
    }
    return true;
}

/* ---- removal ---- */

static bool is_deletion_due(const struct compactor *compactor, const struct bucket_block *block,
                            wall_ms now)
{
    return block->marked[MARK_DELETION] &&
           now / 1000 - block->marked_s[MARK_DELETION] >= compactor->options.delete_delay_ms / 1000;
}

static bool is_abandoned(const struct bucket_block *block, wall_ms now)
{
    /* If the bucket reports no modification times, the creation time in the ULID is used. */
    wall_ms touched = block->modified_ms ? block->modified_ms : ulid_time(&block->ulid);
    return block->state == BLOCK_PARTIAL && !block->marked[MARK_DELETION] &&
           now - touched > PARTIAL_AGE_MS;
}

/* Returns whether every source of the block is in another complete block that is not itself
 * replaced. */
static bool is_covered_by_others(const struct compactor *compactor,
                                 const struct bucket_block *block)
{
    /* G1: a block without sources would pass the check trivially. */
    ASSERT(block->meta.sources_count > 0);
    for (size_t i = 0; i < block->meta.sources_count; i++) {
        bool found = false;
        for (size_t k = 0; !found && k < compactor->all.n; k++) {
            const struct bucket_block *other = compactor->all.v[k];
            found = other != block && other->state == BLOCK_COMPLETE &&
                    !(other->marked[MARK_DELETION] && other->replaced) &&
                    other->thanos.resolution_ms == block->thanos.resolution_ms &&
                    block_meta_has_source(&other->meta, &block->meta.sources[i]);
        }
        if (!found)
            return false;
    }
    return true;
}

/* If the replacement of a marked block has disappeared, the block holds the only copy of its
 * samples. In that case, tries to remove the deletion mark and returns true. */
static bool keep_if_only_copy(struct compactor *compactor, const struct bucket_block *block)
{
    struct err err = { 0 };
    if (block->state != BLOCK_COMPLETE || !block->replaced || block->meta.stats.samples == 0 ||
        is_covered_by_others(compactor, block))
        return false;

    if (bucket_block_unmark(compactor->options.bucket, &block->ulid, MARK_DELETION, &err))
        log_warn("Removed deletion mark from block because the block that replaces it is missing",
                 LOG_CSTR("block", block->ulid.text));
    else
        log_warn("Failed to remove deletion mark from block whose replacement is missing, keeping "
                 "the block",
                 LOG_CSTR("block", block->ulid.text), LOG_ERR(&err));
    return true;
}

bool compactor_clean_bucket(struct compactor *compactor, struct err *err)
{
    wall_ms now = compactor->options.now();
    for (size_t i = 0; i < compactor->all.n; i++) {
        struct bucket_block *block = compactor->all.v[i];
        struct err remove_err = { 0 };
        bool abandoned = is_abandoned(block, now);
        if (!abandoned && !is_deletion_due(compactor, block, now))
            continue;
        if (is_stopped(compactor, err))
            return false;
        if (keep_if_only_copy(compactor, block))
            continue;

        /* G1: no other block is ever removed. */
        ASSERT(block->marked[MARK_DELETION] || block->state == BLOCK_PARTIAL);
        if (abandoned)
            counter_add(&compactor->stats.partial_removals, 1);
        if (bucket_block_remove(compactor->options.bucket, &block->ulid, &remove_err)) {
            counter_add(&compactor->stats.blocks_cleaned, 1);
            log_info(abandoned ? "Deleted incompletely uploaded block from the bucket"
                               : "Deleted block that was marked for deletion from the bucket",
                     LOG_CSTR("block", block->ulid.text));
        } else {
            counter_add(&compactor->stats.cleanup_failures, 1);
            log_warn("Failed to delete block from the bucket, retrying in the next compactor run",
                     LOG_CSTR("block", block->ulid.text), LOG_ERR(&remove_err));
        }
    }

    counter_add(&compactor->stats.cleanups, 1);
    return true;
}
