/* Address lists. The expected results follow from the grammar of RFC 5322, section 3.4. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "dispatch/notify/receivers/email_message.h"

/* Parses text and compares the result: the addresses separated by spaces, or the error without its
 * "mail: " prefix. */
static void expect(const char *text, const char *want)
{
    struct arena a;
    struct email_addresses out = { 0 };
    struct err err = { 0 };
    struct buf got = { 0 };

    /* Leave room for a trailing byte that exposes reads past the end. */
    char *exact = test_malloc(strlen(text) + 1);
    arena_init(&a, ARENA_NO_LIMIT);
    memset(exact, ')', strlen(text) + 1);
    memcpy(exact, text, strlen(text));
    if (!email_parse_addresses(&a, str_of(exact, strlen(text)), &out, &err))
        buf_printf(&got, "! %s", err.text + strlen("mail: "));
    for (size_t i = 0; i < out.n; i++)
        buf_printf(&got, "%s%.*s", i ? " " : "", STR_ARG(out.v[i]));
    if (!str_eq(buf_view(&got), str_c(want)))
        fail_msg("%s: %s, not %s", text, buf_view(&got).p, want);
    test_free(exact);
    buf_deinit(&got);
    arena_deinit(&a);
}

#define EXPECT_ALL(cases)                                                                          \
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)                                                  \
    expect((cases)[i][0], (cases)[i][1])

