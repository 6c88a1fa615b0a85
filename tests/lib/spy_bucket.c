/* Implements spy_bucket.h by replacing the disk's function pointers in place. Disk calls that the
 * bucket makes are neither traced nor failed. */
#include "lib/spy_bucket.h"

#include "lib/cut.h"

struct spy_site site;

/* The settings of one `fault` step. */
struct fault {
    struct str calls; /* A list such as "GET,PUT". */
    struct str name_part;
    int64_t calls_to_skip, times_left;
    enum err_code code;

    /* Each of these replaces the error. */
    struct str path_to_erase;
    bool stops, reads_nothing;
};

static struct {
    struct fs real_fs;
    struct bucket base, *real_bucket;
    struct fault faults[8];
    size_t faults_count;
    struct str traced_calls;
    bool reads_nothing; /* A fault has emptied the current call. */

    /* The modification times that `touch` steps have set. */
    struct {
        struct str name_part;
        int64_t ms;
    } touched[8];
    size_t touched_count;
} spy;

static bool is_among(struct str calls, const char *call)
{
    while (calls.n > 0)
        if (str_eq(cut_before(&calls, ","), str_c(call)))
            return true;
    return false;
}

static void erase(struct str path)
{
    struct err err;
    site.bypass_depth++;
    assert_true(fs_remove_tree(site.fs, path, &err));
    site.bypass_depth--;
}

/* Counts a call against a fault, and returns true if the fault applies to it. */
static bool triggers(struct fault *fault, const char *call, struct str name)
{
    if (!is_among(fault->calls, call) || !str_contains(name, fault->name_part))
        return false;
    if (fault->calls_to_skip > 0) {
        fault->calls_to_skip--;
        return false;
    }
    fault->times_left--;
    return fault->times_left >= 0;
}

/* Traces a call and applies the faults. Returns false and sets err if the call must fail. */
static bool allow_call(const char *call, struct str name, struct err *err)
{
    spy.reads_nothing = false;
    if (site.bypass_depth > 0)
        return true;

    const char *space = name.n > 0 ? " " : "";
    if (is_among(spy.traced_calls, call))
        scenario_print("%s%s%.*s", call, space, STR_ARG(name));

    for (size_t i = 0; i < spy.faults_count; i++) {
        struct fault *fault = &spy.faults[i];
        if (!triggers(fault, call, name))
            continue;
        spy.reads_nothing = fault->reads_nothing;
        if (fault->stops)
            site.stop();
        else if (fault->path_to_erase.n > 0)
            erase(fault->path_to_erase);
        else if (!fault->reads_nothing)
            return err_set(err, fault->code, "%s%s%.*s fails", call, space, STR_ARG(name));
    }
    return true;
}

/* ---- The disk ---- */

/* Each wrapper lets allow_call() trace or fail the call, and then passes it to the real disk. */
static bool disk_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **file,
                      struct err *err)
{
    return allow_call("open", path, err) && spy.real_fs.open(fs, path, flags, file, err);
}

static bool disk_read(struct fs *fs, struct fs_file *file, uint64_t offset, void *bytes,
                      size_t length, size_t *got, struct err *err)
{
    return allow_call("read", STR_EMPTY, err) &&
           spy.real_fs.read(fs, file, offset, bytes, spy.reads_nothing ? 0 : length, got, err);
}

static bool disk_write(struct fs *fs, struct fs_file *file, uint64_t offset, const void *bytes,
                       size_t length, struct err *err)
{
    return allow_call("write", STR_EMPTY, err) &&
           spy.real_fs.write(fs, file, offset, bytes, length, err);
}

static bool disk_sync(struct fs *fs, struct fs_file *file, struct err *err)
{
    return allow_call("sync", STR_EMPTY, err) && spy.real_fs.sync(fs, file, err);
}

static bool disk_truncate(struct fs *fs, struct fs_file *file, uint64_t size, struct err *err)
{
    return allow_call("truncate", STR_EMPTY, err) && spy.real_fs.truncate(fs, file, size, err);
}

