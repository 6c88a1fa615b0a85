/* Opens blocks, counts their references and deletes series from them.
 *
 * - B1: Everything except the tombstones is immutable, so readers need no locks and no copies.
 * - B2: A published set of tombstones is immutable. Readers retain it, and a deletion publishes a
 *   modified copy. The file is replaced first, so every visible deletion is durable. */
#include "tsdb/block/block.h"

#include "base/mem.h"
#include "base/minmax.h"

static struct shared_tombstones *shared_tombstones_new(void)
{
    struct shared_tombstones *tombstones = MEM_NEW(struct shared_tombstones);
    refcount_init(&tombstones->refs);
    return tombstones;
}

void block_tombstones_release(struct shared_tombstones *tombstones)
{
    if (tombstones && refcount_release(&tombstones->refs)) {
        tombstones_deinit(&tombstones->set);
        mem_free(tombstones);
    }
}

struct shared_tombstones *block_tombstones(struct block *block)
{
    mutex_lock(&block->tombstones_lock);
    struct shared_tombstones *tombstones = block->tombstones;
    refcount_retain(&tombstones->refs);
    mutex_unlock(&block->tombstones_lock);
    return tombstones;
}

static void block_free(struct block *block)
{
    index_reader_close(&block->index);
    file_map_close(&block->index_file);
    segments_close(&block->chunks);
    block_tombstones_release(block->tombstones);
    block_meta_deinit(&block->meta);
    mutex_deinit(&block->tombstones_lock);
    path_deinit(&block->dir);
    mem_free(block);
}

/* Returns the size of a file in the block's directory, or 0 if it cannot be determined. */
static uint64_t file_size_or_zero(struct block *block, const char *name)
{
    struct fs_stat st;
    struct err ignored;
    return block->fs->stat(block->fs, PATH("%s/%s", block->dir.text.p, name), &st, &ignored)
               ? st.size_bytes
               : 0;
}

struct block *block_open(struct fs *fs, struct str dir, struct err *err)
{
    struct block *block = MEM_NEW(struct block);
    refcount_init(&block->refs);
    mutex_init(&block->tombstones_lock);
    block->fs = fs;
    block->tombstones = shared_tombstones_new();
    path_set(&block->dir, "%.*s", STR_ARG(dir));

    bool ok = block_meta_read(fs, dir, &block->meta, err);
    bool has_meta = ok;
    ok = ok && file_map_open(&block->index_file, fs, PATH("%.*s/" NAME_INDEX, STR_ARG(dir)), err) &&
         index_reader_open(&block->index, block->index_file.map.p, block->index_file.map.n, err) &&
         segments_open(&block->chunks, fs, dir, err) &&
         tombstones_read(fs, dir, &block->tombstones->set, err);

    if (ok) {
        block->size_bytes = block->index_file.map.n + block->chunks.bytes +
                            file_size_or_zero(block, NAME_META) +
                            file_size_or_zero(block, NAME_TOMBSTONES);
        return block;
    }

    if (has_meta)
        err_wrap(err, "open block %s", block->meta.ulid.text);
    block_free(block);
    return NULL;
}

int block_cmp(const void *a, const void *b)
{
    return block_meta_cmp(&(*(struct block *const *)a)->meta, &(*(struct block *const *)b)->meta);
}

struct block *block_retain(struct block *block)
{
    refcount_retain(&block->refs);
    return block;
}

void block_release(struct block *block)
{
    if (block && refcount_release(&block->refs))
        block_free(block);
}

void block_evict_pages(const struct block *block)
{
    file_map_evict(&block->index_file, 0, UINT64_MAX);
    for (size_t i = 0; i < block->chunks.files_count; i++)
        file_map_evict(&block->chunks.files[i], 0, UINT64_MAX);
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
    range->mint = max_i64(range->mint, first);
    range->maxt = min_i64(range->maxt, last);
    return range->mint <= range->maxt;
}

bool block_delete(struct block *block, const struct matchers *matchers, int64_t mint, int64_t maxt,
                  bool *changed, struct err *err)
{
    struct arena arena;
    struct shared_tombstones *old = block_tombstones(block);
    struct shared_tombstones *fresh = shared_tombstones_new();
    fresh->set = tombstones_clone(&old->set);
    *changed = false;
    arena_init(&arena, ARENA_NO_LIMIT);

    /* Add the new tombstones to the private copy. */
    struct postings *matching = postings_for_matchers(&block->index.source, &arena, matchers, err);
    struct index_series series = { 0 };
    bool ok = matching != NULL;
    while (ok && postings_next(matching)) {
        struct interval range = { mint, maxt };
        ok = index_series_read(&block->index, matching->at, &series, err);
        if (ok && narrow_to_series(&series, &range)) {
            tombstones_add(&fresh->set, matching->at, range);
            *changed = true;
        }
    }
    index_series_deinit(&series);

    /* Make the copy durable before readers can see it (B2). */
    if (ok && *changed) {
        struct str dir = buf_view(&block->dir.text);
        block->meta.stats.tombstones = tombstones_count(&fresh->set);
        ok = tombstones_write(block->fs, dir, &fresh->set, err) &&
             block_meta_write(block->fs, dir, &block->meta, err);
    }
    if (ok && *changed) {
        mutex_lock(&block->tombstones_lock);
        struct shared_tombstones *replaced = block->tombstones;
        block->tombstones = fresh;
        mutex_unlock(&block->tombstones_lock);
        fresh = replaced; /* The block's reference to the previous set is released below. */
    }

    block_tombstones_release(fresh);
    block_tombstones_release(old);
    arena_deinit(&arena);
    return ok;
}
