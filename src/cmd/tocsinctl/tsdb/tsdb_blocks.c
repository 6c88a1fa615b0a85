/* The subcommands `tsdb list`, `tsdb analyze` and `tsdb create-blocks-from openmetrics`. The first
 * two format what the TSDB's tool functions return. The importer in the last section is also used
 * to backfill rules. */

#include "base/crypto/aead.h"
#include "base/mem.h"
#include "base/text_file.h"
#include "base/utf8.h"
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/tsdb/tsdb_int.h"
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

#define BLOCK_MS            (2 * 3600 * INT64_C(1000))
#define BLOCK_TRIPLINGS_MAX 9
#define SAMPLES_PER_BATCH   5000
#define COLUMN_MIN          13 /* The minimum column width in promtool's table. */
#define COLUMN_GAP          2
#define COLUMNS             8
#define CHART_ROWS          12

/* ---- Block table ---- */

static void write_time(struct buf *out, int64_t ms, bool human)
{
    struct civil date;
    if (!human) {
        buf_i64(out, ms);
        return;
    }

    civil_from_unix(ms / 1000, /*ns=*/0, /*offset_s=*/0, &date);
    buf_printf(out, "%04lld-%02d-%02d %02d:%02d:%02d +0000 UTC", (long long)date.year, date.month,
               date.day, date.hour, date.minute, date.second);
}

static void add_row(struct ctl_table *table, const struct tsdb_block_info *block, bool human)
{
    struct buf cells[COLUMNS] = { 0 };
    buf_str(&cells[0], block->ulid);
    write_time(&cells[1], block->mint, human);
    write_time(&cells[2], block->maxt, human);
    go_duration_write(&cells[3], (block->maxt - block->mint) * CTL_NS_PER_MS);
    buf_u64(&cells[4], block->samples);
    buf_u64(&cells[5], block->chunks);
    buf_u64(&cells[6], block->series);
    if (human)
        size_write(&cells[7], (int64_t)block->size_bytes);
    else
        buf_i64(&cells[7], (int64_t)block->size_bytes);
    for (size_t k = 0; k < COLUMNS; k++)
        ctl_table_take(table, &cells[k]);
}

static void write_blocks(struct ctl *ctl, const struct tsdb_block_info *blocks, size_t n,
                         bool header, bool human)
{
    static const char *const names[COLUMNS] = { "BLOCK ULID", "MIN TIME",    "MAX TIME",
                                                "DURATION",   "NUM SAMPLES", "NUM CHUNKS",
                                                "NUM SERIES", "SIZE" };
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, COLUMNS);

    for (size_t k = 0; header && k < COLUMNS; k++)
        ctl_table_cell(&table, str_c(names[k]));
    for (size_t i = 0; i < n; i++)
        add_row(&table, &blocks[i], human);
    if (header && ctl->persona == CTL_TOCSINCTL && ctl_terminal_columns(ctl))
        ctl_table_print(ctl, &table);
    else
        ctl_table_write_plain(&table, COLUMN_GAP, COLUMN_MIN, COLUMNS - 1, &ctl->out);
}

static void write_blocks_json(struct ctl *ctl, const struct tsdb_block_info *blocks, size_t n)
{
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);
    jw_array(&writer);
    for (size_t i = 0; i < n; i++) {
        jw_object(&writer);
        jw_kv(&writer, STR("ulid"), blocks[i].ulid);
        jw_kv_i64(&writer, STR("minTime"), blocks[i].mint);
        jw_kv_i64(&writer, STR("maxTime"), blocks[i].maxt);
        jw_kv_u64(&writer, STR("numSamples"), blocks[i].samples);
        jw_kv_u64(&writer, STR("numChunks"), blocks[i].chunks);
        jw_kv_u64(&writer, STR("numSeries"), blocks[i].series);
        jw_kv_u64(&writer, STR("sizeBytes"), blocks[i].size_bytes);
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    buf_byte(&ctl->out, '\n');
}

struct tsdb_list_flags {
    struct str_list args;
    bool human;
};

#define HUMAN_READABLE(type_)                                                                      \
    CTL_FLAG(BOOL, type_, human, "human-readable", 'r', "false",                                   \
             "Show dates and sizes with units instead of raw numbers.")

