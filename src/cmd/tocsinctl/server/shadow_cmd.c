/* The subcommand `shadow report`, which prints the response of GET /api/v2/tocsin/shadow. Given
 * the URL of production, it also compares the two configurations. */
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/config/config_int.h"

#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "model/matcher.h"

enum { EXIT_MATCH = 0, EXIT_DIFFERENT = 1, EXIT_UNKNOWN = 2 };

#define COMMAND_PREFIX "      tocsinctl "

struct report_flags {
    struct str production_url;
    int64_t since_ns, limit;
};

static const struct flag shadow_report_flags[] = {
    CTL_FLAG(GO_DURATION, struct report_flags, since_ns, "since", 0, "30d",
             "Report on this period, which ends now."),
    CTL_FLAG(I64, struct report_flags, limit, "limit", 0, "5",
             "List at most this many findings of each cause."),
    CTL_FLAG(STR, struct report_flags, production_url, "production.url", 0, NULL,
             "Also compare the configuration of the shadow with that of this production server.",
             .placeholder = "URL"),
};

static void print_time(struct ctl *ctl, const char *prefix, const json_t *object, const char *key)
{
    struct go_time at;
    buf_c(&ctl->out, prefix);
    if (js_str(object, key).n > 0 && ctl_json_time(object, key, &at, &(struct err){ 0 }))
        ctl_write_date(ctl, &ctl->out, &at);
    else
        buf_c(&ctl->out, "never");
}

/* Prints the prefix and a member, unless that is empty. */
static void print_text(struct ctl *ctl, const char *prefix, const json_t *object, const char *key)
{
    const struct str text = ctl_one_line(ctl->arena, js_str(object, key));
    if (text.n > 0)
        buf_printf(&ctl->out, "%s%.*s", prefix, STR_ARG(text));
}

static void add_number(struct ctl_table *table, int64_t value)
{
    ctl_table_cell(table, arena_printf(table->arena, "%lld", (long long)value));
}

static void print_incidents(struct ctl *ctl, const json_t *receivers)
{
    static const char *const titles[] = { "Both", "Only production", "Only the shadow" };
    static const char *const keys[] = { "both", "onlyProduction", "onlyShadow" };
    const size_t columns = 1 + ARRAY_LEN(keys);
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, columns);
    ctl_table_cell(&table, STR("Receiver"));
    for (size_t k = 0; k < ARRAY_LEN(titles); k++)
        ctl_table_cell(&table, str_c(titles[k]));

    for (size_t i = 0; i < json_array_size(receivers); i++) {
        const json_t *receiver = json_array_get(receivers, i);
        ctl_table_cell(&table, ctl_one_line(ctl->arena, js_str(receiver, "name")));
        for (size_t k = 0; k < ARRAY_LEN(keys); k++)
            add_number(&table, js_i64(receiver, keys[k]));
    }
    buf_byte(&ctl->out, '\n');
    ctl_table_print(ctl, &table);
}

/* Returns the index of the first of the latest --limit items. */
static size_t first_shown(const struct report_flags *flags, const json_t *list)
{
    const size_t count = json_array_size(list);
    return count - min_size(count, (size_t)max_i64(flags->limit, 0));
}

/* Prints a space and one argument for a POSIX shell. */
static void print_argument(struct ctl *ctl, struct str argument)
{
    argument = ctl_one_line(ctl->arena, argument);
    buf_c(&ctl->out, " '");
    for (size_t i = 0; i < argument.n; i++) {
        if (argument.p[i] == '\'')
            buf_c(&ctl->out, "'\\''");
        else
            buf_append(&ctl->out, &argument.p[i], 1);
    }
    buf_byte(&ctl->out, '\'');
}

/* Prints the command that explains the incident of a finding, if the shadow had its alert. */
static void print_why_command(struct ctl *ctl, const json_t *finding)
{
    const struct str labels = js_str(finding, "alert");
    struct matchers matchers;
    if (!matchers_parse(ctl->arena, MATCHER_FALLBACK, labels, &matchers, /*notice=*/NULL,
                        &(struct err){ 0 }) ||
        matchers.n == 0)
        return;

    /* A URL with a password is left out. After "--", no label can be taken for a flag. */
    buf_c(&ctl->out, COMMAND_PREFIX "alert why");
    if (ctl->flags.urls.n > 0 && !str_contains(ctl->flags.urls.v[0], STR("@")))
        print_argument(ctl, arena_printf(ctl->arena, "--url=%.*s", STR_ARG(ctl->flags.urls.v[0])));
    const struct str at = js_str(finding, "at");
    print_argument(ctl, arena_printf(ctl->arena, "--time=%.*s", STR_ARG(at)));
    buf_c(&ctl->out, " --");

    struct buf text = { 0 };
    for (size_t i = 0; i < matchers.n; i++) {
        buf_reset(&text);
        matcher_write(&text, &matchers.v[i]);
        print_argument(ctl, buf_view(&text));
    }
    buf_byte(&ctl->out, '\n');
    buf_deinit(&text);
    matchers_deinit(&matchers);
}

