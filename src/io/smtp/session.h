/* The client side of one SMTP session (RFC 5321), without I/O. The caller passes the bytes from the
 * server, and sends the bytes that the session produces. A session belongs to one thread. */
#ifndef TOCSIN_IO_SMTP_SESSION_H
#define TOCSIN_IO_SMTP_SESSION_H

#include "io/smtp/smtp.h"

/* The limit for all replies of a session together. */
#define SMTP_RECEIVED_BYTES_MAX (1024 * 1024)

/* What the session is waiting for. Most states are named after the command that was sent. */
enum smtp_state {
    SMTP_GREETING,
    SMTP_EHLO,
    SMTP_HELO,
    SMTP_STARTTLS,
    SMTP_HANDSHAKE, /* The caller must start TLS, and then call smtp_session_secured(). */
    SMTP_AUTH,
    SMTP_MAIL,
    SMTP_RCPT,
    SMTP_DATA,
    SMTP_MESSAGE,
    SMTP_QUIT, /* The result is final. */
    SMTP_DONE, /* The result is final, and the caller closes the connection. */
};

/* To start a session, zero this struct and set a job that has passed smtp_check_envelope(). */
struct smtp_session {
    const struct smtp_job *job;
    enum smtp_state state;
    struct smtp_result result;

    /* The remaining fields are private. */
    struct buf line;  /* The incomplete line. */
    struct buf reply; /* The lines of the current reply without their codes, separated by LF. */
    struct buf credentials; /* The encoded lines that were sent to authenticate. */
    int code;               /* The code of the current reply, or 0 before its first line. */
    size_t received_bytes;
    struct str unsent; /* The rest of the message. */

    bool has_started_tls, offers_8bitmime, offers_smtputf8;
    enum smtp_auth auth;
    unsigned challenges; /* The number of authentication challenges so far. */
    size_t recipients;   /* The number of RCPT commands so far. */
    size_t rejected_recipients;
};

/* Processes bytes from the server, and appends the bytes to send to out. They may contain
 * secrets. */
void smtp_session_receive(struct smtp_session *session, struct str bytes, struct buf *out);

/* Appends the next part of a long message to out, or returns false if there is none. Call it
 * whenever the previous output has been sent. */
bool smtp_session_continue(struct smtp_session *session, struct buf *out);

/* Continues from SMTP_HANDSHAKE, and appends the bytes to send to out. */
void smtp_session_secured(struct smtp_session *session, struct buf *out);

/* Ends the session. Unless the result is already final, it becomes
 * a retryable failure with this cause and reason. */
void smtp_session_abort(struct smtp_session *session, enum err_cause cause, struct str reason);

/* Works like smtp_session_abort() after the last bytes from the server have been received. */
void smtp_session_closed(struct smtp_session *session, enum err_cause cause, struct str reason);

/* Frees the buffers of the session. */
void smtp_session_deinit(struct smtp_session *session);

#endif
