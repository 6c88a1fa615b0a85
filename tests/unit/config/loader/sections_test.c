/* Runs scenarios for scrape jobs, remote_write, remote_read and otlp in whole files. They check
 * inherited defaults and Prometheus's error texts. */
#include "lib/scenario.h"

#include "config/loader/loader.h"

static const char *credentials_path(const struct http_client_config *http)
{
    return arena_printf(
               scenario_arena(), "%.*s",
               STR_ARG(http->authorization ? http->authorization->credentials_file : STR_EMPTY))
        .p;
}

/* Prints the effective settings of a job on one line. Durations are in milliseconds. */
static void print_job(const struct scrape_config *j)
{
    const struct scrape_limits *l = &j->limits;
    scenario_print(
        "%.*s: every %lld within %lld; limits %lld %llu %llu %llu %llu %llu %llu; histograms "
        "%d%d%d, extra "
        "%d; %zu protocols from %d; names %s, %.*s; files [%.*s] [%s]",
        STR_ARG(j->job_name), (long long)j->interval_ms, (long long)j->timeout_ms,
        (long long)l->body_size_bytes, (unsigned long long)l->samples,
        (unsigned long long)l->targets, (unsigned long long)l->labels,
        (unsigned long long)l->label_name_length, (unsigned long long)l->label_value_length,
        (unsigned long long)l->keep_dropped_targets, j->native_histograms,
        j->always_classic_histograms, j->classic_to_nhcb, j->extra_metrics, j->protocols_count,
        (int)j->protocols[0], j->validation == NAMES_LEGACY ? "legacy" : "utf8",
        STR_ARG(scrape_escaping_text(j->escaping)), STR_ARG(j->failure_log_file),
        credentials_path(&j->http));
}

/* Prints the jobs, the credentials file of each remote endpoint, and the OTLP attributes. */
static void print_sections(const struct prometheus_config *p)
{
    const struct str_list *listed = p->otlp.promote_all_resource_attributes
                                        ? &p->otlp.ignore_resource_attributes
                                        : &p->otlp.promote_resource_attributes;
    for (size_t i = 0; i < p->jobs_count; i++)
        print_job(p->jobs[i]);
    for (const struct remote_write_config *w = p->remote_write;
         p->remote_write_count && w < p->remote_write + p->remote_write_count; w++) {
        scenario_print("write [%s]", credentials_path(&w->http));
        if (w->azuread && w->azuread->workload_identity)
            scenario_print("%.*s, %.*s", STR_ARG(w->azuread->cloud),
                           STR_ARG(w->azuread->workload_identity->token_file_path));
    }
    for (size_t i = 0; i < p->remote_read_count; i++)
        scenario_print("read [%s]", credentials_path(&p->remote_read[i].http));
    for (size_t i = 0; i < listed->n; i++)
        scenario_print("attribute [%.*s], translation %d", STR_ARG(listed->v[i]),
                       (int)p->otlp.translation);
}

static void load_text(struct str text)
{
    struct config *c;
    struct err err = { 0 };
    if (config_load(text, &(struct config_options){ .path = STR("/etc/tocsin.yml") }, &c,
                    /*notices=*/NULL, &err)) {
        print_sections(c->prometheus);
        config_release(c);
    } else {
        scenario_print("%s", err.text);
    }
}

static void load(void)
{
    load_text(scenario_more());
}

/* The steps job, write, read, azuread and otlp load a file whose only such section has the given
 * MEMBERS. */
static void load_section(void)
{
    static const char *const files[][3] = {
        { "job", "scrape_configs: [{job_name: j, ", "}]" },
        { "write", "remote_write: [{url: 'http://x', ", "}]" },
        { "read", "remote_read: [{url: 'http://x', ", "}]" },
        { "azuread", "remote_write: [{url: 'http://x', azuread: {", "}}]" },
        { "otlp", "otlp: {", "}" },
    };
    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        if (str_eq(scenario_word(0), str_c(files[i][0])))
            load_text(arena_printf(scenario_arena(), "%s%s%s", files[i][1], scenario_word(1).p,
                                   files[i][2]));
}

static void begin(void)
{
    scenario_alias(STR("<uuid>"), STR("11111111-2222-3333-4444-555555555555"));
}

static void end(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "load", load },
        { "job", load_section },
        { "write", load_section },
        { "read", load_section },
        { "azuread", load_section },
        { "otlp", load_section },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/config/loader/sections.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
