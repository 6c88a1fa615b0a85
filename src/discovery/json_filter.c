/* Implements the filter as a recursive descent over the wanted members. All other values are
 * skipped or copied in a loop that counts brackets, so deep input does not deepen the stack. */
#include "discovery/json_filter.h"

#include <string.h>

struct scanner {
    const char *at, *end;
};

static bool is_space(char c)
{
    return c == ' ' || c == '\n' || c == '\r' || c == '\t';
}

/* Skips whitespace and returns the next byte without consuming it, or 0 at the end of the text. */
static char peek(struct scanner *s)
{
    while (s->at < s->end && is_space(*s->at))
        s->at++;
    return s->at < s->end ? *s->at : '\0';
}

static bool consume(struct scanner *s, char c)
{
    if (peek(s) != c)
        return false;
    s->at++;
    return true;
}

/* Skips the string whose opening quote is the next byte. */
static bool skip_string(struct scanner *s)
{
    for (const char *p = s->at + 1; p < s->end; p++) {
        if (*p == '"') {
            s->at = p + 1;
            return true;
        }
        if (*p == '\\' && ++p == s->end)
            break;
    }
    return false;
}

/* Skips the object or array whose opening bracket is the next byte. */
static bool skip_container(struct scanner *s)
{
    size_t depth = 0;
    while (s->at < s->end) {
        const char c = *s->at;
        if (c == '"') {
            if (!skip_string(s))
                return false;
            continue;
        }

        s->at++;
        if (c == '{' || c == '[')
            depth++;
        else if ((c == '}' || c == ']') && --depth == 0)
            return true;
    }
    return false;
}

static bool skip_value(struct scanner *s)
{
    const char first = peek(s);
    if (first == '"')
        return skip_string(s);
    if (first == '{' || first == '[')
        return skip_container(s);

    const char *start = s->at;
    while (s->at < s->end && (ascii_is_alnum(*s->at) || memchr("+-.", *s->at, 3)))
        s->at++;
    return s->at > start;
}

static bool copy_value(struct scanner *s, struct buf *out)
{
    (void)peek(s);
    const char *start = s->at;
    if (!skip_value(s))
        return false;
    buf_append(out, start, (size_t)(s->at - start));
    return true;
}

/* Returns the entry for a member name, or NULL if the member is not wanted. */
static const struct json_member *find_member(const struct json_member *members, struct str name)
{
    static const struct json_member whole = { 0 };
    for (; members->name.n; members++)
        if (members->name.n == name.n && str_eq_nocase(members->name, name))
            return members;
    return str_find_byte(name, '\\') == STR_NPOS ? NULL : &whole;
}

static bool filter_value(struct scanner *s, const struct json_member *members, struct buf *out);

/* Filters an object. Any other value is copied. */
static bool filter_object(struct scanner *s, const struct json_member *members, struct buf *out)
{
    if (!consume(s, '{'))
        return copy_value(s, out);

    buf_byte(out, '{');
    size_t kept = 0;
    for (bool more = peek(s) != '}'; more; more = consume(s, ',')) {
        if (peek(s) != '"')
            return false;
        const char *start = s->at;
        if (!skip_string(s))
            return false;
        const struct str quoted = str_of(start, (size_t)(s->at - start));
        if (!consume(s, ':'))
            return false;

        const struct json_member *member = find_member(members, str_of(start + 1, quoted.n - 2));
        if (member) {
            if (kept++)
                buf_byte(out, ',');
            buf_str(out, quoted);
            buf_byte(out, ':');
        }
        if (!(member ? filter_value(s, member->members, out) : skip_value(s)))
            return false;
    }
    buf_byte(out, '}');
    return consume(s, '}');
}

static bool filter_value(struct scanner *s, const struct json_member *members, struct buf *out)
{
    if (!members)
        return copy_value(s, out);
    if (!consume(s, '['))
        return filter_object(s, members, out);

    buf_byte(out, '[');
    for (bool more = peek(s) != ']'; more;) {
        if (!filter_object(s, members, out))
            return false;
        more = consume(s, ',');
        if (more)
            buf_byte(out, ',');
    }
    buf_byte(out, ']');
    return consume(s, ']');
}

bool json_filter(struct str text, const struct json_member *members, struct buf *out)
{
    if (text.n == 0)
        return false;

    struct scanner s = { text.p, text.p + text.n };
    if (!filter_value(&s, members, out))
        return false;
    (void)peek(&s);
    return s.at == s.end;
}
