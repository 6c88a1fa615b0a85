/* Remote read, both ends' messages and the serving side. A request has queries; it is answered with samples, all at once, or with chunks
 * as they are stored, series by series in frames, while they are read.
 *
 * Thread: any; a request or a stream has one at a time. Upstream: storage/remote/read_handler.go, codec.go, chunked.go. */
#ifndef TOCSIN_LONGTERM_REMOTE_READ_H
#define TOCSIN_LONGTERM_REMOTE_READ_H

#include "base/buf.h"
#include "model/storage/storage.h"

#define REMOTE_READ_REQUEST_BYTES_MAX ((size_t)32 << 20) /* decompressed */

struct read_query {
    int64_t start, end; /* ms, closed */
    struct matchers matchers;
};
struct read_request {
    struct read_query *queries;
    size_t n;
    bool streamed;
};
/* In the arena. ERR_INVALID for damage, a bad regular expression, or when none of the accepted kinds of answer is known. */
MUST_CHECK bool read_request_parse(struct arena *a, struct str message, struct read_request *out,
                                   struct err *err);
void read_request_deinit(struct read_request *q); /* its regular expressions */

struct read_source {
    struct storage *storage;
    struct labels
        external; /* added to series; matchers that ask for them mean: series without such a label */
    /* Asked at each series by read_samples(), which holds the whole answer; false ends it with err. NULL: nobody is asked. */
    bool (*go_on)(void *arg, size_t answer_bytes, struct err *err);
    void *arg;
};
/* A ReadResponse, appended. ERR_LIMIT past samples_max (0: any number). */
MUST_CHECK bool read_samples(struct read_request *q, const struct read_source *from,
                             uint64_t samples_max, struct buf *out, struct err *err);

/* ChunkedReadResponses in frames. */
struct read_stream;
struct read_stream *read_stream_new(struct read_request *q, const struct read_source *from,
                                    size_t frame_bytes); /* both are copied */
/* Appends the next piece. False: err, what follows is missing. */
MUST_CHECK bool read_stream_next(struct read_stream *s, struct buf *out, bool *done,
                                 struct err *err);
void read_stream_free(struct read_stream *s); /* and the request's regular expressions */

#endif
