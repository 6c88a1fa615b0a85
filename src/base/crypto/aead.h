/* AES-GCM encryption for gossip messages, constant-time comparison, secure random bytes, and
 * guarded memory for keys. Guarded memory comes from libsodium: it is excluded from core dumps and
 * swap, surrounded by inaccessible pages, and wiped when it is freed.
 *
 * A struct aead must be used by one thread at a time. */
#ifndef TOCSIN_BASE_CRYPTO_AEAD_H
#define TOCSIN_BASE_CRYPTO_AEAD_H

#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define AEAD_NONCE_BYTES 12
#define AEAD_TAG_BYTES   16

/* Initializes the libraries. Call it once on the main thread before any other function here. Aborts
 * if the system has no source of entropy. */
void crypto_init(void);

/* A cipher with its key. */
struct aead;

/* Creates a cipher and copies the key to guarded memory. A key of 16, 24 or 32 bytes selects
 * AES-128, AES-192 or AES-256. Returns NULL with ERR_INVALID for another length, or with
 * ERR_UNAVAILABLE if GnuTLS fails. */
MUST_CHECK struct aead *aead_new(struct str key, struct err *err);

/* Wipes the key and frees the cipher. It may be NULL. */
void aead_free(struct aead *aead);

/* Encrypts `plain` and appends the ciphertext and the tag, which also authenticates aad. The nonce
 * should be random and must never be reused with the same key. */
void aead_seal(struct aead *aead, const uint8_t nonce[AEAD_NONCE_BYTES], struct str aad,
               struct str plain, struct buf *out);

/* Decrypts `sealed` and appends the plaintext. Returns false and appends nothing if authentication
 * fails. */
MUST_CHECK bool aead_open(struct aead *aead, const uint8_t nonce[AEAD_NONCE_BYTES], struct str aad,
                          struct str sealed, struct buf *out);

/* Returns true if a equals b. The running time depends only on the lengths. */
bool crypto_equal(struct str a, struct str b);

/* Fills p with random bytes from the system, suitable for keys and nonces. */
void crypto_random(void *p, size_t n);

/* A secret in guarded memory. It is readable and writable, and an access past its end faults. */
struct guarded {
    uint8_t *p;
    size_t n;
};

/* Replaces the secret with a copy of `bytes`. secret must be zeroed before its first use. */
void guarded_set(struct guarded *secret, struct str bytes);

/* Wipes and frees the secret. secret may be empty. */
void guarded_free(struct guarded *secret);

/* Zeroes memory in a way that the compiler cannot optimize away. */
void crypto_wipe(void *p, size_t n);

#endif
