/* Tests which language elements each feature flag enables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/promql.h"

static void collect_enabled(void *arg, const char *category, struct str name, bool on)
{
    if (on)
        buf_printf(arg, "%s.%.*s\n", category, STR_ARG(name));
}

/* Each row has a flag and the entries that it adds to the list of features enabled by default. */
static void feature_flag_enables_only_its_own_promql_syntax(void **state)
{
    static const char *const rows[][2] = {
        { "promql-delayed-name-removal", " promql.delayed_name_removal" },
        { "promql-binop-fill-modifiers", " promql.fill promql.fill_left promql.fill_right" },
        { "use-start-timestamps", "" },
        { "type-and-unit-labels", " promql.type_and_unit_labels" },
        { "promql-per-step-stats", " promql.per_step_stats" },
    };
    struct buf always = { 0 }, with = { 0 }, opened = { 0 };
    (void)state;
    promql_list_features(0, collect_enabled, &always);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++, buf_reset(&with), buf_reset(&opened)) {
        assert_int_not_equal(promql_feature(str_c(rows[i][0])), 0);
        promql_list_features(promql_feature(str_c(rows[i][0])), collect_enabled, &with);
        for (struct str rest = buf_view(&with), line; rest.n && str_split(&rest, '\n', &line);)
            if (!str_contains(buf_view(&always), str_of(line.p, line.n + 1)))
                buf_printf(&opened, " %.*s", STR_ARG(line));
        assert_string_equal(buf_view(&opened).p, rows[i][1]);
    }
    assert_int_equal(promql_feature(STR("promql")), 0);
    buf_deinit(&always);
    buf_deinit(&with);
    buf_deinit(&opened);
}

static void default_promql_feature_list_is_complete_without_experiments(void **state)
{
    static const struct {
        const char *line;
        bool experimental;
    } rows[] = {
        { "promql.without\n", false },          { "promql_operators.!=\n", false },
        { "promql_operators.unless\n", false }, { "promql_operators.limitk\n", true },
        { "promql_functions.abs\n", false },    { "promql_functions.year\n", false },
        { "promql_functions.info\n", true },
    };
    struct buf always = { 0 }, with = { 0 };
    (void)state;
    promql_list_features(0, collect_enabled, &always);
    promql_list_features(promql_feature(STR("promql-experimental-functions")), collect_enabled,
                         &with);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(str_contains(buf_view(&always), str_c(rows[i].line)),
                         !rows[i].experimental);
        assert_true(str_contains(buf_view(&with), str_c(rows[i].line)));
    }
    buf_deinit(&always);
    buf_deinit(&with);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(feature_flag_enables_only_its_own_promql_syntax),
        cmocka_unit_test(default_promql_feature_list_is_complete_without_experiments),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
