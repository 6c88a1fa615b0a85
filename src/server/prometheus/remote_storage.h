/* Remote read as a part of the process: queries and rules read through one storage, which follows the configuration.
 *
 * Thread: main. */
#ifndef TOCSIN_SERVER_PROMETHEUS_REMOTE_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_REMOTE_STORAGE_H

#include "longterm/remote/reader_io.h"
#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"

/* Whether the far ends of the file could be asked: their TLS files are there. */
MUST_CHECK bool remote_reading_check(const struct config *c, struct err *err);
/* Adds itself to the reload. remote_reader_free() ends it. */
struct remote_reader *remote_reading_start(const struct process *p, struct storage *local,
                                           const _Atomic bool *stop);

#endif
