/* Addresses of servers as command lines give them: "host:port", "dns+host:port" (all its addresses), "dnssrv+name" (SRV, then addresses),
 * "dnssrvnoa+name" (SRV, names as they are).
 *
 * Thread: one owner, which waits for answers. Upstream: thanos pkg/discovery/dns. */
#ifndef TOCSIN_LONGTERM_QUERIER_RESOLVER_IO_H
#define TOCSIN_LONGTERM_QUERIER_RESOLVER_IO_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/metric.h"

struct names { /* zeroed at first */
    struct arena arena;
    struct str_list found;     /* host:port, each once; valid until the next refresh */
    const struct str *origins; /* of each: the address that it was found by */
    mono_ms looked_up;
    struct counter *lookups, *failures; /* the owner's; NULL: nobody counts */
};
void names_deinit(struct names *names);
/* Looks them up unless that was less than every_ms ago. While one cannot be looked up, what it stood for stays. */
void names_refresh(struct names *names, const struct str_list *addresses, int64_t every_ms);

#endif
