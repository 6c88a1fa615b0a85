/* Remote read, the asking side: a storage that reads from the one here and from all entries of remote_read as one. A remote that fails
 * costs a warning and its part of the answer.
 *
 * A query asks from its own thread, and waits. Thread: any for the storage; apply on one at a time. Upstream: storage/remote/read.go, client.go. */
#ifndef TOCSIN_LONGTERM_REMOTE_READER_IO_H
#define TOCSIN_LONGTERM_REMOTE_READER_IO_H

#include "base/clock.h"
#include "longterm/remote/remote_config.h"
#include "model/storage/storage.h"

struct remote_reader;
struct remote_reader_options {
    struct storage *local;
    int64_t
        margin_ms; /* so long after its oldest sample the store here may lack series that others have */
    struct str user_agent;
    const _Atomic bool *stop; /* once it is true, queries that wait for a remote fail */
    void (*retain)(void *owner);
    void (*release)(void *owner);
};
struct remote_reader *remote_reader_new(const struct remote_reader_options *o);
void remote_reader_free(struct remote_reader *r); /* no querier is open; NULL is fine */
struct storage *remote_reader_storage(struct remote_reader *r); /* writes go to the one here */
/* The entries are borrowed from `owner`, of which references are taken. Queriers that are open keep what they have. */
void remote_reader_apply(struct remote_reader *r, const struct remote_read_config *v, size_t n,
                         struct labels external, void *owner);

#endif
