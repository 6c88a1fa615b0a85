/* Tests which mistakes config_lint() finds and which locations it reports. The expected lines and
 * fields are read off the inputs. The wording of template errors belongs to the template tests. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "config/alertmanager/lint.h"
#include "config/loader/loader.h"
#include "lib/memfs.h"

#define RECEIVER "route: {receiver: r}\nreceivers:\n- name: r\n"

struct findings {
    struct buf places, messages;
};

static void collect(void *arg, const struct config_finding *finding)
{
    struct findings *found = arg;
    if (!str_eq(finding->file, STR("/etc/c.yml")))
        buf_printf(&found->places, "%.*s:", STR_ARG(finding->file));
    buf_printf(&found->places, "%u %.*s\n", finding->line, STR_ARG(finding->field));
    buf_str(&found->messages, finding->message);
}

/* `places` has a line "LINE FIELD" for each expected finding. Their messages must contain
 * `message`. */
static void assert_findings(const char *text, const char *places, const char *message)
{
    struct memfs *fs = memfs_new();
    memfs_put(fs, STR("/etc/rules.yml"), STR("groups: []\n"));
    memfs_put(fs, STR("/etc/good.tmpl"), STR("{{ define \"a\" }}a{{ end }}"));
    memfs_put(fs, STR("/etc/bad.tmpl"), STR("\n{{ end }}"));

    struct config *c = NULL;
    struct err err = { 0 };
    if (!config_load(str_c(text), &(struct config_options){ .path = STR("/etc/c.yml") }, &c,
                     /*notices=*/NULL, &err))
        fail_msg("%s", err.text);
    struct findings found = { 0 };
    config_lint(c, memfs_fs(fs), collect, &found);

    assert_string_equal(found.places.n ? found.places.p : "", places);
    if (*message && !str_contains(buf_view(&found.messages), str_c(message)))
        fail_msg("%s", found.messages.p);
    buf_deinit(&found.places);
    buf_deinit(&found.messages);
    config_release(c);
    memfs_free(fs);
}

/* Of these paths, only rules.yml exists. The expected finding is given as "LINE FIELD". */
static void config_lint_reports_missing_rule_file_unless_a_pattern(void **state)
{
    (void)state;
    assert_findings("rule_files:\n- rules.yml\n- none/*.yml\n- missing.yml\n", "4 rule_files[2]\n",
                    "\"/etc/missing.yml\" does not exist");
}

/* The pattern also matches the fixture /etc/bad.tmpl, which has a stray {{ end }} in line 2. */
static void broken_template_file_is_named_with_its_line(void **state)
{
    (void)state;
    assert_findings(RECEIVER "templates: [good.tmpl, '*.tmpl']\n", "/etc/bad.tmpl:2 \n", "end");
}

/* RECEIVER takes lines 1 to 3. Each expected finding is given as "LINE FIELD". */
static void config_lint_finds_broken_templates_in_every_field_kind(void **state)
{
    (void)state;
    assert_findings(RECEIVER "  slack_configs:\n"
                             "  - api_url: http://h/\n"
                             "    title: '{{ .Foo '\n"
                             "    fields: [{title: t, value: '{{ nosuchfunction }}'}]\n"
                             "  jira_configs:\n"
                             "  - {api_url: 'http://h/', project: p, issue_type: t,\n"
                             "     summary: '{{', labels: [a, '{{']}\n"
                             "  webhook_configs:\n"
                             "  - {url: 'http://h/', payload: {a: [{b: '{{'}]}}\n",
                    "6 receivers[0].slack_configs[0].title\n"
                    "7 receivers[0].slack_configs[0].fields[0].value\n"
                    "10 receivers[0].jira_configs[0].summary\n"
                    "10 receivers[0].jira_configs[0].labels[1]\n"
                    "12 receivers[0].webhook_configs[0].payload.a[0].b\n",
                    "nosuchfunction");
}

/* Neither '{{' is reported: the merged `text` is overridden, and api_url_file is not a template. */
static void config_lint_accepts_valid_unused_and_literal_values(void **state)
{
    (void)state;
    assert_findings(RECEIVER "  slack_configs:\n"
                             "  - <<: {text: '{{'}\n"
                             "    text: '{{ .Status | toUpper }}'\n"
                             "    api_url_file: '{{'\n",
                    "", "");
}

static void config_lint_does_not_print_secret_values(void **state)
{
    (void)state;
    assert_findings(RECEIVER "  pagerduty_configs: [{routing_key: '{{hunter2}}'}]\n",
                    "4 receivers[0].pagerduty_configs[0].routing_key\n",
                    "the value is not a valid template");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(config_lint_reports_missing_rule_file_unless_a_pattern),
        cmocka_unit_test(broken_template_file_is_named_with_its_line),
        cmocka_unit_test(config_lint_finds_broken_templates_in_every_field_kind),
        cmocka_unit_test(config_lint_accepts_valid_unused_and_literal_values),
        cmocka_unit_test(config_lint_does_not_print_secret_values),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
