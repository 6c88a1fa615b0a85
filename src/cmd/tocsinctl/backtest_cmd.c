/* The subcommand `backtest`. It starts a backtest on the server, polls it and prints its report. */
#include "cmd/tocsinctl/ctl.h"

#include "base/url/url.h"
#include "io/os/clock_io.h"

#include <poll.h>
#include <signal.h>

#define POLL_MS     200
#define PERIODS_MAX 200

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
}

struct status {
    struct str id, state, error, report;
    double progress;
};

/* Sends a request below /api/v1/backtests and reads the status in its response. */
static bool request(struct ctl *c, const char *method, struct str server, struct str form,
                    struct status *s)
{
    struct ctl_response response;
    struct str path =
        arena_printf(c->arena, "/api/v1/backtests%s%.*s", s->id.n ? "/" : "", STR_ARG(s->id));
    if (!ctl_http(c, method, server, path, form,
                  form.n ? STR("application/x-www-form-urlencoded") : STR_EMPTY, &response))
        return false;

    struct str rejection = str_trim(response.body), progress = STR("0");
    const bool is_json = ctl_read_json(c->arena, response.body,
                                       (struct ctl_member[]){ { "error", .text = &rejection },
                                                              { "data.id", .text = &s->id },
                                                              { "data.state", .text = &s->state },
                                                              { "data.error", .text = &s->error },
                                                              { "data.progress", .raw = &progress },
                                                              { "data.report", .raw = &s->report },
                                                              { 0 } },
                                       &c->err);
    if (response.status != 200)
        return err_set(&c->err, ERR_INVALID, "the server responded with status %d: %.*s",
                       response.status, STR_ARG(rejection));

    struct json_reader r;
    json_reader_init(&r, progress, c->arena);
    jr_f64(&r, &s->progress);
    return is_json;
}

static bool add_file(struct ctl *c, struct buf *form, const char *name, struct str path)
{
    struct str text;
    if (path.n == 0)
        return true;
    if (!ctl_read_file(c, path, &text, &c->err))
        return false;
    http_form_add(form, name, text);
    return text.n > 0 || err_set(&c->err, ERR_INVALID, "%.*s is empty", STR_ARG(path));
}

static bool build_form(struct ctl *c, struct buf *form)
{
    struct go_time end = { .t = clock_wall() };
    if (c->f.end.n && !ctl_parse_time(c->f.end, &end, &c->err))
        return err_wrap(&c->err, "--end");

    const wall_ms end_ms = wire_time_to_ms(end.t), start_ms = end_ms - c->f.within_ns / 1000000;
    buf_printf(form, "start=%.3f&end=%.3f&all_rules=%s", (double)start_ms / 1000,
               (double)end_ms / 1000, c->f.all_rules ? "true" : "false");
    return add_file(c, form, "rules", c->f.import_file) &&
           add_file(c, form, "config", c->f.config_file);
}

/* ---- Printing ---- */

struct printer {
    struct ctl *c;
    struct ctl_table table;
};

/* One side of a row. */
struct figures {
    struct str count; /* Empty if the side lacks the row. */
    int64_t timeline[PERIODS_MAX], peak;
    size_t periods;
};

static void read_period(struct json_reader *r, void *arg)
{
    struct figures *f = arg;
    int64_t value;
    if (!jr_i64(r, &value) || f->periods == PERIODS_MAX)
        return;
    f->timeline[f->periods++] = value;
    f->peak = value > f->peak ? value : f->peak;
}

/* Draws one character for each period. The height is relative to `peak`. */
static struct str draw_timeline(struct ctl *c, const struct figures *f, int64_t peak)
{
    static const char *const bars[] = { "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█" };
    struct buf b = { 0 };
    for (size_t i = 0; i < f->periods; i++)
        buf_c(&b,
              f->timeline[i] <= 0 ? "." : bars[(int)(7.0 * (double)f->timeline[i] / (double)peak)]);
    return arena_str_take(c->arena, &b);
}

static void print_row(struct json_reader *r, void *arg)
{
    struct printer *p = arg;
    struct str name = STR("");
    struct figures sides[2] = { { .periods = 0 }, { .periods = 0 } };
    ctl_read_object(
        r, (struct ctl_member[]){ { "name", .text = &name },
                                  { "current.count", .raw = &sides[0].count },
                                  { "current.timeline", .each = read_period, .arg = &sides[0] },
                                  { "proposed.count", .raw = &sides[1].count },
                                  { "proposed.timeline", .each = read_period, .arg = &sides[1] },
                                  { 0 } });

    const int64_t peak = sides[0].peak > sides[1].peak ? sides[0].peak : sides[1].peak;
    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        ctl_table_cell(&p->table, i ? STR("") : ctl_one_line(p->c->arena, name));
        ctl_table_cell(&p->table, i ? STR("proposed") : STR("current"));
        ctl_table_cell(&p->table, sides[i].count.n ? sides[i].count : STR("-"));
        ctl_table_cell(&p->table, draw_timeline(p->c, &sides[i], peak));
    }
}

