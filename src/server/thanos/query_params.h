/* What a request to a querier says beside Prometheus's own parameters: dedup, replicaLabels[], partial_response, max_source_resolution, storeMatch[],
 * shard_info. Pure. Upstream: thanos pkg/api/query/v1.go. */
#ifndef TOCSIN_SERVER_THANOS_QUERY_PARAMS_H
#define TOCSIN_SERVER_THANOS_QUERY_PARAMS_H

#include "io/http/message.h"
#include "longterm/querier/querier_io.h"

struct query_defaults {
    struct str_list replica_labels;
    bool partial, auto_downsampling;
    int64_t instant_resolution_ms;
};
/* step_ms 0: an instant query, or none. Lists are in the arena; out->store_match has matchers to be released, also after a failure.
 * ERR_INVALID names the parameter. */
MUST_CHECK bool query_params_read(const struct http_params *ps, const struct query_defaults *d,
                                  int64_t step_ms, struct arena *a, struct view_options *out,
                                  struct err *err);
/* Coarse chunks have few points: a query has to look back far enough to find one. */
int64_t query_lookback(int64_t lookback_ms, int64_t resolution_ms);

/* The selectors of one parameter, bounded together. *count, 0 at first, says how many sets have to be released, after a failure too. */
MUST_CHECK bool query_params_selectors(struct arena *a, struct str_list texts,
                                       struct matchers *sets, size_t *count, struct err *err);

#endif
