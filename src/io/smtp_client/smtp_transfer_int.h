/* One SMTP session, which libcurl runs on a connected socket. */
#ifndef TOCSIN_IO_SMTP_CLIENT_SMTP_TRANSFER_INT_H
#define TOCSIN_IO_SMTP_CLIENT_SMTP_TRANSFER_INT_H

#include "io/net/tls.h"
#include "io/smtp/smtp.h"

struct smtp_transfer {
    /* The caller sets these. */
    const struct smtp_job *job; /* The job after rendering and smtp_write_message(). */
    int fd;                     /* The caller closes it. Shutting it down ends the session. */
    struct tls_client *tls;     /* NULL if the job does not use TLS. */

    /* libcurl takes one credential before the server has listed its mechanisms. This selects the
     * secret instead of the password. */
    bool use_secret;

    /* smtp_transfer_run() sets these. */
    struct smtp_result result;
    bool needs_other_credential; /* The session was aborted because use_secret was wrong. */
};

/* Runs the session. It blocks until the session ends, so it needs a thread of its own. */
void smtp_transfer_run(struct smtp_transfer *t);

#endif
