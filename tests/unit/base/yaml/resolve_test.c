/* Tests how the type of a plain YAML scalar is determined. */
#include "base/yaml/doc.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/mem.h"

/* Resolves a copy in an allocation of exactly its size, so that the sanitizer detects overreads. */
static struct yaml_node resolved(struct str text)
{
    struct yaml_node n = { 0 };
    char *exact = mem_dup(text.p, text.n);
    yaml_resolve(str_of(exact, text.n), &n);
    mem_free(exact);
    return n;
}

/* `texts` is a list of scalars separated by '|'. */
static void assert_all_resolve_to(enum yaml_kind kind, const char *texts)
{
    for (struct str rest = str_c(texts), text; str_split(&rest, '|', &text);)
        if (resolved(text).kind != kind)
            fail_msg("%.*s is %s", STR_ARG(text), yaml_kind_name(resolved(text).kind));
}

static void yaml_timestamps_have_four_layouts(void **state)
{
    (void)state;
    assert_all_resolve_to(
        YAML_TIMESTAMP,
        "2020-1-1|2020-12-31|2020-02-29|0000-01-01|2020-01-02 0:0:0|2020-01-02 23:59:59|"
        "2020-01-02t03:04:05Z|2020-01-02T03:04:05.6Z|2020-01-02 03:04:05,678|2020-01-02 03:04:05.6|"
        "2020-01-02T03:04:05+24:60|2020-01-02T03:04:05.123-00:00");
}

static void malformed_yaml_timestamp_is_a_string(void **state)
{
    (void)state;

    /* Malformed dates. '|' separates the cases. */
    assert_all_resolve_to(YAML_STRING,
                          "202-01-02|20200-01-02|2020-|2020--02|2020-001-02|2020-01|2020-01-|2020-"
                          "01-002|2020/01-02|2020-01/02|"
                          "2020-00-01|2020-13-01|2020-01-00|2020-01-32|2021-02-29|2020-01-02x03:04:"
                          "05|2020-01-02T|2020-01-02 ");

    /* Malformed times of day after a space. */
    assert_all_resolve_to(
        YAML_STRING,
        "2020-01-02 :4:5|2020-01-02 003:4:5|2020-01-02 3|2020-01-02 3::5|2020-01-02 "
        "3:004:5|2020-01-02 3:4|"
        "2020-01-02 3:4:|2020-01-02 3:4:005|2020-01-02 24:0:0|2020-01-02 0:60:0|2020-01-02 0:0:60|"
        "2020-01-02 3:4:5.|2020-01-02 3:4:5.x|2020-01-02 3:4:5x6|2020-01-02 3:4:5.6x|2020-01-02 "
        "3:4:5Z");

    /* Missing or malformed time zones. */
    assert_all_resolve_to(
        YAML_STRING, "2020-1-2T3:4:5|2020-1-2T3:4:5Zx|2020-1-2T3:4:5z|2020-1-2T3:4:5+|2020-1-"
                     "2T3:4:5+1:00|2020-1-2T3:4:5+001:00|"
                     "2020-1-2T3:4:5+0100|2020-1-2T3:4:5+01:0|2020-1-2T3:4:5+01:000|2020-1-2T3:"
                     "4:5+25:00|2020-1-2T3:4:5+00:61");
}

static void yaml_numbers_are_integers_if_they_fit(void **state)
{
    (void)state;
    struct yaml_node n = resolved(STR("+9_223_372_036_854_775_807"));
    assert_true(n.kind == YAML_INT && !n.is_u64 && n.i == INT64_MAX && n.f == 0x1p63);
    n = resolved(STR("0x8000000000000000"));
    assert_true(n.kind == YAML_INT && n.is_u64 && n.u == UINT64_C(1) << 63 && n.f == 0x1p63);
    n = resolved(STR("18_446_744_073_709_551_616"));
    assert_true(n.kind == YAML_FLOAT && n.f == 0x1p64);
    assert_all_resolve_to(YAML_FLOAT, "-.5|+1E2|+.inf|-.INF");
    assert_all_resolve_to(YAML_STRING, "+|-|.|0x1p2|+inf|1e|_1|e1|t|yess|falsey|.infx");
    assert_all_resolve_to(YAML_NULL, "|~|NULL");
}

static void yaml_number_has_at_most_512_characters(void **state)
{
    struct buf digits = { 0 };
    (void)state;
    buf_fill(&digits, '0', 512);
    assert_int_equal(resolved(buf_view(&digits)).kind, YAML_INT);
    buf_byte(&digits, '0');
    assert_int_equal(resolved(buf_view(&digits)).kind, YAML_STRING);
    buf_deinit(&digits);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(yaml_timestamps_have_four_layouts),
        cmocka_unit_test(malformed_yaml_timestamp_is_a_string),
        cmocka_unit_test(yaml_numbers_are_integers_if_they_fit),
        cmocka_unit_test(yaml_number_has_at_most_512_characters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
