/* Fuzzes the sender status of a peer. A decoded status must survive encoding, and each of its items
 * must be found by its key. */
#include "notify/pipeline/sender_status.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sender_status status, again;
    if (!sender_status_decode(str_of((const char *)data, size), &status))
        return 0;

    struct buf bytes = { 0 };
    sender_status_encode(&bytes, &status);
    if (!sender_status_decode(buf_view(&bytes), &again) || !str_eq(again.name, status.name) ||
        again.ready != status.ready || again.clock != status.clock ||
        again.items_count != status.items_count)
        abort();
    for (size_t i = 0; i < status.items_count; i++)
        if (!sender_status_find(&again, status.items[i].key))
            abort();
    buf_deinit(&bytes);
    return 0;
}
