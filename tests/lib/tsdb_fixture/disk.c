/* Wraps the TSDB's file system to trace calls, fail individual calls and provide modification
 * times. Also defines the commands that modify files externally. */
#include "lib/tsdb_fixture/fixture.h"

struct open_file {
    struct fs_file *file;
    char path[];
};

struct fault {
    struct str call;
    struct str path_part; /* A $ in it matches the end of the path. */
    int64_t calls_to_skip, times_left;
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

/* ---- The operations of struct fs ---- */

static struct fs *real_fs(void)
{
    return memfs_fs(store.disk);
}

static struct open_file *wrapper_of(struct fs_file *file)
{
    return (struct open_file *)(void *)file;
}

static struct str path_of(struct fs_file *file)
{
    return str_c(wrapper_of(file)->path);
}

/* Gives the next alias, such as <block1>, to a block directory that has none. */
static void name_block(struct str path)
{
    struct ulid ulid;
    if (!ulid_parse(str_sub(fs_name_of(path), 0, ULID_TEXT), &ulid))
        return;
    for (size_t i = 0; i < disk.blocks_count; i++)
        if (ulid_eq(&disk.blocks[i], &ulid))
            return;
    assert_true(disk.blocks_count < ARRAY_LEN(disk.blocks));
    disk.blocks[disk.blocks_count++] = ulid;
    scenario_alias(PATH("<block%zu>", disk.blocks_count), ulid_str(&ulid));
}

/* Records a call for disk_watch(). Returns true if it is the one that must fail. */
static bool record_call(struct disk_calls *calls, const char *call, struct str path)
{
    const size_t number = calls->n;
    ARENA_RESERVE(scenario_arena(), calls->v, calls->capacity, number + 1);
    calls->v[calls->n++] = arena_printf(scenario_arena(), "%s %.*s", call, STR_ARG(path));
    return number == calls->failing;
}

/* Counts a call against a fault, and returns true if the fault applies to it. */
static bool triggers(struct fault *fault, const char *call, struct str path)
{
    if (!str_eq(fault->call, str_c(call)) ||
        !str_contains(PATH("%.*s$", STR_ARG(path)), fault->path_part))
        return false;
    if (fault->calls_to_skip > 0) {
        fault->calls_to_skip--;
        return false;
    }
    fault->times_left--;
    return fault->times_left >= 0;
}

/* Records and traces a call. Returns false and sets err if it must fail. */
static bool allow_call(const char *call, struct str path, struct err *err)
{
    enum err_code code = disk.dead ? ERR_IO : ERR_NONE;
    if (disk.calls && record_call(disk.calls, call, path))
        code = ERR_IO;
    for (size_t i = 0; i < disk.faults_count; i++)
        if (triggers(&disk.faults[i], call, path))
            code = disk.faults[i].code;

    static const char *const modifying[] = { "create", "write",    "sync", "truncate", "rename",
                                             "remove", "sync-dir", "link", NULL };
    if (disk.tracing && str_is_one_of(str_c(call), modifying))
        scenario_print("%s %.*s%s", call, STR_ARG(path), code != ERR_NONE ? " fails" : "");
    return code == ERR_NONE || err_set(err, code, "the disk fails");
}

/* Each wrapper lets allow_call() trace or fail the call, and then passes it to the real disk. */
static bool disk_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **out,
                      struct err *err)
{
    struct fs_file *file;
    (void)fs;
    if (!allow_call(flags & FS_CREATE ? "create" : "open", path, err) ||
        !real_fs()->open(real_fs(), path, flags, &file, err))
        return false;
    struct open_file *wrapper = mem_alloc(sizeof *wrapper + path.n + 1);
    wrapper->file = file;
    memcpy(wrapper->path, path.p, path.n);
    *out = (struct fs_file *)(void *)wrapper;
    return true;
}

static void disk_close(struct fs *fs, struct fs_file *file)
{
    (void)fs;
    real_fs()->close(real_fs(), wrapper_of(file)->file);
    mem_free(file);
}

