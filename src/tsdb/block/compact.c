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
#include "base/minmax.h"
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
    struct source *sources;
    size_t sources_count;
    struct str *symbols;
    size_t symbols_count;
    struct arena postings_arena, arena;
    /* The chunks of the current series after each stage. */
    struct chunk_list gathered, normalized, rewritten;
    const struct compact_options *options;
    int64_t mint, maxt; /* Both ends are inclusive. */
    struct block_writer writer;
};

/* ---- Symbols ---- */

/* Assigns the next merged number to the current symbol of the source, and advances to its next
 * symbol. */
static bool advance_symbol(const struct merge *merge, struct source *source, struct err *err)
{
    ASSERT(source->symbols_merged < source->block->index.symbols_count);
    const struct str passed = source->symbol;
    if (source->numbers)
        source->numbers[source->symbols_merged] = u32_from_size(merge->symbols_count);
    source->symbols_merged++;
    source->symbol = index_symbol_after(&source->block->index, source->symbols_merged, passed);
    return !source->symbol.p || str_cmp(passed, source->symbol) < 0 ||
           err_set(err, ERR_CORRUPT, "block %s: symbols are not sorted",
                   source->block->meta.ulid.text);
}

/* Merges the symbol tables. There are few blocks, so a linear search for the smallest symbol is
 * enough. */
static bool merge_symbol_tables(struct merge *merge, struct err *err)
{
    size_t total = 0;
    for (struct source *source = merge->sources; source < merge->sources + merge->sources_count;
         source++) {
        const struct index_reader *index = &source->block->index;
        total += index->symbols_count;
        source->symbol = index_symbol_after(index, 0, STR_EMPTY);
        if (index->version > 1)
            source->numbers = mem_alloc_array(index->symbols_count, sizeof *source->numbers);
    }

    merge->symbols = mem_alloc_array(total, sizeof *merge->symbols);
    for (;;) {
        struct str least = { NULL, 0 };
        for (const struct source *source = merge->sources;
             source < merge->sources + merge->sources_count; source++)
            if (source->symbol.p && (!least.p || str_cmp(source->symbol, least) < 0))
                least = source->symbol;

        if (!least.p)
            return true;

        for (struct source *source = merge->sources; source < merge->sources + merge->sources_count;
             source++)
            if (source->symbol.p && str_eq(source->symbol, least) &&
                !advance_symbol(merge, source, err))
                return false;
        ASSERT(merge->symbols_count <
               total); /* Every merged symbol comes from at least one block. */
        merge->symbols[merge->symbols_count++] = least;
    }
}

static int by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static bool number_of_text(const struct merge *merge, struct str text, uint32_t *number)
{
    const struct str *found =
        merge->symbols_count
            ? bsearch(&text, merge->symbols, merge->symbols_count, sizeof text, by_text)
            : NULL;
    if (found)
        *number = (uint32_t)(found - merge->symbols);
    return found != NULL;
}

/* ---- Input blocks ---- */

/* Translates the labels of the current series to merged symbol numbers. */
static bool map_labels(const struct merge *merge, struct source *source, struct err *err)
{
    size_t n = 2 * source->series.labels_count;
    MEM_RESERVE(source->labels, source->labels_capacity, n);
    for (size_t i = 0; i < n; i++) {
        uint32_t symbol = source->series.symbols[i];
        struct str text;
        /* An index of version 1 has no table of numbers, so its symbols are looked up by text. */
        if (source->numbers && symbol < source->block->index.symbols_count)
            source->labels[i] = source->numbers[symbol];
        else if (source->numbers || !index_symbol(&source->block->index, symbol, &text, err) ||
                 !number_of_text(merge, text, &source->labels[i]))
            return err_set(err, ERR_CORRUPT, "block %s: unknown symbol",
                           source->block->meta.ulid.text);
    }
    return true;
}

/* Evicts the index pages behind the current series. Series are read once, in file order. The
 * all-series list is also read in order, and the symbols are not needed again until the end, so a
 * periodic sweep evicts the whole file. */
static void evict_index_pages(struct source *source)
{
    const uint64_t at = index_series_offset(&source->block->index, source->all->at);
    if (source->index_passed == 0 || at / SWEEP_BYTES != source->index_passed / SWEEP_BYTES)
        file_map_evict(&source->block->index_file, 0, UINT64_MAX);
    else if (at >= source->index_passed + TRAIL_BYTES)
        file_map_evict(&source->block->index_file, source->index_passed, at);
    else
        return;
    source->index_passed = (size_t)at;
}

