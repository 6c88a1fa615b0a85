/* Implements the JSON pull parser.
 *
 * `at` never exceeds text.n, and the text before it is a valid prefix of a JSON document. The
 * reader therefore does not track the current path. When an error needs one, write_path() scans
 * that prefix again. frames[depth] records the kind of the innermost open container and whether it
 * has an entry yet. Once `failed` is set, the position no longer changes.
 *
 * Most input consists of strings. They are scanned sixteen bytes at a time for the bytes that need
 * attention: quotes, backslashes, control characters and non-ASCII bytes. */
#include "base/json/reader.h"

#include <stdio.h>

#include "base/json/plain_int.h"
#include "base/num.h"
#include "base/utf8.h"

enum { FRAME_OBJECT = 1, FRAME_COMMA = 2 };

void json_reader_init(struct json_reader *r, struct str text, struct arena *arena)
{
    r->text = text;
    r->at = 0;
    r->arena = arena;
    r->depth = 0;
    r->failed = false;
    r->syntax = false;
    r->frames[0] = 0;
    r->err.code = ERR_NONE;
    r->err.text[0] = 0;
}

/* Errors */

/* Records the line and column of offset `at`, and marks the reader as failed. */
static void set_error_position(struct json_reader *r, size_t at)
{
    uint32_t line = 1;
    size_t start = 0;
    for (size_t i = 0; i < at; i++) {
        if (r->text.p[i] == '\n') {
            line++;
            start = i + 1;
        }
    }

    r->err.line = line;
    r->err.column = at - start < UINT32_MAX ? (uint32_t)(at - start) + 1 : UINT32_MAX;
    r->failed = true;
}

static bool fail_end(struct json_reader *r)
{
    if (r->failed)
        return false;
    err_set(&r->err, ERR_INVALID, "unexpected end of JSON input");
    r->syntax = true;
    set_error_position(r, r->text.n);
    return false;
}

/* Reports an unexpected byte inside a literal, number or escape. If the text ends there, the
 * message names a space, to match Go's. */
static bool fail_token(struct json_reader *r, size_t at, const char *context)
{
    if (r->failed)
        return false;

    struct buf character = { 0 }, quoted = { 0 };

    /* Go's message treats the byte as a code point. */
    utf8_append(&character, at < r->text.n ? (uint8_t)r->text.p[at] : ' ');
    go_quote_rune(&quoted, buf_view(&character));
    err_set(&r->err, ERR_INVALID, "invalid character %s %s", quoted.p, context);
    buf_deinit(&character);
    buf_deinit(&quoted);

    r->syntax = true;
    set_error_position(r, at);
    return false;
}

/* Reports an unexpected byte between tokens, or the end of the input. */
static bool fail_byte(struct json_reader *r, size_t at, const char *context)
{
    return at < r->text.n ? fail_token(r, at, context) : fail_end(r);
}

/* Returns the offset after the string that starts at i, at most `end`. */
static size_t skip_string(struct str text, size_t i, size_t end)
{
    for (i++; i < end && text.p[i] != '"'; i++)
        if (text.p[i] == '\\')
            i++;
    return i < end ? i + 1 : end;
}

/* Appends the path of the value at r->at, such as "a.b[2].c", by scanning the consumed text. */
static void write_path(const struct json_reader *r, struct buf *out)
{
    struct {
        struct str key; /* Key of an object's current member. */
        size_t index;   /* Index of an array's current element. */
        bool object, has_key;
    } stack[JSON_DEPTH_MAX + 1];
    int depth = 0;
    struct str text = r->text;

    for (size_t i = 0; i < r->at;) {
        char c = text.p[i];
        if (c == '"') {
            size_t end = skip_string(text, i, r->at);
            if (depth > 0 && stack[depth - 1].object && !stack[depth - 1].has_key) {
                stack[depth - 1].key = str_sub(text, i + 1, end - i - 2);
                stack[depth - 1].has_key = true;
            }
            i = end;
            continue;
        }
        if ((c == '{' || c == '[') && depth < JSON_DEPTH_MAX) {
            stack[depth].object = c == '{';
            stack[depth].has_key = false;
            stack[depth].index = 0;
            depth++;
        } else if ((c == '}' || c == ']') && depth > 0) {
            depth--;
        } else if (c == ',' && depth > 0) {
            stack[depth - 1].has_key = false;
            stack[depth - 1].index++;
        }
        i++;
    }

    for (int d = 0; d < depth; d++) {
        if (!stack[d].object) {
            buf_printf(out, "[%zu]", stack[d].index);
        } else if (stack[d].has_key) {
            if (out->n)
                buf_byte(out, '.');
            utf8_append_valid(out, str_sub(stack[d].key, 0, 128));
        }
    }
}

