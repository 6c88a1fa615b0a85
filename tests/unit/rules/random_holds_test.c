/* Draws rules and series, and evaluates them with and without failed scrapes and a grace. The
 * properties are those of docs/developers/internals/missing-data.md. The reference is the same rule
 * with a grace of 0, which is how Prometheus evaluates it. */
#include "base/rng.h"
#include "model/storage/memory.h"
#include "model/storage/unbroken.h"
#include "rules/rules.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { SEEDS = 150, STEPS = 40, WARM_STEPS = 16, GRACE_STEPS = 14, IDS = 2 };
static constexpr int64_t STEP_MS = 15000;
static constexpr wall_ms EPOCH_MS = 1800000000000;

/* The series of the gateway have other labels than their target. No rule reads the last target. */
enum target { NODE_1, NODE_2, GATEWAY, UNRELATED, TARGETS };
static const char *const instances[TARGETS] = { "n1", "n2", "gateway", "other" };

struct draw {
    struct buf alert, recorded[3];
    int64_t for_steps, offset_steps;
    bool fails[STEPS][TARGETS];
    int values[STEPS][TARGETS][IDS]; /* 0 means that the response lacks these series. */
};

/* ---- Expressions. Each has the label `id`, and no name. ---- */

#define PICK(rng, ...)                                                                             \
    ((const char *[]){ __VA_ARGS__ }[rng_below(rng, ARRAY_LEN(((const char *[]){ __VA_ARGS__ })))])

static void write_source(struct buf *out, struct rng *rng, bool may_be_recorded)
{
    const char *name = may_be_recorded && rng_below(rng, 2)
                           ? PICK(rng, "first", "second")
                           : PICK(rng, "x", "x{instance='n1'}", "x{job='batch'}");
    const char *offset = PICK(rng, "", "", " offset 30s");
    buf_printf(out, "%s by (id) (", PICK(rng, "sum", "max", "min"));
    switch (rng_below(rng, 7)) {
    case 0:
        buf_printf(out, "%s_over_time(%s[45s]%s)", PICK(rng, "avg", "min", "last"), name, offset);
        break;
    case 1:
        buf_printf(out, "max_over_time((%s%s + 0)[1m:30s])", name, offset);
        break;
    case 2:
        buf_printf(out, "round(15 * irate(requests[40s]%s))", offset);
        break;
    case 3:
        buf_printf(out, "histogram_count(latency%s)", offset);
        break;
    case 4:
        buf_c(out, "min_over_time(round(15 * irate(requests[40s]))[45s:15s])");
        break;
    default:
        buf_printf(out, "%s%s", name, offset);
    }
    buf_byte(out, ')');
}

static void write_expression(struct buf *out, struct rng *rng, bool may_be_recorded)
{
    buf_byte(out, '(');
    write_source(out, rng, may_be_recorded);
    if (rng_below(rng, 2)) {
        buf_printf(out, " %s on (id) ", PICK(rng, "+", "*", "and", "or"));
        write_source(out, rng, may_be_recorded);
    }
    buf_byte(out, ')');
}

/* Two rules share the name `first`, and `second` reads them. */
static struct draw *draw_new(uint64_t seed, bool is_constant, bool fails_only_unrelated)
{
    struct rng rng;
    rng_seed(&rng, seed);
    struct draw *draw = test_calloc(1, sizeof *draw);
    write_expression(&draw->alert, &rng, /*may_be_recorded=*/true);
    buf_printf(&draw->alert, " %s %d", PICK(&rng, ">", ">", "<"), 1 + (int)rng_below(&rng, 5));
    write_expression(&draw->recorded[0], &rng, /*may_be_recorded=*/false);
    write_expression(&draw->recorded[1], &rng, /*may_be_recorded=*/false);
    buf_printf(&draw->recorded[2], "%s", PICK(&rng, "sum by (id) (first)", "max by (id) (first)"));
    draw->for_steps = is_constant || fails_only_unrelated ? (int64_t)rng_below(&rng, 3) : 0;
    draw->offset_steps = (int64_t)rng_below(&rng, 2);

    for (size_t step = 0; step < STEPS; step++) {
        for (enum target target = 0; target < TARGETS; target++) {
            const bool may_fail = fails_only_unrelated
                                      ? target == UNRELATED
                                      : step >= WARM_STEPS && step < WARM_STEPS + 6;
            draw->fails[step][target] = may_fail && rng_below(&rng, 3) > 0;
            for (size_t id = 0; id < IDS; id++) {
                const bool changes = step == 0 || (!is_constant && rng_below(&rng, 4) == 0);
                draw->values[step][target][id] = changes ? is_constant + (int)rng_below(&rng, 4)
                                                         : draw->values[step - 1][target][id];
            }
        }
    }
    return draw;
}

