/* Runs one job: it downloads blocks, merges, downsamples or rewrites them, and uploads the result.
 * The upload is always complete before a source block is marked for deletion.
 *
 * T1: The cause of a failure determines what follows. After a bucket or disk error, the next round
 * retries the group. If the blocks are at fault, the group is quarantined. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "longterm/compact/plan.h"
#include "longterm/downsample/downsample.h"
#include "tsdb/block/compact.h"
#include "tsdb/block/file.h"
#include "tsdb/block/penalty.h"

/* How long a group may start compactions before the bucket is listed again. */
#define TIME_SLICE_MS 10000

struct work {
    struct job *job;
    struct compactor *c;
    const struct block_group *group;
    struct bucket_block *const *v;
    size_t n;
    struct path dir, path;
    struct block **blocks;
};

static bool work_begin(struct work *w, const char *kind, struct err *err)
{
    struct fs *fs = w->c->o.fs;
    struct str name = name_of(w->group, w->job->block);
    struct str dir = path_set(&w->dir, "%.*s/%s/%.*s", STR_ARG(w->c->o.dir), kind, STR_ARG(name));
    w->blocks = mem_alloc_array(w->n, sizeof(struct block *));
    return fs_remove_tree(fs, dir, err) && fs_mkdir_all(fs, dir, err);
}

static void work_end(struct work *w)
{
    struct err ignored;
    for (size_t i = 0; i < w->n; i++)
        block_release(w->blocks[i]);

    /* If the removal fails, the next job of this group repeats it. */
    (void)!fs_remove_tree(w->c->o.fs, buf_view(&w->dir.text), &ignored);
    mem_free(w->blocks);
    path_deinit(&w->dir);
    path_deinit(&w->path);
}

static struct str block_dir(struct work *w, const struct ulid *u)
{
    return path_set(&w->path, "%.*s/%s", STR_ARG(buf_view(&w->dir.text)), u->text);
}

/* Downloads and opens the input blocks. */
static bool download_inputs(struct work *w, struct err *err)
{
    struct fs *fs = w->c->o.fs;
    for (size_t i = 0; i < w->n; i++) {
        /* A placeholder from the backlog cannot be downloaded. */
        ASSERT(w->v[i]->state == BLOCK_COMPLETE);
        const struct ulid *u = &w->v[i]->ulid;
        if (is_stopped(w->c, err) ||
            !bucket_block_download(w->c->o.bucket, u, fs, block_dir(w, u), err))
            return false;

        w->blocks[i] = block_open(fs, block_dir(w, u), err);
        if (!w->blocks[i]) {
            w->job->corrupt =
                err->code == ERR_CORRUPT || err->code == ERR_INVALID || err->code == ERR_NOT_FOUND;
            return false;
        }

        /* Release the pages that were read to verify the index checksums. */
        file_map_evict(&w->blocks[i]->index_file, 0, UINT64_MAX);
    }
    return true;
}

/* Writes the merged block. Sets *written to false if it would have no samples. */
static bool write_output(struct work *w, struct block_meta *m, const struct compact_options *o,
                         bool *written, struct err *err)
{
    if (compact_blocks_with(w->c->o.fs, buf_view(&w->dir.text), w->blocks, w->n, m, o, written,
                            err))
        return true;
    w->job->corrupt = err->code == ERR_CORRUPT || err->code == ERR_INVALID;
    return false;
}

static bool upload_output(struct work *w, const struct block_meta *m, struct labels labels,
                          int64_t resolution_ms, struct str rewrites, struct err *err)
{
    const struct thanos_meta t = { .labels = labels,
                                   .resolution_ms = resolution_ms,
                                   .source = STR("compactor"),
                                   .series_max_bytes = (int64_t)m->stats.series_bytes_max,
                                   .chunk_max_bytes = (int64_t)m->stats.chunk_bytes_max,
                                   .rewrites = rewrites,
                                   .extensions = STR_EMPTY };
    return bucket_block_upload(w->c->o.bucket, w->c->o.fs, block_dir(w, &m->ulid), &t,
                               w->c->o.hashes, w->c->o.now(), err);
}

/* ---- compaction ---- */

static bool mark_sources(struct work *w, bool only_empty, size_t *count, struct err *err)
{
    *count = 0;
    for (size_t i = 0; i < w->n; i++) {
        if (only_empty && w->v[i]->meta.stats.samples > 0)
            continue;
        if (!mark(w->c, &w->v[i]->ulid, MARK_DELETION, "", STR(MARK_DETAILS_SOURCE), err))
            return false;
        ++*count;
    }
    return true;
}

static void count_by_resolution(struct metric_vec *by_resolution, int64_t resolution_ms)
{
    struct buf text = { 0 };
    buf_i64(&text, resolution_ms);
    const struct str resolution = buf_view(&text);
    counter_add_shared(metric_vec_counter(by_resolution, &resolution), 1);
    buf_deinit(&text);
}

