/* Sorts the postings of a new block index in bounded memory. They are sorted in runs of a fixed
 * size, which a heap then merges.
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
    struct run **heap;    /* A min-heap of the waiting runs. */
    struct run **current; /* The runs with the current key. */
    size_t heap_count, current_count, current_at;
};

struct postings_sorter *sorter_new(struct file_out *spill)
{
    struct postings_sorter *sorter = MEM_NEW(struct postings_sorter);
    sorter->spill = spill;
    sorter->lists = mem_alloc(RUN_LISTS * sizeof *sorter->lists);
    sorter->entries = mem_alloc(RUN_ENTRIES * sizeof *sorter->entries);
    return sorter;
}

void sorter_free(struct postings_sorter *sorter)
{
    if (!sorter)
        return;
    for (size_t i = 0; i < sorter->runs_count; i++)
        mem_free(sorter->runs[i].memory);
    mem_free(sorter->lists);
    mem_free(sorter->entries);
    mem_free(sorter->runs);
    mem_free(sorter->heap);
    mem_free(sorter->current);
    mem_free(sorter);
}

/* ---- Building runs ---- */

static int by_key(const void *x, const void *y)
{
    const struct list *a = x, *b = y;
    if (a->key == b->key)
        return 0;
    return a->key < b->key ? -1 : 1;
}

static void spill_list(struct postings_sorter *sorter, const struct list *list)
{
    uint8_t bytes[1024];
    size_t n = LIST_HEAD_BYTES;
    put_be64(bytes, list->key);
    put_be32(bytes + 8, list->count);

    uint32_t at = list->first;
    for (uint32_t i = 0; i < list->count; i++) {
        if (n == sizeof bytes) {
            file_out_append(sorter->spill, bytes, n);
            n = 0;
        }
        put_be32(bytes + n, sorter->entries[at].ref);
        n += 4;
        at = sorter->entries[at].next;
    }
    file_out_append(sorter->spill, bytes, n);
}

/* Sorts the collected lists, appends them to the spill file as a run, and empties the table. */
static void spill_run(struct postings_sorter *sorter)
{
    ASSERT(!sorter->heap); /* The heap would point into the array of runs, which may move. */
    ASSERT(sorter->lists_count <= sorter->entries_count); /* No list is empty (P1). */

    const uint64_t at = file_out_size(sorter->spill);
    qsort(sorter->lists, sorter->lists_count, sizeof *sorter->lists, by_key);
    for (size_t i = 0; i < sorter->lists_count; i++)
        spill_list(sorter, &sorter->lists[i]);

    MEM_RESERVE(sorter->runs, sorter->runs_capacity, sorter->runs_count + 1);
    sorter->runs[sorter->runs_count++] =
        (struct run){ .at = at, .end = file_out_size(sorter->spill) };
    sorter->lists_count = 0;
    sorter->entries_count = 0;
    memset(sorter->slots, 0, sizeof sorter->slots);
}

void sorter_add(struct postings_sorter *sorter, uint64_t key, uint32_t ref)
{
    if (sorter->entries_count == RUN_ENTRIES || sorter->lists_count == RUN_LISTS)
        spill_run(sorter);

    const uint32_t entry = sorter->entries_count++;
    /* Fibonacci hashing, with linear probing. */
    size_t slot = (size_t)(key * UINT64_C(0x9E3779B97F4A7C15) >> (64 - SLOT_BITS));
    while (sorter->slots[slot] && sorter->lists[sorter->slots[slot] - 1].key != key)
        slot = (slot + 1) % ARRAY_LEN(sorter->slots);
    if (!sorter->slots[slot]) {
        sorter->lists[sorter->lists_count++] =
            (struct list){ .key = key, .first = entry, .last = entry };
        sorter->slots[slot] = (uint16_t)sorter->lists_count;
    }

    struct list *list = &sorter->lists[sorter->slots[slot] - 1];
    sorter->entries[entry] = (struct entry){ .ref = ref };
    sorter->entries[list->last].next = entry;
    list->last = entry;
    list->count++;
}