static void draw_free(struct draw *draw)
{
    buf_deinit(&draw->alert);
    for (size_t i = 0; i < ARRAY_LEN(draw->recorded); i++)
        buf_deinit(&draw->recorded[i]);
    test_free(draw);
}

/* ---- Scrapes and evaluations ---- */

static void store(struct storage *storage, const char *name, const char *id, enum target target,
                  struct memory_sample sample)
{
    const bool is_pushed = target == GATEWAY && *id;
    struct label labels[] = { { STR("__name__"), str_c(name) },
                              { STR("id"), str_c(id) },
                              { STR("instance"), str_c(is_pushed ? "" : instances[target]) },
                              { STR("job"), is_pushed ? STR("batch") : STR("node") } };
    struct err err;
    assert_true(memory_storage_load(storage, labels_normalize(labels, 4), &sample, &err));
}

struct scraper {
    struct storage *storage;
    bool is_live[TARGETS][IDS], is_down[TARGETS];
    double requests[TARGETS][IDS];
    uint32_t failures;
};

/* All targets are scraped at the same time. */
static void scrape(struct scraper *scraper, const struct draw *draw, size_t step,
                   enum target target, bool fails)
{
    wall_ms t = unbroken_ordinary_time(EPOCH_MS + (int64_t)step * STEP_MS);
    if (fails && !scraper->is_down[target])
        t = unbroken_failure_time(t, STEP_MS, scraper->failures++);
    scraper->is_down[target] = fails;
    store(scraper->storage, "up", "", target, (struct memory_sample){ .t = t, .v = !fails });

    for (size_t id = 0; target != UNRELATED && id < IDS; id++) {
        const int value = draw->values[step][target][id];
        const bool is_live = value > 0 && !fails;
        scraper->requests[target][id] += value;
        const struct float_histogram histogram = { .count = value, .zero_count = value };
        const struct memory_sample samples[] = { { .t = t, .v = value },
                                                 { .t = t, .v = scraper->requests[target][id] },
                                                 { .t = t, .h = &histogram } };
        const char *const names[] = { "x", "requests", "latency" };
        for (size_t i = 0; (is_live || scraper->is_live[target][id]) && i < ARRAY_LEN(names); i++)
            store(scraper->storage, names[i], id ? "b" : "a", target,
                  is_live ? samples[i] : (struct memory_sample){ .t = t, .v = stale_nan() });
        scraper->is_live[target][id] = is_live;
    }
}

/* The state of the alert for each id in each step. */
struct outcome {
    enum rule_state states[STEPS][IDS];
    size_t step, held_count;
};

static void read_rule(void *arg, const struct rule_view *rule)
{
    struct outcome *outcome = arg;
    assert_true(str_eq(rule->health, STR("ok")));
    for (size_t i = 0; i < rule->alerts_count; i++) {
        const struct rule_alert *alert = rule->alerts[i];
        const size_t id = str_eq(labels_get(alert->labels, STR("id")), STR("b"));
        if (alert->state != RULE_INACTIVE)
            outcome->states[outcome->step][id] = alert->state;
        outcome->held_count += alert->held_until != RULE_NEVER;
    }
}

static struct rule_group *group_of(const struct rule_spec *rules, size_t count, int64_t offset_ms)
{
    struct err err;
    struct rule_group *group =
        rule_group_new(&(struct rule_group_spec){ .name = STR("g"),
                                                  .rules = rules,
                                                  .rules_count = count,
                                                  .interval_ms = STEP_MS,
                                                  .query_offset_ms = offset_ms },
                       &err);
    assert_non_null(group);
    return group;
}

static void fail_on_error([[maybe_unused]] void *arg, const struct rule_report *report)
{
    if (report->what)
        fail_msg("%s: %.*s", report->what, STR_ARG(err_text(report->err)));
}

