/* Fetches the state of cluster members without joining them. A pull is a push/pull whose request
 * has no nodes and no state, so the member has nothing to merge. That request is the only message
 * that this file can send, and it opens no port.
 *
 * All functions must be called on the loop's thread, or while the loop is not running. */
#ifndef TOCSIN_GOSSIP_PULL_IO_H
#define TOCSIN_GOSSIP_PULL_IO_H

#include "gossip/gossip_io.h"

/* The response of one member. */
struct gossip_pulled {
    struct str state;      /* For gossip_full_state_next(). It has not been validated. */
    size_t members_count;  /* The number of members that are alive or suspect. */
    uint64_t members_hash; /* Changes when a member joins, leaves or restarts. */
};

struct gossip_puller_options {
    struct loop *loop;
    struct str_list peers; /* Each must pass gossip_pull_check_peer(). */
    struct str label;
    int64_t timeout_ms; /* For a lookup, and again for a pull. */

    /* Receives a response, or NULL and an error that names the peer. Both are valid during the
     * call. */
    void (*done)(void *arg, const struct gossip_pulled *pulled, const struct err *err);
    void *arg;
};

struct gossip_puller;

/* Fails with ERR_INVALID unless peer has the form HOST:PORT. */
MUST_CHECK bool gossip_pull_check_peer(struct str peer, struct err *err);

/* Returns an idle puller. The strings of the options must outlive it. */
struct gossip_puller *gossip_puller_new(const struct gossip_puller_options *options);

/* Abandons the pulls in progress and frees the puller, which may be NULL. */
void gossip_puller_free(struct gossip_puller *puller);

/* Replaces the credentials and takes ownership of both. Each may be NULL. */
void gossip_puller_set_credentials(struct gossip_puller *puller, struct tls_client *tls,
                                   struct gossip_keyring *keyring);

/* Resolves the peers and pulls from each of their addresses. An address with a pull in progress is
 * skipped, so a slow member gets no further load and does not delay the others. */
void gossip_puller_poll(struct gossip_puller *puller);

#endif
