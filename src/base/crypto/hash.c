/* Implements the digests with GnuTLS, which uses hardware acceleration, and XXH64 with libxxhash. A
 * digest fails only if memory runs out or a system policy forbids the algorithm. Both abort the
 * process. */
#include "base/crypto/hash.h"

#include "base/base64.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

/* libxxhash exposes the layout of its stream state when its code is inlined. */
#define XXH_INLINE_ALL
#include <xxhash.h>

/* Returns a pointer that is not NULL, even for an empty slice. */
static const void *bytes_of(struct str s)
{
    return s.n ? s.p : "";
}

static void digest(gnutls_digest_algorithm_t algorithm, struct str in, uint8_t *out)
{
    int rc = gnutls_hash_fast(algorithm, bytes_of(in), in.n, out);
    ASSERT(rc == 0);
}

/* Temporarily relaxes FIPS mode for this thread, since it forbids MD5 and SHA-1. External formats
 * require these digests; tocsin does not rely on them for security. */
static void digest_lax(gnutls_digest_algorithm_t algorithm, struct str in, uint8_t *out)
{
    GNUTLS_FIPS140_SET_LAX_MODE();
    digest(algorithm, in, out);
    GNUTLS_FIPS140_SET_STRICT_MODE();
}

void hash_md5(struct str in, uint8_t out[MD5_BYTES])
{
    digest_lax(GNUTLS_DIG_MD5, in, out);
}

void hash_sha1(struct str in, uint8_t out[SHA1_BYTES])
{
    digest_lax(GNUTLS_DIG_SHA1, in, out);
}

void hash_sha256(struct str in, uint8_t out[SHA256_BYTES])
{
    digest(GNUTLS_DIG_SHA256, in, out);
}

void pbkdf2_sha256(struct str password, struct str salt, unsigned iterations,
                   uint8_t out[SHA256_BYTES])
{
    const gnutls_datum_t key = { discard_const(bytes_of(password)), (unsigned)password.n },
                         salt_datum = { discard_const(bytes_of(salt)), (unsigned)salt.n };
    int rc = gnutls_pbkdf2(GNUTLS_MAC_SHA256, &key, &salt_datum, iterations, out, SHA256_BYTES);
    ASSERT(rc == 0);
}

static struct hash_stream *start(gnutls_digest_algorithm_t algorithm)
{
    gnutls_hash_hd_t h;
    int rc = gnutls_hash_init(&h, algorithm);
    ASSERT(rc == 0);
    return (struct hash_stream *)h;
}

struct hash_stream *hash_md5_start(void)
{
    GNUTLS_FIPS140_SET_LAX_MODE();
    struct hash_stream *h = start(GNUTLS_DIG_MD5);
    GNUTLS_FIPS140_SET_STRICT_MODE();
    return h;
}

struct hash_stream *hash_sha256_start(void)
{
    return start(GNUTLS_DIG_SHA256);
}

void hash_add(struct hash_stream *h, struct str in)
{
    int rc = gnutls_hash((gnutls_hash_hd_t)h, bytes_of(in), in.n);
    ASSERT(rc == 0);
}

void hash_end(struct hash_stream *h, uint8_t *out)
{
    gnutls_hash_deinit((gnutls_hash_hd_t)h, out);
}

static void hmac(gnutls_mac_algorithm_t algorithm, struct str key, struct str in, uint8_t *out)
{
    int rc = gnutls_hmac_fast(algorithm, bytes_of(key), key.n, bytes_of(in), in.n, out);
    ASSERT(rc == 0);
}

void hmac_md5(struct str key, struct str in, uint8_t out[MD5_BYTES])
{
    GNUTLS_FIPS140_SET_LAX_MODE();
    hmac(GNUTLS_MAC_MD5, key, in, out);
    GNUTLS_FIPS140_SET_STRICT_MODE();
}

void hmac_sha256(struct str key, struct str in, uint8_t out[SHA256_BYTES])
{
    hmac(GNUTLS_MAC_SHA256, key, in, out);
}

void hash_sha256_hex(struct str in, struct buf *out)
{
    uint8_t raw[SHA256_BYTES];
    hash_sha256(in, raw);
    hex_encode(str_of((const char *)raw, sizeof raw), out);
}

uint64_t hash_xxh64(struct str in)
{
    return XXH64(bytes_of(in), in.n, 0);
}

_Static_assert(sizeof(XXH64_state_t) <= sizeof(struct xxh64_stream),
               "the caller's storage is large enough");

void xxh64_start(struct xxh64_stream *stream)
{
    XXH64_reset((void *)stream->state, 0);
}

void xxh64_add(struct xxh64_stream *stream, struct str in)
{
    XXH64_update((void *)stream->state, bytes_of(in), in.n);
}

uint64_t xxh64_value(const struct xxh64_stream *stream)
{
    return XXH64_digest((const void *)stream->state);
}

/* The 64-bit FNV-1a hash by Glenn Fowler, Landon Curt Noll and Kiem-Phong Vo. */
uint64_t fnv1a64_add(uint64_t h, struct str in)
{
    for (size_t i = 0; i < in.n; i++)
        h = fnv1a64_add_byte(h, (uint8_t)in.p[i]);
    return h;
}
