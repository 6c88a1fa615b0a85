/* Error values. A struct err has a fixed size and lives on the caller's stack, so reporting an
 * error never allocates.
 *
 * A function that can fail returns bool or a pointer and has `struct err *err` as its last
 * parameter. It sets err once on failure and leaves it unchanged on success. Callers add context as
 * a prefix, which gives messages of the form "outer: inner: cause". Code either logs an error or
 * returns it, never both.
 *
 * Messages are in lower case, have no final period and quote the offending value. Messages that
 * clients can see use upstream's wording. Code that reacts to an error reads its fields, and does
 * not search its text.
 *
 * All functions that set an error return false, which allows `return err_set(...)`. They may be
 * called on any thread. */
#ifndef TOCSIN_BASE_ERR_H
#define TOCSIN_BASE_ERR_H

#include "base/str.h"

#include <stdarg.h>
#include <stdint.h>

enum err_code {
    ERR_NONE = 0,
    ERR_INVALID, /* The input is invalid. */
    ERR_NOT_FOUND,
    ERR_CONFLICT,
    ERR_LIMIT,   /* A limit was reached. */
    ERR_IO,      /* A system call failed. */
    ERR_CORRUPT, /* A file or packet is corrupt. */
    ERR_TIMEOUT,
    ERR_UNAVAILABLE, /* The operation may succeed later. */
    ERR_CANCELLED,
};

/* Distinguishes errors that have the same code. Most have no cause. Add a value only if a caller
 * tests for it. */
enum err_cause {
    ERR_CAUSE_NONE = 0,

    ERR_CAUSE_SYNTAX,     /* A text was rejected before it was evaluated. */
    ERR_CAUSE_CALL,       /* A function that the text calls has failed. */
    ERR_CAUSE_COMPARISON, /* The text compares operands that cannot be compared. */
    ERR_CAUSE_TRUNCATED,  /* The input ends too early. */

    ERR_CAUSE_UNKNOWN_KEY, /* A YAML mapping has a key that its schema lacks. */
    ERR_CAUSE_MISSING_FILE,
    ERR_CAUSE_PERMISSION,

    ERR_CAUSE_DNS,
    ERR_CAUSE_PROXY, /* No connection to the proxy could be made. */
    ERR_CAUSE_HOST_UNREACHABLE,
    ERR_CAUSE_NETWORK_UNREACHABLE,
    ERR_CAUSE_REFUSED, /* The peer refused the connection. */
    ERR_CAUSE_CLOSED,  /* The peer closed the connection. */
    ERR_CAUSE_RESET,   /* The peer reset the connection. */
    ERR_CAUSE_TIMEOUT,
    ERR_CAUSE_NOT_HTTP,
    ERR_CAUSE_NOT_TLS,
    ERR_CAUSE_UNKNOWN_CA,
    ERR_CAUSE_BAD_CERTIFICATE, /* A certificate was rejected for any other reason. */
    ERR_CAUSE_TLS,             /* Any other failure of TLS. */

    ERR_CAUSE_TEMPLATE,         /* A notification could not be rendered. */
    ERR_CAUSE_OAUTH2,           /* The token endpoint returned no usable token. */
    ERR_CAUSE_AUTHENTICATION,   /* Logging in to a mail server failed. */
    ERR_CAUSE_MAIL_REJECTED,    /* A mail server rejected a command. */
    ERR_CAUSE_SERVICE_REJECTED, /* The body of a response reports an error. */

    ERR_CAUSES
};

#define ERR_TEXT_MAX 1024

struct err {
    enum err_code code;
    enum err_cause cause;
    int http_status;       /* The unexpected status of a response, or 0. */
    uint32_t line, column; /* Position in the input, starting at 1, or 0 if unknown. */
    size_t position_bytes; /* The length of the position at the start of text, or 0. */
    const char *key;       /* The static name of the YAML key with the invalid value, or NULL. */
    const char *hint;      /* A static sentence that says how to correct the error, or NULL. */
    char text[ERR_TEXT_MAX];
};

/* Set the code and the message, which is truncated to fit, and clear the other fields. Arguments
 * may point into *err. ERR_TIMEOUT implies ERR_CAUSE_TIMEOUT. */
bool err_set(struct err *err, enum err_code code, const char *fmt, ...) PRINTF_LIKE(3, 4);
bool err_vset(struct err *err, enum err_code code, const char *fmt, va_list ap) PRINTF_LIKE(3, 0);

/* Like err_set(), and also records the position in the input. */
bool err_set_at(struct err *err, enum err_code code, uint32_t line, uint32_t column,
                const char *fmt, ...) PRINTF_LIKE(5, 6);

/* Like err_set(), and also records the cause. */
bool err_set_cause(struct err *err, enum err_code code, enum err_cause cause, const char *fmt, ...)
    PRINTF_LIKE(4, 5);

/* Like err_set() with ERR_INVALID, for the validation of a YAML mapping. The error is reported at
 * the line of `key`, which must be a static string, or at the mapping if it lacks that key. */
bool err_set_key(struct err *err, const char *key, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Prepends the formatted text and ": " to the existing message. The other fields remain. */
bool err_wrap(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Replaces the message. The other fields remain. Arguments may point into *err. */
bool err_set_text(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Like err_wrap(), for a text that states a position in the input, such as "file:3:7". Until
 * further context is added, err_position() and err_without_position() return the two parts. */
bool err_wrap_position(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Sets err->line and prepends the position "line 3". Does nothing if line is 0. */
bool err_wrap_line(struct err *err, uint32_t line);

/* Add a cause, a key or a hint to an error that is already set. */
bool err_add_cause(struct err *err, enum err_cause cause);
bool err_add_key(struct err *err, const char *key);
bool err_add_hint(struct err *err, const char *hint);

/* Copies *from to *err. */
bool err_copy(struct err *err, const struct err *from);

/* Sets the message to "<formatted text>: <description of errnum>", worded as in Go. ENOENT maps to
 * ERR_NOT_FOUND, EEXIST to ERR_CONFLICT, ETIMEDOUT to ERR_TIMEOUT and ECANCELED to ERR_CANCELLED.
 * ENOSPC, EDQUOT and EFBIG map to ERR_LIMIT, and all others to ERR_IO. The cause is set if enum
 * err_cause has one for errnum. */
bool err_errno(struct err *err, int errnum, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Returns the message. The slice points into *err. */
struct str err_text(const struct err *err);

/* Return the position at the start of the message, which may be empty, and the text that follows
 * it. The slices point into *err. */
struct str err_position(const struct err *err);
struct str err_without_position(const struct err *err);

#endif