bool jr_fail(struct json_reader *r, const char *fmt, ...)
{
    if (r->failed)
        return false;

    va_list ap;
    va_start(ap, fmt);
    err_vset(&r->err, ERR_INVALID, fmt, ap);
    va_end(ap);

    struct buf path = { 0 };
    write_path(r, &path);
    if (path.n)
        err_wrap(&r->err, "%.*s", STR_ARG(buf_view(&path)));
    buf_deinit(&path);

    set_error_position(r, r->at);
    return false;
}

/* Tokens */

static inline void skip_space(struct json_reader *r)
{
    const char *p = r->text.p;
    size_t at = r->at, n = r->text.n;
    while (at < n && (p[at] == ' ' || p[at] == '\n' || p[at] == '\t' || p[at] == '\r'))
        at++;
    r->at = at;
}

static enum jr_type type_of(char c)
{
    switch (c) {
    case '{':
        return JR_OBJECT;
    case '[':
        return JR_ARRAY;
    case '"':
        return JR_STRING;
    case 't':
    case 'f':
        return JR_BOOL;
    case 'n':
        return JR_NULL;
    default:
        return c == '-' || ascii_is_digit(c) ? JR_NUMBER : JR_NONE;
    }
}

enum jr_type jr_peek(struct json_reader *r)
{
    if (r->failed)
        return JR_NONE;
    skip_space(r);
    if (r->at >= r->text.n)
        return JR_NONE;
    enum jr_type type = type_of(r->text.p[r->at]);
    if (type == JR_NONE)
        fail_byte(r, r->at, "looking for beginning of value");
    return type;
}

/* Returns true if the next value has the wanted type. Otherwise records an error. */
static bool expect(struct json_reader *r, enum jr_type wanted)
{
    static const char *const names[] = { "nothing",  "null",     "a boolean", "a number",
                                         "a string", "an array", "an object" };
    enum jr_type found = jr_peek(r);
    if (LIKELY(found == wanted))
        return true;
    if (found == JR_NONE)
        return fail_end(r);
    return jr_fail(r, "expected %s, got %s", names[wanted], names[found]);
}

static bool enter_container(struct json_reader *r, enum jr_type type)
{
    if (!expect(r, type))
        return false;
    if (r->depth == JSON_DEPTH_MAX)
        return jr_fail(r, "exceeded max depth");
    r->at++;
    r->frames[++r->depth] = type == JR_OBJECT ? FRAME_OBJECT : 0;
    return true;
}

bool jr_object(struct json_reader *r)
{
    return enter_container(r, JR_OBJECT);
}

bool jr_array(struct json_reader *r)
{
    return enter_container(r, JR_ARRAY);
}

/* Advances to the next entry of the open container. Returns false at its end or on error. `after`
 * completes the error message for a missing comma. */
static bool next_entry(struct json_reader *r, char close, const char *after)
{
    if (r->failed)
        return false;
    ASSERT(r->depth > 0);

    skip_space(r);
    if (r->at >= r->text.n)
        return fail_end(r);

    char c = r->text.p[r->at];
    if (c == close) {
        r->at++;
        r->depth--;
        return false;
    }

    if (r->frames[r->depth] & FRAME_COMMA) {
        if (c != ',')
            return fail_byte(r, r->at, after);
        r->at++;
    }
    r->frames[r->depth] |= FRAME_COMMA;
    return true;
}

bool jr_element(struct json_reader *r)
{
    ASSERT(r->failed || !(r->frames[r->depth] & FRAME_OBJECT));
    return next_entry(r, ']', "after array element");
}

/* Strings */

/* Returns the offset of the first byte from `at` on that needs attention in a string. */
static inline size_t plain_end(struct str text, size_t at)
{
    return at + json_plain_length(str_of(text.p + at, text.n - at), /*html=*/false);
}

