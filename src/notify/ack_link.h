/* The token of a link that acknowledges a notification without a login.
 *
 * A token has 60 lower-case hexadecimal digits, which no markup, SMS or link detection changes:
 *
 *   | hash of a notification log key (8 bytes) | time of the flush (6) | tag of these two (16) |
 *
 * The numbers are big-endian. The log key names the group, the receiver and its integration. A
 * server stores nothing about a token, so every replica with the keys accepts it. The token is a
 * secret, and must reach nobody but the receiver. server/alertmanager/ack_links.c decides which
 * alerts it covers.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_NOTIFY_ACK_LINK_H
#define TOCSIN_NOTIFY_ACK_LINK_H

#include "base/clock.h"
#include "base/crypto/aead.h"
#include "base/lock.h"

/* A link is the configured address followed by ACK_LINK_PATH?ACK_LINK_PARAMETER=token. The token is
 * in the query, because logs quote paths. */
#define ACK_LINK_PATH      "/ack"
#define ACK_LINK_PARAMETER "t"

constexpr size_t ACK_LINK_TOKEN_BYTES = 60;
constexpr int64_t ACK_LINK_LIFETIME_MS = INT64_C(24) * 3600 * 1000;

/* What a token states. */
struct ack_link_claim {
    uint64_t entry;     /* The hash_xxh64() of the key of a notification log entry. */
    wall_ms flushed_at; /* Not negative, and below 2^48. */
};

/* The keys of a server, which a reload replaces. It starts as { .lock = MUTEX_INIT }. */
struct ack_link_keys {
    struct mutex lock;   /* Protects keys. Rank 9. */
    struct guarded keys; /* MAC_KEY_BYTES for each. The first signs, and all verify. */
};

/* Takes over *next and empties it. Without keys, the server has no links. */
void ack_link_keys_replace(struct ack_link_keys *keys, struct guarded *next);
[[nodiscard]] bool ack_link_keys_exist(struct ack_link_keys *keys);

/* Appends the token for a claim. Returns false and appends nothing if there is no key. */
[[nodiscard]] bool ack_link_sign(struct ack_link_keys *keys, struct ack_link_claim claim,
                                 struct buf *token);

/* Sets *claim and returns true if one of the keys has signed exactly this text, and the link has
 * not expired at `now`. The text may be anything. */
[[nodiscard]] bool ack_link_verify(struct ack_link_keys *keys, struct str token, wall_ms now,
                                   struct ack_link_claim *claim);

#endif
