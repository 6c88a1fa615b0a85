/* Maintains the set of StoreAPI endpoints of a querier. A background thread resolves the addresses
 * every --store.sd-dns-interval (see resolver_io.h) and sends each endpoint an Info request every 5
 * seconds.
 *
 * An endpoint that stops responding stays in the set for unhealthy_ms, so that queries report it as
 * missing. The same period applies to a new endpoint that has not responded yet. A strict endpoint
 * always stays.
 *
 * Start and stop the set on the main thread. Snapshots may be used on any thread. Upstream: thanos
 * pkg/query/endpointset.go, pkg/discovery/dns. */
#ifndef TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H
#define TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H

#include "base/clock.h"
#include "io/grpc/grpc_client.h"
#include "longterm/querier/file_sd.h"
#include "longterm/storeapi/messages.h"

struct endpoints_options {
    struct str_list addresses, strict; /* Strict addresses must not have a DNS lookup prefix. */

    /* Further addresses of both kinds, read before each refresh. While a file is invalid, the
     * previous list is kept. */
    struct sd_files files;

    /* If not NULL, supplies the addresses instead of `addresses`. It runs on the background thread
     * and may block. */
    void (*find)(void *find_arg, struct arena *a, struct str_list *out);
    void *find_arg;
    int64_t info_timeout_ms, unhealthy_ms, dns_ms;
    struct grpc_client *client;
    struct tls_client *tls; /* NULL disables TLS. */
};
struct endpoints;

/* Starts the background thread. Returns NULL if the endpoint configuration is invalid or the thread
 * cannot start. */
MUST_CHECK struct endpoints *endpoints_start(const struct endpoints_options *o, struct err *err);

/* Stops the thread and frees the set, which may be NULL. */
void endpoints_stop(struct endpoints *e);

/* Blocks until the first refresh has probed all addresses that could be resolved. */
void endpoints_wait(struct endpoints *e);

struct endpoint {
    struct str address;
    bool strict, known; /* If `known` is set, the endpoint has responded and `info` is valid. */
    bool awaited;       /* The endpoint is not known and was added less than unhealthy_ms ago. */

    /* The times of the last probe and the last success; 0 means never. */
    wall_ms last_probe, last_success;
    wall_ms first_probe; /* The time of the first probe. */
    struct str error;    /* The error of the last probe, or empty. */
    struct store_info info;
};
struct endpoints_view { /* An immutable, reference-counted snapshot of the set. */
    _Atomic uint32_t count;
    struct arena arena;
    struct endpoint *v;
    size_t n;
};

/* Returns the current snapshot, which is never NULL. Release it with endpoints_release(). */
struct endpoints_view *endpoints_acquire(struct endpoints *e);
void endpoints_release(struct endpoints_view *v);

#endif
