/* The subcommands `receiver list`, which reads the server's configuration, and `receiver test`,
 * which prints the report of a test notification. */
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/config/config_int.h"

#include "model/duration.h"

/* ---- Names ---- */

bool ctl_check_receiver(struct ctl *ctl, struct str wanted, enum ctl_receiver_form form)
{
    if (wanted.n == 0 || ctl->persona != CTL_TOCSINCTL)
        return true;

    const struct err saved_err = ctl->err;
    struct str body;
    json_t *receivers = NULL;
    if (ctl_api_ok(ctl, "GET", STR("/receivers"), /*body=*/STR_EMPTY, "/receivers", "getReceivers",
                   &body))
        receivers = js_parse(body, &ctl->err);
    struct regex *regex =
        form == CTL_RECEIVER_REGEX ? regex_compile(wanted, REGEX_ANCHORED, &ctl->err) : NULL;
    ctl->err = saved_err;

    const size_t count = json_array_size(receivers);
    struct str *names = arena_alloc_array(ctl->arena, count, sizeof *names);
    bool found = count == 0;
    for (size_t i = 0; i < count; i++) {
        names[i] = js_copy(ctl->arena, json_array_get(receivers, i), "name");
        found = found || (regex ? regex_match(regex, names[i]) : str_eq(wanted, names[i]));
    }
    regex_release(regex);
    json_decref(receivers);
    return found || ctl_unknown_name(ctl, "receiver", wanted, (struct str_list){ names, count });
}

/* ---- receiver list ---- */

static void write_receiver(struct json_writer *writer, const struct config_receiver *receiver)
{
    jw_object(writer);
    jw_kv(writer, STR("name"), receiver->name);
    jw_key_array(writer, STR("integrations"));
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < receiver->kinds[kind].n; i++)
            jw_str(writer, str_c(receiver_types[kind]->name));
    jw_array_end(writer);
    if (receiver->rotation)
        jw_kv_strs(writer, STR("rotation"), receiver->rotation->members.v,
                   receiver->rotation->members.n);
    if (receiver->fallback) {
        jw_key_object(writer, STR("fallback"));
        jw_kv(writer, STR("receiver"), receiver->fallback->receiver);
        jw_kv_f64(writer, STR("afterSeconds"), (double)receiver->fallback->after_ms / 1000);
        jw_object_end(writer);
    }
    jw_kv_bool(writer, STR("used"), receiver->used);
    jw_object_end(writer);
}

static void add_receiver_row(struct ctl_table *table, const struct config_receiver *receiver)
{
    struct buf integrations = { 0 }, fallback = { 0 };
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < receiver->kinds[kind].n; i++)
            buf_printf(&integrations, "%s%s", integrations.n ? "," : "",
                       receiver_types[kind]->name);
    if (receiver->rotation)
        buf_c(&integrations, integrations.n ? ",rotation" : "rotation");
    if (integrations.n == 0)
        buf_c(&integrations, "none");

    if (receiver->fallback) {
        buf_printf(&fallback, "%.*s after ", STR_ARG(receiver->fallback->receiver));
        duration_write(&fallback, receiver->fallback->after_ms);
    } else {
        buf_c(&fallback, "none");
    }

    ctl_table_cell(table, receiver->name);
    ctl_table_take(table, &integrations);
    ctl_table_take(table, &fallback);
    ctl_table_cell(table, receiver->used ? STR("yes") : STR("no"));
}

static int run_receiver_list(struct ctl *ctl)
{
    static const char *const headings[] = { "Name", "Integrations", "Fallback", "Used" };
    struct config *config = ctl_load_running_config(ctl);
    if (!config)
        return ctl_fail(ctl);

    if (str_eq(ctl->flags.output, STR("json"))) {
        struct json_writer writer;
        json_writer_init(&writer, &ctl->out);
        jw_array(&writer);
        for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
            write_receiver(&writer, &config->alertmanager->receivers[i]);
        jw_array_end(&writer);
        buf_byte(&ctl->out, '\n');
    } else {
        struct ctl_table table;
        ctl_table_init(&table, ctl->arena, ARRAY_LEN(headings));
        for (size_t i = 0; i < ARRAY_LEN(headings); i++)
            ctl_table_cell(&table, str_c(headings[i]));
        for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
            add_receiver_row(&table, &config->alertmanager->receivers[i]);
        ctl_table_print(ctl, &table);
    }
    config_release(config);
    return 0;
}

