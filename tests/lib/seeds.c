/* Implements seeds.h. Each job runs in its own process. If a job crashes, its remaining seeds count
 * as failed. */
#include "lib/seeds.h"

#include "base/num.h"

#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

struct work {
    const char *program;
    bool (*simulate)(uint64_t seed, bool verbose);
    uint64_t first, seeds, failures_max;
};
struct counts {
    uint64_t passed, failed;
};

static struct counts run_share(const struct work *w, uint64_t at, uint64_t step)
{
    struct counts c = { 0 };
    for (uint64_t i = at; i < w->seeds && c.failed < w->failures_max; i += step) {
        if (w->simulate(w->first + i, w->seeds == 1)) {
            c.passed++;
            continue;
        }
        printf("replay: %s --seed 0x%llx\n", w->program, (unsigned long long)(w->first + i));
        fflush(stdout);
        c.failed++;
    }
    return c;
}

static struct counts run_jobs(const struct work *w, uint64_t jobs)
{
    struct counts all = { 0 };
    int ends[2];
    if (jobs <= 1 || pipe(ends) != 0)
        return run_share(w, 0, 1);
    fflush(stdout);
    for (uint64_t j = 0; j < jobs; j++) {
        if (fork() != 0)
            continue;
        struct counts c = run_share(w, j, jobs);
        fflush(stdout);
        _exit(write(ends[1], &c, sizeof c) == (ssize_t)sizeof c ? 0 : 1);
    }
    close(ends[1]);
    struct counts c;
    while (read(ends[0], &c, sizeof c) == (ssize_t)sizeof c) {
        all.passed += c.passed;
        all.failed += c.failed;
    }
    close(ends[0]);
    int status;
    while (wait(&status) > 0)
        all.failed += status != 0;
    return all;
}

int seeds_main(int argc, char **argv, const char *program, uint64_t seeds,
               bool (*simulate)(uint64_t seed, bool verbose))
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    struct work w = { program, simulate, 1, seeds, 10 };
    uint64_t jobs = cpus > 1 ? (uint64_t)cpus : 1;
    bool one = false;
    for (int i = 1; i < argc; i += 2) {
        struct str flag = str_c(argv[i]);
        uint64_t *value = str_eq(flag, STR("--seeds"))          ? &w.seeds
                          : str_eq(flag, STR("--seed"))         ? &w.first
                          : str_eq(flag, STR("--first-seed"))   ? &w.first
                          : str_eq(flag, STR("--max-failures")) ? &w.failures_max
                          : str_eq(flag, STR("--jobs"))         ? &jobs
                                                                : NULL;
        if (!value || i + 1 == argc || !num_parse_u64(str_c(argv[i + 1]), 0, value)) {
            (void)fprintf(stderr,
                          "usage: %s [--seeds N] [--first-seed S] [--jobs J] [--max-failures N]\n"
                          "       %s --seed S\n",
                          program, program);
            return 2;
        }
        one = one || str_eq(flag, STR("--seed"));
    }
    if (one && argc == 3)
        w.seeds = 1;
    printf("seed=0x%llx\n", (unsigned long long)w.first);
    struct counts c = run_jobs(&w, w.seeds == 1 ? 1 : jobs);
    printf("%llu passed, %llu failed\n", (unsigned long long)c.passed,
           (unsigned long long)c.failed);
    return c.failed || c.passed == 0 ? 1 : 0;
}
