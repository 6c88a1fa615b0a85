/* Announces who is on duty.
 *
 * Each rotation has its own log entry at each subscriber and member, which lists the last thing
 * that they have got. The present state is offered at every change and once an hour. It is
 * therefore sent exactly if it differs, whatever the reason, and the entries do not expire. */
#include "notify/announce/announcer_int.h"

#include "base/minmax.h"

static constexpr int64_t CHECK_MS = 3'600'000;

static struct shift shift_at(const struct announcer *announcer, const struct notify_receiver *owner,
                             wall_ms at)
{
    const struct override_list *overrides = silence_store_overrides(announcer->silences);
    return roster_shift_at(
        &(struct roster){ owner->name, owner->rotation, overrides->v, overrides->n }, at);
}

struct shift announce_shift_of(const struct announcer *announcer,
                               const struct notify_receiver *owner)
{
    return shift_at(announcer, owner, wire_time_to_ms(announcer->wall));
}

/* Extends a shift by the following ones of its member, as far as a few. */
static struct shift whole_duty(const struct announcer *announcer,
                               const struct notify_receiver *owner, struct shift shift)
{
    for (int i = 0; i < 8; i++) {
        const struct shift next = shift_at(announcer, owner, shift.until);
        if (!str_eq(next.member, shift.member))
            break;
        shift.until = next.until;
    }
    return shift;
}

/* Tells the member on duty, and those that have got anything before. */
static void tell_members(struct announcer *announcer, const struct notify_receiver *owner,
                         struct shift shift, struct str_list members)
{
    for (size_t i = 0; i < members.n; i++) {
        const struct address address = { .receiver = map_get(&announcer->by_name, members.v[i]),
                                         .is_member = true,
                                         .topic = owner->name };
        struct notify_known known = {};
        outbox_read_known(announcer, address, &known);
        if (str_eq(members.v[i], shift.member))
            outbox_add(announcer, address,
                       announce_describe_shift(announcer, owner, shift, owner->announce));
        else if (known.notified_at)
            outbox_add(announcer, address,
                       announce_describe_relief(announcer, owner, members.v[i], shift));
    }
}

/* Returns the receiver as the previous configuration had it, if that has just been replaced and it
 * had a rotation. */
static const struct notify_receiver *previous_of(const struct announcer *announcer,
                                                 const struct notify_receiver *owner)
{
    const struct notify_receivers *replaced = announcer->replaced;
    for (size_t i = 0; replaced && i < replaced->n; i++)
        if (replaced->v[i].rotation && str_eq(replaced->v[i].name, owner->name))
            return &replaced->v[i];
    return nullptr;
}

static void announce_rotation(struct announcer *announcer, const struct notify_receiver *owner)
{
    const struct shift present = announce_shift_of(announcer, owner);
    const struct shift shift = whole_duty(announcer, owner, present);
    const int64_t left_ms = present.until - wire_time_to_ms(announcer->wall);
    announcer->shifts_at =
        mono_min(announcer->shifts_at, mono_add(announcer->now, left_ms + ANNOUNCE_PAUSE_MS));

    const struct notify_receiver *previous = previous_of(announcer, owner);
    const bool is_moved =
        previous && !str_eq(announce_shift_of(announcer, previous).member, shift.member);
    const struct notify_receivers *receivers = announcer->receivers;
    for (const struct notify_receiver *to = receivers->v; to < receivers->v + receivers->n; to++) {
        const struct announce_config *config = to->announce;
        if (!config || !announce_rotation_may_concern(owner, config))
            continue;

        /* A subscriber with a rotation hears only of that one, and so do its members. */
        const bool is_own = to == owner && config->includes[ANNOUNCED_SHIFT];
        if (is_own)
            tell_members(announcer, owner, shift, owner->rotation->members);
        if (is_own && previous)
            tell_members(announcer, owner, shift, previous->rotation->members);
        if (is_own || (!to->rotation && config->includes[ANNOUNCED_SHIFT]) ||
            (is_moved && config->includes[ANNOUNCED_OVERRIDE]))
            outbox_add(announcer, (struct address){ .receiver = to, .topic = owner->name },
                       announce_describe_shift(announcer, owner, shift, config));
    }
}

void announce_shifts(struct announcer *announcer)
{
    announcer->shifts_at = mono_add(announcer->now, CHECK_MS);
    for (size_t i = 0; i < announcer->receivers->n; i++) {
        arena_reset(&announcer->scratch);
        if (announcer->receivers->v[i].rotation)
            announce_rotation(announcer, &announcer->receivers->v[i]);
    }
    notify_receivers_release(announcer->replaced);
    announcer->replaced = nullptr;
}
