/* Tests that the receiver decodes exactly what the remote write encoder was given. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "model/storage/memory.h"
#include "remote/receive.h"
#include "remote/send/batch_int.h"

#include <stdio.h>

#define NOW INT64_C(1700000000000)

struct fixture {
    struct symtab *texts;
    struct series_table table;
    struct message_writer writer;
    struct out_batch *batch;
    size_t packed_bytes; /* The compressed size of the last 1.0 message. */
};

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .texts = symtab_new(), .batch = out_batch_new() };
    f->writer.texts = f->texts;
    series_table_init(&f->table, f->texts);
}

static void end(struct fixture *f)
{
    out_batch_free(f->batch);
    series_table_deinit(&f->table);
    message_writer_deinit(&f->writer);
    symtab_free(f->texts);
}

static struct out_series *add_series(struct fixture *f, uint64_t ref, const char *name)
{
    bool dropped;
    struct label ls[] = { { STR("__name__"), str_c(name) }, { STR("job"), STR("j") } };
    series_table_put(&f->table, &(struct tail_series){ ref, { ls, ARRAY_LEN(ls) } }, 1);
    return series_table_get(&f->table, ref, &dropped);
}

/* Encodes the batch as a 1.0 request without the samples before `oldest`, and decompresses it into
 * `plain`. */
static void write_v1(struct fixture *f, int64_t oldest, struct buf *plain, struct message_result *r)
{
    struct buf packed = { 0 };
    struct err err = { 0 };
    const struct message_request q = { .batch = f->batch, .oldest = oldest };
    message_write_v1(&f->writer, &q, &packed, r);
    assert_true(snappy_decode(buf_view(&packed), SIZE_MAX, plain, &err) && packed.p[packed.n] == 0);
    f->packed_bytes = packed.n;
    buf_deinit(&packed);
}

/* Returns the number of samples that the receiver stored under a metric name. */
static size_t samples_of(struct storage *st, const char *name)
{
    struct arena a;
    struct querier *q;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };
    struct err err = { 0 };
    struct matcher m = { .op = MATCH_EQ, .name = STR("__name__"), .value = str_c(name) };
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_querier(st, &a, 0, INT64_MAX, &q, &err));
    assert_true(querier_select(q, &(struct matchers){ &m, 1 }, NULL, &set, &err) &&
                series_set_next(set, &s, &err));
    if (s)
        assert_true(series_read(s, 0, INT64_MAX, &c, &err));
    size_t n = c.n + c.hn;
    columns_deinit(&c);
    querier_close(q);
    arena_deinit(&a);
    return n;
}

static void remote_write_request_round_trips_through_receiver(void **state)
{
    struct fixture f;
    struct message_result r;
    struct buf plain = { 0 };
    struct write_response response;
    struct storage *st = memory_storage_new();
    struct histogram_span span = { 0, 2 };
    int64_t deltas[] = { 1, 1 };
    const struct int_histogram h = { .count = 3, .sum = 4, .positive = { &span, 1, deltas, 2 } };
    (void)state;
    begin(&f);
    struct out_series *a = add_series(&f, /*ref=*/1, "a"), *b = add_series(&f, /*ref=*/2, "b"),
                      *c = add_series(&f, /*ref=*/3, "c");
    out_batch_float(f.batch, a, NOW, 1);
    out_batch_float(f.batch, b, NOW, 2);
    out_batch_float(f.batch, a, NOW + 1, 3);
    out_batch_histogram(f.batch, c, NOW, &h, NULL);
    write_v1(&f, /*oldest=*/INT64_MIN, &plain, &r);
    assert_int_equal(r.sent.of[OUT_FLOAT], 3);
    assert_int_equal(r.sent.of[OUT_HISTOGRAM], 1);
    assert_int_equal(r.highest, NOW + 1);

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct receiver *receiver = receiver_new(&(struct receiver_options){ .storage = st });
    receiver_write(receiver, WRITE_V1, &arena, buf_view(&plain), NOW, &response);
    assert_int_equal(response.status, 204);
    receiver_free(receiver);
    arena_deinit(&arena);
    assert_int_equal(samples_of(st, "a"), 2);
    assert_int_equal(samples_of(st, "b"), 1);
    assert_int_equal(samples_of(st, "c"), 1);
    buf_deinit(&plain);
    memory_storage_free(st);
    end(&f);
}