static const struct flag tsdb_list_flags[] = { HUMAN_READABLE(struct tsdb_list_flags) };
static const struct command_arg tsdb_list_args[] = {
    ARG(struct tsdb_list_flags, args, "db path",
        /*repeated=*/true, DB_PATH_HELP),
};

static int run_tsdb_list(struct ctl *ctl)
{
    const struct tsdb_list_flags *flags = ctl->command_flags;
    struct tsdb_block_info *blocks;
    size_t n;
    if (!tsdb_list_blocks(fs_posix(), tsdb_cmd_dir(flags->args, 0), ctl->arena, &blocks, &n,
                          &ctl->err))
        return ctl_fail(ctl);
    if (ctl_adds_json(ctl))
        write_blocks_json(ctl, blocks, n);
    else
        write_blocks(ctl, blocks, n, /*header=*/true, flags->human);
    return tsdb_cmd_flush(ctl, /*all=*/true) ? 0 : ctl_fail(ctl);
}

static const struct command tsdb_list_command = {
    .name = "list",
    .run = run_tsdb_list,
    .values_bytes = sizeof(struct tsdb_list_flags),
    FLAGS(tsdb_list_flags),
    ARGS(tsdb_list_args),
    .help = "Print the time range and size of each block.",
    .examples = "% tsdb list -r data",
};

/* ---- analyze ---- */

static void write_counts(struct buf *out, const char *title, const struct storage_count *counts,
                         size_t n)
{
    buf_printf(out, "\n%s:\n", title);
    for (size_t i = 0; i < n; i++)
        buf_printf(out, "%llu %.*s\n", (unsigned long long)counts[i].value,
                   STR_ARG(counts[i].name));
}

/* Prints how the chunks are distributed over one size, as a bar chart of at most CHART_ROWS rows.
 * A bar has one mark for each percent of all_chunks. Sorts the sizes. */
static void write_distribution(struct buf *out, const char *title, struct tsdb_sizes *sizes,
                               size_t all_chunks)
{
    if (sizes->n == 0)
        return;

    mem_sort(sizes->v, sizes->n, sizeof *sizes->v, mem_compare_u32);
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

static void write_compaction(struct buf *out, struct tsdb_analysis *analysis)
{
    static const char *const kinds[] = { "float chunk", "float histogram chunk",
                                         "histogram chunk" };
    struct buf title = { 0 };
    buf_c(out, "\nCompaction analysis:\n\n");
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
        struct tsdb_sizes *const lists[] = { &analysis->samples[k], &analysis->bytes[k],
                                             &analysis->buckets[k] };
        static const char *const units[] = { "samples", "bytes", "buckets" };
        for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
            buf_reset(&title);
            buf_printf(&title, "%s per %s", units[i], kinds[k]);
            write_distribution(out, title.p, lists[i], analysis->chunks);
        }
    }
    buf_deinit(&title);
}

static void write_disk_usage(struct buf *out, const struct tsdb_analysis *analysis)
{
    if (analysis->disk_bytes == 0)
        return;

    const double percent_per_byte = 100 / (double)analysis->disk_bytes;
    uint64_t listed_bytes = 0;
    buf_printf(out, "Top %zu metric names by disk usage:\n", analysis->disk_usage_count);
    for (size_t i = 0; i < analysis->disk_usage_count; i++) {
        const struct storage_count *usage = &analysis->disk_usage[i];
        listed_bytes += usage->value;
        buf_printf(out, "%12" PRIu64 " bytes (%6.2f%%) %.*s\n", usage->value,
                   (double)usage->value * percent_per_byte, STR_ARG(usage->name));
    }
    buf_printf(out, "  total (top %8zu): %12" PRIu64 " bytes (%.2f%%)\n",
               analysis->disk_usage_count, listed_bytes, (double)listed_bytes * percent_per_byte);
    buf_printf(out, "  total (all %8zu): %12" PRIu64 " bytes\n", analysis->disk_names,
               analysis->disk_bytes);
}

struct tsdb_analyze_flags {
    struct str_list args;
    struct str match;
    int64_t limit;
    bool extended;
};

