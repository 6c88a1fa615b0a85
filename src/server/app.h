/* The process: wiring, threads, reload, shutdown. The only folder where siblings meet.
 *
 * Thread: main. */
#ifndef TOCSIN_SERVER_APP_H
#define TOCSIN_SERVER_APP_H

#include "base/buf.h"
#include "base/str.h"
#include "base/version.h"
#include "server/options/options.h"

/* Runs until a signal or POST /-/quit ends it; the exit code. With --config.check or --dry-run it says what would run.
 * `commit` is for the metrics. */
int app_run(const struct options *options, const char *commit);

/* "NAME, version X.Y.Z (branch: B, revision: R)" and the lines below it, as upstream's programs print them. */
void app_version_block(struct buf *out, struct str name, const char *commit);

#endif
