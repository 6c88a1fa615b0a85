/* Process-wide metrics. Each one is declared only in the file that updates it:
 *
 *      static struct counter rejected;
 *      METRIC_GLOBAL(COUNTER, rejected, "example_rejected_total", "Rejected requests.");
 *
 * For a vector, the variable is a `struct metric_vec *`, and `.vec_labels = "handler,reason"`
 * follows the help text. `.bounds` and `.bounds_count` are passed in the same way.
 *
 * All threads and all instances of a module share the variable. Update it with
 * counter_add_shared(), and do not base decisions on its value. Use a table (metric.h) for a metric
 * that belongs to one instance or should be exposed only while that instance runs, as upstream's
 * metrics are. */
#ifndef TOCSIN_BASE_METRIC_GLOBAL_H
#define TOCSIN_BASE_METRIC_GLOBAL_H

#include "base/metric.h"

struct metric_global {
    struct metric_desc desc;
    void *variable;
    struct metric_global *next;
};

/* Adds m to the global list. Only the macro below calls this, before main() starts. */
void metric_global_register(struct metric_global *m);

#define METRIC_GLOBAL(kind, variable_, name_, help_, ...)                                          \
    static struct metric_global variable_##_metric;                                                \
    __attribute__((constructor)) static void variable_##_enlist(void)                              \
    {                                                                                              \
        metric_global_register(&variable_##_metric);                                               \
    }                                                                                              \
    static struct metric_global variable_##_metric = { .desc = { .type = METRIC_##kind,            \
                                                                 .name = (name_),                  \
                                                                 .help = (help_),                  \
                                                                 .labels = "",                     \
                                                                 __VA_ARGS__ },                    \
                                                       .variable = &(variable_) }

/* Registers the process-wide metrics of all linked files. May be called on any thread. */
void metric_registry_add_globals(struct metric_registry *registry);

#endif
