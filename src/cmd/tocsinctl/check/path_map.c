/* Implements --path-map and the search for files that replaces it. A configuration often names
 * directories that exist only in the container of the server, whereas a repository has their files
 * elsewhere, or in Kubernetes manifests. */
#include "cmd/tocsinctl/check/check_int.h"

#include "base/glob.h"
#include "base/map.h"
#include "base/url/url.h"
#include "io/http/client_config.h"
#include "io/os/fs_posix.h"

#include <fnmatch.h>

static struct path_mount *find_mount(const struct path_map *map, struct str path)
{
    path = http_path_clean(map->arena, path);
    for (size_t i = 0; i < map->mounts_count; i++)
        if (str_eq(map->mounts[i].path, path))
            return &map->mounts[i];
    return NULL;
}

void path_map_mount(struct path_map *map, struct str path, const struct document *document)
{
    if (find_mount(map, path))
        return;
    ARENA_RESERVE(map->arena, map->mounts, map->mounts_capacity, map->mounts_count + 1);
    map->mounts[map->mounts_count++] =
        (struct path_mount){ http_path_clean(map->arena, path), document->path, document->text };
}

struct str path_map_apply(const struct path_map *map, struct str path)
{
    const struct path_mount *mount = find_mount(map, path);
    if (mount)
        return mount->document_path;

    const struct label *best = NULL;
    for (size_t i = 0; i < map->directories.n; i++) {
        const struct label *entry = &map->directories.v[i];
        const bool matches = str_starts(path, entry->name) &&
                             (path.n == entry->name.n || path.p[entry->name.n] == '/');
        if (matches && (!best || entry->name.n > best->name.n))
            best = entry;
    }
    if (!best)
        return path;
    return arena_printf(map->arena, "%.*s%.*s", STR_ARG(best->value),
                        STR_ARG(str_from(path, best->name.n)));
}

/* ---- Finding the files of a pattern ---- */

/* How well a local file fits a pattern. */
struct fit {
    size_t nearness;   /* The number of directories that it shares with the configuration. */
    size_t components; /* The number of final path components that match. */
    struct str pattern_head, local_head; /* What precedes those components. */
};

/* Removes the last component of *path and returns it. The slash before it remains. */
static struct str take_component(struct str *path)
{
    if (str_ends(*path, STR("/")))
        path->n--;
    const size_t slash = str_rfind_byte(*path, '/');
    const struct str component = str_from(*path, slash == STR_NPOS ? 0 : slash + 1);
    path->n -= component.n;
    return component;
}

static struct fit fit_of(struct str config_path, struct str pattern, struct str local)
{
    struct fit fit = { .pattern_head = pattern, .local_head = local };
    for (size_t i = 0; i < config_path.n && i < local.n && config_path.p[i] == local.p[i]; i++)
        fit.nearness += local.p[i] == '/';

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    while (pattern.n > 0 && local.n > 0) {
        const char *wanted = arena_cstr(&arena, take_component(&pattern));
        if (fnmatch(wanted, arena_cstr(&arena, take_component(&local)), 0) != 0)
            break;
        fit.components++;
        fit.pattern_head = pattern;
        fit.local_head = local;
    }
    arena_deinit(&arena);
    return fit;
}

bool document_may_be(const struct document *document, enum file_kind kind)
{
    if (kind == FILE_TEMPLATES && document->kind == FILE_OTHER)
        return str_ends(document->key.n ? document->key : document->path, STR(".tmpl"));
    return document->kind == kind && kind != FILE_CONFIG;
}

/* Returns true if the fit is evidence enough. A name such as *.yml alone says nothing. */
static bool is_plausible(struct fit fit, struct str pattern, const struct document *file,
                         enum file_kind kind)
{
    const bool is_relative = !str_starts(pattern, STR("/"));
    if (fit.components == 0 || file->kind == FILE_UNCHECKED ||
        (is_relative && fit.pattern_head.n > 0))
        return false;
    if (fit.components > 1 || str_eq(fs_name_of(pattern), fs_name_of(file->path)))
        return true;
    return document_may_be(file, kind);
}

void path_map_mount_nearest(struct path_map *map, struct str config_path, struct str pattern,
                            enum file_kind kind, const struct document *files, size_t files_count)
{
    const struct str base = fs_dir_of(config_path);
    const struct str full_pattern = http_join_dir(map->arena, base, pattern);
    struct buf matches = { 0 };
    const bool is_missing =
        glob_list(&map->fs, full_pattern, &matches, &(struct err){ 0 }) && matches.n == 0;
    buf_deinit(&matches);
    if (!is_missing || !str_eq(path_map_apply(map, full_pattern), full_pattern))
        return;

    pattern = http_path_clean(map->arena, pattern);
    struct fit best = { 0 };
    for (size_t i = 0; i < files_count; i++) {
        const struct fit fit = fit_of(config_path, pattern, files[i].path);
        const bool is_better = fit.nearness == best.nearness ? fit.components > best.components
                                                             : fit.nearness > best.nearness;
        if (is_better && is_plausible(fit, pattern, &files[i], kind))
            best = fit;
    }

