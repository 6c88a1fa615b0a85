/* Checks that the server prints a configuration exactly as Alertmanager 0.35 does
 * (alertmanager/configs/dumps.jsonl). For every valid file, the printed configuration must also
 * load and print identically. */
#include "config/loader/loader.h"
#include "io/os/fs_posix.h"
#include "lib/cases.h"

#include <stdio.h>

#define DIRECTORY "/directory/of/the/file"

/* Loads the configuration in text and appends its printed form to out. */
static bool dump(struct str text, struct buf *out, struct err *err)
{
    struct config_options options = { .path = STR(DIRECTORY "/am.yml"), .fs = fs_posix() };
    struct config *c = NULL;
    struct buf shown = { 0 };
    if (!config_load(text, &options, &c, NULL, err))
        return false;
    config_dump(c, &shown);
    config_release(c);
    struct str rest = buf_view(&shown);
    for (size_t at; (at = str_find(rest, STR(DIRECTORY))) != STR_NPOS;
         rest = str_from(rest, at + strlen(DIRECTORY))) {
        buf_str(out, str_sub(rest, 0, at));
        buf_c(out, "<dir>"); /* The recordings use this placeholder. */
    }
    buf_str(out, rest);
    buf_deinit(&shown);
    return true;
}

static bool read_case(const json_t *value, char path[512], struct buf *text)
{
    struct str file = cases_get_str(value, "file");
    snprintf(path, 512, "alertmanager/%.*s", STR_ARG(file));
    return cases_read(path, text);
}

static void report_first_differing_line(const char *path, struct str want, struct str got)
{
    struct str a, b;
    bool more_a, more_b;
    do {
        a = b = STR_EMPTY;
        more_a = str_split(&want, '\n', &a);
        more_b = str_split(&got, '\n', &b);
    } while (more_a && more_b && str_eq(a, b));
    cases_fail(path, "`%.*s`, not `%.*s`", STR_ARG(b), STR_ARG(a));
}

/* Checks that the file of a case prints as it does in Alertmanager (the member "original"). */
static void as_recorded(const json_t *value, size_t line, void *arg)
{
    char path[512];
    struct buf text = { 0 }, shown = { 0 };
    struct err err = { 0 };
    struct str want = cases_get_str(value, "original");
    (void)line, (void)arg;
    if (read_case(value, path, &text)) {
        if (!dump(buf_view(&text), &shown, &err))
            cases_fail(path, "%s", err.text);
        else if (!str_eq(buf_view(&shown), want))
            report_first_differing_line(path, want, buf_view(&shown));
        else
            cases_pass();
    }
    buf_deinit(&text);
    buf_deinit(&shown);
}

/* Loads an earlier output of dump() as a configuration, and prints it to again. */
static bool dump_shown(struct str shown, struct buf *again, struct err *err)
{
    struct buf text = { 0 };
    size_t at;
    while ((at = str_find(shown, STR("<dir>"))) != STR_NPOS) {
        buf_str(&text, str_sub(shown, 0, at));
        buf_c(&text, DIRECTORY);
        shown = str_from(shown, at + strlen("<dir>"));
    }
    buf_str(&text, shown);
    bool ok = dump(buf_view(&text), again, err);
    buf_deinit(&text);
    return ok;
}

/* Checks that the printed form of a valid file can be loaded, and then prints identically. */
static void shown_again(const json_t *value, size_t line, void *arg)
{
    char path[512];
    struct buf text = { 0 }, shown = { 0 }, again = { 0 };
    struct err err = { 0 };
    (void)line, (void)arg;
    if (cases_get_bool(value, "valid", false) && read_case(value, path, &text)) {
        if (!dump(buf_view(&text), &shown, &err))
            cases_fail(path, "%s", err.text);
        else if (!dump_shown(buf_view(&shown), &again, &err))
            cases_fail(path, "what is shown is refused: %s", err.text);
        else if (!str_eq(buf_view(&shown), buf_view(&again)))
            report_first_differing_line(path, buf_view(&shown), buf_view(&again));
        else
            cases_pass();
    }
    buf_deinit(&text);
    buf_deinit(&shown);
    buf_deinit(&again);
}

int main(void)
{
    cases_begin("config_dump");
    cases_jsonl("alertmanager/configs/dumps.jsonl", as_recorded, NULL);
    cases_jsonl("alertmanager/configs/cases.jsonl", shown_again, NULL);
    return cases_finish();
}
