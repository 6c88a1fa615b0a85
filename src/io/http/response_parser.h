/* The bytes of an HTTP/1.x answer, taken as they come: head, then the body without its framing.
 *
 *     http_answer_begin(&a)
 *     while (bytes.n && (state = http_answer_take(&a, &bytes, &piece, &err)) != HTTP_ANSWER_DONE) ... piece ...
 *     http_answer_end(&a, &err)                  the connection has ended: was that the end of the answer?
 *
 * Bounds: a head of HTTP_HEAD_BYTES_MAX, and as much in heads of 1xx and trailers together.
 * Pure; errors read as Go's net/http. For answers to GET. */
#ifndef TOCSIN_IO_HTTP_RESPONSE_PARSER_H
#define TOCSIN_IO_HTTP_RESPONSE_PARSER_H

#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define HTTP_HEAD_BYTES_MAX (1u << 20)

enum http_answer_state {
    HTTP_ANSWER_MORE,  /* all bytes were taken */
    HTTP_ANSWER_PIECE, /* *piece is body; there may be more in *bytes */
    HTTP_ANSWER_DONE,  /* bytes that are left belong to nothing that was asked for */
    HTTP_ANSWER_FAILED,
};
struct http_answer {
    int status;      /* 0: the head is not there yet, or is faulty */
    bool keep_alive; /* the connection can be used again when the answer is done */
    /* inside */
    struct buf head, line; /* line: of the framing between chunks */
    enum http_answer_part {
        ANSWER_HEAD,
        ANSWER_LENGTH,
        ANSWER_TO_END,
        ANSWER_CHUNK_SIZE,
        ANSWER_CHUNK,
        ANSWER_CHUNK_END,
        ANSWER_TRAILER,
        ANSWER_OVER
    } part;
    uint64_t left; /* of the body or the chunk */
    size_t passed_over;
};
void http_answer_begin(struct http_answer *a); /* *a zeroed or used before */
void http_answer_deinit(struct http_answer *a);
enum http_answer_state http_answer_take(struct http_answer *a, struct str *bytes, struct str *piece,
                                        struct err *err);
/* A header of the head that is there, the first of its name; p is NULL if there is none. Valid until the next begin. */
struct str http_answer_header(const struct http_answer *a, struct str name);
/* What stands behind the version in the first line of a head: "404 Not Found", or whatever the server calls it. */
struct str http_answer_status_text(struct str head);
MUST_CHECK bool http_answer_end(struct http_answer *a, struct err *err);

#endif
