/* Translates the names of OpenTelemetry metrics, attributes and units.
 *
 * A metric name consists of a stem and up to three suffixes: the unit, the "per" unit and the type,
 * as in network_io_bytes_per_second_total. suffixes_of() derives them from the metric, and the
 * translation strategy decides how they are combined with the stem. The results must be the same
 * as in Prometheus, also for odd names, because queries refer to them. */
#include "base/utf8.h"
#include "remote/receive/otlp_int.h"

/* ---- escaping ---- */

/* Describes how escape() treats the characters that a name may not contain. */
struct escaping {
    bool colon_allowed, underscore_allowed;
    bool collapse; /* a run of such characters becomes one underscore, not one for each */
};

static bool is_allowed(char c, struct escaping rule)
{
    return ascii_is_alnum(c) || (c == ':' && rule.colon_allowed) ||
           (c == '_' && rule.underscore_allowed);
}

/* Removes the characters that are not allowed from the start of text. */
static struct str skip_disallowed(struct str text, struct escaping rule)
{
    size_t i = 0;
    while (i < text.n && !is_allowed(text.p[i], rule))
        i++;
    return str_from(text, i);
}

/* Removes the allowed characters from the start of *text and returns them. */
static struct str cut_word(struct str *text, struct escaping rule)
{
    struct str word = str_of(text->p, 0);
    while (word.n < text->n && is_allowed(text->p[word.n], rule))
        word.n++;
    *text = str_from(*text, word.n);
    return word;
}

static void escape(struct buf *out, struct str text, struct escaping rule)
{
    buf_str(out, cut_word(&text, rule));

    while (text.n > 0) {
        struct str rest = skip_disallowed(text, rule);
        buf_fill(out, '_', rule.collapse ? 1 : utf8_count(str_sub(text, 0, text.n - rest.n)));
        buf_str(out, cut_word(&rest, rule));
        text = rest;
    }
}

static bool only_underscores(struct str text)
{
    size_t i = 0;
    while (i < text.n && text.p[i] == '_')
        i++;
    return i == text.n;
}

bool otlp_label_name(struct buf *out, const struct otlp_config *config, struct str name,
                     struct err *err)
{
    if (name.n == 0)
        return err_set(err, ERR_INVALID, "label name is empty");
    if (!otlp_escapes(config->translation)) {
        buf_str(out, name);
        return true;
    }

    /* The double underscores around a reserved name such as __meta__ are never collapsed. */
    bool preserve = config->label_name_preserve_multiple_underscores;
    size_t start = out->n;
    size_t outer_underscores =
        name.n >= 4 && str_starts(name, STR("__")) && str_ends(name, STR("__")) ? 2 : 0;
    buf_fill(out, '_', outer_underscores);
    escape(out, str_sub(name, outer_underscores, name.n - 2 * outer_underscores),
           (struct escaping){ .underscore_allowed = preserve, .collapse = !preserve });
    buf_fill(out, '_', outer_underscores);

    struct str escaped = str_from(buf_view(out), start), prefix = STR_EMPTY;
    if (ascii_is_digit(escaped.p[0]))
        prefix = STR("key_");
    else if (config->label_name_underscore_sanitization && escaped.p[0] == '_' &&
             !str_starts(escaped, STR("__")))
        prefix = STR("key");

    if (prefix.n == 0 && only_underscores(escaped)) {
        err_set(err, ERR_INVALID, "normalization for label name %s resulted in invalid name %s",
                go_quoted(name).text, go_quoted(escaped).text);
        buf_truncate(out, start);
        return false;
    }
    /* Insert the prefix before the name. Appending it first only makes room. */
    if (prefix.n > 0) {
        buf_str(out, prefix);
        memmove(out->p + start + prefix.n, out->p + start, escaped.n);
        memcpy(out->p + start, prefix.p, prefix.n);
    }
    return true;
}

/* ---- units ---- */

enum unit_position { NUMERATOR, DENOMINATOR };

