/* The list is made before main(), and only read afterwards. */
#include "base/metric_global.h"

static struct metric_of_process *enlisted;

void metric_of_process_enlist(struct metric_of_process *m)
{
    metric_stats_init(&m->desc, 1, m->variable);
    m->next = enlisted;
    enlisted = m;
}

void metric_registry_add_process(struct metric_registry *r)
{
    for (const struct metric_of_process *m = enlisted; m; m = m->next)
        metric_registry_add(r, &m->desc, 1, m->variable, NULL, NULL);
}
