/* An incremental parser for HTTP/1.x responses to GET requests. It stores the headers and returns
 * the body without its framing. The main process reads those of the metrics process with it.
 *
 * Call http_parser_begin(), then pass received bytes to http_parser_feed() until it reports the end
 * of the response. It reports none for a body that only the end of the connection delimits.
 *
 * The headers are limited to HTTP_HEADERS_BYTES_MAX. The same limit applies to 1xx responses and
 * trailers together. The parser does no I/O. */
#ifndef TOCSIN_IO_HTTP_RESPONSE_PARSER_H
#define TOCSIN_IO_HTTP_RESPONSE_PARSER_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define HTTP_HEADERS_BYTES_MAX (1u << 20)

enum http_parser_state {
    HTTP_PARSER_MORE, /* All input was consumed, and more is needed. */
    HTTP_PARSER_BODY, /* Body bytes were returned. More input may remain. */
    HTTP_PARSER_DONE, /* The response is complete. Remaining input does not belong to it. */
    HTTP_PARSER_FAILED,
};
struct http_response_parser {
    int status; /* 0 until valid headers have been parsed. */

    /* The remaining fields are the parser's own state. */

    /* The status line and headers, and the current line of chunk framing. */
    struct buf headers, line;
    enum http_response_part {
        RESPONSE_PART_HEADERS,
        RESPONSE_PART_LENGTH,
        RESPONSE_PART_UNTIL_EOF,
        RESPONSE_PART_CHUNK_SIZE,
        RESPONSE_PART_CHUNK,
        RESPONSE_PART_CHUNK_END,
        RESPONSE_PART_TRAILER,
        RESPONSE_PART_DONE
    } part;
    uint64_t left; /* Bytes remaining in the body or the current chunk. */
    size_t skipped_bytes;
};

/* Starts a new response. The parser must be zeroed or previously used. */
void http_parser_begin(struct http_response_parser *parser);
void http_parser_deinit(struct http_response_parser *parser);

/* Consumes input from the front of *bytes. With HTTP_PARSER_BODY, *chunk is a slice of that input.
 */
enum http_parser_state http_parser_feed(struct http_response_parser *parser, struct str *bytes,
                                        struct str *chunk);

/* Returns the text after the version in a status line, such as "404 Not Found". */
struct str http_parser_status_text(struct str headers);

#endif
