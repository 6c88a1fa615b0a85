#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static void a_list_that_cannot_be_had_stays_as_it_was(void **state)
{
    static const char *const bad[] = { "[{\"targets\": [\"b:1\"], \"x\": 1}]",
                                       "[null]",
                                       "{}",
                                       "[{\"targets\": [1]}]",
                                       "[",
                                       "[{\"targets\": [], \"labels\": {\"\": \"x\"}}]" };
    static const char want[] = "{__address__=\"a:1\", __meta_url=\"http://h/sd\", env=\"x\"}\n";
    struct hand h;
    (void)state;
    hand_begin(&h, &http_kind, "{url: 'http://h/sd', refresh_interval: 500ms}");
    hand_start(&h);
    struct ask *a = hand_take(&h, "http://h/sd");
    assert_int_equal(a->timeout_ms, 500);
    assert_true(str_eq(a->headers[1].name, STR("X-Prometheus-Refresh-Interval-Seconds")));
    assert_true(str_eq(a->headers[1].value, STR("0.5")));
    hand_answer(
        &h, a, 200, NULL, NULL,
        STR("[{\"targets\": [\"a:1\"], \"labels\": {\"env\": \"x\"}}, {\"Targets\": null}]"));
    assert_string_equal(hand_targets(&h), want);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        hand_wake(&h);
        hand_reply(&h, "/sd", bad[i]);
        assert_string_equal(hand_targets(&h), want);
    }
    hand_wake(&h);
    hand_answer(&h, hand_take(&h, "/sd"), 500, NULL, NULL, STR("[]"));
    hand_wake(&h);
    hand_answer(&h, hand_take(&h, "/sd"), 200, "Content-Type", "text/plain", STR("[]"));
    assert_string_equal(hand_targets(&h), want);
    hand_wake(&h);
    hand_reply(&h, "/sd", "[]");
    assert_string_equal(hand_targets(&h), "");
    assert_int_equal(counter_get(&h.world.stats->http_failures), ARRAY_LEN(bad) + 2);
    hand_wake(&h);
    hand_end(&h); /* while a request is under way */
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        a_list_that_cannot_be_had_stays_as_it_was) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
