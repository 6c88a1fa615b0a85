/* Tests the per-key state of send leases. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/nflog/lease.h"

#define KEY 7

static const mono_ms start = { 1000 };

static struct lease_message requests(const char *peer, uint32_t serial)
{
    return (struct lease_message){ .kind = LEASE_REQUEST_EARLY,
                                   .key = KEY,
                                   .holder = str_c(peer),
                                   .serial = serial,
                                   .seen = { 100, 0 } };
}

static bool grant(struct lease_table *c, mono_ms now, const char *peer, uint32_t serial)
{
    struct lease_message m = requests(peer, serial);
    return lease_grant(c, now, &m, 3000);
}

static void lease_has_one_holder_until_release_or_expiry(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    assert_true(grant(c, start, "b", 1));
    assert_true(lease_granted_until(c, KEY).ms == start.ms + 3000);
    assert_false(grant(c, start, "c", 1));
    assert_true(grant(c, start, "b", 1)); /* The first grant was lost. */
    lease_record_release(c, start, KEY, STR("c"), 1);
    assert_false(grant(c, start, "c", 2)); /* A release by c does not end b's lease. */
    lease_record_release(c, start, KEY, STR("b"), 1);
    assert_true(lease_granted_until(c, KEY).ms == 0);
    assert_true(grant(c, start, "c", 3));
    assert_false(grant(c, mono_add(start, 2999), "b", 2));
    assert_true(grant(c, mono_add(start, 3000), "b", 2));
    lease_table_free(c);
}

static void expired_lease_is_probed_once(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    assert_false(lease_extend_for_probe(c, start, KEY, 500));
    for (uint32_t i = 0; i < 2; i++) {
        const mono_ms lent = mono_add(start, 3500 * i);
        assert_true(grant(c, lent, "b", i));
        assert_false(lease_extend_for_probe(c, mono_add(lent, 2999), KEY, 500));
        assert_true(lease_extend_for_probe(c, mono_add(lent, 3000), KEY, 500));
        assert_false(grant(c, mono_add(lent, 3499), "c", 1));
        assert_false(lease_extend_for_probe(c, mono_add(lent, 3500), KEY, 500));
    }
    lease_record_holder(c, start, &(struct lease_message){ .key = KEY, .holder = STR("b") });
    assert_false(lease_extend_for_probe(c, mono_add(start, LEASE_AGE_MAX_MS), KEY, 500));
    assert_true(lease_extend_for_probe(c, start, KEY, 500));
    assert_true(grant(c, start, "b", 5));
    lease_record_release(c, start, KEY, STR("b"), 5);
    assert_false(lease_extend_for_probe(c, mono_add(start, 3000), KEY, 500));
    lease_table_free(c);
}

/* Packets can be reordered. */
static void late_packets_change_nothing(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    assert_true(grant(c, start, "b", 5));
    lease_record_release(c, start, KEY, STR("b"), 4); /* This releases the previous attempt. */
    assert_false(grant(c, start, "c", 1));
    lease_record_release(c, start, KEY, STR("b"), 5);
    assert_false(grant(c, start, "b", 5)); /* A repeat of the request arrives after its release. */
    assert_true(grant(c, start, "b", 6));
    lease_table_free(c);
}

static void release_offers_lease_for_limited_time(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    assert_false(lease_is_offered(c, start, KEY, 7500));
    lease_record_release(c, start, KEY, STR("a"), 0);
    assert_true(lease_is_offered(c, mono_add(start, 7499), KEY, 7500));
    assert_false(lease_is_offered(c, mono_add(start, 7500), KEY, 7500));
    lease_record_release(c, start, KEY, STR("a"), 0);
    lease_record_logged(c, KEY, (struct wire_time){ 101, 0 });
    assert_false(lease_is_offered(c, start, KEY, 7500));
    lease_table_free(c);
}

static void log_entry_unknown_to_holder_ends_lease(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    assert_true(grant(c, start, "b", 1));

    /* A late copy of the entry arrives. */
    lease_record_logged(c, KEY, (struct wire_time){ 100, 0 });
    assert_false(grant(c, start, "c", 1));
    lease_record_logged(c, KEY, (struct wire_time){ 100, 1 });
    assert_true(grant(c, start, "c", 1));
    lease_table_free(c);
}

static void leases_are_bounded_and_expire(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    for (uint64_t key = 1; key <= LEASES_MAX + 10; key++)
        lease_record_release(c, start, key, STR("a"), 0);
    assert_int_equal(lease_table_count(c), LEASES_MAX);
    assert_false(lease_is_offered(c, start, 10, 7500));
    assert_true(lease_is_offered(c, start, 11, 7500));
    lease_record_release(c, mono_add(start, LEASE_AGE_MAX_MS), 5, STR("a"), 0);
    assert_int_equal(lease_table_count(c), 1);
    lease_table_free(c);
}

