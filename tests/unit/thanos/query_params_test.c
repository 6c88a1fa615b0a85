/* Tests the parsing and validation of the Thanos query parameters. */
#include "thanos/query_params.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static bool read(struct arena *a, const char *query, int64_t step_ms, struct view_options *o,
                 struct err *err)
{
    static const struct str own[] = { STR_INIT("replica") };
    const struct query_defaults d = { .replica_labels = { own, 1 }, .partial = true };
    struct http_params ps;
    http_params_parse(a, str_c(query), &ps);
    return query_params_read(&ps, &d, step_ms, a, o, err);
}

static void thanos_query_parameters_are_parsed_and_validated(void **state)
{
    struct arena a;
    struct view_options o;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);

    /* The defaults of this test are one replica label and partial responses. */
    assert_true(read(&a, "", /*step_ms=*/0, &o, &err));
    assert_true(o.dedup && o.partial && o.resolution_ms == 0 && o.replica_labels.n == 1);

    /* The resolution "auto" is a fifth of the step of 100 s. */
    assert_true(read(
        &a,
        "dedup=F&partial_response=0&max_source_resolution=auto&replicaLabels[]=a&replicaLabels[]=b",
        /*step_ms=*/100000, &o, &err));
    assert_true(!o.dedup && !o.partial && o.resolution_ms == 20000 && o.replica_labels.n == 2);
    assert_true(read(&a, "max_source_resolution=1h", /*step_ms=*/0, &o, &err) &&
                o.resolution_ms == 3600000);
    assert_true(read(&a, "max_source_resolution=300", /*step_ms=*/0, &o, &err) &&
                o.resolution_ms == 300000);
    assert_false(read(&a, "dedup=perhaps", /*step_ms=*/0, &o, &err));
    assert_true(str_starts(err_text(&err), STR("'dedup' parameter")));
    assert_false(read(&a, "max_source_resolution=-5", /*step_ms=*/0, &o, &err));
    assert_false(read(&a, "max_source_resolution=soon", /*step_ms=*/0, &o, &err));
    assert_false(read(&a, "storeMatch[]=%7Ba", /*step_ms=*/0, &o, &err));
    arena_deinit(&a);
}

/* The arguments are the configured lookback and the resolution, in milliseconds. */
static void query_lookback_is_extended_for_coarse_resolutions(void **state)
{
    (void)state;
    assert_int_equal(query_params_lookback(300000, 0), 300000);
    assert_int_equal(query_params_lookback(300000, 300000), 300000);
    assert_int_equal(query_params_lookback(60000, 300000), 300000);
    assert_int_equal(query_params_lookback(300000, 3600000), 3600000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thanos_query_parameters_are_parsed_and_validated),
        cmocka_unit_test(query_lookback_is_extended_for_coarse_resolutions)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
