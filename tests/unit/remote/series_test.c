/* Tests the series table, metadata and batches of the remote write sender. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "remote/send/batch_int.h"
#include "remote/send/classic_int.h"
#include "remote/send/metadata_int.h"
#include "remote/send/series_int.h"

static struct tail_series series_of(uint64_t ref, struct label *v, size_t n)
{
    return (struct tail_series){ ref, { v, n } };
}

static struct str value_of(const struct symtab *texts, const struct out_series *s,
                           struct str wanted)
{
    for (size_t i = 0; i < s->labels_count; i++) {
        struct str name, value;
        out_label_split(symtab_str(texts, s->labels[i]), &name, &value);
        if (str_eq(name, wanted))
            return value;
    }
    return STR_EMPTY;
}

/* Series 1 gets the external label "replica" but keeps its own "region". Series 2 is dropped by the
 * relabeling rule, and series 3 is unknown. */
static void remote_write_prefers_series_labels_and_applies_relabeling(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    struct err err = { 0 };
    bool dropped;
    struct str source = STR("job");
    struct relabel_rule rule = { .source_labels = &source,
                                 .source_labels_count = 1,
                                 .regex_text = STR("no"),
                                 .has_regex = true,
                                 .action_text = STR("drop"),
                                 .has_action = true };
    struct label external[] = { { STR("region"), STR("eu") }, { STR("replica"), STR("r1") } };
    struct label kept[] = { { STR("__name__"), STR("up") },
                            { STR("job"), STR("yes") },
                            { STR("region"), STR("own") } };
    struct label gone[] = { { STR("__name__"), STR("up") }, { STR("job"), STR("no") } };
    (void)state;
    assert_true(relabel_rule_prepare(&rule, NAMES_UTF8, &err));
    series_table_init(&t, texts);
    t.external = (struct labels){ external, 2 };
    t.rules = &rule;
    t.rules_count = 1;
    const struct tail_series a = series_of(1, kept, 3), b = series_of(2, gone, 2);
    series_table_put(&t, &a, /*segment=*/7);
    series_table_put(&t, &b, /*segment=*/7);

    const struct out_series *s = series_table_get(&t, /*ref=*/1, &dropped);
    assert_non_null(s);
    assert_int_equal(s->labels_count, 4);
    assert_true(str_eq(value_of(texts, s, STR("region")), STR("own")));
    assert_true(str_eq(value_of(texts, s, STR("replica")), STR("r1")));
    assert_null(series_table_get(&t, /*ref=*/2, &dropped));
    assert_true(dropped);
    assert_null(series_table_get(&t, /*ref=*/3, &dropped));
    assert_false(dropped);

    series_table_collect(&t, /*segment=*/8); /* Neither series was logged again. */
    assert_null(series_table_get(&t, /*ref=*/2, &dropped));
    assert_false(dropped);
    series_table_deinit(&t);
    assert_int_equal(symtab_count(texts), 0);
    relabel_rule_deinit(&rule);
    symtab_free(texts);
}

/* The series is defined in WAL segment 1. It survives the removal of that segment while a batch
 * holds it, and is freed by the next truncation after the batch is gone. */
static void queued_remote_write_series_survives_wal_truncation(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    bool dropped;
    struct label ls[] = { { STR("__name__"), STR("up") } };
    const struct tail_series reported = series_of(1, ls, 1);
    (void)state;
    series_table_init(&t, texts);
    series_table_put(&t, &reported, /*segment=*/1);
    struct out_batch *b = out_batch_new();
    out_batch_float(b, series_table_get(&t, /*ref=*/1, &dropped), 0, 0);
    out_batch_hold(b, 2);
    series_table_collect(&t, /*segment=*/2);
    assert_non_null(series_table_get(&t, /*ref=*/1, &dropped));
    out_batch_free(b);
    series_table_collect(&t, /*segment=*/3);
    assert_null(series_table_get(&t, /*ref=*/1, &dropped));
    series_table_deinit(&t);
    symtab_free(texts);
}

/* The first lookup for requests_total misses, because no family is known. The second finds the
 * counter family "requests". */
