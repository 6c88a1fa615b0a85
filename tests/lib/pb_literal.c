/* Parses the notation of pb_literal.h and encodes it as protobuf. */
#include "lib/pb_literal.h"

#include "base/wire/pb.h"

#include <stdlib.h>
#include <string.h>

/* Encodes fields up to the closing brace and returns the position after it. */
static char *write_fields(struct buf *out, char *at)
{
    while (*(at += strspn(at, " ")) && *at != '}') {
        const uint32_t number = (uint32_t)strtoul(at, &at, 10);
        const char kind = *at++;
        if (kind == '{') {
            size_t mark = number ? pb_begin(out, number) : pb_begin_delimited(out);
            at = write_fields(out, at);
            pb_end(out, mark);
        } else if (kind == '\'') {
            size_t n = strcspn(at, "'");
            pb_write_str(out, number, str_of(at, n));
            at += n + 1;
        } else if (kind == '!') {
            buf_byte(out, (char)strtoul(at, &at, 16));
        } else if (kind == '#') {
            pb_write_fixed64(out, number, strtoull(at, &at, 10));
        } else if (kind == '%') {
            pb_write_fixed32(out, number, (uint32_t)strtoul(at, &at, 10));
        } else {
            ASSERT(kind == '=');
            pb_write_u64(out, number, strtoull(at, &at, 10));
        }
    }
    return at + (*at == '}');
}

struct str pb_literal(struct arena *a, const char *fmt, ...)
{
    struct buf text = { 0 }, out = { 0 };
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&text, fmt, ap);
    va_end(ap);
    write_fields(&out, text.p);
    struct str bytes = arena_str(a, buf_view(&out));
    buf_deinit(&text);
    buf_deinit(&out);
    return bytes;
}
