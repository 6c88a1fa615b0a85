/* The announcer tells the receivers that have `announce` of changes to silences, acknowledgements,
 * overrides and shifts.
 *
 * Every replica watches its own silence store and rotations, and describes each change as a made-up
 * alert. The pipeline delivers those without muting, so the replicas take turns and the
 * notification log keeps them from sending one twice.
 *
 * It never reads a clock, blocks or sends, and must be used on the alert thread. */
#ifndef TOCSIN_NOTIFY_ANNOUNCE_ANNOUNCER_H
#define TOCSIN_NOTIFY_ANNOUNCE_ANNOUNCER_H

#include "notify/pipeline/pipeline.h"

struct announcer;

/* Creates an announcer that borrows its arguments. Free it before the notifier. The alerts of its
 * flushes live in `items`, which must be a store of their own that outlives the notifier. */
[[nodiscard]] struct announcer *announcer_new(const struct alert_store *alerts,
                                              struct alert_store *items,
                                              struct silence_store *silences,
                                              struct notifier *notifier);
void announcer_free(struct announcer *announcer, struct notify_out *out);

/* Retains the receivers of a new configuration, and abandons the flushes in progress. NULL stops
 * the announcer. */
void announcer_configure(struct announcer *announcer, struct wire_time wall,
                         struct notify_receivers *receivers, struct notify_out *out);

/* Does a slice of the work that is due. The replica must have the state of its peers. */
void announcer_step(struct announcer *announcer, mono_ms now, struct wire_time wall);

/* Returns when announcer_step() must be called next, or MONO_NEVER. */
mono_ms announcer_deadline(const struct announcer *announcer);

/* Applies the outcome of a flush for which notify_flush_is_announcement() is true. */
void announcer_flush_done(struct announcer *announcer, const struct notify_flush *flush);

#endif
