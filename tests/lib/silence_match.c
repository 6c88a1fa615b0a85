#include "lib/silence_match.h"

#include "silence/store_int.h"

struct id_list {
    struct wire_time now;
    struct str *ids;
    size_t n, max;
};

static void collect_active(void *arg, struct entry *e)
{
    struct id_list *l = arg;
    if (silence_state_at(e->value, l->now) != SILENCE_ACTIVE)
        return;
    if (l->n < l->max)
        l->ids[l->n] = e->value->id;
    l->n++;
}

size_t silence_store_match(const struct silence_store *st, struct wire_time now, struct labels ls,
                           struct str *ids, size_t ids_max)
{
    struct id_list l = { .now = now, .ids = ids, .max = ids_max };
    (void)!silence_store_visit((struct silence_store *)(uintptr_t)st, UINT64_MAX, now, ls,
                               collect_active, &l); /* counts, drops what expired */
    size_t written = l.n < ids_max ? l.n : ids_max;
    str_sort(ids, written);
    return l.n;
}
