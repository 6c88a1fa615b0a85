/* Compacts blocks with an n-way merge of their series.
 *
 * - C1: The symbols of all blocks are first merged into one sorted list. Symbol numbers then have
 *   the same order as the strings, so series are compared and written by number without reading any
 *   label text.
 * - C2: A chunk that overlaps no other is copied as bytes after its checksum is verified. Only
 *   overlapping or partly deleted chunks are decoded.
 * - C3: A tombstone applies only to its own block.
 *
 * Memory is needed for the symbols (their text, 16 bytes each, and 4 more per block), the writer's
 * buffers and one series. */
#include "tsdb/block/compact.h"

#include "base/mem.h"
#include "tsdb/block/rechunk.h"

#include <stdlib.h>

/* How much of each file stays resident behind the merge. */
#define TRAIL_BYTES (128u << 10)

/* The whole index is evicted after this many bytes of series. */
#define SWEEP_BYTES (4u << 20)

/* The read position in one input block. */
struct source {
    struct block *block;
    struct shared_tombstones *tombstones;

    /* Maps the block's symbols to merged numbers. It is NULL for index version 1, where the strings
     * are looked up instead. */
    uint32_t *numbers;
    uint32_t symbols_merged;
    struct str symbol; /* The next symbol to merge. Its pointer is NULL at the end. */
    struct postings *all;
    struct index_series series;
    struct segments_scan scan;
    size_t index_passed; /* The index offset up to which pages were evicted. */
    uint32_t *labels;    /* The labels of the current series, as merged numbers. */
    size_t labels_capacity;
    bool more;
};
struct merge {
    struct source *v;
    size_t n;
    struct str *texts;
    size_t texts_count;
    struct arena postings_arena, arena;
    struct chunk_list found, settled, rewritten;
    const struct compact_options *options;
    int64_t mint, maxt; /* Both ends are inclusive. */
    struct block_writer writer;
};

/* ---- Symbols ---- */

/* Assigns the next merged number to the current symbol of s, and advances to its next symbol. */
static bool advance_symbol(const struct merge *m, struct source *s, struct err *err)
{
    ASSERT(s->symbols_merged < s->block->index.symbols_count);
    const struct str passed = s->symbol;
    if (s->numbers)
        s->numbers[s->symbols_merged] = u32_from_size(m->texts_count);
    s->symbol = index_symbol_after(&s->block->index, ++s->symbols_merged, passed);
    return !s->symbol.p || str_cmp(passed, s->symbol) < 0 ||
           err_set(err, ERR_CORRUPT, "block %s: symbols are not sorted", s->block->meta.ulid.text);
}

/* Merges the symbol tables. There are few blocks, so a linear search for the smallest symbol is
 * enough. */
static bool merge_symbols(struct merge *m, struct err *err)
{
    size_t total = 0;
    for (struct source *s = m->v; s < m->v + m->n; s++) {
        const struct index_reader *ix = &s->block->index;
        total += ix->symbols_count;
        s->symbol = index_symbol_after(ix, 0, STR_EMPTY);
        if (ix->version > 1)
            s->numbers = mem_alloc_array(ix->symbols_count, sizeof *s->numbers);
    }

    m->texts = mem_alloc_array(total, sizeof *m->texts);
    for (;;) {
        struct str least = { NULL, 0 };
        for (const struct source *s = m->v; s < m->v + m->n; s++)
            if (s->symbol.p && (!least.p || str_cmp(s->symbol, least) < 0))
                least = s->symbol;

        if (!least.p)
            return true;

        for (struct source *s = m->v; s < m->v + m->n; s++)
            if (s->symbol.p && str_eq(s->symbol, least) && !advance_symbol(m, s, err))
                return false;
        ASSERT(m->texts_count < total); /* Every merged symbol comes from at least one block. */
        m->texts[m->texts_count++] = least;
    }
}

static int by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static bool number_of_text(const struct merge *m, struct str text, uint32_t *number)
{
    const struct str *found =
        m->texts_count ? bsearch(&text, m->texts, m->texts_count, sizeof text, by_text) : NULL;
    if (found)
        *number = (uint32_t)(found - m->texts);
    return found != NULL;
}

/* ---- Input blocks ---- */

