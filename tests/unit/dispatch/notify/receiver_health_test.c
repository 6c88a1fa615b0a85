/* Tests the transitions of a receiver's health. The expected states come from the diagram in
 * receiver_health.h, and the latencies are calculated from docs/formats/leases.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/notify/receiver_health.h"

static void apply(struct receiver_health *health, enum health_event_kind kind, int times)
{
    for (int i = 0; i < times; i++)
        health_transition(health, (struct health_event){ .kind = kind, .error = STR("down") });
}

static void transitions_follow_diagram(void **state)
{
    (void)state;
    static const struct {
        enum health_event_kind event;
        int times;
        enum health_state next[4]; /* From ok, stalled, failing and unreachable. */
    } cases[] = {
        { HEALTH_ON_RESPONSE, 1, { HEALTH_OK, HEALTH_OK, HEALTH_FAILING, HEALTH_FAILING } },
        { HEALTH_ON_STALL,
          1,
          { HEALTH_STALLED, HEALTH_STALLED, HEALTH_UNREACHABLE, HEALTH_UNREACHABLE } },
        { HEALTH_ON_FAILURE,
          15,
          { HEALTH_OK, HEALTH_STALLED, HEALTH_FAILING, HEALTH_UNREACHABLE } },
        { HEALTH_ON_FAILURE,
          16,
          { HEALTH_FAILING, HEALTH_UNREACHABLE, HEALTH_FAILING, HEALTH_UNREACHABLE } },
        { HEALTH_ON_SUCCESS, 1, { HEALTH_OK, HEALTH_STALLED, HEALTH_OK, HEALTH_STALLED } },
        { HEALTH_ON_RELOAD, 1, { HEALTH_OK, HEALTH_STALLED, HEALTH_OK, HEALTH_STALLED } },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        for (enum health_state from = HEALTH_OK; from <= HEALTH_UNREACHABLE; from++) {
            struct receiver_health health = { 0 };
            if (from == HEALTH_STALLED || from == HEALTH_UNREACHABLE)
                apply(&health, HEALTH_ON_STALL, 1);
            if (from == HEALTH_FAILING || from == HEALTH_UNREACHABLE)
                apply(&health, HEALTH_ON_FAILURE, 16);
            assert_int_equal(health.state, from);

            apply(&health, cases[i].event, cases[i].times);
            assert_int_equal(health.state, cases[i].next[from]);
            health_deinit(&health);
        }
}

static void latency_rises_at_once_decays_and_survives_reload(void **state)
{
    (void)state;
    static const struct {
        int64_t took_ms, limit_ms;
    } responses[] = { { 100, 400 }, { 640, 2560 }, { 1, 2240 }, { 0, 1960 }, { 450, 1800 } };

    struct receiver_health health = { 0 };
    assert_int_equal(health_response_limit_ms(&health), 0);
    for (size_t i = 0; i < ARRAY_LEN(responses); i++) {
        health_transition(&health, (struct health_event){ .kind = HEALTH_ON_RESPONSE,
                                                          .took_ms = responses[i].took_ms });
        apply(&health, HEALTH_ON_RELOAD, 1);
        assert_int_equal(health_response_limit_ms(&health), responses[i].limit_ms);
    }
    health_deinit(&health);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(transitions_follow_diagram),
        cmocka_unit_test(latency_rises_at_once_decays_and_survives_reload),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
