/* Runs the dispatcher, the comparison and the report of a shadow on a virtual clock, with the
 * default flags. The test supplies the log entries of a production cluster of three members. A
 * fixture must not be moved, and must be used by one thread only. */
#ifndef TOCSIN_TESTS_LIB_SHADOW_FIXTURE_H
#define TOCSIN_TESTS_LIB_SHADOW_FIXTURE_H

#include "lib/alert_fixture.h"
#include "shadow/compare.h"

enum { SHADOW_FIXTURE_POLL_S = 10 };

struct shadow_fixture {
    struct alert_fixture server;
    struct shadow_compare *compare;
    struct shadow_report *report;
    struct nflog *compared_log; /* The shadow's entries that the comparison has received. */
    size_t compared_records;
    size_t findings[SHADOW_KINDS], incidents[SHADOW_OUTCOMES];
    struct buf json;
};

/* Starts a shadow with a configuration. bytes_max is that of struct shadow_compare_options. */
void shadow_fixture_init(struct shadow_fixture *fixture, const char *yaml, size_t bytes_max);
void shadow_fixture_deinit(struct shadow_fixture *fixture);

/* Returns the virtual wall time. */
wall_ms shadow_fixture_now(const struct shadow_fixture *fixture);

/* Passes the shadow's new log entries to the comparison, and runs one step of it. */
void shadow_fixture_step(struct shadow_fixture *fixture);

/* Writes the whole report to fixture->json, and returns true if it contains the text. */
bool shadow_fixture_reports(struct shadow_fixture *fixture, const char *text);

#endif
