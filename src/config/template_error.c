/* Replaces the type names in the error of a template. The names are those of struct tval_class. */
#include "config/template_error.h"

#include "base/buf.h"

struct wording {
    const char *go, *plain;
};

/* A name precedes the names that it starts with. */
static const struct wording types[] = {
    { "*template.Data", "the notification" },
    { "template.Alerts", "a list of alerts" },
    { "[]template.Alert", "a list of alerts" },
    { "template.Alert", "an alert" },
    { "template.KV", "a set of labels" },
    { "map[string]string", "a set of labels" },
    { "template.Pairs", "a list of name and value pairs" },
    { "template.Pair", "a name and value pair" },
    { "template.Strings", "a list of strings" },
    { "[]string", "a list of strings" },
    { "template.HTML", "HTML text" },
    { "template.URL", "a URL" },
    { "struct { Labels map[string]string; ExternalLabels map[string]string; ExternalURL string; "
      "Value interface {} }",
      "the data of a rule" },
    { "*template.sample", "a sample" },
    { "template.queryResult", "a query result" },
    { "*histogram.FloatHistogram", "a histogram" },
    { "time.Time", "a time" },
    { "time.Duration", "a duration" },
    { "time.Month", "a month" },
    { "time.Weekday", "a weekday" },
    { "*time.Location", "a time zone" },
    { "map[string]interface {}", "a map" },
    { "[]interface {}", "a list" },
    { "interface {}", "an empty value" },
    { "float64", "a number" },
    { "int64", "an integer" },
};

/* Elsewhere in a message, these are ordinary words. */
static const struct wording phrases[] = {
    { "type string", "a string" },
    { "type int ", "an integer " },
    { "type bool", "a boolean" },
    { "executing \"\" at ", "at " },
};

static const struct wording *find_wording(const struct wording *table, size_t count,
                                          struct str text)
{
    for (size_t i = 0; i < count; i++)
        if (str_starts(text, str_c(table[i].go)))
            return &table[i];
    return NULL;
}

struct str template_error_reword(struct arena *arena, struct str text)
{
    const size_t start = str_find(text, STR("template: "));
    if (start == STR_NPOS)
        return text;

    struct buf out = { 0 };
    buf_str(&out, str_sub(text, 0, start));
    for (struct str rest = str_from(text, start); rest.n;) {
        const size_t prefix = str_starts(rest, STR("type ")) ? strlen("type ") : 0;
        const struct wording *type = find_wording(types, ARRAY_LEN(types), str_from(rest, prefix));
        const struct wording *phrase = find_wording(phrases, ARRAY_LEN(phrases), rest);
        if (type) {
            buf_c(&out, type->plain);
            rest = str_from(rest, prefix + strlen(type->go));
        } else if (phrase) {
            buf_c(&out, phrase->plain);
            rest = str_from(rest, strlen(phrase->go));
        } else {
            buf_byte(&out, rest.p[0]);
            rest = str_from(rest, 1);
        }
    }
    return arena_str_take(arena, &out);
}
