/* Keyrings for gossip encryption, created from a file of base64 lines or from raw keys.
 *
 * A keyring is immutable. Rotation parses the whole file into a new keyring, so an invalid file
 * changes nothing. Buffers that held decoded keys are wiped before they are freed. */
#include "gossip/packet_int.h"

#include "base/base64.h"
#include "base/crypto/aead.h"
#include "base/mem.h"

#define KEYS_MAX 64

static bool key_ok(struct str key)
{
    return key.n == 16 || key.n == 24 || key.n == 32;
}

struct gossip_keyring *gossip_keyring_of(const struct str *keys, size_t count, struct err *err)
{
    ASSERT(count > 0 && count <= KEYS_MAX);
    struct gossip_keyring *k = mem_alloc(sizeof *k + count * sizeof(struct aead *));
    for (; k->count < count; k->count++) {
        k->aeads[k->count] = aead_new(keys[k->count], err);
        if (!k->aeads[k->count]) {
            gossip_keyring_free(k);
            return NULL;
        }
    }
    return k;
}

struct gossip_keyring *gossip_keyring_parse(struct str file, struct err *err)
{
    struct buf raw[KEYS_MAX] = { 0 };
    struct str keys[KEYS_MAX], rest = file, line;
    struct gossip_keyring *k = NULL;
    size_t count = 0;
    uint32_t number = 0;

    while (str_split(&rest, '\n', &line)) {
        number++;
        line = str_trim(line);
        if (line.n == 0 || line.p[0] == '#')
            continue;

        if (count == KEYS_MAX) {
            err_set(err, ERR_INVALID, "line %u: too many keys", number);
            goto out;
        }

        /* Reserve enough space that decoding never reallocates and leaves a copy of the key behind.
         */
        buf_reserve(&raw[count], 64);
        bool ok = line.n <= 64 && base64_decode(line, BASE64_STD, &raw[count]);
        keys[count] = buf_view(&raw[count]);
        count++;
        if (!ok || !key_ok(keys[count - 1])) {
            err_set(err, ERR_INVALID, "line %u: %s", number,
                    ok ? "key size must be 16, 24 or 32 bytes" : "not a key in base64");
            goto out;
        }

        for (size_t j = 0; j + 1 < count; j++)
            if (crypto_equal(keys[j], keys[count - 1])) {
                err_set(err, ERR_INVALID, "line %u: duplicate key", number);
                goto out;
            }
    }

    if (count > 0)
        k = gossip_keyring_of(keys, count, err);
    else
        err_set(err, ERR_INVALID, "no keys");
out:
    for (size_t i = 0; i < count; i++) {
        crypto_wipe(raw[i].p, raw[i].capacity);
        buf_deinit(&raw[i]);
    }
    return k;
}

void gossip_keyring_free(struct gossip_keyring *k)
{
    if (!k)
        return;
    for (size_t i = 0; i < k->count; i++)
        aead_free(k->aeads[i]);
    mem_free(k);
}
