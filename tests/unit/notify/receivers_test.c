/* Runs the scenarios in receivers/, which take each integration from its configuration to the
 * outcome of each response. The notification is that of receivers/drive.h.
 *
 * `load` only validates the settings of an integration, and `send` also starts an attempt. After a
 * response has ended the attempt, `or-respond` tries another response to the same request. */
#include "lib/scenario.h"

#include "base/yaml/emit.h"
#include "io/smtp/smtp.h"
#include "unit/notify/receivers/fixture.h"

enum { ABBREVIATED_RUN_MIN = 16, DOCUMENTS_MAX = 64, PAIRS_MAX = 16 };

static struct {
    struct receiver_defaults global;
    struct yaml_doc docs[DOCUMENTS_MAX];
    size_t docs_count;
    struct str_pair pairs[PAIRS_MAX]; /* Simulated files and environment variables. */
    size_t pairs_count;
} fixture;

/* ---- simulated environment ---- */

/* `write-file PATH TEXT` and `set-env NAME VALUE` define a simulated file or variable. */
static void set_file_or_variable(void)
{
    assert_true(fixture.pairs_count < PAIRS_MAX);
    fixture.pairs[fixture.pairs_count++] = (struct str_pair){ scenario_word(1), scenario_word(2) };
}

/* Returns the latest value of a simulated file or variable, with a NULL pointer if it has none. */
static struct str environment(const char *name)
{
    for (size_t i = fixture.pairs_count; i-- > 0;)
        if (str_eq(fixture.pairs[i].key, str_c(name)))
            return fixture.pairs[i].value;
    return (struct str){ 0 };
}

/* Reads a file that the scenario has defined with `write-file`, or else the fixture's /secret. */
static bool read_file(void *arg, struct str path, struct buf *out, struct err *err)
{
    struct str text = environment(arena_cstr(scenario_arena(), path));
    buf_str(out, text);
    return text.p || drive_read_file(arg, path, out, err);
}

/* `wait DURATION` advances the clock of the integration. */
static void let_time_pass(void)
{
    attempt->now = wire_time_add_ms(attempt->now, scenario_ms(scenario_word(1)));
}

/* `set-annotation-bytes COUNT` replaces the first alert with one whose only annotation has a value
 * of COUNT bytes. */
static void set_annotation_bytes(void)
{
    struct buf text = { 0 };
    buf_fill(&text, 'x', (size_t)scenario_f64(scenario_word(1)));
    struct label name = { STR("alertname"), STR("Down") };
    struct label note = { STR("a"), buf_view(&text) };
    struct notification_alert *first = notified_alert(0);
    alert_release(first->alert);
    first->alert = alert_new(
        NULL, &(struct alert_spec){ .labels = { &name, 1 }, .annotations = { &note, 1 } });
    buf_deinit(&text);
}

/* ---- output ---- */

/* Prints a line, with any long run of one byte abbreviated. A command's option `--show-json` or
 * `--show-lines-with=TEXT` keeps only the lines that contain "{" or TEXT. */
static void print_line(struct str text)
{
    struct buf line = { 0 };
    const struct str wanted =
        scenario_has("show-json") ? STR("{") : scenario_option("show-lines-with");
    if (!str_contains(text, wanted))
        return;

    for (size_t i = 0, run; i < text.n; i += run) {
        for (run = 1; i + run < text.n && text.p[i + run] == text.p[i];)
            run++;
        if (run >= ABBREVIATED_RUN_MIN)
            buf_printf(&line, "<%zu times %c>", run, text.p[i]);
        else if (text.p[i] == '\n')
            for (size_t k = 0; k < run; k++)
                buf_c(&line, "<newline>");
        else
            buf_fill(&line, text.p[i], run);
    }
    scenario_print("%s", buf_view(&line).p);
    buf_deinit(&line);
}

#define PRINT(...) print_line(arena_printf(scenario_arena(), __VA_ARGS__))

