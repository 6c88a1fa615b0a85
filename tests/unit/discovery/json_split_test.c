/* Tests the splitting of JSON streams into values. */
#include "discovery/json_split.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Appends "<value>" to the buffer `arg`. Stops the splitter if the value contains "stop". */
static bool record_split_value(void *arg, struct str value)
{
    struct buf *b = arg;
    buf_printf(b, "<%.*s>", STR_ARG(str_trim(value)));
    return !str_contains(value, STR("stop"));
}

/* Feeds the text in chunks of every size. `values` lists the expected values, each in <>. `rest`
 * is the expected text that remains without them, or NULL to skip that check. */
static void splits(enum split_mode mode, const char *text, const char *values, const char *rest)
{
    for (size_t piece = 1; piece <= strlen(text); piece++) {
        struct json_split s = { 0 };
        struct buf got = { 0 };
        json_split_reset(&s, mode);
        for (size_t i = 0; i < strlen(text); i += piece)
            assert_true(
                json_split_feed(&s, str_sub(str_c(text), i, piece), record_split_value, &got));
        buf_byte(&got, '\0');
        assert_string_equal(got.p, values);
        if (rest)
            assert_string_equal(s.rest.p, rest);
        buf_deinit(&got);
        json_split_deinit(&s);
    }
}

static void json_stream_value_boundaries_are_found(void **state)
{
    (void)state;
    splits(SPLIT_VALUES, "{\"a\":\"}\\\"{\"}\n{\"b\":[{},{}]} \n [1]",
           "<{\"a\":\"}\\\"{\"}><{\"b\":[{},{}]}><[1]>", /*rest=*/NULL);
}

/* The arguments are the input, the extracted items (each in <>) and the remaining document. */
static void json_stream_splitter_extracts_only_list_items(void **state)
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

/* The callback returns false for a value that contains "stop". An unmatched brace also fails. */
static void callback_can_stop_json_stream_splitter(void **state)
{
    struct json_split s = { 0 };
    struct buf got = { 0 };
    (void)state;
    json_split_reset(&s, SPLIT_VALUES);
    assert_false(json_split_feed(&s, STR("{\"a\":\"stop\"}{}"), record_split_value, &got));
    json_split_reset(&s, SPLIT_VALUES);
    assert_false(json_split_feed(&s, STR("}"), record_split_value, &got));
    buf_deinit(&got);
    json_split_deinit(&s);
}

static void json_stream_splitter_splits_only_top_level_items_array(void **state)
{
    (void)state;
    splits(SPLIT_ITEMS, "{\"items\" :\n[[1],{\"a\":\"\\\\\"}] ,\"b\":[{}]}",
           "<[1]><{\"a\":\"\\\\\"}>", "{\"items\" :\n[] ,\"b\":[{}]}");
    splits(SPLIT_ITEMS, "{\"a\":{\"items\":[{}]},\"items\":{\"b\":{}}}", "",
           "{\"a\":{\"items\":[{}]},\"items\":{\"b\":{}}}");
    splits(SPLIT_ITEMS, "[\"items\",[{}]]", "", "[\"items\",[{}]]");
    splits(SPLIT_VALUES, "{\"items\":[{},{}]}", "<{\"items\":[{},{}]}>", /*rest=*/NULL);
}

static void reset_clears_json_stream_splitter_state(void **state)
{
    struct json_split s = { 0 };
    struct buf got = { 0 };
    (void)state;
    json_split_reset(&s, SPLIT_ITEMS);

    /* The input ends in the middle of an escape sequence, inside an item. */
    assert_true(json_split_feed(&s, STR("{\"items\":[{\"a\\"), record_split_value, &got));
    json_split_reset(&s, SPLIT_ITEMS);
    assert_true(json_split_feed(&s, STR("{\"\":1,\"items\":[{}]}"), record_split_value, &got));
    assert_string_equal(got.p, "<{}>");
    assert_string_equal(s.rest.p, "{\"\":1,\"items\":[]}");
    buf_deinit(&got);
    json_split_deinit(&s);
}

static void oversized_value_stops_json_stream_splitter(void **state)
{
    struct json_split s = { 0 };
    struct buf text = { 0 }, got = { 0 };
    (void)state;
    buf_c(&text, "[\"");
    buf_fill(&text, 'x', SPLIT_VALUE_BYTES_MAX);

    /* The value is incomplete in the first round and complete in the second. */
    for (int whole = 0; whole < 2; whole++) {
        json_split_reset(&s, SPLIT_VALUES);
        assert_false(json_split_feed(&s, buf_view(&text), record_split_value, &got));
        buf_c(&text, "\"]");
    }
    assert_int_equal(got.n, 0);
    buf_deinit(&text);
    json_split_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_stream_value_boundaries_are_found),
        cmocka_unit_test(json_stream_splitter_extracts_only_list_items),
        cmocka_unit_test(callback_can_stop_json_stream_splitter),
        cmocka_unit_test(json_stream_splitter_splits_only_top_level_items_array),
        cmocka_unit_test(reset_clears_json_stream_splitter_state),
        cmocka_unit_test(oversized_value_stops_json_stream_splitter),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