static void email_address_list_skips_spaces_comments_and_empty_items(void **state)
{
    static const char *const cases[][2] = {
        { " \ta@b\t ", "a@b" },
        { "", "! no address" },
        { "a@b c@d", "! expected ',', found \"c\"" },
        { "a@b\r\nBcc: c@d", "! expected ',', found \"\\r\\nBcc: c@d\"" },
        { "Jo (a comment (nested)) Do <j@d>", "j@d" },
        { "a@ b", "a@b" },
        { "< a@b>", "a@b" },
        { ", ,a@b, , ,c@d , ", "a@b c@d" },
        { ",", "! no address" },
        { "a@b (c) (d) ,e@f", "a@b e@f" },
        { "a@b(c\\))", "a@b" },
        { "a@b(()(x))", "a@b" },
        { "a@b (c\\)", "! expected ',', found \"(c\\\\)\"" },
        { "a@b (c\\", "! expected ',', found \"(c\\\\\"" },
        { "<a@b> (c) (", "! expected ',', found \"(\"" },
        { "A (c) B (d) <a@b>", "a@b" },
        { "A (c <a@b>", "! expected '@' or '<', found \"(c <a@b>\"" },
        { "<a@b> c", "! expected ',', found \"c\"" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void email_address_atom_allows_visible_characters_and_single_dots(void **state)
{
    static const char *const cases[][2] = {
        { "!a.b~@c.d", "!a.b~@c.d" },
        { "é\uFFFD@\xc2\x80", "é\uFFFD@\xc2\x80" },
        { "\u0128\u0140@x", "\u0128\u0140@x" }, /* their low bytes are ( and @ */
        { "<.a@b>", "! invalid local part \".a\"" },
        { "<a.@b>", "! invalid local part \"a.\"" },
        { "<a@b.>", "! invalid domain \"b.\"" },
        { "<a@.b>", "! invalid domain \".b\"" },
        { "<@b>", "! expected an address, found \"@\"" },
        { "<a@>", "! expected a domain, found \">\"" },
        { "<a\x7f@b>", "! expected '@', found \"\\x7f@b>\"" },
        { "<a b@c>", "! expected '@', found \"b\"" },
        { "<a\xff@b>", "! address list is not valid UTF-8" },
        { "<", "! expected an address at the end" },
        { "<a@", "! expected a domain at the end" },
        { "<a", "! expected '@' at the end" },
        { "a@[::1], b@[1.2.3.4]", "a@[::1] b@[1.2.3.4]" },
        { "a@[IPv6:::1]", "a@[IPv6:::1]" },
        { "<a@[x]>", "! invalid domain \"[x]\"" },
        { "a..b@c", "! invalid local part \"a..b\"" },
        { "a <b@c", "! expected '>' at the end" },
        { "<a@[::1>", "! expected a domain, found \"[::1>\"" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void email_address_local_part_stays_quoted_only_if_necessary(void **state)
{
    static const char *const cases[][2] = {
        { "\"a.b+é\"@x", "a.b+é@x" },
        { "\"\\a\\b\"@x", "ab@x" },
        { "\"\xc2\x80\uFFFD\"@x", "\xc2\x80\uFFFD@x" },
        { "\".a\"@x", "\".a\"@x" },
        { "\"a.\"@x", "\"a.\"@x" },
        { "\"a..b\"@x", "\"a..b\"@x" },
        { "\" a\"@x", "\" a\"@x" },
        { "\"a\tb\"@x", "\"a\tb\"@x" },
        { "\"a\\\"b\\\\\"@x", "\"a\\\"b\\\\\"@x" },
        { "<\"\n\"@x>", "! expected an address, found \"\\\"\\n\\\"@x>\"" },
        { "<\"\"@x>", "! invalid local part \"\\\"\\\"\"" },
        { "<\"a\\\"@x>", "! expected an address, found \"\\\"a\\\\\\\"@x>\"" },
        { "<\"a\x7f\"@x>", "! expected an address, found \"\\\"a\\x7f\\\"@x>\"" },
        { "<\"\xff\"@x>", "! address list is not valid UTF-8" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void email_address_display_name_requires_an_address(void **state)
{
    static const char *const cases[][2] = {
        { "A. \"B, C\" .D. <a@b>", "a@b" },
        { "\"\"<a@b>", "a@b" },
        { "a ", "! expected '@' or '<' at the end" },
        { "\"a\"", "! expected '@' or '<' at the end" },
        { "\" a\"", "! expected '@' or '<' at the end" },
        { "a@b, \"Second, Person\" <c@d.e>", "a@b c@d.e" },
        { "=?utf-8?q?J=C3=B6?= <j@x>", "j@x" },
        { "two words@x", "! expected '<', found \"@\"" },
        { "a b", "! expected '<' at the end" },
        { "a \"b", "! expected '@' or '<', found \"\\\"b\"" },
        { "@", "! expected an address, found \"@\"" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void email_address_groups_yield_members_and_do_not_nest(void **state)
{
    static const char *const cases[][2] = {
        { "g:;", "" },
        { "g : ; (c), a@b", "a@b" },
        { "g: <a@b> (c) , c@d ; (e), e@f", "a@b c@d e@f" },
        { "g:;(", "! expected ',', found \"(\"" },
        { "g:a@b;(", "! expected ',', found \"(\"" },
        { "g:<a@b>(;", "! expected ',', found \"(;\"" },
        { "a@b; c@d", "! expected ',', found \";\"" },
        { "g:a@b", "! expected ';' at the end" },
        { "g:a@b,", "! expected ';' at the end" },
        { "g:h:a@b;;", "! expected ';', found \":\"" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void email_address_list_is_limited_to_1000_addresses(void **state)
{
    struct buf list = { 0 }, want = { 0 };
    (void)state;
    for (size_t i = 0; i < EMAIL_ADDRESSES_MAX; i++) {
        buf_c(&list, "a@b,");
        buf_c(&want, i ? " a@b" : "a@b");
    }
    expect(list.p, want.p);
    buf_c(&list, "c@d");
    expect(list.p, "! too many addresses");
    buf_deinit(&list);
    buf_deinit(&want);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(email_address_list_skips_spaces_comments_and_empty_items),
        cmocka_unit_test(email_address_atom_allows_visible_characters_and_single_dots),
        cmocka_unit_test(email_address_local_part_stays_quoted_only_if_necessary),
        cmocka_unit_test(email_address_display_name_requires_an_address),
        cmocka_unit_test(email_address_groups_yield_members_and_do_not_nest),
        cmocka_unit_test(email_address_list_is_limited_to_1000_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
