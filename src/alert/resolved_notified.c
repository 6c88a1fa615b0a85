/* Records which groups have sent the resolved notification for an alert. A marker survives at least
 * one full garbage collection that started after it was added, which is the one that removes its
 * alert. */
#include "alert/resolved_notified_int.h"

#include "base/bytes.h"

enum { MARK_BYTES = 8 };

/* Markers are persisted, so this hash function must not change. */
static uint64_t mix(uint64_t h, uint64_t v)
{
    h = (h ^ v) * UINT64_C(0x9e3779b97f4a7c15);
    return h ^ (h >> 32);
}

void notified_set_deinit(struct notified_set *set)
{
    map64_deinit(&set->young);
    map64_deinit(&set->old);
    buf_deinit(&set->unsaved);
}

uint64_t notified_set_mark(const struct alert_slot *slot, uint64_t group)
{
    uint64_t h = mix(mix(1, group), slot->fp);
    h = mix(h, (uint64_t)wire_time_to_ms(slot->value->starts_at));
    return mix(h, (uint64_t)slot->reports->incident.period.began_at);
}

void notified_set_add(struct notified_set *set, uint64_t mark)
{
    map64_put(&set->young, mark, set);
    buf_le64(&set->unsaved, mark);
}

bool notified_set_has(const struct notified_set *set, uint64_t mark)
{
    return map64_get(&set->young, mark) || map64_get(&set->old, mark);
}

void notified_set_age(struct notified_set *set)
{
    map64_deinit(&set->old);
    set->old = set->young;
    set->young = (struct map64){ 0 };
}

static void write_marks(const struct map64 *m, struct buf *out)
{
    for (size_t i = 0; map64_next(m, &i);)
        buf_le64(out, map64_key_at(m, i));
}

void notified_set_write(const struct notified_set *set, struct buf *out)
{
    write_marks(&set->young, out);
    write_marks(&set->old, out);
}

void notified_set_read(struct notified_set *set, struct str marks)
{
    ASSERT(marks.n % MARK_BYTES == 0); /* alert_record_parse() has checked the length. */
    for (; marks.n; marks = str_from(marks, MARK_BYTES))
        map64_put(&set->young, get_le64(marks.p), set);
}
