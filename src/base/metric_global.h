/* Metrics of which a process has one, whatever runs in it. Each is declared in the file that counts it, and nowhere else:
 *
 *     static struct counter refused;
 *     METRIC_OF_PROCESS(COUNTER, refused, "tocsin_doors_refused_total", "Who found the door locked.");
 *
 * For a vector the variable is a `struct metric_vec *`, and `.vec_labels = "door,reason"` follows the help; `.bounds` and `.bounds_count`
 * likewise. All threads and all instances of a module share the variable: count with counter_add_shared(), and decide nothing by it. What
 * belongs to one instance, or is to be shown only while that runs, as upstream's metrics are, goes into a table (metric.h). */
#ifndef TOCSIN_BASE_METRIC_GLOBAL_H
#define TOCSIN_BASE_METRIC_GLOBAL_H

#include "base/metric.h"

struct metric_of_process {
    struct metric_desc desc;
    void *variable;
    struct metric_of_process *next;
};
void metric_of_process_enlist(struct metric_of_process *m); /* the macro's, before main() */

#define METRIC_OF_PROCESS(kind, variable_, name_, help_, ...)                                      \
    static struct metric_of_process variable_##_metric;                                            \
    __attribute__((constructor)) static void variable_##_enlist(void)                              \
    {                                                                                              \
        metric_of_process_enlist(&variable_##_metric);                                             \
    }                                                                                              \
    static struct metric_of_process variable_##_metric = { .desc = { .type = METRIC_##kind,        \
                                                                     .name = (name_),              \
                                                                     .help = (help_),              \
                                                                     .labels = "",                 \
                                                                     __VA_ARGS__ },                \
                                                           .variable = &(variable_) }

/* Adds those of all files that the program is linked from. Any thread. */
void metric_registry_add_process(struct metric_registry *r);

#endif
