/* Calculates the present and the next shift of each changed rotation under both configurations,
 * with the overrides that the server has. See duty_changes_int.h. */
#include "cmd/tocsinctl/config/duty_changes_int.h"

#include "cmd/tocsinctl/silence/silences_int.h"
#include "silence/override.h"

struct comparison {
    struct ctl *ctl;
    wall_ms now;
    struct override_list overrides;
};

static const struct rotation *find_rotation(const struct config *config, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(config, name);
    return receiver ? receiver->rotation : nullptr;
}

static struct str describe(struct arena *arena, const struct rotation *rotation)
{
    struct buf text = { 0 };
    if (rotation)
        rotation_describe(&text, rotation);
    return arena_str_take(arena, &text);
}

static struct str format_time(struct arena *arena, struct str layout, const struct zone *zone,
                              wall_ms time)
{
    struct buf text = { 0 };
    go_time_format(&text, layout, &(struct go_time){ .t = wire_time_from_ms(time), .zone = zone });
    return arena_str_take(arena, &text);
}

static struct str local_time(struct arena *arena, const struct rotation *rotation, wall_ms time)
{
    return format_time(arena, STR("Mon 2006-01-02 15:04 MST"), rotation->zone, time);
}

static bool get_overrides(struct ctl *ctl, struct override_list *list)
{
    struct shown_silence *records;
    size_t count;
    if (!ctl_override_records_get(ctl, &records, &count))
        return false;

    list->v = arena_alloc_array(ctl->arena, count, sizeof *list->v);
    for (size_t i = 0; i < count; i++) {
        struct rotation_override *override = &list->v[list->n];
        if (!override_decode_matchers(&records[i].matchers, override))
            continue;
        override->id = records[i].id;
        override->starts_at = wire_time_to_ms(records[i].starts_at.t);
        override->ends_at = wire_time_to_ms(records[i].ends_at.t);
        override->updated_at =
            override_decode_rank(records[i].annotations, records[i].updated_at.t);
        list->n++;
    }
    return true;
}

static struct duty duty_of(const struct comparison *comparison, struct str name,
                           const struct rotation *rotation)
{
    if (!rotation)
        return (struct duty){ 0 };

    const struct roster roster = { name, rotation, comparison->overrides.v,
                                   comparison->overrides.n };
    const struct roster schedule = { .rotation = rotation };
    struct shift shift = roster_shift_at(&roster, comparison->now);
    struct duty duty = { .member = shift.member,
                         .scheduled = roster_shift_at(&schedule, comparison->now).member };

    for (size_t i = 0; i < ROTATION_MEMBERS_MAX && str_eq(shift.member, duty.member); i++)
        shift = roster_shift_at(&roster, shift.until);
    if (!str_eq(shift.member, duty.member)) {
        duty.next = shift.member;
        duty.hand_over = local_time(comparison->ctl->arena, rotation, shift.from);
    }
    return duty;
}

static void find_lost_overrides(const struct comparison *comparison, const struct rotation *running,
                                const struct rotation *proposed, struct duty_change *change)
{
    struct arena *arena = comparison->ctl->arena;
    size_t capacity = 0;
    for (size_t i = 0; i < comparison->overrides.n; i++) {
        const struct rotation_override *override = &comparison->overrides.v[i];
        if (!str_eq(override->rotation, change->rotation) ||
            !rotation_has_member(running, override->member) ||
            (proposed && rotation_has_member(proposed, override->member)))
            continue;
        ARENA_RESERVE(arena, change->lost, capacity, change->lost_count + 1);
        change->lost[change->lost_count++] = (struct lost_override){
            .id = override->id,
            .member = override->member,
            .starts_at = local_time(arena, running, override->starts_at),
            .ends_at = local_time(arena, running, override->ends_at),
        };
    }
}

/* Fills in a change that has only its name. Returns true if it is disruptive. */
static bool compare_rotation(const struct comparison *comparison,
                             struct config *const configs[SIDES], struct duty_change *change)
{
    const struct rotation *running = find_rotation(configs[RUNNING], change->rotation);
    const struct rotation *proposed = find_rotation(configs[PROPOSED], change->rotation);
    change->sides[RUNNING] = duty_of(comparison, change->rotation, running);
    change->sides[PROPOSED] = duty_of(comparison, change->rotation, proposed);
    if (!running)
        return false;

    /* The scheduled member counts also during an override, which may end before the shift does. */
    const struct str scheduled = change->sides[RUNNING].scheduled;
    const bool moves_shift = !str_eq(scheduled, change->sides[PROPOSED].scheduled);
    int64_t start_s;
    if (moves_shift && proposed &&
        rotation_start_for(proposed, scheduled, comparison->now, &start_s))
        change->start =
            format_time(comparison->ctl->arena,
                        start_s % 60 ? STR("2006-01-02 15:04:05") : STR("2006-01-02 15:04"),
                        /*zone=*/nullptr, start_s * 1000);

