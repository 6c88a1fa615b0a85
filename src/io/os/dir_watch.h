/* Reports when files in a directory are created, written, renamed or removed. Subdirectories are
 * not watched. Call these functions on the loop's thread. */
#ifndef TOCSIN_IO_OS_DIR_WATCH_H
#define TOCSIN_IO_OS_DIR_WATCH_H

#include "base/err.h"
#include "base/str.h"
#include "io/os/loop.h"

struct dir_watch;

/* Starts watching dir. changed is never called synchronously. Returns NULL and sets err if the
 * directory is missing or the system's watch limit is reached. */
struct dir_watch *dir_watch_new(struct loop *loop, struct str dir, void (*changed)(void *arg),
                                void *arg, struct err *err);

/* Stops watching; changed is not called again. watch may be NULL. */
void dir_watch_free(struct dir_watch *watch);

#endif