static const struct flag tsdb_analyze_flags[] = {
    CTL_FLAG(I64, struct tsdb_analyze_flags, limit, "limit", 0, "20", "Length of each ranking."),
    CTL_FLAG(BOOL, struct tsdb_analyze_flags, extended, "extended", 0, "false",
             "Also read the chunks, and report how full they are and which metrics take the most "
             "space."),
    CTL_FLAG(STR, struct tsdb_analyze_flags, match, "match", 0, NULL,
             "Count only the series that this selector matches.", .placeholder = "SELECTOR"),
};
static const struct command_arg tsdb_analyze_args[] = {
    ARG(struct tsdb_analyze_flags, args, "db path, block id", /*repeated=*/true,
        DB_PATH_HELP " A block's ULID may follow; the default is the newest block."),
};

static void write_analysis(struct buf *out, const struct tsdb_analyze_flags *flags,
                           struct tsdb_analysis *analysis)
{
    buf_printf(out, "Block ID: %.*s\nDuration: ", STR_ARG(analysis->block.ulid));
    go_duration_write(out, (analysis->block.maxt - analysis->block.mint) * CTL_NS_PER_MS);
    buf_printf(out, "\nTotal Series: %llu\n", (unsigned long long)analysis->block.series);
    if (flags->match.n)
        buf_printf(out, "Matcher: %.*s\n", STR_ARG(flags->match));
    buf_printf(out, "Label names: %zu\n", analysis->names);
    if (flags->match.n)
        buf_printf(out, "Matched series: %zu\n", analysis->matched);

    buf_printf(out,
               "Postings (unique label pairs): %zu\nPostings entries (total label pairs): %zu\n",
               analysis->pairs, analysis->entries);

    write_counts(out, "Label pairs most involved in churning", analysis->churn_pairs,
                 analysis->churn_pairs_count);
    write_counts(out, "Label names most involved in churning", analysis->churn_names,
                 analysis->churn_names_count);
    write_counts(out, "Most common label pairs", analysis->common_pairs,
                 analysis->common_pairs_count);
    write_counts(out, "Label names with highest cumulative label value length",
                 analysis->value_lengths, analysis->value_lengths_count);
    write_counts(out, "Highest cardinality labels", analysis->cardinality,
                 analysis->cardinality_count);
    write_counts(out, "Highest cardinality metric names", analysis->metrics,
                 analysis->metrics_count);
    if (flags->extended) {
        write_compaction(out, analysis);
        write_disk_usage(out, analysis);
    }
}

static void write_counts_json(struct json_writer *writer, struct str key,
                              const struct storage_count *counts, size_t n)
{
    jw_key_array(writer, key);
    for (size_t i = 0; i < n; i++) {
        jw_object(writer);
        jw_kv(writer, STR("name"), counts[i].name);
        jw_kv_u64(writer, STR("value"), counts[i].value);
        jw_object_end(writer);
    }
    jw_array_end(writer);
}

/* The last two rankings have the keys of /api/v1/status/tsdb. */
static void write_analysis_json(struct buf *out, const struct tsdb_analyze_flags *flags,
                                const struct tsdb_analysis *analysis)
{
    struct json_writer writer;
    json_writer_init(&writer, out);
    jw_object(&writer);
    jw_kv(&writer, STR("ulid"), analysis->block.ulid);
    jw_kv_i64(&writer, STR("minTime"), analysis->block.mint);
    jw_kv_i64(&writer, STR("maxTime"), analysis->block.maxt);
    jw_kv_u64(&writer, STR("numSeries"), analysis->block.series);
    if (flags->match.n)
        jw_kv_u64(&writer, STR("numMatchedSeries"), analysis->matched);
    jw_kv_u64(&writer, STR("numLabelNames"), analysis->names);
    jw_kv_u64(&writer, STR("numLabelPairs"), analysis->pairs);
    jw_kv_u64(&writer, STR("numPostingsEntries"), analysis->entries);

    write_counts_json(&writer, STR("churnByLabelValuePair"), analysis->churn_pairs,
                      analysis->churn_pairs_count);
    write_counts_json(&writer, STR("churnByLabelName"), analysis->churn_names,
                      analysis->churn_names_count);
    write_counts_json(&writer, STR("seriesCountByLabelValuePair"), analysis->common_pairs,
                      analysis->common_pairs_count);
    write_counts_json(&writer, STR("valueBytesByLabelName"), analysis->value_lengths,
                      analysis->value_lengths_count);
    write_counts_json(&writer, STR("labelValueCountByLabelName"), analysis->cardinality,
                      analysis->cardinality_count);
    write_counts_json(&writer, STR("seriesCountByMetricName"), analysis->metrics,
                      analysis->metrics_count);
    jw_object_end(&writer);
    buf_byte(out, '\n');
}

