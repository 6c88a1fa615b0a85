/* Tests parsing of query responses: vectors, scalars, warnings, errors and malformed bodies. */
#include "thanos/query_response.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct response {
    struct arena arena;
    struct rule_elements found;
    struct str_list warnings;
    struct err err;
};

static bool read(struct response *a, const char *body)
{
    arena_reset(&a->arena);
    return query_response_read(&a->arena, str_c(body), &a->found, &a->warnings, &a->err);
}

static void ruler_parses_vector_and_scalar_query_results(void **state)
{
    struct response a;
    (void)state;
    arena_init(&a.arena, ARENA_NO_LIMIT);
    assert_true(read(&a, "{\"status\":\"success\",\"data\":{\"resultType\":\"vector\",\"result\":["
                         "{\"metric\":{\"job\":\"b\",\"a\":\"x\"},\"value\":[1.5,\"+Inf\"]},{"
                         "\"metric\":{},\"value\":[1.5,\"-2.5e3\"]},"
                         "{\"metric\":{\"h\":\"1\"},\"histogram\":[1.5,{\"count\":\"3\"}]}]},"
                         "\"warnings\":[\"one\",\"two\"]}"));

    /* The histogram element is skipped, and labels are sorted by name. */
    assert_int_equal(a.found.n, 2);
    assert_true(isinf(a.found.v[0].v) && a.found.v[1].v == -2500 && a.found.v[1].labels.n == 0);
    assert_true(str_eq(labels_get(a.found.v[0].labels, STR("job")), STR("b")) &&
                str_eq(a.found.v[0].labels.v[0].name, STR("a")));
    assert_int_equal(a.warnings.n, 2);
    assert_true(read(&a, "{\"data\":{\"result\":[7,\"3\"],\"resultType\":\"scalar\"}}"));
    assert_true(a.found.n == 1 && a.found.v[0].v == 3 && a.warnings.n == 0);
    assert_true(read(&a, "{\"data\":{\"resultType\":\"vector\",\"result\":[]}}") && a.found.n == 0);
    arena_deinit(&a.arena);
}

static void ruler_rejects_query_errors_and_malformed_responses(void **state)
{
    static const struct {
        const char *body, *why;
    } cases[] = {
        { "{\"status\":\"error\",\"errorType\":\"bad_data\",\"error\":\"no such function\"}",
          "no such function" },
        { "{\"data\":{\"resultType\":\"matrix\",\"result\":[]}}",
          "unknown response type: 'matrix'" },
        { "{\"data\":{\"resultType\":\"vector\",\"result\":[{\"metric\":{},\"value\":[1,\"x\"]}]}}",
          NULL },
        { "{\"data\":{\"resultType\":\"vector\",\"result\":[{\"metric\":{},\"value\":[1]}]}}",
          NULL },
        { "<html>", NULL },
        { "{}", NULL },
        { "", NULL },
    };
    struct response a;
    (void)state;
    arena_init(&a.arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_false(read(&a, cases[i].body));
        if (cases[i].why)
            assert_string_equal(a.err.text, cases[i].why);
    }
    arena_deinit(&a.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ruler_parses_vector_and_scalar_query_results),
        cmocka_unit_test(ruler_rejects_query_errors_and_malformed_responses)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
