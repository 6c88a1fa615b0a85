/* The addresses of this machine, as HashiCorp's go-sockaddr picks them for Alertmanager's advertise address.
 *
 * Thread: any; reads the kernel's tables at each call. */
#ifndef TOCSIN_IO_NET_NETIF_H
#define TOCSIN_IO_NET_NETIF_H

#include "base/err.h"
#include "base/url/ip.h"

#include <stdbool.h>

/* A private (RFC 6890) address, if possible of the interface that has the default route; GetPrivateIP(). False: none. */
MUST_CHECK bool netif_private_ip(struct ip *ip);
/* The same for addresses that are not private; GetPublicIP(). */
MUST_CHECK bool netif_public_ip(struct ip *ip);
/* Returns true if `ip` is assigned to one of the machine's interfaces. */
bool netif_has_ip(const struct ip *ip);

#endif
