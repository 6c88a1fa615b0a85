/* Delivers the alerts of the local rule engine.
 *
 * If the Alertmanager component runs, alerts go to its dispatcher, which shares them with all
 * tocsin peers. They also go to the Alertmanagers in the configuration. The dispatcher gets the
 * whole active set at each evaluation, and the others get what Prometheus sends. Both get them with
 * external labels added and alerting.alert_relabel_configs applied. The labels that
 * --query.replica-label names are removed after relabeling.
 *
 * The module is started and stopped on the main thread. The sink may be used on any thread. */
#ifndef TOCSIN_SERVER_SERVICES_ALERT_DELIVERY_H
#define TOCSIN_SERVER_SERVICES_ALERT_DELIVERY_H

#include "alert/sink.h"
#include "discovery/stats.h"
#include "rules/manager.h"
#include "rules/notifier/notifier.h"
#include "server/runtime/alerting_link.h"
#include "server/runtime/reload.h"

struct alert_delivery;

/* Everything that the options point to must outlive the service. */
struct alert_delivery_options {
    struct fs *fs;
    struct reload *reload;
    struct metric_registry *registry;
    struct discovery_stats *discovery;
    bool is_ruler; /* Also export the metrics under the names of the Thanos ruler. */

    size_t queue_capacity; /* Alerts that may wait to be sent. Must be positive. */
    size_t batch_size;     /* Alerts in one request. Must be positive. */
    bool drain_on_shutdown;
    struct str_list replica_labels; /* The external labels to remove from alerts. */

    /* The Alertmanager component of this server, or NULL. The host name and the bound "ip:port"
 * addresses identify it among the configured Alertmanagers. */
    const struct alerting_link *alerting;
    struct str hostname;
    struct str_list listen_addresses;
};

/* Checks that the TLS files of the configured Alertmanagers can be loaded. */
MUST_CHECK bool alert_delivery_check(const struct config *config, struct err *err);

/* Starts the notifier thread and registers for reloads. Returns NULL with err on failure. */
MUST_CHECK struct alert_delivery *alert_delivery_start(const struct alert_delivery_options *options,
                                                       struct err *err);

/* Returns the sink for the configured Alertmanagers, which is valid until alert_delivery_stop(). */
const struct alert_sink *alert_delivery_sink(struct alert_delivery *delivery);

/* The alerts of one evaluation of a rule group. The Alertmanager component receives them together.
 */
struct alert_evaluation {
    struct alert_sink sink; /* Use this sink during the evaluation. */
    struct alert_delivery *delivery;
    uint64_t group;
};

/* Begin and end an evaluation, on any thread. *evaluation must not move in between. `complete` is
 * the result of rule_group_evaluate(). */
void alert_evaluation_begin(struct alert_evaluation *evaluation, struct alert_delivery *delivery,
                            struct str file, struct str group);
void alert_evaluation_end(struct alert_evaluation *evaluation, bool complete);

/* Reports all rule groups of the configuration, so that the Alertmanager component resolves the
 * alerts of removed groups. May be called on any thread. */
void alert_delivery_set_groups(struct alert_delivery *delivery, const struct rule_list *groups);

/* Reports a hash of the loaded rules and their number to the Alertmanager component, if there is
 * one, so that replicas can be compared. The hash does not depend on the names or the order of the
 * rule files. A second hash covers the external labels of `config` that remain on the alerts after
 * relabeling. Returns the first hash, or 0 if there is no rule. It may be called on any thread. */
uint64_t alert_delivery_report_rules(struct alert_delivery *delivery, const struct config *config,
                                     const struct rule_list *groups);

/* Copies the URLs of the active and dropped Alertmanagers into the arena. May be called on any
 * thread. */
void alert_delivery_targets(void *alert_delivery, struct arena *a, struct notifier_targets *out);

/* Sends queued alerts for up to drain_ms, if draining is enabled, and frees delivery. Rule
 * evaluation must have stopped. delivery may be NULL. */
void alert_delivery_stop(struct alert_delivery *delivery, int64_t drain_ms);

/* Adds the external labels to alerts of the rules, applies alert_relabel_configs and removes the
 * replica labels. Writes the alerts that are not dropped to `relabeled`, which has room for n, and
 * returns their number. New labels are allocated in `a`. It may be called on any thread. */
size_t alert_delivery_relabel(const struct str_list *replica_labels, const struct config *config,
                              struct arena *a, const struct alert_spec *alerts, size_t n,
                              struct alert_spec *relabeled);

#endif
