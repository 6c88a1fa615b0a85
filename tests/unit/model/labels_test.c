/* Tests the normalization, ordering, hashing and encoding of label sets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/json/reader.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/rng.h"
#include "lib/assert_values.h"
#include "model/labels.h"

#define L(name, value) { STR_INIT(name), STR_INIT(value) }

/* The last value of a name wins. For b and c it is empty, so they are removed. */
static void normalized_labels_are_sorted_unique_and_non_empty(void **state)
{
    (void)state;
    struct label v[] = { L("b", "1"),   L("a", "old"), L("c", ""),
                         L("a", "new"), L("b", ""),    L("d", "x") };
    struct labels ls = labels_normalize(v, ARRAY_LEN(v));
    assert_int_equal(ls.n, 2);
    assert_str(ls.v[0].name, "a");
    assert_str(ls.v[0].value, "new");
    assert_str(ls.v[1].name, "d");
}

/* Normalizes 500 labels with random, often repeated names. Every seventh value is empty. */
static void large_label_sets_sort_as_small_ones(void **state)
{
    (void)state;
    enum { N = 500 };
    static char names[N][4];
    struct label v[N];
    struct rng rng;

    rng_seed(&rng, 1);
    for (size_t i = 0; i < N; i++) {
        size_t n = 1 + (size_t)rng_below(&rng, 3);
        for (size_t k = 0; k < n; k++)
            names[i][k] = (char)('a' + rng_below(&rng, 6));
        v[i] = (struct label){ str_of(names[i], n), str_of(names[i], n) };
        v[i].value.n = i % 7 == 0 ? 0 : n;
    }

    struct label copy[N];
    memcpy(copy, v, sizeof v);
    struct labels ls = labels_normalize(v, N);
    for (size_t i = 1; i < ls.n; i++)
        assert_true(str_cmp(ls.v[i - 1].name, ls.v[i].name) < 0);
    for (size_t i = 0; i < N; i++) { /* The last value of each name is kept. */
        bool last = true;
        for (size_t k = i + 1; k < N; k++)
            last = last && !str_eq(copy[k].name, copy[i].name);
        if (last)
            assert_true(labels_has(ls, copy[i].name) == (copy[i].value.n > 0));
    }
}

static void label_set_order_puts_fewer_labels_first(void **state)
{
    (void)state;
    struct label a[] = { L("z", "9") }, b[] = { L("a", "1"), L("b", "1") },
                 c[] = { L("a", "1"), L("c", "1") }, d[] = { L("a", "2"), L("b", "1") };
    struct labels la = { a, 1 }, lb = { b, 2 }, lc = { c, 2 }, ld = { d, 2 };
    assert_true(labels_cmp(la, lb) < 0);
    assert_true(labels_cmp(lc, lb) < 0); /* lacks "b" */
    assert_true(labels_cmp(lb, ld) < 0);
    assert_int_equal(labels_cmp(lb, lb), 0);

    /* Prometheus's order compares label by label instead. A prefix sorts first. */
    assert_true(labels_cmp_prometheus(lb, la) < 0);
    assert_true(labels_cmp_prometheus(lb, lc) < 0);
    struct label e[] = { L("a", "1") };
    assert_true(labels_cmp_prometheus((struct labels){ e, 1 }, lb) < 0);
}

/* The expected text is two fingerprints of 16 digits: those of {a="b"} and of the empty set. */
static void label_set_hashes_match_upstream(void **state)
{
    (void)state;
    struct label v[] = { L("a", "b") };
    struct labels ls = { v, 1 };
    struct buf b = { 0 };
    fingerprint_write(&b, labels_fingerprint(ls));
    fingerprint_write(&b, labels_fingerprint((struct labels){ NULL, 0 }));
    assert_string_equal(b.p, "d2b371819297f98acbf29ce484222325");
    assert_int_equal(labels_nflog_hash(ls), UINT64_C(6955969838111864200));
    buf_deinit(&b);
}

