/* Implements the SMTP client state machine, with the behaviour of Alertmanager's email integration.
 *
 *   CONNECT > GREETING > EHLO (> HELO) > [STARTTLS > HANDSHAKE > EHLO_TLS] > [AUTH]
 *           > MAIL > RCPT.. > DATA > BODY > QUIT > DONE
 *
 * - The result is set once. A failure of QUIT does not change it.
 * - Plaintext received after the 220 reply to STARTTLS is discarded, because it could have been
 *   injected.
 * - Command arguments never contain CR or LF. */
#include "io/smtp/smtp.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/utf8.h"

#include <stdio.h>
#include <string.h>

/* The error prefix for each state. */
static const char *const prefixes[SMTP_DONE + 1] = {
    [SMTP_CONNECT] = "establish connection to server",
    [SMTP_GREETING] = "create SMTP client",
    [SMTP_EHLO] = "send EHLO command",
    [SMTP_HELO] = "send EHLO command",
    [SMTP_STARTTLS] = "send STARTTLS command",
    [SMTP_HANDSHAKE] = "send STARTTLS command",
    [SMTP_EHLO_TLS] = "send STARTTLS command",
    [SMTP_MAIL] = "send MAIL command",
    [SMTP_RCPT] = "send RCPT command",
    [SMTP_DATA] = "send DATA command",
    [SMTP_BODY] = "delivery failure",
};

static const char *const auth_prefixes[] = {
    /* The prefixes include the Go type names that Alertmanager prints. */
    [SMTP_AUTH_NONE] = "find auth mechanism",
    [SMTP_AUTH_CRAM_MD5] = "*smtp.cramMD5Auth auth",
    [SMTP_AUTH_PLAIN] = "*smtp.plainAuth auth",
    [SMTP_AUTH_LOGIN] = "*email.loginAuth auth",
};

void smtp_dialogue_init(struct smtp_dialogue *d, const struct smtp_job *job)
{
    *d = (struct smtp_dialogue){ .job = job, .rendered = *job };
    d->line.limit_bytes = SMTP_LINE_BYTES_MAX;
}

void smtp_dialogue_deinit(struct smtp_dialogue *d)
{
    if (d->out.p)
        explicit_bzero(d->out.p, d->out.n);
    buf_deinit(&d->out);
    buf_deinit(&d->line);
    buf_deinit(&d->reply);
    buf_deinit(&d->mechanisms);
}

/* ---- Termination ---- */

static void quit(struct smtp_dialogue *d)
{
    d->state = SMTP_QUIT;
    buf_c(&d->out, "QUIT\r\n");
}

static void done(struct smtp_dialogue *d)
{
    d->state = SMTP_DONE;
    d->want = SMTP_WANT_CLOSE;
}

static void set_failure(struct smtp_dialogue *d, const char *text)
{
    const char *prefix = d->state == SMTP_AUTH ? auth_prefixes[d->auth] : prefixes[d->state];
    if (d->state == SMTP_CONNECT && d->job->implicit_tls)
        prefix = "establish TLS connection to server";
    ASSERT(prefix != NULL); /* States in which the result is final have no prefix. */
    d->result = (struct smtp_result){ .retry = true };
    err_set(&d->result.err, ERR_IO, "%s: %s", prefix, text);
}

static void fail(struct smtp_dialogue *d, const char *text)
{
    set_failure(d, text);
    quit(d);
}

static void abort_auth(struct smtp_dialogue *d, const char *text)
{
    set_failure(d, text);
    d->state = SMTP_AUTH_ABORT;
    buf_c(&d->out, "*\r\n");
}

/* ---- Commands ---- */

static bool is_single_line(struct str s)
{
    return str_find_byte(s, '\r') == STR_NPOS && str_find_byte(s, '\n') == STR_NPOS;
}

/* Sends the command formed by verb, text and tail. Fails the delivery if text contains CR or LF. */
static void command(struct smtp_dialogue *d, enum smtp_state next, const char *verb,
                    struct str text, const char *tail)
{
    d->state = next;
    if (is_single_line(text))
        buf_printf(&d->out, "%s%.*s%s\r\n", verb, STR_ARG(text), tail);
    else
        fail(d, "smtp: A line must not contain CR or LF");
}

static void send_hello(struct smtp_dialogue *d, enum smtp_state next)
{
    struct str name = d->job->hello.n ? d->job->hello : STR("localhost");
    command(d, next, next == SMTP_HELO ? "HELO " : "EHLO ", name, "");
}

static void send_base64(struct smtp_dialogue *d, struct str s)
{
    base64_encode(s, BASE64_STD, &d->out);
    buf_c(&d->out, "\r\n");
}

/* ---- The message ---- */