static bool compact(struct work *w, bool vertical, struct err *err)
{
    ASSERT(!vertical || w->c->o.vertical); /* G2 */
    struct compactor *c = w->c;
    const struct compact_options o = { .merge = c->o.penalty ? penalty_merge : NULL,
                                       .keeps_all = true,
                                       .stop = &c->stopped };
    struct ulid u = ulid_new(c->o.now(), &w->job->rng);
    struct block_meta m = { 0 };
    bool written = false;
    size_t marked;

    bool ok = work_begin(w, "compact", err) && download_inputs(w, err);
    if (ok)
        compact_meta(w->blocks, w->n, &u, &m);

    /* Include the sources of blocks that are implicitly their own source. */
    for (size_t i = 0; ok && i < w->n; i++)
        for (size_t k = 0; k < w->v[i]->meta.sources_count; k++)
            block_meta_add_source(&m, &w->v[i]->meta.sources[k]);

    ok = ok && write_output(w, &m, &o, &written, err) &&
         (!written ||
          upload_output(w, &m, w->group->labels, w->group->resolution_ms, STR_EMPTY, err)) &&
         mark_sources(w, !written, &marked, err);
    if (ok && !written && marked == 0) {
        w->job->corrupt = true;
        ok = err_set(err, ERR_CORRUPT, "compacting non-empty blocks produced no samples");
    }

    if (ok && written) {
        count_by_resolution(c->stats.compactions, w->group->resolution_ms);
        if (vertical)
            count_by_resolution(c->stats.vertical_compactions, w->group->resolution_ms);
        log_info("Compacted blocks in the bucket into a new block", LOG_CSTR("new", u.text),
                 LOG_INT("sources", w->n), LOG_STR("group", buf_view(&w->group->key)),
                 LOG_INT("samples", m.stats.samples), LOG_BOOL("overlapping_blocks", vertical));
    }
    block_meta_deinit(&m);
    return ok;
}

static bool share_a_source(const struct plan *p, struct err *err)
{
    for (size_t i = 0; i < p->n; i++)
        for (size_t k = 0; k < i; k++)
            for (size_t a = 0; a < p->v[i]->meta.sources_count; a++)
                if (block_meta_has_source(&p->v[k]->meta, &p->v[i]->meta.sources[a]))
                    return !err_set(err, ERR_CONFLICT, "blocks %s and %s both come from %s",
                                    p->v[k]->ulid.text, p->v[i]->ulid.text,
                                    p->v[i]->meta.sources[a].text);
    return false;
}

/* Returns true and sets err if blocks overlap or share a source while vertical compaction is
 * disabled. An operator must then decide which block is correct. */
static bool is_forbidden(const struct compactor *c, const struct block_group *g,
                         const struct plan *p, struct err *err)
{
    const struct bucket_block *a, *b;
    if (c->o.vertical)
        return false;
    if (!plan_overlap(g->v, g->n, &a, &b))
        return share_a_source(p, err);
    return !err_set(err, ERR_CONFLICT, "blocks overlap: %s (%lld to %lld) and %s (%lld to %lld)",
                    a->ulid.text, (long long)a->meta.mint, (long long)a->meta.maxt, b->ulid.text,
                    (long long)b->meta.mint, (long long)b->meta.maxt);
}

/* Adds no-compact marks to overlapping downsampled blocks, because aggregates cannot be merged. */
static bool exclude_aggregates(struct compactor *c, const struct plan *p, struct err *err)
{
    ASSERT(c->o.vertical); /* G2 */
    for (size_t i = 0; i < p->n; i++)
        if (!mark(c, &p->v[i]->ulid, MARK_NO_COMPACT, "downsample-vertical-compaction",
                  STR("downsampled blocks overlap"), err))
            return false;
    return true;
}

static bool run_plan(struct work *w, const struct plan *p, struct err *err)
{
    ASSERT((p->kind == PLAN_NOTHING) == (p->n == 0));
    w->v = p->v;
    w->n = p->n;
    if (p->kind == PLAN_NOTHING)
        return true;
    if (p->kind == PLAN_TOO_BIG)
        return mark(w->c, &p->v[0]->ulid, MARK_NO_COMPACT, "index-size-exceeding",
                    STR("the index of the compacted block could become too big"), err);
    if (p->kind == PLAN_OVERLAP && w->group->resolution_ms > 0)
        return exclude_aggregates(w->c, p, err);

    counter_add_shared(&w->c->stats.runs_started, 1);
    bool ok = compact(w, p->kind == PLAN_OVERLAP, err);
    work_end(w);
    counter_add_shared(&w->c->stats.runs_completed, ok);
    return ok;
}

/* Returns whether the plan can run without listing the bucket again, that is, whether it is a
 * compaction that needs no newly created block. */
static bool can_follow(const struct plan *p)
{
    for (size_t i = 0; i < p->n; i++)
        if (p->v[i]->state != BLOCK_COMPLETE)
            return false;
    return p->kind == PLAN_COMPACT;
}

