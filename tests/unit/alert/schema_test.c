/* Tests which alerts share a label schema and when the table releases one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/schema_int.h"

#include <stdio.h>

/* A schema holds what alerts can share: the names of their labels and annotations, and the
 * generator URL. Label values are not part of it. */
static void schema_depends_on_names_and_generator_url(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("alertname"), STR("A") }, { STR("job"), STR("x") } };
    const struct label other_values[] = { { STR("alertname"), STR("B") },
                                          { STR("job"), STR("y") } };
    const struct label other_names[] = { { STR("alertname"), STR("A") },
                                         { STR("jobs"), STR("x") } };
    const struct alert_spec specs[] = {
        /* Only these two share a schema. */
        { .labels = { labels, 2 }, .generator_url = STR("u") },
        { .labels = { other_values, 2 }, .generator_url = STR("u") },

        { .labels = { other_names, 2 }, .generator_url = STR("u") },
        { .labels = { labels, 1 }, .generator_url = STR("u") },
        { .labels = { labels, 2 }, .generator_url = STR("other") },
        { .labels = { labels, 1 }, .annotations = { &labels[1], 1 }, .generator_url = STR("u") },
    };

    struct alert_schema_table table = { 0 };
    struct alert_schema *schemas[ARRAY_LEN(specs)];
    for (size_t i = 0; i < ARRAY_LEN(specs); i++)
        schemas[i] = alert_schema_get(&table, &specs[i]);

    assert_ptr_equal(schemas[0], schemas[1]);
    for (size_t i = 2; i < ARRAY_LEN(specs); i++)
        for (size_t earlier = 0; earlier < i; earlier++)
            assert_ptr_not_equal(schemas[i], schemas[earlier]);
    for (size_t i = 0; i < ARRAY_LEN(specs); i++)
        alert_schema_release(schemas[i]);
    alert_schema_table_deinit(&table);
}

/* One schema (a shared set of label names) stays in use while 5000 others are created and released.
 * The table must free most of them by itself, and full sweeps leave only the one in use. */
static void table_size_stays_proportional_to_live_schemas(void **state)
{
    (void)state;
    enum { INVENTED = 5000 };
    struct alert_schema_table table = { 0 };
    char name[16];
    struct label kept_label = { STR("kept"), STR_EMPTY };
    struct alert_spec kept_spec = { .labels = { &kept_label, 1 } };
    struct alert_schema *kept = alert_schema_get(&table, &kept_spec);

    for (int i = 0; i < INVENTED; i++) {
        snprintf(name, sizeof name, "n%d", i);
        struct label label = { str_c(name), STR_EMPTY };
        struct alert_spec spec = { .labels = { &label, 1 } };
        alert_schema_release(alert_schema_get(&table, &spec));
    }

    assert_true(table.by_hash.count < 100);

    alert_schema_table_sweep(&table, /*buckets=*/SIZE_MAX);

    /* A removal may have moved entries behind the cursor. */
    alert_schema_table_sweep(&table, /*buckets=*/SIZE_MAX);
    assert_int_equal(table.by_hash.count, 1);

    struct alert_schema *again = alert_schema_get(&table, &kept_spec);
    assert_ptr_equal(again, kept);
    alert_schema_release(again);
    alert_schema_release(kept);
    alert_schema_table_deinit(&table);
}

/* Stores the first schema under the hash of the second to simulate a collision. The second differs
 * in one field in each case. Its lookup must neither return nor replace the first. */
