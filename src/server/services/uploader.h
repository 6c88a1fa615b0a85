/* The `ship` thread, which runs the shipper (longterm/shipper/shipper.h) for the server, the ruler
 * and the sidecar. It uploads new blocks and tells the TSDB which blocks it still needs.
 *
 * The functions must be called on the main thread unless documented otherwise. */
#ifndef TOCSIN_SERVER_SERVICES_UPLOADER_H
#define TOCSIN_SERVER_SERVICES_UPLOADER_H

#include "longterm/shipper/shipper.h"
#include "tsdb/tsdb.h"

struct bucket_store;

struct uploader_options {
    /* `dir` must outlive the uploader. If `staged` is set, another process may soon delete a new
     * block, so the uploader also watches the directory between its regular rounds. */
    struct shipper_options shipper;

    /* Returns the external labels for new blocks, which may be allocated in the arena. Uploads wait
     * while it returns false. It is called on the uploader's thread. */
    bool (*external_labels)(void *arg, struct arena *a, struct labels *out);
    void *arg;

    /* The store through which this process queries the bucket, or NULL. The uploader refreshes its
     * list of blocks periodically and after uploads. */
    struct bucket_store *store;
};

struct uploader;

/* Creates an uploader and loads the list of uploaded blocks. It starts no thread. */
struct uploader *uploader_new(const struct uploader_options *options);

/* Starts the thread, and fails if it cannot be created. Does nothing if uploader is NULL. */
MUST_CHECK bool uploader_start(struct uploader *uploader, struct err *err);

/* Cancels all current and future operations on the bucket and ends the thread. uploader may be
 * NULL. */
void uploader_stop(struct uploader *uploader);

/* Frees uploader, which may be NULL. Call it after uploader_stop() and after the TSDB is closed. */
void uploader_free(struct uploader *uploader);

/* The tsdb_options.is_held callback, whose argument is the uploader. It holds a block until the
 * block is uploaded. Retention also waits until queries can find the block in the bucket. May be
 * called on any thread. */
bool uploader_holds_block(void *uploader, const struct ulid *id, int level, enum tsdb_end how);

#endif
