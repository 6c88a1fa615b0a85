/* Tests the transitions of a delivery's send lease. The expected states come from the diagram in
 * lease_state.h, and the intervals from docs/formats/leases.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/notify/lease_state.h"

enum { SERIAL = 7 };

/* Applies an event at time 1000. Replies come from the coordinator and expire at time 2000. */
static void apply(struct delivery_lease *lease, enum lease_event_kind kind, uint32_t serial)
{
    lease_transition(lease, (struct lease_event){ .kind = kind,
                                                  .serial = serial,
                                                  .request_kind = LEASE_REQUEST,
                                                  .now = { 1000 },
                                                  .until = { 2000 },
                                                  .from_coordinator = true });
}

static struct delivery_lease lease_in(enum lease_state state)
{
    struct delivery_lease lease = { 0 };
    if (state != LEASE_IDLE)
        apply(&lease, LEASE_ON_REQUEST, SERIAL);
    if (state == LEASE_GRANTED || state == LEASE_DENIED)
        apply(&lease, state == LEASE_GRANTED ? LEASE_ON_GRANT : LEASE_ON_DENY, SERIAL);
    assert_int_equal(lease.state, state);
    return lease;
}

static void transitions_follow_diagram(void **state)
{
    (void)state;
    static const struct {
        enum lease_event_kind event;
        enum lease_state next[4]; /* From idle, requested, granted and denied. */
    } cases[] = {
        { LEASE_ON_REQUEST,
          { LEASE_REQUESTED, LEASE_REQUESTED, LEASE_REQUESTED, LEASE_REQUESTED } },
        { LEASE_ON_GRANT, { LEASE_IDLE, LEASE_GRANTED, LEASE_GRANTED, LEASE_GRANTED } },
        { LEASE_ON_DENY, { LEASE_IDLE, LEASE_DENIED, LEASE_GRANTED, LEASE_DENIED } },
        { LEASE_ON_RELEASE, { LEASE_IDLE, LEASE_REQUESTED, LEASE_GRANTED, LEASE_IDLE } },
        { LEASE_ON_OFFER, { LEASE_IDLE, LEASE_REQUESTED, LEASE_GRANTED, LEASE_DENIED } },
        { LEASE_ON_ATTEMPT, { LEASE_IDLE, LEASE_REQUESTED, LEASE_IDLE, LEASE_DENIED } },
        { LEASE_ON_LOG_ENTRY, { LEASE_IDLE, LEASE_IDLE, LEASE_IDLE, LEASE_DENIED } },
        { LEASE_ON_MEMBERS, { LEASE_IDLE, LEASE_REQUESTED, LEASE_GRANTED, LEASE_DENIED } },
        { LEASE_ON_NEW_COORDINATOR, { LEASE_IDLE, LEASE_IDLE, LEASE_GRANTED, LEASE_DENIED } },
        { LEASE_ON_HOLD, { LEASE_IDLE, LEASE_IDLE, LEASE_IDLE, LEASE_IDLE } },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        for (enum lease_state from = LEASE_IDLE; from <= LEASE_DENIED; from++) {
            struct delivery_lease lease = lease_in(from);
            apply(&lease, cases[i].event, SERIAL);
            assert_int_equal(lease.state, cases[i].next[from]);
        }
}

static void reply_with_other_serial_is_ignored(void **state)
{
    (void)state;
    for (enum lease_state from = LEASE_IDLE; from <= LEASE_DENIED; from++) {
        struct delivery_lease lease = lease_in(from);
        apply(&lease, LEASE_ON_GRANT, SERIAL + 1);
        apply(&lease, LEASE_ON_DENY, 0);
        assert_int_equal(lease.state, from);
    }
}

static void grant_for_outdated_denied_request_is_ignored(void **state)
{
    (void)state;
    static const enum lease_event_kind events[] = { LEASE_ON_LOG_ENTRY, LEASE_ON_NEW_COORDINATOR,
                                                    LEASE_ON_RELEASE, LEASE_ON_HOLD };
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        struct delivery_lease lease = lease_in(LEASE_DENIED);
        apply(&lease, events[i], 0);
        apply(&lease, LEASE_ON_GRANT, SERIAL);
        assert_int_not_equal(lease.state, LEASE_GRANTED);
    }
}

static void timeout_grants_lease_until_it_expires(void **state)
{
    (void)state;
    struct delivery_lease lease = lease_in(LEASE_REQUESTED);
    apply(&lease, LEASE_ON_TIMEOUT, 0);
    assert_true(lease_is_granted(&lease, (mono_ms){ 1999 }));
    assert_false(lease_is_granted(&lease, (mono_ms){ 2000 }));
    assert_int_equal(lease_denied_until(&lease).ms, 0);
}

static void repeats_double_and_one_precedes_deadline(void **state)
{
    (void)state;
    static const int64_t expected_ms[] = { 1100, 1300, 1700, 2500, 4100, 5700, 5900 };
    struct delivery_lease lease = lease_in(LEASE_REQUESTED);
    for (size_t i = 0; i < ARRAY_LEN(expected_ms); i++) {
        lease_transition(&lease, (struct lease_event){ .kind = LEASE_ON_SENT,
                                                       .now = lease.request.repeat_at,
                                                       .until = { 6000 } });
        assert_int_equal(lease.request.repeat_at.ms, expected_ms[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(transitions_follow_diagram),
        cmocka_unit_test(reply_with_other_serial_is_ignored),
        cmocka_unit_test(grant_for_outdated_denied_request_is_ignored),
        cmocka_unit_test(timeout_grants_lease_until_it_expires),
        cmocka_unit_test(repeats_double_and_one_precedes_deadline),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