void step_compact(struct job *j)
{
    ASSERT(j->block == NULL);
    const struct compactor *c = j->c;
    const struct block_group *g = j->group;
    const struct plan_options o = { .level_max = c->o.level_max,
                                    .index_bytes_max = c->o.index_bytes_max };
    const wall_ms until = c->o.now() + TIME_SLICE_MS;
    struct plan p = plan_next(g->v, g->n, &o);
    struct backlog group;
    backlog_init(&group, g);

    do {
        struct work w = { .job = j, .c = j->c, .group = g };
        j->corrupt = is_forbidden(c, g, &p, &j->err);
        j->ok = !j->corrupt && run_plan(&w, &p, &j->err);
        j->more |= j->ok && p.kind != PLAN_NOTHING;
        if (!j->ok || p.kind != PLAN_COMPACT)
            break;

        backlog_simulate(&group, &p);
        mem_free(p.v);
        p = plan_next(group.v, group.n, &o);
    } while (can_follow(&p) && c->o.now() < until);

    backlog_deinit(&group);
    mem_free(p.v);
}

/* ---- downsampling ---- */

static bool downsample(struct work *w, int64_t to_ms, struct err *err)
{
    ASSERT(to_ms > w->group->resolution_ms);
    struct compactor *c = w->c;
    struct downsampler d = { .from_ms = w->group->resolution_ms, .to_ms = to_ms };
    const struct compact_options o = { .rewrite = downsample_series,
                                       .arg = &d,
                                       .stop = &c->stopped };
    struct block_meta m;
    bool written = false;
    block_meta_copy(&w->v[0]->meta, &m); /* The result has the same sources and time range. */
    m.ulid = ulid_new(c->o.now(), &w->job->rng);

    bool ok = work_begin(w, "downsample", err) && download_inputs(w, err) &&
              write_output(w, &m, &o, &written, err) &&
              (!written || upload_output(w, &m, w->group->labels, to_ms, STR_EMPTY, err));

    if (ok && written)
        log_info("Created downsampled copy of block", LOG_CSTR("from", w->v[0]->ulid.text),
                 LOG_CSTR("to", m.ulid.text), LOG_INT("resolution", to_ms));
    if (ok && !written)
        ok = mark(c, &w->v[0]->ulid, MARK_NO_DOWNSAMPLE, "manual",
                  STR("nothing is left of it when it is downsampled"), err);

    downsampler_deinit(&d);
    block_meta_deinit(&m);
    work_end(w);
    return ok;
}

void step_downsample(struct job *j)
{
    struct work w = { .job = j, .c = j->c, .group = j->group, .v = &j->block, .n = 1 };
    j->ok = downsample(&w, j->to_ms, &j->err);
    count_by_resolution(j->ok ? j->c->stats.downsamples : j->c->stats.downsample_failures,
                        j->to_ms);
}

/* ---- replacing ---- */

void step_replace(struct job *j, block_change *change, void *arg, struct str rewrites)
{
    ASSERT(rewrites.n > 0); /* W2: without the record, every round would rewrite the block. */
    struct compactor *c = j->c;
    const struct bucket_block *b = j->block;
    struct work w = { .job = j, .c = c, .group = j->group, .v = &j->block, .n = 1 };
    const struct compact_options o = { .stop = &c->stopped };
    struct block_meta m;
    bool written = false;
    block_meta_copy(&b->meta, &m);

    /* Of two blocks with equal sources, the one with the older ULID is kept. */
    m.ulid = ulid_new(ulid_time(&b->ulid) - 1, &j->rng);

    j->ok = work_begin(&w, "rewrite", &j->err) && download_inputs(&w, &j->err) &&
            change(arg, w.blocks[0], &j->err) && write_output(&w, &m, &o, &written, &j->err) &&
            (!written ||
             upload_output(&w, &m, b->thanos.labels, b->thanos.resolution_ms, rewrites, &j->err)) &&
            mark(c, &b->ulid, MARK_DELETION, "",
                 written ? STR(MARK_DETAILS_SOURCE) : STR("nothing is left of it"), &j->err);

    if (j->ok)
        log_info("Rewrote block to delete series", LOG_CSTR("from", b->ulid.text),
                 LOG_CSTR("to", written ? m.ulid.text : "nothing"),
                 LOG_INT("series", m.stats.series));

    work_end(&w);
    block_meta_deinit(&m);
}

/* ---- jobs ---- */

void step_clear(struct compactor *c)
{
    static const char *const kinds[] = { "compact", "downsample", "rewrite" };
    struct err err;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        struct str path = PATH("%.*s/%s", STR_ARG(c->o.dir), kinds[i]);
        if (!fs_remove_tree(c->o.fs, path, &err))
            log_warn("Failed to remove working directory of the compactor", LOG_STR("dir", path),
                     LOG_ERR(&err));
    }
}

struct job job_of(struct compactor *c, const struct block_group *g, struct bucket_block *b)
{
    ASSERT(!b || b->thanos.resolution_ms == g->resolution_ms);
    struct job j = { .c = c, .group = g, .block = b };
    rng_seed(&j.rng, rng_u64(&c->rng));
    return j;
}
