/* Configuration types for time_intervals and mute_time_intervals, which are named lists of time
 * intervals. The binding owns all memory and zones. */
#ifndef TOCSIN_MODEL_INTERVAL_CONFIG_H
#define TOCSIN_MODEL_INTERVAL_CONFIG_H

#include "base/yaml/bind.h"
#include "model/config_types.h"
#include "model/timeinterval.h"

struct interval_time_config { /* One entry of the `times` list. */
    struct str start_time, end_time;
    struct interval_range range;
};

struct interval_config {
    /* A list is NULL if its key is absent. An empty list is not NULL. */
    struct interval_time_config *times;
    size_t times_count;
    struct interval_range *weekdays, *days_of_month, *months, *years;
    size_t weekdays_count, days_of_month_count, months_count, years_count;
    struct str location; /* The zone name as written. */
    struct zone *zone;   /* NULL means UTC. */
};

struct named_interval_config {
    struct str name;
    uint32_t line;
    struct interval_config *intervals;
    size_t intervals_count;

    /* An array of intervals_count elements. They borrow their ranges and zones from `intervals`. */
    struct time_interval *compiled;
};
extern const struct bind_type named_interval_bind; /* The binding of one time_intervals entry. */

/* The binding of one mute_time_intervals entry. Only its error messages differ. */
extern const struct bind_type mute_named_interval_bind;

#endif
