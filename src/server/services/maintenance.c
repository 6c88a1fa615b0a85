/* Runs the background work of the TSDB, such as compaction. Calls tsdb_maintain() as a periodic
 * task. The TSDB decides which work is due and logs its own errors. */
#include "server/services/maintenance.h"

#include "io/os/clock_io.h"

static int64_t maintain(void *arg)
{
    struct maintenance *maintenance = arg;
    tsdb_maintain(maintenance->db, clock_wall_ms(), &maintenance->stop);
    return maintenance->interval_ms;
}

bool maintenance_start(struct maintenance *maintenance, struct tsdb *db, int64_t interval_ms,
                       struct err *err)
{
    const bool in_range = interval_ms > 0 && interval_ms < MAINTENANCE_INTERVAL_MS;
    maintenance->db = db;
    maintenance->interval_ms = in_range ? interval_ms : MAINTENANCE_INTERVAL_MS;
    return periodic_task_start(&maintenance->periodic, "tsdb", maintain, maintenance, err);
}

void maintenance_stop(struct maintenance *maintenance)
{
    atomic_store(&maintenance->stop, true);
    periodic_task_stop(&maintenance->periodic);
}
