/* Implements the list of configuration notices. Its own size-limited arena holds all strings. */
#include "base/yaml/notice.h"

#include <stdarg.h>

#define NOTICES_BYTES_MAX (1024 * 1024)

void notices_init(struct notices *notices)
{
    *notices = (struct notices){ 0 };
    arena_init(&notices->arena, NOTICES_BYTES_MAX);
}

void notices_deinit(struct notices *notices)
{
    arena_deinit(&notices->arena);
    notices->v = NULL;
    notices->n = 0;
    notices->dropped = 0;
}

static bool copy_text(struct notices *notices, struct str s, struct str *out)
{
    char *p = arena_try_alloc(&notices->arena, s.n + 1);
    if (!p)
        return false;
    if (s.n)
        memcpy(p, s.p, s.n);
    *out = str_of(p, s.n);
    return true;
}

void notice_add(struct notices *notices, enum notice_kind kind, uint32_t line,
                const struct notice_field *fields, size_t fields_count, const char *fmt, ...)
{
    if (!notices)
        return;

    ASSERT(fields_count <= NOTICE_FIELDS_MAX);
    if (!notices->v)
        notices->v = arena_alloc_array(&notices->arena, NOTICES_MAX, sizeof *notices->v);
    struct notice notice = { .kind = kind, .line = line, .fields_count = fields_count };

    struct buf text = { 0 };
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&text, fmt, ap);
    va_end(ap);

    bool ok = notices->n < NOTICES_MAX && copy_text(notices, buf_view(&text), &notice.text);
    for (size_t i = 0; ok && i < fields_count; i++) {
        notice.fields[i].key = fields[i].key;
        ok = copy_text(notices, fields[i].value, &notice.fields[i].value);
    }
    buf_deinit(&text);

    if (ok)
        notices->v[notices->n++] = notice;
    else
        notices->dropped++;
}

void notice_write(struct buf *out, const struct notice *notice)
{
    if (notice->line)
        buf_printf(out, "line %u: ", notice->line);
    notice_write_message(out, notice);
}

void notice_write_message(struct buf *out, const struct notice *notice)
{
    buf_str(out, notice->text);
    for (size_t i = 0; i < notice->fields_count; i++) {
        buf_printf(out, " %s=", notice->fields[i].key);
        buf_str(out, notice->fields[i].value);
    }
}
