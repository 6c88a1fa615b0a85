/* Tests the alert value: packing, shared schemas, ordering, source IDs and merging of times. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/schema_int.h"
#include "base/mem.h"
#include "base/rng.h"
#include "lib/assert_values.h"

#include <stdio.h>

/* The parts in which the alerts of these tests differ. */
struct example {
    const char *instance, *summary, *url;
};

#define NEW_ALERT(schemas, ...) new_alert(schemas, (struct example){ __VA_ARGS__ })

static struct alert *new_alert(struct alert_schema_table *schemas, struct example example)
{
    const struct label labels[] = { { STR("alertname"), STR("A") },
                                    { STR("instance"), str_c(example.instance) } };
    const struct label summary = { STR("summary"), str_c(example.summary) };
    const struct alert_spec spec = { .labels = { labels, 2 },
                                     .annotations = { &summary, 1 },
                                     .generator_url = str_c(example.url) };
    return alert_new(schemas, &spec);
}

static int sign(int number)
{
    return (number > 0) - (number < 0);
}

/* Covers values at the boundaries of 1-, 2- and 3-byte length prefixes, and an empty annotation. */
static void values_of_any_length_round_trip(void **state)
{
    (void)state;
    static const size_t lengths[] = { 1, 126, 127, 128, 16382, 16383, 200000, 0 };
    enum { ANNOTATIONS = ARRAY_LEN(lengths), LABELS = ANNOTATIONS - 1 };
    static char text[200001];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (char)('a' + i % 23);

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct label labels[ANNOTATIONS], annotations[ANNOTATIONS], others[ANNOTATIONS];
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        const struct str name = arena_printf(&arena, "n%zu", i);
        labels[i] = (struct label){ name, str_of(text, lengths[i]) };
        annotations[i] = (struct label){ name, str_of(text + 1, lengths[ANNOTATIONS - 1 - i]) };
        others[i] = (struct label){ name, STR("other") };
    }

    /* Another alert creates the schema, so that no value is a default. */
    struct alert_schema_table schemas = { 0 };
    struct alert_spec spec = { .labels = { others, LABELS },
                               .annotations = { others, ANNOTATIONS },
                               .generator_url = STR("u") };
    alert_release(alert_new(&schemas, &spec));

    spec.labels.v = labels;
    spec.annotations.v = annotations;
    struct alert *alert = alert_new(&schemas, &spec);

    assert_true(labels_eq(alert_labels(alert, &arena), spec.labels));
    assert_true(labels_eq(alert_annotations(alert, &arena), spec.annotations));
    for (size_t i = 0; i < LABELS; i++)
        assert_bytes(alert_label_value(alert, labels[i].name), labels[i].value);
    assert_str(alert_label_value(alert, STR("none")), "");
    assert_int_equal(alert->fp, labels_fingerprint(spec.labels));
    assert_int_equal(alert->nflog_hash, labels_nflog_hash(spec.labels));
    arena_deinit(&arena);
    alert_release(alert);
    alert_schema_table_deinit(&schemas);
}

/* Two alerts with the same URL and names share the memory of their equal summary. It stays valid
 * for the second alert after the first is released. */
static void equal_values_of_one_rule_are_stored_once(void **state)
{
    (void)state;
    struct alert_schema_table schemas = { 0 };
    struct alert *a = NEW_ALERT(&schemas, .instance = "1", .summary = "same", .url = "u");
    struct alert *b = NEW_ALERT(&schemas, .instance = "2", .summary = "same", .url = "u");
    struct label summary_a, summary_b;
    struct alert_walk walk_a = alert_walk_annotations(a);
    struct alert_walk walk_b = alert_walk_annotations(b);

    assert_true(alert_walk_next(&walk_a, &summary_a));
    assert_true(alert_walk_next(&walk_b, &summary_b));
    assert_ptr_equal(summary_a.value.p, summary_b.value.p);

    alert_release(a);
    assert_str(summary_b.value, "same");
    assert_str(alert_label_value(b, STR("instance")), "2");
    alert_release(b);
    alert_schema_table_deinit(&schemas);
}

