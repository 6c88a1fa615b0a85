/* tsdb list, analyze and create-blocks-from openmetrics. */

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "block/file.h"
#include "crypto/aead.h"
#include "ctl/tsdb_int.h"
#include "expfmt/parse.h"
#include "io/clock_io.h"
#include "io/fs_posix.h"
#include "model/duration.h"
#include "model/sizes.h"
#include "promql/promql.h"
#include "tsdb/tools.h"

#include <math.h>
#include <stdlib.h>

#define BLOCK_MS        (2 * 3600 * INT64_C(1000))
#define SAMPLES_A_BATCH 5000
#define COLUMN_MIN      13 /* promtool's table: least width, and blanks between columns */
#define COLUMN_GAP      2
#define COLUMNS         8

/* ---- tables ---- */

static void write_time(struct buf *b, int64_t ms, bool human)
{
    struct civil c;
    if (!human) {
        buf_i64(b, ms);
        return;
    }
    civil_from_unix(ms / 1000, 0, 0, &c);
    buf_printf(b, "%04lld-%02d-%02d %02d:%02d:%02d +0000 UTC", (long long)c.year, c.month, c.day, c.hour, c.minute, c.second);
}

static void add_row(struct ctl_table *t, const struct tsdb_block_info *i, bool human)
{
    struct buf cells[COLUMNS] = { 0 };
    buf_str(&cells[0], i->ulid);
    write_time(&cells[1], i->mint, human);
    write_time(&cells[2], i->maxt, human);
    go_duration_write(&cells[3], (i->maxt - i->mint) * 1000000);
    buf_u64(&cells[4], i->samples);
    buf_u64(&cells[5], i->chunks);
    buf_u64(&cells[6], i->series);
    (human ? size_write : buf_i64)(&cells[7], (int64_t)i->size_bytes);
    for (size_t k = 0; k < COLUMNS; k++)
        ctl_table_take(t, &cells[k]);
}

static void write_blocks(struct ctl *c, const struct tsdb_block_info *v, size_t n, bool header)
{
    static const char *const names[COLUMNS] = { "BLOCK ULID", "MIN TIME",   "MAX TIME",   "DURATION",
                                                "NUM SAMPLES", "NUM CHUNKS", "NUM SERIES", "SIZE" };
    struct ctl_table t;
    ctl_table_init(&t, c->arena, COLUMNS);
    for (size_t k = 0; header && k < COLUMNS; k++)
        ctl_table_cell(&t, str_c(names[k]));
    for (size_t i = 0; i < n; i++)
        add_row(&t, &v[i], c->f.human);
    ctl_table_write_plain(&t, COLUMN_GAP, COLUMN_MIN, COLUMNS - 1, &c->out);
}

int ctl_tsdb_list(struct ctl *c)
{
    struct tsdb_block_info *v;
    size_t n;
    if (!tsdb_list_blocks(fs_posix(), tsdb_verb_dir(c, 0), c->arena, &v, &n, &c->err))
        return ctl_fail(c);
    write_blocks(c, v, n, true);
    return tsdb_verb_flush(c, true) ? 0 : ctl_fail(c);
}

/* ---- analyze ---- */

static void write_counts(struct buf *out, const char *title, const struct storage_count *v, size_t n)
{
    buf_printf(out, "\n%s:\n", title);
    for (size_t i = 0; i < n; i++)
        buf_printf(out, "%llu %.*s\n", (unsigned long long)v[i].value, STR_ARG(v[i].name));
}

static int by_size(const void *x, const void *y)
{
    uint32_t a = *(const uint32_t *)x, b = *(const uint32_t *)y;
    return a < b ? -1 : a > b;
}

static int digits(uint64_t v)
{
    int n = 1;
    for (; v >= 10; v /= 10)
        n++;
    return n;
}

