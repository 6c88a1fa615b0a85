/* Keyrings for gossip encryption, created from a file of base64 lines or from raw keys.
 *
 * A keyring is immutable. Rotation parses the whole file into a new keyring, so an invalid file
 * changes nothing. Buffers that held decoded keys are wiped before they are freed. */
#include "gossip/packet_int.h"

#include "base/base64.h"
#include "base/crypto/aead.h"
#include "base/crypto/mac.h"
#include "base/mem.h"

#define KEYS_MAX           64
#define KEY_LINE_BYTES_MAX 64

static bool is_aes_key_size(struct str key)
{
    return key.n == 16 || key.n == 24 || key.n == 32;
}

struct gossip_keyring *gossip_keyring_of(const struct str *keys, size_t count, struct err *err)
{
    ASSERT(count > 0 && count <= KEYS_MAX);
    struct gossip_keyring *keyring = mem_alloc(sizeof *keyring + count * sizeof(struct aead *));
    for (; keyring->count < count; keyring->count++) {
        keyring->aeads[keyring->count] = aead_new(keys[keyring->count], err);
        if (!keyring->aeads[keyring->count]) {
            gossip_keyring_free(keyring);
            return NULL;
        }
    }
    return keyring;
}

struct gossip_keyring *gossip_keyring_parse(struct str file, struct err *err)
{
    struct buf raw[KEYS_MAX] = { 0 };
    struct str keys[KEYS_MAX], rest = file, line;
    struct gossip_keyring *keyring = NULL;
    size_t count = 0;
    uint32_t line_number = 0;

    while (str_split(&rest, '\n', &line)) {
        line_number++;
        line = str_trim(line);
        if (line.n == 0 || line.p[0] == '#')
            continue;

        if (count == KEYS_MAX) {
            err_set(err, ERR_INVALID, "line %u: too many keys", line_number);
            goto out;
        }

        /* Reserve enough space that decoding never reallocates and leaves a copy of the key behind.
         */
        buf_reserve(&raw[count], KEY_LINE_BYTES_MAX);
        bool decoded = line.n <= KEY_LINE_BYTES_MAX && base64_decode(line, BASE64_STD, &raw[count]);
        keys[count] = buf_view(&raw[count]);
        count++;
        if (!decoded || !is_aes_key_size(keys[count - 1])) {
            err_set(err, ERR_INVALID, "line %u: %s", line_number,
                    decoded ? "key size must be 16, 24 or 32 bytes" : "not a key in base64");
            goto out;
        }

        for (size_t j = 0; j + 1 < count; j++)
            if (crypto_equal(keys[j], keys[count - 1])) {
                err_set(err, ERR_INVALID, "line %u: duplicate key", line_number);
                goto out;
            }
    }

    if (count > 0)
        keyring = gossip_keyring_of(keys, count, err);
    else
        err_set(err, ERR_INVALID, "no keys");
out:
    for (size_t i = 0; i < count; i++) {
        crypto_wipe(raw[i].p, raw[i].capacity);
        buf_deinit(&raw[i]);
    }
    return keyring;
}

void gossip_keyring_derive(const struct gossip_keyring *keyring, struct str purpose,
                           struct guarded *keys)
{
    uint8_t derived[KEYS_MAX][MAC_KEY_BYTES];
    for (size_t i = 0; i < keyring->count; i++)
        mac_derive_key(keyring->aeads[i], purpose, derived[i]);
    guarded_set(keys, str_of((const char *)derived, keyring->count * MAC_KEY_BYTES));
    crypto_wipe(derived, sizeof derived);
}

void gossip_keyring_free(struct gossip_keyring *keyring)
{
    if (!keyring)
        return;
    for (size_t i = 0; i < keyring->count; i++)
        aead_free(keyring->aeads[i]);
    mem_free(keyring);
}
