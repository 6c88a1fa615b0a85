/* Object storage: bytes under names, in a folder (FILESYSTEM) or behind HTTP (S3, GCS, AZURE). What ships, serves, compacts or deletes blocks in a bucket
 * knows this header and nothing of either.
 *
 * Names are relative, "01HX…/chunks/000001"; the configured prefix is put before them here. An object appears whole or not at all.
 *
 * Thread: any; calls wait for their answer, in parallel where several threads make them. bucket_stop() ends all that are under way.
 * Upstream: thanos-io/objstore. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_BUCKET_H
#define TOCSIN_LONGTERM_OBJSTORE_BUCKET_H

#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/metric.h"

#include <stdatomic.h>

struct bucket_object {
    struct str name; /* of a folder, in a list that is not recursive: with '/' at its end */
    uint64_t size_bytes;
    int64_t modified_ms; /* 0: unknown */
};
typedef bool bucket_visit(void *arg, const struct bucket_object *o,
                          struct err *err); /* false: stop with err */

#define BUCKET_TO_END UINT64_MAX

struct bucket {
    const struct bucket_ops *ops;
    _Atomic bool stopped;
    struct buf prefix;          /* of all names, "tenant/one/"; set before the first call */
    struct bucket_stats *stats; /* NULL: nobody looks */
};
struct bucket_ops {
    bool (*get)(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                struct err *err);
    bool (*get_file)(struct bucket *b, struct str name, struct fs *fs, struct fs_file *into,
                     struct err *err);
    bool (*stat)(struct bucket *b, struct str name, struct bucket_object *o, struct err *err);
    bool (*put)(struct bucket *b, struct str name, struct str bytes, struct err *err);
    bool (*put_file)(struct bucket *b, struct str name, struct fs *fs, struct str path,
                     struct err *err);
    bool (*remove)(struct bucket *b, struct str name, struct err *err);
    bool (*list)(struct bucket *b, struct str folder, bool recursive, bucket_visit *visit,
                 void *arg, struct err *err);
    void (*free)(struct bucket *b);
};

/* Errors of all: ERR_NOT_FOUND (no such object), ERR_CANCELLED (stopped), ERR_UNAVAILABLE or ERR_IO otherwise. */

/* Appends n bytes from `at` on (BUCKET_TO_END: all that follow), fewer where the object ends sooner. */
MUST_CHECK bool bucket_get(struct bucket *b, struct str name, uint64_t at, uint64_t n,
                           struct buf *out, struct err *err);
/* An object of any size into a file, which is made or cut, and not synced. After a failure it may hold anything. */
MUST_CHECK bool bucket_get_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                                struct err *err);
/* o->name is left as it is. */
MUST_CHECK bool bucket_stat(struct bucket *b, struct str name, struct bucket_object *o,
                            struct err *err);
MUST_CHECK bool bucket_exists(struct bucket *b, struct str name, bool *there, struct err *err);
MUST_CHECK bool bucket_put(struct bucket *b, struct str name, struct str bytes, struct err *err);
/* A file of any size, in pieces. */
MUST_CHECK bool bucket_put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                                struct err *err);
MUST_CHECK bool bucket_remove(struct bucket *b, struct str name,
                              struct err *err); /* fine if it is not there */
/* What is in the folder ("" is the top), in the order of names; recursive: all objects below it, without folders. Names are whole and
 * valid during the call. `visit` may use the bucket. */
MUST_CHECK bool bucket_list(struct bucket *b, struct str folder, bool recursive,
                            bucket_visit *visit, void *arg, struct err *err);
/* All objects below the folder. */
MUST_CHECK bool bucket_remove_folder(struct bucket *b, struct str folder, struct err *err);

void bucket_stop(
    struct bucket *b); /* calls under way and to come end with ERR_CANCELLED. Any thread */
void bucket_free(struct bucket *b); /* no call is under way; NULL is fine */

/* A bucket in a folder, which need not exist yet. The fs outlives it. */
struct bucket *bucket_in_folder(struct fs *fs, struct str folder);

/* thanos_objstore_bucket_*: operations, failures, times, the last upload. Before the first call; the registry outlives the bucket and is
 * not read once it is gone. `name` is the label `bucket`. */
void bucket_register_metrics(struct bucket *b, struct metric_registry *r, struct str name);

#endif
