/* Writes the index of a block: first the symbols, then the series in label order, and finally the
 * postings.
 *
 * Labels are passed as symbol numbers, so the caller does not have to compare or copy strings.
 * Postings are spilled to a temporary file next to the index, which keeps the memory use nearly
 * independent of the number of series. A writer belongs to one thread. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_WRITER_H
#define TOCSIN_TSDB_BLOCK_INDEX_WRITER_H

#include "tsdb/block/file.h"
#include "tsdb/block/index/reader.h"

struct index_writer {
    struct file_out out;
    struct file_out spill; /* Holds the sorter's runs, followed by the postings offset table. */
    struct path spill_path;
    struct postings_sorter *sorter;
    uint64_t symbols_at, series_at, series_end;
    uint32_t symbols_count, lists_count;
    const struct str *symbols;
    uint32_t *last; /* The symbols of the previous series. */
    size_t last_count, last_capacity;
    struct buf scratch;
};

/* Creates the index file and the spill file. A failed call needs no cleanup. */
MUST_CHECK bool index_writer_open(struct index_writer *writer, struct fs *fs, struct str path,
                                  struct err *err);

/* Writes the symbol table, once and before any series. The strings must be sorted and unique. They
 * and the array are borrowed until index_writer_finish(). */
void index_writer_symbols(struct index_writer *writer, const struct str *symbols, size_t n);

/* Writes the next series. `symbols` holds labels_count pairs of symbol numbers. The chunks must be
 * in time order, and their references must not decrease throughout the file. Fails with ERR_LIMIT
 * if the index would exceed 64 GiB, or with ERR_CORRUPT if series or chunks are out of order. */
MUST_CHECK bool index_writer_series(struct index_writer *writer, const uint32_t *symbols,
                                    size_t labels_count, const struct index_chunk *chunks,
                                    size_t chunks_count, struct err *err);

/* Writes the postings and the tables, syncs the index and removes the spill file. Frees the writer
 * even on failure. */
MUST_CHECK bool index_writer_finish(struct index_writer *writer, struct err *err);

/* Frees the writer without removing its files. */
void index_writer_abandon(struct index_writer *writer);

#endif
