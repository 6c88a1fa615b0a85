/* file_sd reads target lists from JSON or YAML files. It rereads all files when anything in their
 * directories changes, and at every refresh interval. If a file cannot be read, its previous
 * targets are kept. A file whose content has not changed is not parsed again. */
#include "base/crypto/hash.h"
#include "base/glob.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "base/yaml/documents.h"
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

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct file_config *config = object;
    (void)binding;
    if (config->files.n == 0)
        return err_set_key(err, "files",
                           "file service discovery config must contain at least one path name");
    for (size_t i = 0; i < config->files.n; i++)
        if (!name_is_valid(config->files.v[i]))
            return err_set_key(err, "files", "path name %s is not valid for file discovery",
                               bind_quote(config->files.v[i]).text);
    return true;
}

static void resolve(void *object, struct str dir, struct arena *arena)
{
    struct file_config *config = object;
    struct str *v = arena_alloc_array(arena, config->files.n, sizeof *v);
    for (size_t i = 0; i < config->files.n; i++)
        v[i] = http_join_dir(arena, dir, config->files.v[i]);
    config->files.v = v;
}

static struct str_list target_files(const void *config)
{
    return ((const struct file_config *)config)->files;
}

/* ---- Running ---- */

struct known_file {
    struct str path;
    size_t groups; /* Number of groups at the last successful read. */
    uint64_t hash; /* Of the content, or 0 if the last read has failed. */
};

struct file_sd {
    struct mechanism mechanism; /* Must be the first member. */
    struct arena arena;         /* Holds the values of `known`. */
    struct map known;           /* struct known_file by path. */

    /* One watch for each configured pattern, or NULL if the watch failed. */
    struct sd_request **dir_watches;
    mono_ms next_refresh;
};

/* Publishes the groups in the content of a file, and counts them. */
static bool put_groups(struct mechanism *mechanism, struct known_file *file, struct str content,
                       struct err *err)
{
    struct arena scratch;
    struct target_list list = { 0 };
    arena_init(&scratch, ARENA_NO_LIMIT);
    bool ok = target_list_read_file(&scratch, file->path, content, &list, err);
    for (size_t i = 0; ok && i < list.n; i++) {
        const struct target_group *group =
            target_list_group(&scratch, &list, i, "__meta_filepath", file->path, err);
        ok = group != NULL;
        if (group)
            mechanism_put_group(mechanism, group);
    }
    arena_deinit(&scratch);
    if (!ok)
        return false;

    if (list.ignored_line > 0)
        log_warn(YAML_IGNORED_DOCUMENT, LOG_STR("file", file->path),
                 LOG_INT("line", list.ignored_line));
    file->groups = list.n;
    return true;
}

/* Reads one file and updates *file. On failure, logs the error and returns false. The file then
 * keeps its number of groups, so drop_old() keeps its targets. */
static bool read_file(struct mechanism *mechanism, struct known_file *file)
{
    struct fs *fs = mechanism->env->fs;
    struct buf text = { 0 };
    struct err err = { 0 };
    struct fs_stat st;

    /* A file of size zero is not opened, because a named pipe would block the thread. */
    bool ok = fs->stat(fs, file->path, &st, &err) &&
              (st.size_bytes == 0 || fs_read_file(fs, file->path, FILE_BYTES_MAX, &text, &err));
    const uint64_t hash = hash_xxh64(buf_view(&text)) | 1;
    ok = ok && (hash == file->hash || put_groups(mechanism, file, buf_view(&text), &err));
    file->hash = ok ? hash : 0;
    buf_deinit(&text);

    if (ok) {
        gauge_set(metric_vec_gauge(mechanism->env->stats->file_mtime, &file->path),
                  (double)(st.mtime_ms / 1000));
    } else {
        counter_add_shared(&mechanism->env->stats->file_read_errors, 1);
        log_error("Failed to read file_sd target file", LOG_STR("path", file->path), LOG_ERR(&err),
                  LOG_CSTR("discovery", "file"), LOG_STR("config", mechanism->consumer));
    }
    return ok;
}

/* Removes the groups that existed at the last scan but no longer do. */
static void drop_old(struct file_sd *provider, const struct map *current)
{
    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    const struct known_file *old;
    for (size_t cursor = 0; (old = map_next(&provider->known, &cursor)) != NULL;) {
        const struct known_file *file = map_get(current, old->path);
        for (size_t k = file ? file->groups : 0; k < old->groups; k++)
            mechanism_drop_group(&provider->mechanism, target_list_source(&scratch, old->path, k));
    }
    arena_deinit(&scratch);
}

/* Appends the paths that match the configured patterns to `names`, each followed by a NUL byte. */
static void list_files(struct mechanism *mechanism, struct arena *arena, struct buf *names)
{
    const struct file_config *config = (const void *)mechanism->config;
    for (size_t i = 0; i < config->files.n; i++) {
        struct err err = { 0 };

        /* Paths with a wildcard are cleaned, as with Go's filepath.Glob. */
        struct str pattern = str_contains(config->files.v[i], STR("*"))
                                 ? http_path_clean(arena, config->files.v[i])
                                 : config->files.v[i];
        const size_t bytes_before = names->n;
        if (!glob_list(mechanism->env->fs, pattern, names, &err))
            log_error("Failed to expand file_sd file pattern", LOG_STR("glob", config->files.v[i]),
                      LOG_ERR(&err), LOG_CSTR("discovery", "file"),
                      LOG_STR("config", mechanism->consumer));

        /* The program that writes the files may not have started yet. */
        mechanism->lacks_source |= names->n == bytes_before;
    }
}

/* Appends the known files to `names` unless they are gone. A directory that cannot be listed has no
 * matches, which does not show that. */
