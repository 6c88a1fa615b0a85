/* Tests the scheduling of rule groups and the transfer of their state on reload, with a simulated
 * clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "lib/metrics_seen.h"
#include "model/sample.h"
#include "model/storage/memory.h"
#include "rules/manager.h"

#define SECOND RULE_NS_PER_SECOND
#define START  (1000000 * SECOND)

/* A manager whose work runs synchronously on an in-memory storage, and a record of the alerts that
 * it sends. */
struct fixture {
    struct rule_manager *m;
    struct metric_registry *registry; /* NULL if the test exports no metrics. */
    struct rule_stats *stats;
    struct storage *store;
    struct rule_env rules;
    struct alert_sink sink;
    size_t sent, evaluated, retired;
    struct wire_time starts_at, ends_at;
    rule_time last_at;
};

static void on_alerts(void *arg, const struct alert_spec *alerts, size_t n)
{
    struct fixture *w = arg;
    w->sent += n;
    w->starts_at = alerts[n - 1].starts_at;
    w->ends_at = alerts[n - 1].ends_at;
}

static void begin(struct fixture *w)
{
    *w = (struct fixture){ .m = rule_manager_new(NULL, /*has_peers=*/false),
                           .store = memory_storage_new() };
    w->sink = (struct alert_sink){ .arg = w, .send = on_alerts };
    w->rules = (struct rule_env){ .storage = w->store,
                                  .sink = &w->sink,
                                  .resend_ms = 60000,
                                  .grace_ms = 1000,
                                  .outage_tolerance_ms = 3600000 };
}
static void begin_with_metrics(struct fixture *w)
{
    begin(w);
    w->registry = metric_registry_new();
    w->stats = rule_stats_new(w->registry);
    rule_manager_free(w->m);
    w->m = rule_manager_new(w->stats, /*has_peers=*/false);
}
static void end(struct fixture *w)
{
    rule_manager_free(w->m);
    memory_storage_free(w->store);
    if (w->registry)
        metric_registry_free(w->registry);
    rule_stats_free(w->stats);
    *w = (struct fixture){ 0 }; /* Clear the pointers so that leaks are detected. */
}

static void do_work(struct fixture *w, const struct rule_work *work)
{
    if (work->retires)
        rule_group_retire(work->group, &w->rules, work->tick.at);
    else
        rule_group_evaluate(work->group, &w->rules, &work->tick);
    w->evaluated += !work->retires;
    w->retired += work->retires;
    w->last_at = work->tick.at;
}

/* Runs all work that is due up to `now`. Each piece starts on time and takes no time. */
static void run_until(struct fixture *w, rule_time now)
{
    struct rule_work work;
    for (rule_time due; (due = rule_manager_deadline(w->m)) <= now;) {
        while (rule_manager_next(w->m, due, &work)) {
            do_work(w, &work);
            rule_manager_done(w->m, due, work.group);
        }
    }
}

/* Describes a rule group that contains one rule. */
struct shape {
    const char *group, *name, *expr, *file; /* A NULL file means "f". */
    int64_t for_ms, keep_ms;
    bool is_alert, restores, of_api;
};
#define RECORDS(group_, name_, expr_) { .group = (group_), .name = (name_), .expr = (expr_) }
/* Reloads the manager at `now` with one group per shape. Every group has an interval of 10 s. */
static void load_groups(struct fixture *w, rule_time now, const struct shape *shapes, size_t n)
{
    struct rule_group *groups[8];
    struct err err;
    for (size_t i = 0; i < n; i++) {
        const struct rule_spec rule = { .is_alert = shapes[i].is_alert,
                                        .name = str_c(shapes[i].name),
                                        .expr = str_c(shapes[i].expr),
                                        .for_ms = shapes[i].for_ms,
                                        .keep_firing_ms = shapes[i].keep_ms };
        const struct rule_group_spec spec = { .file = str_c(shapes[i].file ? shapes[i].file : "f"),
                                              .name = str_c(shapes[i].group),
                                              .interval_ms = 10000,
                                              .query_offset_ms = RULE_OFFSET_DEFAULT,
                                              .rules = &rule,
                                              .rules_count = 1,
                                              .restores = shapes[i].restores,
                                              .of_api = shapes[i].of_api };
        assert_non_null(groups[i] = rule_group_new(&spec, &err));
    }
    rule_manager_apply(w->m, now, groups, n);
}

/* Returns the first value of an instant query, or -1 if the result is empty. */
static double query_value(struct fixture *w, const char *query, rule_time at)
{
    struct err err;
    struct promql_result *r;
    struct promql_expr *e = promql_parse(str_c(query), /*features=*/0, &err);
    const struct promql_run run = { .storage = w->store,
                                    .start_ms = at / RULE_NS_PER_MS,
                                    .end_ms = at / RULE_NS_PER_MS };
    assert_true(promql_run(e, &run, &r, &err));
    double v = r->n ? r->series[0].v[0] : -1;
    promql_result_free(r);
    promql_expr_free(e);
    return v;
}

/* Two managers load the same group 3 s apart and must still evaluate it at the same times. The
 * interval is 10 s, so 100 s hold about ten evaluations. */
static void rule_evaluations_have_a_fixed_offset(void **state)
{
    struct fixture a, b;
    const struct shape one = RECORDS("g", "r", "1");
    (void)state;
    begin(&a);
    begin(&b);
    load_groups(&a, START, &one, 1);
    load_groups(&b, START + 3 * SECOND, &one, 1);
    run_until(&a, START + 100 * SECOND);
    run_until(&b, START + 100 * SECOND);
    assert_int_equal(a.last_at, b.last_at);
    assert_in_range(a.evaluated, 9, 10);
    end(&a);
    end(&b);
}

