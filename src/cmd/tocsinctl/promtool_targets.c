/* Checks scrape and Alertmanager targets. `check config` validates the targets that are listed in
 * the configuration or in its file_sd files. `check service-discovery` runs discovery for one job
 * and prints each target's labels before and after relabeling. */
#include "cmd/tocsinctl/promtool_rules_int.h"

#include "base/version.h"
#include "cmd/tocsinctl/config_int.h"
#include "config/config.h"
#include "discovery/discovery.h"
#include "discovery/target_address.h"
#include "discovery/target_list.h"
#include "io/os/fs_posix.h"
#include "io/os/loop.h"
#include "scrape/target.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)

/* ---- Listed targets ---- */

static struct target_group group_of(struct arena *arena, const struct static_config *config)
{
    struct labels *targets = arena_alloc_array(arena, config->targets.n, sizeof *targets);
    for (size_t i = 0; i < config->targets.n; i++) {
        struct label *address = ARENA_NEW(arena, struct label);
        *address = (struct label){ STR("__address__"), config->targets.v[i] };
        targets[i] = (struct labels){ address, config->targets.v[i].n > 0 ? 1 : 0 };
    }
    return (struct target_group){ .labels = config->labels,
                                  .targets = targets,
                                  .targets_count = config->targets.n };
}

/* The configuration section that the targets belong to. Exactly one field is set. */
struct consumer {
    const struct scrape_config *job;
    const struct alertmanager_config *alertmanager;
};

/* Relabels an Alertmanager target and checks its address. A dropped target is valid. */
static bool check_alertmanager(struct ctl *ctl, const struct alertmanager_config *am,
                               struct labels target, struct labels group, struct err *err)
{
    struct label *pairs = arena_alloc_array(ctl->arena, target.n + group.n + 1, sizeof *pairs);
    size_t n = 0;
    for (size_t i = 0; i < group.n; i++)
        pairs[n++] = group.v[i];
    pairs[n++] = (struct label){ STR("__scheme__"), am->scheme };
    for (size_t i = 0; i < target.n; i++)
        pairs[n++] = target.v[i];

    struct labels labels = labels_normalize(pairs, n);
    return !relabel_apply(am->relabel, am->relabel_count, labels, ctl->arena, &labels) ||
           target_address_check(labels_get(labels, STR("__address__")), err);
}

static bool check_job_target(struct ctl *ctl, const struct scrape_config *job,
                             const struct target_group *group, size_t i, struct err *err)
{
    struct labels labels;
    bool dropped;
    return target_labels(job, target_discovered(job, group, i, ctl->arena), ctl->arena, &labels,
                         &dropped, err);
}

static bool check_groups(struct ctl *ctl, struct consumer section,
                         const struct static_config *configs, size_t n, struct err *err)
{
    for (size_t i = 0; i < n; i++) {
        const struct target_group group = group_of(ctl->arena, &configs[i]);
        for (size_t k = 0; k < group.targets_count; k++) {
            if (section.alertmanager &&
                !check_alertmanager(ctl, section.alertmanager, group.targets[k], group.labels, err))
                return false;
            if (section.job && !check_job_target(ctl, section.job, &group, k, err))
                return err_wrap(err, "instance %zu in group %zu", k, i);
        }
    }
    return true;
}

static bool read_list(struct ctl *ctl, struct str path, struct target_list *out, struct err *err)
{
    struct buf text = { 0 };
    bool json = str_ends(path, STR(".json")) || str_ends(path, STR(".JSON"));
    bool ok = fs_read_file(fs_posix(), path, FILE_BYTES_MAX, &text, err);
    struct str contents = arena_str_take(ctl->arena, &text);
    return ok && (json ? target_list_read_json(ctl->arena, contents, out, err)
                       : target_list_read_yaml(ctl->arena, contents, out, err));
}

/* Checks the target files that match a pattern. `where` names the section in the warning that is
 * printed if no file matches. */
static bool check_lists(struct ctl *ctl, struct str pattern, struct consumer section,
                        const char *where, struct err *err)
{
    struct promtool_files files = { 0 };
    bool ok = promtool_glob(ctl, pattern, &files, err);
    if (ok && files.n == 0)
        buf_printf(&ctl->out, "  WARNING: file %s for file_sd in %s does not exist\n",
                   bind_quote(pattern).text, where);

    for (size_t i = 0; ok && i < files.n; i++) {
        struct target_list list = { 0 };
        ok = read_list(ctl, files.v[i], &list, err) ||
             err_wrap(err, "checking SD file %s", bind_quote(pattern).text);
        ok = ok && check_groups(ctl, section, list.v, list.n, err);
    }
    return ok;
}

/* Checks the targets in the file_sd files and static_configs of one section. */
static bool check_listed_targets(struct ctl *ctl, const struct discovery_configs *configs,
                                 struct consumer section, const char *where, struct err *err)
{
    struct str_list lists = discovery_configs_target_files(configs, ctl->arena);
    for (size_t i = 0; i < lists.n && !ctl->flags.promtool.syntax_only; i++)
        if (!check_lists(ctl, lists.v[i], section, where, err))
            return false;
    return check_groups(ctl, section, configs->statics, configs->statics_count, err);
}

bool promtool_check_targets(struct ctl *ctl, const struct scrape_config *job, struct err *err)
{
    struct str where = arena_printf(ctl->arena, "scrape job %s", bind_quote(job->job_name).text);
    return check_listed_targets(ctl, &job->discovery, (struct consumer){ .job = job }, where.p,
                                err);
}

