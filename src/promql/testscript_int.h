/* The script runner's store. */
#ifndef TOCSIN_PROMQL_TESTSCRIPT_INT_H
#define TOCSIN_PROMQL_TESTSCRIPT_INT_H

#include "model/storage/storage.h"
#include "promql/promql.h"
#include "promql/testscript.h"

/* ---- store (testscript_store.c): in memory, gives histograms their reset hints on append, keeps start times ---- */

struct script_store;
struct script_store *script_store_new(void);
void script_store_free(struct script_store *st);
struct storage *script_store_storage(struct script_store *st);
struct script_series;
struct script_series *script_store_series(struct script_store *st, struct labels ls);
MUST_CHECK bool script_series_add(struct script_store *st, struct script_series *s, int64_t t,
                                  double v, const struct float_histogram *h, int64_t start,
                                  struct err *err);

#endif
