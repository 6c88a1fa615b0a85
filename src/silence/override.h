/* An override gives a period of a rotation to one of its members (model/rotation.h).
 *
 * The record is a silence for that period, with exactly these matchers in any order:
 *
 *      tocsin_override="1", tocsin_override="0", tocsin_rotation="oncall", tocsin_member="second"
 *
 * The silence store therefore persists and replicates it, and expiring the silence takes it back.
 * The first two matchers contradict each other, so it mutes nothing, also in Alertmanager.
 *
 * Where overrides overlap, the later update time wins. An edit that adds no time must not take a
 * period back from a later override, so an annotation then keeps the earlier time.
 *
 * Unless noted, the functions may be called on any thread. */
#ifndef TOCSIN_SILENCE_OVERRIDE_H
#define TOCSIN_SILENCE_OVERRIDE_H

#include "model/rotation.h"
#include "silence/silence.h"

/* The text of a history event begins with this only if its silence is an override. */
#define OVERRIDE_EVENT_PREFIX "of the rotation "

/* Returns the matchers for silence_spec.sets. They are in the arena and borrow both names. */
const struct matchers *override_encode(struct arena *arena, struct str rotation, struct str member);

/* Returns the annotations for silence_spec that rank an override as if it was stored at this time.
 * They are in the arena. */
struct labels override_encode_rank(struct arena *arena, wall_ms time);

/* Returns rotation_override.updated_at for a record with these annotations and this update time. */
wall_ms override_decode_rank(struct labels annotations, struct wire_time updated_at);

/* Returns false unless the set is that of an override. Otherwise sets the two names of *override,
 * which point into the set, and zeroes the rest. */
[[nodiscard]] bool override_decode_matchers(const struct matchers *set,
                                            struct rotation_override *override);

/* Decodes the override that a silence stores, whatever its state. The result points into the
 * silence. Returns false for any other silence. */
[[nodiscard]] bool override_decode(const struct silence *silence,
                                   struct rotation_override *override);

/* Returns true if the filters of a list of silences include tocsin_override="1". */
bool override_is_selected_by(const struct matchers *filters);

/* A set of overrides that borrow from their silences. It includes those that have ended, because
 * they determine when the current shift began. A zeroed list is empty. */
struct override_list {
    struct rotation_override *v;
    size_t n, capacity;
    uint64_t version; /* It changes whenever an override is added or removed. */
};

/* Add and remove one version of a silence. They do nothing unless it is an override. The owner
 * frees list->v with mem_free(). */
void override_list_add(struct override_list *list, const struct silence *silence);
void override_list_remove(struct override_list *list, const struct silence *silence);

/* Returns the overrides of a view. The list is in the arena, and valid as long as the view. */
struct override_list override_list_of_view(struct arena *arena, const struct silence_view *view);

/* Returns the list that a store maintains. Must be called on the alert thread. */
const struct override_list *silence_store_overrides(const struct silence_store *store);

#endif
