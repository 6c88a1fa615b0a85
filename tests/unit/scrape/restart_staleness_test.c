/* Tests which series get a staleness marker after a restart, and when. */
#include "scrape/restart_staleness.h"

#include "model/storage/memory.h"
#include "model/storage/newest.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { NOW = 1000000, STARTED = NOW - 1000, LAST = NOW - 20000 };
enum { INTERVAL_MS = 15000, TIMEOUT_MS = 10000, LOOKBACK_MS = 300000 };
#define TARGET "instance=i,job=j,zone=a"
#define OWN    "," TARGET
#define UP     "__name__=up" OWN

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

/* One server, across its restarts. */
struct fixture {
    struct arena arena;
    struct storage *storage;
    struct scrape_stats stats;
    struct scrape_pools *pools;
    struct target *started; /* The target that was started last. */
    struct restart_staleness *staleness;
    struct scrape_config jobs[2]; /* They are named j and k. */
    struct buf list;              /* The targets of the previous process. */
};

static void on_start(void *arg, struct target *target, struct scrape_job *job)
{
    (void)job;
    ((struct fixture *)arg)->started = target;
}

static void on_stop(void *arg, struct target *target, bool mark_stale)
{
    (void)arg, (void)target, (void)mark_stale;
}

/* Replaces the process by one that has discovered nothing yet. */
static void restart(struct fixture *f)
{
    scrape_pools_free(f->pools);
    f->pools = scrape_pools_new(&(struct scrape_pools_options){
        .stats = &f->stats, .arg = f, .start = on_start, .stop = on_stop });
    struct scrape_job *jobs[] = { scrape_job_new(&f->jobs[0], NULL, NULL),
                                  scrape_job_new(&f->jobs[1], NULL, NULL) };
    scrape_pools_apply(f->pools, jobs, ARRAY_LEN(jobs));

    restart_staleness_free(f->staleness);
    f->staleness = restart_staleness_new(f->storage, STARTED, LOOKBACK_MS);
    restart_staleness_add_targets(f->staleness, buf_view(&f->list));
}

enum result { PARTIAL, COMPLETE };

/* Gives a job one target with these labels, or none for NULL, and returns that target. */
static struct target *discover(struct fixture *f, const char *job, enum result result,
                               const char *labels)
{
    struct labels address = labels_of(&f->arena, "__address__=host:1");
    const struct target_group *group = target_group_new(
        &(struct target_group){ .source = STR("0"),
                                .labels = labels_of(&f->arena, labels ? labels : "a=b"),
                                .targets = &address,
                                .targets_count = labels ? 1 : 0 });
    struct target_set *set = target_set_new(&group, 1);
    set->is_complete = result == COMPLETE;
    scrape_pools_update(f->pools, str_c(job), set);
    target_set_release(set);
    target_group_release(group);
    return f->started;
}

enum outcome { FAILED, SUCCEEDED };

/* Records a scrape as the scraper does. */
static void scrape(struct target *target, wall_ms time, enum outcome outcome)
{
    target->successes = outcome == SUCCEEDED ? target->successes + 1 : 0;
    target->stored_at = time;
}

static enum scrape_progress step(struct fixture *f, wall_ms now)
{
    return restart_staleness_step(f->staleness, f->pools, now);
}

/* Runs a first process, in which the given job lists TARGET. */
static void begin(struct fixture *f, const char *job)
{
    *f = (struct fixture){ .storage = memory_storage_new() };
    arena_init(&f->arena, ARENA_NO_LIMIT);
    metric_stats_init(scrape_metrics, scrape_metrics_count, &f->stats);
    for (size_t i = 0; i < ARRAY_LEN(f->jobs); i++)
        f->jobs[i] = (struct scrape_config){ .job_name = str_of(&"jk"[i], 1),
                                             .interval_ms = INTERVAL_MS,
                                             .timeout_ms = TIMEOUT_MS,
                                             .metrics_path = STR("/metrics"),
                                             .scheme = STR("http") };
    restart(f);
    discover(f, job, COMPLETE, TARGET);
    step(f, LAST);
    restart_staleness_encode_targets(f->staleness, &f->list);
}

