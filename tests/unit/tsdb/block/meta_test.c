/* Tests meta.json in the format of Prometheus, including the members that other programs add. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/meta.h"

static const char text[] =
    "{\n\t\"ulid\": \"01ARYZ6S41TSV4RRFFQ69G5FAV\",\n\t\"minTime\": -5,\n\t\"maxTime\": "
    "7200000,\n\t\"stats\": {\n"
    "\t\t\"numSamples\": 12,\n\t\t\"numFloatSamples\": 10,\n\t\t\"numHistogramSamples\": "
    "2,\n\t\t\"numSeries\": 3,\n\t\t\"numChunks\": 4\n\t},\n"
    "\t\"compaction\": {\n\t\t\"level\": 2,\n\t\t\"sources\": "
    "[\n\t\t\t\"01ARYZ6S41TSV4RRFFQ69G5FAV\"\n\t\t],\n"
    "\t\t\"parents\": [\n\t\t\t{\n\t\t\t\t\"ulid\": "
    "\"01ARYZ6S41TSV4RRFFQ69G5FAV\",\n\t\t\t\t\"minTime\": 1,\n\t\t\t\t\"maxTime\": "
    "2\n\t\t\t}\n\t\t],\n"
    "\t\t\"hints\": [\"from-out-of-order\"]\n\t},\n\t\"version\": 1,\n\t\"thanos\": {\"labels\": "
    "{\"a\": \"b\"}}\n}";

/* Decodes `text`, a meta.json with an extra "thanos" member, and checks its fields. The encoding
 * must then be unchanged by another decode and a copy, and keep that member. */
static void block_meta_json_round_trips(void **state)
{
    (void)state;
    struct block_meta m = { 0 }, back = { 0 }, copy = { 0 };
    struct err err = { 0 };
    struct buf once = { 0 }, twice = { 0 };
    struct str thanos;
    if (!block_meta_decode(str_of(text, sizeof text - 1), &m, &err))
        fail_msg("%s", err.text);
    assert_int_equal(m.mint, -5);
    assert_int_equal(m.maxt, 7200000);
    assert_int_equal(m.stats.samples, 12);
    assert_int_equal(m.stats.histogram_samples, 2);
    assert_int_equal(m.stats.chunks, 4);
    assert_int_equal(m.level, 2);
    assert_int_equal(m.sources_count, 1);
    assert_int_equal(m.parents[0].maxt, 2);
    assert_true(m.from_out_of_order && !block_meta_is_in_order(&m));
    assert_true(block_meta_extra(&m, STR("thanos"), &thanos));
    assert_true(str_contains(thanos, STR("\"b\"")));
    block_meta_encode(&m, &once);
    assert_true(block_meta_decode(buf_view(&once), &back, &err));
    block_meta_copy(&back, &copy);
    block_meta_encode(&copy, &twice);
    assert_true(str_eq(buf_view(&once), buf_view(&twice)));
    assert_true(block_meta_extra(&copy, STR("thanos"), &thanos));
    block_meta_deinit(&m);
    block_meta_deinit(&back);
    block_meta_deinit(&copy);
    buf_deinit(&once);
    buf_deinit(&twice);
}

static void invalid_block_meta_json_is_rejected(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "",
        "{",
        "[]",
        "{\"version\": 2}",
        "{\"version\": 1, \"ulid\": \"x\"}",
        "{\"version\": 1, \"ulid\": \"01ARYZ6S41TSV4RRFFQ69G5FAV\", \"minTime\": \"1\"}",
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct block_meta m = { 0 };
        struct err err = { 0 };
        if (block_meta_decode(str_c(bad[i]), &m, &err))
            fail_msg("taken: %s", bad[i]);
        block_meta_deinit(&m);
    }
}

static void block_meta_sources_are_sorted_and_unique(void **state)
{
    (void)state;
    struct block_meta m = { 0 };
    const struct ulid v[] = { { "3" }, { "1" }, { "2" }, { "3" }, { "1" } };
    for (size_t i = 0; i < ARRAY_LEN(v); i++)
        block_meta_add_source(&m, &v[i]);
    assert_int_equal(m.sources_count, 3);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(m.sources[i].text[0], '1' + (int)i);
    block_meta_deinit(&m);
}