static void print_cause(struct ctl *ctl, const struct report_flags *flags, const json_t *cause)
{
    const json_t *findings = js_at(cause, "findings");
    print_text(ctl, "  ", cause, "reason");
    buf_printf(&ctl->out, " (%zu)\n", json_array_size(findings));

    for (size_t i = first_shown(flags, findings); i < json_array_size(findings); i++) {
        const json_t *finding = json_array_get(findings, i);
        print_time(ctl, "    ", finding, "at");
        print_text(ctl, "  ", finding, "receiver");
        print_text(ctl, "/", finding, "integration");
        print_text(ctl, "  ", finding, js_str(finding, "alert").n ? "alert" : "groupKey");
        buf_byte(&ctl->out, '\n');
        print_why_command(ctl, finding);
    }
}

static void print_kind(struct ctl *ctl, const struct report_flags *flags, const json_t *kind)
{
    if (js_i64(kind, "count") == 0)
        return;

    const json_t *causes = js_at(kind, "causes");
    print_text(ctl, "\n", kind, "title");
    buf_printf(&ctl->out, ": %lld\n", (long long)js_i64(kind, "count"));
    for (size_t i = 0; i < json_array_size(causes); i++)
        print_cause(ctl, flags, json_array_get(causes, i));
}

static void print_gaps(struct ctl *ctl, const struct report_flags *flags, const json_t *gaps)
{
    if (json_array_size(gaps) > 0)
        buf_printf(&ctl->out, "\nPeriods that were not observed (%zu):\n", json_array_size(gaps));
    for (size_t i = first_shown(flags, gaps); i < json_array_size(gaps); i++) {
        const json_t *gap = json_array_get(gaps, i);
        print_time(ctl, "  ", gap, "from");
        print_time(ctl, " to ", gap, "to");
        print_text(ctl, "  ", gap, "reason");
        buf_byte(&ctl->out, '\n');
    }
}

static void print_report(struct ctl *ctl, const struct report_flags *flags, const json_t *report)
{
    print_text(ctl, "", report, "headline");
    const json_t *notes = js_at(report, "notes");
    for (size_t i = 0; i < json_array_size(notes); i++) {
        const char *note = json_string_value(json_array_get(notes, i));
        buf_byte(&ctl->out, '\n');
        buf_str(&ctl->out, ctl_one_line(ctl->arena, str_c(note ? note : "")));
    }
    if (flags->production_url.n == 0)
        buf_c(&ctl->out, "\nAdd --production.url=URL to compare the configurations too.");
    print_time(ctl, "\n\nSince:      ", report, "since");
    print_time(ctl, "\nLast poll:  ", report, "lastPollAt");
    buf_printf(&ctl->out, "\nPending:    %lld\n", (long long)js_i64(report, "pending"));

    if (json_array_size(js_at(report, "receivers")) > 0)
        print_incidents(ctl, js_at(report, "receivers"));
    const json_t *differences = js_at(report, "differences");
    for (size_t i = 0; i < json_array_size(differences); i++)
        print_kind(ctl, flags, json_array_get(differences, i));
    print_gaps(ctl, flags, js_at(report, "gaps"));
}

/* Wraps the output on a terminal. Commands stay on one line, so that they can be pasted. */
static void wrap_output(struct ctl *ctl)
{
    const size_t columns = ctl_stream_columns(stdout);
    struct str rest = arena_str(ctl->arena, buf_view(&ctl->out)), line;
    ctl->wraps_output = false;
    buf_reset(&ctl->out);
    while (rest.n > 0 && str_split(&rest, '\n', &line)) {
        const bool wraps = columns > 0 && !str_starts(line, STR(COMMAND_PREFIX));
        ctl_wrap(&ctl->out, line, wraps ? columns : SIZE_MAX);
        buf_byte(&ctl->out, '\n');
    }
}

