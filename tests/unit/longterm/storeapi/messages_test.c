/* StoreAPI's messages, against bytes that an independent server and client agreed on. */
#include "longterm/storeapi/messages.h"

#include "base/base64.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "lib/pb_text.h"
#include "lib/samples_text.h"
#include "lib/scenario.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void expect_hex(const struct buf *got, const char *want)
{
    struct buf hex = { 0 };
    hex_encode(buf_view(got), &hex);
    assert_string_equal(hex.p, want);
    buf_deinit(&hex);
}

static struct str bytes(struct arena *a, const char *hex)
{
    struct buf b = { 0 };
    assert_true(hex_decode(str_c(hex), &b));
    struct str s = arena_str(a, buf_view(&b));
    buf_deinit(&b);
    return s;
}

/* The bytes are a SeriesRequest for __name__="up" in [1000, 2000], with the aggregates COUNT (1)
 * and SUM (2) and without the label "replica". */
static void store_api_series_request_is_decoded_and_encoded(void **state)
{
    struct arena a;
    struct store_request q;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(store_request_read(
        &a, STORE_METHOD_SERIES,
        bytes(&a, "08e80710d00f1a0e12085f5f6e616d655f5f1a0275702a02010272077265706c696361"), &q,
        &err));
    assert_int_equal(q.mint, 1000);
    assert_int_equal(q.maxt, 2000);
    assert_int_equal(q.matchers.n, 1);
    assert_true(str_eq(q.matchers.v[0].value, STR("up")));
    assert_int_equal(q.aggregates, 1 << 1 | 1 << 2);
    assert_true(q.without.n == 1 && str_eq(q.without.v[0], STR("replica")));
    struct buf again = { 0 };
    struct store_request same;
    store_request_write(&again, STORE_METHOD_SERIES, &q);
    assert_true(store_request_read(&a, STORE_METHOD_SERIES, buf_view(&again), &same, &err));
    assert_true(same.mint == q.mint && same.aggregates == q.aggregates && same.without.n == 1 &&
                matchers_eq(&same.matchers, &q.matchers));
    store_request_deinit(&same);
    store_request_deinit(&q);
    buf_deinit(&again);

    /* This request ends in the middle of a matcher. */
    assert_false(
        store_request_read(&a, STORE_METHOD_SERIES, bytes(&a, "1a0a080212016112036128"), &q, &err));
    store_request_deinit(&q);
    arena_deinit(&a);
}

/* 512 label names are accepted and 513 are not, both as replica labels (field 14) and as the labels
 * (field 4) of the shard (field 13). */
static void store_api_request_label_lists_are_bounded(void **state)
{
    struct arena a;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t more = 0; more < 2; more++) {
        struct buf without = { 0 }, shard = { 0 };
        struct store_request q;
        struct err err;
        const size_t mark = pb_begin(&shard, 13);
        for (size_t i = 0; i < 512 + more; i++) {
            pb_write_str(&without, 14, STR("a"));
            pb_write_str(&shard, 4, STR("a"));
        }
        pb_end(&shard, mark);
        assert_int_equal(store_request_read(&a, STORE_METHOD_SERIES, buf_view(&without), &q, &err),
                         !more);
        assert_int_equal(store_request_read(&a, STORE_METHOD_SERIES, buf_view(&shard), &q, &err),
                         !more);
        buf_deinit(&without);
        buf_deinit(&shard);
    }
    arena_deinit(&a);
}

/* Encodes a SeriesResponse whose chunk has the one sample 1 at time 1000. */
static void store_api_series_are_written_and_read(void **state)
{
    const struct label l[] = { { STR("__name__"), STR("up") }, { STR("job"), STR("x") } };
    struct arena a;
    struct buf b = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    struct store_chunk c = { .mint = 1000, .maxt = 1000 }, read;
    c.parts[STORE_RAW] = (struct aggr_part){ CHUNK_XOR, bytes(&a, "0001d00f3ff0000000000000") };
    size_t mark = store_series_begin(&b, (struct labels){ l, 2 });
    store_chunk_write(&b, &c);
    store_series_end(&b, mark);
    expect_hex(&b, "0a320a0e0a085f5f6e616d655f5f120275700a080a036a6f62120178121608e80710e8071a0e120"
                   "c0001d00f3ff0000000000000");

    /* Skip the tag and length of the series, and read its only chunk back. */
    struct str rest = str_from(buf_view(&b), 2);
    bool failed = false;
    assert_true(store_chunk_next(&rest, &read, &failed));
    assert_int_equal(store_chunk_cmp(&c, &read), 0);
    assert_false(store_chunk_next(&rest, &read, &failed) || failed);

    /* A warning is field 2 of the response. */
    buf_reset(&b);
    store_warning_write(&b, STR("oops"));
    expect_hex(&b, "12046f6f7073");
    buf_deinit(&b);
    arena_deinit(&a);
}

