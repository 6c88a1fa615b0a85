/* Implements base64 and hexadecimal encoding. The base64 decoder reads groups of four characters.
 * Only the last group may be shorter, and it must be padded exactly if the variant uses padding. */
#include "base/base64.h"

#include "base/minmax.h"

#include <stdint.h>

static const char std_alphabet[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
static const char url_alphabet[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static bool is_url(enum base64_shape shape)
{
    return shape == BASE64_URL || shape == BASE64_URL_RAW;
}

static bool is_padded(enum base64_shape shape)
{
    return shape == BASE64_STD || shape == BASE64_URL;
}

void base64_encode(struct str in, enum base64_shape shape, struct buf *out)
{
    const char *alphabet = is_url(shape) ? url_alphabet : std_alphabet;
    for (size_t i = 0; i < in.n; i += 3) {
        size_t group_bytes = min_size(in.n - i, 3);
        uint32_t bits = 0;
        for (size_t k = 0; k < 3; k++)
            bits = bits << 8 | (k < group_bytes ? (uint8_t)in.p[i + k] : 0);

        char quantum[4];
        for (size_t k = 0; k < 4; k++)
            quantum[k] = k <= group_bytes ? alphabet[bits >> (18 - 6 * k) & 63] : '=';
        buf_append(out, quantum, is_padded(shape) ? 4 : group_bytes + 1);
    }
}

/* Returns the 6-bit value of a character, or -1 if it is not in the alphabet. */
static int decode_char(char c, bool url)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    if (c == (url ? '-' : '+'))
        return 62;
    if (c == (url ? '_' : '/'))
        return 63;
    return -1;
}

static size_t skip_line_breaks(struct str in, size_t at)
{
    while (at < in.n && (in.p[at] == '\r' || in.p[at] == '\n'))
        at++;
    return at;
}

/* Validates the input from `at` on, after a final group of `count` characters. With padding, two
 * characters need "==" and three need "=". A single character is never valid. Returns the offset
 * that Go reports for the error, or STR_NPOS. */
static size_t check_end(struct str in, size_t at, size_t count, bool padded)
{
    if (at == in.n)
        return count == 0 || (count > 1 && !padded) ? STR_NPOS : at - count;
    if (!padded || count < 2 || in.p[at] != '=')
        return at;

    at = skip_line_breaks(in, at + 1);
    if (count == 2) {
        if (at == in.n || in.p[at] != '=')
            return at == in.n ? at : at - 1;
        at = skip_line_breaks(in, at + 1);
    }
    return at == in.n ? STR_NPOS : at;
}

size_t base64_decode_until(struct str in, enum base64_shape shape, struct buf *out)
{
    for (size_t at = skip_line_breaks(in, 0);;) {
        uint32_t bits = 0;
        size_t count = 0;
        for (; count < 4 && at < in.n; count++) {
            const int sextet = decode_char(in.p[at], is_url(shape));
            if (sextet < 0)
                break;
            bits |= (uint32_t)sextet << (18 - 6 * count);
            at = skip_line_breaks(in, at + 1);
        }

        const char bytes[] = { (char)(bits >> 16), (char)(bits >> 8), (char)bits };
        /* Two, three and four characters hold one, two and three bytes. */
        buf_append(out, bytes, count ? count - 1 : 0);
        if (count < 4)
            return check_end(in, at, count, is_padded(shape));
    }
}

bool base64_decode(struct str in, enum base64_shape shape, struct buf *out)
{
    size_t old_length = out->n;
    buf_reserve(out, in.n / 4 * 3 + 3);
    bool ok = base64_decode_until(in, shape, out) == STR_NPOS;
    if (!ok)
        buf_truncate(out, old_length);
    return ok;
}

void hex_encode(struct str in, struct buf *out)
{
    static const char hex[] = "0123456789abcdef";
    for (size_t i = 0; i < in.n; i++) {
        const char pair[] = { hex[(uint8_t)in.p[i] >> 4], hex[(uint8_t)in.p[i] & 15] };
        buf_append(out, pair, 2);
    }
}

bool hex_decode(struct str in, struct buf *out)
{
    size_t old_length = out->n;
    bool ok = in.n % 2 == 0;
    for (size_t i = 0; ok && i < in.n; i += 2) {
        int high = ascii_xdigit_value(in.p[i]), low = ascii_xdigit_value(in.p[i + 1]);
        ok = high >= 0 && low >= 0;
        if (ok)
            buf_byte(out, (char)(high << 4 | low));
    }

    if (!ok && out->p)
        buf_truncate(out, old_length);
    return ok;
}
