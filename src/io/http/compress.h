/* Answers in fewer bytes, for clients that ask: of gzip, deflate and zstd the one that stands first in Accept-Encoding. A body
 * that is pulled is compressed piece by piece. Left alone: what is encoded already, streams of events, and nothing at all.
 *
 * Thread: any; a pulled body on the thread that pulls it. */
#ifndef TOCSIN_IO_HTTP_COMPRESS_H
#define TOCSIN_IO_HTTP_COMPRESS_H

#include "io/http/message.h"

void http_response_compress(const struct http_request *req, struct http_response *res);

#endif
