/* Implements seeds.h. Each job runs in its own process. A job that crashes counts as one
 * failure, and the results of its other seeds are not counted. */
#include "lib/seeds.h"

#include "base/num.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

struct work {
    const char *program;
    bool (*simulate)(uint64_t seed, bool verbose);
    uint64_t first_seed, seeds, failures_max;
};
struct counts {
    uint64_t passed, failed;
};

/* The line that tells the user how to repeat the current seed. */
static char replay_line[128];

/* Names the seed of a failed assertion. abort() ends the process when this handler returns. */
static void on_abort(int signal_number)
{
    const ssize_t written = write(STDOUT_FILENO, replay_line, strlen(replay_line));
    (void)written;
    (void)signal_number;
}

/* Runs the seeds of one job, which are every jobs-th one. */
static struct counts run_share(const struct work *work, uint64_t job, uint64_t jobs)
{
    const bool verbose = work->seeds == 1;
    struct counts counts = { 0 };
    for (uint64_t i = job; i < work->seeds && counts.failed < work->failures_max; i += jobs) {
        const uint64_t seed = work->first_seed + i;
        (void)snprintf(replay_line, sizeof replay_line, "replay: %s --seed 0x%llx\n", work->program,
                       (unsigned long long)seed);
        if (work->simulate(seed, verbose)) {
            counts.passed++;
        } else {
            counts.failed++;
            printf("%s", replay_line);
        }
    }
    return counts;
}

/* Forks a process for each job, and adds up the counts that they write to a pipe. */
static struct counts run_jobs(const struct work *work, uint64_t jobs)
{
    struct counts total = { 0 };
    int pipe_fds[2];
    if (jobs <= 1 || pipe(pipe_fds) != 0)
        return run_share(work, /*job=*/0, /*jobs=*/1);

    fflush(stdout);
    for (uint64_t job = 0; job < jobs; job++) {
        if (fork() != 0)
            continue;
        struct counts counts = run_share(work, job, jobs);
        fflush(stdout);
        _exit(write(pipe_fds[1], &counts, sizeof counts) == (ssize_t)sizeof counts ? 0 : 1);
    }

    close(pipe_fds[1]);
    struct counts counts;
    while (read(pipe_fds[0], &counts, sizeof counts) == (ssize_t)sizeof counts) {
        total.passed += counts.passed;
        total.failed += counts.failed;
    }

    close(pipe_fds[0]);
    int status;
    while (wait(&status) > 0)
        if (status != 0)
            total.failed++;
    return total;
}

/* Parses the command line, calls simulate() for each seed, and returns the exit status. By default,
 * the seeds 1 to `seeds` run in one process for each CPU. */
int seeds_main(int argc, char **argv, const char *program, uint64_t seeds,
               bool (*simulate)(uint64_t seed, bool verbose))
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    struct work work = { .program = program,
                         .simulate = simulate,
                         .first_seed = 1,
                         .seeds = seeds,
                         .failures_max = 10 };
    uint64_t jobs = cpus > 1 ? (uint64_t)cpus : 1;

    for (int i = 1; i < argc; i += 2) {
        struct str flag = str_c(argv[i]);
        uint64_t *value = NULL;
        if (str_eq(flag, STR("--seeds")))
            value = &work.seeds;
        else if (str_eq(flag, STR("--seed")) || str_eq(flag, STR("--first-seed")))
            value = &work.first_seed;
        else if (str_eq(flag, STR("--max-failures")))
            value = &work.failures_max;
        else if (str_eq(flag, STR("--jobs")))
            value = &jobs;
        if (!value || i + 1 == argc || !num_parse_u64(str_c(argv[i + 1]), 0, value)) {
            (void)fprintf(stderr,
                          "usage: %s [--seeds N] [--first-seed S] [--jobs J] [--max-failures N]\n"
                          "       %s --seed S\n",
                          program, program);
            return 2;
        }
    }

    const bool replays_one_seed = argc == 3 && str_eq(str_c(argv[1]), STR("--seed"));
    if (replays_one_seed)
        work.seeds = 1;

    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* A crash must not discard the end of a trace. */
    (void)signal(SIGABRT, on_abort);
    printf("seed=0x%llx\n", (unsigned long long)work.first_seed);
    struct counts counts = run_jobs(&work, work.seeds == 1 ? 1 : jobs);
    printf("%llu passed, %llu failed\n", (unsigned long long)counts.passed,
           (unsigned long long)counts.failed);
    return counts.failed || counts.passed == 0 ? 1 : 0;
}
