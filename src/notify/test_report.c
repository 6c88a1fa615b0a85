/* Records a test notification and redacts its secrets.
 *
 * A preview is rendered from placeholders, and nothing in it is redacted. Otherwise a client could
 * put guesses into an annotation and see which one disappears. The rest applies to a real test.
 *
 * The secrets are the fields that the configuration dump hides, the files that the integration
 * reads, the values that a request declares, and the credentials that the HTTP client adds. They
 * are replaced in every text, also in the URL-encoded and JSON-encoded forms that a request can
 * contain.
 *
 * A remote server can quote any part of a secret, with any escaping. Responses and errors are
 * therefore also searched for fragments of secrets (io/http/secret_fragments.h).
 *
 * Some integrations first fetch a token, which no list of secrets can contain. The body of a
 * response is therefore kept only if it is the last one, and either reports an error status or
 * completes the attempt. Headers are never recorded. */
#include "notify/test_report.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "io/http/secret_fragments.h"
#include "io/smtp/smtp.h"
#include "notify/send.h"

#include <string.h>

static void add_secret_form(struct test_report *report, struct str text)
{
    ARENA_RESERVE(report->arena, report->secrets, report->secrets_capacity,
                  report->secrets_count + 1);
    report->secrets[report->secrets_count++] = text;
}

/* Adds text as a JSON string contains it, first without and then with HTML escaping. */
static void add_json_forms(struct test_report *report, struct str text)
{
    struct buf plain = { 0 }, html = { 0 };
    json_escape(&plain, text, /*html=*/false);
    json_escape(&html, text, /*html=*/true);
    add_secret_form(report, arena_str_take(report->arena, &plain));
    add_secret_form(report, arena_str_take(report->arena, &html));
}

static void add_secrets(struct test_report *report, const struct str_list *list)
{
    for (size_t i = 0; i < list->n; i++)
        test_report_secret(report, list->v[i]);
}

/* Renders a template on a copy of the attempt, so that an error does not affect the attempt
 * itself. */
static struct str render_field(struct test_report *report, const struct send_attempt *attempt,
                               struct str text)
{
    struct send_attempt copy = *attempt;
    struct send_render render;
    send_render_init(&render, &copy, /*alerts_max=*/0);
    return arena_str(report->arena, send_text(&render, text));
}

static void add_field(struct test_report *report, const struct send_attempt *attempt,
                      struct str name, struct str text)
{
    struct str value = render_field(report, attempt, text);
    if (str_trim(value).n == 0)
        return;
    ARENA_RESERVE(report->arena, report->fields, report->fields_capacity, report->fields_count + 1);
    report->fields[report->fields_count++] = (struct str_pair){ name, value };
}

static void visit_object(struct test_report *report, const struct send_attempt *attempt,
                         struct str prefix, const struct bind_type *type, const char *object);

/* Collects the secrets and the rendered templates of one configuration field and of those nested
 * in it. prefix is the path of the enclosing object. */
static void visit_field(struct test_report *report, const struct send_attempt *attempt,
                        struct str prefix, const struct bind *field, const char *object)
{
    struct arena *arena = report->arena;
    const void *value = object + field->offset;
    const bool is_secret = field->secret;
    struct str name = arena_printf(arena, "%.*s%s", STR_ARG(prefix), field->key ? field->key : "");

    if ((field->kind == BIND_KIND_STR || field->kind == BIND_KIND_SCALAR) && is_secret) {
        test_report_secret(report, *(const struct str *)value);
        if (field->templated)
            test_report_secret(report, render_field(report, attempt, *(const struct str *)value));
    } else if (field->kind == BIND_KIND_STR && field->templated) {
        add_field(report, attempt, name, *(const struct str *)value);
    } else if (field->kind == BIND_KIND_STR_MAP && field->templated && !is_secret) {
        const struct str_map *map = value;
        for (size_t i = 0; i < map->n; i++)
            add_field(report, attempt,
                      arena_printf(arena, "%.*s.%.*s", STR_ARG(name), STR_ARG(map->v[i].key)),
                      map->v[i].value);
    } else if (field->kind == BIND_KIND_STRS && is_secret) {
        add_secrets(report, value);
    } else if (field->kind == BIND_KIND_STR_LISTS && is_secret) {
        const struct str_lists *lists = value;
        for (size_t i = 0; i < lists->n; i++)
            add_secrets(report, &lists->v[i].values);
    } else if (field->kind == BIND_KIND_INLINE) {
        visit_object(report, attempt, prefix, field->type, value);
    } else if (field->kind == BIND_KIND_OBJECT || field->kind == BIND_KIND_POINTER) {
        const char *inner = field->kind == BIND_KIND_OBJECT ? value : *(const char *const *)value;
        if (inner)
            visit_object(report, attempt, arena_printf(arena, "%.*s.", STR_ARG(name)), field->type,
                         inner);
    } else if (field->kind == BIND_KIND_LIST || field->kind == BIND_KIND_MAP) {
        const size_t count = *(const size_t *)(const void *)(object + field->count_offset);
        for (size_t i = 0; i < count; i++)
            visit_object(report, attempt, arena_printf(arena, "%.*s[%zu].", STR_ARG(name), i),
                         field->type, *(const char *const *)value + i * field->type->size);
    }
}

