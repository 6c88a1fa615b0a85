/* Provides what all integrations need: template rendering, truncation, secrets and the
 * classification of responses. Templates keep intermediate values in the renderer, and only their
 * output goes into the attempt's arena. The arena is therefore bounded by SEND_TEXT_BYTES_MAX and
 * the request bodies built from that text. */
#include "notify/send.h"

#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/text_file.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "notify/receivers_config.h"
#include "template/references.h"

#include <stdio.h>

/* ---- rendering ---- */

static bool report_rendering(void *arg, uint64_t steps, struct err *err)
{
    const struct send_attempt *attempt = arg;
    (void)steps;
    (void)err;
    if (attempt->rendering)
        attempt->rendering(attempt->rendering_arg);
    return true;
}

/* These sentences are fixed, because an error can quote what their readers should not see. */
static const struct str substitute_reasons[] = {
    [CONTENT_TEMPLATE_ERROR] =
        STR_INIT("Substitute: the configured message could not be rendered."),
    [CONTENT_TOO_LARGE] = STR_INIT("Substitute: the configured message was too large."),
    [CONTENT_REJECTED] = STR_INIT("Substitute: the configured message was rejected."),
};

void send_render_init(struct send_render *render, struct send_attempt *attempt, size_t alerts_max)
{
    *render = (struct send_render){ .attempt = attempt,
                                    .bytes_left = SEND_TEXT_BYTES_MAX,
                                    .yaml_bytes_max = YAML_BYTES_MAX };
    if (attempt->is_substitute) {
        /* The memory that is reserved for a large group has no room for a second copy. */
        render->data = *attempt->template_data;
        render->data.substitute_reason = substitute_reasons[attempt->fault];
        render->data.disclosure = attempt->disclosure;
    } else {
        attempt->had_style |= attempt->is_actionable;
        struct render_data *data = ARENA_NEW(attempt->arena, struct render_data);
        render_data_from(attempt->arena, attempt->notification, alerts_max,
                         attempt->env->local_zone, data);
        attempt->template_data = data;
        render->data = *data;
    }
    render->data.route_labels = attempt->route_labels;
    render->data.delivery_id = attempt->delivery_id;
    render->data.ack_link = attempt->is_substitute ? STR_EMPTY : attempt->notification->ack_link;

    /* A NULL array would be written as JSON null instead of {}. */
    if (!render->data.route_labels.v)
        render->data.route_labels = (struct labels){ ARENA_NEW(attempt->arena, struct label), 0 };
    render->hooks = (struct template_hooks){ .arg = attempt,
                                             .spend = report_rendering,
                                             .zone = attempt->env->zone,
                                             .route_labels = attempt->route_labels,
                                             .route_labels_rendered = true };
}

size_t send_truncated_count(const struct send_render *render)
{
    const struct notification *notification = render->attempt->notification;
    return notification->alerts_count + notification->withheld_count - render->data.alerts_count;
}

/* Keeps the first firing alerts, up to a quarter of the total, and likewise the first resolved
 * ones. Many alerts of one state thus cannot displace a few of the other. Returns false if none was
 * removed. */
static bool quarter_alerts(struct arena *arena, struct render_data *data)
{
    const struct render_alert **v =
        arena_alloc_array(arena, data->alerts_count, sizeof(struct render_alert *));
    size_t all = data->alerts_count, n = 0, firing = 0, resolved = 0;
    for (size_t i = 0; i < all; i++) {
        size_t *seen = str_eq(data->alerts[i]->status, STR("firing")) ? &firing : &resolved;
        if (*seen <= (all - 1) / 4)
            v[n++] = data->alerts[i];
        (*seen)++;
    }
    data->alerts = v;
    data->alerts_count = n;
    return n < all;
}

void send_record_template_error(struct send_attempt *attempt, struct str field,
                                const struct err *err)
{
    if (attempt->template_error.n)
        return;
    attempt->template_error = arena_str(attempt->arena, err_text(err));
    attempt->template_error_field = arena_str(attempt->arena, field);
}

