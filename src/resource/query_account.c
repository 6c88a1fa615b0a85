/* Keeps a stack of query accounts for each thread. */
#include "resource/query_account.h"

static _Thread_local struct query_account *current;

void query_account_enter(struct query_account *account)
{
    account->refusal.code = ERR_NONE;
    account->outer = current;
    current = account;
}

void query_account_leave(struct query_account *account)
{
    ASSERT(current == account);
    current = account->outer;
}

size_t query_account_bytes(void)
{
    return current ? current->bytes : 0;
}

bool query_account_check(struct err *err)
{
    return !current || current->refusal.code == ERR_NONE || err_copy(err, &current->refusal);
}

/* Returns whether the account, which may be NULL, accepts its present size. */
static bool is_approved(struct query_account *account, const struct arena *arena, struct err *err)
{
    if (!account)
        return true;
    if (account->refusal.code == ERR_NONE && account->approve(account, arena, &account->refusal))
        return true;
    return err_copy(err, &account->refusal);
}

bool query_account_poll(const struct arena *arena, struct err *err)
{
    return is_approved(current, arena, err);
}

bool query_charge_add(struct query_charge *charge, size_t bytes, struct err *err)
{
    if (charge->bytes == 0)
        charge->account = current;
    charge->bytes += bytes;
    if (charge->account)
        charge->account->bytes += bytes;

    if (is_approved(charge->account, charge->arena, err))
        return true;
    query_charge_remove(charge, bytes);
    return false;
}

void query_charge_remove(struct query_charge *charge, size_t bytes)
{
    ASSERT(bytes <= charge->bytes);
    charge->bytes -= bytes;
    if (charge->account)
        charge->account->bytes -= bytes;
}

static bool reserve(struct query_account *account, const struct arena *arena, struct err *err)
{
    struct query_reservation *reservation =
        container_of(account, struct query_reservation, account);
    return memory_reserve(&reservation->memory, account->bytes + arena->used_bytes) ||
           memory_reject(&reservation->memory, "the request", err);
}

void query_reservation_begin(struct query_reservation *reservation, struct memory_policy *policy,
                             enum memory_class class)
{
    *reservation = (struct query_reservation){ .account.approve = reserve,
                                               .memory = { .policy = policy, .class = class } };
    query_account_enter(&reservation->account);
}

void query_reservation_end(struct query_reservation *reservation)
{
    query_account_leave(&reservation->account);
    memory_release(&reservation->memory, /*bytes=*/0);
}
