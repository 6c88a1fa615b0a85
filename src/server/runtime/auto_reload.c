/* Reloads the configuration when one of its files changes (--config.auto-reload). Detects changed
 * files by comparing SHA-256 checksums.
 *
 * A file that changes while it is being loaded must be loaded again, so its checksum is recorded
 * before the load. At worst the checksum is outdated, which causes one redundant reload. A failed
 * reload is retried at every check, because its cause may be a file that is not watched, such as a
 * certificate. */
#include "server/runtime/auto_reload.h"

#include "base/crypto/hash.h"
#include "base/glob.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"

#define FILE_BYTES_MAX  ((size_t)64 << 20)
#define INTERVAL_MS_MIN 1000

struct auto_reload {
    const struct process *process;
    struct loop_timer timer;

    void (*retry)(void *arg);
    void *arg;

    /* The retained configurations whose files are watched. Each is the last one that was parsed for
     * its component, even if it was not applied. */
    const struct config *alertmanager, *prometheus;

    /* The name and checksum of each file. */
    struct buf config, templates, rules;
};

static void add_file(struct auto_reload *watcher, struct str path, struct buf *checksums)
{
    struct buf text = { 0 };
    struct err err;
    buf_str(checksums, path);
    buf_byte(checksums, '\0');
    if (fs_read_file(watcher->process->fs, path, FILE_BYTES_MAX, &text, &err))
        hash_sha256_hex(buf_view(&text), checksums);
    buf_byte(checksums, '\0');
    buf_deinit(&text);
}

static void add_globs(struct auto_reload *watcher, struct str_list globs, struct buf *checksums)
{
    struct buf files = { 0 };
    struct err err;
    for (size_t i = 0; i < globs.n; i++)
        if (!glob_list(watcher->process->fs, globs.v[i], &files, &err))
            log_debug("Failed to list files to watch for automatic reload",
                      LOG_STR("pattern", globs.v[i]), LOG_ERR(&err));

    struct str rest = buf_view(&files), file;
    while (str_split(&rest, '\0', &file))
        if (file.n)
            add_file(watcher, file, checksums);
    buf_deinit(&files);
}

static void checksum_config_files(struct auto_reload *watcher, struct buf *checksums)
{
    buf_reset(checksums);
    const struct str_list *files = &watcher->process->options->config_files;
    for (size_t i = 0; i < files->n; i++)
        add_file(watcher, files->v[i], checksums);
    if (watcher->prometheus)
        add_globs(watcher, watcher->prometheus->job_patterns, checksums);
}

static void checksum_templates(struct auto_reload *watcher, struct buf *checksums)
{
    buf_reset(checksums);
    add_globs(watcher, watcher->alertmanager->template_patterns, checksums);
}

static void checksum_rules(struct auto_reload *watcher, struct buf *checksums)
{
    buf_reset(checksums);
    if (watcher->prometheus)
        add_globs(watcher, watcher->prometheus->rule_patterns, checksums);
}

static void check_for_changes(void *arg)
{
    struct auto_reload *watcher = arg;
    struct buf current = { 0 };
    checksum_config_files(watcher, &current);
    bool same = str_eq(buf_view(&current), buf_view(&watcher->config));
    checksum_templates(watcher, &current);
    same = same && str_eq(buf_view(&current), buf_view(&watcher->templates));
    checksum_rules(watcher, &current);
    same = same && str_eq(buf_view(&current), buf_view(&watcher->rules));
    buf_deinit(&current);

    if (!same) {
        log_info("Reloading because a configuration file has changed");
        reload_request(watcher->process->reload, /*request=*/NULL);
    } else if (load_status_failing(watcher->process->load_status)) {
        watcher->retry(watcher->arg);
    }
}

void auto_reload_watch(struct auto_reload *watcher, const struct config *config)
{
    if (watcher && config->excluded != CONFIG_ALERTMANAGER) {
        config_release(watcher->alertmanager);
        watcher->alertmanager = config_retain(config);
        checksum_templates(watcher, &watcher->templates);
    }
    if (watcher && config->excluded != CONFIG_PROMETHEUS) {
        config_release(watcher->prometheus);
        watcher->prometheus = config_retain(config);
        checksum_rules(watcher, &watcher->rules);
    }
}

void auto_reload_reading(struct auto_reload *watcher)
{
    if (!watcher)
        return;
    checksum_config_files(watcher, &watcher->config);
    checksum_templates(watcher, &watcher->templates);
    checksum_rules(watcher, &watcher->rules);
}

struct auto_reload *auto_reload_new(const struct process *process, const struct config *first,
                                    void (*retry)(void *arg), void *arg)
{
    struct auto_reload *watcher = MEM_NEW(struct auto_reload);
    const int64_t requested_ms = process->options->config_auto_reload_interval_ms;
    const int64_t interval_ms = max_i64(requested_ms, INTERVAL_MS_MIN);

    watcher->process = process;
    watcher->retry = retry;
    watcher->arg = arg;
    auto_reload_watch(watcher, first);
    auto_reload_reading(watcher);
    log_info("Automatic configuration file reloading enabled", LOG_DUR("interval", interval_ms));

    watcher->timer = (struct loop_timer){ .fire = check_for_changes, .arg = watcher };
    loop_timer_every(process->loop, &watcher->timer, interval_ms);
    return watcher;
}

void auto_reload_free(struct auto_reload *watcher)
{
    if (!watcher)
        return;
    loop_timer_stop(watcher->process->loop, &watcher->timer);
    config_release(watcher->alertmanager);
    config_release(watcher->prometheus);
    buf_deinit(&watcher->config);
    buf_deinit(&watcher->templates);
    buf_deinit(&watcher->rules);
    mem_free(watcher);
}
