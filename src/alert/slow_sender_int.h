/* Recognizes the renewals of a Prometheus whose clock is so far behind that they arrive ended.
 *
 * A renewal moves the end forward, and a repeated resolution does not. The store dates the report
 * of a renewal forward, so the difference between its start and the one that the sender reports is
 * the lag. The function is pure. */
#ifndef TOCSIN_ALERT_SLOW_SENDER_INT_H
#define TOCSIN_ALERT_SLOW_SENDER_INT_H

#include "alert/reports.h"

/* Returns by how much to date an update forward, or 0 if it is taken as it is. `previous` is the
 * stored report of its source, which may be NULL. */
int64_t slow_sender_lag_ms(const struct alert_spec *spec, const struct alert_report *previous,
                           struct wire_time now);

#endif
