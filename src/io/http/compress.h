/* Compresses HTTP responses with gzip, deflate or zstd. The functions may be called on any thread.
 */
#ifndef TOCSIN_IO_HTTP_COMPRESS_H
#define TOCSIN_IO_HTTP_COMPRESS_H

#include "io/http/message.h"

/* Compresses res with the first supported encoding in the request's Accept-Encoding, and always
 * adds a Vary header. Empty bodies, already encoded bodies and event streams stay unchanged. A
 * streamed body is compressed chunk by chunk on the thread that pulls it.
 * Returns the approximate memory of the compressor if it lives on with a streamed body, or 0. */
size_t http_response_compress(const struct http_request *req, struct http_response *res);

#endif