static void write_histogram(struct buf *out, const char *what, struct tsdb_sizes *s, size_t total)
{
    if (s->n == 0)
        return;
    qsort(s->v, s->n, sizeof *s->v, by_size);
    uint32_t least = s->v[0], most = s->v[s->n - 1], step = 10;
    while (step < (most - least) / 10 && step <= 10000)
        step *= 10;
    uint32_t start = least - least % step, end = most - most % step + step;
    size_t n = (end - start) / step + 1;
    uint64_t sum = 0, *buckets = mem_alloc_array(n, sizeof *buckets), top = 0;
    for (size_t i = 0; i < s->n; i++) {
        uint64_t *b = &buckets[(s->v[i] - start) / step];
        sum += s->v[i];
        ++*b;
        top = *b > top ? *b : top;
    }
    buf_printf(out, "%s (min/avg/max): %u/%llu/%u\n", what, least, (unsigned long long)(sum / s->n), most);
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "[%*llu, %*llu): %*llu ", digits(end), (unsigned long long)(i * step + start),
                   digits((uint64_t)end + step), (unsigned long long)((i + 1) * step + start), digits(top),
                   (unsigned long long)buckets[i]);
        buf_fill(out, '#', (size_t)(100 * buckets[i] / total));
        buf_byte(out, '\n');
    }
    buf_byte(out, '\n');
    mem_free(buckets);
}

static void write_compaction(struct buf *out, struct tsdb_analysis *x)
{
    static const char *const kinds[] = { "float chunk", "float histogram chunk", "histogram chunk" };
    struct buf title = { 0 };
    buf_c(out, "\nCompaction analysis:\n\n");
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
        struct tsdb_sizes *const lists[] = { &x->samples[k], &x->bytes[k], &x->buckets[k] };
        static const char *const units[] = { "samples", "bytes", "buckets" };
        for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
            buf_reset(&title);
            buf_printf(&title, "%s per %s", units[i], kinds[k]);
            write_histogram(out, title.p, lists[i], x->chunks);
        }
    }
    buf_deinit(&title);
}

static void write_analysis(struct buf *out, const struct ctl_flags *o, struct tsdb_analysis *x)
{
    buf_printf(out, "Block ID: %.*s\nDuration: ", STR_ARG(x->block.ulid));
    go_duration_write(out, (x->block.maxt - x->block.mint) * 1000000);
    buf_printf(out, "\nTotal Series: %llu\n", (unsigned long long)x->block.series);
    if (o->match.n)
        buf_printf(out, "Matcher: %.*s\n", STR_ARG(o->match));
    buf_printf(out, "Label names: %zu\n", x->names);
    if (o->match.n)
        buf_printf(out, "Matched series: %zu\n", x->matched);
    buf_printf(out, "Postings (unique label pairs): %zu\nPostings entries (total label pairs): %zu\n", x->pairs, x->entries);
    write_counts(out, "Label pairs most involved in churning", x->churn_pairs, x->churn_pairs_count);
    write_counts(out, "Label names most involved in churning", x->churn_names, x->churn_names_count);
    write_counts(out, "Most common label pairs", x->common_pairs, x->common_pairs_count);
    write_counts(out, "Label names with highest cumulative label value length", x->value_lengths, x->value_lengths_count);
    write_counts(out, "Highest cardinality labels", x->cardinality, x->cardinality_count);
    write_counts(out, "Highest cardinality metric names", x->metrics, x->metrics_count);
    if (o->extended)
        write_compaction(out, x);
}

int ctl_tsdb_analyze(struct ctl *c)
{
    const struct ctl_flags *f = &c->f;
    const struct str block = f->tsdb_args.n > 1 ? f->tsdb_args.v[1] : STR_EMPTY; /* empty: the last one */
    struct matchers ms = { 0 };
    struct tsdb_analysis x = { 0 };
    bool ok = (f->match.n == 0 || promql_parse_selector(c->arena, f->match, &ms, &c->err)) &&
              tsdb_analyze_block(fs_posix(), tsdb_verb_dir(c, 0), block, f->match.n ? &ms : NULL, f->limit > 0 ? (size_t)f->limit : 0,
                                 f->extended, c->arena, &x, &c->err);
    if (ok)
        write_analysis(&c->out, f, &x);
    tsdb_analysis_deinit(&x);
    matchers_deinit(&ms);
    return ok && tsdb_verb_flush(c, true) ? 0 : ctl_fail(c);
}

/* ---- create-blocks-from openmetrics ---- */

