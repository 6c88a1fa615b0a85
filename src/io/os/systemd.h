/* What a service manager and the system's limits offer: readiness messages, inherited sockets, file descriptors.
 *
 * Thread: main. */
#ifndef TOCSIN_IO_OS_SYSTEMD_H
#define TOCSIN_IO_OS_SYSTEMD_H

#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* First thing in a program, what Go's runtime does for upstream: a standard descriptor that is closed becomes /dev/null, signals
 * that mean nothing here are ignored, and the soft limit of open files is raised to the hard one. */
void service_begin(void);
/* One datagram to $NOTIFY_SOCKET ("READY=1", "STOPPING=1", "RELOADING=1\nMONOTONIC_USEC=…"). False if there is no manager. */
bool service_notify(struct str message);
/* Within what time the service manager wants to hear "WATCHDOG=1" (WatchdogSec); 0: it does not. */
int64_t service_watchdog_ms(void);
/* Sockets handed over by LISTEN_FDS/LISTEN_PID: the first descriptor in *fd, their number returned (0: none). They get
 * O_CLOEXEC. */
size_t service_listen_fds(int *fd);
uint64_t service_files_limit(void);
/* Are `n` descriptors free among the lowest `share` 256ths of the limit? The kernel gives the lowest: who asks first holds no more. Any thread. */
bool service_files_free(unsigned n, unsigned share);
/* Error: the limit of open files leaves too few to answer a request. For the end of a start. */
MUST_CHECK bool service_has_files_left(struct err *err);

#endif
