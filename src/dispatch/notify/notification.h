/* A notification is an immutable, reference-counted snapshot of a group at one flush, for one
 * integration. The pipeline builds it on the alert thread, and the send thread renders and sends
 * it. It corresponds to Alertmanager's notification context and template.Data. */
#ifndef TOCSIN_DISPATCH_NOTIFY_NOTIFICATION_H
#define TOCSIN_DISPATCH_NOTIFY_NOTIFICATION_H

#include "alert/alert.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/refcount.h"
#include "base/str.h"
#include "dispatch/nflog/nflog.h"
#include "model/labels.h"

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

struct notification_alert {
    const struct alert *alert; /* The notification holds a reference. */
    struct wire_time ends_at;  /* Used only if the alert is resolved. */
    bool resolved;             /* State at the time of the flush. */
};

struct notification {
    struct refcount refs;
    struct arena arena;  /* Owns all strings and arrays below. */
    struct str receiver; /* Receiver name, without regex escaping. */
    struct str group_key;
    struct labels group_labels;
    struct labels route_labels;              /* Templates, which the send thread renders. */
    const struct notification_alert *alerts; /* In the order of the flush. */
    size_t alerts_count;
    enum notify_reason reason;
    struct str external_url;
    struct wire_time now;           /* Scheduled time of the flush. */
    const struct nflog_value *data; /* Receiver data of the log entry; may be empty. */
    size_t data_count;
};

/* Returns an empty notification with one reference. The caller fills it in before sharing it. */
struct notification *notification_new(void);
struct notification *notification_retain(struct notification *notification);

/* Drops a reference, on any thread. The last one releases the alerts and frees the arena.
 * notification may be NULL. */
void notification_release(struct notification *notification);

#endif