/* The words for UCUM codes. A code without a word for its position is used as it is. */
static const struct unit {
    struct str code;
    const char *words[2];
} units[] = {
    { STR_INIT("%"), { "percent" } },
    { STR_INIT("1"), { "" } },
    { STR_INIT("A"), { "amperes" } },
    { STR_INIT("By"), { "bytes" } },
    { STR_INIT("Cel"), { "celsius" } },
    { STR_INIT("GBy"), { "gigabytes" } },
    { STR_INIT("GiBy"), { "gibibytes" } },
    { STR_INIT("Hz"), { "hertz" } },
    { STR_INIT("J"), { "joules" } },
    { STR_INIT("KBy"), { "kilobytes" } },
    { STR_INIT("KiBy"), { "kibibytes" } },
    { STR_INIT("MBy"), { "megabytes" } },
    { STR_INIT("MiBy"), { "mebibytes" } },
    { STR_INIT("TBy"), { "terabytes" } },
    { STR_INIT("TiBy"), { "tibibytes" } }, /* Prometheus spells it this way */
    { STR_INIT("V"), { "volts" } },
    { STR_INIT("W"), { "watts" } },
    { STR_INIT("d"), { "days", "day" } },
    { STR_INIT("g"), { "grams" } },
    { STR_INIT("h"), { "hours", "hour" } },
    { STR_INIT("m"), { "meters", "minute" } },
    { STR_INIT("min"), { "minutes" } },
    { STR_INIT("mo"), { NULL, "month" } },
    { STR_INIT("ms"), { "milliseconds" } },
    { STR_INIT("ns"), { "nanoseconds" } },
    { STR_INIT("s"), { "seconds", "second" } },
    { STR_INIT("us"), { "microseconds" } },
    { STR_INIT("w"), { NULL, "week" } },
    { STR_INIT("y"), { NULL, "year" } },
};

/* Returns the word for one side of a unit. An annotation such as {request} has none. */
static struct str unit_word(struct str code, enum unit_position position)
{
    code = utf8_trim(code);
    if (str_find_byte(code, '{') != STR_NPOS || str_find_byte(code, '}') != STR_NPOS)
        return STR_EMPTY;

    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        if (units[i].words[position] && str_eq(units[i].code, code))
            return str_c(units[i].words[position]);
    return code;
}

/* Each member is empty if the metric has no such suffix. */
struct suffixes {
    struct str unit; /* "bytes" */
    struct str per;  /* "second", without the "per_" */
    struct str type; /* "total" or "ratio" */
};

static struct suffixes suffixes_of(struct str unit, enum otlp_kind kind)
{
    size_t slash = str_find_byte(unit, '/');
    struct str type = STR_EMPTY;
    if (kind == OTLP_COUNTER)
        type = STR("total");
    else if (kind == OTLP_GAUGE && str_eq(unit, STR("1")))
        type = STR("ratio");

    return (struct suffixes){
        .unit = unit_word(str_sub(unit, 0, slash), NUMERATOR),
        .per = slash == STR_NPOS ? STR_EMPTY : unit_word(str_from(unit, slash + 1), DENOMINATOR),
        .type = type,
    };
}

/* In units, and in names that get suffixes, underscores separate words like any punctuation. */
static const struct escaping word_rule = { .colon_allowed = true, .collapse = true };

static void drop_last_underscore(struct buf *out, size_t start)
{
    if (out->n > start && out->p[out->n - 1] == '_')
        buf_truncate(out, out->n - 1);
}

/* Appends "per_" and the escaped word, without an underscore at the end. */
static void write_escaped_per(struct buf *out, struct str word)
{
    buf_c(out, "per_");
    escape(out, skip_disallowed(word, word_rule), word_rule);
    drop_last_underscore(out, /*start=*/0);
}

void otlp_unit_name(struct buf *out, struct str unit)
{
    /* The kind affects only the type suffix, which is not used here. */
    const struct suffixes suffixes = suffixes_of(unit, OTLP_SUM);
    size_t start = out->n;

    escape(out, skip_disallowed(suffixes.unit, word_rule), word_rule);
    if (suffixes.per.n == 0) {
        drop_last_underscore(out, start);
        return;
    }
    if (out->n > start)
        buf_byte(out, '_');
    write_escaped_per(out, suffixes.per);
}

