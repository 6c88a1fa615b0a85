/* Address lists are taken and refused as Go's net/mail does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "notify/receivers/email_message.h"

/* The addresses with blanks between them, or the error without its "mail: ". */
static void expect(const char *text, const char *want)
{
    struct arena a;
    struct email_addresses out = { 0 };
    struct err err = { 0 };
    struct buf got = { 0 };
    char *exact = test_malloc(strlen(text) + 1); /* a byte behind it that would be taken for a part of it */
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

#define EXPECT_ALL(cases)                         \
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) \
    expect((cases)[i][0], (cases)[i][1])

static void blanks_comments_and_empty_elements_are_passed_over(void **state)
{
    static const char *const cases[][2] = {
        { " \ta@b\t ", "a@b" },
        { "a@ b", "a@b" },
        { "< a@b>", "a@b" },
        { ", ,a@b, , ,c@d , ", "a@b c@d" },
        { ",", "! no address" },
        { "a@b (c) (d) ,e@f", "a@b e@f" },
        { "a@b(c\\))", "a@b" },
        { "a@b(()(x))", "a@b" },
        { "a@b (c\\)", "! misformatted parenthetical comment" },
        { "a@b (c\\", "! misformatted parenthetical comment" },
        { "<a@b> (c) (", "! misformatted parenthetical comment" },
        { "A (c) B (d) <a@b>", "a@b" },
        { "A (c <a@b>", "! misformatted parenthetical comment" },
        { "<a@b> c", "! expected comma" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void an_atom_has_visible_characters_and_single_dots_between_them(void **state)
{
    static const char *const cases[][2] = {
        { "!a.b~@c.d", "!a.b~@c.d" },
        { "é\uFFFD@\xc2\x80", "é\uFFFD@\xc2\x80" },
        { "\u0128\u0140@x", "\u0128\u0140@x" }, /* their low bytes are ( and @ */
        { "<.a@b>", "! leading dot in atom" },
        { "<a.@b>", "! trailing dot in atom" },
        { "<a@b.>", "! trailing dot in atom" },
        { "<a@.b>", "! leading dot in atom" },
        { "<@b>", "! invalid string" },
        { "<a@>", "! invalid string" },
        { "<a\x7f@b>", "! missing @ in addr-spec" },
        { "<a b@c>", "! missing @ in addr-spec" },
        { "<a\xff@b>", "! invalid utf-8 in address: \"a\\xff@b>\"" },
        { "<", "! no addr-spec" },
        { "<a@", "! no domain in addr-spec" },
        { "<a", "! missing @ in addr-spec" },
        { "a@[::1], b@[1.2.3.4]", "a@[::1] b@[1.2.3.4]" },
        { "<a@[::1>", "! unclosed domain-literal" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void a_local_part_stays_quoted_only_if_it_must(void **state)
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
        { "<\"\"@x>", "! empty quoted string in addr-spec" },
        { "<\"a\\\"@x>", "! unclosed quoted-string" },
        { "<\"a\x7f\"@x>", "! bad character in quoted-string: '\\x7f'" },
        { "<\"\xff\"@x>", "! invalid utf-8 in quoted-string: \"\\\"\\xff\\\"@x>\"" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void a_name_needs_an_address_behind_it(void **state)
{
    static const char *const cases[][2] = {
        { "A. \"B, C\" .D. <a@b>", "a@b" },
        { "\"\"<a@b>", "a@b" },
        { "a ", "! missing '@' or angle-addr" },
        { "\"a\"", "! missing '@' or angle-addr" },
        { "\" a\"", "! no angle-addr" },
        { "a b", "! no angle-addr" },
        { "a \"b", "! missing '@' or angle-addr" },
        { "@", "! missing word in phrase: mail: invalid string" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void groups_give_their_members_and_do_not_nest(void **state)
{
    static const char *const cases[][2] = {
        { "g:;", "" },
        { "g : ; (c), a@b", "a@b" },
        { "g: <a@b> (c) , c@d ; (e), e@f", "a@b c@d e@f" },
        { "g:;(", "! misformatted parenthetical comment" },
        { "g:a@b;(", "! misformatted parenthetical comment" },
        { "g:<a@b>(;", "! misformatted parenthetical comment" },
        { "g:a@b", "! expected comma" },
        { "g:a@b,", "! no address" },
        { "g:h:a@b;;", "! missing '@' or angle-addr" },
    };
    (void)state;
    EXPECT_ALL(cases);
}

static void a_list_has_a_thousand_addresses_at_most(void **state)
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
        cmocka_unit_test(blanks_comments_and_empty_elements_are_passed_over),
        cmocka_unit_test(an_atom_has_visible_characters_and_single_dots_between_them),
        cmocka_unit_test(a_local_part_stays_quoted_only_if_it_must),
        cmocka_unit_test(a_name_needs_an_address_behind_it),
        cmocka_unit_test(groups_give_their_members_and_do_not_nest),
        cmocka_unit_test(a_list_has_a_thousand_addresses_at_most),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
