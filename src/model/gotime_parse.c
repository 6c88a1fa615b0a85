/* Parses a time according to a Go layout such as "2006-01-02 15:04".
 *
 * Parsing has two phases. The first walks the layout with go_time_layout_next() and stores the
 * value of each element in an array that is indexed by the element. It checks syntax and the fixed
 * range of each number. The second phase combines the values into a date, a time of day and a zone.
 *
 * The accepted syntax follows the documentation of Go's time.Parse. The error messages are part of
 * the interface, because they appear in API responses and in the output of tocsinctl. */
#include "model/gotime.h"

#include "model/gotime_int.h"

#define ELEMENT_COUNT (LAYOUT_FRACTION_9 + 1)
#define DAY_S         86400

struct parser {
    struct str rest; /* the input that has not been consumed */

    /* LAYOUT_PM is 1 for the afternoon, LAYOUT_OFFSET is in seconds, and LAYOUT_FRACTION_9 is in
     * nanoseconds. An element that is not present has the value 0. */
    int values[ELEMENT_COUNT];
    bool present[ELEMENT_COUNT];

    struct str abbreviation;
    int abbreviation_offset_s; /* the 3 hours of "GMT+3" */
    const char *out_of_range;  /* the name of the first number that was out of range */
};

/* A number in the input. */
struct number_format {
    const char *name;
    size_t digits_max;
    int min, max;
};

/* Days are checked in the second phase, when the month and the year are known. */
static const struct number_format number_formats[ELEMENT_COUNT] = {
    [LAYOUT_MONTH] = { "month", 2, 1, 12 },          [LAYOUT_DAY] = { "day", 2, 0, 99 },
    [LAYOUT_YEARDAY] = { "day-of-year", 3, 0, 999 }, [LAYOUT_HOUR] = { "hour", 2, 0, 23 },
    [LAYOUT_HOUR12] = { "hour", 2, 0, 12 },          [LAYOUT_MINUTE] = { "minute", 2, 0, 59 },
    [LAYOUT_SECOND] = { "second", 2, 0, 59 },
};

/* ---- Phase one. Each read function consumes input and returns false on a mismatch. ---- */

/* Records the value of an element. Returns true, so that a read function can end with it. */
static bool store(struct parser *parser, enum layout_element element, int value)
{
    parser->values[element] = value;
    parser->present[element] = true;
    return true;
}

static bool read_exact(struct parser *parser, struct str expected)
{
    bool found = str_starts(parser->rest, expected);
    if (found)
        parser->rest = str_from(parser->rest, expected.n);
    return found;
}

static size_t count_digits(struct str s)
{
    size_t n = 0;
    while (n < s.n && ascii_is_digit(s.p[n]))
        n++;
    return n;
}

static bool read_number(struct parser *parser, const struct number_format *format,
                        size_t digits_min, int *value)
{
    size_t digits = count_digits(str_sub(parser->rest, 0, format->digits_max));
    if (digits < digits_min)
        return false;

    *value = 0;
    for (size_t i = 0; i < digits; i++)
        *value = *value * 10 + (parser->rest.p[i] - '0');
    parser->rest = str_from(parser->rest, digits);

    if (*value < format->min || *value > format->max)
        parser->out_of_range = format->name;
    return parser->out_of_range == NULL;
}

/* Reads the text between two elements. A run of spaces matches any run of spaces, and also the end
 * of the input. */
static bool read_literal(struct parser *parser, struct str literal)
{
    for (size_t i = 0; i < literal.n; i++) {
        bool is_space = literal.p[i] == ' ';
        bool optional = is_space && (parser->rest.n == 0 || (i > 0 && literal.p[i - 1] == ' '));
        if (!read_exact(parser, str_sub(literal, i, 1)) && !optional)
            return false;
        while (is_space && read_exact(parser, STR(" ")))
            continue;
    }
    return true;
}

