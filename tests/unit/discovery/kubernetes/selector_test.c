/* Tests the validation of Kubernetes label and field selectors. */
#include "discovery/kubernetes/selector.h"

#include "base/buf.h"
#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void valid_kubernetes_selectors_are_accepted(void **state)
{
    static const char *const labels[] = { "",
                                          "a",
                                          "!a",
                                          "a=b",
                                          "a==b",
                                          "a!=b",
                                          "a in (b,c)",
                                          "a notin (b)",
                                          "a in (in,notin)",
                                          "x.y/z-1=V_1.2",
                                          "a=",
                                          "a=,b",
                                          " a = b , c ",
                                          "a in ()",
                                          "a in (,b)",
                                          "a>1,b<2",
                                          "in=a" };
    static const char *const fields[] = { "",   "a=b",         "a.b!=c", "a==b,c=d",
                                          "a=", "a=b\\,c\\=d", ",a=b," };
    struct err err = { 0 };
    (void)state;

    for (size_t i = 0; i < ARRAY_LEN(labels); i++)
        if (!k8s_label_selector_check(str_c(labels[i]), &err))
            fail_msg("%s: %s", labels[i], err.text);
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        if (!k8s_field_selector_check(str_c(fields[i]), &err))
            fail_msg("%s: %s", fields[i], err.text);
}

static void invalid_kubernetes_selectors_are_rejected(void **state)
{
    static const char *const labels[] = { ",",   "a,",    "a b",  "a=b c",      "a in b", "a in (b",
                                          "=a",  "-a=b",  "a=b!", "a=-b",       "A.b/c",  "a/b/c",
                                          "a>x", "a=b=c", "/a",   "a in (b c)", "!",      "a!" };
    static const char *const fields[] = { "a", "a=b,c", "a=b=c", "a=b\\x", "a=b\\" };
    struct err err = { 0 };
    (void)state;

    for (size_t i = 0; i < ARRAY_LEN(labels); i++)
        if (k8s_label_selector_check(str_c(labels[i]), &err))
            fail_msg("`%s` was taken", labels[i]);
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        if (k8s_field_selector_check(str_c(fields[i]), &err))
            fail_msg("`%s` was taken", fields[i]);
}

/* Checks the text from an exactly sized buffer. `want` is the end of the error, or "" for success.
 */
static void assert_check_result(bool (*check)(struct str text, struct err *err), struct str text,
                                const char *want)
{
    struct err err = { 0 };
    char *exact = mem_dup(text.p, text.n);
    bool ok = check(str_of(exact, text.n), &err);
    mem_free(exact);
    if (ok != !want[0] || !str_ends(err_text(&err), str_c(want)))
        fail_msg("`%s`: %s", text.p, err.text);
}

/* Each case is a selector and the end of its error, or "" if it is valid. */
static void kubernetes_selector_error_names_the_unexpected_token(void **state)
{
    static const char *const labels[][2] = {
        { "a,", "found '', expected: identifier after ','" },
        { "a,,b", "found ',', expected: identifier" },
        { "!", "found '', expected: identifier" },
        { "a b", "found 'b', expected: in, notin, =, ==, !=, gt, lt" },
        { "a!", "found '!', expected: in, notin, =, ==, !=, gt, lt" },
        { "a=b c", "found 'c', expected: ',' or 'end of string'" },
        { "a===b", "found '=', expected: identifier" },
        { "a in b", "found 'b', expected: '('" },
        { "a in (b", "found '', expected: ',' or ')'" },
        { "a in (b c)", "found 'c', expected: ',' or ')'" },
        { "a in (=)", "found '=', expected: ',' or ')'" },
        { "a in (b-)", "\"b-\": no label value" },
        { "a<", "the value must be an integer" },
        { "a>9", "" },
        { "a-", "\"a-\": no label key" },
        { "a/", "\"a/\": no label key" },
        { "a./b", "\"a./b\": no label key" },
        { "a..b/c", "\"a..b/c\": no label key" },
        { "a_b/c", "\"a_b/c\": no label key" },
        { "a-b/c.d=e-f", "" },
    };
    static const char *const fields[][2] = {
        { "a=b,c,d=e", "invalid selector: 'a=b,c,d=e'; can't understand 'c'" },
        { "a\\,b", "can't understand 'a\\,b'" },
        { "a\\", "can't understand 'a\\'" },
        { "a!==b", "unescaped character in value: =" },
        { "a===b", "unescaped character in value: =" },
        { "!==", "unescaped character in value: =" },
        { "a=b\\xy", "invalid escape sequence: \\x" },
        { "a=b,c=\\", "invalid escape sequence: \\" },
        { "==a", "" },
        { "a=\\\\,b=\\=", "" },
    };
    (void)state;

    for (size_t i = 0; i < ARRAY_LEN(labels); i++)
        assert_check_result(k8s_label_selector_check, str_c(labels[i][0]), labels[i][1]);
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        assert_check_result(k8s_field_selector_check, str_c(fields[i][0]), fields[i][1]);
}

/* Each selector is tried with `most` letters between `before` and `after`, which is valid, and
 * with one more. The prefix "a." and 251 letters make 253 characters. */
static void kubernetes_selector_limits_name_to_63_and_prefix_to_253(void **state)
{
    static const struct {
        const char *before, *after, *error;
        size_t most;
    } cases[] = { { .before = "", .after = "", .error = "no label key", .most = 63 },
                  { .before = "a=", .after = "", .error = "no label value", .most = 63 },
                  { .before = "a.", .after = "/b", .error = "no label key", .most = 251 } };
    (void)state;

    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct buf text = { 0 };
        buf_c(&text, cases[i / 2].before);
        buf_fill(&text, 'x', cases[i / 2].most + i % 2);
        buf_c(&text, cases[i / 2].after);
        assert_check_result(k8s_label_selector_check, buf_view(&text),
                            i % 2 ? cases[i / 2].error : "");
        buf_deinit(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_kubernetes_selectors_are_accepted),
        cmocka_unit_test(invalid_kubernetes_selectors_are_rejected),
        cmocka_unit_test(kubernetes_selector_error_names_the_unexpected_token),
        cmocka_unit_test(kubernetes_selector_limits_name_to_63_and_prefix_to_253),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
