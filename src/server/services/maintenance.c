/* Runs the background work of the TSDB, such as compaction. Calls tsdb_maintain() as a periodic
 * task. The TSDB decides which work is due and logs its own errors. */
#include "server/services/maintenance.h"

#include "io/os/clock_io.h"

static int64_t maintain(void *arg)
{
    struct maintenance *m = arg;
    tsdb_maintain(m->db, clock_wall_ms(), &m->stop);
    return m->interval_ms;
}

bool maintenance_start(struct maintenance *m, struct tsdb *db, int64_t interval_ms, struct err *err)
{
    const bool in_range = interval_ms > 0 && interval_ms < MAINTENANCE_INTERVAL_MS;
    m->db = db;
    m->interval_ms = in_range ? interval_ms : MAINTENANCE_INTERVAL_MS;
    return periodic_task_start(&m->periodic, "tsdb", maintain, m, err);
}

void maintenance_stop(struct maintenance *m)
{
    atomic_store(&m->stop, true);
    periodic_task_stop(&m->periodic);
}
