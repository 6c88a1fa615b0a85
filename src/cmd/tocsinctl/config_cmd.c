/* The subcommands `check-config`, `config show` and `config routes`, and the functions that load a
 * configuration for other subcommands. */
#include "cmd/tocsinctl/config_int.h"
#include "cmd/tocsinctl/ctl.h"

#include "config/template_files.h"
#include "dispatch/notify/default_templates.h"
#include "dispatch/route.h"
#include "dispatch/route_print.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/zones.h"
#include "model/template/template.h"

#include <stdio.h>
#include <unistd.h>

/* ---- Loading ---- */

static struct config *load_text(struct ctl *c, struct str text, struct config_options options,
                                struct notices *notices, struct err *err)
{
    struct config *config = NULL;
    options.matcher_mode = c->mode;
    options.local_zone = zones_get(STR("Local"));
    options.environment = env_get;
    return config_load(text, &options, &config, notices, err) ? config : NULL;
}

struct config *ctl_load_config_file(struct ctl *c, struct config_options options,
                                    struct notices *notices, struct err *err)
{
    struct str text;
    return ctl_read_file(c, options.path, &text, err) ? load_text(c, text, options, notices, err)
                                                      : NULL;
}

/* ---- check-config ---- */

/* Parses the template files that the configuration names. */
static bool check_templates(const struct config *config, struct err *err)
{
    struct template_set *set = default_templates_new();
    bool ok = true;
    for (size_t i = 0; ok && i < config->templates.n; i++)
        ok = template_files_parse(set, fs_posix(), config->templates.v[i], err);
    template_set_release(set);
    return ok;
}

static bool print_result(struct ctl *c, bool ok, const char *error)
{
    buf_printf(&c->out, "  %s%s\n", ok ? "SUCCESS" : "FAILED: ", ok ? "" : error);
    return ok;
}

/* Checks one file and its templates. Prints the result to c->out and notices to stderr. */
static bool check_file(struct ctl *c, struct str path)
{
    struct notices notices;
    struct err err = { 0 };
    struct buf errors = { 0 };
    notices_init(&notices);
    struct config *config = ctl_load_config_file(
        c, (struct config_options){ .path = path, .fs = fs_posix(), .errors = &errors }, &notices,
        &err);

    buf_printf(&c->out, "Checking '%.*s'", STR_ARG(path));
    bool ok = print_result(c, config != NULL, errors.n ? errors.p : err.text);
    buf_deinit(&errors);
    if (config) {
        buf_printf(&c->out,
                   "Found:\n - global config\n%s - %zu inhibit rules\n - %zu receivers\n - %zu "
                   "templates\n",
                   config->route ? " - route\n" : "", config->inhibit_rules_count,
                   config->receivers_count, config->templates.n);
        ok = config->templates.n == 0 || print_result(c, check_templates(config, &err), err.text);
    }
    config_release(config);

    for (size_t i = 0; i < notices.n; i++) {
        struct buf line = { 0 };
        notice_write(&line, &notices.v[i]);
        fprintf(stderr, "%.*s: warning: %.*s\n", STR_ARG(path), STR_ARG(buf_view(&line)));
        buf_deinit(&line);
    }
    notices_deinit(&notices);
    buf_byte(&c->out, '\n');
    return ok;
}

int ctl_check_config(struct ctl *c)
{
    static const struct str standard_input = STR_INIT("/dev/stdin");
    struct str_list files = c->f.files.n ? c->f.files : (struct str_list){ &standard_input, 1 };
    if (c->f.files.n == 0 && isatty(0))
        return ctl_failf(c, "Failed to read from standard input");

    size_t failed = 0;
    for (size_t i = 0; i < files.n; i++)
        failed += !check_file(c, files.v[i]);
    if (failed)
        return ctl_failf(c, "failed to validate %zu file(s)", failed);
    return 0;
}

/* ---- config show ---- */

