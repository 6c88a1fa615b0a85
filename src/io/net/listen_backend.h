/* Creates listening sockets from Go-style network addresses. The caller owns the returned
 * descriptors. */
#ifndef TOCSIN_IO_NET_LISTEN_BACKEND_H
#define TOCSIN_IO_NET_LISTEN_BACKEND_H

#include "base/err.h"
#include "base/str.h"
#include "io/net/addr.h"

/* Listens on "host:port"; an empty host means both IP families. Returns -1 on failure, with an
 * error such as "listen tcp <address>: bind: address already in use". */
int listen_tcp(struct str address, struct err *err);

/* Works like listen_tcp() for a resolved address. */
int listen_tcp_addr(const struct addr *address, struct err *err);

#endif
