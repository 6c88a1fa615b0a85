/* Resolves server addresses in the forms that command-line flags accept:
 *
 * - "host:port" is used unchanged.
 * - "dns+host:port" stands for all addresses of the host.
 * - "dnssrv+name" looks up SRV records and then the addresses of their targets.
 * - "dnssrvnoa+name" looks up SRV records and uses the target names.
 *
 * One thread owns the state, and lookups block it. Upstream: thanos pkg/discovery/dns. */
#ifndef TOCSIN_LONGTERM_QUERIER_RESOLVER_IO_H
#define TOCSIN_LONGTERM_QUERIER_RESOLVER_IO_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/metric.h"

struct resolved_address {
    struct str origin;  /* The address as it was given. */
    struct str address; /* One host:port that it resolved to. */
};

struct resolver { /* The results of the last refresh. Zero it before the first use. */
    struct arena arena;
    struct str_list found; /* Distinct host:port values, valid until the next refresh. */

    /* The results of each given address. A host:port appears once for each of its origins. */
    const struct resolved_address *results;
    size_t results_count;
    mono_ms looked_up;
    int64_t timeout_ms;                 /* Of one lookup. 0 means 30 seconds. */
    struct counter *lookups, *failures; /* Borrowed counters; may be NULL. */
    struct loop *loop; /* The loop and its DNS client are created for the first lookup. */
    struct dns *dns;
};
void resolver_deinit(struct resolver *resolver);

/* Resolves the addresses, unless the last refresh was less than every_ms ago. If a lookup fails,
 * the previous results for that address are kept. */
void resolver_refresh(struct resolver *resolver, const struct str_list *addresses,
                      int64_t every_ms);

#endif
