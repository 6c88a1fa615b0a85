/* Runs scenarios (scenario.h) against the TSDB on an in-memory disk. The commands are defined in
 * tsdb_fixture/.
 *
 * Times are in milliseconds, and a block spans 1000 ms by default. Blocks are named <block1>,
 * <block2> and so on, in the order in which they were started. A sample is written as its type, an
 * optional value and its time, as in float(2.5)@10 or histogram@10,20..50. The default value is the
 * timestamp. Queries do not distinguish integer histograms from float histograms.
 *
 * After each step, the fixture checks that no lock is held and that the memory allocated from the
 * head's pool equals what the series use. Programs that use this fixture must link the tsdb module.
 */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_H

/* Runs the files in the NULL-terminated list `paths`. Returns the exit status for main(). */
int tsdb_fixture_main(const char *const *paths);

#endif
