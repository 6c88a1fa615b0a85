/* Tests the JSON filter. The expected outputs follow from the contract in json_filter.h. */
#include "discovery/json_filter.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static const struct json_member inner[] = { { STR_INIT("x"), NULL }, { .members = NULL } };
static const struct json_member outer[] = {
    { STR_INIT("all"), NULL },
    { STR_INIT("some"), inner },
    { .members = NULL },
};

/* In both texts, a single quote stands for a double quote. NULL means that the input is
 * rejected. */
static void assert_filtered(const char *input, const char *expected)
{
    struct buf in = { 0 }, out = { 0 };
    for (; *input; input++)
        buf_byte(&in, *input == '\'' ? '"' : *input);

    assert_int_equal(json_filter(buf_view(&in), outer, &out), expected != NULL);
    for (size_t i = 0; i < out.n; i++)
        out.p[i] = out.p[i] == '"' ? '\'' : out.p[i];
    buf_byte(&out, '\0');
    if (expected)
        assert_string_equal(out.p, expected);
    buf_deinit(&in);
    buf_deinit(&out);
}

/* The filter keeps the member "all" entirely, and only "x" within "some". Names match without
 * regard to case. Single quotes stand for double quotes. */
static void only_listed_members_are_kept(void **state)
{
    (void)state;
    assert_filtered("{}", "{}");
    assert_filtered("{'a':-1.5e+3,'all':{'y':[1]},'b':null}", "{'all':{'y':[1]}}");
    assert_filtered(" { 'some' : { 'y' : 1 , 'x' : 2 } ,\n'ALL' : true } ",
                    "{'some':{'x':2},'ALL':true}");

    /* The filter applies to the objects of an array, but not inside a nested array. */
    assert_filtered("{'some':[{'y':1},{'x':[]},3,[{'y':1}]]}",
                    "{'some':[{},{'x':[]},3,[{'y':1}]]}");
    assert_filtered("{'some':'text','some':[]}", "{'some':'text','some':[]}");
    assert_filtered("{'\\u0061ll':{'y':1}}", "{'\\u0061ll':{'y':1}}");
}

/* The filter must skip the member "a" and keep "all". Single quotes stand for double quotes. */
static void brackets_and_quotes_in_strings_are_ignored(void **state)
{
    (void)state;
    assert_filtered("{'a':{'b':'}\\'}','c':'\\\\'},'all':'\\',]'}", "{'all':'\\',]'}");
}

static void malformed_text_is_rejected(void **state)
{
    static const char *const texts[] = { "",      "{'a'}",         "{'a':}",        "{'a':1,}",
                                         "{a:1}", "{'a':1 'b':2}", "{'some':[1,]}", "{}{}" };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        assert_filtered(texts[i], /*expected=*/NULL);

    /* Each prefix has its own allocation, so that the sanitizer detects a read beyond its end. */
    const char *whole = "{\"a\":[\"\\\"\",{}],\"some\":[{\"x\":12}]}";
    for (size_t n = 1; n < strlen(whole); n++) {
        struct buf out = { 0 };
        char *prefix = memcpy(malloc(n), whole, n);
        assert_false(json_filter(str_of(prefix, n), outer, &out));
        free(prefix);
        buf_deinit(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_listed_members_are_kept),
        cmocka_unit_test(brackets_and_quotes_in_strings_are_ignored),
        cmocka_unit_test(malformed_text_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
