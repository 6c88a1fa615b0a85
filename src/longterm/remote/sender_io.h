/* Remote write, the sending side: everything that is committed to the store goes to each entry of remote_write, read from the log's
 * tail. A far end that is away is caught up with later: how far each has come is kept in a file, and what the log no longer holds
 * is read from the store (docs/remote.md).
 *
 *     tail --relabeling--> shards: batches --message--> one request at a time each --taken, or refused for good--> place
 *
 * Entries that a reload leaves as they are go on; one that changed goes on where it was.
 *
 * Thread: the loop's, but for remote_sender_committed() and remote_sender_check(). Upstream: storage/remote/write.go, queue_manager.go. */
#ifndef TOCSIN_LONGTERM_REMOTE_SENDER_IO_H
#define TOCSIN_LONGTERM_REMOTE_SENDER_IO_H

#include "base/fs.h"
#include "base/metric.h"
#include "io/os/loop.h"
#include "longterm/remote/remote_config.h"
#include "model/storage/tail.h"

struct remote_sender;
typedef void remote_family_visit(void *arg, struct str name, enum series_type type, struct str help,
                                 struct str unit);
struct remote_sender_options {
    struct loop *loop;
    struct fs *fs;
    struct str dir; /* for its files; made when there is an entry */
    struct str user_agent;
    struct metric_registry *registry;
    /* The log from a place on; from NULL: from now on. */
    bool (*open_tail)(void *arg, const struct tail_place *from, struct tail **out, struct err *err);
    struct tail_place (*log_end)(void *arg);
    void (*need_log)(void *arg, const struct tail_place *v,
                     size_t n); /* where a new process would go on */
    void (*families)(void *arg, remote_family_visit *visit,
                     void *visit_arg); /* what the targets say of their metrics */
    void *arg;
    void (*retain)(void *owner);
    void (*release)(void *owner);
};
struct remote_sender *remote_sender_new(const struct remote_sender_options *options);
void remote_sender_free(
    struct remote_sender
        *s); /* what is on its way is sent again by the next process; NULL is fine */

/* What upstream refuses when a configuration is applied: two equal entries, what no client can be built of. Any thread. */
MUST_CHECK bool remote_sender_check(const struct remote_write_config *v, size_t n, struct err *err);
/* The entries are borrowed from `owner`, of which references are taken. */
void remote_sender_apply(struct remote_sender *s, const struct remote_write_config *v, size_t n,
                         struct labels external, void *owner);
/* The store has something new; maxt INT64_MIN: no samples. Any thread, cheap. */
void remote_sender_committed(struct remote_sender *s, uint64_t floats, uint64_t histograms,
                             uint64_t exemplars, int64_t maxt);
/* From now on nothing waits for others to fill a request. */
void remote_sender_flush(struct remote_sender *s);
/* All is sent that can be sent now: what is left waits for far ends that fail. */
bool remote_sender_is_through(const struct remote_sender *s);

#endif
