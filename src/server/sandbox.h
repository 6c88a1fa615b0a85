/* The policy of --sandbox for the server. The runtime (lifecycle/runtime.h) applies it.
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

/* Returns the directories that a process with the given components writes to, in the arena. */
struct str_list server_sandbox_dirs(struct arena *a, const struct options *o, bool has_alerts,
                                    bool has_tsdb);

/* Starts the broker. Must be called before the runtime is created. The broker process calls `load`
 * to read the current configuration. Fails if the process cannot be created. */
MUST_CHECK bool server_broker_start(const struct config *c,
                                    bool (*load)(void *arg, struct config **c, struct err *err),
                                    void *arg, struct err *err);

/* Makes the broker read the configuration again after a reload. Does nothing without a sandbox. */
void server_broker_reload(const struct config *c);

/* Stops the broker, if it is running. */
void server_broker_stop(void);

#endif