/* Prints JSON that contains links and markup, with abbreviated links and without escapes. */
static void print_readable_json(struct str json)
{
    static const struct str_pair replacements[] = {
        /* The link to the fixture's group, and the list of its two alerts' fingerprints. */
        { STR_INIT("http://am/notification?group=e1e04eb58afb06c1"), STR_INIT("GROUP-URL") },
        { STR_INIT("55dbe9f10d24a0f6,e0dcfd82e8249379"), STR_INIT("BOTH") },
        { STR_INIT("\\u0026"), STR_INIT("&") },
        { STR_INIT("\\u003c"), STR_INIT("<") },
        { STR_INIT("\\u003e"), STR_INIT(">") },
        { STR_INIT("\\n"), STR_INIT("\n") },
        { STR_INIT("·"), STR_INIT("<dot>") },
        { STR_INIT("•"), STR_INIT("<bullet>") },
    };
    for (size_t i = 0; i < ARRAY_LEN(replacements); i++) {
        const struct str from = replacements[i].key, to = replacements[i].value;
        for (size_t at; (at = str_find(json, from)) != STR_NPOS;)
            json = arena_printf(scenario_arena(), "%.*s%.*s%.*s", STR_ARG(str_sub(json, 0, at)),
                                STR_ARG(to), STR_ARG(str_from(json, at + from.n)));
    }
    for (struct str rest = str_trim(json), line; str_split(&rest, '\n', &line);)
        scenario_print("%.*s", STR_ARG(line));
}

/* Prints a URL or a request body. From 100 bytes on, text that is not JSON is split at each "&", so
 * that every form field has its own line. */
static void print_form(struct str text)
{
    if (text.n < 100 || text.p[0] == '{') {
        print_line(text);
        return;
    }
    for (struct str one; str_split(&text, '&', &one);)
        print_line(one);
}

/* Returns the text from the end of `before` to the next `after`. */
static struct str between(struct str text, const char *before, char after)
{
    text = str_from(str_from(text, str_find(text, str_c(before))), strlen(before));
    return str_sub(text, 0, str_find_byte(text, after));
}

/* Prints the SMTP settings, the envelope and the message, with fixed names for its random parts. */
static void print_mail(struct smtp_job job)
{
    struct err err = { 0 };
    PRINT("SMTP host=%.*s port=%.*s hello=%.*s implicit_tls=%d require_tls=%d server_name=%.*s",
          STR_ARG(job.host), STR_ARG(job.port), STR_ARG(job.hello), job.implicit_tls,
          job.require_tls, STR_ARG(job.tls->server_name));
    PRINT("SMTP username='%.*s' identity='%.*s' password='%.*s%.*s' secret='%.*s%.*s'",
          STR_ARG(job.auth_username), STR_ARG(job.auth_identity), STR_ARG(job.auth_password),
          STR_ARG(job.auth_password_error), STR_ARG(job.auth_secret),
          STR_ARG(job.auth_secret_error));
    if (!job.render(job.render_arg, &job, &err)) {
        scenario_print_err(&err);
        return;
    }
    for (size_t i = 0; i < job.to_count; i++)
        PRINT("envelope from %.*s to %.*s", STR_ARG(job.from), STR_ARG(job.to[i]));

    /* The Message-Id has a random part after the nanoseconds of the time. */
    struct str boundary = between(job.message, "boundary=", '\r');
    struct str random_part = between(job.message, "000000005.", '@');
    assert_int_equal(boundary.n, 60); /* The length of a MIME boundary in Go. */
    scenario_alias(STR("BOUNDARY"), boundary);
    if (random_part.n)
        scenario_alias(STR("RANDOM"), random_part);
    for (struct str line; job.message.n && str_split(&job.message, '\n', &line);) {
        assert_true(str_ends(line, STR("\r")));
        print_line(str_sub(line, 0, line.n - 1));
    }
}

