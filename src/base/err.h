/* Error values. A struct err has a fixed size and lives on the caller's stack, so reporting an
 * error never allocates.
 *
 * A function that can fail returns bool or a pointer and has `struct err *err` as its last
 * parameter. It sets err once on failure and leaves it unchanged on success. Callers add context as
 * a prefix, which gives messages of the form "outer: inner: cause". Code either logs an error or
 * returns it, never both.
 *
 * Messages are in lower case, have no final period and quote the offending value. Messages that
 * clients can see use upstream's wording.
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

#define ERR_TEXT_MAX 1024

struct err {
    enum err_code code;
    uint32_t line, column; /* Position in the input, starting at 1, or 0 if unknown. */
    char text[ERR_TEXT_MAX];
};

/* Set the code and the message, which is truncated to fit. Arguments may point into *err. */
bool err_set(struct err *err, enum err_code code, const char *fmt, ...) PRINTF_LIKE(3, 4);
bool err_vset(struct err *err, enum err_code code, const char *fmt, va_list ap) PRINTF_LIKE(3, 0);

/* Like err_set(), and also records the position in the input. */
bool err_set_at(struct err *err, enum err_code code, uint32_t line, uint32_t column,
                const char *fmt, ...) PRINTF_LIKE(5, 6);

/* Prepends the formatted text and ": " to the existing message. */
bool err_wrap(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Copies *from to *err. */
bool err_copy(struct err *err, const struct err *from);

/* Sets the message to "<formatted text>: <description of errnum>", worded as in Go. ENOENT maps to
 * ERR_NOT_FOUND, EEXIST to ERR_CONFLICT, ETIMEDOUT to ERR_TIMEOUT and ECANCELED to ERR_CANCELLED.
 * ENOSPC, EDQUOT and EFBIG map to ERR_LIMIT, and all others to ERR_IO. */
bool err_errno(struct err *err, int errnum, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Returns the message. The slice points into *err. */
struct str err_text(const struct err *err);

#endif
