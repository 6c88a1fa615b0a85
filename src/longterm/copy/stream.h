/* Both sides of the gRPC method with which a replica copies one window of samples from a peer.
 * docs/developers/internals/sample-copy.md describes the messages.
 *
 * A call or a receiver belongs to one thread, which may be any, and blocks while it uses the
 * storage. */
#ifndef TOCSIN_LONGTERM_COPY_STREAM_H
#define TOCSIN_LONGTERM_COPY_STREAM_H

#include "base/map.h"
#include "longterm/copy/gaps.h"
#include "longterm/copy/plan.h"
#include "tsdb/block/ulid.h"

#define COPY_METHOD "/tocsin.Replica/Copy"

/* The limit on one message, which has at least one whole series. */
#define COPY_MESSAGE_BYTES_MAX ((size_t)256 << 20)

/* Sends one message, or fails with the reason for ending the call. */
typedef bool copy_send(void *arg, struct str message, struct err *err);

/* Responds to a request with the state, which must be from before this call, and the requested
 * samples. Fails if the request is invalid, the storage is corrupt or `send` fails. */
MUST_CHECK bool copy_serve(struct storage *storage, const struct copy_state *state,
                           struct str request, copy_send *send, void *arg, struct err *err);

/* Decodes the first message of a response, and replaces *state. Fails with ERR_CORRUPT, which
 * leaves it unchanged. */
MUST_CHECK bool copy_state_decode(struct str message, struct copy_state *state, struct err *err);

struct copy_receiver_options {
    struct interval window;
    struct copy_gap_options gaps;
    struct storage *local;
    const struct int_map *names; /* If not NULL, only the metrics in this borrowed set are taken. */

    /* Receives the peer's times of each `up` series until the end of the window, including those
     * that fill no gap. May be NULL. */
    void (*report_scrapes)(void *arg, struct labels up, const wall_ms *times, size_t count);
    void *arg;

    /* The block is written to <dir>/<ulid>. The string is borrowed. */
    struct fs *fs;
    struct str dir;
    struct ulid ulid;
};

struct copy_receiver;

/* Creates a receiver, and appends the request for the matching series of its window to `request`.
 * It borrows the matchers. */
struct copy_receiver *copy_receiver_new(const struct copy_receiver_options *options,
                                        const struct matchers *matchers, struct buf *request);

/* Processes the next message of the response, including the first. Fails if the message is corrupt,
 * or on an error of the local storage. The receiver can then only be freed. */
MUST_CHECK bool copy_receiver_add(struct copy_receiver *receiver, struct str message,
                                  struct err *err);

/* Returns the size of the chunks that have been written. */
uint64_t copy_receiver_bytes(const struct copy_receiver *receiver);

/* Completes the block after the last message, and sets *samples to their number. Without samples,
 * there is no block. */
MUST_CHECK bool copy_receiver_finish(struct copy_receiver *receiver, uint64_t *samples,
                                     struct err *err);

/* Frees the receiver, and removes an unfinished block. */
void copy_receiver_free(struct copy_receiver *receiver);

#endif