static bool advance_series(const struct merge *merge, struct source *source, struct err *err)
{
    source->more = postings_next(source->all);
    if (!source->more)
        return true;
    evict_index_pages(source);
    return (index_series_read(&source->block->index, source->all->at, &source->series, err) ||
            err_wrap(err, "block %s", source->block->meta.ulid.text)) &&
           map_labels(merge, source, err);
}

static int compare_series(const struct source *a, const struct source *b)
{
    size_t n = 2 * min_size(a->series.labels_count, b->series.labels_count);
    for (size_t i = 0; i < n; i++) {
        if (a->labels[i] != b->labels[i])
            return a->labels[i] < b->labels[i] ? -1 : 1;
    }
    if (a->series.labels_count == b->series.labels_count)
        return 0;
    return a->series.labels_count < b->series.labels_count ? -1 : 1;
}

static bool open_sources(struct merge *merge, struct err *err)
{
    for (size_t i = 0; i < merge->sources_count; i++) {
        struct source *source = &merge->sources[i];
        struct postings_source *index = &source->block->index.source;
        source->all = index->ops->all(index, &merge->postings_arena, err);
        if (!source->all || !advance_series(merge, source, err))
            return false;
    }
    return true;
}

/* ---- Merging ---- */

/* Adds the chunks of the current series of the source to merge->gathered, without their deleted
 * samples. */
static bool collect_chunks(struct merge *merge, struct source *source, struct err *err)
{
    ASSERT(source->more);
    const struct intervals *deleted = tombstones_get(&source->tombstones->set, source->all->at);
    const size_t before = merge->gathered.n;
    for (size_t i = 0; i < source->series.chunks_count; i++) {
        const struct index_chunk *chunk = &source->series.chunks[i];
        struct chunk_bytes data;
        if (intervals_contain(deleted, chunk->mint, chunk->maxt))
            continue;
        /* With keeps_all, a chunk that would be trimmed is an error. One more millisecond is
         * allowed, because blocks from old versions include their end time. */
        if (merge->options->keeps_all &&
            (chunk->mint < merge->mint || chunk->maxt > merge->maxt + 1))
            return err_set(err, ERR_CORRUPT, "block %s has a chunk outside its time range",
                           source->block->meta.ulid.text);

        if (!segments_chunk(&source->block->chunks, chunk->ref, &data, err))
            return err_wrap(err, "block %s", source->block->meta.ulid.text);

        /* Advance the scan only to the first chunk, because the chunks of this series are still
         * needed. */
        if (merge->gathered.n == before)
            segments_scan_at(&source->block->chunks, &source->scan, chunk->ref);

        struct encoded_chunk encoded = { chunk->mint, chunk->maxt, data.encoding, data.bytes };
        if (!intervals_overlap(deleted, chunk->mint, chunk->maxt))
            chunk_list_borrow(&merge->gathered, &encoded);
        else if (!chunk_without(&encoded, deleted, chunk_list_add, &merge->gathered, err))
            return false;
    }
    return true;
}

static bool write_series(struct merge *merge, const struct source *source, struct err *err)
{
    const struct compact_options *options = merge->options;
    const struct chunk_list *chunks = options->rewrite ? &merge->rewritten : &merge->normalized;
    if (!chunks_normalize_with(options->merge ? options->merge : raw_merge, &merge->gathered,
                               merge->mint, merge->maxt, RAW_MERGE_LIMITS, &merge->normalized,
                               err) ||
        (options->rewrite &&
         !options->rewrite(options->arg, &merge->normalized, &merge->rewritten, err)))
        return false;
    return block_writer_series(&merge->writer, source->labels, source->series.labels_count,
                               chunks->v, chunks->n, err);
}

/* Writes the smallest current series, with the chunks from every block that has it. Sets *more to
 * false when all blocks are exhausted. */
