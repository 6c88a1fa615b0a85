/* A notification is an immutable, reference-counted snapshot of a group at one flush, for one
 * integration. The pipeline builds it on the alert thread, and the sender renders and sends
 * it. It corresponds to Alertmanager's notification context and template.Data. */
#ifndef TOCSIN_NOTIFY_NOTIFICATION_H
#define TOCSIN_NOTIFY_NOTIFICATION_H

#include "alert/alert.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/refcount.h"
#include "base/str.h"
#include "model/labels.h"
#include "nflog/nflog.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

/* The result of deduplication (notify_decide()). Receivers see it as notification_reason. */
enum notify_reason {
    NOTIFY_REASON_NONE, /* No notification is needed. */
    NOTIFY_REASON_FIRST,
    NOTIFY_REASON_NEW_ALERTS,
    NOTIFY_REASON_ALL_RESOLVED,
    NOTIFY_REASON_SOME_RESOLVED,
    NOTIFY_REASON_REPEAT,
    NOTIFY_REASON_UNKNOWN,
};

/* Returns the static text for r, for example "first notification". */
struct str notify_reason_text(enum notify_reason r);

/* Returns the ID by which links and the web UI name a group. It includes the receiver because
 * sibling routes with equal matchers have equal group keys. */
uint64_t notification_group_id(struct str group_key, struct str receiver);

/* The acknowledgement that covered a firing alert when the notification was built, or else the
 * last one of its incident. */
struct notification_ack {
    struct str responder; /* Never empty. */
    struct str comment;   /* May be empty, and may be from an earlier responder. */
    struct wire_time expires_at;
    bool has_ended;
};

struct notification_alert {
    const struct alert *alert;          /* The notification holds a reference. */
    struct wire_time ends_at;           /* Used only if the alert is resolved. */
    const struct notification_ack *ack; /* NULL if nobody has acknowledged the incident. */
    wall_ms no_data_since; /* If not 0, it is resolved only because its data is missing. */
    bool resolved;         /* State at the time of the flush. */

    /* The alert has joined the group or resolved since the previous notification. It is false in
     * the first and the last notification of a group, where that applies to all alerts. */
    bool is_change;
};

/* Describes a failed attempt to the readers of a fallback. Both strings are static, or both are
 * NULL. The error itself is left out, because it can quote a response that they should not see. */
struct notification_failure {
    const char *integration, *cause;
};

/* Why a receiver other than that of the route is notified. The fallback of an escalation step has
 * both parts, and an ordinary notification has a zeroed struct. */
struct notification_origin {
    uint32_t step; /* The number of the escalation step from 1, or 0. */
    int64_t step_after_ms;
    struct str escalated_from; /* The receiver of the route. */

    struct str failed_receiver;          /* Empty unless this is a fallback. */
    struct notification_failure failure; /* The latest that this replica has seen, if any. */

    bool is_announcement;    /* The alerts are made up, and describe changes (announcer.h). */
    struct str disagreement; /* Which replicas report the alerts, if not all do. */
};

/* Returns a copy of origin whose receiver names are allocated in the arena. */
struct notification_origin notification_origin_copy(struct arena *arena,
                                                    struct notification_origin origin);

struct notification {
    struct refcount refs;
    struct arena arena;  /* Owns all strings and arrays below. */
    struct str receiver; /* Receiver name, without regex escaping. */
    struct str group_key;
    struct labels group_labels;
    struct labels route_labels;              /* Templates, which the sender renders. */
    const struct notification_alert *alerts; /* In the order of the flush. */
    size_t alerts_count;
    size_t withheld_count; /* Further alerts, which a sender was not given (notify_io.h). */
    enum notify_reason reason;
    struct notification_origin origin;
    struct str external_url;
    struct str ack_link;  /* A secret URL (ack_link.h) that the alert thread may add, or empty. */
    struct wire_time now; /* Scheduled time of the flush. */
    const struct nflog_value *data; /* Receiver data of the log entry; may be empty. */
    size_t data_count;

    /* The source of notification_delivery_id(). It is zero until the first attempt is submitted. */
    uint8_t nonce[16];
    struct notification *whole; /* If not NULL, it owns the alerts and the strings. */
};

/* Returns an empty notification with one reference. The caller fills it in before sharing it. */
struct notification *notification_new(void);
struct notification *notification_retain(struct notification *notification);

/* Returns a notification with only some of the alerts of `whole`, whose reference it takes over. */
struct notification *notification_narrow(struct notification *whole,
                                         const struct notification_alert *alerts, size_t n);

/* Returns the alert at position i, for a loop over all of them, and prefetches the next ones. */
const struct alert *notification_visit(const struct notification *notification, size_t i);

/* Drops a reference, on any thread. The last one releases the alerts and frees the arena.
 * notification may be NULL. */
void notification_release(struct notification *notification);

/* Fills in the nonce from the system's random source, unless that has been done. The I/O code that
 * submits the attempts of a notification calls it, always on the same thread. */
void notification_draw_nonce(struct notification *notification);

/* Returns a random UUID in the arena, for a service that drops a request whose ID it has seen. It
 * is the same only for the same notification on the same replica, and the same `variant`. Callers
 * must give each different message that they make of a notification its own variant. */
struct str notification_delivery_id(struct arena *arena, const struct notification *notification,
                                    uint64_t variant);

#endif
