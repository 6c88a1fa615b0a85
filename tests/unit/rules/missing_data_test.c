/* Tests how a rule treats an alert whose target cannot be scraped. The expected values come from
 * docs/developers/internals/missing-data.md.
 *
 * A history has one character for each scrape, which is followed by one evaluation:
 *
 *     X  the condition holds      -  the scrape fails        r  the target was removed
 *     o  it does not hold         _  it lacks the series     |  the server restarts instead
 *
 * The result has one character for what each evaluation publishes:
 *
 *     p  pending      R  resolved                       H  firing, but only held
 *     F  firing       N  resolved without data          .  nothing */
#include "model/storage/memory.h"
#include "rules/rules.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define STEP_MS 10000

static wall_ms time_of(int64_t step)
{
    return (100000 + step) * STEP_MS;
}

/* Durations are in steps. */
struct settings {
    const char *expr;     /* The default is "x > 1". */
    const char *namesake; /* The expression of a second rule with the same name, or NULL. */
    const char *recorded; /* The expression that a later group records as `y`, or NULL. */
    int64_t grace, for_steps, keep_firing, offset;
    size_t limit;
    bool restores_at_once;
};

static struct {
    struct storage *storage;
    struct rule_group *group, *recording;
    struct alert_sink sink;
    struct rule_env env;
    char published;
    struct alert_spec last; /* Its labels are not valid. */
    int64_t step;

    /* What an external Alertmanager gets in each step: F, R or nothing, and the last end. */
    char sent[32];
    wall_ms sent_ends_at;
    size_t queries_count;
} fixture;

static char symbol_of(const struct alert_spec *alert)
{
    if (alert->active)
        return alert->pending ? 'p' : 'F';
    if (!alert->no_data)
        return 'R';
    return wire_time_to_ms(alert->ends_at) + alert->grace_ms > time_of(fixture.step) ? 'H' : 'N';
}

static void on_publish(void *arg, const struct alert_spec *alerts, size_t n)
{
    (void)arg;
    fixture.last = alerts[n - 1];
    fixture.published = symbol_of(&fixture.last);
}

static void on_send(void *arg, const struct alert_spec *alerts, size_t n)
{
    (void)arg;
    if (fixture.step < (int64_t)sizeof fixture.sent - 1)
        fixture.sent[fixture.step] = alerts[n - 1].active ? 'F' : 'R';
    fixture.sent_ends_at = wire_time_to_ms(alerts[n - 1].ends_at);
}

static size_t count_query([[maybe_unused]] void *arg, [[maybe_unused]] struct str query)
{
    return fixture.queries_count++;
}

static int end(void **state)
{
    (void)state;
    rule_group_release(fixture.group);
    rule_group_release(fixture.recording);
    memory_storage_free(fixture.storage);
    memset(&fixture, 0, sizeof fixture);
    return 0;
}

static void create_group(struct settings settings, bool restores)
{
    struct err err;
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = str_c(settings.expr ? settings.expr : "x > 1"),
                                    .for_ms = settings.for_steps * STEP_MS,
                                    .keep_firing_ms = settings.keep_firing * STEP_MS };
    struct rule_spec rules[] = { rule, rule };
    rules[1].expr = str_c(settings.namesake ? settings.namesake : "");
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = rules,
                                          .rules_count = settings.namesake ? 2 : 1,
                                          .interval_ms = STEP_MS,
                                          .limit = settings.limit,
                                          .restores = restores,
                                          .query_offset_ms = settings.offset * STEP_MS };
    rule_group_release(fixture.group);
    fixture.group = rule_group_new(&spec, &err);
    assert_non_null(fixture.group);

    const struct rule_spec recording = { .name = STR("y"),
                                         .expr =
                                             str_c(settings.recorded ? settings.recorded : "z") };
    rule_group_release(fixture.recording);
    fixture.recording =
        rule_group_new(&(struct rule_group_spec){ .name = STR("r"),
                                                  .rules = &recording,
                                                  .rules_count = settings.recorded != NULL,
                                                  .interval_ms = STEP_MS },
                       &err);
    assert_non_null(fixture.recording);
}