void send_record_fault(struct send_attempt *attempt, enum content_fault fault, const char *fmt, ...)
{
    if (attempt->fault != CONTENT_OK)
        return;

    va_list ap;
    va_start(ap, fmt);
    attempt->fault = fault;
    attempt->fault_error = arena_vprintf(attempt->arena, fmt, ap);
    va_end(ap);
}

static struct str string_field(const struct send_attempt *attempt, const struct bind *field)
{
    return *(const struct str *)(const void *)((const char *)attempt->config + field->offset);
}

/* Returns the key of the integration's string field that holds `text`, which is compared by
 * address. Returns an empty string if the text is nested in a list, map or object. */
static struct str field_of(const struct send_attempt *attempt, struct str text)
{
    const struct bind_type *type = &attempt->type->bind;
    for (const struct bind *field = type->fields; field < type->fields + type->fields_count;
         field++)
        if (field->kind == BIND_KIND_STR && string_field(attempt, field).p == text.p)
            return str_c(field->key);
    return STR_EMPTY;
}

/* Returns whether a template is the value of a secret field or the content of a secret file. */
static bool is_secret(const struct send_attempt *attempt, struct str text)
{
    const struct bind_type *type = &attempt->type->bind;
    for (const struct bind *field = type->fields; field < type->fields + type->fields_count;
         field++)
        if (field->secret && str_eq(string_field(attempt, field), text))
            return true;
    for (size_t i = 0; i < attempt->files_count; i++)
        if (str_eq(str_trim(attempt->files[i].text), str_trim(text)))
            return true;
    return false;
}

/* Reduces the error of a secret template to its position, as in "template: :1:9". The rest can
 * quote the source or a value that was computed from it. */
static void hide_template_error(struct err *err)
{
    const struct str position = err_position(err).n ? err_position(err) : STR("template");
    err_set(err, err->code, "%.*s: the secret value cannot be rendered", STR_ARG(position));
}

static void record_too_large(struct send_attempt *attempt, size_t refused_bytes)
{
    send_record_fault(attempt, CONTENT_TOO_LARGE,
                      "the message is too large: it reaches the limit of %zu bytes", refused_bytes);
}

/* The flags of render_template(). */
enum { RENDER_HTML = 1, RENDER_REQUIRED = 2 };

/* Renders a template. If it exceeds a limit, retries with fewer alerts, because a large alert storm
 * must still be notified. The result is still longer than most services accept. */
static struct str render_template(struct send_render *render, struct str text, unsigned flags)
{
    if (render->failed || text.n == 0)
        return STR_EMPTY;

    const struct styled_field *styled = send_styled_field(render->attempt, text);
    if (styled)
        return styled->render(render);

    const bool html = flags & RENDER_HTML;
    const bool is_optional = render->attempt->is_substitute && !(flags & RENDER_REQUIRED);
    struct buf b = { .limit_bytes = render->refused_bytes };
    struct render_data data = render->data;
    struct template_run run = { .data = render_data_value(&data),
                                .now = render->attempt->now,
                                .hooks = &render->hooks,
                                .output_bytes_max =
                                    is_optional ? SEND_OPTIONAL_BYTES_MAX : render->bytes_left,
                                .plain_errors = true };

    for (;;) {
        render->failed = !(html ? template_render_html : template_render_text)(
            render->attempt->renderer, &run, text, &b, &render->err);
        if (b.overflow) {
            record_too_large(render->attempt, render->refused_bytes);
            render->failed = false;
            return arena_str_take(render->attempt->arena, &b);
        }
        if (render->failed && is_secret(render->attempt, text))
            hide_template_error(&render->err);
        if (!render->failed || render->err.code != ERR_LIMIT ||
            !quarter_alerts(render->attempt->arena, &data))
            break;
        buf_reset(&b);
    }