/* Prints the pending HTTP request. A JSON content type is checked instead of printed. */
static void print_request(void)
{
    const struct http_authorization *auth = request.http ? request.http->authorization : NULL;
    const char *whose = "no";
    if (request.http)
        whose = request.http == fixture.global.http_config ? "global" : "own";
    const char *timeout =
        request.timeout_ms
            ? arena_printf(arena, ", timeout %lld ms", (long long)request.timeout_ms).p
            : "";

    print_form(
        arena_printf(scenario_arena(), "%.*s %.*s", STR_ARG(request.method), STR_ARG(request.url)));
    PRINT("(%s http_config%s%s)", whose, request.secret_url ? ", secret URL" : "", timeout);
    if (auth)
        PRINT("authorized by %.*s credentials='%.*s' credentials_file='%.*s'", STR_ARG(auth->type),
              STR_ARG(auth->credentials), STR_ARG(auth->credentials_file));
    if (request.http && request.http->proxy.proxy_url.n)
        PRINT("proxy: %.*s", STR_ARG(request.http->proxy.proxy_url));
    for (size_t i = 0; i < request.headers_count; i++)
        if (!str_eq(request.headers[i].value, STR("application/json")))
            PRINT("%.*s: %.*s", STR_ARG(request.headers[i].name),
                  STR_ARG(request.headers[i].value));
    if (str_starts(request.body, STR("{")))
        assert_str(request_header("Content-Type"), "application/json");
    if (attempt->is_actionable)
        print_readable_json(request.body);
    else if (request.body.n)
        print_form(request.body);
}

/* Prints the next request of the attempt, or how it has ended. */
static void print_outcome(enum send_outcome outcome)
{
    static const char *const reasons[] = { "other",    "client", "server",     "canceled",
                                           "deadline", "auth",   "rate limit", "template",
                                           "file",     "config", "request" };
    if (outcome == SEND_REQUEST && request.smtp)
        print_mail(*request.smtp);
    else if (outcome == SEND_REQUEST)
        print_request();
    else if (outcome == SEND_DONE)
        scenario_print("delivered");
    else
        scenario_print("%s (%s error): %s", outcome == SEND_RETRY ? "retry" : "fail",
                       reasons[failure.reason], failure.err.text);
    for (size_t i = 0; outcome == SEND_DONE && i < attempt->data_count; i++)
        scenario_print("notification log stores %.*s=%.*s", STR_ARG(attempt->data[i].key),
                       STR_ARG(attempt->data[i].s));
}

/* ---- configuration ---- */

/* Decodes YAML into `object`. Without `text`, it reads the continuation lines of the command. */
static bool read_object(const struct bind_type *type, struct str text, void *object,
                        struct err *err)
{
    struct binding binding = { .arena = arena };
    struct yaml_doc *doc = &fixture.docs[fixture.docs_count++];
    assert_true(fixture.docs_count < DOCUMENTS_MAX);
    return yaml_parse(doc, text.n ? text : scenario_more(), err) &&
           bind_document(&binding, type, doc->root, object, err);
}

/* Replaces the `global` section with this YAML, and prints any error. A missing http_config gets
 * the default settings. */
static void set_global(struct str text)
{
    struct err err = { 0 };
    fixture.global = (struct receiver_defaults){ 0 };
    if (!read_object(&receiver_defaults_bind, text, &fixture.global, &err) ||
        !receiver_defaults_check(&fixture.global, &err))
        scenario_print_err(&err);
    if (!fixture.global.http_config) {
        fixture.global.http_config = ARENA_NEW(arena, struct http_client_config);
        http_client_config_init(fixture.global.http_config);
    }
}

/* `set-global YAML [--without-default-urls]` replaces the `global` section. The option clears
 * everything except http_config. */
static void set_global_command(void)
{
    set_global(scenario_word(1));
    if (scenario_has("without-default-urls"))
        fixture.global = (struct receiver_defaults){ .http_config = fixture.global.http_config };
}

/* Loads the command's INTEGRATION and YAML as the server does: decodes the settings, inherits the
 * global ones and prepares them for sending. Prints the error and returns false if they are
 * invalid. */
static bool load_receiver(void)
{
    struct err err = { 0 };
    size_t kind = 0;
    while (!str_eq(str_c(receiver_types[kind]->name), scenario_word(1)))
        assert_true(++kind < RECEIVER_KINDS);
    const struct receiver_type *type = receiver_types[kind];

    attempt->type = type;
    void *config = arena_alloc(arena, type->bind.size);
    attempt->config = config;
    bool ok = read_object(&type->bind, scenario_word(2), config, &err) &&
              type->finish(config, &fixture.global, arena, &err);
    if (ok && type->use)
        type->use(config, arena);
    ok = ok && (!type->load || type->load(config, &drive.env, arena, &err));
    if (!ok)
        scenario_print_err(&err);
    else if (type->alerts_max && type->alerts_max(config))
        scenario_print("%llu alerts at most", (unsigned long long)type->alerts_max(config));
    return ok;
}

