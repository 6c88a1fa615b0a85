/* Decides whether a network address refers to this server.
 *
 * The decision uses no name resolution, so it never blocks and gives the same result on every
 * reload. A DNS alias of this machine is therefore not recognized. */
#ifndef TOCSIN_SERVER_SERVICES_OWN_ADDRESS_H
#define TOCSIN_SERVER_SERVICES_OWN_ADDRESS_H

#include "base/str.h"

#include <stdbool.h>

/* Returns true if a connection to `address` reaches one of `listeners`.
 *
 * All addresses have the form "host:port", and those of the listeners are bound IP addresses. The
 * host of `address` may be an IP address, "localhost" or `hostname`. Returns false for anything
 * else. May be called on any thread. */
bool own_address_matches(struct str address, struct str_list listeners, struct str hostname);

#endif
