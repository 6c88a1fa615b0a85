/* The order in which the storage accepts the exemplars of a series. */
#ifndef TOCSIN_MODEL_STORAGE_EXEMPLAR_ORDER_H
#define TOCSIN_MODEL_STORAGE_EXEMPLAR_ORDER_H

#include "base/mem.h"
#include "model/storage/storage.h"

static inline int exemplar_compare(const void *x, const void *y)
{
    const struct exemplar *a = x, *b = y;
    if (a->t != b->t)
        return a->t < b->t ? -1 : 1;
    return a->value < b->value ? -1 : a->value > b->value;
}

/* Sorts exemplars by time, and those with equal times by value. */
static inline void exemplars_sort(struct exemplar *exemplars, size_t count)
{
    mem_sort(exemplars, count, sizeof *exemplars, exemplar_compare);
}

#endif
