/* Decides what a shadow may not do (internals/shadow.md). Every output is removed from the
 * flags and the configuration before a component sees them, so the code that could send is never
 * set up. A new kind of output must be added here. Only the receivers remain, because a shadow
 * renders their notifications; `render_only` in notify/notify_io.h keeps them from
 * starting a request.
 *
 * The functions change nothing for a server that is not a shadow. They may be called on any thread,
 * before their arguments are shared. */
#ifndef TOCSIN_SERVER_SHADOW_MODE_H
#define TOCSIN_SERVER_SHADOW_MODE_H

#include "config/loader/loader.h"
#include "server/runtime/features.h"
#include "server/runtime/options.h"

/* Disables gossip, the event recorder and object storage, and moves the data directories, whose new
 * paths are allocated in the arena. Fails with ERR_INVALID if the flags of a shadow are invalid, or
 * if another server would start on the directory of a shadow. */
MUST_CHECK bool shadow_mode_restrict_flags(struct arena *arena, struct options *flags,
                                           struct features *features, const struct config *config,
                                           struct fs *fs, struct err *err);

/* Removes the external Alertmanagers, remote write and the log files from a loaded
 * configuration. */
void shadow_mode_restrict_config(const struct options *flags, struct config *config);

#endif