static void end(struct fixture *f)
{
    restart_staleness_free(f->staleness);
    scrape_pools_free(f->pools);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &f->stats);
    memory_storage_free(f->storage);
    buf_deinit(&f->list);
    arena_deinit(&f->arena);
}

static void store(struct fixture *f, const char *series, wall_ms time, enum kind kind)
{
    struct err err = { 0 };
    struct appender *batch;
    struct labels labels = labels_of(&f->arena, series);
    series_ref ref = 0;
    assert_true(storage_appender(f->storage, NULL, &batch, &err));
    if (kind == HISTOGRAM)
        assert_int_equal(APPEND_OK, append_histogram(batch, &ref, &labels, time, NULL,
                                                     &(struct float_histogram){ 0 }));
    else
        assert_int_equal(
            APPEND_OK, append_sample(batch, &ref, &labels, time, kind == STALE ? stale_nan() : 1));
    assert_true(append_commit(batch, &err));
}

/* Runs a step, and returns the time of the marker that ends the series after the start, or 0. */
static wall_ms marker_after_step(struct fixture *f, wall_ms now, const char *text)
{
    step(f, now);

    struct err err = { 0 };
    const struct labels labels = labels_of(&f->arena, text);
    struct matcher name = { .op = MATCH_EQ, .name = labels.v[0].name, .value = labels.v[0].value };
    struct columns samples = { 0 };
    struct querier *querier;
    struct series_set *set;
    assert_true(storage_querier(f->storage, &f->arena, STARTED, 2 * NOW, &querier, &err));
    assert_true(querier_select(querier, &(struct matchers){ &name, 1 }, NULL, &set, &err));
    for (struct series *series; series_set_next(set, &series, &err) && series;)
        if (labels_eq(series->labels, labels))
            assert_true(series_read(series, STARTED, 2 * NOW, &samples, &err));

    const struct newest_samples newest = columns_newest(&samples);
    columns_deinit(&samples);
    querier_close(querier);
    return newest.is_live ? 0 : newest.last_at;
}

/* Stores one sample per row, restarts, and scrapes TARGET at NOW. Exactly the rows with `ends` must
 * then have a staleness marker. */
static void check(bool honor_labels, const struct row *rows)
{
    struct fixture f;
    begin(&f, "j");
    for (const struct row *row = rows; row->labels; row++)
        store(&f, row->labels, row->t, row->kind);
    f.jobs[0].honor_labels = honor_labels;
    restart(&f);
    store(&f, UP, NOW, FLOAT);
    scrape(discover(&f, "j", COMPLETE, TARGET), NOW, SUCCEEDED);

    for (const struct row *row = rows; row->labels; row++)
        if (marker_after_step(&f, NOW, row->labels) != (row->ends ? NOW : 0))
            fail_msg("%s: %s", row->labels, row->ends ? "not marked" : "marked");
    end(&f);
}
#define ROW(text, ...)    { .labels = text, .t = __VA_ARGS__ }
#define CHECK(honor, ...) check(honor, (const struct row[]){ __VA_ARGS__, { 0 } })

/* LAST is the last scrape before the restart, and NOW is the first one after it. A series is marked
 * (.ends) only if it has the target's labels (OWN) and its newest sample is at LAST and not
 * stale. */
static void restart_marks_only_series_missing_since_last_scrape_stale(void **state)
{
    (void)state;
    CHECK(/*honor_labels=*/false, ROW(UP, LAST - 1000), ROW(UP, LAST),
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
    CHECK(/*honor_labels=*/true, ROW(UP, LAST),
          ROW("__name__=m,instance=i,job=j,zone=b", LAST, .ends = true),
          ROW("__name__=m,instance=other,job=j,zone=a", LAST),
          ROW("__name__=m,instance=i,job=other,zone=a", LAST));
}

static void restart_staleness_needs_a_scrape_in_last_five_minutes(void **state)
{
    (void)state;

    /* Series m is marked (.ends) only if `up` has a sample from before the process started. */
    CHECK(/*honor_labels=*/false, ROW("__name__=m" OWN, LAST));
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

static void series_that_coincides_with_one_scrape_stays(void **state)
{
    (void)state;
    CHECK(/*honor_labels=*/false, ROW(UP, LAST - 1000), ROW(UP, LAST),
          ROW("__name__=pushed" OWN, LAST - 700), ROW("__name__=pushed" OWN, LAST));
}

static void listed_target_stays_until_it_is_scraped(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    discover(&f, "j", COMPLETE, TARGET);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    assert_int_equal(marker_after_step(&f, NOW + 60000, UP), 0);
    end(&f);
}

/* Job k never answers, but cannot list the target. */
static void gone_target_ends_when_its_discovery_is_complete(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    discover(&f, "j", PARTIAL, NULL);
    assert_int_equal(marker_after_step(&f, NOW + 180000, UP), 0);
    discover(&f, "j", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW + 180001, UP), NOW + 180001);
    end(&f);
}

static void gone_target_waits_for_job_that_relabels_job(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    struct relabel_rule rule = { .target_label = STR("job") };
    f.jobs[1].relabel = &rule;
    f.jobs[1].relabel_count = 1;
    restart(&f);
    discover(&f, "j", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), NOW);
    end(&f);
}