/* ---- metric names ---- */

/* Removes a suffix from a name, together with the byte before it, whatever that byte is. */
static struct str without_suffix(struct str name, struct str suffix)
{
    bool present = suffix.n > 0 && name.n > suffix.n + 1 && str_ends(name, suffix);
    return present ? str_sub(name, 0, name.n - suffix.n - 1) : name;
}

/* Appends the name as it is, followed by those suffixes that it does not end with already. */
static void write_unescaped(struct buf *out, struct str name, const struct suffixes *suffixes)
{
    struct buf per = { 0 };
    if (suffixes->per.n > 0) {
        buf_c(&per, "per_");
        buf_str(&per, suffixes->per);
    }

    struct str stem = without_suffix(without_suffix(name, suffixes->type), buf_view(&per));
    const struct str endings[] = { str_ends(stem, suffixes->unit) ? STR_EMPTY : suffixes->unit,
                                   buf_view(&per), suffixes->type };
    buf_str(out, stem);
    for (size_t i = 0; i < ARRAY_LEN(endings); i++) {
        if (endings[i].n > 0) {
            buf_byte(out, '_');
            buf_str(out, endings[i]);
        }
    }
    buf_deinit(&per);
}

/* Appends the words of the name and then the suffixes, each with an underscore in front. The type
 * moves to the end from wherever it occurs. The unit is omitted if it is a word of the name. */
static void write_words(struct buf *out, struct str name, struct escaping rule,
                        const struct suffixes *suffixes)
{
    bool has_per = skip_disallowed(suffixes->per, word_rule).n > 0;
    struct str unit = skip_disallowed(suffixes->unit, word_rule);
    bool needs_unit = unit.n > 0 && !str_eq(unit, suffixes->type);

    name = skip_disallowed(name, rule);
    while (name.n > 0) {
        struct str word = cut_word(&name, rule);
        name = skip_disallowed(name, rule);
        needs_unit &= !str_eq(word, unit);
        if (!str_eq(word, suffixes->type)) {
            buf_byte(out, '_');
            buf_str(out, word);
        }
    }

    if (needs_unit) {
        buf_byte(out, '_');
        escape(out, unit, word_rule);
    }
    if (has_per) {
        drop_last_underscore(out, /*start=*/0);
        buf_byte(out, '_');
        write_escaped_per(out, suffixes->per);
    }
    if (suffixes->type.n > 0) {
        buf_byte(out, '_');
        buf_str(out, suffixes->type);
    }
}

bool otlp_metric_name(struct buf *out, enum otlp_translation strategy, struct str name,
                      struct str unit, enum otlp_kind kind, struct err *err)
{
    bool with_suffixes =
        strategy == OTLP_UNDERSCORE_WITH_SUFFIXES || strategy == OTLP_UTF8_WITH_SUFFIXES;
    const struct suffixes suffixes = with_suffixes
                                         ? suffixes_of(unit, kind)
                                         : (struct suffixes){ STR_EMPTY, STR_EMPTY, STR_EMPTY };
    if (!otlp_escapes(strategy)) {
        write_unescaped(out, name, &suffixes);
        return true;
    }

    /* The underscore in front of the first word stays only if that word starts with a digit. */
    struct buf words = { 0 };
    struct escaping rule = word_rule;
    rule.underscore_allowed = !with_suffixes;
    write_words(&words, name, rule, &suffixes);
    struct str result =
        str_from(buf_view(&words), words.n > 1 && ascii_is_digit(words.p[1]) ? 0 : 1);
    buf_str(out, result);

    bool ok = true;
    if (result.n == 0)
        ok = err_set(err, ERR_INVALID, "normalization for metric %s resulted in empty name",
                     go_quoted(name).text);
    else if (only_underscores(result) && !str_eq(result, name))
        ok = err_set(err, ERR_INVALID, "normalization for metric %s resulted in invalid name %s",
                     go_quoted(name).text, go_quoted(result).text);
    buf_deinit(&words);
    return ok;
}
