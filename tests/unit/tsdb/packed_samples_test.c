/* Tests the direct Snappy encoder for sample records. The Snappy library is the reference, both for
 * the decoded contents and for the achievable size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "base/wire/snappy.h"
#include "tsdb/wal/packed_samples_int.h"

static struct record_sample samples[PACKED_SAMPLES_MAX];

/* Checks the encoding of n samples, and returns its size as a percentage of the library's. */
static size_t check_packed_samples(size_t n)
{
    struct buf plain = { 0 }, packed = { 0 }, back = { 0 };
    struct record r = { 0 };
    struct err err = { 0 };
    record_samples_begin(&plain, RECORD_SAMPLES, samples[0].ref, samples[0].t);
    for (size_t i = 0; i < n; i++)
        record_sample_item(&plain, samples[0].ref, samples[0].t, samples[i].ref, samples[i].t,
                           samples[i].v);
    packed_samples_write(&packed, samples, n);
    assert_true(snappy_decode(buf_view(&packed), plain.n, &back, &err));
    assert_true(str_eq(buf_view(&back), buf_view(&plain)));
    assert_true(record_decode(&r, buf_view(&back), &err));
    assert_int_equal(r.n, n);
    assert_memory_equal(r.samples, samples, n * sizeof *samples);
    buf_reset(&back);
    snappy_encode(buf_view(&plain), &back);
    size_t hundredths = 100 * packed.n / back.n;
    record_deinit(&r);
    buf_deinit(&plain);
    buf_deinit(&packed);
    buf_deinit(&back);
    return hundredths;
}

static uint64_t some_bits(struct rng *r)
{
    uint64_t v = rng_u64(r);
    v >>= rng_u64(r) % 64;
    return v << rng_u64(r) % 64;
}

/* Generates records in which about one sample in `calm` jumps to another reference or time. Values
 * repeat earlier ones or differ in some bits. */
static void compressed_wal_samples_record_round_trips(void **state)
{
    struct rng r;
    (void)state;
    rng_seed(&r, /*seed=*/1);
    for (uint64_t round = 0; round < 2000; round++) {
        const uint64_t calm = 1 + round % 7 * (round % 50);
        const size_t n = round < 4 ? PACKED_SAMPLES_MAX : 1 + rng_u64(&r) % 500;
        struct record_sample s = { 0 };
        for (size_t i = 0; i < n; i++) {
            s.ref += rng_u64(&r) % calm ? 1 : some_bits(&r) >> round % 64;
            s.t ^= rng_u64(&r) % calm ? 0 : (int64_t)(some_bits(&r) >> round % 61);
            s.v = rng_u64(&r) % 3 ? s.v ^ some_bits(&r) : i ? samples[rng_u64(&r) % i].v : 0;
            samples[i] = s;
        }
        check_packed_samples(n);
    }
}

/* Simulates one scrape of 5000 series, with runs of 13 similar values. The record must have 50 to
 * 110% of the size that libsnappy achieves. */
static void wal_samples_compress_about_as_well_as_with_libsnappy(void **state)
{
    struct rng r;
    (void)state;
    rng_seed(&r, /*seed=*/2);
    for (size_t i = 0; i < 5000; i++) {
        const uint64_t x = rng_u64(&r);
        const double kinds[] = { 0,
                                 (double)(x % 2),
                                 (double)(x % 1000),
                                 (double)(x >> 30),
                                 (double)(x >> 40) / 100,
                                 x % 4 ? 0 : 1500 };
        samples[i] = (struct record_sample){ 7000 + i, 1767225600000,
                                             f64_bits(kinds[i / 13 % ARRAY_LEN(kinds)]) };
    }
    assert_in_range(check_packed_samples(5000), 50, 110);
}

/* `bytes` is the expected size of the compressed record. The cases with two samples vary how many
 * leading or trailing bytes the values share, around the shortest repeat that is encoded as a
 * copy. */
static void wal_snappy_encoder_copies_repeats_of_four_bytes_or_more(void **state)
{
    static const struct {
        size_t n;

        /* The step between references, and values that are used in rotation. */
        uint64_t step, values[4];
        size_t bytes;
    } cases[] = {
        { 1, 1, { 0x1111111111111111 }, 29 },
        { 1, 1, { 0 }, 23 },
        { 2, 1, { 0x1111111111111111, 0x1111111111111111 }, 32 },
        { 2, 1, { 0x1111111111111111, 0x1111112222222222 }, 38 },
        { 2, 1, { 0x1111111111111111, 0x1111222222222222 }, 39 },
        { 2, 1, { 0x1111111111111111, 0x2222222211111111 }, 37 },
        { 2, 1, { 0x1111111111111111, 0x2222222222111111 }, 39 },
        { 2, 64, { 0x1111111111111111, 0x1111111122222222 }, 39 },
        { 2, 64, { 0x1111111111111111, 0x1111112222222222 }, 40 },
        { 3, 1, { 0x1111111111111111, 0x2222222222222222, 0x1111111111111111 }, 42 },
        { 60,
          1,
          { 0x1111111111111111, 0x2222222222222222, 0x3333333333333333, 0x4444444444444444 },
          284 },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf packed = { 0 };
        for (size_t k = 0; k < cases[i].n; k++)
            samples[k] = (struct record_sample){ 1 + k * cases[i].step, 0, cases[i].values[k % 4] };
        check_packed_samples(cases[i].n);
        buf_c(&packed, "before");
        packed_samples_write(&packed, samples, cases[i].n);
        assert_int_equal(packed.n - strlen("before"), cases[i].bytes);
        assert_int_equal(packed.p[packed.n], 0);
        buf_deinit(&packed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(compressed_wal_samples_record_round_trips),
        cmocka_unit_test(wal_samples_compress_about_as_well_as_with_libsnappy),
        cmocka_unit_test(wal_snappy_encoder_copies_repeats_of_four_bytes_or_more),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
