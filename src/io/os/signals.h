/* Delivers SIGHUP, SIGINT, SIGTERM and SIGQUIT to a callback on an event loop, and reaps orphans
 * after SIGCHLD. Except for signals_block(), call these functions on the loop's thread. */
#ifndef TOCSIN_IO_OS_SIGNALS_H
#define TOCSIN_IO_OS_SIGNALS_H

#include "base/err.h"
#include "io/os/loop.h"

#include <stdbool.h>

/* Blocks these signals. Call it in main() before any thread starts, so that all threads inherit
 * the mask. */
void signals_block(void);
struct signals;

/* Calls caught for each signal until signals_free(). Returns NULL and sets err on failure. */
struct signals *signals_new(struct loop *loop, void (*caught)(void *arg, int signo), void *arg,
                            struct err *err);
void signals_free(struct signals *signals);

#endif
