/* Charges the responses of other services, such as remote read and StoreAPI endpoints, to the query
 * that fetched them.
 *
 * Like the query context, an account belongs to a thread, so the layers of storage in between need
 * not pass it on. Once it has refused memory, query_context_check() fails. The query then stops
 * waiting and fails as a whole, also if the source is optional. Without an account, everything is
 * granted. */
#ifndef TOCSIN_RESOURCE_QUERY_ACCOUNT_H
#define TOCSIN_RESOURCE_QUERY_ACCOUNT_H

#include "base/arena.h"
#include "base/err.h"
#include "resource/memory_policy.h"

/* The owner sets `approve` and zeroes the rest. */
struct query_account {
    /* Decides whether the query may hold `bytes`, together with the arena into which the responses
     * are decoded. It refuses by setting err and returning false. */
    bool (*approve)(struct query_account *account, const struct arena *arena, struct err *err);
    size_t bytes;

    struct query_account *outer;
    struct err refusal;
};

/* Makes the account that of the calling thread, and clears an earlier refusal. Accounts nest, and
 * only the innermost one is charged. It must outlive its charges. */
void query_account_enter(struct query_account *account);

/* Restores the account that the thread had before query_account_enter(). */
void query_account_leave(struct query_account *account);

/* Returns the bytes that are charged to the account of the calling thread. */
size_t query_account_bytes(void);

/* Fails with the refusal of the calling thread's account, if there was one. */
MUST_CHECK bool query_account_check(struct err *err);

/* Asks the account again, for a caller that lets the arena grow while it decodes a response. */
MUST_CHECK bool query_account_poll(const struct arena *arena, struct err *err);

/* The part of an account that one querier holds. The querier sets `arena` and zeroes the rest. */
struct query_charge {
    const struct arena *arena;
    struct query_account *account; /* The thread's account at the first query_charge_add(). */
    size_t bytes;
};

/* Charges memory that the caller is about to allocate. After a refusal, nothing is charged. */
MUST_CHECK bool query_charge_add(struct query_charge *charge, size_t bytes, struct err *err);

/* Returns memory that has been freed. The charge must finally be lowered to 0. */
void query_charge_remove(struct query_charge *charge, size_t bytes);

/* An account for work that has no reservation of its own. It does not wait for other queries. */
struct query_reservation {
    struct query_account account;
    struct memory_reservation memory;
};

/* Initialize and enter the account, and leave it and release its memory. policy may be NULL. */
void query_reservation_begin(struct query_reservation *reservation, struct memory_policy *policy,
                             enum memory_class class);
void query_reservation_end(struct query_reservation *reservation);

#endif
