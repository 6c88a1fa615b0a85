/* Stores the rule groups that clients manage through the ruler API of Cortex and Mimir
 * (--ruler.path), and replicates them to peers (rules/api_groups.h).
 *
 * Each namespace is written to the directory as a rule file, for operators to read. The file
 * `groups` also holds the modification times and is the one that is loaded at startup.
 *
 * The start, join, stop and free functions must be called on the main thread. The others may be
 * called on any thread, and all but api_rules_receive() may block on disk I/O. */
#ifndef TOCSIN_SERVER_SERVICES_API_RULES_H
#define TOCSIN_SERVER_SERVICES_API_RULES_H

#include "api/prometheus/v1.h"
#include "rules/api_groups.h"
#include "server/runtime/alerting_link.h"
#include "server/runtime/reload.h"

#define API_RULES_GOSSIP_KEY "tocsin.rules"

struct api_rules;

/* Everything that the options point to must outlive the service. */
struct api_rules_options {
    struct fs *fs;
    struct str dir;
    unsigned features;                    /* A set of enum promql_features. */
    struct reload *reload;                /* Provides the name validation scheme for new groups. */
    const struct alerting_link *alerting; /* Reaches the peers. NULL disables replication. */
};

/* Loads the stored groups, and creates the directory if necessary. *out is set even on failure,
 * and the caller must free it. */
MUST_CHECK bool api_rules_start(const struct api_rules_options *options, struct api_rules **out,
                                struct err *err);

/* Starts replication. From now on, changed() is called whenever the groups change. */
MUST_CHECK bool api_rules_join(struct api_rules *rules, void (*changed)(void *arg), void *arg,
                               struct err *err);

/* Stops replication and its calls of changed(). rules may be NULL. */
void api_rules_stop(struct api_rules *rules);

/* rules may be NULL. */
void api_rules_free(struct api_rules *rules);

/* Queues a message from a peer. Does not block. */
void api_rules_receive(struct api_rules *rules, struct str bytes);

/* Visits each existing group while the lock is held. */
void api_rules_each(struct api_rules *rules, void (*visit)(void *arg, const struct api_group *g),
                    void *arg);

/* Serves a request of the ruler API; this is the api_v1.rules.configure callback. A read appends
 * YAML to out. A change is persisted before the call returns. ERR_IO means that it was applied but
 * could not be persisted. */
bool api_rules_handle_request(void *api_rules, const struct api_v1_ruler_request *request,
                              struct buf *out, struct err *err);

#endif
