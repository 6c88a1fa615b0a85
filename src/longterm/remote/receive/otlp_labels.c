/* Builds the labels of a series from OTLP attributes. A label set that stays sorted while it is
 * built. A name occurs twice only if the request repeats it, and the caller rejects that. */
#include "longterm/remote/receive/otlp_int.h"

static size_t lower_bound(const struct label_set *s, struct str name)
{
    size_t from = 0, to = s->n;
    while (from < to) {
        size_t middle = (from + to) / 2;
        if (str_cmp(s->v[middle].name, name) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static bool has_name_at(const struct label_set *s, size_t at, struct str name)
{
    return at < s->n && str_eq(s->v[at].name, name);
}

struct str label_set_get(const struct label_set *s, struct str name)
{
    size_t at = lower_bound(s, name);
    return has_name_at(s, at, name) ? s->v[at].value : STR_EMPTY;
}

void label_set_insert(struct label_set *s, size_t at, struct str name, struct str value)
{
    if (s->n == LABEL_SET_MAX)
        return;
    memmove(s->v + at + 1, s->v + at, (s->n - at) * sizeof *s->v);
    s->v[at] = (struct label){ name, value };
    s->n++;
}

void label_set_put(struct label_set *s, struct str name, struct str value)
{
    size_t at = lower_bound(s, name);
    if (!has_name_at(s, at, name)) {
        if (value.n)
            label_set_insert(s, at, name, value);
        return;
    }
    s->v[at].value = value;
    if (value.n == 0)
        memmove(s->v + at, s->v + at + 1, (--s->n - at) * sizeof *s->v);
}

void label_set_merge(struct label_set *s, const struct label_set *from, bool replace)
{
    for (size_t i = 0; i < from->n; i++)
        if (replace || label_set_get(s, from->v[i].name).n == 0)
            label_set_put(s, from->v[i].name, from->v[i].value);
}
