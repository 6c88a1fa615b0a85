/* Sends a Rules, Targets, Metadata or Exemplars request to all healthy stores concurrently. A
 * store that fails produces a warning.
 *
 * The functions may be called on any thread and block until the responses arrive. Upstream: thanos
 * pkg/rules/proxy.go, targets/proxy.go, metadata/proxy.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H
#define TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H

#include "longterm/querier/querier_io.h"
#include "longterm/storeapi/metadata_apis.h"

struct view_api_result {
    /* The RuleGroup, TargetDiscovery, MetricMetadata or ExemplarData messages of all stores. */
    ProtobufCMessage **v;
    size_t n;
    struct str_list warnings;
};

/* Sends the request, whose type must belong to the API `api`, and returns the responses in the
 * arena of the fanout. Fails if the request is interrupted. */
MUST_CHECK bool view_api_request(const struct view *view, struct fanout *fanout,
                                 enum metadata_api api, const ProtobufCMessage *request,
                                 struct view_api_result *out, struct err *err);

#endif
