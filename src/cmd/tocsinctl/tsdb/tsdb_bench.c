/* The subcommand `tsdb bench write`, which measures the ingestion rate of the TSDB. It reads label
 * sets from a file with one JSON object per line, and appends simulated scrapes in batches the size
 * of a typical target. An existing output directory is deleted first. */

#include "base/json/reader.h"
#include "base/stopwatch.h"
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/tsdb/tsdb_int.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "model/labels.h"
#include "tsdb/tsdb.h"

#define SCRAPE_MS     15000
#define BATCH_SAMPLES 1000
#define VALUE_STEP    1000

struct bench_flags {
    struct str_list args;
    struct str out_path;
    int64_t metrics_count, scrapes_count;
};

static const struct flag tsdb_bench_write_flags[] = {
    CTL_FLAG(STR, struct bench_flags, out_path, "out", 0, "benchout",
             "Directory in which to create the benchmark's TSDB.", .placeholder = "DIR"),
    CTL_FLAG(I64, struct bench_flags, metrics_count, "metrics", 0, "10000",
             "How many series to take from the file."),
    CTL_FLAG(I64, struct bench_flags, scrapes_count, "scrapes", 0, "3000",
             "How many samples to append to each series."),
};
static const struct command_arg tsdb_bench_write_args[] = {
    ARG(struct bench_flags, args, "file", /*repeated=*/true,
        "Label sets of the series, as one JSON object per line."),
};

struct bench {
    struct arena *arena;
    struct labels *series;
    series_ref *refs;
    size_t series_count;
    uint64_t samples;
};

static bool read_line(struct bench *bench, struct str line, struct err *err)
{
    struct json_reader reader;
    struct str key, value;
    /* The quotes of a label alone take four bytes. */
    struct label *pairs = arena_alloc_array(bench->arena, line.n / 4 + 1, sizeof *pairs);
    size_t n = 0;

    json_reader_init(&reader, line, bench->arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (jr_str(&reader, &value))
            pairs[n++] = (struct label){ key, value };
    }

    if (!jr_finish(&reader, err))
        return err_wrap(err, "read labels");
    bench->series[bench->series_count++] = labels_normalize(pairs, n);
    return true;
}

/* Reads at most `limit` label sets. Fails if there are none. */
static bool read_metrics(struct bench *bench, struct str rest, size_t limit, struct err *err)
{
    struct str line;
    bench->series = arena_alloc_array(bench->arena, limit, sizeof *bench->series);
    bench->refs = arena_alloc_array(bench->arena, limit, sizeof *bench->refs);
    while (bench->series_count < limit && rest.n && str_split(&rest, '\n', &line)) {
        if (line.n && !read_line(bench, line, err))
            return false;
    }
    return bench->series_count > 0 || err_set(err, ERR_INVALID, "no metrics in the input");
}

/* Appends one sample at time t to every series, in transactions of BATCH_SAMPLES samples. */
static bool scrape(struct bench *bench, struct storage *storage, int64_t t, double value,
                   struct err *err)
{
    for (size_t from = 0; from < bench->series_count; from += BATCH_SAMPLES) {
        struct appender *appender;
        if (!storage_appender(storage, /*options=*/NULL, &appender, err))
            return false;
        for (size_t i = from; i < bench->series_count && i < from + BATCH_SAMPLES; i++) {
            if (append_sample(appender, &bench->refs[i], &bench->series[i], t, value + (double)i) !=
                APPEND_OK) {
                *err = appender->detail;
                append_rollback(appender);
                return false;
            }
            bench->samples++;
        }
        if (!append_commit(appender, err))
            return false;
    }
    return true;
}

static void print_stage(struct buf *out, const char *name, double seconds)
{
    buf_printf(out, ">> completed stage=%s duration=", name);
    go_duration_write(out, (int64_t)(seconds * 1e9));
    buf_byte(out, '\n');
}

static int run_tsdb_bench_write(struct ctl *ctl)
{
    const struct bench_flags *flags = ctl->command_flags;
    const struct tsdb_options options = {
        .fs = fs_posix(), .dir = flags->out_path, .retention_ms = INT64_C(15) * 86400000, .seed = 1
    };
    const wall_ms now = clock_wall_ms();
    struct bench bench = { .arena = ctl->arena };
    struct tsdb *db;
    struct str text;

    if (flags->args.n == 0)
        return ctl_fail_missing_argument(ctl, "file");
    if (!ctl_read_file(ctl, flags->args.v[0], &text, &ctl->err) ||
        !read_metrics(&bench, text, (size_t)flags->metrics_count, &ctl->err) ||
        (fs_exists(options.fs, options.dir) &&
         !fs_remove_tree(options.fs, options.dir, &ctl->err)) ||
        !tsdb_open(&options, now, &db, &ctl->err))
        return ctl_fail(ctl);

    buf_c(&ctl->out, ">> start stage=ingestScrapes\n");
    struct stopwatch watch = stopwatch_start();
    for (size_t i = 0; i < (size_t)flags->scrapes_count; i++) {
        if (!scrape(&bench, tsdb_storage(db), (int64_t)(i + 1) * SCRAPE_MS,
                    (double)(i * VALUE_STEP), &ctl->err)) {
            tsdb_close(db);
            return ctl_fail(ctl);
        }
        if (tsdb_wants_maintenance(db))
            tsdb_maintain(db, now, /*stop=*/NULL);
    }

    double elapsed_s = stopwatch_seconds(watch);
    print_stage(&ctl->out, "ingestScrapes", elapsed_s);
    buf_printf(&ctl->out, " > total samples: %llu\n > samples/sec: %.0f\n",
               (unsigned long long)bench.samples,
               (double)bench.samples / (elapsed_s > 0 ? elapsed_s : 1));

    buf_c(&ctl->out, ">> start stage=stopStorage\n");
    watch = stopwatch_start();
    tsdb_close(db);
    print_stage(&ctl->out, "stopStorage", stopwatch_seconds(watch));
    return tsdb_cmd_flush(ctl, /*all=*/true) ? 0 : ctl_fail(ctl);
}

static const struct command tsdb_bench_write_command = {
    .name = "write",
    .run = run_tsdb_bench_write,
    .values_bytes = sizeof(struct bench_flags),
    FLAGS(tsdb_bench_write_flags),
    ARGS(tsdb_bench_write_args),
    .help = "Measure how fast samples can be appended.",
    .examples = "% tsdb bench write --metrics=1000 series.json",
};

const struct command tsdb_bench_command = {
    .name = "bench",
    COMMANDS(&tsdb_bench_write_command),
    .help = "Measure the speed of the TSDB on this machine.",
    .examples = "% tsdb bench write series.json",
};
