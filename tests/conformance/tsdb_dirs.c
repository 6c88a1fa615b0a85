/* Opens and reads data directories that real Prometheus servers wrote. The dump must have the same
 * lines as promtool's, in any order, and the raw samples must match the server's responses. A
 * corrupt directory must open or fail as recorded, and must keep exactly the samples that the
 * server kept. */
#include "lib/cases.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/wire/gzip.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "tsdb/tsdb.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define GZ_MAX (256u << 20)

/* ---- fixtures on disk ---- */

static char scratch[256];

static bool run_shell(const char *fmt, ...) PRINTF_LIKE(1, 2);
static bool run_shell(const char *fmt, ...)
{
    struct buf cmd = { 0 };
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&cmd, fmt, ap);
    va_end(ap);
    int rc = system(cmd.p);
    buf_deinit(&cmd);
    return rc == 0;
}

static bool unpack(const char *archive)
{
    return run_shell("rm -rf '%s' && mkdir -p '%s' && tar -C '%s' -xzf '%s'", scratch, scratch,
                     scratch, cases_path(archive));
}

static bool read_gz(const char *file, struct buf *out)
{
    struct buf packed = { 0 };
    struct err err;
    bool ok = cases_read(file, &packed) && gzip_decode(buf_view(&packed), GZ_MAX, out, &err);
    buf_deinit(&packed);
    return ok;
}

static struct tsdb *open_dir(int64_t out_of_order_ms, bool snapshot, struct err *err)
{
    struct buf dir = { 0 };
    struct tsdb *db = NULL;
    buf_printf(&dir, "%s/data", scratch);
    struct tsdb_options options = { .fs = fs_posix(),
                                    .dir = buf_view(&dir),
                                    .out_of_order_ms = out_of_order_ms,
                                    .exemplars_max = 100000,
                                    .snapshot_on_shutdown = snapshot,
                                    .seed = 1 };
    bool ok = tsdb_open(&options, /*now=*/1, &db, err);
    buf_deinit(&dir);
    return ok ? db : NULL;
}

/* ---- dump ---- */

static struct strs sorted_lines(struct str text)
{
    struct strs lines = { 0 };
    struct str line;
    size_t capacity = 0;
    while (text.n && str_split(&text, '\n', &line)) {
        if (line.n == 0)
            continue;
        MEM_RESERVE(lines.v, capacity, lines.n + 1);
        lines.v[lines.n++] = line;
    }
    str_sort(lines.v, lines.n);
    return lines;
}

static void compare_lines(const char *case_name, struct str got_text, struct str want_text)
{
    struct strs got = sorted_lines(got_text), want = sorted_lines(want_text);
    size_t i = 0;
    while (i < got.n && i < want.n && str_eq(got.v[i], want.v[i]))
        i++;
    if (got.n == want.n && i == got.n)
        cases_pass();
    else
        cases_fail(case_name, "%zu lines, want %zu; first difference: got %.*s, want %.*s", got.n,
                   want.n, STR_ARG(i < got.n ? got.v[i] : STR_EMPTY),
                   STR_ARG(i < want.n ? want.v[i] : STR_EMPTY));
    mem_free(got.v);
    mem_free(want.v);
}

/* Writes all float samples in the format of `promtool tsdb dump`. */
static void dump(struct tsdb *db, struct buf *out)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct series_set *set;
    struct series *series = NULL;
    struct matchers no_matchers = { 0 };
    struct columns columns = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    if (!storage_querier(tsdb_storage(db), &arena, INT64_MIN, INT64_MAX, &querier, &err))
        return;
    bool ok = querier_select(querier, &no_matchers, NULL, &set, &err);
    while (ok && (ok = series_set_next(set, &series, &err)) && series) {
        columns_reset(&columns);
        ok = series_read(series, INT64_MIN, INT64_MAX, &columns, &err);
        for (size_t i = 0; ok && i < columns.n; i++) {
            labels_write_prometheus(out, series->labels);
            buf_byte(out, ' ');
            num_write_f64(out, columns.v[i], 'g', -1);
            buf_printf(out, " %lld\n", (long long)columns.t[i]);
        }
    }

    if (!ok)
        buf_printf(out, "error: %s\n", err.text);
    columns_deinit(&columns);
    querier_close(querier);
    arena_deinit(&arena);
}

