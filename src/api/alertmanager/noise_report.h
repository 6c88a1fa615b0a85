/* Computes the noise report from a view of the alert history: outcomes, notifications, firings,
 * flaps and the time to acknowledge, in total, by alert name and by receiver. extensions.md
 * defines the figures.
 *
 * A report takes at most four passes over the view. Its memory is proportional to the number of
 * alerts in the history, and is charged to the request. It runs on the thread of that request. */
#ifndef TOCSIN_API_ALERTMANAGER_NOISE_REPORT_H
#define TOCSIN_API_ALERTMANAGER_NOISE_REPORT_H

#include "api/alertmanager/receiver_selector.h"
#include "api/alertmanager/v2.h"

/* An alert flaps if it fires again at most this long after it ended. */
#define NOISE_FLAP_WINDOW_MS (30 * 60 * 1000)

enum noise_figure {
    NOISE_NOTIFICATIONS,
    NOISE_FAILURES,
    NOISE_FIRINGS,
    NOISE_FLAPS,
    NOISE_FIRING_MS, /* The time during which any alert fired. It is 0 for a receiver. */
    NOISE_ACKS,
    NOISE_ACK_MS, /* The median time to acknowledge. */
    NOISE_FIGURES,
};

struct noise_query {
    wall_ms from, to;       /* Both are inclusive. */
    wall_ms requested_from; /* It is earlier than `from` if the history begins later. */
    struct matchers filters;
    struct receiver_selector receiver;
    enum noise_figure sort;
    size_t limit; /* The most rows of each table. */

    /* The buckets must cover the period, unless their number is 0. */
    wall_ms buckets_start;
    int64_t step_ms;
    size_t buckets_count;
};

struct noise_row {
    struct str name;
    int64_t figures[NOISE_FIGURES];
    int64_t outcomes[OUTCOMES]; /* Incidents. In a receiver's row, by their outcome there. */
    uint32_t *buckets;          /* The notifications in each, or NULL if the query has none. */
};
struct noise_table {
    struct noise_row *rows; /* In descending order of the query's figure. */
    size_t rows_count;
    size_t total_count; /* The number of rows before the limit was applied. */
};
struct noise_report {
    struct noise_row total;
    struct noise_table alerts, receivers;

    /* From the first report of an incident to its first notification, or -1 if none is known. */
    int64_t median_delay_ms, longest_delay_ms;

    /* The number of notifications that a row may lack, because some of their alerts are unknown. */
    int64_t partly_attributed;
};

/* Returns the report for the result of API_DELIVERIES, allocated in the arena of the call.
 * `current`, which may be NULL, supplies the alerts that have been firing since before the oldest
 * event. The result is incomplete if the call is cancelled. */
struct noise_report noise_report_compute(const struct api_op *op, const struct noise_query *query,
                                         const struct dispatch_view *current);

#endif
