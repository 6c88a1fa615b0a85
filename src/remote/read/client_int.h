/* Encodes the requests and decodes the responses of the remote read client. The functions do no I/O
 * and may be called on any thread. */
#ifndef TOCSIN_REMOTE_READ_CLIENT_INT_H
#define TOCSIN_REMOTE_READ_CLIENT_INT_H

#include "base/buf.h"
#include "model/storage/storage.h"
#include "remote/remote_config.h"

/* A selector as it is sent to an endpoint. */
struct read_selector {
    struct matchers matchers;

    /* The names of the external labels that were added as matchers. They are removed from the
     * returned series. */
    struct str *added;
    size_t added_count;
};

/* Builds the selector for ms in the arena. If filter_external_labels is set, adds an equality
 * matcher for each external label that ms does not mention. Returns false if ms lacks a required
 * matcher, in which case the endpoint must not be queried. */
bool read_selector_prepare(struct arena *arena, const struct remote_read_config *config,
                           struct labels external, const struct matchers *matchers,
                           struct read_selector *out);

/* Appends a ReadRequest to out. hints may be NULL. */
void read_selector_write(struct buf *out, const struct read_selector *selector, int64_t mint,
                         int64_t maxt, const struct select_hints *hints);

/* These decode a ReadResponse or a stream of frames into a series set in the arena, sorted by
 * labels. Labels are copied, but samples are read from `body`, which must outlive the set. They
 * fail on malformed input or an exceeded limit. */
MUST_CHECK bool read_response_samples(struct arena *arena, struct str body,
                                      const struct read_selector *selector, struct series_set **out,
                                      struct err *err);
MUST_CHECK bool read_response_frames(struct arena *arena, struct str body,
                                     const struct read_selector *selector, uint64_t frame_bytes_max,
                                     struct series_set **out, struct err *err);

#endif