static int run_tsdb_analyze(struct ctl *ctl)
{
    const struct tsdb_analyze_flags *flags = ctl->command_flags;
    if (flags->extended && ctl_adds_json(ctl))
        return ctl_failf(ctl, "the charts of --extended are not available with -o json");

    /* Without a block argument, the last block is analyzed. */
    const struct str block = flags->args.n > 1 ? flags->args.v[1] : STR_EMPTY;
    struct matchers matchers = { 0 };
    struct tsdb_analysis analysis = { 0 };

    bool ok = (flags->match.n == 0 ||
               promql_parse_selector(ctl->arena, flags->match, &matchers, &ctl->err)) &&
              tsdb_analyze_block(fs_posix(), tsdb_cmd_dir(flags->args, 0), block,
                                 flags->match.n ? &matchers : NULL,
                                 flags->limit > 0 ? (size_t)flags->limit : 0, flags->extended,
                                 ctl->arena, &analysis, &ctl->err);
    if (ok && ctl_adds_json(ctl))
        write_analysis_json(&ctl->out, flags, &analysis);
    else if (ok)
        write_analysis(&ctl->out, flags, &analysis);

    tsdb_analysis_deinit(&analysis);
    matchers_deinit(&matchers);
    return ok && tsdb_cmd_flush(ctl, /*all=*/true) ? 0 : ctl_fail(ctl);
}

static const struct command tsdb_analyze_command = {
    .name = "analyze",
    .run = run_tsdb_analyze,
    .values_bytes = sizeof(struct tsdb_analyze_flags),
    FLAGS(tsdb_analyze_flags),
    ARGS(tsdb_analyze_args),
    .help =
        "Find the labels that create the most series.\n\n"
        "The command reads one block and ranks its metrics and labels by cardinality and by churn.",
    .examples = "% tsdb analyze --limit=10 data",
};

/* ---- create-blocks-from openmetrics ---- */

/* Adjacent lines whose samples all belong to one block. */
struct line_run {
    size_t from, to; /* byte offsets of its first line and of the end of its last line */

    /* The metric type at its first line, which decides whether le and quantile are normalized. */
    enum expfmt_type type;
};

/* An import reads the input once to find the section of the text that holds the samples of each
 * block, and then reads each section to write its block. Every line is therefore read twice,
 * however many blocks there are and in whatever order the samples come. */
struct section {
    int64_t block; /* the block starts at this multiple of block_ms */
    struct line_run *runs;
    size_t runs_count, runs_capacity;
};

struct create_blocks_flags {
    int64_t max_block_duration_ms;
    bool exact_block_duration, human;
};

static const struct flag create_blocks_flags[] = {
    HUMAN_READABLE(struct create_blocks_flags),
    SHARED_FLAG(BOOL, quiet, "quiet", 'q', "false",
                "Omit the list of new blocks and the progress display."),
    CTL_FLAG(PROM_DURATION, struct create_blocks_flags, max_block_duration_ms, "max-block-duration",
             0, "2h", "Longest time range of a new block. Values below 2h count as 2h.",
             .hidden = true),
    CTL_FLAG(BOOL, struct create_blocks_flags, exact_block_duration,
             "allow-incompatible-block-duration", 0, "false",
             "Permit block lengths other than 2h, 6h, 18h and so on.", .hidden = true),
};

struct import {
    struct ctl *ctl;
    const struct create_blocks_flags *flags;
    struct str text, dir;
    bool verbose, header_printed; /* header_printed refers to the table of blocks. */
    struct expfmt_parser parser;
    struct label *custom; /* From --label. */
    size_t custom_count;
    struct rng rng;
    struct arena arena; /* Holds the labels of the current line. */
    int64_t block_ms;
    wall_ms now;              /* The time in the ULID of the next block. */
    struct section *sections; /* ordered by block */
    size_t sections_count, sections_capacity;
    size_t sample_end;             /* The first pass has seen samples up to this offset. */
    const struct section *writing; /* NULL during the first pass */
    const struct line_run *run;    /* The run of that section that is being read. */
    size_t entries;
};

