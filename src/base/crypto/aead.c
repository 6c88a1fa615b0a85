/* Implements AES-GCM with GnuTLS, because libsodium offers only AES-256 and requires hardware
 * support for it. libsodium provides random bytes and guarded memory. GnuTLS copies the key into
 * its handle; tocsin's own copy stays in guarded memory until the handle is freed. */
#include "base/crypto/aead.h"

#include "base/crypto/mac.h"
#include "base/mem.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <sodium.h>

struct aead {
    gnutls_aead_cipher_hd_t cipher;
    struct guarded key;
};

void crypto_init(void)
{
    int rc = sodium_init();
    ASSERT(rc >= 0);
    rc = gnutls_global_init();
    ASSERT(rc == 0);
}

static gnutls_cipher_algorithm_t cipher_for(size_t key_bytes)
{
    switch (key_bytes) {
    case 16:
        return GNUTLS_CIPHER_AES_128_GCM;
    case 24:
        return GNUTLS_CIPHER_AES_192_GCM;
    case 32:
        return GNUTLS_CIPHER_AES_256_GCM;
    default:
        return GNUTLS_CIPHER_UNKNOWN;
    }
}

struct aead *aead_new(struct str key, struct err *err)
{
    gnutls_cipher_algorithm_t algorithm = cipher_for(key.n);
    if (algorithm == GNUTLS_CIPHER_UNKNOWN) {
        err_set(err, ERR_INVALID, "key size must be 16, 24 or 32 bytes, not %zu", key.n);
        return NULL;
    }

    struct aead *aead = MEM_NEW(struct aead);
    guarded_set(&aead->key, key);
    gnutls_datum_t datum = { aead->key.p, (unsigned)aead->key.n };
    int rc = gnutls_aead_cipher_init(&aead->cipher, algorithm, &datum);
    if (rc != 0) {
        err_set(err, ERR_UNAVAILABLE, "AES-GCM: %s", gnutls_strerror(rc));
        guarded_free(&aead->key);
        mem_free(aead);
        return NULL;
    }

    return aead;
}

void aead_free(struct aead *aead)
{
    if (!aead)
        return;
    gnutls_aead_cipher_deinit(aead->cipher);
    guarded_free(&aead->key);
    mem_free(aead);
}

/* Returns a pointer that is not NULL, even for an empty slice. */
static const void *bytes_of(struct str s)
{
    return s.n ? s.p : "";
}

void aead_seal(struct aead *aead, const uint8_t nonce[AEAD_NONCE_BYTES], struct str aad,
               struct str plain, struct buf *out)
{
    size_t n = plain.n + AEAD_TAG_BYTES;
    buf_reserve(out, n);

    int rc =
        gnutls_aead_cipher_encrypt(aead->cipher, nonce, AEAD_NONCE_BYTES, bytes_of(aad), aad.n,
                                   AEAD_TAG_BYTES, bytes_of(plain), plain.n, out->p + out->n, &n);
    ASSERT(rc == 0);
    ASSERT(n == plain.n + AEAD_TAG_BYTES);

    out->n += n;
    out->p[out->n] = 0;
}

bool aead_open(struct aead *aead, const uint8_t nonce[AEAD_NONCE_BYTES], struct str aad,
               struct str sealed, struct buf *out)
{
    if (sealed.n < AEAD_TAG_BYTES)
        return false;

    size_t n = sealed.n - AEAD_TAG_BYTES;
    buf_reserve(out, n + 1);
    int rc = gnutls_aead_cipher_decrypt(aead->cipher, nonce, AEAD_NONCE_BYTES, bytes_of(aad), aad.n,
                                        AEAD_TAG_BYTES, sealed.p, sealed.n, out->p + out->n, &n);

    if (rc == 0)
        out->n += n;
    out->p[out->n] = 0;
    return rc == 0;
}

void mac_derive_key(const struct aead *aead, struct str purpose, uint8_t key[MAC_KEY_BYTES])
{
    const int rc = crypto_generichash(key, MAC_KEY_BYTES, (const uint8_t *)purpose.p, purpose.n,
                                      aead->key.p, aead->key.n);
    ASSERT(rc == 0);
}

void mac_compute(const uint8_t key[MAC_KEY_BYTES], struct str message, uint8_t tag[MAC_TAG_BYTES])
{
    const int rc = crypto_generichash(tag, MAC_TAG_BYTES, (const uint8_t *)message.p, message.n,
                                      key, MAC_KEY_BYTES);
    ASSERT(rc == 0);
}

bool crypto_equal(struct str a, struct str b)
{
    return a.n == b.n && (a.n == 0 || sodium_memcmp(a.p, b.p, a.n) == 0);
}

void crypto_random(void *p, size_t n)
{
    randombytes_buf(p, n);
}

void guarded_set(struct guarded *secret, struct str bytes)
{
    uint8_t *p = NULL;
    if (bytes.n) {
        p = sodium_malloc(bytes.n);
        ASSERT(p != NULL);
        memcpy(p, bytes.p, bytes.n);
    }
    guarded_free(secret);
    *secret = (struct guarded){ p, bytes.n };
}

void guarded_free(struct guarded *secret)
{
    sodium_free(secret->p);
    *secret = (struct guarded){ 0 };
}

void crypto_wipe(void *p, size_t n)
{
    if (n)
        sodium_memzero(p, n);
}