static bool disk_read(struct fs *fs, struct fs_file *file, uint64_t offset, void *bytes,
                      size_t length, size_t *got, struct err *err)
{
    (void)fs;
    return allow_call("read", path_of(file), err) &&
           real_fs()->read(real_fs(), wrapper_of(file)->file, offset, bytes, length, got, err);
}

static bool disk_write(struct fs *fs, struct fs_file *file, uint64_t offset, const void *bytes,
                       size_t length, struct err *err)
{
    (void)fs;
    return allow_call("write", path_of(file), err) &&
           real_fs()->write(real_fs(), wrapper_of(file)->file, offset, bytes, length, err);
}

static bool disk_sync(struct fs *fs, struct fs_file *file, struct err *err)
{
    (void)fs;
    return allow_call("sync", path_of(file), err) &&
           real_fs()->sync(real_fs(), wrapper_of(file)->file, err);
}

static bool disk_truncate(struct fs *fs, struct fs_file *file, uint64_t size, struct err *err)
{
    (void)fs;
    return allow_call("truncate", path_of(file), err) &&
           real_fs()->truncate(real_fs(), wrapper_of(file)->file, size, err);
}

static bool disk_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    (void)fs;
    return allow_call("size", path_of(file), err) &&
           real_fs()->size(real_fs(), wrapper_of(file)->file, size, err);
}

static bool disk_map(struct fs *fs, struct fs_file *file, struct fs_map *map, struct err *err)
{
    (void)fs;
    return allow_call("map", path_of(file), err) &&
           real_fs()->map(real_fs(), wrapper_of(file)->file, map, err);
}

static bool disk_lock(struct fs *fs, struct fs_file *file, struct err *err)
{
    (void)fs;
    return allow_call("lock", path_of(file), err) &&
           real_fs()->lock(real_fs(), wrapper_of(file)->file, err);
}

/* The disk has no clock, so each `touch` step adds 1 ms to a file's modification time. */
static bool disk_stat(struct fs *fs, struct str path, struct fs_stat *info, struct err *err)
{
    (void)fs;
    if (!allow_call("stat", path, err) || !real_fs()->stat(real_fs(), path, info, err))
        return false;
    for (size_t i = 0; i < disk.touched_count; i++)
        if (str_eq(disk.touched[i], path))
            info->mtime_ms++;
    return true;
}

static bool disk_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    (void)fs;
    return allow_call("rename", from, err) && real_fs()->rename(real_fs(), from, to, err);
}

static bool disk_link(struct fs *fs, struct str from, struct str to, struct err *err)
{
    (void)fs;
    return allow_call("link", from, err) && real_fs()->link(real_fs(), from, to, err);
}

static bool disk_remove(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    return allow_call("remove", path, err) && real_fs()->remove(real_fs(), path, err);
}

static bool disk_mkdir(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    name_block(path);
    return allow_call("mkdir", path, err) && real_fs()->mkdir(real_fs(), path, err);
}

static bool disk_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    (void)fs;
    return allow_call("sync-dir", path, err) && real_fs()->sync_dir(real_fs(), path, err);
}

static bool disk_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs;
    return allow_call("list", path, err) && real_fs()->list(real_fs(), path, out, err);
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
                                  .unmap = real_fs()->unmap,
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

/* Copies a file, or a directory with its contents, to another disk. A missing path is ignored. */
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
    copy_tree(from, to, STR("data"));
    return to;
}

/* ---- Commands ---- */

/* fail-disk-call CALL --path=PART [--after-calls=N --times=N --error=CODE]: fails the call for
 * paths that contain PART. A $ in PART matches the end of the path. */
static void fail_calls(void)
{
    assert_true(disk.faults_count < ARRAY_LEN(disk.faults));
    disk.faults[disk.faults_count++] =
        (struct fault){ .call = scenario_word(1),
                        .path_part = scenario_option("path"),
                        .calls_to_skip = scenario_number("after-calls", 0),
                        .times_left = scenario_number("times", INT64_MAX),
                        .code = scenario_has("error") ? scenario_code(scenario_option("error"))
                                                      : ERR_IO };
}

