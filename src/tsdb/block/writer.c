/* Creates a block atomically. All files are written to <ULID>.tmp-for-creation and synced, and the
 * directory is then renamed. */
#include "tsdb/block/block.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/chunkenc/chunk.h"

static struct str tmp_dir(const struct block_writer *writer)
{
    return buf_view(&writer->tmp.text);
}

bool block_writer_open(struct block_writer *writer, struct fs *fs, struct str parent,
                       const struct ulid *ulid, const struct str *symbols, size_t symbols_count,
                       struct err *err)
{
    *writer = (struct block_writer){ .fs = fs };
    path_set(&writer->final, "%.*s/%s", STR_ARG(parent), ulid->text);
    path_set(&writer->tmp, "%.*s/%s" SUFFIX_CREATION, STR_ARG(parent), ulid->text);

    bool ok = fs->mkdir(fs, tmp_dir(writer), err) &&
              segments_writer_open(&writer->chunks, fs, tmp_dir(writer), err) &&
              index_writer_open(&writer->index, fs,
                                PATH("%.*s/" NAME_INDEX, STR_ARG(tmp_dir(writer))), err);
    if (ok)
        index_writer_symbols(&writer->index, symbols, symbols_count);
    else
        block_writer_abandon(writer);
    return ok;
}

static void reserve_chunks(struct block_writer *writer, size_t n)
{
    if (n <= writer->capacity)
        return;
    writer->capacity = mem_grow(writer->capacity, n);
    writer->refs = mem_realloc_array(writer->refs, writer->capacity, sizeof *writer->refs);
    writer->bytes = mem_realloc_array(writer->bytes, writer->capacity, sizeof *writer->bytes);
    writer->index_chunks =
        mem_realloc_array(writer->index_chunks, writer->capacity, sizeof *writer->index_chunks);
}

bool block_writer_series(struct block_writer *writer, const uint32_t *symbols, size_t labels_count,
                         const struct encoded_chunk *chunks, size_t n, struct err *err)
{
    ASSERT(writer->tmp.text.n > 0); /* The writer must be open. */
    if (n == 0)
        return true;

    reserve_chunks(writer, n);
    uint64_t index_bytes = file_out_size(&writer->index.out);
    for (size_t i = 0; i < n; i++)
        writer->bytes[i] = (struct chunk_bytes){ chunks[i].encoding, chunks[i].bytes };
    if (!segments_write(&writer->chunks, writer->bytes, n, writer->refs, err))
        return false;

    for (size_t i = 0; i < n; i++) {
        const struct chunk_bytes *chunk = &writer->bytes[i];
        size_t samples = chunk_samples(chunk->encoding, chunk->bytes);
        writer->stats.chunk_bytes_max =
            max_u64(writer->stats.chunk_bytes_max, segments_chunk_bytes(chunk));
        writer->index_chunks[i] =
            (struct index_chunk){ chunks[i].mint, chunks[i].maxt, writer->refs[i] };
        writer->stats.samples += samples;
        if (chunk_encoding_is_float(chunk->encoding))
            writer->stats.float_samples += samples;
        else if (chunk->encoding != CHUNK_AGGR)
            writer->stats.histogram_samples += samples;
    }

    writer->stats.series++;
    writer->stats.chunks += n;
    bool ok =
        index_writer_series(&writer->index, symbols, labels_count, writer->index_chunks, n, err);
    writer->stats.series_bytes_max =
        max_u64(writer->stats.series_bytes_max, file_out_size(&writer->index.out) - index_bytes);
    return ok;
}

/* Completes and syncs all files, and renames the directory to its final name. */
static bool commit_block(struct block_writer *writer, struct block_meta *meta, struct err *err)
{
    struct fs *fs = writer->fs;
    struct tombstones none = { 0 };
    struct str final = buf_view(&writer->final.text);

    /* The metadata must have the directory's ULID. */
    ASSERT(str_ends(final, ulid_str(&meta->ulid)));
    struct str parent = str_of(final.p, final.n - ULID_TEXT - 1);
    ASSERT(writer->stats.series > 0 && writer->stats.chunks >= writer->stats.series);

    meta->stats = writer->stats;
    return segments_writer_finish(&writer->chunks, err) &&
           index_writer_finish(&writer->index, err) &&
           block_meta_write(fs, tmp_dir(writer), meta, err) &&
           tombstones_write(fs, tmp_dir(writer), &none, err) &&
           fs->sync_dir(fs, tmp_dir(writer), err) && fs->rename(fs, tmp_dir(writer), final, err) &&
           fs->sync_dir(fs, parent, err);
}

bool block_writer_finish(struct block_writer *writer, struct block_meta *meta, bool *written,
                         struct err *err)
{
    *written = writer->stats.samples > 0;
    bool ok = !*written || commit_block(writer, meta, err);
    if (ok && *written)
        buf_reset(&writer->tmp.text); /* The temporary directory no longer exists. */
    block_writer_abandon(writer);
    return ok;
}

void block_writer_abandon(struct block_writer *writer)
{
    struct err ignored;
    segments_writer_abandon(&writer->chunks);
    index_writer_abandon(&writer->index);

    /* If the removal fails, the suffix causes the directory to be deleted when the TSDB is next
     * opened. */
    if (writer->tmp.text.n)
        (void)!fs_remove_tree(writer->fs, tmp_dir(writer), &ignored);

    path_deinit(&writer->final);
    path_deinit(&writer->tmp);
    mem_free(writer->refs);
    mem_free(writer->bytes);
    mem_free(writer->index_chunks);
    *writer = (struct block_writer){ 0 };
}
