/* Writing an index: symbols, then series in label order, then the postings. Labels come as numbers of symbols, so that
 * neither a head nor a compaction handles texts here.
 *
 * Memory does not follow the number of series: their postings wait in a file beside the index. One owner. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_WRITER_H
#define TOCSIN_TSDB_BLOCK_INDEX_WRITER_H

#include "tsdb/block/file.h"
#include "tsdb/block/index/reader.h"

struct index_writer {
    struct file_out out;
    struct file_out spill; /* the sorter's runs, then the postings offset table */
    struct path spill_path;
    struct postings_sorter *sorter;
    uint64_t symbols_at, series_at, series_end;
    uint32_t symbols_count, lists_count;
    const struct str *symbols;
    uint32_t *last; /* symbols of the series before */
    size_t last_count, last_capacity;
    struct buf scratch;
};
MUST_CHECK bool index_writer_open(struct index_writer *w, struct fs *fs, struct str path,
                                  struct err *err);
/* Strictly ascending texts; they and their list stay where they are until index_writer_finish(). */
void index_writer_symbols(struct index_writer *w, const struct str *symbols, size_t n);
/* The next series: labels as pairs of symbols, chunks in order, with references that never descend over the whole file.
 * ERR_LIMIT if the index would pass 64 GiB, ERR_CORRUPT if series or chunks do not ascend. */
MUST_CHECK bool index_writer_series(struct index_writer *w, const uint32_t *symbols,
                                    size_t labels_count, const struct index_chunk *chunks,
                                    size_t chunks_count, struct err *err);
/* Postings, tables, sync. */
MUST_CHECK bool index_writer_finish(struct index_writer *w, struct err *err);
void index_writer_abandon(struct index_writer *w);

#endif
