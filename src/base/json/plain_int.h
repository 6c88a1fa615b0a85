/* Finds the bytes of a JSON string that can be copied unchanged, sixteen at a time. */
#ifndef TOCSIN_BASE_JSON_PLAIN_INT_H
#define TOCSIN_BASE_JSON_PLAIN_INT_H

#include "base/bytes.h"
#include "base/minmax.h"
#include "base/str.h"

#include <string.h>

/* The bytes are signed, so those beyond ASCII compare as less than a space. */
typedef int8_t json_bytes [[gnu::vector_size(16)]];
typedef uint64_t json_words [[gnu::vector_size(16)]];

/* Returns the position of the first special byte, or 16. */
static inline size_t json_find_special(json_bytes bytes, bool html)
{
    json_bytes special = (bytes < ' ') | (bytes == '"') | (bytes == '\\');
    if (html)
        special |= (bytes == '<') | (bytes == '>') | (bytes == '&');

    const json_words words = (json_words)special;
    const int first = __builtin_ctzg(words[0], 64), second = __builtin_ctzg(words[1], 64);
    return (size_t)(first + (first == 64 ? second : 0)) / 8;
}

/* Returns the length of the prefix of s that has no quote, backslash, control character or byte
 * beyond ASCII. With `html`, it has no '<', '>' or '&' either. */
static inline size_t json_plain_length(struct str s, bool html)
{
    json_bytes bytes;
    if (s.n >= sizeof bytes) {
        const size_t last = s.n - sizeof bytes; /* The last read overlaps the one before it. */
        for (size_t at = 0;; at = min_size(at + sizeof bytes, last)) {
            memcpy(&bytes, s.p + at, sizeof bytes);
            const size_t length = json_find_special(bytes, html);
            if (length < sizeof bytes || at == last)
                return at + length;
        }
    }

    /* The zeros after a short text end the search. */
    uint64_t low = 0, high = 0;
    if (s.n > 8) {
        low = get_le64(s.p);
        high = get_le64(s.p + s.n - 8) >> 8 * (16 - s.n);
    } else if (s.n >= 4) {
        low = get_le32(s.p) | (uint64_t)get_le32(s.p + s.n - 4) << 8 * (s.n - 4);
    } else {
        for (size_t i = 0; i < s.n; i++)
            low |= (uint64_t)(uint8_t)s.p[i] << 8 * i;
    }
    return json_find_special((json_bytes)(json_words){ low, high }, html);
}

#endif
