/* Implements spy_bucket.h by replacing the disk's function pointers in place. Disk calls that the
 * bucket makes are neither traced nor failed. */
#include "lib/spy_bucket.h"

struct spy_site site;

struct fault {
    struct str calls, part, erases;
    int64_t after, times;
    enum err_code code;
    bool stops, empty;
};
static struct {
    struct fs plain;
    struct bucket base, *under;
    struct fault faults[8];
    size_t faults_count;
    struct str reported;
    struct {
        struct str part;
        int64_t ms;
    } touched[8];
    size_t touched_count;
    bool empty;
} spy;

static bool is_among(struct str calls, const char *call)
{
    for (struct str one; calls.n && str_split(&calls, ',', &one);)
        if (str_eq(one, str_c(call)))
            return true;
    return false;
}

static void erase(struct str path)
{
    struct err err;
    site.own++;
    assert_true(fs_remove_tree(site.fs, path, &err));
    site.own--;
}

static bool works(const char *call, struct str name, struct err *err)
{
    const char *blank = name.n ? " " : "";
    spy.empty = false;
    if (site.own)
        return true;
    if (is_among(spy.reported, call))
        scenario_print("%s%s%.*s", call, blank, STR_ARG(name));
    for (struct fault *f = spy.faults; f < spy.faults + spy.faults_count; f++) {
        if (!is_among(f->calls, call) || !str_contains(name, f->part) || f->after-- > 0 ||
            f->times-- <= 0)
            continue;
        spy.empty = f->empty;
        if (f->stops)
            site.stop();
        else if (f->erases.n)
            erase(f->erases);
        else if (!f->empty)
            return err_set(err, f->code, "%s%s%.*s fails", call, blank, STR_ARG(name));
    }
    return true;
}

/* ---- the disk ---- */

static bool disk_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **f,
                      struct err *err)
{
    return works("open", path, err) && spy.plain.open(fs, path, flags, f, err);
}

static bool disk_read(struct fs *fs, struct fs_file *f, uint64_t at, void *p, size_t n, size_t *got,
                      struct err *err)
{
    return works("read", STR_EMPTY, err) &&
           spy.plain.read(fs, f, at, p, spy.empty ? 0 : n, got, err);
}

static bool disk_write(struct fs *fs, struct fs_file *f, uint64_t at, const void *p, size_t n,
                       struct err *err)
{
    return works("write", STR_EMPTY, err) && spy.plain.write(fs, f, at, p, n, err);
}

static bool disk_sync(struct fs *fs, struct fs_file *f, struct err *err)
{
    return works("sync", STR_EMPTY, err) && spy.plain.sync(fs, f, err);
}

static bool disk_truncate(struct fs *fs, struct fs_file *f, uint64_t size, struct err *err)
{
    return works("truncate", STR_EMPTY, err) && spy.plain.truncate(fs, f, size, err);
}

static bool disk_size(struct fs *fs, struct fs_file *f, uint64_t *size, struct err *err)
{
    return works("size", STR_EMPTY, err) && spy.plain.size(fs, f, size, err);
}

static bool disk_stat(struct fs *fs, struct str path, struct fs_stat *st, struct err *err)
{
    if (!works("stat", path, err) || !spy.plain.stat(fs, path, st, err))
        return false;
    st->mtime_ms = 0;
    for (size_t i = 0; i < spy.touched_count; i++)
        if (str_contains(path, spy.touched[i].part))
            st->mtime_ms = spy.touched[i].ms;
    return true;
}

static bool disk_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return works("rename", to, err) && spy.plain.rename(fs, from, to, err);
}

static bool disk_remove(struct fs *fs, struct str path, struct err *err)
{
    return works("remove", path, err) && spy.plain.remove(fs, path, err);
}

static bool disk_mkdir(struct fs *fs, struct str path, struct err *err)
{
    return works("mkdir", path, err) && spy.plain.mkdir(fs, path, err);
}

static bool disk_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    return works("sync_dir", path, err) && spy.plain.sync_dir(fs, path, err);
}

static bool disk_link(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return works("link", to, err) && spy.plain.link(fs, from, to, err);
}

static bool disk_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return works("list", path, err) && spy.plain.list(fs, path, out, err);
}

/* ---- the bucket ---- */

static bool enter(const char *call, struct str name, struct err *err)
{
    if (site.before && !site.own)
        site.before(call, name);
    const bool ok = works(call, name, err);
    site.own++;
    return ok;
}

static bool leave(bool ok)
{
    site.own--;
    return ok;
}

static bool get(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                struct err *err)
{
    const struct str range = arena_printf(scenario_arena(), "%.*s %llu+%llu", STR_ARG(name),
                                          (unsigned long long)at, (unsigned long long)n);
    (void)b;
    return leave(enter("GET", str_ends(name, STR(".json")) ? name : range, err) &&
                 bucket_get(spy.under, name, at, n, out, err));
}

static bool get_file(struct bucket *b, struct str name, struct fs *fs, struct fs_file *into,
                     struct err *err)
{
    (void)b;
    return leave(enter("DOWNLOAD", name, err) &&
                 spy.under->ops->get_file(spy.under, name, fs, into, err));
}

static bool head(struct bucket *b, struct str name, struct bucket_object *o, struct err *err)
{
    (void)b;
    return leave(enter("HEAD", name, err) && bucket_stat(spy.under, name, o, err));
}

static bool put(struct bucket *b, struct str name, struct str bytes, struct err *err)
{
    (void)b;
    return leave(enter("PUT", name, err) && bucket_put(spy.under, name, bytes, err));
}

