/* From the labels of series to the series of each label, in memory that does not grow with their number: what does not fit waits in a
 * file, in sorted runs, which are merged at the end. One owner. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_SORTER_INT_H
#define TOCSIN_TSDB_BLOCK_INDEX_SORTER_INT_H

#include "tsdb/block/file.h"

struct postings_sorter;
/* Runs are appended to `spill`, which outlives the sorter. Errors stick there, and end what is read. */
struct postings_sorter *sorter_new(struct file_out *spill);
void sorter_free(struct postings_sorter *s); /* NULL is fine */

void sorter_add(struct postings_sorter *s, uint64_t key,
                uint32_t ref);               /* references do not descend */
void sorter_sort(struct postings_sorter *s); /* after the last one */

/* The next list, by ascending key; false: there is none. Its references have to be taken before the next is asked for. */
bool sorter_next(struct postings_sorter *s, uint64_t *key, uint32_t *count);
/* The next piece of its references, 4 bytes each, big-endian; valid until the next call. Empty: that was all. */
struct str sorter_refs(struct postings_sorter *s);

#endif
