/* Measures one compactor run on a bucket of two-hour blocks, created in the current directory with
 * a sample every 15 s.
 *
 *      bench_compaction [SERIES [DAYS]]
 *
 * With more days, the time grows but the memory should not. */
#include "base/log.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "lib/block_fixture.h"
#include "longterm/compact/compactor.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define HOUR_MS  INT64_C(3600000)
#define START_MS INT64_C(1740787200000)

static wall_ms now(void)
{
    return START_MS + 1000 * 24 * HOUR_MS;
}

static int fail(const struct err *err)
{
    fprintf(stderr, "%s\n", err->text);
    return 1;
}

static int fill(struct bucket *b, int64_t series, int64_t days)
{
    struct label label = { STR("server"), STR("a") };
    struct rng rng;
    struct err err;
    rng_seed(&rng, 1);
    for (int64_t i = 0; i <= 12 * days; i++) { /* One extra block completes the last window. */
        const struct given_block g = { .labels = { &label, 1 },
                                       .mint = START_MS + 2 * i * HOUR_MS,
                                       .maxt = START_MS + 2 * (i + 1) * HOUR_MS,
                                       .step_ms = 15000,
                                       .series = (size_t)series,
                                       .value = (double)i };
        const struct ulid u = ulid_new(g.maxt, &rng);
        if (!give_block(b, fs_posix(), &u, &g, &err))
            return fail(&err);
    }
    return 0;
}

static int compact(struct bucket *b)
{
    const struct compactor_options o = { .bucket = b,
                                         .fs = fs_posix(),
                                         .dir = STR("work"),
                                         .now = now,
                                         .seed = 2,
                                         .downsamples = true,
                                         .level_max = 4,
                                         .delete_delay_ms = 48 * HOUR_MS,
                                         .filter = { .mint = INT64_MIN, .maxt = INT64_MAX } };
    struct compactor *c = compactor_new(&o);
    struct err err = { 0 };
    bool ok = compactor_round(c, &err);
    compactor_free(c);
    return ok ? 0 : fail(&err);
}

/* Runs a phase in a child process, so that its resource usage can be measured separately. */
static int measured(const char *what, double samples, struct bucket *b, int64_t series,
                    int64_t days)
{
    struct rusage u;
    int status;
    int64_t began = clock_mono_ns();
    fflush(stdout);
    pid_t child = fork();
    if (child == 0)
        _exit(series ? fill(b, series, days) : compact(b));
    if (child < 0 || wait4(child, &status, 0, &u) != child || status != 0)
        return 1;
    double cpu = (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) +
                 (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e6;
    printf("%-8s %6.1f s, CPU %6.1f s (%4.0f ns a sample), at most %ld MiB in memory\n", what,
           (double)(clock_mono_ns() - began) / 1e9, cpu, cpu * 1e9 / samples, u.ru_maxrss / 1024);
    return 0;
}

int main(int argc, char **argv)
{
    int64_t series = 1000, days = 4;
    struct err ignored;
    if ((argc > 1 && !num_parse_i64(str_c(argv[1]), 10, &series)) ||
        (argc > 2 && !num_parse_i64(str_c(argv[2]), 10, &days)) || series < 1)
        return 2;
    log_configure(LOG_WARN, LOG_LOGFMT);
    struct bucket *b = bucket_in_dir(fs_posix(), STR("bucket"));
    double samples = (double)series * (double)days * 5760;
    printf("%lld series, %lld days, %.0f samples\n", (long long)series, (long long)days, samples);
    int code =
        measured("made", samples, b, series, days) || measured("one round", samples, b, 0, 0);
    bucket_free(b);
    if (!fs_remove_tree(fs_posix(), STR("bucket"), &ignored) ||
        !fs_remove_tree(fs_posix(), STR("work"), &ignored))
        return code;
    return code;
}