static bool disk_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    return allow_call("size", STR_EMPTY, err) && spy.real_fs.size(fs, file, size, err);
}

/* Reports the modification time that the latest matching `touch` step has set, or else 0. */
static bool disk_stat(struct fs *fs, struct str path, struct fs_stat *info, struct err *err)
{
    if (!allow_call("stat", path, err) || !spy.real_fs.stat(fs, path, info, err))
        return false;
    info->mtime_ms = 0;
    for (size_t i = 0; i < spy.touched_count; i++)
        if (str_contains(path, spy.touched[i].name_part))
            info->mtime_ms = spy.touched[i].ms;
    return true;
}

static bool disk_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return allow_call("rename", to, err) && spy.real_fs.rename(fs, from, to, err);
}

static bool disk_remove(struct fs *fs, struct str path, struct err *err)
{
    return allow_call("remove", path, err) && spy.real_fs.remove(fs, path, err);
}

static bool disk_mkdir(struct fs *fs, struct str path, struct err *err)
{
    return allow_call("mkdir", path, err) && spy.real_fs.mkdir(fs, path, err);
}

static bool disk_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    return allow_call("sync_dir", path, err) && spy.real_fs.sync_dir(fs, path, err);
}

static bool disk_link(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return allow_call("link", to, err) && spy.real_fs.link(fs, from, to, err);
}

static bool disk_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return allow_call("list", path, err) && spy.real_fs.list(fs, path, out, err);
}

/* ---- The bucket ---- */

/* Works like allow_call() for the bucket. Until end_bucket_call(), the disk calls that implement
 * the operation are neither traced nor failed. */
static bool begin_bucket_call(const char *call, struct str name, struct err *err)
{
    if (site.before && !site.bypass_depth)
        site.before(call, name);
    const bool ok = allow_call(call, name, err);
    site.bypass_depth++;
    return ok;
}

static bool end_bucket_call(bool ok)
{
    site.bypass_depth--;
    return ok;
}

/* Traces a read as "NAME OFFSET+LENGTH". The range is omitted for JSON files. */
static bool spy_get(struct bucket *bucket, struct str name, uint64_t offset, uint64_t length,
                    struct buf *out, struct err *err)
{
    const struct str range = arena_printf(scenario_arena(), "%.*s %llu+%llu", STR_ARG(name),
                                          (unsigned long long)offset, (unsigned long long)length);
    (void)bucket;
    return end_bucket_call(
        begin_bucket_call("GET", str_ends(name, STR(".json")) ? name : range, err) &&
        bucket_get(spy.real_bucket, name, offset, length, out, err));
}

static bool spy_get_file(struct bucket *bucket, struct str name, struct fs *fs,
                         struct fs_file *into, struct err *err)
{
    (void)bucket;
    return end_bucket_call(begin_bucket_call("DOWNLOAD", name, err) &&
                           spy.real_bucket->ops->get_file(spy.real_bucket, name, fs, into, err));
}

static bool spy_head(struct bucket *bucket, struct str name, struct bucket_object *object,
                     struct err *err)
{
    (void)bucket;
    return end_bucket_call(begin_bucket_call("HEAD", name, err) &&
                           bucket_stat(spy.real_bucket, name, object, err));
}

static bool spy_put(struct bucket *bucket, struct str name, struct str bytes, struct err *err)
{
    (void)bucket;
    return end_bucket_call(begin_bucket_call("PUT", name, err) &&
                           bucket_put(spy.real_bucket, name, bytes, err));
}

static bool spy_put_file(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                         struct err *err)
{
    (void)bucket;
    return end_bucket_call(begin_bucket_call("PUT", name, err) &&
                           bucket_put_file(spy.real_bucket, name, fs, path, err));
}

static bool spy_delete(struct bucket *bucket, struct str name, struct err *err)
{
    (void)bucket;
    return end_bucket_call(begin_bucket_call("DELETE", name, err) &&
                           bucket_remove(spy.real_bucket, name, err));
}

struct listing {
    struct bucket_object *v;
    size_t n, capacity;
};

