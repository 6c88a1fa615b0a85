/* Wraps the operations of every bucket type with name prefixing, cancellation and metrics. */
#include "longterm/objstore/bucket.h"

#include "base/mem.h"
#include "base/stopwatch.h"
#include "io/os/clock_io.h"

/* Operations, named as in the upstream metrics. */
enum operation {
    OP_GET,
    OP_GET_RANGE,
    OP_EXISTS,
    OP_ATTRIBUTES,
    OP_UPLOAD,
    OP_DELETE,
    OP_ITER,
    OPERATIONS
};
static const struct str operation_names[OPERATIONS] = {
    STR_INIT("get"),    STR_INIT("get_range"), STR_INIT("exists"), STR_INIT("attributes"),
    STR_INIT("upload"), STR_INIT("delete"),    STR_INIT("iter"),
};

struct bucket_stats {
    struct metric_vec *operations, *failures, *durations, *last_upload;
    struct counter *done[OPERATIONS], *failed[OPERATIONS];
    struct histogram *took[OPERATIONS];
    struct gauge *uploaded;
};
static const double duration_bounds[] = { 0.001, 0.01, 0.1, 0.3, 0.6, 1,  3,
                                          6,     9,    20,  30,  60,  90, 120 };
static const struct metric_desc descs[] = {
    METRIC_VEC(COUNTER, struct bucket_stats, operations, "thanos_objstore_bucket_operations_total",
               "Object storage operations started, by kind.", "bucket,operation"),
    METRIC_VEC(COUNTER, struct bucket_stats, failures,
               "thanos_objstore_bucket_operation_failures_total",
               "Object storage operations that ended in an unexpected error. A missing object does "
               "not count.",
               "bucket,operation"),
    METRIC_HIST_VEC(struct bucket_stats, durations,
                    "thanos_objstore_bucket_operation_duration_seconds",
                    "Time that a successful object storage operation took.", "bucket,operation",
                    duration_bounds),
    METRIC_VEC(GAUGE, struct bucket_stats, last_upload,
               "thanos_objstore_bucket_last_successful_upload_time",
               "Unix time at which an object was last written to the bucket.", "bucket"),
};

/* The metric name that documentation for older Thanos versions uses. */
static const struct metric_desc old_names[] = {
    METRIC_VEC(COUNTER, struct bucket_stats, operations, "thanos_store_bucket_operations_total",
               "Older name of thanos_objstore_bucket_operations_total.", "bucket,operation"),
};

void bucket_register_metrics(struct bucket *b, struct metric_registry *r, struct str name)
{
    struct bucket_stats *s = MEM_NEW(struct bucket_stats);
    metric_stats_init(descs, ARRAY_LEN(descs), s);
    for (size_t i = 0; i < OPERATIONS; i++) {
        const struct str values[] = { name, operation_names[i] };
        s->done[i] = metric_vec_counter(s->operations, values);
        s->failed[i] = metric_vec_counter(s->failures, values);
        s->took[i] = metric_vec_histogram(s->durations, values);
    }
    s->uploaded = metric_vec_gauge(s->last_upload, &name);
    metric_registry_add(r, descs, ARRAY_LEN(descs), s, NULL, NULL);
    metric_registry_add(r, old_names, ARRAY_LEN(old_names), s, NULL, NULL);
    b->stats = s;
}

struct call {
    struct bucket *bucket;
    struct stopwatch watch;
    struct buf memory;
    struct str name; /* with the prefix */
};

static bool begin_call(struct call *c, struct bucket *b, struct str name, struct err *err)
{
    *c = (struct call){ .bucket = b, .watch = stopwatch_start(), .name = name };
    if (atomic_load(&b->stopped))
        return err_set(err, ERR_CANCELLED, "the bucket is closed");
    if (b->prefix.n) {
        buf_str(&c->memory, buf_view(&b->prefix));
        buf_str(&c->memory, name);
        c->name = buf_view(&c->memory);
    }
    return true;
}

