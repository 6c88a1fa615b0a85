/* Runs the scheduler against simulated senders. The expectations are those of a user: healthy
 * attempts are delivered, pages do not wait for other teams, and memory stays within its limit. */
#include "server/sender/scheduler.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/rng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { MIB = 1 << 20, STEP_MS = 50, ATTEMPTS_MAX = 400, SEEDS = 30, HOUR_MS = 3600 * 1000 };

struct attempt {
    struct task task;
    int64_t due_ms; /* When it is submitted. */
    int64_t render_ms, response_ms;
    bool crashes; /* The response crashes its sender. */

    bool is_queued;
    int64_t stage_ends_ms, delivered_ms, begun_count, failed_count;
};

struct simulation {
    struct scheduler scheduler;
    struct attempt attempts[ATTEMPTS_MAX];
    size_t count;
    mono_ms now;
    int64_t other_bytes, peak_bytes;
};

/* Creates a simulation with a memory limit of 100 MiB, of which other_mib are already in use. */
static struct simulation *simulation_new(int64_t other_mib)
{
    struct simulation *sim = MEM_NEW(struct simulation);
    scheduler_init(&sim->scheduler, (struct memory_usage){ .limit_bytes = 100 * MIB });
    sim->scheduler.process_bytes = 8 * MIB;
    sim->other_bytes = other_mib * MIB;
    return sim;
}

static void simulation_free(struct simulation *sim)
{
    for (size_t i = 0; i < sim->count; i++)
        if (sim->attempts[i].is_queued)
            scheduler_remove(&sim->scheduler, &sim->attempts[i].task);
    scheduler_deinit(&sim->scheduler);
    mem_free(sim);
}

static struct attempt *add_attempt(struct simulation *sim, uint64_t integration,
                                   struct attempt attempt)
{
    attempt.task.integration = integration;
    attempt.task.delivery = 1000 + sim->count;
    sim->attempts[sim->count] = attempt;
    return &sim->attempts[sim->count++];
}

/* Repeats the attempts of a failed process, with a backoff for those that count as failed. */
static void repeat_attempts(struct simulation *sim, enum lane lane)
{
    struct scheduler_process *process = &sim->scheduler.processes[lane];
    process->exists = false;
    while (!TAILQ_EMPTY(&process->tasks)) {
        struct attempt *attempt = container_of(TAILQ_FIRST(&process->tasks), struct attempt, task);
        scheduler_remove(&sim->scheduler, &attempt->task);
        attempt->is_queued = false;
        attempt->failed_count += attempt->task.has_failed;
        if (attempt->task.has_failed)
            attempt->due_ms = sim->now.ms + 500 * attempt->failed_count;
    }
}

/* Advances a sender, which renders one attempt at a time. Returns the memory of its attempts. */
static int64_t step_sender(struct simulation *sim, enum lane lane)
{
    struct scheduler *scheduler = &sim->scheduler;
    int64_t bytes = 0;
    for (struct task *next, *task = TAILQ_FIRST(&scheduler->processes[lane].tasks); task;
         task = next) {
        struct attempt *attempt = container_of(task, struct attempt, task);
        next = TAILQ_NEXT(task, link);
        if (task->stage == TASK_ASSIGNED) {
            scheduler_record_progress(scheduler, task, TASK_BEGUN, 0);
            attempt->begun_count++;
            attempt->stage_ends_ms = sim->now.ms + attempt->render_ms;
        }

        const bool stage_has_ended = sim->now.ms >= attempt->stage_ends_ms;
        if (task->stage == TASK_BEGUN && !stage_has_ended)
            break;
        bytes += task->render_bytes + 80000;
        if (task->stage == TASK_BEGUN) {
            scheduler_record_progress(scheduler, task, TASK_CONNECTED,
                                      50 + attempt->render_ms * 1000);
            attempt->stage_ends_ms = sim->now.ms + attempt->response_ms;
        } else if (stage_has_ended && attempt->crashes) {
            scheduler_record_failure(scheduler, sim->now, lane);
            repeat_attempts(sim, lane);
            return 0;
        } else if (stage_has_ended) {
            scheduler_record_success(scheduler, task);
            scheduler_remove(scheduler, task);
            attempt->is_queued = false;
            attempt->delivered_ms = sim->now.ms;
        }
    }
    return bytes;
}

