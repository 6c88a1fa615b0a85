/* Tests what a substitute shows. The expected values follow from reading each template. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/substitute.h"
#include "unit/notify/receivers/fixture.h"

/* What the alerts of the fixture have besides their name. */
enum { HOSTS = 1, SEVERITY = 2, SUMMARY = 4, SOURCE = 8, RESPONDER = 16 };

/* Returns the set of texts in the substitute for the configured integration. */
static unsigned shown_by_substitute(void)
{
    static const struct notification_ack ack = { .responder = STR_INIT("alice") };
    notified_alert(0)->ack = &ack;
    (void)start_attempt();

    send_record_fault(attempt, CONTENT_REJECTED, "rejected");
    attempt->is_substitute = true;
    attempt->deliverable_text = STR_EMPTY;
    substitute_begin(attempt);
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body, "[FIRING:2] Down");
    assert_contains(request.body, "http://am/notification?group=");

    static const char *const texts[] = { "instance=b", "critical", "it is down", "http://p/g",
                                         "alice" };
    unsigned shown = 0;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (str_contains(request.body, str_c(texts[i])))
            shown |= 1u << i;
    if (!(shown & HOSTS))
        assert_false(str_contains(request.body, STR("Down on")));
    return shown;
}

#define EACH(text) "{{ range .Alerts }}" text " {{ end }}"

static void substitute_shows_what_the_template_prints(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        unsigned shown;
    } cases[] = {
        { "See the dashboard", 0 },
        { EACH("{{ .Labels.instance }}"), HOSTS },
        { EACH("{{ index .Labels \"instance\" | reReplaceAll \":.*\" \"\" | toUpper }}"), HOSTS },
        { EACH("{{ .Annotations.summary }} {{ .GeneratorURL }}"), SUMMARY | SOURCE },
        { "{{ toJson . }}", HOSTS | SEVERITY | SUMMARY | SOURCE },
        { "{{ .CommonLabels.Values }}", SEVERITY },
        { "{{ .GroupLabels }}", 0 },

        /* A value that is only tested, or is filtered out, stays hidden. */
        { EACH("{{ if .Annotations.summary }}!{{ end }}{{ eq .Labels.severity \"critical\" }}"),
          0 },
        { EACH("{{ .Labels.Remove (stringSlice \"severity\") }}"), HOSTS },
        { EACH("{{ range .Labels.SortedPairs }}{{ if ne .Name \"instance\" }}{{ .Value }} {{ end "
               "}}{{ end }}"),
          SEVERITY },

        /* So does one that is masked or cut, or that the text only happens to contain. */
        { EACH("{{ .Annotations.summary | reReplaceAll \"down\" \"***\" }}"), 0 },
        { EACH("{{ .Annotations.summary | reReplaceAll \"^it\" \"***\" }}"), 0 },
        { EACH("{{ printf \"%.9s\" .Annotations.summary }} "), 0 },
        { EACH("{{ index (splitList \" \" .Annotations.summary) 0 }} "), 0 },
        { EACH("{{ if gt (len .Labels.instance) 1 }}{{ .Labels.instance }}{{ end }} aa bb"), 0 },
        { "critical: it is down", 0 },
        { "{{ .Status }} critical: it is down", 0 },

        /* Escaping, padding and a limit that the value does not reach hide nothing. */
        { EACH("{{ urlquery .Annotations.summary }} {{ urlquery .GeneratorURL }} "),
          SUMMARY | SOURCE },
        { EACH("{{ printf \"%-20.20s\" .Labels.instance }}"), HOSTS },

        /* Mistakes do not hide what follows them. */
        { "{{ .Missing }}{{ slice \"\" 0 3 }}{{ template \"absent\" . }}{{ range .Status }}{{ end "
          "}}" EACH("{{ .Missing.Name }}{{ .Labels.instance }}"),
          HOSTS },
        { EACH("{{ .Labels.instance }}") "{{ range 1000000 }}{{ end }}", HOSTS },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char config[512];
        snprintf(config, sizeof config, "{api_url: 'http://s', title: t, fallback: f, text: '%s'}",
                 cases[i].text);
        configure(RECEIVER_SLACK, config);
        const unsigned shown = shown_by_substitute();
        if (shown != cases[i].shown)
            fail_msg("%u for %s", shown, cases[i].text);
    }
}

static void substitute_shows_what_the_default_message_does(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://s");
    assert_int_equal(shown_by_substitute(), SEVERITY);

    configure(RECEIVER_DISCORD, "webhook_url: http://d");
    assert_int_equal(shown_by_substitute(), HOSTS | SEVERITY | SUMMARY | SOURCE);
}

static void actionable_style_discloses_only_where_it_applies(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://s");
    attempt->is_actionable = true;
    assert_int_equal(shown_by_substitute(), HOSTS | SEVERITY | SUMMARY | SOURCE | RESPONDER);

    /* The footer names the responder. */
    configure(RECEIVER_SLACK, "{api_url: 'http://s', title: t, fallback: f, text: t}");
    attempt->is_actionable = true;
    assert_int_equal(shown_by_substitute(), RESPONDER);
}

static void label_in_a_secret_is_not_disclosed(void **state)
{
    (void)state;
    configure(RECEIVER_OPSGENIE,
              "{api_key: '" EACH("{{ .Labels.instance }}") "', message: m, description: d}");
    assert_int_equal(shown_by_substitute() & HOSTS, 0);
}

static void max_alerts_discloses_nothing(void **)
{
    configure(RECEIVER_WEBHOOK,
              "{url: 'http://w', content_type: text/plain, body: Look, max_alerts: 1}");
    assert_int_equal(shown_by_substitute(), 0);
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(substitute_shows_what_the_template_prints),
        TEST(substitute_shows_what_the_default_message_does),
        TEST(actionable_style_discloses_only_where_it_applies),
        TEST(label_in_a_secret_is_not_disclosed),
        TEST(max_alerts_discloses_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
