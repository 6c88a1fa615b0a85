/* Base64 (RFC 4648) and hexadecimal encoding.
 *
 * The base64 decoder accepts the same input as Go's. It skips \r and \n, requires correct padding
 * in the padded variants, rejects padding in the raw variants, and ignores unused trailing bits.
 * All functions append to `out` and may be called on any thread. */
#ifndef TOCSIN_BASE_BASE64_H
#define TOCSIN_BASE_BASE64_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>

/* Selects the standard or the URL-safe alphabet. The RAW variants have no padding. */
enum base64_shape { BASE64_STD, BASE64_URL, BASE64_STD_RAW, BASE64_URL_RAW };

void base64_encode(struct str in, enum base64_shape shape, struct buf *out);

/* Returns false and leaves out unchanged if the input is malformed. */
MUST_CHECK bool base64_decode(struct str in, enum base64_shape shape, struct buf *out);

/* Decodes up to the first error and keeps the bytes decoded so far. Returns the input offset that
 * Go reports for the error, or STR_NPOS if the input is valid. */
size_t base64_decode_until(struct str in, enum base64_shape shape, struct buf *out);

/* Appends two lower-case digits per byte. */
void hex_encode(struct str in, struct buf *out);

/* Accepts digits in either case. Returns false and leaves out unchanged on malformed input. */
MUST_CHECK bool hex_decode(struct str in, struct buf *out);

#endif
