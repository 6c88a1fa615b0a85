/* The subcommand `tsdb create-blocks-from rules`. It evaluates recording rules over a past time
 * range with range queries to a server, and writes the results as blocks.
 *
 * The results of all rules for one block's time range are collected as OpenMetrics text and passed
 * to the importer. The importer cannot add samples that are older than the last sample of their
 * series. A rule whose name already occurs in the text therefore starts another block. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/map.h"
#include "base/num.h"
#include "cmd/tocsinctl/tsdb_int.h"
#include "io/os/clock_io.h"
#include "model/duration.h"
#include "rules/manager.h"
#include "rules/rule_file.h"

/* By default, the range ends this long ago, because newer samples may still be in the head. */
#define LATEST_MS (3 * 3600 * INT64_C(1000))

struct backfill {
    struct ctl *ctl;
    wall_ms start, end;
    struct rule_file *files;
    size_t files_count;
    struct buf text;  /* The samples of the current block. */
    struct map names; /* The names of the rules in the current block. */
};

static void write_sample(struct buf *out, struct labels ls, double v, wall_ms t)
{
    buf_byte(out, '{');
    for (size_t i = 0; i < ls.n; i++) {
        bool is_name = str_eq(ls.v[i].name, STR("__name__"));
        buf_c(out, i ? "," : "");
        if (!is_name) {
            tsdb_cmd_quote(out, ls.v[i].name);
            buf_byte(out, '=');
        }
        tsdb_cmd_quote(out, ls.v[i].value);
    }

    buf_c(out, "} ");
    num_write_f64(out, v, 'g', -1);
    buf_printf(out, " %lld.%03d\n", (long long)(t / 1000), (int)(t % 1000));
}

/* Returns the labels of a result series with the rule's labels and name applied. */
static struct labels recorded_labels(struct arena *a, struct labels found,
                                     const struct rule_spec *rule)
{
    struct label *v = arena_alloc_array(a, found.n + rule->labels.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < found.n; i++)
        v[n++] = found.v[i];
    for (size_t i = 0; i < rule->labels.n; i++)
        v[n++] = rule->labels.v[i];
    v[n++] = (struct label){ STR("__name__"), rule->name };
    return labels_normalize(v, n);
}

/* Evaluates a rule over a range and appends its float samples as OpenMetrics text. */
static bool evaluate_rule(struct ctl *c, const struct rule_spec *rule, struct promtool_range q,
                          struct buf *out)
{
    struct json_reader all, points;
    struct promtool_result response;

    q.expr = rule->expr;
    if (!promtool_fetch_range(c, &q, &response))
        return err_wrap(&c->err, "query range");

    json_reader_init(&all, response.result, c->arena);
    for (jr_array(&all); jr_element(&all);) {
        struct promtool_series s = promtool_read_series(&all);
        struct labels ls = recorded_labels(c->arena, s.labels, rule);
        json_reader_init(&points, s.floats, c->arena);
        for (jr_array(&points); jr_element(&points);) {
            wall_ms t;
            double v = promtool_read_point(&points, &t);
            write_sample(out, ls, v, t);
        }
        if (!jr_finish(&points, &c->err))
            return false;
    }
    return jr_finish(&all, &c->err);
}

/* Writes the collected samples as a block, if there are any, and starts an empty one. */
static bool write_block(struct backfill *b)
{
    struct ctl *c = b->ctl;
    map_reset(&b->names);
    if (b->text.n == 0)
        return true;
    buf_c(&b->text, "# EOF\n");
    bool ok = tsdb_cmd_import(c, buf_view(&b->text), c->f.output_dir, IMPORT_SILENT);
    buf_reset(&b->text);
    return ok;
}

/* Evaluates the recording rules of a group from `from` to `to`. It uses the same evaluation times
 * as a server with this rule file, so that backfilled and live samples line up. */