static void print_notification(struct json_reader *r, void *arg)
{
    struct printer *p = arg;
    struct str cells[5] = { STR(""), STR(""), STR(""), STR(""), STR("") };
    struct go_time at = { .zone = NULL };
    struct labels group = { 0 };
    ctl_read_object(r, (struct ctl_member[]){ { "time", .time = &at },
                                              { "side", .text = &cells[0] },
                                              { "receiver", .text = &cells[1] },
                                              { "integration", .text = &cells[2] },
                                              { "firing", .raw = &cells[3] },
                                              { "resolved", .raw = &cells[4] },
                                              { "groupLabels", .labels = &group },
                                              { 0 } });

    struct buf text = { 0 };
    labels_write(&text, group);
    ctl_table_date(p->c, &p->table, &at);
    for (size_t i = 0; i < ARRAY_LEN(cells); i++)
        ctl_table_cell(&p->table, ctl_one_line(p->c->arena, cells[i]));
    ctl_table_take(&p->table, &text);
}

/* Prints one array of the report as a table, unless it is empty. Commas separate the headings. */
static bool print_table(struct ctl *c, struct str report, const char *member, struct str headings,
                        size_t columns, void (*print)(struct json_reader *r, void *arg))
{
    struct printer p = { .c = c };
    struct str heading;
    ctl_table_init(&p.table, c->arena, columns);
    while (str_split(&headings, ',', &heading))
        ctl_table_cell(&p.table, heading);
    if (!ctl_read_json(c->arena, report,
                       (struct ctl_member[]){ { member, .each = print, .arg = &p }, { 0 } },
                       &c->err))
        return false;

    if (p.table.count > columns) {
        buf_byte(&c->out, '\n');
        ctl_table_write_plain(&p.table, 2, 0, columns - 1, &c->out);
    }
    return true;
}

static void print_warning(struct json_reader *r, void *arg)
{
    struct str text;
    if (jr_str(r, &text))
        ctl_warn(arg, text);
}

static bool print_report(struct ctl *c, struct str report)
{
    struct str start = STR(""), end = STR("");
    bool truncated = false;
    if (!ctl_read_json(c->arena, report,
                       (struct ctl_member[]){ { "start", .text = &start },
                                              { "end", .text = &end },
                                              { "truncated", .flag = &truncated },
                                              { "warnings", .each = print_warning, .arg = c },
                                              { 0 } },
                       &c->err))
        return false;
    if (str_eq(c->f.output, STR("json"))) {
        buf_printf(&c->out, "%.*s\n", STR_ARG(report));
        return true;
    }

    const bool lists = str_eq(c->f.output, STR("extended"));
    if (lists && truncated)
        ctl_warn(c, STR("only the first notifications are listed; the counts include all"));
    buf_printf(&c->out, "From %.*s to %.*s\n", STR_ARG(start), STR_ARG(end));
    return print_table(c, report, "alerts", STR("Alert,Configuration,Fired,Timeline"), 4,
                       print_row) &&
           print_table(c, report, "receivers", STR("Receiver,Configuration,Notifications,Timeline"),
                       4, print_row) &&
           (!lists ||
            print_table(c, report, "notifications",
                        STR("Time,Configuration,Receiver,Integration,Firing,Resolved,Group"), 7,
                        print_notification));
}

int ctl_backtest(struct ctl *c)
{
    struct buf buffer = { 0 };
    struct str server = STR_EMPTY;
    bool ok = ctl_default_server(c, &server, NULL, "required flag --url not provided") &&
              build_form(c, &buffer);
    const struct str form = arena_str_take(c->arena, &buffer);

    /* The first signal cancels the backtest, and the second one ends the program. */
    const struct sigaction action = { .sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND };
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);

    struct status s = { .id = STR("") };
    ok = ok && request(c, "POST", server, form, &s);
    while (ok && str_eq(s.state, STR("running"))) {
        ctl_progress(c, "Backtesting", s.progress);
        (void)poll(NULL, 0, POLL_MS);
        ok = request(c, interrupted ? "DELETE" : "GET", server, STR_EMPTY, &s);
    }
    ctl_progress_erase(c);

    if (ok && !str_eq(s.state, STR("done")))
        return s.error.n ? ctl_failf(c, "%.*s", STR_ARG(s.error))
                         : ctl_failf(c, "the backtest was cancelled");
    return ok && print_report(c, s.report) ? 0 : ctl_fail(c);
}
