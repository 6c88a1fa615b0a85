/* Builds the labels of a series from OTLP attributes. A label set that stays sorted while it is
 * built. A name occurs twice only if the request repeats it, and the caller rejects that. */
#include "remote/receive/otlp_int.h"

static size_t lower_bound(const struct otlp_labels *set, struct str name)
{
    size_t from = 0, to = set->n;
    while (from < to) {
        size_t middle = (from + to) / 2;
        if (str_cmp(set->v[middle].name, name) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static bool has_name_at(const struct otlp_labels *set, size_t at, struct str name)
{
    return at < set->n && str_eq(set->v[at].name, name);
}

struct str otlp_labels_get(const struct otlp_labels *set, struct str name)
{
    size_t at = lower_bound(set, name);
    return has_name_at(set, at, name) ? set->v[at].value : STR_EMPTY;
}

void otlp_labels_insert(struct otlp_labels *set, size_t at, struct str name, struct str value)
{
    if (set->n == OTLP_LABELS_MAX)
        return;
    memmove(set->v + at + 1, set->v + at, (set->n - at) * sizeof *set->v);
    set->v[at] = (struct label){ name, value };
    set->n++;
}

void otlp_labels_put(struct otlp_labels *set, struct str name, struct str value)
{
    size_t at = lower_bound(set, name);
    if (!has_name_at(set, at, name)) {
        if (value.n)
            otlp_labels_insert(set, at, name, value);
        return;
    }
    set->v[at].value = value;
    if (value.n == 0) {
        set->n--;
        memmove(set->v + at, set->v + at + 1, (set->n - at) * sizeof *set->v);
    }
}

void otlp_labels_merge(struct otlp_labels *set, const struct otlp_labels *from, bool replace)
{
    for (size_t i = 0; i < from->n; i++)
        if (replace || otlp_labels_get(set, from->v[i].name).n == 0)
            otlp_labels_put(set, from->v[i].name, from->v[i].value);
}
