/* Tests that thanos.Query messages survive a round trip and that invalid ones are rejected. */
#include "thanos/query_message.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void thanos_grpc_queries_round_trip_and_invalid_ones_fail(void **state)
{
    const struct str replica = STR("replica");
    const struct query_request given[] = {
        { .query = STR("up"),
          .start_s = 7,
          .timeout_s = 120,
          .dedup = true,
          .replica_labels = { &replica, 1 },
          .batch = 64 },
        { .is_range = true,
          .query = STR("up"),
          .start_s = 7,
          .end_s = 9,
          .step_s = 1,
          .partial = true,
          .resolution_s = 300,
          .lookback_s = 5 },
    };
    struct arena a;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(given); i++) {
        const struct query_request *g = &given[i];
        struct query_request q;
        struct buf b = { 0 };
        query_request_write(&b, g);
        assert_true(query_request_read(&a, g->is_range, buf_view(&b), &q, &err));
        assert_true(str_eq(q.query, g->query) && q.start_s == g->start_s && q.end_s == g->end_s &&
                    q.step_s == g->step_s && q.timeout_s == g->timeout_s);
        assert_true(q.dedup == g->dedup && q.partial == g->partial &&
                    q.resolution_s == g->resolution_s && q.lookback_s == g->lookback_s &&
                    q.batch == g->batch);
        assert_true(q.replica_labels.n == g->replica_labels.n &&
                    (q.replica_labels.n == 0 || str_eq(q.replica_labels.v[0], replica)));
        buf_deinit(&b);
    }
    struct query_request q;
    assert_false(
        query_request_read(&a, false, STR("\x32\x02\x0a\x00"), &q, &err)); /* storeMatchers */
    assert_false(query_request_read(&a, false, STR("\x0a\x7f"), &q, &err));
    assert_false(query_request_read(&a, true, STR("\x10\xff\xff\xff\xff\xff\xff\xff\xff\x7f"), &q,
                                    &err)); /* The time overflows in milliseconds. */
    arena_deinit(&a);
}

struct reading {
    struct arena arena;
    struct query_instant_result found;
    size_t messages;
};
static bool take(void *arg, struct str message)
{
    struct reading *r = arg;
    struct err err;
    r->messages++;
    assert_true(query_instant_result_read(&r->arena, message, &r->found, &err));
    return true;
}

static void thanos_grpc_query_responses_are_encoded_and_decoded(void **state)
{
    const struct label job = { STR("job"), STR("a") };
    const int64_t t = 1000;
    const double v = -2.5;
    const struct float_histogram h = { .count = 3, .sum = 4, .zero_count = 3 }, *hs = &h;
    struct promql_series series[] = { { .labels = { &job, 1 }, .t = &t, .v = &v, .n = 1 },
                                      { .ht = &t, .h = &hs, .hn = 1 },
                                      { .t = &t, .v = &v, .n = 1 } };
    const struct str warning = STR("a store is away");
    const struct promql_result result = {
        .type = PROMQL_VECTOR, .series = series, .n = 3, .warnings = { &warning, 1 }
    };
    (void)state;
    for (size_t batch = 0; batch < 3; batch++) {
        struct reading r = { 0 };
        arena_init(&r.arena, ARENA_NO_LIMIT);
        query_result_send(&result, batch, take, &r);
        assert_int_equal(r.messages, batch == 2 ? 3 : 4);
        assert_true(r.found.n == 3 && r.found.warnings.n == 1 &&
                    str_eq(r.found.warnings.v[0], warning));
        assert_true(str_eq(labels_get(r.found.v[0].labels, STR("job")), STR("a")) &&
                    r.found.v[0].v == v && !r.found.v[0].h);
        assert_true(r.found.v[1].h && r.found.v[1].h->count == 3 && r.found.v[1].h->sum == 4);
        arena_deinit(&r.arena);
    }
    struct reading r = { 0 };
    struct err err;
    arena_init(&r.arena, ARENA_NO_LIMIT);
    query_result_send(&(struct promql_result){ .type = PROMQL_SCALAR, .t = t, .scalar = 5 }, 0,
                      take, &r);
    assert_true(r.found.n == 1 && r.found.v[0].v == 5 && r.found.v[0].labels.n == 0);
    assert_false(query_instant_result_read(&r.arena, STR("\x12\x03\x0a\x7f\x00"), &r.found, &err));
    arena_deinit(&r.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thanos_grpc_queries_round_trip_and_invalid_ones_fail),
        cmocka_unit_test(thanos_grpc_query_responses_are_encoded_and_decoded)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
