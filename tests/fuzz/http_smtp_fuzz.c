/* Fuzzes the handling of an SMTP server's replies, and of message texts. The first byte selects
 * the credentials. A mechanism is chosen only with its credential, and a message has no bare LF. */
#include "io/smtp/session.h"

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
        .to = &STR("t@x"),
        .to_count = 1,
        .auth_username = data[0] & 2 ? STR("u") : STR_EMPTY,
        .auth_password = data[0] & 4 ? STR("p") : STR_EMPTY,
        .auth_secret = data[0] & 8 ? STR("s") : STR_EMPTY,
    };

    struct smtp_session session = { .job = &job };
    struct buf sent = { 0 };
    for (struct str rest = text, line; str_split(&rest, '\n', &line);) {
        smtp_session_receive(&session, line, &sent);
        smtp_session_receive(&session, STR("\n"), &sent);
        if (session.state == SMTP_HANDSHAKE)
            smtp_session_secured(&session, &sent);

        /* Credentials and mail must wait for TLS if it is required. PLAIN must never be used
         * without TLS. */
        const bool sends_data = session.state >= SMTP_AUTH && session.state <= SMTP_MESSAGE;
        ASSERT(!sends_data || session.has_started_tls == job.require_tls);
        ASSERT(session.auth != SMTP_AUTH_CRAM_MD5 || job.auth_secret.n > 0);
        ASSERT(session.auth != SMTP_AUTH_PLAIN || (job.auth_password.n > 0 && job.require_tls));
    }
    smtp_session_closed(&session, ERR_CAUSE_CLOSED, STR("EOF"));
    ASSERT(session.result.delivered == (session.result.err.code == ERR_NONE));
    smtp_session_deinit(&session);
    buf_deinit(&sent);

    struct buf message = { 0 };
    smtp_write_message(&message, text);
    for (size_t i = 0; i < message.n; i++)
        ASSERT(message.p[i] != '\n' || (i > 0 && message.p[i - 1] == '\r'));
    buf_deinit(&message);
    return 0;
}