/* Such an `up` series was pushed or federated. */
static void target_that_was_never_listed_stays(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    buf_reset(&f.list);
    restart(&f);
    discover(&f, "j", COMPLETE, NULL);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    end(&f);
}

static void relabeled_target_ends_with_first_new_scrape(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    struct target *target = discover(&f, "j", COMPLETE, TARGET ",team=x");
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    assert_int_equal(marker_after_step(&f, NOW + 60000, UP), 0);
    scrape(target, NOW + 59000, SUCCEEDED);
    assert_int_equal(marker_after_step(&f, NOW + 61000, UP), NOW + 59000);
    end(&f);
}

/* Two targets have the same instance, and the first has gone. The second is new to this replica and
 * fails, but it has worked on a peer or here, so it has not just replaced the first one. */
static void gone_target_does_not_wait_for_a_failing_neighbour(void **state)
{
    (void)state;
    for (int is_from_peer = 0; is_from_peer < 2; is_from_peer++) {
        struct fixture f;
        begin(&f, "j");
        store(&f, UP, LAST, FLOAT);
        restart(&f);
        struct target *neighbour = discover(&f, "j", PARTIAL, TARGET ",path=b");
        if (is_from_peer) {
            restart_staleness_add_scrapes(f.staleness, labels_of(&f.arena, UP ",path=b"),
                                          (wall_ms[]){ LAST }, 1);
        } else {
            scrape(neighbour, NOW, SUCCEEDED);
            scrape(neighbour, NOW + INTERVAL_MS, SUCCEEDED);
            step(&f, NOW + INTERVAL_MS);
        }

        const wall_ms failed_at = NOW + 2 * INTERVAL_MS;
        scrape(neighbour, failed_at, FAILED);
        discover(&f, "j", COMPLETE, TARGET ",path=b");

        assert_int_equal(marker_after_step(&f, failed_at, UP), failed_at);
        end(&f);
    }
}

static void gone_target_waits_one_scrape_for_new_instances(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    discover(&f, "j", COMPLETE, "instance=renamed");
    const wall_ms due = NOW + INTERVAL_MS + TIMEOUT_MS;
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    assert_int_equal(marker_after_step(&f, due, UP), 0);
    assert_int_equal(marker_after_step(&f, due + 1, UP), due + 1);
    end(&f);
}

static void target_of_removed_job_waits_for_all_jobs(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    f.jobs[0].job_name = STR("renamed");
    restart(&f);
    discover(&f, "renamed", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), NOW);
    end(&f);
}

static void copied_series_ends_with_a_later_scrape(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    struct target *target = discover(&f, "j", COMPLETE, TARGET);
    scrape(target, NOW, SUCCEEDED);
    step(&f, NOW);

    const wall_ms copied_at = NOW + 7000;
    restart_staleness_add_scrapes(f.staleness, labels_of(&f.arena, UP), &copied_at, 1);
    store(&f, "__name__=m" OWN, copied_at, FLOAT);
    restart_staleness_add_targets(f.staleness, buf_view(&f.list));
    assert_int_equal(marker_after_step(&f, NOW + 8000, "__name__=m" OWN), 0);
    scrape(target, NOW + INTERVAL_MS, SUCCEEDED);
    assert_int_equal(marker_after_step(&f, NOW + 16000, "__name__=m" OWN), NOW + INTERVAL_MS);
    end(&f);
}