/* The bytes are the InfoResponse of a sidecar with cluster="c1" and data from time 1000 onwards. */
static void store_api_info_response_is_encoded_and_decoded(void **state)
{
    struct arena a;
    struct store_info i;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(store_info_read(&a,
                                bytes(&a, "0a0f0a0d0a07636c7573746572120263311207736964656361721a11"
                                          "08e80710ffffffffffffffff7f18012801"),
                                &i, &err));
    assert_true(i.has_store && i.strips_replicas && i.spans_count == 1 &&
                str_eq(labels_get(i.spans[0].labels, STR("cluster")), STR("c1")));
    assert_true(i.mint == 1000 && i.maxt == INT64_MAX && str_eq(i.component, STR("sidecar")));
    arena_deinit(&a);
}

/* Shards 0 and 1 of 2 are selected by the label "pod". Each series must be in exactly one. */
static void store_api_shards_partition_the_series(void **state)
{
    const struct str pod = STR("pod");
    const struct store_shard first = { 0, 2, true, { &pod, 1 } },
                             second = { 1, 2, true, { &pod, 1 } };
    (void)state;
    for (char c = 'a'; c < 'z'; c++) {
        const struct label l[] = { { STR("job"), STR("x") }, { STR("pod"), str_of(&c, 1) } };
        assert_int_equal(store_shard_has(&first, (struct labels){ l, 2 }) +
                             store_shard_has(&second, (struct labels){ l, 2 }),
                         1);
    }
}

/* ---- scenario commands (messages use the text format of lib/pb_text.h) ---- */

static void print_and_free(const char *type, struct buf *message)
{
    scenario_print("%s", pb_as_text(type, buf_view(message)));
    buf_deinit(message);
}

/* reencode-request series|names|values [--hints]: decodes the request and encodes it again. */
static void request(void)
{
    static const struct str kinds[] = { STR_INIT("series"), STR_INIT("names"), STR_INIT("values") };
    static const char *const types[] = { "thanos.SeriesRequest", "thanos.LabelNamesRequest",
                                         "thanos.LabelValuesRequest" };
    const enum store_method kind =
        (enum store_method)str_index(kinds, STORE_METHODS, scenario_word(1));
    struct store_request q;
    struct buf b = { 0 };
    struct err err;
    if (store_request_read(scenario_arena(), kind, pb_of_text(types[kind], scenario_more()), &q,
                           &err)) {
        matchers_write(&b, &q.matchers);
        scenario_print("decoded: %s in [%lld, %lld] replica_labels=%zu limit=%zu abort=%d "
                       "label=\"%.*s\"\n"
                       "         resolution_ms=%lld aggregates=[%s] skip_chunks=%d "
                       "batch_size=%zu total_shards=%lld",
                       b.p, (long long)q.mint, (long long)q.maxt, q.without.n, q.limit, q.abort,
                       STR_ARG(q.label), (long long)q.resolution_ms,
                       aggregates_as_text(q.aggregates), q.skip_chunks, q.batch,
                       (long long)q.shard.total);
        if (scenario_has("hints"))
            q.hints = (struct select_hints){ .step_ms = 7,
                                             .range_ms = 8,
                                             .function = STR("sum"),
                                             .grouping = kinds,
                                             .grouping_count = 2,
                                             .by = true };
        buf_reset(&b);
        store_request_write(&b, q.kind, &q);
        print_and_free(types[kind], &b);
    } else {
        scenario_print_err(&err);
    }
    store_request_deinit(&q);
}

