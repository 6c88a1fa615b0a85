/* Tests which differences between two configurations change the delivery hash. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "config/alertmanager/delivery_hash.h"
#include "config/loader/loader.h"

#define ROUTE   "route: {receiver: r}\n"
#define WEBHOOK "receivers: [{name: r, webhook_configs: [{url: 'http://a/'}]}]\n"

/* The value of each variable is its name. */
static struct str environment(const char *name)
{
    return str_c(name);
}

/* The configuration has one template file unless `name` is NULL. */
static uint64_t hash_of(const char *text, const char *name, const char *template)
{
    const struct config_options options = { .path = STR("/etc/tocsin.yml"),
                                            .variables = VARIABLES_EXPANDED,
                                            .environment = environment };
    struct config *c = NULL;
    struct err err = { 0 };
    if (!config_load(str_c(text), &options, &c, /*notices=*/NULL, &err))
        fail_msg("%s", err.text);

    struct hash_stream *h = hash_sha256_start();
    delivery_hash_add_config(h, c);
    if (name)
        delivery_hash_add_template(h, str_c(name), str_c(template));
    config_release(c);
    return delivery_hash_end(h);
}

static void layout_and_prometheus_settings_do_not_count(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "# A comment\n" WEBHOOK "route:\n  receiver: \"r\"\n",
        ROUTE WEBHOOK "global: {external_labels: {replica: b}}\n",
        ROUTE "receivers: [{name: r, webhook_configs: [{url: 'http://${a}/'}]}]\n",
        ROUTE WEBHOOK "scrape_configs: [{job_name: j}]\n",
        ROUTE WEBHOOK "templates: [/elsewhere/*.tmpl]\n",
    };
    const uint64_t expected = hash_of(ROUTE WEBHOOK, /*name=*/NULL, /*template=*/NULL);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        assert_int_equal(hash_of(texts[i], /*name=*/NULL, /*template=*/NULL), expected);
}

static void every_delivery_setting_counts(void **state)
{
    (void)state;
    const uint64_t hashes[] = {
        hash_of(ROUTE WEBHOOK, /*name=*/NULL, /*template=*/NULL),
        hash_of("route: {receiver: r, group_by: [a]}\n" WEBHOOK, /*name=*/NULL, /*template=*/NULL),
        hash_of("route: {receiver: r, escalation: [{after: 1m, receiver: r}]}\n" WEBHOOK,
                /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "heartbeats: [{name: h, timeout: 1m}]\n", /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "heartbeats: [{name: h, timeout: 2m}]\n", /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE "receivers: [{name: r, webhook_configs: [{url: 'http://b/'}]}]\n",
                /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "inhibit_rules: [{equal: [a]}]\n", /*name=*/NULL, /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "time_intervals: [{name: t}]\n", /*name=*/NULL, /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "mute_time_intervals: [{name: t}]\n", /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE WEBHOOK "global: {slack_api_url: 'http://a/'}\n", /*name=*/NULL,
                /*template=*/NULL),
        hash_of(ROUTE WEBHOOK, "a", "bc"),
        hash_of(ROUTE WEBHOOK, "a", "bd"),
        hash_of(ROUTE WEBHOOK, "ab", "c"),
    };
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++)
        for (size_t k = 0; k < i; k++)
            assert_int_not_equal(hashes[i], hashes[k]);
}

/* Replicas of different versions must agree. The value was computed with Python's hashlib from the
 * description in docs/developers/formats/gossip.md. */
static void hash_matches_its_specification(void **state)
{
    (void)state;
    assert_int_equal(hash_of(ROUTE "receivers: [{name: r}]\n", "a", "bc"), 0x8c4f886101d3482au);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(layout_and_prometheus_settings_do_not_count),
        cmocka_unit_test(every_delivery_setting_counts),
        cmocka_unit_test(hash_matches_its_specification),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