static void schemas_with_equal_hash_are_distinguished(void **state)
{
    (void)state;
    struct label pairs[] = { { STR("a"), STR("1") }, { STR("b"), STR("1") } };
    struct label renamed[] = { { STR("a"), STR("1") }, { STR("c"), STR("1") } };
    const struct alert_spec first = { .labels = { pairs, 2 },
                                      .annotations = { pairs, 2 },
                                      .generator_url = STR("u") };
    struct alert_spec others[] = { first, first, first, first, first };
    others[0].labels.n = 1;
    others[1].annotations.n = 1;
    others[2].labels.v = renamed;
    others[3].annotations.v = renamed;
    others[4].generator_url = STR("v");

    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        struct alert_schema_table table = { 0 };
        struct alert_schema *colliding = alert_schema_get(NULL, &first);
        struct alert_schema *own = alert_schema_get(NULL, &others[i]);

        assert_true(colliding->hash != own->hash);

        map64_put(&table.by_hash, own->hash, colliding);
        struct alert_schema *got = alert_schema_get(&table, &others[i]);

        assert_ptr_not_equal(got, colliding);
        assert_ptr_equal(map64_get(&table.by_hash, own->hash), colliding);
        alert_schema_release(got);
        alert_schema_release(own);
        alert_schema_table_deinit(&table);
    }
}

/* A sweep frees unused schemas, and its argument limits the buckets that it examines. A removal can
 * move entries behind the cursor, so the test allows eight passes over the table. */
static void sweep_in_single_steps_visits_all_buckets(void **state)
{
    (void)state;
    enum { SCHEMAS = 96 };
    struct alert_schema_table table = { 0 };
    struct alert_schema *schemas[SCHEMAS];
    char url[16];

    for (size_t i = 0; i < SCHEMAS; i++) {
        snprintf(url, sizeof url, "%zu", i);
        const struct alert_spec spec = { .generator_url = str_c(url) };
        schemas[i] = alert_schema_get(&table, &spec);
    }

    for (size_t i = 0; i < SCHEMAS; i++)
        alert_schema_release(schemas[i]);
    alert_schema_table_sweep(&table, /*buckets=*/0);

    assert_int_equal(table.by_hash.count, SCHEMAS);

    for (size_t i = 0; i < 8 * table.by_hash.capacity; i++) {
        const size_t before = table.by_hash.count;
        alert_schema_table_sweep(&table, /*buckets=*/1);

        assert_true(before - table.by_hash.count <= 1);
    }

    assert_int_equal(table.by_hash.count, 0);
    alert_schema_table_deinit(&table);
}

/* The two alerts create schemas with different defaults for `job`. Each then gets the generator URL
 * of the other, as when two servers send both. */
static void new_version_keeps_its_labels_under_another_generator_url(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("job"), STR("x") }, { STR("job"), STR("y") } };
    const struct label summary = { STR("summary"), STR("text") };
    const struct str urls[] = { STR("u"), STR("v") };
    struct alert_schema_table table = { 0 };
    struct alert *alerts[2];
    for (size_t i = 0; i < 2; i++)
        alerts[i] = alert_new(
            &table, &(struct alert_spec){ .labels = { &labels[i], 1 }, .generator_url = urls[i] });

    for (size_t i = 0; i < 2; i++) {
        const struct alert_spec spec = { .annotations = { &summary, 1 },
                                         .generator_url = urls[1 - i] };
        struct alert *version = alert_new_version(&table, alerts[i], &spec);
        struct alert *same = alert_new_version(&table, alerts[i], &spec);
        alert_release(alerts[i]);

        struct alert_walk walk = alert_walk_annotations(version);
        struct label annotation;
        assert_true(alert_walk_next(&walk, &annotation) && str_eq(annotation.value, summary.value));
        assert_true(str_eq(alert_label_value(version, STR("job")), labels[i].value));
        assert_true(str_eq(version->schema->generator_url, urls[1 - i]));
        assert_ptr_equal(version->schema, same->schema);
        alert_release(version);
        alert_release(same);
    }
    alert_schema_table_deinit(&table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(schema_depends_on_names_and_generator_url),
        cmocka_unit_test(table_size_stays_proportional_to_live_schemas),
        cmocka_unit_test(schemas_with_equal_hash_are_distinguished),
        cmocka_unit_test(sweep_in_single_steps_visits_all_buckets),
        cmocka_unit_test(new_version_keeps_its_labels_under_another_generator_url),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