static void begin(struct settings settings)
{
    end(NULL);
    fixture.storage = memory_storage_new();
    create_group(settings, /*restores=*/false);
    fixture.sink = (struct alert_sink){ .send = on_send, .publish = on_publish };
    fixture.env = (struct rule_env){ .storage = fixture.storage,
                                     .local_storage = fixture.storage,
                                     .sink = &fixture.sink,
                                     .groups = &fixture.recording,
                                     .groups_count = 1,
                                     .query_begins = count_query,
                                     .resend_ms = 1000 * STEP_MS,
                                     .outage_tolerance_ms = 360 * STEP_MS,
                                     .short_restart_ms = 30 * STEP_MS,
                                     .restores_at_once = settings.restores_at_once,
                                     .missing_data_grace_ms = settings.grace * STEP_MS };
}

static void store(const char *name, const char *instance, const char *job, int64_t step, double v)
{
    struct err err;
    const struct label labels[] = { { STR("__name__"), str_c(name) },
                                    { STR("instance"), str_c(instance) },
                                    { STR("job"), str_c(job) } };
    const struct memory_sample sample = { .t = time_of(step), .v = v };
    assert_true(memory_storage_load(fixture.storage, (struct labels){ labels, 3 }, &sample, &err));
}

/* Stores the series x and up of one scrape. `outcome` is a history character (see the top of the
 * file). */
static void scrape(const char *instance, const char *job, int64_t step, char outcome)
{
    double x = stale_nan();
    if (outcome == 'X' || outcome == 'o')
        x = outcome == 'X' ? 2 : 0;
    store("x", instance, job, step, x);
    store("up", instance, job, step, outcome == 'r' ? stale_nan() : outcome != '-');
}

static struct rule_tick tick_of(int64_t step)
{
    const rule_time at = time_of(step) * RULE_NS_PER_MS;
    return (struct rule_tick){ .at = at, .now = at };
}

static char evaluate(int64_t step)
{
    const struct rule_tick tick = tick_of(step);
    fixture.published = '.';
    fixture.step = step;
    for (int64_t i = 0; i <= step && i < (int64_t)sizeof fixture.sent - 1; i++)
        fixture.sent[i] = fixture.sent[i] ? fixture.sent[i] : '.';
    assert_true(rule_group_evaluate(fixture.group, &fixture.env, &tick));
    assert_true(rule_group_evaluate(fixture.recording, &fixture.env, &tick));
    return fixture.published;
}

/* Starts a new fixture, and scrapes and evaluates once per character of `history`. The target is
 * instance db1 of job node. The top of the file explains the characters of both strings. */
static void expect(struct settings settings, const char *history, const char *expected)
{
    char result[32] = { 0 };
    begin(settings);
    for (int64_t step = 0; history[step]; step++) {
        if (history[step] == '|') {
            create_group(settings, /*restores=*/true);
            fixture.env.started_at = time_of(step);
            result[step] = '|';
            continue;
        }
        scrape("db1", "node", step, history[step]);
        result[step] = evaluate(step);
    }
    assert_string_equal(result, expected);
}

static size_t series_count(const char *query, int64_t step)
{
    struct err err;
    struct promql_result *result;
    struct promql_expr *expr = promql_parse(str_c(query), /*features=*/0, &err);
    const struct promql_run run = { .storage = fixture.storage,
                                    .start_ms = time_of(step),
                                    .end_ms = time_of(step) };
    assert_true(expr && promql_run(expr, &run, &result, &err));
    const size_t n = result->n;
    promql_result_free(result);
    promql_expr_free(expr);
    return n;
}

/* Without a grace period, a failed scrape (-) resets a pending alert (p). It resolves a firing
 * alert (F) with the cause "no data" (N), whereas a recovery (o) resolves it normally (R). */
static void without_a_grace_only_the_cause_is_added(void **state)
{
    (void)state;
    expect((struct settings){ .for_steps = 2 }, "XX-XXX--XXXo", "pp.ppFN.ppFR");
}

/* Failed scrapes (-) neither count toward the `for` period of a pending alert (p) nor reset it, so
 * it fires (F) at the fourth scrape in which the condition holds (X). */
static void held_time_does_not_count_towards_for(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 4, .for_steps = 3 };
    expect(settings, "X-XXX", "ppppF");
    expect(settings, "XX---XX", "ppppppF");
    expect(settings, "X-X-X-X", "ppppppF");
}

