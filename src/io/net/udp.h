/* A bound UDP socket that sends and receives datagrams. Call these functions on the loop's thread.
 */
#ifndef TOCSIN_IO_NET_UDP_H
#define TOCSIN_IO_NET_UDP_H

#include "base/err.h"
#include "base/str.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

#include <stdbool.h>

#define UDP_PACKET_BYTES_MAX 65536

struct udp;

/* Binds a socket; port 0 selects a free port. Requests a receive buffer of receive_bytes (0 for the
 * default), halving the size until the kernel grants it. packet receives each non-empty datagram,
 * whose bytes are valid only during the call. Returns NULL on failure. */
struct udp *udp_open(struct loop *loop, const struct addr *bind, int receive_bytes,
                     void (*packet)(void *arg, const struct addr *from, struct str bytes),
                     void *arg, struct err *err);

/* Closes and frees the socket, which may be NULL. May be called from the packet callback. */
void udp_close(struct udp *udp);

/* Returns the bound address, including the assigned port. */
const struct addr *udp_address(const struct udp *udp);

/* Sends one datagram. If the send buffer is full, the datagram is dropped and err is
 * ERR_UNAVAILABLE. Error texts have the form "write udp 0.0.0.0:9094->10.0.0.1:9094: ...". */
MUST_CHECK bool udp_send(struct udp *udp, const struct addr *to, struct str bytes, struct err *err);

#endif
