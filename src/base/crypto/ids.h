/* Formats version 4 UUIDs, which identify silences, and ULIDs, which identify peers and blocks.
 *
 * The caller supplies the random bytes: from a seeded generator in simulations, and from
 * crypto_random() otherwise. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_CRYPTO_IDS_H
#define TOCSIN_BASE_CRYPTO_IDS_H

#include "base/clock.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define UUID_TEXT_BYTES 36
#define ULID_TEXT_BYTES 26

/* Writes a NUL-terminated UUID. Sets the version and variant bits itself. */
void uuid_v4_text(const uint8_t random[16], char out[UUID_TEXT_BYTES + 1]);

/* Returns true if Alertmanager would accept s as a UUID. That includes the forms without dashes,
 * with the prefix "urn:uuid:", and between two arbitrary characters that stand for braces. */
bool uuid_valid(struct str s);

/* Writes a NUL-terminated ULID. t must not be negative and must fit into 48 bits. */
void ulid_text(wall_ms t, const uint8_t random[10], char out[ULID_TEXT_BYTES + 1]);

/* Returns whether s consists of exactly 26 upper-case digits of Crockford's base 32, the first of
 * which is at most '7'. */
bool ulid_text_valid(struct str s);

/* Returns the creation time that a valid ULID encodes. */
wall_ms ulid_text_time(const char text[ULID_TEXT_BYTES]);

#endif
