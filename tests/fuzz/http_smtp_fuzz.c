/* Fuzzes the handling of an SMTP server's EHLO lines, and of message texts. The first byte selects
 * the credentials. A mechanism is chosen only with its credential, and a message has no bare LF. */
#include "io/smtp/smtp.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    const struct str text = str_of((const char *)data + 1, size - 1);
    const struct smtp_job job = {
        .host = STR("mail.test"),
        .require_tls = data[0] & 1,
        .auth_password = data[0] & 4 ? STR("p") : STR_EMPTY,
        .auth_secret = data[0] & 8 ? STR("s") : STR_EMPTY,
    };

    for (struct str rest = text, line, mechanisms; str_split(&rest, '\n', &line);) {
        struct err err = { 0 };
        if (!smtp_parse_auth_line(line, &mechanisms))
            continue;
        enum smtp_auth auth = smtp_choose_auth(&job, mechanisms, &err);
        ASSERT((auth == SMTP_AUTH_NONE) == (err.code != ERR_NONE));
        ASSERT(auth != SMTP_AUTH_CRAM_MD5 || job.auth_secret.n > 0);
        ASSERT(auth != SMTP_AUTH_PLAIN || (job.auth_password.n > 0 && job.require_tls));
    }

    struct buf message = { 0 };
    smtp_write_message(&message, text);
    for (size_t i = 0; i < message.n; i++)
        ASSERT(message.p[i] != '\n' || (i > 0 && message.p[i - 1] == '\r'));
    buf_deinit(&message);
    return 0;
}