/* Reads a month, a day or a part of the time of day. The layout text selects the padding: "02"
 * requires all digits, "_2" allows leading spaces, and "2" has none. */
static bool read_field(struct parser *parser, const struct layout_chunk *chunk)
{
    const struct number_format *format = &number_formats[chunk->element];
    size_t digits_min = chunk->text.p[0] == '0' ? format->digits_max : 1;
    for (size_t i = 0; chunk->text.p[i] == '_'; i++)
        read_exact(parser, STR(" "));

    int value;
    enum layout_element element = chunk->element == LAYOUT_HOUR12 ? LAYOUT_HOUR : chunk->element;
    return read_number(parser, format, digits_min, &value) && store(parser, element, value);
}

/* Reads four digits, or two digits that select a year from 1969 to 2068. */
static bool read_year(struct parser *parser, size_t digits)
{
    int year;
    if (!read_number(parser, &(struct number_format){ "year", digits, 0, 9999 }, digits, &year))
        return false;
    if (digits == 2)
        year += year >= 69 ? 1900 : 2000;
    return store(parser, LAYOUT_YEAR, year);
}

/* Reads the English name of a month or weekday, in any case. */
static bool read_name(struct parser *parser, const struct layout_chunk *chunk)
{
    bool is_month = chunk->element == LAYOUT_MONTH_NAME;
    /* Months are 1 to 12 and weekdays are 0 to 6. Any other number has an empty name. */
    for (int i = 0; i <= 12; i++) {
        struct str name = is_month ? go_month_name(i) : go_weekday_name(i);
        if (chunk->text.n == 3)
            name = str_sub(name, 0, 3);

        if (name.n > 0 && str_eq_nocase(name, str_sub(parser->rest, 0, name.n))) {
            parser->rest = str_from(parser->rest, name.n);
            return store(parser, is_month ? LAYOUT_MONTH : LAYOUT_WEEKDAY_NAME, i);
        }
    }
    return false;
}

/* Returns the number of digits in a leading ".123" or ",123", or 0 if there is none. */
static size_t fraction_digits(struct str s)
{
    return s.n > 0 && (s.p[0] == '.' || s.p[0] == ',') ? count_digits(str_from(s, 1)) : 0;
}

/* Reads the separator and the given number of digits, if that is not 0. Truncates to
 * nanoseconds. */
static bool read_fraction(struct parser *parser, size_t digits)
{
    if (digits == 0)
        return true;
    if (digits > fraction_digits(parser->rest))
        return false;

    int ns = 0;
    for (size_t i = 1; i <= 9; i++)
        ns = ns * 10 + (i <= digits ? parser->rest.p[i] - '0' : 0);
    parser->rest = str_from(parser->rest, 1 + digits);
    return store(parser, LAYOUT_FRACTION_9, ns);
}

/* Reads "+" or "-" and returns 1 or -1. Returns 0 if neither is present. */
static int read_sign(struct parser *parser)
{
    if (read_exact(parser, STR("+")))
        return 1;
    return read_exact(parser, STR("-")) ? -1 : 0;
}

/* Reads an offset from UTC, such as "+02:00" or "Z", with the fields that the layout has. */
static bool read_offset(struct parser *parser, const struct layout_chunk *chunk)
{
    static const struct number_format parts[] = {
        { "time zone offset hour", 2, 0, 24 },
        { "time zone offset minute", 2, 0, 60 },
        { "time zone offset second", 2, 0, 60 },
    };
    if (chunk->utc_as_z && read_exact(parser, STR("Z")))
        return store(parser, LAYOUT_OFFSET, 0);

    int sign = read_sign(parser);
    if (sign == 0)
        return false;

    int seconds = 0;
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        int part = 0;
        struct str separator = i > 0 && chunk->colon ? STR(":") : STR_EMPTY;
        if (i < chunk->offset_fields &&
            !(read_exact(parser, separator) && read_number(parser, &parts[i], 2, &part)))
            return false;
        seconds = seconds * 60 + part;
    }
    return store(parser, LAYOUT_OFFSET, sign * seconds);
}

