/* Sends and receives messages that carry file descriptors over a SOCK_SEQPACKET Unix socket. The
 * functions block if the socket does, and may be called on any thread. */
#ifndef TOCSIN_IO_SANDBOX_FD_PASSING_H
#define TOCSIN_IO_SANDBOX_FD_PASSING_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#define FD_PASSING_MAX 2 /* The most descriptors that one message may carry. */

/* Sends `size` bytes, at least one, with copies of `count` descriptors. The caller still owns the
 * descriptors. Returns false and sets errno on failure. */
bool fd_passing_send(int sock, const void *bytes, size_t size, const int *fds, size_t count);

/* Receives one message of up to `size` bytes and up to `count` descriptors, which the caller owns.
 * Elements of fds for which no descriptor arrived are -1. Returns the length of the message, 0 if
 * the other end is closed, or -1 with errno set. */
ssize_t fd_passing_receive(int sock, void *bytes, size_t size, int *fds, size_t count);

#endif