/* ---- Merging runs ---- */

/* Consumes up to n bytes of a run, and at most WINDOW_BYTES. Returns an empty string after a read
 * error. */
static struct str read_run(struct postings_sorter *sorter, struct run *run, size_t n)
{
    if (run->window.n < n)
        run->window = file_out_read(sorter->spill, run->at, run->memory, WINDOW_BYTES);
    const struct str bytes = str_sub(run->window, 0, n);
    run->window = str_from(run->window, bytes.n);
    run->at += bytes.n;
    return bytes;
}

/* Orders runs by their current key. With equal keys, the earlier run in the array comes first, so
 * that the references ascend (P3). */
static bool is_before(const struct run *a, const struct run *b)
{
    return a->key != b->key ? a->key < b->key : a < b;
}

/* Reads the header of the run's next list, if there is one, and adds the run to the heap. */
static void enqueue(struct postings_sorter *sorter, struct run *run)
{
    /* The previous list must be consumed, and the run must not be in the heap. */
    ASSERT(run->left == 0 && sorter->heap_count < sorter->runs_count);

    const struct str header =
        run->at < run->end ? read_run(sorter, run, LIST_HEAD_BYTES) : STR_EMPTY;
    if (header.n < LIST_HEAD_BYTES)
        return;
    run->key = get_be64(header.p);
    run->left = 4 * (size_t)get_be32(header.p + 8);

    size_t at = sorter->heap_count++;
    for (; at && is_before(run, sorter->heap[(at - 1) / 2]); at = (at - 1) / 2)
        sorter->heap[at] = sorter->heap[(at - 1) / 2];
    sorter->heap[at] = run;
}

static struct run *dequeue(struct postings_sorter *sorter)
{
    ASSERT(sorter->heap_count > 0);
    struct run *least = sorter->heap[0], *last = sorter->heap[--sorter->heap_count];
    size_t at = 0;
    while (2 * at + 1 < sorter->heap_count) {
        size_t child = 2 * at + 1;
        if (child + 1 < sorter->heap_count &&
            is_before(sorter->heap[child + 1], sorter->heap[child]))
            child++;
        if (is_before(last, sorter->heap[child]))
            break;
        sorter->heap[at] = sorter->heap[child];
        at = child;
    }
    sorter->heap[at] = last;
    return least;
}

void sorter_sort(struct postings_sorter *sorter)
{
    spill_run(sorter);
    sorter->heap = mem_alloc_array(sorter->runs_count, sizeof(struct run *));
    sorter->current = mem_alloc_array(sorter->runs_count, sizeof(struct run *));
    for (size_t i = 0; i < sorter->runs_count; i++) {
        sorter->runs[i].memory = mem_alloc(WINDOW_BYTES);
        enqueue(sorter, &sorter->runs[i]);
    }
}

bool sorter_next(struct postings_sorter *sorter, uint64_t *key, uint32_t *count)
{
    if (sorter->heap_count == 0 || sorter->spill->err.code != ERR_NONE)
        return false;

    ASSERT(sorter->current_at == sorter->current_count);
    sorter->current_at = 0;
    sorter->current_count = 0;
    *key = sorter->heap[0]->key;
    *count = 0;

    while (sorter->heap_count && sorter->heap[0]->key == *key) {
        *count += u32_from_size(sorter->heap[0]->left / 4);
        sorter->current[sorter->current_count++] = dequeue(sorter);
    }
    return true;
}

struct str sorter_refs(struct postings_sorter *sorter)
{
    for (; sorter->current_at < sorter->current_count; sorter->current_at++) {
        struct run *run = sorter->current[sorter->current_at];
        if (run->left) {
            const struct str refs = read_run(sorter, run, run->left);
            run->left -= refs.n;
            return refs;
        }
        enqueue(sorter, run);
    }
    return STR_EMPTY;
}
