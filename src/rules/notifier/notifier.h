/* Alerts on their way to the file's Alertmanagers, as values: what each is told, where they are, what waits. The edge that sends is
 * notifier_io.h.
 *
 *     alerts --external labels, alerting.alert_relabel_configs--> --alertmanagers[i].alert_relabel_configs--> text --> a queue for
 *     each Alertmanager --> batches
 *
 * Thread: pure; a queue has one owner. Upstream: prometheus notifier/. */
#ifndef TOCSIN_RULES_NOTIFIER_NOTIFIER_H
#define TOCSIN_RULES_NOTIFIER_NOTIFIER_H

#include "alert/alert.h"
#include "model/target_group.h"
#include "rules/notifier/alerting_config.h"

#include <stdbool.h>
#include <stddef.h>

/* External labels where an alert has none of that name, then the rules. What is left goes to `out` (room for n), its labels in the
 * arena; returns how many. */
size_t forward_relabel(const struct relabel_rule *rules, size_t rules_count, struct labels external,
                       struct arena *a, const struct alert_spec *alerts, size_t n,
                       struct alert_spec *out);

/* Where the Alertmanagers of a section are: the URLs to post to, each once, and those that relabeling dropped. In the arena. */
struct forward_places {
    struct str *urls, *dropped;
    size_t urls_count, dropped_count;
};
/* Groups that name no valid address are left out, with the first of them in err (may be ERR_NONE afterwards). */
void forward_places(const struct alertmanager_config *c, const struct target_set *set,
                    struct arena *a, struct forward_places *out, struct err *err);

/* An alert as the API takes it, encoded once for all who are told. */
struct forward_text {
    unsigned refs;
    size_t n;
    char p[];
};
struct forward_text *forward_text_new(const struct alert_spec *alert);
void forward_text_release(struct forward_text *t);

/* What one Alertmanager still has to be told, oldest first. At most `capacity`: then the oldest go. */
struct forward_queue {
    struct forward_text **v; /* a ring */
    size_t first, n, room, capacity;
};
size_t forward_queue_add(struct forward_queue *q, struct forward_text *const *texts,
                         size_t n); /* how many were dropped */
size_t forward_queue_take(struct forward_queue *q, size_t most,
                          struct buf *body); /* a JSON array; how many are in it */
void forward_queue_deinit(struct forward_queue *q);

#endif
