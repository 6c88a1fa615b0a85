/* See resolved_notified_int.h. A mark lives through one whole round of garbage collection at least: the round that takes its alert off the list
 * began after it was made. */
#include "alert/resolved_notified_int.h"

#include "base/bytes.h"

static void *const PRESENT = (void *)(uintptr_t)1;
enum { MARK_BYTES = 8 };

/* Stands in files: never changes. */
static uint64_t mix(uint64_t h, uint64_t v)
{
    h = (h ^ v) * UINT64_C(0x9e3779b97f4a7c15);
    return h ^ (h >> 32);
}

void alert_told_deinit(struct told *t)
{
    map64_deinit(&t->young);
    map64_deinit(&t->old);
    buf_deinit(&t->news);
}

uint64_t alert_told_mark(const struct alert_slot *s, uint64_t group)
{
    uint64_t h = mix(mix(1, group), s->fp);
    h = mix(mix(h, (uint64_t)s->ends_at.s), (uint64_t)s->ends_at.ns);
    return mix(mix(h, (uint64_t)s->updated_at.s), (uint64_t)s->updated_at.ns);
}

void alert_told_add(struct told *t, uint64_t mark)
{
    map64_put(&t->young, mark, PRESENT);
    buf_le64(&t->news, mark);
}

bool alert_told_has(const struct told *t, uint64_t mark)
{
    return map64_get(&t->young, mark) || map64_get(&t->old, mark);
}

void alert_told_age(struct told *t)
{
    map64_deinit(&t->old);
    t->old = t->young;
    t->young = (struct map64){ 0 };
}

static void write_marks(const struct map64 *m, struct buf *out)
{
    for (size_t i = 0; map64_next(m, &i);)
        buf_le64(out, map64_key_at(m, i));
}

void alert_told_write(const struct told *t, struct buf *out)
{
    write_marks(&t->young, out);
    write_marks(&t->old, out);
}

void alert_told_read(struct told *t, struct str marks)
{
    ASSERT(marks.n % MARK_BYTES == 0); /* alert_record_parse() takes no others */
    for (; marks.n; marks = str_from(marks, MARK_BYTES))
        map64_put(&t->young, get_le64(marks.p), PRESENT);
}
