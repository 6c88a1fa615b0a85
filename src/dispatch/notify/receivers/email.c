/* Email integration: sends one message to all recipients.
 *
 * io/smtp_client/smtp_client.h delivers the message. This file sets up its job and renders the
 * message when the delivery starts. Nothing is sent if an address or header fails to render.
 *
 * Integrations have no random source, so the message ID and the MIME boundary are derived with
 * SHA-256 from the group, the integration and the time. */
#include "base/base64.h"
#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "dispatch/notify/receivers/email_message.h"
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"
#include "io/http/header.h"
#include "io/smtp/smtp.h"
#include "model/gotime.h"

#include <inttypes.h>

/* ---- Configuration ---- */

struct email_threading {
    bool enabled;
    struct str thread_by_date; /* "none" or "daily" */
};
struct email_config {
    struct receiver_common common; /* http_config is always NULL. */
    struct str to, from;           /* Templates. */
    struct str hello;
    struct smtp_smarthost smarthost;
    struct str auth_username, auth_password, auth_password_file, auth_secret, auth_secret_file,
        auth_identity;

    /* Canonical name to template. Includes From, To and Subject if a route uses the receiver. */
    struct str_map headers;
    struct str html, text;              /* Templates. */
    enum tristate require_tls;          /* Always set after finish(). */
    struct http_tls_config *tls_config; /* Never NULL after finish(). */
    enum tristate force_implicit_tls;
    struct email_threading threading;
};

#define HTML_DEFAULT    "{{ template \"email.default.html\" . }}"
#define SUBJECT_DEFAULT "{{ template \"email.default.subject\" . }}"

static const struct bind threading_fields[] = {
    BIND_BOOL(struct email_threading, enabled, "enabled",
              "Whether mail clients show the messages of a group as one thread."),
    BIND_STR(struct email_threading, thread_by_date, "thread_by_date",
             "Start a new thread each day (daily) or never (none)."),
};
static const struct bind_type threading_bind = BIND_TYPE(
    "config.ThreadingConfig", struct email_threading, threading_fields, .title = "threading");

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct email_config, "false"),
    BIND_STR(struct email_config, to, "to", "Recipient addresses.", .templated = true,
             .required = "missing to address in email config"),
    BIND_STR(struct email_config, from, "from", "Address of the sender.", .templated = true,
             .inherit = true),
    BIND_STR(struct email_config, hello, "hello", "Name in the SMTP greeting.", .inherit = true),
    BIND_SCALAR(struct email_config, smarthost, "smarthost", "Mail server, host:port.",
                &smtp_smarthost_scalar, .inherit = true),
    BIND_STR(struct email_config, auth_username, "auth_username", "User of SMTP authentication.",
             .inherit = true),
    BIND_SECRET(struct email_config, auth_password, "auth_password", "Password of PLAIN and LOGIN.",
                .inherit = true),
    BIND_STR(struct email_config, auth_password_file, "auth_password_file", "File of the password.",
             .inherit = true),
    BIND_SECRET(struct email_config, auth_secret, "auth_secret", "Secret of CRAM-MD5.",
                .inherit = true),
    BIND_STR(struct email_config, auth_secret_file, "auth_secret_file", "File of the secret.",
             .inherit = true),
    BIND_STR(struct email_config, auth_identity, "auth_identity", "Identity of PLAIN.",
             .inherit = true),
    BIND_STR_MAP(struct email_config, headers, "headers",
                 "Further headers; Subject, To and From may be replaced.", .templated = true),
    BIND_STR(struct email_config, html, "html", "Body as HTML.", .templated = true,
             .fallback = HTML_DEFAULT),
    BIND_STR(struct email_config, text, "text", "Body as plain text.", .templated = true),
    BIND_TRISTATE(struct email_config, require_tls, "require_tls",
                  "Whether the SMTP server must support STARTTLS.", .inherit = true),
    BIND_POINTER(struct email_config, tls_config, "tls_config",
                 "TLS settings; relative paths are not resolved.", &http_tls_config_bind,
                 .inherit = true),
    BIND_TRISTATE(struct email_config, force_implicit_tls, "force_implicit_tls",
                  "Whether to use implicit TLS. By default it is used on port 465.",
                  .inherit = true),
    BIND_OBJECT(struct email_config, threading, "threading", "Settings for email threads.",
                &threading_bind),
};

