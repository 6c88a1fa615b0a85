/* Resolves names asynchronously. Every client in the process uses this resolver.
 *
 * Lookups use the C library's resolver on pools of threads. Concurrent lookups of one name share
 * their queries. internals/connections.md says when an earlier result is used again.
 *
 * A struct dns owns the lookups of one event loop. Call these functions on that loop's thread. Each
 * callback is called exactly once unless its lookup is cancelled, and never synchronously. Its
 * arguments are valid only during the call. */
#ifndef TOCSIN_IO_NET_DNS_H
#define TOCSIN_IO_NET_DNS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"
#include "base/url/dns_record.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

#include <stddef.h>

/* The number of distinct names that can wait in one pool. More fail with ERR_LIMIT. */
#define DNS_NAMES_MAX     16384
#define DNS_WORKERS_MAX   96 /* The threads of one pool. */
#define DNS_ADDRESSES_MAX 256

/* Lookups in one pool never wait for those in another. */
enum dns_pool { DNS_POOL_GENERAL, DNS_POOL_ALERTING, DNS_POOL_SCRAPING, DNS_POOLS };

struct dns;

/* Creates a resolver on the loop, which must outlive it. */
struct dns *dns_new(struct loop *loop, enum dns_pool pool);

/* Frees the resolver and drops pending lookups without calling their callbacks. Accepts NULL. */
void dns_free(struct dns *dns);

struct dns_lookup; /* A handle for dns_cancel(). */

/* Looks up the addresses of a host name or an IP literal. done receives at least one address, with
 * port filled in. Otherwise count is 0 and err is ERR_NOT_FOUND ("lookup nope.example: no such
 * host"), ERR_TIMEOUT, ERR_IO or ERR_LIMIT. */
struct dns_lookup *dns_resolve(struct dns *dns, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg);

/* Looks up a TCP service name such as "submission". done receives one address, of which only the
 * port has a meaning. Otherwise count is 0 and err is ERR_NOT_FOUND or ERR_LIMIT. */
struct dns_lookup *dns_resolve_service(struct dns *dns, struct str name,
                                       void (*done)(void *arg, const struct addr *addrs,
                                                    size_t count, const struct err *err),
                                       void *arg);

/* Looks up the records of one type. The search ends at the first name that exists, so done may
 * receive neither records nor an error. ERR_NOT_FOUND means that the servers have denied every name
 * of the search. The other errors are ERR_INVALID for a malformed name and those of
 * dns_resolve(). */
struct dns_lookup *dns_query(struct dns *dns, struct str name, enum dns_type type, mono_ms deadline,
                             void (*done)(void *arg, const struct dns_record *records, size_t count,
                                          const struct err *err),
                             void *arg);

/* Cancels and frees a lookup whose callback has not been called yet. */
void dns_cancel(struct dns_lookup *lookup);

/* Returns the ASCII form of a UTF-8 host name (UTS #46) in the arena, or host itself if it is ASCII
 * or cannot be converted. May be called on any thread. */
struct str dns_ascii_name(struct arena *arena, struct str host);

/* Starts a permanent thread that serves a pool while no other thread can be created. Returns false
 * and sets err if that fails. May be called on any thread. */
MUST_CHECK bool dns_start_standby(enum dns_pool pool, struct err *err);

#endif
