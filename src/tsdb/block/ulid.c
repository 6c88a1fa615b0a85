/* ULIDs as specified at https://github.com/ulid/spec: 10 characters of timestamp and 16 random characters in
 * Crockford's base 32, most significant first. */
#include "tsdb/block/ulid.h"

#include "base/crypto/ids.h"

static const char alphabet[] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

struct ulid ulid_new(wall_ms now, struct rng *rng)
{
    struct ulid u;
    uint8_t random[10];
    rng_bytes(rng, random, sizeof random);
    ulid_text(now & 0xffffffffffff, random, u.text);
    return u;
}

bool ulid_parse(struct str s, struct ulid *u)
{
    if (s.n != ULID_TEXT || s.p[0] > '7')
        return false;
    for (size_t i = 0; i < s.n; i++) {
        if (s.p[i] == '\0' || !strchr(alphabet, s.p[i]))
            return false;
    }
    *u = (struct ulid){ 0 };
    memcpy(u->text, s.p, ULID_TEXT);
    return true;
}

wall_ms ulid_time(const struct ulid *u)
{
    wall_ms t = 0;
    for (int i = 0; i < 10; i++) {
        const char *digit = strchr(alphabet, u->text[i]);
        t = t << 5 | (digit ? digit - alphabet : 0);
    }
    return t;
}
