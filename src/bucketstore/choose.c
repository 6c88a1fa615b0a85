#include "bucketstore/choose.h"

#include "base/mem.h"

#include <stdbool.h>

/* Coarse ones first, then by time. */
static int order(const void *x, const void *y)
{
    const struct known_block *a = x, *b = y;
    if (a->resolution_ms != b->resolution_ms)
        return a->resolution_ms > b->resolution_ms ? -1 : 1;
    if (a->mint != b->mint)
        return a->mint < b->mint ? -1 : 1;
    return a->maxt < b->maxt ? -1 : a->maxt > b->maxt;
}

void choose_sort(struct known_block *v, size_t n)
{
    mem_sort(v, n, sizeof *v, order);
}

struct choice {
    const struct known_block **v;
    size_t n;
};

/* A finer block may reach over the end of a gap, and so be found twice. */
static void take(struct choice *c, const struct known_block *b)
{
    for (size_t i = 0; i < c->n; i++)
        if (c->v[i] == b)
            return;
    c->v[c->n++] = b;
}

static void cover(const struct known_block *v, size_t n, int64_t mint, int64_t maxt, struct choice *out)
{
    size_t same = 0;
    while (same < n && v[same].resolution_ms == v[0].resolution_ms)
        same++;
    if (n == 0 || mint > maxt)
        return;
    int64_t open = mint; /* from here on nothing covers yet. A block within another has other samples, and is taken, too */
    for (size_t i = 0; i < same && v[i].mint <= maxt; i++) {
        if (v[i].maxt <= mint)
            continue;
        if (v[i].mint > open)
            cover(v + same, n - same, open, v[i].mint - 1, out);
        take(out, &v[i]);
        open = v[i].maxt > open ? v[i].maxt : open;
    }
    cover(v + same, n - same, open, maxt, out);
}

size_t choose_blocks(const struct known_block *v, size_t n, int64_t mint, int64_t maxt, int64_t max_ms, const struct known_block **out)
{
    struct choice c = { out, 0 };
    while (n && v->resolution_ms > max_ms) {
        v++;
        n--;
    }
    cover(v, n, mint, maxt, &c);
    return c.n;
}