/* Translates the labels of the current series to merged symbol numbers. */
static bool map_labels(const struct merge *m, struct source *s, struct err *err)
{
    size_t n = 2 * s->series.labels_count;
    MEM_RESERVE(s->labels, s->labels_capacity, n);
    for (size_t i = 0; i < n; i++) {
        uint32_t symbol = s->series.symbols[i];
        struct str text;
        if (s->numbers && symbol < s->block->index.symbols_count)
            s->labels[i] = s->numbers[symbol];
        else if (s->numbers || !index_symbol(&s->block->index, symbol, &text, err) ||
                 !number_of_text(m, text, &s->labels[i]))
            return err_set(err, ERR_CORRUPT, "block %s: unknown symbol", s->block->meta.ulid.text);
    }
    return true;
}

/* Evicts the index pages behind the current series. Series are read once, in file order. The
 * all-series list is also read in order, and the symbols are not needed again until the end, so a
 * periodic sweep evicts the whole file. */
static void evict_index_pages(struct source *s)
{
    const uint64_t at = index_series_offset(&s->block->index, s->all->at);
    if (s->index_passed == 0 || at / SWEEP_BYTES != s->index_passed / SWEEP_BYTES)
        file_map_evict(&s->block->index_file, 0, UINT64_MAX);
    else if (at >= s->index_passed + TRAIL_BYTES)
        file_map_evict(&s->block->index_file, s->index_passed, at);
    else
        return;
    s->index_passed = (size_t)at;
}

static bool advance_series(const struct merge *m, struct source *s, struct err *err)
{
    s->more = postings_next(s->all);
    if (!s->more)
        return true;
    evict_index_pages(s);
    return (index_series_read(&s->block->index, s->all->at, &s->series, err) ||
            err_wrap(err, "block %s", s->block->meta.ulid.text)) &&
           map_labels(m, s, err);
}

static int compare_series(const struct source *a, const struct source *b)
{
    size_t n = 2 * (a->series.labels_count < b->series.labels_count ? a->series.labels_count
                                                                    : b->series.labels_count);
    for (size_t i = 0; i < n; i++) {
        if (a->labels[i] != b->labels[i])
            return a->labels[i] < b->labels[i] ? -1 : 1;
    }
    return a->series.labels_count < b->series.labels_count
               ? -1
               : a->series.labels_count > b->series.labels_count;
}

static bool open_sources(struct merge *m, struct err *err)
{
    for (size_t i = 0; i < m->n; i++) {
        struct source *s = &m->v[i];
        struct postings_source *ps = &s->block->index.source;
        s->all = ps->ops->all(ps, &m->postings_arena, err);
        if (!s->all || !advance_series(m, s, err))
            return false;
    }
    return true;
}

/* ---- Merging ---- */

/* Adds the chunks of the current series of s to m->found, without their deleted samples. */
static bool collect_chunks(struct merge *m, struct source *s, struct err *err)
{
    ASSERT(s->more);
    const struct intervals *deleted = tombstones_get(&s->tombstones->t, s->all->at);
    const size_t before = m->found.n;
    for (size_t i = 0; i < s->series.chunks_count; i++) {
        const struct index_chunk *c = &s->series.chunks[i];
        struct chunk_bytes data;
        if (intervals_contain(deleted, c->mint, c->maxt))
            continue;
        if (m->options->keeps_all &&
            (c->mint < m->mint ||
             c->maxt > m->maxt + 1)) /* Blocks from old versions include their last millisecond. */
            return err_set(err, ERR_CORRUPT, "block %s has a chunk outside its time range",
                           s->block->meta.ulid.text);

        if (!segments_chunk(&s->block->chunks, c->ref, &data, err))
            return err_wrap(err, "block %s", s->block->meta.ulid.text);

        /* Advance the scan only to the first chunk, because the chunks of this series are still
         * needed. */
        if (m->found.n == before)
            segments_scan_at(&s->block->chunks, &s->scan, c->ref);

        struct encoded_chunk e = { c->mint, c->maxt, data.encoding, data.bytes };
        if (!intervals_overlap(deleted, c->mint, c->maxt))
            chunk_list_borrow(&m->found, &e);
        else if (!chunk_without(&e, deleted, chunk_list_add, &m->found, err))
            return false;
    }
    return true;
}

static bool write_series(struct merge *m, const struct source *labels, struct err *err)
{
    const struct compact_options *o = m->options;
    const struct chunk_list *chunks = o->rewrite ? &m->rewritten : &m->settled;
    if (!chunks_normalize_with(o->merge ? o->merge : raw_merge, &m->found, m->mint, m->maxt,
                               RAW_MERGE_LIMITS, &m->settled, err) ||
        (o->rewrite && !o->rewrite(o->arg, &m->settled, &m->rewritten, err)))
        return false;
    return block_writer_series(&m->writer, labels->labels, labels->series.labels_count, chunks->v,
                               chunks->n, err);
}

