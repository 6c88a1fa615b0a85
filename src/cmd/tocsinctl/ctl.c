/* Runs a subcommand: loads flag defaults from amtool's configuration files, parses the command line
 * and the feature flags, calls the subcommand, and prints its output and error. The file also has
 * the helpers that several subcommands share. */
#include "cmd/tocsinctl/ctl.h"

#include "base/log.h"
#include "base/utf8.h"
#include "base/version.h"
#include "base/yaml/doc.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/systemd.h"
#include "promql/promql.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define INPUT_BYTES_MAX ((size_t)256 << 20)

/* ---- Flag defaults from configuration files ---- */

/* There are two upstream locations and two that Debian's amtool package uses. The first file that
 * has a key takes precedence. */
#define DEFAULTS_FILES 4
struct defaults {
    struct yaml_doc docs[DEFAULTS_FILES];
    size_t count;
    struct str url; /* From the environment. It takes precedence over the files. */
};

/* Checks that a document is empty or maps names to scalar values. */
static bool check_scalar_mapping(const struct yaml_node *root, struct err *err)
{
    if (!root || root->kind == YAML_NULL)
        return true;
    if (root->kind != YAML_MAPPING)
        return err_set(err, ERR_INVALID, "expected names of flags with their values");

    for (size_t i = 0; i < root->n; i++)
        if (root->pairs[i].value->kind == YAML_SEQUENCE ||
            root->pairs[i].value->kind == YAML_MAPPING)
            return err_set(err, ERR_INVALID, "line %u: %.*s: expected a single value",
                           root->pairs[i].key->line, STR_ARG(root->pairs[i].key->text));
    return true;
}

/* Adds the file at path to the defaults. A missing file is not an error. */
static bool load_defaults(struct defaults *d, struct ctl *c, struct str path)
{
    if (access(arena_cstr(c->arena, path), F_OK) != 0)
        return true;
    struct str text;
    struct yaml_doc *doc = &d->docs[d->count++];
    bool ok = ctl_read_file(c, path, &text, &c->err) && yaml_parse(doc, text, &c->err) &&
              check_scalar_mapping(doc->root, &c->err);
    return ok || err_wrap(&c->err, "could not load config file: %.*s", STR_ARG(path));
}

/* Looks up the default of a flag. Two flags also have the key that amtool uses for them. */
static bool default_for(void *arg, struct str name, struct str *value)
{
    struct defaults *d = arg;
    const bool is_url = str_eq(name, STR("url"));
    if (is_url && d->url.n) {
        *value = d->url;
        return true;
    }

    for (size_t i = 0; i < d->count; i++) {
        const struct yaml_node *root = d->docs[i].root;
        const struct yaml_node *node = is_url ? yaml_get(root, STR("alertmanager.url")) : NULL;
        if (!node)
            node = yaml_get(root, name);
        if (!node && str_eq(name, STR("require-comment")))
            node = yaml_get(root, STR("comment_required"));
        if (node) {
            *value = node->kind == YAML_NULL ? STR("") : node->text;
            return true;
        }
    }
    return false;
}

static bool open_defaults(struct defaults *d, struct ctl *c)
{
    const char *home = getenv("HOME");
    const struct str paths[DEFAULTS_FILES] = {
        arena_printf(c->arena, "%s/.config/amtool/config.yml", home ? home : ""),
        STR("/etc/amtool/config.yml"),
        arena_printf(c->arena, "%s/.config/prometheus/amtool.yml", home ? home : ""),
        STR("/etc/prometheus/amtool.yml"),
    };

    if (c->persona == CTL_TOCSINCTL)
        d->url = str_c(getenv("TOCSIN_URL"));

    bool ok = true;
    for (size_t i = 0; ok && i < ARRAY_LEN(paths); i++)
        ok = load_defaults(d, c, paths[i]);
    return ok;
}

/* ---- Helpers for subcommands ---- */

int ctl_fail(struct ctl *c)
{
    ASSERT(c->err.code != ERR_NONE);
    return 1;
}

int ctl_fail_in(struct ctl *c, const char *what)
{
    err_wrap(&c->err, "%s", what);
    return ctl_fail(c);
}