/* A series has a histogram, a float and another histogram, as happens with a staleness marker. The
 * request must have three TimeSeries entries, so that the receiver appends them in time order. */
static void remote_write_series_changing_sample_type_stays_in_order(void **state)
{
    struct fixture f;
    struct message_result r;
    struct buf plain = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    struct write_response response;
    struct arena arena;
    size_t series = 0;
    struct storage *st = memory_storage_new();
    struct receiver *receiver = receiver_new(&(struct receiver_options){ .storage = st });
    const struct int_histogram h = { .schema = 1 };
    (void)state;
    begin(&f);
    struct out_series *a = add_series(&f, /*ref=*/1, "a");
    out_batch_histogram(f.batch, a, NOW, &h, NULL);
    out_batch_float(f.batch, a, NOW + 1, 1);
    out_batch_histogram(f.batch, a, NOW + 2, &h, NULL);
    write_v1(&f, /*oldest=*/INT64_MIN, &plain, &r);
    pb_reader_init(&pb, buf_view(&plain));
    while (pb_next(&pb, &field))
        series++;
    assert_int_equal(series, 3);
    arena_init(&arena, ARENA_NO_LIMIT);
    receiver_write(receiver, WRITE_V1, &arena, buf_view(&plain), NOW, &response);
    assert_int_equal(response.status, 204);
    arena_deinit(&arena);
    receiver_free(receiver);
    memory_storage_free(st);
    buf_deinit(&plain);
    end(&f);
}

/* Series a has an exemplar and a sample that is 10 ms too old. Only the sample of b is sent. */
static void remote_write_omits_old_samples_with_their_exemplars(void **state)
{
    struct fixture f;
    struct message_result r;
    struct buf plain = { 0 };
    (void)state;
    begin(&f);
    struct out_series *a = add_series(&f, /*ref=*/1, "a"), *b = add_series(&f, /*ref=*/2, "b");
    out_batch_float(f.batch, a, NOW - 10, 1);
    out_batch_exemplar(f.batch, a, STR("\x11\0\0\0\0\0\0\0\0"));
    out_batch_float(f.batch, b, NOW, 1);
    write_v1(&f, /*oldest=*/NOW, &plain, &r);
    assert_int_equal(r.sent.of[OUT_FLOAT], 1);
    assert_int_equal(r.sent.of[OUT_EXEMPLAR], 0);
    assert_int_equal(r.too_old.of[OUT_FLOAT] + r.too_old.of[OUT_EXEMPLAR], 2);

    /* The name "a", with its length prefix, does not appear in the request. */
    assert_int_equal(str_find(buf_view(&plain), STR("\x01"
                                                    "a")),
                     STR_NPOS);
    buf_deinit(&plain);
    end(&f);
}

/* Encodes three series with job="j" as a 2.0 request, in which field 4 is a symbol and field 5 is a
 * series. */
static void remote_write_symbols_are_unique_and_first_is_empty(void **state)
{
    struct fixture f;
    struct message_result r;
    struct buf packed = { 0 }, plain = { 0 };
    struct err err = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    size_t symbols = 0, series = 0;
    (void)state;
    begin(&f);
    for (uint64_t i = 1; i <= 3; i++) {
        const char name[] = { (char)('a' + i), 0 };
        out_batch_float(f.batch, add_series(&f, i, name), NOW, 1);
    }
    const struct message_request q = { .batch = f.batch, .oldest = INT64_MIN };
    message_write_v2(&f.writer, &q, &packed, &r);
    assert_true(snappy_decode(buf_view(&packed), 1 << 20, &plain, &err));
    pb_reader_init(&pb, buf_view(&plain));
    while (pb_next(&pb, &field)) {
        if (field.number == 4 && symbols++ == 0)
            assert_int_equal(field.bytes.n, 0);
        series += field.number == 5;
    }
    assert_false(pb.failed);
    assert_int_equal(symbols, 1 + 3 + 3); /* "", __name__, job, j and three names */
    assert_int_equal(series, 3);
    buf_deinit(&packed);
    buf_deinit(&plain);
    end(&f);
}

