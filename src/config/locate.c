/* Converts the errors of the YAML parser and the binder to notices that have one line number and
 * one message each. A fatal error has its line in err->line. Type errors, such as unknown fields,
 * are a list in the binding, and each begins with "line <number>: ". */
#include "config/locate.h"

#include "base/num.h"

/* Removes a leading "line <number>: " from *text and returns the number, or 0 if there is none. */
static uint32_t take_line_number(struct str *text)
{
    const struct str prefix = STR("line ");
    size_t end = str_find(*text, STR(": "));
    uint64_t line;
    if (!str_starts(*text, prefix) || end == STR_NPOS ||
        !num_parse_u64(str_sub(*text, prefix.n, end - prefix.n), 10, &line) || line > UINT32_MAX)
        return 0;

    *text = str_from(*text, end + 2);
    return (uint32_t)line;
}

static void add_location(struct notices *notices, struct str included, uint32_t line,
                         struct str field, struct str message)
{
    const char *separator = field.n ? ": " : "";
    if (included.n)
        notice_add(notices, NOTICE_LOCATION, 0, NULL, 0, "%.*s: line %u: %.*s%s%.*s",
                   STR_ARG(included), line, STR_ARG(field), separator, STR_ARG(message));
    else
        notice_add(notices, NOTICE_LOCATION, line, NULL, 0, "%.*s%s%.*s", STR_ARG(field), separator,
                   STR_ARG(message));
}

void config_locate_error(const struct binding *b, struct str included, const struct err *err)
{
    if (err->line) {
        struct str message = err_text(err), field = b->field;
        if (str_starts(message, STR("yaml: "))) {
            message = str_from(message, strlen("yaml: "));
            take_line_number(&message); /* Upstream's number can be one less than err->line. */
            field = STR("invalid YAML");
        }
        add_location(b->notices, included, err->line, field, message);
        return;
    }

    for (size_t i = 0; i < b->type_errors_count; i++) {
        struct str message = b->type_errors[i];
        uint32_t line = take_line_number(&message);
        if (line)
            add_location(b->notices, included, line, STR_EMPTY, message);
    }
}