/* Each group runs before the one that it reads, so that it is one evaluation behind. */
static struct outcome play(const struct draw *draw, bool has_failures, int64_t grace_steps)
{
    static const struct label kinds[] = { { STR_INIT("kind"), STR_INIT("0") },
                                          { STR_INIT("kind"), STR_INIT("1") } };
    const struct rule_spec rules[] = {
        { .is_alert = true,
          .name = STR("A"),
          .expr = buf_view(&draw->alert),
          .for_ms = draw->for_steps * STEP_MS },
        { .name = STR("second"), .expr = buf_view(&draw->recorded[2]) },
        { .name = STR("first"), .expr = buf_view(&draw->recorded[0]), .labels = { &kinds[0], 1 } },
        { .name = STR("first"), .expr = buf_view(&draw->recorded[1]), .labels = { &kinds[1], 1 } },
    };
    struct rule_group *groups[] = { group_of(rules, 1, draw->offset_steps * STEP_MS),
                                    group_of(rules + 1, 1, 0), group_of(rules + 2, 2, 0) };
    struct scraper scraper = { .storage = memory_storage_new() };
    const struct rule_env env = { .storage = scraper.storage,
                                  .local_storage = scraper.storage,
                                  .groups = groups,
                                  .groups_count = ARRAY_LEN(groups),
                                  .report = fail_on_error,
                                  .missing_data_grace_ms = grace_steps * STEP_MS };

    struct outcome outcome = {};
    for (; outcome.step < STEPS; outcome.step++) {
        for (enum target target = 0; target < TARGETS; target++)
            scrape(&scraper, draw, outcome.step, target,
                   has_failures && draw->fails[outcome.step][target]);
        for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
            const rule_time at =
                (EPOCH_MS + (int64_t)outcome.step * STEP_MS + 1000 * (int64_t)(i + 1)) *
                RULE_NS_PER_MS;
            assert_true(
                rule_group_evaluate(groups[i], &env, &(struct rule_tick){ .at = at, .now = at }));
        }
        rule_group_read(groups[0], &(struct rule_reader){ .arg = &outcome, .rule = read_rule });
    }

    for (size_t i = 0; i < ARRAY_LEN(groups); i++)
        rule_group_release(groups[i]);
    memory_storage_free(scraper.storage);
    return outcome;
}

static void expect(bool holds, const struct draw *draw, uint64_t seed, size_t step)
{
    if (!holds)
        fail_msg("seed %d, step %zu: %.*s; first = %.*s and %.*s; second = %.*s", (int)seed, step,
                 STR_ARG(buf_view(&draw->alert)), STR_ARG(buf_view(&draw->recorded[0])),
                 STR_ARG(buf_view(&draw->recorded[1])), STR_ARG(buf_view(&draw->recorded[2])));
}

/* ---- The properties ---- */

static void constant_alert_fires_through_short_failures([[maybe_unused]] void **state)
{
    size_t held_count = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct draw *draw = draw_new(seed, /*is_constant=*/true, /*fails_only_unrelated=*/false);
        const struct outcome held = play(draw, /*has_failures=*/true, GRACE_STEPS);
        for (size_t id = 0; id < IDS; id++)
            for (size_t step = WARM_STEPS;
                 held.states[WARM_STEPS - 1][id] == RULE_FIRING && step < STEPS; step++)
                expect(held.states[step][id] == RULE_FIRING, draw, seed, step);
        held_count += held.held_count > 0;
        draw_free(draw);
    }
    assert_true(held_count > SEEDS / 4);
}

static void alert_starts_only_if_it_would_without_a_grace([[maybe_unused]] void **state)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct draw *draw =
            draw_new(seed, /*is_constant=*/seed % 2, /*fails_only_unrelated=*/false);
        const struct outcome held = play(draw, /*has_failures=*/true, GRACE_STEPS);
        const struct outcome failed = play(draw, /*has_failures=*/true, /*grace_steps=*/0);
        const struct outcome healthy = play(draw, /*has_failures=*/false, /*grace_steps=*/0);
        for (size_t step = 1; step < STEPS; step++)
            for (size_t id = 0; id < IDS; id++)
                expect(held.states[step][id] != RULE_FIRING ||
                           held.states[step - 1][id] == RULE_FIRING ||
                           failed.states[step][id] == RULE_FIRING ||
                           healthy.states[step][id] == RULE_FIRING,
                       draw, seed, step);
        draw_free(draw);
    }
}

static void failure_of_an_unread_target_changes_no_alert([[maybe_unused]] void **state)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct draw *draw = draw_new(seed, /*is_constant=*/false, /*fails_only_unrelated=*/true);
        const struct outcome held = play(draw, /*has_failures=*/true, GRACE_STEPS);
        const struct outcome plain = play(draw, /*has_failures=*/true, /*grace_steps=*/0);
        for (size_t step = 0; step < STEPS; step++)
            expect(memcmp(held.states[step], plain.states[step], sizeof held.states[step]) == 0,
                   draw, seed, step);
        draw_free(draw);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(constant_alert_fires_through_short_failures),
        cmocka_unit_test(alert_starts_only_if_it_would_without_a_grace),
        cmocka_unit_test(failure_of_an_unread_target_changes_no_alert),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