    if (is_optional) {
        if (render->failed)
            buf_reset(&b);
        render->failed = false;
        return arena_str_take(render->attempt->arena, &b);
    }

    if (render->failed) {
        const struct str field = field_of(render->attempt, text);
        send_record_template_error(render->attempt, field, &render->err);
        send_record_fault(render->attempt, CONTENT_TEMPLATE_ERROR, "%.*s%s%s", STR_ARG(field),
                          field.n ? ": " : "", render->err.text);
        send_data_set(render->attempt, STR(SEND_DEFECT_KEY), STR(SEND_DEFECT_TEMPLATE));
    }
    if (!render->failed && data.alerts_count < render->data.alerts_count)
        log_warn("Rendered notification template with fewer alerts because it exceeded a limit",
                 LOG_STR("receiver", render->attempt->notification->receiver),
                 LOG_INT("given", data.alerts_count),
                 LOG_INT("num_alerts", render->data.alerts_count), LOG_ERR(&render->err));

    render->bytes_left = b.n + SEND_FIELD_BYTES_MIN < render->bytes_left ? render->bytes_left - b.n
                                                                         : SEND_FIELD_BYTES_MIN;
    return arena_str_take(render->attempt->arena, &b);
}

struct str send_text(struct send_render *render, struct str text)
{
    return render_template(render, text, /*flags=*/0);
}

struct str send_html(struct send_render *render, struct str text)
{
    return render_template(render, text, RENDER_HTML);
}

struct str send_required(struct send_render *render, struct str text)
{
    return render_template(render, text, RENDER_REQUIRED);
}

struct str send_required_html(struct send_render *render, struct str text)
{
    return render_template(render, text, RENDER_REQUIRED | RENDER_HTML);
}

struct str send_required_field(struct send_render *render, struct str text, const char *name)
{
    const bool had_failed = render->failed;
    const struct str value = send_required(render, text);
    if (render->failed && !had_failed)
        err_wrap(&render->err, "%s", name);
    return value;
}

struct str send_field(struct send_render *render, struct str text, const char *name_fmt, ...)
{
    bool had_failed = render->failed;
    struct str s = send_text(render, text);
    if (render->failed && !had_failed) {
        va_list ap;
        va_start(ap, name_fmt);
        err_wrap(&render->err, "%s", arena_vprintf(render->attempt->arena, name_fmt, ap).p);
        va_end(ap);
    }
    return s;
}

/* ---- the actionable message style ---- */

const struct styled_field *send_styled_field(const struct send_attempt *attempt, struct str text)
{
    if (!attempt->is_actionable)
        return NULL;
    const struct styled_field *fields =
        attempt->is_substitute ? attempt->type->substitute_fields : attempt->type->styled_fields;
    for (const struct styled_field *field = fields; field->render; field++)
        if (str_eq(text, str_c(field->default_text)) &&
            (attempt->is_substitute || !template_uses_file(attempt->env->templates, text)))
            return field;
    return NULL;
}

const struct message *send_styled_message(struct send_render *render)
{
    struct send_attempt *attempt = render->attempt;
    if (attempt->message)
        return attempt->message;

    /* An acknowledgement must also cover the alerts that max_alerts leaves out. */
    struct render_data data = render->data;
    if (data.alerts_count < attempt->notification->alerts_count)
        render_data_from(attempt->arena, attempt->notification, /*alerts_max=*/0,
                         attempt->env->local_zone, &data);
    data.ack_link = render->data.ack_link;
    data.substitute_reason = render->data.substitute_reason;
    data.disclosure = render->data.disclosure;
    attempt->message = message_build(attempt->arena, &data);
    return attempt->message;
}

struct str send_styled_title_in(struct send_render *render, enum message_format format,
                                size_t units_max)
{
    const struct message *message = send_styled_message(render);
    return message_title(render->attempt->arena, format, message->status, message->subject,
                         units_max);
}

struct str send_styled_title(struct send_render *render)
{
    return send_styled_message(render)->title;
}