/* `load INTEGRATION YAML` only validates the settings. */
static void load(void)
{
    if (load_receiver())
        scenario_print("accepted");
}

/* `show-setting TEXT` prints the lines of the loaded settings that contain TEXT. */
static void show_setting(void)
{
    struct buf text = { 0 };
    struct yaml_emitter *emitter = yaml_emitter_new(&text);
    bind_emit(emitter, &attempt->type->bind, attempt->config);
    yaml_emit_finish(emitter);
    yaml_emitter_free(emitter);
    for (struct str rest = buf_view(&text), line; str_split(&rest, '\n', &line);)
        if (str_contains(line, scenario_word(1)))
            print_line(line);
    buf_deinit(&text);
}

/* ---- attempts ---- */

/* `send-again [--resolved | --first-alert-resolved] [--repeat] [--actionable-style]` starts a new
 * attempt with the loaded integration and two alerts, and prints its first request. */
static void send_again(void)
{
    struct notification_alert *alerts = notified_alert(0);
    alerts[0].resolved = scenario_has("resolved") || scenario_has("first-alert-resolved");
    alerts[1].resolved = scenario_has("resolved");
    notification->reason = scenario_has("repeat") ? NOTIFY_REASON_REPEAT : NOTIFY_REASON_FIRST;
    attempt->is_actionable = scenario_has("actionable-style");
    attempt->memory = NULL;
    print_outcome(start_attempt());
}

/* `send INTEGRATION YAML [OPTIONS]` loads the settings, and then acts as `send-again`. */
static void send_first(void)
{
    if (load_receiver())
        send_again();
}

/* `respond STATUS [BODY] [--json]` answers the pending request. `or-respond` is the same command,
 * and marks an alternative response to the same request. */
static void respond_command(void)
{
    const char *type = scenario_has("json") ? "application/json" : "text/plain";
    print_outcome(respond_as((int)scenario_f64(scenario_word(1)), type, scenario_word(2).p));
}

/* `fail-connection [--timeout]` and `or-fail-connection` refuse the request or let it time out. */
static void fail_connection(void)
{
    print_outcome(fail_request(scenario_has("timeout") ? TIMED_OUT : CONNECTION_REFUSED));
}

/* Starts a scenario with an empty `global` section. The webhook only serves to create the
 * notification and the attempt; `load` and `send` replace it. */
static void begin(void)
{
    fixture.docs_count = fixture.pairs_count = 0;
    configure(RECEIVER_WEBHOOK, "url: http://x");
    drive.env.read_file = read_file;
    drive.env.environment = environment;
    set_global(STR("{}"));
    scenario_alias(STR("GROUP-KEY-HASH"),
                   STR("af94c9e8f6a3043625e36c6f472fe6be85ac23a9117184ee4cb7b4ad7401a47e"));
}

static void end(void)
{
    for (size_t i = 0; i < fixture.docs_count; i++)
        yaml_doc_deinit(&fixture.docs[i]);
    teardown(NULL);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "set-global", set_global_command },
        { "load", load },
        { "show-setting", show_setting },
        { "send", send_first },
        { "send-again", send_again },
        { "respond", respond_command },
        { "fail-connection", fail_connection },
        { "write-file", set_file_or_variable },
        { "set-env", set_file_or_variable },
        { "wait", let_time_pass },
        { "set-annotation-bytes", set_annotation_bytes },
        { "or-respond", respond_command },
        { "or-fail-connection", fail_connection },
        { 0 },
    };
    static const char *const paths[] = {
        "tests/unit/notify/receivers/chat.scn",       "tests/unit/notify/receivers/pager.scn",
        "tests/unit/notify/receivers/jira.scn",       "tests/unit/notify/receivers/email.scn",
        "tests/unit/notify/receivers/actionable.scn", NULL,
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
