/* Tests how exposed labels become stored labels. */
#include "scrape/series_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static struct arena arena;

/* Parses text such as "a=1,b=", keeping empty values and duplicate names. */
static struct labels labels_of(const char *text)
{
    struct label *v = arena_alloc_array(&arena, strlen(text), sizeof *v);
    size_t n = 0;
    for (struct str rest = str_c(text), pair; rest.n && str_split(&rest, ',', &pair); n++) {
        str_split(&pair, '=', &v[n].name);
        v[n].value = pair;
    }
    return (struct labels){ v, n };
}

/* Merges the target's and the exposed labels. `wanted` is the resulting label set, or the reason
 * why the series is not stored. */
static void expect(struct scrape_config config, const char *target, const char *exposed,
                   const char *wanted)
{
    static const char *const fates[] = { [SERIES_KEPT] = "",
                                         [SERIES_DROPPED] = "dropped",
                                         [SERIES_REJECTED] = "refused: ",
                                         [SERIES_LABEL_LIMIT_EXCEEDED] = "too wide: " };
    struct labels ls;
    struct err err = { 0 };
    struct buf b = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    const enum series_outcome outcome = scrape_series_labels(
        &config, labels_of(target), labels_of(exposed), /*duplicate=*/true, &arena, &ls, &err);
    buf_printf(&b, "%s%s", fates[outcome], err.text);
    for (size_t i = 0; outcome == SERIES_KEPT && i < ls.n; i++)
        buf_printf(&b, "%s%.*s=%.*s", i ? "," : "", STR_ARG(ls.v[i].name), STR_ARG(ls.v[i].value));
    assert_string_equal(b.p, wanted);
    buf_deinit(&b);
    arena_deinit(&arena);
}

#define NAME "__name__=m"

/* Each case is { target labels, exposed labels, result without honor_labels, result with it }. */
static void scraped_label_conflicts_follow_honor_labels(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        { "", NAME, NAME, NAME },
        { "", "a=", "dropped", "dropped" },
        { "", "", "dropped", "dropped" },
        { "A=t", NAME, "A=t," NAME, "A=t," NAME },
        { "a=t,c=t", NAME ",b=1,d=", NAME ",a=t,b=1,c=t", NAME ",a=t,b=1,c=t" },
        { "a=t", NAME ",a=", NAME ",a=t", NAME },
        { "a=t,b=t,c=t", NAME ",a=1,b=2,c=3",
          NAME ",a=t,b=t,c=t,exported_a=1,exported_b=2,exported_c=3", NAME ",a=1,b=2,c=3" },
        { "exported_z=t,z=t", NAME ",exported_z=1,z=2",
          NAME ",exported_exported_exported_z=1,exported_exported_z=2,exported_z=t,z=t",
          NAME ",exported_z=1,z=2" },
        { "a=t,exported_a=t", NAME ",a=1,exported_a=2",
          NAME ",a=t,exported_a=t,exported_exported_a=1,exported_exported_exported_a=2",
          NAME ",a=1,exported_a=2" },
        { "a=t", NAME ",a=1,exported_a=", NAME ",a=t,exported_a=1", NAME ",a=1" },
        { "a=t", "b=1", "refused: missing metric name (__name__ label)",
          "refused: missing metric name (__name__ label)" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect((struct scrape_config){ .honor_labels = false }, cases[i][0], cases[i][1],
               cases[i][2]);
        expect((struct scrape_config){ .honor_labels = true }, cases[i][0], cases[i][1],
               cases[i][3]);
    }
}

#define INVALID "refused: invalid metric name or label names: "
#define TEN     "0123456789"

static void first_and_last_labels_of_scraped_series_are_validated(void **state)
{
    (void)state;
    const struct scrape_config any = { .validation = NAMES_UTF8 };
    expect(any, "", "=1," NAME, INVALID "{\"\"=\"1\", __name__=\"m\"}");
    expect(any, "", NAME ",a=\xff", INVALID "{__name__=\"m\", a=\"\\xff\"}");
    expect(any, "", NAME "," NAME,
           "refused: label name \"__name__\" is not unique: invalid sample");
    expect(any, "", NAME ",a=1,a=1,b=1,b=1",
           "refused: label name \"a\" is not unique: invalid sample");
    expect((struct scrape_config){ .limits.label_name_length = 7 }, "", NAME ",a=1,a=1",
           "too wide: label_name_length_limit exceeded (metric: m, label name: __name__, length: "
           "8, limit: 7)");
    expect((struct scrape_config){ .limits = { .label_name_length = 8, .label_value_length = 1 } },
           "", "__name__=mm",
           "too wide: label_value_length_limit exceeded (metric: mm, label name: __name__, value: "
           "\"mm\", length: 2, limit: 1)");
    expect(
        (struct scrape_config){ .limits.label_value_length = 1 }, "",
        NAME ",a=" TEN TEN TEN TEN TEN "x",
        "too wide: label_value_length_limit exceeded (metric: m, label name: a, value: \"" TEN TEN
            TEN TEN TEN "\", length: 51, limit: 1)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(scraped_label_conflicts_follow_honor_labels),
        cmocka_unit_test(first_and_last_labels_of_scraped_series_are_validated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
