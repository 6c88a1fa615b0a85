/* Tests the requests and response handling of PagerDuty, Opsgenie, VictorOps, Pushover, incident.io
 * and SNS. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/notify/receivers/fixture.h"

/* ---- pagerduty ---- */

/* The fixture sends two firing, critical alerts named Down to the receiver "team". An empty
 * severity becomes "error". */
static void pagerduty_v2_has_structured_details(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key: '{{ .Receiver }}K'\n"
                                  "url: http://pd/v2\n"
                                  "severity: ''\n"
                                  "class: c\n"
                                  "details: {a9: 1, a10: 2, _z: 3, B: 4, num_firing: '{{ len "
                                  ".Alerts }}', nested: {a: ['{{ .Status }}']}}\n"
                                  "images: [{src: s, alt: a}, {alt: none}]\n"
                                  "links: [{href: h, text: t}, {text: none}]\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://pd/v2");
    assert_contains(request.body, "{\"routing_key\":\"teamK\",\"dedup_key\":\"");
    assert_contains(request.body,
                    "\"event_action\":\"trigger\","
                    "\"payload\":{\"summary\":\"[FIRING:2] Down (critical)\","
                    "\"source\":\"Alertmanager\",\"severity\":\"error\",\"class\":\"c\","
                    "\"custom_details\":{");

    /* The details are merged with the default ones, sorted bytewise, and keep their types. */
    assert_contains(request.body, "{\"B\":4,\"_z\":3,\"a10\":2,\"a9\":1,\"firing\":[{");
    assert_contains(request.body,
                    "\"nested\":{\"a\":[\"firing\"]},\"num_firing\":2,\"num_resolved\":0,"
                    "\"resolved\":[]}}");

    /* An image without src and a link without href are omitted. */
    assert_contains(request.body, "\"images\":[{\"src\":\"s\",\"alt\":\"a\",\"href\":\"\"}],"
                                  "\"links\":[{\"href\":\"h\",\"text\":\"t\"}]}");
}

/* Status 429 and a connection error are retried, but 400 and 404 are not. Only for status 400 does
 * the error quote the response body. */
static void pagerduty_v2_retries_only_temporary_errors(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key: K");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(429, ""), SEND_RETRY);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(400, "{\"message\":\"m\",\"errors\":[\"a\",\"b\"]}"), SEND_FAIL);
    assert_string_equal(failure.err.text, "unexpected status code 400: m: a,b");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(404, "{\"message\":\"m\"}"), SEND_FAIL);
    assert_string_equal(failure.err.text, "unexpected status code 404");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(fail_request(CONNECTION_REFUSED), SEND_RETRY);
    assert_contains(err_text(&failure.err), "failed to post message to PagerDuty: Post");
}

/* Each body is invalid JSON or lacks the form {"message": string, "errors": [strings]}. */
static void pagerduty_non_json_error_response_adds_no_detail(void **state)
{
    (void)state;
    static const char *const bodies[] = { "",
                                          "[]",
                                          "{\"errors\":true}",
                                          "{\"errors\":[tru",
                                          "{\"errors\":[\"a\",1]}",
                                          "{\"message\":\"m\"} x" };
    configure(RECEIVER_PAGERDUTY, "routing_key: k\n");

    for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
        assert_int_equal(start_attempt(), SEND_REQUEST);
        assert_int_equal(respond(400, bodies[i]), SEND_FAIL);
        assert_string_equal(failure.err.text, "unexpected status code 400");
    }
}

static void pagerduty_uses_v1_api_with_a_service_key(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "service_key: SK\n"
                                  "description: d\n");
    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://events.pagerduty.com/generic/2010-04-15/create_event.json");
    assert_contains(request.body, "\"event_type\":\"resolve\",\"description\":\"d\","
                                  "\"event_action\":\"\",\"payload\":null,\"details\":{");

    /* Unlike with the v2 API, status 403 is retried. */
    assert_int_equal(respond(403, ""), SEND_RETRY);
    assert_int_equal(failure.reason, SEND_REASON_AUTH);
}

static void pagerduty_drops_details_that_are_too_large(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key: K\n"
                                  "details: {big: '{{ range 600000 }}x{{ end }}'}\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_in_range(request.body.n, 1, 512000);
    assert_contains(request.body,
                    "\"custom_details\":{\"error\":\"Custom details have been removed because");
}

static void pagerduty_key_must_not_be_empty(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key: '{{ .CommonLabels.nope }}'\n");

    assert_int_equal(start_attempt(), SEND_FAIL);
    assert_string_equal(failure.err.text, "routing key cannot be empty");
}

