/* Checks that tocsin accepts and rejects the same configuration files as Alertmanager
 * (alertmanager/configs). An error must contain the key phrase of the case. Template globs are
 * checked too, as in `amtool check-config`. */
#include "base/glob.h"
#include "config/loader/loader.h"
#include "io/os/fs_posix.h"
#include "lib/cases.h"

#include <stdio.h>

/* The number of invalid files with an expected error phrase, and of errors that contained it. */
static size_t gists, gists_carried;

static bool load(struct str text, struct str path, struct err *err)
{
    struct config_options options = { .path = path, .fs = fs_posix() };
    struct config *c = NULL;
    struct buf files = { 0 };
    if (!config_load(text, &options, &c, NULL, err))
        return false;
    bool ok = true;
    for (size_t i = 0; ok && i < c->alertmanager->templates.n; i++)
        ok = glob_list(fs_posix(), c->alertmanager->templates.v[i], &files, err);
    buf_deinit(&files);
    config_release(c);
    return ok;
}

/* Loads the file of one case, which must succeed exactly if Alertmanager accepts it. An error must
 * contain the phrase in the case's "error_gist". */
static void run(const json_t *value, size_t line, void *arg)
{
    (void)line;
    (void)arg;
    struct str file = cases_get_str(value, "file"), summary = cases_get_str(value, "error_gist");
    bool valid = cases_get_bool(value, "valid", false);
    char path[512];
    struct buf text = { 0 };
    struct err err = { 0 };
    snprintf(path, sizeof path, "alertmanager/%.*s", STR_ARG(file));
    if (!cases_read(path, &text))
        return;
    bool ok = load(buf_view(&text), str_c(path), &err);
    bool carried = !summary.n || str_contains(err_text(&err), summary);
    if (!valid && summary.n) {
        gists++;
        gists_carried += !ok && carried;
    }
    if (ok != valid)
        cases_fail(path, "%s, but %s", valid ? "is valid" : "is invalid",
                   ok ? "was taken" : err.text);
    else if (!ok && !carried)
        cases_fail(path, "says \"%s\", not \"%.*s\"", err.text, STR_ARG(summary));
    else
        cases_pass();
    buf_deinit(&text);
}

int main(void)
{
    cases_begin("configs");
    cases_jsonl("alertmanager/configs/cases.jsonl", run, NULL);
    printf("%zu of %zu refusals carry their gist\n", gists_carried, gists);
    return cases_finish();
}
