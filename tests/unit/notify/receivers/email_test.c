/* Tests the messages and SMTP jobs that the email integration builds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/smtp/smtp.h"
#include "notify/receivers/email_message.h"
#include "unit/notify/receivers/fixture.h"

static void non_ascii_email_headers_become_encoded_words(void **state)
{
    (void)state;
    struct buf out = { 0 };
    email_write_word(&out, STR("plain [x]"));

    assert_str(buf_view(&out), "plain [x]");

    buf_reset(&out);
    email_write_word(&out, STR("[firing] žluť=_?"));

    assert_str(buf_view(&out), "=?utf-8?q?[firing]_=C5=BElu=C5=A5=3D=5F=3F?=");

    /* An encoded word (RFC 2047) has at most 75 bytes, which is room for ten é. */
    buf_reset(&out);
    email_write_word(&out, STR("ééééééééééééééé"));

    assert_str(buf_view(&out), "=?utf-8?q?=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9="
                               "C3=A9?= =?utf-8?q?=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9?=");
    buf_deinit(&out);
}

/* "=", non-ASCII bytes and white space at the end of a line are escaped, and every line break
 * becomes CRLF. A long line gets a soft line break after 75 characters. */
static void email_bodies_are_quoted_printable(void **state)
{
    (void)state;
    struct buf out = { 0 };
    email_write_quoted(&out, STR("a=b é\nspace \ntab\t\r\nlone\rend "));

    assert_str(buf_view(&out), "a=3Db =C3=A9\r\nspace=20\r\ntab=09\r\nlone\r\nend=20");

    buf_reset(&out);
    email_write_quoted(&out, STR("01234567890123456789012345678901234567890123456789012345678901234"
                                 "56789012345678901234567890"));

    assert_str(buf_view(&out), "0123456789012345678901234567890123456789012345678901234567890123456"
                               "78901234=\r\n5678901234567890");
    buf_deinit(&out);
}

/* Starts an attempt, and returns its job before the message is rendered. */
static struct smtp_job start_email(const char *yaml)
{
    configure(RECEIVER_EMAIL, yaml);
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_non_null(request.smtp);
    return *request.smtp;
}

/* Port 465 implies TLS. The fixture supplies the sender, the date, and the host name "host" that
 * ends the Message-Id. Daily threading puts the date into the thread's ID. */
static void email_has_its_headers_and_mime_parts(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct smtp_job job = start_email("to: 'x <to@e>'\n"
                                      "smarthost: 'mail:465'\n"
                                      "require_tls: false\n"
                                      "text: t\n"
                                      "html: '<b>{{ \"&\" }}</b>'\n"
                                      "headers: {Subject: s}\n"
                                      "threading: {enabled: true, thread_by_date: daily}\n");

    assert_true(job.implicit_tls);
    assert_false(job.require_tls);
    assert_true(job.render(job.render_arg, &job, &err));
    assert_str(job.from, "am@example.org");
    assert_int_equal(job.to_count, 1);
    assert_str(job.to[0], "to@e");
    assert_contains(job.message, "Subject: s\r\n");
    assert_contains(job.message, "To: x <to@e>\r\n");
    assert_contains(job.message, "Date: Tue, 14 Nov 2023 22:15:00 +0000\r\n");
    assert_contains(job.message, "-2023-11-14@alertmanager>\r\nIn-Reply-To: <alert-");
    assert_contains(job.message, "@host>\r\n");
    assert_contains(job.message, "\r\n\r\n<b>&amp;</b>\r\n--");
    assert_true(str_ends(job.message, STR("--\r\n")));
}

