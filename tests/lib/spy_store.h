/* An in-memory store for scenarios that prints what is appended and can inject faults. Its chunks
 * hold four samples. It provides two commands:
 *
 *      series up,job=a 10s=1 30s=histogram(2)    adds samples; 2 is the histogram's count
 *            [--exemplar=20s] [--type=counter] [--help=] [--unit=]
 *            [--count=N]                         adds N series, numbered by the label i
 *      store [--fails=OPERATION] [--code=io]     makes an operation fail
 *            [--rejects=NAME --status=STATUS]    rejects the metric's samples or exemplars
 *            [--invalidates-refs]                invalidates series references
 *            [--warns=TEXT]                      makes queriers return a warning
 *            [--trace-reads] [--quiet]           control the tracing
 *
 * OPERATION is appender, commit, querier, select, next, read, labels, exemplars or admin. Each
 * `store` step replaces all earlier settings. */
#ifndef TOCSIN_TESTS_LIB_SPY_STORE_H
#define TOCSIN_TESTS_LIB_SPY_STORE_H

#include "model/storage/storage.h"

/* Creates the store. Only one can exist at a time; spy_store_end() frees it. */
struct storage *spy_store_begin(void);
void spy_store_end(void);

/* These functions implement the commands `series` and `store`. */
void spy_store_series(void);
void spy_store_set(void);

/* Prints a series in the form a{b="c"} 1@1000 2@2000. */
void spy_store_print_columns(struct labels ls, const struct columns *c);

#endif
