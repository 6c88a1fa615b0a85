/* The porter opens what the configuration file names or has named as a log. It reads the file itself, whenever it is asked for a path that
 * it does not know: the process inside cannot write to it. */
#include "server/sandbox.h"

#include "base/log.h"
#include "io/os/fs_posix.h"
#include "io/sandbox/file_broker.h"
#include "io/sandbox/sandbox.h"
#include "longterm/objstore/objstore_config.h"
#include "server/prometheus/shipper.h"

struct logs {
    struct buf paths; /* each followed by NUL */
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

/* In the porter's process. */
static bool is_log(void *arg, struct str path)
{
    struct logs *logs = arg;
    struct config *c;
    struct err ignored = { 0 };
    log_configure(LOG_ERROR, LOG_LOGFMT); /* the server says what there is to say about the file */
    if (!has_path(&logs->paths, path) && logs->load(logs->arg, &c, &ignored)) {
        add_logs(&logs->paths, c);
        config_release(c);
    }
    return has_path(&logs->paths, path);
}

static bool confine_files(const struct options *o, const struct config *c, struct err *err)
{
    struct objstore *bucket = NULL;
    struct err later = { 0 }; /* told by who needs the folder */
    bool stores = c->prometheus.present;
    struct str folders[] = {
        c->alert_half ? o->storage_path : STR_EMPTY,
        stores ? o->tsdb_path : STR_EMPTY,
        stores ? o->ruler_path : STR_EMPTY,
        stores && shipping_read(o, NULL, fs_posix(), &bucket, &later) && bucket
            ? objstore_folder(bucket)
            : STR_EMPTY,
    };
    size_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(folders); i++)
        if (folders[i].n && fs_mkdir_all(fs_posix(), folders[i], &later))
            folders[n++] = folders[i];
    bool ok = sandbox_files(folders, n, err);
    objstore_free(bucket);
    return ok;
}

void confine_begin(const struct options *o, const struct config *c,
                   bool (*load)(void *arg, struct config **c, struct err *err), void *arg)
{
    struct logs logs = { .load = load, .arg = arg };
    struct err err = { 0 };
    add_logs(&logs.paths, c);
    bool files = porter_start(is_log, &logs, &err) && confine_files(o, c, &err);
    buf_deinit(&logs.paths);
    if (!files) {
        log_warn("The sandbox does without Landlock: writing is not confined", LOG_ERR(&err));
        porter_stop();
    }
    bool calls = sandbox_calls(&err);
    if (!calls)
        log_warn("The sandbox does without seccomp: system calls are not filtered", LOG_ERR(&err));
    if (files || calls)
        log_info("Running in a sandbox", LOG_BOOL("landlock", files), LOG_BOOL("seccomp", calls));
}

void confine_reloaded(const struct config *c)
{
    struct buf paths = { 0 };
    add_logs(&paths, c);
    if (paths.n)
        (void)porter_open(
            ""); /* which it does not know, so it reads the file now: by the first event that may have changed again */
    buf_deinit(&paths);
}

void confine_end(void)
{
    porter_stop();
}
