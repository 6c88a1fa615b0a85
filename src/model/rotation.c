/* Decodes a rotation and calculates its shifts. See rotation.h. */
#include "model/rotation.h"

#include "base/minmax.h"
#include "model/config_types.h"
#include "model/duration.h"
#include "model/typed_time.h"

static constexpr int64_t DAY_S = 86400;
static constexpr int64_t EVERY_MAX_MS = 366 * DAY_S * 1000;

/* ---- Configuration ---- */

static void release_zone(void *zone)
{
    zone_release(zone);
}

static bool rotation_check(struct binding *binding, void *object, struct err *err)
{
    struct rotation *rotation = object;
    struct go_time start;
    if (!typed_time_parse_local(rotation->start, &start))
        return err_set_key(err, "start",
                           "rotation needs a date and a time without a zone in start, such as "
                           "2030-01-07 09:00");
    rotation->start_local_s = start.t.s;
    if (rotation->every_ms <= 0 || rotation->every_ms % 1000 || rotation->every_ms > EVERY_MAX_MS)
        return err_set_key(err, "every",
                           "rotation needs whole seconds from 1s to 366d in every, such as 1w");
    if (rotation->members.n == 0 || rotation->members.n > ROTATION_MEMBERS_MAX)
        return err_set_key(err, "receivers", "rotation needs 1 to %zu receivers",
                           ROTATION_MEMBERS_MAX);

    const struct config_env *env = binding->env;
    if (!env || !env->fs)
        return true;
    rotation->zone = zone_load(env->fs, rotation->location, env->local, err);
    if (!rotation->zone)
        return err_add_key(err, "location");
    bind_cleanup_add(binding, release_zone, rotation->zone);
    return true;
}

static const struct bind rotation_fields[] = {
    BIND_STR(struct rotation, start, "start",
             "Local time of a hand-over to the first member, such as `2030-01-07 09:00`."),
    BIND_SCALAR(struct rotation, every_ms, "every", "Time between hand-overs, on the local clock.",
                &duration_scalar),
    BIND_STR(struct rotation, location, "location",
             "Time zone: an IANA name, Local or UTC (default)."),
    BIND_STRS(struct rotation, members, "receivers", "The members, in the order of their shifts.",
              .flow = true),
};
const struct bind_type rotation_bind =
    BIND_TYPE(struct rotation, rotation_fields, .check = rotation_check,
              .line_offset = offsetof(struct rotation, line));

bool rotation_has_member(const struct rotation *rotation, struct str name)
{
    return str_among(rotation->members.v, rotation->members.n, name);
}

void rotation_describe(struct buf *out, const struct rotation *rotation)
{
    buf_join(out, rotation->members, ", ");
    buf_c(out, " every ");
    duration_write(out, rotation->every_ms);
    buf_printf(out, " from %.*s ", STR_ARG(rotation->start));
    buf_str(out, rotation->location.n ? rotation->location : STR("UTC"));
}

/* ---- The schedule ---- */

static int64_t local_time_at(const struct rotation *rotation, int64_t unix_s)
{
    struct zone_offset offset;
    zone_at(rotation->zone, unix_s, &offset);
    return unix_s + offset.offset_s;
}

/* zone_from_civil() is not monotonic around a transition, so two hand-overs could swap. */
wall_ms rotation_instant_of(const struct rotation *rotation, int64_t local_s)
{
    /* Try the offsets from before and after any nearby transition. If the time is repeated, both
     * fit, and the first gives the earlier instant. */
    const int64_t offset_before_s = local_time_at(rotation, local_s - DAY_S) - (local_s - DAY_S);
    const int64_t offset_after_s = local_time_at(rotation, local_s + DAY_S) - (local_s + DAY_S);
    int64_t late_s = local_s - offset_before_s;
    int64_t early_s = local_s - offset_after_s;
    if (local_time_at(rotation, late_s) == local_s)
        return late_s * 1000;

    /* The time is after the transition, or is skipped by it. */
    while (early_s < late_s) {
        const int64_t middle_s = early_s + (late_s - early_s) / 2;
        if (local_time_at(rotation, middle_s) >= local_s)
            late_s = middle_s;
        else
            early_s = middle_s + 1;
    }
    return early_s * 1000;
}

bool rotation_parse_time(const struct rotation *rotation, struct str text, wall_ms *time,
                         struct err *err)
{
    struct go_time parsed;
    if (typed_time_parse_instant(text, &parsed)) {
        *time = wire_time_to_ms(parsed.t);
        return true;
    }

    const size_t weekday_bytes = strlen("Mon ");
    const bool has_weekday = text.n > weekday_bytes && text.p[weekday_bytes - 1] == ' ';
    if (!typed_time_parse_local(has_weekday ? str_from(text, weekday_bytes) : text, &parsed))
        return err_set(err, ERR_INVALID,
                       "expected a time such as 2030-01-31 18:00, RFC 3339 or Unix seconds");