static void list_known_files(struct file_sd *provider, struct buf *names)
{
    struct fs *fs = provider->mechanism.env->fs;
    const struct known_file *file;
    for (size_t cursor = 0; (file = map_next(&provider->known, &cursor)) != NULL;) {
        struct err err = { 0 };
        if (!fs->stat(fs, file->path, &(struct fs_stat){ 0 }, &err) && err.code == ERR_NOT_FOUND)
            continue;
        buf_str(names, file->path);
        buf_byte(names, '\0');
    }
}

/* Reads all matching files and updates the groups. */
static void scan_files(struct file_sd *provider)
{
    struct stopwatch watch = stopwatch_start();
    struct arena arena;
    struct buf names = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    provider->mechanism.lacks_source = false;
    list_files(&provider->mechanism, &arena, &names);
    list_known_files(provider, &names);

    struct map current = { 0 };
    struct str rest = buf_view(&names), path;
    while (current.count < FILES_MAX && str_split(&rest, '\0', &path) && path.n > 0) {
        if (map_get(&current, path)) /* Several patterns match it. */
            continue;
        const struct known_file *before = map_get(&provider->known, path);
        struct known_file *file = ARENA_NEW(&arena, struct known_file);
        if (before)
            *file = *before;
        file->path = arena_str(&arena, path);
        map_put(&current, file->path, file);
        if (!read_file(&provider->mechanism, file))
            provider->mechanism.lacks_source = true;
    }
    buf_deinit(&names);

    drop_old(provider, &current);
    map_deinit(&provider->known);
    arena_deinit(&provider->arena);
    provider->arena = arena;
    provider->known = current;

    provider->mechanism.received = true;
    histogram_observe(&provider->mechanism.env->stats->file_scan_duration,
                      stopwatch_seconds(watch));
}

static void cancel_dir_watches(struct file_sd *provider)
{
    const struct file_config *config = (const void *)provider->mechanism.config;
    for (size_t i = 0; i < config->files.n; i++)
        if (provider->dir_watches[i])
            mechanism_cancel_request(&provider->mechanism, provider->dir_watches[i]);
    memset(provider->dir_watches, 0, config->files.n * sizeof(struct sd_request *));
}

static void start_dir_watches(struct file_sd *provider)
{
    const struct file_config *config = (const void *)provider->mechanism.config;
    for (size_t i = 0; i < config->files.n; i++) {
        size_t slash = str_rfind_byte(config->files.v[i], '/');
        struct str dir = slash == STR_NPOS ? STR(".") : str_sub(config->files.v[i], 0, slash + 1);
        provider->dir_watches[i] =
            mechanism_request(&provider->mechanism, SD_REQUEST_WATCH_DIR, dir);
    }
}

/* Scans the files. At each refresh interval, it also recreates the watches, because a directory may
 * have been replaced. A second scan follows shortly, to catch changes made before the new watches
 * started. */
static void wake(struct mechanism *mechanism)
{
    struct file_sd *provider = (struct file_sd *)mechanism;
    bool refresh = !mono_before(mechanism->now, provider->next_refresh);
    scan_files(provider);
    if (refresh) {
        cancel_dir_watches(provider);
        start_dir_watches(provider);
        provider->next_refresh = mono_add(mechanism->now, mechanism->config->refresh_ms > 0
                                                              ? mechanism->config->refresh_ms
                                                              : REFRESH_MS_DEFAULT);
    }
    mechanism->wake = refresh
                          ? mono_min(provider->next_refresh, mono_add(mechanism->now, SETTLE_MS))
                          : provider->next_refresh;
}

static void start(struct mechanism *mechanism)
{
    struct file_sd *provider = (struct file_sd *)mechanism;
    const struct file_config *config = (const void *)mechanism->config;
    provider->dir_watches = mem_alloc_array(config->files.n, sizeof(struct sd_request *));
    arena_init(&provider->arena, ARENA_NO_LIMIT);
    wake(mechanism);
}

static bool on_directory_changed(struct mechanism *mechanism, struct sd_request *request,
                                 struct str nothing)
{
    (void)request;
    (void)nothing;
    mechanism->wake = mono_min(mechanism->wake, mono_add(mechanism->now, SETTLE_MS));
    return true;
}

/* Handles a directory that cannot be watched. The next refresh tries again. */
static void on_watch_failed(struct mechanism *mechanism, struct sd_request *request)
{
    struct file_sd *provider = (struct file_sd *)mechanism;
    const struct file_config *config = (const void *)mechanism->config;
    counter_add_shared(&mechanism->env->stats->file_watcher_errors, 1);
    log_error("Failed to watch file_sd directory for changes", LOG_STR("path", request->url),
              LOG_ERR(&request->response.err), LOG_CSTR("discovery", "file"),
              LOG_STR("config", mechanism->consumer));
    for (size_t i = 0; i < config->files.n; i++)
        if (provider->dir_watches[i] == request)
            provider->dir_watches[i] = NULL;
    sd_request_free(request);
}

static void stop(struct mechanism *mechanism)
{
    struct file_sd *provider = (struct file_sd *)mechanism;
    cancel_dir_watches(provider);
    mem_free(provider->dir_watches);
    map_deinit(&provider->known);
    arena_deinit(&provider->arena);
}

static const struct mechanism_type file_mechanism = {
    .size = sizeof(struct file_sd),
    .start = start,
    .wake = wake,
    .on_data = on_directory_changed,
    .on_response = on_watch_failed,
    .stop = stop,
};

const struct discovery_kind file_kind = {
    PROVIDER_BIND(struct file_config, fields, "file_sd_configs", check),
    .name = "file",
    .resolve = resolve,
    .target_files = target_files,
    .mechanism = &file_mechanism,
};
