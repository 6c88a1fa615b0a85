/* Scenario driver for the `alerting` section: its validation, the resulting Alertmanager URLs, and
 * the alerts that are sent. */
#include "rules/notifier/alerting_config.h"

#include "lib/scenario.h"
#include "rules/notifier/notifier.h"

static struct {
    struct alerting_config c;
    struct binding b;
    struct yaml_doc doc;
} w;

static void end(void)
{
    bind_cleanups_run(w.b.cleanups);
    yaml_doc_deinit(&w.doc);
    memset(&w, 0, sizeof w);
}

/* alerting YAML [--legacy-names]: loads the section as if it were in a file in /etc. */
static void alerting(void)
{
    struct err err;
    end();
    w.b.arena = scenario_arena();
    if (!yaml_parse(&w.doc, scenario_word(1), &err) ||
        !bind_document(&w.b, &alerting_config_bind, w.doc.root, &w.c, &err) ||
        !alerting_config_finish(&w.c, scenario_has("legacy-names") ? NAMES_LEGACY : NAMES_UTF8,
                                STR("/etc"), scenario_arena(), &err))
        scenario_print_err(&err);
}

/* Prints the file paths of the last Alertmanager. */
static void files(void)
{
    const struct alertmanager_config *am = &w.c.alertmanagers[w.c.alertmanagers_count - 1];
    const struct str_list lists = discovery_configs_target_files(&am->discovery, scenario_arena());
    scenario_print("%.*s %.*s", STR_ARG(am->http.tls_config.ca_file), STR_ARG(lists.v[0]));
}

/* urls GROUP...: prints the URLs. Each group lists its own labels and those of its targets,
 * separated by semicolons. */
static void list_urls(void)
{
    const struct target_group *groups[4];
    struct notifier_targets found;
    struct err err = { 0 };
    size_t n = 0;
    for (; scenario_word(n + 1).n; n++) {
        struct labels sets[6];
        size_t count = 0;
        for (struct str rest = scenario_word(n + 1), one; str_split(&rest, ';', &one);)
            sets[count++] = scenario_labels(one);
        groups[n] = target_group_new(
            &(struct target_group){ .source = arena_printf(scenario_arena(), "%zu", n),
                                    .labels = sets[0],
                                    .targets = sets + 1,
                                    .targets_count = count - 1 });
    }
    const struct target_set *set = target_set_new(groups, n);
    notifier_targets_build(w.c.alertmanagers, set, scenario_arena(), &found, &err);
    for (size_t i = 0; i < found.urls_count; i++)
        scenario_print("%.*s", STR_ARG(found.urls[i]));
    for (size_t i = 0; i < found.dropped_count; i++)
        scenario_print("dropped %.*s", STR_ARG(found.dropped[i]));
    if (err.code != ERR_NONE)
        scenario_print_err(&err);
    target_set_release(set);
    while (n--)
        target_group_release(groups[n]);
}

/* notify LABELS... [--external=] [--annotations=] [--url=]: creates one alert per label set,
 * applies the external labels and the relabeling rules, and prints the remaining alerts as JSON. */
static void notify(void)
{
    struct alert_spec alerts[4], kept[4];
    size_t n = 0;
    for (; scenario_word(n + 1).n; n++)
        alerts[n] =
            (struct alert_spec){ .labels = scenario_labels(scenario_word(n + 1)),
                                 .annotations = scenario_labels(scenario_option("annotations")),
                                 .generator_url = scenario_option("url"),
                                 .starts_at = { (int64_t)n, 0 },
                                 .ends_at = { 9, 0 } };
    n = notifier_relabel(w.c.alert_relabel, w.c.alert_relabel_count,
                         scenario_labels(scenario_option("external")), scenario_arena(), alerts, n,
                         kept);
    for (size_t i = 0; i < n; i++) {
        struct notifier_alert *t = notifier_alert_new(&kept[i]);
        scenario_print("%.*s", (int)t->n, t->p);
        notifier_alert_release(t);
    }
}

int main(void)
{
    static const struct scenario_command commands[] = { { "alerting", alerting },
                                                        { "files", files },
                                                        { "urls", list_urls },
                                                        { "notify", notify },
                                                        { 0 } };
    return scenario_main(
        &(struct scenario_fixture){ end, end, commands },
        (const char *const[]){ "tests/unit/rules/notifier/alerting_config.scn", NULL });
}
