/* Tests how a received batch accounts for its size and reports errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/storage/memory.h"
#include "remote/receive/batch_int.h"

static struct {
    struct receiver_options o;
    struct in_batch in;
    struct write_response response;
    struct arena arena;
} w;
static const struct labels up = { &(const struct label){ STR_INIT("__name__"), STR_INIT("up") },
                                  1 };

static int set_up(void **state)
{
    (void)state;
    w.o.storage = memory_storage_new();
    arena_init(&w.arena, ARENA_NO_LIMIT);
    return !in_batch_begin(&w.in, &w.o, 0, true, &w.arena, &w.response);
}

static int tear_down(void **state)
{
    (void)state;
    memory_storage_free(w.o.storage);
    arena_deinit(&w.arena);
    return 0;
}

/* Returns the bytes charged to the batch since the last call, and restores its full budget. */
static size_t spent(void)
{
    const size_t n = REMOTE_EXPANDED_BYTES_MAX - w.in.room;
    w.in.room = REMOTE_EXPANDED_BYTES_MAX;
    return n;
}

/* spent() returns the bytes charged since its last call. The label __name__="up" has 10 bytes. The
 * histogram has 3 + 1 buckets as an integer histogram and 5 + 2 as a float one. */
static void remote_write_size_counts_strings_and_fixed_cost_per_item(void **state)
{
    struct histogram_message m = { .h = { .positive.deltas_count = 3, .negative.deltas_count = 1 },
                                   .fh = { .positive.buckets_count = 5,
                                           .negative.buckets_count = 2 } };
    (void)state;
    assert_true(in_batch_spend_labels(&w.in, up) && spent() == 10 + COST_LABEL);
    assert_true(in_batch_spend_exemplar(&w.in, up) && spent() == 10 + COST_LABEL + 2 * COST_ITEM);
    assert_true(in_batch_sample(&w.in, &(series_ref){ 0 }, &up, 0, 1, 1) == APPEND_OK &&
                spent() == COST_ITEM);
    m.t = INT64_MAX; /* This timestamp keeps storage from reading the buckets. */
    assert_int_equal(in_batch_histogram(&w.in, &(series_ref){ 0 }, &up, &m), APPEND_OUT_OF_BOUNDS);
    assert_int_equal(spent(), COST_HISTOGRAM + 4 * COST_BUCKET);
    m.is_float = true;
    assert_int_equal(in_batch_histogram(&w.in, &(series_ref){ 0 }, &up, &m), APPEND_OUT_OF_BOUNDS);
    assert_int_equal(spent(), COST_HISTOGRAM + 7 * COST_BUCKET);

    /* The batch continues after a client error. A server error ends it and discards its samples. */
    assert_true(in_batch_problem(&w.in, 400, "bad") && spent() == COST_PROBLEM);
    assert_true(!in_batch_problem(&w.in, 500, "worse") && spent() == 0);
    assert_false(in_batch_problem(&w.in, 400, "bad again"));
    in_batch_end(&w.in, &w.arena, &w.response);
    assert_true(w.response.status == 500 && w.response.written[WRITE_SAMPLES] == 0);
    assert_string_equal(w.response.text.p, "bad\nworse\nbad again");
}

/* The batch has an error and a sample when an exemplar exceeds its remaining size budget. Every
 * later call fails, the sample is discarded, and the size error replaces the other messages. */
static void oversized_remote_write_has_one_error_and_stores_nothing(void **state)
{
    int64_t oldest;
    (void)state;
    assert_true(in_batch_problem(&w.in, 400, "bad"));
    assert_int_equal(in_batch_sample(&w.in, &(series_ref){ 0 }, &up, 0, 1, 1), APPEND_OK);
    w.in.room = 2 * COST_ITEM - 1;
    assert_false(in_batch_spend_exemplar(&w.in, up));
    assert_false(in_batch_spend(&w.in, 1));
    assert_false(in_batch_problem(&w.in, 400, "bad again"));
    assert_int_equal(in_batch_sample(&w.in, &(series_ref){ 0 }, &up, 0, 2, 1),
                     APPEND_OUT_OF_BOUNDS);
    in_batch_end(&w.in, &w.arena, &w.response);
    assert_true(w.response.status == 400 && !storage_start_time(w.o.storage, &oldest));
    assert_string_equal(
        w.response.text.p,
        "request too large: its series, labels and samples expand to more than 256 MiB");
}

/* The label has exactly the maximum size, and then one byte more. With skips_oversized, rejecting
 * it sets `partial`, which allows the rest of the request to be stored. */
static void remote_write_labels_are_limited_to_one_mebibyte(void **state)
{
    static const char text[REMOTE_LABEL_BYTES_MAX];
    struct label l = { STR("a"), { text, sizeof text - 1 } };
    (void)state;
    w.in.partial = false;
    w.in.skips_oversized = true;
    assert_true(in_batch_spend_labels(&w.in, (struct labels){ &l, 1 }));
    l.value.n++;
    assert_true(!in_batch_spend_labels(&w.in, (struct labels){ &l, 1 }) && w.in.partial);
    w.in.partial = false; /* Simulate an earlier error, which must remain fatal. */
    assert_true(!in_batch_spend_labels(&w.in, (struct labels){ &l, 1 }) && !w.in.partial);
    in_batch_end(&w.in, &w.arena, &w.response);
    assert_true(
        str_starts(w.response.text,
                   STR("labels too large: 1048577 bytes in one set, the limit is 1048576\n")));
}

/* The first message fills the 16 KiB of the response. Later messages are replaced by "...", and
 * their labels are not formatted. */
static void long_remote_write_error_response_is_truncated_once(void **state)
{
    (void)state;
    assert_true(in_batch_problem(&w.in, 400, "%16384s", "x"));
    assert_true(in_batch_problem(&w.in, 400, "more"));
    assert_int_equal(in_batch_format_labels(&w.in, up).n, 0);
    in_batch_end(&w.in, &w.arena, &w.response);
    assert_true(str_ends(w.response.text, STR(" x\n...")));
}

#define FIXTURE_TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(remote_write_size_counts_strings_and_fixed_cost_per_item),
        FIXTURE_TEST(oversized_remote_write_has_one_error_and_stores_nothing),
        FIXTURE_TEST(remote_write_labels_are_limited_to_one_mebibyte),
        FIXTURE_TEST(long_remote_write_error_response_is_truncated_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
