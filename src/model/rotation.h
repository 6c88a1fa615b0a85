/* The `rotation` of a receiver, and the calculation of which member is on duty.
 *
 * Hand-over k takes place when the local clock first reaches start + k * every, so it keeps its
 * time of day across daylight saving. k may be negative, so somebody is on duty at all times. An
 * override gives a period to another member. Where overrides overlap, the latest one applies.
 *
 * The functions are pure, and may be called on any thread. */
#ifndef TOCSIN_MODEL_ROTATION_H
#define TOCSIN_MODEL_ROTATION_H

#include "base/clock.h"
#include "base/yaml/bind.h"
#include "model/timezone.h"

constexpr size_t ROTATION_MEMBERS_MAX = 50;

/* It is immutable once its configuration is loaded, and lives in the configuration's arena. */
struct rotation {
    struct str start; /* As written. */
    int64_t every_ms; /* Whole seconds. */
    struct str location;
    struct str_list members; /* Names of receivers. It is not empty, and may repeat a name. */
    uint32_t line;

    int64_t start_local_s; /* `start` as the Unix time that it would be in UTC. */
    struct zone *zone;     /* NULL means UTC. */
};
extern const struct bind_type rotation_bind;

/* A period that was given to a member. The strings are borrowed. */
struct rotation_override {
    struct str id;
    struct str rotation; /* The name of the receiver that has the rotation. */
    struct str member;
    wall_ms starts_at, ends_at;
    wall_ms updated_at; /* When it last claimed time, which is its rank among overlapping ones. */
};

/* A rotation with its overrides. Those for other rotations, and those for a receiver that is not a
 * member, are ignored. */
struct roster {
    struct str name;
    const struct rotation *rotation;
    const struct rotation_override *overrides;
    size_t overrides_count;
};

/* A period without a scheduled hand-over or a change of the override. The next shift begins at
 * `until`, and may have the same member. */
struct shift {
    struct str member;
    wall_ms from, until;
    const struct rotation_override *override; /* NULL if the schedule applies. */
};

/* Returns the shift that contains a time. It points into the roster. */
struct shift roster_shift_at(const struct roster *roster, wall_ms time);

/* Returns the first time after `time` at which an override of the roster begins or ends, or
 * INT64_MAX. Until then, the same override applies, or none. */
wall_ms roster_next_override_change(const struct roster *roster, wall_ms time);

/* Returns since when the member of a shift has been on duty without a break. It looks back over a
 * limited number of shifts. */
wall_ms roster_on_duty_since(const struct roster *roster, struct shift shift);

/* Returns true if the rotation has a member with this name. */
bool rotation_has_member(const struct rotation *rotation, struct str name);

/* Parses a time of model/typed_time.h. One without a zone is in the rotation's location, and may
 * follow its weekday, as in "Thu 2030-01-31 18:00". Fails with ERR_INVALID. */
[[nodiscard]] bool rotation_parse_time(const struct rotation *rotation, struct str text,
                                       wall_ms *time, struct err *err);

/* Returns when the clock of the rotation's location first reaches a local time, which is given as
 * the Unix time that it would be in UTC. */
wall_ms rotation_instant_of(const struct rotation *rotation, int64_t local_s);

/* Finds a `start` that keeps the times of the hand-overs, and schedules a member at a time. Returns
 * false if the rotation has no such member. */
[[nodiscard]] bool rotation_start_for(const struct rotation *rotation, struct str member,
                                      wall_ms time, int64_t *start_local_s);

/* Appends a description such as "first, second every 1w from 2030-01-07 09:00 Europe/Berlin". */
void rotation_describe(struct buf *out, const struct rotation *rotation);

#endif