    for (size_t i = 0; i < files_count && best.components > 0; i++) {
        struct document file = files[i];
        const struct fit fit = fit_of(config_path, pattern, file.path);
        if (fit.components != best.components || !str_eq(fit.local_head, best.local_head) ||
            !is_plausible(fit, pattern, &file, kind))
            continue;

        struct buf text = { 0 };
        const bool is_read =
            fs_read_file(fs_posix(), file.path, YAML_BYTES_MAX, &text, &(struct err){ 0 });
        file.text = arena_str_take(map->arena, &text);
        const struct str path = arena_printf(map->arena, "%.*s%.*s", STR_ARG(fit.pattern_head),
                                             STR_ARG(str_from(file.path, fit.local_head.n)));
        if (is_read)
            path_map_mount(map, http_join_dir(map->arena, base, path), &file);
    }
}

/* ---- The file system ---- */

/* The interface is the first member of the map. */
static const struct path_map *map_of(const struct fs *fs)
{
    return (const struct path_map *)fs;
}

/* The handle of a mounted file is its mount. Returns NULL for a real file. */
static const struct path_mount *mount_of(const struct fs *fs, const struct fs_file *file)
{
    const struct path_map *map = map_of(fs);
    for (size_t i = 0; i < map->mounts_count; i++)
        if ((const void *)file == &map->mounts[i])
            return &map->mounts[i];
    return NULL;
}

static bool mapped_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **file,
                        struct err *err)
{
    *file = (struct fs_file *)find_mount(map_of(fs), path);
    return *file ||
           fs_posix()->open(fs_posix(), path_map_apply(map_of(fs), path), flags, file, err);
}

static void mapped_close(struct fs *fs, struct fs_file *file)
{
    if (!mount_of(fs, file))
        fs_posix()->close(fs_posix(), file);
}

static bool mapped_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    const struct path_mount *mount = mount_of(fs, file);
    if (!mount)
        return fs_posix()->size(fs_posix(), file, size, err);
    *size = mount->text.n;
    return true;
}

static bool mapped_read(struct fs *fs, struct fs_file *file, uint64_t at, void *out, size_t size,
                        size_t *got, struct err *err)
{
    const struct path_mount *mount = mount_of(fs, file);
    if (!mount)
        return fs_posix()->read(fs_posix(), file, at, out, size, got, err);

    const struct str part = str_sub(mount->text, (size_t)at, size);
    if (part.n)
        memcpy(out, part.p, part.n);
    *got = part.n;
    return true;
}

/* Returns true if documents are mounted below the directory. Appends the names of its entries that
 * lead to them, unless out is NULL. */
static bool list_mounts(const struct path_map *map, struct str directory, struct buf *out)
{
    struct map names = { 0 };
    directory = http_path_clean(map->arena, directory);
    for (size_t i = 0; i < map->mounts_count; i++) {
        for (struct str path = map->mounts[i].path; path.n > 1; path = fs_dir_of(path)) {
            if (str_eq(fs_dir_of(path), directory) && !map_put(&names, fs_name_of(path), &names) &&
                out) {
                buf_str(out, fs_name_of(path));
                buf_byte(out, '\0');
            }
        }
    }
    const bool found = names.count > 0;
    map_deinit(&names);
    return found;
}

static bool mapped_stat(struct fs *fs, struct str path, struct fs_stat *stat, struct err *err)
{
    const struct path_mount *mount = find_mount(map_of(fs), path);
    if (!mount && !list_mounts(map_of(fs), path, /*out=*/NULL))
        return fs_posix()->stat(fs_posix(), path_map_apply(map_of(fs), path), stat, err);
    *stat = (struct fs_stat){ .is_dir = !mount, .size_bytes = mount ? mount->text.n : 0 };
    return true;
}

static bool mapped_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    const bool exists = fs_posix()->list(fs_posix(), path_map_apply(map_of(fs), path), out, err);
    if (!list_mounts(map_of(fs), path, out))
        return exists;
    *err = (struct err){ 0 };
    return true;
}

static struct str without_final_slashes(struct str path)
{
    while (str_ends(path, STR("/")))
        path.n--;
    return path;
}

bool path_map_init(struct path_map *map, struct arena *arena, struct str_list texts,
                   struct err *err)
{
    struct label *entries = arena_alloc_array(arena, texts.n, sizeof *entries);
    for (size_t i = 0; i < texts.n; i++) {
        const struct str text = texts.v[i];
        const size_t equals = str_find_byte(text, '=');
        if (equals == STR_NPOS || equals == 0 || equals + 1 == text.n)
            return err_set(err, ERR_INVALID, "--path-map needs the form FROM=TO, but got \"%.*s\"",
                           STR_ARG(text));
        entries[i] = (struct label){ without_final_slashes(str_sub(text, 0, equals)),
                                     without_final_slashes(str_from(text, equals + 1)) };
    }

    *map = (struct path_map){ .arena = arena, .directories = { entries, texts.n } };
    map->fs.open = mapped_open;
    map->fs.close = mapped_close;
    map->fs.size = mapped_size;
    map->fs.read = mapped_read;
    map->fs.stat = mapped_stat;
    map->fs.list = mapped_list;
    return true;
}
