/* Queues gossip messages until they have been broadcast often enough. The broadcast queue, as one
 * array of pointers that is sorted by rank.
 *
 * The highest rank is at the end of the array. New messages are inserted near that end, so an
 * insertion moves few pointers, and pruning cuts off a prefix. Serial numbers make the order total,
 * which lets a binary search find any item without a stored position. */
#include "gossip/queue_int.h"

#include "base/mem.h"

#include <string.h>

static bool ranks_below(const struct queue_item *a, const struct queue_item *b)
{
    if (a->transmits != b->transmits)
        return a->transmits > b->transmits;
    if (a->bytes.n != b->bytes.n)
        return a->bytes.n < b->bytes.n;
    return a->serial < b->serial;
}

/* Returns how many of the first `end` items rank below `key`. For a queued item, that is its
 * index. */
static size_t count_below(const struct queue *q, size_t end, const struct queue_item *key)
{
    size_t low = 0;
    while (low < end) {
        size_t middle = low + (end - low) / 2;
        if (ranks_below(q->items[middle], key))
            low = middle + 1;
        else
            end = middle;
    }
    return low;
}

static void move_items(struct queue *q, size_t to, size_t from, size_t count)
{
    memmove(q->items + to, q->items + from, count * sizeof(struct queue_item *));
}

/* Frees `count` items from the index `first` on, and closes the gap. */
static void erase(struct queue *q, size_t first, size_t count)
{
    if (count == 0)
        return;

    for (size_t i = first; i < first + count; i++) {
        struct queue_item *item = q->items[i];
        if (item->subject.n > 0)
            map_remove(&q->by_subject, item->subject);
        q->bytes -= item->bytes.n;
        mem_free(item);
    }

    q->count -= count;
    move_items(q, first, first + count, q->count - first);
}

void queue_deinit(struct queue *q)
{
    erase(q, 0, q->count);
    mem_free(q->items);
    map_deinit(&q->by_subject);
    *q = (struct queue){ 0 };
}

bool queue_has(const struct queue *q, struct str subject)
{
    return map_get(&q->by_subject, subject) != NULL;
}

void queue_cancel(struct queue *q, struct str subject)
{
    const struct queue_item *item = map_get(&q->by_subject, subject);
    if (item)
        erase(q, count_below(q, q->count, item), 1);
}

static struct str copy_to(char *to, struct str s)
{
    if (s.n > 0)
        memcpy(to, s.p, s.n);
    return str_of(to, s.n);
}

struct queue_item *queue_put(struct queue *q, struct str subject, struct str bytes)
{
    struct queue_item *item = mem_alloc(sizeof *item + subject.n + bytes.n);
    char *text = (char *)(item + 1);
    item->serial = ++q->last_serial;
    item->subject = copy_to(text, subject);
    item->bytes = copy_to(text + subject.n, bytes);

    if (subject.n > 0) {
        queue_cancel(q, item->subject);
        map_put(&q->by_subject, item->subject, item);
    }

    MEM_RESERVE(q->items, q->capacity, q->count + 1);
    size_t at = count_below(q, q->count, item);
    move_items(q, at + 1, at, q->count - at);
    q->items[at] = item;
    q->count++;
    q->bytes += bytes.n;
    return item;
}

size_t queue_select(const struct queue *q, size_t *room_bytes, size_t overhead_bytes,
                    struct queue_item **selected, size_t max)
{
    size_t count = 0, unseen = q->count;
    while (unseen > 0 && count < max && *room_bytes > overhead_bytes) {
        struct queue_item *item = q->items[unseen - 1];
        size_t length_max = *room_bytes - overhead_bytes;
        if (item->bytes.n <= length_max) {
            selected[count++] = item;
            *room_bytes -= overhead_bytes + item->bytes.n;
            unseen--;
            continue;
        }

        /* Skip all messages that have as many transmissions and are also too long. */
        struct queue_item too_long = { .transmits = item->transmits, .bytes.n = length_max + 1 };
        unseen = count_below(q, unseen, &too_long);
    }
    return count;
}

void queue_sent(struct queue *q, struct queue_item *item, uint32_t limit)
{
    size_t from = count_below(q, q->count, item);
    ASSERT(from < q->count && q->items[from] == item);

    if (++item->transmits >= limit) {
        erase(q, from, 1);
        return;
    }

    size_t to = count_below(q, from, item);
    move_items(q, to + 1, to, from - to);
    q->items[to] = item;
}

size_t queue_prune(struct queue *q, size_t keep)
{
    size_t excess = q->count > keep ? q->count - keep : 0;
    erase(q, 0, excess);
    return excess;
}