static void held_time_does_not_count_across_a_restart(void **state)
{
    (void)state;
    struct settings settings = { .grace = 20, .for_steps = 4, .restores_at_once = true };
    expect(settings, "XX---|--XXX", "ppppp|ppppF");
    expect(settings, "X--X|--XXXX", "pppp|ppppFF");
    settings.restores_at_once = false;
    expect(settings, "XX---|---XXX", "ppppp|.ppppF");

    /* The downtime counts if the data is back after it. */
    expect(settings, "X---|XXX", "pppp|ppF");
}

/* The `for` period of a pending alert (p) restarts after a recovery (o), and after failed scrapes
 * (-) that exceed or just reach the grace period of two steps. */
static void pending_alert_starts_over_after_a_recovery_or_the_grace(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 2, .for_steps = 3 };
    expect(settings, "XX-oXXXX", "ppp.pppF");
    expect(settings, "XX---XXXX", "pppp.pppF");
    expect(settings, "XX--XXXX", "pppppppF");
}

/* The alert fires (F) at step 1, and failed scrapes (-) hold it (H) twice. An external Alertmanager
 * gets one renewal for each hold, although a repeat is always due. */
static void held_alert_is_sent_once_with_the_end_of_its_grace(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 9, .for_steps = 1 }, "XX", "pF");
    fixture.env.resend_ms = 1;
    const char history[] = "XX---X--", expected[] = "pFHHHFHH";
    for (int64_t step = 2; history[step]; step++) {
        scrape("db1", "node", step, history[step]);
        assert_int_equal(evaluate(step), expected[step]);
        assert_int_equal(wire_time_to_ms(fixture.last.starts_at), time_of(1));
        assert_int_equal(series_count("ALERTS{alertstate='firing'}", step), 1);
    }
    assert_string_equal(fixture.sent, ".FF..FF.");
    assert_int_equal(fixture.sent_ends_at, time_of(6 + 9));

    scrape("db1", "node", 8, 'o');
    assert_int_equal(evaluate(8), 'R');
    assert_string_equal(fixture.sent, ".FF..FF.R");
}

/* The scrapes fail (-) for at least the grace period. When the data returns (X), the held alert (H)
 * is pending (p) before it fires (F). */
static void firing_alert_waits_for_its_period_again_after_the_grace(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 2, .for_steps = 1 }, "XX----XX", "pFHHN.pF");
    expect((struct settings){ .grace = 2, .for_steps = 1 }, "XX--XX", "pFHHpF");
}

/* A recovery (o), a scrape without the series (_) and the removal of the target (r) each resolve
 * (R) the alert, whether it is firing (F) or held (H). */
static void data_without_the_alert_ends_it_at_once(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 5, .for_steps = 1 };
    expect(settings, "XXoXX_XXr", "pFRpFRpFR");
    expect(settings, "XX-oXX-_XX-rX", "pFHRpFHRpFHRp");
}

/* A failed scrape (-) still produces `up`, so the alert fires (F) and resolves (R) without a
 * hold. */
static void alert_on_up_is_not_affected(void **state)
{
    (void)state;
    expect((struct settings){ .expr = "up == 0", .grace = 5, .for_steps = 1 }, "o-o--o--r",
           ".p.pFRpFR");
}

/* The alert fires, and then scrapes fail (-) for almost 25 minutes, which is within the grace
 * period. When the data returns (X), the alert fires (F) without a new `for` period. */
static void hold_outlasts_the_retention_of_resolved_alerts(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 200, .for_steps = 1 }, "XX", "pF");
    for (int64_t step = 2; step < 150; step++) {
        scrape("db1", "node", step, '-');
        evaluate(step);
    }
    scrape("db1", "node", 150, 'X');
    assert_int_equal(evaluate(150), 'F');
}

static void keep_firing_for_comes_first(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 5, .for_steps = 1, .keep_firing = 2 };

    /* While scrapes fail (-), the alert fires (F) for two more steps. It is then held (H) for the
     * remaining three steps of the grace period. */
    expect(settings, "XX---", "pFFFH");
    assert_int_equal(wire_time_to_ms(fixture.last.ends_at) + fixture.last.grace_ms, time_of(7));
    expect(settings, "XX---X", "pFFFHF");

    /* After a recovery (o) during keep_firing_for, the alert resolves (R) and is not held. */
    expect(settings, "XXo--X", "pFFFRp");
    expect(settings, "XX-o-X", "pFFFRp");
}

