/* Sorts the postings of a new block index in bounded memory. Sorts postings in fixed-size runs and
 * merges the runs with a heap.
 *
 * - P1: While a run is collected, a hash table maps each key to its list, which is a linked chain
 *   of entries.
 * - P2: In the spill file, a run is a sequence of lists in ascending key order. Each has a 64-bit
 *   key, a 32-bit count and 32-bit references, all big-endian.
 * - P3: Later runs have greater references, so the complete list of a key is the concatenation of
 *   its lists in run order. */
#include "tsdb/block/index/sorter_int.h"

#include "base/bytes.h"
#include "base/mem.h"

#include <stdlib.h>

#define RUN_ENTRIES     (1u << 17)
#define RUN_LISTS       (1u << 14)
#define SLOT_BITS       15 /* At least half of the slots stay free. */
#define LIST_HEAD_BYTES 12
#define WINDOW_BYTES    4096 /* The read buffer of each run during the merge. */

struct list {
    uint64_t key;
    uint32_t first, last, count;
};
struct entry {
    uint32_t ref, next;
};
struct run {
    uint64_t at, end;  /* The unread range of the spill file. */
    struct str window; /* The buffered start of that range. */
    char *memory;
    uint64_t key;
    size_t left; /* The unread bytes in the list of `key`. */
};
struct postings_sorter {
    struct file_out *spill;
    uint16_t slots[1u << SLOT_BITS]; /* The list index + 1, or 0 if free. */
    struct list *lists;
    struct entry *entries;
    uint32_t lists_count, entries_count;
    struct run *runs;
    size_t runs_count, runs_capacity;
    struct run **heap,
        /* `heap` is a min-heap of the waiting runs, and `current` holds the runs with the current
         * key. */
        **current;
    size_t heap_count, current_count, current_at;
};

struct postings_sorter *sorter_new(struct file_out *spill)
{
    struct postings_sorter *s = MEM_NEW(struct postings_sorter);
    s->spill = spill;
    s->lists = mem_alloc(RUN_LISTS * sizeof *s->lists);
    s->entries = mem_alloc(RUN_ENTRIES * sizeof *s->entries);
    return s;
}

void sorter_free(struct postings_sorter *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->runs_count; i++)
        mem_free(s->runs[i].memory);
    mem_free(s->lists);
    mem_free(s->entries);
    mem_free(s->runs);
    mem_free(s->heap);
    mem_free(s->current);
    mem_free(s);
}

/* ---- Building runs ---- */

static int by_key(const void *x, const void *y)
{
    const struct list *a = x, *b = y;
    return a->key < b->key ? -1 : a->key > b->key;
}

static void spill_list(struct postings_sorter *s, const struct list *l)
{
    uint8_t bytes[1024];
    size_t n = LIST_HEAD_BYTES;
    put_be64(bytes, l->key);
    put_be32(bytes + 8, l->count);

    for (uint32_t i = 0, at = l->first; i < l->count; i++, at = s->entries[at].next, n += 4) {
        if (n == sizeof bytes) {
            file_out_append(s->spill, bytes, n);
            n = 0;
        }
        put_be32(bytes + n, s->entries[at].ref);
    }
    file_out_append(s->spill, bytes, n);
}

/* Sorts the collected lists, appends them to the spill file as a run, and empties the table. */
static void spill_run(struct postings_sorter *s)
{
    ASSERT(!s->heap); /* The heap would point into the array of runs, which may move. */
    ASSERT(s->lists_count <= s->entries_count); /* No list is empty (P1). */

    const uint64_t at = file_out_size(s->spill);
    qsort(s->lists, s->lists_count, sizeof *s->lists, by_key);
    for (size_t i = 0; i < s->lists_count; i++)
        spill_list(s, &s->lists[i]);

    MEM_RESERVE(s->runs, s->runs_capacity, s->runs_count + 1);
    s->runs[s->runs_count++] = (struct run){ .at = at, .end = file_out_size(s->spill) };
    s->lists_count = s->entries_count = 0;
    memset(s->slots, 0, sizeof s->slots);
}