static bool evaluate_group(struct backfill *b, const struct rule_group_spec *g, wall_ms from,
                           wall_ms to)
{
    wall_ms tick =
        (rule_tick_before(g, from * RULE_NS_PER_MS) + RULE_NS_PER_MS / 2) / RULE_NS_PER_MS;
    const struct promtool_range q = { .server = b->ctl->f.p.server,
                                      .start = tick < from ? tick + g->interval_ms : tick,
                                      .end = to,
                                      .step_ms = g->interval_ms };

    for (size_t i = 0; q.start <= to && i < g->rules_count; i++) {
        const struct rule_spec *rule = &g->rules[i];
        if (rule->is_alert)
            continue;
        if ((map_get(&b->names, rule->name) && !write_block(b)) ||
            !evaluate_rule(b->ctl, rule, q, &b->text))
            return false;
        map_put(&b->names, rule->name, b);
    }
    return true;
}

/* Evaluates all groups for the time range of one block and writes it. The responses use a temporary
 * arena, because those for several months would not fit in memory. */
static bool backfill_block(struct backfill *b, wall_ms from, wall_ms to)
{
    struct ctl *c = b->ctl;
    struct arena responses, *saved_arena = c->arena;
    bool ok = true;

    arena_init(&responses, ARENA_NO_LIMIT);
    c->arena = &responses;

    for (size_t i = 0; ok && i < b->files_count; i++)
        for (size_t k = 0; ok && k < b->files[i].groups_count; k++) {
            struct rule_group_spec g = rule_file_spec(&b->files[i], k, c->f.files.v[i],
                                                      c->f.p.eval_interval_ns / 1000000, c->arena);
            ok = g.interval_ms > 0
                     ? evaluate_group(b, &g, from, to)
                     : err_set(&c->err, ERR_INVALID, "--eval-interval must be at least 1ms");
        }

    ok = ok && write_block(b);
    c->arena = saved_arena;
    arena_deinit(&responses);
    return ok;
}

/* Divides the time range at block boundaries and backfills each part. */
static bool backfill_range(struct backfill *b)
{
    bool ok = true;
    int64_t length = tsdb_cmd_block_length(b->ctl->f.max_block_duration_ms);
    for (wall_ms block = b->start / length * length; ok && block <= b->end; block += length) {
        wall_ms last = block + length - 1;
        ctl_progress(b->ctl, "evaluating rules",
                     (double)(block - b->start) / (double)(b->end - b->start));
        ok = backfill_block(b, block > b->start ? block : b->start, last < b->end ? last : b->end);
    }

    buf_deinit(&b->text);
    map_deinit(&b->names);
    return ok;
}

static bool load_rules(struct backfill *b)
{
    struct ctl *c = b->ctl;
    const struct rule_file_options options = { .features = c->promql_features };
    bool ok = true;
    b->files = arena_alloc_array(c->arena, c->f.files.n, sizeof *b->files);
    for (size_t i = 0; ok && i < c->f.files.n; i++) {
        struct str text;
        ok = ctl_read_file(c, c->f.files.v[i], &text, &c->err);
        if (ok && !rule_file_parse(&b->files[b->files_count++], text, &options))
            ok = err_set(&c->err, ERR_INVALID, "rule importer parse error: %.*s: %.*s",
                         STR_ARG(c->f.files.v[i]), STR_ARG(b->files[i].errors[0]));
    }
    return ok;
}

/* Parses and validates --start and --end. */
static bool read_span(struct backfill *b)
{
    struct ctl *c = b->ctl;
    b->end = clock_wall_ms() - LATEST_MS;
    if (!promtool_flag_time(c, c->f.query_end, "end", &b->end))
        return false;
    if (!promtool_parse_time(c->f.query_start, &b->start, &c->err))
        return err_wrap(&c->err, "error parsing start time");

    if (b->start < 0 || b->end > DURATION_MS_MAX)
        return err_set(
            &c->err, ERR_INVALID,
            "the time range must be between the years 1970 and 2262; numeric times are in seconds");
    return b->start < b->end || err_set(&c->err, ERR_INVALID, "start time is not before end time");
}

int promtool_create_rule_blocks(struct ctl *c)
{
    struct backfill b = { .ctl = c };
    bool ok = ctl_default_server(c, &c->f.p.server, PROMTOOL_DEFAULT_URL, NULL) && read_span(&b) &&
              load_rules(&b) && backfill_range(&b);
    for (size_t i = 0; i < b.files_count; i++)
        rule_file_deinit(&b.files[i]);
    return ok ? 0 : ctl_fail(c);
}