static bool collect_object(void *arg, const struct bucket_object *object, struct err *err)
{
    struct listing *listing = arg;
    (void)err;
    ARENA_RESERVE(scenario_arena(), listing->v, listing->capacity, listing->n + 1);
    listing->v[listing->n++] = (struct bucket_object){ arena_str(scenario_arena(), object->name),
                                                       object->size_bytes, object->modified_ms };
    return true;
}

/* Collects the objects before it visits them, so that the calls of the visitor are traced. */
static bool spy_list(struct bucket *bucket, struct str directory, bool recursive,
                     bucket_visit *visit, void *arg, struct err *err)
{
    struct listing listing = { 0 };
    bool ok = end_bucket_call(
        begin_bucket_call("LIST", directory, err) &&
        bucket_list(spy.real_bucket, directory, recursive, collect_object, &listing, err));
    (void)bucket;
    for (size_t i = 0; ok && i < listing.n; i++)
        ok = visit(arg, &listing.v[i], err);
    return ok;
}

static void stop_bucket(void)
{
    bucket_stop(site.bucket);
}

/* Creates an in-memory disk and a bucket in its directory "bucket". Both are wrapped, so that
 * scenario steps can trace their calls or make them fail. */
void spy_bucket_begin(void)
{
    static const struct bucket_ops ops = { .get = spy_get,
                                           .get_file = spy_get_file,
                                           .stat = spy_head,
                                           .put = spy_put,
                                           .put_file = spy_put_file,
                                           .remove = spy_delete,
                                           .list = spy_list };
    memset(&spy, 0, sizeof spy);
    site = (struct spy_site){ .disk = memfs_new(), .bucket = &spy.base, .stop = stop_bucket };
    site.fs = memfs_fs(site.disk);

    struct fs *fs = site.fs;
    spy.real_fs = *fs;
    fs->open = disk_open;
    fs->read = disk_read;
    fs->write = disk_write;
    fs->sync = disk_sync;
    fs->truncate = disk_truncate;
    fs->size = disk_size;
    fs->stat = disk_stat;
    fs->rename = disk_rename;
    fs->remove = disk_remove;
    fs->mkdir = disk_mkdir;
    fs->sync_dir = disk_sync_dir;
    fs->link = disk_link;
    fs->list = disk_list;
    spy.base.ops = &ops;
    spy.real_bucket = bucket_in_dir(fs, STR("bucket"));
}

void spy_bucket_end(void)
{
    bucket_free(spy.real_bucket);
    memfs_free(site.disk);
}

/* Stands in for a thread pool. It prints the number of jobs and runs them in reverse, which exposes
 * code that depends on their order. */
void spy_parallel(void *arg, size_t count, void (*run)(void *job, size_t i), void *job)
{
    const char *job_name = arg;
    scenario_print("%zu %s at once", count, job_name);
    for (size_t i = count; i > 0; i--)
        run(job, i - 1);
}

/* ---- Commands ---- */

/* Implements `fault CALLS [NAME_PART] [--after=N] [--times=N] [--code=CODE]`, which fails calls
 * such as "GET,PUT" for names that contain NAME_PART. Instead of failing, the call can remove a
 * path (--erases=PATH), request a stop (--stops) or read no data (--empty). Without arguments, the
 * command removes all faults. */
static void add_fault(void)
{
    if (scenario_word(1).n == 0) {
        spy.faults_count = 0;
        return;
    }

    assert_true(spy.faults_count < ARRAY_LEN(spy.faults));
    spy.faults[spy.faults_count++] = (struct fault){
        .calls = scenario_word(1),
        .name_part = scenario_word(2),
        .path_to_erase = scenario_option("erases"),
        .calls_to_skip = scenario_number("after", 0),
        .times_left = scenario_number("times", INT64_MAX),
        .code = scenario_has("code") ? scenario_code(scenario_option("code")) : ERR_IO,
        .stops = scenario_has("stops"),
        .reads_nothing = scenario_has("empty"),
    };
}

/* Appends a comma-separated list of the files and empty directories below path. The first
 * prefix_length bytes of each path are omitted. */