void sorter_add(struct postings_sorter *s, uint64_t key, uint32_t ref)
{
    if (s->entries_count == RUN_ENTRIES || s->lists_count == RUN_LISTS)
        spill_run(s);

    const uint32_t entry = s->entries_count++;
    size_t slot = (size_t)(key * UINT64_C(0x9E3779B97F4A7C15) >> (64 - SLOT_BITS));
    while (s->slots[slot] && s->lists[s->slots[slot] - 1].key != key)
        slot = (slot + 1) % ARRAY_LEN(s->slots);
    if (!s->slots[slot]) {
        s->lists[s->lists_count++] = (struct list){ .key = key, .first = entry, .last = entry };
        s->slots[slot] = (uint16_t)s->lists_count;
    }

    struct list *l = &s->lists[s->slots[slot] - 1];
    s->entries[entry] = (struct entry){ .ref = ref };
    s->entries[l->last].next = entry;
    l->last = entry;
    l->count++;
}

/* ---- Merging runs ---- */

/* Consumes up to n bytes of a run, and at most WINDOW_BYTES. Returns an empty string after a read
 * error. */
static struct str read_run(struct postings_sorter *s, struct run *r, size_t n)
{
    if (r->window.n < n)
        r->window = file_out_read(s->spill, r->at, r->memory, WINDOW_BYTES);
    const struct str bytes = str_sub(r->window, 0, n);
    r->window = str_from(r->window, bytes.n);
    r->at += bytes.n;
    return bytes;
}

static bool is_before(const struct run *a, const struct run *b)
{
    return a->key != b->key ? a->key < b->key : a < b;
}

/* Reads the header of the run's next list, if there is one, and adds the run to the heap. */
static void enqueue(struct postings_sorter *s, struct run *r)
{
    /* The previous list must be consumed, and the run must not be in the heap. */
    ASSERT(r->left == 0 && s->heap_count < s->runs_count);

    const struct str header = r->at < r->end ? read_run(s, r, LIST_HEAD_BYTES) : STR_EMPTY;
    if (header.n < LIST_HEAD_BYTES)
        return;
    r->key = get_be64(header.p);
    r->left = 4 * (size_t)get_be32(header.p + 8);

    size_t at = s->heap_count++;
    for (; at && is_before(r, s->heap[(at - 1) / 2]); at = (at - 1) / 2)
        s->heap[at] = s->heap[(at - 1) / 2];
    s->heap[at] = r;
}

static struct run *dequeue(struct postings_sorter *s)
{
    ASSERT(s->heap_count > 0);
    struct run *least = s->heap[0], *last = s->heap[--s->heap_count];
    size_t at = 0;
    for (size_t child; (child = 2 * at + 1) < s->heap_count; at = child) {
        child += child + 1 < s->heap_count && is_before(s->heap[child + 1], s->heap[child]);
        if (is_before(last, s->heap[child]))
            break;
        s->heap[at] = s->heap[child];
    }
    s->heap[at] = last;
    return least;
}

void sorter_sort(struct postings_sorter *s)
{
    spill_run(s);
    s->heap = mem_alloc_array(s->runs_count, sizeof(struct run *));
    s->current = mem_alloc_array(s->runs_count, sizeof(struct run *));
    for (size_t i = 0; i < s->runs_count; i++) {
        s->runs[i].memory = mem_alloc(WINDOW_BYTES);
        enqueue(s, &s->runs[i]);
    }
}

bool sorter_next(struct postings_sorter *s, uint64_t *key, uint32_t *count)
{
    if (s->heap_count == 0 || s->spill->err.code != ERR_NONE)
        return false;

    ASSERT(s->current_at == s->current_count);
    s->current_at = s->current_count = 0;
    *key = s->heap[0]->key;
    *count = 0;

    while (s->heap_count && s->heap[0]->key == *key) {
        *count += u32_from_size(s->heap[0]->left / 4);
        s->current[s->current_count++] = dequeue(s);
    }
    return true;
}

struct str sorter_refs(struct postings_sorter *s)
{
    for (; s->current_at < s->current_count; s->current_at++) {
        struct run *r = s->current[s->current_at];
        if (r->left) {
            const struct str refs = read_run(s, r, r->left);
            r->left -= refs.n;
            return refs;
        }
        enqueue(s, r);
    }
    return STR_EMPTY;
}
