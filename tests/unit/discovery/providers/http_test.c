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
    struct sd_fixture fixture;
    (void)state;

    sd_fixture_begin(&fixture, &http_kind, "{url: 'http://h/sd', refresh_interval: 500ms}");
    sd_fixture_start(&fixture);
    struct sd_request *request = sd_fixture_pop_request(&fixture, "http://h/sd");
    assert_int_equal(request->timeout_ms, 500);
    assert_true(str_eq(request->headers[1].name, STR("X-Prometheus-Refresh-Interval-Seconds")));
    assert_true(str_eq(request->headers[1].value, STR("0.5")));

    sd_fixture_respond_text(
        &fixture, request, 200,
        "[{\"targets\": [\"a:1\"], \"labels\": {\"env\": \"x\"}}, {\"Targets\": null}]");
    assert_string_equal(sd_fixture_targets(&fixture), want);

    /* Invalid bodies, status 500 and a wrong content type all count as failures. */
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        sd_fixture_wake(&fixture);
        sd_fixture_reply(&fixture, "/sd", bad[i]);
        assert_string_equal(sd_fixture_targets(&fixture), want);
    }

    sd_fixture_wake(&fixture);
    sd_fixture_respond_text(&fixture, sd_fixture_pop_request(&fixture, "/sd"), 500, "[]");
    sd_fixture_wake(&fixture);
    sd_fixture_respond(&fixture, sd_fixture_pop_request(&fixture, "/sd"), 200, "Content-Type",
                       "text/plain", STR("[]"));
    assert_string_equal(sd_fixture_targets(&fixture), want);

    /* A valid empty list removes the targets. */
    sd_fixture_wake(&fixture);
    sd_fixture_reply(&fixture, "/sd", "[]");
    assert_string_equal(sd_fixture_targets(&fixture), "");
    assert_int_equal(counter_get(&fixture.env.stats->http_failures), ARRAY_LEN(bad) + 2);
    sd_fixture_wake(&fixture);
    sd_fixture_end(&fixture); /* Stop while a request is in flight. */
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        failed_http_sd_fetch_keeps_previous_targets) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
