/* Encodes events in the JSON format of Alertmanager's event recorder (schema events/v2).
 *
 * Each events_* writer appends one event to a buffer. The owner of the buffer forwards the events
 * to the configured outputs. If the buffer is NULL, a writer returns at once. A buffer must be used
 * by one thread only. */
#ifndef TOCSIN_NOTIFY_PIPELINE_EVENTS_H
#define TOCSIN_NOTIFY_PIPELINE_EVENTS_H

#include "alert/alert.h"
#include "alert/inhibit/inhibit.h"
#include "base/buf.h"
#include "base/clock.h"
#include "notify/notification.h"
#include "silence/silence.h"

#include <stdbool.h>
#include <stdint.h>

enum event_type {
    EVENT_STARTUP,
    EVENT_SHUTDOWN,
    EVENT_ALERT_CREATED,
    EVENT_ALERT_GROUPED,
    EVENT_ALERT_RESOLVED, /* A resolved alert was removed from its group. */
    EVENT_NOTIFICATION,
    EVENT_SILENCE_CREATED,
    EVENT_SILENCE_UPDATED,
    EVENT_SILENCE_MUTED,
    EVENT_INHIBITION_MUTED,
    EVENT_TYPES,
};

/* Returns the name that metrics use for t, for example "alert_created". */
struct str event_type_name(enum event_type t);

struct event_lines {
    struct str instance; /* Host name of this replica. */
    uint32_t position;   /* Position of this replica in the cluster. */
    struct buf lines;    /* Framed events; read them with events_next(). */
};

/* Consumes the next event from *lines. *json points into the input and excludes the newline.
 * Returns false at the end. */
bool events_next(struct str *lines, enum event_type *type, struct str *json);

struct event_group {
    struct str key, receiver;
    struct labels labels;
    const struct matchers *matchers; /* Matchers of the route, or NULL to omit them. */
};

/* An alert of a notified group, whether or not the notification included it. */
struct event_alert {
    const struct alert *alert;
    struct wire_time ends_at; /* Used only if the alert is resolved. */
    bool resolved, muted;
};

/* Describes a notification that was sent successfully. */
struct event_notification {
    struct event_group group;
    const struct event_alert *alerts;
    size_t alerts_count;
    enum notify_reason reason;
    int64_t repeat_interval_ms;
    uint64_t flush; /* Flush ID; increases with each flush. */
    const char *integration;
    uint32_t index;
};

void events_startup(struct event_lines *events, struct wire_time now, struct str version,
                    struct str build);
void events_shutdown(struct event_lines *events, struct wire_time now);
void events_alert_created(struct event_lines *events, struct wire_time now,
                          const struct alert *alert, struct wire_time ends_at);
void events_alert_grouped(struct event_lines *events, struct wire_time now,
                          const struct event_group *group, const struct alert *alert,
                          struct wire_time ends_at);
void events_alert_resolved(struct event_lines *events, struct wire_time now,
                           const struct event_group *group, const struct alert *alert,
                           struct wire_time ends_at);
void events_notification(struct event_lines *events, struct wire_time now,
                         const struct event_notification *sent);
void events_silence(struct event_lines *events, struct wire_time now, const struct silence *silence,
                    bool updated);
void events_silence_muted(struct event_lines *events, struct wire_time now,
                          const struct silence *silence, const struct alert *alert);
void events_inhibition_muted(struct event_lines *events, struct wire_time now,
                             const struct inhibit_rule *rule, const struct alert *alert,
                             fingerprint by);

#endif
