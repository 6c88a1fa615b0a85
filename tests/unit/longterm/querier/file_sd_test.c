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

static void print_endpoint(const struct endpoint_spec *e)
{
    const struct http_tls_config *c = &e->tls.config;
    scenario_print("%s%.*s%s%.*s", e->strict ? "strict " : "", STR_ARG(e->address),
                   e->group.n ? " as group " : "", STR_ARG(e->group));
    if (e->tls.enabled)
        scenario_print("  TLS 1.%d ca=%.*s cert=%.*s key=%.*s name=%.*s%s",
                       c->min_version - HTTP_TLS_10, STR_ARG(c->ca_file), STR_ARG(c->cert_file),
                       STR_ARG(c->key_file), STR_ARG(c->server_name),
                       c->insecure_skip_verify ? " insecure" : "");
}

/* endpoints [TEXT] [--file=PATH] [--flag=ADDRESS] [--ca=PATH]: reads an endpoint configuration and
 * prints the endpoints. --flag and --ca simulate an endpoint and a CA given on the command line. */
static void endpoints(void)
{
    const struct sd_files f = { .fs = site.fs,
                                .config = scenario_more().n ? scenario_more() : scenario_word(1),
                                .config_file = scenario_option("file") };
    const struct endpoint_tls flags = {
        scenario_has("ca"), { .ca_file = scenario_option("ca"), .min_version = HTTP_TLS_13 }
    };
    struct endpoint_specs found = { 0 };
    struct err err;
    if ((scenario_has("flag") && !sd_files_add_endpoint(scenario_arena(), scenario_option("flag"),
                                                        false, false, &found, &err)) ||
        !sd_files_read_endpoints(&f, &flags, scenario_arena(), &found, NULL, &err))
        scenario_print_err(&err);
    for (size_t i = 0; i < found.n; i++)
        print_endpoint(&found.v[i]);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "targets", targets }, { "endpoints", endpoints }, SPY_BUCKET_COMMANDS, { 0 }
    };
    return scenario_main(&(struct scenario_fixture){ spy_bucket_begin, spy_bucket_end, commands },
                         (const char *const[]){ "tests/unit/longterm/querier/file_sd.scn", NULL });
}
