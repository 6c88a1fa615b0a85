/* The result of a backtest. It compares two sides, the current and the proposed configuration, by
 * alert name and by receiver. guides/check-config.md describes its JSON form. A report belongs to
 * one thread. */
#ifndef TOCSIN_RULES_BACKTEST_REPORT_H
#define TOCSIN_RULES_BACKTEST_REPORT_H

#include "base/map.h"
#include "notify/pipeline/pipeline.h"

enum backtest_side { SIDE_CURRENT, SIDE_PROPOSED, SIDES };

/* A timeline divides the range into this many equal periods. */
#define REPORT_PERIODS 60

/* Further notifications of a side are counted but not listed. */
#define REPORT_LISTED_MAX 1000

/* Further empty selectors of an alert name are not listed. */
#define REPORT_SELECTORS_MAX 32

/* The figures of one alert name or receiver on one side. */
struct report_figures {
    bool present;
    uint64_t count;  /* Alerts that began to fire, or notifications. */
    uint64_t firing; /* The alerts that fire at the time of the last evaluation. */
    uint64_t timeline[REPORT_PERIODS]; /* The most alerts that fired at once, or notifications. */

    /* The selectors of an alert's rules that matched no series in the whole range. */
    struct str *empty_selectors;
    size_t empty_selectors_count, empty_selectors_capacity;
};

struct report_row {
    struct str name;
    struct report_figures sides[SIDES];
    struct report_row *next;
};

/* Rows in order of creation. */
struct report_table {
    struct map by_name;
    struct report_row *first, *last;
};

struct report {
    struct arena arena;
    wall_ms start_ms, end_ms;
    struct report_table alerts, receivers;
    struct buf notifications, warnings; /* The elements of two JSON arrays. */
    size_t notifications_count[SIDES];
};

/* Creates an empty report for a range, which must not be empty. */
void report_init(struct report *report, wall_ms start_ms, wall_ms end_ms);
void report_deinit(struct report *report);

/* Returns the figures of a row of report->alerts or report->receivers, and creates the row if
 * necessary. They live as long as the report. */
struct report_figures *report_figures(struct report *report, struct report_table *table,
                                      struct str name, enum backtest_side side);

/* Records that figures->firing alerts fire in the period from from_ms up to until_ms. */
void report_firing(const struct report *report, struct report_figures *figures, wall_ms from_ms,
                   wall_ms until_ms);

/* Adds a copy of a selector to the empty selectors of an alert name, unless it is listed. */
void report_empty_selector(struct report *report, struct report_figures *figures,
                           struct str selector);

/* Counts a notification and lists it if there is room. */
void report_notification(struct report *report, enum backtest_side side, wall_ms at_ms,
                         const struct notify_attempt *attempt);

/* Adds a copy of a warning. */
void report_warning(struct report *report, struct str text);

/* Returns the memory in use. */
size_t report_bytes(const struct report *report);

/* Appends the report as a JSON object. */
void report_write(const struct report *report, struct buf *out);

#endif
