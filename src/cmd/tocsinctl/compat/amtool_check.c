/* The subcommand `check-config`, whose checks and output are those of amtool. */
#include "cmd/tocsinctl/check/check_int.h"
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/config/config_int.h"

#include "io/os/fs_posix.h"

#include <unistd.h>

struct amtool_check_flags {
    struct str_list files;
    struct str extensions_file;
    bool lint, rollback;
};

static const struct flag amtool_check_config_flags[] = {
    CTL_FLAG(EXISTING_FILE, struct amtool_check_flags, extensions_file, "config.extensions-file", 0,
             NULL, "Also check this extensions file against each configuration file."),
    CTL_FLAG(BOOL, struct amtool_check_flags, lint, "lint", 0, NULL,
             "Run \"tocsinctl check --strict\" instead."),
    CTL_FLAG(BOOL, struct amtool_check_flags, rollback, "rollback", 0, NULL,
             "Run \"tocsinctl check --strict --rollback\" instead."),
    EXPAND_ENV_FLAG,
};
static const struct command_arg amtool_check_config_args[] = {
    ARG(struct amtool_check_flags, files, "file", /*repeated=*/true,
        "Configuration file. The default is standard input.", .existing = true),
};

static bool print_result(struct ctl *ctl, bool ok, const char *error)
{
    buf_printf(&ctl->out, "  %s%s\n", ok ? "SUCCESS" : "FAILED: ", ok ? "" : error);
    return ok;
}

/* Checks one file and its templates. Prints the result to ctl->out and notices to stderr. */
static bool check_file(struct ctl *ctl, const struct amtool_check_flags *flags, struct str path)
{
    struct notices notices;
    struct err err = { 0 };
    struct buf errors = { 0 };
    notices_init(&notices);
    struct config *config = ctl_load_config_file(
        ctl, (struct config_options){ .path = path, .fs = fs_posix(), .errors = &errors }, &notices,
        &err);

    buf_printf(&ctl->out, "Checking '%.*s'", STR_ARG(path));
    bool ok = print_result(ctl, config != NULL, errors.n ? errors.p : err.text);
    buf_deinit(&errors);
    if (config) {
        buf_printf(&ctl->out,
                   "Found:\n - global config\n%s - %zu inhibit rules\n - %zu receivers\n - %zu "
                   "templates\n",
                   config->alertmanager->route ? " - route\n" : "",
                   config->alertmanager->inhibit_rules_count, config->alertmanager->receivers_count,
                   config->alertmanager->templates.n);
        ok = config->alertmanager->templates.n == 0 ||
             print_result(ctl, ctl_parse_templates(config, &err), err.text);
    }
    if (config && flags->extensions_file.n) {
        buf_printf(&ctl->out, "Checking '%.*s'", STR_ARG(flags->extensions_file));
        if (!print_result(ctl, ctl_extend_config(ctl, flags->extensions_file, config, &err),
                          err.text))
            ok = false;
    }
    config_release(config);

    ctl_print_notices(&notices, path);
    notices_deinit(&notices);
    buf_byte(&ctl->out, '\n');
    return ok;
}

static int run_amtool_check_config(struct ctl *ctl)
{
    static const struct str standard_input = STR_INIT("/dev/stdin");
    const struct amtool_check_flags *flags = ctl->command_flags;
    struct str_list files = flags->files.n ? flags->files : (struct str_list){ &standard_input, 1 };
    if (flags->files.n == 0 && isatty(STDIN_FILENO))
        return ctl_failf(ctl, "Failed to read from standard input");

    if (flags->lint || flags->rollback)
        return check_configs_strictly(ctl, files, flags->extensions_file, flags->rollback);

    size_t failed = 0;
    for (size_t i = 0; i < files.n; i++)
        if (!check_file(ctl, flags, files.v[i]))
            failed++;
    if (failed)
        return ctl_failf(ctl, "failed to validate %zu file(s)", failed);
    return 0;
}

const struct command amtool_check_config_command = {
    .name = "check-config",
    .run = run_amtool_check_config,
    .is_unlisted = true,
    .values_bytes = sizeof(struct amtool_check_flags),
    FLAGS(amtool_check_config_flags),
    ARGS(amtool_check_config_args),
    .help = "Validate alerting configurations as amtool does.\n\n"
            "The command loads each file and parses its template files. \"tocsinctl check\" finds "
            "more mistakes.",
    .examples = "% check-config alertmanager.yml",
};