/* Writes the smallest current series, with the chunks from every block that has it. Sets *more to
 * false when all blocks are exhausted. */
static bool merge_next(struct merge *m, bool *more, struct err *err)
{
    struct source *least = NULL;
    for (size_t i = 0; i < m->n; i++) {
        if (m->v[i].more && (!least || compare_series(&m->v[i], least) < 0))
            least = &m->v[i];
    }
    *more = least != NULL;
    if (!least)
        return true;

    arena_reset(&m->arena);
    m->found.n = m->settled.n = m->rewritten.n = 0;
    for (size_t i = 0; i < m->n; i++) {
        struct source *s = &m->v[i];
        if (s->more && compare_series(s, least) == 0 && !collect_chunks(m, s, err))
            return false;
    }

    if (!write_series(m, least, err))
        return false;
    for (size_t i = 0; i < m->n;
         i++) { /* Advance `least` last, because the other sources are compared with it. */
        struct source *s = &m->v[i];
        if (s != least && s->more && compare_series(s, least) == 0 && !advance_series(m, s, err))
            return false;
    }
    return advance_series(m, least, err);
}

static bool merge_all(struct merge *m, struct err *err)
{
    const _Atomic bool *stop = m->options->stop;
    bool more = true;
    while (more) {
        if (stop && atomic_load_explicit(stop, memory_order_relaxed))
            return err_set(err, ERR_CANCELLED, "compaction was cancelled");
        if (!merge_next(m, &more, err))
            return false;
    }
    return true;
}

static void merge_deinit(struct merge *m)
{
    for (size_t i = 0; i < m->n; i++) {
        segments_scan_end(&m->v[i].block->chunks, &m->v[i].scan);
        tombstones_release(m->v[i].tombstones);
        index_series_deinit(&m->v[i].series);
        mem_free(m->v[i].numbers);
        mem_free(m->v[i].labels);
    }
    mem_free(m->v);
    mem_free(m->texts);
    chunk_list_deinit(&m->found);
    chunk_list_deinit(&m->settled);
    chunk_list_deinit(&m->rewritten);
    arena_deinit(&m->postings_arena);
    arena_deinit(&m->arena);
}

bool compact_blocks(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                    struct block_meta *meta, const _Atomic bool *stop, bool *written,
                    struct err *err)
{
    const struct compact_options o = { .stop = stop };
    return compact_blocks_with(fs, parent, blocks, n, meta, &o, written, err);
}

bool compact_blocks_with(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                         struct block_meta *meta, const struct compact_options *o, bool *written,
                         struct err *err)
{
    struct merge m = { .n = n, .mint = meta->mint, .maxt = meta->maxt - 1, .options = o };
    m.v = mem_alloc_array(n, sizeof *m.v);
    arena_init(&m.postings_arena, ARENA_NO_LIMIT);
    arena_init(&m.arena, ARENA_NO_LIMIT);
    m.found.arena = m.settled.arena = m.rewritten.arena = &m.arena;

    for (size_t i = 0; i < n; i++) {
        m.v[i].block = blocks[i];
        m.v[i].scan.trail_bytes = TRAIL_BYTES;
        m.v[i].tombstones = block_tombstones(blocks[i]);
    }

    *written = false;
    bool ok = merge_symbols(&m, err) &&
              block_writer_open(&m.writer, fs, parent, &meta->ulid, m.texts, m.texts_count, err);
    ok = ok && open_sources(&m, err) && merge_all(&m, err) &&
         block_writer_finish(&m.writer, meta, written, err);

    block_writer_abandon(&m.writer);
    merge_deinit(&m);
    return ok;
}

void compact_meta(struct block **blocks, size_t n, const struct ulid *ulid, struct block_meta *meta)
{
    *meta = (struct block_meta){
        .ulid = *ulid, .mint = INT64_MAX, .maxt = INT64_MIN, .from_out_of_order = true
    };
    for (size_t i = 0; i < n; i++) {
        const struct block_meta *m = &blocks[i]->meta;
        meta->mint = m->mint < meta->mint ? m->mint : meta->mint;
        meta->maxt = m->maxt > meta->maxt ? m->maxt : meta->maxt;
        meta->level = m->level > meta->level ? m->level : meta->level;
        meta->from_out_of_order &= m->from_out_of_order;
        meta->from_stale_series |= m->from_stale_series;
        meta->from_selected_series |= m->from_selected_series;
        for (size_t k = 0; k < m->sources_count; k++)
            block_meta_add_source(meta, &m->sources[k]);
        block_meta_add_parent(meta, m);
    }
    meta->level++;
}
