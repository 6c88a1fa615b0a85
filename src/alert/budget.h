/* The admission policy that keeps the alerts of a replica within a number of bytes.
 *
 * Three quarters of the budget form a common pool, which admits any alert. The rest is divided into
 * three reserves for the time in which a flood has filled that pool. Each reserve classifies alerts
 * by one attribute and gives every class a small share:
 *
 *      name     the alertname
 *      prefix   the first bytes of the alertname, for floods with generated names
 *      origin   the generator URL and the label names, which identify a rule or a sender
 *
 * An alert is rejected only if no reserve has room for its class. A flood exhausts a reserve only
 * if it varies that attribute, so an alert still gets in if it differs from the flood in one
 * attribute that the flood does not vary. Stored alerts are never evicted. The
 * built-in alerts (builtin.h) are always admitted and hold no charge.
 *
 * The policy knows nothing of how alerts are stored or merged. The owner of an alert keeps the
 * charge that admitted it and returns it when the alert is freed. A budget must be used by one
 * thread at a time. */
#ifndef TOCSIN_ALERT_BUDGET_H
#define TOCSIN_ALERT_BUDGET_H

#include "alert/alert.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The estimated peak cost of an aggregation group with one integration, including its flush. */
#define ALERT_GROUP_BYTES 2560

/* The part of the budget that one alert holds. A zeroed charge holds nothing. */
struct alert_charge {
    uint32_t bytes;
    uint32_t account; /* Identifies the reserve and the class, or is 0 for the common pool. */
};

struct alert_budget;

/* Creates a budget of bytes_max bytes. If bytes_max is 0, every alert is admitted. */
struct alert_budget *alert_budget_new(size_t bytes_max);

/* Frees the budget. All charges must have been released. */
void alert_budget_free(struct alert_budget *b);

/* Charges the budget for an alert with the content of spec. *charge is zeroed for a new alert, and
 * holds the current charge for an alert whose annotations or generator URL change. Returns false
 * and changes nothing if the alert does not fit. */
MUST_CHECK bool alert_budget_charge(struct alert_budget *b, const struct alert_spec *spec,
                                    struct alert_charge *charge);

/* Returns a charge to the budget and zeroes it. */
void alert_budget_release(struct alert_budget *b, struct alert_charge *charge);

/* Sets the bytes of state that alerts have caused but that no charge covers, such as aggregation
 * groups and the notification log. That state is never discarded, so it reduces the room for new
 * alerts instead: first in the common pool, and then in the reserves, which keep an eighth of their
 * size. */
void alert_budget_set_overhead(struct alert_budget *b, size_t bytes);

/* Returns true if the common pool has room for this many further bytes of overhead. */
bool alert_budget_has_room(const struct alert_budget *b, size_t bytes);

/* Returns the sum of all charges and the overhead, in bytes. */
size_t alert_budget_used_bytes(const struct alert_budget *b);

/* Returns the estimated bytes of one further encoded copy of an average alert. */
size_t alert_budget_copy_bytes(const struct alert_budget *b);

/* Returns true if more than half of the common pool is used. The owner should then free resolved
 * alerts promptly. */
bool alert_budget_is_tight(const struct alert_budget *b);

#endif
