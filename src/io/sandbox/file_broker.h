/* A small process that stays outside of the sandbox and opens log files for the one inside. A sandbox cannot be widened, but a reload
 * may name a log anywhere. The porter does not trust who asks: `may_open` runs in its own memory, a copy from the time of its start.
 * It ends with its parent.
 *
 * Thread: start on main before there is another, stop after the last; the rest on any. One in a process. */
#ifndef TOCSIN_IO_SANDBOX_FILE_BROKER_H
#define TOCSIN_IO_SANDBOX_FILE_BROKER_H

#include "base/err.h"
#include "base/str.h"

MUST_CHECK bool porter_start(bool (*may_open)(void *arg, struct str path), void *arg,
                             struct err *err);
void porter_stop(void); /* fine if there is none */

/* A descriptor that appends to the file, which is made if need be. -1 and errno; EACCES if it is not allowed or there is no porter. */
int porter_open(const char *path);

#endif
