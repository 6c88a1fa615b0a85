/* What replicas sent that are not elected, for as long as the failover takes: when one of them is elected, it is there already, and the time
 * since the other one fell silent has no gap.
 *
 * Bounds: WINDOW_BYTES_MAX, compressed, the oldest goes first. Thread: any. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_WINDOW_INT_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_WINDOW_INT_H

#include "base/buf.h"
#include "base/lock.h"
#include "base/map.h"
#include "longterm/remote/receive.h"

#define WINDOW_BYTES_MAX ((size_t)256 << 20)

struct kept_request {
    struct kept_request *next;
    uint64_t cluster, sender; /* hashes: of the cluster, of that and the replica */
    struct str packed;        /* owned */
    enum write_version version;
    wall_ms at;
};
struct refused_window {
    struct lock lock;                  /* guards the list. Rank: 1, nothing is taken below it */
    struct kept_request *first, *last; /* in the order of arrival */
    struct map64 newest;               /* request of each sender that has any */
    size_t bytes;
    int64_t keep_ms;
};
void refused_window_init(struct refused_window *w, int64_t keep_ms);
void refused_window_deinit(struct refused_window *w);
void refused_window_add(struct refused_window *w, struct str cluster, struct str replica,
                        enum write_version version, struct str message, wall_ms now);
/* The requests of a replica that is elected now, the oldest first; the caller frees each. Cheap if it has none; else
 * those of the others of its cluster go. */
struct kept_request *refused_window_take(struct refused_window *w, struct str cluster,
                                         struct str replica, wall_ms now);
void kept_request_free(struct kept_request *k);

#endif
