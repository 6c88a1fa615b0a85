/* The queriers that a ruler asks: instant queries over their HTTP API or gRPC, by turns; one that fails is made up for by the next.
 *
 * Thread: any, which waits. Upstream: thanos cmd/thanos/rule.go (queryFuncCreator), pkg/promclient. */
#ifndef TOCSIN_SERVER_THANOS_QUERIERS_H
#define TOCSIN_SERVER_THANOS_QUERIERS_H

#include "base/metric.h"
#include "rules/rules.h"
#include "server/thanos/ruler_config.h"

struct http_blocking;
struct queriers_options {
    struct ruler_peers_list peers; /* outlive it, as all here */
    struct http_blocking *line;
    bool get;                         /* GET, else POST */
    bool plain;                       /* without what only Thanos's API knows */
    int64_t dns_ms;                   /* names are looked up again */
    int64_t timeout_ms;               /* of one question to one of them */
    const _Atomic bool *stop;         /* true: what is under way ends */
    struct metric_registry *registry; /* outlives it */
};
struct queriers;
MUST_CHECK struct queriers *queriers_new(const struct queriers_options *o, struct err *err);
void queriers_free(struct queriers *q); /* NULL is fine */

/* rule_world.ask; ERR_UNAVAILABLE: none has answered. */
bool queriers_ask(void *queriers, struct arena *a, const struct rule_question *q,
                  struct rule_elements *out, struct err *err);

#endif
