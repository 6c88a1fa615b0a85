/* What one remote says to remote read, as a querier. The protocol has series only: names, values, exemplars and metadata come out empty.
 *
 * Each selection is one request, whose answer is held in memory whole. Thread: any, which waits. Upstream: storage/remote/client.go. */
#ifndef TOCSIN_LONGTERM_REMOTE_QUERIER_IO_H
#define TOCSIN_LONGTERM_REMOTE_QUERIER_IO_H

#include "longterm/remote/remote_config.h"
#include "model/storage/storage.h"

#include <stdatomic.h>

struct http_blocking;
struct remote_querier_options {
    struct http_blocking *http;
    const struct remote_read_config *config;
    struct labels
        external; /* asked for, and removed from the answer, if the configuration says so */
    const _Atomic bool *stop;    /* NULL: nothing cuts a request short but its time */
    void (*closed)(void *owner); /* may be NULL */
    void *owner;
};
/* In the arena; what the options point at outlives it. */
struct querier *remote_querier(struct arena *a, const struct remote_querier_options *o,
                               int64_t mint, int64_t maxt);

#endif