/* Adds a random series with a few samples both to the batch and to a plain protobuf message. Label
 * lengths are multiples of ten, so that many series have the same size. */
static void add_random(struct fixture *f, struct rng *rng, uint64_t ref, uint64_t variety,
                       struct buf *expected)
{
    static const double values[] = { 0, 1, 1e9, 1e9 + 1, -0.1, 0.3 };
    static const char text[400] = "some text";
    struct label ls[5];
    size_t n = 1 + rng_below(rng, ARRAY_LEN(ls)), series = pb_begin(expected, 1);
    bool dropped;
    for (size_t i = 0; i < n; i++) {
        ls[i] = (struct label){ str_of(&"abcde"[i], 1),
                                str_of(text, 1 + 10 * rng_below(rng, variety)) };
        out_label_write(expected, ls[i].name, ls[i].value);
    }
    series_table_put(&f->table, &(struct tail_series){ ref, { ls, n } }, 1);
    for (uint64_t left = variety % 2 ? 1 : 1 + rng_below(rng, 3); left; left--) {
        double v = values[rng_below(rng, ARRAY_LEN(values))];
        int64_t t = rng_below(rng, 8) ? NOW : (int64_t)rng_below(rng, 400) - 100;
        size_t sample = pb_begin(expected, 2);
        pb_write_f64(expected, 1, v);
        pb_write_i64(expected, 2, t);
        pb_end(expected, sample);
        out_batch_float(f->batch, series_table_get(&f->table, ref, &dropped), t, v);
    }
    pb_end(expected, series);
}

/* Random batches are encoded and decompressed, and must equal the plain protobuf that add_random()
 * builds. `variety` is the number of different label lengths. */
static void remote_write_snappy_encoder_matches_plain_encoding(void **state)
{
    struct fixture f;
    struct rng rng;
    struct message_result r;
    uint64_t ref = 0;
    (void)state;
    begin(&f);
    rng_seed(&rng, 1);
    for (uint32_t variety = 1; variety < 40; variety++) {
        struct buf plain = { 0 }, expected = { 0 };
        out_batch_reset(f.batch);
        f.batch->number = variety;
        for (int i = 0; i < 700; i++)
            add_random(&f, &rng, ++ref, variety, &expected);
        write_v1(&f, /*oldest=*/INT64_MIN, &plain, &r);
        assert_true(str_eq(buf_view(&plain), buf_view(&expected)));
        assert_int_equal(r.sent.of[OUT_FLOAT], f.batch->n);
        buf_deinit(&plain);
        buf_deinit(&expected);
    }
    end(&f);
}

/* Reference 1 is assigned to a second series. The first must stay readable, because a queued batch
 * may still point to it. */
static void remote_write_series_ref_can_be_reassigned_while_queued(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f);
    struct out_series *first = add_series(&f, /*ref=*/1, "first");
    assert_true(
        str_eq(out_series_name(f.texts, add_series(&f, /*ref=*/1, "second")), STR("second")));
    assert_true(str_eq(out_series_name(f.texts, first), STR("first")));
    end(&f);
}

/* A realistic scrape has 12 metrics with the same 40 label sets. This selects how adjacent values
 * differ. */
