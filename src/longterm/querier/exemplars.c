/* Collects exemplars from the responses of stores, then sorts and deduplicates them. */
#include "longterm/querier/exemplars_int.h"

#include "base/mem.h"
#include "longterm/storeapi/proto.h"

struct view_exemplar {
    struct labels series;
    struct exemplar exemplar;
};

void view_exemplars_add(struct view_exemplars *all, const Thanos__ExemplarData *data,
                        const struct matchers *matchers)
{
    if (!matchers_match(matchers,
                        proto_to_labels(all->arena, data->series_labels, /*without=*/NULL)))
        return;

    const struct labels series =
        proto_to_labels(all->arena, data->series_labels, &all->replica_labels);
    MEM_RESERVE(all->v, all->capacity, all->n + data->n_exemplars);
    for (size_t i = 0; i < data->n_exemplars; i++) {
        const Thanos__Exemplar *message = data->exemplars[i];
        const struct exemplar exemplar = { .labels = proto_to_labels(all->arena, message->labels,
                                                                     /*without=*/NULL),
                                           .value = message->value,
                                           .t = message->timestamp_ms,
                                           .has_t = true };
        all->v[all->n++] = (struct view_exemplar){ series, exemplar };
    }
}

static int by_series_and_time(const void *x, const void *y)
{
    const struct view_exemplar *a = x, *b = y;
    int order = labels_cmp_prometheus(a->series, b->series);
    if (order != 0)
        return order;
    if (a->exemplar.t != b->exemplar.t)
        return a->exemplar.t < b->exemplar.t ? -1 : 1;
    return labels_cmp_prometheus(a->exemplar.labels, b->exemplar.labels);
}

void view_exemplars_finish(struct view_exemplars *all, struct exemplar_series **out, size_t *n)
{
    struct exemplar *next = arena_alloc_array(all->arena, all->n, sizeof *next);
    *out = arena_alloc_array(all->arena, all->n, sizeof **out);
    *n = 0;

    mem_sort(all->v, all->n, sizeof *all->v, by_series_and_time);
    for (size_t i = 0; i < all->n; i++) {
        if (i && by_series_and_time(&all->v[i - 1], &all->v[i]) == 0)
            continue;
        if (i == 0 || !labels_eq(all->v[i - 1].series, all->v[i].series))
            (*out)[(*n)++] = (struct exemplar_series){ .labels = all->v[i].series, .v = next };
        *next++ = all->v[i].exemplar;
        (*out)[*n - 1].n++;
    }

    mem_free(all->v);
}