static void ungranted_holder_keeps_lease_until_release_or_entry(void **state)
{
    (void)state;
    const struct lease_message busy = {
        .kind = LEASE_DENY, .key = KEY, .holder = STR("c"), .serial = 9, .wait_ms = 5000
    };
    for (int logged = 0; logged < 2; logged++) {
        struct lease_table *c = lease_table_new();
        assert_true(grant(c, start, "b", 5));
        lease_record_holder(c, start, &busy);
        lease_record_release(c, start, KEY, STR("b"), 5);
        assert_int_equal(lease_granted_until(c, KEY).ms, start.ms + 5000);
        if (logged)
            lease_record_logged(c, KEY, (struct wire_time){ 1, 0 });
        else
            lease_record_release(c, start, KEY, STR("c"), 0);
        assert_int_equal(lease_granted_until(c, KEY).ms, 0);
        lease_table_free(c);
    }
}

static void release_is_kept_for_a_minute_after_last_update(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    lease_record_release(c, start, KEY, STR("b"), UINT32_MAX);
    lease_record_release(c, start, KEY + 1, STR("b"), 0);
    lease_record_release(c, mono_add(start, 10), KEY, STR("b"), UINT32_MAX);
    lease_record_release(c, mono_add(start, LEASE_AGE_MAX_MS), KEY + 2, STR("b"), 0);
    assert_int_equal(lease_table_count(c), 2);
    assert_false(grant(c, mono_add(start, LEASE_AGE_MAX_MS + 9), "b", UINT32_MAX - 1));
    assert_true(grant(c, mono_add(start, LEASE_AGE_MAX_MS + 10), "b", UINT32_MAX));
    lease_record_release(c, mono_add(start, LEASE_AGE_MAX_MS + 10), KEY, STR("c"), 0);
    lease_record_logged(
        c, KEY, (struct wire_time){ 100, 0 }); /* b knew this entry, but the offer still ends. */
    assert_false(lease_is_offered(c, mono_add(start, LEASE_AGE_MAX_MS + 10), KEY, 7500));
    lease_record_release(c, mono_add(start, LEASE_AGE_MAX_MS + 10), KEY, STR("b"), UINT32_MAX);
    assert_true(grant(c, mono_add(start, LEASE_AGE_MAX_MS + 10), "b", 1)); /* serials wrap */
    lease_table_free(c);
}

static void least_recently_updated_lease_is_evicted_first(void **state)
{
    (void)state;
    static const uint64_t touched[] = { 1, 2, 3, 4, 2, 2, 1, 4 };
    static const uint64_t going[] = { 3, 2, 1, 4 };
    struct lease_table *c = lease_table_new();
    for (size_t i = 0; i < ARRAY_LEN(touched); i++)
        lease_record_release(c, mono_add(start, (int64_t)i), touched[i], STR("a"), 0);
    for (size_t i = 0; i < ARRAY_LEN(going); i++) {
        assert_true(lease_is_offered(c, start, going[i], INT64_MAX));
        lease_record_release(c, mono_add(start, LEASE_AGE_MAX_MS + 4 + (int64_t)i), KEY, STR("a"),
                             0);
        assert_false(lease_is_offered(c, start, going[i], INT64_MAX));
    }
    lease_table_free(c);
    lease_table_free(NULL);
}

static void grant_ends_offer_and_survives_only_older_release(void **state)
{
    (void)state;
    struct lease_table *c = lease_table_new();
    lease_record_logged(c, KEY, (struct wire_time){ 100, 0 });
    assert_true(grant(c, start, "b", 5));
    assert_false(lease_is_offered(c, start, KEY, 7500));
    lease_record_release(c, start, KEY, STR("b"), 7);
    assert_false(grant(c, start, "b", 7));

    /* There is no holder, so all state is discarded. */
    lease_record_logged(c, KEY, (struct wire_time){ 100, 0 });
    assert_true(grant(c, start, "b", 7));
    lease_record_release(c, start, KEY, STR("b"), 7);
    lease_record_holder(c, start,
                        &(struct lease_message){ .key = KEY, .holder = STR("c"), .wait_ms = 10 });
    assert_false(grant(c, start, "b", 8));
    lease_table_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lease_has_one_holder_until_release_or_expiry),
        cmocka_unit_test(expired_lease_is_probed_once),
        cmocka_unit_test(late_packets_change_nothing),
        cmocka_unit_test(release_offers_lease_for_limited_time),
        cmocka_unit_test(log_entry_unknown_to_holder_ends_lease),
        cmocka_unit_test(leases_are_bounded_and_expire),
        cmocka_unit_test(ungranted_holder_keeps_lease_until_release_or_entry),
        cmocka_unit_test(release_is_kept_for_a_minute_after_last_update),
        cmocka_unit_test(least_recently_updated_lease_is_evicted_first),
        cmocka_unit_test(grant_ends_offer_and_survives_only_older_release),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
