/* What happens, as Alertmanager's event recorder tells it: one JSON object each, with the names and shapes that its readers know.
 * The cores write here what they do; who holds the lines sends them on (server/alertmanager/event_recorder.h).
 *
 * NULL in place of the lines: nothing is recorded, and nothing is spent. Thread: the writer's. Upstream: alertmanager
 * eventrecorder/eventrecorderpb/eventrecorder.proto. */
#ifndef TOCSIN_DISPATCH_NOTIFY_EVENTS_H
#define TOCSIN_DISPATCH_NOTIFY_EVENTS_H

#include "alert/alert.h"
#include "alert/inhibit/inhibit.h"
#include "base/buf.h"
#include "base/clock.h"
#include "dispatch/notify/notification.h"
#include "silence/silence.h"

#include <stdbool.h>
#include <stdint.h>

enum event_type {
    EVENT_STARTUP,
    EVENT_SHUTDOWN,
    EVENT_ALERT_CREATED,
    EVENT_ALERT_GROUPED,
    EVENT_ALERT_RESOLVED, /* it left its group, which has told of it */
    EVENT_NOTIFICATION,
    EVENT_SILENCE_CREATED,
    EVENT_SILENCE_UPDATED,
    EVENT_SILENCE_MUTED,
    EVENT_INHIBITION_MUTED,
    EVENT_TYPES,
};
struct str event_type_name(enum event_type t); /* as metrics have it: "alert_created" */

struct event_lines {
    struct str instance; /* this host's name */
    uint32_t position;   /* among the cluster's members */
    struct buf lines;    /* for events_take() */
};
/* The next line of what was written, without its end; false: there is none. */
bool events_take(struct str *lines, enum event_type *type, struct str *json);

struct event_group {
    struct str key, receiver;
    struct labels labels;
    const struct matchers *matchers; /* of its route; NULL: not told */
};
struct event_told {
    struct event_group group;
    const struct notification *n;
    const uint64_t *firing, *resolved, *muted; /* hashes of the notification log */
    size_t firing_count, resolved_count, muted_count;
    int64_t repeat_interval_ms;
    uint64_t flush; /* grows from flush to flush */
    const char *integration;
    uint32_t index;
};

void events_startup(struct event_lines *ev, struct wire_time now, struct str version,
                    struct str build);
void events_shutdown(struct event_lines *ev, struct wire_time now);
void events_alert_created(struct event_lines *ev, struct wire_time now, const struct alert *a,
                          struct wire_time ends_at);
void events_alert_grouped(struct event_lines *ev, struct wire_time now, const struct event_group *g,
                          const struct alert *a, struct wire_time ends_at);
void events_alert_resolved(struct event_lines *ev, struct wire_time now,
                           const struct event_group *g, const struct alert *a,
                           struct wire_time ends_at);
void events_notification(struct event_lines *ev, struct wire_time now,
                         const struct event_told *told);
void events_silence(struct event_lines *ev, struct wire_time now, const struct silence *s,
                    bool updated);
void events_silence_muted(struct event_lines *ev, struct wire_time now, const struct silence *s,
                          const struct alert *a);
void events_inhibition_muted(struct event_lines *ev, struct wire_time now,
                             const struct inhibit_rule *rule, const struct alert *a,
                             fingerprint by);

#endif
