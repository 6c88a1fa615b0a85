/* Tests which component a mistake affects. The expected results are those of Alertmanager and
 * Prometheus as separate programs, each of which reads only its own sections. */
#include "config/loader/loader.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define ROUTE "route: {receiver: r}\nreceivers: [{name: r}]\n"
#define JOBS  "scrape_configs: [{job_name: a}]\n"

/* Returns the components that cannot load the two files. NULL stands for a missing file. */
static enum config_scope failing_components(const char *first, const char *second)
{
    const struct err missing = { .code = ERR_NOT_FOUND, .text = "no such file" };
    const struct config_input inputs[] = {
        { .path = STR("1.yml"), .text = str_c(first) },
        { .path = STR("2.yml"),
          .text = str_c(second ? second : ""),
          .read_error = second ? NULL : &missing },
    };
    assert_int_equal(config_find_components(inputs, 2, &(struct config_options){ 0 }), CONFIG_BOTH);

    enum config_scope failed = CONFIG_NEITHER;
    for (enum config_scope component = CONFIG_ALERTMANAGER; component < CONFIG_BOTH; component++) {
        const struct config_options options = { .excluded = CONFIG_BOTH ^ component };
        struct config *c = NULL;
        struct err err = { 0 };
        if (!config_load_files(inputs, 2, &options, &c, &err))
            failed |= component;
        else if (component == CONFIG_ALERTMANAGER)
            assert_true(c->alertmanager->route && c->prometheus->jobs_count == 0);
        else
            assert_true(!c->alertmanager->route && c->prometheus->jobs_count == 1);
        config_release(c);
    }
    return failed;
}

static void mistake_in_a_section_affects_its_component(void **state)
{
    (void)state;
    assert_int_equal(failing_components(ROUTE JOBS, ""), CONFIG_NEITHER);
    assert_int_equal(failing_components(ROUTE JOBS "rule_files: 7", ""), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE JOBS "inhibit_rules: 7", ""), CONFIG_ALERTMANAGER);
    assert_int_equal(failing_components(ROUTE JOBS "global: {scrape_interval: x}", ""),
                     CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE JOBS "global: {slack_api_url: x}", ""),
                     CONFIG_ALERTMANAGER);
}

/* The arguments are two files. ROUTE is a valid Alertmanager configuration, and JOBS is a valid
 * Prometheus one. A duplicate or invalid section that strays into the other component's file
 * fails only Prometheus. */
static void stray_section_does_not_stop_alerting(void **state)
{
    (void)state;
    assert_int_equal(failing_components(ROUTE, JOBS "receivers: []"), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE, JOBS "routes: []"), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE, JOBS ROUTE), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE, JOBS "global: {resolve_timeout: 5}"),
                     CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE JOBS, JOBS), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE "alerting: {x: 1}", JOBS), CONFIG_PROMETHEUS);

    /* A valid section that is defined once may be in either file. */
    assert_int_equal(failing_components(ROUTE, JOBS "inhibit_rules: []"), CONFIG_NEITHER);
    assert_int_equal(failing_components(ROUTE JOBS, "rule_files: [a.yml]"), CONFIG_NEITHER);
    assert_int_equal(failing_components(ROUTE JOBS, "inhibit_rules: []"), CONFIG_NEITHER);
    assert_int_equal(failing_components(ROUTE JOBS, "global: {external_labels: {a: b}}"),
                     CONFIG_NEITHER);
}

/* An unknown key fails the component that has a similar key. Without a similar key, it fails
 * every component that its file configures. */
static void unknown_key_is_never_ignored(void **state)
{
    (void)state;
    assert_int_equal(failing_components(ROUTE JOBS "rule_file: []", ""), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE JOBS "global: {resolve_timout: 1m}", ""),
                     CONFIG_ALERTMANAGER);
    assert_int_equal(failing_components(ROUTE JOBS "colour: red", ""), CONFIG_BOTH);
    assert_int_equal(failing_components(ROUTE, JOBS "colour: red"), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE "global: 7", JOBS), CONFIG_ALERTMANAGER);
}

/* The arguments are two files, with Alertmanager's sections in ROUTE and Prometheus's in JOBS. A
 * file with invalid YAML fails the components whose top-level keys appear in it. */
static void unusable_file_affects_the_components_it_configures(void **state)
{
    (void)state;
    assert_int_equal(failing_components(ROUTE JOBS "[", ""), CONFIG_BOTH);
    assert_int_equal(failing_components(ROUTE, JOBS "  route: [\n#route:"), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(ROUTE "[", JOBS), CONFIG_ALERTMANAGER);
    assert_int_equal(failing_components(ROUTE JOBS, "inhibit_rules: ["), CONFIG_ALERTMANAGER);
    assert_int_equal(failing_components(JOBS, "{\"route\": {"), CONFIG_ALERTMANAGER);

    /* A missing or unrecognizable file fails the component that the other file lacks. */
    assert_int_equal(failing_components(ROUTE, /*second=*/NULL), CONFIG_PROMETHEUS);
    assert_int_equal(failing_components(JOBS, /*second=*/NULL), CONFIG_ALERTMANAGER);
    assert_int_equal(failing_components(JOBS, "{{ bad"), CONFIG_ALERTMANAGER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mistake_in_a_section_affects_its_component),
        cmocka_unit_test(stray_section_does_not_stop_alerting),
        cmocka_unit_test(unknown_key_is_never_ignored),
        cmocka_unit_test(unusable_file_affects_the_components_it_configures),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