/* Reads a zone abbreviation in one of the forms of the tz database: "CEST", "+03" or "+0530". "GMT"
 * may be followed by an offset in hours. */
static bool read_abbreviation(struct parser *parser)
{
    struct str start = parser->rest;

    if (read_sign(parser) != 0) {
        size_t digits = count_digits(parser->rest);
        if (digits == 0 || digits > 4)
            return false;
        parser->rest = str_from(parser->rest, digits);
    } else if (read_exact(parser, STR("GMT"))) {
        struct parser ahead = { .rest = parser->rest };
        int sign = read_sign(&ahead), hours;
        if (sign != 0 && read_number(&ahead, &number_formats[LAYOUT_HOUR], 1, &hours)) {
            parser->abbreviation_offset_s = sign * hours * 3600;
            parser->rest = ahead.rest;
        }
    } else if (!read_exact(parser, STR("ChST"))) { /* Guam has the only lower-case letter. */
        size_t letters = 0;
        while (letters < start.n && start.p[letters] >= 'A' && start.p[letters] <= 'Z')
            letters++;
        if (letters < 3 || letters > 5)
            return false;
        parser->rest = str_from(start, letters);
    }

    parser->abbreviation = str_sub(start, 0, start.n - parser->rest.n);
    return true;
}

/* Returns true if the next element of the layout is a fraction of a second. */
static bool fraction_is_next(struct str layout)
{
    struct layout_chunk next;
    go_time_layout_next(&layout, &next);
    return next.element == LAYOUT_FRACTION_0 || next.element == LAYOUT_FRACTION_9;
}

/* Reads one element. `layout` is the part of the layout that follows it. */
static bool read_element(struct parser *parser, const struct layout_chunk *chunk, struct str layout)
{
    switch (chunk->element) {
    case LAYOUT_MONTH:
    case LAYOUT_DAY:
    case LAYOUT_YEARDAY:
    case LAYOUT_HOUR:
    case LAYOUT_HOUR12:
    case LAYOUT_MINUTE:
        return read_field(parser, chunk);
    case LAYOUT_SECOND:
        /* The input may have a fraction that the layout does not mention. */
        return read_field(parser, chunk) &&
               (fraction_is_next(layout) || read_fraction(parser, fraction_digits(parser->rest)));
    case LAYOUT_FRACTION_0:
        return read_fraction(parser, chunk->digits);
    case LAYOUT_FRACTION_9:
        return read_fraction(parser, fraction_digits(parser->rest));
    case LAYOUT_YEAR:
        return read_year(parser, chunk->text.n);
    case LAYOUT_MONTH_NAME:
    case LAYOUT_WEEKDAY_NAME:
        return read_name(parser, chunk);
    case LAYOUT_PM:
        if (read_exact(parser, chunk->text))
            return store(parser, LAYOUT_PM, 1);
        return read_exact(parser, layout_am(chunk)) && store(parser, LAYOUT_PM, 0);
    case LAYOUT_OFFSET:
        return read_offset(parser, chunk);
    case LAYOUT_ZONE_NAME:
        return read_abbreviation(parser);
    case LAYOUT_END:
        break;
    }
    return true;
}

/* Runs phase one. On a mismatch, sets *expected to the part of the layout that did not match and
 * leaves parser->rest at the offending input. */
static bool read_layout(struct parser *parser, struct str layout, struct str *expected)
{
    struct layout_chunk chunk;
    do {
        go_time_layout_next(&layout, &chunk);
        *expected = chunk.literal;
        if (!read_literal(parser, chunk.literal))
            return false;

        struct str before = parser->rest;
        *expected = chunk.text;
        if (!read_element(parser, &chunk, layout)) {
            parser->rest = before;
            return false;
        }
    } while (chunk.element != LAYOUT_END);
    return true;
}

/* ---- Phase two ---- */

