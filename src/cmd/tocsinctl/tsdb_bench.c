/* The subcommand `tsdb bench write`, which measures the ingestion rate of the TSDB. It reads label
 * sets from a file with one JSON object per line, and appends simulated scrapes in batches the size
 * of a typical target. An existing output directory is deleted first. */

#include "base/json/reader.h"
#include "base/stopwatch.h"
#include "cmd/tocsinctl/tsdb_int.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "model/labels.h"
#include "tsdb/tsdb.h"

#define SCRAPE_MS  15000
#define BATCH      1000
#define VALUE_STEP 1000

struct bench {
    struct arena *arena;
    struct labels *v;
    series_ref *refs;
    size_t n;
    uint64_t samples;
};

static bool read_line(struct bench *b, struct str line, struct err *err)
{
    struct json_reader r;
    struct str key, value;
    struct label *v = arena_alloc_array(b->arena, line.n / 4 + 1, sizeof *v);
    size_t n = 0;

    json_reader_init(&r, line, b->arena);
    jr_object(&r);
    while (jr_member(&r, &key)) {
        if (jr_str(&r, &value))
            v[n++] = (struct label){ key, value };
    }

    if (!jr_finish(&r, err))
        return err_wrap(err, "read labels");
    b->v[b->n++] = labels_normalize(v, n);
    return true;
}

/* Reads at most `limit` label sets. Fails if there are none. */
static bool read_metrics(struct bench *b, struct str rest, size_t limit, struct err *err)
{
    struct str line;
    b->v = arena_alloc_array(b->arena, limit, sizeof *b->v);
    b->refs = arena_alloc_array(b->arena, limit, sizeof *b->refs);
    while (b->n < limit && rest.n && str_split(&rest, '\n', &line)) {
        if (line.n && !read_line(b, line, err))
            return false;
    }
    return b->n > 0 || err_set(err, ERR_INVALID, "no metrics in the input");
}

/* Appends one sample at time t to every series, in transactions of BATCH samples. */
static bool scrape(struct bench *b, struct storage *st, int64_t t, double v, struct err *err)
{
    for (size_t from = 0; from < b->n; from += BATCH) {
        struct appender *a;
        if (!storage_appender(st, NULL, &a, err))
            return false;
        for (size_t i = from; i < b->n && i < from + BATCH; i++) {
            if (append_sample(a, &b->refs[i], &b->v[i], t, v + (double)i) != APPEND_OK) {
                *err = a->detail;
                append_rollback(a);
                return false;
            }
            b->samples++;
        }
        if (!append_commit(a, err))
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

int ctl_tsdb_bench_write(struct ctl *c)
{
    const struct tsdb_options o = {
        .fs = fs_posix(), .dir = c->f.out_path, .retention_ms = INT64_C(15) * 86400000, .seed = 1
    };
    const wall_ms now = clock_wall_ms();
    struct bench b = { .arena = c->arena };
    struct tsdb *db;
    struct str text;

    if (c->f.tsdb_args.n == 0)
        return ctl_failf(c, "required argument 'file' not provided");
    if (!ctl_read_file(c, c->f.tsdb_args.v[0], &text, &c->err) ||
        !read_metrics(&b, text, (size_t)c->f.metrics_count, &c->err) ||
        (fs_exists(o.fs, o.dir) && !fs_remove_tree(o.fs, o.dir, &c->err)) ||
        !tsdb_open(&o, now, &db, &c->err))
        return ctl_fail(c);

    buf_c(&c->out, ">> start stage=ingestScrapes\n");
    struct stopwatch watch = stopwatch_start();
    for (size_t i = 0; i < (size_t)c->f.scrapes_count; i++) {
        if (!scrape(&b, tsdb_storage(db), (int64_t)(i + 1) * SCRAPE_MS, (double)(i * VALUE_STEP),
                    &c->err)) {
            tsdb_close(db);
            return ctl_fail(c);
        }
        if (tsdb_wants_maintenance(db))
            tsdb_maintain(db, now, NULL);
    }

    double took = stopwatch_seconds(watch);
    print_stage(&c->out, "ingestScrapes", took);
    buf_printf(&c->out, " > total samples: %llu\n > samples/sec: %.0f\n",
               (unsigned long long)b.samples, (double)b.samples / (took > 0 ? took : 1));

    buf_c(&c->out, ">> start stage=stopStorage\n");
    watch = stopwatch_start();
    tsdb_close(db);
    print_stage(&c->out, "stopStorage", stopwatch_seconds(watch));
    return tsdb_cmd_flush(c, true) ? 0 : ctl_fail(c);
}
