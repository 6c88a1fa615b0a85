/* file_sd: lists of targets in files, JSON or YAML. All files are read again when anything changes in their folders, and at
 * every refresh. A file that cannot be read keeps what it said last. */
#include "base/glob.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "discovery/mechanism.h"
#include "discovery/providers/registry.h"
#include "discovery/target_list.h"

#define FILE_BYTES_MAX   ((size_t)64 << 20)
#define FILES_MAX        10000
#define SETTLE_MS        50 /* writers that do not rename make several events */
#define REFRESH_MS_USUAL 300000

struct file_config {
    struct kind_config common;
    struct str_list files; /* absolute once resolved; the last element may hold patterns */
};

static const struct bind fields[] = {
    BIND_STRS(struct file_config, files, "files",
              "Files of targets (.json, .yml, .yaml); the last element may hold one *.",
              .always = true),
    KIND_REFRESH(struct file_config, "5m"),
};

/* ^[^*]*(\*[^/]*)?\.(json|yml|yaml|JSON|YML|YAML)$ */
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

static void resolve(void *config, struct str folder, struct arena *a)
{
    struct file_config *c = config;
    struct str *v = arena_alloc_array(a, c->files.n, sizeof *v);
    for (size_t i = 0; i < c->files.n; i++)
        v[i] = http_join_dir(a, folder, c->files.v[i]);
    c->files.v = v;
}

static struct str_list lists(const void *config)
{
    return ((const struct file_config *)config)->files;
}

/* ---- Running ---- */

struct known_file {
    struct str path;
    size_t groups; /* that it had */
};
struct file_sd {
    struct mechanism m;  /* first */
    struct arena memory; /* of `known` */
    struct known_file *known;
    size_t known_count;
    struct ask **folders; /* one for each of config.files; NULL: nobody watches it */
    mono_ms refresh;
};

static bool read_list(struct arena *a, struct str path, struct str text, struct target_list *out,
                      struct err *err)
{
    bool json = str_ends(path, STR(".json")) || str_ends(path, STR(".JSON"));
    return json ? target_list_read_json(a, text, out, err)
                : target_list_read_yaml(a, text, out, err);
}

/* False: it is as it was. */
static bool read_file(struct mechanism *m, struct str path, size_t *groups)
{
    struct fs *fs = m->world->fs;
    struct arena scratch;
    struct buf text = { 0 };
    struct err err = { 0 };
    struct target_list list = { 0 };
    struct fs_stat st;
    arena_init(&scratch, ARENA_NO_LIMIT);
    /* What has no size is not opened: a pipe would keep the thread. */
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
        gauge_set(metric_vec_gauge(m->world->stats->file_mtime, &path),
                  (double)(st.mtime_ms / 1000));
    } else {
        counter_add_shared(&m->world->stats->file_read_errors, 1);
        log_error("Error reading file", LOG_STR("path", path), LOG_ERR(&err),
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

/* Groups that files had before, and have no more. */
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
        struct str pattern = str_contains(c->files.v[i], STR("*"))
                                 ? http_path_clean(a, c->files.v[i])
                                 : c->files.v[i]; /* as Go's Glob */
        if (!glob_list(m->world->fs, pattern, names, &err))
            log_error("Error expanding glob", LOG_STR("glob", c->files.v[i]), LOG_ERR(&err),
                      LOG_CSTR("discovery", "file"), LOG_STR("config", m->consumer));
    }
}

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
    histogram_observe(&f->m.world->stats->file_scan_duration, stopwatch_seconds(watch));
}

static void drop_folders(struct file_sd *f)
{
    const struct file_config *c = (const void *)f->m.config;
    for (size_t i = 0; i < c->files.n; i++)
        if (f->folders[i])
            mechanism_drop_ask(&f->m, f->folders[i]);
    memset(f->folders, 0, c->files.n * sizeof(struct ask *));
}

static void watch_folders(struct file_sd *f)
{
    const struct file_config *c = (const void *)f->m.config;
    for (size_t i = 0; i < c->files.n; i++) {
        size_t slash = str_rfind_byte(c->files.v[i], '/');
        struct str folder = slash == STR_NPOS ? STR(".") : str_sub(c->files.v[i], 0, slash + 1);
        f->folders[i] = mechanism_ask(&f->m, ASK_FOLDER, folder);
    }
}

/* At each refresh the folders are watched anew, as one may have been replaced, and everything is read once more a moment
 * later: what changed before the watch began is not missed. */
static void wake(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    bool refresh = !mono_before(m->now, f->refresh);
    scan(f);
    if (refresh) {
        drop_folders(f);
        watch_folders(f);
        f->refresh =
            mono_add(m->now, m->config->refresh_ms > 0 ? m->config->refresh_ms : REFRESH_MS_USUAL);
    }
    m->wake = refresh ? mono_min(f->refresh, mono_add(m->now, SETTLE_MS)) : f->refresh;
}

static void start(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    const struct file_config *c = (const void *)m->config;
    f->folders = mem_alloc_array(c->files.n, sizeof(struct ask *));
    arena_init(&f->memory, ARENA_NO_LIMIT);
    wake(m);
}

static bool changed(struct mechanism *m, struct ask *a, struct str nothing)
{
    (void)a;
    (void)nothing;
    m->wake = mono_min(m->wake, mono_add(m->now, SETTLE_MS));
    return true;
}

/* A folder cannot be watched; it is tried again at the next refresh. */
static void answer(struct mechanism *m, struct ask *a)
{
    struct file_sd *f = (struct file_sd *)m;
    const struct file_config *c = (const void *)m->config;
    counter_add_shared(&m->world->stats->file_watcher_errors, 1);
    log_error("Error adding file watch", LOG_STR("path", a->url), LOG_ERR(&a->answer.err),
              LOG_CSTR("discovery", "file"), LOG_STR("config", m->consumer));
    for (size_t i = 0; i < c->files.n; i++)
        if (f->folders[i] == a)
            f->folders[i] = NULL;
    ask_free(a);
}

static void stop(struct mechanism *m)
{
    struct file_sd *f = (struct file_sd *)m;
    drop_folders(f);
    mem_free(f->folders);
    arena_deinit(&f->memory);
}

static const struct mechanism_type file_mechanism = {
    .size = sizeof(struct file_sd),
    .start = start,
    .wake = wake,
    .piece = changed,
    .answer = answer,
    .stop = stop,
};

const struct discovery_kind file_kind = {
    KIND_BIND("file.plain", struct file_config, fields, "file_sd_configs", check),
    .name = "file",
    .resolve = resolve,
    .lists = lists,
    .mechanism = &file_mechanism,
};
