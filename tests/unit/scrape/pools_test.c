/* Tests which targets the scrape pools start, change and stop after discovery updates and reloads.
 */
#include "scrape/scrape.h"

#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* `reported` records each callback as a symbol and the target's address: "+" for a start, "-" and
 * "!" for a stop with and without staleness markers, and "=" and "~" for a change that does and
 * does not keep the cached series. */
struct fixture {
    struct scrape_stats stats;
    struct scrape_pools *pools;
    struct buf reported;
    struct arena memory;
};

static void on_start(void *arg, struct target *t, struct scrape_job *job)
{
    (void)job;
    buf_printf(&((struct fixture *)arg)->reported, "+%.*s ",
               STR_ARG(labels_get(t->labels, STR("__address__"))));
}

static void on_change(void *arg, struct target *t, struct scrape_job *job, bool keep_series)
{
    (void)job;
    buf_printf(&((struct fixture *)arg)->reported, "%c%.*s ", keep_series ? '=' : '~',
               STR_ARG(labels_get(t->labels, STR("__address__"))));
}

static void on_stop(void *arg, struct target *t, bool mark)
{
    buf_printf(&((struct fixture *)arg)->reported, "%c%.*s ", mark ? '-' : '!',
               STR_ARG(labels_get(t->labels, STR("__address__"))));
}

static int set_up(void **state)
{
    struct fixture *w = MEM_NEW(struct fixture);
    metric_stats_init(scrape_metrics, scrape_metrics_count, &w->stats);
    const struct scrape_pools_options o = {
        .stats = &w->stats, .arg = w, .start = on_start, .change = on_change, .stop = on_stop
    };
    w->pools = scrape_pools_new(&o);
    arena_init(&w->memory, ARENA_NO_LIMIT);
    *state = w;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *w = *state;
    scrape_pools_free(w->pools);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &w->stats);
    buf_deinit(&w->reported);
    arena_deinit(&w->memory);
    mem_free(w);
    return 0;
}

static struct scrape_config *config(struct fixture *w, const char *name)
{
    struct scrape_config *c = ARENA_NEW(&w->memory, struct scrape_config);
    *c = (struct scrape_config){ .job_name = str_c(name),
                                 .interval_ms = 15000,
                                 .timeout_ms = 10000,
                                 .metrics_path = STR("/metrics"),
                                 .scheme = STR("http") };
    return c;
}

static void apply(struct fixture *w, const struct scrape_config *c)
{
    struct scrape_job *job = c ? scrape_job_new(c, NULL, NULL) : NULL;
    scrape_pools_apply(w->pools, &job, c != NULL);
}

static void discover(struct fixture *w, const char *job, const char *const *addresses, size_t n)
{
    struct labels *targets = arena_alloc_array(&w->memory, n, sizeof *targets);
    for (size_t i = 0; i < n; i++) {
        struct label *l = ARENA_NEW(&w->memory, struct label);
        *l = (struct label){ STR("__address__"), str_c(addresses[i]) };
        targets[i] = (struct labels){ l, 1 };
    }
    const struct target_group g = { .source = STR("0"), .targets = targets, .targets_count = n };
    const struct target_group *group = target_group_new(&g);
    const struct target_set *set = target_set_new(&group, 1);
    scrape_pools_update(w->pools, str_c(job), set);
    target_set_release(set);
    target_group_release(group);
}

static void expect(struct fixture *w, const char *reported)
{
    buf_byte(&w->reported, '\0');
    assert_string_equal(w->reported.p, reported);
    buf_reset(&w->reported);
}

/* "+" is a started target and "-" a stopped one. A duplicate address, a repeated update and an
 * update for an unknown job cause no callback. */
static void only_changed_scrape_targets_trigger_callbacks(void **state)
{
    struct fixture *w = *state;
    static const char *const first[] = { "a:1", "b:1", "a:1" }, *const second[] = { "c:1", "b:1" };
    apply(w, config(w, "j"));
    discover(w, "j", first, 3);
    expect(w, "+a:1 +b:1 ");
    discover(w, "j", first, 3);
    expect(w, "");
    discover(w, "j", second, 2);
    expect(w, "-a:1 +c:1 ");
    discover(w, "nobody", first, 3);
    expect(w, "");
}

