/* The file broker is a small child process that stays outside the sandbox and opens log files for
 * the sandboxed process. It is needed because a reload can name a log file in any directory, while
 * a sandbox cannot be widened. The broker exits with its parent.
 *
 * A process has at most one broker. Start it on the main thread before other threads exist, and
 * stop it after they have exited. */
#ifndef TOCSIN_IO_SANDBOX_FILE_BROKER_H
#define TOCSIN_IO_SANDBOX_FILE_BROKER_H

#include "base/err.h"
#include "base/str.h"

/* Forks the broker. The broker does not trust its client: it checks each path with may_open, which
 * runs on a copy of the memory at the time of the fork. Returns false and sets err if socketpair or
 * fork fails. */
MUST_CHECK bool file_broker_start(bool (*may_open)(void *arg, struct str path), void *arg,
                                  struct err *err);

/* Stops the broker, if there is one, and waits for it to exit. */
void file_broker_stop(void);

/* Opens path for appending and creates the file if necessary. The caller owns the descriptor.
 * Returns -1 and sets errno on failure; EACCES also means that the path is not allowed or no broker
 * is running. May be called on any thread. */
int file_broker_open(const char *path);

#endif
