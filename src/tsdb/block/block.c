/* Opens blocks, counts their references and deletes series from them.
 *
 * - B1: Everything except the tombstones is immutable, so readers need no locks and no copies.
 * - B2: A published set of tombstones is immutable. Readers retain it, and a deletion publishes a
 *   modified copy. The file is replaced first, so every visible deletion is durable. */
#include "tsdb/block/block.h"

#include "base/mem.h"

static struct shared_tombstones *shared_tombstones_new(void)
{
    struct shared_tombstones *t = MEM_NEW(struct shared_tombstones);
    atomic_init(&t->count, 1);
    return t;
}

void tombstones_release(struct shared_tombstones *t)
{
    if (t && atomic_fetch_sub_explicit(&t->count, 1, memory_order_acq_rel) == 1) {
        tombstones_deinit(&t->t);
        mem_free(t);
    }
}

struct shared_tombstones *block_tombstones(struct block *b)
{
    mutex_lock(&b->tombstones_lock);
    struct shared_tombstones *t = b->tombstones;
    atomic_fetch_add_explicit(&t->count, 1, memory_order_relaxed);
    mutex_unlock(&b->tombstones_lock);
    return t;
}

static void block_free(struct block *b)
{
    index_reader_close(&b->index);
    file_map_close(&b->index_file);
    segments_close(&b->chunks);
    tombstones_release(b->tombstones);
    block_meta_deinit(&b->meta);
    mutex_deinit(&b->tombstones_lock);
    path_deinit(&b->dir);
    mem_free(b);
}

/* Returns the size of a file in the block's directory, or 0 if it cannot be determined. */
static uint64_t file_size_or_zero(struct block *b, const char *name)
{
    struct fs_stat st;
    struct err ignored;
    return b->fs->stat(b->fs, PATH("%s/%s", b->dir.text.p, name), &st, &ignored) ? st.size_bytes
                                                                                 : 0;
}

struct block *block_open(struct fs *fs, struct str dir, struct err *err)
{
    struct block *b = MEM_NEW(struct block);
    atomic_init(&b->count, 1);
    mutex_init(&b->tombstones_lock);
    b->fs = fs;
    b->tombstones = shared_tombstones_new();
    path_set(&b->dir, "%.*s", STR_ARG(dir));

    bool ok = block_meta_read(fs, dir, &b->meta, err);
    bool opened = ok;
    ok = ok && file_map_open(&b->index_file, fs, PATH("%.*s/" NAME_INDEX, STR_ARG(dir)), err) &&
         index_reader_open(&b->index, b->index_file.map.p, b->index_file.map.n, err) &&
         segments_open(&b->chunks, fs, dir, err) &&
         tombstones_read(fs, dir, &b->tombstones->t, err);

    if (ok) {
        b->size_bytes = b->index_file.map.n + b->chunks.bytes + file_size_or_zero(b, NAME_META) +
                        file_size_or_zero(b, NAME_TOMBSTONES);
        return b;
    }

    if (opened)
        err_wrap(err, "open block %s", b->meta.ulid.text);
    block_free(b);
    return NULL;
}

int block_cmp(const void *a, const void *b)
{
    return block_meta_cmp(&(*(struct block *const *)a)->meta, &(*(struct block *const *)b)->meta);
}

struct block *block_retain(struct block *b)
{
    atomic_fetch_add_explicit(&b->count, 1, memory_order_relaxed);
    return b;
}

void block_release(struct block *b)
{
    if (b && atomic_fetch_sub_explicit(&b->count, 1, memory_order_acq_rel) == 1)
        block_free(b);
}

/* ---- Deletion ---- */

/* Narrows *range to the time between the first and the last sample of the series. Returns false if
 * the range touches no chunk, in which case the series needs no tombstone. */
static bool narrow_to_series(const struct index_series *series, struct interval *range)
{
    /* Chunks are in time order, so only the first one that ends late enough has to be tested. */
    size_t i = 0;
    while (i < series->chunks_count && series->chunks[i].maxt < range->mint)
        i++;
    if (i == series->chunks_count || series->chunks[i].mint > range->maxt)
        return false;

    int64_t first = series->chunks[0].mint, last = series->chunks[series->chunks_count - 1].maxt;
    range->mint = range->mint < first ? first : range->mint;
    range->maxt = range->maxt > last ? last : range->maxt;
    return range->mint <= range->maxt;
}

bool block_delete(struct block *b, const struct matchers *ms, int64_t mint, int64_t maxt,
                  bool *changed, struct err *err)
{
    struct arena a;
    struct shared_tombstones *old = block_tombstones(b), *fresh = shared_tombstones_new();
    fresh->t = tombstones_clone(&old->t);
    *changed = false;
    arena_init(&a, ARENA_NO_LIMIT);

    /* Add the new tombstones to the private copy. */
    struct postings *matching = postings_for_matchers(&b->index.source, &a, ms, err);
    struct index_series series = { 0 };
    bool ok = matching != NULL;
    while (ok && postings_next(matching)) {
        struct interval range = { mint, maxt };
        ok = index_series_read(&b->index, matching->at, &series, err);
        if (ok && narrow_to_series(&series, &range)) {
            tombstones_add(&fresh->t, matching->at, range);
            *changed = true;
        }
    }
    index_series_deinit(&series);

    /* Make the copy durable before readers can see it (B2). */
    if (ok && *changed) {
        struct str dir = buf_view(&b->dir.text);
        b->meta.stats.tombstones = tombstones_count(&fresh->t);
        ok = tombstones_write(b->fs, dir, &fresh->t, err) &&
             block_meta_write(b->fs, dir, &b->meta, err);
    }
    if (ok && *changed) {
        mutex_lock(&b->tombstones_lock);
        struct shared_tombstones *replaced = b->tombstones;
        b->tombstones = fresh;
        mutex_unlock(&b->tombstones_lock);
        fresh = replaced;
    }

    tombstones_release(fresh);
    tombstones_release(old);
    arena_deinit(&a);
    return ok;
}
