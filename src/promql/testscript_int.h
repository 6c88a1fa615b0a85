/* The in-memory storage of the test script runner. It is not thread-safe. */
#ifndef TOCSIN_PROMQL_TESTSCRIPT_INT_H
#define TOCSIN_PROMQL_TESTSCRIPT_INT_H

#include "model/storage/storage.h"
#include "promql/promql.h"
#include "promql/testscript.h"

struct script_store;
struct script_store *script_store_new(void);
void script_store_free(struct script_store *st);

/* Returns the read-only storage interface, which is valid as long as st. */
struct storage *script_store_storage(struct script_store *st);
struct script_series;

/* Finds or creates the series with these labels. The store owns it and copies ls. */
struct script_series *script_store_series(struct script_store *st, struct labels ls);

/* Appends a copy of h with a computed counter reset hint, or v if h is NULL. t and start are in
 * milliseconds; start is 0 if unknown. Fails unless t is newer than the previous sample. */
MUST_CHECK bool script_series_add(struct script_store *st, struct script_series *s, int64_t t,
                                  double v, const struct float_histogram *h, int64_t start,
                                  struct err *err);

#endif