struct import {
    struct ctl *ctl;
    struct str text, dir;
    bool aloud, has_head; /* the table of blocks */
    struct expfmt_parser parser;
    struct label *custom;
    size_t custom_count;
    struct rng rng;
    struct arena arena; /* labels of a line */
    int64_t block_ms;
    wall_ms now; /* of the next block's name */
    double ranges, ranges_done; /* of block_ms each; the input is read once for its times, then once for each */
    size_t entries;
};

static bool next_entry(struct import *im, enum expfmt_entry *e, struct err *err)
{
    if (im->aloud && im->entries++ % SAMPLES_A_BATCH == 0 && im->text.n) {
        double read = (double)im->parser.at / (double)im->text.n;
        if (im->ranges > 0)
            ctl_progress(im->ctl, "writing blocks", (im->ranges_done + read) / im->ranges);
        else
            ctl_progress(im->ctl, "reading", read);
    }
    return expfmt_next(&im->parser, e, err);
}

int64_t tsdb_verb_block_length(int64_t asked)
{
    int64_t length = BLOCK_MS;
    for (int i = 0; i < 9 && length * 3 <= asked; i++)
        length *= 3;
    return length;
}

static bool find_times(struct import *im, int64_t *mint, int64_t *maxt, struct err *err)
{
    enum expfmt_entry e = EXPFMT_COMMENT;
    *mint = INT64_MAX;
    *maxt = INT64_MIN;
    expfmt_parser_init(&im->parser, EXPFMT_SYNTAX_OPENMETRICS, im->text);
    while (e != EXPFMT_END) {
        if (!next_entry(im, &e, err))
            return err_wrap(err, "getting min and max timestamp: next");
        if (e != EXPFMT_SERIES)
            continue;
        if (!im->parser.has_t)
            return err_set(err, ERR_INVALID, "getting min and max timestamp: expected timestamp for series got none");
        if (fabs((double)im->parser.t) >= EXPFMT_FARTHEST_MS)
            return err_set(err, ERR_INVALID, "getting min and max timestamp: invalid timestamp of %.*s", STR_ARG(im->parser.series));
        *mint = im->parser.t < *mint ? im->parser.t : *mint;
        *maxt = im->parser.t > *maxt ? im->parser.t : *maxt;
    }
    if (*mint == INT64_MAX)
        *mint = *maxt = 0;
    return true;
}

