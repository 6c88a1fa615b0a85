/* The subcommands `tsdb list`, `tsdb analyze` and `tsdb create-blocks-from openmetrics`. The first
 * two format what the TSDB's tool functions return. The importer in the last section is also used
 * to backfill rules. */

#include "base/crypto/aead.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "cmd/tocsinctl/tsdb_int.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "model/expfmt/parse.h"
#include "model/sizes.h"
#include "promql/promql.h"
#include "tsdb/block/file.h"
#include "tsdb/tools.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define BLOCK_MS          (2 * 3600 * INT64_C(1000))
#define SAMPLES_PER_BATCH 5000
#define COLUMN_MIN        13 /* The minimum column width in promtool's table. */
#define COLUMN_GAP        2
#define COLUMNS           8
#define CHART_ROWS        12

/* ---- Block table ---- */

static void write_time(struct buf *b, int64_t ms, bool human)
{
    struct civil c;
    if (!human) {
        buf_i64(b, ms);
        return;
    }

    civil_from_unix(ms / 1000, 0, 0, &c);
    buf_printf(b, "%04lld-%02d-%02d %02d:%02d:%02d +0000 UTC", (long long)c.year, c.month, c.day,
               c.hour, c.minute, c.second);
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
    static const char *const names[COLUMNS] = { "BLOCK ULID", "MIN TIME",    "MAX TIME",
                                                "DURATION",   "NUM SAMPLES", "NUM CHUNKS",
                                                "NUM SERIES", "SIZE" };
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
    if (!tsdb_list_blocks(fs_posix(), tsdb_cmd_dir(c, 0), c->arena, &v, &n, &c->err))
        return ctl_fail(c);
    write_blocks(c, v, n, true);
    return tsdb_cmd_flush(c, true) ? 0 : ctl_fail(c);
}

/* ---- analyze ---- */

static void write_counts(struct buf *out, const char *title, const struct storage_count *v,
                         size_t n)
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

/* Prints how the chunks are distributed over one size, as a bar chart of at most CHART_ROWS rows.
 * A bar has one mark for each percent of all_chunks. Sorts the sizes. */
static void write_distribution(struct buf *out, const char *title, struct tsdb_sizes *sizes,
                               size_t all_chunks)
{
    if (sizes->n == 0)
        return;

    mem_sort(sizes->v, sizes->n, sizeof *sizes->v, by_size);
    uint64_t least = sizes->v[0], most = sizes->v[sizes->n - 1], sum = 0;
    for (size_t i = 0; i < sizes->n; i++)
        sum += sizes->v[i];
    buf_printf(out, "%s (min/avg/max): %" PRIu64 "/%" PRIu64 "/%" PRIu64 "\n", title, least,
               sum / sizes->n, most);

    /* The width of a row is the first of 1, 2, 5, 10, 20, 50, ... that is large enough. */
    uint64_t width = 1;
    for (int step = 0; most / width - least / width >= CHART_ROWS; step++)
        width = step % 3 == 1 ? width / 2 * 5 : width * 2;
    int bound_columns = snprintf(NULL, 0, "%" PRIu64, (most / width + 1) * width);
    int count_columns = snprintf(NULL, 0, "%zu", sizes->n);

    size_t next = 0;
    for (uint64_t from = least / width * width; from <= most; from += width) {
        size_t count = 0;
        for (; next < sizes->n && sizes->v[next] < from + width; next++)
            count++;
        buf_printf(out, "[%*" PRIu64 ", %*" PRIu64 "): %*zu ", bound_columns, from, bound_columns,
                   from + width, count_columns, count);
        buf_fill(out, '#', count * 100 / all_chunks);
        buf_byte(out, '\n');
    }
    buf_byte(out, '\n');
}

