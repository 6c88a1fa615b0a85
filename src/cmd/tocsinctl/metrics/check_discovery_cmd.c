/* The subcommand `check service-discovery`. It runs discovery for one job and prints each target's
 * labels before and after relabeling. */
#include "cmd/tocsinctl/compat/promtool_int.h"

#include "base/version.h"
#include "cmd/tocsinctl/config/config_int.h"
#include "config/loader/loader.h"
#include "discovery/discovery.h"
#include "io/os/fs_posix.h"
#include "io/os/loop.h"
#include "scrape/target.h"

struct discovery_flags {
    struct str config_file, job;
    int64_t wait_ns;
};

static const struct flag check_discovery_flags[] = {
    CTL_FLAG(GO_DURATION, struct discovery_flags, wait_ns, "timeout", 0, "30s",
             "How long to collect targets."),
};
static const struct command_arg check_discovery_args[] = {
    ARG(struct discovery_flags, config_file, "config-file", /*repeated=*/false,
        "File that defines the scrape job.", .required = true, .existing = true),
    ARG(struct discovery_flags, job, "job", /*repeated=*/false, "Its job_name.", .required = true),
};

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
static const struct target_set *find_targets(const struct discovery_flags *flags,
                                             const struct scrape_config *job)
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
    loop_timer_in(search.loop, &timer, flags->wait_ns / CTL_NS_PER_MS);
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

static int show_targets(struct ctl *ctl, const struct discovery_flags *flags,
                        const struct scrape_config *job)
{
    const struct target_set *found = find_targets(flags, job);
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

static int run_check_discovery(struct ctl *ctl)
{
    const struct discovery_flags *flags = ctl->command_flags;
    struct err err = { 0 };
    const struct config_options options = { .path = flags->config_file,
                                            .fs = fs_posix(),
                                            .tsdb_path_given = true };
    struct config *config = ctl_load_config_file(ctl, options, /*notices=*/NULL, &err);
    int code = 1;

    if (!config) {
        promtool_eprintf(ctl, "Cannot load config: %s\n", err.text);
        return 1;
    }

    const struct prometheus_config *prometheus = config->prometheus;
    const struct scrape_config *job = NULL;
    for (size_t i = 0; i < prometheus->jobs_count && !job; i++)
        job = str_eq(prometheus->jobs[i]->job_name, flags->job) ? prometheus->jobs[i] : NULL;

    if (job) {
        code = show_targets(ctl, flags, job);
    } else {
        promtool_eprintf(ctl, "Job %.*s not found. Select one of:\n", STR_ARG(flags->job));
        for (size_t i = 0; i < prometheus->jobs_count; i++)
            promtool_eprintf(ctl, "\t%.*s\n", STR_ARG(prometheus->jobs[i]->job_name));
    }
    config_release(config);
    return code;
}

const struct command check_discovery_command = {
    .name = "service-discovery",
    .run = run_check_discovery,
    .values_bytes = sizeof(struct discovery_flags),
    FLAGS(check_discovery_flags),
    ARGS(check_discovery_args),
    .help = "Print the targets that a scrape job discovers.\n\n"
            "The output is JSON and has each target's labels before and after relabeling.",
    .examples = "% check service-discovery tocsin.yml node --timeout=5s",
};