/* The interval is 10 s, and the first evaluation takes 35 s. Of the evaluations that were due at
 * 10, 20 and 30 s, only the last one runs. */
static void missed_rule_evaluations_are_skipped(void **state)
{
    struct fixture w;
    struct rule_work work;
    (void)state;
    begin(&w);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    rule_time first = rule_manager_deadline(w.m);
    assert_true(rule_manager_next(w.m, first, &work));

    /* The group is still working. */
    assert_false(rule_manager_next(w.m, first + 35 * SECOND, &work));
    rule_manager_done(w.m, first + 35 * SECOND, work.group);
    assert_true(rule_manager_next(w.m, first + 35 * SECOND, &work));
    assert_int_equal(work.tick.at, first + 30 * SECOND);
    rule_manager_done(w.m, first + 36 * SECOND, work.group);
    assert_int_equal(rule_manager_deadline(w.m), first + 40 * SECOND);
    end(&w);
}

/* The rules wait for samples during three evaluations. That is no overload, so it must not raise an
 * alert about missed evaluations. */
static void skipped_evaluations_keep_the_schedule_and_are_not_missed(void **state)
{
    struct fixture w;
    (void)state;
    begin_with_metrics(&w);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    const rule_time first = rule_manager_deadline(w.m);
    for (rule_time now = first; now <= first + 20 * SECOND; now += 10 * SECOND) {
        rule_manager_skip_due(w.m, now);
        run_until(&w, now);
    }
    assert_int_equal(w.evaluated, 0);

    run_until(&w, first + 30 * SECOND);
    assert_int_equal(w.evaluated, 1);
    assert_int_equal(w.last_at, first + 30 * SECOND);
    assert_true(
        metric_seen_in(w.registry, "prometheus_rule_group_iterations_missed_total", "f;g") == 0);
    end(&w);
}

/* Restarts the rules after their alert with `for: 10m` has been active for active_s. The next
 * evaluation comes gap_s after the last. Returns the seconds from it until the alert is sent. */
static int64_t seconds_until_sent_after_restart(struct fixture *w, int64_t active_s, int64_t gap_s)
{
    struct shape rule = {
        .group = "g", .name = "A", .expr = "vector(1)", .is_alert = true, .for_ms = 600000
    };
    w->rules.grace_ms = 600000; /* The default of Prometheus. */
    load_groups(w, START, &rule, 1);
    run_until(w, rule_manager_deadline(w->m) + active_s * SECOND);

    const rule_time resumed_at = w->last_at + gap_s * SECOND;
    rule_manager_free(w->m);
    w->m = rule_manager_new(NULL, /*has_peers=*/false);
    rule.restores = true;
    load_groups(w, resumed_at - SECOND, &rule, 1);

    w->sent = 0;
    while (w->sent == 0 && w->last_at < resumed_at + 3600 * SECOND)
        run_until(w, rule_manager_deadline(w->m));
    return (w->last_at - resumed_at) / SECOND;
}

/* After a short restart, the alert fires when it would have without one. Otherwise it waits for the
 * grace period from the second evaluation, as in Prometheus. */
