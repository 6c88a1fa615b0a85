/* --sandbox: what this server needs, told to io/sandbox/sandbox.h. It writes to the folders that its flags name; logs that the configuration
 * names elsewhere are opened by io/sandbox/file_broker.h. What the kernel lacks is said in the log and done without.
 *
 * Thread: main. */
#ifndef TOCSIN_SERVER_SANDBOX_H
#define TOCSIN_SERVER_SANDBOX_H

#include "server/config/config.h"
#include "server/options/options.h"

/* Before there is a second thread. `load` reads the configuration file anew, in the porter's process. */
void confine_begin(const struct options *o, const struct config *c,
                   bool (*load)(void *arg, struct config **c, struct err *err), void *arg);
/* The file was read again. Both are fine without confine_begin(). */
void confine_reloaded(const struct config *c);
void confine_end(void);

#endif