/* The job drops a:1. Discovery replaces it with b:1 and back, which starts (+) and stops (-) only
 * b:1. A reload without the rule then starts a:1. */
static void dropped_target_is_rechecked_when_it_or_job_changes(void **state)
{
    struct fixture *w = *state;
    static const char *const addresses[] = { "a:1", "b:1" };
    static const struct str source = STR_INIT("__address__");
    struct relabel_rule rule = { .source_labels = &source,
                                 .source_labels_count = 1,
                                 .has_regex = true,
                                 .regex_text = STR("a:1"),
                                 .has_action = true,
                                 .action_text = STR("drop") };
    struct scrape_config *c = config(w, "j");
    struct err err;
    assert_true(relabel_rule_prepare(&rule, NAMES_UTF8, &err));
    c->relabel = &rule;
    c->relabel_count = 1;
    apply(w, c);
    discover(w, "j", addresses, 1);
    discover(w, "j", addresses + 1, 1);
    discover(w, "j", addresses, 1);
    expect(w, "+b:1 -b:1 ");
    apply(w, config(w, "j"));
    expect(w, "+a:1 ");
    relabel_rule_deinit(&rule);
}

static void reload_keeps_unchanged_targets_running(void **state)
{
    struct fixture *w = *state;
    static const char *const addresses[] = { "a:1" };
    struct scrape_config *c = config(w, "j");
    apply(w, c);
    discover(w, "j", addresses, 1);
    expect(w, "+a:1 ");

    /* A new limit keeps the target and its cached series (=). */
    c = config(w, "j");
    c->limits.samples = 5;
    apply(w, c);
    expect(w, "=a:1 ");

    /* honor_labels affects the stored labels, so the cached series are discarded (~). */
    c = config(w, "j");
    c->honor_labels = true;
    apply(w, c);
    expect(w, "~a:1 ");
    c = config(w, "j");
    c->timeout_ms = 9000; /* The timeout is one of the target's labels. */
    apply(w, c);
    expect(w, "-a:1 +a:1 ");

    /* Removing the job stops the target without staleness markers (!). */
    apply(w, NULL);
    expect(w, "!a:1 ");
}

struct seen {
    struct buf text;
};

static void look(void *arg, const struct scrape_pool_view *v)
{
    struct fixture *w = arg;
    buf_printf(&w->reported, "%.*s: %zu active, %zu of %zu dropped", STR_ARG(v->name),
               v->active_count, v->dropped_count, v->dropped_total);
    for (size_t i = 0; i < v->active_count; i++)
        buf_printf(&w->reported, ", %.*s%s%.*s", STR_ARG(v->active[i].target->url),
                   v->active[i].target->forced_error.n ? " " : "",
                   STR_ARG(v->active[i].target->forced_error));
}

/* Of five addresses, two are dropped, and "with/path" is invalid and counts as a failed sync. The
 * other two start with an error because they exceed target_limit. Only one dropped target is
 * kept. */
static void scrape_targets_are_relabeled_limited_and_shown(void **state)
{
    struct fixture *w = *state;
    static const char *const addresses[] = { "a:1", "b:1", "drop1:1", "drop2:1", "with/path" };
    struct str source = STR("__address__");
    struct relabel_rule rule = { .source_labels = &source,
                                 .source_labels_count = 1,
                                 .regex_text = STR("drop.*"),
                                 .has_regex = true,
                                 .action_text = STR("drop"),
                                 .has_action = true };
    struct err err = { 0 };
    assert_true(relabel_rule_prepare(&rule, NAMES_UTF8, &err));
    struct scrape_config *c = config(w, "j");
    struct str values[] = { STR("1 2"), STR("3") };
    struct str_lists_entry param = { STR("module"), { values, 2 } };
    c->params = (struct str_lists){ &param, 1 };
    c->relabel = &rule;
    c->relabel_count = 1;
    c->limits.targets = 1;
    c->limits.keep_dropped_targets = 1;
    apply(w, c);
    discover(w, "j", addresses, 5);
    expect(w, "+a:1 +b:1 ");
    scrape_pools_read(w->pools, look, w);
    expect(w, "j: 2 active, 1 of 2 dropped, http://a:1/metrics?module=1+2&module=3 target_limit "
              "exceeded (number of targets: 2, limit: 1)"
              ", http://b:1/metrics?module=1+2&module=3 target_limit exceeded (number of targets: "
              "2, limit: 1)");
    const struct str job = STR("j");
    assert_int_equal(counter_get(metric_vec_counter(w->stats.sync_failed, &job)), 1);
    relabel_rule_deinit(&rule);
}