static void pending_alert_keeps_its_time_only_across_a_short_restart(void **state)
{
    (void)state;
    static const struct {
        int64_t short_restart_ms, gap_s, expected_s;
    } cases[] = {
        { .short_restart_ms = 300000, .gap_s = 280, .expected_s = 600 - 100 - 280 },
        { .short_restart_ms = 300000, .gap_s = 290, .expected_s = 10 + 600 },
        { .short_restart_ms = 0, .gap_s = 10, .expected_s = 10 + 600 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        begin(&w);
        w.rules.short_restart_ms = cases[i].short_restart_ms;
        assert_int_equal(seconds_until_sent_after_restart(&w, /*active_s=*/100, cases[i].gap_s),
                         cases[i].expected_s);
        end(&w);
    }
}

/* Prometheus restores after the second evaluation and fires at the third. With complete samples, an
 * alert fires at the first if it was firing or has become due, and otherwise at its usual time. */
static void complete_samples_restore_alerts_at_the_first_evaluation(void **state)
{
    (void)state;
    static const struct {
        bool restores_at_once;
        int64_t active_s, expected_s;
    } cases[] = {
        { .restores_at_once = false, .active_s = 700, .expected_s = 20 },
        { .restores_at_once = true, .active_s = 700, .expected_s = 0 },
        { .restores_at_once = true, .active_s = 590, .expected_s = 0 },
        { .restores_at_once = true, .active_s = 100, .expected_s = 600 - 100 - 30 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        begin(&w);
        w.rules.short_restart_ms = 300000;
        w.rules.restores_at_once = cases[i].restores_at_once;
        assert_int_equal(seconds_until_sent_after_restart(&w, cases[i].active_s, /*gap_s=*/30),
                         cases[i].expected_s);
        end(&w);
    }
}

/* After the clock is set back by an hour, the next evaluation is at most one interval (10 s)
 * away. */
static void rule_schedule_follows_clock_rollback(void **state)
{
    struct fixture w;
    struct rule_work work;
    (void)state;
    begin(&w);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    run_until(&w, START + 60 * SECOND);
    rule_time back = START - 3600 * SECOND;
    assert_false(rule_manager_next(w.m, back, &work));
    assert_true(rule_manager_deadline(w.m) <= back + 10 * SECOND);
    end(&w);
}

static void changed_rule_group_inherits_alert_state(void **state)
{
    struct fixture w;
    const struct shape before[] = { { "g", "A", "vector(1)", .for_ms = 30000, .is_alert = true } };
    const struct shape after[] = { { "g", "A", "vector(2)", .for_ms = 30000, .is_alert = true } };
    (void)state;
    begin(&w);
    load_groups(&w, START, before, 1);
    run_until(&w, START + 25 * SECOND);
    assert_int_equal(w.sent, 0);
    load_groups(&w, START + 25 * SECOND, after, 1);
    run_until(&w, START + 45 * SECOND);
    assert_int_equal(w.sent, 1); /* 30 s after the first evaluation of the old one */
    end(&w);
}

static void reloaded_rule_group_waits_for_running_old_version(void **state)
{
    struct fixture w;
    struct rule_work work, other;
    (void)state;
    begin(&w);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    rule_time t = rule_manager_deadline(w.m);
    assert_true(rule_manager_next(w.m, t, &work));
    load_groups(&w, t, &(struct shape)RECORDS("g", "r", "2"), 1);
    assert_false(rule_manager_settled(w.m));
    assert_false(rule_manager_next(w.m, t + 20 * SECOND, &other));
    do_work(&w, &work);
    rule_manager_done(w.m, t + 20 * SECOND, work.group);
    assert_true(rule_manager_settled(w.m));
    run_until(&w, t + 40 * SECOND);
    assert_true(query_value(&w, "r", t + 40 * SECOND) == 2);
    end(&w);
}

static void sum_alerts(void *sum, const struct rule_view *rule)
{
    *(size_t *)sum += rule->alerts_count;
}

/* Returns the number of pending, firing and resolved alerts of the nth active group. */
static size_t alerts_of_group(struct fixture *w, size_t nth)
{
    size_t sum = 0;
    struct rule_list *list = rule_manager_list(w->m);
    rule_group_read(list->v[nth], &(struct rule_reader){ .arg = &sum, .rule = sum_alerts });
    rule_list_release(list);
    return sum;
}

#define ALERTS(group_, name_, expr_, ...)                                                          \
    { (group_), (name_), (expr_), .for_ms = 60000, .is_alert = true, __VA_ARGS__ }

/* The rule moves to another file, to a new group, or to a group that had another rule. */
static void moved_rule_keeps_its_alerts(void **state)
{
    (void)state;
    const struct shape before[] = { ALERTS("a", "A", "vector(1)"), RECORDS("b", "r", "1") };
    const struct shape after[][2] = {
        { ALERTS("a", "A", "vector(1)", .file = "other"), RECORDS("b", "r", "1") },
        { ALERTS("c", "A", "vector(2)"), RECORDS("b", "r", "1") },
        { ALERTS("b", "A", "vector(1)"), RECORDS("a", "r", "1") },
    };
    for (size_t i = 0; i < ARRAY_LEN(after); i++) {
        struct fixture w;
        begin(&w);
        load_groups(&w, START, before, 2);
        run_until(&w, START + 80 * SECOND);
        const struct wire_time started = w.starts_at;
        load_groups(&w, START + 80 * SECOND, after[i], 2);
        for (rule_time now = START + 80 * SECOND; now < START + 200 * SECOND; now += SECOND) {
            run_until(&w, now);
            assert_true(query_value(&w, "ALERTS{alertstate='firing'}", now) == 1);
            assert_true(query_value(&w, "r", now) == 1);
        }
        assert_true(w.sent > 1 && wire_time_cmp(w.starts_at, started) == 0);
        end(&w);
    }
}

/* The new group ends the series at its first evaluation, and not the old one at the reload. */
static void moved_rule_takes_over_its_series(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    load_groups(&w, START, &(struct shape)RECORDS("a", "r", "1"), 1);
    run_until(&w, START + 30 * SECOND);
    load_groups(&w, START + 30 * SECOND, &(struct shape)RECORDS("b", "r", "vector(1) < 0"), 1);
    run_until(&w, START + 60 * SECOND);
    assert_true(query_value(&w, "r", START + 30 * SECOND) == 1);
    assert_true(query_value(&w, "r", START + 60 * SECOND) == -1);
    end(&w);
}

static void moved_rule_waits_for_running_old_group(void **state)
{
    struct fixture w;
    struct rule_work work, other;
    (void)state;
    begin(&w);
    load_groups(&w, START, &(struct shape)ALERTS("a", "A", "vector(1)"), 1);
    const rule_time t = rule_manager_deadline(w.m);
    assert_true(rule_manager_next(w.m, t, &work));
    load_groups(&w, t, &(struct shape)ALERTS("b", "A", "vector(1)"), 1);
    assert_false(rule_manager_next(w.m, t + 15 * SECOND, &other));
    do_work(&w, &work);
    rule_manager_done(w.m, t + 15 * SECOND, work.group);
    assert_int_equal(alerts_of_group(&w, 0), 1);
    run_until(&w, t + 70 * SECOND);
    assert_int_equal(w.sent, 1);
    end(&w);
}

/* Of two rules with the same name and labels, only the one with vector(1) has an alert. */
static void moved_rule_prefers_predecessor_with_same_expression(void **state)
{
    struct fixture w;
    (void)state;
    const struct shape before[] = { ALERTS("a", "A", "none"), ALERTS("b", "A", "vector(1)") };
    const struct shape after[] = { ALERTS("c", "A", "vector(1)"), ALERTS("d", "A", "none") };
    begin(&w);
    load_groups(&w, START, before, 2);
    run_until(&w, START + 10 * SECOND);
    load_groups(&w, START + 10 * SECOND, after, 2);
    assert_true(alerts_of_group(&w, 0) == 1 && alerts_of_group(&w, 1) == 0);
    end(&w);
}

static void copied_rule_takes_no_alerts_from_original(void **state)
{
    struct fixture w;
    (void)state;
    const struct shape after[] = { ALERTS("a", "A", "vector(1)"), ALERTS("b", "A", "vector(2)") };
    begin(&w);
    load_groups(&w, START, &(struct shape)ALERTS("b", "A", "vector(1)"), 1);
    run_until(&w, START + 10 * SECOND);
    load_groups(&w, START + 10 * SECOND, after, 2);
    assert_true(alerts_of_group(&w, 0) == 0 && alerts_of_group(&w, 1) == 1);
    end(&w);
}

/* Group a records r, and group b records s. A reload at 30 s removes a. Two intervals (20 s) later,
 * r becomes stale, and its query returns -1 for an empty result. */
static void removed_rule_group_series_become_stale(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    load_groups(&w, START, (struct shape[]){ RECORDS("a", "r", "1"), RECORDS("b", "s", "1") }, 2);
    run_until(&w, START + 30 * SECOND);
    load_groups(&w, START + 30 * SECOND, (struct shape[]){ RECORDS("b", "s", "1") }, 1);
    assert_true(query_value(&w, "r", START + 45 * SECOND) == 1);
    run_until(&w, START + 55 * SECOND);
    assert_int_equal(w.retired, 1);
    assert_true(query_value(&w, "r", START + 55 * SECOND) == -1);
    assert_true(query_value(&w, "s", START + 55 * SECOND) == 1);
    end(&w);
}

static void store_sample(struct fixture *w, const char *name, rule_time at, double v)
{
    const struct label l = { STR("__name__"), str_c(name) };
    const struct labels ls = { &l, 1 };
    struct appender *a;
    struct err err;
    series_ref ref = 0;
    assert_true(storage_appender(w->store, NULL, &a, &err));
    assert_int_equal(append_sample(a, &ref, &ls, at / RULE_NS_PER_MS, v), APPEND_OK);
    assert_true(append_commit(a, &err));
}

/* The condition stops holding at 40 s, and keep_firing_for is 120 s. The manager restarts at 80 s.
 * The alert must be restored and fire until about 160 s. Prometheus does not restore such an
 * alert. */
static void alert_in_keep_firing_for_survives_restart(void **state)
{
    struct fixture w;
    const struct shape rule = {
        "g", "A", "x > 1", .keep_ms = 120000, .is_alert = true, .restores = true
    };
    (void)state;
    begin(&w);
    store_sample(&w, "x", START, 5);
    load_groups(&w, START, &rule, 1);
    run_until(&w, START + 40 * SECOND);
    store_sample(&w, "x", START + 40 * SECOND, 0);
    run_until(&w, START + 70 * SECOND);
    assert_true(query_value(&w, "ALERTS{alertstate=\"firing\"}", START + 70 * SECOND) == 1);
    struct wire_time since = w.starts_at;

    rule_manager_free(w.m);
    w.m = rule_manager_new(NULL, /*has_peers=*/false);
    w.sent = 0;
    load_groups(&w, START + 80 * SECOND, &rule, 1);
    run_until(&w, START + 130 * SECOND);
    assert_int_equal(w.sent, 1); /* It fires with its original start time. */
    assert_int_equal(w.starts_at.s, since.s);
    run_until(&w, START + 159 * SECOND);
    assert_true(w.ends_at.s > START / SECOND + 170);
    run_until(&w, START + 175 * SECOND);
    assert_true(w.ends_at.s <=
                START / SECOND + 175); /* 120 s after the last time that it was found */
    end(&w);
}

static void longer_for_duration_makes_firing_alert_pending(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct shape alert = { .group = "g", .name = "A", .expr = "x > 0", .is_alert = true };
    store_sample(&w, "x", START, 1);
    load_groups(&w, START, &alert, 1);
    run_until(&w, START + 20 * SECOND);
    assert_true(query_value(&w, "ALERTS{alertstate=\"firing\"}", w.last_at) == 1);
    alert.for_ms = 60000;
    load_groups(&w, START + 20 * SECOND, &alert, 1);
    run_until(&w, START + 40 * SECOND);
    assert_true(query_value(&w, "ALERTS{alertstate=\"pending\"}", w.last_at) == 1);
    run_until(&w, START + 100 * SECOND);
    assert_true(query_value(&w, "ALERTS{alertstate=\"firing\"}", w.last_at) == 1);
    end(&w);
}

/* Returns the iteration count of a group, or NaN if it has no metrics. */
static double iterations_of(struct fixture *w, const char *group)
{
    return metric_seen_in(w->registry, "prometheus_rule_group_iterations_total", group);
}

/* The metrics of a group are labeled "file;group", which is "a;b;c" for both groups here. */
static void shared_rule_metrics_remain_until_last_group_is_removed(void **state)
{
    (void)state;
    const struct shape both[] = { { "b;c", "r", "1", .file = "a" },
                                  { "c", "s", "1", .file = "a;b" } };
    struct fixture w;
    struct rule_work work[2];
    begin_with_metrics(&w);

    /* Remove the second group. The first one still counts three evaluations in 30 s. */
    load_groups(&w, START, both, 2);
    load_groups(&w, START, both, 1);
    run_until(&w, START + 30 * SECOND);
    assert_true(iterations_of(&w, "a;b;c") == 3);

    /* Start one more evaluation of each group and remove both. The shared counter exists until both
     * evaluations have finished. */
    load_groups(&w, START + 30 * SECOND, both, 2);
    for (size_t i = 0; i < 2; i++)
        assert_true(rule_manager_next(w.m, START + 40 * SECOND, &work[i]));
    load_groups(&w, START + 40 * SECOND, NULL, 0);
    for (size_t i = 0; i < 2; i++) {
        assert_true(iterations_of(&w, "a;b;c") == 5);
        do_work(&w, &work[i]);
        rule_manager_done(w.m, START + 40 * SECOND, work[i].group);
    }
    assert_true(isnan(iterations_of(&w, "a;b;c")));
    end(&w);
}

/* The offset within the interval is the xxHash64 of the encoded labels `file` and `name`, modulo
 * the interval. The lengths of the file names cover both forms of the length prefix. */
static void rule_group_offset_matches_prometheus_group_hash(void **state)
{
    (void)state;
    static const struct {
        size_t n;
        struct str size; /* The length prefix in the Prometheus label encoding. */
    } files[] = { { 1, STR_INIT("\x01") },
                  { 254, STR_INIT("\xfe") },
                  { 255, STR_INIT("\xff\xff\x00\x00") },
                  { 0x030201, STR_INIT("\xff\x01\x02\x03") } };
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        struct buf b = { 0 };
        buf_c(&b, "\4file");
        buf_str(&b, files[i].size);
        buf_fill(&b, 'f', files[i].n);
        buf_c(&b, "\4name\1g");
        const struct rule_group_spec g = { .file = str_sub(buf_view(&b), 5 + files[i].size.n,
                                                           files[i].n),
                                           .name = STR("g"),
                                           .interval_ms = 10000 };
        const rule_time turn = START + (rule_time)(hash_xxh64(buf_view(&b)) % (10 * SECOND));
        assert_int_equal(rule_tick_before(&g, turn), turn);
        assert_int_equal(rule_tick_before(&g, turn - 1), turn - 10 * SECOND);
        buf_deinit(&b);
    }
}

static struct rule_work take_due_work(struct fixture *w, rule_time now)
{
    struct rule_work work;
    assert_true(rule_manager_next(w->m, now, &work));
    assert_int_equal(work.tick.now, now);
    return work;
}

static void finish(struct fixture *w, rule_time now, struct rule_work work)
{
    do_work(w, &work);
    rule_manager_done(w->m, now, work.group);
}

/* Checks that no work is due before the deadline, and returns the work that is due at it. */
static struct rule_work take_at_deadline(struct fixture *w, rule_time deadline)
{
    struct rule_work work;
    assert_int_equal(rule_manager_deadline(w->m), deadline);
    assert_false(rule_manager_next(w->m, deadline - 1, &work));
    return take_due_work(w, deadline);
}

static rule_time next_evaluation_time(const char *group, rule_time now)
{
    const struct rule_group_spec g = { .file = STR("f"),
                                       .name = str_c(group),
                                       .interval_ms = 10000 };
    return rule_tick_before(&g, now) + 10 * SECOND;
}

static void rule_scheduler_wakes_at_earliest_idle_group_evaluation(void **state)
{
    (void)state;
    const struct shape shapes[] = { RECORDS("a", "r", "1"), RECORDS("b", "s", "1"),
                                    RECORDS("c", "t", "1") };
    struct rule_work work[3];
    struct fixture w;
    begin(&w);
    load_groups(&w, START, shapes, 3);

    /* Start the three groups in the order in which they are due. No deadline remains after that. */
    for (size_t i = 0; i < 3; i++) {
        work[i] = take_at_deadline(&w, rule_manager_deadline(w.m));
        assert_int_equal(work[i].tick.at,
                         next_evaluation_time(rule_group_name(work[i].group).p, START));
        assert_true(!work[i].retires && (i == 0 || work[i - 1].tick.at < work[i].tick.at));
    }
    assert_int_equal(rule_manager_deadline(w.m), INT64_MAX);

    /* Finish them in reverse order, so that each one moves the deadline to an earlier time. */
    for (size_t i = 3; i-- > 0;) {
        finish(&w, START + 10 * SECOND, work[i]);
        assert_int_equal(rule_manager_deadline(w.m), work[i].tick.at + 10 * SECOND);
    }
    end(&w);
}

/* arg is a double[2]. Element 1 accumulates the evaluation time of the rules. */
static void add_seconds(void *arg, const struct rule_view *r)
{
    ((double *)arg)[1] += r->evaluation_s;
}

/* arg is a double[2]. Element 0 receives the evaluation time of the group. */
static void note_seconds(void *arg, const struct rule_group_view *g)
{
    ((double *)arg)[0] = g->evaluation_s;
}

/* The interval is 10 s. A late call to the manager simulates a suspended process. A replica with
 * peers that has missed an evaluation waits for the next scheduled one, but not twice in a row. */
static void rule_group_in_cluster_waits_once_after_process_suspension(void **state)
{
    (void)state;
    struct fixture w;
    struct rule_work work;
    begin_with_metrics(&w);
    rule_manager_free(w.m);
    w.m = rule_manager_new(w.stats, /*has_peers=*/true);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    const rule_time first = rule_manager_deadline(w.m);

    /* Late, but no evaluation is missed. */
    finish(&w, first + 9 * SECOND, take_due_work(&w, first + 9 * SECOND));
    assert_false(rule_manager_next(w.m, first + 29 * SECOND, &work));
    finish(&w, first + 30 * SECOND, take_at_deadline(&w, first + 30 * SECOND));
    assert_true(
        metric_seen_in(w.registry, "prometheus_rule_group_iterations_missed_total", "f;g") == 2);
    assert_true(metric_seen_in(w.registry, "prometheus_rule_group_iterations_total", "f;g") == 4);
    assert_false(rule_manager_next(w.m, first + 59 * SECOND + 1, &work));

    /* Less than a second has passed since the process resumed. */
    assert_false(rule_manager_next(w.m, first + 60 * SECOND, &work));
    work = take_due_work(&w, first + 95 * SECOND); /* The process was suspended again. */
    finish(&w, first + 100 * SECOND, work); /* The evaluation itself takes a whole interval. */
    finish(&w, first + 115 * SECOND, take_due_work(&w, first + 115 * SECOND));
    assert_false(rule_manager_next(w.m, first + 135 * SECOND, &work));
    assert_false(rule_manager_next(w.m, first + 5 * SECOND, &work)); /* the clock goes back */
    finish(&w, first + 10 * SECOND, take_at_deadline(&w, first + 10 * SECOND));
    end(&w);
}

/* `turn` is a scheduled evaluation of a group with a 10 s interval. Each row loads the group at
 * `start` and expects its first evaluation at `first`. The delay does not count as missed
 * evaluations. */
static void cluster_startup_delays_rules_but_reload_does_not(void **state)
{
    (void)state;
    const rule_time turn = next_evaluation_time("g", START);
    const struct {
        bool has_peers, restores;
        rule_time start, first;
    } rows[] = {
        /* At startup with peers, the group waits for at least one interval and one second. */
        { true, true, turn - SECOND, turn + 10 * SECOND },
        { true, true, turn - SECOND + 1, turn + 20 * SECOND },
        /* A reload, and a startup without peers, cause no delay. */
        { true, false, turn - SECOND, turn },
        { false, true, turn - SECOND, turn },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct fixture w;
        begin_with_metrics(&w);
        rule_manager_free(w.m);
        w.m = rule_manager_new(w.stats, rows[i].has_peers);
        load_groups(
            &w, rows[i].start,
            &(struct shape){ .group = "g", .name = "r", .expr = "1", .restores = rows[i].restores },
            1);
        run_until(&w, rows[i].first);
        assert_true(w.evaluated == 1 && w.last_at == rows[i].first);
        assert_true(metric_seen_in(w.registry, "prometheus_rule_group_iterations_missed_total",
                                   "f;g") == 0);
        end(&w);
    }
}

/* With a 10 s interval, evaluations at 0 and 39 s miss those of 10 and 20 s, which makes four
 * iterations. The duration metrics must equal the durations that the group reports. */
static void iteration_count_includes_missed_rule_evaluations(void **state)
{
    (void)state;
    struct fixture w;
    double seconds[2] = { 0 };
    begin_with_metrics(&w);
    load_groups(&w, START, &(struct shape)RECORDS("g", "r", "1"), 1);
    const rule_time first = rule_manager_deadline(w.m);
    finish(&w, first, take_due_work(&w, first));
    const struct rule_work late = take_due_work(&w, first + 39 * SECOND);
    finish(&w, first + 39 * SECOND, late);
    assert_true(iterations_of(&w, "f;g") == 4);
    assert_true(
        metric_seen_in(w.registry, "prometheus_rule_group_iterations_missed_total", "f;g") == 2);
    rule_group_read(late.group, &(struct rule_reader){ seconds, note_seconds, add_seconds });
    rule_group_read(late.group, &(struct rule_reader){ 0 });
    assert_true(seconds[0] > 0 && seconds[1] > 0);
    assert_true(metric_seen_in(w.registry, "prometheus_rule_group_last_duration_seconds", "f;g") ==
                seconds[0]);
    assert_true(metric_seen_in(w.registry, "prometheus_rule_group_last_rule_duration_sum_seconds",
                               "f;g") == seconds[1]);
    end(&w);
}

/* Checks the names in a list and releases it. */
static void expect_list(struct rule_list *l, const char *want)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < l->n; i++)
        buf_printf(&b, "%.*s;%.*s ", STR_ARG(rule_group_file(l->v[i])),
                   STR_ARG(rule_group_name(l->v[i])));
    assert_string_equal(buf_view(&b).p, want);
    buf_deinit(&b);
    rule_list_release(l);
}

