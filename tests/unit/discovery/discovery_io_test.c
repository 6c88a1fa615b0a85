/* Tests the discovery engine on a real event loop: which consumers receive which updates, and when.
 */
#include "base/yaml/doc.h"
#include "discovery/discovery.h"
#include "io/os/loop.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define CONSUMERS 2

struct fixture {
    struct arena arena;
    struct yaml_doc docs[8];
    size_t docs_count;
    struct loop *loop;
    struct memfs *files;
    struct discovery *d;

    /* The last sets that consumers "a" and "b" received. */
    const struct target_set *sets[CONSUMERS];
    unsigned reported[CONSUMERS];
    int retained;
};

static void updated(void *arg, struct str consumer, const struct target_set *set)
{
    struct fixture *f = arg;
    size_t i = (size_t)(consumer.p[0] - 'a');
    target_set_release(f->sets[i]);
    f->sets[i] = set;
    f->reported[i]++;
}

static void count_up(void *owner)
{
    ++*(int *)owner;
}

static void count_down(void *owner)
{
    --*(int *)owner;
}

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .loop = loop_new("test"), .files = memfs_new() };
    arena_init(&f->arena, ARENA_NO_LIMIT);
    struct discovery_options options = {
        .loop = f->loop, .fs = memfs_fs(f->files), .purpose = "scrape", .updated = updated, .arg = f
    };
    f->d = discovery_new(&options);
}

/* Applies YAML configurations for the consumers "a" and "b". If b is NULL, only "a" exists. */
static void apply(struct fixture *f, const char *a, const char *b)
{
    const char *const texts[] = { a, b };
    struct discovery_consumer consumers[CONSUMERS];
    size_t n = 0;
    for (size_t i = 0; i < CONSUMERS && texts[i]; i++) {
        struct discovery_configs *configs = ARENA_NEW(&f->arena, struct discovery_configs);
        struct binding binding = { .arena = &f->arena };
        struct err err = { 0 };
        struct yaml_doc *doc = &f->docs[f->docs_count++];
        if (!yaml_parse(doc, str_c(texts[i]), &err) ||
            !bind_document(&binding, &discovery_configs_bind, doc->root, configs, &err))
            fail_msg("%s", err.text);
        consumers[n++] = (struct discovery_consumer){ .name = i ? STR("b") : STR("a"),
                                                      .configs = configs,
                                                      .retain = count_up,
                                                      .release = count_down,
                                                      .owner = &f->retained };
    }
    discovery_apply(f->d, consumers, n);
}

/* Runs the loop until the consumer (0 for "a", 1 for "b") has had `reported` updates in total. */
static void wait_for(struct fixture *f, size_t consumer, unsigned reported)
{
    for (int i = 0; f->reported[consumer] < reported; i++) {
        assert_true(i < 1000);
        loop_run_once(f->loop, 100);
    }
}

static void end(struct fixture *f)
{
    discovery_free(f->d);
    assert_int_equal(f->retained, 0);
    loop_free(f->loop);
    memfs_free(f->files);
    for (size_t i = 0; i < CONSUMERS; i++)
        target_set_release(f->sets[i]);
    for (size_t i = 0; i < f->docs_count; i++)
        yaml_doc_deinit(&f->docs[i]);
    arena_deinit(&f->arena);
}

static void equal_sd_configs_share_a_provider_and_survive_a_reload(void **state)
{
    static const char file[] =
        "{file_sd_configs: [{files: [/t/a.json]}], static_configs: [{targets: ['s:1']}]}";
    struct fixture f;
    (void)state;
    begin(&f);
    memfs_put(f.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:1\"]}]"));
    apply(&f, file, "{file_sd_configs: [{files: [/t/a.json]}]}");
    wait_for(&f, /*consumer=*/0, /*reported=*/1);
    wait_for(&f, /*consumer=*/1, /*reported=*/1);
    assert_int_equal(target_set_targets(f.sets[0]), 2);
    assert_int_equal(target_set_targets(f.sets[1]), 1);
    assert_ptr_equal(f.sets[0]->groups[0], f.sets[1]->groups[0]); /* "/t/a.json:0" */
    assert_int_equal(f.retained, 3); /* Two consumers and one provider. */

    /* Reload without the second consumer. The first must receive the same group objects. */
    const struct target_set *before = target_set_retain(f.sets[0]);
    apply(&f, file, NULL);
    wait_for(&f, /*consumer=*/0, /*reported=*/2);
    assert_int_equal(f.sets[0]->groups_count, 2);

    for (size_t i = 0; i < 2; i++)
        assert_ptr_equal(f.sets[0]->groups[i], before->groups[i]);
    target_set_release(before);
    end(&f);
}

static void discovery_sends_empty_set_to_job_without_targets(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    apply(&f, "{static_configs: [{targets: ['s:1', 't:1']}]}", "{}");
    wait_for(&f, /*consumer=*/0, /*reported=*/1);
    wait_for(&f, /*consumer=*/1, /*reported=*/1);
    assert_int_equal(target_set_targets(f.sets[0]), 2);
    assert_int_equal(f.sets[1]->groups_count, 0);

    apply(&f, "{}", "{}");
    wait_for(&f, /*consumer=*/0, /*reported=*/2);
    assert_int_equal(f.sets[0]->groups_count, 0);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_sd_configs_share_a_provider_and_survive_a_reload),
        cmocka_unit_test(discovery_sends_empty_set_to_job_without_targets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