static void write_compaction(struct buf *out, struct tsdb_analysis *x)
{
    static const char *const kinds[] = { "float chunk", "float histogram chunk",
                                         "histogram chunk" };
    struct buf title = { 0 };
    buf_c(out, "\nCompaction analysis:\n\n");
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
        struct tsdb_sizes *const lists[] = { &x->samples[k], &x->bytes[k], &x->buckets[k] };
        static const char *const units[] = { "samples", "bytes", "buckets" };
        for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
            buf_reset(&title);
            buf_printf(&title, "%s per %s", units[i], kinds[k]);
            write_distribution(out, title.p, lists[i], x->chunks);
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

    buf_printf(out,
               "Postings (unique label pairs): %zu\nPostings entries (total label pairs): %zu\n",
               x->pairs, x->entries);

    write_counts(out, "Label pairs most involved in churning", x->churn_pairs,
                 x->churn_pairs_count);
    write_counts(out, "Label names most involved in churning", x->churn_names,
                 x->churn_names_count);
    write_counts(out, "Most common label pairs", x->common_pairs, x->common_pairs_count);
    write_counts(out, "Label names with highest cumulative label value length", x->value_lengths,
                 x->value_lengths_count);
    write_counts(out, "Highest cardinality labels", x->cardinality, x->cardinality_count);
    write_counts(out, "Highest cardinality metric names", x->metrics, x->metrics_count);
    if (o->extended)
        write_compaction(out, x);
}

int ctl_tsdb_analyze(struct ctl *c)
{
    const struct ctl_flags *f = &c->f;

    /* Without a block argument, the last block is analyzed. */
    const struct str block = f->tsdb_args.n > 1 ? f->tsdb_args.v[1] : STR_EMPTY;
    struct matchers ms = { 0 };
    struct tsdb_analysis x = { 0 };

    bool ok =
        (f->match.n == 0 || promql_parse_selector(c->arena, f->match, &ms, &c->err)) &&
        tsdb_analyze_block(fs_posix(), tsdb_cmd_dir(c, 0), block, f->match.n ? &ms : NULL,
                           f->limit > 0 ? (size_t)f->limit : 0, f->extended, c->arena, &x, &c->err);
    if (ok)
        write_analysis(&c->out, f, &x);

    tsdb_analysis_deinit(&x);
    matchers_deinit(&ms);
    return ok && tsdb_cmd_flush(c, true) ? 0 : ctl_fail(c);
}

/* ---- create-blocks-from openmetrics ---- */

/* An import reads the input once to find the section of the text that holds the samples of each
 * block, and then reads each section to write its block. If the input is ordered by time, the
 * sections do not overlap and every line is read twice, however many blocks there are. */
struct section {
    int64_t block;   /* the block starts at this multiple of block_ms */
    size_t from, to; /* byte offsets of its first line and of the end of its last line */

    /* The metric type at its first line, which decides whether le and quantile are normalized. */
    enum expfmt_type type;
};

struct import {
    struct ctl *ctl;
    struct str text, dir;
    bool verbose, header_printed; /* header_printed refers to the table of blocks. */
    struct expfmt_parser parser;
    struct label *custom;
    size_t custom_count;
    struct rng rng;
    struct arena arena; /* Holds the labels of the current line. */
    int64_t block_ms;
    wall_ms now;              /* The time in the ULID of the next block. */
    struct section *sections; /* ordered by block */
    size_t sections_count, sections_capacity;
    const struct section *writing; /* NULL during the first pass */
    size_t entries;
};

/* Parses the next entry, and periodically updates the progress line. */
static bool next_entry(struct import *im, enum expfmt_entry *e, struct err *err)
{
    if (im->verbose && im->entries++ % SAMPLES_PER_BATCH == 0 && im->text.n) {
        const struct section *s = im->writing;
        if (s) {
            double part = (double)(im->parser.at - s->from) / (double)(s->to - s->from);
            ctl_progress(im->ctl, "writing blocks",
                         ((double)(s - im->sections) + part) / (double)im->sections_count);
        } else {
            ctl_progress(im->ctl, "reading", (double)im->parser.at / (double)im->text.n);
        }
    }
    return expfmt_next(&im->parser, e, err);
}