#define A "01ARYZ6S41TSV4RRFFQ69G5FAA"
#define B "01ARYZ6S41TSV4RRFFQ69G5FAB"

/* Decodes and encodes a file with these members. Returns the output without whitespace, or the
 * error. */
static const char *rewritten(const char *members)
{
    struct block_meta m;
    struct buf json = { 0 }, b = { 0 };
    memset(&m, 1, sizeof m);
    if (!block_meta_decode(text_of("{\"version\": 1, \"ulid\": \"" A "\", %s}", members), &m,
                           &w.err))
        return w.err.text;
    block_meta_encode(&m, &json);
    for (const char *c = strstr(taken(&json), "\"stats"); *c; c++)
        if (!ascii_is_space(*c) && *c != '"')
            buf_byte(&b, *c);
    block_meta_deinit(&m);
    return taken(&b);
}

/* A file that is read, copied and written again must be identical, including its whitespace and an
 * unknown member. I/O errors are reported in both directions. */
static void every_meta_json_field_is_written_as_prometheus_writes_it(void **state)
{
    (void)state;
    static const char whole[] =
        "{\n\t\"ulid\": \"" A "\",\n\t\"minTime\": 1,\n\t\"maxTime\": 2,\n"
        "\t\"stats\": {\n\t\t\"numFloatSamples\": 1,\n\t\t\"numTombstones\": 6\n\t},\n"
        "\t\"compaction\": {\n\t\t\"level\": 3,\n\t\t\"sources\": [\n\t\t\t\"" A "\",\n\t\t\t\"" B
        "\"\n\t\t],\n\t\t\"deletable\": true,\n"
        "\t\t\"parents\": [\n\t\t\t{\n\t\t\t\t\"ulid\": \"" B
        "\",\n\t\t\t\t\"minTime\": 3,\n\t\t\t\t\"maxTime\": 4\n\t\t\t},\n"
        "\t\t\t{\n\t\t\t\t\"ulid\": \"" A "\",\n\t\t\t\t\"minTime\": 5,\n\t\t\t\t\"maxTime\": "
        "6\n\t\t\t}\n\t\t],\n\t\t\"failed\": true,\n"
        "\t\t\"hints\": "
        "[\n\t\t\t\"from-out-of-order\",\n\t\t\t\"from-selected-series\",\n\t\t\t\"from-stale-"
        "series\"\n\t\t]\n\t},\n"
        "\t\"version\": 1,\n\t\"<\\\"\": [1, 2]\n}";
    struct block_meta m, copy;
    memfs_put(w.disk, STR("b/meta.json"), str_c(whole));
    assert_true(block_meta_read(w.fs, STR("b"), &m, &w.err));
    block_meta_copy(&m, &copy);
    block_meta_deinit(&m);
    assert_null(m.sources);
    assert_true(block_meta_write(w.fs, STR("."), &copy, &w.err));
    assert_text(file(STR("meta.json")), whole);
    w.calls_to_fault = 1;
    assert_rejected(block_meta_write(w.fs, STR("."), &copy, &w.err), ERR_IO, "fault");
    w.calls_to_fault = 1;
    assert_rejected(block_meta_read(w.fs, STR("b"), &m, &w.err), ERR_IO, "read b/meta.json: fault");
    block_meta_deinit(&copy);
}

/* Each case has members to decode, and the encoded result without quotes and whitespace. Unknown
 * nested members and negative counts are dropped. A level outside 0..1000 becomes 1. */
