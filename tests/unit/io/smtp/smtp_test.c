/* Tests the SMTP state machine with scripted server replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/smtp/smtp.h"

static const struct str recipients[] = { STR_INIT("b@y"), STR_INIT("c@z") };

static struct smtp_job job(void)
{
    return (struct smtp_job){ .host = STR("mail.test"),
                              .port = STR("25"),
                              .hello = STR("me"),
                              .from = STR("a@x"),
                              .to = recipients,
                              .to_count = 2,
                              .message = STR("Subject: hi\r\n\r\nbody\r\n") };
}

/* Runs a script of server lines, expected client lines (prefixed with "> "), "TLS" for the
 * handshake and "EOF". The result is in d. */
static void play(struct smtp_dialogue *d, const struct smtp_job *j, bool tls, const char *script)
{
    struct str rest = str_c(script), line;
    smtp_dialogue_init(d, j);
    smtp_dialogue_start(d, tls);
    while (str_split(&rest, '\n', &line)) {
        if (str_starts(line, STR("> "))) {
            struct buf want = { 0 };
            buf_str(&want, str_from(line, 2));
            buf_c(&want, "\r\n");
            struct str got = str_sub(buf_view(&d->out), 0, want.n);
            if (!str_eq(got, buf_view(&want)))
                fail_msg("client said \"%.*s\", not \"%.*s\"", STR_ARG(buf_view(&d->out)),
                         STR_ARG(line));
            buf_erase_front(&d->out, want.n);
            buf_deinit(&want);
            continue;
        }
        if (d->out.n)
            fail_msg("client said \"%.*s\" before \"%.*s\"", STR_ARG(buf_view(&d->out)),
                     STR_ARG(line));
        if (str_eq(line, STR("TLS"))) {
            assert_int_equal(d->want, SMTP_WANT_TLS);
            smtp_dialogue_tls_done(d);
        } else if (str_eq(line, STR("EOF"))) {
            struct err none = { 0 };
            smtp_dialogue_broken(d, &none);
        } else if (line.n) {
            assert_int_equal(d->want, SMTP_WANT_READ);
            for (size_t i = 0; i < line.n; i++)
                smtp_dialogue_feed(d, str_sub(line, i, 1)); /* byte by byte */
            smtp_dialogue_feed(d, STR("\r\n"));
        }
    }
    assert_int_equal(d->want, SMTP_WANT_CLOSE);
}

#define MAIL                                                                                       \
    "> MAIL FROM:<a@x>\n250 ok\n> RCPT TO:<b@y>\n250 ok\n> RCPT TO:<c@z>\n251 forwarded\n> "       \
    "DATA\n354 go\n"
#define BODY "> Subject: hi\n> \n> body\n> .\n"

