/* Sets up the server's sandbox and the policy of its file broker.
 *
 * The broker opens only paths that the configuration names, or has named, as log files. When it
 * receives an unknown path, it reads the configuration again by itself. That is safe because the
 * sandboxed process cannot write to the configuration. */
#include "server/sandbox.h"

#include "base/log.h"
#include "io/os/fs_posix.h"
#include "io/sandbox/file_broker.h"
#include "io/sandbox/sandbox.h"
#include "longterm/objstore/objstore_config.h"
#include "server/prometheus/shipper.h"

struct logs {
    struct buf paths; /* Each path is followed by a NUL. */
    bool (*load)(void *arg, struct config **c, struct err *err);
    void *arg;
};

static bool has_path(const struct buf *paths, struct str path)
{
    for (size_t at = 0; at < paths->n; at += strlen(paths->p + at) + 1)
        if (str_eq(str_c(paths->p + at), path))
            return true;
    return false;
}

static void add_path(struct buf *paths, struct str path)
{
    if (path.n == 0 || has_path(paths, path))
        return;
    buf_str(paths, path);
    buf_byte(paths, 0);
}

static void add_logs(struct buf *paths, const struct config *c)
{
    add_path(paths, c->global.prometheus.query_log_file);
    for (size_t i = 0; i < c->prometheus.jobs_count; i++)
        add_path(paths, c->prometheus.jobs[i]->failure_log_file);
    for (size_t i = 0; c->event_recorder && i < c->event_recorder->file_outputs_count; i++)
        add_path(paths, c->event_recorder->file_outputs[i].path);
}

/* Decides whether the broker may open a path. Runs in the broker process. */
static bool is_log(void *arg, struct str path)
{
    struct logs *logs = arg;
    struct config *c;
    struct err ignored = { 0 };

    /* The server process already logs the warnings about the configuration. */
    log_configure(LOG_ERROR, LOG_LOGFMT);
    if (!has_path(&logs->paths, path) && logs->load(logs->arg, &c, &ignored)) {
        add_logs(&logs->paths, c);
        config_release(c);
    }
    return has_path(&logs->paths, path);
}

/* Creates the data directories and restricts writing to them. */
static bool restrict_writes(const struct options *o, const struct config *c, struct err *err)
{
    struct objstore *bucket = NULL;

    /* The component that needs a directory reports its errors later. */
    struct err ignored = { 0 };
    bool has_tsdb = c->prometheus.present;
    struct str dirs[] = {
        c->has_alertmanager ? o->storage_path : STR_EMPTY,
        has_tsdb ? o->tsdb_path : STR_EMPTY,
        has_tsdb ? o->ruler_path : STR_EMPTY,
        has_tsdb && shipper_service_open_bucket(o, NULL, fs_posix(), &bucket, &ignored) && bucket
            ? objstore_dir(bucket)
            : STR_EMPTY,
    };

    size_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(dirs); i++)
        if (dirs[i].n && fs_mkdir_all(fs_posix(), dirs[i], &ignored))
            dirs[n++] = dirs[i];

    bool ok = sandbox_files(dirs, n, err);
    objstore_free(bucket);
    return ok;
}

void server_sandbox_start(const struct options *o, const struct config *c,
                          bool (*load)(void *arg, struct config **c, struct err *err), void *arg)
{
    struct logs logs = { .load = load, .arg = arg };
    struct err err = { 0 };
    add_logs(&logs.paths, c);
    bool files = file_broker_start(is_log, &logs, &err) && restrict_writes(o, c, &err);
    buf_deinit(&logs.paths);
    if (!files) {
        log_warn("Landlock is unavailable, so the sandbox does not restrict writes", LOG_ERR(&err));
        file_broker_stop();
    }

    bool calls = sandbox_calls(&err);
    if (!calls)
        log_warn("seccomp is unavailable, so the sandbox does not filter system calls",
                 LOG_ERR(&err));

    if (files || calls)
        log_info("Running in a sandbox", LOG_BOOL("landlock", files), LOG_BOOL("seccomp", calls));
}

void server_sandbox_reload(const struct config *c)
{
    struct buf paths = { 0 };
    add_logs(&paths, c);

    /* Request an unknown path so that the broker reads the configuration now. The file may have
     * changed again by the time a log is first opened. */
    if (paths.n)
        (void)file_broker_open("");
    buf_deinit(&paths);
}

void server_sandbox_stop(void)
{
    file_broker_stop();
}