static bool put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    (void)b;
    return leave(enter("PUT", name, err) && bucket_put_file(spy.under, name, fs, path, err));
}

static bool delete(struct bucket *b, struct str name, struct err *err)
{
    (void)b;
    return leave(enter("DELETE", name, err) && bucket_remove(spy.under, name, err));
}

struct listing {
    struct bucket_object *v;
    size_t n, capacity;
};

static bool keep(void *arg, const struct bucket_object *o, struct err *err)
{
    struct listing *l = arg;
    (void)err;
    ARENA_RESERVE(scenario_arena(), l->v, l->capacity, l->n + 1);
    l->v[l->n++] = (struct bucket_object){ arena_str(scenario_arena(), o->name), o->size_bytes,
                                           o->modified_ms };
    return true;
}

static bool list(struct bucket *b, struct str directory, bool recursive, bucket_visit *visit,
                 void *arg, struct err *err)
{
    struct listing l = { 0 };
    bool ok = leave(enter("LIST", directory, err) &&
                    bucket_list(spy.under, directory, recursive, keep, &l, err));
    (void)b;
    for (size_t i = 0; ok && i < l.n; i++)
        ok = visit(arg, &l.v[i], err);
    return ok;
}

static void stop_bucket(void)
{
    bucket_stop(site.bucket);
}

void spy_bucket_begin(void)
{
    static const struct bucket_ops ops = { get, get_file, head, put, put_file, delete, list, NULL };
    memset(&spy, 0, sizeof spy);
    site = (struct spy_site){ .disk = memfs_new(), .bucket = &spy.base, .stop = stop_bucket };
    struct fs *fs = site.fs = memfs_fs(site.disk);
    spy.plain = *fs;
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
    spy.under = bucket_in_dir(fs, STR("bucket"));
}

void spy_bucket_end(void)
{
    bucket_free(spy.under);
    memfs_free(site.disk);
}

void spy_parallel(void *arg, size_t n, void (*one)(void *job, size_t i), void *job)
{
    scenario_print("%zu %s at once", n, (const char *)arg);
    while (n--)
        one(job, n);
}

/* ---- Commands ---- */

static void add_fault(void)
{
    assert_true(spy.faults_count < ARRAY_LEN(spy.faults));
    spy.faults[spy.faults_count] = (struct fault){
        .calls = scenario_word(1),
        .part = scenario_word(2),
        .erases = scenario_option("erases"),
        .after = scenario_number("after", 0),
        .times = scenario_number("times", INT64_MAX),
        .code = scenario_has("code") ? scenario_code(scenario_option("code")) : ERR_IO,
        .stops = scenario_has("stops"),
        .empty = scenario_has("empty"),
    };
    spy.faults_count = scenario_word(1).n ? spy.faults_count + 1 : 0;
}

/* Lists the files and empty directories below path. */
static void add_tree(struct buf *out, struct str path, size_t root)
{
    struct buf names = { 0 };
    struct fs_stat st;
    struct err err;
    if (!site.fs->stat(site.fs, path, &st, &err))
        return;
    assert_true(!st.is_dir || site.fs->list(site.fs, path, &names, &err));
    if (names.n == 0)
        buf_printf(out, "%s%.*s%s", out->n ? ", " : "", STR_ARG(str_from(path, root)),
                   st.is_dir ? "/" : "");
    if (!st.is_dir && scenario_has("sizes"))
        buf_printf(out, " %llu", (unsigned long long)st.size_bytes);
    for (struct str rest = buf_view(&names), name; rest.n && str_split(&rest, '\0', &name);)
        add_tree(out, arena_printf(scenario_arena(), "%.*s/%.*s", STR_ARG(path), STR_ARG(name)),
                 root);
    buf_deinit(&names);
}

void spy_bucket_step(void)
{
    const struct str verb = scenario_word(0), word = scenario_word(1);
    struct buf b = { 0 };
    site.own++;
    if (str_eq(verb, STR("fault"))) {
        add_fault();
    } else if (str_eq(verb, STR("trace"))) {
        spy.reported = word;
    } else if (str_eq(verb, STR("write"))) {
        const struct str text = scenario_more().n ? scenario_more() : scenario_word(2);
        for (int64_t n = scenario_number("times", 1); n > 0; n--)
            buf_str(&b, text);
        memfs_put(site.disk, word, buf_view(&b));
    } else if (str_eq(verb, STR("erase"))) {
        erase(word);
    } else if (str_eq(verb, STR("cut"))) {
        const size_t n = (size_t)scenario_number("to", 0);
        assert_true(memfs_get(site.disk, scenario_has("of") ? scenario_option("of") : word, &b));
        buf_fill(&b, 'x', n > b.n ? n - b.n : 0);
        memfs_put(site.disk, word, str_sub(buf_view(&b), 0, n));
    } else if (str_eq(verb, STR("touch"))) {
        assert_true(spy.touched_count < ARRAY_LEN(spy.touched));
        spy.touched[spy.touched_count].part = word;
        spy.touched[spy.touched_count++].ms = scenario_ms(scenario_word(2));
    } else if (str_eq(verb, STR("show"))) {
        const bool there = memfs_get(site.disk, word, &b);
        for (size_t i = 0; i < b.n; i++)
            b.p[i] = b.p[i] == '\t' ? ' ' : b.p[i];
        scenario_print("%s", there ? buf_view(&b).p : "no such file");
    } else {
        add_tree(&b, word, word.n + 1);
        scenario_print("%s", b.n ? b.p : "nothing");
    }
    site.own--;
    buf_deinit(&b);
}