struct str send_styled_link(struct send_render *render)
{
    return send_styled_message(render)->group_url;
}

struct str send_styled_text(struct send_render *render, enum message_format format,
                            struct str title)
{
    unsigned parts = MESSAGE_WITH_LINKS;
    if (!send_styled_field(render->attempt, title))
        parts |= MESSAGE_WITH_TITLE;
    return message_text(render->attempt->arena, send_styled_message(render), format, parts);
}

struct str send_footer(struct send_render *render, enum message_format format, struct str text,
                       struct str rendered)
{
    if (!render->attempt->is_actionable || send_styled_field(render->attempt, text))
        return STR_EMPTY;
    return message_footer(render->attempt->arena, send_styled_message(render), format, rendered);
}

struct str send_main_text(struct send_render *render, enum message_format format, struct str text)
{
    const struct str rendered =
        format == MESSAGE_TELEGRAM_HTML ? send_html(render, text) : send_text(render, text);
    const struct str parts[] = { rendered, send_footer(render, format, text, rendered) };
    if (parts[1].n == 0)
        return rendered;
    return arena_concat(render->attempt->arena, parts, ARRAY_LEN(parts));
}

/* ---- texts ---- */

struct str send_group_id(struct send_attempt *attempt)
{
    struct buf b = { 0 };
    hash_sha256_hex(attempt->notification->group_key, &b);
    return arena_str_take(attempt->arena, &b);
}

struct str send_short_hash(struct arena *arena, struct str text)
{
    enum { DIGITS = 16 };
    struct buf hex = { 0 };
    hash_sha256_hex(text, &hex);
    buf_truncate(&hex, DIGITS);
    return arena_str_take(arena, &hex);
}

/* Returns head followed by mark. Invalid UTF-8 is replaced, as Alertmanager does when it truncates.
 */
static struct str append_mark(struct arena *arena, struct str head, const char *mark)
{
    struct buf b = { 0 };
    utf8_append_valid(&b, head);
    buf_c(&b, mark);
    return arena_str_take(arena, &b);
}

struct str send_cut_runes(struct send_attempt *attempt, struct str s, size_t n, const char *what)
{
    if (s.n <= n || utf8_prefix(s, n).n == s.n) /* The first test avoids counting in most cases. */
        return s;
    log_warn(arena_printf(attempt->arena,
                          "Truncated the %s of a notification to the receiver's limit", what)
                 .p,
             LOG_CSTR("integration", attempt->type->name),
             LOG_STR("group_key", attempt->notification->group_key), LOG_INT("max_runes", n));
    return append_mark(attempt->arena, utf8_prefix(s, n - 1), "…");
}

struct str send_cut_bytes(struct arena *arena, struct str s, size_t n)
{
    if (s.n <= n)
        return s;

    /* Replace invalid UTF-8 first, because that changes the length. The ellipsis takes 3 bytes. */
    s = append_mark(arena, utf8_prefix(s, n), "");
    size_t end = n - 3;
    while ((s.p[end] & 0xC0) == 0x80) /* Back up to a character boundary. */
        end--;
    return append_mark(arena, str_sub(s, 0, end), "…");
}

struct str send_one_line(struct arena *arena, struct str text)
{
    struct buf line = { 0 };
    bool is_changed = false, follows_control = false;
    for (size_t size; text.n > 0; text = str_from(text, size)) {
        const rune r = utf8_decode(text, &size);
        const bool is_control = r < ' ' || (r >= 0x7F && r <= 0x9F) || r == 0x2028 || r == 0x2029;
        if (!is_control || !follows_control)
            utf8_append(&line, is_control ? ' ' : r);
        follows_control = is_control;
        is_changed |= is_control;
    }
    const struct str result = arena_str_take(arena, &line);
    return is_changed ? str_trim(result) : result;
}

