/* The server side of remote read. A request contains queries. The response is either one message
 * with all samples, or a stream of frames that carry the stored chunks series by series.
 *
 * The functions may be called on any thread, but only one thread at a time may use a request or
 * stream. The corresponding upstream code is storage/remote/read_handler.go, codec.go and
 * chunked.go. */
#ifndef TOCSIN_REMOTE_READ_H
#define TOCSIN_REMOTE_READ_H

#include "base/buf.h"
#include "model/storage/storage.h"

/* The limit after decompression. */
#define REMOTE_READ_REQUEST_BYTES_MAX ((size_t)32 << 20)

struct read_query {
    int64_t start, end; /* Milliseconds, both inclusive. */
    struct matchers matchers;
};
struct read_request {
    struct read_query *queries;
    size_t n;
    bool streamed;
};

/* Decodes a ReadRequest into the arena. Fails with ERR_INVALID for a malformed message, an invalid
 * regular expression or no supported response type, and with ERR_LIMIT if the request is too
 * complex. */
MUST_CHECK bool read_request_parse(struct arena *arena, struct str message,
                                   struct read_request *out, struct err *err);

/* Releases the regular expressions of the request. */
void read_request_deinit(struct read_request *request);

struct read_source {
    struct storage *storage;

    /* These labels are added to every series. An equality matcher for one of them selects the
     * series that lack the label. */
    struct labels external;

    /* read_samples() calls this before each series with the size of the response so far. Returning
     * false aborts the request with err. May be NULL. */
    bool (*check_continue)(void *arg, size_t response_bytes, struct err *err);
    void *arg;
};

/* Appends a ReadResponse to out. Fails with ERR_LIMIT if a query returns more than samples_max
 * samples. 0 means no limit. */
MUST_CHECK bool read_samples(struct read_request *request, const struct read_source *from,
                             uint64_t samples_max, struct buf *out, struct err *err);

/* A stream of ChunkedReadResponse frames. */
struct read_stream;

/* Creates a stream from copies of *request and *from, and takes ownership of the regular
 * expressions in request. A frame ends with the chunk that reaches frame_bytes. */
struct read_stream *read_stream_new(struct read_request *request, const struct read_source *from,
                                    size_t frame_bytes);

/* Appends the next frames to out and sets *done after the last one. After a failure the response is
 * incomplete. */
MUST_CHECK bool read_stream_next(struct read_stream *stream, struct buf *out, bool *done,
                                 struct err *err);

/* Frees the stream and the regular expressions of its request. */
void read_stream_free(struct read_stream *stream);

#endif