static void label_set_copies_share_no_memory(void **state)
{
    (void)state;
    char value[] = "one";
    struct label v[] = { { STR_INIT("a"), { value, 3 } }, { STR_INIT("b"), STR_INIT("two") } };
    struct labels heap = labels_dup((struct labels){ v, 2 });
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct labels copy = labels_copy(&arena, (struct labels){ v, 2 });

    value[0] = 'X';
    assert_str(labels_get(heap, STR("a")), "one");
    assert_true(labels_eq(heap, copy));
    assert_int_equal(labels_get(heap, STR("c")).n, 0);
    labels_free(heap);
    labels_free(labels_dup((struct labels){ NULL, 0 }));
    arena_deinit(&arena);
}

static void label_set_text_quotes_values_and_odd_names(void **state)
{
    (void)state;
    struct label v[] = { L("a", "x\n\"y\""), L("b.c", "é") };
    struct buf b = { 0 };
    labels_write(&b, (struct labels){ v, 2 });
    buf_byte(&b, ' ');
    labels_write_prometheus(&b, (struct labels){ v, 2 });
    labels_write(&b, (struct labels){ NULL, 0 });
    assert_string_equal(b.p,
                        "{a=\"x\\n\\\"y\\\"\", b.c=\"é\"} {a=\"x\\n\\\"y\\\"\", \"b.c\"=\"é\"}{}");
    buf_deinit(&b);
}

static void label_set_json_is_an_object_of_strings(void **state)
{
    (void)state;
    struct label v[] = { L("a", "x\"y"), L("b.c", "é") };
    struct buf b = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &b);
    jw_array(&writer);
    labels_write_json(&writer, (struct labels){ v, 2 });
    labels_write_json(&writer, (struct labels){ NULL, 0 });
    jw_array_end(&writer);
    assert_string_equal(b.p, "[{\"a\":\"x\\\"y\",\"b.c\":\"é\"},{}]");
    buf_deinit(&b);
}

static void classic_and_utf8_label_names_are_validated(void **state)
{
    (void)state;
    assert_true(label_name_is_classic(STR("_a9")));
    assert_false(label_name_is_classic(STR("9a")));
    assert_false(label_name_is_classic(STR("a:b")));
    assert_false(label_name_is_classic(STR_EMPTY));
    assert_true(metric_name_is_classic(STR(":a:b")));
    assert_true(label_name_is_utf8(STR("a b.é")));
    assert_false(label_name_is_utf8(STR("a\xff")));
    assert_false(label_name_is_utf8(STR_EMPTY));
}

/* Normalizes four inputs of each size from 0 to 63, drawn from 20 names. `want` has the last value
 * of each name. About one value in eight is empty, which removes the label. */
static void label_sets_of_every_size_keep_last_value_of_each_name(void **state)
{
    (void)state;
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+/";
    struct rng rng;
    rng_seed(&rng, 2);
    for (size_t round = 0; round < 4 * 64; round++) {
        struct label v[64];
        struct str want[20] = { 0 };
        size_t n = round / 4, swap = (size_t)rng_below(&rng, 64), kept = 0;

        /* The input is random, sorted, or sorted except for one label. */
        for (size_t i = 0; i < n; i++) {
            size_t name = round % 4 < 2 || (round % 4 == 3 && i == swap % n)
                              ? (size_t)rng_below(&rng, 20)
                              : i * 20 / n;
            v[i] = (struct label){ str_of(letters + name, 1),
                                   want[name] = str_of(letters + i, rng_below(&rng, 8) > 0) };
        }
        struct labels ls = labels_normalize(v, n);
        for (size_t name = 0; name < 20; name++)
            if (want[name].n)
                assert_true(kept < ls.n && ls.v[kept].name.p == letters + name &&
                            ls.v[kept++].value.p == want[name].p);
        assert_int_equal(ls.n, kept);
    }
}

static int sign(int v)
{
    return (v > 0) - (v < 0);
}