static void rule_group_list_is_sorted_and_retains_its_groups(void **state)
{
    (void)state;
    const struct shape shapes[] = { { "a", "r", "1", .file = "y" },
                                    { "c", "r", "1", .file = "x" },
                                    { "b", "r", "1", .file = "x" } };
    struct fixture w;
    begin(&w);
    load_groups(&w, START, shapes, 3);
    struct rule_list *l = rule_manager_list(w.m);
    load_groups(&w, START, shapes + 1, 1);
    expect_list(rule_manager_list(w.m), "x;c ");
    end(&w);

    /* The earlier list is still valid after the reload and after the manager was freed. */
    expect_list(rule_list_retain(l), "x;b x;c y;a ");
    expect_list(l, "x;b x;c y;a ");
    rule_manager_free(NULL);
}

/* One reload adds groups a and c while b is being evaluated, and another removes them. Group b must
 * not be cancelled, replaced or rescheduled. */
static void unchanged_rule_group_keeps_its_schedule(void **state)
{
    (void)state;
    const struct shape shapes[] = { { "b", "r", "1", .of_api = true },
                                    RECORDS("a", "s", "1"),
                                    RECORDS("c", "t", "1") };
    struct fixture w;
    begin_with_metrics(&w);
    load_groups(&w, START, shapes, 1);
    const struct rule_work work = take_at_deadline(&w, next_evaluation_time("b", START));
    load_groups(&w, work.tick.at, shapes, 3);
    assert_true(rule_manager_settled(w.m) && !rule_group_should_cancel(work.group));
    finish(&w, work.tick.at, work);
    load_groups(&w, work.tick.at + 11 * SECOND, shapes, 1); /* Its evaluation is already due. */
    const struct rule_work next = take_at_deadline(&w, work.tick.at + 10 * SECOND);
    assert_ptr_equal(next.group, work.group);
    finish(&w, next.tick.at, next);
    assert_true(iterations_of(&w, "f;b") == 2 && isnan(iterations_of(&w, "f;a")) &&
                isnan(iterations_of(&w, "f;c")));
    end(&w);
}

