/* Tests that XOR chunks round-trip bit for bit and that corruption is reported. */
#include "unit/tsdb/block/fixture.h"

#include "base/buf.h"
#include "base/bytes.h"
#include "base/rng.h"
#include "model/sample.h"
#include "tsdb/block/chunkenc/xor.h"

#include <stdlib.h>

#define SAMPLES_MAX 4000

struct chunk {
    struct xor_state state;
    uint8_t bytes[SAMPLES_MAX * 20 + 64];
};

static void put(struct chunk *c, int64_t t, uint64_t v)
{
    struct xor_step step;
    size_t n = xor_bytes(&c->state);
    xor_append(&c->state, n ? c->bytes[n - 1] : 0, t, v, &step);
    memcpy(c->bytes + step.at, step.bytes, step.n);
    put_be16(c->bytes, c->state.n);
}

/* Decodes an exactly sized copy, so that a sanitizer detects reads past the end. Checks that the
 * timestamps increase if the decoder reports that they do. */
static bool decode_checked(const uint8_t *p, size_t n, int64_t *t, double *v, bool *ascends,
                           struct err *err)
{
    uint8_t *copy = malloc(n ? n : 1);
    memcpy(copy, p, n);
    bool ok = xor_decode(copy, n, t, v, ascends, err);
    free(copy);
    for (size_t i = 1; ok && *ascends && i < get_be16(p); i++)
        assert_true(t[i] > t[i - 1]);
    return ok;
}
static bool decode(const uint8_t *p, size_t n, int64_t *t, double *v, struct err *err)
{
    bool ascends;
    return decode_checked(p, n, t, v, &ascends, err);
}

static uint64_t random_value(struct rng *r, int kind, uint64_t last)
{
    switch (kind) {
    case 0:
        return last;
    case 1:
        return f64_bits((double)rng_below(r, 1000));
    case 2:
        return rng_u64(r);
    case 3:
        return f64_bits(rng_unit(r));
    case 4:
        return STALE_NAN_BITS;
    default:
        return last ^ (UINT64_C(1) << rng_below(r, 64));
    }
}

/* Returns 15 s for kind 0. Otherwise returns a random interval, with upper bounds near the limits
 * of the timestamp encodings. */
static int64_t random_step(struct rng *r, int kind)
{
    static const uint64_t spans[] = { 1,      3,      8191,
                                      8193,   65535,  65537,
                                      524287, 524289, UINT64_C(1) << 40 };
    return kind == 0 ? 15000 : 1 + (int64_t)rng_below(r, spans[rng_below(r, 9)]);
}

static void random_samples_round_trip_through_xor_chunk(void **state)
{
    (void)state;
    struct rng r;
    struct err err = { 0 };
    static struct chunk c;
    static int64_t want_t[SAMPLES_MAX], t[SAMPLES_MAX];
    static uint64_t want_v[SAMPLES_MAX];
    static double v[SAMPLES_MAX];
    for (uint64_t seed = 1; seed < 400; seed++) {
        rng_seed(&r, seed);
        size_t n = 1 + rng_below(&r, seed % 10 ? 200 : SAMPLES_MAX);
        int64_t at = (int64_t)rng_below(&r, 1u << 30) - (1 << 29);
        uint64_t last = 0;
        c.state = (struct xor_state){ 0 };
        for (size_t i = 0; i < n; i++) {
            at += random_step(&r, (int)rng_below(&r, 3));
            last = random_value(&r, (int)rng_below(&r, 6), last);
            want_t[i] = at;
            want_v[i] = last;
            put(&c, at, last);
        }
        bool ascends;
        assert_true(decode_checked(c.bytes, xor_bytes(&c.state), t, v, &ascends, &err));
        assert_true(ascends || n == 1);
        assert_memory_equal(t, want_t, n * sizeof *t);
        assert_memory_equal(v, want_v, n * sizeof *v);
    }
}

