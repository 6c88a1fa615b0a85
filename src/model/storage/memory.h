/* An in-memory store for `tocsinctl test rules` and for tests of code that uses storage.h. It is
 * not meant for production. It accepts only in-order samples and returns the same statuses as a
 * TSDB that has no out-of-order window and no lower time limit.
 *
 * Only one thread may use a store at a time. An open querier sees later appends, so close it before
 * appending. */
#ifndef TOCSIN_MODEL_STORAGE_MEMORY_H
#define TOCSIN_MODEL_STORAGE_MEMORY_H

#include "model/storage/storage.h"

struct storage *memory_storage_new(void);
void memory_storage_free(struct storage *st);

/* Returns the counter reset hint with which the TSDB would read h back: RESET_GAUGE for a gauge,
 * RESET_NO if h continues `prev`, and RESET_UNKNOWN otherwise. `prev` is NULL if the previous
 * histogram is absent, stale or a gauge. */
enum counter_reset_hint stored_histogram_hint(struct arena *scratch,
                                              const struct float_histogram *h,
                                              const struct float_histogram *prev);

#endif
