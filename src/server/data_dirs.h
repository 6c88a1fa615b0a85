/* Chooses the data directories of a server that runs both components.
 *
 * The Alertmanager component stores its state in --storage.path and the Prometheus component in
 * --storage.tsdb.path. Their file names do not collide, so they can share a directory, as they do
 * by default. If the command line sets only one of the two flags, that directory is used for both.
 *
 * Existing data is never left behind. If the other component has data in its default directory and
 * none in the shared one, it keeps the default directory and a warning is logged.
 *
 * Both functions are called on the main thread during startup. */
#ifndef TOCSIN_SERVER_DATA_DIRS_H
#define TOCSIN_SERVER_DATA_DIRS_H

#include "config/loader/loader.h"
#include "server/runtime/options.h"

/* Sets flags->alerting.storage_path or flags->tsdb.path by the rule above. Inspects directories
 * through `fs` and creates nothing. Does nothing in agent mode, or if only one component runs. */
void data_dirs_choose(struct options *flags, const struct config *config, struct fs *fs);

/* Logs the absolute data directory of each component that runs. */
void data_dirs_log(const struct options *flags, const struct config *config);

#endif