bool send_is_firing(const struct send_attempt *attempt)
{
    for (size_t i = 0; i < attempt->notification->alerts_count; i++)
        if (!attempt->notification->alerts[i].resolved)
            return true;
    return false;
}

void send_add_file(struct send_attempt *attempt, struct str path)
{
    if (path.n == 0)
        return;
    ASSERT(attempt->files_count < SEND_FILES_MAX);
    attempt->files[attempt->files_count++] = (struct send_file){ .path = path };
}

void send_list_files(struct send_attempt *attempt)
{
    attempt->files_count = 0;
    if (attempt->type->list_files) {
        attempt->type->list_files(attempt);
        return;
    }

    const struct bind_type *type = &attempt->type->bind;
    for (const struct bind *field = type->fields; field < type->fields + type->fields_count;
         field++)
        if (field->kind == BIND_KIND_STR && str_ends(str_c(field->key), STR("_file")))
            send_add_file(attempt, string_field(attempt, field));
}

bool send_read_file(struct send_attempt *attempt, struct str path, bool trim, struct str *out,
                    struct err *err)
{
    for (const struct send_file *file = attempt->files;
         file < attempt->files + attempt->files_count; file++) {
        if (!str_eq(file->path, path))
            continue;
        if (file->err)
            return err_copy(err, file->err);
        if (!text_file_check(path, file->text, err))
            return false;
        *out = arena_str(attempt->arena, trim ? str_trim(file->text) : file->text);
        return true;
    }
    return err_set_cause(err, ERR_NOT_FOUND, ERR_CAUSE_MISSING_FILE,
                         "open %.*s: no such file or directory", STR_ARG(path));
}

bool send_secret(struct send_attempt *attempt, struct str *text, struct str file, bool trim,
                 const char *prefix, struct send_error *why)
{
    struct err err = { 0 };
    if (text->n > 0 || send_read_file(attempt, file, trim, text, &err))
        return true;
    send_fail(why, SEND_REASON_OTHER, "%s: %s", prefix, err.text);
    err_add_cause(&why->err, err.cause);
    return false;
}

bool send_check_loaded(struct str file, struct str text, struct send_error *why)
{
    struct err err = { 0 };
    if (text_file_check(file, text, &err))
        return true;
    send_fail(why, SEND_REASON_OTHER, "%s", err.text);
    return false;
}

bool receiver_load_secret(const struct receiver_env *env, struct arena *arena, struct str path,
                          const char *prefix, struct str *out, struct err *err)
{
    struct buf b = { 0 };
    bool ok = path.n == 0 || env->read_file(env->read_file_arg, path, &b, err);
    if (ok)
        *out = arena_str(arena, str_trim(buf_view(&b)));
    else
        err_wrap(err, "%s", prefix);
    buf_deinit(&b);
    return ok;
}

struct str send_url_join(struct arena *arena, struct str base, struct str path)
{
    struct str query = str_sub(base, 0, str_find_byte(base, '#'));
    base = str_sub(query, 0, str_find_byte(query, '?'));
    query = str_from(query, base.n + 1);

    while (base.n > 0 && base.p[base.n - 1] == '/')
        base.n--;
    while (path.n > 0 && path.p[0] == '/')
        path = str_from(path, 1);

    const char *before_query = "";
    if (query.n > 0)
        before_query = str_find_byte(path, '?') == STR_NPOS ? "?" : "&";
    return arena_printf(arena, "%.*s/%.*s%s%.*s", STR_ARG(base), STR_ARG(path), before_query,
                        STR_ARG(query));
}

struct str send_data_get(const struct send_attempt *attempt, struct str key)
{
    for (size_t i = 0; i < attempt->data_count; i++)
        if (attempt->data[i].kind == NFLOG_STR && str_eq(attempt->data[i].key, key))
            return attempt->data[i].s;
    return STR_EMPTY;
}

