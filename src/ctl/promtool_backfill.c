/* promtool tsdb create-blocks-from rules: what recording rules would have recorded, asked of a server and written as blocks.
 * All rules of a stretch of time go into its block together, as a text that the importer of OpenMetrics reads. */
#include "ctl/promtool_int.h"

#include "base/num.h"
#include "base/utf8.h"
#include "crypto/aead.h"
#include "ctl/tsdb.h"
#include "io/clock_io.h"
#include "io/fs_posix.h"
#include "promql/promql.h"
#include "rules/rule_file.h"

#define BLOCK_MS (2 * 3600 * INT64_C(1000))
#define LATEST_MS (3 * 3600 * INT64_C(1000)) /* newer samples are in the head */

struct backfill {
    struct ctl *ctl;
    struct str server;
    wall_ms start, end;
    struct rule_file *files;
    size_t files_count;
    uint64_t seed;
};

static void write_sample(struct buf *out, struct labels ls, double v, wall_ms t)
{
    buf_byte(out, '{');
    for (size_t i = 0; i < ls.n; i++) {
        bool is_name = str_eq(ls.v[i].name, STR("__name__"));
        buf_c(out, i ? "," : "");
        if (!is_name) {
            go_quote(out, ls.v[i].name);
            buf_byte(out, '=');
        }
        go_quote(out, ls.v[i].value);
    }
    buf_c(out, "} ");
    num_write_f64(out, v, 'g', -1);
    buf_printf(out, " %lld.%03d\n", (long long)(t / 1000), (int)(t % 1000));
}

static struct labels recorded_labels(struct arena *a, struct labels found, const struct rule_spec *rule)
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

static bool ask_rule(struct backfill *b, const struct rule_spec *rule, int64_t step_ms, wall_ms from, wall_ms to, struct buf *out)
{
    struct ctl *c = b->ctl;
    struct promql_result r;
    wall_ms first = (from + step_ms - 1) / step_ms * step_ms;
    const struct promtool_range q = { .server = b->server, .expr = rule->expr, .start = first, .end = to, .step_ms = step_ms };
    if (first > to)
        return true;
    if (!promtool_ask_range(c, &q, &r))
        return err_wrap(&c->err, "query range");
    for (size_t i = 0; i < r.n; i++) {
        struct labels ls = recorded_labels(c->arena, r.series[i].labels, rule);
        for (size_t k = 0; k < r.series[i].n; k++)
            write_sample(out, ls, r.series[i].v[k], r.series[i].t[k]);
    }
    return true;
}

static bool ask_all(struct backfill *b, wall_ms from, wall_ms to, struct buf *out)
{
    int64_t interval_ms = b->ctl->f.p.eval_interval_ns / 1000000;
    for (size_t i = 0; i < b->files_count; i++)
        for (size_t k = 0; k < b->files[i].groups_count; k++) {
            struct rule_group_spec g = rule_file_spec(&b->files[i], k, STR_EMPTY, interval_ms, b->ctl->arena);
            for (size_t r = 0; r < g.rules_count; r++)
                if (!g.rules[r].is_alert && !ask_rule(b, &g.rules[r], g.interval_ms, from, to, out))
                    return false;
        }
    return true;
}

static bool write_block(struct backfill *b, struct str text)
{
    struct ctl *c = b->ctl;
    struct tsdb_verb_out out = { .buf = &c->out };
    const struct tsdb_backfill o = { .input = text, .dir = c->f.output_dir, .max_block_ms = c->f.max_block_duration_ms,
                                     .quiet = true, .now = clock_wall_ms(), .seed = b->seed++ };
    return tsdb_verb_create_blocks(fs_posix(), &o, &out, &c->err);
}

static bool import(struct backfill *b)
{
    bool ok = true;
    for (wall_ms block = b->start / BLOCK_MS * BLOCK_MS; ok && block <= b->end; block += BLOCK_MS) {
        struct buf text = { 0 };
        wall_ms last = block + BLOCK_MS - 1;
        ctl_progress(b->ctl, "evaluating rules", (double)(block - b->start) / (double)(b->end - b->start));
        ok = ask_all(b, block > b->start ? block : b->start, last < b->end ? last : b->end, &text);
        if (ok && text.n) {
            buf_c(&text, "# EOF\n");
            ok = write_block(b, buf_view(&text));
        }
        buf_deinit(&text);
    }
    return ok;
}

static bool load_rules(struct backfill *b)
{
    struct ctl *c = b->ctl;
    const struct rule_file_options options = { .features = c->promql_features };
    bool ok = true;
    b->files = arena_alloc_array(c->arena, c->f.files.n, sizeof *b->files);
    for (size_t i = 0; ok && i < c->f.files.n; i++) {
        struct buf text = { 0 };
        ok = ctl_read_file(c->f.files.v[i], &text, &c->err);
        if (ok && !rule_file_parse(&b->files[b->files_count++], buf_view(&text), &options))
            ok = err_set(&c->err, ERR_INVALID, "rule importer parse error: %.*s: %.*s", STR_ARG(c->f.files.v[i]),
                         STR_ARG(b->files[i].errors[0]));
        buf_deinit(&text);
    }
    return ok;
}

static bool read_span(struct backfill *b)
{
    struct ctl *c = b->ctl;
    b->end = clock_wall_ms() - LATEST_MS;
    if (c->f.query_end.n && !promtool_parse_time(c->f.query_end, &b->end, &c->err))
        return err_wrap(&c->err, "error parsing end time");
    if (!promtool_parse_time(c->f.query_start, &b->start, &c->err))
        return err_wrap(&c->err, "error parsing start time");
    return b->start < b->end || err_set(&c->err, ERR_INVALID, "start time is not before end time");
}

int promtool_create_rule_blocks(void *program)
{
    struct ctl *c = program;
    struct backfill b = { .ctl = c, .server = promtool_server(c, c->f.p.server) };
    crypto_init();
    crypto_random(&b.seed, sizeof b.seed);
    bool ok = read_span(&b) && load_rules(&b) && import(&b);
    for (size_t i = 0; i < b.files_count; i++)
        rule_file_deinit(&b.files[i]);
    return ok ? 0 : ctl_fail(c);
}
