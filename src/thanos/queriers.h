/* Sends the instant queries of a ruler to its queriers, over HTTP or gRPC. Queriers are used in
 * round-robin order, and a failed query is retried on the next one.
 *
 * Queries may run on any thread and block it. Upstream: thanos cmd/thanos/rule.go
 * (queryFuncCreator), pkg/promclient. */
#ifndef TOCSIN_THANOS_QUERIERS_H
#define TOCSIN_THANOS_QUERIERS_H

#include "base/metric.h"
#include "rules/rules.h"
#include "thanos/ruler_config.h"

struct http_blocking;
struct queriers_options {
    struct ruler_peers_list peers; /* Everything that the options point to must outlive the set. */
    struct http_blocking *client;
    bool use_get;                /* Use GET instead of POST. */
    bool only_prometheus_params; /* Omit the parameters that are specific to Thanos. */
    int64_t dns_ms;              /* The interval between DNS lookups. */
    int64_t timeout_ms;          /* The timeout of one request to one querier. */
    const _Atomic bool *stop;    /* Setting it cancels the requests in progress. */
    struct metric_registry *registry;
};
struct queriers;

/* Creates the set and registers its metrics, on the main thread. Returns NULL with err if the HTTP
 * client settings of an entry are unusable. */
MUST_CHECK struct queriers *queriers_new(const struct queriers_options *options, struct err *err);

/* Frees the set, which may be NULL. */
void queriers_free(struct queriers *queriers);

/* Runs a query for the rule engine. Fails with ERR_UNAVAILABLE if no querier returned a result, or
 * with ERR_CANCELLED. */
bool queriers_query(void *queriers, struct arena *a, const struct rule_remote_query *query,
                    struct rule_elements *out, struct err *err);

#endif