static void start_mail(struct smtp_dialogue *d)
{
    if (d->job->render) {
        struct err err = { 0 };
        if (!d->job->render(d->job->render_arg, &d->rendered, &err)) {
            d->result = (struct smtp_result){ .retry = false, .err = err };
            quit(d);
            return;
        }
    }
    char tail[32];
    snprintf(tail, sizeof tail, ">%s%s", d->offers_8bitmime ? " BODY=8BITMIME" : "",
             d->offers_smtputf8 ? " SMTPUTF8" : "");
    command(d, SMTP_MAIL, "MAIL FROM:<", d->rendered.from, tail);
}

static void next_recipient(struct smtp_dialogue *d)
{
    if (d->to_at < d->rendered.to_count)
        command(d, SMTP_RCPT, "RCPT TO:<", d->rendered.to[d->to_at++], ">");
    else
        command(d, SMTP_DATA, "DATA", STR_EMPTY, "");
}

/* Sends the message with CRLF line endings, dot-stuffing and the terminating dot. */
static void send_message(struct smtp_dialogue *d)
{
    struct str m = d->rendered.message;
    bool line_start = true;
    d->state = SMTP_BODY;
    buf_reserve(&d->out, m.n + m.n / 64 + 16);

    for (size_t i = 0; i < m.n; i++) {
        char c = m.p[i];
        if (line_start && c == '.')
            buf_byte(&d->out, '.');
        if (c == '\n' && (i == 0 || m.p[i - 1] != '\r'))
            buf_byte(&d->out, '\r');
        buf_byte(&d->out, c);
        line_start = c == '\n';
    }

    buf_c(&d->out, line_start ? ".\r\n" : "\r\n.\r\n");
}

/* ---- Authentication ---- */

static bool is_localhost(struct str host)
{
    return str_eq(host, STR("localhost")) || str_eq(host, STR("127.0.0.1")) ||
           str_eq(host, STR("::1"));
}

static void add_reason(struct buf *b, struct str reason)
{
    buf_c(b, b->n ? "\n" : "");
    buf_str(b, reason);
}

/* Returns the first mechanism in the server's list for which credentials are configured. Appends
 * the reasons for skipping others to why. */
static enum smtp_auth choose_mechanism(const struct smtp_dialogue *d, struct buf *why)
{
    const struct smtp_job *j = d->job;
    struct str rest = buf_view(&d->mechanisms), name;
    while (str_split(&rest, ' ', &name)) {
        if (str_eq(name, STR("CRAM-MD5"))) {
            if (j->auth_secret.n && !j->auth_secret_error.n)
                return SMTP_AUTH_CRAM_MD5;
            add_reason(why, j->auth_secret_error.n
                                ? j->auth_secret_error
                                : STR("missing secret for CRAM-MD5 auth mechanism"));
        } else if (str_eq(name, STR("PLAIN")) || str_eq(name, STR("LOGIN"))) {
            bool plain = name.p[0] == 'P';
            if (j->auth_password.n && !j->auth_password_error.n)
                return plain ? SMTP_AUTH_PLAIN : SMTP_AUTH_LOGIN;
            add_reason(why, j->auth_password_error.n ? j->auth_password_error
                            : plain ? STR("missing password for PLAIN auth mechanism")
                                    : STR("missing password for LOGIN auth mechanism"));
        } else {
            buf_printf(why, "%sunknown auth mechanism: %.*s", why->n ? "\n" : "", STR_ARG(name));
        }
    }

    return SMTP_AUTH_NONE;
}

static void send_plain(struct smtp_dialogue *d)
{
    struct buf b = { 0 };
    buf_str(&b, d->job->auth_identity);
    buf_byte(&b, 0);
    buf_str(&b, d->job->auth_username);
    buf_byte(&b, 0);
    buf_str(&b, d->job->auth_password);
    buf_c(&d->out, "AUTH PLAIN ");
    send_base64(d, buf_view(&b));
    explicit_bzero(b.p, b.n);
    buf_deinit(&b);
}

static void start_auth(struct smtp_dialogue *d)
{
    struct buf why = { 0 };
    if (!d->offers_auth || d->job->auth_username.n == 0) {
        start_mail(d);
        return;
    }

    d->auth = choose_mechanism(d, &why);
    d->state = SMTP_AUTH;
    switch (d->auth) {
    case SMTP_AUTH_NONE:
        fail(d, buf_view(&why).p);
        break;
    case SMTP_AUTH_CRAM_MD5:
        buf_c(&d->out, "AUTH CRAM-MD5\r\n");
        break;
    case SMTP_AUTH_PLAIN:
        if (!d->tls && !is_localhost(d->job->host))
            fail(d, "unencrypted connection");
        else
            send_plain(d);
        break;
    case SMTP_AUTH_LOGIN:
        buf_c(&d->out, "AUTH LOGIN\r\n");
        break;
    }

    buf_deinit(&why);
}

