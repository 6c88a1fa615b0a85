/* Merges the labels of a series with the external labels in one pass over both sorted lists. */
#include "longterm/remote/external_int.h"

struct labels labels_with_external(struct arena *a, struct labels ls, struct labels external)
{
    size_t n = 0, i = 0, k = 0;
    if (external.n == 0)
        return ls;

    struct label *v = arena_alloc_array(a, ls.n + external.n, sizeof *v);
    while (i < ls.n || k < external.n) {
        int order = i == ls.n         ? 1
                    : k == external.n ? -1
                                      : str_cmp(ls.v[i].name, external.v[k].name);
        v[n++] = order <= 0 ? ls.v[i++] : external.v[k++];
        k += order == 0;
    }
    return (struct labels){ v, n };
}
