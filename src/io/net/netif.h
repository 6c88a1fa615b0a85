/* Selects an address of this machine as HashiCorp's go-sockaddr does for Alertmanager's advertise
 * address. Each call reads the kernel's tables and may be made on any thread. */
#ifndef TOCSIN_IO_NET_NETIF_H
#define TOCSIN_IO_NET_NETIF_H

#include "base/err.h"
#include "base/url/ip.h"

#include <stdbool.h>

/* Finds a private (RFC 6890) address, preferring the interface of the default route, like
 * GetPrivateIP(). Returns false if there is none. */
MUST_CHECK bool netif_private_ip(struct ip *ip);

/* Finds a public address in the same way, like GetPublicIP(). */
MUST_CHECK bool netif_public_ip(struct ip *ip);
/* Returns true if `ip` is assigned to one of the machine's interfaces. */
bool netif_has_ip(const struct ip *ip);

#endif
