/* The server's entry: the command line, the log, then app. */
#include "base/fs.h"
#include "base/log.h"
#include "base/mem.h"
#include "cmd/commit.h"
#include "cmd/tocsin/roles.h"
#include "cmd/tocsinctl/ctl.h"
#include "io/flags/flag.h"
#include "io/os/crash.h"
#include "io/os/signals.h"
#include "io/os/systemd.h"
#include "server/app.h"
#include "server/options/options.h"

#include <stdio.h>
#include <stdlib.h>

static int usage_error(const struct err *err)
{
    fprintf(stderr, "tocsin: error: %s, try --help\n", err->text);
    return 1;
}

static const char essay[] =
    "Highly available alerting server, compatible with Alertmanager and Prometheus.\n\n"
    "The configuration file selects the components that run. The sections of alertmanager.yml "
    "start the Alertmanager "
    "component, which groups, silences and delivers alerts. The sections of prometheus.yml start "
    "the Prometheus component, "
    "which scrapes targets, stores samples and evaluates rules. One file may contain both, or "
    "--config.file may be repeated.\n";

/* Called by the name of a program that it stands in for, it has that one's defaults and says that one's version. */
static const struct stand_in {
    const char *name;
    struct str config_file;
    const char *version;
    bool stores; /* it has a store whatever its file says */
} stand_ins[] = {
    { "alertmanager", STR_INIT("alertmanager.yml"), VERSION_OF_ALERTMANAGER, false },
    { "prometheus", STR_INIT("prometheus.yml"), VERSION_OF_PROMETHEUS, true },
};

static const struct stand_in *called_as(const char *path)
{
    struct str name = fs_name_of(str_c(path));
    for (size_t i = 0; i < ARRAY_LEN(stand_ins); i++)
        if (str_eq(name, str_c(stand_ins[i].name)))
            return &stand_ins[i];
    return NULL;
}

/* What a service or an image sets: an argument that says otherwise wins, as none can be given twice. */
static bool default_of_service(void *arg, struct str flag, struct str *value)
{
    (void)arg;
    const char *variable = str_eq(flag, STR("config.file"))         ? "TOCSIN_CONFIG_FILE"
                           : str_eq(flag, STR("storage.path"))      ? "TOCSIN_STORAGE_PATH"
                           : str_eq(flag, STR("storage.tsdb.path")) ? "TOCSIN_STORAGE_TSDB_PATH"
                           : str_eq(flag, STR("sandbox"))           ? "TOCSIN_SANDBOX"
                                                                    : NULL;
    const char *text = variable ? getenv(variable) : NULL;
    if (text)
        *value = str_c(text);
    return text != NULL;
}

static int show_help(const struct command_line *cl)
{
    struct buf out = { 0 }, about = { 0 };
    buf_c(&about, essay);
    buf_c(&about, "\nThese subcommands replace Thanos components. Each has its own --help:\n\n");
    roles_write(&about);
    command_line_help(cl, "tocsin", about.p, &out);
    fwrite(out.p, 1, out.n, stdout);
    buf_deinit(&out);
    buf_deinit(&about);
    return 0;
}

/* An agent and a server have flags that the other one does not know. False, and said, if one is given. */
static bool mode_fits(const struct command_line *cl, bool agent)
{
    static const char *const server[] = { "storage.tsdb.", "storage.remote.read-", "web.search.",
                                          "rules.",        "alertmanager.",        "query." };
    struct buf wrong = { 0 };
    for (size_t i = 0; i < tocsin_command.flags_count; i++) {
        struct str name = str_c(tocsin_command.flags[i].name);
        bool of_agent = str_starts(name, STR("storage.agent.")), of_server = false;
        for (size_t k = 0; k < ARRAY_LEN(server); k++)
            of_server = of_server || str_starts(name, str_c(server[k]));
        if ((agent ? of_server : of_agent) && command_line_given(cl, name))
            buf_printf(&wrong, "%s\"--%.*s\"", wrong.n ? " " : "", STR_ARG(name));
    }
    bool ok = wrong.n == 0;
    if (!ok)
        fprintf(stderr, "The following flag(s) can %s be used in agent mode: [%.*s]",
                agent ? "not" : "only", STR_ARG(buf_view(&wrong)));
    buf_deinit(&wrong);
    return ok;
}

static void become_agent(struct options *o)
{
    o->tsdb_path = o->agent_path;
    o->tsdb_path_given = true;
    o->tsdb_no_lockfile = o->agent_no_lockfile;
    o->tsdb_wal_compression = o->agent_wal_compression;
    o->tsdb_wal_compression_type = o->agent_wal_compression_type;
    o->tsdb_wal_segment_bytes = o->agent_wal_segment_bytes;
}

int main(int argc, char **argv)
{
    struct arena arena;
    struct options options = { 0 };
    struct err err = { 0 };
    if (argc > 0 && ctl_name(argv[0])) /* the image has this program alone, under every name */
        return ctl_main(argc, argv, TOCSIN_COMMIT);
    service_begin();
    mem_return_large();
    signals_block();
    if (!str_eq(str_c(getenv("TOCSIN_CORE_DUMPS")), STR("true")))
        crash_forbid_dumps();
    arena_init(&arena, ARENA_NO_LIMIT);
    struct command_line cl = { .arena = &arena, .values = &options, .source = default_of_service };
    const struct stand_in *as = called_as(argc > 0 ? argv[0] : "");
    int code;
    const bool expanded = command_line_expand(&arena, &argc, &argv, &err);
    const struct role *role = expanded ? role_find(&arena, argc, argv) : NULL;
    if (role) {
        code = role_main(role, &arena, argc, argv);
    } else if (!expanded || !command_line_parse(&cl, &tocsin_command, argc, argv, &err)) {
        code = usage_error(&err);
    } else if (cl.help || cl.help_long || cl.help_man) {
        code = show_help(&cl);
    } else if (cl.version) {
        struct buf out = { 0 };
        if (as) /* who parses this wants the number of what he has put in place */
            buf_printf(&out, "%s, version %s (branch: HEAD, revision: %s)\n", as->name, as->version,
                       TOCSIN_COMMIT);
        app_version_block(&out, STR("tocsin"), TOCSIN_COMMIT);
        fwrite(out.p, 1, out.n, stdout);
        buf_deinit(&out);
        code = 0;
    } else if (!mode_fits(&cl, options.agent)) {
        code = 3;
    } else {
        options.tsdb_path_given =
            command_line_given(&cl, STR("storage.tsdb.path")) || (as && as->stores);
        options.storage_path_on_command_line = command_line_given(&cl, STR("storage.path"));
        options.tsdb_path_on_command_line = command_line_given(&cl, STR("storage.tsdb.path"));
        if (options.agent)
            become_agent(&options);
        if (as && !command_line_given(&cl, STR("config.file")) && !getenv("TOCSIN_CONFIG_FILE"))
            options.config_files = (struct str_list){ &as->config_file, 1 };
        begin_log(&cl, options.log_level, options.log_format);
        code = app_run(&options, TOCSIN_COMMIT);
    }
    arena_deinit(&arena);
    return code;
}
