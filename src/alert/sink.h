/* Where alerts go that this process finds itself. The rule engine hands them to a sink and does not know what stands behind it:
 * this node's dispatcher and the mesh (where the alert half runs), the file's other Alertmanagers, or both.
 *
 * A batch says of each alert that it fires until ends_at, or that it has ended; what is said again is a re-send. */
#ifndef TOCSIN_ALERT_SINK_H
#define TOCSIN_ALERT_SINK_H

#include "alert/alert.h"

#include <stddef.h>

struct alert_sink {
    void *arg;
    /* Borrowed for the call; never blocks. Any thread. */
    void (*send)(void *arg, const struct alert_spec *alerts, size_t n);
    bool takes_pending; /* else it is given none that are (alert_spec.pending) */
};
static inline void alert_sink_send(const struct alert_sink *s, const struct alert_spec *alerts,
                                   size_t n)
{
    s->send(s->arg, alerts, n);
}

#endif