static void plain_smtp_delivery_succeeds(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    play(&d, &j, false,
         "220 hello\n> EHLO me\n250 mail.test\n" MAIL BODY "250 queued\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false,
         "220 hello\n> EHLO me\n250 mail.test\n" MAIL BODY "250 queued\n> QUIT\nEOF");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    j.hello = STR_EMPTY;
    play(&d, &j, false,
         "220-hello\n220 there\n> EHLO localhost\n250-mail.test\n250-SMTPUTF8\n250 8BITMIME\n"
         "> MAIL FROM:<a@x> BODY=8BITMIME SMTPUTF8\n550 no\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "send MAIL command: 550 no");
    assert_true(d.result.retry);
    smtp_dialogue_deinit(&d);
}

static void rejected_ehlo_falls_back_to_helo(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    j.auth_username = STR("u");
    play(&d, &j, false,
         "220 hi\n> EHLO me\n502 what\n> HELO me\n250 ok\n" MAIL BODY "250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false, "220 hi\n> EHLO me\n502 what\n> HELO me\n550 go away\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "send EHLO command: 550 go away");
    smtp_dialogue_deinit(&d);
}

static void starttls_is_used_only_when_required(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    j.require_tls = true;
    play(&d, &j, false,
         "220 hi\n> EHLO me\n250-m\n250-AUTH PLAIN\n250 STARTTLS\n> STARTTLS\n220 go\nTLS\n> EHLO "
         "me\n250 m\n" MAIL BODY "250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false, "220 hi\n> EHLO me\n250 m\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "'require_tls' is true (default) but \"mail.test:25\" "
                                           "does not advertise the STARTTLS extension");
    assert_true(d.result.retry);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false,
         "220 hi\n> EHLO me\n250-m\n250 STARTTLS\n> STARTTLS\n454 later\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "send STARTTLS command: 454 later");
    smtp_dialogue_deinit(&d);
    j.implicit_tls = true;
    play(&d, &j, true, "220 hi\n> EHLO me\n250 m\n" MAIL BODY "250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    j.require_tls = j.implicit_tls = false;
    play(&d, &j, false,
         "220 hi\n> EHLO me\n250-m\n250 STARTTLS\n" MAIL BODY "250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
}

static void plaintext_after_starttls_reply_is_discarded(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    j.require_tls = true;
    smtp_dialogue_init(&d, &j);
    smtp_dialogue_start(&d, false);
    smtp_dialogue_feed(
        &d, STR("220 hi\r\n250-m\r\n250 STARTTLS\r\n220 go\r\n250-evil\r\n250 AUTH PLAIN\r\n25"));
    assert_int_equal(d.want, SMTP_WANT_TLS);
    buf_reset(&d.out);
    smtp_dialogue_tls_done(&d);
    smtp_dialogue_feed(&d, STR("250 m\r\n"));
    assert_int_equal(d.state, SMTP_MAIL);
    assert_false(d.offers_auth);
    smtp_dialogue_deinit(&d);
}

static void smtp_auth_mechanisms_are_tried_in_the_servers_order(void **state)
{
    (void)state;
    static const struct {
        const char *mechanisms, *script;
        struct str password, secret, password_error;
        bool tls;
        const char *want; /* NULL: delivered */
    } cases[] = {
        { "PLAIN LOGIN CRAM-MD5", "> AUTH PLAIN aWQAdQBw\n235 ok\n", STR_INIT("p"), STR_INIT("s"),
          STR_INIT(""), true, NULL },
        { "LOGIN PLAIN",
          "> AUTH LOGIN\n334 VXNlcm5hbWU6\n> dQ==\n334 UGFzc3dvcmQ6\n> cA==\n235 ok\n",
          STR_INIT("p"), STR_INIT(""), STR_INIT(""), false, NULL },
        { "CRAM-MD5 PLAIN",
          "> AUTH CRAM-MD5\n334 PDE4OTYuNjk3MTcwOTUyQHBvc3RvZmZpY2UucmVzdG9uLm1jaS5uZXQ+\n"
          "> dSA1YTNhMTEwYTczNTg1MWYyOGRjMTc5MGJhZTg2NTBlOQ==\n235 ok\n",
          STR_INIT("p"), STR_INIT("s"), STR_INIT(""), false, NULL },
        { "CRAM-MD5 LOGIN",
          "> AUTH LOGIN\n334 dXNlcm5hbWU6\n> dQ==\n334 cGFzc3dvcmQ6\n> cA==\n235 ok\n",
          STR_INIT("p"), STR_INIT(""), STR_INIT(""), false, NULL },
        { "CRAM-MD5 PLAIN LOGIN X plain", "> QUIT\n221 bye", STR_INIT(""), STR_INIT(""),
          STR_INIT(""), true,
          "find auth mechanism: missing secret for CRAM-MD5 auth mechanism\nmissing password for "
          "PLAIN auth mechanism\n"
          "missing password for LOGIN auth mechanism\nunknown auth mechanism: X\nunknown auth "
          "mechanism: plain" },
        { "PLAIN", "> QUIT\n221 bye", STR_INIT(""), STR_INIT(""),
          STR_INIT("could not read f: open f: no such file or directory"), true,
          "find auth mechanism: could not read f: open f: no such file or directory" },
        { "PLAIN", "> QUIT\n221 bye", STR_INIT("p"), STR_INIT(""), STR_INIT(""), false,
          "*smtp.plainAuth auth: unencrypted connection" },
        { "LOGIN", "> AUTH LOGIN\n535 5.7.8 bad\n> *\n501 ok\n> QUIT\n221 bye", STR_INIT("p"),
          STR_INIT(""), STR_INIT(""), true, "*email.loginAuth auth: 535 5.7.8 bad" },
        { "LOGIN", "> AUTH LOGIN\n334 Zm9v\n> *\n501 ok\n> QUIT\n221 bye", STR_INIT("p"),
          STR_INIT(""), STR_INIT(""), true, "*email.loginAuth auth: unexpected server challenge" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        struct buf script = { 0 };
        j.auth_username = STR("u");
        j.auth_identity = STR("id");
        j.auth_password = cases[i].password;
        j.auth_secret = cases[i].secret;
        j.auth_password_error = cases[i].password_error;
        buf_printf(&script, "220 hi\n> EHLO me\n250-m\n250 AUTH %s\n%s", cases[i].mechanisms,
                   cases[i].script);
        if (!cases[i].want)
            buf_c(&script, MAIL BODY "250 ok\n> QUIT\n221 bye");
        play(&d, &j, cases[i].tls, script.p);
        if (cases[i].want)
            assert_string_equal(d.result.err.text, cases[i].want);
        else
            assert_true(d.result.delivered);
        buf_deinit(&script);
        smtp_dialogue_deinit(&d);
    }
}

static void smtp_plain_auth_without_tls_requires_localhost(void **state)
{
    (void)state;
    static const char *const local[] = { "localhost", "127.0.0.1", "::1" };
    for (size_t i = 0; i < ARRAY_LEN(local); i++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        j.host = str_c(local[i]);
        j.auth_username = j.auth_password = STR("u");
        play(&d, &j, false,
             "220 hi\n> EHLO me\n250-m\n250 AUTH PLAIN\n> AUTH PLAIN AHUAdQ==\n235 ok\n" MAIL BODY
             "250 ok\n> QUIT\n221 bye");
        assert_true(d.result.delivered);
        smtp_dialogue_deinit(&d);
    }
}

static void smtp_failures_name_their_step(void **state)
{
    (void)state;
    static const struct {
        const char *script, *want;
    } cases[] = {
        { "554 no\n> QUIT\n221 bye", "create SMTP client: 554 no" },
        { "EOF", "create SMTP client: EOF" },
        { "220 hi\n> EHLO me\nEOF", "send EHLO command: EOF" },
        { "220 hi\n> EHLO me\n250 m\n> MAIL FROM:<a@x>\n250 ok\n> RCPT TO:<b@y>\n550 who?\n> "
          "QUIT\n221 bye",
          "send RCPT command: 550 who?" },
        { "220 hi\n> EHLO me\n250 m\n> MAIL FROM:<a@x>\n250 ok\n> RCPT TO:<b@y>\n250 ok\n> RCPT "
          "TO:<c@z>\n250 ok\n> DATA\n"
          "550-not\n550 today\n> QUIT\n221 bye",
          "send DATA command: 550 not\ntoday" },
        { "220 hi\n> EHLO me\n250 m\n" MAIL BODY "552 too big\n> QUIT\n221 bye",
          "delivery failure: 552 too big" },
        { "220 hi\n> EHLO me\n250 m\n" MAIL BODY "EOF", "delivery failure: EOF" },
        { "22", "create SMTP client: short response: \"22\"" },
        { "hello world", "create SMTP client: invalid response: \"hello world\"" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        play(&d, &j, false, cases[i].script);
        assert_false(d.result.delivered);
        assert_true(d.result.retry);
        assert_string_equal(d.result.err.text, cases[i].want);
        smtp_dialogue_deinit(&d);
    }
}

static bool render(void *arg, struct smtp_job *j, struct err *err)
{
    if (!arg)
        return err_set(err, ERR_INVALID, "execute 'from' template: oops");
    j->from = STR("late@x");
    j->to_count = 1;
    j->message = STR(".dot\n..two\nlast");
    return true;
}

static void smtp_message_is_rendered_after_auth_and_dot_stuffed(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    j.render = render;
    j.render_arg = &j;
    play(&d, &j, false,
         "220 hi\n> EHLO me\n250 m\n> MAIL FROM:<late@x>\n250 ok\n> RCPT TO:<b@y>\n250 ok\n> "
         "DATA\n354 go\n"
         "> ..dot\n> ...two\n> last\n> .\n250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    j.render_arg = NULL;
    play(&d, &j, false, "220 hi\n> EHLO me\n250 m\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "execute 'from' template: oops");
    assert_false(d.result.retry);
    smtp_dialogue_deinit(&d);
}

static void smtp_address_with_line_break_is_rejected(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    j.from = STR("a@x>\r\nRCPT TO:<evil@x");
    play(&d, &j, false, "220 hi\n> EHLO me\n250 m\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text,
                        "send MAIL command: smtp: A line must not contain CR or LF");
    smtp_dialogue_deinit(&d);
}

static void oversized_smtp_reply_ends_dialogue(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    struct buf b = { 0 };
    smtp_dialogue_init(&d, &j);
    smtp_dialogue_start(&d, false);
    buf_fill(&b, 'x', SMTP_LINE_BYTES_MAX + 10);
    buf_byte(&b, '\n');
    smtp_dialogue_feed(&d, buf_view(&b));
    assert_int_equal(d.want, SMTP_WANT_CLOSE);
    smtp_dialogue_deinit(&d);
    smtp_dialogue_init(&d, &j);
    smtp_dialogue_start(&d, false);
    for (int i = 0; i <= SMTP_REPLY_LINES_MAX; i++)
        smtp_dialogue_feed(&d, STR("220-again\r\n"));
    assert_int_equal(d.want, SMTP_WANT_CLOSE);
    smtp_dialogue_deinit(&d);
    buf_deinit(&b);
}

static void multiline_smtp_reply_ends_at_line_with_its_own_code(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    play(&d, &j, false,
         "220-hi\nfor members only\n42\n220 go on\n> EHLO me\n250-m\n220 odd\n250 ok\n" MAIL BODY
         "250 ok\n> QUIT\n221 bye");
    assert_true(d.result.delivered);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false, "554-no\nreally\n554 not\n> QUIT\n221 bye");
    assert_string_equal(d.result.err.text, "create SMTP client: 554 no\nreally\nnot");
    smtp_dialogue_deinit(&d);
}

static void invalid_smtp_reply_to_quit_keeps_result(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    play(&d, &j, false, "220 hi\n> EHLO me\n250 m\n" MAIL BODY "250 queued\n> QUIT\nbye");
    assert_true(d.result.delivered);
    assert_false(d.result.retry);
    smtp_dialogue_deinit(&d);
    play(&d, &j, false, "554 no\n> QUIT\nbye");
    assert_string_equal(d.result.err.text, "create SMTP client: 554 no");
    smtp_dialogue_deinit(&d);
}

static void smtp_lines_and_replies_are_accepted_up_to_limits(void **state)
{
    (void)state;
    for (size_t over = 0; over < 2; over++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        struct buf script = { 0 };
        buf_c(&script, "220 ");
        buf_fill(&script, 'x', SMTP_LINE_BYTES_MAX - strlen("220 \r") + over);
        buf_c(&script, over ? "" : "\n> EHLO me\nEOF");
        play(&d, &j, false, script.p);
        buf_truncate(&script, 200);
        if (over)
            assert_memory_equal(d.result.err.text, "create SMTP client: response line too long: \"",
                                45);
        assert_string_equal(over ? d.result.err.text + 45 + script.n : d.result.err.text,
                            over ? "\"" : "send EHLO command: EOF");
        smtp_dialogue_deinit(&d);

        buf_reset(&script);
        for (size_t i = 1; i < SMTP_REPLY_LINES_MAX + over; i++)
            buf_c(&script, "220-\n");
        buf_c(&script, over ? "220\n> QUIT" : "220\n> EHLO me\nEOF");
        play(&d, &j, false, script.p);
        assert_string_equal(d.result.err.text,
                            over ? "create SMTP client: unexpected response: \"220\""
                                 : "send EHLO command: EOF");
        assert_int_equal(d.out.n, 0);
        smtp_dialogue_deinit(&d);
        buf_deinit(&script);
    }
}

static void first_smtp_failure_is_final(void **state)
{
    (void)state;
#define OFFERS(what) "220 hi\n> EHLO me\n250-m\n250 AUTH " what "\n"
    static const char *const cases[][2] = {
        { "x20", "create SMTP client: invalid response code: \"x20\"" },
        { "22x ", "create SMTP client: invalid response code: \"22x \"" },
        { "220x", "create SMTP client: invalid response: \"220x\"" },
        { "042\n> QUIT\nEOF\nEOF", "create SMTP client: 042 " },
        { "000 a\n> QUIT\n221", "create SMTP client: 000 a" },
        { OFFERS("LOGIN") "> AUTH LOGIN\n334 !\n> *\nEOF",
          "*email.loginAuth auth: illegal base64 data in challenge" },
        { OFFERS("LOGIN") "> AUTH LOGIN\n334-VXNl\n334 cm5hbWU6\n> *\n?",
          "*email.loginAuth auth: illegal base64 data in challenge" },
        { OFFERS("LOGIN") "> AUTH LOGIN\n334 eA===\n> *\nEOF",
          "*email.loginAuth auth: unexpected server challenge" },
        { OFFERS("PLAIN") "> AUTH PLAIN AHUAcA==\n334 VXNlcm5hbWU6\n> *\nEOF",
          "*smtp.plainAuth auth: unexpected server challenge" },
        { OFFERS("PLAIN") "> AUTH PLAIN AHUAcA==\n334 UGFzc3dvcmQ6\n> *\nEOF",
          "*smtp.plainAuth auth: unexpected server challenge" },
        { OFFERS("X CRAM-MD5") "> QUIT\nEOF",
          "find auth mechanism: unknown auth mechanism: X\nunreadable" },
        { "220 hi\n> EHLO me\n250-m\n250-AUTH PLAIN\n250 AUTH Y\n> QUIT\nEOF",
          "find auth mechanism: unknown auth mechanism: Y" },
        { "220 hi\n> EHLO me\n250 AUTH PLAIN\n> MAIL FROM:<a@x>\nEOF",
          "send MAIL command: EOF" }, /* that is its name */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        j.auth_username = STR("u");
        j.auth_password = j.auth_secret = STR("p");
        j.auth_secret_error = STR("unreadable");
        play(&d, &j, true, cases[i][0]);
        assert_string_equal(d.result.err.text, cases[i][1]);
        assert_int_equal(d.state, SMTP_DONE);
        smtp_dialogue_deinit(&d);
    }
}

static void starttls_resets_extensions_and_auth_needs_username(void **state)
{
    (void)state;
    struct smtp_dialogue d;
    struct smtp_job j = job();
    play(&d, &j, false, "220 hi\n> EHLO me\n250-m\n250 AUTH PLAIN\n> MAIL FROM:<a@x>\nEOF");
    smtp_dialogue_deinit(&d);
    j.require_tls = true;
    j.auth_username = j.auth_password = STR("u");
    play(&d, &j, false,
         "220 hi\n> EHLO me\n250-m\n250-8BITMIME\n250-AUTH LOGIN\n250 STARTTLS\n> STARTTLS\n220 "
         "go\nTLS\n> EHLO me\n250 m\n"
         "> MAIL FROM:<a@x>\nEOF");
    smtp_dialogue_deinit(&d);
}

static void smtp_message_line_endings_become_crlf(void **state)
{
    (void)state;
    static const char *const cases[][2] = { { "", ".\r\n" },
                                            { "\na.\r\n\n", "\r\na.\r\n\r\n.\r\n" },
                                            { "a\n", "a\r\n.\r\n" } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        j.message = str_c(cases[i][0]);
        smtp_dialogue_init(&d, &j);
        smtp_dialogue_start(&d, false);
        smtp_dialogue_feed(&d, STR("220\n250\n250\n250\n259\n")); /* a server may lack them, too */
        buf_reset(&d.out);
        smtp_dialogue_feed(&d, STR("354\n"));
        assert_string_equal(d.out.p, cases[i][1]);
        smtp_dialogue_deinit(&d);
    }
}

static void smtp_connection_error_mentions_implicit_tls(void **state)
{
    (void)state;
    for (int implicit = 0; implicit < 2; implicit++) {
        struct smtp_dialogue d;
        struct smtp_job j = job();
        j.implicit_tls = implicit;
        smtp_dialogue_init(&d, &j);
        smtp_dialogue_broken(&d, &(struct err){ .code = ERR_IO, .text = "refused" });
        assert_string_equal(d.result.err.text, implicit
                                                   ? "establish TLS connection to server: refused"
                                                   : "establish connection to server: refused");
        smtp_dialogue_deinit(&d);
        play(&d, &j, implicit, "EOF");
        assert_string_equal(d.result.err.text, "create SMTP client: EOF");
        smtp_dialogue_deinit(&d);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plain_smtp_delivery_succeeds),
        cmocka_unit_test(rejected_ehlo_falls_back_to_helo),
        cmocka_unit_test(starttls_is_used_only_when_required),
        cmocka_unit_test(plaintext_after_starttls_reply_is_discarded),
        cmocka_unit_test(smtp_auth_mechanisms_are_tried_in_the_servers_order),
        cmocka_unit_test(smtp_plain_auth_without_tls_requires_localhost),
        cmocka_unit_test(smtp_failures_name_their_step),
        cmocka_unit_test(smtp_message_is_rendered_after_auth_and_dot_stuffed),
        cmocka_unit_test(smtp_address_with_line_break_is_rejected),
        cmocka_unit_test(oversized_smtp_reply_ends_dialogue),
        cmocka_unit_test(invalid_smtp_reply_to_quit_keeps_result),
        cmocka_unit_test(multiline_smtp_reply_ends_at_line_with_its_own_code),
        cmocka_unit_test(smtp_lines_and_replies_are_accepted_up_to_limits),
        cmocka_unit_test(first_smtp_failure_is_final),
        cmocka_unit_test(starttls_resets_extensions_and_auth_needs_username),
        cmocka_unit_test(smtp_message_line_endings_become_crlf),
        cmocka_unit_test(smtp_connection_error_mentions_implicit_tls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
