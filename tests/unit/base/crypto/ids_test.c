/* Tests the formatting of UUIDs and ULIDs and the validation of UUIDs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/crypto/ids.h"
#include "base/rng.h"

static void uuids_carry_version_and_variant(void **state)
{
    (void)state;
    char text[UUID_TEXT_BYTES + 1];
    const uint8_t zero[16] = { 0 };
    uint8_t ones[16];
    memset(ones, 0xFF, sizeof ones);
    uuid_v4_text(zero, text);
    assert_string_equal(text, "00000000-0000-4000-8000-000000000000");
    uuid_v4_text(ones, text);
    assert_string_equal(text, "ffffffff-ffff-4fff-bfff-ffffffffffff");
}

static void ulids_sort_by_time_and_carry_all_bits(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    char last[ULID_TEXT_BYTES + 1] = "", text[ULID_TEXT_BYTES + 1];
    for (wall_ms t = 0; t < (wall_ms)1 << 48; t = t * 3 + 1) {
        uint8_t random[10];
        rng_bytes(&rng, random, sizeof random);
        ulid_text(t, random, text);
        assert_true(str_cmp(str_c(text), str_c(last)) > 0);
        memcpy(last, text, sizeof last);
    }

    /* The first 10 characters encode the 48-bit time, and the other 16 the random bits. */
    uint8_t bits[10] = { 0 };
    ulid_text(1469918176385, bits, text);
    assert_string_equal(text, "01ARYZ6S410000000000000000");
    memset(bits, 0xFF, sizeof bits);
    ulid_text(((wall_ms)1 << 48) - 1, bits, text);
    assert_string_equal(text, "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
}

/* The UUID shows the bytes in hexadecimal, except for the version and variant bits (cd becomes 4d,
 * and fe becomes be). The ULID shows the time 1 and the first ten bytes in Crockford's base 32. */
static void uuid_and_ulid_keep_the_order_of_their_random_bytes(void **state)
{
    (void)state;
    static const uint8_t random[16] = { 0x01, 0x23, 0x45, 0x67, 0x89, 0xab, 0xcd, 0xef,
                                        0xfe, 0xdc, 0xba, 0x98, 0x76, 0x54, 0x32, 0x10 };
    char uuid[UUID_TEXT_BYTES + 1], ulid[ULID_TEXT_BYTES + 1];
    memset(uuid, 'x', sizeof uuid);
    memset(ulid, 'x', sizeof ulid);
    uuid_v4_text(random, uuid);
    assert_string_equal(uuid, "01234567-89ab-4def-bedc-ba9876543210");
    ulid_text(1, random, ulid);
    assert_string_equal(ulid, "000000000104HMASW9NF6YZZPW");
}

static void uuid_valid_accepts_four_forms_and_rejects_bad_bytes(void **state)
{
    (void)state;
    static const char *const forms[] = { "0123456789abcdefABCDEF0123456789",
                                         "01234567-89ab-cdef-ABCD-EF0123456789",
                                         "{01234567-89ab-cdef-ABCD-EF0123456789}",
                                         "URN:uuid:01234567-89ab-cdef-ABCD-EF0123456789" };
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        const struct str form = str_c(forms[i]);
        assert_true(uuid_valid(form));

        /* Every truncation and every replaced byte is invalid, except that the two braces are not
         * checked. */
        for (size_t at = 0; at < form.n; at++) {
            char wrong[64];
            memcpy(wrong, form.p, form.n);
            wrong[at] = form.p[at] == '-' ? '0' : '-';
            assert_int_equal(uuid_valid(str_of(wrong, form.n)),
                             form.p[at] == '{' || form.p[at] == '}');
            assert_false(uuid_valid(str_sub(form, 0, at)));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(uuids_carry_version_and_variant),
        cmocka_unit_test(ulids_sort_by_time_and_carry_all_bits),
        cmocka_unit_test(uuid_and_ulid_keep_the_order_of_their_random_bytes),
        cmocka_unit_test(uuid_valid_accepts_four_forms_and_rejects_bad_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
