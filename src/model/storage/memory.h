/* A store in memory: for unit tests of rules (`tocsinctl test rules`) and for the tests of whatever reads through
 * model/storage/storage.h. Series are in an array that is sorted when it is read; samples in columns. Appends in order only:
 * the same statuses as the TSDB's without an out-of-order window, no lower time limit. Not for serving.
 *
 * Thread: one owner at a time. Open queriers see appends that come later: close them before appending. */
#ifndef TOCSIN_MODEL_STORAGE_MEMORY_H
#define TOCSIN_MODEL_STORAGE_MEMORY_H

#include "model/storage/storage.h"

struct storage *memory_storage_new(void);
void memory_storage_free(struct storage *st);

/* What the TSDB would say of a histogram's counters when it is read back: gauge if it is one; "no reset" where it goes on from
 * `prev`, the histogram before it (NULL: there is none, it is stale or a gauge); else unknown. */
enum counter_reset_hint stored_histogram_hint(struct arena *scratch,
                                              const struct float_histogram *h,
                                              const struct float_histogram *prev);

#endif
