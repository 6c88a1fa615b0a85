/* thanos.Query: queries over gRPC, as messages, both ways: a ruler asks, a querier answers.
 * Pure. Thread: any. Upstream: thanos pkg/api/query/querypb/query.proto. */
#ifndef TOCSIN_SERVER_THANOS_QUERY_MESSAGE_H
#define TOCSIN_SERVER_THANOS_QUERY_MESSAGE_H

#include "promql/promql.h"
#include "rules/rules.h"

#define QUERY_INSTANT "/thanos.Query/Query"
#define QUERY_RANGE   "/thanos.Query/QueryRange"

struct query_request {
    bool is_range;
    struct str query;
    int64_t start_s, end_s, step_s;              /* instant: start_s only; 0: now */
    int64_t timeout_s, resolution_s, lookback_s; /* 0: not given */
    struct str_list replica_labels;
    bool dedup, partial;
    size_t batch; /* series in a message; 0: one */
};
/* Borrows from the message. ERR_INVALID: damage, or it asks for some stores or a shard only, which is not done. */
MUST_CHECK bool query_request_read(struct arena *a, bool is_range, struct str message,
                                   struct query_request *out, struct err *err);
void query_request_write(struct buf *out, const struct query_request *q);

/* Calls send with one message after another, until it returns false: warnings, then series. */
void query_result_send(const struct promql_result *r, size_t batch,
                       bool (*send)(void *arg, struct str message), void *arg);

/* What an instant query found; begins empty, and each message adds to it. In the arena. */
struct query_found {
    struct rule_element *v;
    size_t n, capacity;
    struct str_list warnings; /* the first 20 */
};
MUST_CHECK bool query_found_read(struct arena *a, struct str message, struct query_found *out,
                                 struct err *err);

#endif