static const struct command receiver_list_command = {
    .name = "list",
    .aliases = "ls",
    .run = run_receiver_list,
    .help = "List the receivers of the server.\n\n"
            "Each line shows the integrations and the fallback of a receiver, and whether any "
            "route uses it.",
    .examples = "% receiver list",
};

/* ---- receiver test ---- */

/* Appends a heading and its text. A text of several lines is indented below the heading. */
static void print_text(struct buf *out, struct str heading, struct str text)
{
    text = str_trim(text);
    if (text.n == 0)
        return;

    const bool is_one_line = str_find_byte(text, '\n') == STR_NPOS;
    struct str line;
    buf_printf(out, "  %.*s:", STR_ARG(heading));
    while (str_split(&text, '\n', &line)) {
        if (str_ends(line, STR("\r")))
            line.n--;
        buf_printf(out, "%s%.*s", is_one_line ? " " : "\n    ", STR_ARG(line));
    }
    buf_byte(out, '\n');
}

static void print_request(struct ctl *ctl, const json_t *request)
{
    buf_printf(&ctl->out, "  Request: %.*s %.*s\n", STR_ARG(js_str(request, "method")),
               STR_ARG(js_str(request, "url")));
    print_text(&ctl->out, STR("Request body"), js_str(request, "body"));
    print_text(&ctl->out, STR("Response status"), js_scalar(ctl->arena, js_at(request, "status")));
    print_text(&ctl->out, STR("Response body"), js_str(request, "response"));
}

struct receiver_test_flags {
    struct str_list annotations, labels;
    struct str external_url, receiver;
    struct config_file_flags files;
    bool send, resolved;
};

static const struct flag receiver_test_flags[] = {
    CTL_FLAG(EXISTING_FILE, struct receiver_test_flags, files.config_file, "config.file", 0, NULL,
             "Test the receiver in this file from this host, without a server."),
    CTL_FLAG(EXISTING_FILE, struct receiver_test_flags, files.extensions_file,
             "config.extensions-file", 0, NULL, "Add this extensions file to --config.file."),
    CTL_FLAG(STR, struct receiver_test_flags, external_url, "web.external-url", 0,
             "http://localhost:9093",
             "With --config.file, the URL that links in the notification start with.",
             .placeholder = "URL"),
    CTL_FLAG(BOOL, struct receiver_test_flags, send, "send", 0, "false",
             "Send the notification instead of only printing it."),
    CTL_FLAG(BOOL, struct receiver_test_flags, resolved, "resolved", 0, "false",
             "Present the alert as resolved."),
    CTL_FLAG(STRS, struct receiver_test_flags, annotations, "annotation", 0, NULL,
             "Annotation of the alert. Repeatable.", .placeholder = "NAME=VALUE"),
    EXPAND_ENV_FLAG,
};
static const struct command_arg receiver_test_args[] = {
    ARG(struct receiver_test_flags, receiver, "receiver", /*repeated=*/false,
        "Name of the receiver.", .required = true),
    ARG(struct receiver_test_flags, labels, "label", /*repeated=*/true,
        "Label of the alert, as name=value."),
};

/* Prints the result of one integration, and returns whether it succeeded. */
static bool print_integration(struct ctl *ctl, const struct receiver_test_flags *flags,
                              const json_t *integration)
{
    const struct str error = js_str(integration, "error");
    const struct str template_error = js_str(integration, "templateError");
    const struct str member = js_str(integration, "member");
    if (member.n)
        buf_printf(&ctl->out, "%.*s/", STR_ARG(ctl_one_line(ctl->arena, member)));
    buf_printf(&ctl->out, "%.*s: %.*s\n", STR_ARG(js_str(integration, "name")),
               STR_ARG(js_str(integration, "result")));
    print_text(&ctl->out, STR("Error"), error);
    print_text(&ctl->out, STR("Template error"), template_error);
    if (flags->resolved && json_is_false(js_at(integration, "sendResolved")))
        buf_c(&ctl->out, "  Note: send_resolved is false, so real resolutions are not sent.\n");

    struct js_cursor field = { .object = js_at(integration, "fields") };
    while (js_next(&field))
        print_text(&ctl->out, field.name, js_text(field.value));

    const json_t *requests = js_at(integration, "requests");
    for (size_t i = 0; i < json_array_size(requests); i++)
        print_request(ctl, json_array_get(requests, i));
    return error.n == 0;
}

