/* An external sort that inverts (label, series) pairs into postings lists.
 *
 * Pairs that do not fit into a fixed amount of memory are written to a spill file as sorted runs,
 * which are merged at the end. A sorter belongs to one thread. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_SORTER_INT_H
#define TOCSIN_TSDB_BLOCK_INDEX_SORTER_INT_H

#include "tsdb/block/file.h"

struct postings_sorter;

/* Creates a sorter that appends its runs to `spill`, which must outlive it. I/O errors are kept in
 * spill->err and end the output early. */
struct postings_sorter *sorter_new(struct file_out *spill);

/* Frees the sorter. Accepts NULL. */
void sorter_free(struct postings_sorter *sorter);

/* Adds a reference to the list of `key`. References must be added in non-decreasing order. */
void sorter_add(struct postings_sorter *sorter, uint64_t key, uint32_t ref);

/* Ends the input and prepares the merge. */
void sorter_sort(struct postings_sorter *sorter);

/* Advances to the next list in ascending key order, or returns false at the end. The caller must
 * read all references of a list before it advances again. */
bool sorter_next(struct postings_sorter *sorter, uint64_t *key, uint32_t *count);

/* Returns the next batch of references of the current list, as 32-bit big-endian numbers, or an
 * empty string at its end. The bytes are valid until the next call. */
struct str sorter_refs(struct postings_sorter *sorter);

#endif