int64_t tsdb_cmd_block_length(int64_t max_ms)
{
    int64_t length = BLOCK_MS;
    for (int i = 0; i < 9 && length * 3 <= max_ms; i++)
        length *= 3;
    return length;
}

/* Adds the number of the current line to an error, unless the text was generated for a silent
 * import. Always returns false. */
static bool fail_at_line(const struct import *im, struct err *err)
{
    if (!im->verbose)
        return false;

    size_t line = 1;
    for (size_t i = 0; i < im->parser.entry_at; i++)
        line += im->text.p[i] == '\n';
    return err_wrap(err, "line %zu", line);
}

/* Returns the number of the block that contains time t. */
static int64_t block_number(const struct import *im, int64_t t)
{
    return t / im->block_ms - (t % im->block_ms < 0);
}

/* Extends the section of a block to the parser's current line, and creates it if it is new. */
static void extend_section(struct import *im, int64_t block)
{
    size_t low = 0, high = im->sections_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (im->sections[middle].block < block)
            low = middle + 1;
        else
            high = middle;
    }

    if (low == im->sections_count || im->sections[low].block != block) {
        MEM_RESERVE(im->sections, im->sections_capacity, im->sections_count + 1);
        memmove(&im->sections[low + 1], &im->sections[low],
                (im->sections_count++ - low) * sizeof *im->sections);
        im->sections[low] = (struct section){ .block = block,
                                              .from = im->parser.entry_at,
                                              .type = im->parser.type };
    }
    im->sections[low].to = im->parser.at;
}

/* Checks the syntax of the whole input and finds the section of each block. */
static bool index_sections(struct import *im, struct err *err)
{
    const struct expfmt_parser *p = &im->parser;

    for (enum expfmt_entry entry; next_entry(im, &entry, err);) {
        if (entry == EXPFMT_END)
            return true;
        if (entry != EXPFMT_SERIES)
            continue;
        if (!p->has_t || fabs((double)p->t) >= EXPFMT_FARTHEST_MS)
            return err_set(err, ERR_INVALID, "%s timestamp for series %.*s",
                           p->has_t ? "invalid" : "expected", STR_ARG(p->series));
        extend_section(im, block_number(im, p->t));
    }
    return false;
}

/* Returns the labels of the current line with those from --label applied. */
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
    *out = labels_normalize(v, n); /* The last of several equal names wins. */
    return true;
}

/* Appends the samples of a section's block from the next SAMPLES_PER_BATCH lines. */
static bool append_lines(struct import *im, const struct section *section,
                         struct appender *appender, struct err *err)
{
    const struct expfmt_parser *p = &im->parser;

    for (size_t lines = 0; lines < SAMPLES_PER_BATCH && p->at < section->to; lines++) {
        enum expfmt_entry entry;
        struct labels labels;
        series_ref ref = 0;
        if (!next_entry(im, &entry, err))
            return false;
        if (entry != EXPFMT_SERIES || block_number(im, p->t) != section->block)
            continue;
        if (!line_labels(im, &labels, err))
            return false;

        enum append_status status = append_sample(appender, &ref, &labels, p->t, p->value);
        if (status != APPEND_OK)
            return err_set(err, ERR_INVALID, "%.*s for series %.*s",
                           STR_ARG(append_status_text(status)), STR_ARG(p->series));
    }
    return true;
}

/* Adds a section to a builder, in transactions whose size bounds the memory in use. */
static bool load_section(struct import *im, const struct section *section,
                         struct tsdb_builder *builder, struct err *err)
{
    expfmt_parser_init(&im->parser, EXPFMT_SYNTAX_OPENMETRICS, im->text);
    im->parser.type = section->type;
    im->parser.at = section->from;

    while (im->parser.at < section->to) {
        struct appender *appender;
        if (!tsdb_builder_appender(builder, &appender, err))
            return false;
        if (!append_lines(im, section, appender, err)) {
            append_rollback(appender);
            return fail_at_line(im, err);
        }
        if (!append_commit(appender, err))
            return false;
    }
    return true;
}

