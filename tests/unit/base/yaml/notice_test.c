/* Tests the list of configuration notices. */
#include "base/yaml/notice.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void config_warning_copies_its_strings_and_prints_one_line(void **state)
{
    char value[] = "v";
    const struct notice_field fields[] = { { "a", { value, 1 } }, { "b", { NULL, 0 } } };
    struct notices ns;
    struct buf out = { 0 };
    (void)state;
    memset(&ns, 1, sizeof ns);
    notices_init(&ns);
    notice_add(NULL, NOTICE_INACTIVE, 1, NULL, 0, "nobody listens");
    notice_add(&ns, NOTICE_WARNING, 3, fields, 2, "%s text", "some");
    notice_add(&ns, NOTICE_INACTIVE, 0, NULL, 0, "; bare");
    value[0] = 'w';
    assert_true(ns.n == 2 && ns.dropped == 0 && ns.v[0].kind == NOTICE_WARNING);
    notice_write(&out, &ns.v[0]);
    notice_write(&out, &ns.v[1]);
    assert_string_equal(out.p, "line 3: some text a=v b=; bare");
    buf_deinit(&out);
    notices_deinit(&ns);
}

static void config_warnings_over_the_limit_are_only_counted(void **state)
{
    static char mebibyte[1 << 20];
    const struct notice_field fields[] = { { "large", { mebibyte, sizeof mebibyte } },
                                           { "small", STR_INIT("v") } };
    struct notices ns;
    (void)state;
    notices_init(&ns);
    notice_add(&ns, NOTICE_INACTIVE, 0, fields, 2, "with a large field");
    assert_true(ns.n == 0 && ns.dropped == 1);
    for (uint32_t line = 1; line <= NOTICES_MAX + 2; line++)
        notice_add(&ns, NOTICE_INACTIVE, line, NULL, 0, "text");
    assert_true(ns.n == NOTICES_MAX && ns.dropped == 3 &&
                ns.v[NOTICES_MAX - 1].line == NOTICES_MAX);
    notices_deinit(&ns);
    assert_true(!ns.v && ns.n == 0 && ns.dropped == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(config_warning_copies_its_strings_and_prints_one_line),
        cmocka_unit_test(config_warnings_over_the_limit_are_only_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
