/* Sends a Rules, Targets, Metadata or Exemplars request to all stores concurrently. A store that
 * fails produces a warning.
 *
 * The functions may be called on any thread and block until the responses arrive. Upstream: thanos
 * pkg/rules/proxy.go, targets/proxy.go, metadata/proxy.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H
#define TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H

#include "longterm/querier/querier_io.h"
#include "longterm/storeapi/metadata_apis.h"

struct view_api_result {
    /* The encoded rule groups, targets, metadata or exemplars from the responses. */
    struct str *v;
    size_t n;
    struct str_list warnings;
    struct grpc_request *calls; /* The calls, which own the bytes that `v` points to. */
    size_t calls_count;
};

/* Sends the encoded request `message` and collects the responses in *out. They are valid until the
 * arena is freed or view_api_result_deinit() is called. */
void view_api_request(const struct view *v, struct arena *a, enum metadata_api t,
                      struct str message, struct view_api_result *out);
void view_api_result_deinit(struct view_api_result *t);

#endif
