/* Tests how http_sd handles failed requests. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static void failed_http_sd_fetch_keeps_previous_targets(void **state)
{
    static const char *const bad[] = { "[{\"targets\": [\"b:1\"], \"x\": 1}]",
                                       "[null]",
                                       "{}",
                                       "[{\"targets\": [1]}]",
                                       "[",
                                       "[{\"targets\": [], \"labels\": {\"\": \"x\"}}]" };
    static const char want[] = "{__address__=\"a:1\", __meta_url=\"http://h/sd\", env=\"x\"}\n";
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &http_kind, "{url: 'http://h/sd', refresh_interval: 500ms}");
    sd_fixture_start(&h);
    struct sd_request *a = sd_fixture_pop_request(&h, "http://h/sd");
    assert_int_equal(a->timeout_ms, 500);
    assert_true(str_eq(a->headers[1].name, STR("X-Prometheus-Refresh-Interval-Seconds")));
    assert_true(str_eq(a->headers[1].value, STR("0.5")));
    sd_fixture_respond(
        &h, a, 200, NULL, NULL,
        STR("[{\"targets\": [\"a:1\"], \"labels\": {\"env\": \"x\"}}, {\"Targets\": null}]"));
    assert_string_equal(sd_fixture_targets(&h), want);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        sd_fixture_wake(&h);
        sd_fixture_reply(&h, "/sd", bad[i]);
        assert_string_equal(sd_fixture_targets(&h), want);
    }
    sd_fixture_wake(&h);
    sd_fixture_respond(&h, sd_fixture_pop_request(&h, "/sd"), 500, NULL, NULL, STR("[]"));
    sd_fixture_wake(&h);
    sd_fixture_respond(&h, sd_fixture_pop_request(&h, "/sd"), 200, "Content-Type", "text/plain",
                       STR("[]"));
    assert_string_equal(sd_fixture_targets(&h), want);
    sd_fixture_wake(&h);
    sd_fixture_reply(&h, "/sd", "[]");
    assert_string_equal(sd_fixture_targets(&h), "");
    assert_int_equal(counter_get(&h.env.stats->http_failures), ARRAY_LEN(bad) + 2);
    sd_fixture_wake(&h);
    sd_fixture_end(&h); /* Stop while a request is in flight. */
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        failed_http_sd_fetch_keeps_previous_targets) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
