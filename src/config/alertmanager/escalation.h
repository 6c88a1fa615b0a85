/* Gives routes the `escalation` of their receivers, so that other code reads only that of routes.
 *
 * A route's own `escalation` comes first. Steps of a receiver in the main file come next, if the
 * route would otherwise inherit those that were written for another receiver. Inherited steps
 * follow, and the steps of the extensions file come last. A child route with another receiver never
 * inherits the steps of a receiver. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_ESCALATION_H
#define TOCSIN_CONFIG_ALERTMANAGER_ESCALATION_H

#include "config/alertmanager/alertmanager_config.h"

/* Applies the steps of all receivers, and marks the receivers that they name as used. The
 * configuration must be free of errors. It may be called again after more receivers got steps. The
 * result of config_dump() does not change. */
void config_apply_receiver_steps(struct config *config);

/* Returns the rotations, other than `name`, that are a step or a fallback of an alert for which
 * that receiver is notified too. The list is in the arena and borrows the names. */
struct str_list config_linked_rotations(struct arena *arena, const struct config *config,
                                        struct str name);

#endif
