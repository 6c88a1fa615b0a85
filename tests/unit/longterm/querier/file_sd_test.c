/* Runs scenarios that read addresses from discovery files. */
#include "longterm/querier/file_sd.h"

#include "lib/spy_bucket.h"

static void print_list(const char *title, const struct str_list *l)
{
    for (size_t i = 0; i < l->n; i++)
        scenario_print("%s%.*s", title, STR_ARG(l->v[i]));
}

/* targets PATTERN [PATTERN]: appends to a list that already has one address. */
static void targets(void)
{
    const struct str patterns[] = { scenario_word(1), scenario_word(2) };
    struct str_list found = { &STR("before"), 1 };
    struct err err;
    if (!sd_files_read_targets(site.fs, scenario_arena(),
                               &(struct str_list){ patterns, patterns[1].n ? 2 : 1 }, &found, &err))
        scenario_print_err(&err);
    print_list("", &found);
}

/* endpoints [TEXT] [--file=PATH] */
static void endpoints(void)
{
    const struct sd_files f = { .fs = site.fs,
                                .config = scenario_more().n ? scenario_more() : scenario_word(1),
                                .config_file = scenario_option("file") };
    struct str_list found = { 0 }, strict = { 0 };
    struct err err;
    if (!sd_files_read_endpoints(&f, scenario_arena(), &found, &strict, &err))
        scenario_print_err(&err);
    print_list("", &found);
    print_list("strict ", &strict);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "targets", targets }, { "endpoints", endpoints }, SPY_BUCKET_COMMANDS, { 0 }
    };
    return scenario_main(&(struct scenario_fixture){ spy_bucket_begin, spy_bucket_end, commands },
                         (const char *const[]){ "tests/unit/longterm/querier/file_sd.scn", NULL });
}
