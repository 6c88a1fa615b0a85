/* Files of secrets and certificates, in all sections. Upstream reads most when it needs them, and so do we; but who has to be told of one
 * that cannot be read should hear of it when the configuration is loaded, not at night.
 *
 * Thread: main. */
#ifndef TOCSIN_SERVER_LIFECYCLE_SECRET_FILES_H
#define TOCSIN_SERVER_LIFECYCLE_SECRET_FILES_H

#include "base/err.h"
#include "base/str.h"
#include "server/config/config.h"

/* Calls `say` for each that is in use and cannot be read: `receivers[2].slack_configs[0].api_url_file`, and why. */
void secret_files_check(const struct config *c,
                        void (*say)(void *arg, struct str field, const struct err *err), void *arg);

#endif
