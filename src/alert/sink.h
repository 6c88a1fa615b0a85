/* The destination for alerts that this process generates. The rule engine sends to a sink without
 * knowing whether it leads to the local Alertmanager component, to the configured external
 * Alertmanagers, or to both.
 *
 * Each alert in a batch is either firing until ends_at or resolved. Sending it again is a re-send.
 */
#ifndef TOCSIN_ALERT_SINK_H
#define TOCSIN_ALERT_SINK_H

#include "alert/alert.h"

#include <stddef.h>

struct alert_sink {
    void *arg;

    /* Sends a batch, which is borrowed for the call. It never blocks and may be called on any
     * thread. */
    void (*send)(void *arg, const struct alert_spec *alerts, size_t n);

    /* If set, this receives all pending and firing alerts of a rule at each successful evaluation,
     * and its resolved alerts when they are due. `send` still receives what Prometheus would
     * send. */
    void (*publish)(void *arg, const struct alert_spec *alerts, size_t n);
};
static inline void alert_sink_send(const struct alert_sink *s, const struct alert_spec *alerts,
                                   size_t n)
{
    s->send(s->arg, alerts, n);
}

#endif
