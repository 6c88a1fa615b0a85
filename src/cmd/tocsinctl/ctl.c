/* Runs a subcommand: loads the defaults of flags, parses the command line and the feature flags,
 * calls the subcommand, and prints its output and error. The file also has the helpers that several
 * subcommands share. */
#include "cmd/tocsinctl/ctl.h"

#include "base/log.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/text_file.h"
#include "base/utf8.h"
#include "base/version.h"
#include "cmd/tocsinctl/client/defaults_int.h"
#include "cmd/tocsinctl/commands_int.h"
#include "io/net/host_plugins.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/systemd.h"
#include "model/typed_time.h"
#include "promql/promql.h"
#include "server/runtime/features.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define INPUT_BYTES_MAX ((size_t)256 << 20)

/* ---- Helpers for subcommands ---- */

bool ctl_shows_notes(const struct ctl *ctl)
{
    return isatty(STDERR_FILENO) || ctl->flags.verbose;
}

bool ctl_adds_json(const struct ctl *ctl)
{
    return !ctl->serves_amtool_script && str_eq(ctl->flags.output, STR("json")) &&
           command_line_given(ctl->line, STR("output"));
}

void ctl_print_id(struct ctl *ctl, struct str id)
{
    ctl->lists_ids = true;
    buf_printf(&ctl->out, "%.*s\n", STR_ARG(id));
}

int ctl_fail(struct ctl *ctl)
{
    ASSERT(ctl->err.code != ERR_NONE);
    return 1;
}

int ctl_fail_in(struct ctl *ctl, const char *what)
{
    err_wrap(&ctl->err, "%s", what);
    return ctl_fail(ctl);
}