bool promtool_check_alertmanagers(struct ctl *ctl, const struct alertmanager_config *am,
                                  struct err *err)
{
    return check_listed_targets(ctl, &am->discovery, (struct consumer){ .alertmanager = am },
                                "alertmanager config", err);
}

/* ---- Discovered targets ---- */

struct search {
    struct loop *loop;
    const struct target_set *found;
    bool static_only; /* The job has only static targets, so no update will follow. */
};

/* Keeps the latest target set, and stops discovery early if it is final. */
static void on_update(void *arg, struct str consumer, const struct target_set *set)
{
    struct search *search = arg;
    (void)consumer;
    target_set_release(search->found);
    search->found = set;
    if (search->static_only && set->groups_count)
        loop_stop(search->loop);
}

static void on_timeout(void *arg)
{
    loop_stop(arg);
}

static bool only_statics(const struct discovery_configs *configs)
{
    for (size_t i = 0; i < DISCOVERY_KINDS_MAX; i++)
        if (configs->kinds[i].n)
            return false;
    return true;
}

/* Runs discovery for a job until the timeout. Returns the last target set, which the caller must
 * release, or NULL if there was no update. */
static const struct target_set *find_targets(struct ctl *ctl, const struct scrape_config *job)
{
    struct search search = { .loop = loop_new("ctl"),
                             .static_only = only_statics(&job->discovery) };
    const struct discovery_options options = { .loop = search.loop,
                                               .fs = fs_posix(),
                                               .user_agent =
                                                   STR("Prometheus/" VERSION_OF_PROMETHEUS),
                                               .purpose = "scrape",
                                               .settle_ms = 100,
                                               .updated = on_update,
                                               .arg = &search };
    const struct discovery_consumer consumer = { .name = job->job_name,
                                                 .configs = &job->discovery };
    struct loop_timer timer = { .fire = on_timeout, .arg = search.loop };

    struct discovery *d = discovery_new(&options);
    loop_timer_in(search.loop, &timer, ctl->flags.promtool.wait_ns / CTL_NS_PER_MS);
    discovery_apply(d, &consumer, 1);
    loop_run(search.loop);

    loop_timer_stop(search.loop, &timer);
    discovery_free(d);
    loop_free(search.loop);
    return search.found;
}

/* Appends an indented JSON member. The JSON writer only quotes the strings, so its automatic commas
 * are suppressed. */
static void write_labels(struct buf *out, const char *key, struct labels labels)
{
    struct json_writer writer;
    json_writer_init(&writer, out);
    buf_printf(out, "    \"%s\": {", key);
    for (size_t i = 0; i < labels.n; i++) {
        buf_c(out, i ? ",\n      " : "\n      ");
        jw_str(&writer, labels.v[i].name);
        buf_c(out, ": ");
        writer.need_comma = false;
        jw_str(&writer, labels.v[i].value);
        writer.need_comma = false;
    }
    buf_c(out, labels.n ? "\n    }" : "}");
}

static void write_target(struct ctl *ctl, const struct scrape_config *job,
                         const struct target_group *group, size_t i, bool first)
{
    struct labels discovered = target_discovered(job, group, i, ctl->arena), labels = { 0 };
    struct err err = { 0 };
    bool dropped = false;
    bool ok = target_labels(job, discovered, ctl->arena, &labels, &dropped, &err);

    buf_c(&ctl->out, first ? "\n  {\n" : ",\n  {\n");
    write_labels(&ctl->out, "discoveredLabels", discovered);
    buf_c(&ctl->out, ",\n");
    write_labels(&ctl->out, "labels", ok && !dropped ? labels : (struct labels){ 0 });
    if (!ok)
        buf_printf(&ctl->out, ",\n    \"error\": %s", bind_quote(err_text(&err)).text);
    buf_c(&ctl->out, "\n  }");
}

static int show_targets(struct ctl *ctl, const struct scrape_config *job)
{
    const struct target_set *found = find_targets(ctl, job);
    bool first = true;

    buf_byte(&ctl->out, '[');
    for (size_t i = 0; found && i < found->groups_count; i++)
        for (size_t k = 0; k < found->groups[i]->targets_count; k++) {
            write_target(ctl, job, found->groups[i], k, first);
            first = false;
        }
    buf_c(&ctl->out, first ? "]" : "\n]");
    target_set_release(found);
    return 0;
}

int promtool_check_sd(struct ctl *ctl)
{
    struct err err = { 0 };
    const struct config_options options = { .path = ctl->flags.config_file,
                                            .fs = fs_posix(),
                                            .tsdb_path_given = true };
    struct config *config = ctl_load_config_file(ctl, options, /*notices=*/NULL, &err);
    int code = 1;

    if (!config) {
        promtool_eprintf(ctl, "Cannot load config: %s\n", err.text);
        return 1;
    }

    const struct prometheus_config *prometheus = &config->prometheus;
    const struct scrape_config *job = NULL;
    for (size_t i = 0; i < prometheus->jobs_count && !job; i++)
        job = str_eq(prometheus->jobs[i]->job_name, ctl->flags.promtool.job) ? prometheus->jobs[i]
                                                                             : NULL;

    if (job) {
        code = show_targets(ctl, job);
    } else {
        promtool_eprintf(ctl, "Job %.*s not found. Select one of:\n",
                         STR_ARG(ctl->flags.promtool.job));
        for (size_t i = 0; i < prometheus->jobs_count; i++)
            promtool_eprintf(ctl, "\t%.*s\n", STR_ARG(prometheus->jobs[i]->job_name));
    }
    config_release(config);
    return code;
}
