/* Implements error values. Long messages are truncated at a rune boundary, because they may be
 * embedded in JSON. System errors are worded as in Go, for example "open x: no such file or
 * directory". */
#include "base/err.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Removes an incomplete UTF-8 sequence from the end of a truncated text of n bytes. */
static void trim_partial_rune(char *text, size_t n)
{
    size_t continuations = 0;
    while (continuations < 3 && continuations < n &&
           ((uint8_t)text[n - 1 - continuations] & 0xC0) == 0x80)
        continuations++;
    if (continuations >= n)
        return;
    uint8_t lead = (uint8_t)text[n - 1 - continuations];
    size_t rune_size = 1;
    if (lead >= 0xF0)
        rune_size = 4;
    else if (lead >= 0xE0)
        rune_size = 3;
    else if (lead >= 0xC0)
        rune_size = 2;
    if (rune_size > continuations + 1)
        text[n - 1 - continuations] = 0;
}

PRINTF_LIKE(3, 0) static void format(char *out, size_t capacity, const char *fmt, va_list ap)
{
    int n = vsnprintf(out, capacity, fmt, ap);
    if (n < 0)
        out[0] = 0;
    else if ((size_t)n >= capacity)
        trim_partial_rune(out, capacity - 1);
}

bool err_vset(struct err *err, enum err_code code, const char *fmt, va_list ap)
{
    ASSERT(code != ERR_NONE);
    char text[ERR_TEXT_MAX]; /* Format into a copy, because an argument may point into *err. */
    format(text, sizeof text, fmt, ap);
    err->code = code;
    err->cause = code == ERR_TIMEOUT ? ERR_CAUSE_TIMEOUT : ERR_CAUSE_NONE;
    err->http_status = 0;
    err->line = 0;
    err->column = 0;
    err->position_bytes = 0;
    err->key = NULL;
    err->hint = NULL;
    memcpy(err->text, text, strlen(text) + 1);
    return false;
}

bool err_set(struct err *err, enum err_code code, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, code, fmt, ap);
    va_end(ap);
    return false;
}

bool err_set_at(struct err *err, enum err_code code, uint32_t line, uint32_t column,
                const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, code, fmt, ap);
    va_end(ap);
    err->line = line;
    err->column = column;
    return false;
}

bool err_set_cause(struct err *err, enum err_code code, enum err_cause cause, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, code, fmt, ap);
    va_end(ap);
    return err_add_cause(err, cause);
}

bool err_set_key(struct err *err, const char *key, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return err_add_key(err, key);
}

static void prepend_context(struct err *err, const char *context)
{
    char text[ERR_TEXT_MAX];
    int n = snprintf(text, sizeof text, "%s: %s", context, err->text);
    if (n >= (int)sizeof text)
        trim_partial_rune(text, sizeof text - 1);
    memcpy(err->text, text, strlen(text) + 1);
    err->position_bytes = 0;
}

bool err_copy(struct err *err, const struct err *from)
{
    *err = *from;
    return false;
}

bool err_wrap(struct err *err, const char *fmt, ...)
{
    char context[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(context, sizeof context, fmt, ap);
    va_end(ap);
    prepend_context(err, context);
    return false;
}

bool err_set_text(struct err *err, const char *fmt, ...)
{
    char text[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(text, sizeof text, fmt, ap);
    va_end(ap);
    memcpy(err->text, text, strlen(text) + 1);
    err->position_bytes = 0;
    return false;
}

bool err_wrap_position(struct err *err, const char *fmt, ...)
{
    char position[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(position, sizeof position, fmt, ap);
    va_end(ap);
    prepend_context(err, position);
    err->position_bytes = strlen(position);
    return false;
}

bool err_wrap_line(struct err *err, uint32_t line)
{
    if (line == 0)
        return false;
    err->line = line;
    return err_wrap_position(err, "line %u", line);
}

bool err_add_cause(struct err *err, enum err_cause cause)
{
    err->cause = cause;
    return false;
}

bool err_add_key(struct err *err, const char *key)
{
    err->key = key;
    return false;
}

bool err_add_hint(struct err *err, const char *hint)
{
    err->hint = hint;
    return false;
}

static enum err_code errno_code(int errnum)
{
    switch (errnum) {
    case ENOENT:
        return ERR_NOT_FOUND;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return ERR_LIMIT;
    case EEXIST:
        return ERR_CONFLICT;
    case ETIMEDOUT:
        return ERR_TIMEOUT;
    case ECANCELED:
        return ERR_CANCELLED;
    default:
        return ERR_IO;
    }
}

static enum err_cause errno_cause(int errnum)
{
    switch (errnum) {
    case ENOENT:
        return ERR_CAUSE_MISSING_FILE;
    case EACCES:
        return ERR_CAUSE_PERMISSION;
    case EHOSTUNREACH:
        return ERR_CAUSE_HOST_UNREACHABLE;
    case ENETUNREACH:
        return ERR_CAUSE_NETWORK_UNREACHABLE;
    case ECONNREFUSED:
        return ERR_CAUSE_REFUSED;
    case EPIPE:
        return ERR_CAUSE_CLOSED;
    case ECONNRESET:
        return ERR_CAUSE_RESET;
    case ETIMEDOUT:
        return ERR_CAUSE_TIMEOUT;
    default:
        return ERR_CAUSE_NONE;
    }
}

bool err_errno(struct err *err, int errnum, const char *fmt, ...)
{
    char context[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(context, sizeof context, fmt, ap);
    va_end(ap);

    /* Go's descriptions are those of libc with a lower-case first letter. */
    const char *text = strerrordesc_np(errnum);
    if (text)
        err_set(err, errno_code(errnum), "%c%s", ascii_lower(text[0]), text + 1);
    else
        err_set(err, errno_code(errnum), "errno %d", errnum);
    err->cause = errno_cause(errnum);

    if (context[0])
        prepend_context(err, context);
    return false;
}

struct str err_text(const struct err *err)
{
    return str_c(err->text);
}

struct str err_position(const struct err *err)
{
    return str_sub(err_text(err), 0, err->position_bytes);
}

struct str err_without_position(const struct err *err)
{
    return str_from(err_text(err), err->position_bytes ? err->position_bytes + strlen(": ") : 0);
}
