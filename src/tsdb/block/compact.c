/* Merging blocks.
 *
 * C1  Symbols of all blocks are merged once into one sorted list; from then on series are compared and written by number,
 *     because numbers are in byte order. No label text is touched while series are merged.
 * C2  Chunks that overlap no other are copied as bytes, checksum checked; only what overlaps, or what a tombstone cuts, is
 *     decoded.
 * C3  A tombstone counts for its own block only.
 *
 * Memory: the symbols (their texts, 16 bytes each and 4 a block), the writer's buffers, one series. */
#include "tsdb/block/compact.h"

#include "base/mem.h"
#include "tsdb/block/rechunk.h"

#include <stdlib.h>

#define TRAIL_BYTES (128u << 10) /* of each file: read, and still in memory */
#define SWEEP_BYTES (4u << 20)   /* of series: then all pages of the index go */

struct source {
    struct block *block;
    struct shared_tombstones *tombstones;
    uint32_t *numbers; /* symbol of the block -> number; version 1: NULL, texts are looked up */
    uint32_t symbols_merged;
    struct str symbol; /* the next to be merged; NULL: none */
    struct postings *all;
    struct index_series series;
    struct segments_scan scan;
    size_t index_passed; /* bytes whose pages were given back */
    uint32_t *labels;    /* of the current series, as numbers */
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
    int64_t mint, maxt; /* closed */
    struct block_writer writer;
};

/* ---- symbols ---- */

/* Its current symbol is the next of the merged ones. */
static bool pass_symbol(const struct merge *m, struct source *s, struct err *err)
{
    ASSERT(s->symbols_merged < s->block->index.symbols_count);
    const struct str passed = s->symbol;
    if (s->numbers)
        s->numbers[s->symbols_merged] = u32_from_size(m->texts_count);
    s->symbol = index_symbol_after(&s->block->index, ++s->symbols_merged, passed);
    return !s->symbol.p || str_cmp(passed, s->symbol) < 0 ||
           err_set(err, ERR_CORRUPT, "block %s: symbols are not sorted", s->block->meta.ulid.text);
}

/* Blocks are few: repeatedly the least head. */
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
            if (s->symbol.p && str_eq(s->symbol, least) && !pass_symbol(m, s, err))
                return false;
        ASSERT(m->texts_count < total); /* C1: each is at least one block's */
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

/* ---- sources ---- */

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

/* Series are read once, in the order of the file. So is the list of all, more slowly; symbols are not wanted before the end. */
static void leave_index_behind(struct source *s)
{
    const uint64_t at = index_series_offset(&s->block->index, s->all->at);
    if (s->index_passed == 0 || at / SWEEP_BYTES != s->index_passed / SWEEP_BYTES)
        file_map_forget(&s->block->index_file, 0, UINT64_MAX);
    else if (at >= s->index_passed + TRAIL_BYTES)
        file_map_forget(&s->block->index_file, s->index_passed, at);
    else
        return;
    s->index_passed = (size_t)at;
}

static bool advance(const struct merge *m, struct source *s, struct err *err)
{
    s->more = postings_next(s->all);
    if (!s->more)
        return true;
    leave_index_behind(s);
    return (index_series_read(&s->block->index, s->all->at, &s->series, err) ||
            err_wrap(err, "block %s", s->block->meta.ulid.text)) &&
           map_labels(m, s, err);
}

static int compare(const struct source *a, const struct source *b)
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
        if (!s->all || !advance(m, s, err))
            return false;
    }
    return true;
}

/* ---- merging ---- */

static bool take_chunks(struct merge *m, struct source *s, struct err *err)
{
    ASSERT(s->more);
    const struct intervals *gone = tombstones_get(&s->tombstones->t, s->all->at);
    const size_t before = m->found.n;
    for (size_t i = 0; i < s->series.chunks_count; i++) {
        const struct index_chunk *c = &s->series.chunks[i];
        struct chunk_bytes data;
        if (intervals_contain(gone, c->mint, c->maxt))
            continue;
        if (m->options->keeps_all &&
            (c->mint < m->mint ||
             c->maxt > m->maxt + 1)) /* old blocks include their last millisecond */
            return err_set(err, ERR_CORRUPT, "block %s has a chunk outside of its time",
                           s->block->meta.ulid.text);
        if (!segments_chunk(&s->block->chunks, c->ref, &data, err))
            return err_wrap(err, "block %s", s->block->meta.ulid.text);
        if (m->found.n == before) /* the bytes of this series are still wanted */
            segments_scan_at(&s->block->chunks, &s->scan, c->ref);
        struct encoded_chunk e = { c->mint, c->maxt, data.encoding, data.bytes };
        if (!intervals_overlap(gone, c->mint, c->maxt))
            chunk_list_borrow(&m->found, &e);
        else if (!chunk_without(&e, gone, chunk_list_add, &m->found, err))
            return false;
    }
    return true;
}

static bool write_series(struct merge *m, const struct source *labels, struct err *err)
{
    const struct compact_options *o = m->options;
    const struct chunk_list *chunks = o->rewrite ? &m->rewritten : &m->settled;
    if (!chunks_settle_with(o->merge ? o->merge : raw_merge, &m->found, m->mint, m->maxt,
                            RAW_MERGE_LIMITS, &m->settled, err) ||
        (o->rewrite && !o->rewrite(o->arg, &m->settled, &m->rewritten, err)))
        return false;
    return block_writer_series(&m->writer, labels->labels, labels->series.labels_count, chunks->v,
                               chunks->n, err);
}

/* The least series of all sources; its chunks of every source that has it. */
static bool merge_next(struct merge *m, bool *more, struct err *err)
{
    struct source *least = NULL;
    for (size_t i = 0; i < m->n; i++) {
        if (m->v[i].more && (!least || compare(&m->v[i], least) < 0))
            least = &m->v[i];
    }
    *more = least != NULL;
    if (!least)
        return true;
    arena_reset(&m->arena);
    m->found.n = m->settled.n = m->rewritten.n = 0;
    for (size_t i = 0; i < m->n; i++) {
        struct source *s = &m->v[i];
        if (s->more && compare(s, least) == 0 && !take_chunks(m, s, err))
            return false;
    }
    if (!write_series(m, least, err))
        return false;
    for (size_t i = 0; i < m->n;
         i++) { /* the least itself last: it is what the others are compared with */
        struct source *s = &m->v[i];
        if (s != least && s->more && compare(s, least) == 0 && !advance(m, s, err))
            return false;
    }
    return advance(m, least, err);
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