/* series-in-shard LABELS...: prints the series that belong to the shard of the request. */
static void shard(void)
{
    struct store_request q;
    struct err err;
    const struct str message = pb_of_text("thanos.SeriesRequest", scenario_more());
    assert_true(store_request_read(scenario_arena(), STORE_METHOD_SERIES, message, &q, &err));
    for (size_t i = 1; scenario_word(i).n; i++)
        if (store_shard_has(&q.shard, scenario_labels(scenario_word(i))))
            scenario_print("%s", scenario_word(i).p);
}

static bool print_series(void *arg, const struct store_series *s, struct err *err)
{
    (void)arg;
    scenario_print("series %s", scenario_show(s->labels));
    return !labels_has(s->labels, STR("stop")) || err_set(err, ERR_LIMIT, "enough");
}

static void print_warning(void *arg, struct str text)
{
    (void)arg;
    scenario_print("warning %.*s", STR_ARG(text));
}

static void frame(void)
{
    struct err err;
    if (!store_frame_read(scenario_arena(), pb_of_text("thanos.SeriesResponse", scenario_more()),
                          &(struct store_frame_calls){ print_series, print_warning, NULL }, &err))
        scenario_print_err(&err);
}

/* reencode-chunks [--ordered]: decodes the chunks of a series and encodes each again. */
static void chunks(void)
{
    struct store_chunks all = { 0 };
    struct store_chunk c;
    struct str rest = pb_of_text("thanos.Series", scenario_more());
    bool failed = false;
    while (store_chunk_next(&rest, &c, &failed))
        store_chunks_add(&all, &c);
    if (scenario_has("ordered"))
        store_chunks_order(&all);
    for (size_t i = 0; i < all.n; i++) {
        struct buf b = { 0 };
        store_chunk_write(&b, &all.v[i]);
        assert_int_equal(b.p[b.n], 0);
        print_and_free("thanos.Series", &b);
    }
    if (failed)
        scenario_print("damaged, %zu bytes are left", rest.n);
    mem_free(all.v);
}

/* reencode-label-values: decodes a LabelValuesResponse and encodes it again. */
static void texts(void)
{
    struct strs found, warnings;
    struct buf b = { 0 };
    struct err err;
    if (!store_texts_read(scenario_arena(),
                          pb_of_text("thanos.LabelValuesResponse", scenario_more()), &found,
                          &warnings, &err)) {
        scenario_print_err(&err);
        return;
    }
    store_texts_write(&b, &found, &warnings);
    print_and_free("thanos.LabelValuesResponse", &b);
}

/* reencode-info: decodes an InfoResponse and encodes it again. */
static void info(void)
{
    struct store_info i;
    struct buf b = { 0 };
    struct err err;
    if (!store_info_read(scenario_arena(), pb_of_text("thanos.InfoResponse", scenario_more()), &i,
                         &err)) {
        scenario_print_err(&err);
        return;
    }
    scenario_print(
        "has_rules=%d has_metadata=%d has_targets=%d has_exemplars=%d has_query=%d has_status=%d",
        i.has_rules, i.has_metadata, i.has_targets, i.has_exemplars, i.has_query, i.has_status);
    store_info_write(&b, &i);
    print_and_free("thanos.InfoResponse", &b);
}

static void nothing(void)
{
}

static const struct scenario_command commands[] = {
    { "reencode-request", request },
    { "series-in-shard", shard },
    { "decode-frame", frame },
    { "reencode-chunks", chunks },
    { "reencode-label-values", texts },
    { "reencode-info", info },
    { 0 },
};

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(store_api_series_request_is_decoded_and_encoded),
        cmocka_unit_test(store_api_request_label_lists_are_bounded),
        cmocka_unit_test(store_api_series_are_written_and_read),
        cmocka_unit_test(store_api_info_response_is_encoded_and_decoded),
        cmocka_unit_test(store_api_shards_partition_the_series),
    };
    static const char *const paths[] = { "tests/unit/longterm/storeapi/messages.scn", NULL };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return scenario_main(&(struct scenario_fixture){ nothing, nothing, commands }, paths) || failed;
}
