/* Error values. Texts are cut at ERR_TEXT_MAX between two runes, never in the middle of one, since they end up in JSON.
 * System errors are worded as Go words them: "open x: no such file or directory", lower case, no full stop. */
#include "base/err.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Drops the bytes of a rune that vsnprintf cut in half at the end of a full text. */
static void trim_cut_rune(char *text, size_t n)
{
    size_t back = 0;
    while (back < 3 && back < n && ((uint8_t)text[n - 1 - back] & 0xC0) == 0x80)
        back++;
    if (back >= n)
        return;
    uint8_t lead = (uint8_t)text[n - 1 - back];
    size_t want = lead >= 0xF0 ? 4 : lead >= 0xE0 ? 3 : lead >= 0xC0 ? 2 : 1;
    if (want > back + 1)
        text[n - 1 - back] = 0;
}

PRINTF_LIKE(3, 0) static void format(char *out, size_t capacity, const char *fmt, va_list ap)
{
    int n = vsnprintf(out, capacity, fmt, ap);
    if (n < 0)
        out[0] = 0;
    else if ((size_t)n >= capacity)
        trim_cut_rune(out, capacity - 1);
}

bool err_vset(struct err *err, enum err_code code, const char *fmt, va_list ap)
{
    ASSERT(code != ERR_NONE);
    char text[ERR_TEXT_MAX]; /* an argument may point into *err */
    format(text, sizeof text, fmt, ap);
    err->code = code;
    err->line = err->column = 0;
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

static void prefix(struct err *err, const char *head)
{
    char text[ERR_TEXT_MAX];
    int n = snprintf(text, sizeof text, "%s: %s", head, err->text);
    if (n >= (int)sizeof text)
        trim_cut_rune(text, sizeof text - 1);
    memcpy(err->text, text, strlen(text) + 1);
}

bool err_copy(struct err *err, const struct err *from)
{
    *err = *from;
    return false;
}

bool err_wrap(struct err *err, const char *fmt, ...)
{
    char head[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(head, sizeof head, fmt, ap);
    va_end(ap);
    prefix(err, head);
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

bool err_errno(struct err *err, int errnum, const char *fmt, ...)
{
    char head[ERR_TEXT_MAX];
    va_list ap;
    va_start(ap, fmt);
    format(head, sizeof head, fmt, ap);
    va_end(ap);
    const char *text =
        strerrordesc_np(errnum); /* Go's texts are libc's, with a small first letter */
    if (text)
        err_set(err, errno_code(errnum), "%c%s", ascii_lower(text[0]), text + 1);
    else
        err_set(err, errno_code(errnum), "errno %d", errnum);
    if (head[0])
        prefix(err, head);
    return false;
}

struct str err_text(const struct err *err)
{
    return str_c(err->text);
}
