/* file_sd reads target lists from JSON or YAML files. It rereads all files when anything in their
 * directories changes, and at every refresh interval. If a file cannot be read, its previous
 * targets are kept. */
#include "base/glob.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "discovery/mechanism.h"
#include "discovery/providers/registry.h"
#include "discovery/target_list.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define FILES_MAX      10000

/* Delay before a reread, because writing a file in place causes several events. */
#define SETTLE_MS          50
#define REFRESH_MS_DEFAULT 300000

struct file_config {
    struct provider_config common;

    /* Absolute after resolution. The last path element may contain a pattern. */
    struct str_list files;
};

static const struct bind fields[] = {
    BIND_STRS(struct file_config, files, "files",
              "Files of targets (.json, .yml, .yaml); the last element may hold one *.",
              .always = true),
    PROVIDER_REFRESH(struct file_config, "5m"),
};

/* Returns true if name matches ^[^*]*(\*[^/]*)?\.(json|yml|yaml|JSON|YML|YAML)$. */
static bool name_is_valid(struct str name)
{
    static const char *const endings[] = { ".json", ".yml", ".yaml", ".JSON", ".YML", ".YAML" };
    for (size_t i = 0; i < ARRAY_LEN(endings); i++) {
        if (!str_ends(name, str_c(endings[i])))
            continue;
        struct str stem = str_sub(name, 0, name.n - strlen(endings[i]));
        size_t star = str_find_byte(stem, '*');
        return star == STR_NPOS || str_find_byte(str_from(stem, star), '/') == STR_NPOS;
    }
    return false;
}

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct file_config *c = config;
    (void)b;
    if (c->files.n == 0)
        return err_set(err, ERR_INVALID,
                       "file service discovery config must contain at least one path name");
    for (size_t i = 0; i < c->files.n; i++)
        if (!name_is_valid(c->files.v[i]))
            return err_set(err, ERR_INVALID, "path name %s is not valid for file discovery",
                           bind_quote(c->files.v[i]).text);
    return true;
}

static void resolve(void *config, struct str dir, struct arena *a)
{
    struct file_config *c = config;
    struct str *v = arena_alloc_array(a, c->files.n, sizeof *v);
    for (size_t i = 0; i < c->files.n; i++)
        v[i] = http_join_dir(a, dir, c->files.v[i]);
    c->files.v = v;
}

static struct str_list lists(const void *config)
{
    return ((const struct file_config *)config)->files;
}

/* ---- Running ---- */

struct known_file {
    struct str path;
    size_t groups; /* Number of groups at the last successful read. */
};

struct file_sd {
    struct mechanism m;  /* Must be the first member. */
    struct arena memory; /* Holds `known`. */
    struct known_file *known;
    size_t known_count;

    /* One watch for each configured pattern, or NULL if the watch failed. */
    struct sd_request **dir_watches;
    mono_ms refresh;
};

static bool read_list(struct arena *a, struct str path, struct str text, struct target_list *out,
                      struct err *err)
{
    bool json = str_ends(path, STR(".json")) || str_ends(path, STR(".JSON"));
    return json ? target_list_read_json(a, text, out, err)
                : target_list_read_yaml(a, text, out, err);
}

/* Reads one file, publishes its groups and sets *groups to their count. On failure, logs the error
 * and returns false. */
static bool read_file(struct mechanism *m, struct str path, size_t *groups)
{
    struct fs *fs = m->env->fs;
    struct arena scratch;
    struct buf text = { 0 };
    struct err err = { 0 };
    struct target_list list = { 0 };
    struct fs_stat st;
    arena_init(&scratch, ARENA_NO_LIMIT);

    /* A file of size zero is not opened, because a named pipe would block the thread. */
    bool ok = fs->stat(fs, path, &st, &err) &&
              (st.size_bytes == 0 || fs_read_file(fs, path, FILE_BYTES_MAX, &text, &err)) &&
              read_list(&scratch, path, buf_view(&text), &list, &err);
    for (size_t i = 0; ok && i < list.n; i++) {
        const struct target_group *g =
            target_list_group(&scratch, &list, i, "__meta_filepath", path, &err);
        ok = g != NULL;
        if (g)
            mechanism_put_group(m, g);
    }

    if (ok) {
        *groups = list.n;
        gauge_set(metric_vec_gauge(m->env->stats->file_mtime, &path), (double)(st.mtime_ms / 1000));
    } else {
        counter_add_shared(&m->env->stats->file_read_errors, 1);
        log_error("Failed to read file_sd target file", LOG_STR("path", path), LOG_ERR(&err),
                  LOG_CSTR("discovery", "file"), LOG_STR("config", m->consumer));
    }

    buf_deinit(&text);
    arena_deinit(&scratch);
    return ok;
}

static size_t groups_of(const struct known_file *known, size_t n, struct str path)
{
    for (size_t i = 0; i < n; i++)
        if (str_eq(known[i].path, path))
            return known[i].groups;
    return 0;
}

/* Removes the groups that existed at the last scan but no longer do. */
static void drop_old(struct file_sd *f, const struct known_file *now, size_t n)
{
    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    for (size_t i = 0; i < f->known_count; i++) {
        const struct known_file *old = &f->known[i];
        size_t left = groups_of(now, n, old->path);
        for (size_t k = left; k < old->groups; k++)
            mechanism_drop_group(&f->m, target_list_source(&scratch, old->path, k));
    }
    arena_deinit(&scratch);
}

