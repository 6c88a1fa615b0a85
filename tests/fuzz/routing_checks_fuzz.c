/* Fuzzes the file of `config routes test --test-file`. A test file that is accepted
 * must run at least one test. */
#include "cmd/tocsinctl/test/route_tests_int.h"

static const char CONFIG[] =
    "route:\n"
    "  receiver: a\n"
    "  escalation: [{after: 1m, receiver: b}]\n"
    "  routes: [{matchers: [x=1], mute_time_intervals: [sunday], continue: true}, {receiver: b}]\n"
    "receivers: [{name: a, fallback: {receiver: b, after: 1m}},\n"
    "            {name: b, webhook_configs: [{url: 'http://b'}]}]\n"
    "inhibit_rules: [{source_matchers: [x=1], target_matchers: [z=1], equal: [e]}]\n"
    "time_intervals: [{name: sunday, time_intervals: [{weekdays: [sunday]}]}]\n";

static void run_tests(struct arena *arena, const struct config *config, struct str text)
{
    struct err err = { 0 };
    struct route_tree *tree =
        route_tree_new(config->alertmanager->route, &(struct route_env){ 0 }, &err);
    struct routing routing;
    routing_init(&routing, arena, config, tree);

    struct buf out = { 0 };
    struct route_test_totals totals = { 0 };
    const bool ok = route_tests_run(&routing, STR("tests.yml"), text, &out, &totals, &err);
    ASSERT(ok == (totals.passed + totals.failed > 0));
    buf_deinit(&out);
    route_tree_release(tree);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str text = str_of((const char *)data, size);
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct config *config;
    struct err err = { 0 };
    const struct config_options options = { .path = STR("fuzz.yml") };
    const bool loaded = config_load(str_c(CONFIG), &options, &config, /*notices=*/NULL, &err);
    ASSERT(loaded);

    run_tests(&arena, config, text);
    config_release(config);
    arena_deinit(&arena);
    return 0;
}
