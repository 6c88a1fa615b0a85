/* Decides which work may use memory. internals/admission.md describes the behaviour.
 *
 * There are no shares. Work may grow until the measured use of the whole server reaches the
 * threshold of its class, less a quarter of the work's own size. The largest consumer therefore
 * stops first and leaves room for the others. This is the dynamic threshold of Choudhury and Hahne,
 * "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches" (1998).
 *
 * Work that ends soon, such as a query, holds a reservation, so that other work knows whether
 * waiting helps. State that stays, such as a series, is only checked and then found by the next
 * measurement.
 *
 * Clients are not asked to fit. Their memory is charged to them (client_ledger.h), counts as free
 * for more important work, and is shed when the use passes the threshold of MEMORY_CLIENTS.
 *
 * All I/O is behind struct memory_probe. The functions may be called on any thread. */
#ifndef TOCSIN_RESOURCE_MEMORY_POLICY_H
#define TOCSIN_RESOURCE_MEMORY_POLICY_H

#include "base/clock.h"
#include "base/err.h"
#include "resource/client_ledger.h"

#include <stdatomic.h>

/* The classes differ only in their threshold. */
enum memory_class {
    MEMORY_QUERIES,
    MEMORY_MUTED_ALERTS,
    MEMORY_RECEIVED_SERIES,
    MEMORY_SERIES,
    MEMORY_CLIENTS,
    MEMORY_LARGE_GROUP_ALERTS,
    MEMORY_SCRAPES,
    MEMORY_RULES,
    MEMORY_WRITES,
    MEMORY_SMALL, /* Reservations of at most 1% of the limit, small silences and connections. */
    MEMORY_ALERTS,
    MEMORY_METRICS_PROCESS, /* The supervisor kills the process. The rest is for the kernel. */
    MEMORY_CLASSES
};

/* ---- The decision ---- */

struct memory_usage {
    uint64_t limit_bytes; /* 0 means that there is no limit. */
    uint64_t used_bytes;
    uint64_t transient_bytes; /* The part of used_bytes that other work will release soon. */
};

enum memory_verdict {
    MEMORY_GRANT,
    MEMORY_WAIT,  /* It fits once the transient memory is released. */
    MEMORY_NEVER, /* It does not fit even then. */
};

/* Returns the use at which a class stops. */
uint64_t memory_threshold_bytes(enum memory_class class, uint64_t limit_bytes);

/* Returns the memory that is free below the threshold of a class, or UINT64_MAX without a limit. */
uint64_t memory_room_bytes(enum memory_class class, struct memory_usage usage);

/* Returns the size that one consumer of a class could reach in an otherwise empty server. */
uint64_t memory_size_max(enum memory_class class, uint64_t limit_bytes);

/* Decides whether a consumer may grow by more_bytes to size_bytes. The function is pure. */
enum memory_verdict memory_decide(enum memory_class class, uint64_t size_bytes, uint64_t more_bytes,
                                  struct memory_usage usage);

/* ---- The account of a process ---- */

/* Except for sleep_ms, the callbacks run under the policy's lock. */
struct memory_probe {
    void *arg;
    uint64_t (*measure)(
        void *arg);          /* Returns the bytes of this process that cannot be paged out. */
    void (*trim)(void *arg); /* Returns freed memory to the system. */
    mono_ms (*now)(void *arg);
    void (*sleep_ms)(void *arg, int64_t ms);
};

struct memory_policy;

/* Creates the account of this process with a copy of the probe. limit_bytes must be positive. */
struct memory_policy *memory_policy_new(uint64_t limit_bytes, const struct memory_probe *probe);

/* Frees policy, which may be NULL. */
void memory_policy_free(struct memory_policy *policy);

uint64_t memory_limit_bytes(const struct memory_policy *policy);

/* Changes the limit for all later decisions. limit_bytes must be positive. */
void memory_set_limit(struct memory_policy *policy, uint64_t limit_bytes);

/* Sets the function that empties the caches, or NULL. It runs under the policy's lock. */
void memory_set_cache(struct memory_policy *policy, void (*clear)(void *arg), void *arg);

/* Sets the use of the server's other process, and sheds clients if memory is then short. */
void memory_set_other_process(struct memory_policy *policy, uint64_t bytes);

/* Sets the use of the sender processes, and sheds clients if memory is then short. It counts as
 * memory of this process, because the size in memory_set_peak() already includes their work. */
void memory_set_senders(struct memory_policy *policy, uint64_t bytes);

/* What one process must know so that its clients and those of the other process are shed alike. */
struct memory_demand {
    uint64_t reclaimable_bytes; /* What shedding its clients would free. */
    uint64_t wanted_bytes;      /* What its work is waiting for. */
};