static void list_files(struct mechanism *m, struct arena *a, struct buf *names)
{
    const struct file_config *c = (const void *)m->config;
    for (size_t i = 0; i < c->files.n; i++) {
        struct err err = { 0 };

        /* Paths with a wildcard are cleaned, as with Go's filepath.Glob. */
        struct str pattern = str_contains(c->files.v[i], STR("*"))
                                 ? http_path_clean(a, c->files.v[i])
                                 : c->files.v[i];
        if (!glob_list(m->env->fs, pattern, names, &err))
            log_error("Failed to expand file_sd file pattern", LOG_STR("glob", c->files.v[i]),
                      LOG_ERR(&err), LOG_CSTR("discovery", "file"), LOG_STR("config", m->consumer));
    }
}

/* Reads all matching files and updates the groups. */
static void scan(struct file_sd *f)
{
    struct stopwatch watch = stopwatch_start();
    struct arena memory;
    struct buf names = { 0 };
    arena_init(&memory, ARENA_NO_LIMIT);
    list_files(&f->m, &memory, &names);

    size_t n = 0, capacity = 0;
    for (size_t i = 0; i < names.n; i++)
        capacity += names.p[i] == '\0';
    capacity = capacity > FILES_MAX ? FILES_MAX : capacity;
    struct known_file *now = arena_alloc_array(&memory, capacity, sizeof *now);

    struct str rest = buf_view(&names), path;
    while (n < capacity && str_split(&rest, '\0', &path)) {
        size_t groups = 0;
        if (!read_file(&f->m, path, &groups))
            groups = groups_of(f->known, f->known_count, path);
        now[n++] = (struct known_file){ arena_str(&memory, path), groups };
    }
    buf_deinit(&names);

    drop_old(f, now, n);
    arena_deinit(&f->memory);
    f->memory = memory;
    f->known = now;
    f->known_count = n;

    f->m.received = true;
    histogram_observe(&f->m.env->stats->file_scan_duration, stopwatch_seconds(watch));
}

static void cancel_dir_watches(struct file_sd *f)
{
    const struct file_config *c = (const void *)f->m.config;
    for (size_t i = 0; i < c->files.n; i++)
        if (f->dir_watches[i])
            mechanism_cancel_request(&f->m, f->dir_watches[i]);
    memset(f->dir_watches, 0, c->files.n * sizeof(struct sd_request *));
}

static void start_dir_watches(struct file_sd *f)
{
    const struct file_config *c = (const void *)f->m.config;
    for (size_t i = 0; i < c->files.n; i++) {
        size_t slash = str_rfind_byte(c->files.v[i], '/');
        struct str dir = slash == STR_NPOS ? STR(".") : str_sub(c->files.v[i], 0, slash + 1);
        f->dir_watches[i] = mechanism_request(&f->m, SD_REQUEST_WATCH_DIR, dir);
    }
}

/* Scans the files. At each refresh interval, it also recreates the watches, because a directory may
 * have been replaced. A second scan follows shortly, to catch changes made before the new watches
 * started. */
static void wake(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    bool refresh = !mono_before(m->now, f->refresh);
    scan(f);
    if (refresh) {
        cancel_dir_watches(f);
        start_dir_watches(f);
        f->refresh = mono_add(m->now, m->config->refresh_ms > 0 ? m->config->refresh_ms
                                                                : REFRESH_MS_DEFAULT);
    }
    m->wake = refresh ? mono_min(f->refresh, mono_add(m->now, SETTLE_MS)) : f->refresh;
}

static void start(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    const struct file_config *c = (const void *)m->config;
    f->dir_watches = mem_alloc_array(c->files.n, sizeof(struct sd_request *));
    arena_init(&f->memory, ARENA_NO_LIMIT);
    wake(m);
}

static bool changed(struct mechanism *m, struct sd_request *a, struct str nothing)
{
    (void)a;
    (void)nothing;
    m->wake = mono_min(m->wake, mono_add(m->now, SETTLE_MS));
    return true;
}

/* Handles a directory that cannot be watched. The next refresh tries again. */
static void on_watch_failed(struct mechanism *m, struct sd_request *a)
{
    struct file_sd *f = (struct file_sd *)m;
    const struct file_config *c = (const void *)m->config;
    counter_add_shared(&m->env->stats->file_watcher_errors, 1);
    log_error("Failed to watch file_sd directory for changes", LOG_STR("path", a->url),
              LOG_ERR(&a->response.err), LOG_CSTR("discovery", "file"),
              LOG_STR("config", m->consumer));
    for (size_t i = 0; i < c->files.n; i++)
        if (f->dir_watches[i] == a)
            f->dir_watches[i] = NULL;
    sd_request_free(a);
}

static void stop(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    cancel_dir_watches(f);
    mem_free(f->dir_watches);
    arena_deinit(&f->memory);
}

static const struct mechanism_type file_mechanism = {
    .size = sizeof(struct file_sd),
    .start = start,
    .wake = wake,
    .on_data = changed,
    .on_response = on_watch_failed,
    .stop = stop,
};

const struct discovery_kind file_kind = {
    PROVIDER_BIND("file.plain", struct file_config, fields, "file_sd_configs", check),
    .name = "file",
    .resolve = resolve,
    .lists = lists,
    .mechanism = &file_mechanism,
};