int ctl_failf(struct ctl *c, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(&c->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return 1;
}

/* Appends the distance from now to t in its largest unit and the next smaller one. */
static void write_relative(struct buf *out, struct wire_time t)
{
    int64_t s = (wire_time_to_ms(t) - wire_time_to_ms(clock_wall())) / 1000;
    int64_t left = s < 0 ? -s : s;
    static const struct {
        int64_t seconds;
        char unit;
    } units[] = { { 86400, 'd' }, { 3600, 'h' }, { 60, 'm' }, { 1, 's' } };

    size_t i = 0;
    while (i + 1 < ARRAY_LEN(units) && left < units[i].seconds)
        i++;

    if (s > 0)
        buf_c(out, "in ");
    buf_printf(out, "%lld%c", (long long)(left / units[i].seconds), units[i].unit);
    left %= units[i].seconds;
    if (i + 1 < ARRAY_LEN(units) && left >= units[i + 1].seconds)
        buf_printf(out, "%lld%c", (long long)(left / units[i + 1].seconds), units[i + 1].unit);
    if (s <= 0)
        buf_c(out, " ago");
}

#define COLUMNS_IF_UNKNOWN 80

size_t ctl_terminal_columns(const struct ctl *c)
{
    struct winsize size = { 0 };
    if (!isatty(1) || !str_eq(c->f.output, STR("simple")))
        return 0;
    return ioctl(1, TIOCGWINSZ, &size) == 0 && size.ws_col ? size.ws_col : COLUMNS_IF_UNKNOWN;
}

void ctl_write_date(struct ctl *c, struct buf *out, const struct go_time *at)
{
    bool relative_by_default =
        str_eq(c->f.date_format, STR(CTL_DATE_FORMAT)) && ctl_terminal_columns(c);
    if (relative_by_default || str_eq(c->f.date_format, STR("relative")))
        write_relative(out, at->t);
    else
        go_time_format(out, c->f.date_format, at);
}

void ctl_table_date(struct ctl *c, struct ctl_table *t, const struct go_time *at)
{
    struct buf b = { 0 };
    ctl_write_date(c, &b, at);
    ctl_table_take(t, &b);
}

void ctl_write_time(struct json_writer *w, struct str key, const struct go_time *t)
{
    jw_key(w, key);
    buf_byte(w->out, '"');
    go_time_format(w->out, STR("2006-01-02T15:04:05.000Z07:00"), t);
    buf_byte(w->out, '"');
    w->need_comma = true;
}

struct str_list ctl_matcher_texts(struct ctl *c)
{
    struct str_list texts = c->f.matchers;
    struct matcher m;
    struct err ignored = { 0 };
    if (texts.n == 0)
        return texts;

    if (matcher_parse(c->arena, c->mode, texts.v[0], &m, NULL, &ignored)) {
        matcher_deinit(&m);
        return texts;
    }

    struct buf name = { 0 };
    buf_c(&name, "alertname=");
    go_quote(&name, texts.v[0]);

    struct str *v = arena_alloc_array(c->arena, texts.n, sizeof *v);
    memcpy(v, texts.v, texts.n * sizeof *v);
    v[0] = arena_str_take(c->arena, &name);
    return (struct str_list){ .v = v, .n = texts.n };
}

/* Logs a warning to stderr if only the classic matcher parser accepted the input, or if the two
 * parsers disagreed about it. */
static void log_matcher_notice(struct str input, const struct matcher_notice *n)
{
    if (!n->classic_used && !n->disagreement)
        return;
    struct buf line = { 0 };
    buf_c(&line, "level=WARN msg=");
    go_quote(&line, n->disagreement ? STR("The classic and the UTF-8 matcher syntax read this "
                                          "input differently; using the classic meaning")
                                    : STR("Only the classic matcher syntax accepts this input, so "
                                          "it would be rejected with "
                                          "--enable-feature=utf8-strict-mode. Put each value in "
                                          "double quotes and write each backslash twice."));

    buf_c(&line, " input=");
    go_quote(&line, input);
    if (n->suggestion.n) {
        buf_c(&line, " suggestion=");
        go_quote(&line, n->suggestion);
    }

    buf_byte(&line, '\n');
    fwrite(line.p, 1, line.n, stderr);
    buf_deinit(&line);
}

bool ctl_parse_matchers(struct ctl *c, struct str_list texts, struct matchers *out)
{
    *out = (struct matchers){ .v = arena_alloc_array(c->arena, texts.n, sizeof *out->v) };
    for (size_t i = 0; i < texts.n; i++) {
        struct matcher_notice notice = { 0 };
        if (!matcher_parse(c->arena, c->mode, texts.v[i], &out->v[i], &notice, &c->err)) {
            matchers_deinit(out);
            return false;
        }
        out->n++;
        log_matcher_notice(texts.v[i], &notice);
    }
    return true;
}

bool ctl_parse_pairs(struct ctl *c, struct str_list texts, const char *error, struct labels *out)
{
    struct matchers ms;
    if (!ctl_parse_matchers(c, texts, &ms))
        return false;

    struct label *v = arena_alloc_array(c->arena, ms.n, sizeof *v);
    bool ok = true;
    for (size_t i = 0; i < ms.n && ok; i++) {
        v[i] = (struct label){ ms.v[i].name, ms.v[i].value };
        ok = ms.v[i].op == MATCH_EQ || err_set(&c->err, ERR_INVALID, "%s", error);
    }

    size_t n = ms.n;
    matchers_deinit(&ms);
    *out = (struct labels){ v, n };
    return ok;
}

bool ctl_split_pairs(struct ctl *c, struct str_list texts, struct labels *out)
{
    struct label *v = arena_alloc_array(c->arena, texts.n, sizeof *v);
    for (size_t i = 0; i < texts.n; i++) {
        struct str text = texts.v[i];
        size_t equals = str_find_byte(text, '='), colon = str_find_byte(text, ':'),
               at = equals < colon ? equals : colon;
        if (at == STR_NPOS)
            return err_set(&c->err, ERR_INVALID, "expected KEY=VALUE got '%.*s'", STR_ARG(text));
        v[i] = (struct label){ str_sub(text, 0, at), str_from(text, at + 1) };
    }
    *out = (struct labels){ v, texts.n };
    return true;
}

bool ctl_parse_time(struct str s, struct go_time *t, struct err *err)
{
    return go_time_parse(GO_TIME_RFC3339, s, t, err);
}

static bool read_standard_input(struct buf *out, struct err *err)
{
    char chunk[65536];
    for (;;) {
        ssize_t n = read(0, chunk, sizeof chunk);
        if (n < 0)
            return err_set(err, ERR_IO, "read /dev/stdin: failed");
        if (n == 0)
            return true;
        if (out->n + (size_t)n > INPUT_BYTES_MAX)
            return err_set(err, ERR_LIMIT, "read /dev/stdin: more than %zu bytes", INPUT_BYTES_MAX);
        buf_append(out, chunk, (size_t)n);
    }
}

bool ctl_read_file(struct ctl *c, struct str path, struct str *out, struct err *err)
{
    struct buf text = { 0 };
    bool is_input = str_eq(path, STR("-")) || str_eq(path, STR("/dev/stdin"));
    bool ok = is_input ? read_standard_input(&text, err)
                       : fs_read_file(fs_posix(), path, INPUT_BYTES_MAX, &text, err);
    *out = arena_str_take(c->arena, &text);
    return ok;
}

/* ---- Running a subcommand ---- */

/* Enables a PromQL feature. An unknown name is only a warning under the name promtool; otherwise
 * the function returns false. */
static bool read_promql_feature(struct ctl *c, struct str name)
{
    unsigned feature = promql_feature(name);
    c->promql_features |= feature;
    if (feature || str_eq(name, STR("promql-duration-expr")))
        return true;
    if (c->persona == CTL_PROMTOOL)
        buf_printf(&c->out, "  WARNING: Unknown feature passed to --enable-feature: %.*s",
                   STR_ARG(name));
    return c->persona == CTL_PROMTOOL;
}

/* Applies --enable-feature. Alertmanager features that affect only the server are accepted and
 * ignored. */
static bool read_features(struct ctl *c)
{
    bool classic = false, utf8 = false;
    for (size_t i = 0; i < c->f.enable_features.n; i++) {
        struct str rest = c->f.enable_features.v[i], name;
        while (rest.n && str_split(&rest, ',', &name)) {
            if (str_eq(name, STR("classic-mode")))
                classic = true;
            else if (str_eq(name, STR("utf8-strict-mode")))
                utf8 = true;
            else if (!str_eq(name, STR("alert-names-in-metrics")) &&
                     !str_eq(name, STR("receiver-name-in-metrics")) &&
                     !str_eq(name, STR("group-key-in-metrics")) &&
                     !str_eq(name, STR("auto-gomemlimit")) &&
                     !str_eq(name, STR("event-recorder")) && !read_promql_feature(c, name))
                return err_set(&c->err, ERR_INVALID,
                               "error parsing the feature flag list: unknown option '%.*s' for "
                               "--enable-feature",
                               STR_ARG(name));
        }
    }

    if (classic && utf8)
        return err_set(&c->err, ERR_INVALID,
                       "error parsing the feature flag list: cannot have both classic and UTF-8 "
                       "modes enabled");
    c->mode = classic ? MATCHER_CLASSIC : utf8 ? MATCHER_UTF8 : c->mode;
    return true;
}

static void write_version(struct ctl *c)
{
    buf_printf(&c->out, "%s, version %s (branch: HEAD, revision: %s)\n", c->name, TOCSIN_VERSION,
               c->commit);
    buf_printf(&c->out, "  %-18s\n  %-18s\n  %-18s %s\n  %-18s %s\n  %-18s %s\n",
               "build user:", "build date:", "go version:", "none",
               "platform:", "linux/" VERSION_ARCH, "tags:", "tocsin");
}

#define DEFAULTS_HELP                                                                              \
    "A YAML file can supply defaults for flags, one line per flag, such as \"url: "                \
    "http://localhost:9093\" or \"require-comment: false\". The command line takes precedence, "   \
    "then these files in order:\n\n"                                                               \
    "  ~/.config/amtool/config.yml\n"                                                              \
    "  /etc/amtool/config.yml\n"                                                                   \
    "  ~/.config/prometheus/amtool.yml\n"                                                          \
    "  /etc/prometheus/amtool.yml"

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
    "variable TOCSIN_URL.\n\n" DEFAULTS_HELP;
static const char amtool_description[] =
    "Manage the alerts and silences of an Alertmanager.\n\n"
    "This is tocsinctl running under the name amtool. It offers only amtool's commands, and it "
    "works with both tocsin and Alertmanager.\n\n" DEFAULTS_HELP;

/* Handles the shell completion flags, which must be the first argument. Returns whether one was
 * given. */
static bool handle_completion(struct ctl *c, int argc, char **argv)
{
    if (argc < 2)
        return false;
    if (strcmp(argv[1], "--completion-bash") == 0)
        command_line_complete(c->program, argc - 2, argv + 2, &c->out);
    else if (strcmp(argv[1], "--completion-script-bash") == 0)
        command_line_completion_script(c->name, false, &c->out);
    else if (strcmp(argv[1], "--completion-script-zsh") == 0)
        command_line_completion_script(c->name, true, &c->out);
    else
        return false;
    return true;
}

/* Explains on a terminal that a word which looks like a command was taken as an alert name, because
 * the result is otherwise just an empty table. */
static void note_implied_command(struct ctl *c)
{
    const struct command_line *line = c->line;
    struct str word = line->implying_word;
    if (c->persona != CTL_TOCSINCTL || word.n == 0 || !(isatty(2) || c->f.verbose))
        return;
    for (size_t i = 0; i < word.n; i++)
        if (word.p[i] < 'a' || word.p[i] > 'z')
            return;

    const char *group = line->path[line->depth - 2]->name;
    ctl_warn(c, arena_printf(c->arena,
                             "\"%.*s\" is not a command and is read as alertname=%.*s; see "
                             "\"tocsinctl help %s\"",
                             STR_ARG(word), STR_ARG(word), group));
}

/* Parses the command line and runs the subcommand, or prints the help or version. Returns the exit
 * code. */
static int run_subcommand(struct ctl *c, struct defaults *d, int argc, char **argv)
{
    struct command_line line = { .arena = c->arena,
                                 .values = c,
                                 .source = default_for,
                                 .source_arg = d,
                                 .rejects_typos = c->persona == CTL_TOCSINCTL };
    c->line = &line;

    if (handle_completion(c, argc, argv))
        return 0;

    if (c->persona != CTL_PROMTOOL && !open_defaults(d, c))
        return 1;
    if (!command_line_parse(&line, c->program, argc, argv, &c->err)) {
        c->usage_error = true;
        c->hint = line.hint;
        return 1;
    }

    if (line.version) {
        write_version(c);
        return 0;
    }

    const struct command *leaf = command_line_leaf(&line);
    if (!line.help && !line.help_long && !line.help_man && leaf && leaf->run) {
        note_implied_command(c);
        return read_features(c) ? leaf->run(c) : 1;
    }

    const char *description = c->persona == CTL_PROMTOOL ? promtool_description
                              : c->persona == CTL_AMTOOL ? amtool_description
                                                         : tocsinctl_description;
    command_line_help(&line, c->name, description, &c->out);
    return 0;
}

/* Returns a copy of a command without aliases and extensions. amtool reads these words as alert
 * names, and so must a replacement. */
static struct command without_extensions(struct arena *a, const struct command *c)
{
    struct command copy = *c, *kept = arena_alloc_array(a, c->commands_count, sizeof *kept);
    copy.aliases = NULL;
    copy.commands = kept;
    copy.commands_count = 0;
    for (size_t i = 0; i < c->commands_count; i++)
        if (!c->commands[i].is_extension)
            kept[copy.commands_count++] = without_extensions(a, &c->commands[i]);
    return copy;
}

/* Returns amtool's command table with promtool's commands appended. */
static struct command combined_program(struct arena *a)
{
    size_t own = amtool_program.commands_count, more = promtool_program.commands_count;
    struct command program = amtool_program, *all = arena_alloc_array(a, own + more, sizeof *all);
    memcpy(all, amtool_program.commands, own * sizeof *all);
    memcpy(all + own, promtool_program.commands, more * sizeof *all);
    program.commands = all;
    program.commands_count = own + more;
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

/* Prints c->err in the format of the program being replaced. promtool adds a prefix only to usage
 * errors. tocsinctl adds the hint, if there is one. */
static void print_error(const struct ctl *c)
{
    struct str hint = c->hint;
    if (hint.n == 0 && (isatty(2) || c->f.verbose))
        hint = ctl_error_hint(&c->err);

    if (c->persona == CTL_TOCSINCTL && hint.n)
        fprintf(stderr, "%s: error: %s\n%.*s\n", c->name, c->err.text, STR_ARG(hint));
    else if (c->persona != CTL_PROMTOOL)
        fprintf(stderr, "%s: error: %s\n%s", c->name, c->err.text, c->no_blank_line ? "" : "\n");
    else if (c->usage_error)
        fprintf(stderr, "%s: error: %s, try --help\n", c->name, c->err.text);
    else
        fprintf(stderr, "%s\n", c->err.text);
}

int ctl_main(int argc, char **argv, const char *commit)
{
    struct arena arena;
    struct defaults defaults = { .count = 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    systemd_process_init();

    const char *name = argc > 0 ? ctl_name(argv[0]) : NULL;
    struct ctl c = { .name = name ? name : "tocsinctl", .commit = commit, .arena = &arena };
    c.persona = strcmp(c.name, "promtool") == 0 ? CTL_PROMTOOL
                : strcmp(c.name, "amtool") == 0 ? CTL_AMTOOL
                                                : CTL_TOCSINCTL;
    const struct command program = c.persona == CTL_PROMTOOL ? promtool_program
                                   : c.persona == CTL_AMTOOL
                                       ? without_extensions(&arena, &amtool_program)
                                       : combined_program(&arena);
    c.program = &program;

    log_configure(LOG_WARN, LOG_LOGFMT);
    int code = run_subcommand(&c, &defaults, argc, argv);

    ctl_client_free(&c);
    ctl_progress_erase(&c);

    /* A failed write must fail the command, for example an export of silences to a full disk. */
    if (!ctl_write(stdout, buf_view(&c.out)) && errno != EPIPE && code == 0) {
        err_errno(&c.err, errno, "write /dev/stdout");
        code = 1;
    }
    if (c.err.code != ERR_NONE && code != 0)
        print_error(&c);

    buf_deinit(&c.out);
    for (size_t i = 0; i < defaults.count; i++)
        yaml_doc_deinit(&defaults.docs[i]);
    arena_deinit(&arena);
    return code;
}
