/* The store of a scenario: one in memory that says what it is given, and fails where it is told to. Two verbs come with it:
 *
 *     series up,job=a 10s=1 20s=stale 30s=h2   samples, h: a histogram of so many; --exemplar=20s, --type=counter --help= --unit=,
 *                                              --count=N: so many series, numbered by the label i
 *     store [--fails=WHAT] [--code=io]         appender, commit, querier, select, next, read, labels, exemplars or admin fails
 *           [--refuses=NAME --status=late]     the metric's samples or exemplars
 *           [--forgets] [--warns=TEXT]         references die; queriers have a warning
 *           [--tells-reads] [--quiet]          each `store` says it all anew
 *
 * Its chunks have four samples. */
#ifndef TOCSIN_TESTS_LIB_SPY_STORE_H
#define TOCSIN_TESTS_LIB_SPY_STORE_H

#include "model/storage/storage.h"

struct storage *spy_store_begin(void); /* there is one at a time */
void spy_store_end(void);
void spy_store_series(void);
void spy_store_set(void);

/* "a{b="c"} 1@1000 2@2000" */
void spy_store_say_columns(struct labels ls, const struct columns *c);

#endif
