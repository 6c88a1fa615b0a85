/* Reads metric values in tests, as /metrics would report them. */
#ifndef TOCSIN_TESTS_LIB_METRICS_SEEN_H
#define TOCSIN_TESTS_LIB_METRICS_SEEN_H

#include "base/metric_global.h"

#include <math.h>
#include <string.h>

struct metric_seen {
    const char *name, *label;
    double value;
};

static inline void metric_seen_visit(void *arg, const struct metric_sample *s)
{
    struct metric_seen *m = arg;
    if (strcmp(s->desc->name, m->name) != 0 ||
        (m->label && !str_eq(s->label_values[0], str_c(m->label))))
        return;
    m->value = s->value;
    for (size_t i = 0; s->histogram && i <= s->histogram->bounds_count; i++)
        m->value += (double)atomic_load(&s->histogram->buckets[i]);
}

/* Returns the value of a series in r, or NaN if it does not exist. For a histogram, returns the
 * observation count. `label` is the value of the first label, or NULL for any series. */
static inline double metric_seen_in(struct metric_registry *r, const char *name, const char *label)
{
    struct metric_seen m = { name, label, (double)NAN };
    metric_registry_walk(r, metric_seen_visit, &m);
    return m.value;
}

/* Like metric_seen_in(), for the global metrics of the process. */
static inline double metric_seen(const char *name, const char *label)
{
    struct metric_registry *r = metric_registry_new();
    metric_registry_add_globals(r);
    double value = metric_seen_in(r, name, label);
    metric_registry_free(r);
    return value;
}

#endif
