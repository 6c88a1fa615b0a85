/* Makes the Prometheus next to a sidecar reload when its configuration or rule files change. Polls
 * the sizes and modification times of the files every second. When they change, or the watch
 * interval ends, it hashes the contents. Only changed contents cause a reload. */
#include "thanos/reloader.h"

#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/periodic_task.h"
#include "longterm/objstore/objstore_config.h"
#include "tsdb/block/file.h"

#include <errno.h>
#include <signal.h>

#define POLL_INTERVAL_MS 1000
#define FILE_BYTES_MAX   ((size_t)64 << 20)
#define COMM_BYTES_MAX   15 /* The kernel keeps this much of a process name. */
#define DEPTH_MAX        16

struct reloader_stats {
    struct counter reloads, failures, applies, apply_failures;
    struct gauge last_reload_ok, last_success_time;
};
static const struct metric_desc metrics[] = {
    METRIC(COUNTER, struct reloader_stats, reloads, "thanos_sidecar_reloader_reloads_total",
           "Attempts to make Prometheus reload its configuration."),
    METRIC(COUNTER, struct reloader_stats, failures, "thanos_sidecar_reloader_reloads_failed_total",
           "Attempts to make Prometheus reload that ended in an error."),
    METRIC(COUNTER, struct reloader_stats, applies,
           "thanos_sidecar_reloader_config_apply_operations_total",
           "Checks of the watched configuration and rule files."),
    METRIC(COUNTER, struct reloader_stats, apply_failures,
           "thanos_sidecar_reloader_config_apply_operations_failed_total",
           "Checks of the watched files that could not read or expand them."),
    METRIC(GAUGE, struct reloader_stats, last_reload_ok,
           "thanos_sidecar_reloader_last_reload_successful",
           "1 if the latest attempt to make Prometheus reload succeeded, otherwise 0."),
    METRIC(GAUGE, struct reloader_stats, last_success_time,
           "thanos_sidecar_reloader_last_reload_success_timestamp_seconds",
           "Unix time at which the sidecar last made Prometheus reload."),
};

struct reloader {
    struct reloader_options options;

    /* The file sizes and times at the last check, and the content hashes at the last successful
     * reload. */
    struct buf file_stats, content;
    mono_ms next_apply; /* When to hash the contents even if the sizes and times are unchanged. */
    struct reloader_stats stats;
    struct periodic_task periodic;
};

/* ---- files ---- */

typedef bool visit_file(struct reloader *reloader, struct str path, const struct fs_stat *st,
                        struct buf *out, struct err *err);

/* Visits the file at `path`, or all files below it if it is a directory. */
static bool walk(struct reloader *reloader, struct str path, int depth, visit_file *visit,
                 struct buf *out, struct err *err)
{
    struct fs *fs = reloader->options.fs;
    struct fs_stat st;
    struct buf names = { 0 };
    struct path child = { 0 };
    struct str rest, name;

    if (!fs->stat(fs, path, &st, err))
        return false;
    if (!st.is_dir)
        return visit(reloader, path, &st, out, err);

    bool ok = depth < DEPTH_MAX ? fs->list(fs, path, &names, err)
                                : err_set(err, ERR_LIMIT, "%.*s: directories are nested too deeply",
                                          STR_ARG(path));
    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);)
        ok = walk(reloader, path_set(&child, "%.*s/%.*s", STR_ARG(path), STR_ARG(name)), depth + 1,
                  visit, out, err);
    path_deinit(&child);
    buf_deinit(&names);
    return ok;
}

static bool walk_all(struct reloader *reloader, visit_file *visit, struct buf *out, struct err *err)
{
    bool ok = reloader->options.config_file.n == 0 ||
              walk(reloader, reloader->options.config_file, /*depth=*/0, visit, out, err);
    for (size_t i = 0; ok && i < reloader->options.rule_dirs.n; i++)
        ok = walk(reloader, reloader->options.rule_dirs.v[i], /*depth=*/0, visit, out, err);
    return ok;
}

static bool add_file_stat(struct reloader *reloader, struct str path, const struct fs_stat *st,
                          struct buf *out, struct err *err)
{
    (void)reloader;
    (void)err;
    buf_printf(out, "%.*s %llu %lld\n", STR_ARG(path), (unsigned long long)st->size_bytes,
               (long long)st->mtime_ms);
    return true;
}

static bool add_content_hash(struct reloader *reloader, struct str path, const struct fs_stat *st,
                             struct buf *out, struct err *err)
{
    struct buf text = { 0 };
    (void)st;
    bool ok = fs_read_file(reloader->options.fs, path, FILE_BYTES_MAX, &text, err);
    buf_printf(out, "%.*s ", STR_ARG(path));
    hash_sha256_hex(buf_view(&text), out);
    buf_byte(out, '\n');
    buf_deinit(&text);
    return ok;
}

/* Writes the copy of the configuration in which environment variables are expanded. */
static bool write_output(struct reloader *reloader, struct err *err)
{
    struct buf text = { 0 }, out = { 0 };
    if (reloader->options.config_file.n == 0 || reloader->options.output_file.n == 0)
        return true;
    bool ok = fs_read_file(reloader->options.fs, reloader->options.config_file, FILE_BYTES_MAX,
                           &text, err);
    const struct str gzip_magic = STR("\x1f\x8b");
    if (ok && str_starts(buf_view(&text), gzip_magic))
        ok = err_set(err, ERR_INVALID, "%.*s is compressed, which is not supported",
                     STR_ARG(reloader->options.config_file));
    ok = ok && objstore_expand(buf_view(&text), env_get, &out, err) &&
         fs_replace_file(reloader->options.fs, reloader->options.output_file, buf_view(&out), err);
    buf_deinit(&text);
    buf_deinit(&out);
    return ok;
}

