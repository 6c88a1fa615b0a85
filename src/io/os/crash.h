/* Controls what happens when the process crashes. */
#ifndef TOCSIN_IO_OS_CRASH_H
#define TOCSIN_IO_OS_CRASH_H

#include <signal.h>

/* Disables core dumps and excludes memory from any dump that is forced. The heap contains secrets,
 * including copies made by libraries. */
void crash_forbid_dumps(void);

/* Removes the crash signals from a mask, because a blocked fault kills the process without running
 * a sanitizer's handler. May be called on any thread. */
void crash_unblock_signals(sigset_t *blocked);

#endif
