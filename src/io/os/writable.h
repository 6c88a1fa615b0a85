/* Checks that a directory is writable, so that a problem is reported at startup and not at the
 * first write. May be called on any thread. */
#ifndef TOCSIN_IO_OS_WRITABLE_H
#define TOCSIN_IO_OS_WRITABLE_H

#include "base/err.h"
#include "base/str.h"

/* Returns true if the process can create files in path or, if path is missing, in its nearest
 * existing ancestor. Otherwise sets err. Nothing is left on disk. */
MUST_CHECK bool writable_dir(struct str path, struct err *err);

#endif
