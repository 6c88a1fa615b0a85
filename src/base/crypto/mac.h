/* Message authentication and the derivation of its keys, with libsodium's keyed BLAKE2b. The
 * functions cannot fail, and may be called on any thread. */
#ifndef TOCSIN_BASE_CRYPTO_MAC_H
#define TOCSIN_BASE_CRYPTO_MAC_H

#include "base/str.h"

#include <stdint.h>

constexpr size_t MAC_KEY_BYTES = 32;
constexpr size_t MAC_TAG_BYTES = 16;

struct aead;

/* Derives a key from that of a cipher. It reveals neither that key nor those of other purposes. */
void mac_derive_key(const struct aead *aead, struct str purpose, uint8_t key[MAC_KEY_BYTES]);

/* Computes the tag of a message. Compare it with crypto_equal(). */
void mac_compute(const uint8_t key[MAC_KEY_BYTES], struct str message, uint8_t tag[MAC_TAG_BYTES]);

#endif
