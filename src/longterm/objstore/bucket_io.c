/* Wraps the operations of every bucket type with name prefixing, cancellation and metrics. */
#include "longterm/objstore/bucket.h"

#include "base/mem.h"
#include "base/stopwatch.h"
#include "io/os/clock_io.h"
#include "resource/query_context.h"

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
    struct counter *operations_by_kind[OPERATIONS], *failures_by_kind[OPERATIONS];
    struct histogram *durations_by_kind[OPERATIONS];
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

void bucket_register_metrics(struct bucket *bucket, struct metric_registry *registry,
                             struct str name)
{
    struct bucket_stats *stats = MEM_NEW(struct bucket_stats);
    metric_stats_init(descs, ARRAY_LEN(descs), stats);
    for (size_t i = 0; i < OPERATIONS; i++) {
        const struct str values[] = { name, operation_names[i] };
        stats->operations_by_kind[i] = metric_vec_counter(stats->operations, values);
        stats->failures_by_kind[i] = metric_vec_counter(stats->failures, values);
        stats->durations_by_kind[i] = metric_vec_histogram(stats->durations, values);
    }
    stats->uploaded = metric_vec_gauge(stats->last_upload, &name);
    metric_registry_add(registry, descs, ARRAY_LEN(descs), stats, NULL, NULL);
    metric_registry_add(registry, old_names, ARRAY_LEN(old_names), stats, NULL, NULL);
    bucket->stats = stats;
}

struct call {
    struct bucket *bucket;
    struct stopwatch watch;
    struct buf prefixed_name;
    struct str name; /* with the prefix */
};

static bool begin_call(struct call *call, struct bucket *bucket, struct str name, struct err *err)
{
    *call = (struct call){ .bucket = bucket, .watch = stopwatch_start(), .name = name };
    if (atomic_load(&bucket->stopped))
        return err_set(err, ERR_CANCELLED, "the bucket is closed");
    if (bucket->prefix.n) {
        buf_str(&call->prefixed_name, buf_view(&bucket->prefix));
        buf_str(&call->prefixed_name, name);
        call->name = buf_view(&call->prefixed_name);
    }
    return true;
}

/* Records the metrics of a finished call. A missing object does not count as a failure. */
static bool end_call(struct call *call, enum operation op, bool ok, const struct err *err)
{
    struct bucket_stats *stats = call->bucket->stats;
    buf_deinit(&call->prefixed_name);
    if (!stats)
        return ok;
    if (ok && op == OP_UPLOAD)
        gauge_set(stats->uploaded, (double)clock_wall_ms() / 1000);
    counter_add_shared(stats->operations_by_kind[op], 1);
    if (ok)
        histogram_observe(stats->durations_by_kind[op], stopwatch_seconds(call->watch));
    else if (err->code != ERR_NOT_FOUND && err->code != ERR_CANCELLED && !query_context_is_done())
        counter_add_shared(stats->failures_by_kind[op], 1);
    return ok;
}

bool bucket_get(struct bucket *bucket, struct str name, uint64_t offset, uint64_t n,
                struct buf *out, struct err *err)
{
    struct call call;
    enum operation op = offset == 0 && n == BUCKET_TO_END ? OP_GET : OP_GET_RANGE;
    if (!begin_call(&call, bucket, name, err))
        return false;
    const bool ok = n == 0 || bucket->ops->get(bucket, call.name, offset, n, out, err);
    return end_call(&call, op, ok, err);
}

static bool download(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                     unsigned open_flags, struct err *err)
{
    struct call call;
    struct fs_file *file;
    if (!begin_call(&call, bucket, name, err) || !fs->open(fs, path, open_flags, &file, err)) {
        buf_deinit(&call.prefixed_name);
        return false;
    }
    bool ok = bucket->ops->get_file(bucket, call.name, fs, file, err);
    fs->close(fs, file);
    return end_call(&call, OP_GET, ok, err) || err_wrap(err, "download %.*s", STR_ARG(name));
}

bool bucket_get_file(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    return download(bucket, name, fs, path, FS_WRITE | FS_CREATE | FS_TRUNCATE, err);
}

bool bucket_resume_file(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                        struct err *err)
{
    return download(bucket, name, fs, path, FS_WRITE | FS_CREATE, err);
}

bool bucket_stat(struct bucket *bucket, struct str name, struct bucket_object *object,
                 struct err *err)
{
    struct call call;
    if (!begin_call(&call, bucket, name, err))
        return false;
    const bool ok = bucket->ops->stat(bucket, call.name, object, err);
    return end_call(&call, OP_ATTRIBUTES, ok, err);
}

bool bucket_exists(struct bucket *bucket, struct str name, bool *exists, struct err *err)
{
    struct bucket_object object;
    struct err why = { 0 };
    struct call call;
    *exists = false;
    if (!begin_call(&call, bucket, name, err))
        return false;

    *exists = bucket->ops->stat(bucket, call.name, &object, &why);
    const bool ok = *exists || why.code == ERR_NOT_FOUND || err_copy(err, &why);
    return end_call(&call, OP_EXISTS, ok, &why);
}

bool bucket_put(struct bucket *bucket, struct str name, struct str bytes, struct err *err)
{
    struct call call;
    if (!begin_call(&call, bucket, name, err))
        return false;
    const bool ok = bucket->ops->put(bucket, call.name, bytes, err);
    return end_call(&call, OP_UPLOAD, ok, err);
}

bool bucket_put_file(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                     struct err *err)
{
    struct call call;
    if (!begin_call(&call, bucket, name, err))
        return false;
    const bool ok = bucket->ops->put_file(bucket, call.name, fs, path, err);
    return end_call(&call, OP_UPLOAD, ok, err);
}

bool bucket_remove(struct bucket *bucket, struct str name, struct err *err)
{
    struct call call;
    if (!begin_call(&call, bucket, name, err))
        return false;
    const bool ok = bucket->ops->remove(bucket, call.name, err);
    return end_call(&call, OP_DELETE, ok, err);
}

/* ---- lists ---- */

struct listing {
    size_t prefix_bytes;
    bucket_visit *visit;
    void *arg;
};

static bool without_prefix(void *arg, const struct bucket_object *object, struct err *err)
{
    const struct listing *listing = arg;
    struct bucket_object relative = *object;
    relative.name = str_from(object->name, listing->prefix_bytes);
    return listing->visit(listing->arg, &relative, err);
}

bool bucket_list(struct bucket *bucket, struct str dir, bool recursive, bucket_visit *visit,
                 void *arg, struct err *err)
{
    struct call call;
    struct listing listing = { bucket->prefix.n, visit, arg };
    if (!begin_call(&call, bucket, dir, err))
        return false;
    while (str_ends(call.name, STR("/")))
        call.name.n--;
    return end_call(&call, OP_ITER,
                    bucket->ops->list(bucket, call.name, recursive, without_prefix, &listing, err),
                    err);
}

static bool remove_one(void *arg, const struct bucket_object *object, struct err *err)
{
    return bucket_remove(arg, object->name, err);
}

bool bucket_remove_dir(struct bucket *bucket, struct str dir, struct err *err)
{
    return bucket_list(bucket, dir, /*recursive=*/true, remove_one, bucket, err);
}

void bucket_stop(struct bucket *bucket)
{
    atomic_store(&bucket->stopped, true);
}

void bucket_free(struct bucket *bucket)
{
    if (!bucket)
        return;
    buf_deinit(&bucket->prefix);
    if (bucket->stats)
        metric_stats_deinit(descs, ARRAY_LEN(descs), bucket->stats);
    mem_free(bucket->stats);
    bucket->ops->free(bucket);
}
