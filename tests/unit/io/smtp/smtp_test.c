/* Tests the decisions about an email delivery. The choice of a mechanism was observed in
 * Alertmanager, and the line endings follow RFC 5321. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/smtp/smtp.h"

static void first_mechanism_with_credentials_is_chosen(void **state)
{
    (void)state;
    static const struct {
        const char *offered, *password, *secret;
        enum smtp_auth want;
        const char *error;
    } rows[] = {
        { .offered = "PLAIN LOGIN CRAM-MD5",
          .password = "p",
          .secret = "s",
          .want = SMTP_AUTH_PLAIN,
          .error = "" },
        { .offered = "X LOGIN PLAIN",
          .password = "p",
          .secret = "s",
          .want = SMTP_AUTH_LOGIN,
          .error = "" },
        { .offered = "CRAM-MD5 PLAIN",
          .password = "p",
          .secret = "s",
          .want = SMTP_AUTH_CRAM_MD5,
          .error = "" },
        { .offered = "CRAM-MD5 LOGIN",
          .password = "p",
          .secret = "",
          .want = SMTP_AUTH_LOGIN,
          .error = "" },
        { .offered = "PLAIN CRAM-MD5",
          .password = "",
          .secret = "s",
          .want = SMTP_AUTH_CRAM_MD5,
          .error = "" },
        { .offered = "CRAM-MD5 LOGIN plain",
          .password = "",
          .secret = "",
          .want = SMTP_AUTH_NONE,
          .error = "find auth mechanism: missing secret for CRAM-MD5 auth mechanism\n"
                   "missing password for LOGIN auth mechanism\nunknown auth mechanism: plain" },
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct smtp_job job = { .require_tls = true,
                                      .auth_password = str_c(rows[i].password),
                                      .auth_secret = str_c(rows[i].secret) };
        struct err err = { 0 };
        assert_int_equal(smtp_choose_auth(&job, str_c(rows[i].offered), &err), rows[i].want);
        assert_string_equal(err.text, rows[i].error);
    }
}

static void unreadable_credential_matters_only_if_needed(void **state)
{
    (void)state;
    const struct smtp_job job = { .auth_password = STR("p"),
                                  .auth_secret_error = STR("could not read s") };
    struct err err = { 0 };
    assert_int_equal(smtp_choose_auth(&job, STR("CRAM-MD5 LOGIN"), &err), SMTP_AUTH_LOGIN);
    assert_int_equal(smtp_choose_auth(&job, STR("CRAM-MD5"), &err), SMTP_AUTH_NONE);
    assert_string_equal(err.text, "find auth mechanism: could not read s");
}

static void plain_needs_tls_or_a_local_server(void **state)
{
    (void)state;
    struct smtp_job job = { .host = STR("mail.test"), .auth_password = STR("p") };
    struct err err = { 0 };
    assert_int_equal(smtp_choose_auth(&job, STR("PLAIN LOGIN"), &err), SMTP_AUTH_NONE);
    assert_string_equal(err.text, "PLAIN auth: unencrypted connection");

    job.implicit_tls = true;
    assert_int_equal(smtp_choose_auth(&job, STR("PLAIN"), &err), SMTP_AUTH_PLAIN);
    job.implicit_tls = false;
    job.host = STR("::1");
    assert_int_equal(smtp_choose_auth(&job, STR("PLAIN"), &err), SMTP_AUTH_PLAIN);
}

/* A CR, LF or NUL in the EHLO name, the sender or a recipient makes the envelope invalid. */
static void envelope_cannot_inject_commands(void **state)
{
    (void)state;
    struct str to[] = { STR("a@x"), STR("b@x") };
    struct smtp_job job = { .hello = STR("me"), .from = STR("f@x"), .to = to, .to_count = 2 };
    struct str *fields[] = { &job.hello, &job.from, &to[1] };
    const struct str bad[] = { STR("a\rRSET"), STR("a\nRSET"), STR("a\0b") };
    struct err err = { 0 };
    assert_true(smtp_check_envelope(&job, &err));

    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        for (size_t k = 0; k < ARRAY_LEN(bad); k++) {
            *fields[i] = bad[k];
            assert_false(smtp_check_envelope(&job, &err));
        }
        *fields[i] = STR("ok");
    }

    /* An envelope without recipients is also invalid. */
    job.to_count = 0;
    assert_false(smtp_check_envelope(&job, &err));
}

/* A bare LF and a missing final line ending become CRLF, and a leading dot is doubled. */
static void every_message_line_ends_with_crlf(void **state)
{
    (void)state;
    struct buf b = { 0 };
    smtp_write_message(&b, STR("a\r\n\n.\nb"));
    assert_string_equal(b.p, "a\r\n\r\n..\r\nb\r\n");
    buf_reset(&b);
    smtp_write_message(&b, STR("a\r\n"));
    assert_string_equal(b.p, "a\r\n");
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_mechanism_with_credentials_is_chosen),
        cmocka_unit_test(unreadable_credential_matters_only_if_needed),
        cmocka_unit_test(plain_needs_tls_or_a_local_server),
        cmocka_unit_test(envelope_cannot_inject_commands),
        cmocka_unit_test(every_message_line_ends_with_crlf),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
