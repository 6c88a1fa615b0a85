/* Tests the data that notification templates see, and its conversion to and from JSON. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/alloc_count.h"
#include "unit/notify/receivers/fixture.h"

/* What templates are rendered with. Each test starts with that of two firing alerts. */
static struct render_data data;
static struct err err;

static int setup(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://x");
    render_data_from(arena, notification, /*alerts_max=*/0, /*local_zone=*/NULL, &data);
    return 0;
}

static struct str render(const char *template)
{
    struct template_run run = { .data = render_data_value(&data), .now = attempt->now };
    struct buf out = { 0 };
    if (!template_render_text(drive.renderer, &run, str_c(template), &out, &err))
        fail_msg("%s: %s", template, err.text);
    return arena_str_take(arena, &out);
}

/* A link lists the fingerprints of up to 20 alerts, and names only the group beyond that. Only
 * firing alerts can be acknowledged or silenced. The first alert is resolved, and raising
 * alerts_count adds firing ones. */
static void links_name_the_group_and_a_few_alerts(void **state)
{
    (void)state;
    const struct render_alert firing = { .status = STR("firing"), .fingerprint = STR("0f") };
    const struct render_alert resolved = { .status = STR("resolved"), .fingerprint = STR("0e") };
    const struct render_alert *alerts[1 + 21] = { &resolved };
    for (size_t i = 1; i < ARRAY_LEN(alerts); i++)
        alerts[i] = &firing;

    data = (struct render_data){
        .alerts = alerts, .alerts_count = 1, .group_id = 0xab, .external_url = STR("http://am")
    };

    assert_str(render("{{ .AckURL }}{{ .SilenceURL }}"), "");
    assert_str(render("{{ .GroupURL }}"),
               "http://am/notification?group=00000000000000ab&alerts=0e");

    data.alerts_count = 3;
    assert_str(render("{{ .AckURL }}"),
               "http://am/notification?group=00000000000000ab&alerts=0f,0f");
    assert_str(render("{{ .SilenceURL }}"),
               "http://am/notification?group=00000000000000ab&alerts=0f,0f&form=silence");

    data.alerts_count = 1 + 20;
    assert_contains(render("{{ .AckURL }}"), "&alerts=");

    data.alerts_count = 1 + 21;
    assert_str(render("{{ .AckURL }}"), "http://am/notification?group=00000000000000ab");
}

/* The fixture groups two firing alerts by alertname: Down{instance="a"} and Down{instance="b"}.
 * Both have severity="critical" and the summary "it is down". As in Alertmanager, .Receiver is
 * escaped for use in a regular expression. */
static void notification_template_data_prints_as_in_go(void **state)
{
    (void)state;
    notification->receiver = STR("team-a.b (x)");
    render_data_from(arena, notification, /*alerts_max=*/0, /*local_zone=*/NULL, &data);

    assert_str(render("{{ .Receiver }} {{ .Status }} {{ .NotificationReason }}"),
               "team-a\\.b \\(x\\) firing first notification");
    assert_str(
        render(
            "{{ .GroupLabels }} {{ .CommonLabels.SortedPairs }} {{ .CommonAnnotations.Values }}"),
        "alertname=Down alertname=Down, severity=critical [it is down]");
    assert_str(render("{{ len .Alerts.Firing }} firing, {{ len .Alerts.Resolved }} resolved: {{ "
                      "range .Alerts }}"
                      "{{ .Labels.instance }}{{ end }}"),
               "2 firing, 0 resolved: ab");

    /* A firing alert has no end. */
    assert_str(render("{{ (index .Alerts 0).EndsAt }}"), "0001-01-01 00:00:00 +0000 UTC");
    assert_str(render("{{ len .RouteLabels }}"), "0");

    render_data_from(arena, notification, /*alerts_max=*/1, /*local_zone=*/NULL, &data);

    /* The labels are common to the alerts that are included. */
    assert_str(render("{{ len .Alerts }} {{ .CommonLabels.instance }}"), "1 a");
}

/* The same .Status is a field of the data and of both alerts, but a missing key of the two label
 * sets, for which it prints nothing. */
static void one_template_expression_handles_several_value_types(void **state)
{
    (void)state;
    resolve_alerts();
    render_data_from(arena, notification, /*alerts_max=*/0, /*local_zone=*/NULL, &data);

    assert_str(render("{{ define \"s\" }}{{ .Status }}{{ end }}"
                      "{{ template \"s\" .CommonLabels }}"
                      "{{ template \"s\" . }} {{ range .Alerts }}{{ template \"s\" . }}"
                      "{{ end }}{{ template \"s\" .GroupLabels }}"),
               "resolved resolvedresolved");
}