static void report_target_positions(void *arg, const struct scrape_pool_view *v)
{
    struct fixture *w = arg;
    for (const struct pool_target *p = v->active; p < v->active + v->active_count; p++)
        buf_printf(&w->reported, "%.*s@%u.%u ",
                   STR_ARG(labels_get(p->target->labels, STR("__address__"))), p->position.group,
                   p->position.at);
    buf_c(&w->reported, "dropped");
    for (size_t i = 0; i < v->dropped_count; i++)
        buf_printf(&w->reported, " %u.%u", v->dropped[i].group, v->dropped[i].at);
}

/* Group 0 has the targets x3 and a, and group 1 has x1 and x2. The rule that drops x.* is disabled
 * after the first update, so a target starts (+) if it is relabeled again. That must happen only to
 * x3. Positions are printed as "group.index". */
static void fully_dropped_target_group_is_not_relabeled_again(void **state)
{
    struct fixture *w = *state;
    static const struct str source = STR_INIT("__address__");
    struct relabel_rule rule = { .source_labels = &source,
                                 .source_labels_count = 1,
                                 .has_regex = true,
                                 .regex_text = STR("x.*"),
                                 .has_action = true,
                                 .action_text = STR("drop") };
    struct label v[] = {
        { source, STR("x1") }, { source, STR("x2") }, { source, STR("x3") }, { source, STR("a") }
    };
    const struct labels targets[] = { { v, 1 }, { v + 1, 1 }, { v + 2, 1 }, { v + 3, 1 } };
    const struct target_group *groups[] = {
        target_group_new(&(struct target_group){
            .source = STR("0"), .targets = targets + 2, .targets_count = 2 }),
        target_group_new(
            &(struct target_group){ .source = STR("1"), .targets = targets, .targets_count = 2 }),
    };
    struct scrape_config *c = config(w, "j");
    struct err err;
    assert_true(relabel_rule_prepare(&rule, NAMES_UTF8, &err));
    c->relabel = &rule;
    c->relabel_count = 1;
    apply(w, c);
    static const char *const reported[] = { "+a a@0.1 dropped 0.0 1.0 1.1",
                                            "+x3 x3@0.0 a@0.1 dropped 1.0 1.1",
                                            "x3@0.0 a@0.1 dropped 1.0 1.1" };
    for (size_t i = 0; i < ARRAY_LEN(reported); i++) {
        const struct target_set *set = target_set_new(groups, 2);
        scrape_pools_update(w->pools, STR("j"), set);
        target_set_release(set);
        scrape_pools_read(w->pools, report_target_positions, w);
        expect(w, reported[i]);
        c->relabel_count = 0; /* Change the rules without notifying the pools. */
    }
    target_group_release(groups[0]);
    target_group_release(groups[1]);
    relabel_rule_deinit(&rule);
}

#define FIXTURE_TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(only_changed_scrape_targets_trigger_callbacks),
        FIXTURE_TEST(dropped_target_is_rechecked_when_it_or_job_changes),
        FIXTURE_TEST(reload_keeps_unchanged_targets_running),
        FIXTURE_TEST(scrape_targets_are_relabeled_limited_and_shown),
        FIXTURE_TEST(fully_dropped_target_group_is_not_relabeled_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