static bool line_labels(struct import *im, struct labels *out, struct err *err)
{
    bool duplicate;
    struct labels ls;
    arena_reset(&im->arena);
    if (!expfmt_labels(&im->parser, &im->arena, &ls, &duplicate, err))
        return false;
    if (im->custom_count == 0) {
        *out = ls;
        return true;
    }
    struct label *v = arena_alloc_array(&im->arena, ls.n + im->custom_count + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        v[n++] = ls.v[i];
    for (size_t i = 0; i < im->custom_count; i++)
        v[n++] = im->custom[i];
    *out = labels_normalize(v, n); /* of equal names the last */
    return true;
}

/* The samples of [t, t + block_ms) in batches; *next is the first time after it. */
static bool append_range(struct import *im, struct tsdb_builder *b, int64_t t, int64_t *next, struct err *err)
{
    enum expfmt_entry e = EXPFMT_COMMENT;
    struct appender *a;
    size_t samples = 0;
    if (!tsdb_builder_appender(b, &a, err))
        return false;
    expfmt_parser_init(&im->parser, EXPFMT_SYNTAX_OPENMETRICS, im->text);
    im->parser.keep_bounds = true; /* what was stored under "10" is found under "10" again */
    while (e != EXPFMT_END) {
        if (!next_entry(im, &e, err)) {
            append_rollback(a);
            return err_wrap(err, "parse");
        }
        int64_t at = im->parser.t;
        if (e != EXPFMT_SERIES || at < t)
            continue;
        if (at >= t + im->block_ms) {
            *next = at < *next ? at : *next;
            continue;
        }
        struct labels ls;
        series_ref ref = 0;
        if (!line_labels(im, &ls, err)) {
            append_rollback(a);
            return false;
        }
        if (append_sample(a, &ref, &ls, at, im->parser.value) != APPEND_OK) {
            *err = a->detail;
            append_rollback(a);
            return err_wrap(err, "add sample");
        }
        if (++samples < SAMPLES_A_BATCH)
            continue;
        if (!append_commit(a, err) || !tsdb_builder_appender(b, &a, err))
            return err_wrap(err, "commit");
        samples = 0;
    }
    return append_commit(a, err) || err_wrap(err, "commit");
}

static bool make_block(struct import *im, int64_t t, int64_t *next, struct err *err)
{
    struct tsdb_block_info info;
    /* Twice as long as the block: an appender takes nothing older than half a block before the newest sample. */
    struct tsdb_builder *b = tsdb_builder_new(fs_posix(), im->dir, 2 * im->block_ms, im->now++, &im->rng, err);
    if (!b)
        return err_wrap(err, "block writer");
    if (!append_range(im, b, t, next, err)) {
        tsdb_builder_abandon(b);
        return false;
    }
    if (!tsdb_builder_finish(b, &im->arena, &info, err))
        return err_wrap(err, "flush");
    if (info.ulid.n && im->aloud && !im->ctl->f.quiet) {
        write_blocks(im->ctl, &info, 1, !im->has_head);
        im->has_head = true;
    }
    return true;
}

static bool custom_labels(struct import *im, struct err *err)
{
    im->custom = arena_alloc_array(im->ctl->arena, im->ctl->f.labels.n, sizeof *im->custom);
    for (size_t i = 0; i < im->ctl->f.labels.n; i++) {
        struct str text = im->ctl->f.labels.v[i];
        size_t equal = str_find_byte(text, '=');
        if (equal == STR_NPOS)
            return err_set(err, ERR_INVALID, "expected KEY=VALUE got '%.*s'", STR_ARG(text));
        im->custom[im->custom_count++] = (struct label){ str_of(text.p, equal), str_from(text, equal + 1) };
    }
    return true;
}

bool tsdb_verb_import(struct ctl *c, struct str text, struct str dir, enum import_voice voice)
{
    struct import im = { .ctl = c, .text = text, .dir = dir, .aloud = voice == IMPORT_ALOUD,
                         .block_ms = tsdb_verb_block_length(c->f.max_block_duration_ms), .now = clock_wall_ms() };
    int64_t mint = 0, maxt = 0, next = INT64_MIN;
    uint64_t seed;
    crypto_init();
    crypto_random(&seed, sizeof seed);
    rng_seed(&im.rng, seed);
    arena_init(&im.arena, ARENA_NO_LIMIT);
    bool ok = custom_labels(&im, &c->err) && find_times(&im, &mint, &maxt, &c->err) && fs_mkdir_all(fs_posix(), dir, &c->err);
    im.ranges = (double)(maxt / im.block_ms - mint / im.block_ms + 1);
    for (int64_t t = im.block_ms * (mint / im.block_ms); ok && t <= maxt; t += im.block_ms, im.ranges_done++) {
        if (next != INT64_MIN && next >= t + im.block_ms)
            continue; /* nothing in this range */
        next = INT64_MAX;
        ok = (make_block(&im, t, &next, &c->err) && tsdb_verb_flush(c, false)) || err_wrap(&c->err, "process blocks");
    }
    expfmt_parser_deinit(&im.parser);
    arena_deinit(&im.arena);
    return ok;
}

int ctl_tsdb_create_blocks(struct ctl *c)
{
    struct file_map file = { 0 };
    struct err ignored;
    if (c->f.tsdb_args.n == 0)
        return ctl_refuse(c, "required argument 'input file' not provided");
    /* Months of samples are gigabytes: a file is mapped, and only what comes through a pipe has a limit. */
    bool mapped = file_map_open(&file, fs_posix(), c->f.tsdb_args.v[0], &ignored) && file.map.n > 0;
    struct str text = str_of((const char *)file.map.p, file.map.n);
    bool ok = (mapped || ctl_read_file(c, c->f.tsdb_args.v[0], &text, &c->err)) &&
              tsdb_verb_import(c, text, tsdb_verb_dir(c, 1), IMPORT_ALOUD) && tsdb_verb_flush(c, true);
    file_map_close(&file);
    return ok ? 0 : ctl_fail(c);
}
