/* Creates a bucket from objstore.yml, the Thanos format that --objstore.config-file also uses. The
 * file has a type, a type-specific config and a prefix. $(NAME) is replaced by an environment
 * variable. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_OBJSTORE_CONFIG_H
#define TOCSIN_LONGTERM_OBJSTORE_OBJSTORE_CONFIG_H

#include "longterm/objstore/bucket.h"

struct objstore;

/* Parses text and creates the bucket without sending any request. Returns NULL with ERR_INVALID if
 * the configuration is invalid or references an unset variable. fs must outlive the result. */
struct objstore *objstore_open(struct str text, struct str (*environment)(const char *name),
                               struct fs *fs, struct str user_agent, struct err *err);
struct bucket *objstore_bucket(struct objstore *store);

/* Returns the name of the bucket, container or directory, for use in metrics. */
struct str objstore_name(const struct objstore *store);

/* Returns the directory of a FILESYSTEM bucket, and an empty string for other types. */
struct str objstore_dir(const struct objstore *store);

/* Frees store and its bucket. store may be NULL. */
void objstore_free(struct objstore *store);

/* Appends text to out with each $(NAME) expanded, as Thanos does in its configuration files. Fails
 * with ERR_INVALID if environment returns a string whose p is NULL. */
MUST_CHECK bool objstore_expand(struct str text, struct str (*environment)(const char *name),
                                struct buf *out, struct err *err);

#endif