static bool canonical_headers(struct binding *b, struct email_config *c, struct err *err)
{
    struct str_pair *v = arena_alloc_array(b->arena, c->headers.n, sizeof *v);
    struct str_map done = { v, 0 };
    for (size_t i = 0; i < c->headers.n; i++) {
        struct buf name = { 0 };
        http_header_canonical(&name, c->headers.v[i].key);
        struct str key = arena_str_take(b->arena, &name);
        if (str_map_has(&done, key))
            return err_set(err, ERR_INVALID, "duplicate header %s in email config",
                           bind_quote(key).text);
        v[done.n++] = (struct str_pair){ key, c->headers.v[i].value };
    }

    if (c->headers.v)
        c->headers = done;
    return true;
}

static bool check_threading(const struct email_config *c, struct err *err)
{
    if (!c->threading.enabled)
        return true;
    static const struct str conflicts[] = { STR_INIT("References"), STR_INIT("In-Reply-To") };
    for (size_t i = 0; i < ARRAY_LEN(conflicts); i++)
        if (str_map_has(&c->headers, conflicts[i]))
            return err_set(
                err, ERR_INVALID,
                "conflicting configuration: threading.enabled conflicts with custom %.*s header",
                STR_ARG(conflicts[i]));

    struct str by = c->threading.thread_by_date;
    if (!str_eq(by, STR("none")) && !str_eq(by, STR("daily")))
        return err_set(err, ERR_INVALID,
                       "threading.thread_by_date must be either 'none' or 'daily'");
    return true;
}

static bool check(struct binding *b, void *object, struct err *err)
{
    return canonical_headers(b, object, err) && check_threading(object, err);
}

static void inherit_str(struct str *own, struct str global)
{
    if (own->n == 0)
        *own = global;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct email_config *c = config;
    if (!c->tls_config) {
        c->tls_config = ARENA_NEW(a, struct http_tls_config);
        *c->tls_config = global->smtp_tls_config;
    }

    if (c->smarthost.port.n == 0)
        c->smarthost = global->smtp_smarthost;
    if (c->smarthost.port.n == 0)
        return err_set(err, ERR_INVALID, "no global SMTP smarthost set");

    inherit_str(&c->from, global->smtp_from);
    if (c->from.n == 0)
        return err_set(err, ERR_INVALID, "no global SMTP from set");

    inherit_str(&c->hello, global->smtp_hello);
    inherit_str(&c->auth_username, global->smtp_auth_username);
    receiver_inherit_pair(&c->auth_password, &c->auth_password_file, global->smtp_auth_password,
                          global->smtp_auth_password_file);
    receiver_inherit_pair(&c->auth_secret, &c->auth_secret_file, global->smtp_auth_secret,
                          global->smtp_auth_secret_file);
    inherit_str(&c->auth_identity, global->smtp_auth_identity);

    if (c->require_tls == TRISTATE_ABSENT)
        c->require_tls = global->smtp_require_tls ? TRISTATE_TRUE : TRISTATE_FALSE;
    if (c->force_implicit_tls == TRISTATE_ABSENT)
        c->force_implicit_tls = global->smtp_force_implicit_tls;
    return true;
}

/* Adds the From, Subject and To headers unless they are configured. */
static void fill_headers(void *config, struct arena *a)
{
    struct email_config *c = config;
    const struct str_pair wanted[] = {
        { STR("From"), c->from },
        { STR("Subject"), STR(SUBJECT_DEFAULT) },
        { STR("To"), c->to },
    };

    struct str_pair *v = arena_alloc_array(a, c->headers.n + ARRAY_LEN(wanted), sizeof *v);
    size_t n = 0;
    for (; n < c->headers.n; n++)
        v[n] = c->headers.v[n];
    for (size_t i = 0; i < ARRAY_LEN(wanted); i++)
        if (!str_map_has(&c->headers, wanted[i].key))
            v[n++] = wanted[i];

    c->headers = (struct str_map){ v, n };
    str_map_sort(v, n);
}

/* ---- Sending ---- */

