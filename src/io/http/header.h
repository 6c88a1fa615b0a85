/* Validates and parses HTTP header names and values, including Accept and Content-Type. The
 * functions keep no state and may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_HEADER_H
#define TOCSIN_IO_HTTP_HEADER_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"
#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>

/* Appends the canonical form of a name, such as "User-Agent" for "user-agent". As in Go, an invalid
 * name is appended unchanged. */
void http_header_canonical(struct buf *out, struct str name);

/* Returns whether name is an RFC 9110 token. */
bool http_header_name_valid(struct str name);

/* Returns whether value has no control characters other than tab. */
bool http_header_value_valid(struct str value);

/* Returns the quality, from 0 to 1000, that an Accept header gives to a media type. The most
 * specific range applies. An empty header accepts everything. */
unsigned http_accept_quality(struct str accept, struct str type);

/* Returns the quality, from 0 to 1000, of a coding in Accept-Encoding. An unlisted coding has the
 * quality of "*", or else 0. */
unsigned http_accept_encoding_quality(struct str accept_encoding, struct str coding);

#define HTTP_MEDIA_PARAMS_MAX 16
struct http_media_type {
    struct str type; /* In lower case, such as "text/plain". */

    /* Names are in lower case, and values are unquoted. */
    struct http_header params[HTTP_MEDIA_PARAMS_MAX];
    size_t params_count;
};

/* Parses a media type as Go's mime.ParseMediaType does, without RFC 2231 continuations. The result
 * is in the arena or borrowed from text. media->type is set even if a parameter is invalid. */
MUST_CHECK bool http_media_type_parse(struct arena *arena, struct str text,
                                      struct http_media_type *media, struct err *err);

/* Returns the value of a parameter. p is NULL if it is absent. */
struct str http_media_param(const struct http_media_type *media, struct str name);

#endif
