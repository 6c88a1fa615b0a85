/* The bucket of --objstore.config-file as a part of the process. The store's blocks go there: shipper/ on a thread of its own, "ship". One that is not
 * there yet neither falls to retention nor is merged into another. And what only the bucket has is looked through, for who reads it back.
 *
 * Thread: main; shipping_holds() any. */
#ifndef TOCSIN_SERVER_PROMETHEUS_SHIPPER_H
#define TOCSIN_SERVER_PROMETHEUS_SHIPPER_H

#include "longterm/storeapi/serve.h"
#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"
#include "server/options/options.h"
#include "tsdb/tsdb.h"

struct shipping;
/* Before the store opens. Without a bucket there is nothing to start, and only somebody else's list of uploads is heeded. With one,
 * a configuration without external labels is refused. */
MUST_CHECK bool shipping_open(const struct process *p, struct shipping **out, struct err *err);
MUST_CHECK bool shipping_start(struct shipping *s, struct err *err);
void shipping_stop(struct shipping *s); /* uploads are cut short */
void shipping_free(struct shipping *s); /* after the store was closed; NULL is fine */

/* The bucket that the flags name, not asked yet; *out is NULL if they name none. With a configuration (may be NULL) that does not say whose samples
 * these are it is an error, too; objstore_free() in any case. */
struct objstore;
MUST_CHECK bool shipping_read(const struct options *o, const struct config *c, struct fs *fs,
                              struct objstore **out, struct err *err);

/* The blocks of the bucket. False: there is none. */
bool shipping_source(struct shipping *s, struct store_source *out);
bool shipping_holds(void *shipping, const struct ulid *u, int level,
                    enum tsdb_end how); /* tsdb_options.is_held */

#endif
