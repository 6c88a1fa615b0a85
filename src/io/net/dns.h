/* Resolves host names asynchronously, with getaddrinfo on libuv's thread pool.
 *
 * An unresponsive DNS server can block a pool thread for half a minute. Each resolver therefore
 * runs at most DNS_RUNNING_MAX lookups, queues up to DNS_WAITING_MAX and rejects the rest. At its
 * deadline, a lookup fails with ERR_TIMEOUT even if its thread is still blocked.
 *
 * Call these functions on the loop's thread. */
#ifndef TOCSIN_IO_NET_DNS_H
#define TOCSIN_IO_NET_DNS_H

#include "base/err.h"
#include "base/str.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

#include <stddef.h>

#define DNS_RUNNING_MAX   2
#define DNS_WAITING_MAX   1024
#define DNS_ADDRESSES_MAX 256

struct dns;
struct dns *dns_new(struct loop *l);

/* Frees the resolver and drops pending lookups without calling their callbacks. */
void dns_free(struct dns *d);

struct dns_lookup; /* a handle to cancel */

/* Starts a lookup. done receives the addresses with port filled in, or an error such as "lookup
 * nope.example: no such host". It is called exactly once unless the lookup is cancelled, and never
 * synchronously. IP literals bypass the system resolver. */
struct dns_lookup *dns_resolve(struct dns *d, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg);

/* Cancels and frees a lookup whose callback has not been called yet. */
void dns_cancel(struct dns_lookup *l);

#endif
