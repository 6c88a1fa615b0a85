/* Tests that the remote read client decodes what the server encodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "model/storage/memory.h"
#include "remote/histogram.h"
#include "remote/read.h"
#include "remote/read/client_int.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/rechunk.h"

static struct label external_label = { STR_INIT("replica"), STR_INIT("a") };
static const struct labels external = { &external_label, 1 };

/* Adds m{i="0"} to m{i="2"}, with a sample every second for 100 s. The value is the time in
 * seconds. */
static void add_three_series(struct storage *st)
{
    struct appender *a;
    struct err err = { 0 };
    assert_true(storage_appender(st, NULL, &a, &err));
    for (unsigned i = 0; i < 3; i++) {
        struct label ls[] = { { STR("__name__"), STR("m") }, { STR("i"), str_of("012" + i, 1) } };
        const struct labels labels = { ls, 2 };
        series_ref ref = 0;
        for (int64_t t = 0; t < 100; t++)
            assert_int_equal(append_sample(a, &ref, &labels, t * 1000, (double)t), APPEND_OK);
    }
    assert_true(append_commit(a, &err));
}

/* The request that a client with these external labels makes for {__name__="m",i!="1"}. */
static void encode_test_request(struct arena *a, struct read_selector *q, struct buf *out)
{
    struct matcher v[] = { { .op = MATCH_EQ, .name = STR("__name__"), .value = STR("m") },
                           { .op = MATCH_NE, .name = STR("i"), .value = STR("1") } };
    const struct matchers ms = { v, 2 };
    const struct remote_read_config c = { .filter_external_labels = true };
    const struct select_hints hints = { .step_ms = 1000, .function = STR("rate") };
    assert_true(read_selector_prepare(a, &c, external, &ms, q));
    assert_int_equal(q->added_count, 1);
    read_selector_write(out, q, 10000, 19000, &hints);
}

static bool decode(void *arg, const struct encoded_chunk *c, struct err *err)
{
    return chunk_decode(c->encoding, c->bytes, 10000, 19000, arg, err);
}

/* Checks the number of series, and that each has `samples` samples from 10 s to 19 s, starts with
 * the value 10 and lacks the external label. */
static void expect_series_and_samples(struct series_set *set, size_t series, size_t samples)
{
    struct series *s;
    struct columns c = { 0 };
    struct err err = { 0 };
    size_t n = 0;
    while (series_set_next(set, &s, &err) && s) {
        n++;
        columns_reset(&c);
        assert_true(series_read(s, 10000, 19000, &c, &err));
        assert_int_equal(c.n, samples);
        assert_true(c.v[0] == 10);
        columns_reset(&c);

        /* Read the chunks, as a server that forwards them would. */
        assert_true(series_chunks(s, 10000, 19000, decode, &c, &err));
        assert_int_equal(c.n, samples);
        assert_true(c.v[0] == 10);
        assert_false(labels_has(s->labels, STR("replica")));
    }
    assert_int_equal(n, series);
    columns_deinit(&c);
}

/* The request selects two of the three series and ten samples of each, so a sample limit of 20 is
 * just enough. */
