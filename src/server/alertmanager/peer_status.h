/* What replicas tell of themselves, so that any of them can show whether all agree: a card each, sent every NODE_CARD_MS and a moment
 * after what is on it has changed. One that leaves says so; one that is silent and no member any more is missing.
 *
 * Pure. Thread: the alert thread. Bounds: NODE_CARDS_MAX; the longest silent goes first. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_PEER_STATUS_H
#define TOCSIN_SERVER_ALERTMANAGER_PEER_STATUS_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/compiler.h"
#include "server/api/backend.h"

#define NODE_CARDS_MESH_KEY "tocsin.node"
#define NODE_CARD_MS        15000
#define NODE_CARD_SOON_MS   200
#define NODE_CARDS_MAX      1024

/* The card of `n`: all but what a reader finds out. agreed: `now` is the time that most replicas had when they last compared.
 * leaving: it will not be missed. */
void node_card_write(struct buf *out, const struct api_node *n, wall_ms now, bool agreed,
                     bool leaving);

struct node_cards;
struct node_cards *node_cards_new(int64_t missing_ms); /* who is missing for longer is forgotten */
void node_cards_free(struct node_cards *c);
/* What cannot be read is ignored. A machine has one card, or its clock would count twice: one that was started again under another name
 * replaces its old one, and gets its own, by `self`, for as long as it takes the old name for a member. */
void node_cards_hear(struct node_cards *c, mono_ms now, wall_ms wall, struct str self,
                     struct str card);
void node_cards_paused(struct node_cards *c,
                       mono_ms now); /* this process was stopped: the next cards may be old */
/* Self, the members, and who is missing, by name; texts in the arena. */
void node_cards_list(struct node_cards *c, struct arena *a, mono_ms now,
                     const struct api_cluster *members, const struct api_node *self,
                     struct api_ask *q);

/* Clocks, as the wall time that they showed when `now` was 0. True: most replicas, this one included, have the same, up to apart_ms. */
MUST_CHECK bool node_cards_clock(const struct node_cards *c, mono_ms now, wall_ms wall,
                                 int64_t apart_ms, wall_ms *at_zero);
/* For one who came too late for that. True: another has the clock that most had. */
MUST_CHECK bool node_cards_agreed_clock(const struct node_cards *c, mono_ms now, wall_ms *at_zero);

#endif
