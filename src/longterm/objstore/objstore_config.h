/* objstore.yml, which Thanos's roles and the server's --objstore.config-file read: type, config of that type, prefix. $(NAME) in the
 * text is taken from the environment. Upstream: objstore client/factory.go. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_OBJSTORE_CONFIG_H
#define TOCSIN_LONGTERM_OBJSTORE_OBJSTORE_CONFIG_H

#include "longterm/objstore/bucket.h"

struct objstore;
/* Reads the text and makes the bucket; nothing is asked yet. ERR_INVALID says what is wrong, with its line. `environment` gives "" for
 * what is not set, which is an error. The fs outlives it. */
struct objstore *objstore_open(struct str text, struct str (*environment)(const char *name),
                               struct fs *fs, struct str user_agent, struct err *err);
struct bucket *objstore_bucket(struct objstore *o);
struct str objstore_name(
    const struct objstore
        *o); /* of the bucket, for metrics: its own, the container's, or the folder */
struct str objstore_folder(const struct objstore *o); /* empty: the bucket is no folder */
void objstore_free(struct objstore *o);               /* and its bucket; NULL is fine */

/* $(NAME) in a text, as Kubernetes writes it and Thanos reads it in all its files. ERR_INVALID: it is not set (p is NULL). */
MUST_CHECK bool objstore_expand(struct str text, struct str (*environment)(const char *name),
                                struct buf *out, struct err *err);

#endif