/* ---- recorded query responses ---- */

static int64_t read_time_ms(const json_t *seconds)
{
    return (int64_t)(json_number_value(seconds) * 1000 + 0.5);
}

static void metric_labels(struct arena *arena, const json_t *metric, struct labels *out)
{
    struct label *labels = arena_alloc_array(arena, json_object_size(metric) + 1, sizeof *labels);
    size_t count = 0;
    const char *name;
    json_t *value;
    json_object_foreach (discard_const(metric), name, value)
        labels[count++] = (struct label){ str_c(name), str_c(json_string_value(value)) };
    *out = labels_normalize(labels, count);
}

static bool same_value(const char *text, double got)
{
    double want = 0;
    if (!num_parse_f64(str_c(text), &want, NULL))
        return false;
    return f64_bits(want) == f64_bits(got) || (isnan(want) && isnan(got));
}

static struct series *find_series(struct querier *querier, struct arena *arena,
                                  struct labels labels, struct err *err)
{
    struct matcher *items = arena_alloc_array(arena, labels.n + 1, sizeof *items);
    struct matchers matchers = { items, labels.n };
    struct series_set *set;
    struct series *series = NULL;
    for (size_t i = 0; i < labels.n; i++) {
        if (!matcher_init(&items[i], MATCH_EQ, labels.v[i].name, labels.v[i].value, err))
            return NULL;
    }

    if (!querier_select(querier, &matchers, NULL, &set, err))
        return NULL;
    while (series_set_next(set, &series, err) && series && !labels_eq(series->labels, labels))
        ;
    return series;
}

/* Compares a series of a recorded response with the stored one. Responses omit staleness
 * markers. */
static void compare_series(const char *case_name, struct querier *querier, struct arena *arena,
                           const json_t *recorded)
{
    struct labels labels;
    struct columns stored = { 0 };
    struct err err = { 0 };
    const json_t *values = json_object_get(recorded, "values"),
                 *histograms = json_object_get(recorded, "histograms");

    metric_labels(arena, json_object_get(recorded, "metric"), &labels);
    struct series *series = find_series(querier, arena, labels, &err);
    struct buf name = { 0 };
    buf_printf(&name, "%s ", case_name);
    labels_write_prometheus(&name, labels);
    size_t floats_seen = 0, histograms_seen = 0;
    bool ok = series && series_read(series, querier->mint, querier->maxt, &stored, &err);
    for (size_t i = 0; ok && i < stored.n; i++) {
        if (is_stale_nan(stored.v[i]))
            continue;
        const json_t *point = json_array_get(values, floats_seen++);
        int64_t time_ms = read_time_ms(json_array_get(point, 0));
        ok = point && time_ms == stored.t[i] &&
             same_value(json_string_value(json_array_get(point, 1)), stored.v[i]);
    }

    for (size_t i = 0; ok && i < stored.hn; i++) {
        if (is_stale_nan(stored.h[i]->sum))
            continue;
        const json_t *point = json_array_get(histograms, histograms_seen++),
                     *histogram = json_array_get(point, 1);
        int64_t time_ms = read_time_ms(json_array_get(point, 0));
        ok = histogram && time_ms == stored.ht[i] &&
             same_value(json_string_value(json_object_get(histogram, "count")),
                        stored.h[i]->count) &&
             same_value(json_string_value(json_object_get(histogram, "sum")), stored.h[i]->sum);
    }

    if (ok && floats_seen == json_array_size(values) &&
        histograms_seen == json_array_size(histograms))
        cases_pass();
    else
        cases_fail(name.p, "%s; %zu floats, want %zu; %zu histograms, want %zu %s",
                   series ? "differs" : "not found", stored.n, json_array_size(values), stored.hn,
                   json_array_size(histograms), err.text);
    columns_deinit(&stored);
    buf_deinit(&name);
}