static void template_field_lookups_in_a_loop_count_toward_step_limit(void **state)
{
    (void)state;
    struct buf out = { 0 };
    struct template_run run = { .data = render_data_value(&data),
                                .now = attempt->now,
                                .steps_max = 13000 };
    struct str text = STR("{{ range 1000 }}{{ with $ }}{{ .Status }}{{ .Status }}{{ .Status }}"
                          "{{ .Status }}{{ end }}{{ end }}");

    assert_false(template_render_text(drive.renderer, &run, text, &out, &err));
    assert_int_equal(err.code, ERR_LIMIT);

    run.steps_max = 13003; /* 13 instructions in each iteration, and 3 outside of the loop */
    assert_true(template_render_text(drive.renderer, &run, text, &out, &err));
    buf_deinit(&out);
}

/* HTML escaping depends on the context: the URL gets entities in text, and percent-encoding in
 * href. The fixture has two firing alerts. */
static void html_template_escapes_and_text_template_does_not(void **state)
{
    (void)state;
    struct buf out = { 0 };
    data.external_url = STR("http://am/?a=<b>&c");
    struct template_run run = { .data = render_data_value(&data), .now = attempt->now };
    struct str text = STR("{{ .ExternalURL }}<a href=\"{{ .ExternalURL }}\">{{ range .Alerts }}"
                          "{{ .Status }}{{ end }}</a>");

    assert_true(template_render_html(drive.renderer, &run, text, &out, &err));
    assert_str(
        buf_view(&out),
        "http://am/?a=&lt;b&gt;&amp;c<a href=\"http://am/?a=%3cb%3e&amp;c\">firingfiring</a>");

    buf_reset(&out);
    assert_true(template_render_text(drive.renderer, &run, text, &out, &err));
    assert_str(buf_view(&out), "http://am/?a=<b>&c<a href=\"http://am/?a=<b>&c\">firingfiring</a>");
    buf_deinit(&out);
}

/* The first two rounds fill the caches, so only the allocations of the third are counted. */
static void default_templates_render_without_heap_allocation(void **state)
{
    (void)state;
    static const char *const names[] = { "slack.default.title",    "slack.default.titlelink",
                                         "slack.default.fallback", "slack.default.color",
                                         "email.default.subject",  "discord.default.message" };
    struct buf out = { 0 };
    uint64_t before = 0;
    struct template_run run = { .data = render_data_value(&data), .now = attempt->now };

    for (int round = 0; round < 3; round++) {
        before = alloc_count();

        for (size_t i = 0; i < ARRAY_LEN(names); i++) {
            char text[80];
            snprintf(text, sizeof text, "{{ template \"%s\" . }}", names[i]);

            buf_reset(&out);

            assert_true(template_render_text(drive.renderer, &run, str_c(text), &out, &err));
        }
    }

    assert_int_equal(alloc_count() - before, 0);
    buf_deinit(&out);
}

/* The fixture's alerts end at Unix time 1700000500. */
static void template_data_has_end_time_of_resolved_alerts(void **state)
{
    (void)state;
    resolve_alerts();
    render_data_from(arena, notification, /*alerts_max=*/0, /*local_zone=*/NULL, &data);

    assert_str(render("{{ .Status }} {{ (index .Alerts 0).EndsAt.Unix }}"), "resolved 1700000500");
}

/* The methods of a label set put alertname first. `range` uses plain byte order, in which Z comes
 * first. A missing label prints nothing. */
static void template_label_sets_have_their_methods(void **state)
{
    (void)state;
    assert_true(render_data_from_json(
        arena, STR("{\"commonLabels\":{\"b\":\"2\",\"alertname\":\"X\",\"Z\":\"0\"}}"), &data,
        &err));
    assert_str(render("{{ .CommonLabels }}"), "alertname=X, Z=0, b=2");
    assert_str(render("{{ .CommonLabels.SortedPairs }}"), "alertname=X, Z=0, b=2");
    assert_str(render("{{ .CommonLabels.String }}|{{ .CommonLabels.Names }}"),
               "alertname=X, Z=0, b=2|[alertname Z b]");
    assert_str(render("{{ (.CommonLabels.Remove (stringSlice \"Z\" \"alertname\")).Values }}"),
               "[2]");
    assert_str(render("{{ range $k, $v := .CommonLabels }}{{ $k }}{{ $v }}{{ end }}"),
               "Z0alertnameXb2");
    assert_str(render("{{ .CommonLabels.nothing }}{{ .GroupLabels.x }}"), "");
}

