/* Encodes and decodes the sender status. See sender_status.h. */
#include "notify/pipeline/sender_status.h"

#include "base/bytes.h"
#include "base/wire/varint.h"

#include <stdlib.h>

enum { FLAG_READY = 1, FLAG_IDLE = 2, HEADER_BYTES = 9, ITEM_BYTES = 9 };

uint64_t sender_key(struct str nflog_key)
{
    uint64_t hash = UINT64_C(14695981039346656037);
    for (size_t i = 0; i < nflog_key.n; i++)
        hash = (hash ^ (uint8_t)nflog_key.p[i]) * UINT64_C(1099511628211);
    return hash;
}

static uint8_t flags_of(const struct sender_status *status)
{
    return (status->ready ? FLAG_READY : 0) | (status->is_idle ? FLAG_IDLE : 0);
}

void sender_status_encode(struct buf *out, const struct sender_status *status)
{
    buf_byte(out, (char)flags_of(status));
    buf_le64(out, (uint64_t)status->clock);
    uvarint_write(out, status->name.n);
    buf_str(out, status->name);
    for (size_t i = 0; i < status->items_count; i++) {
        buf_le64(out, status->items[i].key);
        buf_byte(out, (char)status->items[i].state);
    }
}

static int compare_items(const void *a, const void *b)
{
    const struct sender_item *x = a, *y = b;
    return (x->key > y->key) - (x->key < y->key);
}

bool sender_status_decode(struct str bytes, struct sender_status *status)
{
    if (bytes.n < HEADER_BYTES)
        return false;
    status->ready = bytes.p[0] & FLAG_READY;
    status->is_idle = bytes.p[0] & FLAG_IDLE;
    status->clock = (wall_ms)get_le64(bytes.p + 1);

    struct str rest = str_from(bytes, HEADER_BYTES);
    if (status->clock < 0 || !uvarint_take_str(&rest, &status->name) || rest.n % ITEM_BYTES != 0 ||
        rest.n / ITEM_BYTES > SENDER_ITEMS_MAX)
        return false;

    status->items_count = rest.n / ITEM_BYTES;
    for (size_t i = 0; i < status->items_count; i++) {
        const char *item = rest.p + i * ITEM_BYTES;
        status->items[i] = (struct sender_item){ get_le64(item), (uint8_t)item[8] };
    }
    qsort(status->items, status->items_count, sizeof *status->items, compare_items);
    return true;
}

uint64_t sender_status_summary(const struct sender_status *status)
{
    uint64_t hash = str_hash(status->name, flags_of(status));
    for (const struct sender_item *item = status->items; item < status->items + status->items_count;
         item++)
        if (item->state != SENDER_SENDING)
            hash = str_hash(str_of((const char *)&item->key, sizeof item->key), hash + item->state);
    return hash;
}

const struct sender_item *sender_status_find(const struct sender_status *status, uint64_t key)
{
    const struct sender_item wanted = { .key = key };
    return bsearch(&wanted, status->items, status->items_count, sizeof wanted, compare_items);
}
