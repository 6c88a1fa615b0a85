/* Enforces --alerts.per-alertname-limit by tracking which alerts count towards it.
 *
 * At the limit, a new alert replaces the counted alert with the earliest end if that one has
 * resolved, and is rejected otherwise. The replaced alert stays in the store, uncounted, until
 * garbage collection. It must be admitted again before it can fire again. */
#ifndef TOCSIN_ALERT_LIMIT_INT_H
#define TOCSIN_ALERT_LIMIT_INT_H

#include "base/clock.h"
#include "base/map.h"
#include "base/str.h"
#include "model/labels.h"

struct alert_store;
struct limit {
    size_t max; /* 0 means no limit. */
    struct map names;
};

void alert_limit_deinit(struct limit *limit);

/* Returns true and counts the alert if it may be stored. The end times of counted alerts are looked
 * up in the store. */
bool alert_limit_admit(struct limit *limit, struct wire_time now, struct str alertname,
                       fingerprint fp, struct wire_time ends_at, const struct alert_store *store);

/* Reports a new end time of a counted alert. */
void alert_limit_moved(struct limit *limit, struct str alertname, struct wire_time ends_at);

/* Stops counting an alert. */
void alert_limit_forget(struct limit *limit, struct str alertname, fingerprint fp);

#endif