static void visit_object(struct test_report *report, const struct send_attempt *attempt,
                         struct str prefix, const struct bind_type *type, const char *object)
{
    for (size_t i = 0; i < type->fields_count; i++)
        visit_field(report, attempt, prefix, &type->fields[i], object);
}

/* Returns a value that the integration accepts for a setting, or as the contents of its file. */
static struct str placeholder_for(struct str key)
{
    if (str_contains(key, STR("url")))
        return STR("https://secret.invalid/");
    return str_starts(key, STR("chat_id")) ? STR("0") : STR("hidden-secret");
}

/* Gives the attempt a copy of its configuration and files that has no secrets. Those of nested
 * objects, such as http_config, are used only in headers, which a report omits. */
static void use_placeholders(struct send_attempt *attempt)
{
    const struct bind_type *type = &attempt->type->bind;
    char *config = arena_alloc_array(attempt->arena, 1, type->size);
    memcpy(config, attempt->config, type->size);
    attempt->config = config;
    attempt->is_preview = true;

    for (const struct bind *field = type->fields; field < type->fields + type->fields_count;
         field++) {
        if (field->kind != BIND_KIND_STR && field->kind != BIND_KIND_SCALAR)
            continue;

        const struct str key = str_c(field->key);
        struct str *value = (struct str *)(void *)(config + field->offset);
        if (field->secret && value->n > 0)
            *value = placeholder_for(key);
        for (size_t i = 0; str_ends(key, STR("_file")) && i < attempt->files_count; i++)
            if (str_eq(attempt->files[i].path, *value))
                attempt->files[i].text = placeholder_for(key);
    }
}

void test_report_begin(struct test_report *report, struct send_attempt *attempt)
{
    report->fields_count = 0;
    if (report->preview)
        use_placeholders(attempt);
    for (size_t i = 0; i < attempt->files_count; i++)
        test_report_secret(report, attempt->files[i].text);
    visit_object(report, attempt, STR(""), &attempt->type->bind, attempt->config);
}

/* Returns the URL without its credentials and query. */
static struct str shown_url(struct arena *arena, const struct send_request *request)
{
    struct http_url url;
    if (request->secret_url || !http_url_parse(arena, request->url, &url, &(struct err){ 0 }))
        return STR(BIND_SECRET_TEXT);
    return arena_printf(arena, "%.*s://%.*s%.*s", STR_ARG(url.scheme), STR_ARG(url.host),
                        STR_ARG(url.path));
}

bool test_report_request(struct test_report *report, const struct send_request *request,
                         struct err *err)
{
    struct arena *arena = report->arena;
    struct test_exchange exchange = { 0 };
    if (request->smtp) {
        struct smtp_job job = *request->smtp;
        if (job.render && !job.render(job.render_arg, &job, err))
            return false;
        exchange.method = STR("SMTP");
        exchange.url = arena_printf(arena, "%.*s:%.*s", STR_ARG(job.host), STR_ARG(job.port));
        exchange.body = arena_str(arena, job.message);
    } else {
        exchange.method = arena_str(arena, request->method);
        exchange.url = shown_url(arena, request);
        exchange.body = arena_str(arena, request->body);
    }

    for (size_t i = 0; i < ARRAY_LEN(request->secrets); i++)
        test_report_secret(report, request->secrets[i]);

    /* The previous response may contain a token for this request, so it is discarded. */
    if (report->exchanges_count)
        report->exchanges[report->exchanges_count - 1].response = STR_EMPTY;
    ARENA_RESERVE(arena, report->exchanges, report->exchanges_capacity,
                  report->exchanges_count + 1);
    report->exchanges[report->exchanges_count++] = exchange;
    return true;
}

void test_report_response(struct test_report *report, const struct send_response *response)
{
    ASSERT(report->exchanges_count > 0);
    struct test_exchange *last = &report->exchanges[report->exchanges_count - 1];
    last->status = response->status;
    last->response = arena_str(report->arena, response->body);
}

/* ---- Redaction ---- */

void test_report_secret(struct test_report *report, struct str secret)
{
    secret = str_trim(secret);
    if (secret.n == 0 || report->preview)
        return;

    struct buf in_url = { 0 };
    http_query_escape(&in_url, secret);
    add_secret_form(report, arena_str(report->arena, secret));
    add_secret_form(report, arena_str_take(report->arena, &in_url));

    /* A JSON response that quotes a JSON request escapes the secret twice. */
    add_json_forms(report, secret);
    add_json_forms(report, report->secrets[report->secrets_count - 1]);

    /* Connection errors name the domain of a secret URL. The HTTP client masks its subdomain. */
    struct http_url url;
    if (http_url_parse(report->arena, secret, &url, &(struct err){ 0 }) && url.host.n) {
        secret_fragments_add(&report->fragments, url.user);
        secret_fragments_add(&report->fragments, url.password);
        secret_fragments_add(&report->fragments, url.path);
        secret_fragments_add(&report->fragments, url.raw_query);
    } else {
        secret_fragments_add(&report->fragments, secret);
    }
}

