/* Opens the bucket of a role from --objstore.config or --objstore.config-file, and reads the
 * relabeling rules that select its blocks.
 *
 * The functions run on the main thread, except for the two bucket_parallel callbacks. */
#ifndef TOCSIN_THANOS_ROLE_BUCKET_H
#define TOCSIN_THANOS_ROLE_BUCKET_H

#include "base/yaml/doc.h"
#include "longterm/block/bucketblocks.h"
#include "thanos/role.h"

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
    struct bucket *bucket; /* NULL if the role runs without a bucket. */
    int concurrency;
};

/* Opens the bucket and registers its metrics under the component name `name`. The registry must
 * outlive it. Fails with ERR_INVALID unless exactly one flag supplies a valid configuration. */
MUST_CHECK bool role_bucket_open(struct role_bucket *bucket,
                                 const struct role_bucket_options *options,
                                 struct metric_registry *registry, const char *name,
                                 int concurrency, struct err *err);

/* Returns the directory of a FILESYSTEM bucket, for the sandbox. The result is empty for other
 * types and if no bucket is open. */
struct str role_bucket_dir(const struct role_bucket *bucket);

/* Closes the bucket. No call on it may be in progress. */
void role_bucket_close(struct role_bucket *bucket);

/* Runs small reads on up to `concurrency` threads. Its argument is the struct role_bucket. */
bucket_parallel role_bucket_parallel;

/* Runs long jobs. Its argument points to an int64_t that limits their concurrency. */
bucket_parallel role_workers;

/* --selector.relabel-config, --selector.relabel-config-file: a list of rules. */
struct role_selector {
    struct arena arena;
    struct yaml_doc doc;
    struct relabel_rule *rules;
    size_t count;
};

/* Parses the rules from the value of one of the two flags. The caller releases the selector, even
 * after a failure. */
MUST_CHECK bool role_selector_read(struct role_selector *selector, struct str text, struct str file,
                                   struct err *err);

/* Frees the selector, which may also be merely zeroed. */
void role_selector_release(struct role_selector *selector);

#endif
