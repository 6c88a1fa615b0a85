/* What was selected before: rules and dashboards ask for the same series again and again, and finding them, and above all sorting
 * them by their labels, costs more than looking at the few samples that they want. A selection is kept from the second time on
 * that it is asked for, as ids in the order of labels. Series that were made since are looked at one by one; those that are gone
 * are left out.
 *
 * Thread: any, with the head's index lock held for reading (rank 20); `lock` has rank 22.
 * Bounds: SELECTIONS_IDS_MAX ids in all; past them all are forgotten. */
#ifndef TOCSIN_TSDB_HEAD_SELECT_CACHE_INT_H
#define TOCSIN_TSDB_HEAD_SELECT_CACHE_INT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/lock.h"
#include "base/map.h"
#include "model/matcher.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SELECTIONS_IDS_MAX   (4u << 20) /* 16 MiB */
#define SELECTIONS_SEEN_MAX  65536
#define SELECTIONS_NEWER_MAX 256 /* more new series than that: it is selected anew */

struct head;
struct selections {
    struct lock lock; /* guards the rest */
    struct map by_text;
    struct map64 seen; /* hashes of what was asked for once */
    size_t ids;
    struct buf text;
};
void selections_init(struct selections *s);
void selections_deinit(struct selections *s);

/* The slots that the matchers select, in the order of labels; false: it is not known, or the arena is full. */
bool selections_get(struct head *h, const struct matchers *ms, struct arena *a, uint32_t **slots,
                    size_t *n);
/* The same was found just now. */
void selections_put(struct head *h, const struct matchers *ms, const uint32_t *slots, size_t n);

#endif