/* Parses the next entry, and periodically updates the progress line. */
static bool next_entry(struct import *import, enum expfmt_entry *e, struct err *err)
{
    if (import->verbose && import->entries % SAMPLES_PER_BATCH == 0 && import->text.n) {
        const struct section *section = import->writing;
        if (section) {
            const struct line_run *run = import->run;
            const double run_part =
                (double)(import->parser.at - run->from) / (double)(run->to - run->from);
            const double part =
                ((double)(run - section->runs) + run_part) / (double)section->runs_count;
            ctl_progress(import->ctl, "writing blocks",
                         ((double)(section - import->sections) + part) /
                             (double)import->sections_count);
        } else {
            ctl_progress(import->ctl, "reading",
                         (double)import->parser.at / (double)import->text.n);
        }
    }
    import->entries++;
    return expfmt_next(&import->parser, e, err);
}

int64_t tsdb_cmd_block_length(const struct create_blocks_flags *flags)
{
    const int64_t max_ms = flags->max_block_duration_ms;
    if (flags->exact_block_duration && max_ms > 0)
        return max_ms;

    int64_t length = BLOCK_MS;
    for (int i = 0; i < BLOCK_TRIPLINGS_MAX && length * 3 <= max_ms; i++)
        length *= 3;
    return length;
}

/* Adds the number of the current line to an error, unless the text was generated for a silent
 * import. Always returns false. */
static bool fail_at_line(const struct import *import, struct err *err)
{
    if (!import->verbose)
        return false;

    size_t line = 1;
    for (size_t i = 0; i < import->parser.entry_at; i++)
        if (import->text.p[i] == '\n')
            line++;
    return err_wrap(err, "line %zu", line);
}

/* Returns the number of the block that contains time t. */
static int64_t block_number(const struct import *import, int64_t t)
{
    const int64_t truncated = t / import->block_ms;
    return t % import->block_ms < 0 ? truncated - 1 : truncated;
}

/* Adds the parser's current line to the section of a block, and creates that if it is new. */
static void extend_section(struct import *import, int64_t block)
{
    size_t low = 0, high = import->sections_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (import->sections[middle].block < block)
            low = middle + 1;
        else
            high = middle;
    }

    if (low == import->sections_count || import->sections[low].block != block) {
        MEM_RESERVE(import->sections, import->sections_capacity, import->sections_count + 1);
        memmove(&import->sections[low + 1], &import->sections[low],
                (import->sections_count - low) * sizeof *import->sections);
        import->sections_count++;
        import->sections[low] = (struct section){ .block = block };
    }

    /* The last run continues if it has the previous sample. */
    struct section *section = &import->sections[low];
    if (section->runs_count == 0 ||
        section->runs[section->runs_count - 1].to != import->sample_end) {
        MEM_RESERVE(section->runs, section->runs_capacity, section->runs_count + 1);
        section->runs[section->runs_count++] =
            (struct line_run){ .from = import->parser.entry_at, .type = import->parser.type };
    }
    section->runs[section->runs_count - 1].to = import->parser.at;
    import->sample_end = import->parser.at;
}

/* Checks the syntax of the whole input and finds the section of each block. */
static bool index_sections(struct import *import, struct err *err)
{
    const struct expfmt_parser *parser = &import->parser;

    enum expfmt_entry entry;
    while (next_entry(import, &entry, err)) {
        if (entry == EXPFMT_END)
            return true;
        if (entry != EXPFMT_SERIES)
            continue;
        if (!parser->has_t || fabs((double)parser->t) >= EXPFMT_FARTHEST_MS)
            return err_set(err, ERR_INVALID, "%s timestamp for series %.*s",
                           parser->has_t ? "invalid" : "expected", STR_ARG(parser->series));
        extend_section(import, block_number(import, parser->t));
    }
    return false;
}

