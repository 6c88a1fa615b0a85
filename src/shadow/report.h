/* The report of a shadow: the incidents of which each side notified, the differences, and the
 * periods that were not observed.
 * docs/developers/formats/shadow-report.md describes its file.
 *
 * The report does no I/O and reads no clock. One thread at a time may use it. */
#ifndef TOCSIN_SHADOW_REPORT_H
#define TOCSIN_SHADOW_REPORT_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json/writer.h"

#define SHADOW_REPORT_FILE      "shadow-report"
#define SHADOW_REPORT_BYTES_MAX (64u << 20)
#define SHADOW_TEXT_BYTES_MAX   1024
#define SHADOW_RETENTION_MS     (INT64_C(30) * 24 * 3600 * 1000)

/* The kinds of differences; see internals/shadow.md. The values are stored in the file. */
enum shadow_kind { SHADOW_ERROR, SHADOW_MISSING, SHADOW_EXTRA, SHADOW_TIMERS, SHADOW_KINDS };

/* The sides that notified an incident. The values are stored in the file. */
enum shadow_outcome {
    SHADOW_BOTH,
    SHADOW_ONLY_PRODUCTION,
    SHADOW_ONLY_SHADOW,
    SHADOW_OTHER_BOTH, /* This outcome and the following ones are not comparable. */
    SHADOW_OTHER_PRODUCTION,
    SHADOW_OTHER_SHADOW,
    SHADOW_OUTCOMES
};

/* An incident of which at least one side notified a receiver. */
struct shadow_incident {
    struct str receiver;
    enum shadow_outcome outcome;
    wall_ms at;
};

/* One difference. */
struct shadow_finding {
    enum shadow_kind kind;
    wall_ms at;
    struct str receiver, group_key;
    struct str integration; /* For example "webhook[0]", or empty for the whole receiver. */
    struct str alert;  /* {name="value", ...}: the labels of the alert, if the shadow has it. */
    struct str reason; /* One or more sentences. */
};

/* The state of the comparison at one time. */
struct shadow_progress {
    wall_ms compared_until; /* The time up to here was observed or is a gap. It may be 0. */
    wall_ms polled_at;      /* The last successful poll of this process, or 0. */
    size_t pending;         /* The number of notified incidents that are not counted yet. */
    bool is_unreachable;    /* The polls of production are failing. */
};

struct shadow_report;

/* Returns an empty report that starts now. The caller frees it with shadow_report_free(), which
 * accepts NULL. */
struct shadow_report *shadow_report_new(wall_ms now);
void shadow_report_free(struct shadow_report *report);

/* Counts a finding and keeps a copy, in which long texts are cut. If its kind has too many
 * findings, the oldest one is dropped but stays counted. */
void shadow_report_add(struct shadow_report *report, const struct shadow_finding *finding);

/* Counts an incident in the totals and, if it is comparable, for its receiver. */
void shadow_report_add_incident(struct shadow_report *report,
                                const struct shadow_incident *incident);

/* Records a period that was not observed. If it touches the previous one, they are joined under the
 * new reason, which is copied. */
void shadow_report_add_gap(struct shadow_report *report, wall_ms from, wall_ms to,
                           struct str reason);

/* Records the progress, and drops everything that is older than SHADOW_RETENTION_MS. */
void shadow_report_advance(struct shadow_report *report, wall_ms now,
                           struct shadow_progress progress);

/* Returns the time up to which the report is complete. */
wall_ms shadow_report_compared_until(const struct shadow_report *report);

/* Writes the body of GET /api/v2/tocsin/shadow, for the period that starts with the minute of
 * `since`. The table of receivers counts from the start of its hour. */
void shadow_report_write_json(const struct shadow_report *report, wall_ms since,
                              struct json_writer *writer);

/* Appends the contents of the report's file to out. */
void shadow_report_encode(const struct shadow_report *report, struct buf *out);

/* Returns the report that a file contains, which the caller frees, or NULL with ERR_CORRUPT. */
MUST_CHECK struct shadow_report *shadow_report_decode(struct str bytes, struct err *err);

#endif
