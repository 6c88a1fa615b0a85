/* Presents a set of stores as one storage. A query is sent to the stores concurrently, their
 * responses are merged, and replicas are deduplicated.
 *
 * A store that fails causes a warning and a partial response, or an error if the request
 * disables partial responses. A store whose last Info request failed is not queried, unless it
 * is strict. It causes a warning if partial responses are allowed. Otherwise it is omitted, as
 * in Thanos, so that the remaining replicas keep rules working; the request then fails only if
 * no store is left.
 *
 * Queries may run on any thread and block it. Upstream: thanos pkg/query/querier.go,
 * pkg/store/proxy.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_QUERIER_IO_H
#define TOCSIN_LONGTERM_QUERIER_QUERIER_IO_H

#include "longterm/querier/fanout_io.h"
#include "model/storage/storage.h"

struct view {
    struct endpoints *endpoints;
    struct grpc_client *client;
    int64_t timeout_ms;      /* The timeout of a request to the stores. */
    int64_t idle_timeout_ms; /* How long a store may send nothing; 0 means no limit. */
    bool by_interval;        /* Deduplicate by interval instead of by penalty (see dedup.h). */
    struct labels selector_labels; /* See selectors.h. */
    bool exemplars_abort; /* A failed store fails an exemplar query instead of causing a warning. */
};

/* The options of one request. Strings and lists are borrowed. */
struct view_options {
    struct str_list replica_labels;
    bool dedup;   /* Merge replicas. If false, the replica labels are kept. */
    bool partial; /* A failed store causes a warning instead of an error. */
    int64_t resolution_ms;

    /* A select only prepares its request. Reading the first series of any set sends the requests of
     * all queriers of this storage at once. Those queriers must be closed together. */
    bool batches_selects;

    /* Matcher sets on __address__, of which a store must match one. NULL selects all stores. */
    const struct matchers *store_match;
    size_t store_match_count;

    struct label tenant; /* Only series with this label are visible, unless its name is empty. */

    struct store_shard shard; /* Only the series of this shard are visible. */

    /* If 0, the function around a selector determines the aggregates. Otherwise, these aggregates
     * are requested and the chunks are forwarded without decoding. */
    unsigned aggregates;
};

/* Returns the state for the calls of one request, which allocates from the arena. */
struct fanout view_fanout(const struct view *view, struct arena *arena);

/* Returns a storage that is allocated from the arena and may be opened any number of times. */
struct storage *view_storage(const struct view *view, struct arena *arena,
                             const struct view_options *options);

#endif
