/* Chunks that Prometheus 3.14 made of the same samples: without start times, with one, and with one that moves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/base64.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "block/chunkenc/xor.h"

static const char *const chunks[] = {
    "000d00d00f3ff00000000000009875284bfff580f0005bffdf3e85cb5271806ffefc0000000430c70ae181f60f3f21e44003acfefffffffde796c1b8ea9dfb0788f70016d480",
    "000d80d00f3ff0000000000000e8079875284bfff580f0005bffdf3e85cb5271806ffefc0000000430c70ae181f60f3f21e44003acfefffffffde796c1b8ea9dfb0788f70016d480",
    "000d04d00f3ff00000000000009875284bfff580d80026fff767d09cb5271806ffede0000000218638570c0fb079f90f22001d677bfffffff79e5b06e38a9dfb0788f70016d480",
};
static const int64_t times[] = { 1000, 16000, 31000, 46000, 61000, 76001, 91000, 110000, 500000, 9000000000, 9000015000, 9000030000, 9000045000 };
static const double values[] = { 1, 1, 1, 2, 3, 3, 0, 3, -0.25, 1e300, 0, 1e300, 1.5e300 }; /* 0: stale */

static void samples_are_read_and_any_cut_is_an_error(void **state)
{
    (void)state;
    for (size_t k = 0; k < ARRAY_LEN(chunks); k++) {
        struct buf b = { 0 };
        assert_true(hex_decode(str_c(chunks[k]), &b));
        for (size_t n = 2; n <= b.n; n++) {
            int64_t t[ARRAY_LEN(times)];
            double v[ARRAY_LEN(times)];
            struct err err = { 0 };
            uint8_t *cut = mem_dup(b.p, n);
            assert_int_equal(xor2_decode(cut, n, t, v, &err), n == b.n);
            for (size_t i = 0; n == b.n && i < ARRAY_LEN(times); i++) {
                assert_int_equal(t[i], times[i]);
                assert_int_equal(f64_bits(v[i]), values[i] == 0 ? UINT64_C(0x7ff0000000000002) : f64_bits(values[i]));
            }
            mem_free(cut);
        }
        buf_deinit(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(samples_are_read_and_any_cut_is_an_error) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
