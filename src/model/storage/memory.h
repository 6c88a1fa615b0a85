/* An in-memory store for rule tests, PromQL test scripts, backtests and tests of code that uses
 * storage.h. It is not meant for production. It accepts only in-order samples and returns the same
 * statuses as a TSDB that has no out-of-order window and no lower time limit.
 *
 * Only one thread may use a store at a time. An open querier sees later appends, so close it before
 * appending. */
#ifndef TOCSIN_MODEL_STORAGE_MEMORY_H
#define TOCSIN_MODEL_STORAGE_MEMORY_H

#include "model/storage/storage.h"

/* Creates an empty store. The caller frees it with memory_storage_free(), which accepts NULL. */
struct storage *memory_storage_new(void);
void memory_storage_free(struct storage *storage);

struct memory_sample {
    int64_t t;
    int64_t start_ms; /* The start timestamp, or 0 if it is unknown. */
    double v;
    const struct float_histogram *h; /* NULL for a float sample. */
};

/* Stores a copy of a sample at once. Test scripts need this, because an appender accepts neither
 * start timestamps nor an empty label set. No appender may have pending samples. Fails with
 * ERR_INVALID unless the sample is newer than the last one of its series. */
MUST_CHECK bool memory_storage_load(struct storage *storage, struct labels labels,
                                    const struct memory_sample *sample, struct err *err);

#endif
