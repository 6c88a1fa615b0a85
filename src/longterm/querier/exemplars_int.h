/* Exemplars of all stores as one list. Pure. Upstream: thanos pkg/exemplars. */
#ifndef TOCSIN_LONGTERM_QUERIER_EXEMPLARS_INT_H
#define TOCSIN_LONGTERM_QUERIER_EXEMPLARS_INT_H

#include "model/storage/storage.h"

struct view_exemplars {
    struct arena *arena;
    struct str_list replica_labels; /* gone from the series */
    struct view_exemplar *v;
    size_t n, capacity;
};
/* Copies those of one ExemplarData, if the matchers accept its series. */
void view_exemplars_add(struct view_exemplars *all, struct str message, const struct matchers *ms);
/* By series and time, each once, in the arena. The end of `all`. */
void view_exemplars_finish(struct view_exemplars *all, struct exemplar_series **out, size_t *n);

#endif
