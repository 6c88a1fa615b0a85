/* Buffers the remote write requests of non-elected replicas, to fill the gap that a failover
 * leaves. The failover buffer is one list for all clusters, so expired requests are always at its
 * front. */
#include "remote/receive/window_int.h"

#include "base/mem.h"
#include "base/wire/snappy.h"

void failover_window_init(struct failover_window *window, int64_t keep_ms)
{
    *window = (struct failover_window){ .keep_ms = keep_ms, .bytes_max = WINDOW_BYTES_MAX };
    mutex_init(&window->lock);
}

void buffered_request_free(struct buffered_request *buffered)
{
    mem_free(discard_const(buffered->packed.p));
    mem_free(buffered);
}

static void drop_first(struct failover_window *window)
{
    struct buffered_request *buffered = window->first;
    window->first = buffered->next;
    window->last = window->first ? window->last : NULL;
    window->bytes -= sizeof *buffered + buffered->packed.n;
    if (map64_get(&window->newest, buffered->sender) == buffered)
        map64_remove(&window->newest, buffered->sender);
    buffered_request_free(buffered);
}

static void push(struct failover_window *window, struct buffered_request *buffered)
{
    if (window->last)
        window->last->next = buffered;
    else
        window->first = buffered;
    window->last = buffered;
    window->bytes += sizeof *buffered + buffered->packed.n;
    map64_put(&window->newest, buffered->sender, buffered);
}

static void drop_old(struct failover_window *window, wall_ms now)
{
    while (window->first &&
           (now - window->first->at > window->keep_ms || window->bytes > window->bytes_max))
        drop_first(window);
}

void failover_window_deinit(struct failover_window *window)
{
    while (window->first)
        drop_first(window);
    map64_deinit(&window->newest);
    mutex_deinit(&window->lock);
}

void failover_window_add(struct failover_window *window, struct str cluster, struct str replica,
                         enum write_version version, struct str message, wall_ms now)
{
    struct buffered_request *buffered = MEM_NEW(struct buffered_request);
    struct buf packed = { 0 };
    snappy_encode(message, &packed);

    /* Copy the result, because the buffer is sized for the worst case. */
    buffered->packed = str_of(mem_dup(packed.p, packed.n), packed.n);
    buf_deinit(&packed);

    buffered->cluster = str_hash(cluster, 0);
    buffered->sender = str_hash(replica, buffered->cluster);
    buffered->version = version;
    buffered->at = now;

    mutex_lock(&window->lock);
    push(window, buffered);
    drop_old(window, now);
    mutex_unlock(&window->lock);
}

struct buffered_request *failover_window_take(struct failover_window *window, struct str cluster,
                                              struct str replica, wall_ms now)
{
    struct buffered_request *out = NULL, **end = &out, *all = NULL;
    const uint64_t of_cluster = str_hash(cluster, 0), sender = str_hash(replica, of_cluster);

    mutex_lock(&window->lock);
    drop_old(window, now);
    if (map64_get(&window->newest, sender)) {
        all = window->first;
        window->first = NULL;
        window->last = NULL;
        window->bytes = 0;
        map64_reset(&window->newest);
    }

    /* The list was emptied above, so the requests of other clusters are put back. */
    while (all) {
        struct buffered_request *buffered = all;
        all = buffered->next;
        buffered->next = NULL;
        if (buffered->cluster != of_cluster) {
            push(window, buffered);
        } else if (buffered->sender == sender) {
            *end = buffered;
            end = &buffered->next;
        } else {
            buffered_request_free(buffered);
        }
    }
    mutex_unlock(&window->lock);
    return out;
}