static void email_that_fails_to_render_is_not_sent(void **state)
{
    (void)state;
    static const struct {
        const char *yaml, *error;
    } cases[] = {
        { .yaml = "to: '{{ .Nope }}'\n", .error = "execute 'to' template: template:" },
        { .yaml = "to: t@x\nfrom: '{{ .Nope }}'\n", .error = "execute 'from' template: template:" },
        { .yaml = "to: t@x\nfrom: 'a@b, c@d'\n",
          .error = "must be exactly one 'from' address (got: 2)" },
        { .yaml = "to: t@x\nfrom: 'a'\n",
          .error = "parse 'from' addresses: mail: expected '@' or '<' at the end" },
        { .yaml = "to: nobody\n",
          .error = "parse 'to' addresses: mail: expected '@' or '<' at the end" },
        { .yaml = "to: t@x\nheaders: {Subject: '{{ .Nope }}'}\n",
          .error = "execute \"Subject\" header template: template:" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        struct smtp_job job = start_email(cases[i].yaml);

        assert_false(job.render(job.render_arg, &job, &err));
        assert_starts(err_text(&err), cases[i].error);
    }
}

/* The simulated file /secret contains " from file \n". Only the password is trimmed. */
static void email_secrets_are_read_from_files_and_errors_reported(void **state)
{
    (void)state;
    struct smtp_job job = start_email("to: t@x\n"
                                      "auth_username: u\n"
                                      "auth_password_file: /secret\n"
                                      "auth_secret_file: /secret\n");

    assert_str(job.auth_password, "from file");
    assert_str(job.auth_secret, " from file \n");

    job = start_email("to: t@x\n"
                      "auth_username: u\n"
                      "auth_password_file: /none\n");
    assert_str(job.auth_password_error,
               "could not read /none: open /none: no such file or directory");
}

/* The SMTP client's smtp_retry flag, not the error text, decides whether a failure is retried. A
 * response without an error is a success. */
static void smtp_result_determines_retry(void **state)
{
    (void)state;
    start_email("to: t@x\n");

    for (int retry = 0; retry < 2; retry++) {
        struct send_response response = { .smtp_retry = retry };

        err_set(&response.err, ERR_IO, "send DATA command: 500 no");

        assert_int_equal(step(&response), retry ? SEND_RETRY : SEND_FAIL);
        assert_string_equal(failure.err.text, "send DATA command: 500 no");
    }

    struct send_response done = { .arrived = true };
    assert_int_equal(step(&done), SEND_DONE);
}

/* RFC 5322 allows 998 bytes in a line. Unfolding must restore all 300 words. */
static void email_header_lines_stay_within_length_limit(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct smtp_job job = start_email("to: t@x\n"
                                      "headers: {Subject: '{{ range 300 }}é {{ end }}', X-A: '{{ "
                                      "range 300 }}word {{ end }}end'}\n");

    assert_true(job.render(job.render_arg, &job, &err));

    struct buf unfolded = { 0 };

    for (struct str rest = job.message, line; rest.n > 0 && str_split(&rest, '\n', &line);) {
        assert_in_range(line.n, 1, 998 + strlen("\r"));

        buf_str(&unfolded, str_sub(line, 0, line.n - 1));
    }

    struct str words = str_from(buf_view(&unfolded),
                                str_find(buf_view(&unfolded), STR("X-A: ")) + strlen("X-A: "));
    assert_true(str_starts(str_from(words, 299 * strlen("word ")), STR("word end")));
    buf_deinit(&unfolded);
}

/* The message is sent with the part that did render, or else with the error. The attempt reports
 * the template error even though the server accepts the message. */
static void failing_email_mime_part_does_not_remove_the_other(void **state)
{
    (void)state;
    static const struct {
        const char *yaml, *body, *error;
    } cases[] = {
        { .yaml = "to: t@x\ntext: '{{ .Nope }}'\nhtml: good\n",
          .body = "\r\n\r\ngood\r\n--",
          .error = "execute text template" },
        { .yaml = "to: t@x\ntext: good\nhtml: '{{ .Nope }}'\n",
          .body = "\r\n\r\ngood\r\n--",
          .error = "execute html template" },
        { .yaml = "to: t@x\ntext: '{{ .Nope }}'\nhtml: '{{ .Nope }}'\n",
          .body = "\r\n\r\nexecute text template",
          .error = "execute text template" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        struct smtp_job job = start_email(cases[i].yaml);

        assert_true(job.render(job.render_arg, &job, &err));
        assert_contains(job.message, cases[i].body);
        assert_int_equal(respond(250, ""), SEND_FAIL);
        assert_true(str_starts(err_text(&failure.err), str_c(cases[i].error)));
    }
}

/* Renders the message, and returns the "boundary=..." parameter of its Content-Type. */
static struct str boundary_of(struct smtp_job job)
{
    assert_true(job.render(job.render_arg, &job, &failure.err));
    const struct str rest = str_from(job.message, str_find(job.message, STR("boundary=")));
    return str_sub(rest, 0, str_find_byte(rest, '\r'));
}

static void mime_boundary_differs_by_time_and_alert_group(void **state)
{
    (void)state;
    struct smtp_job job = start_email("to: t@x\n"
                                      "html: h\n");
    struct str first = boundary_of(job);

    assert_true(str_eq(boundary_of(job), first));

    attempt->now.ns++;
    assert_false(str_eq(boundary_of(job), first));

    attempt->now.ns--;
    notification->group_key = STR("other");

    assert_false(str_eq(boundary_of(job), first));
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(non_ascii_email_headers_become_encoded_words),
        TEST(email_bodies_are_quoted_printable),
        TEST(email_has_its_headers_and_mime_parts),
        TEST(email_that_fails_to_render_is_not_sent),
        TEST(email_secrets_are_read_from_files_and_errors_reported),
        TEST(smtp_result_determines_retry),
        TEST(email_header_lines_stay_within_length_limit),
        TEST(failing_email_mime_part_does_not_remove_the_other),
        TEST(mime_boundary_differs_by_time_and_alert_group),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
