/* Tests which alerts share a label schema and when the table releases one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/schema_int.h"

#include <stdio.h>

static struct alert_spec spec_of(struct label *l, size_t n, const char *url)
{
    return (struct alert_spec){ .labels = { l, n }, .generator_url = str_c(url) };
}

static void schema_depends_on_names_and_generator_url(void **state)
{
    (void)state;
    struct alert_schema_table fs = { 0 };
    struct label a[] = { { STR("alertname"), STR("A") }, { STR("job"), STR("x") } },
                 b[] = { { STR("alertname"), STR("B") }, { STR("job"), STR("y") } },
                 other[] = { { STR("alertname"), STR("A") }, { STR("jobs"), STR("x") } };
    struct alert_spec specs[] = { spec_of(a, 2, "u"), spec_of(b, 2, "u"), spec_of(other, 2, "u"),
                                  spec_of(a, 1, "u"), spec_of(a, 2, "v"), spec_of(a, 1, "u") };
    specs[5].annotations =
        (struct labels){ &a[1],
                         1 }; /* as many names as the first, but one of them an annotation's */
    struct alert_schema *f[ARRAY_LEN(specs)];
    for (size_t i = 0; i < ARRAY_LEN(specs); i++)
        f[i] = alert_schema_get(&fs, &specs[i]);
    assert_ptr_equal(f[0], f[1]);
    for (size_t i = 2; i < ARRAY_LEN(specs); i++)
        for (size_t k = 0; k < i; k++)
            assert_ptr_not_equal(f[i], f[k]);
    for (size_t i = 0; i < ARRAY_LEN(specs); i++)
        alert_schema_release(f[i]);
    alert_schema_table_deinit(&fs);
}

static void table_size_stays_proportional_to_live_schemas(void **state)
{
    (void)state;
    enum { INVENTED = 5000 };
    struct alert_schema_table fs = { 0 };
    char name[16];
    struct label kept_label = { STR("kept"), STR_EMPTY };
    struct alert_spec kept_spec = spec_of(&kept_label, 1, "");
    struct alert_schema *kept = alert_schema_get(&fs, &kept_spec);
    for (int i = 0; i < INVENTED; i++) {
        snprintf(name, sizeof name, "n%d", i);
        struct label l = { str_c(name), STR_EMPTY };
        struct alert_spec s = spec_of(&l, 1, "");
        alert_schema_release(alert_schema_get(&fs, &s));
    }
    assert_true(fs.by_hash.count < 100);
    alert_schema_table_sweep(&fs, SIZE_MAX);

    /* A removal may have moved entries behind the cursor. */
    alert_schema_table_sweep(&fs, SIZE_MAX);
    assert_int_equal(fs.by_hash.count, 1);
    struct alert_schema *again = alert_schema_get(&fs, &kept_spec);
    assert_ptr_equal(again, kept);
    alert_schema_release(again);
    alert_schema_release(kept);
    alert_schema_table_deinit(&fs);
}

/* Stores the first schema under the hash of the second to simulate a collision. */
static void schemas_with_equal_hash_are_distinguished(void **state)
{
    (void)state;
    struct label l[] = { { STR("a"), STR("1") },
                         { STR("b"), STR("1") },
                         { STR("a"), STR("1") },
                         { STR("c"), STR("1") } };
    const struct alert_spec first = { .labels = { l, 2 },
                                      .annotations = { l, 2 },
                                      .generator_url = STR("u") };
    struct alert_spec others[] = { first, first, first, first, first };
    others[0].labels.n = 1;
    others[1].annotations.n = 1;
    others[2].labels.v = l + 2;
    others[3].annotations.v = l + 2;
    others[4].generator_url = STR("v");
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        struct alert_schema_table fs = { 0 };
        struct alert_schema *there = alert_schema_get(NULL, &first),
                            *own = alert_schema_get(NULL, &others[i]);
        assert_true(there->hash != own->hash); /* or they would never be shared */
        map64_put(&fs.by_hash, own->hash, there);
        struct alert_schema *got = alert_schema_get(&fs, &others[i]);
        assert_ptr_not_equal(got, there);
        assert_ptr_equal(map64_get(&fs.by_hash, own->hash), there);
        alert_schema_release(got);
        alert_schema_release(own);
        alert_schema_table_deinit(&fs);
    }
}

static void sweep_in_single_steps_visits_all_buckets(void **state)
{
    (void)state;
    enum { SCHEMAS = 96 };
    struct alert_schema_table fs = { 0 };
    struct alert_schema *f[SCHEMAS];
    char url[16];
    for (size_t i = 0; i < SCHEMAS; i++) {
        snprintf(url, sizeof url, "%zu", i);
        const struct alert_spec spec = spec_of(NULL, 0, url);
        f[i] = alert_schema_get(&fs, &spec);
    }
    for (size_t i = 0; i < SCHEMAS; i++)
        alert_schema_release(f[i]);
    alert_schema_table_sweep(&fs, 0);
    assert_int_equal(fs.by_hash.count, SCHEMAS);
    for (size_t i = 0; i < 8 * fs.by_hash.capacity; i++) {
        const size_t before = fs.by_hash.count;
        alert_schema_table_sweep(&fs, 1);
        assert_true(before - fs.by_hash.count <= 1);
    }
    assert_int_equal(fs.by_hash.count, 0);
    alert_schema_table_deinit(&fs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(schema_depends_on_names_and_generator_url),
        cmocka_unit_test(table_size_stays_proportional_to_live_schemas),
        cmocka_unit_test(schemas_with_equal_hash_are_distinguished),
        cmocka_unit_test(sweep_in_single_steps_visits_all_buckets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