/* A schema holds the generator URL and the names of the labels and annotations. */
static void alerts_of_one_rule_share_a_schema(void **state)
{
    (void)state;
    struct alert_schema_table schemas = { 0 };
    struct alert *a = NEW_ALERT(&schemas, .instance = "a", .summary = "x", .url = "http://p/g");
    struct alert *b = NEW_ALERT(&schemas, .instance = "b", .summary = "y", .url = "http://p/g");
    struct alert *other_url =
        NEW_ALERT(&schemas, .instance = "a", .summary = "x", .url = "http://p/h");

    assert_ptr_equal(a->schema, b->schema);
    assert_ptr_not_equal(a->schema, other_url->schema);
    assert_str(a->schema->generator_url, "http://p/g");

    /* With the same URL, other label or annotation names also need another schema. */
    struct label labels[] = { { STR("alertname"), STR("A") } };
    struct label annotations[] = { { STR("instance"), STR("a") } };
    struct alert_spec spec = { .labels = { labels, 1 },
                               .annotations = { annotations, 1 },
                               .generator_url = STR("http://p/g") };
    struct alert *instance_as_annotation = alert_new(&schemas, &spec);
    annotations[0].name = STR("summary");
    struct alert *without_instance = alert_new(&schemas, &spec);

    assert_ptr_not_equal(instance_as_annotation->schema, without_instance->schema);
    assert_ptr_not_equal(instance_as_annotation->schema, a->schema);

    /* An API response may hold an alert after the store is freed. */
    alert_schema_table_deinit(&schemas);
    assert_str(alert_label_value(b, STR("instance")), "b");
    alert_release(a);
    alert_release(b);
    alert_release(other_url);
    alert_release(instance_as_annotation);
    alert_release(without_instance);
}

/* Each generator URL needs its own schema. While KEPT alerts stay alive, a sender creates and
 * releases many with unique URLs. Each new schema sweeps a part of the table, so the table must
 * stay within a small multiple of KEPT, and the schemas in use must still be shared afterwards. */
static void unused_schemas_are_freed(void **state)
{
    (void)state;
    enum { KEPT = 50, SENDS = 20000 };
    struct alert_schema_table schemas = { 0 };
    struct alert *kept[KEPT];
    char url[32];

    for (size_t i = 0; i < KEPT; i++) {
        (void)snprintf(url, sizeof url, "kept%zu", i);
        kept[i] = NEW_ALERT(&schemas, .instance = "k", .summary = "", .url = url);
    }

    for (size_t i = 0; i < SENDS; i++) {
        (void)snprintf(url, sizeof url, "%zu", i);
        alert_release(NEW_ALERT(&schemas, .instance = "a", .summary = "", .url = url));
        assert_true(schemas.by_hash.count <= 4 * KEPT);
    }

    for (size_t i = 0; i < KEPT; i++) {
        (void)snprintf(url, sizeof url, "kept%zu", i);
        struct alert *again = NEW_ALERT(&schemas, .instance = "b", .summary = "", .url = url);

        assert_ptr_equal(again->schema, kept[i]->schema);
        alert_release(again);
        alert_release(kept[i]);
    }

    /* A removal can move entries behind the cursor, so one sweep may miss some. */
    for (size_t i = 0; i < 4; i++)
        alert_schema_table_sweep(&schemas, /*buckets=*/SIZE_MAX);
    assert_int_equal(schemas.by_hash.count, 0);
    alert_schema_table_deinit(&schemas);
}

/* Every pair of alerts must compare as their positions in the table do. An alert that lacks job or
 * instance sorts after those that have it. */
static void order_is_by_job_then_instance_then_labels(void **state)
{
    (void)state;
    static const struct {
        const char *name, *job, *instance;
    } ascending[] = {
        { .name = "B", .job = "api", .instance = "a" },
        { .name = "A", .job = "api", .instance = "b" },
        { .name = "B", .job = "api", .instance = "b" },
        { .name = "A", .job = "api" },
        { .name = "A", .job = "db", .instance = "a" },
        { .name = "A", .instance = "a" },
        { .name = "A", .instance = "b" },
        { .name = "A" },
        { .name = "B" },
    };

    struct alert *alerts[ARRAY_LEN(ascending)];

    for (size_t i = 0; i < ARRAY_LEN(ascending); i++) {
        struct label labels[3] = { { STR("alertname"), str_c(ascending[i].name) } };
        size_t n = 1;
        if (ascending[i].instance)
            labels[n++] = (struct label){ STR("instance"), str_c(ascending[i].instance) };
        if (ascending[i].job)
            labels[n++] = (struct label){ STR("job"), str_c(ascending[i].job) };
        struct alert_spec spec = { .labels = labels_normalize(labels, n) };
        alerts[i] = alert_new(/*schemas=*/NULL, &spec);
    }

    for (size_t i = 0; i < ARRAY_LEN(ascending); i++)
        for (size_t k = 0; k < ARRAY_LEN(ascending); k++) {
            int order = alert_compare(alerts[i], alerts[k]);

            assert_int_equal(sign(order), sign((int)i - (int)k));
        }

    for (size_t i = 0; i < ARRAY_LEN(ascending); i++)
        alert_release(alerts[i]);
}