enum text_origin { LOCAL_TEXT, REMOTE_TEXT };

/* Replaces each run of secret bytes in *text, and truncates it. */
static void redact(const struct test_report *report, struct str *text, enum text_origin origin)
{
    if (text->n == 0)
        return;

    bool *hidden = mem_alloc_array(text->n, sizeof *hidden);
    for (size_t at = 0; at < text->n; at++)
        for (size_t i = 0; i < report->secrets_count; i++)
            if (str_starts(str_from(*text, at), report->secrets[i]))
                memset(hidden + at, true, report->secrets[i].n);

    if (origin == REMOTE_TEXT)
        secret_fragments_find(&report->fragments, *text, hidden);

    struct buf out = { 0 };
    size_t at = 0;
    for (; at < text->n && out.n < TEST_REPORT_TEXT_BYTES_MAX; at++) {
        if (!hidden[at])
            buf_byte(&out, text->p[at]);
        else if (at == 0 || !hidden[at - 1])
            buf_c(&out, BIND_SECRET_TEXT);
    }
    if (at < text->n)
        buf_c(&out, "…");
    mem_free(hidden);
    *text = arena_str_take(report->arena, &out);
}

/* Returns why a message that was accepted, or rendered in a preview, fails the test. The result is
 * empty if it does not. */
static struct str describe_defect(struct arena *arena, const struct send_attempt *attempt)
{
    if (!attempt->is_substitute)
        return attempt->template_error.n ? STR("the message has a template error") : STR_EMPTY;
    if (attempt->fault == CONTENT_TEMPLATE_ERROR)
        return STR("the message has a template error, so a substitute takes its place");
    return arena_printf(arena, "a substitute takes the place of the message after the error: %.*s",
                        STR_ARG(str_trim(attempt->fault_error)));
}

void test_report_end(struct test_report *report, const struct send_attempt *attempt,
                     enum send_outcome outcome, const struct err *err)
{
    const bool is_done = outcome == SEND_DONE;
    report->error = is_done ? describe_defect(report->arena, attempt) : err_text(err);
    report->ok = is_done && report->error.n == 0;
    report->is_substitute = is_done && attempt->is_substitute;
    if (attempt->template_error.n)
        report->template_error = arena_printf(
            report->arena, "%.*s%s%.*s", STR_ARG(attempt->template_error_field),
            attempt->template_error_field.n ? ": " : "", STR_ARG(attempt->template_error));

    redact(report, &report->error, REMOTE_TEXT);
    redact(report, &report->template_error, LOCAL_TEXT);
    for (size_t i = 0; i < report->fields_count; i++)
        redact(report, &report->fields[i].value, LOCAL_TEXT);
    for (size_t i = 0; i < report->exchanges_count; i++) {
        struct test_exchange *exchange = &report->exchanges[i];

        /* If the attempt failed after a successful response, that response may contain a token. */
        if (!is_done && exchange->status < 400)
            exchange->response = STR_EMPTY;
        redact(report, &exchange->url, LOCAL_TEXT);
        redact(report, &exchange->body, LOCAL_TEXT);
        redact(report, &exchange->response, REMOTE_TEXT);
    }
    map64_deinit(&report->fragments);
    report->done(report);
}

void test_report_write(const struct test_report *report, struct json_writer *writer)
{
    const struct str success = report->preview ? STR("rendered") : STR("sent");
    jw_kv(writer, STR("result"), report->ok ? success : STR("failed"));
    send_json_optional(writer, STR("error"), report->error);
    send_json_optional(writer, STR("templateError"), report->template_error);
    if (report->is_substitute)
        jw_kv_bool(writer, STR("substitute"), true);

    jw_key_object(writer, STR("fields"));
    for (size_t i = 0; i < report->fields_count; i++)
        jw_kv(writer, report->fields[i].key, report->fields[i].value);
    jw_object_end(writer);

    jw_key_array(writer, STR("requests"));
    for (size_t i = 0; i < report->exchanges_count; i++) {
        const struct test_exchange *exchange = &report->exchanges[i];
        jw_object(writer);
        jw_kv(writer, STR("method"), exchange->method);
        jw_kv(writer, STR("url"), exchange->url);
        jw_kv(writer, STR("body"), exchange->body);
        if (exchange->status)
            jw_kv_i64(writer, STR("status"), exchange->status);
        send_json_optional(writer, STR("response"), exchange->response);
        jw_object_end(writer);
    }
    jw_array_end(writer);
}