static void format_tree(struct buf *out, struct str path, size_t prefix_length)
{
    struct buf names = { 0 };
    struct fs_stat info;
    struct err err;
    if (!site.fs->stat(site.fs, path, &info, &err))
        return;

    assert_true(!info.is_dir || site.fs->list(site.fs, path, &names, &err));
    if (names.n == 0)
        buf_printf(out, "%s%.*s%s", out->n ? ", " : "", STR_ARG(str_from(path, prefix_length)),
                   info.is_dir ? "/" : "");
    if (!info.is_dir && scenario_has("sizes"))
        buf_printf(out, " %llu", (unsigned long long)info.size_bytes);
    for (struct str rest = buf_view(&names), name; rest.n && str_split(&rest, '\0', &name);)
        format_tree(out, arena_printf(scenario_arena(), "%.*s/%.*s", STR_ARG(path), STR_ARG(name)),
                    prefix_length);
    buf_deinit(&names);
}

/* Implements `tree DIRECTORY [--sizes]`. */
static void print_tree(struct str directory)
{
    struct buf text = { 0 };
    format_tree(&text, directory, directory.n + strlen("/"));
    scenario_print("%s", text.n > 0 ? text.p : "nothing");
    buf_deinit(&text);
}

/* Implements `write PATH TEXT [--times=N]`. The step's body can replace TEXT. */
static void write_file(struct str path)
{
    const struct str text = scenario_more().n > 0 ? scenario_more() : scenario_word(2);
    const int64_t copies = scenario_number("times", 1);
    struct buf contents = { 0 };
    for (int64_t i = 0; i < copies; i++)
        buf_str(&contents, text);
    memfs_put(site.disk, path, buf_view(&contents));
    buf_deinit(&contents);
}

/* Implements `cut PATH --to=SIZE [--of=SOURCE]`. It truncates or pads the file, or a copy of
 * SOURCE. */
static void resize_file(struct str path)
{
    const size_t size = (size_t)scenario_number("to", 0);
    const struct str source = scenario_has("of") ? scenario_option("of") : path;
    struct buf contents = { 0 };
    assert_true(memfs_get(site.disk, source, &contents));

    if (contents.n < size)
        buf_fill(&contents, 'x', size - contents.n);
    memfs_put(site.disk, path, str_sub(buf_view(&contents), 0, size));
    buf_deinit(&contents);
}

/* Implements `touch NAME_PART TIME` for all paths that contain NAME_PART. */
static void set_modification_time(struct str name_part, int64_t ms)
{
    assert_true(spy.touched_count < ARRAY_LEN(spy.touched));
    spy.touched[spy.touched_count].name_part = name_part;
    spy.touched[spy.touched_count].ms = ms;
    spy.touched_count++;
}

/* Implements `show PATH`. */
static void print_file(struct str path)
{
    struct buf contents = { 0 };
    const bool exists = memfs_get(site.disk, path, &contents);
    for (size_t i = 0; i < contents.n; i++)
        if (contents.p[i] == '\t')
            contents.p[i] = ' ';
    scenario_print("%s", exists ? buf_view(&contents).p : "no such file");
    buf_deinit(&contents);
}

/* Runs the disk command of the current step. Its own disk calls are neither traced nor failed. */
void spy_bucket_step(void)
{
    const struct str command = scenario_word(0);
    const struct str argument = scenario_word(1);

    site.bypass_depth++;
    if (str_eq(command, STR("fault")))
        add_fault();
    else if (str_eq(command, STR("trace")))
        spy.traced_calls = argument;
    else if (str_eq(command, STR("write")))
        write_file(argument);
    else if (str_eq(command, STR("erase")))
        erase(argument);
    else if (str_eq(command, STR("cut")))
        resize_file(argument);
    else if (str_eq(command, STR("touch")))
        set_modification_time(argument, scenario_ms(scenario_word(2)));
    else if (str_eq(command, STR("show")))
        print_file(argument);
    else
        print_tree(argument);
    site.bypass_depth--;
}