/* Appends the comparison of the configurations, and returns its exit code. The client is connected
 * to production afterwards. */
static int compare_configurations(struct ctl *ctl, const struct report_flags *flags)
{
    struct config *shadow = ctl_load_running_config(ctl);
    if (!shadow)
        return EXIT_UNKNOWN;

    const struct str_list shadow_urls = ctl->flags.urls;
    ctl_client_free(ctl);
    ctl->flags.urls = (struct str_list){ &flags->production_url, 1 };
    ctl->flags.version_check = false; /* Production is expected to run another program. */
    const int code = ctl_config_diff_servers(ctl, shadow);
    if (code == EXIT_UNKNOWN)
        err_wrap(&ctl->err, "--production.url");
    ctl->flags.urls = shadow_urls;
    config_release(shadow);
    return code;
}

/* Replaces the server's result, which covers only the notifications. Its headline becomes the first
 * note, unless it says only that there is no result yet. */
static void mark_configurations_different(json_t *report)
{
    if (!str_starts(js_str(report, "headline"), STR("The result is unknown")))
        json_array_insert(json_object_get(report, "notes"), 0, json_object_get(report, "headline"));
    json_object_set_new(report, "result", json_string("different"));
    json_object_set_new(report, "headline",
                        json_string("The configurations differ; see the end of this report."));
}

/* Appends the report, with the comparison of the configurations if that was requested. Returns the
 * exit code. */
static int complete_report(struct ctl *ctl, const struct report_flags *flags, json_t *report)
{
    int config_code = EXIT_MATCH;
    if (flags->production_url.n)
        config_code = compare_configurations(ctl, flags);
    if (config_code == EXIT_UNKNOWN)
        return EXIT_UNKNOWN;
    const struct str comparison = arena_str(ctl->arena, buf_view(&ctl->out));
    buf_reset(&ctl->out);

    if (config_code == EXIT_DIFFERENT)
        mark_configurations_different(report);

    int code = EXIT_UNKNOWN;
    if (str_eq(js_str(report, "result"), STR("different")))
        code = EXIT_DIFFERENT;
    else if (str_eq(js_str(report, "result"), STR("match")))
        code = EXIT_MATCH;

    if (str_eq(ctl->flags.output, STR("json"))) {
        if (comparison.n)
            json_object_set_new(report, "configuration", ctl_json_parse(comparison, &ctl->err));
        buf_str(&ctl->out, js_format(ctl->arena, report));
        buf_byte(&ctl->out, '\n');
        return code;
    }

    print_report(ctl, flags, report);
    if (comparison.n)
        buf_printf(&ctl->out, "\nConfiguration, from production to the shadow:\n%.*s",
                   STR_ARG(comparison));
    wrap_output(ctl);
    return code;
}

static int run_shadow_report(struct ctl *ctl)
{
    const struct report_flags *flags = ctl->command_flags;
    const wall_ms since = clock_wall_ms() - flags->since_ns / CTL_NS_PER_MS;
    const struct str path =
        arena_printf(ctl->arena, "/tocsin/shadow?since=%lld", (long long)(since / 1000));
    struct str body;
    if (!ctl_api_ok(ctl, "GET", path, /*body=*/STR_EMPTY, "/tocsin/shadow", "getShadow", &body))
        return EXIT_UNKNOWN;
    json_t *report = ctl_json_parse(body, &ctl->err);
    if (!report)
        return EXIT_UNKNOWN;

    const int code = complete_report(ctl, flags, report);
    json_decref(report);
    return code;
}

const struct command shadow_report_command = {
    .name = "report",
    .run = run_shadow_report,
    .is_default = true,
    .values_bytes = sizeof(struct report_flags),
    FLAGS(shadow_report_flags),
    .help = "Compare the notifications of a shadow with those of production.\n\n"
            "The output counts the incidents that the phase of the group timers cannot affect, and "
            "lists each difference with the command that explains its alert. The exit "
            "code is 0 if there is no difference, 1 if there is one, and 2 after an error or if "
            "the result is unknown.",
    .examples = "% shadow report --production.url=http://alertmanager:9093\n"
                "% shadow report --since=2d --limit=20",
};

const struct command shadow_command = {
    .name = "shadow",
    .is_extension = true,
    COMMANDS(&shadow_report_command),
    .help = "Inspect a server that runs with --shadow.peer.",
    .examples = "% shadow report",
};