/* Compares only the number of exemplars and of their series with the recorded response. */
static void compare_exemplars(const char *case_name, struct querier *querier, const json_t *want)
{
    struct matchers all = { 0 };
    struct exemplar_series *series;
    size_t series_count, total = 0, expected = 0;
    struct err err = { 0 };
    if (!want)
        return;

    for (size_t i = 0; i < json_array_size(want); i++)
        expected += json_array_size(json_object_get(json_array_get(want, i), "exemplars"));
    if (!querier_exemplars(querier, &all, 1, &series, &series_count, &err)) {
        cases_fail(case_name, "exemplars: %s", err.text);
        return;
    }

    for (size_t i = 0; i < series_count; i++)
        total += series[i].n;
    if (total == expected && series_count == json_array_size(want))
        cases_pass();
    else
        cases_fail(case_name, "%zu exemplars of %zu series, want %zu of %zu", total, series_count,
                   expected, json_array_size(want));
}

/* Compares the database with the samples and exemplars that Prometheus returned for the time range
 * in expect_file. */
static void compare_responses(const char *case_name, struct tsdb *db, const char *expect_file)
{
    struct buf text = { 0 };
    struct arena arena;
    struct querier *querier;
    struct err err = { 0 };
    json_error_t json_error;
    int64_t range_ms = 0;

    if (!read_gz(expect_file, &text)) {
        cases_fail(case_name, "cannot read %s", expect_file);
        return;
    }

    json_t *doc = json_loadb(text.p, text.n, JSON_ALLOW_NUL, &json_error);
    int64_t end_ms = read_time_ms(json_object_get(doc, "at"));
    if (!duration_parse(cases_get_str(doc, "range"), &range_ms, &err))
        cases_fail(case_name, "%s", err.text);
    arena_init(&arena, ARENA_NO_LIMIT);
    if (storage_querier(tsdb_storage(db), &arena, end_ms - range_ms + 1, end_ms, &querier, &err)) {
        const json_t *raw = json_object_get(doc, "raw");
        for (size_t i = 0; i < json_array_size(raw); i++)
            compare_series(case_name, querier, &arena, json_array_get(raw, i));
        compare_exemplars(case_name, querier, json_object_get(doc, "exemplars"));
        querier_close(querier);
    }
    arena_deinit(&arena);
    json_decref(doc);
    buf_deinit(&text);
}

struct fixture {
    const char *archive, *expect, *dump;
    int64_t out_of_order_ms;
};

static void run_fixture(const struct fixture *f)
{
    struct err err = { 0 };
    struct buf archive = { 0 }, got = { 0 }, want = { 0 };
    buf_printf(&archive, "tsdb/%s", f->archive);
    if (!unpack(archive.p)) {
        cases_fail(f->archive, "cannot unpack");
        return;
    }

    /* Later rounds open the files that the first one left, with its snapshot and then without. */
    for (int round = 0; round < 3; round++) {
        struct tsdb *db = open_dir(f->out_of_order_ms, /*snapshot=*/round < 2, &err);
        if (!db) {
            cases_fail(f->archive, "does not open: %s", err.text);
            break;
        }
        if (f->dump) {
            buf_reset(&got);
            buf_reset(&want);
            dump(db, &got);
            if (read_gz(f->dump, &want))
                compare_lines(f->archive, buf_view(&got), buf_view(&want));
        }
        if (f->expect)
            compare_responses(f->archive, db, f->expect);
        tsdb_close(db);
    }

    buf_deinit(&archive);
    buf_deinit(&got);
    buf_deinit(&want);
}

/* ---- corrupt WALs ---- */

/* Counts the float samples other than staleness markers, and the series that have any. */
static void count_series(struct tsdb *db, size_t *series_count, size_t *samples_count)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct series_set *set;
    struct series *series = NULL;
    struct matchers no_matchers = { 0 };
    struct columns columns = { 0 };

    *series_count = *samples_count = 0;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (storage_querier(tsdb_storage(db), &arena, INT64_MIN, INT64_MAX, &querier, &err)) {
        bool ok = querier_select(querier, &no_matchers, NULL, &set, &err);
        while (ok && series_set_next(set, &series, &err) && series) {
            columns_reset(&columns);
            ok = series_read(series, INT64_MIN, INT64_MAX, &columns, &err);
            size_t live_samples = 0;
            for (size_t i = 0; i < columns.n; i++)
                live_samples += !is_stale_nan(columns.v[i]);
            *series_count += live_samples > 0;
            *samples_count += live_samples;
        }
        querier_close(querier);
    }
    columns_deinit(&columns);
    arena_deinit(&arena);
}