/* Return the demand of this process, and set that of the other one. The latter may shed clients. */
struct memory_demand memory_get_demand(struct memory_policy *policy);
void memory_set_other_demand(struct memory_policy *policy, struct memory_demand demand);

/* Sets a function, or NULL, that is called when the reclaimable memory has grown by 1% of the limit
 * since memory_get_demand(). It is called once until then, under the policy's lock. */
void memory_watch_demand(struct memory_policy *policy, void (*grown)(void *arg), void *arg);

/* Sets the room that is kept for work that cannot ask first, such as a notification. It counts as
 * used, like a reservation, whether or not that work is in progress. */
void memory_set_peak(struct memory_policy *policy, uint64_t bytes);

/* Returns the use of the whole server. If policy is NULL, the result has no limit. */
struct memory_usage memory_get_usage(struct memory_policy *policy);

/* Applies memory_decide() to the current use. Before a refusal, it empties the caches and trims the
 * allocator, unless it has just done so, and sheds clients if that helps. It never waits. If
 * policy is NULL, everything is granted. */
enum memory_verdict memory_check(struct memory_policy *policy, enum memory_class class,
                                 uint64_t size_bytes, uint64_t more_bytes);

/* Like memory_check(), but a grant counts as used until the next measurement. */
enum memory_verdict memory_admit(struct memory_policy *policy, enum memory_class class,
                                 uint64_t size_bytes, uint64_t more_bytes);

/* Returns whether a request may allocate `bytes` at once, in the class MEMORY_SMALL. Up to 1% of
 * the limit is always allowed, so that a full server can still be operated. policy may be NULL. */
bool memory_allows_briefly(struct memory_policy *policy, uint64_t bytes);

/* Records that work has failed for lack of memory. policy may be NULL. */
void memory_count_rejection(struct memory_policy *policy, enum memory_class class);

struct memory_rejections {
    uint64_t count;
    bool is_recent; /* There was one in the last five minutes. */
};
struct memory_rejections memory_get_rejections(struct memory_policy *policy,
                                               enum memory_class class);

/* ---- Charges of clients. If policy is NULL, the functions do nothing. ---- */

/* Changes one part of a charge from *part_bytes to `bytes`, and stores that in *part_bytes.
 * Different threads may maintain different parts. Growth can shed any charge, including this one.
 * Once all parts are 0, the callback of the charge is not called any more. */
void memory_charge(struct memory_policy *policy, struct client_charge *charge, size_t *part_bytes,
                   size_t bytes);

/* Changes the rank of a charge. That does not undo charge->is_shed. */
void memory_rank_charge(struct memory_policy *policy, struct client_charge *charge,
                        struct client_rank rank);

/* Sheds clients if memory is short. Call it regularly, because not all growth asks the policy. */
void memory_shed_clients(struct memory_policy *policy);

/* ---- Reservations ---- */

/* The memory of one piece of work, which one thread at a time may use. The owner sets the first
 * three fields and zeroes the rest. */
struct memory_reservation {
    struct memory_policy *policy; /* If it is NULL, everything is granted. */
    enum memory_class class;
    struct client_charge *charge; /* If it is not NULL, the reservation is a part of it. */
    size_t bytes;

    /* State that the owner has kept from earlier work. It counts towards the owner's size. */
    size_t kept_bytes;

    /* The size that was last refused, or 0, and the reason. */
    size_t refused_bytes;
    enum memory_verdict refusal;
};

/* Raises a reservation to at least `bytes`. If that is refused, it returns false and leaves the
 * size unchanged. The caller then waits or calls memory_reject(). The call itself blocks, for at
 * most two seconds, only while clients that were shed for it release their memory. */
MUST_CHECK bool memory_reserve(struct memory_reservation *reservation, size_t bytes);

/* Lowers a reservation to at most `bytes`. Its owner must finally lower it to 0. */
void memory_release(struct memory_reservation *reservation, size_t bytes);

/* Blocks after a refusal until the refused size, and room to grow, has been reserved. The caller
 * must have freed its memory and released reservation, so that waiters cannot block each other.
 * Returns false if waiting cannot help, when *wait_ms has been used up, or when *stop is not 0.
 * stop may be NULL. */
MUST_CHECK bool memory_wait(struct memory_reservation *reservation, int64_t *wait_ms,
                            const _Atomic int *stop);

/* Counts the last refusal as a rejection, describes it as ERR_LIMIT, and returns false. `what` is
 * the work, such as "the query". */
bool memory_reject(const struct memory_reservation *reservation, const char *what, struct err *err);

#endif