static void pagerduty_missing_key_file_fails_permanently(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key_file: /none\n");

    assert_int_equal(start_attempt(), SEND_FAIL);
    assert_string_equal(
        failure.err.text,
        "failed to read routing key from file: open /none: no such file or directory");
}

static void pagerduty_template_error_fails_permanently(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "routing_key: K\n"
                                  "description: '{{ .Nope }}'\n");

    assert_int_equal(start_attempt(), SEND_FAIL);
    assert_contains(err_text(&failure.err), "failed to template PagerDuty v2 message: template:");
}

/* ---- opsgenie ---- */

/* The notification has two firing alerts named Down with severity=critical. Their common labels are
 * added to the details. */
static void opsgenie_creates_then_updates_and_stops_at_a_failure(void **state)
{
    (void)state;
    configure(RECEIVER_OPSGENIE, "api_key: K\n"
                                 "api_url: http://og\n"
                                 "message: '{{ range 200 }}m{{ end }}'\n"
                                 "description: d\n"
                                 "source: s\n"
                                 "update_alerts: true\n"
                                 "details: {b: '{{ .Status }}', instance: own}\n"
                                 "responders: [{name: 'a, b', type: teams}, {id: '', type: team, "
                                 "name: '{{ .CommonLabels.nope }}'}, {username: u, type: user}]\n"
                                 "tags: ' t1, t2,,'\n"
                                 "actions: ' '\n"
                                 "priority: P1\n");

    /* The message is cut to 130 characters. Tags and the type "teams" are split at commas, and
     * empty tags, actions and responders are omitted. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://og/v2/alerts");
    assert_str(request_header("Authorization"), "GenieKey K");
    assert_contains(request.body,
                    "m…\",\"description\":\"d\",\"details\":{\"alertname\":\"Down\","
                    "\"b\":\"firing\",\"instance\":\"own\",\"severity\":\"critical\"},"
                    "\"source\":\"s\",\"responders\":[{\"name\":\"a\",\"type\":\"team\"},"
                    "{\"name\":\" b\",\"type\":\"team\"},{\"username\":\"u\","
                    "\"type\":\"user\"}],\"tags\":[\"t1\",\" t2\"],\"priority\":\"P1\"}\n");

    /* With update_alerts, two more requests update the message and the description. */
    assert_int_equal(respond(202, ""), SEND_REQUEST);
    assert_str(request.method, "PUT");
    assert_true(str_ends(request.url, STR("/message?identifierType=alias")));
    assert_int_equal(respond(202, ""), SEND_REQUEST);
    assert_str(request.body, "{\"description\":\"d\"}\n");
    assert_int_equal(respond(202, ""), SEND_DONE);

    /* If the creation fails, no update follows. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(422, "bad"), SEND_FAIL);
    assert_string_equal(failure.err.text, "unexpected status code 422: bad");
}

/* The simulated file /secret contains " from file \n". */
static void opsgenie_closes_alert_and_trims_its_key_file(void **state)
{
    (void)state;
    configure(RECEIVER_OPSGENIE, "api_key_file: /secret\n"
                                 "api_url: http://og/\n"
                                 "source: s\n");
    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_true(str_ends(request.url, STR("/close?identifierType=alias")));
    assert_str(request.body, "{\"source\":\"s\"}\n");
    assert_str(request_header("Authorization"), "GenieKey from file");
    assert_int_equal(respond(202, ""), SEND_DONE);
}

/* ---- victorops, pushover, incident.io ---- */

/* The space and the NUL byte of the routing key are percent-encoded in the URL. The message type
 * "odd" becomes CRITICAL. The notification has two firing alerts named Down with
 * severity=critical. */
static void victorops_escapes_its_key_and_defaults_an_unknown_type(void **state)
{
    (void)state;
    configure(RECEIVER_VICTOROPS, "api_key: K\n"
                                  "api_url: http://vo/x\n"
                                  "routing_key: \"r k/\\0s\"\n"
                                  "message_type: odd\n"
                                  "state_message: m\n"
                                  "custom_fields: {cf: '{{ .Status }}'}\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://vo/x/K/r%20k/%00s");
    assert_contains(request.body, "{\"cf\":\"firing\","
                                  "\"entity_display_name\":\"[FIRING:2] Down (critical)\","
                                  "\"entity_id\":\"");
    assert_contains(request.body,
                    "\"message_type\":\"CRITICAL\",\"monitoring_tool\":\"Alertmanager\","
                    "\"state_message\":\"m\"}\n");
}

static void victorops_message_template_error_is_retried(void **state)
{
    (void)state;
    configure(RECEIVER_VICTOROPS, "api_key: K\n"
                                  "routing_key: r\n"
                                  "state_message: '{{ .Nope }}'\n");
    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_RETRY);
}