/* Flips one random bit per chunk. decode_checked() fails if the decoder wrongly reports ascending
 * times. `fell` confirms that the damage often produced times that do not ascend. */
static void corrupt_xor_chunk_times_are_not_reported_as_ascending(void **state)
{
    (void)state;
    struct rng r;
    static struct chunk c;
    static int64_t t[65536];
    static double v[65536];
    size_t fell = 0;
    rng_seed(&r, /*seed=*/11);
    for (int round = 0; round < 20000; round++) {
        struct err err = { 0 };
        bool ascends;
        int64_t at = round % 3 ? 1700000000000 : INT64_MAX - 1000000 * (1 + round % 5);
        c.state = (struct xor_state){ 0 };
        for (int i = 0; i < 20; i++)
            put(&c, at += 1 + (int64_t)rng_below(&r, i % 4 ? 3 : 20000), f64_bits(i));
        size_t n = xor_bytes(&c.state), bit = 16 + rng_below(&r, (uint32_t)n * 8 - 16);
        c.bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
        if (!decode_checked(c.bytes, n, t, v, &ascends, &err))
            continue;
        for (size_t i = 1; i < 20; i++)
            fell += t[i] <= t[i - 1];
    }
    assert_true(fell > 100);
}

static void xor_chunk_trailing_bytes_are_ignored(void **state)
{
    (void)state;
    struct err err = { 0 };
    static struct chunk c;
    int64_t t[3];
    double v[3];
    c.state = (struct xor_state){ 0 };
    for (int i = 0; i < 3; i++)
        put(&c, i * 1000, f64_bits(i));
    for (size_t extra = 0; extra < 60; extra++)
        assert_true(decode(c.bytes, xor_bytes(&c.state) + extra, t, v, &err));
    assert_int_equal(t[2], 2000);
}

static void xor_chunk_truncation_is_detected_or_harmless(void **state)
{
    (void)state;
    struct rng r;
    static struct chunk c;
    static int64_t t[SAMPLES_MAX];
    static double v[SAMPLES_MAX];
    rng_seed(&r, /*seed=*/7);
    c.state = (struct xor_state){ 0 };
    for (int i = 0; i < 120; i++)
        put(&c, i * 15000, rng_u64(&r));
    for (size_t n = 0; n < xor_bytes(&c.state); n++) {
        struct err err = { 0 };
        assert_false(decode(c.bytes, n, t, v, &err));
        assert_int_equal(err.code, ERR_CORRUPT);
    }
}

/* This is the common case: a constant interval, and windows of every width that change
 * occasionally. */
static void xor_chunk_of_counter_round_trips_and_detects_truncation(void **state)
{
    (void)state;
    enum { N = 600 };
    struct rng r;
    static struct chunk c;
    static int64_t want_t[N], t[N];
    static uint64_t want_v[N];
    static double v[N];
    rng_seed(&r, /*seed=*/3);
    for (unsigned width = 1; width <= 64; width++) {
        struct err err = { 0 };
        c.state = (struct xor_state){ 0 };
        for (size_t i = 0; i < N; i++) {
            const uint64_t change =
                rng_below(&r, 4) ? rng_u64(&r) >> (64 - width) << rng_below(&r, 65 - width) : 0;
            want_t[i] = (int64_t)i * 15000 + (rng_below(&r, 40) == 0);
            want_v[i] = (i ? want_v[i - 1] : 0) ^ change;
            put(&c, want_t[i], want_v[i]);
        }
        assert_true(decode(c.bytes, xor_bytes(&c.state), t, v, &err));
        assert_memory_equal(t, want_t, sizeof t);
        assert_memory_equal(v, want_v, sizeof v);
        for (size_t n = width; n < xor_bytes(&c.state); n += 61)
            assert_false(decode(c.bytes, n, t, v, &err));
    }
}