static int run_receiver_test(struct ctl *ctl)
{
    const struct receiver_test_flags *flags = ctl->command_flags;
    struct labels labels, annotations;
    if (!ctl_parse_pairs(ctl, ctl_matcher_texts(ctl, flags->labels),
                         "labels must have the form name=value", &labels) ||
        !ctl_parse_pairs(ctl, flags->annotations, "annotations must have the form name=value",
                         &annotations))
        return ctl_fail(ctl);

    struct buf request = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &request);
    jw_object(&writer);
    jw_kv(&writer, STR("receiver"), flags->receiver);
    jw_key(&writer, STR("labels"));
    labels_write_json(&writer, labels);
    jw_key(&writer, STR("annotations"));
    labels_write_json(&writer, annotations);
    jw_kv_bool(&writer, STR("resolved"), flags->resolved);
    jw_kv_bool(&writer, STR("send"), flags->send);
    jw_object_end(&writer);

    const struct str request_body = arena_str_take(ctl->arena, &request);
    struct str body;

    /* A config.file among the defaults of amtool must not replace the test of a server. */
    const bool is_local = command_line_given(ctl->line, STR("config.file")) ||
                          flags->files.extensions_file.n || ctl->flags.urls.n == 0;
    if (is_local) {
        if (!ctl_test_receiver_locally(ctl, &flags->files, flags->external_url, request_body,
                                       &body))
            return ctl_fail(ctl);
    } else if (!ctl_api_ok(ctl, "POST", STR("/tocsin/receivers/test"), request_body,
                           "/tocsin/receivers/test", "testReceiver", &body)) {
        /* Replace the error if a misspelled name has caused it. */
        if (ctl->err.code == ERR_NOT_FOUND &&
            !ctl_check_receiver(ctl, flags->receiver, CTL_RECEIVER_NAME))
            return 1;
        return ctl_fail(ctl);
    }
    ctl->wraps_output = true;
    json_t *report = ctl_json_parse(body, &ctl->err);
    if (!report)
        return ctl_fail(ctl);

    const json_t *integrations = js_at(report, "integrations");
    const size_t count = json_array_size(integrations);
    const struct str on_duty = ctl_one_line(ctl->arena, js_str(report, "onDuty"));
    if (on_duty.n)
        buf_printf(&ctl->out, "%.*s is on duty%s.\n\n", STR_ARG(on_duty),
                   is_local ? ", unless the server has an override" : "");

    size_t failed = 0;
    for (size_t i = 0; i < count; i++) {
        buf_c(&ctl->out, i > 0 ? "\n" : "");
        if (!print_integration(ctl, flags, json_array_get(integrations, i)))
            failed++;
    }
    json_decref(report);

    /* For JSON output, the text above served only to count the failures. */
    if (str_eq(ctl->flags.output, STR("json"))) {
        buf_reset(&ctl->out);
        buf_str(&ctl->out, body);
    } else if (count == 0) {
        buf_c(&ctl->out, "The receiver has no integrations, so it discards notifications.\n");
    } else if (!flags->send) {
        buf_c(&ctl->out, "\nNothing was sent. Add --send to send this notification.\n");
    }
    return failed ? ctl_failf(ctl, "%zu of %zu integrations failed", failed, count) : 0;
}

static const struct command receiver_test_command = {
    .name = "test",
    .run = run_receiver_test,
    .values_bytes = sizeof(struct receiver_test_flags),
    FLAGS(receiver_test_flags),
    ARGS(receiver_test_args),
    .help = "Preview or send a test notification.\n\n"
            "The command renders a notification with one made-up alert for each integration of the "
            "receiver and of its member on duty. With --send it makes one attempt to deliver each "
            "and reports the responses. "
            "Secrets are redacted. Without --config.file, the server does this, which needs the "
            "admin role, or the silence role for a member of a rotation. The exit code is 1 if an "
            "integration or a template fails.",
    .examples = "% receiver test on-call severity=critical\n"
                "% receiver test on-call --config.file=alertmanager.yml --send",
};

const struct command receiver_command = {
    .name = "receiver",
    COMMANDS(&receiver_list_command, &receiver_test_command),
    .is_extension = true,
    .help = "List and test receivers.",
    .examples = "% receiver test on-call",
};
