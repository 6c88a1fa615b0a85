/* Tests parsing and formatting of byte sizes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/sizes.h"

static void expect_parsed_and_printed(const char *text, int64_t want, const char *printed)
{
    int64_t bytes;
    struct err err = { 0 };
    struct buf out = { 0 };
    if (!size_parse(str_c(text), &bytes, &err))
        fail_msg("`%s`: %s", text, err.text);
    assert_int_equal(bytes, want);
    assert_int_equal(err.code, ERR_NONE);
    size_write(&out, bytes);
    assert_string_equal(out.p, printed);
    buf_deinit(&out);
}

static void assert_rejected(const char *text, const char *want)
{
    int64_t bytes;
    struct err err = { 0 };
    assert_false(size_parse(str_c(text), &bytes, &err));
    assert_string_equal(err.text, want);
}

static void byte_size_units_are_powers_of_1024(void **state)
{
    (void)state;
    expect_parsed_and_printed("0", 0, "0B");
    expect_parsed_and_printed("512MB", INT64_C(512) << 20, "512MiB");
    expect_parsed_and_printed("1.5GiB", INT64_C(1536) << 20, "1GiB512MiB");
    expect_parsed_and_printed("1KiB1B", 1025, "1KiB1B");
    expect_parsed_and_printed("-1KB", -1024, "-1KiB");
}

/* The values are those of the Kubernetes documentation, "Memory resource units". */
static void kubernetes_quantities_keep_their_meaning(void **state)
{
    (void)state;
    expect_parsed_and_printed("4Gi", INT64_C(4) << 30, "4GiB");
    expect_parsed_and_printed("0.5Mi", 512 << 10, "512KiB");
    expect_parsed_and_printed("2k", 2000, "1KiB976B");
    expect_parsed_and_printed("1M", 1000000, "976KiB576B");
}

#define VALID_UNITS " (use a unit such as B, KiB, MiB, GiB, MB, GB, Mi or Gi)"

static void byte_size_without_unit_is_rejected(void **state)
{
    (void)state;
    assert_rejected("5", "units: unknown unit  in 5" VALID_UNITS);
    assert_rejected("5X", "units: unknown unit X in 5X" VALID_UNITS);
    assert_rejected("", "units: invalid ");
    assert_rejected("MB", "units: invalid MB");
    assert_rejected("16EiB", "units: overflow parsing unit");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(byte_size_units_are_powers_of_1024),
        cmocka_unit_test(kubernetes_quantities_keep_their_meaning),
        cmocka_unit_test(byte_size_without_unit_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