/* With an offset of two steps, the failed scrape (-) of step 1 holds the alert (H) at step 3. The
 * recovery (o) of step 4 resolves it (R) at step 6, although scrapes are failing by then. */
static void query_offset_also_applies_to_the_target(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 5, .offset = 2 }, "X-XXo--", "..FHFFR");
}

static void alert_must_name_the_failed_target(void **state)
{
    (void)state;

    /* A failed scrape (-) holds the alert (H) with or without an instance label. */
    expect((struct settings){ .expr = "sum by (instance) (x) > 1", .grace = 5 }, "X-", "FH");
    expect((struct settings){ .expr = "sum by (job) (x) > 1", .grace = 5 }, "X-", "FH");

    /* Failures of another job or instance do not hold the alert when its own target recovers
     * (o). */
    expect((struct settings){ .grace = 5 }, "X", "F");
    scrape("db1", "mysql", 1, '-');
    scrape("db2", "node", 1, '-');
    scrape("db1", "node", 1, 'o');
    assert_int_equal(evaluate(1), 'R');
}

/* Another exporter of db1 never works. The alert has no `job`, and so agrees with both targets. */
static void target_that_did_not_feed_the_alert_does_not_hold_it(void **state)
{
    (void)state;
    begin((struct settings){ .expr = "sum by (instance) (x) > 1", .grace = 5 });
    const char history[] = "XXoX-", expected[] = "FFRFH";
    for (int64_t step = 0; history[step]; step++) {
        scrape("db1", "mysql", step, '-');
        scrape("db1", "node", step, history[step]);
        assert_int_equal(evaluate(step), expected[step]);
    }
}

/* Scrapes db1 and db2, whose sum the rule compares, and a working target of another job. */
static void expect_of_sum(const char *db1, const char *db2, const char *expected)
{
    char result[32] = { 0 };
    begin((struct settings){ .expr = "sum by (job) (x) > 1", .grace = 9 });
    for (int64_t step = 0; db1[step]; step++) {
        scrape("db1", "node", step, db1[step]);
        if (db2[step] == '_') /* It has never had the series, and so gets no staleness marker. */
            store("up", "db2", "node", step, 1);
        else
            scrape("db2", "node", step, db2[step]);
        scrape("db3", "mysql", step, 'o');
        result[step] = evaluate(step);
    }
    assert_string_equal(result, expected);
}

static void aggregated_alert_is_held_while_a_failed_target_explains_it(void **state)
{
    (void)state;
    expect_of_sum("X--X", "o---", "FHHF");
    expect_of_sum("X-o", "ooo", "FHR");
    expect_of_sum("Xo", "o-", "FR");

    /* The rule has used no series of db2. */
    expect_of_sum("X-", "__", "FH");
    expect_of_sum("Xo", "--", "FR");
}

/* The series of db1 ends in a successful scrape, at the timestamp at which db2 fails. */
static void series_that_ends_beside_a_failure_stays_ended(void **state)
{
    (void)state;
    expect((struct settings){ .expr = "sum(x) > 1", .grace = 5 }, "X", "F");
    scrape("db2", "node", 0, 'o');
    scrape("db2", "node", 1, '-');
    scrape("db1", "node", 1, '_');
    assert_int_equal(evaluate(1), 'R');
}

/* This replica has its own sample of `up` for that scrape, so only the marker was copied. */
static void marker_from_a_peer_holds_if_the_target_fails_here_too(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("__name__"), STR("x") },
                                    { STR("instance"), STR("db1") },
                                    { STR("job"), STR("node") } };
    const struct memory_sample marker = { .t = time_of(1) + 9, .v = stale_nan() };
    for (int up = 0; up <= 1; up++) {
        expect((struct settings){ .grace = 5 }, "X", "F");
        store("up", "db1", "node", 1, up);
        assert_true(memory_storage_load(fixture.storage, (struct labels){ labels, 3 }, &marker,
                                        &(struct err){ 0 }));
        assert_int_equal(evaluate(2), up ? 'R' : 'H');
    }
}