/* A reload changes a group during an evaluation that takes 25 s. Only a group from the ruler API is
 * asked to cancel. The new version first runs at 30 s, where the inherited alert has completed its
 * `for` period and is sent. */
static void reloaded_rule_group_starts_at_next_slot_after_old_version(void **state)
{
    (void)state;
    for (int of_api = 0; of_api < 2; of_api++) {
        struct shape alert = {
            "g", "A", "vector(1)", .for_ms = 30000, .is_alert = true, .of_api = of_api
        };
        struct fixture w;
        begin_with_metrics(&w);
        load_groups(&w, START, &alert, 1);
        const rule_time t = next_evaluation_time("g", START);
        const struct rule_work old = take_due_work(&w, t);
        alert.expr = "vector(2)";
        load_groups(&w, t, &alert, 1);
        assert_true(rule_group_is_from_api(old.group) == of_api &&
                    rule_group_should_cancel(old.group) == of_api);
        assert_int_equal(rule_manager_deadline(w.m), INT64_MAX);
        finish(&w, t + 25 * SECOND, old);
        finish(&w, t + 30 * SECOND, take_at_deadline(&w, t + 30 * SECOND));
        assert_true(w.sent == 1 && iterations_of(&w, "f;g") == 2);
        run_until(&w, t + 60 * SECOND);
        assert_int_equal(w.retired, 0);
        end(&w);
    }
}

