/* Tests the checksums against published values, and both CRC-32C implementations against each
 * other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "base/wire/crc.h"

static void crc_checksums_match_published_values(void **state)
{
    (void)state;
    assert_int_equal(crc32_802_3(/*crc=*/0, "123456789", 9), 0xCBF43926);
    assert_int_equal(crc32c(/*crc=*/0, "123456789", 9), 0xE3069283);
    unsigned char block[32] = { 0 };
    assert_int_equal(crc32c(/*crc=*/0, block, 32), 0x8A9136AA); /* RFC 3720, B.4 */
    for (size_t i = 0; i < 32; i++)
        block[i] = (unsigned char)i;
    assert_int_equal(crc32c(/*crc=*/0, block, 32), 0x46DD794E);
    assert_int_equal(crc32c(/*crc=*/0, NULL, 0), 0);
    assert_int_equal(crc32_802_3(/*crc=*/0, NULL, 0), 0);
}

static void crc32c_implementations_agree_incrementally(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    unsigned char bytes[300];
    rng_bytes(&rng, bytes, sizeof bytes);
    for (size_t n = 0; n <= sizeof bytes; n++) {
        size_t cut = n ? (size_t)rng_below(&rng, n) : 0;
        uint32_t whole = crc32c_portable(/*crc=*/0, bytes, n);
        assert_int_equal(crc32c(/*crc=*/0, bytes, n), whole);
        assert_int_equal(crc32c(crc32c(/*crc=*/0, bytes, cut), bytes + cut, n - cut), whole);
        assert_int_equal(
            crc32c_portable(crc32c_portable(/*crc=*/0, bytes, cut), bytes + cut, n - cut), whole);
        assert_int_equal(crc32_802_3(crc32_802_3(/*crc=*/0, bytes, cut), bytes + cut, n - cut),
                         crc32_802_3(/*crc=*/0, bytes, n));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(crc_checksums_match_published_values),
        cmocka_unit_test(crc32c_implementations_agree_incrementally),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