int ctl_failf(struct ctl *ctl, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(&ctl->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return 1;
}

/* Appends the distance from now to t in its largest unit and the next smaller one. */
static void write_relative(struct buf *out, struct wire_time t)
{
    int64_t ahead_s = (wire_time_to_ms(t) - wire_time_to_ms(clock_wall())) / 1000;
    int64_t rest_s = ahead_s < 0 ? -ahead_s : ahead_s;
    static const struct {
        int64_t seconds;
        char unit;
    } units[] = { { 86400, 'd' }, { 3600, 'h' }, { 60, 'm' }, { 1, 's' } };

    size_t i = 0;
    while (i + 1 < ARRAY_LEN(units) && rest_s < units[i].seconds)
        i++;

    if (ahead_s > 0)
        buf_c(out, "in ");
    buf_printf(out, "%lld%c", (long long)(rest_s / units[i].seconds), units[i].unit);
    rest_s %= units[i].seconds;
    if (i + 1 < ARRAY_LEN(units) && rest_s >= units[i + 1].seconds)
        buf_printf(out, "%lld%c", (long long)(rest_s / units[i + 1].seconds), units[i + 1].unit);
    if (ahead_s <= 0)
        buf_c(out, " ago");
}

size_t ctl_terminal_columns(const struct ctl *ctl)
{
    return str_eq(ctl->flags.output, STR("simple")) ? ctl_stream_columns(stdout) : 0;
}

void ctl_write_date(struct ctl *ctl, struct buf *out, const struct go_time *at)
{
    bool relative_by_default =
        str_eq(ctl->flags.date_format, STR(CTL_DATE_FORMAT)) && ctl_terminal_columns(ctl);
    if (relative_by_default || str_eq(ctl->flags.date_format, STR("relative")))
        write_relative(out, at->t);
    else
        go_time_format(out, ctl->flags.date_format, at);
}

void ctl_write_absolute_date(struct ctl *ctl, struct buf *out, struct wire_time at)
{
    const bool is_relative = str_eq(ctl->flags.date_format, STR("relative"));
    go_time_format(out, is_relative ? STR(CTL_DATE_FORMAT) : ctl->flags.date_format,
                   &(struct go_time){ .t = at });
}

void ctl_table_date(struct ctl *ctl, struct ctl_table *table, const struct go_time *at)
{
    struct buf text = { 0 };
    ctl_write_date(ctl, &text, at);
    ctl_table_take(table, &text);
}

void ctl_write_time(struct json_writer *writer, struct str key, const struct go_time *t)
{
    jw_key(writer, key);
    buf_byte(writer->out, '"');
    go_time_format(writer->out, STR("2006-01-02T15:04:05.000Z07:00"), t);
    buf_byte(writer->out, '"');
    writer->need_comma = true;
}

struct str_list ctl_matcher_texts(struct ctl *ctl, struct str_list texts)
{
    struct matcher m;
    struct err ignored = { 0 };
    if (texts.n == 0)
        return texts;

    if (matcher_parse(ctl->arena, ctl->matcher_mode, texts.v[0], &m, /*notice=*/NULL, &ignored)) {
        matcher_deinit(&m);
        return texts;
    }

    struct buf name = { 0 };
    buf_c(&name, "alertname=");
    go_quote(&name, texts.v[0]);

    struct str *rewritten = arena_alloc_array(ctl->arena, texts.n, sizeof *rewritten);
    memcpy(rewritten, texts.v, texts.n * sizeof *rewritten);
    rewritten[0] = arena_str_take(ctl->arena, &name);
    return (struct str_list){ .v = rewritten, .n = texts.n };
}

struct str_list ctl_filter_texts(struct ctl *ctl, struct str_list arguments)
{
    const struct str_list texts = ctl_matcher_texts(ctl, arguments);
    for (size_t i = 0; i < texts.n && !ctl->filter_hint; i++) {
        struct matcher matcher;
        struct err err = { 0 };
        if (matcher_parse(ctl->arena, ctl->matcher_mode, texts.v[i], &matcher, /*notice=*/NULL,
                          &err))
            matcher_deinit(&matcher);
        else
            ctl->filter_hint = err.hint;
    }
    return texts;
}

/* Logs a warning to stderr if only the classic matcher parser accepted the input, or if the two
 * parsers disagreed about it. */
static void log_matcher_notice(struct str input, const struct matcher_notice *notice)
{
    if (!notice->classic_used && !notice->disagreement)
        return;
    struct buf line = { 0 };
    buf_c(&line, "level=WARN msg=");
    go_quote(&line, notice->disagreement
                        ? STR("The classic and the UTF-8 matcher syntax read this "
                              "input differently; using the classic meaning")
                        : STR("Only the classic matcher syntax accepts this input, so "
                              "it would be rejected with "
                              "--enable-feature=utf8-strict-mode. Put each value in "
                              "double quotes and write each backslash twice."));

    buf_c(&line, " input=");
    go_quote(&line, input);
    if (notice->suggestion.n) {
        buf_c(&line, " suggestion=");
        go_quote(&line, notice->suggestion);
    }

    buf_byte(&line, '\n');
    (void)terminal_write(stderr, buf_view(&line));
    buf_deinit(&line);
}

bool ctl_parse_matchers(struct ctl *ctl, struct str_list texts, struct matchers *out)
{
    *out = (struct matchers){ .v = arena_alloc_array(ctl->arena, texts.n, sizeof *out->v) };
    for (size_t i = 0; i < texts.n; i++) {
        struct matcher_notice notice = { 0 };
        if (!matcher_parse(ctl->arena, ctl->matcher_mode, texts.v[i], &out->v[i], &notice,
                           &ctl->err)) {
            matchers_deinit(out);
            return false;
        }
        out->n++;
        log_matcher_notice(texts.v[i], &notice);
    }
    return true;
}

bool ctl_parse_pairs(struct ctl *ctl, struct str_list texts, const char *error, struct labels *out)
{
    struct matchers matchers;
    if (!ctl_parse_matchers(ctl, texts, &matchers))
        return false;

    struct label *pairs = arena_alloc_array(ctl->arena, matchers.n, sizeof *pairs);
    bool ok = true;
    for (size_t i = 0; i < matchers.n && ok; i++) {
        pairs[i] = (struct label){ matchers.v[i].name, matchers.v[i].value };
        ok = matchers.v[i].op == MATCH_EQ || err_set(&ctl->err, ERR_INVALID, "%s", error);
    }

    size_t n = matchers.n;
    matchers_deinit(&matchers);
    *out = (struct labels){ pairs, n };
    return ok;
}

bool ctl_split_pairs(struct ctl *ctl, struct str_list texts, struct labels *out)
{
    struct label *pairs = arena_alloc_array(ctl->arena, texts.n, sizeof *pairs);
    for (size_t i = 0; i < texts.n; i++) {
        struct str text = texts.v[i];
        size_t equals = str_find_byte(text, '='), colon = str_find_byte(text, ':');
        size_t at = min_size(equals, colon);
        if (at == STR_NPOS)
            return err_set(&ctl->err, ERR_INVALID, "expected KEY=VALUE got '%.*s'", STR_ARG(text));
        pairs[i] = (struct label){ str_sub(text, 0, at), str_from(text, at + 1) };
    }
    *out = (struct labels){ pairs, texts.n };
    return true;
}

bool ctl_parse_time(struct str text, struct go_time *t, struct err *err)
{
    return go_time_parse(GO_TIME_RFC3339, text, t, err);
}

bool ctl_parse_flag_time(struct ctl *ctl, struct str text, struct go_time *t)
{
    if (ctl->persona != CTL_TOCSINCTL)
        return ctl_parse_time(text, t, &ctl->err);

    if (typed_time_parse_instant(text, t) || typed_time_parse_local(text, t))
        return true;
    err_set(&ctl->err, ERR_INVALID, "\"%.*s\" is not a time", STR_ARG(text));
    return err_add_hint(
        &ctl->err, "Write a time as \"2030-01-31 18:00\" in UTC, in RFC 3339, or in Unix seconds.");
}

bool ctl_parse_flag_ms(struct ctl *ctl, const char *flag, struct str text, wall_ms *ms)
{
    struct go_time time;
    if (!ctl_parse_flag_time(ctl, text, &time))
        return err_wrap(&ctl->err, "%s", flag);
    *ms = wire_time_to_ms(time.t);
    return true;
}

static bool read_standard_input(struct buf *out, struct err *err)
{
    char chunk[65536];
    for (;;) {
        ssize_t n = read(STDIN_FILENO, chunk, sizeof chunk);
        if (n < 0)
            return err_set(err, ERR_IO, "read /dev/stdin: failed");
        if (n == 0)
            return true;
        if (out->n + (size_t)n > INPUT_BYTES_MAX)
            return err_set(err, ERR_LIMIT, "read /dev/stdin: more than %zu bytes", INPUT_BYTES_MAX);
        buf_append(out, chunk, (size_t)n);
    }
}

bool ctl_read_bytes(struct ctl *ctl, struct str path, struct str *out, struct err *err)
{
    struct buf text = { 0 };
    bool is_input = str_eq(path, STR("-")) || str_eq(path, STR("/dev/stdin"));
    bool ok = is_input ? read_standard_input(&text, err)
                       : fs_read_file(fs_posix(), path, INPUT_BYTES_MAX, &text, err);
    *out = arena_str_take(ctl->arena, &text);
    return ok;
}

bool ctl_read_file(struct ctl *ctl, struct str path, struct str *out, struct err *err)
{
    const bool ok = ctl_read_bytes(ctl, path, out, err);
    *out = text_file_without_mark(*out);
    return ok;
}

bool ctl_read_json(struct ctl *ctl, struct str path, struct str *out, struct err *err)
{
    return ctl_read_file(ctl, path, out, err) && text_file_check(path, *out, err);
}

/* ---- Running a subcommand ---- */

/* Enables a PromQL feature. An unknown name is only a warning under the name promtool; otherwise
 * the function returns false. */
static bool read_promql_feature(struct ctl *ctl, struct str name)
{
    unsigned feature = promql_feature(name);
    ctl->promql_features |= feature;
    /* These features are always enabled, so they have no bit. */
    static const char *const stable[] = { "promql-duration-expr", "promql-extended-range-selectors",
                                          NULL };
    if (feature || str_is_one_of(name, stable))
        return true;
    if (str_eq(name, STR("promql-unquoted-utf8-names"))) {
        log_warn("This feature has no effect: names with dots or non-ASCII letters are accepted "
                 "without quotes, but printed with them",
                 LOG_STR("feature", name));
        return true;
    }
    if (ctl->persona == CTL_PROMTOOL)
        buf_printf(&ctl->out, "  WARNING: Unknown feature passed to --enable-feature: %.*s",
                   STR_ARG(name));
    return ctl->persona == CTL_PROMTOOL;
}

/* Takes the flags that decide how the server reads its files from the server's variables, unless
 * the command line has them. */
static bool read_server_variables(struct ctl *ctl)
{
    const char *features = getenv("TOCSIN_ENABLE_FEATURE");
    if (features && !command_line_given(ctl->line, STR("enable-feature"))) {
        struct str *list = ARENA_NEW(ctl->arena, struct str);
        *list = str_c(features);
        ctl->flags.enable_features = (struct str_list){ list, 1 };
    }

    const char *expands = getenv("TOCSIN_CONFIG_EXPAND_ENV");
    if (!expands || command_line_given(ctl->line, STR("config.expand-env")))
        return true;
    return num_parse_bool(str_c(expands), &ctl->flags.expand_env) ||
           err_set(&ctl->err, ERR_INVALID, "TOCSIN_CONFIG_EXPAND_ENV must be true or false");
}

/* Applies --enable-feature. Features that affect only the server are accepted and ignored. `check`
 * takes the settings of any server, so it ignores unknown names, but rejects a list with which no
 * server starts. */
static bool read_features(struct ctl *ctl)
{
    const bool is_check = command_line_leaf(ctl->line) == &check_files_command;
    if (is_check && !read_server_variables(ctl))
        return false;
    if (is_check && !features_parse(&(struct features){ 0 }, ctl->flags.enable_features, &ctl->err))
        return err_wrap(&ctl->err, "error parsing the feature flag list");

    bool classic = false, utf8 = false;
    for (size_t i = 0; i < ctl->flags.enable_features.n; i++) {
        struct str rest = ctl->flags.enable_features.v[i], name;
        while (rest.n && str_split(&rest, ',', &name)) {
            if (is_check)
                name = str_trim(name);
            if (str_eq(name, STR("classic-mode")))
                classic = true;
            else if (str_eq(name, STR("utf8-strict-mode")))
                utf8 = true;
            else if (!read_promql_feature(ctl, name) && !feature_is_known(name) && !is_check)
                return err_set(&ctl->err, ERR_INVALID,
                               "error parsing the feature flag list: unknown option '%.*s' for "
                               "--enable-feature",
                               STR_ARG(name));
        }
    }

    if (classic && utf8)
        return err_set(&ctl->err, ERR_INVALID,
                       "error parsing the feature flag list: cannot have both classic and UTF-8 "
                       "modes enabled");
    if (classic)
        ctl->matcher_mode = MATCHER_CLASSIC;
    else if (utf8)
        ctl->matcher_mode = MATCHER_UTF8;
    return true;
}

static void write_version(struct ctl *ctl)
{
    buf_printf(&ctl->out, "%s, version %s (branch: HEAD, revision: %s)\n", ctl->name,
               TOCSIN_VERSION, ctl->commit);
    buf_printf(&ctl->out, "  %-18s\n  %-18s\n  %-18s %s\n  %-18s %s\n  %-18s %s\n",
               "build user:", "build date:", "go version:", "none",
               "platform:", "linux/" VERSION_ARCH, "tags:", "tocsin");
}

#define DEFAULTS_HELP(first_files)                                                                 \
    "A YAML file can supply defaults for flags, one line per flag, such as \"url: "                \
    "http://localhost:9093\" or \"require-comment: false\". The command line takes precedence, "   \
    "then these files in order:\n\n" first_files "  ~/.config/amtool/config.yml\n"                 \
    "  /etc/amtool/config.yml\n"                                                                   \
    "  ~/.config/prometheus/amtool.yml\n"                                                          \
    "  /etc/prometheus/amtool.yml"
#define OWN_DEFAULTS_HELP                                                                          \
    DEFAULTS_HELP("  ~/" DEFAULTS_OWN_FILE "\n")                                                   \
    "\n\nThe http.config.file of a file applies only to its url, and to those in its list "        \
    "other-urls."

static const char promtool_description[] =
    "Check, test and query Prometheus configurations, rules and data.\n\n"
    "This is tocsinctl running under the name promtool. It offers only promtool's commands, and it "
    "works with both "
    "tocsin and Prometheus.";
static const char tocsinctl_description[] =
    "Command-line client for tocsin.\n\n"
    "tocsinctl manages the alerts and silences of a running cluster, explains how alerts are "
    "routed, validates and tests "
    "configurations and rules, runs PromQL queries, and inspects TSDB directories and buckets. It "
    "also works with "
    "Alertmanager and Prometheus. Through a link named amtool or promtool it replaces that program "
    "in scripts.\n\n"
    "Every command that contacts a server takes it from --url, or else from the environment "
    "variable TOCSIN_URL.\n\n" TIME_FORMS_HELP "\n\n" OWN_DEFAULTS_HELP;
static const char tocsinctl_man_sections[] =
    "# EXIT STATUS\n"
    "The status is 0 after success, and 1 after an error or a failed check or test. These commands "
    "have others:\n\n"
    "\"cluster check\", \"config diff\" and \"shadow report\" exit with 1 if they find a problem "
    "or "
    "a difference, and with 2 if they cannot tell.\n\n"
    "\"check metrics\" exits with 3 if only lint checks fail. So do \"check config\" and \"check "
    "rules\" with --lint-fatal.\n"
    "# ENVIRONMENT\n"
    "TOCSIN_URL is the default of --url.\n\n"
    "TOCSIN_ENABLE_FEATURE and TOCSIN_CONFIG_EXPAND_ENV make \"check\" read files as a server with "
    "these variables does.\n"
    "# FILES\n" OWN_DEFAULTS_HELP "\n"
    "# SEE ALSO\n"
    "tocsin(1)";
static const char amtool_description[] =
    "Manage the alerts and silences of an Alertmanager.\n\n"
    "This is tocsinctl running under the name amtool. It offers only amtool's commands, and it "
    "works with both tocsin and Alertmanager.\n\n" DEFAULTS_HELP("");

/* Handles the shell completion flags, which must be the first argument. Returns whether one was
 * given. */
static bool handle_completion(struct ctl *ctl, int argc, char **argv)
{
    if (argc < 2)
        return false;

    const struct str flag = str_c(argv[1]), prefix = STR("--completion-script-");
    if (str_starts(flag, prefix))
        return command_line_completion_script(ctl->name, str_from(flag, prefix.n), &ctl->out);
    if (!str_eq(flag, STR("--completion-bash")))
        return false;
    command_line_complete(ctl->program, argc - 2, argv + 2, &ctl->out);
    return true;
}

/* Explains on a terminal that a word which looks like a command was taken as an alert name, because
 * the result is otherwise just an empty table. */
static void note_implied_command(struct ctl *ctl)
{
    const struct command_line *line = ctl->line;
    struct str word = line->implying_word;
    const struct command *leaf = command_line_leaf(line);
    const bool takes_matchers = leaf->args_count && strcmp(leaf->args[0].name, "matcher") == 0;
    if (ctl->persona != CTL_TOCSINCTL || word.n == 0 || !ctl_shows_notes(ctl) || !takes_matchers)
        return;
    for (size_t i = 0; i < word.n; i++)
        if (word.p[i] < 'a' || word.p[i] > 'z')
            return;

    /* The path ends with the default subcommand, so its parent is what the user typed. */
    const char *group = line->path[line->depth - 2]->name;
    ctl_warn(ctl, arena_printf(ctl->arena,
                               "\"%.*s\" is not a command and is read as alertname=%.*s; see "
                               "\"tocsinctl help %s\"",
                               STR_ARG(word), STR_ARG(word), group));
}

static bool has_amtool_url(int argc, char **argv)
{
    for (int i = 1; i < argc; i++)
        if (str_starts(str_c(argv[i]), STR("--alertmanager.url")))
            return true;
    return false;
}

static void convert_ids_to_json(struct ctl *ctl)
{
    struct str lines = arena_str_take(ctl->arena, &ctl->out), id;
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);
    jw_array(&writer);
    while (lines.n && str_split(&lines, '\n', &id)) {
        jw_object(&writer);
        jw_kv(&writer, STR("id"), id);
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    buf_byte(&ctl->out, '\n');
}

/* Parses the command line and runs the subcommand, or prints the help or version. Returns the exit
 * code. */
static int run_subcommand(struct ctl *ctl, int argc, char **argv)
{
    struct command_line line = { .arena = ctl->arena,
                                 .values = &ctl->flags,
                                 .source = defaults_get,
                                 .source_arg = ctl->defaults,
                                 .rejects_typos = ctl->persona == CTL_TOCSINCTL,
                                 .plain_errors = ctl->persona == CTL_TOCSINCTL };
    ctl->line = &line;

    if (handle_completion(ctl, argc, argv))
        return 0;

    if (ctl->persona != CTL_PROMTOOL && !defaults_load(ctl))
        return 1;
    if (!command_line_parse(&line, ctl->program, argc, argv, &ctl->err)) {
        ctl_reject_command_line(ctl);

        /* The exit code 1 of these commands means that they found something. */
        const struct command *named = line.depth > 0 ? line.path[line.depth - 1] : NULL;
        const bool reserves_1 = named == &shadow_report_command || named == &config_diff_command ||
                                named == &cluster_check_command;
        return reserves_1 ? 2 : 1;
    }

    if (line.version) {
        write_version(ctl);
        return 0;
    }

    const struct command *leaf = command_line_leaf(&line);
    if (!line.help && !line.help_long && !line.help_man && leaf && leaf->run) {
        ctl->command_flags = line.path_values[line.depth - 1];
        ctl->group_flags = line.path_values[line.depth - 2];
        ctl->serves_amtool_script = ctl->persona == CTL_AMTOOL || has_amtool_url(argc, argv);
        note_implied_command(ctl);
        const int code = read_features(ctl) ? leaf->run(ctl) : 1;
        if (ctl->lists_ids && ctl_adds_json(ctl))
            convert_ids_to_json(ctl);
        return code;
    }

    static const char *const descriptions[] = {
        [CTL_TOCSINCTL] = tocsinctl_description,
        [CTL_AMTOOL] = amtool_description,
        [CTL_PROMTOOL] = promtool_description,
    };
    command_line_help(&line, ctl->name, descriptions[ctl->persona], &ctl->out);
    return 0;
}

/* Returns a copy of a command without aliases and extensions. amtool reads these words as alert
 * names, and so must a replacement. */
static const struct command *without_extensions(struct arena *arena, const struct command *command)
{
    const struct command **kept =
        arena_alloc_array(arena, command->commands_count, sizeof(struct command *));
    struct command *copy = ARENA_NEW(arena, struct command);
    *copy = *command;
    copy->aliases = NULL;
    copy->is_unlisted = false;
    copy->commands = kept;
    copy->commands_count = 0;
    for (size_t i = 0; i < command->commands_count; i++)
        if (!command->commands[i]->is_extension)
            kept[copy->commands_count++] = without_extensions(arena, command->commands[i]);
    return copy;
}

/* Returns the commands of amtool and promtool in one table, which starts with those for
 * alerting. */
static const struct command *combined_program(struct arena *arena)
{
    static const char *const leading[] = { "alert",    "silence",  "check",  "config",
                                           "receiver", "template", "listen", "heartbeat",
                                           "cluster",  "shadow",   "reload", "token",
                                           "backup",   "restore",  "init",   "user",
                                           "cert",     NULL };
    static const struct command *const tables[] = { &amtool_program, &promtool_program };
    const struct command **all =
        arena_alloc_array(arena, amtool_program.commands_count + promtool_program.commands_count,
                          sizeof(struct command *));
    size_t count = 0;

    for (const char *const *name = leading; *name; name++) {
        for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
            const struct command *command = command_line_find_child(tables[i], str_c(*name));
            if (command)
                all[count++] = command;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(tables); i++)
        for (size_t k = 0; k < tables[i]->commands_count; k++)
            if (!str_is_one_of(str_c(tables[i]->commands[k]->name), leading))
                all[count++] = tables[i]->commands[k];

    struct command *program = ARENA_NEW(arena, struct command);
    *program = amtool_program;
    program->man_sections = tocsinctl_man_sections;
    program->commands = all;
    program->commands_count = count;
    return program;
}

const char *ctl_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    return strcmp(name, "amtool") == 0 || strcmp(name, "promtool") == 0 ||
                   strcmp(name, "tocsinctl") == 0
               ? name
               : NULL;
}