enum values { ALL_ZERO, SMALL_COUNTS, LARGE_COUNTS, REPEATED_FRACTIONS };
static void add_scrapes(struct fixture *f, enum values values, int scrapes)
{
    for (int scrape = 0; scrape < scrapes; scrape++)
        for (unsigned i = 0; i < 12 * 40; i++) {
            char name[48], path[24];
            const double v[] = { 0, i % 7, 1e12 + i * i, 0.1 * (i % 40) };
            bool dropped;
            snprintf(name, sizeof name, "http_server_%.*s_total", (int)(8 + i / 40),
                     "requests_in_flight_now");
            snprintf(path, sizeof path, "/api/v1/items/%u", i % 40);
            const struct label ls[] = { { STR("__name__"), str_c(name) },
                                        { STR("cluster"), STR("production-europe-west") },
                                        { STR("code"), i % 2 ? STR("200") : STR("500") },
                                        { STR("instance"), STR("web-7.example.org:9100") },
                                        { STR("job"), STR("frontend") },
                                        { STR("path"), str_c(path) } };
            series_table_put(&f->table, &(struct tail_series){ i, { ls, ARRAY_LEN(ls) } }, 1);
            out_batch_float(f->batch, series_table_get(&f->table, i, &dropped),
                            NOW + scrape * 15000, v[values]);
        }
}

/* Limits the compressed size of one or two scrapes of 480 series. The sizes are a snapshot of the
 * current encoder. A change may lower them, but must justify an increase. */
static void remote_write_snappy_encoding_of_a_scrape_stays_small(void **state)
{
    static const struct {
        enum values values;
        int scrapes;
        size_t bytes_max;
    } rows[] = {
        { ALL_ZERO, 1, 8991 },           { SMALL_COUNTS, 1, 10324 }, { LARGE_COUNTS, 1, 10154 },
        { REPEATED_FRACTIONS, 1, 9299 }, { SMALL_COUNTS, 2, 8381 },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct fixture f;
        struct message_result r;
        struct buf plain = { 0 };
        begin(&f);
        f.batch->number = 1;
        add_scrapes(&f, rows[i].values, rows[i].scrapes);
        write_v1(&f, /*oldest=*/INT64_MIN, &plain, &r);

        /* Alternating timestamps need the general encoder. */
        assert_int_equal(f.writer.plain.n > 0, rows[i].scrapes > 1);
        assert_in_range(f.packed_bytes, 1, rows[i].bytes_max);
        buf_deinit(&plain);
        end(&f);
    }
}

/* Covers length prefixes of one to four bytes, for a series and for the whole message. */
static void remote_write_encodes_long_label_and_frees_the_buffer(void **state)
{
    static const size_t lengths[] = {
        88, 89, 90, 91, 92, 16339, 16340, 16341, 16342, 16343, 5 << 20
    };
    struct buf name = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        struct fixture f;
        struct message_result r;
        struct buf plain = { 0 }, expected = { 0 };
        begin(&f);
        buf_fill(&name, 'x', lengths[i] - name.n);
        out_batch_float(f.batch, add_series(&f, /*ref=*/1, name.p), 1, 0);

        /* The expected message has both labels and one sample with the value 0 at time 1. */
        size_t series = pb_begin(&expected, 1);
        out_label_write(&expected, STR("__name__"), buf_view(&name));
        out_label_write(&expected, STR("job"), STR("j"));
        pb_write_str(&expected, 2, STR("\x09\0\0\0\0\0\0\0\0\x10\x01"));
        pb_end(&expected, series);
        write_v1(&f, /*oldest=*/INT64_MIN, &plain, &r);
        assert_true(str_eq(buf_view(&plain), buf_view(&expected)));
        assert_true(f.packed_bytes < 60 + plain.n / 10);

        /* The writer keeps its buffers for reuse, except after the last, 5 MiB request. */
        out_batch_exemplar(f.batch, f.batch->v->series, buf_view(&name));
        message_write_v2(&f.writer, &(struct message_request){ .batch = f.batch }, &plain, &r);
        assert_int_equal(f.writer.plain.capacity == 0, i + 1 == ARRAY_LEN(lengths));
        assert_int_equal(f.writer.series.capacity == 0, i + 1 == ARRAY_LEN(lengths));
        buf_deinit(&plain);
        buf_deinit(&expected);
        end(&f);
    }
    buf_deinit(&name);
}

