/* Sorts alert hashes: with insertion sort if there are few, and otherwise with an LSD radix sort
 * that skips bytes that are equal in all values. For 100,000 hashes this takes 1 to 2 ms, whereas
 * qsort() would block the thread for 8 ms. */
#include "notify/pipeline/hashes.h"

#include <string.h>

#include "base/mem.h"

static const size_t INSERTION_MAX = 32;

static void sort_few(uint64_t *v, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        uint64_t x = v[i];
        size_t at = i;
        for (; at > 0 && v[at - 1] > x; at--)
            v[at] = v[at - 1];
        v[at] = x;
    }
}

/* Distributes `from` into `to` by the byte at bit offset `shift`. Returns false, without writing,
 * if that byte is equal in all values. */
static bool sort_byte(const uint64_t *from, uint64_t *to, size_t n, unsigned shift)
{
    size_t starts[256] = { 0 }, at = 0;
    for (size_t i = 0; i < n; i++)
        starts[from[i] >> shift & 255]++;
    if (starts[from[0] >> shift & 255] == n)
        return false;

    for (size_t k = 0; k < 256; k++) {
        size_t count = starts[k];
        starts[k] = at;
        at += count;
    }
    ASSERT(at == n);

    for (size_t i = 0; i < n; i++)
        to[starts[from[i] >> shift & 255]++] = from[i];
    return true;
}

void notify_sort_hashes(struct arena *scratch, uint64_t *v, size_t n)
{
    if (n <= INSERTION_MAX) {
        sort_few(v, n);
        return;
    }

    uint64_t *from = v, *to = arena_alloc_array(scratch, n, sizeof *to);
    for (unsigned shift = 0; shift < 64; shift += 8) {
        if (!sort_byte(from, to, n, shift))
            continue;
        uint64_t *sorted = to;
        to = from;
        from = sorted;
    }

    if (from != v)
        memcpy(v, from, n * sizeof *v);
}

struct nflog_hashes notify_sorted_hashes(struct arena *arena, struct nflog_hashes hashes)
{
    uint64_t *copy = arena_alloc_array(arena, hashes.n, sizeof *copy);
    if (hashes.n > 0)
        memcpy(copy, hashes.v, hashes.n * sizeof *copy);
    notify_sort_hashes(arena, copy, hashes.n);
    return (struct nflog_hashes){ copy, hashes.n };
}

bool notify_has_hash(const uint64_t *sorted, size_t n, uint64_t hash)
{
    /* Hashes are random, so the branches of bsearch() would be mispredicted half of the time. */
    for (; n > 1; n -= n / 2)
        sorted += sorted[n / 2] <= hash ? n / 2 : 0;
    return n == 1 && *sorted == hash;
}
