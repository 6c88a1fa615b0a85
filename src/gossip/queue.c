/* Queues gossip messages until they have been broadcast often enough. The queue is one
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
static size_t count_below(const struct queue *queue, size_t end, const struct queue_item *key)
{
    size_t low = 0;
    while (low < end) {
        size_t middle = low + (end - low) / 2;
        if (ranks_below(queue->items[middle], key))
            low = middle + 1;
        else
            end = middle;
    }
    return low;
}

static void move_items(struct queue *queue, size_t to, size_t from, size_t count)
{
    memmove(queue->items + to, queue->items + from, count * sizeof(struct queue_item *));
}

/* Frees `count` items from the index `first` on, and closes the gap. */
static void erase(struct queue *queue, size_t first, size_t count)
{
    if (count == 0)
        return;

    for (size_t i = first; i < first + count; i++) {
        struct queue_item *item = queue->items[i];
        if (item->subject.n > 0)
            map_remove(&queue->by_subject, item->subject);
        queue->bytes -= item->bytes.n;
        mem_free(item);
    }

    queue->count -= count;
    move_items(queue, first, first + count, queue->count - first);
}

void queue_deinit(struct queue *queue)
{
    erase(queue, 0, queue->count);
    mem_free(queue->items);
    map_deinit(&queue->by_subject);
    *queue = (struct queue){ 0 };
}

bool queue_has(const struct queue *queue, struct str subject)
{
    return map_get(&queue->by_subject, subject) != NULL;
}

void queue_cancel(struct queue *queue, struct str subject)
{
    const struct queue_item *item = map_get(&queue->by_subject, subject);
    if (item)
        erase(queue, count_below(queue, queue->count, item), 1);
}

static struct str copy_to(char *to, struct str s)
{
    if (s.n > 0)
        memcpy(to, s.p, s.n);
    return str_of(to, s.n);
}

struct queue_item *queue_put(struct queue *queue, struct str subject, struct str bytes)
{
    struct queue_item *item = mem_alloc(sizeof *item + subject.n + bytes.n);
    char *text = (char *)(item + 1);
    item->serial = ++queue->last_serial;
    item->subject = copy_to(text, subject);
    item->bytes = copy_to(text + subject.n, bytes);

    if (subject.n > 0) {
        queue_cancel(queue, item->subject);
        map_put(&queue->by_subject, item->subject, item);
    }

    MEM_RESERVE(queue->items, queue->capacity, queue->count + 1);
    size_t at = count_below(queue, queue->count, item);
    move_items(queue, at + 1, at, queue->count - at);
    queue->items[at] = item;
    queue->count++;
    queue->bytes += bytes.n;
    return item;
}

size_t queue_select(const struct queue *queue, size_t *room_bytes, size_t overhead_bytes,
                    struct queue_item **selected, size_t max)
{
    size_t count = 0, unseen = queue->count;
    while (unseen > 0 && count < max && *room_bytes > overhead_bytes) {
        struct queue_item *item = queue->items[unseen - 1];
        size_t length_max = *room_bytes - overhead_bytes;
        if (item->bytes.n <= length_max) {
            selected[count++] = item;
            *room_bytes -= overhead_bytes + item->bytes.n;
            unseen--;
            continue;
        }

        /* Skip all messages that have as many transmissions and are also too long. */
        struct queue_item too_long = { .transmits = item->transmits, .bytes.n = length_max + 1 };
        unseen = count_below(queue, unseen, &too_long);
    }
    return count;
}

void queue_sent(struct queue *queue, struct queue_item *item, uint32_t limit)
{
    size_t from = count_below(queue, queue->count, item);
    ASSERT(from < queue->count && queue->items[from] == item);

    item->transmits++;
    if (item->transmits >= limit) {
        erase(queue, from, 1);
        return;
    }

    size_t to = count_below(queue, from, item);
    move_items(queue, to + 1, to, from - to);
    queue->items[to] = item;
}

size_t queue_prune(struct queue *queue, size_t keep)
{
    size_t excess = queue->count > keep ? queue->count - keep : 0;
    erase(queue, 0, excess);
    return excess;
}
