/* An SMTP client state machine without I/O. io/smtp_client/smtp_client.c provides the connection.
 * The command order, the choice of authentication mechanism and the error texts match
 * Alertmanager's.
 *
 * libcurl is unsuitable because it ranks mechanisms itself, uses one password for all of them, and
 * needs the addresses before it connects, whereas they are rendered after authentication.
 *
 * Call smtp_dialogue_start() once connected (after the handshake for implicit TLS), and pass
 * received bytes to smtp_dialogue_feed(). After each call, send `out` and then perform the action
 * in `want`. The result is final when want is SMTP_WANT_CLOSE. All failures are retryable except
 * those from render().
 *
 * Replies are limited by SMTP_LINE_BYTES_MAX and SMTP_REPLY_LINES_MAX. A dialogue belongs to one
 * thread. */
#ifndef TOCSIN_IO_SMTP_SMTP_H
#define TOCSIN_IO_SMTP_SMTP_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"
#include "io/http/client_config.h"

#include <stdbool.h>
#include <stddef.h>

#define SMTP_LINE_BYTES_MAX  4096
#define SMTP_REPLY_LINES_MAX 256

struct smtp_job {          /* borrowed until the delivery is over */
    struct str host, port; /* of the smarthost */
    struct str hello;      /* "localhost" */
    bool implicit_tls;     /* TLS from the first byte */
    bool require_tls;      /* STARTTLS must be offered (unless implicit) */
    const struct http_tls_config *tls;
    struct str auth_username; /* empty: no authentication */
    struct str auth_identity;
    struct str auth_password; /* read from its file already */
    struct str auth_secret;
    struct str auth_password_error,
        auth_secret_error; /* "could not read <file>: …" if reading failed */
    struct str from;       /* the bare address: a@b */
    const struct str *to;  /* bare addresses */
    size_t to_count;

    /* The headers and body with CRLF line endings. The state machine performs dot-stuffing. */
    struct str message;

    /* An optional callback that fills in from, to and message in a copy of the job after
     * authentication. If it returns false, the delivery fails with err and is not retried. */
    bool (*render)(void *arg, struct smtp_job *job, struct err *err);
    void *render_arg;
};
struct smtp_result {
    bool delivered;
    bool retry; /* Another attempt might succeed. */
    struct err err;
};

enum smtp_want { SMTP_WANT_READ, SMTP_WANT_TLS, SMTP_WANT_CLOSE };
enum smtp_state {
    SMTP_CONNECT, /* no connection yet; with implicit TLS: the handshake too */
    SMTP_GREETING,
    SMTP_EHLO,
    SMTP_HELO, /* The server rejected EHLO. */
    SMTP_STARTTLS,
    SMTP_HANDSHAKE,
    SMTP_EHLO_TLS,
    SMTP_AUTH,
    SMTP_AUTH_ABORT,
    SMTP_MAIL,
    SMTP_RCPT,
    SMTP_DATA,
    SMTP_BODY, /* The message was sent, and the final reply is pending. */
    SMTP_QUIT, /* The result is final. */
    SMTP_DONE,
};
enum smtp_auth { SMTP_AUTH_NONE, SMTP_AUTH_CRAM_MD5, SMTP_AUTH_PLAIN, SMTP_AUTH_LOGIN };

struct smtp_dialogue {
    const struct smtp_job *job;
    struct smtp_job rendered; /* the job with what render() filled in */
    struct buf out;
    enum smtp_want want;
    struct smtp_result result; /* The result is final from SMTP_QUIT on. */

    /* The remaining fields are private. */
    enum smtp_state state;
    enum smtp_auth auth;
    bool tls, offers_starttls, offers_8bitmime, offers_smtputf8, offers_auth;
    struct buf line, reply, mechanisms;
    size_t reply_lines, to_at;
    int reply_code;
};
void smtp_dialogue_init(struct smtp_dialogue *d, const struct smtp_job *job);
void smtp_dialogue_deinit(struct smtp_dialogue *d);
void smtp_dialogue_start(struct smtp_dialogue *d, bool tls);

/* Reports that the handshake requested by SMTP_WANT_TLS has succeeded. */
void smtp_dialogue_tls_done(struct smtp_dialogue *d);
void smtp_dialogue_feed(struct smtp_dialogue *d, struct str bytes);

/* Reports a connection or handshake failure. The result is why, prefixed with the current step. */
void smtp_dialogue_broken(struct smtp_dialogue *d, const struct err *why);

#endif
