/* Sorted lists of the hashes by which the notification log names alerts. */
#ifndef TOCSIN_NOTIFY_PIPELINE_HASHES_H
#define TOCSIN_NOTIFY_PIPELINE_HASHES_H

#include "nflog/nflog.h"

/* Sorts v in ascending order in linear time, keeping duplicates. Allocates up to n words in
 * scratch. */
void notify_sort_hashes(struct arena *scratch, uint64_t *v, size_t n);

/* Returns a sorted copy in the arena. */
struct nflog_hashes notify_sorted_hashes(struct arena *arena, struct nflog_hashes hashes);

/* Returns true if hash is one of n hashes in ascending order. */
bool notify_has_hash(const uint64_t *sorted, size_t n, uint64_t hash);

#endif
