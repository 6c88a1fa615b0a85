/* Tests error values: wrapping, positions, truncation and errno conversion. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/err.h"
#include "base/utf8.h"

#include <errno.h>

/* The err functions always return false. The second wrap uses the error's own text as the context,
 * which doubles the message. */
static void wrapped_error_message_lists_outer_context_first(void **state)
{
    (void)state;
    struct err err;
    assert_false(err_set(&err, ERR_INVALID, "bad %s", "value"));
    assert_false(err_wrap(&err, "field %d", 3));
    assert_false(err_wrap(&err, "%s", err.text));
    assert_string_equal(err.text, "field 3: bad value: field 3: bad value");
    assert_int_equal(err.code, ERR_INVALID);
}

static void error_position_survives_wrapping_and_is_cleared_by_set(void **state)
{
    (void)state;
    struct err err;
    err_set_at(&err, ERR_CORRUPT, /*line=*/7, /*column=*/9, "x");
    err_wrap(&err, "file");
    assert_int_equal(err.line, 7);
    assert_int_equal(err.column, 9);
    err_set(&err, ERR_IO, "y");
    assert_int_equal(err.line, 0);
}

static void system_errors_use_go_wording(void **state)
{
    (void)state;
    struct err err;
    assert_false(err_errno(&err, ENOENT, "open %s", "a.yml"));
    assert_string_equal(err.text, "open a.yml: no such file or directory");
    assert_int_equal(err.code, ERR_NOT_FOUND);
    err_errno(&err, EACCES, "open");
    assert_string_equal(err.text, "open: permission denied");
    assert_int_equal(err.code, ERR_IO);
    err_errno(&err, EISDIR, "read");
    assert_string_equal(err.text, "read: is a directory");
    err_errno(&err, ENOSPC, "write");
    assert_int_equal(err.code, ERR_LIMIT);
    err_errno(&err, 9999, "x");
    assert_string_equal(err.text, "x: errno 9999");
}

/* The message consists of four-byte characters after 0 to 3 ASCII bytes, so that the length limit
 * falls on each byte of a character. */
static void long_error_message_is_truncated_at_rune_boundary(void **state)
{
    (void)state;
    for (int shift = 0; shift < 4; shift++) {
        struct err err;
        char text[3000];
        size_t n = 0;
        for (int i = 0; i < shift; i++)
            text[n++] = 'a';
        while (n + 4 < sizeof text) {
            memcpy(text + n, "\xf0\x9f\x98\x80", 4);
            n += 4;
        }
        text[n] = 0;
        err_set(&err, ERR_INVALID, "%s", text);
        assert_true(utf8_valid(err_text(&err)));
        assert_true(err_text(&err).n > ERR_TEXT_MAX - 8);
        err_wrap(&err, "é%d", shift);
        assert_true(utf8_valid(err_text(&err)));
    }
}

/* Pads a message until `room` bytes are left, and appends two characters of `size` bytes each. Only
 * those that fit completely may remain. err_wrap() needs two bytes less padding because it adds ":
 * ". */
static void error_truncation_drops_only_an_incomplete_rune(void **state)
{
    (void)state;
    static const char *const runes[] = { "a", "\xc2\x80", "\xe0\xa0\x80", "\xf0\x90\x80\x80" };
    for (size_t size = 1; size <= 4; size++)
        for (size_t room = 0; room <= 5; room++) {
            struct err set, wrapped;
            const int before = ERR_TEXT_MAX - 1 - (int)room;
            const size_t want = (size_t)before + (room < size       ? 0
                                                  : room < 2 * size ? size
                                                                    : 2 * size);
            err_set(&set, ERR_IO, "%*s%s%s", before, "", runes[size - 1], runes[size - 1]);
            err_set(&wrapped, ERR_IO, "%s%s", runes[size - 1], runes[size - 1]);
            err_wrap(&wrapped, "%*s", before - 2, "");
            assert_int_equal(strlen(set.text), want);
            assert_int_equal(strlen(wrapped.text), want);
        }
}

static void errno_maps_to_error_code_and_prefix_is_optional(void **state)
{
    (void)state;
    static const int cases[][2] = { { EDQUOT, ERR_LIMIT },
                                    { EFBIG, ERR_LIMIT },
                                    { EEXIST, ERR_CONFLICT },
                                    { ETIMEDOUT, ERR_TIMEOUT },
                                    { ECANCELED, ERR_CANCELLED } };
    struct err err, copy = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        err_errno(&err, cases[i][0], "%s", "");
        assert_int_equal(err.code, cases[i][1]);
    }

    /* With an empty prefix, the text of the last case has no leading colon. */
    assert_string_equal(err.text, "operation canceled");

    /* A copy has the same code, position and text. */
    assert_false(err_set_at(&err, ERR_CORRUPT, /*line=*/1, /*column=*/2, "%s", "x"));
    assert_false(err_copy(&copy, &err));
    assert_true(copy.code == ERR_CORRUPT && copy.column == 2 && strcmp(copy.text, "x") == 0);
}

static void position_is_separate_until_context_is_added(void **state)
{
    (void)state;
    struct err err;
    err_set(&err, ERR_INVALID, "key: wrong");
    err_wrap_position(&err, "a: b.yml:%d", 3);
    assert_true(str_eq(err_position(&err), STR("a: b.yml:3")));
    assert_true(str_eq(err_without_position(&err), STR("key: wrong")));

    err_wrap(&err, "load");
    assert_int_equal(err_position(&err).n, 0);
    assert_true(str_eq(err_without_position(&err), STR("load: a: b.yml:3: key: wrong")));
}

static void cause_and_hint_last_until_the_next_error(void **state)
{
    (void)state;
    struct err err;
    err_errno(&err, ECONNREFUSED, "connect");
    err_add_hint(&err, "Start the server.");
    err_wrap(&err, "request");
    assert_int_equal(err.cause, ERR_CAUSE_REFUSED);
    assert_string_equal(err.hint, "Start the server.");

    /* A new error clears both, and its wording does not determine the cause. */
    err_set(&err, ERR_INVALID, "invalid name \"connection refused\"");
    assert_int_equal(err.cause, ERR_CAUSE_NONE);
    assert_null(err.hint);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(position_is_separate_until_context_is_added),
        cmocka_unit_test(cause_and_hint_last_until_the_next_error),
        cmocka_unit_test(wrapped_error_message_lists_outer_context_first),
        cmocka_unit_test(error_position_survives_wrapping_and_is_cleared_by_set),
        cmocka_unit_test(system_errors_use_go_wording),
        cmocka_unit_test(long_error_message_is_truncated_at_rune_boundary),
        cmocka_unit_test(error_truncation_drops_only_an_incomplete_rune),
        cmocka_unit_test(errno_maps_to_error_code_and_prefix_is_optional),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
