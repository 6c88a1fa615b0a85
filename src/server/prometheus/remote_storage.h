/* Connects remote read to the configuration. Queries and rules read through one reader, which
 * follows reloads. The functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_PROMETHEUS_REMOTE_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_REMOTE_STORAGE_H

#include "remote/reader_io.h"
#include "server/runtime/process.h"
#include "server/runtime/reload.h"

/* Fails if the TLS files of a remote_read entry are unusable. */
MUST_CHECK bool remote_storage_check(const struct config *config, struct err *err);

/* Creates the reader and registers it for reloads. The caller frees it with remote_reader_free().
 */
struct remote_reader *remote_storage_start(const struct process *process, const _Atomic bool *stop);

#endif
