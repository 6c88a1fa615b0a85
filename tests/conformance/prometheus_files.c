/* Checks that tocsin accepts and rejects the same configuration and rule files as Prometheus
 * (prometheus/config and prometheus/rules). The number of errors that contain the expected phrase
 * is only printed, because the cases come from several releases with different messages. */
#include "config/loader/loader.h"
#include "io/os/fs_posix.h"
#include "lib/cases.h"
#include "rules/rule_file.h"

#include <stdio.h>

/* The number of rejected files with an expected error phrase, and of errors that contained it. */
static size_t gists, gists_carried;

/* Passes if tocsin's verdict on a file, ok, is that of Prometheus. message is tocsin's error. */
static void check(const json_t *value, const char *path, bool ok, struct str message)
{
    struct str summary = cases_get_str(value, "error_gist");
    bool valid = cases_get_bool(value, "valid", false);
    if (!valid && !ok && summary.n) {
        gists++;
        gists_carried += str_contains(message, summary);
    }
    if (ok == valid)
        cases_pass();
    else
        cases_fail(path, "%s, but %s", valid ? "is valid" : "is invalid",
                   ok ? "was taken" : "was refused");
    if (ok != valid)
        printf("  %.*s\n", STR_ARG(message));
}

static bool read_case(const json_t *value, char path[512], struct buf *text)
{
    snprintf(path, 512, "prometheus/%.*s", STR_ARG(cases_get_str(value, "file")));
    return cases_read(path, text);
}

static void run_config(const json_t *value, size_t line, void *arg)
{
    char path[512];
    struct buf text = { 0 };
    struct err err = { 0 };
    struct config *c = NULL;
    (void)line;
    (void)arg;
    if (read_case(value, path, &text)) {
        const struct config_options options = { .path = str_c(cases_path(path)),
                                                .fs = fs_posix(),
                                                .tsdb_path_given = true };
        bool ok = config_load(buf_view(&text), &options, &c, NULL, &err);
        check(value, path, ok, err_text(&err));
        if (ok)
            config_release(c);
    }
    buf_deinit(&text);
}

static void run_rules(const json_t *value, size_t line, void *arg)
{
    char path[512];
    struct buf text = { 0 }, message = { 0 };
    struct rule_file f;
    bool legacy = str_eq(cases_get_str(value, "name_validation_scheme"), STR("legacy"));
    const struct rule_file_options options = { .names = legacy ? NAMES_LEGACY : NAMES_UTF8 };
    (void)line;
    (void)arg;
    if (read_case(value, path, &text)) {
        bool ok = rule_file_parse(&f, buf_view(&text), &options);
        for (size_t i = 0; i < f.errors_count; i++)
            buf_printf(&message, "%.*s\n", STR_ARG(f.errors[i].text));
        check(value, path, ok, buf_view(&message));
        rule_file_deinit(&f);
    }
    buf_deinit(&text);
    buf_deinit(&message);
}

int main(void)
{
    cases_begin("prometheus_files");
    cases_jsonl("prometheus/config_cases.jsonl", run_config, NULL);
    cases_jsonl("prometheus/rules_cases.jsonl", run_rules, NULL);
    printf("%zu of %zu refusals carry their gist\n", gists_carried, gists);
    return cases_finish();
}
