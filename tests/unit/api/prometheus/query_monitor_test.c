/* Tests the limits and the order of the query monitor's lists. The expected values follow from the
 * contract in query_monitor.h. */
#include "api/prometheus/query_monitor.h"

#include "base/json/tree.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

/* Returns the monitor's report as parsed JSON, which the caller releases. */
static json_t *report(struct query_monitor *m, int64_t now_ms)
{
    struct buf text = { 0 };
    struct json_writer w;
    json_writer_init(&w, &text);
    query_monitor_write(m, now_ms, &w);
    json_t *json = js_parse(buf_view(&text), &(struct err){ 0 });
    assert_non_null(json);
    buf_deinit(&text);
    return json;
}

static void record(struct query_monitor *m, const char *text, double seconds, double samples,
                   int64_t now_ms)
{
    const struct finished_query q = {
        .description = { .expression = str_c(text), .started_ms = now_ms },
        .costs = { [QUERY_COST_SECONDS] = seconds, [QUERY_COST_SAMPLES] = samples },
    };
    query_monitor_record(m, &q, now_ms);
}

/* Compares the concatenated expressions of a ranking. */
static void check_ranking(struct query_monitor *m, const char *name, int64_t now_ms,
                          const char *expected)
{
    json_t *json = report(m, now_ms), *list = json_object_get(json, name);
    struct buf got = { 0 };
    for (size_t i = 0; i < json_array_size(list); i++)
        buf_str(&got, js_str(json_array_get(list, i), "query"));
    buf_byte(&got, '\0');
    assert_string_equal(got.p, expected);
    buf_deinit(&got);
    json_decref(json);
}

static void rankings_keep_the_most_expensive_execution_for_an_hour(void **state)
{
    struct query_monitor *m = query_monitor_new(1);
    (void)state;
    record(m, "a", /*seconds=*/1, /*samples=*/30, /*now_ms=*/0);
    record(m, "b", /*seconds=*/2, /*samples=*/20, /*now_ms=*/0);
    record(m, "c", /*seconds=*/3, /*samples=*/0, /*now_ms=*/0);
    record(m, "a", /*seconds=*/4, /*samples=*/10, /*now_ms=*/1);
    record(m, "c", /*seconds=*/1, /*samples=*/0, /*now_ms=*/1);

    /* An expected string lists the queries, most expensive first. A cost of 0 is not ranked. */
    check_ranking(m, "byDuration", QUERY_MONITOR_RETENTION_MS - 1, "acb");
    check_ranking(m, "bySamples", QUERY_MONITOR_RETENTION_MS - 1, "ab");
    check_ranking(m, "byMemory", QUERY_MONITOR_RETENTION_MS - 1, "");

    /* The entries from time 0 expire. Only the 4 s execution of a, from 1 ms, remains. */
    check_ranking(m, "byDuration", QUERY_MONITOR_RETENTION_MS, "a");
    check_ranking(m, "bySamples", QUERY_MONITOR_RETENTION_MS, "");
    query_monitor_free(m);
}

/* Records the 26 queries "a" to "z". Each takes longer and reads fewer samples than the previous
 * one. Each ranking keeps its 20 most expensive queries. */
static void full_ranking_drops_its_cheapest_entry(void **state)
{
    struct query_monitor *m = query_monitor_new(1);
    (void)state;
    for (char c = 'a'; c <= 'z'; c++)
        record(m, (const char[]){ c, '\0' }, c, 1000 - c, /*now_ms=*/0);
    check_ranking(m, "byDuration", /*now_ms=*/0, "zyxwvutsrqponmlkjihg");
    check_ranking(m, "bySamples", /*now_ms=*/0, "abcdefghijklmnopqrst");
    query_monitor_free(m);
}

/* A two-byte character straddles the length limit, so both of its bytes must be dropped. */
static void long_expression_is_truncated_between_characters(void **state)
{
    struct query_monitor *m = query_monitor_new(1);
    char text[2 * QUERY_MONITOR_TEXT_BYTES_MAX] = { 0 };
    (void)state;
    memset(text, 'x', sizeof text - 1);
    memcpy(text + QUERY_MONITOR_TEXT_BYTES_MAX - 1, "\xc3\xbc", 2);
    record(m, text, /*seconds=*/1, /*samples=*/0, /*now_ms=*/0);

    json_t *json = report(m, /*now_ms=*/0),
           *entry = json_array_get(json_object_get(json, "byDuration"), 0);
    assert_int_equal(js_str(entry, "query").n, QUERY_MONITOR_TEXT_BYTES_MAX - 1);
    assert_true(js_bool(entry, "truncated"));
    json_decref(json);
    query_monitor_free(m);
}

static void active_list_is_bounded_and_cancels_by_id(void **state)
{
    static struct active_query queries[QUERY_MONITOR_LISTED_MAX + 1];
    struct query_monitor *m = query_monitor_new(1);
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(queries); i++)
        query_monitor_add(m, &queries[i]);

    json_t *json = report(m, /*now_ms=*/0), *active = json_object_get(json, "active");
    assert_int_equal(json_array_size(active), QUERY_MONITOR_LISTED_MAX);
    assert_int_equal(js_i64(json, "activeCount"), ARRAY_LEN(queries));

    /* Cancelling an arbitrary query affects no other. Its ID is unknown once it is removed. */
    const struct str id = js_str(json_array_get(active, 7), "id");
    assert_true(query_monitor_cancel(m, id));
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        assert_int_equal(atomic_load(&queries[i].cancelled), i == 7);
        query_monitor_remove(m, &queries[i]);
    }
    assert_false(query_monitor_cancel(m, id));
    json_decref(json);
    query_monitor_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rankings_keep_the_most_expensive_execution_for_an_hour),
        cmocka_unit_test(full_ranking_drops_its_cheapest_entry),
        cmocka_unit_test(long_expression_is_truncated_between_characters),
        cmocka_unit_test(active_list_is_bounded_and_cancels_by_id),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