/* Writes the block of a section and prints its line of the table. */
static bool import_section(struct import *im, const struct section *section, struct err *err)
{
    /* The head rejects samples that are more than half of its range older than the newest one.
     * With twice the block length, the series of a block may arrive in any order. */
    struct tsdb_builder *builder =
        tsdb_builder_new(fs_posix(), im->dir, 2 * im->block_ms, im->now++, &im->rng, err);
    if (!builder)
        return false;
    if (!load_section(im, section, builder, err)) {
        tsdb_builder_abandon(builder);
        return false;
    }

    struct tsdb_block_info info;
    if (!tsdb_builder_finish(builder, im->ctl->arena, &info, err))
        return false;
    if (im->verbose && !im->ctl->f.quiet && info.ulid.n > 0) {
        write_blocks(im->ctl, &info, 1, !im->header_printed);
        im->header_printed = true;
    }
    return true;
}

/* Parses the --label flags. */
static bool custom_labels(struct import *im, struct err *err)
{
    im->custom = arena_alloc_array(im->ctl->arena, im->ctl->f.labels.n, sizeof *im->custom);
    for (size_t i = 0; i < im->ctl->f.labels.n; i++) {
        struct str text = im->ctl->f.labels.v[i];
        size_t equal = str_find_byte(text, '=');
        if (equal == STR_NPOS)
            return err_set(err, ERR_INVALID, "expected KEY=VALUE got '%.*s'", STR_ARG(text));
        im->custom[im->custom_count++] =
            (struct label){ str_of(text.p, equal), str_from(text, equal + 1) };
    }
    return true;
}

bool tsdb_cmd_import(struct ctl *c, struct str text, struct str dir,
                     enum import_verbosity verbosity)
{
    struct import im = {
        .ctl = c,
        .text = text,
        .dir = dir,
        .verbose = verbosity == IMPORT_VERBOSE,
        .block_ms = tsdb_cmd_block_length(c->f.max_block_duration_ms),
        .now = clock_wall_ms(),
    };
    uint64_t seed;
    crypto_init();
    crypto_random(&seed, sizeof seed);
    rng_seed(&im.rng, seed);
    arena_init(&im.arena, ARENA_NO_LIMIT);
    expfmt_parser_init(&im.parser, EXPFMT_SYNTAX_OPENMETRICS, text);

    bool ok = custom_labels(&im, &c->err) &&
              (index_sections(&im, &c->err) || fail_at_line(&im, &c->err)) &&
              fs_mkdir_all(fs_posix(), dir, &c->err);
    for (size_t i = 0; ok && i < im.sections_count; i++) {
        im.writing = &im.sections[i];
        ok = import_section(&im, im.writing, &c->err);
    }

    mem_free(im.sections);
    expfmt_parser_deinit(&im.parser);
    arena_deinit(&im.arena);
    return ok;
}

int ctl_tsdb_create_blocks(struct ctl *c)
{
    struct file_map file = { 0 };
    struct err ignored;
    if (c->f.tsdb_args.n == 0)
        return ctl_failf(c, "required argument 'input file' not provided");

    /* The input can be gigabytes long, so map it if possible. Input that must be read, such as a
     * pipe, has a size limit. */
    bool mapped = file_map_open(&file, fs_posix(), c->f.tsdb_args.v[0], &ignored) && file.map.n > 0;
    struct str text = str_of((const char *)file.map.p, file.map.n);
    bool ok = (mapped || ctl_read_file(c, c->f.tsdb_args.v[0], &text, &c->err)) &&
              tsdb_cmd_import(c, text, tsdb_cmd_dir(c, 1), IMPORT_VERBOSE) &&
              tsdb_cmd_flush(c, true);
    file_map_close(&file);
    return ok ? 0 : ctl_fail(c);
}