static void respond_cram_md5(struct smtp_dialogue *d, struct str challenge)
{
    uint8_t digest[MD5_BYTES];
    struct buf b = { 0 };
    hmac_md5(d->job->auth_secret, challenge, digest);
    buf_str(&b, d->job->auth_username);
    buf_byte(&b, ' ');
    hex_encode(str_of((const char *)digest, sizeof digest), &b);
    send_base64(d, buf_view(&b));
    buf_deinit(&b);
}

static void respond_to_challenge(struct smtp_dialogue *d)
{
    struct buf challenge = { 0 };
    struct str text = buf_view(&d->reply);
    while (str_ends(text, STR("="))) /* Accept any amount of padding. */
        text.n--;
    if (!is_single_line(text) || !base64_decode(text, BASE64_STD_RAW, &challenge))
        abort_auth(d, "illegal base64 data in challenge");
    else if (d->auth == SMTP_AUTH_CRAM_MD5)
        respond_cram_md5(d, buf_view(&challenge));
    else if (d->auth == SMTP_AUTH_LOGIN && str_eq_nocase(buf_view(&challenge), STR("username:")))
        send_base64(d, d->job->auth_username);
    else if (d->auth == SMTP_AUTH_LOGIN && str_eq_nocase(buf_view(&challenge), STR("password:")))
        send_base64(d, d->job->auth_password);
    else
        abort_auth(d, "unexpected server challenge");
    buf_deinit(&challenge);
}

/* ---- Replies ---- */

/* Parses the extension lines of the EHLO reply. Names must be in upper case, as in Go. */
static void read_extensions(struct smtp_dialogue *d)
{
    struct str rest = buf_view(&d->reply), line;
    d->offers_starttls = d->offers_8bitmime = d->offers_smtputf8 = d->offers_auth = false;
    buf_reset(&d->mechanisms);
    (void)str_split(&rest, '\n', &line); /* the server's name */
    while (str_split(&rest, '\n', &line)) {
        struct str name;
        (void)str_split(&line, ' ', &name);
        d->offers_starttls |= str_eq(name, STR("STARTTLS"));
        d->offers_8bitmime |= str_eq(name, STR("8BITMIME"));
        d->offers_smtputf8 |= str_eq(name, STR("SMTPUTF8"));
        if (str_eq(name, STR("AUTH"))) {
            d->offers_auth = true;
            buf_reset(&d->mechanisms);
            buf_str(&d->mechanisms, line);
        }
    }
}

static void after_hello(struct smtp_dialogue *d)
{
    if (!d->job->require_tls || d->tls) {
        start_auth(d);
        return;
    }

    if (d->offers_starttls) {
        command(d, SMTP_STARTTLS, "STARTTLS", STR_EMPTY, "");
        return;
    }

    struct buf quoted = { 0 }, host = { 0 };
    buf_printf(&host, "%.*s:%.*s", STR_ARG(d->job->host), STR_ARG(d->job->port));
    go_quote(&quoted, buf_view(&host));
    d->result = (struct smtp_result){ .retry = true };
    err_set(&d->result.err, ERR_IO,
            "'require_tls' is true (default) but %.*s does not advertise the STARTTLS extension",
            STR_ARG(buf_view(&quoted)));
    buf_deinit(&quoted);
    buf_deinit(&host);
    quit(d);
}

/* Fails the delivery with an unexpected reply, such as "535 5.7.8 bad credentials". */
static void on_rejected(struct smtp_dialogue *d)
{
    char text[ERR_TEXT_MAX];
    snprintf(text, sizeof text, "%03d %.*s", d->reply_code, STR_ARG(buf_view(&d->reply)));
    (d->state == SMTP_AUTH ? abort_auth : fail)(d, text);
}

static void on_greeting(struct smtp_dialogue *d)
{
    send_hello(d, SMTP_EHLO);
}

static void on_ehlo_reply(struct smtp_dialogue *d)
{
    read_extensions(d);
    after_hello(d);
}

static void start_tls(struct smtp_dialogue *d)
{
    d->state = SMTP_HANDSHAKE;
    d->want = SMTP_WANT_TLS;
}

static void on_delivered(struct smtp_dialogue *d)
{
    d->result = (struct smtp_result){ .delivered = true };
    quit(d);
}

