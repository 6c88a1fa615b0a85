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
    struct arena arena;
    struct err err;
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < ARRAY_LEN(given); i++) {
        const struct query_request *g = &given[i];
        struct query_request q;
        struct buf b = { 0 };
        query_request_write(&b, g);
        assert_true(query_request_read(&arena, g->is_range, buf_view(&b), &q, &err));
        assert_true(str_eq(q.query, g->query));
        assert_true(q.start_s == g->start_s);
        assert_true(q.end_s == g->end_s);
        assert_true(q.step_s == g->step_s);
        assert_true(q.timeout_s == g->timeout_s);
        assert_true(q.dedup == g->dedup);
        assert_true(q.partial == g->partial);
        assert_true(q.resolution_s == g->resolution_s);
        assert_true(q.lookback_s == g->lookback_s);
        assert_true(q.batch == g->batch);
        assert_true(q.replica_labels.n == g->replica_labels.n);
        assert_true((q.replica_labels.n == 0 || str_eq(q.replica_labels.v[0], replica)));
        buf_deinit(&b);
    }

    struct query_request q;
    assert_false(query_request_read(&arena, /*is_range=*/false, STR("\x32\x02\x0a\x00"), &q,
                                    &err)); /* storeMatchers */
    /* The first field announces 127 bytes that are missing. */
    assert_false(query_request_read(&arena, /*is_range=*/false, STR("\x0a\x7f"), &q, &err));
    assert_false(query_request_read(&arena, /*is_range=*/true,
                                    STR("\x10\xff\xff\xff\xff\xff\xff\xff\xff\x7f"), &q,
                                    &err)); /* The time overflows in milliseconds. */
    arena_deinit(&arena);
}

struct reading {
    struct arena arena;
    struct query_instant_result found;
    size_t messages;
};

static bool take(void *arg, struct str message)
{
    struct reading *reading = arg;
    struct err err;
    reading->messages++;
    assert_true(query_instant_result_read(&reading->arena, message, &reading->found, &err));
    return true;
}

static void thanos_grpc_query_responses_are_encoded_and_decoded(void **state)
{
    const struct label job = { STR("job"), STR("a") };
    const int64_t t = 1000;
    const double v = -2.5;
    const struct float_histogram histogram = { .count = 3, .sum = 4, .zero_count = 3 },
                                 *hs = &histogram;
    struct promql_series series[] = { { .labels = { &job, 1 }, .t = &t, .v = &v, .n = 1 },
                                      { .ht = &t, .h = &hs, .hn = 1 },
                                      { .t = &t, .v = &v, .n = 1 } };
    const struct str warning = STR("a store is away");
    const struct promql_result result = {
        .type = PROMQL_VECTOR, .series = series, .n = 3, .warnings = { &warning, 1 }
    };
    (void)state;

    for (size_t batch = 0; batch < 3; batch++) {
        struct reading reading = { 0 };
        arena_init(&reading.arena, ARENA_NO_LIMIT);
        query_result_send(&result, batch, take, &reading);

        /* The warning takes one message. The three series take one each, or two in batches of 2. */
        assert_int_equal(reading.messages, batch == 2 ? 3 : 4);
        assert_true(reading.found.n == 3);
        assert_true(reading.found.warnings.n == 1);
        assert_true(str_eq(reading.found.warnings.v[0], warning));
        assert_true(str_eq(labels_get(reading.found.v[0].labels, STR("job")), STR("a")));
        assert_true(reading.found.v[0].v == v);
        assert_false(reading.found.v[0].h);
        assert_true(reading.found.v[1].h);
        assert_true(reading.found.v[1].h->count == 3);
        assert_true(reading.found.v[1].h->sum == 4);
        arena_deinit(&reading.arena);
    }

    /* A scalar is decoded as one sample without labels. */
    struct reading reading = { 0 };
    struct err err;
    arena_init(&reading.arena, ARENA_NO_LIMIT);
    query_result_send(&(struct promql_result){ .type = PROMQL_SCALAR, .t = t, .scalar = 5 }, 0,
                      take, &reading);
    assert_true(reading.found.n == 1);
    assert_true(reading.found.v[0].v == 5);
    assert_true(reading.found.v[0].labels.n == 0);

    /* A nested field is longer than the message that contains it. */
    assert_false(query_instant_result_read(&reading.arena, STR("\x12\x03\x0a\x7f\x00"),
                                           &reading.found, &err));
    arena_deinit(&reading.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thanos_grpc_queries_round_trip_and_invalid_ones_fail),
        cmocka_unit_test(thanos_grpc_query_responses_are_encoded_and_decoded)
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
