/* What leaves the bucket: by age, by mark, or because it was never finished. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "longterm/compact/plan.h"
#include "model/duration.h"

#define PARTIAL_AGE_MS (48 * INT64_C(3600000)) /* untouched for so long: given up */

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

/* A block whose coarser copy is still to be made stays: what is to be kept longer would be lost with it. */
static bool is_awaited(const struct compactor *c, const struct block_group *g,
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
    ASSERT(b->state == BLOCK_WHOLE); /* its age is in its meta.json */
    if (!is_expired(c, b, now) || is_awaited(c, g, b))
        return true;
    struct buf text = { 0 };
    buf_c(&text, "block exceeding retention of ");
    duration_write(&text, retention_ms(c, b));
    log_info("applying retention: marking block for deletion", LOG_CSTR("block", b->ulid.text));
    bool ok = mark(c, &b->ulid, MARK_DELETION, "", buf_view(&text), err);
    buf_deinit(&text);
    return ok;
}

bool clean_retention(struct compactor *c, struct err *err)
{
    wall_ms now = c->o.now();
    for (size_t i = 0; i < c->groups.n; i++) {
        const struct block_group *g = &c->groups.v[i];
        if (aside_is(c, g, NULL)) /* its blocks have not become what coarser copies are made of */
            continue;
        for (size_t k = 0; k < g->n; k++)
            if (is_stopped(c, err) || !expire(c, g, g->v[k], now, err))
                return false;
    }
    return true;
}

/* ---- removal ---- */

static bool is_doomed(const struct compactor *c, const struct bucket_block *b, wall_ms now)
{
    return b->marked[MARK_DELETION] &&
           now / 1000 - b->marked_s[MARK_DELETION] >= c->o.delete_delay_ms / 1000;
}

static bool is_given_up(const struct bucket_block *b, wall_ms now)
{
    wall_ms touched = b->modified_ms ? b->modified_ms : ulid_time(&b->ulid);
    return b->state == BLOCK_PARTIAL && !b->marked[MARK_DELETION] && now - touched > PARTIAL_AGE_MS;
}

/* Whether all that went into the block is in others that are whole; those that are themselves replaced do not count. */
static bool is_elsewhere(const struct compactor *c, const struct bucket_block *b)
{
    ASSERT(b->meta.sources_count > 0); /* G1: else it would be elsewhere without a look */
    for (size_t i = 0; i < b->meta.sources_count; i++) {
        bool found = false;
        for (size_t k = 0; !found && k < c->all.n; k++) {
            const struct bucket_block *o = c->all.v[k];
            found = o != b && o->state == BLOCK_WHOLE &&
                    !(o->marked[MARK_DELETION] && o->replaced) &&
                    o->thanos.resolution_ms == b->thanos.resolution_ms &&
                    block_meta_has_source(&o->meta, &b->meta.sources[i]);
        }
        if (!found)
            return false;
    }
    return true;
}

/* A block whose successor has vanished, whoever took it, is the only one that has its samples: it goes back to work. */
static bool is_spared(struct compactor *c, const struct bucket_block *b)
{
    struct err err = { 0 };
    if (b->state != BLOCK_WHOLE || !b->replaced || b->meta.stats.samples == 0 || is_elsewhere(c, b))
        return false;
    if (bucket_block_unmark(c->o.bucket, &b->ulid, MARK_DELETION, &err))
        log_warn(
            "the successor of a block that is marked for deletion is gone; the mark is taken back",
            LOG_CSTR("block", b->ulid.text));
    else
        log_warn("the successor of a block that is marked for deletion is gone; the block stays",
                 LOG_CSTR("block", b->ulid.text), LOG_ERR(&err));
    return true;
}

bool clean_bucket(struct compactor *c, struct err *err)
{
    wall_ms now = c->o.now();
    for (size_t i = 0; i < c->all.n; i++) {
        struct bucket_block *b = c->all.v[i];
        struct err why = { 0 };
        bool given_up = is_given_up(b, now);
        if (!given_up && !is_doomed(c, b, now))
            continue;
        if (is_stopped(c, err))
            return false;
        if (is_spared(c, b))
            continue;
        ASSERT(b->marked[MARK_DELETION] ||
               b->state == BLOCK_PARTIAL); /* G1: nothing else is ever removed */
        counter_add(&c->stats.partial_removals, given_up);
        if (bucket_block_remove(c->o.bucket, &b->ulid, &why)) {
            counter_add(&c->stats.blocks_cleaned, 1);
            log_info(given_up ? "deleted aborted partial upload"
                              : "deleted block marked for deletion",
                     LOG_CSTR("block", b->ulid.text));
        } else {
            counter_add(&c->stats.cleanup_failures, 1);
            log_warn("failed to delete block; will retry in next iteration",
                     LOG_CSTR("block", b->ulid.text), LOG_ERR(&why));
        }
    }
    counter_add(&c->stats.cleanups, 1);
    return true;
}