/* Returns the labels of the current line with those from --label applied. */
static bool line_labels(struct import *import, struct labels *out, struct err *err)
{
    bool duplicate;
    struct labels labels;
    arena_reset(&import->arena);
    if (!expfmt_labels(&import->parser, &import->arena, &labels, &duplicate, err))
        return false;

    if (import->custom_count == 0) {
        *out = labels;
        return true;
    }

    struct label *pairs =
        arena_alloc_array(&import->arena, labels.n + import->custom_count + 1, sizeof *pairs);
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++)
        pairs[n++] = labels.v[i];
    for (size_t i = 0; i < import->custom_count; i++)
        pairs[n++] = import->custom[i];
    *out = labels_normalize(pairs, n); /* The last of several equal names wins. */
    return true;
}

static void start_run(struct import *import, const struct line_run *run)
{
    import->run = run;
    import->parser.type = run->type;
    import->parser.at = run->from;
}

static bool has_more_lines(const struct import *import, const struct section *section)
{
    return import->parser.at < section->runs[section->runs_count - 1].to;
}

/* Appends the samples from the next SAMPLES_PER_BATCH lines of a section. */
static bool append_lines(struct import *import, const struct section *section,
                         struct appender *appender, struct err *err)
{
    const struct expfmt_parser *parser = &import->parser;

    for (size_t lines = 0; lines < SAMPLES_PER_BATCH && has_more_lines(import, section); lines++) {
        enum expfmt_entry entry;
        struct labels labels;
        series_ref ref = 0;
        if (parser->at >= import->run->to)
            start_run(import, import->run + 1);
        if (!next_entry(import, &entry, err))
            return false;
        if (entry != EXPFMT_SERIES)
            continue;
        if (!line_labels(import, &labels, err))
            return false;

        enum append_status status =
            append_sample(appender, &ref, &labels, parser->t, parser->value);
        if (status != APPEND_OK)
            return err_set(err, ERR_INVALID, "%.*s for series %.*s",
                           STR_ARG(append_status_text(status)), STR_ARG(parser->series));
    }
    return true;
}

/* Adds a section to a builder, in transactions whose size bounds the memory in use. */
static bool load_section(struct import *import, const struct section *section,
                         struct tsdb_builder *builder, struct err *err)
{
    expfmt_parser_init(&import->parser, EXPFMT_SYNTAX_OPENMETRICS, import->text);
    start_run(import, &section->runs[0]);

    while (has_more_lines(import, section)) {
        struct appender *appender;
        if (!tsdb_builder_appender(builder, &appender, err))
            return false;
        if (!append_lines(import, section, appender, err)) {
            append_rollback(appender);
            return fail_at_line(import, err);
        }
        if (!append_commit(appender, err))
            return false;
    }
    return true;
}

/* Writes the block of a section and prints its line of the table. */
static bool import_section(struct import *import, const struct section *section, struct err *err)
{
    /* The head rejects samples that are more than half of its range older than the newest one.
     * With twice the block length, the series of a block may arrive in any order. */
    struct tsdb_builder *builder = tsdb_builder_new(fs_posix(), import->dir, 2 * import->block_ms,
                                                    import->now++, &import->rng, err);
    if (!builder)
        return false;
    tsdb_builder_mark_out_of_order(builder);
    if (!load_section(import, section, builder, err)) {
        tsdb_builder_abandon(builder);
        return false;
    }

    struct tsdb_block_info info;
    if (!tsdb_builder_finish(builder, import->ctl->arena, &info, err))
        return false;
    if (import->verbose && !import->ctl->flags.quiet && info.ulid.n > 0) {
        write_blocks(import->ctl, &info, 1, !import->header_printed, import->flags->human);
        import->header_printed = true;
    }
    return true;
}

/* Parses the --label flags. */
static bool custom_labels(struct import *import, struct str_list labels, struct err *err)
{
    import->custom = arena_alloc_array(import->ctl->arena, labels.n, sizeof *import->custom);
    for (size_t i = 0; i < labels.n; i++) {
        struct str text = labels.v[i];
        size_t equal = str_find_byte(text, '=');
        if (equal == STR_NPOS)
            return err_set(err, ERR_INVALID, "expected KEY=VALUE got '%.*s'", STR_ARG(text));
        import->custom[import->custom_count++] =
            (struct label){ str_of(text.p, equal), str_from(text, equal + 1) };
    }
    return true;
}

