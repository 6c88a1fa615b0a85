/* Tests that expensive or numerous alerts do not delay an unrelated notification. The tests count
 * steps of the dispatcher and matchers, not time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "dispatch/dispatch_int.h"
#include "lib/alert_fixture.h"
#include "model/matcher_effort.h"

enum { HOUR_MS = 3600 * 1000, EXPENSIVE_MATCHERS = 300 };

/* Applies a configuration with a route for probes, followed by routes that cannot be indexed. */
static void configure(struct alert_fixture *w, const char *group_by, size_t regex_routes)
{
    struct buf yaml = { 0 };
    buf_printf(&yaml,
               "receivers:\n"
               "- {name: bulk, webhook_configs: [{url: 'http://x/'}]}\n"
               "- {name: probe, webhook_configs: [{url: 'http://x/'}]}\n"
               "route:\n  receiver: bulk\n  group_by: [%s]\n  group_wait: 1s\n  routes:\n"
               "  - {matchers: [alertname=Probe], receiver: probe, group_wait: 0s}\n",
               group_by);
    for (size_t i = 0; i < regex_routes; i++)
        buf_printf(&yaml, "  - {matchers: ['n=~\".*-other-service-%zu\"']}\n", i);
    alert_fixture_configure(w, buf_view(&yaml).p);
    buf_deinit(&yaml);
}

/* Posts n alerts in events of the largest size. */
static void post_bulk(struct alert_fixture *w, size_t n)
{
    struct dispatch_alert *v = arena_alloc_array(&w->arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        struct alert_spec *spec = ARENA_NEW(&w->arena, struct alert_spec);
        const char *labels = arena_printf(&w->arena, "alertname=Bulk,n=some-pod-%zu%c", i, 0).p;
        *spec = (struct alert_spec){ .labels = alert_fixture_labels(w, labels),
                                     .generator_url = STR_EMPTY,
                                     .starts_at = alert_fixture_wall(w),
                                     .ends_at = alert_fixture_at(w, HOUR_MS),
                                     .updated_at = alert_fixture_wall(w) };
        v[i].spec = spec;
    }
    for (size_t at = 0; at < n; at += DISPATCH_ALERTS_MAX)
        alert_fixture_step(
            w, &(struct dispatch_event){
                   .kind = DISPATCH_ALERTS,
                   .alerts = v + at,
                   .alerts_count = n - at < DISPATCH_ALERTS_MAX ? n - at : DISPATCH_ALERTS_MAX });
}

static void add_regex_silences(struct alert_fixture *w)
{
    for (size_t i = 0; i < EXPENSIVE_MATCHERS; i++) {
        struct matcher m;
        struct err err;
        struct silence_changes changes;
        char id[SILENCE_ID_TEXT];
        assert_true(matcher_init(&m, MATCH_RE, STR("n"),
                                 arena_printf(&w->arena, ".*-other-service-%zu", i), &err));
        const struct silence_spec spec = { .sets = &(struct matchers){ &m, 1 },
                                           .sets_count = 1,
                                           .ends_at = alert_fixture_at(w, HOUR_MS) };
        assert_true(silence_store_set(w->silences, alert_fixture_wall(w), &spec, &w->rng, id,
                                      &changes, &err));
        silence_store_apply(w->silences, &changes);
        silence_changes_deinit(&changes);
        matcher_deinit(&m);
    }
    alert_fixture_run(w, 1);
}

static void expect_prompt_probe(struct alert_fixture *w)
{
    alert_fixture_post(w, "alertname=Probe", HOUR_MS);
    for (int steps = 0; alert_fixture_sent_to(w, "probe") == 0; steps++) {
        assert_true(steps < 10);
        alert_fixture_step(w, NULL);
    }
}