int ctl_config_show(struct ctl *c)
{
    static const char *const build_keys[] = { "buildUser", "goVersion", "revision",
                                              "version",   "branch",    "buildDate" };
    struct str body;
    json_t *status = ctl_status(c, &body);
    if (!status)
        return ctl_fail(c);

    const struct str original = js_text(js_at(status, "config.original"));
    buf_str(&c->out, str_eq(c->f.output, STR("json")) ? str_trim(body) : original);
    buf_byte(&c->out, '\n');

    if (str_eq(c->f.output, STR("extended"))) {
        const json_t *build = js_at(status, "versionInfo");
        for (size_t i = 0; i < ARRAY_LEN(build_keys); i++)
            buf_printf(&c->out, "%s %.*s\n", build_keys[i], STR_ARG(js_str(build, build_keys[i])));
        buf_printf(&c->out, "uptime %.*s\n", STR_ARG(js_str(status, "uptime")));
    }
    json_decref(status);
    return 0;
}

/* ---- config routes ---- */

struct config *ctl_load_running_config(struct ctl *c)
{
    struct str body;
    json_t *status = ctl_status(c, &body);
    if (!status)
        return NULL;
    const struct str original = js_copy(c->arena, js_at(status, "config"), "original");
    json_decref(status);
    return load_text(c, original, (struct config_options){ .path = STR(""), .fs = fs_posix() },
                     NULL, &c->err);
}

/* Loads --config.file if it is given, and the server's configuration otherwise. */
static struct config *load_file_or_running(struct ctl *c)
{
    c->no_blank_line = true;
    if (c->f.config_file.n == 0 && c->f.urls.n == 0) {
        ctl_no_server(c, "You have to specify one of --config.file or --alertmanager.url flags.");
        return NULL;
    }

    if (c->f.config_file.n) {
        if (c->persona == CTL_AMTOOL ? c->f.urls.n > 0 : command_line_given(c->line, STR("url")))
            fprintf(stderr, "Warning: --config.file flag overrides the --alertmanager.url.\n");
        return ctl_load_config_file(
            c, (struct config_options){ .path = c->f.config_file, .fs = fs_posix() }, NULL,
            &c->err);
    }

    c->no_blank_line = false;
    return ctl_load_running_config(c);
}

struct route_tree *ctl_routes_of(struct ctl *c, const struct config *config)
{
    if (!config || !(config->route || err_set(&c->err, ERR_INVALID, "no routes provided")))
        return NULL;
    return route_tree_new(config->route, &(struct route_env){ 0 }, &c->err);
}

int ctl_routes_show(struct ctl *c)
{
    struct config *config = load_file_or_running(c);
    struct route_tree *t = ctl_routes_of(c, config);
    int code = t ? 0 : ctl_fail(c);
    if (t)
        route_print_tree(&c->out, t);
    route_tree_release(t);
    config_release(config);
    return code;
}

/* Parses the name=value arguments into a sorted label set. */
static bool parse_labels(struct ctl *c, struct labels *out)
{
    struct label *v = arena_alloc_array(c->arena, c->f.matchers.n, sizeof *v);
    for (size_t i = 0; i < c->f.matchers.n; i++) {
        struct matcher m;
        if (!matcher_parse(c->arena, c->mode, c->f.matchers.v[i], &m, NULL, &c->err))
            return err_wrap(&c->err, "Failed to parse labels");
        v[i] = (struct label){ m.name, m.value };
        bool equal = m.op == MATCH_EQ;
        matcher_deinit(&m);
        if (!equal)
            return err_set(&c->err, ERR_INVALID, "Labels must be specified as key=value pairs");
    }

    *out = labels_normalize(v, c->f.matchers.n);
    return true;
}

int ctl_routes_test(struct ctl *c)
{
    struct config *config = load_file_or_running(c);
    struct route_tree *t = ctl_routes_of(c, config);
    struct labels ls;
    bool ok = t && parse_labels(c, &ls);
    int code = 0;

    if (ok) {
        struct buf receivers = { 0 };
        if (c->f.tree)
            route_print_match(&c->out, t, ls);
        route_print_receivers(&receivers, t, ls);
        buf_str(&c->out, buf_view(&receivers));
        buf_byte(&c->out, '\n');
        if (c->f.verify_receivers.n && !str_eq(c->f.verify_receivers, buf_view(&receivers))) {
            buf_c(&c->out, "WARNING: Expected receivers did not match resolved receivers.\n");
            code = 1;
        }
        buf_deinit(&receivers);
    }

    route_tree_release(t);
    config_release(config);
    return ok ? code : ctl_fail(c);
}