#define BOUNDARY_CHARS 60
#define MESSAGE_ID     STR("Message-Id")

/* ---- the message ---- */

static bool report_render_error(const struct send_render *r, struct err *err, const char *what)
{
    if (r->failed)
        err_set(err, ERR_INVALID, "execute %s: %s", what, r->err.text);
    return r->failed;
}

static void write_headers(struct send_render *r, const struct email_config *c, struct buf *out)
{
    for (size_t i = 0; i < c->headers.n; i++) {
        struct str name = c->headers.v[i].key;
        email_write_header(out, name,
                           send_field(r, c->headers.v[i].value, "execute \"%.*s\" header template",
                                      STR_ARG(name)));
    }
}

/* Derives 32 bytes that are unique to this message and purpose. */
static void derive_unique_bytes(const struct send_attempt *at, const char *use,
                                uint8_t out[SHA256_BYTES])
{
    struct buf seed = { 0 };
    buf_printf(&seed, "%s\n%lld.%d\n%.*s\n%.*s\n%p", use, (long long)at->now.s, (int)at->now.ns,
               STR_ARG(at->n->receiver), STR_ARG(at->n->group_key), at->config);
    hash_sha256(buf_view(&seed), out);
    buf_deinit(&seed);
}

static void local_time(struct send_attempt *at, struct str layout, struct buf *out)
{
    struct go_time t = { .t = at->now,
                         .zone = at->env->zone ? at->env->zone(NULL, STR("Local")) : NULL };
    go_time_format(out, layout, &t);
}

static void write_threading(struct send_attempt *at, const struct email_config *c, struct buf *out)
{
    struct buf day = { 0 };
    if (str_eq(c->threading.thread_by_date, STR("daily")))
        local_time(at, STR("2006-01-02"), &day);

    struct str id =
        arena_printf(at->arena, "<alert-%.*s-%.*s@alertmanager>",
                     STR_ARG(str_sub(send_group_id(at), 0, 16)), STR_ARG(buf_view(&day)));
    buf_printf(out, "References: %.*s\r\nIn-Reply-To: %.*s\r\n", STR_ARG(id), STR_ARG(id));
    buf_deinit(&day);
}

static void write_own_headers(struct send_attempt *at, const struct email_config *c,
                              struct str boundary, struct buf *out)
{
    if (!str_map_has(&c->headers, MESSAGE_ID)) {
        uint8_t random[SHA256_BYTES];
        derive_unique_bytes(at, "id", random);
        buf_printf(out, "Message-Id: <%lld%09d.%" PRIu64 "@%.*s>\r\n", (long long)at->now.s,
                   (int)at->now.ns, get_be64(random), STR_ARG(at->env->hostname));
    }

    if (c->threading.enabled)
        write_threading(at, c, out);

    buf_c(out, "Date: ");
    local_time(at, STR("Mon, 02 Jan 2006 15:04:05 -0700"), out);
    buf_printf(
        out, "\r\nContent-Type: multipart/alternative;  boundary=%.*s\r\nMIME-Version: 1.0\r\n\r\n",
        STR_ARG(boundary));
}

/* Renders the text and HTML parts and returns their number. A part that fails is omitted, because
 * the subject alone may be enough to alert the recipient. If no part remains, the error text is
 * sent instead. The error is saved in at->memory and fails the attempt afterwards. */
static size_t render_parts(struct send_attempt *at, const struct email_config *c,
                           struct send_render *r, struct email_part parts[2])
{
    static const char plain[] = "text/plain; charset=UTF-8";
    struct err *err = ARENA_NEW(at->arena, struct err);
    size_t n = 0;

    parts[0] = (struct email_part){ plain, send_text(r, c->text) };
    bool text_failed = report_render_error(r, err, "text template");
    n += c->text.n > 0 && !text_failed;

    r->failed = false;
    parts[n] = (struct email_part){ "text/html; charset=UTF-8", send_html(r, c->html) };
    n += c->html.n > 0 && !r->failed;

    if (text_failed || report_render_error(r, err, "html template"))
        at->memory = err;
    if (at->memory && n == 0)
        parts[n++] = (struct email_part){ plain, err_text(err) };
    return n;
}

