/* Signs and verifies the tokens of acknowledgement links. */
#include "notify/ack_link.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/crypto/mac.h"

static constexpr size_t CLAIM_BYTES = 14;
static_assert(2 * (CLAIM_BYTES + MAC_TAG_BYTES) == ACK_LINK_TOKEN_BYTES);

void ack_link_keys_replace(struct ack_link_keys *keys, struct guarded *next)
{
    mutex_lock(&keys->lock);
    struct guarded previous = keys->keys;
    keys->keys = *next;
    mutex_unlock(&keys->lock);

    *next = (struct guarded){};
    guarded_free(&previous);
}

bool ack_link_keys_exist(struct ack_link_keys *keys)
{
    mutex_lock(&keys->lock);
    const bool exist = keys->keys.n > 0;
    mutex_unlock(&keys->lock);
    return exist;
}

static void write_token(const uint8_t key[MAC_KEY_BYTES], struct ack_link_claim claim,
                        struct buf *token)
{
    uint8_t bytes[CLAIM_BYTES + MAC_TAG_BYTES];
    put_be64(bytes, claim.entry);
    put_be16(bytes + 8, (uint16_t)((uint64_t)claim.flushed_at >> 32));
    put_be32(bytes + 10, (uint32_t)claim.flushed_at);
    mac_compute(key, str_of((const char *)bytes, CLAIM_BYTES), bytes + CLAIM_BYTES);
    hex_encode(str_of((const char *)bytes, sizeof bytes), token);
}

bool ack_link_sign(struct ack_link_keys *keys, struct ack_link_claim claim, struct buf *token)
{
    mutex_lock(&keys->lock);
    const bool has_key = keys->keys.n > 0;
    if (has_key)
        write_token(keys->keys.p, claim, token);
    mutex_unlock(&keys->lock);
    return has_key;
}

bool ack_link_verify(struct ack_link_keys *keys, struct str token, wall_ms now,
                     struct ack_link_claim *claim)
{
    struct buf text = {};
    if (token.n != ACK_LINK_TOKEN_BYTES || !hex_decode(token, &text)) {
        buf_deinit(&text);
        return false;
    }
    const struct ack_link_claim stated = {
        .entry = get_be64(text.p),
        .flushed_at = (wall_ms)((uint64_t)get_be16(text.p + 8) << 32 | get_be32(text.p + 10)),
    };

    /* Comparing the whole text also rejects other spellings of the same bytes. */
    bool is_signed = false;
    mutex_lock(&keys->lock);
    for (size_t at = 0; at < keys->keys.n && !is_signed; at += MAC_KEY_BYTES) {
        buf_reset(&text);
        write_token(keys->keys.p + at, stated, &text);
        is_signed = crypto_equal(buf_view(&text), token);
    }
    mutex_unlock(&keys->lock);
    buf_deinit(&text);

    if (!is_signed || now >= stated.flushed_at + ACK_LINK_LIFETIME_MS)
        return false;
    *claim = stated;
    return true;
}
