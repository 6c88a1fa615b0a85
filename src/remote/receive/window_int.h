/* Buffers the requests of non-elected replicas for the duration of a failover. When such a replica
 * is elected, its requests fill the gap since the previous replica stopped sending.
 *
 * Requests are stored compressed. Above bytes_max, the oldest are evicted. The buffer is
 * thread-safe. */
#ifndef TOCSIN_REMOTE_RECEIVE_WINDOW_INT_H
#define TOCSIN_REMOTE_RECEIVE_WINDOW_INT_H

#include "base/buf.h"
#include "base/lock.h"
#include "base/map.h"
#include "remote/receive.h"

#define WINDOW_BYTES_MAX ((size_t)256 << 20)

struct buffered_request {
    struct buffered_request *next;
    uint64_t cluster, sender; /* The hash of the cluster, and the hash of cluster and replica. */
    struct str packed;        /* The snappy-compressed request, owned by this struct. */
    enum write_version version;
    wall_ms at;
};
struct failover_window {
    /* Protects the list. Rank 9. */
    struct mutex lock;
    struct buffered_request *first, *last; /* The list in order of arrival. */
    struct map64 newest;                   /* The newest request of each sender. */
    size_t bytes, bytes_max; /* bytes_max is initially WINDOW_BYTES_MAX, and may be lowered. */
    int64_t keep_ms;
};
void failover_window_init(struct failover_window *window, int64_t keep_ms);
void failover_window_deinit(struct failover_window *window);

/* Stores a compressed copy of a request and evicts old ones. */
void failover_window_add(struct failover_window *window, struct str cluster, struct str replica,
                         enum write_version version, struct str message, wall_ms now);

/* Removes and returns the requests of an elected replica, oldest first. The caller frees each. If
 * there are any, the requests of the cluster's other replicas are discarded. Otherwise the call is
 * cheap. */
struct buffered_request *failover_window_take(struct failover_window *window, struct str cluster,
                                              struct str replica, wall_ms now);
void buffered_request_free(struct buffered_request *buffered);

#endif