/* The disk is empty, and the peer's clock is ahead. */
static void gone_target_of_peer_ends_after_its_last_sample(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    restart(&f);
    discover(&f, "j", COMPLETE, NULL);
    const wall_ms copied_at = NOW + 2000;
    restart_staleness_add_scrapes(f.staleness, labels_of(&f.arena, UP), &copied_at, 1);
    store(&f, UP, copied_at, FLOAT);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    restart_staleness_add_targets(f.staleness, buf_view(&f.list));
    assert_int_equal(marker_after_step(&f, NOW, UP), copied_at + 1);
    end(&f);
}

static void target_leaves_the_list_after_the_lookback_period(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    for (int64_t excess_ms = 0; excess_ms <= 1; excess_ms++) {
        step(&f, LAST + LOOKBACK_MS + excess_ms);
        buf_reset(&f.list);
        restart_staleness_encode_targets(f.staleness, &f.list);
        assert_int_equal(f.list.n, excess_ms ? 0 : 16);
    }
    end(&f);
}

static void scraping_settles_two_intervals_after_discovery(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    restart(&f);
    discover(&f, "j", COMPLETE, NULL);
    assert_int_equal(step(&f, NOW - 1), SCRAPE_DISCOVERING);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(step(&f, NOW), SCRAPE_DISCOVERED);
    assert_int_equal(step(&f, NOW + 2 * INTERVAL_MS), SCRAPE_DISCOVERED);
    assert_int_equal(step(&f, NOW + 2 * INTERVAL_MS + 1), SCRAPE_SETTLED);
    end(&f);
}

/* The restart brings back a label that was removed a minute earlier. */
static void rolled_back_target_ends_with_first_new_scrape(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    store(&f, UP ",team=x", LAST - 70000, FLOAT);
    store(&f, UP ",team=x", LAST - 60000, STALE);
    restart(&f);
    struct target *target = discover(&f, "j", COMPLETE, TARGET ",team=x");
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    scrape(target, NOW + 5000, SUCCEEDED);
    assert_int_equal(marker_after_step(&f, NOW + 6000, UP), NOW + 5000);
    end(&f);
}

static void target_moved_to_other_job_ends_with_first_new_scrape(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "j");
    store(&f, UP, LAST, FLOAT);
    restart(&f);
    discover(&f, "j", COMPLETE, NULL);
    struct target *target = discover(&f, "k", COMPLETE, "instance=i");
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    scrape(target, NOW + 5000, SUCCEEDED);
    assert_int_equal(marker_after_step(&f, NOW + 6000, UP), NOW + 5000);
    end(&f);
}

static void target_with_discovered_job_label_waits_for_all_jobs(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f, "k");
    store(&f, UP, LAST, FLOAT);
    f.jobs[0].job_name = STR("other");
    restart(&f);
    discover(&f, "k", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), 0);
    discover(&f, "other", COMPLETE, NULL);
    assert_int_equal(marker_after_step(&f, NOW, UP), NOW);
    end(&f);
}

enum { TWO_MINUTES_LATER = STARTED + 120000 };

/* Restarts a server that has scraped the series m from TARGET. Returns the target that it then
 * discovers, which has the given labels. */
static struct target *restart_with_target(struct fixture *f, const char *labels)
{
    begin(f, "j");
    store(f, UP, LAST, FLOAT);
    store(f, "__name__=m" OWN, LAST, FLOAT);
    restart(f);
    discover(f, "k", COMPLETE, NULL);
    struct target *target = discover(f, "j", COMPLETE, labels);
    step(f, STARTED);
    return target;
}

static void failed_scrape_ends_series_only_after_two_minutes(void **state)
{
    (void)state;
    const char *const targets[] = { TARGET, TARGET ",team=x" };
    for (size_t i = 0; i < ARRAY_LEN(targets); i++) {
        struct fixture f;
        struct target *target = restart_with_target(&f, targets[i]);
        scrape(target, TWO_MINUTES_LATER - 1, FAILED);
        assert_int_equal(marker_after_step(&f, TWO_MINUTES_LATER + 5000, "__name__=m" OWN), 0);
        assert_int_equal(step(&f, TWO_MINUTES_LATER + 5000), SCRAPE_FAILING);

        const wall_ms later = TWO_MINUTES_LATER + INTERVAL_MS;
        scrape(target, later, FAILED);
        assert_int_equal(marker_after_step(&f, later, "__name__=m" OWN), later);
        assert_int_equal(step(&f, later), SCRAPE_SETTLED);
        end(&f);
    }
}

