/* The subcommands `tsdb dump` and `tsdb dump-openmetrics`. They print one line per sample of the
 * matching series, in label order. The seriesjson format prints only the labels of each series. */

#include "base/json/writer.h"
#include "base/num.h"
#include "cmd/tocsinctl/tsdb_int.h"
#include "io/os/fs_posix.h"
#include "model/labels.h"
#include "model/storage/merge.h"
#include "promql/promql.h"
#include "tsdb/tsdb.h"

#define OUT_BYTES (64u << 10)

enum dump_format { DUMP_PROM, DUMP_JSON, DUMP_OPENMETRICS };

struct str tsdb_cmd_dir(const struct ctl *c, size_t i)
{
    return i < c->f.tsdb_args.n ? c->f.tsdb_args.v[i] : STR("data/");
}

bool tsdb_cmd_flush(struct ctl *c, bool all)
{
    if (!all && c->out.n < OUT_BYTES)
        return true;
    ctl_progress_erase(c);
    bool ok = ctl_write(stdout, buf_view(&c->out));
    buf_reset(&c->out);
    return ok || err_set(&c->err, ERR_IO, "write /dev/stdout: failed");
}

static void write_json(struct buf *out, struct labels ls)
{
    struct json_writer w;
    json_writer_init(&w, out);
    labels_write_json(&w, ls);
    buf_byte(out, '\n');
}

/* Prints the float and histogram samples of a series in time order, with times in milliseconds. */
static bool write_prom(struct ctl *ctl, struct labels ls, const struct columns *c)
{
    struct buf text = { 0 };
    bool ok = true;
    labels_write_prometheus(&text, ls);

    for (size_t i = 0, k = 0; ok && (i < c->n || k < c->hn);) {
        bool is_float = k == c->hn || (i < c->n && c->t[i] <= c->ht[k]);
        buf_str(&ctl->out, buf_view(&text));
        buf_byte(&ctl->out, ' ');
        if (is_float)
            num_write_f64(&ctl->out, c->v[i], 'g', -1);
        else
            float_histogram_write(&ctl->out, c->h[k]);
        buf_printf(&ctl->out, " %lld\n", (long long)(is_float ? c->t[i] : c->ht[k]));
        i += is_float;
        k += !is_float;
        ok = tsdb_cmd_flush(ctl, false);
    }
    buf_deinit(&text);
    return ok;
}

/* Appends name{labels}. A name outside the classic character set is quoted, and such a metric name
 * moves into the braces. promtool 3.14 quotes neither, and then cannot import its own output. */
static void write_openmetrics_series(struct buf *out, struct labels ls)
{
    struct str name = labels_get(ls, STR("__name__"));
    const bool quoted = name.n && !metric_name_is_classic(name);
    const char *separator = quoted ? "," : "";

    buf_str(out, quoted ? STR_EMPTY : name);
    buf_byte(out, '{');
    if (quoted)
        tsdb_cmd_quote(out, name);

    for (size_t i = 0; i < ls.n; i++) {
        if (str_eq(ls.v[i].name, STR("__name__")))
            continue;
        buf_c(out, separator);
        separator = ",";
        if (label_name_is_classic(ls.v[i].name))
            buf_str(out, ls.v[i].name);
        else
            tsdb_cmd_quote(out, ls.v[i].name);
        buf_byte(out, '=');
        tsdb_cmd_quote(out, ls.v[i].value);
    }
    buf_byte(out, '}');
}

/* Prints the float samples of a series as `name{labels} value seconds`. Histograms are omitted. */
static bool write_openmetrics(struct ctl *ctl, struct labels ls, const struct columns *c)
{
    struct buf text = { 0 };
    bool ok = true;
    write_openmetrics_series(&text, ls);

    for (size_t i = 0; ok && i < c->n; i++) {
        buf_str(&ctl->out, buf_view(&text));
        buf_byte(&ctl->out, ' ');
        num_write_f64(&ctl->out, c->v[i], 'g', -1);
        buf_byte(&ctl->out, ' ');
        num_write_f64(&ctl->out, (double)c->t[i] / 1000, 'f', 3);
        buf_byte(&ctl->out, '\n');
        ok = tsdb_cmd_flush(ctl, false);
    }
    buf_deinit(&text);
    return ok;
}

void tsdb_cmd_quote(struct buf *out, struct str s)
{
    buf_byte(out, '"');
    for (size_t i = 0; i < s.n; i++) {
        if (s.p[i] == '\n') {
            buf_c(out, "\\n");
            continue;
        }
        if (s.p[i] == '"' || s.p[i] == '\\')
            buf_byte(out, '\\');
        buf_byte(out, s.p[i]);
    }
    buf_byte(out, '"');
}

static bool write_set(struct ctl *c, enum dump_format format, struct series_set *set)
{
    struct columns samples = { 0 };
    struct series *s = NULL;
    bool ok = true;

    while (ok && (ok = series_set_next(set, &s, &c->err)) && s) {
        columns_reset(&samples);
        ok = series_read(s, c->f.min_time, c->f.max_time, &samples, &c->err);
        if (ok && format != DUMP_JSON)
            ok = (format == DUMP_PROM ? write_prom : write_openmetrics)(c, s->labels, &samples);
        else if (ok && (samples.n || samples.hn))
            write_json(&c->out, s->labels);
        ok = ok && tsdb_cmd_flush(c, false);
    }
    columns_deinit(&samples);
    return ok;
}

/* Prints each series that matches any selector once, or all series if there is no selector. Closes
 * the querier. */
static bool write_selected(struct ctl *c, enum dump_format format, struct querier *q)
{
    const struct str_list selectors = c->f.matchers;
    const size_t n = selectors.n ? selectors.n : 1;
    struct matchers *ms = arena_alloc_array(c->arena, n, sizeof *ms);
    struct series_set **sets = arena_alloc_array(c->arena, n, sizeof(struct series_set *));
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++)
        ok = (selectors.n == 0 ||
              promql_parse_selector(c->arena, selectors.v[i], &ms[i], &c->err)) &&
             querier_select(q, &ms[i], NULL, &sets[i], &c->err);
    ok = ok && write_set(c, format, merge_series_sets(c->arena, sets, n));

    querier_close(q);
    for (size_t i = 0; i < n; i++)
        matchers_deinit(&ms[i]);
    return ok;
}

static int dump(struct ctl *c, enum dump_format format)
{
    const struct tsdb_options o = {
        .fs = fs_posix(), .dir = tsdb_cmd_dir(c, 0), .read_only = true, .no_lock = true, .seed = 1
    };
    struct tsdb *db;
    struct querier *q;

    if (!fs_exists(o.fs, o.dir))
        return ctl_failf(c, "opening the db dir: stat %.*s: no such file or directory",
                         STR_ARG(o.dir));
    if (!tsdb_open(&o, 0, &db, &c->err))
        return ctl_fail(c);

    bool ok =
        storage_querier(tsdb_storage(db), c->arena, c->f.min_time, c->f.max_time, &q, &c->err) &&
        write_selected(c, format, q);
    if (ok && format == DUMP_OPENMETRICS)
        buf_c(&c->out, "# EOF\n");
    tsdb_close(db);
    return ok && tsdb_cmd_flush(c, true) ? 0 : ctl_fail(c);
}

int ctl_tsdb_dump(struct ctl *c)
{
    return dump(c, str_eq(c->f.format, STR("seriesjson")) ? DUMP_JSON : DUMP_PROM);
}

int ctl_tsdb_dump_openmetrics(struct ctl *c)
{
    return dump(c, DUMP_OPENMETRICS);
}
