/* Identifiers as text: UUID version 4 (silences) and ULID (nodes, blocks). The random bits come from the caller: a seeded
 * struct rng in simulations, crypto_random() in the process. Thread: any. */
#ifndef TOCSIN_BASE_CRYPTO_IDS_H
#define TOCSIN_BASE_CRYPTO_IDS_H

#include "base/clock.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define UUID_TEXT_BYTES 36
#define ULID_TEXT_BYTES 26

void uuid_v4_text(const uint8_t random[16],
                  char out[UUID_TEXT_BYTES + 1]); /* version and variant bits are set here */
/* What Go's parser takes for one: also without dashes, in braces (whatever they are) and as a URN. */
bool uuid_valid(struct str s);

void ulid_text(wall_ms t, const uint8_t random[10], char out[ULID_TEXT_BYTES + 1]);

#endif