static bool merge_next(struct merge *merge, bool *more, struct err *err)
{
    struct source *least = NULL;
    for (size_t i = 0; i < merge->sources_count; i++) {
        if (merge->sources[i].more && (!least || compare_series(&merge->sources[i], least) < 0))
            least = &merge->sources[i];
    }
    *more = least != NULL;
    if (!least)
        return true;

    arena_reset(&merge->arena);
    merge->gathered.n = 0;
    merge->normalized.n = 0;
    merge->rewritten.n = 0;
    for (size_t i = 0; i < merge->sources_count; i++) {
        struct source *source = &merge->sources[i];
        if (source->more && compare_series(source, least) == 0 &&
            !collect_chunks(merge, source, err))
            return false;
    }

    if (!write_series(merge, least, err))
        return false;
    for (size_t i = 0; i < merge->sources_count;
         i++) { /* Advance `least` last, because the other sources are compared with it. */
        struct source *source = &merge->sources[i];
        if (source != least && source->more && compare_series(source, least) == 0 &&
            !advance_series(merge, source, err))
            return false;
    }
    return advance_series(merge, least, err);
}

static bool merge_all(struct merge *merge, struct err *err)
{
    const _Atomic bool *stop = merge->options->stop;
    bool more = true;
    while (more) {
        if (stop && atomic_load_explicit(stop, memory_order_relaxed))
            return err_set(err, ERR_CANCELLED, "compaction was cancelled");
        if (!merge_next(merge, &more, err))
            return false;
    }
    return true;
}

static void merge_deinit(struct merge *merge)
{
    for (size_t i = 0; i < merge->sources_count; i++) {
        segments_scan_end(&merge->sources[i].block->chunks, &merge->sources[i].scan);
        block_tombstones_release(merge->sources[i].tombstones);
        index_series_deinit(&merge->sources[i].series);
        mem_free(merge->sources[i].numbers);
        mem_free(merge->sources[i].labels);
    }
    mem_free(merge->sources);
    mem_free(merge->symbols);
    chunk_list_deinit(&merge->gathered);
    chunk_list_deinit(&merge->normalized);
    chunk_list_deinit(&merge->rewritten);
    arena_deinit(&merge->postings_arena);
    arena_deinit(&merge->arena);
}

bool compact_blocks(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                    struct block_meta *meta, const _Atomic bool *stop, bool *written,
                    struct err *err)
{
    const struct compact_options options = { .stop = stop };
    return compact_blocks_with(fs, parent, blocks, n, meta, &options, written, err);
}

bool compact_blocks_with(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                         struct block_meta *meta, const struct compact_options *options,
                         bool *written, struct err *err)
{
    struct merge merge = {
        .sources_count = n, .mint = meta->mint, .maxt = meta->maxt - 1, .options = options
    };
    merge.sources = mem_alloc_array(n, sizeof *merge.sources);
    arena_init(&merge.postings_arena, ARENA_NO_LIMIT);
    arena_init(&merge.arena, ARENA_NO_LIMIT);
    merge.gathered.arena = &merge.arena;
    merge.normalized.arena = &merge.arena;
    merge.rewritten.arena = &merge.arena;

    for (size_t i = 0; i < n; i++) {
        merge.sources[i].block = blocks[i];
        merge.sources[i].scan.trail_bytes = TRAIL_BYTES;
        merge.sources[i].tombstones = block_tombstones(blocks[i]);
    }

    *written = false;
    bool ok = merge_symbol_tables(&merge, err) &&
              block_writer_open(&merge.writer, fs, parent, &meta->ulid, merge.symbols,
                                merge.symbols_count, err);
    ok = ok && open_sources(&merge, err) && merge_all(&merge, err) &&
         block_writer_finish(&merge.writer, meta, written, err);

    block_writer_abandon(&merge.writer);
    merge_deinit(&merge);
    return ok;
}

void compact_meta(struct block **blocks, size_t n, const struct ulid *ulid, struct block_meta *meta)
{
    *meta = (struct block_meta){
        .ulid = *ulid, .mint = INT64_MAX, .maxt = INT64_MIN, .from_out_of_order = true
    };
    for (size_t i = 0; i < n; i++) {
        const struct block_meta *parent = &blocks[i]->meta;
        meta->mint = min_i64(parent->mint, meta->mint);
        meta->maxt = max_i64(parent->maxt, meta->maxt);
        meta->level = max_int(parent->level, meta->level);
        meta->from_out_of_order &= parent->from_out_of_order;
        meta->from_stale_series |= parent->from_stale_series;
        meta->from_selected_series |= parent->from_selected_series;
        for (size_t k = 0; k < parent->sources_count; k++)
            block_meta_add_source(meta, &parent->sources[k]);
        block_meta_add_parent(meta, parent);
    }
    meta->level++;
}