int ctl_main(int argc, char **argv, const char *commit)
{
    struct arena arena;
    struct ctl_defaults defaults = { .count = 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    systemd_process_init();
    host_plugins_disable();

    const char *name = argc > 0 ? ctl_name(argv[0]) : NULL;
    struct ctl ctl = {
        .name = name ? name : "tocsinctl", .commit = commit, .arena = &arena, .defaults = &defaults
    };
    if (strcmp(ctl.name, "promtool") == 0) {
        ctl.persona = CTL_PROMTOOL;
        ctl.program = without_extensions(&arena, &promtool_program);
    } else if (strcmp(ctl.name, "amtool") == 0) {
        ctl.persona = CTL_AMTOOL;
        ctl.program = without_extensions(&arena, &amtool_program);
    } else {
        ctl.persona = CTL_TOCSINCTL;
        ctl.program = combined_program(&arena);
    }

    log_configure(LOG_WARN, LOG_LOGFMT);
    int code = run_subcommand(&ctl, argc, argv);

    ctl_client_free(&ctl);
    ctl_progress_erase(&ctl);

    if (ctl.wraps_output && ctl_stream_columns(stdout) && !str_eq(ctl.flags.output, STR("json"))) {
        const struct str text = arena_str_take(&arena, &ctl.out);
        ctl_wrap(&ctl.out, text, ctl_stream_columns(stdout));
    }

    /* A failed write must fail the command, for example an export of silences to a full disk. */
    if (!terminal_write(stdout, buf_view(&ctl.out)) && errno != EPIPE && code == 0) {
        err_errno(&ctl.err, errno, "write /dev/stdout");
        code = 1;
    }
    if (ctl.err.code != ERR_NONE && code != 0)
        ctl_print_error(&ctl);

    buf_deinit(&ctl.out);
    defaults_deinit(&defaults);
    arena_deinit(&arena);
    return code;
}