/* Validates and consumes the string at r->at. Sets *body to the text between the quotes, and *plain
 * to true if it needs no unescaping or UTF-8 repair. */
static bool scan_string(struct json_reader *r, struct str *body, bool *plain)
{
    const char *p = r->text.p;
    size_t n = r->text.n, at = r->at + 1;
    *plain = true;
    for (;;) {
        at = plain_end(r->text, at);
        if (at >= n)
            return fail_end(r);

        uint8_t c = (uint8_t)p[at];
        if (c == '"')
            break;
        if (c < 0x20)
            return fail_byte(r, at, "in string literal");

        if (c >= 0x80) {
            size_t size;
            utf8_decode(str_of(p + at, n - at), &size);
            if (size == 1) /* Invalid UTF-8. */
                *plain = false;
            at += size;
            continue;
        }

        *plain = false;
        at++;
        if (at >= n)
            return fail_token(r, at, "in string escape code");
        if (p[at] == 'u') {
            for (size_t i = 1; i <= 4; i++)
                if (at + i >= n || !ascii_is_xdigit(p[at + i]))
                    return fail_token(r, at + i, "in \\u hexadecimal character escape");
            at += 5;
        } else if (str_find_byte(STR("\"\\/bfnrt"), p[at]) != STR_NPOS) {
            at++;
        } else {
            return fail_token(r, at, "in string escape code");
        }
    }

    *body = str_of(p + r->at + 1, at - r->at - 1);
    r->at = at + 1;
    return true;
}

static uint32_t parse_four_hex_digits(const char *p)
{
    uint32_t v = 0;
    for (int i = 0; i < 4; i++)
        v = v << 4 | (uint32_t)ascii_xdigit_value(p[i]);
    return v;
}

/* Decodes the \u escape whose digits start at *at. An unpaired surrogate becomes U+FFFD. */
static rune unescape_rune(struct str body, size_t *at)
{
    uint32_t v = parse_four_hex_digits(body.p + *at);
    *at += 4;
    if (v < 0xD800 || v > 0xDFFF)
        return v;

    struct str rest = str_from(body, *at);
    if (v < 0xDC00 && rest.n >= 6 && rest.p[0] == '\\' && rest.p[1] == 'u') {
        uint32_t low = parse_four_hex_digits(rest.p + 2);
        if (low >= 0xDC00 && low <= 0xDFFF) {
            *at += 6;
            return 0x10000 + ((v - 0xD800) << 10) + (low - 0xDC00);
        }
    }
    return RUNE_ERROR;
}

static char unescape_char(char c)
{
    switch (c) {
    case 'b':
        return '\b';
    case 'f':
        return '\f';
    case 'n':
        return '\n';
    case 'r':
        return '\r';
    case 't':
        return '\t';
    default:
        return c; /* A quote, backslash or slash. */
    }
}

/* Decodes a validated string body into the arena. Escapes only shrink, but an invalid byte grows to
 * the three bytes of U+FFFD. */
static bool unescape(struct json_reader *r, struct str body, struct str *s)
{
    size_t non_ascii = 0;
    for (size_t i = 0; i < body.n; i++)
        if ((uint8_t)body.p[i] >= 0x80)
            non_ascii++;
    size_t capacity = body.n + 2 * non_ascii + 1;
    char *out = arena_try_alloc(r->arena, capacity);
    if (!out) {
        err_set(&r->err, ERR_LIMIT, "decoded text exceeds the memory limit");
        set_error_position(r, r->at);
        return false;
    }

    /* The buffer borrows the arena memory, which is large enough that it never has to grow. */
    struct buf b = { .p = out, .capacity = capacity, .limit_bytes = capacity };
    for (size_t at = 0; at < body.n;) {
        size_t from = at;
        while (at < body.n && body.p[at] != '\\' && (uint8_t)body.p[at] < 0x80)
            at++;
        buf_append(&b, body.p + from, at - from);
        if (at == body.n)
            break;
        if ((uint8_t)body.p[at] >= 0x80) {
            size_t size;
            utf8_append(&b, utf8_decode(str_from(body, at), &size));
            at += size;
        } else if (body.p[at + 1] == 'u') {
            at += 2;
            utf8_append(&b, unescape_rune(body, &at));
        } else {
            buf_byte(&b, unescape_char(body.p[at + 1]));
            at += 2;
        }
    }

    ASSERT(b.p == out);
    *s = str_of(out, b.n);
    return true;
}

