/* Runs a callback when the process crashes, and disables core dumps. Call these functions on the
 * main thread unless stated otherwise. */
#ifndef TOCSIN_IO_OS_CRASH_H
#define TOCSIN_IO_OS_CRASH_H

#include <signal.h>

/* Disables core dumps and excludes memory from any dump that is forced. The heap contains secrets,
 * including copies made by libraries. */
void crash_forbid_dumps(void);

/* Calls handler from the signal handler for abort() and faults, except after a stack overflow. The
 * process then terminates as usual. */
void crash_watch(void (*handler)(void *arg), void *arg);

/* Restores the previous signal handlers. */
void crash_unwatch(void);

/* Removes the crash signals from a mask, because a blocked fault kills the process without running
 * the handler. May be called on any thread. */
void crash_unblock_signals(sigset_t *blocked);

#endif
