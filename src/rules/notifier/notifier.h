/* The I/O-free parts of sending alerts to the configured Alertmanagers: relabeling, target URLs,
 * encoding and queues. notifier_io.h sends the requests.
 *
 * An alert passes through these steps:
 *
 * 1. The external labels are added and alerting.alert_relabel_configs is applied.
 * 2. For each entry of `alertmanagers`, its own alert_relabel_configs is applied.
 * 3. The alert is encoded as JSON and added to the queue of each Alertmanager.
 * 4. The queue is drained in batches.
 *
 * The functions may be called on any thread, but a queue and its alerts belong to one thread. The
 * behavior follows the notifier package of Prometheus. */
#ifndef TOCSIN_RULES_NOTIFIER_NOTIFIER_H
#define TOCSIN_RULES_NOTIFIER_NOTIFIER_H

#include "alert/alert.h"
#include "model/target_group.h"
#include "rules/notifier/alerting_config.h"

#include <stdbool.h>
#include <stddef.h>

/* Adds the external labels that each alert lacks, and applies the relabeling rules. Writes the
 * alerts that are not dropped to `out`, which has room for n, and returns their number. New labels
 * are allocated in the arena. */
size_t notifier_relabel(const struct relabel_rule *rules, size_t rules_count,
                        struct labels external, struct arena *arena,
                        const struct alert_spec *alerts, size_t n, struct alert_spec *out);

/* The distinct URLs to which alerts are posted, and the URLs that relabeling dropped. */
struct notifier_targets {
    struct str *urls, *dropped;
    size_t urls_count, dropped_count;
};

/* Converts discovered target groups to URLs, allocated in the arena. A group with an invalid
 * address is skipped and sets `err`. Otherwise `err` is left unchanged. */
void notifier_targets_build(const struct alertmanager_config *config, const struct target_set *set,
                            struct arena *arena, struct notifier_targets *out, struct err *err);

/* An alert encoded as JSON for the Alertmanager API. Queues share it by reference count. */
struct notifier_alert {
    unsigned refs;
    size_t n;
    char p[];
};

/* Encodes an alert. The caller owns the single reference. */
struct notifier_alert *notifier_alert_new(const struct alert_spec *alert);
void notifier_alert_release(struct notifier_alert *encoded);

/* The unsent alerts for one Alertmanager, oldest first. Initialize it by setting `capacity` in a
 * zeroed struct. */
struct notifier_queue {
    struct notifier_alert **v; /* A ring buffer with `room` slots. */
    size_t first, n, room, capacity;
};

/* Appends and retains n alerts. If that exceeds the capacity, the oldest alerts are dropped.
 * Returns the number dropped. */
size_t notifier_queue_add(struct notifier_queue *queue, struct notifier_alert *const *texts,
                          size_t n);

/* Removes up to `most` alerts, appends them to `body` as a JSON array, and returns their number. */
size_t notifier_queue_pop_batch(struct notifier_queue *queue, size_t most, struct buf *body);
void notifier_queue_deinit(struct notifier_queue *queue);

#endif