    /* A weekday that does not fit reveals a mistake in the date. */
    struct civil date;
    zone_civil(zone_utc(), parsed.t, &date);
    const struct str weekday = go_weekday_name(date.weekday);
    if (has_weekday && !str_starts(weekday, str_sub(text, 0, weekday_bytes - 1)))
        return err_set(err, ERR_INVALID, "that date is a %.*s", STR_ARG(weekday));
    *time = rotation_instant_of(rotation, parsed.t.s);
    return true;
}

static int64_t divide_down(int64_t dividend, int64_t divisor)
{
    return dividend / divisor - (dividend % divisor < 0 ? 1 : 0);
}

static wall_ms hand_over_at(const struct rotation *rotation, int64_t number)
{
    return rotation_instant_of(rotation,
                               rotation->start_local_s + number * (rotation->every_ms / 1000));
}

/* Returns the number of the last hand-over at or before a time. */
static int64_t shift_number_at(const struct rotation *rotation, wall_ms time)
{
    const int64_t local_s = local_time_at(rotation, divide_down(time, 1000));
    int64_t number = divide_down(local_s - rotation->start_local_s, rotation->every_ms / 1000);

    /* In a repeated hour, the local clock has already reached later hand-overs. */
    while (hand_over_at(rotation, number + 1) <= time)
        number++;
    return number;
}

bool rotation_start_for(const struct rotation *rotation, struct str member, wall_ms time,
                        int64_t *start_local_s)
{
    for (size_t i = 0; i < rotation->members.n; i++) {
        if (!str_eq(rotation->members.v[i], member))
            continue;
        const int64_t shifts = shift_number_at(rotation, time) - (int64_t)i;
        *start_local_s = rotation->start_local_s + shifts * (rotation->every_ms / 1000);
        return true;
    }
    return false;
}

static struct shift scheduled_shift_at(const struct rotation *rotation, wall_ms time)
{
    const int64_t number = shift_number_at(rotation, time);
    const int64_t count = (int64_t)rotation->members.n;
    return (struct shift){
        .member = rotation->members.v[number - divide_down(number, count) * count],
        .from = hand_over_at(rotation, number),
        .until = hand_over_at(rotation, number + 1),
    };
}

/* ---- Overrides ---- */

static bool applies(const struct roster *roster, const struct rotation_override *override)
{
    return override->starts_at < override->ends_at && str_eq(override->rotation, roster->name) &&
           rotation_has_member(roster->rotation, override->member);
}

/* The ID breaks a tie, so that all replicas agree. `other` is NULL for the schedule. */
static bool outranks(const struct rotation_override *override,
                     const struct rotation_override *other)
{
    if (!other)
        return true;
    if (override->updated_at != other->updated_at)
        return override->updated_at > other->updated_at;
    return str_cmp(override->id, other->id) > 0;
}

struct shift roster_shift_at(const struct roster *roster, wall_ms time)
{
    struct shift shift = scheduled_shift_at(roster->rotation, time);
    for (size_t i = 0; i < roster->overrides_count; i++) {
        const struct rotation_override *override = &roster->overrides[i];
        if (override->starts_at <= time && time < override->ends_at && applies(roster, override) &&
            outranks(override, shift.override))
            shift = (struct shift){ override->member, override->starts_at, override->ends_at,
                                    override };
    }

    /* Each override of a higher rank lies entirely before or after the time. */
    for (size_t i = 0; i < roster->overrides_count; i++) {
        const struct rotation_override *override = &roster->overrides[i];
        if (override->ends_at <= shift.from || override->starts_at >= shift.until ||
            !applies(roster, override) || !outranks(override, shift.override))
            continue;
        if (override->ends_at <= time)
            shift.from = max_i64(shift.from, override->ends_at);
        else
            shift.until = min_i64(shift.until, override->starts_at);
    }
    return shift;
}

wall_ms roster_next_override_change(const struct roster *roster, wall_ms time)
{
    wall_ms next = INT64_MAX;
    for (size_t i = 0; i < roster->overrides_count; i++) {
        const struct rotation_override *override = &roster->overrides[i];
        if (override->ends_at > time && applies(roster, override))
            next =
                min_i64(next, override->starts_at > time ? override->starts_at : override->ends_at);
    }
    return next;
}

wall_ms roster_on_duty_since(const struct roster *roster, struct shift shift)
{
    /* A rotation with one member has no break at all. */
    constexpr size_t SHIFTS_MAX = 16;
    for (size_t i = 0; i < SHIFTS_MAX; i++) {
        const struct shift previous = roster_shift_at(roster, shift.from - 1);
        if (!str_eq(previous.member, shift.member))
            break;
        shift = previous;
    }
    return shift.from;
}
