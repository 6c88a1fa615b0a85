/* What a crash leaves behind: a last word, and no memory on the disk.
 *
 * Thread: main; crash_let_through() on any. */
#ifndef TOCSIN_IO_OS_CRASH_H
#define TOCSIN_IO_OS_CRASH_H

#include <signal.h>

/* Secrets are all over the heap, libraries' copies included: no core is dumped, and one that is taken regardless has no memory in it. */
void crash_forbid_dumps(void);

/* `last_word` runs in the handler of abort() or of a fault, unless the stack has overflown; then the process dies as it would have. */
void crash_watch(void (*last_word)(void *arg), void *arg);
void crash_unwatch(void);
/* Takes these signals out of a mask: a fault that is blocked kills without a handler. */
void crash_let_through(sigset_t *blocked);

#endif
