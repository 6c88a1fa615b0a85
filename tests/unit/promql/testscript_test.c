/* Runs the scenarios for test scripts, which check loading and the reporting of mismatches. The
 * commands are:
 *
 * - `script` prints the report, the counts, and any error that ended the script.
 * - `line TEXT [--first=N]` prints the series and samples of one line. */
#include "lib/scenario.h"

#include "model/sample.h"
#include "promql/testscript.h"

static void script(void)
{
    struct buf report = { 0 };
    struct testscript_counts counts = { 0 };
    struct err err = { 0 };
    bool ok = testscript_run(scenario_more(), &report, &counts, &err);
    scenario_print("%.*s%zu passed, %zu failed", STR_ARG(buf_view(&report)), counts.passed,
                   counts.failed);
    assert_int_equal(ok, err.code == ERR_NONE);
    if (!ok) {
        assert_true(
            str_starts(err_text(&err), arena_printf(scenario_arena(), "line %u: ", err.line)));
        scenario_print_err(&err);
    }
    buf_deinit(&report);
}

/* Writes one sample in script notation. "!" marks a histogram with an explicit reset hint. */
static void write_item(struct buf *b, const struct script_item *item)
{
    if (item->omitted)
        buf_byte(b, '_');
    else if (item->h)
        script_histogram_write(b, item->h);
    else
        buf_printf(b, is_stale_nan(item->v) ? "stale" : "%g", item->v);
    buf_c(b, item->hint_stated ? "!" : "");
}

/* line TEXT [--first=N]: parses a series line, and prints its labels and its samples or start
 * times. */
static void line(void)
{
    struct script_line l = { .n = 1 };
    struct err err = { 0 };
    struct buf b = { 0 };
    struct str text = scenario_more().n ? str_trim(scenario_more()) : scenario_word(1);
    bool ok = scenario_has("first")
                  ? script_line_parse_first(scenario_arena(), text,
                                            (size_t)scenario_number("first", 0), &l, &err)
                  : script_line_parse_load(scenario_arena(), text, &l, &err);
    assert_int_equal(ok, err.code == ERR_NONE);
    if (!ok) {
        scenario_print_err(&err);
        return;
    }
    for (size_t i = 0; i < l.n; i++) {
        buf_byte(&b, ' ');
        if (l.is_start_times)
            buf_printf(&b, l.has_start[i] ? "%lldms" : "_", (long long)l.starts[i]);
        else
            write_item(&b, &l.v[i]);
    }
    scenario_print("%s%s", scenario_show(l.labels), arena_str_take(scenario_arena(), &b).p);
}

static void no_op(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = { { "script", script },
                                                        { "line", line },
                                                        { NULL, NULL } };
    static const char *const paths[] = { "tests/unit/promql/testscript.scn",
                                         "tests/unit/promql/testscript_line.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ no_op, no_op, commands }, paths);
}
