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
static char peek(struct scanner *scanner)
{
    while (scanner->at < scanner->end && is_space(*scanner->at))
        scanner->at++;
    return scanner->at < scanner->end ? *scanner->at : '\0';
}

static bool consume(struct scanner *scanner, char c)
{
    if (peek(scanner) != c)
        return false;
    scanner->at++;
    return true;
}

/* Skips the string whose opening quote is the next byte. */
static bool skip_string(struct scanner *scanner)
{
    for (const char *p = scanner->at + 1; p < scanner->end; p++) {
        if (*p == '"') {
            scanner->at = p + 1;
            return true;
        }
        if (*p == '\\') {
            p++;
            if (p == scanner->end)
                break;
        }
    }
    return false;
}

/* Skips the object or array whose opening bracket is the next byte. */
static bool skip_container(struct scanner *scanner)
{
    size_t depth = 0;
    while (scanner->at < scanner->end) {
        const char c = *scanner->at;
        if (c == '"') {
            if (!skip_string(scanner))
                return false;
            continue;
        }

        scanner->at++;
        if (c == '{' || c == '[') {
            depth++;
        } else if (c == '}' || c == ']') {
            depth--;
            if (depth == 0)
                return true;
        }
    }
    return false;
}

static bool skip_value(struct scanner *scanner)
{
    const char first = peek(scanner);
    if (first == '"')
        return skip_string(scanner);
    if (first == '{' || first == '[')
        return skip_container(scanner);

    const char *start = scanner->at;
    while (scanner->at < scanner->end &&
           (ascii_is_alnum(*scanner->at) || memchr("+-.", *scanner->at, 3)))
        scanner->at++;
    return scanner->at > start;
}

static bool copy_value(struct scanner *scanner, struct buf *out)
{
    (void)peek(scanner);
    const char *start = scanner->at;
    if (!skip_value(scanner))
        return false;
    buf_append(out, start, (size_t)(scanner->at - start));
    return true;
}

/* Returns the entry for a member name, or NULL if the member is not wanted. A name with an escape
 * sequence could spell any wanted name, so its whole value is kept. */
static const struct json_member *find_member(const struct json_member *members, struct str name)
{
    static const struct json_member whole = { 0 };
    for (; members->name.n; members++)
        if (members->name.n == name.n && str_eq_nocase(members->name, name))
            return members;
    return str_find_byte(name, '\\') == STR_NPOS ? NULL : &whole;
}

static bool filter_value(struct scanner *scanner, const struct json_member *members,
                         struct buf *out);

/* Filters an object. Any other value is copied. */
static bool filter_object(struct scanner *scanner, const struct json_member *members,
                          struct buf *out)
{
    if (!consume(scanner, '{'))
        return copy_value(scanner, out);

    buf_byte(out, '{');
    size_t kept = 0;
    for (bool more = peek(scanner) != '}'; more; more = consume(scanner, ',')) {
        if (peek(scanner) != '"')
            return false;
        const char *start = scanner->at;
        if (!skip_string(scanner))
            return false;
        const struct str quoted = str_of(start, (size_t)(scanner->at - start));
        if (!consume(scanner, ':'))
            return false;

        const struct json_member *member = find_member(members, str_of(start + 1, quoted.n - 2));
        if (member) {
            if (kept > 0)
                buf_byte(out, ',');
            kept++;
            buf_str(out, quoted);
            buf_byte(out, ':');
        }
        const bool ok = member ? filter_value(scanner, member->members, out) : skip_value(scanner);
        if (!ok)
            return false;
    }
    buf_byte(out, '}');
    return consume(scanner, '}');
}

static bool filter_value(struct scanner *scanner, const struct json_member *members,
                         struct buf *out)
{
    if (!members)
        return copy_value(scanner, out);
    if (!consume(scanner, '['))
        return filter_object(scanner, members, out);

    buf_byte(out, '[');
    for (bool more = peek(scanner) != ']'; more;) {
        if (!filter_object(scanner, members, out))
            return false;
        more = consume(scanner, ',');
        if (more)
            buf_byte(out, ',');
    }
    buf_byte(out, ']');
    return consume(scanner, ']');
}

bool json_filter(struct str text, const struct json_member *members, struct buf *out)
{
    if (text.n == 0)
        return false;

    struct scanner scanner = { text.p, text.p + text.n };
    if (!filter_value(&scanner, members, out))
        return false;
    (void)peek(&scanner);
    return scanner.at == scanner.end;
}
