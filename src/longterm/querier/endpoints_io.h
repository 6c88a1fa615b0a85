/* Maintains the set of StoreAPI endpoints of a querier. A background thread resolves the addresses
 * every --store.sd-dns-interval (see resolver_io.h) and sends each endpoint an Info request every 5
 * seconds.
 *
 * An endpoint is not queried while its last Info request has failed, unless it is strict. Its
 * labels and time range are remembered while it is configured, so that queries can report that it
 * is missing.
 *
 * A group is one endpoint with several addresses that serve the same data. Each address is
 * probed, and the group is healthy if any of them is.
 *
 * Start and stop the set on the main thread. Snapshots may be used on any thread. Upstream: thanos
 * pkg/query/endpointset.go, pkg/discovery/dns. */
#ifndef TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H
#define TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H

#include "base/clock.h"
#include "base/metric.h"
#include "base/refcount.h"
#include "io/grpc/grpc_client.h"
#include "longterm/querier/file_sd.h"
#include "longterm/querier/selectors.h"

struct endpoints_options {
    struct endpoint_specs specs; /* The endpoints from flags. */
    struct endpoint_tls tls;     /* The TLS settings from flags. */

    /* Further endpoints, read before each refresh. While a file is invalid, the previous list is
     * kept. */
    struct sd_files files;
    int64_t info_timeout_ms, dns_ms;
    const struct relabel_rule *selector; /* --selector.relabel-config */
    size_t selector_count;
    struct grpc_client *client;
    struct counter *dns_lookups, *dns_failures; /* May be NULL. */
};
struct endpoints;

/* Starts the background thread. Returns NULL if the endpoint configuration or a TLS file is
 * invalid, or if the thread cannot start. */
MUST_CHECK struct endpoints *endpoints_start(const struct endpoints_options *options,
                                             struct err *err);

/* Stops the thread and frees the set, which may be NULL. */
void endpoints_stop(struct endpoints *set);

/* Blocks until the first refresh has probed all addresses that could be resolved. */
void endpoints_wait(struct endpoints *set);

struct endpoint {
    struct str address; /* The host:port, or the name of a group. */

    /* The addresses to send a call to, of which one is enough. They are those that passed the last
     * probe. If none did, the list is empty, or for a strict endpoint has all addresses. */
    struct str_list targets;
    struct str authority;   /* See struct grpc_request. */
    struct tls_client *tls; /* NULL disables TLS. The snapshot holds a reference. */
    bool strict, known;     /* If `known` is set, the endpoint has responded and `info` is valid. */

    /* The times of the last probe and the last success; 0 means never. */
    wall_ms last_probe, last_success;
    struct str error;         /* The error of the last probe, or empty. */
    struct store_info info;   /* It has only the label sets that the selector keeps. */
    struct matchers selected; /* The result of selector_filter_spans(). */
};
struct endpoints_view { /* An immutable, reference-counted snapshot of the set. */
    struct refcount refs;
    struct arena arena;
    struct endpoint *v;
    size_t n;
};

/* Returns the current snapshot, which is never NULL. Release it with endpoints_release(). */
struct endpoints_view *endpoints_acquire(struct endpoints *set);
void endpoints_release(struct endpoints_view *view);

/* Returns a number that increases with each call, for choosing the members of groups in turn. */
size_t endpoints_next_rotation(struct endpoints *set);

#endif