static void run_until(struct simulation *sim, int64_t end_ms)
{
    for (; sim->now.ms < end_ms; sim->now.ms += STEP_MS) {
        int64_t bytes = sim->other_bytes;
        for (enum lane lane = 0; lane < LANES; lane++)
            bytes += step_sender(sim, lane);
        sim->peak_bytes = max_i64(sim->peak_bytes, bytes);
        scheduler_set_memory(&sim->scheduler,
                             (struct memory_usage){ 100 * MIB, .used_bytes = (uint64_t)bytes });

        for (struct attempt *a = sim->attempts; a < sim->attempts + sim->count; a++) {
            if (a->is_queued || a->delivered_ms || sim->now.ms < a->due_ms)
                continue;
            scheduler_add(&sim->scheduler, sim->now, &a->task);
            a->is_queued = true;
        }
        while (scheduler_next(&sim->scheduler, sim->now))
            scheduler_check(&sim->scheduler);
    }
}

/* One or two of 100 random attempts always crash their sender. All others must be delivered within
 * 90% of the memory limit. With every third seed, there is no memory for a second sender
 * process. */
static void healthy_attempts_are_delivered_beside_crashes(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        const bool has_room = seed % 3 != 0;
        struct simulation *sim = simulation_new(has_room ? 20 : 80);
        for (size_t i = 0; i < 100; i++) {
            struct attempt *attempt =
                add_attempt(sim, rng_below(&rng, 10), (struct attempt){ .crashes = i <= seed % 2 });
            attempt->due_ms = (int64_t)rng_below(&rng, 5000);
            attempt->response_ms = (int64_t)rng_below(&rng, 5000);
            attempt->task.render_bytes = INT64_C(1) << rng_below(&rng, 22);
        }
        const struct attempt *late =
            add_attempt(sim, 10, (struct attempt){ .due_ms = 200000, .response_ms = 20000 });

        run_until(sim, 300000); /* The default group_interval. */

        for (const struct attempt *a = sim->attempts; a < sim->attempts + sim->count; a++)
            if (a->crashes ? a->failed_count == 0 : a->delivered_ms == 0)
                fail_msg("seed %d: attempt %td has no result", (int)seed, a - sim->attempts);

        /* If there is only one process, each cause can interrupt it once. */
        assert_in_range(late->begun_count, 1, has_room ? 1 : 2 + seed % 2);
        assert_true(has_room || !sim->scheduler.processes[LANE_REPEATED].exists);
        assert_in_range(sim->peak_bytes, 0, 90 * MIB);
        simulation_free(sim);
    }
}

/* 200 updates need 10 s of rendering. A first notification that arrives after 1 s must be delivered
 * within a second, long before the last update, page[-1]. */
static void first_notification_passes_waiting_updates(void **state)
{
    (void)state;
    struct simulation *sim = simulation_new(/*other_mib=*/10);
    for (uint64_t i = 0; i < 200; i++)
        add_attempt(sim, i % 100, (struct attempt){ .render_ms = 50 });
    const struct attempt *page =
        add_attempt(sim, 0, (struct attempt){ .due_ms = 1000, .task.is_first = true });

    run_until(sim, 60000);

    assert_in_range(page->delivered_ms, 1000, 2000);
    assert_in_range(page[-1].delivered_ms, 9000, 30000);
    simulation_free(sim);
}

/* The 300 new groups of a storm need 15 s of rendering. */
static void page_about_another_alert_passes_the_first_notifications_of_a_storm(void **)
{
    struct simulation *sim = simulation_new(/*other_mib=*/10);
    for (uint64_t i = 0; i < 300; i++)
        add_attempt(sim, i % 100,
                    (struct attempt){ .render_ms = 50, .task = { .is_first = true, .topic = 1 } });
    const struct attempt *page = add_attempt(
        sim, 0, (struct attempt){ .due_ms = 1000, .task = { .is_first = true, .topic = 2 } });

    run_until(sim, 60000);

    assert_in_range(page->delivered_ms, 1000, 1300);
    assert_in_range(page[-1].delivered_ms, 10000, 40000);
    simulation_free(sim);
}

