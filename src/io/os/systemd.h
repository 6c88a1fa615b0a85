/* Integration with systemd (readiness, watchdog and socket activation).
 *
 * Call these functions on the main thread. */
#ifndef TOCSIN_IO_OS_SYSTEMD_H
#define TOCSIN_IO_OS_SYSTEMD_H

#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Prepares the process as the Go runtime does: opens /dev/null on closed standard descriptors,
 * ignores unused signals and raises the soft limit on open files to the hard limit. Call it first
 * in main(). */
void systemd_process_init(void);

/* Sends a message such as "READY=1" to $NOTIFY_SOCKET. Returns false if there is no service manager
 * or sending fails. */
bool systemd_notify(struct str message);

/* Returns the interval within which systemd expects "WATCHDOG=1" (WatchdogSec), or 0 if the
 * watchdog is disabled. */
int64_t systemd_watchdog_ms(void);

/* Returns the number of sockets passed through LISTEN_FDS and LISTEN_PID, and sets *fd to the
 * first. The descriptors are consecutive and are marked close-on-exec. */
size_t systemd_listen_fds(int *fd);

#endif
