/* Implements --path-map. A configuration often names directories that exist only in the container
 * of the server, whereas a repository has their files elsewhere, or in Kubernetes manifests. */
#include "cmd/tocsinctl/check/check_int.h"

#include "base/url/url.h"
#include "io/os/fs_posix.h"

static struct path_mount *find_mount(const struct path_map *map, struct str path)
{
    path = http_path_clean(map->arena, path);
    for (size_t i = 0; i < map->mounts_count; i++)
        if (str_eq(map->mounts[i].path, path))
            return &map->mounts[i];
    return NULL;
}

void path_map_mount(struct path_map *map, struct str directory, const struct document *document)
{
    const struct str path =
        arena_printf(map->arena, "%.*s/%.*s", STR_ARG(directory), STR_ARG(document->key));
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

/* Returns true if values are mounted in the directory. Appends their names unless out is NULL. */
static bool list_mounts(const struct path_map *map, struct str directory, struct buf *out)
{
    bool found = false;
    directory = http_path_clean(map->arena, directory);
    for (size_t i = 0; i < map->mounts_count; i++) {
        if (!str_eq(fs_dir_of(map->mounts[i].path), directory))
            continue;
        found = true;
        if (out) {
            buf_str(out, fs_name_of(map->mounts[i].path));
            buf_byte(out, '\0');
        }
    }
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

/* As in a container, mounted values hide the other contents of their directory. */
static bool mapped_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return list_mounts(map_of(fs), path, out) ||
           fs_posix()->list(fs_posix(), path_map_apply(map_of(fs), path), out, err);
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
