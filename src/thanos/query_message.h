/* Encodes and decodes the messages of the thanos.Query gRPC service, which rulers call and queriers
 * serve.
 *
 * The functions do no I/O and may be called on any thread. The messages are defined in
 * longterm/storeapi/proto/query.proto. */
#ifndef TOCSIN_THANOS_QUERY_MESSAGE_H
#define TOCSIN_THANOS_QUERY_MESSAGE_H

#include "promql/promql.h"
#include "rules/rules.h"

#define QUERY_INSTANT "/thanos.Query/Query"
#define QUERY_RANGE   "/thanos.Query/QueryRange"

struct query_request {
    bool is_range;
    struct str query;
    int64_t start_s, end_s, step_s; /* An instant query uses only start_s, where 0 means now. */
    int64_t timeout_s, resolution_s, lookback_s; /* 0 selects the querier's default. */
    struct str_list replica_labels;
    bool dedup, partial;
    size_t batch; /* The number of series per message; 0 means one. */
};

/* Decodes a request into the arena. Fails with ERR_INVALID if it is malformed
 * or uses store matchers or sharding, which are unsupported. */
MUST_CHECK bool query_request_read(struct arena *a, bool is_range, struct str message,
                                   struct query_request *out, struct err *err);

/* Appends a QueryRequest or a QueryRangeRequest. */
void query_request_write(struct buf *out, const struct query_request *request);

/* Sends the warnings and then the series, and stops early if `send` returns false. */
void query_result_send(const struct promql_result *result, size_t batch,
                       bool (*send)(void *arg, struct str message), void *arg);

/* The result of an instant query. Zero it, and pass it to query_instant_result_read() for each
 * response message. It is allocated from the arena. */
struct query_instant_result {
    struct rule_element *v;
    size_t n, capacity;
    struct str_list warnings; /* Only the first 20 are kept. */
};
MUST_CHECK bool query_instant_result_read(struct arena *a, struct str message,
                                          struct query_instant_result *out, struct err *err);

#endif
