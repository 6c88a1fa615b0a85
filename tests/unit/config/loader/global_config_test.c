/* Runs scenarios that load whole configuration files and check their dumps, notices and errors. */
#include "lib/scenario.h"

#include "base/mem.h"
#include "config/alertmanager/template_files.h"
#include "config/environment.h"
#include "config/loader/loader.h"
#include "lib/memfs.h"

static struct {
    struct memfs *files;
    struct config *config;
    struct notices notices;
} w;

static struct str word_or_body(size_t i)
{
    return scenario_word(i).n ? scenario_word(i) : scenario_more();
}

/* Every variable except NONE is set to its own name in brackets. */
static struct str environment(const char *name)
{
    return strcmp(name, "NONE") == 0 ? STR_EMPTY : arena_printf(scenario_arena(), "[%.20s]", name);
}

static void print_notices(void)
{
    for (size_t i = 0; i < w.notices.n; i++) {
        struct buf text = { 0 };
        notice_write(&text, &w.notices.v[i]);
        if (scenario_has("notices"))
            scenario_print("notice: %s", text.p);
        buf_deinit(&text);
    }
    w.notices.n = 0;
}

/* Prints one top-level section of a dump. */
static void print_section(struct buf *dump, struct str key)
{
    bool inside = false;
    for (struct str rest = arena_str_take(scenario_arena(), dump), line;
         rest.n && str_split(&rest, '\n', &line);) {
        inside = ascii_is_alpha(line.p[0]) ? str_starts(line, key) : inside;
        if (inside)
            scenario_print("%.*s", STR_ARG(line));
    }
}

/* load TEXT... [--notices] [--alertmanager=KEY] [--prometheus=KEY] [--agent] [--start-zeros]:
 * loads each text as a configuration. Prints the error, the section KEY of that component's
 * dump, or by default the enabled components and the number of jobs. --agent also applies the
 * checks of agent mode. */
static void load(void)
{
    const struct config_options options = { .path = STR("/etc/./tocsin.yml"),
                                            .fs = memfs_fs(w.files),
                                            .environment = environment,
                                            .start_zeros = scenario_has("start-zeros") };
    const struct tsdb_retention_config of_flags = { .time_ms = { true, 3600000 } };
    for (size_t i = 1; i == 1 || scenario_word(i).n; i++) {
        struct err err = { 0 };
        struct buf dump = { 0 };
        config_release(w.config);
        w.config = NULL;
        if (!config_load(word_or_body(i), &options, &w.config, &w.notices, &err) ||
            (scenario_has("agent") && !prometheus_config_check_agent(w.config->prometheus, &err))) {
            scenario_print("%s", err.text);
        } else if (scenario_has("alertmanager")) {
            config_dump(w.config, &dump);
            print_section(&dump, scenario_option("alertmanager"));
        } else if (scenario_has("prometheus")) {
            config_prometheus_dump(w.config, &of_flags, &dump);
            print_section(&dump, scenario_option("prometheus"));
        } else {
            scenario_print("%s%s%zu jobs", w.config->has_alertmanager ? "alerts, " : "",
                           w.config->has_prometheus ? "metrics, " : "",
                           w.config->prometheus->jobs_count);
        }
        print_notices();
    }
}

/* Describes the configuration that was loaded last. */
static void about(void)
{
    const struct config *c = w.config;
    config_owner_retain(w.config);
    scenario_print("%s in %s, hash %.0f, %u references, %s", c->sources[0].path.p,
                   c->sources[0].base.p, c->hash, atomic_load(&c->refs.count),
                   scenario_show(c->external_labels));
    config_owner_release(w.config);
    for (size_t i = 0; i < c->alertmanager->receivers_count; i++)
        scenario_print("%s%s", scenario_show(c->alertmanager->receivers[i].labels),
                       c->alertmanager->receivers[i].used ? " is used" : "");
    for (size_t i = 0; i < c->prometheus->jobs_count; i++)
        scenario_print("%s%s", c->prometheus->jobs[i]->job_name.p,
                       c->prometheus->global.scrape.start_zeros ? " with zeros" : "");
}

/* expand TEXT... [--nothing-set]: the input is allocated at its exact size, to detect reads past
 * the end. */
static void expand(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        struct buf out = { 0 };
        struct str text = scenario_word(i);
        char *exact = mem_dup(text.p, text.n);
        environment_expand(str_of(exact, text.n), scenario_has("nothing-set") ? NULL : environment,
                           &w.notices, &out);
        scenario_print("%.30s is <%s>", text.p, arena_str_take(scenario_arena(), &out).p);
        print_notices();
        mem_free(exact);
    }
}

/* templates GLOB: parses the matching template files and prints "fine" or the error. */
static void templates(void)
{
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    struct err err = { 0 };
    scenario_print("%s", template_files_parse(set, memfs_fs(w.files), scenario_word(1), &err)
                             ? "fine"
                             : err.text);
    template_set_release(set);
}

static void put_file(void)
{
    memfs_put(w.files, scenario_word(1), word_or_body(2));
}

static void begin(void)
{
    struct buf name = { 0 };
    w.files = memfs_new();
    w.config = NULL;
    notices_init(&w.notices);
    buf_fill(&name, 'x', 255);
    scenario_alias(STR("<255>"), arena_str_take(scenario_arena(), &name));
    scenario_alias(STR("<route>"), STR("route: {receiver: r}, receivers: [{name: r}]"));
}

static void end(void)
{
    config_release(w.config);
    notices_deinit(&w.notices);
    memfs_free(w.files);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "load", load },           { "about", about },   { "expand", expand },
        { "templates", templates }, { "file", put_file }, { 0 },
    };
    static const char *const paths[] = { "tests/unit/config/loader/files.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