    find_lost_overrides(comparison, running, proposed, change);
    return moves_shift || change->lost_count > 0 ||
           !str_eq(change->sides[RUNNING].member, change->sides[PROPOSED].member);
}

bool duty_changes_find(struct ctl *ctl, struct config *const configs[SIDES], wall_ms now,
                       struct duty_changes *changes)
{
    *changes = (struct duty_changes){ 0 };
    size_t capacity = 0;
    for (int side = 0; side < SIDES; side++) {
        for (size_t i = 0; i < configs[side]->alertmanager->receivers_count; i++) {
            const struct config_receiver *receiver = &configs[side]->alertmanager->receivers[i];
            const struct rotation *other =
                find_rotation(configs[side == RUNNING ? PROPOSED : RUNNING], receiver->name);
            if (!receiver->rotation || (side == PROPOSED && other) ||
                str_eq(describe(ctl->arena, receiver->rotation), describe(ctl->arena, other)))
                continue;
            ARENA_RESERVE(ctl->arena, changes->v, capacity, changes->n + 1);
            changes->v[changes->n++] = (struct duty_change){ .rotation = receiver->name };
        }
    }

    struct comparison comparison = { .ctl = ctl, .now = now };
    if (changes->n > 0 && !get_overrides(ctl, &comparison.overrides))
        return false;
    for (size_t i = 0; i < changes->n; i++)
        changes->is_disruptive |= compare_rotation(&comparison, configs, &changes->v[i]);
    return true;
}

/* ---- Output ---- */

static void print_duty(struct ctl *ctl, const char *heading, const struct duty *duty)
{
    struct buf *out = &ctl->out;
    buf_printf(out, "  %-7s  ", heading);
    buf_str(out,
            duty->member.n ? ctl_one_line(ctl->arena, duty->member) : STR("(no such rotation)"));
    if (!str_eq(duty->member, duty->scheduled))
        buf_printf(out, " instead of %.*s", STR_ARG(ctl_one_line(ctl->arena, duty->scheduled)));
    if (duty->next.n)
        buf_printf(out, ", then %.*s from %.*s", STR_ARG(ctl_one_line(ctl->arena, duty->next)),
                   STR_ARG(duty->hand_over));
    buf_byte(out, '\n');
}

void duty_changes_print(struct ctl *ctl, const struct duty_changes *changes)
{
    for (size_t i = 0; i < changes->n; i++) {
        const struct duty_change *change = &changes->v[i];
        buf_printf(&ctl->out, "%sOn duty for %.*s:\n", ctl->out.n ? "\n" : "",
                   STR_ARG(ctl_one_line(ctl->arena, change->rotation)));
        print_duty(ctl, "current", &change->sides[RUNNING]);
        print_duty(ctl, "new", &change->sides[PROPOSED]);
        if (change->start.n)
            buf_printf(&ctl->out, "  To keep the present shift, set start: %.*s\n",
                       STR_ARG(change->start));

        for (size_t k = 0; k < change->lost_count; k++) {
            const struct lost_override *lost = &change->lost[k];
            buf_printf(&ctl->out,
                       "  The override %.*s would stop applying: %.*s from %.*s until %.*s\n",
                       STR_ARG(ctl_one_line(ctl->arena, lost->id)),
                       STR_ARG(ctl_one_line(ctl->arena, lost->member)), STR_ARG(lost->starts_at),
                       STR_ARG(lost->ends_at));
        }
    }
}

static void write_duty(struct json_writer *writer, struct str key, const struct duty *duty)
{
    if (duty->member.n == 0)
        return;
    jw_key_object(writer, key);
    jw_kv(writer, STR("onDuty"), duty->member);
    jw_kv(writer, STR("scheduled"), duty->scheduled);
    if (duty->next.n)
        jw_kv(writer, STR("next"), duty->next);
    jw_object_end(writer);
}

void duty_changes_write_json(struct json_writer *writer, const struct duty_changes *changes)
{
    if (changes->n == 0)
        return;

    jw_key_array(writer, STR("duty"));
    for (size_t i = 0; i < changes->n; i++) {
        const struct duty_change *change = &changes->v[i];
        jw_object(writer);
        jw_kv(writer, STR("rotation"), change->rotation);
        write_duty(writer, STR("now"), &change->sides[RUNNING]);
        write_duty(writer, STR("new"), &change->sides[PROPOSED]);
        if (change->start.n)
            jw_kv(writer, STR("startThatKeepsShift"), change->start);
        jw_key_array(writer, STR("lostOverrides"));
        for (size_t k = 0; k < change->lost_count; k++)
            jw_str(writer, change->lost[k].id);
        jw_array_end(writer);
        jw_object_end(writer);
    }
    jw_array_end(writer);
}
