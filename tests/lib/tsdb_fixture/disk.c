/* Wraps the TSDB's file system to trace calls, fail individual calls and provide modification
 * times. Also defines the commands that modify files externally. */
#include "lib/tsdb_fixture/fixture.h"

struct open_file {
    struct fs_file *file;
    char path[];
};

struct fault {
    struct str call, part; /* `part` is a substring of the path. */
    int64_t after, times;
    enum err_code code;
};

static struct disk {
    struct fs fs;
    bool dead, tracing;
    struct disk_calls *calls;
    struct fault faults[4];
    size_t faults_count;
    struct str touched[16]; /* A file's modification time is the number of its entries here. */
    size_t touched_count;
    struct ulid blocks[128];
    size_t blocks_count;
} disk;

/* ---- the fs ---- */

static struct fs *below(void)
{
    return memfs_fs(store.disk);
}

static struct open_file *opened(struct fs_file *f)
{
    return (struct open_file *)(void *)f;
}

static void name_block(struct str path)
{
    struct ulid u;
    if (!ulid_parse(str_sub(fs_name_of(path), 0, ULID_TEXT), &u))
        return;
    for (size_t i = 0; i < disk.blocks_count; i++)
        if (ulid_eq(&disk.blocks[i], &u))
            return;
    assert_true(disk.blocks_count < ARRAY_LEN(disk.blocks));
    disk.blocks[disk.blocks_count++] = u;
    scenario_alias(PATH("<b%zu>", disk.blocks_count), ulid_str(&u));
}

static bool goes(const char *call, struct str path, struct err *err)
{
    static const char *const changing[] = { "create", "write",    "sync", "truncate", "rename",
                                            "remove", "sync-dir", "link", NULL };
    struct disk_calls *c = disk.calls;
    enum err_code code = disk.dead ? ERR_IO : ERR_NONE;
    if (c) {
        ARENA_RESERVE(scenario_arena(), c->v, c->capacity, c->n + 1);
        c->v[c->n] = arena_printf(scenario_arena(), "%s %.*s", call, STR_ARG(path));
        code = c->n++ == c->failing ? ERR_IO : code;
    }
    for (struct fault *f = disk.faults; f < disk.faults + disk.faults_count; f++)
        if (str_eq(f->call, str_c(call)) && str_contains(PATH("%.*s$", STR_ARG(path)), f->part) &&
            f->after-- <= 0 && f->times-- > 0)
            code = f->code;
    if (disk.tracing && str_is_one_of(str_c(call), changing))
        scenario_print("%s %.*s%s", call, STR_ARG(path), code ? " fails" : "");
    return code == ERR_NONE || err_set(err, code, "the disk fails");
}

static bool disk_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **out,
                      struct err *err)
{
    struct fs_file *file;
    (void)fs;
    if (!goes(flags & FS_CREATE ? "create" : "open", path, err) ||
        !below()->open(below(), path, flags, &file, err))
        return false;
    struct open_file *f = mem_alloc(sizeof *f + path.n + 1);
    f->file = file;
    memcpy(f->path, path.p, path.n);
    *out = (struct fs_file *)(void *)f;
    return true;
}

static void disk_close(struct fs *fs, struct fs_file *f)
{
    (void)fs;
    below()->close(below(), opened(f)->file);
    mem_free(f);
}

static bool disk_read(struct fs *fs, struct fs_file *f, uint64_t at, void *p, size_t n, size_t *got,
                      struct err *err)
{
    (void)fs;
    return goes("read", str_c(opened(f)->path), err) &&
           below()->read(below(), opened(f)->file, at, p, n, got, err);
}

static bool disk_write(struct fs *fs, struct fs_file *f, uint64_t at, const void *p, size_t n,
                       struct err *err)
{
    (void)fs;
    return goes("write", str_c(opened(f)->path), err) &&
           below()->write(below(), opened(f)->file, at, p, n, err);
}