static void removed_rule_group_is_cleaned_up_once_after_two_intervals(void **state)
{
    (void)state;
    const struct shape shapes[] = { RECORDS("b", "r", "1"), RECORDS("a", "s", "1") };
    struct rule_work none;
    struct fixture w;
    begin_with_metrics(&w);

    /* Remove group a while it is idle, and group b during an evaluation. */
    load_groups(&w, START, shapes, 2);
    load_groups(&w, START, shapes, 1);
    const rule_time t = next_evaluation_time("b", START);
    const struct rule_work last = take_due_work(&w, t);
    load_groups(&w, t, NULL, 0);
    assert_true(!rule_manager_settled(w.m) && iterations_of(&w, "f;b") == 1);

    /* The cleanup of a is due after two intervals of 10 s. That of b waits for its evaluation. */
    struct rule_work work = take_at_deadline(&w, START + 20 * SECOND);
    assert_true(work.retires && work.tick.at == START &&
                str_eq(rule_group_name(work.group), STR("a")));
    assert_int_equal(rule_manager_deadline(w.m), INT64_MAX);
    assert_false(rule_manager_next(w.m, t + 20 * SECOND, &none));
    finish(&w, t + 15 * SECOND, last);
    assert_true(isnan(iterations_of(&w, "f;b")));
    finish(&w, t + 15 * SECOND, work);
    assert_true(rule_manager_settled(w.m));

    load_groups(&w, t + 15 * SECOND, shapes, 1); /* A new group with the same name appears. */
    run_until(&w, t + 20 * SECOND);
    assert_true(w.retired == 2 && w.last_at == t && iterations_of(&w, "f;b") == 1);
    run_until(&w, t + 60 * SECOND);
    assert_int_equal(w.retired, 2);
    end(&w);
}

