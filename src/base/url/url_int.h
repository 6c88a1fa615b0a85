/* Percent-encoding and path functions that url.c, url_escape.c and url_path.c share. */
#ifndef TOCSIN_BASE_URL_URL_INT_H
#define TOCSIN_BASE_URL_URL_INT_H

#include "base/url/url.h"

#include <stdint.h>

/* Sets of bytes. A set can be combined with others by bitwise or. */
enum url_charset {
    URL_UNRESERVED = 1 << 0, /* letters, digits and "-._~"; implied by every other set */

    /* The bytes that are written without escaping in each component. */
    URL_USERINFO = 1 << 1,
    URL_HOST = 1 << 2,
    URL_PATH = 1 << 3,
    URL_SEGMENT = 1 << 4,
    URL_FRAGMENT = 1 << 5,

    URL_SUB_DELIMS = 1 << 6, /* RFC 3986, section 2.2 */
    URL_SLASH = 1 << 7,
    URL_BRACKETS = 1 << 8,
    URL_PERCENT = 1 << 9,
    URL_COLON_AT = 1 << 10,
};

/* The sets that each byte belongs to. */
extern const uint16_t url_charsets[256];

static inline bool url_charset_has(unsigned charset, char c)
{
    return (url_charsets[(unsigned char)c] & (charset | URL_UNRESERVED)) != 0;
}

/* Returns the length of the longest prefix of s whose bytes are all in the set. */
static inline size_t url_charset_span(unsigned charset, struct str s)
{
    size_t n = 0;
    while (n < s.n && url_charset_has(charset, s.p[n]))
        n++;
    return n;
}

/* Appends s, with every byte outside the set written as %XX. */
void url_encode(struct buf *b, struct str s, unsigned charset);

/* Decodes the escape at the front of s, which starts with '%'. Fails as url_reject_escape(). */
MUST_CHECK bool url_decode_escape(struct str s, char *byte, struct err *err);

/* Sets ERR_INVALID for the escape at the front of s and returns false. */
bool url_reject_escape(struct str s, struct err *err);

/* Sets *out to a copy of s in the arena, with all escapes decoded. */
MUST_CHECK bool url_decode(struct arena *arena, struct str s, struct str *out, struct err *err);

/* Resolves the "." and ".." segments of a path (RFC 3986, section 5.2.4). The result is in the
 * arena and starts with a slash, unless the path is empty. */
struct str url_remove_dot_segments(struct arena *arena, struct str path);

#endif
