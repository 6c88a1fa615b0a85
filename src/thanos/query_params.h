/* Parses the HTTP parameters that Thanos adds to the Prometheus API: dedup, replicaLabels[],
 * partial_response, max_source_resolution, storeMatch[] and shard_info. The functions do no I/O.
 * Upstream: thanos pkg/api/query/v1.go. */
#ifndef TOCSIN_THANOS_QUERY_PARAMS_H
#define TOCSIN_THANOS_QUERY_PARAMS_H

#include "io/http/message.h"
#include "longterm/querier/querier_io.h"

struct query_defaults {
    struct str_list replica_labels;
    bool partial, auto_downsampling;
    int64_t instant_resolution_ms;
};

/* Parses the parameters into *out, allocating from the arena. step_ms is 0 unless the request is a
 * range query. The caller must release the matchers in out->store_match, even after a failure.
 * Fails with ERR_INVALID if a parameter is invalid. */
MUST_CHECK bool query_params_read(const struct http_params *params,
                                  const struct query_defaults *defaults, int64_t step_ms,
                                  struct arena *a, struct view_options *out, struct err *err);

/* Returns a lookback delta that is long enough to find a point at the given resolution. */
int64_t query_params_lookback(int64_t lookback_ms, int64_t resolution_ms);

/* Parses selectors under one shared limit for their regular expressions. *count must be 0
 * initially, and becomes the number of sets that the caller must release, even after a failure. */
MUST_CHECK bool query_params_selectors(struct arena *a, struct str_list texts,
                                       struct matchers *sets, size_t *count, struct err *err);

#endif
