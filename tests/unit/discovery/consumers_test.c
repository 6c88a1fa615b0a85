/* Runs consumers.scn, which tests several consumers that share providers. Providers are numbered in
 * creation order. */
#include "lib/scenario.h"

#include "base/yaml/doc.h"
#include "discovery/group_builder.h"
#include "discovery/manager_int.h"

#define LIST_MAX 32

static struct {
    struct metric_registry *metrics;
    struct manager m;
    mono_ms now;
    struct yaml_doc docs[LIST_MAX];
    int references[LIST_MAX]; /* Reference count of each configuration. */
    size_t docs_count;
    struct provider *providers[LIST_MAX];
    size_t providers_count;
    const struct target_set *sets[LIST_MAX]; /* All sets that consumers received. */
    size_t sets_count;
} fixture;

static void retain(void *owner)
{
    ++*(int *)owner;
}

static void release(void *owner)
{
    assert_true(--*(int *)owner >= 0);
}

static bool was_reported(const struct target_group *group)
{
    for (size_t i = 0; i < fixture.sets_count; i++)
        for (size_t k = 0; k < fixture.sets[i]->groups_count; k++)
            if (fixture.sets[i]->groups[k] == group)
                return true;
    return false;
}

/* Prints the target set that a consumer receives and keeps it until the test ends. A group is
 * "same" if an earlier update had the same pointer, and "new" otherwise. */
static void updated(void *arg, struct str consumer, const struct target_set *set)
{
    struct buf b = { 0 };
    assert_ptr_equal(arg, &fixture);
    for (size_t i = 0; i < set->groups_count; i++) {
        const struct target_group *group = set->groups[i];
        buf_printf(&b, "; %s %.*s%s", was_reported(group) ? "same" : "new", STR_ARG(group->source),
                   scenario_show(group->labels));
        for (size_t k = 0; k < group->targets_count; k++)
            buf_printf(&b, " %.*s", STR_ARG(labels_get(group->targets[k], STR("__address__"))));
    }
    scenario_print("updates %s%s", consumer.p, arena_str_take(scenario_arena(), &b).p);
    fixture.sets[fixture.sets_count++] = set;
}

/* Sends the updates that are due, and prints the time until the next one. */
static void send_due_updates(void)
{
    manager_send_updates(&fixture.m, fixture.now, (double)fixture.now.ms / 1000, updated, &fixture);
    if (manager_deadline(&fixture.m).ms != MONO_NEVER.ms)
        scenario_print("more in %lld ms",
                       (long long)(manager_deadline(&fixture.m).ms - fixture.now.ms));
}

/* Acts as the I/O driver after a reload: frees unwanted providers, and numbers and marks new
 * ones as started. Prints each change. */
static void follow_providers(void)
{
    for (size_t i = 0; i < fixture.providers_count; i++)
        if (fixture.providers[i] && !fixture.providers[i]->wanted) {
            scenario_print("%zu ends", i);
            manager_free_provider(&fixture.m, fixture.providers[i]);
            fixture.providers[i] = NULL;
        }

    /* New providers are at the head of the list, newest first. Store them oldest first. */
    size_t before = fixture.providers_count;
    for (struct provider *provider = fixture.m.providers; provider && !provider->started;
         provider = provider->next)
        fixture.providers_count++;
    size_t at = fixture.providers_count;
    for (struct provider *provider = fixture.m.providers; at > before; provider = provider->next)
        (fixture.providers[--at] = provider)->started = true;
    for (; at < fixture.providers_count; at++)
        scenario_print("%zu begins: %s for %.*s", at, fixture.providers[at]->mechanism->kind->name,
                       STR_ARG(fixture.providers[at]->mechanism->consumer));
}

/* apply '{CONSUMER: {CONFIGURATIONS}, ...}' [--directory=]: replaces all consumers, as a reload
 * does, and prints the resulting provider changes and updates. */
static void apply(void)
{
    struct arena *arena = scenario_arena();
    struct discovery_consumer consumers[LIST_MAX];
    struct err err = { 0 };
    int *owner = &fixture.references[fixture.docs_count];
    struct yaml_doc *doc = &fixture.docs[fixture.docs_count++];

    assert_true(yaml_parse(doc, scenario_word(1).n ? scenario_word(1) : scenario_more(), &err));
    for (size_t i = 0; i < doc->root->n; i++) {
        struct discovery_configs *configs = ARENA_NEW(arena, struct discovery_configs);
        if (!bind_document(&(struct binding){ .arena = arena }, &discovery_configs_bind,
                           doc->root->pairs[i].value, configs, &err))
            fail_msg("%s", err.text);
        discovery_configs_resolve(configs, scenario_option("directory"), arena);
        consumers[i] = (struct discovery_consumer){ .name = doc->root->pairs[i].key->text,
                                                    .configs = configs,
                                                    .retain = retain,
                                                    .release = release,
                                                    .owner = owner };
    }

    manager_apply(&fixture.m, fixture.now, consumers, doc->root->n);
    follow_providers();
    send_due_updates();
}

/* receive PROVIDER [ADDRESS] [--partial] [--no-response]: reports provider data. With
 * --no-response, the groups change without a response. */
static void receive(void)
{
    struct provider *provider = fixture.providers[scenario_word(1).p[0] - '0'];
    struct group_builder builder;
    group_builder_init(&builder, scenario_arena(),
                       arena_printf(scenario_arena(), "of%s", scenario_word(1).p));
    if (scenario_word(2).n)
        sd_label_put(group_builder_add_target(&builder), "__address__", scenario_word(2));
    mechanism_put_group(provider->mechanism, group_builder_finish(&builder, &(struct err){ 0 }));
    provider->mechanism->received = !scenario_has("no-response");
    provider->mechanism->partial = scenario_has("partial");
    manager_provider_updated(&fixture.m, provider, fixture.now);
    assert_false(provider->mechanism->changed || provider->mechanism->received);
    send_due_updates();
}

static void pass(void)
{
    fixture.now = mono_add(fixture.now, scenario_ms(scenario_word(1)));
    send_due_updates();
}

static void references(void)
{
    for (size_t i = 0; i < fixture.docs_count; i++)
        scenario_print("%d to configuration %zu", fixture.references[i], i);
}

static void metrics(void)
{
    scenario_print_metrics(fixture.metrics, scenario_word(1));
}

static void begin(void)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.now.ms = 1000;
    fixture.metrics = metric_registry_new();
    manager_init(&fixture.m,
                 &(struct mechanism_env){ .stats = discovery_stats_new(fixture.metrics) },
                 STR("scrape"), /*settle_ms=*/300);
}

static void end(void)
{
    while (fixture.m.providers)
        manager_free_provider(&fixture.m, fixture.m.providers);
    manager_deinit(&fixture.m);
    for (size_t i = 0; i < fixture.sets_count; i++)
        target_set_release(fixture.sets[i]);
    for (size_t i = 0; i < fixture.docs_count; i++) {
        assert_int_equal(fixture.references[i], 0);
        yaml_doc_deinit(&fixture.docs[i]);
    }

    metric_registry_free(fixture.metrics);
    discovery_stats_free(fixture.m.env.stats);
    memset(&fixture, 0, sizeof fixture);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "apply", apply },           { "receive", receive }, { "pass", pass },
        { "references", references }, { "metrics", metrics }, { 0 },
    };
    static const char *const paths[] = { "tests/unit/discovery/consumers.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
