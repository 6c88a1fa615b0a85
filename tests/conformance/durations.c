/* Checks the parsing and formatting of configuration durations. The recorded errors come from an
 * older Prometheus that has only one message, so the unit tests cover the current messages. */
#include "lib/cases.h"
#include "model/duration.h"

static void run_case(const json_t *value, size_t line, void *arg)
{
    (void)line;
    (void)arg;
    struct str input = cases_get_str(value, "input"), printed = cases_get_str(value, "printed");
    struct buf what = { 0 }, text = { 0 };
    struct err err = { 0 };
    int64_t ms = 0;
    buf_printf(&what, "`%.*s`", STR_ARG(input));
    bool ok = duration_parse(input, &ms, &err);
    if (ok)
        duration_write(&text, ms);
    if (ok != cases_get_bool(value, "valid", false))
        cases_fail(what.p, "%s", ok ? "taken" : err.text);
    else if (ok && printed.p != NULL)
        cases_check_str(what.p, buf_view(&text), printed);
    else
        cases_pass();
    buf_deinit(&what);
    buf_deinit(&text);
}

int main(void)
{
    cases_begin("durations");
    cases_jsonl("prometheus/durations.jsonl", run_case, NULL);
    return cases_finish();
}
