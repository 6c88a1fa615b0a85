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

    /* A NULL list discards the notice. */
    notice_add(/*notices=*/NULL, NOTICE_INACTIVE, /*line=*/1, /*fields=*/NULL, /*fields_count=*/0,
               "nobody listens");
    notice_add(&ns, NOTICE_WARNING, /*line=*/3, fields, /*fields_count=*/2, "%s text", "some");
    notice_add(&ns, NOTICE_INACTIVE, /*line=*/0, /*fields=*/NULL, /*fields_count=*/0, "; bare");
    value[0] = 'w'; /* Must not change the stored copy. */
    assert_true(ns.n == 2 && ns.dropped == 0 && ns.v[0].kind == NOTICE_WARNING);
    notice_write(&out, &ns.v[0]);
    notice_write(&out, &ns.v[1]);
    assert_string_equal(out.p, "line 3: some text a=v b=; bare");
    buf_deinit(&out);
    notices_deinit(&ns);
}

/* One notice is dropped because of its size, and two more because the list is full. */
static void config_warnings_over_the_limit_are_only_counted(void **state)
{
    static char mebibyte[1 << 20];
    const struct notice_field fields[] = { { "large", { mebibyte, sizeof mebibyte } },
                                           { "small", STR_INIT("v") } };
    struct notices ns;
    (void)state;
    notices_init(&ns);
    notice_add(&ns, NOTICE_INACTIVE, /*line=*/0, fields, /*fields_count=*/2, "with a large field");
    assert_true(ns.n == 0 && ns.dropped == 1);
    for (uint32_t line = 1; line <= NOTICES_MAX + 2; line++)
        notice_add(&ns, NOTICE_INACTIVE, line, /*fields=*/NULL, /*fields_count=*/0, "text");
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
