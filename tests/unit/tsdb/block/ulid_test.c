/* Tests generating and parsing ULIDs. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/ulid.h"

/* The first ten characters are the time in base 32, so 32 * 32 + 31 ends in "10Z". */
static void new_ulid_has_timestamp_and_random_suffix(void **state)
{
    (void)state;
    struct rng r;
    struct ulid back;
    rng_seed(&r, /*seed=*/1);
    const struct ulid a = ulid_new(32 * 32 + 31, &r), b = ulid_new(32 * 32 + 31, &r),
                      last = ulid_new(0xffffffffffff, &r);
    assert_memory_equal(a.text, "000000010Z", 10);
    assert_memory_equal(last.text, "7ZZZZZZZZZ", 10);
    assert_true(ulid_time(&a) == 32 * 32 + 31 && ulid_time(&last) == 0xffffffffffff &&
                !ulid_eq(&a, &b));
    memset(&back, 'x', sizeof back);
    assert_true(ulid_parse(ulid_str(&last), &back));
    assert_string_equal(back.text, last.text);

    /* An invalid character counts as zero. */
    assert_int_equal(ulid_time(&(struct ulid){ "00000001?2" }), 32 * 32 + 2);
}

/* The inputs are too short, too long, larger than 128 bits, or contain a character outside the
 * upper-case Crockford alphabet. */
static void ulid_parser_requires_26_base32_characters(void **state)
{
    (void)state;
    static const struct str bad[] = {
        STR_INIT("0000000000000000000000000"),   STR_INIT("000000000000000000000000000"),
        STR_INIT("80000000000000000000000000"),  STR_INIT("/0000000000000000000000000"),
        STR_INIT("0000000000000000000000000U"),  STR_INIT("0000000000000000000000000a"),
        STR_INIT("0000000000000000000000000\0"),
    };
    struct ulid u;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(ulid_parse(bad[i], &u));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(new_ulid_has_timestamp_and_random_suffix),
        FIXTURE_TEST(ulid_parser_requires_26_base32_characters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
