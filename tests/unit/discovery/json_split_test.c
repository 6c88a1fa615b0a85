#include "discovery/json_split.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static bool note(void *arg, struct str value)
{
    struct buf *b = arg;
    buf_printf(b, "<%.*s>", STR_ARG(str_trim(value)));
    return !str_contains(value, STR("stop"));
}

/* The same whatever the pieces are. */
static void splits(enum split_mode mode, const char *text, const char *values, const char *rest)
{
    for (size_t piece = 1; piece <= strlen(text); piece++) {
        struct json_split s = { 0 };
        struct buf got = { 0 };
        json_split_reset(&s, mode);
        for (size_t i = 0; i < strlen(text); i += piece)
            assert_true(json_split_feed(&s, str_sub(str_c(text), i, piece), note, &got));
        buf_byte(&got, '\0');
        assert_string_equal(got.p, values);
        if (rest)
            assert_string_equal(s.rest.p, rest);
        buf_deinit(&got);
        json_split_deinit(&s);
    }
}

static void values_end_where_they_end(void **state)
{
    (void)state;
    splits(SPLIT_VALUES, "{\"a\":\"}\\\"{\"}\n{\"b\":[{},{}]} \n [1]",
           "<{\"a\":\"}\\\"{\"}><{\"b\":[{},{}]}><[1]>", NULL);
}

static void only_items_are_cut_out_of_a_list(void **state)
{
    (void)state;
    splits(SPLIT_ITEMS,
           "{\"kind\":\"items\",\"x\":[1,{}],\"items\": [{\"a\":[1]}, "
           "{\"items\":[2]}],\"metadata\":{\"continue\":\"c\"}}",
           "<{\"a\":[1]}><{\"items\":[2]}>",
           "{\"kind\":\"items\",\"x\":[1,{}],\"items\": [],\"metadata\":{\"continue\":\"c\"}}");
    splits(SPLIT_ITEMS, "{\"items\":[],\"a\":1}", "", "{\"items\":[],\"a\":1}");
    splits(SPLIT_ITEMS, "{\"items\":null}", "", "{\"items\":null}");
}

static void who_takes_may_end_it(void **state)
{
    struct json_split s = { 0 };
    struct buf got = { 0 };
    (void)state;
    json_split_reset(&s, SPLIT_VALUES);
    assert_false(json_split_feed(&s, STR("{\"a\":\"stop\"}{}"), note, &got));
    json_split_reset(&s, SPLIT_VALUES);
    assert_false(json_split_feed(&s, STR("}"), note, &got));
    buf_deinit(&got);
    json_split_deinit(&s);
}

static void items_are_the_array_of_that_key_at_the_top(void **state)
{
    (void)state;
    splits(SPLIT_ITEMS, "{\"items\" :\n[[1],{\"a\":\"\\\\\"}] ,\"b\":[{}]}",
           "<[1]><{\"a\":\"\\\\\"}>", "{\"items\" :\n[] ,\"b\":[{}]}");
    splits(SPLIT_ITEMS, "{\"a\":{\"items\":[{}]},\"items\":{\"b\":{}}}", "",
           "{\"a\":{\"items\":[{}]},\"items\":{\"b\":{}}}");
    splits(SPLIT_ITEMS, "[\"items\",[{}]]", "", "[\"items\",[{}]]");
    splits(SPLIT_VALUES, "{\"items\":[{},{}]}", "<{\"items\":[{},{}]}>", NULL);
}

static void a_reset_forgets_where_the_stream_was(void **state)
{
    struct json_split s = { 0 };
    struct buf got = { 0 };
    (void)state;
    json_split_reset(&s, SPLIT_ITEMS);
    assert_true(json_split_feed(&s, STR("{\"items\":[{\"a\\"), note, &got));
    json_split_reset(&s, SPLIT_ITEMS);
    assert_true(json_split_feed(&s, STR("{\"\":1,\"items\":[{}]}"), note, &got));
    assert_string_equal(got.p, "<{}>");
    assert_string_equal(s.rest.p, "{\"\":1,\"items\":[]}");
    buf_deinit(&got);
    json_split_deinit(&s);
}

static void a_value_that_is_too_long_ends_it(void **state)
{
    struct json_split s = { 0 };
    struct buf text = { 0 }, got = { 0 };
    (void)state;
    buf_c(&text, "[\"");
    buf_fill(&text, 'x', SPLIT_VALUE_BYTES_MAX);
    for (int whole = 0; whole < 2; whole++) {
        json_split_reset(&s, SPLIT_VALUES);
        assert_false(json_split_feed(&s, buf_view(&text), note, &got));
        buf_c(&text, "\"]");
    }
    assert_int_equal(got.n, 0);
    buf_deinit(&text);
    json_split_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_end_where_they_end),
        cmocka_unit_test(only_items_are_cut_out_of_a_list),
        cmocka_unit_test(who_takes_may_end_it),
        cmocka_unit_test(items_are_the_array_of_that_key_at_the_top),
        cmocka_unit_test(a_reset_forgets_where_the_stream_was),
        cmocka_unit_test(a_value_that_is_too_long_ends_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