static void remote_write_series_gets_metadata_from_its_family(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    struct family_table families;
    bool dropped;
    struct label ls[] = { { STR("__name__"), STR("requests_total") } };
    const struct tail_series reported = series_of(1, ls, 1);
    (void)state;
    series_table_init(&t, texts);
    family_table_init(&families, texts);
    series_table_put(&t, &reported, /*segment=*/1);
    struct out_series *s = series_table_get(&t, /*ref=*/1, &dropped);
    family_table_end(&families);
    family_table_describe(&families, s);
    assert_true(families.missed);
    family_table_add(&families, STR("requests"), SERIES_COUNTER, STR("How many."), STR_EMPTY);
    family_table_end(&families);
    family_table_describe(&families, s);
    assert_int_equal(out_metadata_of(texts, s->metadata).type, SERIES_COUNTER);
    assert_true(str_eq(out_metadata_of(texts, s->metadata).help, STR("How many.")));
    family_table_deinit(&families);
    series_table_deinit(&t);
    assert_int_equal(symtab_count(texts), 0);
    symtab_free(texts);
}

/* out_batch_floats() returns how many samples it took. Of these 100, it must stop at number 70,
 * whose series is unknown, at 80, which has a deferred exemplar, and at 90, which has another
 * timestamp. */
static void remote_write_fast_path_stops_at_first_unsuitable_sample(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    struct tail_sample v[100];
    struct buf exemplar = { 0 };
    struct label ls[] = { { STR("__name__"), STR("up") } };
    struct out_batch *b = out_batch_new();
    bool dropped;
    (void)state;
    b->number = 1;
    series_table_init(&t, texts);
    for (size_t i = 0; i < ARRAY_LEN(v); i++) {
        const struct tail_series reported = series_of(i == 70 ? 1000 : i, ls, 1);
        series_table_put(&t, &reported, /*segment=*/1);
        v[i] = (struct tail_sample){ .ref = i, .t = i == 90 };
    }
    buf_c(&exemplar, "late");
    series_table_set_deferred(&t, series_table_get(&t, /*ref=*/80, &dropped), &exemplar);
    assert_int_equal(out_batch_floats(b, &t, v, 100, 0), 70);
    assert_int_equal(out_batch_floats(b, &t, v + 71, 29, 0), 9);
    assert_int_equal(out_batch_floats(b, &t, v + 81, 19, 0), 9);
    assert_false(b->repeats);

    /* The first 50 series are added a second time, for a total of 70 + 9 + 9 + 50 samples. */
    assert_int_equal(out_batch_floats(b, &t, v, 50, 0), 50);
    assert_true(b->repeats);
    assert_int_equal(b->samples, 138);
    out_batch_free(b);
    series_table_deinit(&t);
    symtab_free(texts);
}

/* Adds the series {n="name"} from a WAL segment and returns it. An empty name gives a series
 * without labels, which is dropped, and the result is NULL. */
static struct out_series *put_series(struct series_table *t, uint64_t ref, const char *name,
                                     uint32_t segment)
{
    struct label l = { STR("n"), str_c(name) };
    const struct tail_series reported = series_of(ref, &l, l.value.n > 0);
    bool dropped;
    series_table_put(t, &reported, segment);
    struct out_series *s = series_table_get(t, ref, &dropped);
    assert_int_equal(dropped, s == NULL);
    return s;
}

/* The series {n="z"} is defined in WAL segment 2, and {n="a"} in segment 1. Defining a series again
 * with the same labels returns the same object. */
