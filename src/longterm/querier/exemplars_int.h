/* Merges the exemplars of all stores into one list, without I/O. Upstream: thanos pkg/exemplars. */
#ifndef TOCSIN_LONGTERM_QUERIER_EXEMPLARS_INT_H
#define TOCSIN_LONGTERM_QUERIER_EXEMPLARS_INT_H

#include "longterm/storeapi/proto/metadata_apis.pb-c.h"
#include "model/storage/storage.h"

struct view_exemplars {
    struct arena *arena;
    struct str_list replica_labels; /* These labels are removed from the series. */
    struct view_exemplar *v;
    size_t n, capacity;
};

/* Adds the exemplars of `data` if its series matches `matchers`. The result borrows the texts of
 * `data`. */
void view_exemplars_add(struct view_exemplars *all, const Thanos__ExemplarData *data,
                        const struct matchers *matchers);

/* Returns the exemplars in the arena, sorted by series and time and without duplicates. `all` must
 * not be used afterwards. */
void view_exemplars_finish(struct view_exemplars *all, struct exemplar_series **out, size_t *n);

#endif