static const struct {
    enum smtp_state state;
    int lowest, highest; /* code */
    void (*go_on)(struct smtp_dialogue *d);
} replies[] = {
    { SMTP_GREETING, 220, 220, on_greeting },
    { SMTP_EHLO, 250, 250, on_ehlo_reply },
    { SMTP_HELO, 250, 250, after_hello },
    { SMTP_STARTTLS, 220, 220, start_tls },
    { SMTP_EHLO_TLS, 250, 250, on_ehlo_reply },
    { SMTP_AUTH, 334, 334, respond_to_challenge },
    { SMTP_AUTH, 235, 235, start_mail },
    { SMTP_AUTH_ABORT, 0, 999, quit },
    { SMTP_MAIL, 250, 250, next_recipient },
    { SMTP_RCPT, 250, 259, next_recipient },
    { SMTP_DATA, 354, 354, send_message },
    { SMTP_BODY, 250, 250, on_delivered },
    { SMTP_QUIT, 0, 999, done },
};

static void on_reply(struct smtp_dialogue *d)
{
    for (size_t i = 0; i < ARRAY_LEN(replies); i++)
        if (replies[i].state == d->state && d->reply_code >= replies[i].lowest &&
            d->reply_code <= replies[i].highest) {
            replies[i].go_on(d);
            return;
        }
    if (d->state == SMTP_EHLO)
        send_hello(d, SMTP_HELO);
    else if (d->state != SMTP_CONNECT)
        on_rejected(d);
}

static void bad_line(struct smtp_dialogue *d, const char *what)
{
    struct buf b = { 0 };
    buf_c(&b, what);
    go_quote(&b, str_sub(buf_view(&d->line), 0, 200));

    /* In these two states the result is already final. */
    if (d->state != SMTP_QUIT && d->state != SMTP_AUTH_ABORT)
        fail(d, b.p);
    buf_deinit(&b);
    done(d); /* Close without QUIT, because the server does not follow the protocol. */
}

/* Returns the code of "250-text", "250 text" or "250". For other lines, returns -1 and sets *why.
 */
static int code_of(struct str l, const char **why)
{
    int code = 0;
    *why = l.n < 4 ? "short response: " : "invalid response: ";
    if (l.n < 3 || (l.n > 3 && l.p[3] != ' ' && l.p[3] != '-'))
        return -1;
    *why = "invalid response code: ";
    for (size_t i = 0; i < 3; i++) {
        if (!ascii_is_digit(l.p[i]))
            return -1;
        code = code * 10 + (l.p[i] - '0');
    }
    return code;
}

/* Handles one line without its line ending. "250-text" continues a reply, and "250 text" or "250"
 * ends it. As in RFC 959 and Go, an intermediate line without the code is plain text; some banners
 * contain such lines. */
static void on_line(struct smtp_dialogue *d)
{
    struct str l = buf_view(&d->line);
    const char *why;
    int code = code_of(l, &why);
    if (d->reply_lines == 0) {
        if (code < 0) {
            bad_line(d, why);
            return;
        }
        buf_reset(&d->reply);
        d->reply_code = code;
    }

    if (++d->reply_lines > SMTP_REPLY_LINES_MAX) {
        bad_line(d, "unexpected response: ");
        return;
    }

    bool coded = code == d->reply_code;
    buf_c(&d->reply, d->reply_lines > 1 ? "\n" : "");
    buf_str(&d->reply, coded ? str_from(l, 4) : l);
    if (!coded || (l.n > 3 && l.p[3] == '-'))
        return;

    d->reply_lines = 0;
    on_reply(d);
}

void smtp_dialogue_start(struct smtp_dialogue *d, bool tls)
{
    ASSERT(d->state == SMTP_CONNECT);
    d->tls = tls;
    d->state = SMTP_GREETING;
}

void smtp_dialogue_tls_done(struct smtp_dialogue *d)
{
    ASSERT(d->state == SMTP_HANDSHAKE);
    d->tls = true;
    d->want = SMTP_WANT_READ;
    send_hello(d, SMTP_EHLO_TLS);
}

void smtp_dialogue_feed(struct smtp_dialogue *d, struct str bytes)
{
    for (size_t i = 0; i < bytes.n && d->want == SMTP_WANT_READ; i++) {
        if (bytes.p[i] != '\n') {
            buf_byte(&d->line, bytes.p[i]);
            continue;
        }
        if (d->line.overflow) {
            bad_line(d, "response line too long: ");
            return;
        }
        if (d->line.n && d->line.p[d->line.n - 1] == '\r')
            buf_truncate(&d->line, d->line.n - 1);
        on_line(d);
        buf_reset(&d->line);
    }
}

void smtp_dialogue_broken(struct smtp_dialogue *d, const struct err *why)
{
    if (d->state != SMTP_QUIT && d->state != SMTP_DONE && d->state != SMTP_AUTH_ABORT)
        set_failure(d, why->code == ERR_NONE ? "EOF" : why->text);
    done(d);
}