static void remote_write_reuses_repeated_series_and_frees_old_one(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    bool dropped;
    (void)state;
    series_table_init(&t, texts);
    struct out_series *last_ref = put_series(&t, UINT64_MAX, "z", 2),
                      *first = put_series(&t, 0, "a", 1);
    assert_ptr_equal(put_series(&t, 0, "a", 1), first);
    assert_int_equal(first->hash, labels_fingerprint(
                                      (struct labels){ &(struct label){ STR("n"), STR("a") }, 1 }));
    assert_int_equal(out_series_name(texts, first).n, 0);

    /* Reference 0 changes its labels many times. The symbols for a, b and z remain until segment 1
     * is removed, and then only the one for z. */
    for (int i = 0; i < 3 * SERIES_PAGE; i++)
        put_series(&t, 0, i % 2 ? "a" : "b", 1);
    series_table_collect(&t, /*segment=*/1);
    assert_int_equal(symtab_count(texts), 3);
    series_table_collect(&t, /*segment=*/2);
    assert_int_equal(symtab_count(texts), 1);
    assert_int_equal(t.pages.count, 1);
    assert_null(series_table_get(&t, /*ref=*/0, &dropped));
    assert_ptr_equal(series_table_get(&t, /*ref=*/UINT64_MAX, &dropped), last_ref);
    series_table_deinit(&t);
    symtab_free(texts);
}

/* A dropped series appears in WAL segments 6 and 7. It is reported as dropped until segment 7 is
 * removed, and as unknown afterwards. */
static void remote_write_remembers_dropped_series_while_in_wal(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table t;
    bool dropped;
    (void)state;
    series_table_init(&t, texts);
    assert_null(put_series(&t, 1, "", 6)); /* No label is left after relabeling. */
    assert_null(put_series(&t, 1, "", 7));
    series_table_describe(&t, &(struct tail_metadata){ 1, { .type = SERIES_GAUGE } });
    series_table_collect(&t, /*segment=*/7);
    assert_true(!series_table_get(&t, /*ref=*/1, &dropped) && dropped);
    series_table_collect(&t, /*segment=*/8);
    assert_true(!series_table_get(&t, /*ref=*/1, &dropped) && !dropped);
    series_table_deinit(&t);
    symtab_free(texts);
}

/* The series uses one symbol for its label and one for its metadata. The last row is empty, so it
 * removes the metadata. */
static void remote_write_treats_type_unit_or_help_alone_as_metadata(void **state)
{
    static const struct series_metadata rows[] = {
        { SERIES_GAUGE, STR_INIT(""), STR_INIT("") },
        { SERIES_UNKNOWN, STR_INIT("u"), STR_INIT("") },
        { SERIES_UNKNOWN, STR_INIT(""), STR_INIT("h") },
        { SERIES_UNKNOWN, STR_INIT(""), STR_INIT("") },
    };
    struct symtab *texts = symtab_new();
    struct series_table t;
    (void)state;
    series_table_init(&t, texts);
    const struct out_series *s = put_series(&t, 1, "a", 1);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        series_table_describe(&t, &(struct tail_metadata){ 1, rows[i] });
        const struct series_metadata m = out_metadata_of(texts, s->metadata);
        assert_true(m.type == rows[i].type && str_eq(m.unit, rows[i].unit) &&
                    str_eq(m.help, rows[i].help));
        assert_int_equal(symtab_count(texts), i < 3 ? 2 : 1);
    }
    assert_int_equal(s->metadata, 0);
    series_table_deinit(&t);
    symtab_free(texts);
}

/* Each change of the families increments the generation, which wraps to 1 instead of reaching
 * OUT_METADATA_FROM_WAL. */
static void remote_write_metadata_version_skips_reserved_value(void **state)
{
    struct symtab *texts = symtab_new();
    struct family_table families;
    (void)state;
    family_table_init(&families, texts);
    families.generation = OUT_METADATA_FROM_WAL - 2;
    for (int i = 0; i < 2; i++) {
        family_table_add(&families, i ? STR("a") : STR("b"), SERIES_GAUGE, STR_EMPTY, STR_EMPTY);
        family_table_end(&families);
        assert_int_equal(families.generation, i ? 1 : OUT_METADATA_FROM_WAL - 1);
    }

    /* The symbols of an unfinished update are also released. */
    family_table_add(&families, STR("incomplete"), SERIES_GAUGE, STR_EMPTY, STR_EMPTY);
    family_table_deinit(&families);
    assert_int_equal(symtab_count(texts), 0);
    symtab_free(texts);
}

