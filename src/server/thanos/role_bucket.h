/* The bucket of a role: --objstore.config and --objstore.config-file, and the relabeling rules that choose blocks in it.
 *
 * Thread: main; role_bucket_parallel() any. */
#ifndef TOCSIN_SERVER_THANOS_ROLE_BUCKET_H
#define TOCSIN_SERVER_THANOS_ROLE_BUCKET_H

#include "base/yaml/doc.h"
#include "longterm/block/bucketblocks.h"
#include "server/thanos/role.h"

struct role_bucket_options {
    struct str config, config_file;
};
#define ROLE_BUCKET_FLAGS(type, bucket)                                                            \
    FLAGS_HEADING("Object storage"),                                                               \
        ROLE_FLAG(type, STR, bucket.config, "objstore.config", "",                                 \
                  "Inline form of --objstore.config-file.", .secret = true,                        \
                  .placeholder = "YAML"),                                                          \
        ROLE_FLAG(                                                                                 \
            type, STR, bucket.config_file, "objstore.config-file", "",                             \
            "YAML file, in the format of Thanos, that describes the bucket and its credentials.",  \
            .placeholder = "FILE")

struct objstore;
struct role_bucket {
    struct objstore *objstore;
    struct bucket *bucket; /* NULL: none was configured, for roles that can do without */
    int concurrency;
};
/* `name` is the component's. The registry outlives it. ERR_INVALID: neither, or both, or a bad configuration. */
MUST_CHECK bool role_bucket_open(struct role_bucket *b, const struct role_bucket_options *o,
                                 struct metric_registry *registry, const char *name,
                                 int concurrency, struct err *err);
void role_bucket_close(struct role_bucket *b); /* no call is under way */
bucket_parallel
    role_bucket_parallel; /* small reads; its arg is the role_bucket: as many threads as `concurrency` says */
bucket_parallel role_workers; /* long jobs; its arg is an int64_t: how many at once */

/* --selector.relabel-config, --selector.relabel-config-file: a list of rules. */
struct role_selector {
    struct arena arena;
    struct yaml_doc doc;
    struct relabel_rule *rules;
    size_t count;
};
MUST_CHECK bool role_selector_read(struct role_selector *s, struct str text, struct str file,
                                   struct err *err);
void role_selector_release(struct role_selector *s); /* fine if it was never read */

#endif