static void unusual_meta_json_fields_are_skipped_or_normalized(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "\"stats\": {\"x\": [1], \"numSeries\": -1, \"numChunks\": 1}",
          "stats:{numChunks:1},compaction:{level:0},version:1}" },
        { "\"compaction\": {\"x\": [1], \"level\": 0}",
          "stats:{},compaction:{level:0},version:1}" },
        { "\"compaction\": {\"level\": -1}", "stats:{},compaction:{level:1},version:1}" },
        { "\"compaction\": {\"level\": 1000}", "stats:{},compaction:{level:1000},version:1}" },
        { "\"compaction\": {\"level\": 1001}", "stats:{},compaction:{level:1},version:1}" },
        { "\"compaction\": {\"sources\": null, \"parents\": null, \"hints\": null}",
          "stats:{},compaction:{level:0},version:1}" },
        { "\"compaction\": {\"hints\": [\"from-stale-series\", \"x\"]}",
          "stats:{},compaction:{level:0,hints:[from-stale-series]},version:1}" },
        { "\"compaction\": {\"parents\": [{\"x\": [1]}]}",
          "stats:{},compaction:{level:0,parents:[{ulid:00000000000000000000000000,minTime:0,"
          "maxTime:0}]},version:1}" },
        { "\"version\": 2", "unexpected meta file version 2" },
    };
    static const char *const rejected[] = { "\"sources\": [\"x\"]",
                                            "\"parents\": [{\"ulid\": \"x\"}]" };
    struct block_meta m;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(rewritten(cases[i][0]), cases[i][1]);
    for (size_t i = 0; i < ARRAY_LEN(rejected); i++)
        assert_non_null(strstr(rewritten(text_of("\"x\": 1, \"compaction\": {%s}", rejected[i]).p),
                               "invalid ULID \"x\""));
    assert_rejected(block_meta_decode(STR("{\"version\": 1}"), &m, &w.err), ERR_INVALID, "no ulid");
}

static void only_prometheus_keeps_copied_blocks_apart(void **state)
{
    (void)state;
    struct block_meta meta = block_meta_copied((struct ulid){ "01ARZ3NDEKTSV4RRFFQ69G5FAA" }, 1, 2);
    struct buf json = { 0 };
    block_meta_encode(&meta, &json);
    assert_true(str_contains(buf_view(&json), STR("from-selected-series")));

    assert_true(block_meta_decode(buf_view(&json), &meta, &w.err));
    assert_true(block_meta_is_copied(&meta));
    assert_false(meta.from_selected_series);
    block_meta_deinit(&meta);
    buf_deinit(&json);
}

static void unknown_meta_json_field_can_be_read_replaced_or_added(void **state)
{
    (void)state;
    struct block_meta m = { 0 };
    struct str json;
    assert_false(block_meta_extra(&m, STR("a"), &json));
    block_meta_set_extra(&m, STR("a"), STR("1"));
    block_meta_set_extra(&m, STR("b"), STR("[2]"));
    block_meta_set_extra(&m, STR("a"), STR("3"));
    assert_text(buf_view(&m.extra), ",\n\t\"b\": [2],\n\t\"a\": 3");
    assert_true(block_meta_extra(&m, STR("b"), &json));
    assert_text(json, "[2]");
    assert_false(block_meta_extra(&m, STR("c"), &json));
    block_meta_deinit(&m);
}

static void new_block_is_own_source_and_sorts_by_time_then_ulid(void **state)
{
    (void)state;
    const struct ulid a = { A }, b = { B };
    struct block_meta m = block_meta_first(b, 1, 2);
    const struct block_meta ordered[] = { { .ulid = b, .mint = 0 }, { .ulid = a, .mint = 1 }, m };
    assert_true(m.level == 1 && m.maxt == 2 && m.sources_count == 1);
    assert_true(block_meta_has_source(&m, &b) && !block_meta_has_source(&m, &a) &&
                !block_meta_has_source(&ordered[0], &b));

    /* Compare all nine pairs of ordered[]. */
    for (int i = 0; i < 9; i++) {
        const int order = block_meta_cmp(&ordered[i / 3], &ordered[i % 3]);
        assert_true((order < 0) == (i / 3 < i % 3) && (order > 0) == (i / 3 > i % 3));
    }
    block_meta_deinit(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_meta_json_round_trips),
        FIXTURE_TEST(invalid_block_meta_json_is_rejected),
        FIXTURE_TEST(block_meta_sources_are_sorted_and_unique),
        FIXTURE_TEST(every_meta_json_field_is_written_as_prometheus_writes_it),
        FIXTURE_TEST(unusual_meta_json_fields_are_skipped_or_normalized),
        FIXTURE_TEST(only_prometheus_keeps_copied_blocks_apart),
        FIXTURE_TEST(unknown_meta_json_field_can_be_read_replaced_or_added),
        FIXTURE_TEST(new_block_is_own_source_and_sorts_by_time_then_ulid),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