/* repair-disk: removes the faults of all `fail-disk-call` steps. */
static void clear_faults(void)
{
    disk.faults_count = 0;
}

/* trace-disk-writes on|off: prints the calls that modify the disk. */
static void set_tracing(void)
{
    disk.tracing = str_eq(scenario_word(1), STR("on"));
}

/* Prints the entries of a directory on one line. */
static void print_directory(struct str dir)
{
    struct buf names = { 0 };
    struct buf line = { 0 };
    struct err err = { 0 };
    buf_printf(&line, "%.*s:", STR_ARG(dir));
    if (!real_fs()->list(real_fs(), dir, &names, &err))
        buf_c(&line, " does not exist");

    struct str rest = buf_view(&names), name;
    while (file_names_next(&rest, &name)) {
        struct fs_stat info;
        assert_true(real_fs()->stat(real_fs(), PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name)),
                                    &info, &err));
        buf_printf(&line, " %.*s", STR_ARG(name));
        if (info.is_dir)
            buf_byte(&line, '/');
        else if (scenario_has("sizes"))
            buf_printf(&line, " (%llu bytes)", (unsigned long long)info.size_bytes);
    }
    buf_deinit(&names);
    print_and_free(&line);
}

/* list-files DIRECTORY... [--sizes]: lists directories. */
static void list_files(void)
{
    for (size_t i = 1; scenario_word(i).n > 0; i++)
        print_directory(scenario_word(i));
}

/* touch FILE: advances the modification time of a file. */
static void touch(void)
{
    assert_true(disk.touched_count < ARRAY_LEN(disk.touched));
    disk.touched[disk.touched_count++] = scenario_word(1);
}

/* write-file FILE [TEXT] */
static void write_file(void)
{
    memfs_put(store.disk, scenario_word(1), scenario_word(2));
}

/* damage-file FILE [--resize=N] [--at=OFFSET --write-hex=HEX] [--flip-bit-at=OFFSET]
 * [--keep-mtime]: damages a file by resizing it, overwriting bytes or flipping a bit. --keep-mtime
 * preserves its modification time. */
static void modify_file(void)
{
    const struct str path = scenario_word(1);
    struct buf contents = { 0 };
    assert_true(memfs_get(store.disk, path, &contents));

    const size_t size = (size_t)scenario_number("resize", (int64_t)contents.n);
    buf_fill(&contents, 0, size > contents.n ? size - contents.n : 0);
    buf_truncate(&contents, size);

    struct buf patch = { 0 };
    const size_t patch_at = (size_t)scenario_number("at", 0);
    assert_true(hex_decode(scenario_option("write-hex"), &patch));
    assert_true(patch_at + patch.n <= size);
    if (patch.n > 0)
        memcpy(contents.p + patch_at, patch.p, patch.n);

    if (scenario_has("flip-bit-at")) {
        const size_t flip_at = (size_t)scenario_number("flip-bit-at", 0);
        assert_true(flip_at < size);
        contents.p[flip_at] ^= 1;
    }

    memfs_put(store.disk, path, buf_view(&contents));
    if (!scenario_has("keep-mtime"))
        touch();
    buf_deinit(&patch);
    buf_deinit(&contents);
}

/* remove PATH... */
static void remove_paths(void)
{
    struct err err = { 0 };
    for (size_t i = 1; scenario_word(i).n; i++)
        assert_true(fs_exists(real_fs(), scenario_word(i)) &&
                    fs_remove_tree(real_fs(), scenario_word(i), &err));
}

/* move FROM TO */
static void move_path(void)
{
    struct err err = { 0 };
    assert_true(real_fs()->rename(real_fs(), scenario_word(1), scenario_word(2), &err));
}

const struct scenario_command store_disk_commands[] = {
    { "fail-disk-call", fail_calls },
    { "repair-disk", clear_faults },
    { "trace-disk-writes", set_tracing },
    { "list-files", list_files },
    { "touch", touch },
    { "write-file", write_file },
    { "damage-file", modify_file },
    { "remove", remove_paths },
    { "move", move_path },
    { 0 },
};
