/* The sending of alerts to the file's Alertmanagers: discovery finds them, each has a queue and one request at a time, of at most
 * `batch` alerts. Nothing is sent twice: what an Alertmanager does not take is counted as dropped, and the rules say it again.
 *
 * Queues of Alertmanagers that stay survive a reload. One that is gone gets what still waits for it.
 *
 * Thread: its loop's. Metrics: prometheus_notifications_*. Upstream: prometheus notifier/. */
#ifndef TOCSIN_RULES_NOTIFIER_NOTIFIER_IO_H
#define TOCSIN_RULES_NOTIFIER_NOTIFIER_IO_H

#include "base/fs.h"
#include "base/metric.h"
#include "discovery/stats.h"
#include "rules/notifier/notifier.h"

struct loop;
struct forward_io;
struct forward_io_options {
    struct loop *loop;
    struct fs *fs;
    struct str user_agent;
    size_t queue_capacity, batch; /* alerts */
    struct discovery_stats *discovery_stats;
    struct metric_registry *registry;
    bool is_ruler;            /* metrics also by the names that Thanos's ruler has for them */
    void (*moved)(void *arg); /* forward_io_places() has changed */
    void *arg;
    /* Of the configuration snapshot that forward_io_apply() is given. */
    void (*retain)(void *owner);
    void (*release)(void *owner);
};
struct forward_io *forward_io_new(const struct forward_io_options *options);
void forward_io_free(struct forward_io *f); /* what still waits is dropped; NULL is fine */

void forward_io_apply(struct forward_io *f, const struct alerting_config *c, void *owner);
/* Alerts that forward_relabel() has been through with the rules for all. */
void forward_io_send(struct forward_io *f, const struct alert_spec *alerts, size_t n);
/* Nothing waits, nothing is on its way. */
bool forward_io_idle(const struct forward_io *f);
/* All that are told now, and all that relabeling dropped; in the arena. */
void forward_io_places(const struct forward_io *f, struct arena *a, struct forward_places *out);

#endif
