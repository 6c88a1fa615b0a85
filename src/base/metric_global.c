/* Keeps the list of process-wide metrics. Constructors build the list before main() starts, and it
 * is read-only afterwards, so it needs no lock. */
#include "base/metric_global.h"

static struct metric_global *global_metrics;

void metric_global_register(struct metric_global *m)
{
    metric_stats_init(&m->desc, 1, m->variable);
    m->next = global_metrics;
    global_metrics = m;
}

void metric_registry_add_globals(struct metric_registry *registry)
{
    for (const struct metric_global *m = global_metrics; m; m = m->next)
        metric_registry_add(registry, &m->desc, 1, m->variable, /*collect=*/NULL, /*arg=*/NULL);
}