/* writer.stamp counts requests and identifies the cached labels of the current one. The same batch
 * must give the same bytes after the counter wraps. */
static void remote_write_request_counter_wrap_clears_label_cache(void **state)
{
    struct fixture f;
    struct message_result r;
    struct buf first = { 0 }, later = { 0 };
    (void)state;
    begin(&f);
    out_batch_float(f.batch, add_series(&f, /*ref=*/1, "a"), 0, 1);
    const struct message_request q = { .batch = f.batch };
    message_write_v2(&f.writer, &q, &first, &r);
    f.writer.stamp = UINT32_MAX;
    for (int i = 0; i < 2; i++) {
        message_write_v2(&f.writer, &q, &later, &r);
        assert_true(str_eq(buf_view(&first), buf_view(&later)));
    }
    buf_deinit(&first);
    buf_deinit(&later);
    end(&f);
}

/* Checks the kinds of the items, as the letters f, h and e, and the text of the last exemplar. */
static void assert_items(const struct out_batch *batch, const char *kinds, const char *exemplar)
{
    struct str text = STR_EMPTY;
    assert_int_equal(batch->n, strlen(kinds));
    for (size_t i = 0; i < batch->n; i++) {
        const struct out_item *item = &batch->v[i];
        assert_int_equal("fhe"[item->kind], kinds[i]);
        assert_int_equal(item->series->item, 0);
        if (item->kind == OUT_EXEMPLAR)
            text = str_of(batch->bytes.p + item->u.bytes.at, item->u.bytes.n);
    }
    assert_true(str_eq(text, str_c(exemplar)));
}

static void halves_keep_series_and_exemplars_together(void **)
{
    struct fixture f;
    begin(&f);
    struct out_series *a = add_series(&f, /*ref=*/1, "a"), *b = add_series(&f, /*ref=*/2, "b");
    out_batch_float(f.batch, b, NOW - 1, 0);
    out_batch_exemplar(f.batch, b, STR("expired"));
    out_batch_float(f.batch, a, NOW, 1);
    out_batch_histogram(f.batch, b, NOW, &(struct int_histogram){}, NULL);
    out_batch_exemplar(f.batch, a, STR("of a"));
    out_batch_exemplar(f.batch, b, STR("of b"));
    out_batch_float(f.batch, a, NOW + 1, 2);

    out_batch_halve(f.batch, NOW);
    assert_items(f.batch, "fef", "of a");
    out_batch_halve(f.batch, NOW);
    assert_items(f.batch, "fe", "of a");
    assert_items(f.batch->next, "f", "");
    assert_items(f.batch->next->next, "he", "of b");
    assert_int_equal(f.batch->next->next->histograms, 1);

    out_batch_free(f.batch->next->next);
    out_batch_free(f.batch->next);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remote_write_request_round_trips_through_receiver),
        cmocka_unit_test(remote_write_series_changing_sample_type_stays_in_order),
        cmocka_unit_test(remote_write_omits_old_samples_with_their_exemplars),
        cmocka_unit_test(halves_keep_series_and_exemplars_together),
        cmocka_unit_test(remote_write_symbols_are_unique_and_first_is_empty),
        cmocka_unit_test(remote_write_snappy_encoder_matches_plain_encoding),
        cmocka_unit_test(remote_write_series_ref_can_be_reassigned_while_queued),
        cmocka_unit_test(remote_write_snappy_encoding_of_a_scrape_stays_small),
        cmocka_unit_test(remote_write_encodes_long_label_and_frees_the_buffer),
        cmocka_unit_test(remote_write_request_counter_wrap_clears_label_cache),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
