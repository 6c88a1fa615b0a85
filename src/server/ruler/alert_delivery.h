/* Where the alerts of this process's own rules go: to its dispatcher, and with that to every tocsin of the mesh, if the alert half
 * runs; and to the Alertmanagers that the file lists. Both are told the same: with the external labels, and after the rules of
 * alerting.alert_relabel_configs. The labels that --query.replica-label names are removed after those rules.
 *
 * Thread: start and stop on main; the sink on any. */
#ifndef TOCSIN_SERVER_RULER_ALERT_DELIVERY_H
#define TOCSIN_SERVER_RULER_ALERT_DELIVERY_H

#include "alert/sink.h"
#include "discovery/stats.h"
#include "rules/notifier/notifier.h"
#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"

struct alert_delivery;
/* Whether the Alertmanagers of the file could be told: their TLS files are there. */
MUST_CHECK bool alert_delivery_check(const struct config *c, struct err *err);
MUST_CHECK struct alert_delivery *alert_delivery_start(const struct process *p,
                                                       struct discovery_stats *discovery,
                                                       struct err *err);
const struct alert_sink *alert_delivery_sink(struct alert_delivery *d);
/* The Alertmanagers that are told now; in the arena. Any thread. */
void alert_delivery_places(void *alert_delivery, struct arena *a, struct forward_places *out);
/* Once no rules run: what waits is sent, for at most drain_ms. NULL is fine. */
void alert_delivery_stop(struct alert_delivery *d, int64_t drain_ms);

#endif