void send_data_set(struct send_attempt *attempt, struct str key, struct str value)
{
    struct nflog_value v = { .key = key, .kind = NFLOG_STR, .s = value };
    for (size_t i = 0; i < attempt->data_count; i++)
        if (str_eq(attempt->data[i].key, key)) {
            attempt->data[i] = v;
            return;
        }

    struct nflog_value *grown =
        arena_alloc_array(attempt->arena, attempt->data_count + 1, sizeof v);
    if (attempt->data_count)
        memcpy(grown, attempt->data, attempt->data_count * sizeof v);
    grown[attempt->data_count++] = v;
    attempt->data = grown;
}

/* ---- bodies ---- */

#define BODY_BYTES_USUAL 1024 /* Initial capacity, enough for a group of one alert. */

struct json_writer *send_json(struct send_attempt *attempt)
{
    struct json_writer *writer = ARENA_NEW(attempt->arena, struct json_writer);
    json_writer_init(writer, ARENA_NEW(attempt->arena, struct buf));
    return writer;
}

struct str send_json_take(struct send_attempt *attempt, struct json_writer *writer)
{
    return arena_str_take(attempt->arena, writer->out);
}

struct json_writer *send_object(struct send_attempt *attempt)
{
    struct json_writer *writer = send_json(attempt);
    buf_reserve(writer->out, BODY_BYTES_USUAL);
    jw_object(writer);
    return writer;
}

struct str send_object_end(struct send_attempt *attempt, struct json_writer *writer)
{
    buf_c(writer->out, "}\n");
    return send_json_take(attempt, writer);
}

const char *send_quote(struct send_attempt *attempt, struct str text)
{
    struct json_writer *writer = send_json(attempt);
    jw_str(writer, text);
    return send_json_take(attempt, writer).p;
}

void send_json_items(struct json_writer *writer, struct str key, struct json_writer *items)
{
    if (items->out->n > 0) {
        jw_key_array(writer, key);
        jw_raw(writer, buf_view(items->out));
        jw_array_end(writer);
    }
    buf_deinit(items->out);
}

void send_json_optional(struct json_writer *writer, struct str key, struct str value)
{
    if (value.n > 0)
        jw_kv(writer, key, value);
}

void send_json_flag(struct json_writer *writer, struct str key, bool value)
{
    if (value)
        jw_kv_bool(writer, key, true);
}

static void labels_member(struct json_writer *writer, struct str key, struct labels labels)
{
    jw_key(writer, key);
    render_labels_json(writer, labels);
}

struct str send_data_body(struct send_render *render, const char *version, size_t truncated,
                          struct labels metadata)
{
    const struct notification *notification = render->attempt->notification;
    const struct render_data *data = &render->data;
    struct json_writer *writer = send_object(render->attempt);

    jw_kv(writer, STR("receiver"), data->receiver);
    jw_kv(writer, STR("status"), data->status);
    jw_key(writer, STR("alerts"));
    render_alerts_json(writer, data);
    jw_kv(writer, STR("notification_reason"), notify_reason_text(notification->reason));
    labels_member(writer, STR("groupLabels"), data->group_labels);
    labels_member(writer, STR("commonLabels"), data->common_labels);
    labels_member(writer, STR("commonAnnotations"), data->common_annotations);
    labels_member(writer, STR("routeLabels"), data->route_labels);
    jw_kv(writer, STR("externalURL"), data->external_url);
    jw_kv(writer, STR("version"), str_c(version));
    jw_kv(writer, STR("groupKey"), notification->group_key);
    jw_kv_u64(writer, STR("truncatedAlerts"), truncated);
    if (metadata.n > 0)
        labels_member(writer, STR("metadata"), metadata);
    if (render->attempt->is_actionable) {
        jw_key(writer, STR("tocsin"));
        message_write_json(render->attempt->arena, writer, send_styled_message(render));
    }
    return send_object_end(render->attempt, writer);
}

/* ---- requests ---- */

void send_header(struct send_request *next, struct str name, struct str value)
{
    ASSERT(next->headers_count < ARRAY_LEN(next->headers));
    next->headers[next->headers_count++] = (struct http_header){ name, value };
}

