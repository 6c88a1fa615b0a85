/* Converts between overrides and the silences that store them. See override.h. */
#include "silence/override.h"

#include "base/mem.h"
#include "base/minmax.h"

#define RANK_ANNOTATION STR("tocsin_ranked_at")

enum { MARKER_TRUE, MARKER_FALSE, ROTATION, MEMBER, MATCHERS };

static const struct matcher pattern[MATCHERS] = {
    [MARKER_TRUE] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_override"), .value = STR_INIT("1") },
    [MARKER_FALSE] = { .op = MATCH_EQ,
                       .name = STR_INIT("tocsin_override"),
                       .value = STR_INIT("0") },
    [ROTATION] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_rotation") },
    [MEMBER] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_member") },
};

const struct matchers *override_encode(struct arena *arena, struct str rotation, struct str member)
{
    struct matcher *matchers = arena_alloc_array(arena, MATCHERS, sizeof *matchers);
    memcpy(matchers, pattern, sizeof pattern);
    matchers[ROTATION].value = rotation;
    matchers[MEMBER].value = member;

    struct matchers *set = ARENA_NEW(arena, struct matchers);
    *set = (struct matchers){ matchers, MATCHERS };
    return set;
}

struct labels override_encode_rank(struct arena *arena, wall_ms time)
{
    struct buf text = {};
    rfc3339_write_ms(&text, wire_time_from_ms(time));
    struct label *annotation = ARENA_NEW(arena, struct label);
    *annotation = (struct label){ RANK_ANNOTATION, arena_str_take(arena, &text) };
    return (struct labels){ annotation, 1 };
}

wall_ms override_decode_rank(struct labels annotations, struct wire_time updated_at)
{
    struct wire_time ranked_at;
    if (!rfc3339_parse(labels_get(annotations, RANK_ANNOTATION), &ranked_at, /*offset_s=*/nullptr))
        ranked_at = updated_at;
    return min_i64(wire_time_to_ms(ranked_at), wire_time_to_ms(updated_at));
}

/* Returns the value of the matcher that fits an entry of the pattern, or an empty string. */
static struct str find_value(const struct matchers *set, const struct matcher *wanted)
{
    for (size_t i = 0; i < set->n; i++)
        if (set->v[i].op == wanted->op && str_eq(set->v[i].name, wanted->name) &&
            (wanted->value.n == 0 || str_eq(set->v[i].value, wanted->value)))
            return set->v[i].value;
    return STR_EMPTY;
}

bool override_is_selected_by(const struct matchers *filters)
{
    return find_value(filters, &pattern[MARKER_TRUE]).n > 0;
}

bool override_decode_matchers(const struct matchers *set, struct rotation_override *override)
{
    if (set->n != MATCHERS)
        return false;

    struct str values[MATCHERS];
    for (size_t i = 0; i < MATCHERS; i++) {
        values[i] = find_value(set, &pattern[i]);
        if (values[i].n == 0)
            return false;
    }
    *override =
        (struct rotation_override){ .rotation = values[ROTATION], .member = values[MEMBER] };
    return true;
}

bool override_decode(const struct silence *silence, struct rotation_override *override)
{
    if (silence->inert || silence->sets_count != 1 ||
        !override_decode_matchers(silence->sets, override))
        return false;

    override->id = silence->id;
    override->starts_at = wire_time_to_ms(silence->starts_at);
    override->ends_at = wire_time_to_ms(silence->ends_at);
    override->updated_at = override_decode_rank(silence->annotations, silence->updated_at);
    return true;
}

void override_list_add(struct override_list *list, const struct silence *silence)
{
    struct rotation_override override;
    if (!override_decode(silence, &override))
        return;
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = override;
    list->version++;
}

void override_list_remove(struct override_list *list, const struct silence *silence)
{
    struct rotation_override override;
    if (!override_decode(silence, &override))
        return;
    for (size_t i = 0; i < list->n; i++)
        if (str_eq(list->v[i].id, override.id)) {
            list->v[i] = list->v[--list->n];
            list->version++;
            return;
        }
}

struct override_list override_list_of_view(struct arena *arena, const struct silence_view *view)
{
    struct override_list list = { 0 };
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(view, &cursor)) != NULL;) {
        struct rotation_override override;
        if (!override_decode(silence, &override))
            continue;
        ARENA_RESERVE(arena, list.v, list.capacity, list.n + 1);
        list.v[list.n++] = override;
    }
    return list;
}
