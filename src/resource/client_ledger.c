/* Keeps the totals of accounts and classes. A change of a charge takes constant time: the charge
 * is subtracted, changed and added again. Only the selection of a victim scans a class. */
#include "resource/client_ledger.h"

#include "base/mem.h"
#include "base/minmax.h"

/* A class is not shed while it holds at most this share of the limit, so that people can still use
 * a server that is full of alerts or series. The largest body of alerts fits into the last one. */
static const unsigned reserve_percent[CLIENT_CLASSES] = {
    [CLIENT_UNVERIFIED] = 1,
    [CLIENT_READ] = 4,
    [CLIENT_WRITE] = 3,
    [CLIENT_CRITICAL] = 7,
};

/* An account exists while it has a charge that can be selected. */
struct client_account {
    uint64_t bytes;
};

uint64_t client_account_key(struct str user, const uint8_t *ip, size_t ip_bytes)
{
    enum { ADDRESS_SEED, USER_SEED, IPV6_PREFIX_BYTES = 8 };
    if (user.n)
        return str_hash(user, USER_SEED);
    return str_hash(str_of((const char *)ip, min_size(ip_bytes, IPV6_PREFIX_BYTES)), ADDRESS_SEED);
}

void client_ledger_deinit(struct client_ledger *ledger)
{
    map64_deinit(&ledger->accounts);
}

/* Returns the total in which a charge counts. */
static uint64_t *total_of(struct client_ledger *ledger, const struct client_charge *charge)
{
    struct client_class_totals *totals = &ledger->classes[charge->rank.class];
    if (charge->is_shed)
        return &totals->closing_bytes;
    return charge->rank.is_committed ? &totals->committed_bytes : &totals->open_bytes;
}

static void add_charge(struct client_ledger *ledger, struct client_charge *charge)
{
    if (charge->bytes < CLIENT_SMALL_BYTES)
        return;
    *total_of(ledger, charge) += charge->bytes;
    if (charge->is_shed || charge->rank.is_committed)
        return;

    charge->account = map64_get(&ledger->accounts, charge->rank.account);
    if (!charge->account) {
        charge->account = MEM_NEW(struct client_account);
        map64_put(&ledger->accounts, charge->rank.account, charge->account);
    }
    charge->account->bytes += charge->bytes;
    LIST_INSERT_HEAD(&ledger->classes[charge->rank.class].open, charge, link);
}

static void subtract_charge(struct client_ledger *ledger, struct client_charge *charge)
{
    if (charge->bytes < CLIENT_SMALL_BYTES)
        return;
    *total_of(ledger, charge) -= charge->bytes;
    if (!charge->account)
        return;

    LIST_REMOVE(charge, link);
    charge->account->bytes -= charge->bytes;
    if (charge->account->bytes == 0)
        mem_free(map64_remove(&ledger->accounts, charge->rank.account));
    charge->account = NULL;
}

void client_ledger_set(struct client_ledger *ledger, struct client_charge *charge,
                       struct client_rank rank, size_t bytes)
{
    subtract_charge(ledger, charge);
    charge->rank = rank;
    charge->bytes = bytes;
    add_charge(ledger, charge);
}

void client_ledger_shed(struct client_ledger *ledger, struct client_charge *charge)
{
    ASSERT(charge->account);
    subtract_charge(ledger, charge);
    charge->is_shed = true;
    add_charge(ledger, charge);
    if (charge->shed)
        charge->shed(charge->arg);
}

static uint64_t sheddable_bytes(const struct client_ledger *ledger, enum client_class class)
{
    const struct client_class_totals *totals = &ledger->classes[class];
    const uint64_t held_bytes = totals->open_bytes + totals->committed_bytes;
    const uint64_t reserve_bytes = ledger->limit_bytes / 100 * reserve_percent[class];
    return held_bytes > reserve_bytes ? min_u64(held_bytes - reserve_bytes, totals->open_bytes) : 0;
}

/* Returns whether a is shed before b, which has the same class. */
static bool is_shed_before(const struct client_charge *a, const struct client_charge *b)
{
    if (a->account->bytes != b->account->bytes)
        return a->account->bytes > b->account->bytes;
    return a->bytes >= b->bytes;
}

struct client_charge *client_ledger_victim(const struct client_ledger *ledger)
{
    struct client_charge *victim = NULL;
    for (enum client_class i = 0; i < CLIENT_CLASSES && !victim; i++) {
        if (sheddable_bytes(ledger, i) == 0)
            continue;

        /* Of equal charges, the last in the list is selected. It has not changed for longest. */
        for (struct client_charge *charge = LIST_FIRST(&ledger->classes[i].open); charge;
             charge = LIST_NEXT(charge, link))
            if (!victim || is_shed_before(charge, victim))
                victim = charge;
    }
    return victim;
}

struct client_totals client_ledger_totals(const struct client_ledger *ledger,
                                          enum client_class highest)
{
    struct client_totals sums = { 0 };
    for (enum client_class i = 0; i <= highest; i++) {
        sums.sheddable_bytes += sheddable_bytes(ledger, i);
        sums.closing_bytes += ledger->classes[i].closing_bytes;
        sums.committed_bytes += ledger->classes[i].committed_bytes;
    }
    return sums;
}
