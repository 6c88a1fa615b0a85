/* Tests the restore of a ruler's alerts after a restart. The local storage has the alert states,
 * and a remote storage has the series that the rules query. */
#include "model/storage/memory.h"
#include "rules/rules.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define STEP_MS 10000

struct stores {
    struct storage *own, *others;
    struct rule_env env;
    struct rule_group *group;
    bool away; /* Remote queries fail. */
    size_t results_count;
    struct promql_result *results[64];
};

static bool remote_query(void *arg, struct arena *a, const struct rule_remote_query *q,
                         struct rule_elements *out, struct err *err)
{
    struct stores *s = arg;
    struct promql_result *r;
    if (s->away)
        return err_set(err, ERR_UNAVAILABLE, "no query API server reachable");
    struct promql_expr *e = promql_parse(q->query, /*features=*/0, err);
    const struct promql_run run = {
        .storage = s->others, .start_ms = q->at_ms, .end_ms = q->at_ms, .lookback_ms = STEP_MS - 1
    };
    assert_true(e && promql_run(e, &run, &r, err));
    promql_expr_free(e);
    s->results[s->results_count++] = r;
    struct rule_element *v = arena_alloc_array(a, r->n, sizeof *v);
    for (size_t i = 0; i < r->n; i++)
        v[i] = (struct rule_element){ .labels = r->series[i].labels, .v = r->series[i].v[0] };
    *out = (struct rule_elements){ v, r->n };
    return true;
}

/* Creates a group with the alerting rule `x > 1` and a keep_firing_for of ten steps. */
static struct rule_group *group_new(bool restores)
{
    struct err err;
    const struct label severity = { STR("level"),
                                    STR("{{ if gt $value 5.0 }}high{{ else }}low{{ end }}") };
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = STR("x > 1"),
                                    .labels = { &severity, 1 },
                                    .keep_firing_ms = 10 * STEP_MS };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = &rule,
                                          .rules_count = 1,
                                          .interval_ms = STEP_MS,
                                          .query_offset_ms = RULE_OFFSET_DEFAULT,
                                          .restores = restores };
    struct rule_group *g = rule_group_new(&spec, &err);
    assert_non_null(g);
    return g;
}

static void restart_group(struct stores *s)
{
    rule_group_release(s->group);
    s->group = group_new(/*restores=*/true);
}

static void begin(struct stores *s)
{
    *s = (struct stores){ .own = memory_storage_new(), .others = memory_storage_new() };
    s->env = (struct rule_env){ .storage = s->own,
                                .remote_query = remote_query,
                                .remote_query_arg = s,
                                .outage_tolerance_ms = 100 * STEP_MS };
    restart_group(s);
}

static void end(struct stores *s)
{
    rule_group_release(s->group);
    for (size_t i = 0; i < s->results_count; i++)
        promql_result_free(s->results[i]);
    memory_storage_free(s->own);
    memory_storage_free(s->others);
}

static void see(void *arg, const struct rule_view *v)
{
    *(enum rule_state *)arg = v->state;
}

/* Evaluates once at `step` and returns the state. The series x has the given value, or no sample if
 * it is 0. */
static enum rule_state evaluate(struct stores *s, int64_t step, double x)
{
    const struct label name = { STR("__name__"), STR("x") };
    const struct labels ls = { &name, 1 };
    const struct rule_tick tick = { .at = step * STEP_MS * RULE_NS_PER_MS,
                                    .now = step * STEP_MS * RULE_NS_PER_MS };
    enum rule_state state = RULE_UNKNOWN;
    const struct rule_reader reader = { .arg = &state, .rule = see };
    struct appender *a;
    struct err err;
    series_ref ref = 0;
    assert_true(storage_appender(s->others, NULL, &a, &err));
    if (x > 0)
        (void)append_sample(a, &ref, &ls, step * STEP_MS, x);
    assert_true(append_commit(a, &err));
    rule_group_evaluate(s->group, &s->env, &tick);
    rule_group_read(s->group, &reader);
    return state;
}