static void victorops_routing_key_template_error_fails_permanently(void **state)
{
    (void)state;
    configure(RECEIVER_VICTOROPS, "api_key: K\n"
                                  "routing_key: '{{ .Nope }}'\n");
    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_FAIL);
    assert_contains(err_text(&failure.err), "templating error: template:");
}

/* The simulated file /secret contains " from file \n". The token and the message are trimmed, and
 * "<" is escaped as HTML and then for the URL. expire, priority and retry have their defaults. */
static void pushover_sends_parameters_in_query(void **state)
{
    (void)state;
    configure(RECEIVER_PUSHOVER, "user_key: U\n"
                                 "token_file: /secret\n"
                                 "title: t\n"
                                 "message: ' {{ \"<\" }} '\n"
                                 "html: true\n"
                                 "url: u\n"
                                 "ttl: 90s\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://api.pushover.net/1/messages.json?device=&expire=3600&html=1"
                            "&message=%26lt%3B&priority=2&retry=60&sound=&title=t&token=from+file"
                            "&ttl=90&url=u&url_title=&user=U");
    assert_str(request_header("Content-Type"), "text/plain");
    assert_int_equal(request.body.n, 0);
}

/* The blank message becomes "(no details)". The default priority of a resolved group is 0. */
static void pushover_replaces_an_empty_message(void **state)
{
    (void)state;
    configure(RECEIVER_PUSHOVER, "user_key: U\n"
                                 "token: T\n"
                                 "message: ' '\n"
                                 "monospace: true\n");
    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.url, "&message=%28no+details%29&monospace=1&priority=0&");
}

/* The error joins the fields message, error and errors of a JSON response. Any other body is
 * omitted. */
static void incidentio_error_includes_response_details(void **state)
{
    (void)state;
    configure(RECEIVER_INCIDENTIO, "url: http://i\n"
                                   "alert_source_token: T\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request_header("Authorization"), "Bearer T");
    assert_contains(request.body, "\"version\":\"1\",\"groupKey\":\"{}:{alertname=\\\"Down\\\"}\","
                                  "\"truncatedAlerts\":0}\n");
    assert_int_equal(respond(429, "{\"message\":\"m\",\"error\":\"e\",\"errors\":[\"a\",\"b\"]}"),
                     SEND_RETRY);
    assert_string_equal(failure.err.text, "unexpected status code 429: m: e: a, b");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(404, "<html>"), SEND_FAIL);
    assert_string_equal(failure.err.text, "unexpected status code 404");
}

/* The simulated file /secret contains " from file \n". */
static void incidentio_token_file_is_read_with_the_configuration(void **state)
{
    (void)state;
    configure(RECEIVER_INCIDENTIO, "url: http://i\n"
                                   "alert_source_token_file: /secret\n");
    drive.env.read_file = NULL; /* The attempt must not read a file. */

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request_header("Authorization"), "Bearer from file");
}

static void incidentio_metadata_is_rendered(void **state)
{
    (void)state;
    configure(RECEIVER_INCIDENTIO, "{url: 'http://i', metadata: {state: '{{ .Status }}'}}");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body, "\"metadata\":{\"state\":\"firing\"}");
}

static void incidentio_metadata_template_error_fails_permanently(void **state)
{
    (void)state;
    configure(RECEIVER_INCIDENTIO, "{url: 'http://i', metadata: {state: '{{ .Nope }}'}}");

    assert_int_equal(start_attempt(), SEND_FAIL);
    assert_starts(err_text(&failure.err), "failed to render metadata templates: ");
}

/* ---- sns ---- */

/* The message exceeds the SMS limit of 1600 bytes, which adds the attribute truncated=true.
 * Attribute names are templates too. The fixture's time is 2023-11-14T22:15:00Z. */
static void sns_sends_form_request_signed_with_sigv4(void **state)
{
    (void)state;
    configure(RECEIVER_SNS, "api_url: http://sns\n"
                            "sigv4: {region: r, access_key: AK, secret_key: SK}\n"
                            "phone_number: '+1'\n"
                            "message: '{{ range 2000 }}x{{ end }}'\n"
                            "subject: ''\n"
                            "attributes: {'z{{ 1 }}': '{{ .Status }}'}\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://sns/");
    assert_true(str_starts(
        request_header("Authorization"),
        STR("AWS4-HMAC-SHA256 Credential=AK/20231114/r/sns/aws4_request, SignedHeaders=")));
    assert_contains(request.body, "&MessageAttributes.entry.1.Name=truncated"
                                  "&MessageAttributes.entry.1.Value.DataType=String"
                                  "&MessageAttributes.entry.1.Value.StringValue=true"
                                  "&MessageAttributes.entry.2.Name=z1");
    assert_contains(request.body, "&PhoneNumber=%2B1&Version=2010-03-31");
    assert_int_equal(respond(403, "<E><Message>no</Message></E>"), SEND_FAIL);
    assert_string_equal(failure.err.text, "unexpected status code 403: no");
}

