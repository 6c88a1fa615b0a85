/* The parser for Alertmanager's classic matcher syntax, which predates UTF-8 label names.
 *
 * A matcher is a name of the form [a-zA-Z_:][a-zA-Z0-9_:]*, an operator and a value. The value is
 * all the remaining text, so it may contain spaces, braces and further operators. Quotes around it
 * are optional. A list separates matchers with commas and may have a brace at either end.
 *
 * The syntax is ambiguous in places, and existing configurations depend on how Alertmanager
 * resolves that. The comments below point out these cases. The error messages are Alertmanager's,
 * because the API returns them to clients.
 *
 * The syntax is described under "Classic matchers" in Alertmanager's configuration reference. */
#include "model/matcher_int.h"

#include "base/utf8.h"

/* The white space that may surround the parts of a matcher. It excludes the vertical tab. */
#define BLANKS STR(" \t\n\f\r")

static size_t name_length(struct str text)
{
    size_t length = 0;
    while (length < text.n &&
           (ascii_is_alnum(text.p[length]) || text.p[length] == '_' || text.p[length] == ':'))
        length++;
    return length > 0 && ascii_is_digit(text.p[0]) ? 0 : length;
}

/* Decodes a value into the arena. The only escape sequences are \n, \" and \\. Any other backslash
 * stands for itself, so that a regular expression such as \d+ needs no doubling. Returns false
 * unless the value has no unescaped quotes, or exactly one at each end. */
static bool decode_value(struct arena *arena, struct str source, struct str *out)
{
    char *decoded = arena_alloc(arena, source.n + 1);
    size_t length = 0, quotes = 0, quotes_at_ends = 0;

    for (size_t i = 0; i < source.n; i++) {
        char c = source.p[i], next = i + 1 < source.n ? source.p[i + 1] : '\0';
        if (c == '"') {
            quotes++;
            if (i == 0 || i == source.n - 1)
                quotes_at_ends++;
        } else if (c == '\\' && (next == 'n' || next == '"' || next == '\\')) {
            decoded[length++] = next == 'n' ? '\n' : next;
            i++;
        } else {
            decoded[length++] = c;
        }
    }

    *out = str_of(decoded, length);
    return quotes == 0 || (quotes == 2 && quotes_at_ends == 2);
}

/* Parses all of `text` as one matcher and appends it to the list. */
static bool parse_item(struct matcher_list *list, struct str text, struct err *err)
{
    struct str rest = str_trim_set(text, BLANKS);
    struct str name = str_sub(rest, 0, name_length(rest));
    rest = str_trim_set(str_from(rest, name.n), BLANKS);

    enum match_op op;
    size_t op_length = match_op_parse_prefix(rest, &op);
    if (name.n == 0 || op_length == 0) {
        err_set(err, ERR_INVALID, "bad matcher format: %.*s", STR_ARG(text));
        return err_add_hint(err, "A matcher has the form name=value. Put a value or comment that "
                                 "contains spaces in quotes.");
    }

    struct str source = str_trim_set(str_from(rest, op_length), BLANKS), value;
    if (!utf8_valid(source))
        return err_set(err, ERR_INVALID, "matcher value not valid UTF-8: %.*s", STR_ARG(source));
    if (!decode_value(list->arena, source, &value))
        return err_set(err, ERR_INVALID, "matcher value contains unescaped double quote: %.*s",
                       STR_ARG(source));
    return matcher_list_add(list, op, arena_str(list->arena, name), value, err);
}

/* Returns the offset of the first comma outside quotes, or STR_NPOS.
 *
 * A backslash cannot escape a comma. Inside quotes it applies to the first character after the
 * commas instead, so the quote in "\," does not close the string. */
static size_t find_separator(struct str text)
{
    bool quoted = false;
    for (size_t i = 0; i < text.n; i++) {
        if (text.p[i] == ',' && !quoted)
            return i;
        if (text.p[i] == '"')
            quoted = !quoted;

        if (text.p[i] == '\\') {
            while (quoted && i + 1 < text.n && text.p[i + 1] == ',')
                i++;
            if (i + 1 < text.n && text.p[i + 1] != ',')
                i++;
        }
    }
    return STR_NPOS;
}

bool matchers_parse_classic(struct matcher_list *list, struct str text, bool single,
                            struct err *err)
{
    if (single)
        return parse_item(list, text, err);

    /* A list, unlike a single matcher, may contain invalid UTF-8. Such bytes become U+FFFD. */
    text = utf8_repair(list->arena, text);

    /* The braces need not be paired. */
    if (str_starts(text, STR("{")))
        text = str_from(text, 1);
    if (str_ends(text, STR("}")))
        text.n--;

    size_t comma;
    while ((comma = find_separator(text)) != STR_NPOS) {
        if (!parse_item(list, str_sub(text, 0, comma), err))
            return false;
        text = str_from(text, comma + 1);
    }

    /* Only the last item may be empty, and only it loses non-ASCII white space at its ends. */
    text = utf8_trim(text);
    return text.n == 0 || parse_item(list, text, err);
}