void send_post_json(struct send_attempt *attempt, struct send_request *next, struct str url,
                    struct str body)
{
    const struct receiver_common *common = attempt->config;
    *next = (struct send_request){
        .method = STR("POST"), .url = url, .body = body, .http = common->http_config
    };
    send_header(next, STR("Content-Type"), STR("application/json"));
}

enum send_outcome send_hook_step(struct send_attempt *attempt, const struct send_response *response,
                                 struct send_request *next, struct send_error *why,
                                 const struct send_hook *hook)
{
    if (response)
        return send_check_status(response, /*retry_code=*/429, response->body, why);

    struct send_render render;
    struct str url = hook->url;
    send_render_init(&render, attempt, /*alerts_max=*/0);
    render.refused_bytes = attempt->may_substitute ? hook->refused_bytes : 0;
    struct str body = hook->build_body(attempt, &render);
    if (render.failed)
        return send_template_failed(why, &render, /*prefix=*/"");
    if (hook->refused_bytes > 0 && body.n >= hook->refused_bytes)
        record_too_large(attempt, hook->refused_bytes);

    if (!send_secret(attempt, &url, hook->url_file, /*trim=*/true, "read webhook_url_file", why))
        return SEND_FAIL;

    send_post_json(attempt, next, url, body);
    next->secret_url = true;
    return SEND_REQUEST;
}

/* ---- outcomes ---- */