static bool read_string(struct json_reader *r, struct str *s)
{
    struct str body;
    bool plain;
    if (!scan_string(r, &body, &plain))
        return false;
    if (LIKELY(plain)) {
        *s = body;
        return true;
    }
    return unescape(r, body, s);
}

bool jr_str(struct json_reader *r, struct str *s)
{
    return expect(r, JR_STRING) && read_string(r, s);
}

/* Skips white space and checks that a quoted key follows. */
static bool expect_key(struct json_reader *r)
{
    skip_space(r);
    if (r->at >= r->text.n || r->text.p[r->at] != '"')
        return fail_byte(r, r->at, "looking for beginning of object key string");
    return true;
}

static bool parse_colon(struct json_reader *r)
{
    skip_space(r);
    if (r->at >= r->text.n || r->text.p[r->at] != ':')
        return fail_byte(r, r->at, "after object key");
    r->at++;
    return true;
}

bool jr_member(struct json_reader *r, struct str *key)
{
    ASSERT(r->failed || (r->frames[r->depth] & FRAME_OBJECT));
    return next_entry(r, '}', "after object key:value pair") && expect_key(r) &&
           read_string(r, key) && parse_colon(r);
}

/* Takes a separator, unless that is 0, at most one space, and a string that needs no decoding. */
static inline bool take_plain_string(struct str text, size_t *at, char separator, struct str *s)
{
    size_t start = *at;
    if (text.n - start < sizeof ", \"\"" || (separator && text.p[start] != separator))
        return false;
    start += separator != 0;
    start += text.p[start] == ' ';
    if (text.p[start] != '"')
        return false;

    const size_t end = plain_end(text, start + 1);
    *s = str_of(text.p + start + 1, end - start - 1);
    *at = end + 1;
    return end < text.n && text.p[end] == '"';
}

bool jr_string_member(struct json_reader *r, struct str *key, struct str *value)
{
    size_t at = r->at;
    const uint8_t frame = r->frames[r->depth];
    if (!r->failed && (frame & FRAME_OBJECT) &&
        take_plain_string(r->text, &at, frame & FRAME_COMMA ? ',' : 0, key) &&
        take_plain_string(r->text, &at, ':', value)) {
        r->frames[r->depth] |= FRAME_COMMA;
        r->at = at;
        return true;
    }

    *value = STR_EMPTY;
    return jr_member(r, key) && (jr_take_null(r) || jr_str(r, value));
}

/* Literals and numbers */

static bool parse_literal(struct json_reader *r, struct str word)
{
    for (size_t i = 1; i < word.n; i++) {
        if (r->at + i < r->text.n && r->text.p[r->at + i] == word.p[i])
            continue;
        char context[48];
        snprintf(context, sizeof context, "in literal %.*s (expecting '%c')", STR_ARG(word),
                 word.p[i]);
        return fail_token(r, r->at + i, context);
    }
    r->at += word.n;
    return true;
}

bool jr_bool(struct json_reader *r, bool *v)
{
    if (!expect(r, JR_BOOL))
        return false;
    bool value = r->text.p[r->at] == 't';
    if (!parse_literal(r, value ? STR("true") : STR("false")))
        return false;
    *v = value;
    return true;
}

bool jr_null(struct json_reader *r)
{
    return expect(r, JR_NULL) && parse_literal(r, STR("null"));
}

bool jr_take_null(struct json_reader *r)
{
    return jr_peek(r) == JR_NULL && jr_null(r);
}

static size_t digits_end(const struct json_reader *r, size_t at)
{
    while (at < r->text.n && ascii_is_digit(r->text.p[at]))
        at++;
    return at;
}

static bool is_at(const struct json_reader *r, size_t at, char c)
{
    return at < r->text.n && r->text.p[at] == c;
}

