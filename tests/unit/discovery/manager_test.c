/* Tests the content and timing of target updates. The tests drive the mechanisms directly, without
 * an event loop. */
#include "base/yaml/doc.h"
#include "discovery/group_builder.h"
#include "discovery/manager_int.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define SETTLE_MS 5000

struct fixture {
    struct arena arena;
    struct yaml_doc docs[4];
    size_t docs_count;
    struct memfs *files;
    struct manager m;
    mono_ms now;
    int64_t targets; /* Target count in the last update for "job", or -1 before the first. */
    unsigned reported;
    bool is_complete; /* Of the last update. */
};

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .files = memfs_new(), .now = { 1000 }, .targets = -1 };
    arena_init(&f->arena, ARENA_NO_LIMIT);
    struct mechanism_env fx = { .fs = memfs_fs(f->files),
                                .stats = discovery_stats_new(/*registry=*/NULL),
                                .seed = 1 };
    manager_init(&f->m, &fx, STR("scrape"), SETTLE_MS);
}

static void updated(void *arg, struct str consumer, const struct target_set *set)
{
    struct fixture *f = arg;
    (void)consumer;
    f->targets = (int64_t)target_set_targets(set);
    f->reported++;
    f->is_complete = set->is_complete;
    target_set_release(set);
}

/* Advances the clock and delivers the updates that are due. */
static void advance_and_send_updates(struct fixture *f, int64_t ms)
{
    f->now = mono_add(f->now, ms);
    manager_send_updates(&f->m, f->now, /*wall_s=*/0, updated, f);
}

static void drop_unwanted(struct fixture *f)
{
    for (struct provider *provider = f->m.providers, *next; provider; provider = next) {
        next = provider->next;
        if (provider->wanted)
            continue;
        mechanism_stop(provider->mechanism);
        manager_free_provider(&f->m, provider);
    }
}

/* Applies a YAML configuration for the only consumer, "job", as a reload does. */
static void apply(struct fixture *f, const char *config)
{
    struct discovery_configs *configs = ARENA_NEW(&f->arena, struct discovery_configs);
    struct binding binding = { .arena = &f->arena };
    struct err err = { 0 };
    struct yaml_doc *doc = &f->docs[f->docs_count++];
    if (!yaml_parse(doc, str_c(config), &err) ||
        !bind_document(&binding, &discovery_configs_bind, doc->root, configs, &err))
        fail_msg("%s", err.text);
    const struct discovery_consumer job = { .name = STR("job"), .configs = configs };
    manager_apply(&f->m, f->now, &job, 1);
    drop_unwanted(f);
}

/* Makes the first provider report n targets. */
static void report_targets(struct fixture *f, size_t n, bool partial)
{
    struct provider *provider = f->m.providers;
    struct group_builder builder;
    struct arena arena;
    struct err err;
    arena_init(&arena, ARENA_NO_LIMIT);

    group_builder_init(&builder, &arena, STR("source"));
    for (size_t i = 0; i < n; i++)
        sd_label_put_i64(group_builder_add_target(&builder), "x", (int64_t)i);
    mechanism_put_group(provider->mechanism, group_builder_finish(&builder, &err));
    arena_deinit(&arena);
    provider->mechanism->received = true;
    provider->mechanism->partial = partial;
    manager_provider_updated(&f->m, provider, f->now);
}

static void end(struct fixture *f)
{
    for (struct provider *provider = f->m.providers; provider; provider = provider->next)
        provider->wanted = false;
    drop_unwanted(f);
    manager_deinit(&f->m);
    discovery_stats_free(f->m.env.stats);
    memfs_free(f->files);
    for (size_t i = 0; i < f->docs_count; i++)
        yaml_doc_deinit(&f->docs[i]);
    arena_deinit(&f->arena);
}

