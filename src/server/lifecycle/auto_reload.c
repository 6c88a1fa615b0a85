/* A file that changes while it is being read must be read again, so what is remembered of a file is its content from the moment before it is
 * read: too old at worst, and then a reload follows that changes nothing. A reload that failed is tried again at every look: what it lacked
 * may be in a file that nobody here knows of, a certificate say. */
#include "server/lifecycle/auto_reload.h"

#include "base/crypto/hash.h"
#include "base/glob.h"
#include "base/log.h"
#include "base/mem.h"

#define FILE_BYTES_MAX  ((size_t)64 << 20)
#define INTERVAL_MS_MIN 1000

struct auto_reload {
    const struct process *process;
    struct loop_timer timer;
    const struct config *
        named; /* retained: whose files are looked at; the last that could be read, whether it came into force or not */
    struct buf config, others; /* names of the files, each with the hash of its content */
    bool failed;               /* the last reload */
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
            log_debug("cannot look for files", LOG_STR("pattern", globs.v[i]), LOG_ERR(&err));
    struct str rest = buf_view(&files), file;
    while (str_split(&rest, '\0', &file))
        if (file.n)
            add_file(a, file, all);
    buf_deinit(&files);
}

static void look_at_config(struct auto_reload *a, struct buf *all)
{
    buf_reset(all);
    const struct str_list *files = &a->process->options->config_files;
    for (size_t i = 0; i < files->n; i++)
        add_file(a, files->v[i], all);
    add_globs(a, a->named->prometheus.scrape_config_files, all);
}

static void look_at_others(struct auto_reload *a, struct buf *all)
{
    buf_reset(all);
    add_globs(a, a->named->prometheus.rule_files, all);
    add_globs(a, a->named->templates, all);
}

static void look(void *arg)
{
    struct auto_reload *a = arg;
    struct buf now = { 0 };
    look_at_config(a, &now);
    bool same = str_eq(buf_view(&now), buf_view(&a->config));
    look_at_others(a, &now);
    same = same && str_eq(buf_view(&now), buf_view(&a->others));
    buf_deinit(&now);
    if (same && !a->failed)
        return;
    log_info("Reloading because a configuration file has changed");
    reload_ask(a->process->reload, NULL);
}

static bool remember(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct auto_reload *a = arg;
    (void)prepared;
    (void)err;
    config_release(a->named);
    a->named = config_retain(c);
    look_at_others(a, &a->others);
    return true;
}

static void ended(void *arg, bool ok, wall_ms at)
{
    (void)at;
    ((struct auto_reload *)arg)->failed = !ok;
}

void auto_reload_reading(struct auto_reload *a)
{
    if (a)
        look_at_config(a, &a->config);
}

struct auto_reload *auto_reload_new(const struct process *p, const struct config *first)
{
    struct auto_reload *a = MEM_NEW(struct auto_reload);
    const int64_t asked_ms = p->options->config_auto_reload_interval_ms,
                  interval_ms = asked_ms > INTERVAL_MS_MIN ? asked_ms : INTERVAL_MS_MIN;
    a->process = p;
    a->named = config_retain(first);
    auto_reload_reading(a);
    log_info("Automatic configuration file reloading enabled", LOG_DUR("interval", interval_ms));
    a->timer = (struct loop_timer){ .fire = look, .arg = a };
    reload_add(p->reload,
               &(struct reload_participant){ .arg = a, .prepare = remember, .ended = ended });
    loop_timer_every(p->loop, &a->timer, interval_ms);
    return a;
}

void auto_reload_free(struct auto_reload *a)
{
    if (!a)
        return;
    loop_timer_stop(a->process->loop, &a->timer);
    config_release(a->named);
    buf_deinit(&a->config);
    buf_deinit(&a->others);
    mem_free(a);
}
