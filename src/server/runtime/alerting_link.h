/* What the Prometheus component can request from the Alertmanager component in combined mode. The
 * two run in different processes, and server/supervisor/parent_link.c implements this interface.
 *
 * The callbacks copy their arguments, never block, and may be called on any thread. */
#ifndef TOCSIN_SERVER_RUNTIME_ALERTING_LINK_H
#define TOCSIN_SERVER_RUNTIME_ALERTING_LINK_H

#include "alert/builtin.h"
#include "base/arena.h"

struct alerting_link {
    void *arg;

    /* Adds alerts to the current evaluation of a rule group. See alert_spec.group. */
    void (*publish)(void *arg, uint64_t group, const struct alert_spec *alerts, size_t n);

    /* Ends the current evaluation of a rule group and sends its alerts. `complete` means that they
     * are the whole active set, because the evaluation was not cancelled. */
    void (*evaluated)(void *arg, uint64_t group, bool complete);

    /* Reports all rule groups of the configuration. */
    void (*set_groups)(void *arg, const uint64_t *groups, size_t n);

    /* Reports a hash of the loaded rules, which is never 0, and their number. labels_hash covers
     * the external labels on their alerts, and is 0 if they produce no alerts. */
    void (*set_rules)(void *arg, uint64_t hash, uint64_t count, uint64_t labels_hash);

    /* Broadcasts a message to the other replicas by gossip. */
    void (*broadcast)(void *arg, struct str key, struct str bytes);

    /* Returns the hosts of the other combined servers of this shard in the arena. The list
     * is maintained only with --query.replica-label. */
    struct str_list (*replicas)(void *arg, struct arena *a);

    /* Replaces the conditions from which the built-in alerts are derived. */
    void (*set_conditions)(void *arg, const struct builtin_conditions *conditions);
};

#endif
