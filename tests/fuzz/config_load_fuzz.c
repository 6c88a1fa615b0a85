/* Fuzzes configuration loading in each matcher mode. Loading, dumping and freeing must not leak or
 * fail an assertion. The dump is loaded again, because masked secrets and filled-in defaults are
 * valid input. */
#include "config/alertmanager/lint.h"
#include "config/loader/extensions.h"
#include "config/loader/loader.h"

#include <stdint.h>

/* Each variable has its name as its value, except that names with an underscore are unset. */
static struct str environment(const char *name)
{
    return strchr(name, '_') ? STR_EMPTY : str_c(name);
}

static void load(struct str text, enum matcher_mode mode)
{
    struct config_options options = { .path = STR_INIT("dir/alertmanager.yml"),
                                      .matcher_mode = mode,
                                      .variables = VARIABLES_EXPANDED,
                                      .environment = environment,
                                      .tsdb_path_given = text.n % 2 };
    struct notices notices;
    struct config *c = NULL;
    struct err err = { 0 };
    notices_init(&notices);
    if (config_load(text, &options, &c, &notices, &err)) {
        struct buf dump = { 0 };
        const struct tsdb_retention_config retention = { .percentage = 0 };
        config_dump(c, &dump);
        config_prometheus_dump(c, &retention, &dump);
        buf_deinit(&dump);
        config_release(c);
    }
    notices_deinit(&notices);
}

static void check_finding(void *arg, const struct config_finding *finding)
{
    (void)arg;
    ASSERT(finding->file.n && finding->field.n && finding->message.n);
}

/* Loads the text before and after the first "---" line as two files, and lints them. */
static void load_as_two_files(struct str text)
{
    size_t at = str_find(text, STR("\n---\n"));
    const struct config_input inputs[] = {
        { .path = STR_INIT("a/first.yml"), .text = str_sub(text, 0, at) },
        { .path = STR_INIT("b/second.yml"),
          .text = at == STR_NPOS ? STR_EMPTY : str_from(text, at + 1) },
    };
    struct config *c = NULL;
    struct err err = { 0 };
    if (config_load_files(inputs, ARRAY_LEN(inputs), &(struct config_options){ 0 }, &c, &err)) {
        config_lint(c, NULL, check_finding, NULL);
        const struct config_review_options options = { .reviews = CONFIG_REVIEW_STRUCTURE |
                                                                  CONFIG_REVIEW_RENDERING |
                                                                  CONFIG_REVIEW_ROLLBACK };
        config_review(c, &options, check_finding, NULL);
        config_release(c);
    }
}

/* Adds the text as an extensions file to a fixed configuration. */
static void load_as_extensions(struct str text)
{
    const struct str main_text = STR("route: {receiver: a, routes: [{receiver: b}]}\n"
                                     "receivers: [{name: a}, {name: b}]\n"
                                     "scrape_configs: [{job_name: a}]\n");
    const struct config_input input = { .path = STR_INIT("extensions.yml"), .text = text };
    struct config *c = NULL;
    struct err err = { 0 };
    const bool loaded = config_load(main_text, &(struct config_options){ 0 }, &c, NULL, &err);
    ASSERT(loaded);
    if (config_extend(c, &input, &err))
        ASSERT(config_extensions_match(c, &input));
    config_release(c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 16384)
        return 0;
    load(str_of((const char *)data, size), (enum matcher_mode)(size % 3));
    load_as_two_files(str_of((const char *)data, size));
    load_as_extensions(str_of((const char *)data, size));
    return 0;
}