/* An evaluation takes 25 s with an interval of 10 s. Without peers, the overdue evaluation starts
 * at once. With peers, the group waits for the one at 30 s, so that new samples can arrive. */
static void stalled_rule_group_waits_for_samples(void **state)
{
    (void)state;
    for (int has_peers = 0; has_peers < 2; has_peers++) {
        struct fixture w;
        struct rule_work work, none;
        begin(&w);
        rule_manager_free(w.m);
        w.m = rule_manager_new(NULL, has_peers);
        load_groups(&w, START, &(struct shape){ "g", "A", "vector(1)", .is_alert = true }, 1);
        const rule_time t = rule_manager_deadline(w.m);
        assert_true(rule_manager_next(w.m, t, &work));
        do_work(&w, &work);
        assert_false(rule_manager_next(w.m, t + 16 * SECOND, &none));
        assert_int_equal(rule_manager_deadline(w.m), INT64_MAX);
        rule_manager_done(w.m, t + 25 * SECOND, work.group);
        assert_int_equal(rule_manager_next(w.m, t + 25 * SECOND, &work), !has_peers);
        if (has_peers)
            assert_true(rule_manager_next(w.m, t + 30 * SECOND, &work));
        rule_manager_done(w.m, t + 30 * SECOND, work.group);
        end(&w);
    }
}

/* A reload replaces a group whose evaluation stalls for almost three intervals. The new version is
 * due 1 ns after the stall ends, but a replica with peers must not evaluate it yet. */
static void successor_of_stalled_rule_group_waits_for_samples(void **state)
{
    struct fixture w;
    struct rule_work work, none;
    (void)state;
    begin(&w);
    rule_manager_free(w.m);
    w.m = rule_manager_new(NULL, /*has_peers=*/true);
    load_groups(&w, START, &(struct shape){ "g", "A", "vector(1)", .is_alert = true }, 1);
    const rule_time t = rule_manager_deadline(w.m), free_at = t + 30 * SECOND - 1;
    assert_true(rule_manager_next(w.m, t, &work));
    do_work(&w, &work);
    load_groups(&w, t + SECOND, &(struct shape){ "g", "A", "vector(2)", .is_alert = true }, 1);
    rule_manager_done(w.m, free_at, work.group);
    assert_int_equal(rule_manager_deadline(w.m), free_at + 1);
    assert_false(rule_manager_next(w.m, free_at + 1, &none));
    end(&w);
}

/* The condition holds until START + 15 s, and the next evaluation is 50 s late. With peers, the 100
 * s of keep_firing_for count from the missed evaluation. Without peers, they count from the time at
 * which the process resumed. */
