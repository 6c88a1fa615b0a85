/* Sends alerts to the configured Alertmanagers.
 *
 * Service discovery finds the Alertmanagers. Each one has a queue and at most one request in
 * flight, with up to `batch` alerts. A failed request is not retried. Its alerts are counted as
 * dropped, and the rules resend them later. Alerts that precede the first result of a discovery
 * wait for it.
 *
 * An Alertmanager that is still configured after a reload keeps its queue. One that was removed
 * still receives the alerts that are already queued.
 *
 * All functions must be called on the thread of the event loop. The module exports
 * prometheus_notifications_* and follows the notifier package of Prometheus. */
#ifndef TOCSIN_RULES_NOTIFIER_NOTIFIER_IO_H
#define TOCSIN_RULES_NOTIFIER_NOTIFIER_IO_H

#include "base/fs.h"
#include "base/metric.h"
#include "discovery/stats.h"
#include "rules/notifier/notifier.h"

struct loop;
struct notifier_io;
struct notifier_io_options {
    struct loop *loop;
    struct fs *fs;
    struct str user_agent;
    size_t queue_capacity, batch; /* Numbers of alerts. `batch` must be positive. */
    struct discovery_stats *discovery_stats;
    struct metric_registry *registry;
    bool is_ruler; /* Also export the metrics under the names of the Thanos ruler. */

    /* Called when the result of notifier_io_targets() may have changed. */
    void (*moved)(void *arg);
    void *arg;

    /* Retain and release the configuration snapshot that is passed to notifier_io_apply(). */
    void (*retain)(void *owner);
    void (*release)(void *owner);
};

/* Creates a notifier without Alertmanagers and registers its metrics. Copies the options. */
struct notifier_io *notifier_io_new(const struct notifier_io_options *options);

/* Cancels all requests, drops the queued alerts and frees the notifier. Accepts NULL. */
void notifier_io_free(struct notifier_io *notifier);

/* Applies a configuration. `owner` keeps `config` alive and is retained while `config` is in
 * use. */
void notifier_io_apply(struct notifier_io *notifier, const struct alerting_config *config,
                       void *owner);

/* Queues copies of the alerts for every Alertmanager. The caller has already applied the external
 * labels and the global rules with notifier_relabel(). */
void notifier_io_send(struct notifier_io *notifier, const struct alert_spec *alerts, size_t n);

/* Returns true if no alert is queued and no request is in flight. */
bool notifier_io_idle(const struct notifier_io *notifier);

/* Copies the URLs of the active and the dropped Alertmanagers to the arena. */
void notifier_io_targets(const struct notifier_io *notifier, struct arena *arena,
                         struct notifier_targets *out);

#endif
