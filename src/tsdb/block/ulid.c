/* Wraps the ULID text of base/crypto/ids.h in a value type. */
#include "tsdb/block/ulid.h"

#include "base/crypto/ids.h"

_Static_assert(ULID_TEXT == ULID_TEXT_BYTES, "a block name is the text of a ULID");

struct ulid ulid_new(wall_ms now, struct rng *rng)
{
    struct ulid ulid;
    uint8_t random[10];
    rng_bytes(rng, random, sizeof random);
    ulid_text(now & 0xffffffffffff, random, ulid.text);
    return ulid;
}

bool ulid_parse(struct str s, struct ulid *ulid)
{
    if (!ulid_text_valid(s))
        return false;
    *ulid = (struct ulid){ 0 };
    memcpy(ulid->text, s.p, ULID_TEXT);
    return true;
}

wall_ms ulid_time(const struct ulid *ulid)
{
    return ulid_text_time(ulid->text);
}