static void process_suspension_counts_toward_keep_firing_for(void **state)
{
    (void)state;
    for (int has_peers = 0; has_peers < 2; has_peers++) {
        struct fixture w;
        struct rule_work work;
        begin(&w);
        rule_manager_free(w.m);
        w.m = rule_manager_new(NULL, has_peers);
        load_groups(&w, START,
                    &(struct shape){ "g", "A", "vector(time()) < 1000015", .keep_ms = 100000,
                                     .is_alert = true },
                    1);
        run_until(&w, START + 15 * SECOND - 1);
        const rule_time missed = rule_manager_deadline(w.m), woke = missed + 50 * SECOND;
        if (rule_manager_next(w.m, woke, &work)) {
            do_work(&w, &work);
            rule_manager_done(w.m, woke, work.group);
        }
        run_until(&w, woke + 200 * SECOND);
        assert_int_equal(
            wire_time_cmp(w.ends_at, rule_time_to_wire((has_peers ? missed : woke) + 100 * SECOND)),
            0);
        end(&w);
    }
}

static void blocked_or_slow_group_is_behind_until_it_catches_up(void **state)
{
    (void)state;
    struct fixture w;
    struct rule_work work;
    begin(&w);
    load_groups(&w, START, (struct shape[]){ RECORDS("g", "r", "1") }, 1);

    /* A group is behind once one evaluation has run for four intervals of 10 s. */
    rule_time now = rule_manager_deadline(w.m);
    assert_true(rule_manager_next(w.m, now, &work));
    assert_false(rule_group_is_behind(work.group, now + 39 * SECOND));
    assert_true(rule_group_is_behind(work.group, now + 40 * SECOND));

    /* It is also behind after four consecutive evaluations that each exceed the interval. */
    for (int i = 1; i <= 5; i++) {
        now += 12 * SECOND;
        rule_manager_done(w.m, now, work.group);
        assert_true(rule_manager_next(w.m, now, &work));
        assert_int_equal(rule_group_is_behind(work.group, now), i >= 4);
    }

    rule_manager_done(w.m, now + SECOND, work.group);
    assert_false(rule_group_is_behind(work.group, now + SECOND));
    end(&w);
}

static void read_excess(void *arg, const struct rule_view *rule)
{
    *(int64_t *)arg = rule->beyond_retention_ms;
}

static void ranges_offsets_and_fixed_times_count_against_the_retention(void **state)
{
    (void)state;
    /* The retention is one hour, and an instant selector looks back five minutes. */
    static const struct {
        const char *expr;
        int64_t excess_s;
    } cases[] = {
        { "vector(1)", 0 },
        { "rate(x[1h])", 0 },
        { "x + rate(x[61m])", 60 },
        { "x offset 1h", 300 },
        { "rate(x[2h] offset -1h)", 0 },
        /* The fixed time is one hour before START. */
        { "rate(x[1m] @ 996400)", 60 },
        { "max_over_time(rate(x[1h])[11s:1s])", 10 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        int64_t excess_ms;
        const struct rule_reader reader = { .arg = &excess_ms, .rule = read_excess };
        begin(&w);
        load_groups(&w, START, (struct shape[]){ RECORDS("g", "r", cases[i].expr) }, 1);
        struct rule_list *list = rule_manager_list(w.m);

        rule_group_check_retention(list->v[0], &w.rules, START, /*retention_ms=*/3600000);
        rule_group_read(list->v[0], &reader);
        assert_int_equal(excess_ms, cases[i].excess_s * 1000);
        rule_group_check_retention(list->v[0], &w.rules, START, /*retention_ms=*/0);
        rule_group_read(list->v[0], &reader);
        assert_int_equal(excess_ms, 0);

        rule_list_release(list);
        end(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocked_or_slow_group_is_behind_until_it_catches_up),
        cmocka_unit_test(ranges_offsets_and_fixed_times_count_against_the_retention),
        cmocka_unit_test(longer_for_duration_makes_firing_alert_pending),
        cmocka_unit_test(rule_evaluations_have_a_fixed_offset),
        cmocka_unit_test(missed_rule_evaluations_are_skipped),
        cmocka_unit_test(skipped_evaluations_keep_the_schedule_and_are_not_missed),
        cmocka_unit_test(pending_alert_keeps_its_time_only_across_a_short_restart),
        cmocka_unit_test(complete_samples_restore_alerts_at_the_first_evaluation),
        cmocka_unit_test(rule_schedule_follows_clock_rollback),
        cmocka_unit_test(changed_rule_group_inherits_alert_state),
        cmocka_unit_test(moved_rule_keeps_its_alerts),
        cmocka_unit_test(moved_rule_takes_over_its_series),
        cmocka_unit_test(moved_rule_waits_for_running_old_group),
        cmocka_unit_test(moved_rule_prefers_predecessor_with_same_expression),
        cmocka_unit_test(copied_rule_takes_no_alerts_from_original),
        cmocka_unit_test(reloaded_rule_group_waits_for_running_old_version),
        cmocka_unit_test(removed_rule_group_series_become_stale),
        cmocka_unit_test(alert_in_keep_firing_for_survives_restart),
        cmocka_unit_test(shared_rule_metrics_remain_until_last_group_is_removed),
        cmocka_unit_test(rule_group_offset_matches_prometheus_group_hash),
        cmocka_unit_test(rule_scheduler_wakes_at_earliest_idle_group_evaluation),
        cmocka_unit_test(rule_group_in_cluster_waits_once_after_process_suspension),
        cmocka_unit_test(cluster_startup_delays_rules_but_reload_does_not),
        cmocka_unit_test(iteration_count_includes_missed_rule_evaluations),
        cmocka_unit_test(rule_group_list_is_sorted_and_retains_its_groups),
        cmocka_unit_test(unchanged_rule_group_keeps_its_schedule),
        cmocka_unit_test(reloaded_rule_group_starts_at_next_slot_after_old_version),
        cmocka_unit_test(removed_rule_group_is_cleaned_up_once_after_two_intervals),
        cmocka_unit_test(stalled_rule_group_waits_for_samples),
        cmocka_unit_test(successor_of_stalled_rule_group_waits_for_samples),
        cmocka_unit_test(process_suspension_counts_toward_keep_firing_for),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