/* 20 integrations have 60 attempts that each render for 1 s. A page of another integration waits
 * for at most one of them. A later burst of 100 pages, which ends with page[-1], takes at most 6
 * s. */
static void page_waits_for_one_slow_rendering(void **state)
{
    (void)state;
    struct simulation *sim = simulation_new(/*other_mib=*/10);
    for (uint64_t i = 0; i < 60; i++)
        add_attempt(sim, i % 20,
                    (struct attempt){ .render_ms = 1000, .task.render_bytes = MIB / 2 });
    for (int i = 0; i < 100; i++)
        add_attempt(sim, 99, (struct attempt){ .due_ms = 25000 });
    const struct attempt *page = add_attempt(sim, 99, (struct attempt){ .due_ms = 2500 });

    run_until(sim, 60000);

    assert_in_range(page->delivered_ms, 2500, 3700);
    assert_in_range(page[-1].delivered_ms, 25000, 31000);
    simulation_free(sim);
}

/* With 60 of 100 MiB in use, 390 attempts that get no response must not raise the usage above 75
 * MiB. A page of another integration is then delivered even after other usage has grown. */
static void receiver_that_hangs_leaves_memory_for_a_page(void **state)
{
    (void)state;
    struct simulation *sim = simulation_new(/*other_mib=*/60);
    for (uint64_t i = 0; i < 390; i++)
        add_attempt(sim, i % 5,
                    (struct attempt){ .response_ms = HOUR_MS, .task.render_bytes = 50000 });
    run_until(sim, 10000);
    assert_in_range(sim->peak_bytes, 65 * MIB, 75 * MIB);

    sim->other_bytes += 17 * MIB;
    const struct attempt *page = add_attempt(sim, 99, (struct attempt){ 0 });
    run_until(sim, 10500);

    assert_true(page->delivered_ms);
    simulation_free(sim);
}

static void new_page_passes_the_stalled_pages_of_its_own_receiver(void **state)
{
    (void)state;
    struct simulation *sim = simulation_new(/*other_mib=*/60);
    for (int i = 0; i < 390; i++)
        add_attempt(sim, 0,
                    (struct attempt){ .response_ms = HOUR_MS,
                                      .task = { .render_bytes = 50000, .is_first = true } });
    const struct attempt *page =
        add_attempt(sim, 0, (struct attempt){ .due_ms = 10000, .task.is_first = true });

    run_until(sim, 10500);

    assert_true(page->delivered_ms);
    simulation_free(sim);
}

/* With 50 MiB free, a stream of 12 MiB attempts leaves no room for one of 40 MiB. A later small
 * attempt must not wait behind the large one, which must still be delivered. */
static void large_attempt_is_passed_but_not_starved(void **state)
{
    (void)state;
    struct simulation *sim = simulation_new(/*other_mib=*/50);
    for (uint64_t i = 0; i < 300; i++)
        add_attempt(sim, i % 3,
                    (struct attempt){ .response_ms = 3000 + 70 * (int64_t)i,
                                      .task.render_bytes = 12 * MIB });
    const struct attempt *large =
        add_attempt(sim, 9, (struct attempt){ .due_ms = 1000, .task.render_bytes = 40 * MIB });
    const struct attempt *small = add_attempt(sim, 9, (struct attempt){ .due_ms = 1500 });

    run_until(sim, 20000);

    assert_in_range(small->delivered_ms, 1500, 2000);
    assert_in_range(large->delivered_ms, 3000, 20000);
    simulation_free(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(healthy_attempts_are_delivered_beside_crashes),
        cmocka_unit_test(first_notification_passes_waiting_updates),
        cmocka_unit_test(page_about_another_alert_passes_the_first_notifications_of_a_storm),
        cmocka_unit_test(page_waits_for_one_slow_rendering),
        cmocka_unit_test(receiver_that_hangs_leaves_memory_for_a_page),
        cmocka_unit_test(new_page_passes_the_stalled_pages_of_its_own_receiver),
        cmocka_unit_test(large_attempt_is_passed_but_not_starved),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