/* Runs with an exemplar of 9 bytes, whose buffer is kept, and one of 2 MiB, whose buffer is
 * freed. */
static void reset_remote_write_batch_is_empty_and_frees_large_buffer(void **state)
{
    static const char large[2 << 20];
    struct out_series *s = mem_alloc(sizeof *s);
    struct out_batch *b = out_batch_new();
    (void)state;
    for (size_t n = 9; n; n = n < sizeof large ? sizeof large : 0) {
        assert_true(b->highest == INT64_MIN && b->lowest == INT64_MAX);
        out_batch_histogram(b, s, 1, &(struct int_histogram){ 0 }, NULL);
        out_batch_exemplar(b, s, str_of(large, n));
        out_batch_reset(b);
        assert_true(b->n == 0 && b->samples == 0 && b->histograms == 0 && b->bytes.n == 0 &&
                    !b->repeats);
        assert_int_equal(b->bytes.capacity > 0, n < sizeof large);
    }
    out_batch_free(b);
    mem_free(s);
}

/* A histogram with custom buckets is converted to four classic series: two buckets, the sum and the
 * count. When its bound changes from 1 to 2, a fifth sample marks the old bucket as stale. That
 * series and its symbol are freed once no batch holds it. */
static void classic_series_are_freed_when_stale_and_not_queued(void **state)
{
    struct symtab *texts = symtab_new();
    struct series_table table;
    struct out_batch *batch = out_batch_new();
    struct label name = { STR("__name__"), STR("wait") };
    const struct tail_series record = series_of(1, &name, 1);
    double bound = 1;
    const struct float_histogram histogram = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                               .custom_values = &bound,
                                               .custom_values_count = 1 };
    const struct tail_histogram sample = { .ref = 1, .fh = &histogram };
    bool dropped;
    (void)state;
    series_table_init(&table, texts);
    series_table_put(&table, &record, /*segment=*/5);
    const struct out_series *source = series_table_get(&table, 1, &dropped);

    /* The symbols are four metric names and the bounds 1, 2 and +Inf. */
    assert_int_equal(out_classic_convert(&table, source, &sample).n, 4);
    bound = 2;
    const struct classic_samples changed = out_classic_convert(&table, source, &sample);
    assert_int_equal(changed.n, 5);
    out_batch_float(batch, changed.v[0].series, 0, changed.v[0].value);
    out_batch_hold(batch, 4);
    series_table_collect(&table, /*segment=*/4);
    assert_int_equal(symtab_count(texts), 7);

    out_batch_reset(batch);
    series_table_collect(&table, /*segment=*/5);
    assert_int_equal(symtab_count(texts), 6);

    /* A queued bucket outlasts the WAL record of its source. */
    out_batch_float(batch, out_classic_bucket(&table, source, 1.5), 0, 0);
    out_batch_hold(batch, 6);
    series_table_collect(&table, /*segment=*/6);
    assert_true(str_eq(value_of(texts, batch->v[0].series, STR("le")), STR("2.0")));

    out_batch_free(batch);
    series_table_collect(&table, /*segment=*/7);
    assert_int_equal(symtab_count(texts), 0);
    series_table_deinit(&table);
    symtab_free(texts);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remote_write_prefers_series_labels_and_applies_relabeling),
        cmocka_unit_test(queued_remote_write_series_survives_wal_truncation),
        cmocka_unit_test(classic_series_are_freed_when_stale_and_not_queued),
        cmocka_unit_test(remote_write_series_gets_metadata_from_its_family),
        cmocka_unit_test(remote_write_fast_path_stops_at_first_unsuitable_sample),
        cmocka_unit_test(remote_write_reuses_repeated_series_and_frees_old_one),
        cmocka_unit_test(remote_write_remembers_dropped_series_while_in_wal),
        cmocka_unit_test(remote_write_treats_type_unit_or_help_alone_as_metadata),
        cmocka_unit_test(remote_write_metadata_version_skips_reserved_value),
        cmocka_unit_test(reset_remote_write_batch_is_empty_and_frees_large_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