/* For random alerts without job and instance, alert_compare() on the packed labels must agree with
 * labels_cmp() on the original label sets. */
static void packed_label_order_matches_label_set_order(void **state)
{
    (void)state;
    enum { ALERTS = 120 };
    struct label labels[ALERTS][3];
    struct labels sets[ALERTS];
    struct alert *alerts[ALERTS];
    static const char *const texts[] = { "", "a", "b", "ab" };
    static const char *const names[] = { "x", "y", "z", "zz" };
    struct rng rng;
    rng_seed(&rng, 9);

    for (size_t i = 0; i < ALERTS; i++) {
        for (size_t k = 0; k < 3; k++)
            labels[i][k] = (struct label){ str_c(names[rng_below(&rng, 4)]),
                                           str_c(texts[rng_below(&rng, 4)]) };
        sets[i] = labels_normalize(labels[i], 3);
        struct alert_spec spec = { .labels = sets[i] };
        alerts[i] = alert_new(/*schemas=*/NULL, &spec);
    }

    for (size_t i = 0; i < ALERTS; i++)
        for (size_t k = 0; k < ALERTS; k++) {
            int want = labels_cmp(sets[i], sets[k]), got = alert_compare(alerts[i], alerts[k]);

            assert_int_equal(sign(got), sign(want));
        }

    for (size_t i = 0; i < ALERTS; i++)
        alert_release(alerts[i]);
}

static uint64_t source_of(const char *url, const char *address, wall_ms starts_at)
{
    return alert_source_of_sender(str_c(url), str_c(address), wire_time_from_ms(starts_at));
}

/* A source identifies one firing on one Prometheus server. All senders whose generator URL is not
 * the link of a rule engine count as one source. */
static void source_depends_on_external_url_address_and_start(void **state)
{
    (void)state;
    const wall_ms start = 1000;
    const uint64_t source = source_of("http://p/graph?g0.expr=up", "10.0.0.1", start);

    assert_int_equal(source_of("http://p/graph?g0.expr=down", "10.0.0.1", start), source);
    assert_int_not_equal(source_of("http://q/graph?g0.expr=up", "10.0.0.1", start), source);
    assert_int_not_equal(source_of("http://p/graph?g0.expr=up", "10.0.0.2", start), source);
    assert_int_not_equal(source_of("http://p/graph?g0.expr=up", "10.0.0.1", start + 1), source);
    assert_int_equal(source_of("http://p/", "10.0.0.1", start), ALERT_SOURCE_CLIENTS);
}

/* The first URL is from vmalert 1.79. The others have the forms of later versions and of Loki, and
 * those of Loki and Thanos Ruler without an external URL. */
static void other_rule_engines_are_sources_like_prometheus(void **state)
{
    (void)state;
    const char *const urls[] = { "http://v:8880/vmalert/api/v1/alert?group_id=5&alert_id=7",
                                 "http://v:8880/vmalert/alert?group_id=5&alert_id=7",
                                 "http://g/explore?left=%7B%22queries%22%3A%5B%5D%7D",
                                 "/explore?left=%7B%22queries%22%3A%5B%5D%7D",
                                 "/graph?g0.expr=up&g0.tab=1" };
    for (size_t i = 0; i < ARRAY_LEN(urls); i++) {
        assert_true(alert_source_is_one_firing(source_of(urls[i], "10.0.0.1", 1000)));
        assert_int_not_equal(source_of(urls[i], "10.0.0.1", 1000),
                             source_of(urls[i], "10.0.0.2", 1000));
    }
}

