/* Tests the order in which charges are shed. The expected results follow from
 * docs/developers/internals/admission.md, for a limit of 1,000 MB. */
#include "resource/client_ledger.h"

#include "base/compiler.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define MB 1000000

/* A rank is { account, class, is_committed }. The first six charges, 422 MB in all, are listed in
 * the order of shedding: lowest class, then largest account, then largest charge. Account 2 (110
 * MB) precedes account 3 (100 MB) until it has lost its first charge. */
static void victims_follow_class_account_and_size(void **state)
{
    enum { VICTIMS = 6 };
    static const struct {
        struct client_rank rank;
        size_t bytes;
    } charges[] = {
        { { 1, CLIENT_UNVERIFIED, false }, 11 * MB },
        { { 2, CLIENT_READ, false }, 60 * MB },
        { { 3, CLIENT_READ, false }, 100 * MB },
        { { 2, CLIENT_READ, false }, 50 * MB },
        { { 4, CLIENT_WRITE, false }, 1 * MB },
        { { 5, CLIENT_CRITICAL, false }, 200 * MB },

        /* These are within a reserve, committed or small. */
        { { 6, CLIENT_READ, false }, 40 * MB },
        { { 7, CLIENT_CRITICAL, false }, 70 * MB },
        { { 4, CLIENT_WRITE, true }, 300 * MB },
        { { 4, CLIENT_WRITE, false }, 60000 },
    };
    struct client_ledger ledger = { .limit_bytes = 1000 * MB };
    struct client_charge held[ARRAY_LEN(charges)] = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(charges); i++)
        client_ledger_set(&ledger, &held[i], charges[i].rank, charges[i].bytes);

    for (size_t i = 0; i < VICTIMS; i++) {
        assert_ptr_equal(client_ledger_victim(&ledger), &held[i]);
        client_ledger_shed(&ledger, &held[i]);
    }
    assert_null(client_ledger_victim(&ledger));
    assert_int_equal(client_ledger_totals(&ledger, CLIENT_CRITICAL).closing_bytes, 422 * MB);

    for (size_t i = 0; i < ARRAY_LEN(charges); i++)
        client_ledger_set(&ledger, &held[i], charges[i].rank, 0);
    assert_int_equal(client_ledger_totals(&ledger, CLIENT_CRITICAL).closing_bytes, 0);
    assert_int_equal(ledger.accounts.count, 0);
    client_ledger_deinit(&ledger);
}

/* The addresses are IPv6. `neighbour` differs from `host` only in the last byte, and `other` is in
 * another network. */
static void account_is_the_user_or_else_the_network(void **state)
{
    const uint8_t host[16] = { 1 }, neighbour[16] = { 1, [15] = 1 }, other[16] = { 2 };
    (void)state;
    const uint64_t ann = client_account_key(STR("ann"), host, 16);
    assert_true(ann == client_account_key(STR("ann"), other, 16));
    assert_true(ann != client_account_key(STR("bob"), host, 16));

    const uint64_t anonymous = client_account_key(STR_EMPTY, host, 16);
    assert_true(anonymous == client_account_key(STR_EMPTY, neighbour, 16));
    assert_true(anonymous != client_account_key(STR_EMPTY, other, 16));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(victims_follow_class_account_and_size),
        cmocka_unit_test(account_is_the_user_or_else_the_network),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
