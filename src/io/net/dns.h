/* Resolves names asynchronously. Every client in the process uses this resolver.
 *
 * Lookups follow /etc/resolv.conf, including its search list, and changes to it apply without a
 * restart. Host names are first looked up in /etc/hosts. Other NSS modules are not consulted.
 * Results are not cached, but concurrent lookups of one name share their queries.
 *
 * A struct dns owns the lookups of one event loop. Call these functions on that loop's thread. Each
 * callback is called exactly once unless its lookup is cancelled, and never synchronously. Its
 * arguments are valid only during the call. */
#ifndef TOCSIN_IO_NET_DNS_H
#define TOCSIN_IO_NET_DNS_H

#include "base/err.h"
#include "base/str.h"
#include "base/url/dns_record.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

#include <stddef.h>

/* The number of distinct names that the process resolves at once. More fail with ERR_LIMIT. */
#define DNS_PENDING_MAX   16384
#define DNS_ADDRESSES_MAX 256

struct dns;
struct dns *dns_new(struct loop *l);

/* Frees the resolver and drops pending lookups without calling their callbacks. Accepts NULL. */
void dns_free(struct dns *d);

struct dns_lookup; /* A handle for dns_cancel(). */

/* Looks up the addresses of a host name or an IP literal. done receives at least one address, with
 * port filled in. Otherwise count is 0 and err is ERR_NOT_FOUND ("lookup nope.example: no such
 * host"), ERR_TIMEOUT, ERR_IO or ERR_LIMIT. */
struct dns_lookup *dns_resolve(struct dns *d, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg);

/* Looks up the records of one type. The search ends at the first name that exists, so done may
 * receive neither records nor an error. ERR_NOT_FOUND means that the servers have denied every name
 * of the search. The other errors are ERR_INVALID for a malformed name and those of dns_resolve(). */
struct dns_lookup *dns_query(struct dns *d, struct str name, enum dns_type type, mono_ms deadline,
                             void (*done)(void *arg, const struct dns_record *records, size_t count,
                                          const struct err *err),
                             void *arg);

/* Cancels and frees a lookup whose callback has not been called yet. */
void dns_cancel(struct dns_lookup *l);

#endif
