/* Describes the end of a series, for code that decides whether it needs a staleness marker. */
#ifndef TOCSIN_MODEL_STORAGE_NEWEST_H
#define TOCSIN_MODEL_STORAGE_NEWEST_H

#include "model/storage/storage.h"

struct newest_samples {
    bool is_live; /* There is a last sample, and it is not a staleness marker. */
    wall_ms last_at;
    wall_ms previous_at; /* Of the sample of the same type before it, or else equal to last_at. */
};

/* Returns the newest samples among both the floats and the histograms. The function is pure. */
static inline struct newest_samples columns_newest(const struct columns *columns)
{
    const size_t floats = columns->n, histograms = columns->hn;
    if (floats + histograms == 0)
        return (struct newest_samples){ 0 };

    const bool is_float =
        floats > 0 && (histograms == 0 || columns->t[floats - 1] > columns->ht[histograms - 1]);
    const int64_t *times = is_float ? columns->t : columns->ht;
    const size_t last = (is_float ? floats : histograms) - 1;
    const double value = is_float ? columns->v[last] : columns->h[last]->sum;
    return (struct newest_samples){ .is_live = !is_stale_nan(value),
                                    .last_at = times[last],
                                    .previous_at = times[last > 0 ? last - 1 : 0] };
}

#endif
