/* Tests the construction and scrape status of a single target. targets.scn covers whole jobs. */
#include "scrape/target.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static const struct scrape_config job = {
    .job_name = STR_INIT("j"), .interval_ms = 30000, .timeout_ms = 5000, .classic_to_nhcb = true
};

static struct target *bare_target(void)
{
    static struct label v[] = { { STR_INIT("A"), STR_INIT("1") },
                                { STR_INIT("__address__"), STR_INIT("h") },
                                { STR_INIT("__scrape_interval__"), STR_INIT("20s") },
                                { STR_INIT("__scrape_timeout__"), STR_INIT("4s") } };
    return target_new(&job, (struct labels){ v, ARRAY_LEN(v) });
}

/* The target's labels set a 20 s interval and a 4 s timeout, which override the job's. The job
 * enables classic_to_nhcb. The target has one label without the "__" prefix and was never
 * scraped. */
static void unset_scrape_target_settings_come_from_job(void **state)
{
    (void)state;
    struct target *t = bare_target();
    assert_true(t->interval_ms == 20000 && t->timeout_ms == 4000 && t->classic_to_nhcb &&
                !t->native_histograms);
    assert_true(t->visible.n == 1 && t->hash == target_hash(&job, t->labels, &t->memory));
    assert_true(t->last_scrape.s == WIRE_TIME_ZERO.s &&
                str_eq(target_health_text(t->health), STR("unknown")));
    target_release(t);
}

static void latest_scrape_result_replaces_target_status(void **state)
{
    (void)state;
    struct target *t = bare_target();
    struct err err;

    /* A repeated error updates the status but reuses the stored text. */
    err_set(&err, ERR_IO, "first");
    target_report(t, (struct wire_time){ 1, 2 }, 0.5, /*series_limit_dropped=*/3, &err);
    const char *text = t->last_error.p;
    target_report(t, (struct wire_time){ 4, 5 }, 1.5, /*series_limit_dropped=*/6, &err);
    assert_true(t->last_scrape.s == 4 && t->last_scrape.ns == 5 && t->last_duration_s == 1.5 &&
                t->series_limit_dropped == 6);
    assert_true(str_eq(target_health_text(t->health), STR("down")) &&
                str_eq(t->last_error, STR("first")) && t->last_error.p == text);

    /* A successful scrape clears the error. */
    err.code = ERR_NONE;
    target_report(t, (struct wire_time){ 7, 8 }, 0, /*series_limit_dropped=*/0, &err);
    assert_true(str_eq(target_health_text(t->health), STR("up")) && !t->last_error.p);

    /* Release the target with both error texts set, so that a leak checker covers them. */
    err_set(&err, ERR_IO, "second");
    target_report(t, (struct wire_time){ 9, 0 }, 0, /*series_limit_dropped=*/0, &err);
    target_force_error(t, STR("forced"));
    target_release(t);
}

static void empty_target_label_uses_job_default_and_must_be_utf8(void **state)
{
    (void)state;
    struct label own[] = { { STR("__address__"), STR("h") },
                           { STR("a"), STR("\xff") },
                           { STR("b"), STR("") },
                           { STR("job"), STR("") } };
    struct label shared[] = { { STR("__metrics_path__"), STR("/") }, { STR("b"), STR("1") } };
    const struct labels targets[] = { { own + 2, 2 }, { own, 2 } };
    const struct target_group g = { .labels = { shared, 2 },
                                    .targets = targets,
                                    .targets_count = 2 };
    struct arena a;
    struct labels ls;
    struct err err;
    bool dropped;
    arena_init(&a, ARENA_NO_LIMIT);

    /* Target 0 has empty b and job labels. They remove the group's b and select the job's name. */
    ls = target_discovered(&job, &g, 0, &a);
    assert_true(str_eq(labels_get(ls, STR("job")), STR("j")) && !labels_has(ls, STR("b")));

    /* Target 1 has a value that is not UTF-8. */
    assert_false(target_labels(&job, target_discovered(&job, &g, 1, &a), &a, &ls, &dropped, &err));
    assert_string_equal(err.text, "invalid label value for \"a\": \"\\xff\"");
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(unset_scrape_target_settings_come_from_job),
        cmocka_unit_test(latest_scrape_result_replaces_target_status),
        cmocka_unit_test(empty_target_label_uses_job_default_and_must_be_utf8),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
