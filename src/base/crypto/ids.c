/* Text forms of random UUIDs (RFC 4122, version 4) and of ULIDs (https://github.com/ulid/spec). */
#include "base/crypto/ids.h"

void uuid_v4_text(const uint8_t random[16], char out[UUID_TEXT_BYTES + 1])
{
    static const char hex[] = "0123456789abcdef";
    char *p = out;
    for (size_t i = 0; i < 16; i++) {
        uint8_t v = random[i];
        if (i == 6)
            v = (uint8_t)((v & 0x0F) | 0x40); /* version 4 */
        if (i == 8)
            v = (uint8_t)((v & 0x3F) | 0x80); /* RFC 4122's variant */
        if (i == 4 || i == 6 || i == 8 || i == 10)
            *p++ = '-';
        *p++ = hex[v >> 4];
        *p++ = hex[v & 15];
    }

    *p = 0;
    ASSERT(p == out + UUID_TEXT_BYTES);
}

bool uuid_valid(struct str s)
{
    enum { PLAIN = 32, DASHED = 36, BRACED = 38, URN = 45 };
    if (s.n == URN && str_eq_nocase(str_sub(s, 0, URN - DASHED), STR("urn:uuid:")))
        s = str_from(s, URN - DASHED);
    else if (s.n == BRACED)
        s = str_sub(s, 1, DASHED);

    if (s.n != PLAIN && s.n != DASHED)
        return false;
    for (size_t i = 0; i < s.n; i++) {
        bool dash = s.n == DASHED && (i == 8 || i == 13 || i == 18 || i == 23);
        if (dash ? s.p[i] != '-' : ascii_xdigit_value(s.p[i]) < 0)
            return false;
    }
    return true;
}

static const char crockford[] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/* The 26 characters could hold 130 bits, so the first one carries only three bits of the value. */
void ulid_text(wall_ms t, const uint8_t random[10], char out[ULID_TEXT_BYTES + 1])
{
    ASSERT(t >= 0 && t >> 48 == 0);
    unsigned __int128 v = (unsigned __int128)(uint64_t)t << 80;
    for (size_t i = 0; i < 10; i++)
        v |= (unsigned __int128)random[i] << (72 - 8 * i);
    for (size_t i = ULID_TEXT_BYTES; i > 0; i--) {
        out[i - 1] = crockford[(size_t)(v & 31)];
        v >>= 5;
    }
    out[ULID_TEXT_BYTES] = 0;
}

bool ulid_text_valid(struct str s)
{
    if (s.n != ULID_TEXT_BYTES || s.p[0] > '7')
        return false;
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] == '\0' || !strchr(crockford, s.p[i]))
            return false;
    return true;
}

wall_ms ulid_text_time(const char text[ULID_TEXT_BYTES])
{
    wall_ms t = 0;
    for (int i = 0; i < 10; i++) { /* The time fills the first ten digits. */
        const char *digit = strchr(crockford, text[i]);
        t = t << 5 | (digit ? digit - crockford : 0);
    }
    return t;
}
