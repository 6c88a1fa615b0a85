/* Records the start of a counter as a zero sample, so that rate() includes the increase before the
 * first real sample. */
#ifndef TOCSIN_MODEL_STORAGE_START_H
#define TOCSIN_MODEL_STORAGE_START_H

#include "model/storage/storage.h"

/* Appends a zero at `start` if that is before t and after the last sample of the series. A start of
 * 0 means unknown. Call this before appending the sample at t. If h or fh is given, the zero is an
 * empty histogram of the same type. Every sample repeats its start time, so rejection is normal and
 * is not counted. */
void append_start(struct appender *appender, series_ref *ref, const struct labels *ls,
                  int64_t start, int64_t t, const struct int_histogram *h,
                  const struct float_histogram *fh);

#endif