static void reload_keeps_targets_until_new_sd_provider_responds(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    advance_and_send_updates(&f, 0);
    assert_int_equal(f.targets, 0); /* The consumer has no targets to lose yet. */
    report_targets(&f, 3, /*partial=*/false);
    advance_and_send_updates(&f, SETTLE_MS);
    assert_int_equal(f.targets, 3);

    /* A new URL means a new provider. The 3 old targets stay until its result is complete. */
    apply(&f, "http_sd_configs: [{url: 'http://b/'}]");
    advance_and_send_updates(&f, SETTLE_MS / 2);
    assert_int_equal(f.targets, 3);
    report_targets(&f, 1, /*partial=*/true); /* The result is still incomplete. */
    advance_and_send_updates(&f, 1);
    assert_int_equal(f.targets, 3);
    report_targets(&f, 2, /*partial=*/false);
    advance_and_send_updates(&f, 1);
    assert_int_equal(f.targets, 2);

    /* If the new provider never responds, the old targets are dropped after SETTLE_MS. */
    apply(&f, "http_sd_configs: [{url: 'http://silent/'}]");
    advance_and_send_updates(&f, SETTLE_MS - 1);
    assert_int_equal(f.targets, 2);
    advance_and_send_updates(&f, 1);
    assert_int_equal(f.targets, 0);
    end(&f);
}

static void unchanged_sd_provider_survives_reload(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    report_targets(&f, 3, /*partial=*/false);
    const struct provider *before = f.m.providers;
    apply(&f, "static_configs: [{targets: [x, y]}]\nhttp_sd_configs:\n- url: http://a/\n");
    assert_ptr_equal(f.m.providers, before);
    advance_and_send_updates(&f, 0);
    assert_int_equal(f.targets, 5); /* 2 static targets and the 3 that were reported earlier. */
    end(&f);
}

static void frequent_target_changes_increase_discovery_update_delay(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    for (int i = 0; i < 600; i++) { /* One change every 100 ms for a minute. */
        report_targets(&f, 1 + (size_t)i % 7, /*partial=*/false);
        advance_and_send_updates(&f, 100);
    }

    /* The delay grows to SETTLE_MS (5 s), which gives 12 updates a minute, plus some while the
     * delay is still shorter. */
    assert_in_range(f.reported, 12, 30);

    advance_and_send_updates(&f, SETTLE_MS);
    advance_and_send_updates(&f, SETTLE_MS);
    report_targets(&f, 9, /*partial=*/false); /* After a quiet period, the update is immediate. */
    advance_and_send_updates(&f, 0);
    assert_int_equal(f.targets, 9);
    end(&f);
}

static void target_set_is_complete_when_all_sources_have_answered(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}, {url: 'http://b/'}]");
    report_targets(&f, 3, /*partial=*/false);

    /* No event of the second provider changes a group. */
    static const struct {
        bool received, partial, lacks_source, is_complete;
    } events[] = {
        { .received = false },
        { .received = true, .partial = true },
        { .received = true, .lacks_source = true },
        { .received = true, .is_complete = true },
    };
    struct provider *second = f.m.providers->next;
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        second->mechanism->received = events[i].received;
        second->mechanism->partial = events[i].partial;
        second->mechanism->lacks_source = events[i].lacks_source;
        manager_provider_updated(&f.m, second, f.now);
        advance_and_send_updates(&f, SETTLE_MS);
        assert_int_equal(f.targets, 3);
        assert_int_equal(f.is_complete, events[i].is_complete);
    }

    apply(&f, "http_sd_configs: [{url: 'http://a/'}, {url: 'http://silent/'}]");
    advance_and_send_updates(&f, SETTLE_MS);
    assert_false(f.is_complete);
    apply(&f, "static_configs: []");
    advance_and_send_updates(&f, SETTLE_MS);
    assert_true(f.is_complete);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(target_set_is_complete_when_all_sources_have_answered),
        cmocka_unit_test(reload_keeps_targets_until_new_sd_provider_responds),
        cmocka_unit_test(unchanged_sd_provider_survives_reload),
        cmocka_unit_test(frequent_target_changes_increase_discovery_update_delay),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
