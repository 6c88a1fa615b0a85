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

static void add_file(struct auto_reload *a, struct str path, struct buf *all)
{
    struct buf text = { 0 };
    struct err err;
    buf_str(all, path);
    buf_byte(all, '\0');
    if (fs_read_file(a->process->fs, path, FILE_BYTES_MAX, &text, &err))
        hash_sha256_hex(buf_view(&text), all);
    buf_byte(all, '\0');
    buf_deinit(&text);
}

static void add_globs(struct auto_reload *a, struct str_list globs, struct buf *all)
{
    struct buf files = { 0 };
    struct err err;
    for (size_t i = 0; i < globs.n; i++)
        if (!glob_list(a->process->fs, globs.v[i], &files, &err))
            log_debug("Failed to list files to watch for automatic reload",
                      LOG_STR("pattern", globs.v[i]), LOG_ERR(&err));

    struct str rest = buf_view(&files), file;
    while (str_split(&rest, '\0', &file))
        if (file.n)
            add_file(a, file, all);
    buf_deinit(&files);
}

static void checksum_config_files(struct auto_reload *a, struct buf *all)
{
    buf_reset(all);
    const struct str_list *files = &a->process->options->config_files;
    for (size_t i = 0; i < files->n; i++)
        add_file(a, files->v[i], all);
    if (a->prometheus)
        add_globs(a, a->prometheus->prometheus.scrape_config_files, all);
}

static void checksum_templates(struct auto_reload *a, struct buf *all)
{
    buf_reset(all);
    add_globs(a, a->alertmanager->templates, all);
}

static void checksum_rules(struct auto_reload *a, struct buf *all)
{
    buf_reset(all);
    if (a->prometheus)
        add_globs(a, a->prometheus->prometheus.rule_files, all);
}

static void check_for_changes(void *arg)
{
    struct auto_reload *a = arg;
    struct buf now = { 0 };
    checksum_config_files(a, &now);
    bool same = str_eq(buf_view(&now), buf_view(&a->config));
    checksum_templates(a, &now);
    same = same && str_eq(buf_view(&now), buf_view(&a->templates));
    checksum_rules(a, &now);
    same = same && str_eq(buf_view(&now), buf_view(&a->rules));
    buf_deinit(&now);

    if (!same) {
        log_info("Reloading because a configuration file has changed");
        reload_request(a->process->reload, NULL);
    } else if (load_status_failing(a->process->load_status)) {
        a->retry(a->arg);
    }
}

void auto_reload_watch(struct auto_reload *a, const struct config *c)
{
    if (a && c->excluded != CONFIG_ALERTMANAGER) {
        config_release(a->alertmanager);
        a->alertmanager = config_retain(c);
        checksum_templates(a, &a->templates);
    }
    if (a && c->excluded != CONFIG_PROMETHEUS) {
        config_release(a->prometheus);
        a->prometheus = config_retain(c);
        checksum_rules(a, &a->rules);
    }
}

void auto_reload_reading(struct auto_reload *a)
{
    if (!a)
        return;
    checksum_config_files(a, &a->config);
    checksum_templates(a, &a->templates);
    checksum_rules(a, &a->rules);
}

struct auto_reload *auto_reload_new(const struct process *p, const struct config *first,
                                    void (*retry)(void *arg), void *arg)
{
    struct auto_reload *a = MEM_NEW(struct auto_reload);
    const int64_t requested_ms = p->options->config_auto_reload_interval_ms,
                  interval_ms = requested_ms > INTERVAL_MS_MIN ? requested_ms : INTERVAL_MS_MIN;

    a->process = p;
    a->retry = retry;
    a->arg = arg;
    auto_reload_watch(a, first);
    auto_reload_reading(a);
    log_info("Automatic configuration file reloading enabled", LOG_DUR("interval", interval_ms));

    a->timer = (struct loop_timer){ .fire = check_for_changes, .arg = a };
    loop_timer_every(p->loop, &a->timer, interval_ms);
    return a;
}

void auto_reload_free(struct auto_reload *a)
{
    if (!a)
        return;
    loop_timer_stop(a->process->loop, &a->timer);
    config_release(a->alertmanager);
    config_release(a->prometheus);
    buf_deinit(&a->config);
    buf_deinit(&a->templates);
    buf_deinit(&a->rules);
    mem_free(a);
}