static bool build_message(struct send_attempt *at, const struct email_config *c,
                          struct send_render *r, struct str *out, struct err *err)
{
    struct buf b = { 0 };
    struct email_part parts[2];
    uint8_t random[SHA256_BYTES];
    struct buf hex = { 0 };
    derive_unique_bytes(at, "boundary", random);
    hex_encode(str_of((const char *)random, BOUNDARY_CHARS / 2), &hex);
    struct str boundary = arena_str_take(at->arena, &hex);

    write_headers(r, c, &b);
    bool ok = !r->failed || err_set(err, ERR_INVALID, "%s", r->err.text);
    if (ok) {
        write_own_headers(at, c, boundary, &b);
        email_write_multipart(&b, boundary, parts, render_parts(at, c, r, parts));
    }
    *out = arena_str_take(at->arena, &b);
    return ok;
}

/* Renders the envelope and the message when the SMTP session needs them. */
static bool render(void *arg, struct smtp_job *job, struct err *err)
{
    struct send_attempt *at = arg;
    const struct email_config *c = at->config;
    struct send_render r;
    struct email_addresses from, to;
    send_render_init(&r, at, 0);

    struct str text = send_text(&r, c->from);
    if (report_render_error(&r, err, "'from' template"))
        return false;
    if (!email_parse_addresses(at->arena, text, &from, err))
        return err_wrap(err, "parse 'from' addresses");
    if (from.n != 1)
        return err_set(err, ERR_INVALID, "must be exactly one 'from' address (got: %zu)", from.n);

    text = send_text(&r, c->to);
    if (report_render_error(&r, err, "'to' template"))
        return false;
    if (!email_parse_addresses(at->arena, text, &to, err))
        return err_wrap(err, "parse 'to' addresses");

    job->from = from.v[0];
    job->to = to.v;
    job->to_count = to.n;
    return build_message(at, c, &r, &job->message, err);
}

/* ---- the job ---- */

/* Returns the secret from `file` if that is set, and otherwise the inline one. A read error is
 * stored in *error and reported only if the authentication mechanism needs this secret. */
static struct str load_secret(struct send_attempt *at, struct str inline_, struct str file,
                              bool trim, struct str *error)
{
    struct err err = { 0 };
    struct str s = inline_;
    if (file.n > 0 && !send_read_file(at, file, trim, &s, &err)) {
        *error = arena_printf(at->arena, "could not read %.*s: %s", STR_ARG(file), err.text);
        return STR_EMPTY;
    }
    return s;
}

static enum send_outcome start(struct send_attempt *at, const struct email_config *c,
                               struct send_request *next)
{
    struct smtp_job *job = ARENA_NEW(at->arena, struct smtp_job);
    bool by_port =
        c->force_implicit_tls == TRISTATE_ABSENT && str_eq(c->smarthost.port, STR("465"));
    *job = (struct smtp_job){
        .host = c->smarthost.host,
        .port = c->smarthost.port,
        .hello = c->hello.n > 0 ? c->hello : STR("localhost"),
        .implicit_tls = c->force_implicit_tls == TRISTATE_TRUE || by_port,
        .require_tls = c->require_tls != TRISTATE_FALSE,
        .tls = c->tls_config,
        .auth_username = c->auth_username,
        .auth_identity = c->auth_identity,
        .render = render,
        .render_arg = at,
    };

    job->auth_password =
        load_secret(at, c->auth_password, c->auth_password_file, true, &job->auth_password_error);
    job->auth_secret =
        load_secret(at, c->auth_secret, c->auth_secret_file, false, &job->auth_secret_error);

    *next = (struct send_request){ .smtp = job };
    return SEND_REQUEST;
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    if (!res)
        return start(at, at->config, next);
    if (res->arrived && !at->memory)
        return SEND_DONE;

    why->reason = SEND_REASON_OTHER;
    why->err = res->arrived ? *(const struct err *)at->memory : res->err;
    return !res->arrived && res->smtp_retry ? SEND_RETRY : SEND_FAIL;
}

const struct receiver_type email_type = {
    .bind = RECEIVER_TYPE("config.plain", struct email_config, fields, .title = "email_configs",
                          .check = check),
    .name = "email",
    .finish = finish,
    .step = step,
    .use = fill_headers,
};
