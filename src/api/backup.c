/* Streams a backup as a response. See backup.h. */
#include "api/backup.h"
#include "alert/history/texts.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metric_global.h"

enum { BACKUPS_MAX = 2 };

static struct counter started, failed;
METRIC_GLOBAL(COUNTER, started, "tocsin_backup_archives_total",
              "Backup archives that a component began to produce. A backup of a server in combined "
              "mode consists of two.");
METRIC_GLOBAL(
    COUNTER, failed, "tocsin_backup_archives_failed_total",
    "Backup archives that ended early, because of an error or a client that disconnected.");

struct backup *api_backup_begin(struct api_call *call, atomic_int *running)
{
    if (atomic_fetch_add(running, 1) >= BACKUPS_MAX) {
        atomic_fetch_sub(running, 1);
        api_respond_error(call, 503, STR("too many backups are in progress"));
        return NULL;
    }

    struct backup *backup = MEM_NEW(struct backup);
    backup->stream = backup_stream_new(wire_time_to_ms(call->now), STR(TOCSIN_VERSION));
    backup->running = running;
    counter_add_shared(&started, 1);
    return backup;
}

static void backup_end(void *arg)
{
    struct backup *backup = arg;
    if (!backup->complete)
        counter_add_shared(&failed, 1);
    backup_stream_free(backup->stream);
    memory_release(&backup->memory, 0);
    atomic_fetch_sub(backup->running, 1);
    mem_free(backup);
}

static bool pull_archive(void *arg, struct buf *out, bool *done)
{
    struct backup *backup = arg;
    struct err err = { 0 };
    if (!backup_stream_next(backup->stream, out, done, &err)) {
        log_error("Failed to stream a backup", LOG_ERR(&err));
        return false;
    }
    backup->complete = *done;
    return true;
}

void api_backup_respond(struct api_call *call, struct backup *backup)
{
    http_response_set_header(call->res, STR("Content-Type"), STR("application/x-tar"));
    api_respond_stream(call, pull_archive, backup, backup_end);
}

void api_backup_fail(struct api_call *call, struct backup *backup, const struct err *err)
{
    log_error("Failed to create a backup", LOG_ERR(err));
    backup_end(backup);
    api_respond_error(call, err->code == ERR_UNAVAILABLE ? 503 : 500, err_text(err));
}
