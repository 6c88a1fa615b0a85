/* Tests which series get a staleness marker after a replica's first scrape of a target. */
#include "scrape/restart_staleness_int.h"

#include "model/storage/memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { NOW = 1000000, STARTED = NOW - 1000, LAST = NOW - 20000 };
#define OWN ",instance=i,job=j,zone=a"
#define UP  "__name__=up" OWN

enum kind { FLOAT, STALE, HISTOGRAM };
struct row {
    const char *labels;
    wall_ms t;
    bool ends;
    enum kind kind;
};

static struct labels labels_of(struct arena *a, const char *text)
{
    struct label *v = arena_alloc_array(a, strlen(text), sizeof *v);
    size_t n = 0;
    for (struct str rest = str_c(text), pair; rest.n && str_split(&rest, ',', &pair); n++) {
        str_split(&pair, '=', &v[n].name);
        v[n].value = pair;
    }
    return labels_normalize(v, n);
}

static bool is_marked(struct storage *st, struct arena *a, struct labels ls)
{
    struct err err = { 0 };
    struct matcher name = { .op = MATCH_EQ, .name = ls.v[0].name, .value = ls.v[0].value };
    struct columns c = { 0 };
    struct querier *q;
    struct series_set *set;
    assert_true(storage_querier(st, a, NOW, NOW, &q, &err));
    assert_true(querier_select(q, &(struct matchers){ &name, 1 }, NULL, &set, &err));
    for (struct series *s; series_set_next(set, &s, &err) && s;)
        assert_true(!labels_eq(s->labels, ls) || series_read(s, NOW, NOW, &c, &err));
    bool marked = c.n && is_stale_nan(c.v[0]);
    columns_deinit(&c);
    querier_close(q);
    return marked;
}

/* Stores one sample per row and runs restart_staleness_mark() at NOW for the target with the labels
 * OWN. Exactly the rows with `ends` must then have a staleness marker. */
static void check(bool honor_labels, const struct row *rows)
{
    struct err err = { 0 };
    struct arena a;
    struct appender *batch;
    struct storage *st = memory_storage_new();
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_appender(st, NULL, &batch, &err));
    for (const struct row *r = rows; r->labels; r++) {
        struct labels ls = labels_of(&a, r->labels);
        series_ref ref = 0;
        assert_int_equal(
            APPEND_OK,
            r->kind == HISTOGRAM
                ? append_histogram(batch, &ref, &ls, r->t, NULL, &(struct float_histogram){ 0 })
                : append_sample(batch, &ref, &ls, r->t, r->kind == STALE ? stale_nan() : 1));
    }
    assert_true(append_commit(batch, &err));
    const struct scrape_config config = { .honor_labels = honor_labels };
    restart_staleness_mark(
        st, &(struct scrape_append_rules){ .config = &config, .target = labels_of(&a, &OWN[1]) },
        STARTED, NOW);
    for (const struct row *r = rows; r->labels; r++) {
        if (is_marked(st, &a, labels_of(&a, r->labels)) != r->ends)
            fail_msg("%s: %s", r->labels, r->ends ? "not marked" : "marked");
    }
    memory_storage_free(st);
    arena_deinit(&a);
}
#define ROW(text, ...)    { .labels = text, .t = __VA_ARGS__ }
#define CHECK(honor, ...) check(honor, (const struct row[]){ __VA_ARGS__, { 0 } })

/* LAST is the last scrape before the restart, and NOW is the first one after it. A series is marked
 * (.ends) only if it has the target's labels (OWN) and its newest sample is at LAST and not
 * stale. */
static void restart_marks_only_series_missing_since_last_scrape_stale(void **state)
{
    (void)state;
    CHECK(/*honor_labels=*/false, ROW(UP, LAST - 1000), ROW(UP, LAST), ROW(UP, NOW),
          ROW("__name__=gone,k=1" OWN, LAST, .ends = true),
          ROW("__name__=histogram" OWN, LAST, .ends = true, .kind = HISTOGRAM),
          ROW("__name__=stays" OWN, LAST), ROW("__name__=stays" OWN, NOW),
          ROW("__name__=turns" OWN, LAST), ROW("__name__=turns" OWN, NOW, .kind = HISTOGRAM),
          ROW("__name__=ahead" OWN, LAST), ROW("__name__=ahead" OWN, NOW + 1),
          ROW("__name__=ended" OWN, LAST, .kind = STALE), ROW("__name__=earlier" OWN, LAST - 1),
          ROW("__name__=later" OWN, LAST + 1), ROW("__name__=gone,instance=i,job=j,zone=b", LAST));
}

/* The target is instance=i, job=j, zone=a. With honor_labels, its series can have another zone, so
 * only the job and the instance decide whether a series is marked (.ends). */
static void restart_staleness_with_honor_labels_uses_job_and_instance(void **state)
{
    (void)state;
    CHECK(/*honor_labels=*/true, ROW(UP, LAST), ROW(UP, NOW),
          ROW("__name__=m,instance=i,job=j,zone=b", LAST, .ends = true),
          ROW("__name__=m,instance=other,job=j,zone=a", LAST),
          ROW("__name__=m,instance=i,job=other,zone=a", LAST));
}

static void restart_staleness_needs_a_scrape_in_last_five_minutes(void **state)
{
    (void)state;

    /* Series m is marked (.ends) only if `up` has a sample from before the process started. */
    CHECK(/*honor_labels=*/false, ROW(UP, NOW), ROW("__name__=m" OWN, LAST));
    CHECK(/*honor_labels=*/false, ROW(UP, STARTED), ROW("__name__=m" OWN, STARTED));
    CHECK(/*honor_labels=*/false, ROW(UP, STARTED - 1),
          ROW("__name__=m" OWN, STARTED - 1, .ends = true));

    /* That sample may be at most five minutes old. */
    CHECK(/*honor_labels=*/false, ROW(UP, NOW - 300000),
          ROW("__name__=m" OWN, NOW - 300000, .ends = true));
    CHECK(/*honor_labels=*/false, ROW(UP, NOW - 300001), ROW("__name__=m" OWN, NOW - 300001));
}

/* A second target has the same labels plus k=1. Its series must not be marked, whether it was
 * scraped at the same time or 1 ms later. */
static void restart_does_not_mark_series_of_similar_target_stale(void **state)
{
    (void)state;
    CHECK(/*honor_labels=*/false, ROW(UP, LAST), ROW(UP ",k=1", LAST),
          ROW("__name__=m,k=1" OWN, LAST));
    CHECK(/*honor_labels=*/false, ROW(UP, LAST), ROW(UP ",k=1", LAST + 1),
          ROW("__name__=m,k=1" OWN, LAST + 1), ROW("__name__=m" OWN, LAST, .ends = true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(restart_marks_only_series_missing_since_last_scrape_stale),
        cmocka_unit_test(restart_staleness_with_honor_labels_uses_job_and_instance),
        cmocka_unit_test(restart_staleness_needs_a_scrape_in_last_five_minutes),
        cmocka_unit_test(restart_does_not_mark_series_of_similar_target_stale),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