static void sns_uses_configured_api_url(void **state)
{
    (void)state;
    static const struct {
        const char *given, *called;
    } urls[] = {
        { .given = "http://x", .called = "http://x/" },
        { .given = "http://x/", .called = "http://x/" },
        { .given = "http://x/sns", .called = "http://x/sns" },
        { .given = "http://x/sns/", .called = "http://x/sns/" },
        { .given = "http://x?a=b", .called = "http://x/?a=b" },
    };

    for (size_t i = 0; i < ARRAY_LEN(urls); i++) {
        char yaml[160];
        snprintf(yaml, sizeof yaml,
                 "api_url: %s\nsigv4: {region: r, access_key: AK, secret_key: SK}\ntopic_arn: t\n",
                 urls[i].given);

        configure(RECEIVER_SNS, yaml);

        assert_int_equal(start_attempt(), SEND_REQUEST);
        assert_str(request.url, urls[i].called);
    }
}

static void sns_template_errors_are_retried_as_client_errors(void **state)
{
    (void)state;
    configure(RECEIVER_SNS, "sigv4: {region: r, access_key: AK, secret_key: SK}\n"
                            "topic_arn: t\n"
                            "message: '{{ .Nope }}'\n");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_int_equal(failure.reason, SEND_REASON_CLIENT);
    assert_contains(err_text(&failure.err), "execute 'message' template: template:");
}

static void sns_without_a_region_is_retried(void **state)
{
    (void)state;
    configure(RECEIVER_SNS, "sigv4: {access_key: AK, secret_key: SK}\n"
                            "topic_arn: t\n");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_string_equal(
        failure.err.text,
        "region not configured in sns.sigv4.region or in default credentials chain");
}

/* The first attempt gets the role's credentials from STS, and then publishes to SNS with them. The
 * second attempt goes directly to SNS. */
static void sns_assumes_role_and_caches_credentials(void **state)
{
    (void)state;
    configure(
        RECEIVER_SNS,
        "sigv4: {region: r, access_key: AK, secret_key: SK, role_arn: 'arn:x', external_id: E}\n"
        "topic_arn: t\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://sts.r.amazonaws.com/");
    assert_contains(request.body,
                    "Action=AssumeRole&ExternalId=E&RoleArn=arn%3Ax&RoleSessionName=");

    assert_int_equal(respond(200, "<A><AccessKeyId>RK</AccessKeyId><SecretAccessKey>RS</"
                                  "SecretAccessKey><SessionToken>TOK</SessionToken></A>"),
                     SEND_REQUEST);
    assert_str(request.url, "https://sns.r.amazonaws.com/");
    assert_str(request_header("X-Amz-Security-Token"), "TOK");
    assert_int_equal(respond(200, ""), SEND_DONE);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://sns.r.amazonaws.com/");
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(pagerduty_v2_has_structured_details),
        TEST(pagerduty_v2_retries_only_temporary_errors),
        TEST(pagerduty_non_json_error_response_adds_no_detail),
        TEST(pagerduty_uses_v1_api_with_a_service_key),
        TEST(pagerduty_drops_details_that_are_too_large),
        TEST(pagerduty_key_must_not_be_empty),
        TEST(pagerduty_missing_key_file_fails_permanently),
        TEST(pagerduty_template_error_fails_permanently),
        TEST(opsgenie_creates_then_updates_and_stops_at_a_failure),
        TEST(opsgenie_closes_alert_and_trims_its_key_file),
        TEST(victorops_escapes_its_key_and_defaults_an_unknown_type),
        TEST(victorops_message_template_error_is_retried),
        TEST(victorops_routing_key_template_error_fails_permanently),
        TEST(pushover_sends_parameters_in_query),
        TEST(pushover_replaces_an_empty_message),
        TEST(incidentio_error_includes_response_details),
        TEST(incidentio_token_file_is_read_with_the_configuration),
        TEST(incidentio_metadata_is_rendered),
        TEST(incidentio_metadata_template_error_fails_permanently),
        TEST(sns_sends_form_request_signed_with_sigv4),
        TEST(sns_uses_configured_api_url),
        TEST(sns_template_errors_are_retried_as_client_errors),
        TEST(sns_without_a_region_is_retried),
        TEST(sns_assumes_role_and_caches_credentials),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