bool tsdb_cmd_import(struct ctl *ctl, const struct create_blocks_flags *flags,
                     struct str_list labels, struct str text, struct str dir,
                     enum import_verbosity verbosity)
{
    struct import import = {
        .ctl = ctl,
        .flags = flags,
        .text = text,
        .dir = dir,
        .verbose = verbosity == IMPORT_VERBOSE,
        .block_ms = tsdb_cmd_block_length(flags),
        .now = clock_wall_ms(),
    };
    uint64_t seed;
    crypto_init();
    crypto_random(&seed, sizeof seed);
    rng_seed(&import.rng, seed);
    arena_init(&import.arena, ARENA_NO_LIMIT);
    expfmt_parser_init(&import.parser, EXPFMT_SYNTAX_OPENMETRICS, text);

    bool ok = custom_labels(&import, labels, &ctl->err) &&
              (index_sections(&import, &ctl->err) || fail_at_line(&import, &ctl->err)) &&
              fs_mkdir_all(fs_posix(), dir, &ctl->err);
    for (size_t i = 0; ok && i < import.sections_count; i++) {
        import.writing = &import.sections[i];
        ok = import_section(&import, import.writing, &ctl->err);
    }

    for (size_t i = 0; i < import.sections_count; i++)
        mem_free(import.sections[i].runs);
    mem_free(import.sections);
    expfmt_parser_deinit(&import.parser);
    arena_deinit(&import.arena);
    return ok;
}

struct openmetrics_flags {
    struct str_list labels, args;
};

static const struct flag backfill_openmetrics_flags[] = {
    CTL_FLAG(STRS, struct openmetrics_flags, labels, "label", 0, NULL,
             "Add this label to every series. Repeatable.", .placeholder = "NAME=VALUE"),
};
static const struct command_arg backfill_openmetrics_args[] = {
    ARG(struct openmetrics_flags, args, "input file, output directory", /*repeated=*/true,
        "OpenMetrics file in which every sample has a timestamp, then the directory for the "
        "blocks, by default data/."),
};

static int run_backfill_openmetrics(struct ctl *ctl)
{
    const struct openmetrics_flags *flags = ctl->command_flags;
    struct file_map file = { 0 };
    struct err ignored;
    if (flags->args.n == 0)
        return ctl_fail_missing_argument(ctl, "input file");

    /* The input can be gigabytes long, so map it if possible. Input that must be read, such as a
     * pipe, has a size limit. */
    bool mapped = file_map_open(&file, fs_posix(), flags->args.v[0], &ignored) && file.map.n > 0;
    struct str text = text_file_without_mark(str_of((const char *)file.map.p, file.map.n));
    bool ok = (mapped || ctl_read_file(ctl, flags->args.v[0], &text, &ctl->err)) &&
              tsdb_cmd_import(ctl, ctl->group_flags, flags->labels, text,
                              tsdb_cmd_dir(flags->args, 1), IMPORT_VERBOSE) &&
              tsdb_cmd_flush(ctl, /*all=*/true);
    file_map_close(&file);
    return ok ? 0 : ctl_fail(ctl);
}

static const struct command backfill_openmetrics_command = {
    .name = "openmetrics",
    .run = run_backfill_openmetrics,
    .values_bytes = sizeof(struct openmetrics_flags),
    FLAGS(backfill_openmetrics_flags),
    ARGS(backfill_openmetrics_args),
    .help = "Convert an OpenMetrics file to blocks.",
    .examples = "% tsdb create-blocks-from openmetrics samples.om new-blocks",
};

static const struct command create_blocks_from_command = {
    .name = "create-blocks-from",
    .values_bytes = sizeof(struct create_blocks_flags),
    FLAGS(create_blocks_flags),
    COMMANDS(&backfill_rules_command, &backfill_openmetrics_command),
    .help = "Write blocks of historical data.\n\n"
            "Move the new blocks into a server's TSDB directory to make them available to queries. "
            "They may overlap the server's own samples.",
    .examples = "% tsdb create-blocks-from -r openmetrics samples.om new-blocks",
};

const struct command tsdb_command = {
    .name = "tsdb",
    COMMANDS(&tsdb_bench_command, &tsdb_analyze_command, &tsdb_list_command, &tsdb_dump_command,
             &tsdb_dump_openmetrics_command, &create_blocks_from_command),
    .help = "Inspect, export and backfill TSDB directories.",
    .examples = "% tsdb list data",
};
