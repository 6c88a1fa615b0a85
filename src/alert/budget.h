/* Applies the memory policy (resource/memory_policy.h) to new alerts.
 *
 * While even the least important alert would fit into the measured memory, all are admitted.
 * Otherwise the owner ranks the alert, which gives its class. Its size is the memory of the alerts
 * that resemble it, so a flood stops before an alert that differs from the flood in its name, its
 * origin, its route or its group.
 *
 * Stored alerts are never evicted. The built-in alerts (builtin.h) are always admitted and hold no
 * charge.
 *
 * The budget knows nothing of how alerts are stored or merged. The owner of an alert keeps the
 * charge that admitted it and returns it when the alert is freed. A budget must be used by one
 * thread at a time. */
#ifndef TOCSIN_ALERT_BUDGET_H
#define TOCSIN_ALERT_BUDGET_H

#include "alert/alert.h"
#include "resource/memory_policy.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The estimated peak cost of an aggregation group with one integration, including its flush. */
#define ALERT_GROUP_BYTES 2560

/* The part of the budget that one alert holds. A zeroed charge holds nothing. */
struct alert_charge {
    uint32_t bytes;
    uint16_t name, origin; /* The counters that include the bytes. */
};

struct alert_budget;

/* Creates a budget. If `memory` is NULL, its own estimate is judged against the limit bytes_max,
 * and 0 admits every alert. */
struct alert_budget *alert_budget_new(struct memory_policy *memory, size_t bytes_max);

/* What the routing configuration says about an alert. */
struct alert_rank {
    enum { ALERT_RANK_UNKNOWN, ALERT_RANK_MUTED, ALERT_RANK_NOTIFIED, ALERT_RANK_PROTECTED } kind;
    size_t group_alerts; /* The number of alerts in the group that it would join. */
    size_t route_groups; /* The number of groups of that group's route. */
};

/* Sets the function that ranks an alert while memory is short, or NULL. It must not change
 * alerts. */
typedef struct alert_rank alert_rank_fn(void *arg, struct labels labels);
void alert_budget_set_ranking(struct alert_budget *budget, alert_rank_fn *rank, void *arg);

/* Frees the budget. All charges must have been released. */
void alert_budget_free(struct alert_budget *budget);

/* Charges the budget for an alert with the content of spec. *charge is zeroed for a new alert, and
 * holds the current charge for an alert whose annotations or generator URL change. Returns false
 * and changes nothing if the alert does not fit. */
MUST_CHECK bool alert_budget_charge(struct alert_budget *budget, const struct alert_spec *spec,
                                    struct alert_charge *charge);

/* Returns a charge to the budget and zeroes it. */
void alert_budget_release(struct alert_budget *budget, struct alert_charge *charge);

/* The long texts of an alert that a notification can leave out. */
enum alert_text { ALERT_TEXT_ANNOTATIONS = 1, ALERT_TEXT_URL = 2, ALERT_TEXT_ALL = 3 };

/* A sender holds a copy of the alerts that it renders, and the body of the notification. */
#define ALERT_RENDERING_COPIES 2

/* Estimates the bytes that an alert adds to a notification in progress. omitted_texts is the set of
 * enum alert_text that the notification does not contain. */
size_t alert_budget_rendering_bytes(const struct alert *alert, unsigned omitted_texts);

/* What the stored alerts will need when they are notified. */
struct alert_reserve {
    size_t flush_bytes;         /* For the flushes of all groups. */
    size_t largest_group_bytes; /* The highest sum of alert_budget_rendering_bytes() in a group. */
    size_t log_bytes;           /* For copies of the notification log. */
};

/* Keeps room for the flushes, for the log, and for rendering the largest group once. */
void alert_budget_reserve(struct alert_budget *budget, struct alert_reserve reserve);

/* Return the sum of all charges and the reserve, and the average charge, in bytes. */
size_t alert_budget_used_bytes(const struct alert_budget *budget);
size_t alert_budget_average_bytes(const struct alert_budget *budget);

/* Returns true if the alerts contribute to a shortage. The owner should then free resolved
 * alerts promptly. */
bool alert_budget_is_tight(const struct alert_budget *budget);

#endif
