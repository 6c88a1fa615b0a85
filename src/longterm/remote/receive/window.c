/* Buffers the remote write requests of non-elected replicas, to fill the gap that a failover
 * leaves. The failover buffer is one list for all clusters, so expired requests are always at its
 * front. */
#include "longterm/remote/receive/window_int.h"

#include "base/mem.h"
#include "base/wire/snappy.h"

void failover_window_init(struct failover_window *w, int64_t keep_ms)
{
    *w = (struct failover_window){ .keep_ms = keep_ms, .bytes_max = WINDOW_BYTES_MAX };
    mutex_init(&w->lock);
}

void buffered_request_free(struct buffered_request *k)
{
    mem_free((void *)(uintptr_t)k->packed.p);
    mem_free(k);
}

static void drop_first(struct failover_window *w)
{
    struct buffered_request *k = w->first;
    w->first = k->next;
    w->last = w->first ? w->last : NULL;
    w->bytes -= sizeof *k + k->packed.n;
    if (map64_get(&w->newest, k->sender) == k)
        map64_remove(&w->newest, k->sender);
    buffered_request_free(k);
}

static void push(struct failover_window *w, struct buffered_request *k)
{
    *(w->last ? &w->last->next : &w->first) = k;
    w->last = k;
    w->bytes += sizeof *k + k->packed.n;
    map64_put(&w->newest, k->sender, k);
}

static void drop_old(struct failover_window *w, wall_ms now)
{
    while (w->first && (now - w->first->at > w->keep_ms || w->bytes > w->bytes_max))
        drop_first(w);
}

void failover_window_deinit(struct failover_window *w)
{
    while (w->first)
        drop_first(w);
    map64_deinit(&w->newest);
    mutex_deinit(&w->lock);
}

void failover_window_add(struct failover_window *w, struct str cluster, struct str replica,
                         enum write_version version, struct str message, wall_ms now)
{
    struct buffered_request *k = MEM_NEW(struct buffered_request);
    struct buf packed = { 0 };
    snappy_encode(message, &packed);

    /* Copy the result, because the buffer is sized for the worst case. */
    k->packed = str_of(mem_dup(packed.p, packed.n), packed.n);
    buf_deinit(&packed);

    k->cluster = str_hash(cluster, 0);
    k->sender = str_hash(replica, k->cluster);
    k->version = version;
    k->at = now;

    mutex_lock(&w->lock);
    push(w, k);
    drop_old(w, now);
    mutex_unlock(&w->lock);
}

struct buffered_request *failover_window_take(struct failover_window *w, struct str cluster,
                                              struct str replica, wall_ms now)
{
    struct buffered_request *out = NULL, **end = &out, *all = NULL;
    const uint64_t of_cluster = str_hash(cluster, 0), sender = str_hash(replica, of_cluster);

    mutex_lock(&w->lock);
    drop_old(w, now);
    if (map64_get(&w->newest, sender)) {
        all = w->first;
        w->first = w->last = NULL;
        w->bytes = 0;
        map64_reset(&w->newest);
    }

    while (all) {
        struct buffered_request *k = all;
        all = k->next;
        k->next = NULL;
        if (k->cluster != of_cluster) {
            push(w, k);
        } else if (k->sender == sender) {
            *end = k;
            end = &k->next;
        } else {
            buffered_request_free(k);
        }
    }
    mutex_unlock(&w->lock);
    return out;
}
