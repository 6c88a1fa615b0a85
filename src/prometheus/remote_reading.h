/* Remote read as a part of the process: queries and rules read through one storage, which follows the configuration.
 *
 * Thread: main. */
#ifndef TOCSIN_PROMETHEUS_REMOTE_READING_H
#define TOCSIN_PROMETHEUS_REMOTE_READING_H

#include "process/process.h"
#include "process/reload.h"
#include "remote/reader_io.h"

/* Whether the far ends of the file could be asked: their TLS files are there. */
MUST_CHECK bool remote_reading_check(const struct config *c, struct err *err);
/* Adds itself to the reload. remote_reader_free() ends it. */
struct remote_reader *remote_reading_start(const struct process *p, struct storage *local,
                                           const _Atomic bool *stop);

#endif