/* The alert for db1 is pending (p) at step 0, and its scrape fails at step 1. An alert for db2 can
 * then fire (F) despite the limit of one alert. */
static void held_alert_has_its_series_and_leaves_room_in_the_limit(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 5, .for_steps = 2, .limit = 1 }, "X-", "pp");
    assert_int_equal(series_count("{__name__=~'ALERTS.*'}", 1), 2);

    scrape("db2", "node", 2, 'X');
    assert_int_equal(evaluate(2), 'p');
    assert_int_equal(evaluate(3), 'p');
    assert_int_equal(evaluate(4), 'F');
}

static void commit_scrape_after_the_query(void *arg, const struct rule_report *report)
{
    (void)arg;
    fixture.env.report = NULL;
    scrape("db1", "node", fixture.step, 'X');
    (void)report;
}

/* The alert is held (H) after a failed scrape. At step 3, a successful scrape commits just after
 * the rule's query. That is no recovery, and the old firing continues (F). */
static void scrape_that_commits_between_the_queries_ends_no_hold(void **state)
{
    (void)state;
    expect((struct settings){ .grace = 5, .for_steps = 1 }, "XX-", "pFH");
    fixture.env.report = commit_scrape_after_the_query;
    assert_int_equal(evaluate(3), 'H');
    assert_int_equal(evaluate(4), 'F');
    assert_int_equal(wire_time_to_ms(fixture.last.starts_at), time_of(1));
}

static void up_is_never_changed(void **state)
{
    (void)state;
    expect((struct settings){ .expr = "x > 1 and up == 1", .grace = 5 }, "X-", "FR");
    expect((struct settings){ .expr = "up == 1", .grace = 5, .for_steps = 2 }, "XX-XXX", "pp.ppF");
}

static void second_query_runs_only_after_a_failure_and_only_once(void **state)
{
    (void)state;
    static _Atomic wall_ms failed_at;
    expect((struct settings){ .grace = 5 }, "X", "F");
    fixture.env.scrape_failed_at = &failed_at;
    scrape("db2", "node", 1, 'X');
    scrape("db3", "node", 1, 'X');
    scrape("db1", "node", 1, 'o');
    (void)evaluate(1);
    assert_int_equal(fixture.queries_count, 2);

    failed_at = time_of(2);
    scrape("db2", "node", 2, '-');
    scrape("db3", "node", 2, '-');
    assert_int_equal(evaluate(2), 'H');
    assert_int_equal(fixture.queries_count, 4);
}

static _Atomic int stop_flag;

/* Only the second query has a limit of its own. */
static void time_out_second_query([[maybe_unused]] void *arg, int64_t limit_ms)
{
    stop_flag = limit_ms <= 2000 ? PROMQL_TIMED_OUT : PROMQL_CONTINUE;
}

static void second_query_that_times_out_continues_holds_and_begins_none(void **state)
{
    (void)state;
    const char *const histories[] = { "X-", "XX" }, *const before[] = { "FH", "FF" };
    for (size_t i = 0; i < 2; i++) {
        expect((struct settings){ .grace = 5 }, histories[i], before[i]);
        fixture.env.query.stop = &stop_flag;
        fixture.env.renew_timeout = time_out_second_query;
        scrape("db1", "node", 2, i == 0 ? 'o' : '-');
        assert_int_equal(evaluate(2), "HR"[i]);
    }
}

/* The expression needs two samples within three steps. One failure (-) leaves it these. */
#define NEEDS_TWO_SAMPLES "count_over_time(x[30s]) >= 2 and x > 1"

static void hold_lasts_until_the_range_has_two_samples(void **state)
{
    (void)state;
    const struct settings settings = { .expr = NEEDS_TWO_SAMPLES, .grace = 9, .for_steps = 1 };
    expect(settings, "XXX---XX", ".pFHHHHF");
    expect(settings, "XXX---oo", ".pFHHHR.");
    expect(settings, "XXX-o", ".pFHR");
}

/* The range has the last sample for two steps, and the grace counts from the failure. */
static void hold_that_a_range_has_delayed_ends_without_data(void **state)
{
    (void)state;
    expect((struct settings){ .expr = "max_over_time(x[30s]) > 1", .grace = 4 }, "X------",
           "FFFHHN.");
}

