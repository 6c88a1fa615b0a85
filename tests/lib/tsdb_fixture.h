/* The time series database on a disk in memory, driven by scenarios (scenario.h). The verbs are in the tables of tsdb_world/.
 *
 * Times are plain ms, and a block is 1000 of them. Blocks are called <b1>, <b2> ... in the order in which they were begun. Samples,
 * as they are given and as they are shown:
 *
 *     10  10=2.5  10=stale   a float; without a value it has its time for one. =n: noise, that does not compress
 *     10=h  10=h3            a histogram of so many. h integer, f float, c and d the same with custom bounds, g gauge, w wide
 *     10=e3                  an exemplar
 *     10..50/10=h            five of them
 *
 * A histogram that is read is h for f, too, and c for d; it has ? if it may follow a reset, and ! if it does.
 * After each step no lock is held, and the head's pool has lent what the series have, and no more. Programs that use it link tsdb/. */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_H

int tsdb_world_main(const char *const *paths); /* which end with NULL; main()'s result */

#endif