/* As in Go, field names ignore case, unknown fields and null are accepted, and the last duplicate
 * wins. Wrong types and invalid syntax are errors. */
static void json_template_data_is_read_leniently(void **state)
{
    (void)state;
    static const char *const invalid[] = { "",
                                           "[]",
                                           "{",
                                           "{\"alerts\":{}}",
                                           "{\"alerts\":[{\"startsAt\":\"today\"}]}",
                                           "{\"receiver\":1}",
                                           "{} {}",
                                           "{\"groupLabels\":{\"a\":1}}" };

    assert_true(render_data_from_json(arena, STR("{}"), &data, &err));
    assert_str(render("{{ .Receiver }}{{ len .Alerts }}{{ toJson .CommonLabels }}"), "0null");
    assert_true(render_data_from_json(
        arena,
        STR("{\"RECEIVER\":\"r\",\"other\":[1,{\"x\":null}],\"alerts\":[null,"
            "{\"status\":\"firing\",\"labels\":{\"a\":\"1\",\"a\":\"2\"},"
            "\"startsAt\":\"2020-01-02T03:04:05+02:00\",\"generatorURL\":null}],"
            "\"commonLabels\":null}"),
        &data, &err));
    assert_str(render("{{ .Receiver }} {{ len .Alerts }} {{ (index .Alerts 1).Labels.a }} {{ "
                      "(index .Alerts.Firing 0).StartsAt }}"),
               "r 2 2 2020-01-02 03:04:05 +0200 +0200");

    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        err = (struct err){ 0 };

        assert_false(render_data_from_json(arena, str_c(invalid[i]), &data, &err));
        assert_int_equal(err.code, ERR_INVALID);
    }
}

static void record_failure(void *arg, struct str name, const struct err *error)
{
    struct buf *failures = arg;
    buf_printf(failures, "%.*s: %s\n", STR_ARG(name), error->text);
}

/* The template of "bad" uses an unknown field, so that label is reported and omitted. "n" counts
 * the fixture's two alerts. Route labels are the same for all integrations, so their templates see
 * the notification reason as "unknown". The output of "quoted" is itself a template, which must not be rendered. */
static void route_label_templates_are_rendered_once(void **state)
{
    (void)state;
    static struct label raw[] = { { STR_INIT("bad"), STR_INIT("{{ .X }}") },
                                  { STR_INIT("n"),
                                    STR_INIT("{{ len .Alerts }} {{ .NotificationReason }}") },
                                  { STR_INIT("plain"), STR_INIT("text") },
                                  { STR_INIT("quoted"), STR_INIT("{{ `{{ .Status }}` }}") } };
    struct buf failures = { 0 };
    notification->route_labels = (struct labels){ raw, ARRAY_LEN(raw) };
    struct labels labels = render_route_labels(drive.renderer, arena, notification, /*zone=*/NULL,
                                               record_failure, &failures);

    assert_int_equal(labels.n, 3);
    assert_str(labels_get(labels, STR("n")), "2 unknown");
    assert_str(labels_get(labels, STR("plain")), "text");
    assert_str(labels_get(labels, STR("quoted")), "{{ .Status }}");
    assert_true(str_starts(buf_view(&failures), STR("bad: template: :1:3: at <.X>")));
    buf_deinit(&failures);
}

/* The built-in sample has the status "alertstatus", two group labels with placeholder values, one
 * firing alert and one resolved alert. Slack's title shows the status and the label values. */
static void sample_notification_data_renders_default_templates(void **state)
{
    (void)state;
    render_data_sample(arena, attempt->now, &data);

    assert_str(
        render(
            "{{ template \"slack.default.title\" . }}|{{ .ExternalURL }}|{{ len .Alerts.Firing }}"),
        "[ALERTSTATUS] grouplabelvalue1 grouplabelvalue2 |https://example.com|1");
}

/* Building the list of firing alerts 3000 times must not exceed the limits of a template. */
static void template_can_call_alerts_firing_in_every_iteration(void **state)
{
    (void)state;
    static const struct render_alert firing = { .status = STR_INIT("firing") };
    static const struct render_alert resolved = { .status = STR_INIT("resolved") };
    static const struct render_alert *alerts[3000];
    for (size_t i = 0; i < ARRAY_LEN(alerts); i++)
        alerts[i] = i == 1 ? &resolved : &firing;

    data = (struct render_data){ .alerts = alerts, .alerts_count = ARRAY_LEN(alerts) };

    assert_str(render("{{ $n := 0 }}{{ range .Alerts }}{{ $n = len $.Alerts.Firing }}"
                      "{{ end }}{{ $n }}"),
               "2999");
}

