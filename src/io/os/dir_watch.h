/* Told of every change in a folder: files made, written, renamed, removed. Not of those below its folders. Thread: the loop's. */
#ifndef TOCSIN_IO_OS_DIR_WATCH_H
#define TOCSIN_IO_OS_DIR_WATCH_H

#include "base/err.h"
#include "base/str.h"
#include "io/os/loop.h"

struct folder_watch;
/* NULL with err: the folder is not there, or the system watches too many already. `changed` is never called from within. */
struct folder_watch *folder_watch_new(struct loop *l, struct str folder, void (*changed)(void *arg),
                                      void *arg, struct err *err);
void folder_watch_free(struct folder_watch *w); /* `changed` is not called again; NULL is fine */

#endif
