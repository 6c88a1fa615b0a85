/* Sorts series by their labels with a multikey quicksort, one label at a time (Bentley and
 * Sedgewick, "Fast algorithms for sorting and searching strings").
 *
 * Series that are selected together share most of their labels. A sort that compares whole label
 * sets would load both series and walk their common labels for every comparison. This sort visits a
 * series once per label, and recognizes equal labels by their symbol numbers. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"

struct entry {
    /* The label at the current depth. It is zero if the series has no more labels, which stands for
     * empty strings and sorts first. */
    struct sym_pair label;
    uint32_t slot;
};
struct part {
    struct entry *v;
    size_t n, depth; /* The n series have their first `depth` labels in common. */
};

static int pair_compare(const struct head *h, struct sym_pair x, struct sym_pair y)
{
    if (x.name != y.name)
        return str_cmp(memindex_text(&h->index, x.name), memindex_text(&h->index, y.name));
    return x.value == y.value
               ? 0
               : str_cmp(memindex_text(&h->index, x.value), memindex_text(&h->index, y.value));
}

int series_compare(const struct head *h, const struct head_series *a, const struct head_series *b)
{
    size_t n = a->labels_count < b->labels_count ? a->labels_count : b->labels_count;
    for (size_t i = 0; i < n; i++) {
        if (a->labels[i] == b->labels[i])
            continue;
        int order = pair_compare(h, series_pair(h, a, i), series_pair(h, b, i));
        if (order)
            return order;
    }
    return a->labels_count < b->labels_count ? -1 : a->labels_count > b->labels_count;
}

/* Loads the label at p.depth into each entry. Returns false if no series has one. */
static bool load_labels(const struct head *h, struct part p)
{
    bool any = false;
    for (size_t i = 0; i < p.n; i++) {
        const struct head_series *s = head_at(h, p.v[i].slot);
        p.v[i].label =
            p.depth < s->labels_count ? series_pair(h, s, p.depth) : (struct sym_pair){ 0 };
        any |= p.depth < s->labels_count;
    }
    return any;
}

/* Partitions the entries into those less than, equal to and greater than the pivot. */
static void partition(const struct head *h, struct part p, struct sym_pair pivot,
                      struct part out[3])
{
    size_t before = 0, i = 0, after = p.n;

    /* The last comparison is reused, because neighbors often have the same label. */
    struct sym_pair last = pivot;
    int order = 0;

    while (i < after) {
        const struct entry e = p.v[i];
        if (e.label.name != last.name || e.label.value != last.value)
            order = pair_compare(h, last = e.label, pivot);
        size_t to = order < 0 ? before++ : order > 0 ? --after : i;
        p.v[i] = p.v[to];
        p.v[to] = e;
        i += order <= 0;
    }

    /* The pivot is one of the entries, so every part is smaller than the whole or one label deeper.
     */
    ASSERT(before < after);
    out[0] = (struct part){ p.v, before, p.depth };
    out[1] = (struct part){ p.v + before, after - before, p.depth + 1 };
    out[2] = (struct part){ p.v + after, p.n - after, p.depth };
}

/* Sorts a part. It recurses into the two smaller partitions and loops on the largest, which limits
 * the recursion depth to log2(n). */
static void sort_part(const struct head *h, struct rng *rng, struct part p)
{
    while (p.n > 1) {
        struct part parts[3];
        size_t largest = 0;
        partition(h, p, p.v[rng_below(rng, p.n)].label, parts);
        if (parts[1].n > 1 && !load_labels(h, parts[1]))
            parts[1].n = 0;

        for (size_t i = 1; i < 3; i++)
            largest = parts[i].n > parts[largest].n ? i : largest;
        for (size_t i = 0; i < 3; i++)
            if (i != largest)
                sort_part(h, rng, parts[i]);
        p = parts[largest];
    }
}

void head_sort(const struct head *h, uint32_t *slots, size_t n)
{
    struct part all = { mem_alloc_array(n, sizeof *all.v), n, 0 };
    struct rng rng;
    rng_seed(&rng, h->next_ref); /* The seed does not affect the result. */
    for (size_t i = 0; i < n; i++)
        all.v[i].slot = slots[i];

    load_labels(h, all);
    sort_part(h, &rng, all);

    for (size_t i = 0; i < n; i++)
        slots[i] = all.v[i].slot;
    mem_free(all.v);
}
