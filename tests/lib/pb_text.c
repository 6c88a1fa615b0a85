/* Parses and formats the protobuf notation of pb_text.h. */
#include "lib/pb_text.h"

#include "base/base64.h"
#include "base/num.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "lib/scenario.h"
#include "model/sample.h"

#include <math.h>

/* Consumes and returns the text before the first space or character in `stops`. */
static struct str until(struct str *text, const char *stops)
{
    size_t n = 0;
    while (n < text->n && !strchr(stops, text->p[n]) && !ascii_is_space(text->p[n]))
        n++;
    struct str word = str_sub(*text, 0, n);
    *text = str_from(*text, n);
    return word;
}

static bool take(struct str *text, char c)
{
    *text = str_trim(*text);
    bool there = text->n && text->p[0] == c;
    *text = str_from(*text, there);
    return there;
}

static int64_t integer(struct str word)
{
    int64_t v = 0;
    if (!num_parse_i64(word, 10, &v))
        fail_msg("no integer: %.*s", STR_ARG(word));
    return v;
}

/* Encodes a number. If `field` is 0, it is an element of a packed field and has no tag. */
static void write_number(struct buf *out, uint32_t field, struct str *text)
{
    bool fixed = take(text, '#'), zigzag = take(text, 'z');
    struct str word = until(text, "]}");
    int64_t v;
    bool is_double = !num_parse_i64(word, 10, &v);
    if (field)
        pb_write_tag(out, field, fixed || is_double ? PB_I64 : PB_VARINT);
    if (fixed || is_double)
        buf_le64(out, is_double ? f64_bits(scenario_f64(word)) : (uint64_t)v);
    else
        uvarint_write(out, zigzag ? zigzag_encode(v) : (uint64_t)v);
}

static void write_field(struct buf *out, struct str *text)
{
    if (take(text, 'x')) {
        assert_true(hex_decode(until(text, "]}"), out));
        return;
    }
    int64_t number = integer(until(text, ":{[*"));
    if (take(text, '*')) {
        struct buf one = { 0 };
        write_field(&one, text);
        while (number--)
            buf_str(out, buf_view(&one));
        buf_deinit(&one);
        return;
    }
    if (take(text, ':') && text->p[0] != '"') {
        write_number(out, (uint32_t)number, text);
        return;
    }
    size_t at = pb_begin(out, (uint32_t)number);
    if (take(text, '{')) {
        while (!take(text, '}'))
            write_field(out, text);
    } else if (take(text, '[')) {
        while (!take(text, ']'))
            write_number(out, 0, text);
    } else {
        size_t n = str_find_byte(str_from(*text, 1), '"') + 2;
        assert_true(go_unquote(out, str_sub(*text, 0, n), false));
        *text = str_from(*text, n);
    }
    pb_end(out, at);
}

struct str pb_of_text(struct str text)
{
    struct buf out = { 0 };
    while (str_trim(text).n)
        write_field(&out, &text);
    return arena_str_take(scenario_arena(), &out);
}

static bool is_text(struct str s)
{
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] < ' ' || s.p[i] > '~')
            return false;
    return true;
}

static bool show(struct buf *out, struct str message)
{
    struct pb_reader pb;
    struct pb_field f;
    const char *blank = "";
    for (pb_reader_init(&pb, message); pb_next(&pb, &f); blank = " ") {
        buf_printf(out, "%s%u", blank, f.number);
        size_t before = out->n;
        if (f.type == PB_VARINT) {
            buf_printf(out, ":%lld", (long long)pb_i64(&f));
        } else if (f.type == PB_I64) {
            buf_printf(out, pb_f64(&f) == floor(pb_f64(&f)) ? ":%.1f" : ":%g", pb_f64(&f));
        } else if (f.type != PB_LEN) {
            return false;
        } else if (is_text(f.bytes)) {
            buf_printf(out, ":\"%.*s\"", STR_ARG(f.bytes));
        } else {
            buf_byte(out, '{');
            if (!show(out, f.bytes)) {
                buf_truncate(out, before);
                buf_c(out, "{x");
                hex_encode(f.bytes, out);
            }
            buf_byte(out, '}');
        }
    }
    return !pb.failed;
}

const char *pb_as_text(struct str message)
{
    struct buf out = { 0 };
    assert_true(show(&out, message));
    return arena_str_take(scenario_arena(), &out).p;
}