static bool disk_sync(struct fs *fs, struct fs_file *f, struct err *err)
{
    (void)fs;
    return goes("sync", str_c(opened(f)->path), err) &&
           below()->sync(below(), opened(f)->file, err);
}

static bool disk_truncate(struct fs *fs, struct fs_file *f, uint64_t size, struct err *err)
{
    (void)fs;
    return goes("truncate", str_c(opened(f)->path), err) &&
           below()->truncate(below(), opened(f)->file, size, err);
}

static bool disk_size(struct fs *fs, struct fs_file *f, uint64_t *size, struct err *err)
{
    (void)fs;
    return goes("size", str_c(opened(f)->path), err) &&
           below()->size(below(), opened(f)->file, size, err);
}

static bool disk_map(struct fs *fs, struct fs_file *f, struct fs_map *m, struct err *err)
{
    (void)fs;
    return goes("map", str_c(opened(f)->path), err) &&
           below()->map(below(), opened(f)->file, m, err);
}

static bool disk_lock(struct fs *fs, struct fs_file *f, struct err *err)
{
    (void)fs;
    return goes("lock", str_c(opened(f)->path), err) &&
           below()->lock(below(), opened(f)->file, err);
}

static bool disk_stat(struct fs *fs, struct str path, struct fs_stat *st, struct err *err)
{
    (void)fs;
    if (!goes("stat", path, err) || !below()->stat(below(), path, st, err))
        return false;
    for (size_t i = 0; i < disk.touched_count; i++)
        st->mtime_ms += str_eq(disk.touched[i], path);
    return true;
}

static bool disk_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    (void)fs;
    return goes("rename", from, err) && below()->rename(below(), from, to, err);
}

static bool disk_link(struct fs *fs, struct str from, struct str to, struct err *err)
{
    (void)fs;
    return goes("link", from, err) && below()->link(below(), from, to, err);
}

static bool disk_remove(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    return goes("remove", path, err) && below()->remove(below(), path, err);
}

static bool disk_mkdir(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    name_block(path);
    return goes("mkdir", path, err) && below()->mkdir(below(), path, err);
}

static bool disk_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    return goes("sync-dir", path, err) && below()->sync_dir(below(), path, err);
}

static bool disk_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs;
    return goes("list", path, err) && below()->list(below(), path, out, err);
}

struct fs *disk_begin(void)
{
    disk = (struct disk){ .fs = { .open = disk_open,
                                  .close = disk_close,
                                  .read = disk_read,
                                  .write = disk_write,
                                  .sync = disk_sync,
                                  .truncate = disk_truncate,
                                  .size = disk_size,
                                  .map = disk_map,
                                  .unmap = below()->unmap,
                                  .stat = disk_stat,
                                  .rename = disk_rename,
                                  .remove = disk_remove,
                                  .mkdir = disk_mkdir,
                                  .sync_dir = disk_sync_dir,
                                  .link = disk_link,
                                  .list = disk_list,
                                  .lock = disk_lock } };
    return &disk.fs;
}

void disk_watch(struct disk_calls *calls)
{
    disk.calls = calls;
}

void disk_set_dead(bool dead)
{
    disk.dead = dead;
}

static void copy_tree(struct memfs *from, struct memfs *to, struct str path)
{
    struct buf bytes = { 0 };
    struct err err = { 0 };
    struct str name;
    if (memfs_get(from, path, &bytes)) {
        memfs_put(to, path, buf_view(&bytes));
    } else if (memfs_fs(from)->list(memfs_fs(from), path, &bytes, &err)) {
        assert_true(fs_mkdir_all(memfs_fs(to), path, &err));
        for (struct str rest = buf_view(&bytes); file_names_next(&rest, &name);)
            copy_tree(from, to, PATH("%.*s/%.*s", STR_ARG(path), STR_ARG(name)));
    }
    buf_deinit(&bytes);
}

struct memfs *disk_copy(struct memfs *from)
{
    struct memfs *to = memfs_new();
    copy_tree(from, to, STR("d"));
    return to;
}