static void alert_group_checked_against_many_silences_delays_no_others(void **state)
{
    (void)state;
    struct alert_fixture w;
    alert_fixture_init(&w, 1);
    configure(&w, "alertname", 0);
    add_regex_silences(&w);
    post_bulk(&w, 400);
    alert_fixture_run(&w, 999);

    w.now.ms++;
    alert_fixture_step(&w, NULL);
    assert_in_range(silencer_steps(w.d->silencer), 1, 1200 * MATCHER_STEPS_PER_ALERT);
    expect_prompt_probe(&w);
    assert_int_equal(alert_fixture_sent_to(&w, "bulk"), 0);

    alert_fixture_run(&w, 1);
    assert_int_equal(w.sent[w.sent_count - 1].alerts_count, 400);
    alert_fixture_deinit(&w);
}

static void alert_snapshot_for_api_is_built_in_bounded_steps(void **state)
{
    (void)state;
    struct alert_fixture w;
    uint32_t cursor = 0;
    alert_fixture_init(&w, 1);
    configure(&w, "alertname", 0);
    add_regex_silences(&w);
    post_bulk(&w, 400);

    size_t slices = 1;
    while (dispatch_prepare_view(w.d, alert_fixture_wall(&w), &cursor))
        slices++;
    assert_true(slices > 10);

    const uint64_t steps = silencer_steps(w.d->silencer);
    dispatch_view_release(dispatch_view(w.d, alert_fixture_wall(&w), false));
    assert_int_equal(silencer_steps(w.d->silencer), steps);
    alert_fixture_deinit(&w);
}

static void route_with_many_due_groups_does_not_delay_other_routes(void **state)
{
    (void)state;
    struct alert_fixture w;
    alert_fixture_init(&w, 1);
    configure(&w, "n", 0);
    post_bulk(&w, 4000);
    alert_fixture_run(&w, 999);

    w.now.ms++;
    expect_prompt_probe(&w);
    assert_true(alert_fixture_sent_to(&w, "bulk") < 2000);
    alert_fixture_run(&w, 1);
    assert_int_equal(alert_fixture_sent_to(&w, "bulk"), 4000);
    alert_fixture_deinit(&w);
}

static void expensive_routing_of_posted_alerts_is_deferred(void **state)
{
    (void)state;
    struct alert_fixture w;
    alert_fixture_init(&w, 1);
    configure(&w, "n", EXPENSIVE_MATCHERS);
    alert_fixture_run(&w, 1);
    post_bulk(&w, 1000);
    expect_prompt_probe(&w);
    assert_true(dispatch_groups_count(w.d) < 1000);

    alert_fixture_run(&w, 2000);
    assert_int_equal(alert_fixture_sent_to(&w, "bulk"), 1000);
    alert_fixture_deinit(&w);
}

static void previous_routes_notify_while_a_reload_is_prepared(void **state)
{
    (void)state;
    struct alert_fixture w;
    alert_fixture_init(&w, 1);
    configure(&w, "alertname", 0);
    post_bulk(&w, 500);
    alert_fixture_run(&w, 2000);

    configure(&w, "n", EXPENSIVE_MATCHERS);
    expect_prompt_probe(&w);
    assert_false(dispatch_loaded(w.d));

    /* Loading reuses the routes that were matched in advance. */
    while (w.d->phase == PHASE_RUNNING)
        alert_fixture_step(&w, NULL);
    for (int steps = 0; !dispatch_loaded(w.d); steps++) {
        assert_true(steps < 10);
        alert_fixture_step(&w, NULL);
    }
    assert_int_equal(dispatch_groups_count(w.d), 501);

    /* A configuration that is still being prepared can be replaced or abandoned. */
    configure(&w, "alertname", EXPENSIVE_MATCHERS);
    configure(&w, "alertname", EXPENSIVE_MATCHERS);
    alert_fixture_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(alert_group_checked_against_many_silences_delays_no_others),
        cmocka_unit_test(alert_snapshot_for_api_is_built_in_bounded_steps),
        cmocka_unit_test(route_with_many_due_groups_does_not_delay_other_routes),
        cmocka_unit_test(expensive_routing_of_posted_alerts_is_deferred),
        cmocka_unit_test(previous_routes_notify_while_a_reload_is_prepared),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