/* The source ID of a local rule's alert changes with the process, the rule group and startsAt.
 * tocsin's built-in alerts are the exception: their ID does not depend on startsAt. */
static void source_of_a_rule_depends_on_process_group_and_start(void **state)
{
    (void)state;
    enum { PROCESS = 3, GROUP = 5, OTHER = 7 };
    const struct wire_time start = { .s = 1 };
    const struct wire_time later = { .s = 2 };
    const uint64_t source = alert_source_of_group(PROCESS, GROUP, start);

    assert_int_not_equal(alert_source_of_group(OTHER, GROUP, start), source);
    assert_int_not_equal(alert_source_of_group(PROCESS, OTHER, start), source);
    assert_int_not_equal(alert_source_of_group(PROCESS, GROUP, later), source);
    assert_int_equal(alert_source_of_group(PROCESS, ALERT_GROUP_BUILTIN, start),
                     alert_source_of_group(PROCESS, ALERT_GROUP_BUILTIN, later));
}

/* The stored alert lasts from 10 s to 20 s. Each case posts another range at now_s, which is 0 by
 * default. keeps_start and keeps_end say which stored times must survive the merge. Each time must
 * keep its UTC offset, which is 1 s in the stored alert and 0 in the posted one. */
static void times_merge_only_if_ranges_overlap_strictly(void **state)
{
    (void)state;
    static const struct {
        int64_t starts_s, ends_s, now_s;
        bool keeps_start, keeps_end;
    } cases[] = {
        /* The posted range only touches the stored one, or contains it. */
        { .starts_s = 5, .ends_s = 10 },
        { .starts_s = 20, .ends_s = 30 },
        { .starts_s = 5, .ends_s = 30 },
        /* A firing alert keeps the earlier start and the later end. */
        { .starts_s = 10, .ends_s = 15, .keeps_end = true },
        { .starts_s = 5, .ends_s = 11, .keeps_end = true },
        { .starts_s = 15, .ends_s = 20, .keeps_start = true },
        { .starts_s = 19, .ends_s = 30, .keeps_start = true },
        { .starts_s = 12, .ends_s = 15, .now_s = 14, .keeps_start = true, .keeps_end = true },
        /* A resolution ends the stored alert. */
        { .starts_s = 12, .ends_s = 15, .now_s = 15, .keeps_start = true },
        /* If both have ended, the later end counts. */
        { .starts_s = 12, .ends_s = 15, .now_s = 20, .keeps_start = true, .keeps_end = true },
        { .starts_s = 12, .ends_s = 25, .now_s = 30, .keeps_start = true },
    };
    const struct alert_spec stored = {
        .starts_at.s = 10, .ends_at.s = 20, .starts_offset_s = 1, .ends_offset_s = 1
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct alert_spec posted = { .starts_at.s = cases[i].starts_s,
                                           .ends_at.s = cases[i].ends_s };

        const struct alert_spec merged =
            alert_spec_merge(&stored, &posted, (struct wire_time){ .s = cases[i].now_s });

        const struct alert_spec *start_from = cases[i].keeps_start ? &stored : &posted;
        const struct alert_spec *end_from = cases[i].keeps_end ? &stored : &posted;
        assert_time_equal(merged.starts_at, start_from->starts_at);
        assert_int_equal(merged.starts_offset_s, start_from->starts_offset_s);
        assert_time_equal(merged.ends_at, end_from->ends_at);
        assert_int_equal(merged.ends_offset_s, end_from->ends_offset_s);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_of_any_length_round_trip),
        cmocka_unit_test(equal_values_of_one_rule_are_stored_once),
        cmocka_unit_test(alerts_of_one_rule_share_a_schema),
        cmocka_unit_test(unused_schemas_are_freed),
        cmocka_unit_test(order_is_by_job_then_instance_then_labels),
        cmocka_unit_test(packed_label_order_matches_label_set_order),
        cmocka_unit_test(source_depends_on_external_url_address_and_start),
        cmocka_unit_test(other_rule_engines_are_sources_like_prometheus),
        cmocka_unit_test(source_of_a_rule_depends_on_process_group_and_start),
        cmocka_unit_test(times_merge_only_if_ranges_overlap_strictly),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
