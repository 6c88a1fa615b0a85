/* Decides what one integration is sent about one group, and what its log entry then records
 * (rule 10 of docs/developers/internals/alert-status.md).
 *
 * Deliveries and the forecast both ask these functions. They are pure, and allocate their results
 * in the arena. */
#ifndef TOCSIN_NOTIFY_PIPELINE_DECISION_H
#define TOCSIN_NOTIFY_PIPELINE_DECISION_H

#include "alert/store.h"
#include "notify/notification.h"
#include "notify/pipeline/open_alerts.h"

struct decision_alert {
    uint64_t hash; /* See labels_nflog_hash(). */
    enum alert_state state;
    bool is_muted;

    /* These describe an alert that fires and is not muted. */
    bool may_page;       /* Otherwise it is only listed again. */
    bool wants_repeats;  /* It is due, and not acknowledged. */
    wall_ms counts_from; /* A notification from before this time does not count. */

    /* These describe a resolved alert. */
    enum alert_end end;
    bool fires_again; /* It has done so since it was read. */
    bool is_old_end;  /* It is kept only for a page that was confirmed. */
};

struct decision_input {
    struct nflog_entry entry; /* After open_alerts_sort(). Its lists are empty if there is none. */
    wall_ms notified_at;      /* Its time by the local clock, or 0 if that is in the future. */

    const struct decision_alert *alerts;
    size_t alerts_count;

    bool send_resolved, resolves_muted; /* See struct notify_integration. */
    bool sends_once; /* The alerts are events. Each is sent once, and stays in the entry. */
    int64_t repeat_interval_ms;

    /* When the flush was scheduled, when it read its alerts, and when it decides. */
    struct wire_time tick, taken, now;
};

struct decision {
    enum notify_reason reason; /* NOTIFY_REASON_NONE if no notification is needed. */
    bool is_additional;        /* It has only resolutions that Alertmanager would not send. */
    bool skips_repeat;         /* The reason is none only because of acknowledgements. */
    struct wire_time repeats_after;

    /* The enum alert_state in which each alert is sent. ALERT_STALE leaves it out. */
    const uint8_t *states;
    size_t firing_count, resolved_count;
};

struct decision decision_make(struct arena *arena, const struct decision_input *input);

/* Decides again for the states of a notification that is already on its way. */
struct decision decision_review(const struct decision_input *input, const uint8_t *states);

/* The resolved alerts that a notification records without naming them, in ascending order of
 * extent. Leaving them out helps if they are why a receiver has rejected it. */
enum dropped_resolutions { DROPS_NONE, DROPS_COPIES, DROPS_ALL };

enum mention { MENTION_NONE, MENTION_KNOWN, MENTION_CHANGE };

/* Returns whether a notification names alert i, and whether that is among the reasons for one about
 * a group that the receiver already knows. */
enum mention decision_mention(const struct decision_input *input, const struct decision *decision,
                              size_t i, enum dropped_resolutions drops);

/* Returns the key and the lists of the entry after a confirmed notification. input->entry is the
 * one that the log has by then. is_crossed says that a peer wrote it during the attempt. */
struct nflog_entry decision_after_success(struct arena *arena, const struct decision_input *input,
                                          const uint8_t *states, bool is_crossed);

/* A change to an entry that is no notification. It postpones no repeat. */
struct amendment {
    struct nflog_entry entry;
    bool changes; /* The entry differs from that of the input. */
    bool extends; /* It has open alerts for which no repeat renews it. */
    bool is_owed; /* The resolution of a muted alert must be sent. */
};

/* Records an attempt that has failed or stalled. Its pages may have arrived unless it was refused,
 * and any firing after its resolutions is a new incident. */
struct amendment decision_after_failure(struct arena *arena, const struct decision_input *input,
                                        const uint8_t *states, bool is_refused);

/* Records what a flush has found out about its muted and stale alerts. retention_ms is that of the
 * log. */
struct amendment decision_after_muting(struct arena *arena, const struct decision_input *input,
                                       int64_t retention_ms);

#endif
