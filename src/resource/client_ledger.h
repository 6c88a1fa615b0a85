/* Records the memory that clients make a process hold, and selects what to shed when memory is
 * short. docs/developers/internals/admission.md describes the behaviour.
 *
 * A charge stands for one request, connection or stream, and belongs to the account of one client.
 * The ledger is pure and has no lock. The memory policy (memory_policy.h) owns it, and servers
 * change their charges through that. */
#ifndef TOCSIN_RESOURCE_CLIENT_LEDGER_H
#define TOCSIN_RESOURCE_CLIENT_LEDGER_H

#include "base/map.h"

#include <stdatomic.h>
#include <sys/queue.h>

/* The classes in the order in which they are shed. */
enum client_class { CLIENT_UNVERIFIED, CLIENT_READ, CLIENT_WRITE, CLIENT_CRITICAL, CLIENT_CLASSES };

/* A smaller charge does not count and is never shed. Limits on connections bound such memory. */
#define CLIENT_SMALL_BYTES (64 * 1024)

/* Whom a charge belongs to, and how important it is. */
struct client_rank {
    uint64_t account; /* See client_account_key(). */
    enum client_class class;
    bool is_committed; /* The request must be completed, so it cannot be shed. */
};

/* The owner sets the first three fields and zeroes the rest. It must bring the bytes back to 0
 * before it frees the charge. */
struct client_charge {
    struct client_rank rank;

    /* Asks the owner to close the request. It is called at most once, on any thread and under the
     * lock of the memory policy, so it must not block. It is NULL if the owner polls is_shed. */
    void (*shed)(void *arg);
    void *arg;

    atomic_bool is_shed; /* Any thread may read it. */
    size_t bytes;
    struct client_account *account; /* Not NULL while the charge can be selected. */
    LIST_ENTRY(client_charge) link;
};

/* To initialize a ledger, zero it and set limit_bytes. */
struct client_ledger {
    uint64_t limit_bytes; /* The memory limit, from which the reserves follow. */
    struct map64 accounts;
    struct client_class_totals {
        LIST_HEAD(, client_charge) open; /* The charges that can be selected. */
        uint64_t open_bytes, committed_bytes;
        uint64_t closing_bytes; /* Of the charges that were shed and have not ended yet. */
    } classes[CLIENT_CLASSES];
};

/* Returns the account of a user or, if user is empty, of an IP address of 4 or 16 bytes. All
 * addresses of an IPv6 /64 share one account. It may be called on any thread. */
uint64_t client_account_key(struct str user, const uint8_t *ip, size_t ip_bytes);

/* Frees the ledger, which must have no charges. */
void client_ledger_deinit(struct client_ledger *ledger);

/* Sets the rank and the size of a charge. */
void client_ledger_set(struct client_ledger *ledger, struct client_charge *charge,
                       struct client_rank rank, size_t bytes);

/* Returns the charge to shed next: of the lowest class that exceeds its reserve, the largest charge
 * of the largest account. Returns NULL if there is none. */
struct client_charge *client_ledger_victim(const struct client_ledger *ledger);

/* Marks a victim as shed and calls its callback. */
void client_ledger_shed(struct client_ledger *ledger, struct client_charge *charge);

struct client_totals {
    uint64_t sheddable_bytes; /* What could be shed without touching a reserve. */
    uint64_t closing_bytes, committed_bytes;
};

/* Returns the sums over the classes up to and including `highest`. */
struct client_totals client_ledger_totals(const struct client_ledger *ledger,
                                          enum client_class highest);

#endif