static void xor_chunk_with_invalid_bit_window_is_corrupt(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct buf b = { 0 };
    int64_t t[2];
    double v[2];
    buf_append(&b, "\x00\x02\x02", 3); /* two samples, t0 = 1 */
    buf_fill(&b, 0, 8);
    buf_append(&b, "\x01\xff\xff\xff", 4); /* delta 1, then 11 11111 111111: 31 + 63 bits */
    buf_fill(&b, 0, 8);
    assert_false(decode((const uint8_t *)b.p, b.n, t, v, &err));
    assert_int_equal(err.code, ERR_CORRUPT);
    buf_deinit(&b);
}

static void xor_chunk_of_counter_at_fixed_interval_stays_small(void **state)
{
    (void)state;
    static struct chunk c;
    c.state = (struct xor_state){ 0 };
    for (int i = 0; i < 120; i++)
        put(&c, 1700000000000 + i * 15000, f64_bits(1000 + i * 60));
    assert_true(xor_bytes(&c.state) < 400);
    c.state = (struct xor_state){ 0 };
    for (int i = 0; i < 120; i++)
        put(&c, 1700000000000 + i * 15000, f64_bits(1));
    assert_true(xor_bytes(&c.state) < 52);
}

/* Encodes the same samples twice: `usual` with xor_append(), and `steady` with the fast path
 * whenever it accepts the sample, which must be more than half of the time. The comparison skips
 * the two-byte sample count. */
static void xor_chunk_fast_path_writes_identical_bytes(void **state)
{
    (void)state;
    static struct chunk usual, steady;
    struct rng r;
    size_t taken = 0;
    rng_seed(&r, /*seed=*/7);
    for (unsigned width = 1; width <= 64; width++) {
        usual.state = steady.state = (struct xor_state){ 0 };
        int64_t t = 0;
        uint64_t v = 0;
        for (int i = 0; i < 500; i++) {
            t += 15000 + (rng_u64(&r) % 9 == 0) +
                 (i % 50 ? 0 : 8190 + i / 50 % 4); /* Near the limit of the 14-bit class. */
            v ^= rng_u64(&r) % 3 ? rng_u64(&r) >> (64 - width) << (64 - width) / 2 : 0;
            put(&usual, t, v);
            if (i > 0 &&
                xor_append_fast(&steady.state, steady.bytes + xor_bytes(&steady.state) - 1, t, v)) {
                steady.state.t = t;
                steady.state.v = v;
                taken++;
            } else {
                put(&steady, t, v);
            }
        }
        assert_memory_equal(&usual.state, &steady.state, sizeof usual.state);
        assert_memory_equal(usual.bytes + 2, steady.bytes + 2, xor_bytes(&usual.state) - 2);
    }
    assert_true(taken > 64 * 500 / 2);
}

/* After two fixed samples, each step changes the interval by late_ms and XORs the value with
 * `change`. `bits` is the expected timestamp code followed by the value code. The steps lie at the
 * limits of the 14, 17 and 20-bit timestamp classes. */
