/* Tests the share of CPU time for handshakes that docs/developers/internals/admission.md states. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/net/handshake_meter.h"

static const int64_t MS = 1000000;
static const struct ip flooder = { .b = { 10, 0, 0, 1 }, .n = 4 };

/* One address attempts a 10 ms handshake every 10 ms for 60 s. It gets about half of that time. */
static void flood_gets_half_of_the_time_and_spares_others(void **state)
{
    (void)state;
    struct handshake_meter meter = { 0 };
    int64_t used_ms = 0, now_ms = 0;
    for (; now_ms < 60000; now_ms += 10) {
        if (!handshake_meter_allows(&meter, &flooder, now_ms * MS))
            continue;
        handshake_meter_charge(&meter, &flooder, 10 * MS, now_ms * MS);
        used_ms += 10;
    }
    assert_in_range(used_ms, 30000, 31100);

    /* Put the flooder, 10.0.0.1, over its limit. Of the 99 other addresses, only the few that have
     * the same hash may be rejected. */
    size_t allowed = 0;
    handshake_meter_charge(&meter, &flooder, 100 * MS, now_ms * MS);
    for (uint8_t i = 1; i <= 100; i++)
        allowed += handshake_meter_allows(&meter, &(struct ip){ .b = { 10, 0, 0, i }, .n = 4 },
                                          now_ms * MS);
    assert_in_range(allowed, 90, 99);
}

/* The handshakes cost four times the elapsed time, but a negative charge refunds each of them. */
static void refunded_handshakes_are_not_limited(void **state)
{
    (void)state;
    struct handshake_meter meter = { 0 };
    for (int64_t now_ms = 0; now_ms < 60000; now_ms += 10) {
        assert_true(handshake_meter_allows(&meter, &flooder, now_ms * MS));
        handshake_meter_charge(&meter, &flooder, 40 * MS, now_ms * MS);
        handshake_meter_charge(&meter, &flooder, -40 * MS, (now_ms + 5) * MS);
    }
}

/* 5000 addresses use 50 s of CPU time at time 0. After that, an unknown address is rejected and a
 * trusted one is allowed. */
static void flood_from_many_addresses_spares_a_known_sender(void **state)
{
    (void)state;
    const struct ip sender = { .b = { 192, 168, 0, 1 }, .n = 4 };
    struct handshake_meter meter = { 0 };
    handshake_meter_trust(&meter, &sender);
    for (unsigned i = 0; i < 5000; i++) {
        const struct ip untrusted = { .b = { 10, 1, (uint8_t)(i >> 8), (uint8_t)i }, .n = 4 };
        handshake_meter_charge(&meter, &untrusted, 10 * MS, 0);
    }
    assert_false(handshake_meter_allows(&meter, &flooder, 0));
    assert_true(handshake_meter_allows(&meter, &sender, 0));

    /* A known address has a limit too, because it may be a proxy. */
    handshake_meter_charge(&meter, &sender, 2000 * MS, 0);
    assert_false(handshake_meter_allows(&meter, &sender, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(flood_from_many_addresses_spares_a_known_sender),
        cmocka_unit_test(flood_gets_half_of_the_time_and_spares_others),
        cmocka_unit_test(refunded_handshakes_are_not_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