/* Damages a copy of the base directory, and checks that the outcome is the recorded one. */
static void corrupted_case(const char *name, const json_t *test_case)
{
    struct err err = { 0 };
    struct buf case_name = { 0 };
    buf_printf(&case_name, "damaged %s", name);
    bool starts = json_is_true(json_object_get(test_case, "starts"));
    if (!unpack("tsdb/wal-corrupt/base.tar.gz")) {
        cases_fail(case_name.p, "cannot unpack");
    } else {
        struct buf summary = { 0 };
        buf_c(&summary, cases_path("tsdb/wal-corrupt/cases-summary.json"));
        if (!run_shell("python3 '%s' '%s' '%s' '%s/data'", cases_path("tsdb/tools/mutate.py"),
                       summary.p, name, scratch)) {
            cases_fail(case_name.p, "cannot apply the damage");
        } else {
            struct tsdb *db = open_dir(/*out_of_order_ms=*/0, /*snapshot=*/false, &err);
            size_t series = 0, samples = 0;
            if (db)
                count_series(db, &series, &samples);
            if ((db != NULL) != starts)
                cases_fail(case_name.p, "%s: %s", db ? "starts, but should refuse" : "refuses",
                           err.text);
            else if (db && (series != (size_t)cases_get_int(test_case, "series", -1) ||
                            samples != (size_t)cases_get_int(test_case, "samples", -1)))
                cases_fail(case_name.p, "%zu series, %zu samples; want %lld, %lld", series, samples,
                           (long long)cases_get_int(test_case, "series", -1),
                           (long long)cases_get_int(test_case, "samples", -1));
            else
                cases_pass();
            tsdb_close(db);
        }
        buf_deinit(&summary);
    }
    buf_deinit(&case_name);
}

int main(void)
{
    static const struct fixture fixtures[] = {
        { .archive = "openmetrics/data.tar.gz",
          .expect = "tsdb/openmetrics/expect.json.gz",
          .dump = "tsdb/openmetrics/dump.txt.gz",
          .out_of_order_ms = 0 },
        { .archive = "tombstones/data.tar.gz",
          .expect = "tsdb/tombstones/expect.json.gz",
          .dump = "tsdb/tombstones/dump.txt.gz",
          .out_of_order_ms = 0 },
        { .archive = "tombstones/data-cleaned.tar.gz",
          .expect = "tsdb/tombstones/expect.json.gz",
          .dump = "tsdb/tombstones/dump.txt.gz",
          .out_of_order_ms = 0 },
        { .archive = "scraped/data.tar.gz",
          .expect = "tsdb/scraped/expect.json.gz",
          .dump = "tsdb/scraped/dump.txt.gz",
          .out_of_order_ms = 20 * 60000 },
        { .archive = "wal-corrupt/base.tar.gz",
          .expect = "tsdb/wal-corrupt/base-expect.json.gz",
          .out_of_order_ms = 0 },
        { .archive = "chunk-snapshot/data-clean.tar.gz",
          .expect = "tsdb/chunk-snapshot/expect-clean.json.gz",
          .out_of_order_ms = 0 },
        { .archive = "chunk-snapshot/data-killed.tar.gz",
          .expect = "tsdb/chunk-snapshot/expect-killed.json.gz",
          .out_of_order_ms = 0 },
    };
    cases_begin("tsdb_dirs");

    snprintf(scratch, sizeof scratch, "/tmp/tocsin-tsdb-dirs.%ld", (long)getpid());
    for (size_t i = 0; i < ARRAY_LEN(fixtures); i++)
        run_fixture(&fixtures[i]);
    json_t *cases = cases_json("tsdb/wal-corrupt/cases-summary.json");
    const char *name;
    json_t *test_case;
    json_object_foreach (cases, name, test_case)
        corrupted_case(name, test_case);
    json_decref(cases);
    if (!run_shell("rm -rf '%s'", scratch))
        cases_fail(scratch, "cannot be removed");
    return cases_finish();
}
