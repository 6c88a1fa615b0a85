/* Runs scenarios (scenario.h) against the TSDB on an in-memory disk. The commands are defined in
 * tsdb_fixture/.
 *
 * Times are in milliseconds, and a block spans 1000 ms. Blocks are named <b1>, <b2> and so on, in
 * the order in which they were started. Input and output use this notation for samples:
 *
 *      10  10=2.5  10=stale   a float; the default value is the timestamp
 *      10=n                   a float with noise that does not compress
 *      10=h  10=h3            a histogram and its count: h integer, f float, g gauge, w wide,
 *                             c and d integer and float with custom bounds
 *      10=e3                  an exemplar
 *      10..50/10=h            five samples
 *
 * In query output, f appears as h and d as c. A histogram is marked with ? if it may follow a
 * counter reset, and with ! if it does.
 *
 * After each step, the fixture checks that no lock is held and that the memory allocated from the
 * head's pool equals what the series use. Programs that use this fixture must link the tsdb module.
 */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_H

/* Runs the files in the NULL-terminated list `paths`. Returns the exit status for main(). */
int tsdb_fixture_main(const char *const *paths);

#endif