static void both_xor_encoders_use_shortest_deltas_and_reuse_window(void **state)
{
    (void)state;
    static const struct {
        int64_t late_ms;
        uint64_t change;
        const char *bits;
    } steps[] = {
        { 0, 0, "0 0" },
        { 8192, 0x00f0000000000000, "10 int14(8192) 11 int5(8) int6(4) 1111" },
        { -8191, 0x0090000000000000, "10 int14(-8191) 10 1001" },
        { 8193, 0x0110000000000000, "110 int17(8193) 11 int5(7) int6(5) 10001" },
        { -8192, 0x0008000000000000, "110 int17(-8192) 11 int5(12) int6(1) 1" },
        { 65536, 0x0000000080000000, "110 int17(65536) 11 int5(31) int6(2) 01" },
        { -65536, 0x0000000100000001, "1110 int20(-65536) 11 int5(31) int6(33) int33(4294967297)" },
        { 65537, 0x0000040000000001, "1110 int20(65537) 11 int5(21) int6(43) 1 int42(1)" },
        { 524288, 0x0000080000000001, "1110 int20(524288) 11 int5(20) int6(44) 1 int43(1)" },
        { -524288, 0x8000000000000001, "1111 int64(-524288) 11 int5(0) int6(0) 1 int63(1)" },
        { 524289, 2, "1111 int64(524289) 10 int64(2)" },
    };
    static struct chunk one_by_one;
    struct xor_chunk at_once = { 0 };
    struct buf bits = { 0 };
    int64_t t[2 + ARRAY_LEN(steps)] = { -1, 99 }, delta = 100;
    double v[ARRAY_LEN(t)] = { 2, 2 };
    buf_printf(&bits, "int16(%zu) int8(1) double(2) int8(100) 0", ARRAY_LEN(t));
    for (size_t i = 0; i < ARRAY_LEN(t); i++) {
        if (i >= 2) {
            t[i] = t[i - 1] + (delta += steps[i - 2].late_ms);
            v[i] = f64_from_bits(f64_bits(v[i - 1]) ^ steps[i - 2].change);
            buf_printf(&bits, " %s", steps[i - 2].bits);
        }
        put(&one_by_one, t[i], f64_bits(v[i]));
    }
    xor_chunk_put_all(&at_once, t, v, ARRAY_LEN(t));
    assert_bytes(xor_chunk_view(&at_once), bits_of(taken(&bits)));
    assert_bytes(str_of((const char *)one_by_one.bytes, xor_bytes(&one_by_one.state)),
                 xor_chunk_view(&at_once));
    mem_free(at_once.bytes);
}

/* The decoder reports ascending times only if each delta is from 1 to `calm` and the first time is
 * within `far` of zero. These bounds are meant to exclude an overflow in a full chunk. */
static void xor_chunk_times_count_as_ascending_if_they_cannot_overflow(void **state)
{
    (void)state;
    const int64_t calm = INT64_C(1) << 46, far = INT64_MAX - 65535 * (calm - 1);
    const struct {
        int64_t t[3];
        size_t n;
        bool ascends;
    } cases[] = {
        { { 0 }, 0, false },
        { { far }, 1, true },
        { { far + 1 }, 1, false },
        { { -far }, 1, true },
        { { -far - 1 }, 1, false },
        { { 0, 1 }, 2, true },
        { { 0, calm }, 2, true },
        { { 0, calm + 1 }, 2, false },
        { { 0, 0 }, 2, false },
        { { 0, 1, 1 }, 3, false },
        { { 0, 2, 3 }, 3, true },
        { { 0, 1, calm + 1 }, 3, true },
        { { 0, 1, calm + 2 }, 3, false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct xor_chunk c = { 0 };
        int64_t t[3];
        double v[3] = { 0 };
        bool ascends = !cases[i].ascends;
        xor_chunk_put_all(&c, cases[i].t, v, cases[i].n);
        assert_true(decode_checked(c.bytes, xor_bytes(&c.state), t, v, &ascends, &w.err));
        assert_int_equal(ascends, cases[i].ascends);
        mem_free(c.bytes);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(random_samples_round_trip_through_xor_chunk),
        FIXTURE_TEST(corrupt_xor_chunk_times_are_not_reported_as_ascending),
        FIXTURE_TEST(xor_chunk_trailing_bytes_are_ignored),
        FIXTURE_TEST(xor_chunk_truncation_is_detected_or_harmless),
        FIXTURE_TEST(xor_chunk_of_counter_round_trips_and_detects_truncation),
        FIXTURE_TEST(xor_chunk_with_invalid_bit_window_is_corrupt),
        FIXTURE_TEST(xor_chunk_of_counter_at_fixed_interval_stays_small),
        FIXTURE_TEST(xor_chunk_fast_path_writes_identical_bytes),
        FIXTURE_TEST(both_xor_encoders_use_shortest_deltas_and_reuse_window),
        FIXTURE_TEST(xor_chunk_times_count_as_ascending_if_they_cannot_overflow),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
