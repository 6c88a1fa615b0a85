/* Who is told what, and when: without a loop, the mechanisms moved by hand. */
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
    int64_t targets; /* that "job" was told last; -1: nothing yet */
    unsigned told;
};

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .files = memfs_new(), .now = { 1000 }, .targets = -1 };
    arena_init(&f->arena, ARENA_NO_LIMIT);
    struct mechanism_world world = { .fs = memfs_fs(f->files),
                                     .stats = discovery_stats_new(NULL),
                                     .seed = 1 };
    manager_init(&f->m, &world, STR("scrape"), SETTLE_MS);
}

static void updated(void *arg, struct str consumer, const struct target_set *s)
{
    struct fixture *f = arg;
    (void)consumer;
    f->targets = (int64_t)target_set_targets(s);
    f->told++;
    target_set_release(s);
}

static void pass(struct fixture *f, int64_t ms)
{
    f->now = mono_add(f->now, ms);
    manager_tell(&f->m, f->now, 0, updated, f);
}

static void drop_unwanted(struct fixture *f)
{
    for (struct provider *p = f->m.providers, *next; p; p = next) {
        next = p->next;
        if (p->wanted)
            continue;
        mechanism_stop(p->m);
        manager_free_provider(&f->m, p);
    }
}

static void apply(struct fixture *f, const char *config)
{
    struct discovery_configs *c = ARENA_NEW(&f->arena, struct discovery_configs);
    struct binding binding = { .arena = &f->arena };
    struct err err = { 0 };
    struct yaml_doc *doc = &f->docs[f->docs_count++];
    if (!yaml_parse(doc, str_c(config), &err) ||
        !bind_document(&binding, &discovery_configs_bind, doc->root, c, &err))
        fail_msg("%s", err.text);
    const struct discovery_consumer job = { .name = STR("job"), .configs = c };
    manager_apply(&f->m, f->now, &job, 1);
    drop_unwanted(f);
}

/* The first provider has heard of n targets. */
static void hear(struct fixture *f, size_t n, bool partial)
{
    struct provider *p = f->m.providers;
    struct group_draft g;
    struct arena a;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    group_draft_init(&g, &a, STR("source"));
    for (size_t i = 0; i < n; i++)
        label_put_i64(group_draft_target(&g), "x", (int64_t)i);
    mechanism_put_group(p->m, group_draft_finish(&g, &err));
    arena_deinit(&a);
    p->m->received = true;
    p->m->partial = partial;
    manager_heard(&f->m, p, f->now);
}

static void end(struct fixture *f)
{
    for (struct provider *p = f->m.providers; p; p = p->next)
        p->wanted = false;
    drop_unwanted(f);
    manager_deinit(&f->m);
    discovery_stats_free(f->m.world.stats);
    memfs_free(f->files);
    for (size_t i = 0; i < f->docs_count; i++)
        yaml_doc_deinit(&f->docs[i]);
    arena_deinit(&f->arena);
}

static void a_reload_takes_no_targets_before_the_new_discovery_has_answered(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    pass(&f, 0);
    assert_int_equal(f.targets, 0); /* it has nothing to lose yet */
    hear(&f, 3, false);
    pass(&f, SETTLE_MS);
    assert_int_equal(f.targets, 3);

    apply(&f, "http_sd_configs: [{url: 'http://b/'}]");
    pass(&f, SETTLE_MS / 2);
    assert_int_equal(f.targets, 3);
    hear(&f, 1, true); /* the rest is on its way */
    pass(&f, 1);
    assert_int_equal(f.targets, 3);
    hear(&f, 2, false);
    pass(&f, 1);
    assert_int_equal(f.targets, 2);

    apply(&f, "http_sd_configs: [{url: 'http://silent/'}]");
    pass(&f, SETTLE_MS - 1);
    assert_int_equal(f.targets, 2);
    pass(&f, 1);
    assert_int_equal(f.targets, 0);
    end(&f);
}

static void what_did_not_change_goes_on_over_a_reload(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    hear(&f, 3, false);
    const struct provider *before = f.m.providers;
    apply(&f, "static_configs: [{targets: [x, y]}]\nhttp_sd_configs:\n- url: http://a/\n");
    assert_ptr_equal(f.m.providers, before);
    pass(&f, 0);
    assert_int_equal(f.targets, 5);
    end(&f);
}

static void who_changes_all_the_time_is_told_the_more_rarely(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "http_sd_configs: [{url: 'http://a/'}]");
    for (int i = 0; i < 600; i++) { /* for a minute, every 100 ms */
        hear(&f, 1 + (size_t)i % 7, false);
        pass(&f, 100);
    }
    assert_in_range(f.told, 12, 30);
    pass(&f, SETTLE_MS);
    pass(&f, SETTLE_MS);
    hear(&f, 9, false); /* after a quiet while: at once */
    pass(&f, 0);
    assert_int_equal(f.targets, 9);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_reload_takes_no_targets_before_the_new_discovery_has_answered),
        cmocka_unit_test(what_did_not_change_goes_on_over_a_reload),
        cmocka_unit_test(who_changes_all_the_time_is_told_the_more_rarely),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