/* The other labels follow in byte order. A null value is empty, and the last duplicate wins. */
static void alertname_sorts_first_in_template_label_pairs(void **state)
{
    (void)state;
    static const struct {
        const char *json, *pairs, *names, *values;
    } cases[] = {
        { .json = "{}", .pairs = "", .names = "[]", .values = "[]" },
        { .json = "{\"b\":\"2\",\"a\":null}",
          .pairs = "a=, b=2",
          .names = "[a b]",
          .values = "[ 2]" },
        { .json = "{\"B\":\"2\",\"A\":\"1\",\"alertname\":\"n\"}",
          .pairs = "alertname=n, A=1, B=2",
          .names = "[alertname A B]",
          .values = "[n 1 2]" },
        { .json = "{\"c\":\"3\",\"b\":\"0\",\"alertname\":\"n\",\"b\":\"2\",\"A\":\"1\"}",
          .pairs = "alertname=n, A=1, b=2, c=3",
          .names = "[alertname A b c]",
          .values = "[n 1 2 3]" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct str json = arena_printf(arena, "{\"routeLabels\":%s}", cases[i].json);
        assert_true(render_data_from_json(arena, json, &data, &err));

        assert_str(render("{{ .RouteLabels }}"), cases[i].pairs);
        assert_str(render("{{ .RouteLabels.Names }}"), cases[i].names);
        assert_str(render("{{ .RouteLabels.SortedPairs.Values }}"), cases[i].values);
        assert_str(render("{{ range $i, $pair := .RouteLabels.SortedPairs }}"
                          "{{ if $i }}, {{ end }}{{ .Name }}={{ .Value }}{{ end }}"),
                   cases[i].pairs);
    }
    /* The labels of the last case keep their order after Remove. */
    assert_str(render("{{ toJson (.RouteLabels.Remove (stringSlice `b`)).SortedPairs }}"),
               "[{\"Name\":\"alertname\",\"Value\":\"n\"},"
               "{\"Name\":\"A\",\"Value\":\"1\"},{\"Name\":\"c\",\"Value\":\"3\"}]");
}

static void json_template_data_round_trips_and_later_members_win(void **state)
{
    (void)state;
    static const char every_member[] =
        "{\"receiver\":\"r\",\"status\":\"s\",\"alerts\":[{\"status\":\"t\","
        "\"labels\":{\"a\":\"1\"},\"annotations\":{\"b\":\"2\"},"
        "\"startsAt\":\"2020-01-02T03:04:05+01:00\","
        "\"endsAt\":\"2021-01-02T03:04:05-02:00\",\"generatorURL\":\"g\","
        "\"fingerprint\":\"f\"}],\"notification_reason\":\"n\","
        "\"groupLabels\":{\"c\":\"3\"},\"commonLabels\":{\"d\":\"4\"},"
        "\"commonAnnotations\":{\"e\":\"5\"},\"routeLabels\":{\"f\":\"6\"},"
        "\"externalURL\":\"e\"}";
    static const struct {
        const char *json, *template, *output;
    } cases[] = {
        { .json = every_member, .template = "{{ toJson . }}", .output = every_member },
        /* A later null replaces an earlier list or label set. */
        { .json = "{\"alerts\":[{}],\"alerts\":null,\"groupLabels\":{\"a\":\"1\"},"
                  "\"groupLabels\":null}",
          .template = "{{ toJson .Alerts }} {{ len .Alerts }} {{ toJson .GroupLabels }}",
          .output = "null 0 null" },
        /* A missing or null time is the zero time. */
        { .json = "{\"alerts\":[{\"endsAt\":null}]}",
          .template = "{{ range .Alerts }}{{ .StartsAt.IsZero }} {{ .EndsAt.IsZero }}{{ end }}",
          .output = "true true" },
        /* Missing strings are empty. */
        { .json = "{}",
          .template = "{{ .Receiver }}{{ .Status }}{{ .NotificationReason }}",
          .output = "" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_true(render_data_from_json(arena, str_c(cases[i].json), &data, &err));
        assert_str(render(cases[i].template), cases[i].output);
    }
}

/* The time is 1000 s after the epoch. Starts are printed in milliseconds, and ends in seconds. */
static void sample_alerts_started_five_and_ten_minutes_ago(void **state)
{
    (void)state;

    render_data_sample(arena, (struct wire_time){ 1000, 0 }, &data);

    assert_str(render("{{ range .Alerts }}"
                      "{{ .StartsAt.UnixMilli }}-{{ .EndsAt.Unix }} {{ end }}"),
               "700000-1000 400000-1000 ");
}

/* 10000 labels are accepted, and one more is rejected. The nine alerts also check that a list keeps
 * its elements as it grows. */
static void json_template_label_set_is_limited_to_10000_labels(void **state)
{
    (void)state;
    struct buf json = { 0 };
    buf_c(&json, "{\"alerts\":[{},{},{},{},{},{},{},{},{\"status\":\"ninth\"}],"
                 "\"groupLabels\":{");
    for (int i = 0; i < 10000; i++)
        buf_printf(&json, "%s\"%05d\":\"\"", i ? "," : "", i);

    buf_c(&json, "}}");

    assert_true(render_data_from_json(arena, buf_view(&json), &data, &err));
    assert_int_equal(data.group_labels.n, 10000);
    assert_str(data.group_labels.v[9999].name, "09999");
    assert_int_equal(data.alerts_count, 9);
    assert_int_equal(data.alerts[0]->status.n, 0);
    assert_str(data.alerts[8]->status, "ninth");

    buf_truncate(&json, json.n - 2); /* Remove the closing braces. */
    buf_c(&json, ",\"a\":\"\"}}");

    assert_false(render_data_from_json(arena, buf_view(&json), &data, &err));
    assert_contains(err_text(&err), "more than 10000 labels");
    buf_deinit(&json);
}

/* The receiver's name also checks that regular expression escaping continues past a NUL byte. */
static void template_data_of_empty_group_has_empty_sets_not_nil(void **state)
{
    (void)state;
    const struct notification none = { .receiver = STR("$\0^") };
    render_data_from(arena, &none, /*alerts_max=*/5, /*local_zone=*/NULL, &data);

    assert_str(render("{{ toJson . }}"),
               "{\"receiver\":\"\\\\$\\u0000\\\\^\",\"status\":\"resolved\","
               "\"alerts\":[],\"notification_reason\":\"\",\"groupLabels\":{},"
               "\"commonLabels\":{},\"commonAnnotations\":{},\"routeLabels\":{},"
               "\"externalURL\":\"\"}");

    struct labels labels = render_route_labels(drive.renderer, arena, &none, NULL, NULL, NULL);
    assert_true(labels.v != NULL);
    assert_int_equal(labels.n, 0);

    /* For comparison, a route label is rendered for the fixture's group of two alerts. */
    notification->route_labels =
        (struct labels){ &(struct label){ STR("l"), STR("{{ len .Alerts }}") }, 1 };
    assert_str(
        labels_get(render_route_labels(drive.renderer, arena, notification, NULL, NULL, NULL),
                   STR("l")),
        "2");
}

/* The list has 100001 nulls, each of which counts as an alert. */
static void json_template_data_is_limited_to_100000_alerts(void **state)
{
    (void)state;
    struct buf json = { 0 };
    for (int i = 0; i < 100000; i++)
        buf_c(&json, i ? ",null" : "{\"alerts\":[null");

    const struct str at_limit = arena_printf(arena, "%.*s]}", STR_ARG(buf_view(&json)));
    assert_true(render_data_from_json(arena, at_limit, &data, &err));
    assert_int_equal(data.alerts_count, 100000);

    buf_c(&json, ",null]}");
    assert_false(render_data_from_json(arena, buf_view(&json), &data, &err));
    assert_string_equal(err.text, "alerts: more than 100000 alerts");
    buf_deinit(&json);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(links_name_the_group_and_a_few_alerts),
        TEST(notification_template_data_prints_as_in_go),
        TEST(one_template_expression_handles_several_value_types),
        TEST(template_field_lookups_in_a_loop_count_toward_step_limit),
        TEST(html_template_escapes_and_text_template_does_not),
        TEST(default_templates_render_without_heap_allocation),
        TEST(template_data_has_end_time_of_resolved_alerts),
        TEST(template_label_sets_have_their_methods),
        TEST(json_template_data_is_read_leniently),
        TEST(route_label_templates_are_rendered_once),
        TEST(sample_notification_data_renders_default_templates),
        TEST(template_can_call_alerts_firing_in_every_iteration),
        TEST(alertname_sorts_first_in_template_label_pairs),
        TEST(json_template_data_round_trips_and_later_members_win),
        TEST(sample_alerts_started_five_and_ten_minutes_ago),
        TEST(json_template_label_set_is_limited_to_10000_labels),
        TEST(template_data_of_empty_group_has_empty_sets_not_nil),
        TEST(json_template_data_is_limited_to_100000_alerts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
