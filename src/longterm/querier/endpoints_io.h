/* Whom a querier asks: addresses (resolver_io.h), looked up again every --store.sd-dns-interval, and what each says of itself, asked every 5 seconds.
 *
 * One that was there and does not answer is still asked, so that its absence is told, until it was away for unhealthy_ms; a strict one always.
 *
 * One that has not answered yet is missed for as long.
 *
 * Thread: start and stop on main; views any. Upstream: thanos pkg/query/endpointset.go, pkg/discovery/dns. */
#ifndef TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H
#define TOCSIN_LONGTERM_QUERIER_ENDPOINTS_IO_H

#include "base/clock.h"
#include "io/grpc/grpc_client.h"
#include "longterm/querier/file_sd.h"
#include "longterm/storeapi/messages.h"

struct endpoints_options {
    struct str_list addresses, strict; /* strict ones may not have a scheme */
    struct listed_files
        files; /* more of both, read before each round; while one is broken, what was listed stays */
    void (*find)(
        void *find_arg, struct arena *a,
        struct str_list *out); /* in place of `addresses`, on a thread that may wait; NULL: those */
    void *find_arg;
    int64_t info_timeout_ms, unhealthy_ms, dns_ms;
    struct grpc_client *client;
    struct tls_client *tls; /* NULL: plain */
};
struct endpoints;
MUST_CHECK struct endpoints *endpoints_start(const struct endpoints_options *o, struct err *err);
void endpoints_stop(struct endpoints *e); /* NULL is fine */

/* Returns when all have been asked once, as far as their names are known. */
void endpoints_wait(struct endpoints *e);

struct endpoint {
    struct str address;
    bool strict, known;      /* known: it has answered, `info` is what it said */
    bool awaited;            /* not known, yet: it was named less than unhealthy_ms ago */
    wall_ms asked, answered; /* 0: never */
    wall_ms first;           /* asked */
    struct str error;        /* of the last question; empty: none */
    struct store_info info;
};
struct endpoints_view { /* immutable, counted */
    _Atomic uint32_t count;
    struct arena arena;
    struct endpoint *v;
    size_t n;
};
struct endpoints_view *endpoints_take(struct endpoints *e); /* never NULL */
void endpoints_release(struct endpoints_view *v);

#endif