/* The rule is `x > 1` with a keep_firing_for of ten steps. The value 0 means that x has no sample.
 * The state is restored at the second evaluation after a restart. */
static void restored_alert_fires_until_keep_firing_for_ends(void **state)
{
    struct stores s;
    (void)state;
    begin(&s);
    for (int64_t i = 1; i <= 4; i++)
        assert_int_equal(evaluate(&s, i, 7), RULE_FIRING);
    assert_int_equal(evaluate(&s, 5, 0), RULE_FIRING);
    assert_int_equal(evaluate(&s, 6, 0), RULE_FIRING);
    restart_group(
        &s); /* x was last present at step 4, so the alert resolves 10 steps after step 5. */
    assert_int_equal(evaluate(&s, 8, 0), RULE_INACTIVE);
    for (int64_t i = 9; i < 15; i++)
        assert_int_equal(evaluate(&s, i, 0), RULE_FIRING);
    assert_int_equal(evaluate(&s, 15, 0), RULE_INACTIVE);
    end(&s);
}

/* The alert fires, the ruler restarts, and remote queries fail at steps 5 to 7. x has no samples
 * after the restart, so the alert fires at step 8 only if it was restored within
 * keep_firing_for. */
static void for_state_restore_waits_for_successful_remote_query(void **state)
{
    struct stores s;
    (void)state;
    begin(&s);
    for (int64_t i = 1; i <= 4; i++)
        assert_int_equal(evaluate(&s, i, 3), RULE_FIRING);
    restart_group(&s);
    s.away = true;
    for (int64_t i = 5; i < 8; i++)
        (void)evaluate(&s, i, 0);
    s.away = false;
    assert_int_equal(evaluate(&s, 8, 0), RULE_FIRING);
    assert_int_equal(evaluate(&s, 9, 0), RULE_FIRING);
    end(&s);
}

/* A reload replaces the group after a restart, before its state was restored. x has no samples by
 * then, so the alert fires at step 7 only if the new group took over the restore. */
static void early_reload_does_not_prevent_for_state_restore(void **state)
{
    (void)state;
    for (int64_t before = 0; before < 2; before++) { /* evaluations between start and reload */
        struct stores s;
        begin(&s);
        for (int64_t i = 1; i <= 4; i++)
            assert_int_equal(evaluate(&s, i, 3), RULE_FIRING);
        restart_group(&s);
        if (before)
            assert_int_equal(evaluate(&s, 5, 0), RULE_INACTIVE);
        struct rule_group *old = s.group;
        s.group = group_new(/*restores=*/false);
        rule_group_inherit(s.group, old);
        rule_group_release(old);
        (void)evaluate(&s, 6, 0);
        assert_int_equal(evaluate(&s, 7, 0), RULE_FIRING);
        end(&s);
    }
}

/* The second evaluation after the restart would restore the alert, but it is cancelled. The third
 * one restores it, and the alert fires because of keep_firing_for. */
static void cancelled_evaluation_defers_for_state_restore(void **state)
{
    struct stores s;
    const _Atomic int stop = PROMQL_CANCELLED;
    (void)state;
    begin(&s);
    for (int64_t i = 1; i <= 4; i++)
        assert_int_equal(evaluate(&s, i, 3), RULE_FIRING);
    restart_group(&s);
    assert_int_equal(evaluate(&s, 5, 0), RULE_INACTIVE);
    s.env.query.stop = &stop;
    assert_int_equal(evaluate(&s, 6, 0), RULE_INACTIVE);
    s.env.query.stop = NULL;
    assert_int_equal(evaluate(&s, 7, 0), RULE_FIRING);
    end(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(restored_alert_fires_until_keep_firing_for_ends),
        cmocka_unit_test(for_state_restore_waits_for_successful_remote_query),
        cmocka_unit_test(early_reload_does_not_prevent_for_state_restore),
        cmocka_unit_test(cancelled_evaluation_defers_for_state_restore),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