/* Records the metrics of a finished call. A missing object does not count as a failure. */
static bool end_call(struct call *c, enum operation op, bool ok, const struct err *err)
{
    struct bucket_stats *s = c->bucket->stats;
    buf_deinit(&c->memory);
    if (!s)
        return ok;
    if (ok && op == OP_UPLOAD)
        gauge_set(s->uploaded, (double)clock_wall_ms() / 1000);
    counter_add_shared(s->done[op], 1);
    if (ok)
        histogram_observe(s->took[op], stopwatch_seconds(c->watch));
    else if (err->code != ERR_NOT_FOUND && err->code != ERR_CANCELLED)
        counter_add_shared(s->failed[op], 1);
    return ok;
}

bool bucket_get(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                struct err *err)
{
    struct call c;
    enum operation op = at == 0 && n == BUCKET_TO_END ? OP_GET : OP_GET_RANGE;
    return begin_call(&c, b, name, err) &&
           end_call(&c, op, n == 0 || b->ops->get(b, c.name, at, n, out, err), err);
}

bool bucket_get_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    struct call c;
    struct fs_file *file;
    if (!begin_call(&c, b, name, err) ||
        !fs->open(fs, path, FS_WRITE | FS_CREATE | FS_TRUNCATE, &file, err)) {
        buf_deinit(&c.memory);
        return false;
    }
    bool ok = b->ops->get_file(b, c.name, fs, file, err);
    fs->close(fs, file);
    return end_call(&c, OP_GET, ok, err) || err_wrap(err, "download %.*s", STR_ARG(name));
}

bool bucket_stat(struct bucket *b, struct str name, struct bucket_object *o, struct err *err)
{
    struct call c;
    return begin_call(&c, b, name, err) &&
           end_call(&c, OP_ATTRIBUTES, b->ops->stat(b, c.name, o, err), err);
}

bool bucket_exists(struct bucket *b, struct str name, bool *exists, struct err *err)
{
    struct bucket_object o;
    struct err why = { 0 };
    *exists = bucket_stat(b, name, &o, &why);
    return *exists || why.code == ERR_NOT_FOUND || err_copy(err, &why);
}

bool bucket_put(struct bucket *b, struct str name, struct str bytes, struct err *err)
{
    struct call c;
    return begin_call(&c, b, name, err) &&
           end_call(&c, OP_UPLOAD, b->ops->put(b, c.name, bytes, err), err);
}

bool bucket_put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    struct call c;
    return begin_call(&c, b, name, err) &&
           end_call(&c, OP_UPLOAD, b->ops->put_file(b, c.name, fs, path, err), err);
}

bool bucket_remove(struct bucket *b, struct str name, struct err *err)
{
    struct call c;
    return begin_call(&c, b, name, err) &&
           end_call(&c, OP_DELETE, b->ops->remove(b, c.name, err), err);
}

/* ---- lists ---- */

struct listing {
    size_t prefix;
    bucket_visit *visit;
    void *arg;
};

static bool without_prefix(void *arg, const struct bucket_object *o, struct err *err)
{
    const struct listing *l = arg;
    struct bucket_object own = *o;
    own.name = str_from(o->name, l->prefix);
    return l->visit(l->arg, &own, err);
}

bool bucket_list(struct bucket *b, struct str dir, bool recursive, bucket_visit *visit, void *arg,
                 struct err *err)
{
    struct call c;
    struct listing l = { b->prefix.n, visit, arg };
    if (!begin_call(&c, b, dir, err))
        return false;
    while (str_ends(c.name, STR("/")))
        c.name.n--;
    return end_call(&c, OP_ITER, b->ops->list(b, c.name, recursive, without_prefix, &l, err), err);
}

static bool remove_one(void *arg, const struct bucket_object *o, struct err *err)
{
    return bucket_remove(arg, o->name, err);
}

bool bucket_remove_dir(struct bucket *b, struct str dir, struct err *err)
{
    return bucket_list(b, dir, true, remove_one, b, err);
}

void bucket_stop(struct bucket *b)
{
    atomic_store(&b->stopped, true);
}

void bucket_free(struct bucket *b)
{
    if (!b)
        return;
    buf_deinit(&b->prefix);
    if (b->stats)
        metric_stats_deinit(descs, ARRAY_LEN(descs), b->stats);
    mem_free(b->stats);
    b->ops->free(b);
}
