/* Applies --sandbox to the server, using io/sandbox/sandbox.h.
 *
 * The server may write only to the directories that its flags name. Log files that the
 * configuration places elsewhere are opened by the file broker (io/sandbox/file_broker.h). If the
 * kernel lacks a mechanism, the server logs a warning and runs without it.
 *
 * The functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_SANDBOX_H
#define TOCSIN_SERVER_SANDBOX_H

#include "server/config/config.h"
#include "server/options/options.h"

/* Starts the file broker and enters the sandbox. Must be called before a second thread exists. The
 * broker process calls `load` to read the current configuration. */
void server_sandbox_start(const struct options *o, const struct config *c,
                          bool (*load)(void *arg, struct config **c, struct err *err), void *arg);

/* Makes the file broker read the configuration again after a reload. Does nothing without a
 * sandbox. */
void server_sandbox_reload(const struct config *c);

/* Stops the file broker, if it is running. */
void server_sandbox_stop(void);

#endif
