/* Tests aggregate chunks: round trips, truncated input and counter replay. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/chunkenc/aggr.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/xor.h"

#include <math.h>

static struct xor_chunk chunk_of(const int64_t *t, const double *v, size_t n)
{
    struct xor_chunk c = { 0 };
    for (size_t i = 0; i < n; i++)
        xor_chunk_put(&c, t[i], f64_bits(v[i]));
    return c;
}

static void downsampled_chunk_parts_round_trip(void **state)
{
    (void)state;
    const int64_t t[] = { 1000, 299999, 299999 };
    const double v[] = { 3, 9, 4 };
    struct xor_chunk count = chunk_of(t, v, 2), counter = chunk_of(t, v, 3);
    struct aggr_chunk in = { 0 }, out;
    struct buf bytes = { 0 };
    struct columns c = { 0 };
    struct err err;
    in.parts[AGGR_COUNT] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(&count) };
    in.parts[AGGR_COUNTER] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(&counter) };
    aggr_chunk_encode(&in, &bytes);

    /* A present part has a length byte and an encoding byte. The three absent ones take a byte
     * each. */
    assert_int_equal(bytes.n, 1 + 1 + in.parts[AGGR_COUNT].bytes.n + 3 + 1 + 1 +
                                  in.parts[AGGR_COUNTER].bytes.n);
    assert_int_equal(chunk_samples(CHUNK_AGGR, buf_view(&bytes)), 2);
    assert_true(aggr_chunk_decode(buf_view(&bytes), &out, &err));
    assert_int_equal(out.parts[AGGR_MIN].encoding, CHUNK_NONE);
    assert_true(aggr_part_read(&out.parts[AGGR_MIN], &c, &err) && c.n == 0);
    assert_true(aggr_part_read(&out.parts[AGGR_COUNTER], &c, &err));
    assert_int_equal(c.n, 3);
    assert_memory_equal(c.t, t, sizeof t);
    assert_memory_equal(c.v, v, sizeof v);

    /* Every truncation is detected. */
    for (size_t n = 0; n < bytes.n; n++) {
        assert_false(aggr_chunk_decode(str_of(bytes.p, n), &out, &err));
        assert_int_equal(err.code, ERR_CORRUPT);
    }
    columns_deinit(&c);
    buf_deinit(&bytes);
    mem_free(count.bytes);
    mem_free(counter.bytes);
}

/* The counter resets between two chunks, which only the last raw value of the first chunk reveals.
 */
static void downsampled_counter_continues_across_chunks(void **state)
{
    (void)state;
    static const struct {
        int64_t t;
        double v, total; /* A NaN total means no output. */
    } points[] = {
        { 10, 5, 5 },     { 300, 9, 9 },
        { 600, 30, 30 },  { 600, 12, NAN }, /* a reset in the last window: the raw value is 12 */
        { 610, 14, 32 },  { 900, NAN, NAN },
        { 605, 99, NAN }, { 900, 3, 35 },
    };
    struct counter_replay r = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(points); i++) {
        double total = 0;
        bool message = counter_replay_step(&r, points[i].t, points[i].v, &total);
        assert_int_equal(message, !isnan(points[i].total));
        if (message)
            assert_true(total == points[i].total);
    }
}

static void non_xor_parts_of_downsampled_chunk_are_decoded_or_rejected(void **state)
{
    (void)state;
    const struct str newer = bits_of("int16(1) int8(0) int8(2) double(5)"),
                     older = bits_of("int16(1) int8(4) double(6)");
    struct aggr_chunk out;
    struct columns c = { 0 };

    /* A part is its length, its encoding and its data. Here the second part is invalid. */
    assert_rejected(aggr_chunk_decode(bytes_of("00 01 07 00 00 00 00"), &out, &w.err), ERR_CORRUPT,
                    "aggregate chunk: unknown encoding 7");
    assert_rejected(aggr_chunk_decode(bytes_of("00 02 07 00"), &out, &w.err), ERR_CORRUPT,
                    "aggregate chunk is cut short");

    /* Read an XOR2 part with the sample (1, 5), an empty part, and an XOR part with (2, 6). A
     * truncated part adds nothing. */
    assert_true(aggr_part_read(&(struct aggr_part){ CHUNK_XOR2, newer }, &c, &w.err));
    assert_true(aggr_part_read(&(struct aggr_part){ CHUNK_XOR, STR("") }, &c, &w.err));
    assert_true(aggr_part_read(&(struct aggr_part){ CHUNK_XOR, older }, &c, &w.err));
    assert_rejected(
        aggr_part_read(&(struct aggr_part){ CHUNK_XOR, str_sub(older, 0, 4) }, &c, &w.err),
        ERR_CORRUPT, "chunk ends inside a sample");
    assert_true(c.n == 2 && c.t[0] == 1 && c.v[0] == 5 && c.t[1] == 2 && c.v[1] == 6);
    columns_deinit(&c);
}

/* Random samples include resets, NaNs and timestamps that repeat or go back. Replaying them in
 * three pieces of eight must give the same result as replaying them one by one. */
static void downsampled_counter_reads_alike_in_bulk_and_by_sample(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        struct counter_replay at_once = { 0 }, by_point = { 0 };
        struct columns c = { 0 }, wanted = { 0 };
        struct rng r;
        rng_seed(&r, seed);
        for (int64_t piece = 0, t = 5; piece < 3; piece++) {
            const size_t from = c.n;
            for (int i = 0; i < 8; i++, t += (int64_t)rng_below(&r, 5) - 1) {
                double v = rng_below(&r, 9) ? (double)rng_below(&r, 6) : (double)NAN, total;
                columns_push(&c, t, v);
                if (counter_replay_step(&by_point, t, v, &total))
                    columns_push(&wanted, t, total);
            }
            counter_replay_columns(&at_once, &c, from);
        }
        assert_int_equal(c.n, wanted.n);
        assert_memory_equal(c.t, wanted.t, c.n * sizeof *c.t);
        assert_memory_equal(c.v, wanted.v, c.n * sizeof *c.v);
        columns_deinit(&c);
        columns_deinit(&wanted);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(downsampled_chunk_parts_round_trip),
        FIXTURE_TEST(downsampled_counter_continues_across_chunks),
        FIXTURE_TEST(non_xor_parts_of_downsampled_chunk_are_decoded_or_rejected),
        FIXTURE_TEST(downsampled_counter_reads_alike_in_bulk_and_by_sample),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
