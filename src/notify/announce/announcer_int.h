/* What the files of the announcer share. */
#ifndef TOCSIN_NOTIFY_ANNOUNCE_ANNOUNCER_INT_H
#define TOCSIN_NOTIFY_ANNOUNCE_ANNOUNCER_INT_H

#include "base/map.h"
#include "model/rotation.h"
#include "notify/announce/announcer.h"
#include "notify/announce_config.h"
#include "silence/ack.h"
#include "silence/override.h"

/* A change is neither announced nor retried after this time. */
constexpr int64_t ANNOUNCE_AGE_MS = INT64_C(15) * 60'000;

/* A batch is sent after this pause. So is a hand-over, because the clocks of replicas differ. */
constexpr int64_t ANNOUNCE_PAUSE_MS = 5000;

struct batch;
struct outbox;

struct announcer {
    const struct alert_store *alerts;
    struct silence_store *silences;
    struct notifier *notifier;
    struct notify_receivers *receivers; /* Retained. NULL unless one of them has `announce`. */
    struct map by_name;                 /* Those receivers. */
    mono_ms now;
    struct wire_time wall;
    struct arena scratch;

    /* announcer.c */
    wall_ms watched_from;  /* Since when there have been subscribers. */
    uint64_t version;      /* That of the silence store at the last scan. */
    mono_ms scan_from;     /* The next scan starts no earlier. */
    struct int_map64 seen; /* Maps the ID of a recent or pending silence to its last change. */
    struct batch *batches;
    size_t batches_count, batches_capacity;

    /* shifts.c */
    mono_ms shifts_at;
    struct notify_receivers *replaced; /* Retained until the shifts have been compared, or NULL. */

    /* outbox.c */
    struct alert_store *items;
    struct map outboxes; /* By their key and receiver. */
    mono_ms outboxes_at;
};

/* ---- announcer.c ---- */

/* Returns true if a change of the silence concerns a subscriber, whatever kinds it has chosen. */
bool announce_may_concern(const struct announcer *announcer, const struct announce_config *config,
                          const struct silence *silence);

/* Returns true unless the labels of a rotation's receiver rule out those of a subscriber. */
bool announce_rotation_may_concern(const struct notify_receiver *owner,
                                   const struct announce_config *config);

/* Queues a change for a subscriber, and for the member that is on duty in its rotation. */
void announce_change(struct announcer *announcer, const struct notify_receiver *subscriber,
                     struct alert_spec spec);

/* ---- text.c. The results are in the scratch arena. ---- */

/* A silence can both match alerts and acknowledge others. It then counts as a silence. */
bool announce_decode_ack(const struct silence *silence, struct ack *ack);

/* Returns the labels that identify one version of a silence in the notification log. */
struct labels announce_labels(struct announcer *announcer, struct str name,
                              const struct silence *silence);

#define ANNOUNCE_MANY_CHANGES STR("ManyChanges")

/* Return the alertname of a change, and its alert, given how many firing alerts it matches. */
struct str announce_name(struct announcer *announcer, const struct silence_change *change);
struct alert_spec announce_describe(struct announcer *announcer,
                                    const struct silence_change *change, size_t alerts_count);

/* Returns the alert that stands for the changes up to that of `last`, which are not listed. */
struct alert_spec announce_describe_omitted(struct announcer *announcer, const struct silence *last,
                                            size_t count);

/* Return the alerts that say who is on duty, and that a member no longer is. The first lists the
 * acknowledgements that concern the subscriber. */
struct alert_spec announce_describe_shift(struct announcer *announcer,
                                          const struct notify_receiver *owner, struct shift shift,
                                          const struct announce_config *config);
struct alert_spec announce_describe_relief(struct announcer *announcer,
                                           const struct notify_receiver *owner, struct str member,
                                           struct shift shift);

/* ---- shifts.c ---- */

/* Returns the present shift of a receiver that has a rotation. */
struct shift announce_shift_of(const struct announcer *announcer,
                               const struct notify_receiver *owner);

/* Announces the shifts that differ from the last announced ones, and sets shifts_at. */
void announce_shifts(struct announcer *announcer);

/* ---- outbox.c ---- */

/* Where announcements go, and under which log entries. */
struct address {
    const struct notify_receiver *receiver; /* If NULL, nothing is sent. */
    bool is_member;                         /* It is addressed as the member of a rotation. */

    /* Empty for changes, each of which is sent once. Otherwise the name of a rotation. Its alert is
     * then sent whenever it differs from the last one. */
    struct str topic;
};

/* Queues an alert. One with a topic replaces the previous one. */
void outbox_add(struct announcer *announcer, struct address address, struct alert_spec spec);

/* Adds what an address has been sent, in the scratch arena. */
void outbox_read_known(struct announcer *announcer, struct address address,
                       struct notify_known *known);

/* Starts the flushes that are due, and sets outboxes_at. */
void outbox_step(struct announcer *announcer);

/* Abandons all flushes. They start again with the next step, unless `discards` is set. */
void outbox_interrupt(struct announcer *announcer, bool discards, struct notify_out *out);

#endif