/* The recording rule runs after the alerting rule, and may read its own series. */
static void recorded_series_is_computed_again(void **state)
{
    (void)state;
    struct settings settings = { .expr = "y > 1", .recorded = "sum(x)", .grace = 9 };
    expect(settings, "X--XX-oo", ".FHHFFHR");
    expect(settings, "XX__", ".FFR");
    settings.recorded = "sum(x) * 1 + 0 * (y or vector(0))";
    expect(settings, "X--XX", ".FHHF");

    /* The recording rule has not run yet when the alert is restored. */
    settings = (struct settings){
        .expr = "y > 1", .recorded = "sum(x)", .grace = 9, .restores_at_once = true
    };
    expect(settings, "X--|-XX", ".FH|HHF");
}

/* After a restart (|), the second evaluation restores the alerts. */
static void hold_survives_a_restart_without_being_extended(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 8, .for_steps = 2 };
    expect(settings, "XX--|---X", "pppp|.ppF");
    expect(settings, "XXX-|---X", "ppFH|.HHF");
    expect(settings, "XXX-|XXX", "ppFH|ppF");
    expect(settings, "XXX-|ooo", "ppFH|.R.");
    expect(settings, "XXX-|-------X", "ppFH|.HHHHHNp");
    expect((struct settings){ .grace = 8, .for_steps = 2, .restores_at_once = true }, "XXX----|--X",
           "ppFHHHH|HHF");
}

/* The alert has really ended (o), before or during the failures (-). */
static void restart_continues_no_hold_that_had_ended(void **state)
{
    (void)state;
    const struct settings settings = { .grace = 20, .for_steps = 3 };
    expect(settings, "XXXXo-|--XXXX", "pppFR.|..pppF");
    expect(settings, "XXXX-o-|--XXXX", "pppFHR.|..pppF");
    expect((struct settings){ .for_steps = 3 }, "XXXX-|--XXXX", "pppFN|..pppF");
}

/* Storage format 5 ends ALERTS_FOR_STATE when a hold begins, as happens without a grace. */
static void hold_that_was_stored_as_an_end_is_restored(void **state)
{
    (void)state;
    const char *const histories[] = { "XXX--|--X", "XXX--|XX", "XXX-o|--X" };
    const char *const results[] = { "HHF", "FF", "..p" };
    for (size_t i = 0; i < ARRAY_LEN(histories); i++) {
        const struct settings settings = { .for_steps = 2, .restores_at_once = true };
        char before[6] = {};
        memcpy(before, histories[i], 5);
        expect(settings, before, "ppFN.");
        create_group(settings, /*restores=*/true);
        fixture.env.started_at = time_of(5);
        fixture.env.missing_data_grace_ms = 20 * STEP_MS;
        for (int64_t step = 6; histories[i][step]; step++) {
            scrape("db1", "node", step, histories[i][step]);
            assert_int_equal(evaluate(step), results[i][step - 6]);
        }
    }
}

static void restart_interrupts_a_range(void **state)
{
    (void)state;
    const struct settings settings = { .expr = NEEDS_TWO_SAMPLES, .grace = 20, .for_steps = 2 };
    expect(settings, "XXXX|---XX", ".ppF|.HHHF");
    assert_string_equal(fixture.sent, "...F..F..F");

    /* The alert is pending again until the third evaluation, at which the scrape fails. */
    expect((struct settings){ .grace = 20, .for_steps = 2 }, "XXX|XX-X", "ppF|ppHF");
}

static void alert_that_ended_during_a_restart_is_resolved_by_the_next_scrapes(void **state)
{
    (void)state;
    struct settings settings = { .grace = 20, .for_steps = 2 };
    expect(settings, "XXX|oooXXX", "ppF|.R.ppF");
    assert_string_equal(fixture.sent, "..F......F");
    expect(settings, "XXX|XXo", "ppF|ppR");
    expect(settings, "XX|ooo", "pp|...");
    expect(settings, "XXX|rrr", "ppF|.R.");
    expect((struct settings){ .for_steps = 2 }, "XXX|ooo", "ppF|...");

    settings.expr = "up == 0";
    expect(settings, "---|ooo---", "ppF|.R.ppF");
    expect(settings, "---|--o", "ppF|ppR");
}