/* ---- triggering a reload ---- */

static bool process_has_name(struct fs *fs, struct str pid, struct str name)
{
    struct path path = { 0 };
    struct buf comm = { 0 };
    struct err ignored;

    bool same =
        fs_read_file(fs, path_set(&path, "/proc/%.*s/comm", STR_ARG(pid)), 64, &comm, &ignored) &&
        str_eq(str_trim(buf_view(&comm)), str_sub(name, 0, min_size(name.n, COMM_BYTES_MAX)));
    path_deinit(&path);
    buf_deinit(&comm);
    return same;
}

/* Sends SIGHUP to the first process in /proc that has the configured name. */
static bool signal_process(struct reloader *reloader, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    uint64_t pid = 0, number;
    if (!reloader->options.fs->list(reloader->options.fs, STR("/proc"), &names, err)) {
        buf_deinit(&names);
        return false;
    }

    for (rest = buf_view(&names); !pid && file_names_next(&rest, &name);)
        if (num_parse_u64(name, 10, &number) &&
            process_has_name(reloader->options.fs, name, reloader->options.process_name))
            pid = number;
    buf_deinit(&names);

    if (!pid)
        return err_set(err, ERR_NOT_FOUND, "failed to find process matching \"%.*s\"",
                       STR_ARG(reloader->options.process_name));
    return kill((pid_t)pid, SIGHUP) == 0 ||
           err_errno(err, errno, "signal process %llu", (unsigned long long)pid);
}

static bool trigger_reload(struct reloader *reloader)
{
    struct err err;
    counter_add(&reloader->stats.reloads, 1);
    bool ok = reloader->options.process_name.n ? signal_process(reloader, &err)
                                               : prometheus_api_reload(reloader->options.api, &err);
    gauge_set(&reloader->stats.last_reload_ok, ok);

    if (ok) {
        gauge_set(&reloader->stats.last_success_time, (double)clock_wall_ms() / 1000);
        log_info("Triggered a reload of Prometheus after its configuration changed",
                 LOG_STR("cfg_in", reloader->options.config_file),
                 LOG_STR("cfg_out", reloader->options.output_file));
    } else if (err.code != ERR_CANCELLED) {
        counter_add(&reloader->stats.failures, 1);
        log_error("Failed to trigger a reload of Prometheus, retrying", LOG_ERR(&err));
    }
    return ok;
}

/* ---- the thread ---- */

/* Reloads Prometheus if the contents have changed. Returns false if the attempt must be repeated.
 */
static bool reload_if_changed(struct reloader *reloader)
{
    struct buf content = { 0 };
    struct err err;
    counter_add(&reloader->stats.applies, 1);
    bool ok = walk_all(reloader, add_content_hash, &content, &err) && write_output(reloader, &err);
    if (!ok) {
        counter_add(&reloader->stats.apply_failures, 1);
        log_error("Failed to read or write the Prometheus configuration files", LOG_ERR(&err));
    }

    ok = ok &&
         (str_eq(buf_view(&content), buf_view(&reloader->content)) || trigger_reload(reloader));

    /* After a failure, the next attempt reloads even if the files were reverted. */
    buf_reset(&reloader->content);
    if (ok)
        buf_str(&reloader->content, buf_view(&content));
    buf_deinit(&content);
    return ok;
}

static int64_t poll_files(void *arg)
{
    struct reloader *reloader = arg;
    struct buf current = { 0 };
    struct err ignored; /* reload_if_changed() logs the error. */
    const bool same = walk_all(reloader, add_file_stat, &current, &ignored) &&
                      str_eq(buf_view(&current), buf_view(&reloader->file_stats));

    bool ok = true;
    if (!same || clock_mono().ms >= reloader->next_apply.ms) {
        ok = reload_if_changed(reloader);
        reloader->next_apply = mono_add(clock_mono(), reloader->options.watch_ms);
        buf_reset(&reloader->file_stats);
        if (ok)
            buf_str(&reloader->file_stats, buf_view(&current));
    }

    buf_deinit(&current);
    return ok ? POLL_INTERVAL_MS : reloader->options.retry_ms;
}

bool reloader_start(struct reloader *reloader, struct err *err)
{
    return !reloader ||
           periodic_task_start(&reloader->periodic, "reload", poll_files, reloader, err);
}

void reloader_stop(struct reloader *reloader)
{
    if (!reloader)
        return;
    periodic_task_stop(&reloader->periodic);
    buf_deinit(&reloader->file_stats);
    buf_deinit(&reloader->content);
}

struct reloader *reloader_new(struct arena *a, const struct reloader_options *options)
{
    if (options->config_file.n == 0 && options->rule_dirs.n == 0)
        return NULL;
    struct reloader *reloader = ARENA_NEW(a, struct reloader);
    reloader->options = *options;
    reloader->next_apply = mono_add(clock_mono(), options->watch_ms);
    metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &reloader->stats, NULL,
                        NULL);
    return reloader;
}