static void remote_read_served_samples_round_trip_through_client(void **state)
{
    struct arena a;
    struct buf requested = { 0 }, response = { 0 };
    struct read_selector q;
    struct read_request r;
    struct series_set *set;
    struct err err = { 0 };
    struct storage *st = memory_storage_new();
    const struct read_source from = { .storage = st, .external = external };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    add_three_series(st);
    encode_test_request(&a, &q, &requested);
    assert_true(read_request_parse(&a, buf_view(&requested), &r, &err));
    assert_true(r.streamed && r.n == 1 && r.queries[0].start == 10000);
    assert_true(read_samples(&r, &from, 20, &response, &err));
    assert_true(read_response_samples(&a, buf_view(&response), &q, &set, &err));
    expect_series_and_samples(set, /*series=*/2, /*samples=*/10);
    buf_reset(&response);

    /* The limit covers all series together. */
    assert_false(read_samples(&r, &from, 19, &response, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    read_request_deinit(&r);
    buf_deinit(&requested);
    buf_deinit(&response);
    arena_deinit(&a);
    memory_storage_free(st);
}

static bool abort_when_long(void *arg, size_t response_bytes, struct err *err)
{
    *(int *)arg += 1;
    return response_bytes < 20 || err_set(err, ERR_CANCELLED, "enough");
}

/* The request selects two series. abort_when_long() cancels the response once it has 20 bytes. */
static void callback_can_abort_long_remote_read_response(void **state)
{
    struct arena a;
    struct buf requested = { 0 }, response = { 0 };
    struct read_selector q;
    struct read_request r;
    struct err err = { 0 };
    int calls = 0;
    struct storage *st = memory_storage_new();
    const struct read_source from = {
        .storage = st, .external = external, .check_continue = abort_when_long, .arg = &calls
    };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    add_three_series(st);
    encode_test_request(&a, &q, &requested);
    assert_true(read_request_parse(&a, buf_view(&requested), &r, &err));
    assert_false(read_samples(&r, &from, 0, &response, &err));
    assert_int_equal(err.code, ERR_CANCELLED);
    assert_int_equal(calls, 2); /* The callback runs once for each of the two series. */
    read_request_deinit(&r);
    buf_deinit(&requested);
    buf_deinit(&response);
    arena_deinit(&a);
    memory_storage_free(st);
}

/* Appends a frame of a streamed response to the buffer `arg`: the length, the CRC and a
 * ChunkedReadResponse with this chunk of the series m. */
static bool add_frame(void *arg, const struct encoded_chunk *c, struct err *err)
{
    struct buf message = { 0 };
    (void)err;
    size_t series = pb_begin(&message, 1), label = pb_begin(&message, 1);
    pb_write_str(&message, 1, STR("__name__"));
    pb_write_str(&message, 2, STR("m"));
    pb_end(&message, label);
    size_t chunk = pb_begin(&message, 2);
    pb_write_i64(&message, 1, c->mint);
    pb_write_i64(&message, 2, c->maxt);
    pb_write_u64(&message, 3, c->encoding);
    pb_write_str(&message, 4, c->bytes);
    pb_end(&message, chunk);
    pb_end(&message, series);
    uvarint_write(arg, message.n);
    buf_be32(arg, crc32c(0, message.p, message.n));
    buf_str(arg, buf_view(&message));
    buf_deinit(&message);
    return true;
}

/* One series of 20 samples, one per second, is split into several frames. The client must return it
 * as one series, with ten samples from 10 s to 19 s. */
static void remote_read_frames_are_joined_and_corrupt_ones_rejected(void **state)
{
    struct arena a;
    struct buf body = { 0 };
    struct raw_samples samples = { 0 };
    struct read_selector q = { 0 };
    struct series_set *set;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int64_t t = 0; t < 20; t++)
        raw_samples_push(&samples, &(struct raw_sample){ .t = t * 1000, .v = f64_bits((double)t) });
    assert_true(raw_encode(&samples, (struct raw_limits){ .samples = 6 }, add_frame, &body, &err));
    assert_true(read_response_frames(&a, buf_view(&body), &q, 1000, &set, &err));
    expect_series_and_samples(set, /*series=*/1, /*samples=*/10);

    /* A frame limit of 10 bytes instead of 1000 is too small. */
    assert_false(read_response_frames(&a, buf_view(&body), &q, 10, &set, &err));
    assert_int_equal(err.code, ERR_LIMIT);

    /* A flipped bit breaks the checksum of the last frame. */
    body.p[body.n - 1] ^= 1;
    assert_false(read_response_frames(&a, buf_view(&body), &q, 1000, &set, &err));
    raw_samples_deinit(&samples);
    buf_deinit(&body);
    arena_deinit(&a);
}

/* Decodes a response with one series: floats at two timestamps and a histogram at 30. */
static bool decode_response_with(struct arena *a, int64_t first, int64_t second,
                                 const struct int_histogram *h, struct series_set **set)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    size_t result = pb_begin(&b, 1), series = pb_begin(&b, 1), at;
    for (int i = 0; i < 2; i++) {
        at = pb_begin(&b, 2);
        pb_write_i64(&b, 2, i ? second : first);
        pb_end(&b, at);
    }
    at = pb_begin(&b, 4);
    histogram_message_write(&b, 30, h, NULL);
    pb_end(&b, at);
    pb_end(&b, series);
    pb_end(&b, result);
    struct str body = arena_str(a, buf_view(&b));
    buf_deinit(&b);
    return read_response_samples(a, body, &(struct read_selector){ 0 }, set, &err);
}

/* The series has two floats and a histogram. Reading it twice into the same columns simulates a
 * second source and doubles the counts. Schema 30 is reduced to the highest supported one. */
static void remote_read_appends_samples_after_another_source(void **state)
{
    struct arena a;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(decode_response_with(&a, 10, 20, &(struct int_histogram){ .schema = 30 }, &set) &&
                series_set_next(set, &s, &err));
    assert_true(series_read(s, 0, 100, &c, &err) && series_read(s, 0, 100, &c, &err));
    assert_true(c.n == 4 && c.hn == 2 && c.h[0]->schema == HISTOGRAM_SCHEMA_MAX);
    columns_deinit(&c);
    arena_deinit(&a);
}

static void invalid_remote_read_samples_fail_already_at_select(void **state)
{
    struct arena a;
    struct series_set *set;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);

    /* The float timestamps 20 and 10 are out of order. */
    assert_false(decode_response_with(&a, 20, 10, &(struct int_histogram){ 0 }, &set));

    /* The histogram has a count but no buckets. */
    assert_false(decode_response_with(&a, 10, 20, &(struct int_histogram){ .count = 1 }, &set));

    /* The response has no query result. */
    assert_false(read_response_samples(&a, STR_EMPTY, &(struct read_selector){ 0 }, &set, &err));
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remote_read_served_samples_round_trip_through_client),
        cmocka_unit_test(callback_can_abort_long_remote_read_response),
        cmocka_unit_test(remote_read_frames_are_joined_and_corrupt_ones_rejected),
        cmocka_unit_test(remote_read_appends_samples_after_another_source),
        cmocka_unit_test(invalid_remote_read_samples_fail_already_at_select),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