/* Each alert ends before the process has written its state for the first time. */
static void alert_that_ended_after_one_restart_is_not_restored_by_the_next(
    [[maybe_unused]] void **state)
{
    struct settings settings = { .grace = 20, .for_steps = 3 };
    expect(settings, "XXXX|ooo|XXXX", "pppF|.R.|pppF");
    expect(settings, "XXXX|XXo|XXXX", "pppF|ppR|pppF");
    expect(settings, "XX|ooo|XXXX", "pp|...|pppF");
    settings.restores_at_once = true;
    expect(settings, "XXXX|o|XXXX", "pppF|R|pppF");
}

/* The second rule finds the state of the first under its own name. */
static void rule_restores_no_alert_of_another_rule_with_its_name(void **state)
{
    (void)state;
    const struct settings settings = { .namesake = "x > 5", .grace = 20, .for_steps = 2 };
    expect(settings, "XXX-|--XXX", "ppFH|.HFFF");
    expect(settings, "XXX|XXXX", "ppF|ppFF");
}

static void alert_without_instance_is_held_across_a_restart(void **state)
{
    (void)state;
    const struct settings settings = { .expr = "sum(x) > 1", .grace = 30, .for_steps = 1 };
    expect(settings, "XX|---X", "pF|.HHF");
    expect(settings, "XX|------------X", "pF|.HHHHHHHHHHHF");
    expect(settings, "XX|XXXXXXXXXXX-", "pF|pFFFFFFFFFFH");
    expect(settings, "oo|ooXX-", "..|..pFH");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_a_grace_only_the_cause_is_added),
        cmocka_unit_test(held_time_does_not_count_towards_for),
        cmocka_unit_test(held_time_does_not_count_across_a_restart),
        cmocka_unit_test(pending_alert_starts_over_after_a_recovery_or_the_grace),
        cmocka_unit_test(held_alert_is_sent_once_with_the_end_of_its_grace),
        cmocka_unit_test(firing_alert_waits_for_its_period_again_after_the_grace),
        cmocka_unit_test(data_without_the_alert_ends_it_at_once),
        cmocka_unit_test(alert_on_up_is_not_affected),
        cmocka_unit_test(hold_outlasts_the_retention_of_resolved_alerts),
        cmocka_unit_test(keep_firing_for_comes_first),
        cmocka_unit_test(query_offset_also_applies_to_the_target),
        cmocka_unit_test(alert_must_name_the_failed_target),
        cmocka_unit_test(target_that_did_not_feed_the_alert_does_not_hold_it),
        cmocka_unit_test(aggregated_alert_is_held_while_a_failed_target_explains_it),
        cmocka_unit_test(series_that_ends_beside_a_failure_stays_ended),
        cmocka_unit_test(marker_from_a_peer_holds_if_the_target_fails_here_too),
        cmocka_unit_test(held_alert_has_its_series_and_leaves_room_in_the_limit),
        cmocka_unit_test(scrape_that_commits_between_the_queries_ends_no_hold),
        cmocka_unit_test(up_is_never_changed),
        cmocka_unit_test(second_query_runs_only_after_a_failure_and_only_once),
        cmocka_unit_test(second_query_that_times_out_continues_holds_and_begins_none),
        cmocka_unit_test(hold_lasts_until_the_range_has_two_samples),
        cmocka_unit_test(hold_that_a_range_has_delayed_ends_without_data),
        cmocka_unit_test(recorded_series_is_computed_again),
        cmocka_unit_test(hold_survives_a_restart_without_being_extended),
        cmocka_unit_test(restart_continues_no_hold_that_had_ended),
        cmocka_unit_test(hold_that_was_stored_as_an_end_is_restored),
        cmocka_unit_test(restart_interrupts_a_range),
        cmocka_unit_test(alert_that_ended_during_a_restart_is_resolved_by_the_next_scrapes),
        cmocka_unit_test(rule_restores_no_alert_of_another_rule_with_its_name),
        cmocka_unit_test(alert_that_ended_after_one_restart_is_not_restored_by_the_next),
        cmocka_unit_test(alert_without_instance_is_held_across_a_restart),
    };
    return cmocka_run_group_tests(tests, NULL, end);
}
