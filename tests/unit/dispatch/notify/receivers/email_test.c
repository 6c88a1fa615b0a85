/* Tests the messages and SMTP jobs that the email integration builds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/notify/receivers/email_message.h"
#include "io/smtp/smtp.h"
#include "unit/dispatch/notify/receivers/drive.h"

static void non_ascii_email_headers_become_encoded_words(void **state)
{
    struct buf b = { 0 };
    (void)state;
    email_write_word(&b, STR("plain [x]"));
    assert_str(buf_view(&b), "plain [x]");
    buf_reset(&b);
    email_write_word(&b, STR("[firing] žluť=_?"));
    assert_str(buf_view(&b), "=?utf-8?q?[firing]_=C5=BElu=C5=A5=3D=5F=3F?=");
    buf_reset(&b);
    email_write_word(&b, STR("ééééééééééééééé"));
    assert_str(buf_view(&b), "=?utf-8?q?=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9=C3="
                             "A9?= =?utf-8?q?=C3=A9=C3=A9=C3=A9=C3=A9=C3=A9?=");
    buf_deinit(&b);
}

static void email_bodies_are_quoted_printable(void **state)
{
    struct buf b = { 0 };
    (void)state;
    email_write_quoted(&b, STR("a=b é\nspace \ntab\t\r\nlone\rend "));
    assert_str(buf_view(&b), "a=3Db =C3=A9\r\nspace=20\r\ntab=09\r\nlone\r\nend=20");
    buf_reset(&b);
    email_write_quoted(&b, STR("0123456789012345678901234567890123456789012345678901234567890123456"
                               "789012345678901234567890"));
    assert_str(buf_view(&b), "012345678901234567890123456789012345678901234567890123456789012345678"
                             "901234=\r\n5678901234567890");
    buf_deinit(&b);
}

static void begin_mail(struct drive *d, struct smtp_job *job, const char *yaml)
{
    drive_begin(d, RECEIVER_EMAIL, yaml, false);
    assert_int_equal(drive_start(d), SEND_REQUEST);
    assert_non_null(d->next.smtp);
    *job = *d->next.smtp;
}

static void email_has_its_headers_and_mime_parts(void **state)
{
    struct drive d;
    struct smtp_job job;
    struct err err = { 0 };
    (void)state;
    begin_mail(&d, &job,
               "to: 'x <to@e>'\nsmarthost: 'mail:465'\nrequire_tls: false\ntext: t\nhtml: '<b>{{ "
               "\"&\" }}</b>'\n"
               "headers: {Subject: s}\nthreading: {enabled: true, thread_by_date: daily}\n");
    assert_true(job.implicit_tls);
    assert_false(job.require_tls);
    assert_true(job.render(job.render_arg, &job, &err));
    assert_str(job.from, "am@example.org");
    assert_int_equal(job.to_count, 1);
    assert_str(job.to[0], "to@e");
    assert_true(str_contains(job.message, STR("Subject: s\r\n")));
    assert_true(str_contains(job.message, STR("To: x <to@e>\r\n")));
    assert_true(str_contains(job.message, STR("Date: Tue, 14 Nov 2023 22:15:00 +0000\r\n")));
    assert_true(
        str_contains(job.message, STR("-2023-11-14@alertmanager>\r\nIn-Reply-To: <alert-")));
    assert_true(str_contains(job.message, STR("@host>\r\n")));
    assert_true(str_contains(job.message, STR("\r\n\r\n<b>&amp;</b>\r\n--")));
    assert_true(str_ends(job.message, STR("--\r\n")));
    drive_end(&d);
}

static void email_that_fails_to_render_is_not_sent(void **state)
{
    static const struct {
        const char *yaml, *error;
    } rows[] = {
        { "to: '{{ .Nope }}'\n", "execute 'to' template: template:" },
        { "to: t@x\nfrom: '{{ .Nope }}'\n", "execute 'from' template: template:" },
        { "to: t@x\nfrom: 'a@b, c@d'\n", "must be exactly one 'from' address (got: 2)" },
        { "to: t@x\nfrom: 'a'\n", "parse 'from' addresses: mail: expected '@' or '<' at the end" },
        { "to: nobody\n", "parse 'to' addresses: mail: expected '@' or '<' at the end" },
        { "to: t@x\nheaders: {Subject: '{{ .Nope }}'}\n",
          "execute \"Subject\" header template: template:" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct drive d;
        struct smtp_job job;
        struct err err = { 0 };
        begin_mail(&d, &job, rows[i].yaml);
        assert_false(job.render(job.render_arg, &job, &err));
        if (!str_starts(err_text(&err), str_c(rows[i].error)))
            print_error("%s\n", err.text);
        assert_true(str_starts(err_text(&err), str_c(rows[i].error)));
        drive_end(&d);
    }
}

static void email_secrets_are_read_from_files_and_errors_reported(void **state)
{
    struct drive d;
    struct smtp_job job;
    (void)state;
    begin_mail(
        &d, &job,
        "to: t@x\nauth_username: u\nauth_password_file: /secret\nauth_secret_file: /secret\n");
    assert_str(job.auth_password, "from file");
    assert_str(job.auth_secret, " from file \n");
    drive_end(&d);
    begin_mail(&d, &job, "to: t@x\nauth_username: u\nauth_password_file: /none\n");
    assert_str(job.auth_password_error,
               "could not read /none: open /none: no such file or directory");
    drive_end(&d);
}

static void smtp_result_determines_retry(void **state)
{
    struct drive d;
    struct smtp_job job;
    (void)state;
    begin_mail(&d, &job, "to: t@x\n");
    for (int retry = 0; retry < 2; retry++) {
        struct send_response res = { .smtp_retry = retry };
        err_set(&res.err, ERR_IO, "send DATA command: 500 no");
        assert_int_equal(d.at.type->step(&d.at, &res, &d.next, &d.why),
                         retry ? SEND_RETRY : SEND_FAIL);
        assert_string_equal(d.why.err.text, "send DATA command: 500 no");
    }
    struct send_response done = { .arrived = true };
    assert_int_equal(d.at.type->step(&d.at, &done, &d.next, &d.why), SEND_DONE);
    drive_end(&d);
}

static void email_header_lines_stay_within_length_limit(void **state)
{
    struct drive d;
    struct smtp_job job;
    struct err err = { 0 };
    (void)state;
    begin_mail(&d, &job,
               "to: t@x\nheaders: {Subject: '{{ range 300 }}é {{ end }}', X-A: '{{ range 300 "
               "}}word {{ end }}end'}\n");
    assert_true(job.render(job.render_arg, &job, &err));
    struct buf unfolded = { 0 };
    for (struct str rest = job.message, line; rest.n > 0 && str_split(&rest, '\n', &line);) {
        assert_in_range(line.n, 1, 999);
        buf_str(&unfolded, str_sub(line, 0, line.n - 1));
    }
    struct str words =
        str_from(buf_view(&unfolded), str_find(buf_view(&unfolded), STR("X-A: ")) + 5);
    assert_true(str_starts(str_from(words, 299 * 5), STR("word end")));
    buf_deinit(&unfolded);
    drive_end(&d);
}

static void failing_email_mime_part_does_not_remove_the_other(void **state)
{
    static const struct {
        const char *yaml, *body, *error;
    } rows[] = {
        { "to: t@x\ntext: '{{ .Nope }}'\nhtml: good\n", "\r\n\r\ngood\r\n--",
          "execute text template" },
        { "to: t@x\ntext: good\nhtml: '{{ .Nope }}'\n", "\r\n\r\ngood\r\n--",
          "execute html template" },
        { "to: t@x\ntext: '{{ .Nope }}'\nhtml: '{{ .Nope }}'\n", "\r\n\r\nexecute text template",
          "execute text template" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct drive d;
        struct smtp_job job;
        struct err err = { 0 };
        begin_mail(&d, &job, rows[i].yaml);
        assert_true(job.render(job.render_arg, &job, &err));
        assert_true(str_contains(job.message, str_c(rows[i].body)));
        assert_int_equal(drive_respond(&d, 250, ""), SEND_FAIL);
        assert_true(str_starts(err_text(&d.why.err), str_c(rows[i].error)));
        drive_end(&d);
    }
}

static struct str boundary_of(struct drive *d, struct smtp_job job)
{
    assert_true(job.render(job.render_arg, &job, &d->why.err));
    return str_sub(str_from(job.message, str_find(job.message, STR("boundary="))), 0, 69);
}

static void mime_boundary_differs_by_time_and_alert_group(void **state)
{
    struct drive d;
    struct smtp_job job;
    (void)state;
    begin_mail(&d, &job, "to: t@x\nhtml: h\n");
    struct str first = boundary_of(&d, job);
    assert_true(str_eq(boundary_of(&d, job), first));
    d.at.now.ns++;
    assert_false(str_eq(boundary_of(&d, job), first));
    d.at.now.ns--;
    d.n->group_key = STR("other");
    assert_false(str_eq(boundary_of(&d, job), first));
    drive_end(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(non_ascii_email_headers_become_encoded_words),
        cmocka_unit_test(email_bodies_are_quoted_printable),
        cmocka_unit_test(email_has_its_headers_and_mime_parts),
        cmocka_unit_test(email_that_fails_to_render_is_not_sent),
        cmocka_unit_test(email_secrets_are_read_from_files_and_errors_reported),
        cmocka_unit_test(smtp_result_determines_retry),
        cmocka_unit_test(email_header_lines_stay_within_length_limit),
        cmocka_unit_test(failing_email_mime_part_does_not_remove_the_other),
        cmocka_unit_test(mime_boundary_differs_by_time_and_alert_group),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