static void prometheus_and_alertmanager_label_orders_are_total(void **state)
{
    (void)state;
    static const struct {
        struct label v[2];
        size_t n;
        int rank; /* The rank in Alertmanager's order. The table is in Prometheus's order. */
    } rows[] = {
        { .v = { L("", "") }, .n = 0, .rank = 0 },
        { .v = { L("a", "1") }, .n = 1, .rank = 3 },
        { .v = { L("a", "1"), L("b", "1") }, .n = 2, .rank = 6 },
        { .v = { L("a", "1"), L("b", "2") }, .n = 2, .rank = 7 },
        { .v = { L("a", "1"), L("c", "1") }, .n = 2, .rank = 5 },
        { .v = { L("a", "2") }, .n = 1, .rank = 4 },
        { .v = { L("b", "1") }, .n = 1, .rank = 2 },
        { .v = { L("c", "1") }, .n = 1, .rank = 1 },
    };

    for (int i = 0; i < (int)ARRAY_LEN(rows); i++)
        for (int k = 0; k < (int)ARRAY_LEN(rows); k++) {
            const struct labels a = { rows[i].v, rows[i].n }, b = { rows[k].v, rows[k].n };
            assert_int_equal(sign(labels_cmp_prometheus(a, b)), sign(i - k));
            assert_int_equal(sign(labels_cmp(a, b)), sign(rows[i].rank - rows[k].rank));
            assert_int_equal(labels_eq(a, b), i == k);
        }
}

/* Each label is a message in field 3 (tag 0x1a), with the name in field 1 (tag \n) and the value in
 * field 2 (tag 0x12). A length follows each tag. */
static void label_set_protobuf_has_a_message_for_each_label(void **state)
{
    (void)state;
    const struct label v[] = { L("a", "1"), L("bb", "22") };
    struct buf b = { 0 };
    labels_write_pb(&b, 3, (struct labels){ v, 2 });
    assert_true(str_eq(buf_view(&b), STR("\x1a\6\n\1a\x12\1"
                                         "1\x1a\10\n\2bb\x12\2"
                                         "22")));
    buf_deinit(&b);
}

/* An object may have 10,000 members. Those with empty values count, although they are dropped. */
static void label_set_json_input_is_normalized_and_limited(void **state)
{
    (void)state;
    struct arena arena;
    struct buf text = { 0 };
    struct json_reader reader;
    struct labels ls;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    for (int n = 10000; n <= 10001; n++) {
        buf_reset(&text);
        buf_c(&text, "{\"b\":\"1\",\"a\":\"2\"");
        for (int i = 2; i < n; i++)
            buf_c(&text, ",\"c\":\"\"");
        buf_byte(&text, '}');
        json_reader_init(&reader, buf_view(&text), &arena);
        labels_read_json(&reader, &arena, &ls);
        assert_int_equal(jr_finish(&reader, &err), n == 10000);
        buf_reset(&text);
        labels_write(&text, ls);
        assert_string_equal(text.p, "{a=\"2\", b=\"1\"}");
    }
    assert_string_equal(err.text, "c: more than 10000 labels");
    buf_deinit(&text);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(normalized_labels_are_sorted_unique_and_non_empty),
        cmocka_unit_test(large_label_sets_sort_as_small_ones),
        cmocka_unit_test(label_set_order_puts_fewer_labels_first),
        cmocka_unit_test(label_set_hashes_match_upstream),
        cmocka_unit_test(label_set_copies_share_no_memory),
        cmocka_unit_test(label_set_text_quotes_values_and_odd_names),
        cmocka_unit_test(label_set_json_is_an_object_of_strings),
        cmocka_unit_test(classic_and_utf8_label_names_are_validated),
        cmocka_unit_test(label_sets_of_every_size_keep_last_value_of_each_name),
        cmocka_unit_test(prometheus_and_alertmanager_label_orders_are_total),
        cmocka_unit_test(label_set_protobuf_has_a_message_for_each_label),
        cmocka_unit_test(label_set_json_input_is_normalized_and_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
