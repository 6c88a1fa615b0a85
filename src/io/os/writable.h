/* Whether this process could write somewhere: asked at the start, not when there is something to keep. Nothing is made.
 *
 * Thread: any. */
#ifndef TOCSIN_IO_OS_WRITABLE_H
#define TOCSIN_IO_OS_WRITABLE_H

#include "base/err.h"
#include "base/str.h"

/* Could it make files in the folder? If that is missing: could it make it, and those above? */
MUST_CHECK bool writable_folder(struct str path, struct err *err);

#endif
