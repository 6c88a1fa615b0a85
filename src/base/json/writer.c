/* Implements the JSON writer. Its only state is whether a comma must precede the next key or value.
 * That flag is cleared after an opening bracket or a key, and set after a value.
 *
 * Runs of bytes that need no escaping are found sixteen bytes at a time and copied at once. Most
 * strings are a single run. */
#include "base/json/writer.h"

#include "base/json/plain_int.h"
#include "base/num.h"
#include "base/utf8.h"

#include <math.h>
#include <string.h>

void json_writer_init(struct json_writer *w, struct buf *out)
{
    *w = (struct json_writer){ .out = out, .html = true };
}

static void before_value(struct json_writer *w)
{
    if (w->need_comma)
        buf_byte(w->out, ',');
    w->need_comma = true;
}

static void open_container(struct json_writer *w, char bracket)
{
    before_value(w);
    buf_byte(w->out, bracket);
    w->need_comma = false;
}

static void close_container(struct json_writer *w, char bracket)
{
    buf_byte(w->out, bracket);
    w->need_comma = true;
}

void jw_object(struct json_writer *w)
{
    open_container(w, '{');
}

void jw_object_end(struct json_writer *w)
{
    close_container(w, '}');
}

void jw_array(struct json_writer *w)
{
    open_container(w, '[');
}

void jw_array_end(struct json_writer *w)
{
    close_container(w, ']');
}

void jw_str(struct json_writer *w, struct str s)
{
    before_value(w);
    buf_byte(w->out, '"');
    json_escape(w->out, s, w->html);
    buf_byte(w->out, '"');
}

void jw_key(struct json_writer *w, struct str key)
{
    jw_str(w, key);
    buf_byte(w->out, ':');
    w->need_comma = false;
}

void jw_i64(struct json_writer *w, int64_t v)
{
    before_value(w);
    buf_i64(w->out, v);
}

void jw_u64(struct json_writer *w, uint64_t v)
{
    before_value(w);
    buf_u64(w->out, v);
}

void jw_f64(struct json_writer *w, double v)
{
    before_value(w);
    if (isfinite(v))
        num_write_json_f64(w->out, v);
    else
        buf_c(w->out, "null");
}

bool jw_f64_checked(struct json_writer *w, double v, struct err *err)
{
    if (isnan(v))
        return err_set(err, ERR_INVALID, "json: unsupported value: NaN");
    if (isinf(v))
        return err_set(err, ERR_INVALID, "json: unsupported value: %s", v > 0 ? "+Inf" : "-Inf");
    jw_f64(w, v);
    return true;
}

void jw_bool(struct json_writer *w, bool v)
{
    before_value(w);
    buf_str(w->out, v ? STR("true") : STR("false"));
}

void jw_null(struct json_writer *w)
{
    before_value(w);
    buf_str(w->out, STR("null"));
}

void jw_raw(struct json_writer *w, struct str json)
{
    before_value(w);
    buf_str(w->out, json);
}

static char *copy_str(char *p, struct str s)
{
    if (s.n)
        memcpy(p, s.p, s.n);
    return p + s.n;
}

/* Most pairs need no escaping, and are written with one reservation and plain copies. */
void jw_kv(struct json_writer *w, struct str key, struct str value)
{
    struct buf *out = w->out;
    /* The direct copy below would bypass the limit of a buffer. */
    if (out->limit_bytes || json_plain_length(key, w->html) < key.n ||
        json_plain_length(value, w->html) < value.n) {
        jw_key(w, key);
        jw_str(w, value);
        return;
    }

    buf_reserve(out, key.n + value.n + sizeof ",\"\":\"\"");
    char *p = out->p + out->n;
    if (w->need_comma)
        *p++ = ',';
    *p++ = '"';
    p = copy_str(p, key);
    p = copy_str(p, STR("\":\""));
    p = copy_str(p, value);
    *p++ = '"';

    *p = 0;
    out->n = (size_t)(p - out->p);
    w->need_comma = true;
}

void jw_kv_i64(struct json_writer *w, struct str key, int64_t v)
{
    jw_key(w, key);
    jw_i64(w, v);
}

void jw_kv_u64(struct json_writer *w, struct str key, uint64_t v)
{
    jw_key(w, key);
    jw_u64(w, v);
}

void jw_kv_f64(struct json_writer *w, struct str key, double v)
{
    jw_key(w, key);
    jw_f64(w, v);
}

void jw_kv_bool(struct json_writer *w, struct str key, bool v)
{
    jw_key(w, key);
    jw_bool(w, v);
}

void jw_kv_strs(struct json_writer *w, struct str key, const struct str *strings, size_t n)
{
    jw_key_array(w, key);
    for (size_t i = 0; i < n; i++)
        jw_str(w, strings[i]);
    jw_array_end(w);
}

void jw_key_array(struct json_writer *w, struct str key)
{
    jw_key(w, key);
    jw_array(w);
}

void jw_key_object(struct json_writer *w, struct str key)
{
    jw_key(w, key);
    jw_object(w);
}

void jw_time(struct json_writer *w, struct str key, struct wire_time t)
{
    jw_key(w, key);
    buf_byte(w->out, '"');
    rfc3339_write_nano(w->out, t, /*offset_s=*/0);
    buf_byte(w->out, '"');
    w->need_comma = true;
}

/* Escapes */

static void escape_hex(struct buf *out, rune r)
{
    static const char hex[] = "0123456789abcdef";
    const char text[] = { '\\',       'u', hex[r >> 12 & 15], hex[r >> 8 & 15], hex[r >> 4 & 15],
                          hex[r & 15] };
    buf_append(out, text, sizeof text);
}

static void escape_ascii(struct buf *out, char c)
{
    char letter = 0;
    switch (c) {
    case '"':
    case '\\':
        letter = c;
        break;
    case '\b':
        letter = 'b';
        break;
    case '\f':
        letter = 'f';
        break;
    case '\n':
        letter = 'n';
        break;
    case '\r':
        letter = 'r';
        break;
    case '\t':
        letter = 't';
        break;
    default:
        escape_hex(out, (uint8_t)c);
        return;
    }

    const char text[] = { '\\', letter };
    buf_append(out, text, sizeof text);
}

/* Appends the first rune of s and returns its input length. Like Go, escapes U+2028 and U+2029
 * because they end a line in JavaScript. */
static size_t escape_multibyte(struct buf *out, struct str s)
{
    size_t size;
    rune r = utf8_decode(s, &size);
    if ((r == RUNE_ERROR && size == 1) || r == 0x2028 || r == 0x2029)
        escape_hex(out, r);
    else
        buf_append(out, s.p, size);
    return size;
}

void json_escape(struct buf *out, struct str s, bool html)
{
    for (size_t at = 0; at < s.n;) {
        size_t run = json_plain_length(str_from(s, at), html);
        buf_append(out, s.p + at, run);
        at += run;
        if (at == s.n)
            return;

        if ((uint8_t)s.p[at] >= 0x80)
            at += escape_multibyte(out, str_from(s, at));
        else
            escape_ascii(out, s.p[at++]);
    }
}