static bool scan_number(struct json_reader *r, struct str *text)
{
    size_t at = r->at, end;
    if (is_at(r, at, '-'))
        at++;
    end = digits_end(r, at);
    if (end == at)
        return fail_token(r, at, "in numeric literal");
    if (is_at(r, at, '0'))
        end = at + 1; /* Digits after a leading zero are not part of the number. */
    at = end;

    if (is_at(r, at, '.')) {
        end = digits_end(r, at + 1);
        if (end == at + 1)
            return fail_token(r, end, "after decimal point in numeric literal");
        at = end;
    }

    if (is_at(r, at, 'e') || is_at(r, at, 'E')) {
        at++;
        if (is_at(r, at, '+') || is_at(r, at, '-'))
            at++;
        end = digits_end(r, at);
        if (end == at)
            return fail_token(r, end, "in exponent of numeric literal");
        at = end;
    }

    *text = str_of(r->text.p + r->at, at - r->at);
    r->at = at;
    return true;
}

bool jr_number(struct json_reader *r, struct str *text)
{
    return expect(r, JR_NUMBER) && scan_number(r, text);
}

bool jr_f64(struct json_reader *r, double *v)
{
    struct str text;
    if (!jr_number(r, &text))
        return false;
    return num_parse_f64(text, v, /*range=*/NULL) ||
           jr_fail(r, "number %.*s is out of range", STR_ARG(str_sub(text, 0, 64)));
}

bool jr_i64(struct json_reader *r, int64_t *v)
{
    struct str text;
    if (!jr_number(r, &text))
        return false;
    return num_parse_i64(text, 10, v) ||
           jr_fail(r, "number %.*s is not a 64-bit integer", STR_ARG(str_sub(text, 0, 64)));
}

/* Skipping */

static bool skip_scalar(struct json_reader *r, enum jr_type type)
{
    struct str ignored;
    bool plain;
    switch (type) {
    case JR_STRING:
        return scan_string(r, &ignored, &plain);
    case JR_NUMBER:
        return scan_number(r, &ignored);
    case JR_BOOL:
        return parse_literal(r, r->text.p[r->at] == 't' ? STR("true") : STR("false"));
    case JR_NULL:
        return parse_literal(r, STR("null"));
    case JR_NONE:
    case JR_ARRAY:
    case JR_OBJECT:
        break;
    }
    return fail_end(r);
}

/* Advances to the next value of the open container. Validates a key without unescaping it. */
static bool skip_to_entry(struct json_reader *r)
{
    if (!(r->frames[r->depth] & FRAME_OBJECT))
        return jr_element(r);
    struct str ignored;
    bool plain;
    return next_entry(r, '}', "after object key:value pair") && expect_key(r) &&
           scan_string(r, &ignored, &plain) && parse_colon(r);
}

bool jr_skip(struct json_reader *r)
{
    int outer_depth = r->depth;
    do {
        enum jr_type type = jr_peek(r);
        if (type == JR_OBJECT || type == JR_ARRAY) {
            if (!enter_container(r, type))
                return false;
        } else if (!skip_scalar(r, type)) {
            return false;
        }

        /* Leave finished containers until one has another value. */
        while (r->depth > outer_depth && !skip_to_entry(r))
            if (r->failed)
                return false;
    } while (r->depth > outer_depth);
    return true;
}

bool jr_raw(struct json_reader *r, struct str *text)
{
    if (jr_peek(r) == JR_NONE)
        return fail_end(r);
    size_t from = r->at;
    if (!jr_skip(r))
        return false;
    *text = str_of(r->text.p + from, r->at - from);
    return true;
}

static void check_end(struct json_reader *r, bool whole_text)
{
    if (r->failed)
        return;

    /* The caller stopped inside a container without reporting an error. */
    if (r->depth > 0) {
        jr_fail(r, "unexpected value");
        return;
    }

    skip_space(r);
    if (whole_text && r->at < r->text.n)
        fail_byte(r, r->at, "after top-level value");
}

static bool finish(struct json_reader *r, bool whole_text, struct err *err)
{
    check_end(r, whole_text);
    if (!r->failed)
        return true;

    /* A syntax error later in the text takes precedence over a type error. */
    if (!r->syntax && r->err.code == ERR_INVALID) {
        struct json_reader whole;
        json_reader_init(&whole, r->text, r->arena);
        if (jr_skip(&whole))
            check_end(&whole, whole_text);
        if (whole.syntax)
            return err_copy(err, &whole.err);
    }
    return err_copy(err, &r->err);
}

bool jr_finish(struct json_reader *r, struct err *err)
{
    return finish(r, /*whole_text=*/true, err);
}

bool jr_finish_first(struct json_reader *r, struct err *err)
{
    return finish(r, /*whole_text=*/false, err);
}
