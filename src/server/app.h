/* The entry point of the server. It creates the components, connects them, and handles reloads and
 * shutdown. The functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_APP_H
#define TOCSIN_SERVER_APP_H

#include "base/buf.h"
#include "base/str.h"
#include "base/version.h"
#include "server/runtime/options.h"

/* Runs the server until a signal or POST /-/quit stops it, and returns the exit code. With
 * --config.check or --dry-run, it only prints what would run. `commit` is the revision for the
 * build information metric. */
int app_run(const struct options *options, const char *commit);

/* Appends the --version output in upstream's format, starting with "NAME, version X.Y.Z (branch: B,
 * revision: R)". */
void app_version_block(struct buf *out, struct str name, const char *commit);

#endif
