/* Merges the labels of a series with the external labels in one pass over both sorted lists. */
#include "remote/external_int.h"

struct labels remote_add_external_labels(struct arena *arena, struct labels labels,
                                         struct labels external)
{
    size_t n = 0, i = 0, k = 0;
    if (external.n == 0)
        return labels;

    struct label *merged = arena_alloc_array(arena, labels.n + external.n, sizeof *merged);
    while (i < labels.n && k < external.n) {
        const int order = str_cmp(labels.v[i].name, external.v[k].name);
        if (order <= 0)
            merged[n++] = labels.v[i++];
        else
            merged[n++] = external.v[k];
        if (order >= 0)
            k++;
    }
    while (i < labels.n)
        merged[n++] = labels.v[i++];
    while (k < external.n)
        merged[n++] = external.v[k++];
    return (struct labels){ merged, n };
}
