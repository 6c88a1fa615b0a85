/* The start of a counter as a sample of its own, so that rate() sees what was counted before the first real one. */
#ifndef TOCSIN_MODEL_STORAGE_START_H
#define TOCSIN_MODEL_STORAGE_START_H

#include "model/storage/storage.h"

/* Before the sample at t is appended: a zero at `start` (0: unknown), if that is before t and after the series' last sample. With h or fh
 * it is an empty histogram of their kind. A refusal is usual and not counted: each sample says the same start again. */
void append_start(struct appender *a, series_ref *ref, const struct labels *ls, int64_t start,
                  int64_t t, const struct int_histogram *h, const struct float_histogram *fh);

#endif
