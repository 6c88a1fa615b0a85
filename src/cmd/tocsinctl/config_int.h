/* How verbs get at a configuration: the one of a file, or the one that a server runs. */
#ifndef TOCSIN_CMD_TOCSINCTL_CONFIG_INT_H
#define TOCSIN_CMD_TOCSINCTL_CONFIG_INT_H

#include "cmd/tocsinctl/ctl.h"
#include "server/config/config.h"

/* NULL with err. `options` says where, by which file system, and for which half. Notices may be NULL. */
struct config *ctl_load_config_file(struct ctl *c, struct config_options options,
                                    struct notices *notices, struct err *err);
struct config *ctl_load_running_config(struct ctl *c); /* NULL: c->err */
struct route_tree *ctl_routes_of(
    struct ctl *c,
    const struct config *config); /* NULL: c->err, as it is if there is no configuration */

#endif
