/* One list for all clusters: what is too old is at its front. */
#include "longterm/remote/receive/window_int.h"

#include "base/mem.h"
#include "base/wire/snappy.h"

void refused_window_init(struct refused_window *w, int64_t keep_ms)
{
    *w = (struct refused_window){ .keep_ms = keep_ms };
    lock_init(&w->lock);
}

void kept_request_free(struct kept_request *k)
{
    mem_free((void *)(uintptr_t)k->packed.p);
    mem_free(k);
}

static void drop_first(struct refused_window *w)
{
    struct kept_request *k = w->first;
    w->first = k->next;
    w->last = w->first ? w->last : NULL;
    w->bytes -= sizeof *k + k->packed.n;
    if (map64_get(&w->newest, k->sender) == k)
        map64_remove(&w->newest, k->sender);
    kept_request_free(k);
}

static void push(struct refused_window *w, struct kept_request *k)
{
    *(w->last ? &w->last->next : &w->first) = k;
    w->last = k;
    w->bytes += sizeof *k + k->packed.n;
    map64_put(&w->newest, k->sender, k);
}

static void drop_old(struct refused_window *w, wall_ms now)
{
    while (w->first && (now - w->first->at > w->keep_ms || w->bytes > WINDOW_BYTES_MAX))
        drop_first(w);
}

void refused_window_deinit(struct refused_window *w)
{
    while (w->first)
        drop_first(w);
    map64_deinit(&w->newest);
    lock_deinit(&w->lock);
}

void refused_window_add(struct refused_window *w, struct str cluster, struct str replica,
                        enum write_version version, struct str message, wall_ms now)
{
    struct kept_request *k = MEM_NEW(struct kept_request);
    struct buf packed = { 0 };
    snappy_encode(message, &packed);
    k->packed =
        str_of(mem_dup(packed.p, packed.n), packed.n); /* the buffer has room for the worst case */
    buf_deinit(&packed);
    k->cluster = str_hash(cluster, 0);
    k->sender = str_hash(replica, k->cluster);
    k->version = version;
    k->at = now;
    lock_take(&w->lock);
    push(w, k);
    drop_old(w, now);
    lock_give(&w->lock);
}

struct kept_request *refused_window_take(struct refused_window *w, struct str cluster,
                                         struct str replica, wall_ms now)
{
    struct kept_request *out = NULL, **end = &out, *all = NULL;
    const uint64_t of_cluster = str_hash(cluster, 0), sender = str_hash(replica, of_cluster);
    lock_take(&w->lock);
    drop_old(w, now);
    if (map64_get(&w->newest, sender)) {
        all = w->first;
        w->first = w->last = NULL;
        w->bytes = 0;
        map64_reset(&w->newest);
    }
    while (all) {
        struct kept_request *k = all;
        all = k->next;
        k->next = NULL;
        if (k->cluster != of_cluster) {
            push(w, k);
        } else if (k->sender == sender) {
            *end = k;
            end = &k->next;
        } else {
            kept_request_free(k);
        }
    }
    lock_give(&w->lock);
    return out;
}
