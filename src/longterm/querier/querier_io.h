/* All that a set of stores has, as one storage: a query asks them at once, joins what they say, and replicas become one series.
 *
 * A store that fails costs a warning and its part of the answer, or, where the request says so, the answer. So does one that did not even say who it
 * is when it was last asked: nobody waits for that one, unless it is strict.
 *
 * Thread: any; a query asks from its own thread, and waits. Upstream: thanos pkg/query/querier.go, pkg/store/proxy.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_QUERIER_IO_H
#define TOCSIN_LONGTERM_QUERIER_QUERIER_IO_H

#include "longterm/querier/endpoints_io.h"
#include "model/storage/storage.h"

struct view {
    struct endpoints *endpoints;
    struct grpc_client *client;
    struct tls_client *tls;
    int64_t timeout_ms; /* of a question to the stores */
    int64_t silence_ms; /* how long a store may send nothing; 0: any time */
    bool by_interval;   /* how replicas become one (dedup.h); else by penalty */
};
/* What one request wants; borrowed. */
struct view_options {
    struct str_list replica_labels;
    bool dedup;        /* replicas become one; else their labels stay */
    bool partial;      /* stores that fail are warnings */
    bool only_samples; /* whatever function is around a selector; and no exemplars */
    int64_t resolution_ms;
    const struct matchers
        *store_match; /* each over __address__; a store has to match one. NULL: all */
    size_t store_match_count;
    const struct matchers
        *external;       /* stores are chosen by these, not by what is selected; NULL: by that */
    struct label tenant; /* only series that have this label are seen; name empty: all */
    struct str shard;    /* a ShardInfo: only the series of that shard are seen; empty: all */
    unsigned
        aggregates; /* 0: as the function around a selector wants it; else chunks are passed on, not read */
};
/* In the arena; may be opened any number of times. */
struct storage *view_storage(const struct view *v, struct arena *a, const struct view_options *o);

#endif
