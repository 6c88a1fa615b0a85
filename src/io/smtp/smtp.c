/* The SMTP client of Alertmanager's email receiver: Go's net/smtp with its own LOGIN.
 *
 *   CONNECT > GREETING > EHLO (> HELO) > [STARTTLS > HANDSHAKE > EHLO_TLS] > [AUTH] > MAIL > RCPT.. > DATA > BODY > QUIT > DONE
 *
 * E1  The result is set once, on the way into QUIT (or DONE); what happens to QUIT changes nothing.
 * E2  What the server sent in clear text after its 220 to STARTTLS is thrown away: it would be taken for its word.
 * E3  Commands are built from texts without CR and LF only. */
#include "io/smtp/smtp.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/utf8.h"

#include <stdio.h>
#include <string.h>

/* What a failure in a state is called. */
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
    /* with Go's %T, which Alertmanager prints */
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

/* ---- Ends ---- */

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
    ASSERT(prefix != NULL); /* E1 */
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

static bool clean(struct str s)
{
    return str_find_byte(s, '\r') == STR_NPOS && str_find_byte(s, '\n') == STR_NPOS;
}

/* VERB<text>TAIL; it fails if the text could break out of its line. */
static void command(struct smtp_dialogue *d, enum smtp_state next, const char *verb,
                    struct str text, const char *tail)
{
    d->state = next;
    if (clean(text))
        buf_printf(&d->out, "%s%.*s%s\r\n", verb, STR_ARG(text), tail);
    else
        fail(d, "smtp: A line must not contain CR or LF");
}

static void say_hello(struct smtp_dialogue *d, enum smtp_state next)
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

/* Line ends become CRLF, a dot at the start of a line is doubled, and a dot alone ends it. */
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

/* The first mechanism of the server's list that we have what it takes for; reasons against the others in `why`. */
static enum smtp_auth choose(const struct smtp_dialogue *d, struct buf *why)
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
    d->auth = choose(d, &why);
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

static void answer_cram(struct smtp_dialogue *d, struct str challenge)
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

static void answer_challenge(struct smtp_dialogue *d)
{
    struct buf challenge = { 0 };
    struct str text = buf_view(&d->reply);
    while (str_ends(text, STR("="))) /* any padding will do */
        text.n--;
    if (!clean(text) || !base64_decode(text, BASE64_STD_RAW, &challenge))
        abort_auth(d, "illegal base64 data in challenge");
    else if (d->auth == SMTP_AUTH_CRAM_MD5)
        answer_cram(d, buf_view(&challenge));
    else if (d->auth == SMTP_AUTH_LOGIN && str_eq_nocase(buf_view(&challenge), STR("username:")))
        send_base64(d, d->job->auth_username);
    else if (d->auth == SMTP_AUTH_LOGIN && str_eq_nocase(buf_view(&challenge), STR("password:")))
        send_base64(d, d->job->auth_password);
    else
        abort_auth(d, "unexpected server challenge");
    buf_deinit(&challenge);
}

/* ---- Replies ---- */

/* The extension lines of an EHLO answer; names are compared as they come, in upper case, as Go does. */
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

/* An answer that was not what the command wanted: "535 5.7.8 bad credentials". */
static void refused(struct smtp_dialogue *d)
{
    char text[ERR_TEXT_MAX];
    snprintf(text, sizeof text, "%03d %.*s", d->reply_code, STR_ARG(buf_view(&d->reply)));
    (d->state == SMTP_AUTH ? abort_auth : fail)(d, text);
}

static void greeted(struct smtp_dialogue *d)
{
    say_hello(d, SMTP_EHLO);
}

static void extended(struct smtp_dialogue *d)
{
    read_extensions(d);
    after_hello(d);
}

static void shake_hands(struct smtp_dialogue *d)
{
    d->state = SMTP_HANDSHAKE;
    d->want = SMTP_WANT_TLS;
}

static void delivered(struct smtp_dialogue *d)
{
    d->result = (struct smtp_result){ .delivered = true };
    quit(d);
}

static const struct {
    enum smtp_state state;
    int lowest, highest; /* code */
    void (*go_on)(struct smtp_dialogue *d);
} replies[] = {
    { SMTP_GREETING, 220, 220, greeted },
    { SMTP_EHLO, 250, 250, extended },
    { SMTP_HELO, 250, 250, after_hello },
    { SMTP_STARTTLS, 220, 220, shake_hands },
    { SMTP_EHLO_TLS, 250, 250, extended },
    { SMTP_AUTH, 334, 334, answer_challenge },
    { SMTP_AUTH, 235, 235, start_mail },
    { SMTP_AUTH_ABORT, 0, 999, quit },
    { SMTP_MAIL, 250, 250, next_recipient },
    { SMTP_RCPT, 250, 259, next_recipient },
    { SMTP_DATA, 354, 354, send_message },
    { SMTP_BODY, 250, 250, delivered },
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
        say_hello(d, SMTP_HELO);
    else if (d->state != SMTP_CONNECT)
        refused(d);
}

static void bad_line(struct smtp_dialogue *d, const char *what)
{
    struct buf b = { 0 };
    buf_c(&b, what);
    go_quote(&b, str_sub(buf_view(&d->line), 0, 200));
    if (d->state != SMTP_QUIT && d->state != SMTP_AUTH_ABORT) /* there the result stands already */
        fail(d, b.p);
    buf_deinit(&b);
    done(d); /* nothing more can be said to this server */
}

/* The code of "250-text", "250 text" and "250"; -1 and *why if the line is none of them. */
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

/* One line, without its end. "250-text" goes on, "250 text" (or "250") is the last. Between them a line without that code is
 * text, as in RFC 959 and in Go: banners have such. */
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
    say_hello(d, SMTP_EHLO_TLS);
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