/* Sets *date to midnight of the parsed date. Returns NULL, or the reason why it is invalid. */
static const char *resolve_date(const struct parser *parser, struct civil *date)
{
    const int *values = parser->values;
    *date = (struct civil){ .year = values[LAYOUT_YEAR], .month = 1, .day = 1 };

    if (parser->present[LAYOUT_YEARDAY]) {
        int64_t days = values[LAYOUT_YEARDAY] - 1;
        civil_from_unix(civil_to_unix(date) + days * DAY_S, /*ns=*/0, /*offset_s=*/0, date);
        if (date->year != values[LAYOUT_YEAR])
            return "day-of-year out of range";
        if (parser->present[LAYOUT_MONTH] && date->month != values[LAYOUT_MONTH])
            return "day-of-year does not match month";
        if (parser->present[LAYOUT_DAY] && date->day != values[LAYOUT_DAY])
            return "day-of-year does not match day";
        return NULL;
    }

    if (parser->present[LAYOUT_MONTH])
        date->month = values[LAYOUT_MONTH];
    if (parser->present[LAYOUT_DAY])
        date->day = values[LAYOUT_DAY];
    bool exists = date->day >= 1 && date->day <= days_in_month(date->year, date->month);
    return exists ? NULL : "day out of range";
}

/* Adds the time of day and the zone to a date. Only a numeric offset moves the instant. An
 * abbreviation is ambiguous, so it affects only how the result is displayed. */
static struct go_time resolve_time(const struct parser *parser, struct civil civil)
{
    const int *values = parser->values;
    bool named_utc = str_eq(parser->abbreviation, STR("UTC"));

    civil.hour = values[LAYOUT_HOUR];
    if (parser->present[LAYOUT_PM] && civil.hour <= 12)
        civil.hour = civil.hour % 12 + 12 * values[LAYOUT_PM];
    civil.minute = values[LAYOUT_MINUTE];
    civil.second = values[LAYOUT_SECOND];
    civil.offset_s = named_utc ? 0 : values[LAYOUT_OFFSET];

    struct go_time result = { .t = { civil_to_unix(&civil), values[LAYOUT_FRACTION_9] } };
    if (!named_utc && (civil.offset_s != 0 || parser->abbreviation.n > 0)) {
        result.fixed = true;
        result.offset_s =
            parser->present[LAYOUT_OFFSET] ? civil.offset_s : parser->abbreviation_offset_s;
        result.abbreviation = parser->abbreviation;
    }
    return result;
}

bool go_time_parse(struct str layout, struct str text, struct go_time *out, struct err *err)
{
    if (layout.n > GO_TIME_LAYOUT_MAX || text.n > GO_TIME_LAYOUT_MAX)
        return err_set(err, ERR_LIMIT, "parsing time: layout or value is longer than %d bytes",
                       GO_TIME_LAYOUT_MAX);

    struct parser parser = { .rest = text, .abbreviation = STR_EMPTY };
    struct str expected;
    if (!read_layout(&parser, layout, &expected)) {
        if (parser.out_of_range)
            return err_set(err, ERR_INVALID, "parsing time %s: %s out of range",
                           go_time_quoted(text).text, parser.out_of_range);
        return err_set(err, ERR_INVALID, "parsing time %s as %s: cannot parse %s as %s",
                       go_time_quoted(text).text, go_time_quoted(layout).text,
                       go_time_quoted(parser.rest).text, go_time_quoted(expected).text);
    }
    if (parser.rest.n > 0)
        return err_set(err, ERR_INVALID, "parsing time %s: extra text: %s",
                       go_time_quoted(text).text, go_time_quoted(parser.rest).text);

    struct civil date;
    const char *problem = resolve_date(&parser, &date);
    if (problem)
        return err_set(err, ERR_INVALID, "parsing time %s: %s", go_time_quoted(text).text, problem);

    *out = resolve_time(&parser, date);
    return true;
}