/* ---- Commands ---- */

/* fail CALL PART [--after=N --times=N --as=CODE]: fails the call for paths that contain PART. A $
 * in PART matches the end of the path. */
static void fail_calls(void)
{
    assert_true(disk.faults_count < ARRAY_LEN(disk.faults));
    disk.faults[disk.faults_count++] =
        (struct fault){ scenario_word(1), scenario_word(2), scenario_number("after", 0),
                        scenario_number("times", INT64_MAX),
                        scenario_has("as") ? scenario_code(scenario_option("as")) : ERR_IO };
}

static void heal(void)
{
    disk.faults_count = 0;
}

/* trace on|off: prints the calls that modify the disk. */
static void trace(void)
{
    disk.tracing = str_eq(scenario_word(1), STR("on"));
}

/* files DIRECTORY... [--sizes] */
static void files(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        struct buf names = { 0 }, out = { 0 };
        struct err err = { 0 };
        struct str name, dir = scenario_word(i);
        buf_printf(&out, "%.*s:%s", STR_ARG(dir),
                   below()->list(below(), dir, &names, &err) ? "" : " is not there");
        for (struct str rest = buf_view(&names); file_names_next(&rest, &name);) {
            struct fs_stat st;
            assert_true(
                below()->stat(below(), PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name)), &st, &err));
            buf_printf(&out, " %.*s%s", STR_ARG(name), st.is_dir ? "/" : "");
            if (!st.is_dir && scenario_has("sizes"))
                buf_printf(&out, "(%llu)", (unsigned long long)st.size_bytes);
        }
        buf_deinit(&names);
        store_print(&out);
    }
}

static void touch(void)
{
    assert_true(disk.touched_count < ARRAY_LEN(disk.touched));
    disk.touched[disk.touched_count++] = scenario_word(1);
}

/* put FILE [TEXT] */
static void put(void)
{
    memfs_put(store.disk, scenario_word(1), scenario_word(2));
}

/* change FILE [--size=N] [--at=N --to=HEX] [--flip=N] [--unnoticed]: modifies a file. --unnoticed
 * preserves its modification time. */
static void change(void)
{
    struct buf b = { 0 };
    const struct str hex = scenario_option("to");
    assert_true(memfs_get(store.disk, scenario_word(1), &b));
    const size_t size = (size_t)scenario_number("size", (int64_t)b.n),
                 at = (size_t)scenario_number("at", 0);
    buf_fill(&b, 0, size > b.n ? size - b.n : 0);
    buf_truncate(&b, size);
    assert_true(at + hex.n / 2 <= b.n && scenario_number("flip", -1) < (int64_t)b.n);
    for (size_t i = 0; i < hex.n; i += 2)
        b.p[at + i / 2] =
            (char)(ascii_xdigit_value(hex.p[i]) * 16 + ascii_xdigit_value(hex.p[i + 1]));
    if (scenario_has("flip"))
        b.p[scenario_number("flip", 0)] ^= 1;
    memfs_put(store.disk, scenario_word(1), buf_view(&b));
    buf_deinit(&b);
    if (!scenario_has("unnoticed"))
        touch();
}

/* remove PATH... */
static void remove_paths(void)
{
    struct err err = { 0 };
    for (size_t i = 1; scenario_word(i).n; i++)
        assert_true(fs_exists(below(), scenario_word(i)) &&
                    fs_remove_tree(below(), scenario_word(i), &err));
}

/* move FROM TO */
static void move(void)
{
    struct err err = { 0 };
    assert_true(below()->rename(below(), scenario_word(1), scenario_word(2), &err));
}

const struct scenario_command store_disk_verbs[] = {
    { "fail", fail_calls }, { "heal", heal },
    { "trace", trace },     { "files", files },
    { "touch", touch },     { "put", put },
    { "change", change },   { "remove", remove_paths },
    { "move", move },       { 0 },
};