static void successful_scrape_after_a_failure_ends_missing_series(void **state)
{
    (void)state;
    struct fixture f;
    struct target *target = restart_with_target(&f, TARGET);
    scrape(target, NOW, FAILED);
    assert_int_equal(marker_after_step(&f, NOW, "__name__=m" OWN), 0);
    scrape(target, NOW + INTERVAL_MS, SUCCEEDED);
    assert_int_equal(marker_after_step(&f, NOW + INTERVAL_MS, "__name__=m" OWN), NOW + INTERVAL_MS);
    end(&f);
}

/* A rate needs two samples within its range. */
static void scraping_settles_after_two_successes_in_a_row(void **state)
{
    (void)state;
    static const struct {
        enum outcome outcome;
        enum scrape_progress progress;
    } scrapes[] = {
        { SUCCEEDED, SCRAPE_DISCOVERED }, { FAILED, SCRAPE_FAILING }, { SUCCEEDED, SCRAPE_FAILING },
        { SUCCEEDED, SCRAPE_SETTLED },    { FAILED, SCRAPE_SETTLED },
    };
    struct fixture f;
    struct target *target = restart_with_target(&f, TARGET);

    /* Two intervals of the job have passed, but the target has a longer one. */
    wall_ms now = NOW + 2 * INTERVAL_MS;
    assert_int_equal(step(&f, now), SCRAPE_DISCOVERED);
    for (size_t i = 0; i < ARRAY_LEN(scrapes); i++, now += INTERVAL_MS) {
        scrape(target, now, scrapes[i].outcome);
        assert_int_equal(step(&f, now), scrapes[i].progress);
    }
    end(&f);
}

static void new_target_after_first_discovery_delays_nothing(void **state)
{
    (void)state;
    struct fixture f;
    restart_with_target(&f, NULL);
    scrape(discover(&f, "j", COMPLETE, "instance=new"), NOW, FAILED);
    assert_int_equal(step(&f, NOW + 2 * INTERVAL_MS), SCRAPE_SETTLED);
    end(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_scrape_ends_series_only_after_two_minutes),
        cmocka_unit_test(successful_scrape_after_a_failure_ends_missing_series),
        cmocka_unit_test(scraping_settles_after_two_successes_in_a_row),
        cmocka_unit_test(new_target_after_first_discovery_delays_nothing),
        cmocka_unit_test(target_with_discovered_job_label_waits_for_all_jobs),
        cmocka_unit_test(target_moved_to_other_job_ends_with_first_new_scrape),
        cmocka_unit_test(rolled_back_target_ends_with_first_new_scrape),
        cmocka_unit_test(scraping_settles_two_intervals_after_discovery),
        cmocka_unit_test(target_leaves_the_list_after_the_lookback_period),
        cmocka_unit_test(gone_target_of_peer_ends_after_its_last_sample),
        cmocka_unit_test(copied_series_ends_with_a_later_scrape),
        cmocka_unit_test(target_of_removed_job_waits_for_all_jobs),
        cmocka_unit_test(gone_target_does_not_wait_for_a_failing_neighbour),
        cmocka_unit_test(gone_target_waits_one_scrape_for_new_instances),
        cmocka_unit_test(relabeled_target_ends_with_first_new_scrape),
        cmocka_unit_test(target_that_was_never_listed_stays),
        cmocka_unit_test(gone_target_waits_for_job_that_relabels_job),
        cmocka_unit_test(gone_target_ends_when_its_discovery_is_complete),
        cmocka_unit_test(listed_target_stays_until_it_is_scraped),
        cmocka_unit_test(series_that_coincides_with_one_scrape_stays),
        cmocka_unit_test(restart_marks_only_series_missing_since_last_scrape_stale),
        cmocka_unit_test(restart_staleness_with_honor_labels_uses_job_and_instance),
        cmocka_unit_test(restart_staleness_needs_a_scrape_in_last_five_minutes),
        cmocka_unit_test(restart_does_not_mark_series_of_similar_target_stale),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