enum send_outcome send_fail(struct send_error *why, enum send_reason reason, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    why->reason = reason;
    err_vset(&why->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return SEND_FAIL;
}

enum send_outcome send_retry(struct send_error *why, enum send_reason reason, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    why->reason = reason;
    err_vset(&why->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return SEND_RETRY;
}

void send_quote_response(struct send_error *why, struct str body)
{
    snprintf(why->quotation, sizeof why->quotation, "%s%.*s", body.n > 0 ? ": " : "",
             STR_ARG(str_sub(body, 0, sizeof why->quotation)));
}

enum send_outcome send_template_failed(struct send_error *why, const struct send_render *render,
                                       const char *prefix)
{
    ASSERT(render->failed);
    return send_fail(why, SEND_REASON_OTHER, "%s%s", prefix, render->err.text);
}

enum send_reason send_status_reason(int status)
{
    if (status == 401 || status == 403)
        return SEND_REASON_AUTH;
    if (status == 429)
        return SEND_REASON_RATE_LIMITED;
    if (status / 100 == 4)
        return SEND_REASON_CLIENT;
    return status / 100 == 5 ? SEND_REASON_SERVER : SEND_REASON_OTHER;
}

enum send_outcome send_transport_failed(const struct send_response *response,
                                        struct send_error *why, const char *what,
                                        int64_t timeout_ns)
{
    ASSERT(!response->arrived);
    why->reason = SEND_REASON_OTHER;
    why->err = response->err;
    if (response->timed_out && what) {
        struct buf b = { 0 };
        go_duration_write(&b, timeout_ns);
        err_set(&why->err, ERR_TIMEOUT, "%s: configured %s timeout reached (%.*s)",
                response->err.text, what, STR_ARG(buf_view(&b)));
        buf_deinit(&b);
    }
    return SEND_RETRY;
}

enum send_outcome send_check_status(const struct send_response *response, int retry_code,
                                    struct str detail, struct send_error *why)
{
    const struct delivery_rules rules = { .temporary = { retry_code } };
    return send_check_rules(response, &rules, detail, why);
}

enum send_outcome send_check_rules(const struct send_response *response,
                                   const struct delivery_rules *rules, struct str detail,
                                   struct send_error *why)
{
    if (!response->arrived)
        return send_transport_failed(response, why, /*what=*/NULL, /*timeout_ns=*/0);
    const enum delivery_verdict verdict = delivery_judge_status(rules, response->status);
    if (verdict == DELIVERY_DONE)
        return SEND_DONE;

    why->reason = send_status_reason(response->status);
    err_set(&why->err, ERR_INVALID, "unexpected status code %d", response->status);
    send_quote_response(why, detail);
    why->err.http_status = response->status;
    return verdict == DELIVERY_RETRY ? SEND_RETRY : SEND_FAIL;
}

enum send_outcome send_unreadable_json(struct send_error *why, struct str body,
                                       const struct err *err)
{
    struct buf q = { .limit_bytes = 512 };
    go_quote(&q, str_sub(body, 0, 400));
    send_retry(why, SEND_REASON_CLIENT, "could not unmarshal JSON response");
    snprintf(why->quotation, sizeof why->quotation, " %.*s: %.400s", STR_ARG(buf_view(&q)),
             err->text);
    buf_deinit(&q);
    return SEND_RETRY;
}

struct str send_keep_channel(struct send_attempt *attempt, struct str channel)
{
    struct str *kept = ARENA_NEW(attempt->arena, struct str);
    *kept = channel;
    attempt->memory = kept;
    return channel;
}

struct str send_kept_channel(const struct send_attempt *attempt)
{
    return *(const struct str *)attempt->memory;
}

enum send_outcome send_name_channel(struct send_attempt *attempt, struct send_error *why,
                                    enum send_outcome outcome)
{
    struct buf b = { .limit_bytes = 256 };
    if (outcome == SEND_DONE)
        return outcome;
    go_quote(&b, send_kept_channel(attempt));
    err_wrap(&why->err, "channel %s", arena_str_take(attempt->arena, &b).p);
    return outcome;
}

/* ---- token cache ---- */

struct cached {
    struct buf key, value;
    struct wire_time at;
    uint64_t order; /* Insertion sequence number; 0 if the entry is free. */
};
struct send_cache {
    struct cached v[SEND_CACHE_MAX];
    uint64_t order;
};

struct send_cache *send_cache_new(void)
{
    return MEM_NEW(struct send_cache);
}

void send_cache_free(struct send_cache *cache)
{
    for (size_t i = 0; cache && i < SEND_CACHE_MAX; i++) {
        buf_deinit(&cache->v[i].key);
        buf_deinit(&cache->v[i].value);
    }
    mem_free(cache);
}

static struct cached *find_cached(struct send_cache *cache, struct str key)
{
    for (size_t i = 0; i < SEND_CACHE_MAX; i++)
        if (cache->v[i].order != 0 && str_eq(buf_view(&cache->v[i].key), key))
            return &cache->v[i];
    return NULL;
}

struct str send_cache_get(struct send_cache *cache, struct str key, struct wire_time now,
                          int64_t max_age_ms)
{
    const struct cached *entry = cache ? find_cached(cache, key) : NULL;
    if (!entry || wire_time_to_ms(now) - wire_time_to_ms(entry->at) > max_age_ms)
        return STR_EMPTY;
    return buf_view(&entry->value);
}

void send_cache_put(struct send_cache *cache, struct str key, struct str value,
                    struct wire_time now)
{
    if (!cache)
        return;
    struct cached *entry = find_cached(cache, key);
    if (!entry) { /* Use a free entry, or else evict the oldest. */
        entry = &cache->v[0];
        for (size_t i = 1; i < SEND_CACHE_MAX; i++)
            if (cache->v[i].order < entry->order)
                entry = &cache->v[i];
    }

    buf_reset(&entry->key);
    buf_str(&entry->key, key);
    buf_reset(&entry->value);
    buf_str(&entry->value, value);
    entry->at = now;
    entry->order = ++cache->order;
}

void send_cache_drop(struct send_cache *cache, struct str prefix)
{
    for (size_t i = 0; cache && i < SEND_CACHE_MAX; i++)
        if (str_starts(buf_view(&cache->v[i].key), prefix))
            cache->v[i].order = 0;
}
