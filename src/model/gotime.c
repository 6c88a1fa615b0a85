/* Tokenizes Go time layouts and formats times. Parsing is in gotime_parse.c.
 *
 * A layout is scanned from left to right, and the longest element that matches at a position is
 * used. Go's special cases apply: "Janet" contains no month, because a lower-case letter follows
 * "Jan", and "_2006" is an underscore followed by a year. */
#include "model/gotime.h"

#include "model/gotime_int.h"

struct go_quoted go_time_quoted(struct str s)
{
    struct go_quoted quoted;
    /* The limit is below the capacity, so the buffer never reallocates the array. */
    struct buf out = { .p = quoted.text,
                       .capacity = sizeof quoted.text,
                       .limit_bytes = sizeof quoted.text - 1 };
    buf_byte(&out, '"');
    for (size_t i = 0; i < s.n && !out.overflow; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if (c >= 128 || c < ' ')
            buf_printf(&out, "\\x%02x", c);
        else if (c == '"' || c == '\\')
            buf_printf(&out, "\\%c", c);
        else
            buf_printf(&out, "%c", c);
    }
    buf_byte(&out, '"');
    return quoted;
}

static const struct str month_names[] = {
    STR_INIT("January"),   STR_INIT("February"), STR_INIT("March"),    STR_INIT("April"),
    STR_INIT("May"),       STR_INIT("June"),     STR_INIT("July"),     STR_INIT("August"),
    STR_INIT("September"), STR_INIT("October"),  STR_INIT("November"), STR_INIT("December"),
};

static const struct str weekday_names[] = {
    STR_INIT("Sunday"),   STR_INIT("Monday"), STR_INIT("Tuesday"),  STR_INIT("Wednesday"),
    STR_INIT("Thursday"), STR_INIT("Friday"), STR_INIT("Saturday"),
};

struct str go_month_name(int month)
{
    return month >= 1 && month <= 12 ? month_names[month - 1] : STR_EMPTY;
}

struct str go_weekday_name(int weekday)
{
    return weekday >= 0 && weekday <= 6 ? weekday_names[weekday] : STR_EMPTY;
}

/* The layout elements. If two entries match, the earlier one is used. */
static const struct element_entry {
    struct str text;
    enum layout_element element;
    bool no_lower_after; /* No lower-case letter may follow the element. */
} elements[] = {
    { STR_INIT("January"), LAYOUT_MONTH_NAME, false },
    { STR_INIT("Jan"), LAYOUT_MONTH_NAME, true },
    { STR_INIT("Monday"), LAYOUT_WEEKDAY_NAME, false },
    { STR_INIT("Mon"), LAYOUT_WEEKDAY_NAME, true },
    { STR_INIT("MST"), LAYOUT_ZONE_NAME, false },
    { STR_INIT("01"), LAYOUT_MONTH, false },
    { STR_INIT("02"), LAYOUT_DAY, false },
    { STR_INIT("03"), LAYOUT_HOUR12, false },
    { STR_INIT("04"), LAYOUT_MINUTE, false },
    { STR_INIT("05"), LAYOUT_SECOND, false },
    { STR_INIT("06"), LAYOUT_YEAR, false },
    { STR_INIT("002"), LAYOUT_YEARDAY, false },
    { STR_INIT("15"), LAYOUT_HOUR, false },
    { STR_INIT("1"), LAYOUT_MONTH, false },
    { STR_INIT("2006"), LAYOUT_YEAR, false },
    { STR_INIT("2"), LAYOUT_DAY, false },
    /* The underscore is literal text. The year is matched at the next position. */
    { STR_INIT("_2006"), LAYOUT_END, false },
    { STR_INIT("_2"), LAYOUT_DAY, false },
    { STR_INIT("__2"), LAYOUT_YEARDAY, false },
    { STR_INIT("3"), LAYOUT_HOUR12, false },
    { STR_INIT("4"), LAYOUT_MINUTE, false },
    { STR_INIT("5"), LAYOUT_SECOND, false },
    { STR_INIT("PM"), LAYOUT_PM, false },
    { STR_INIT("pm"), LAYOUT_PM, false },
};

/* The forms of an offset after '-' or 'Z', longest first. */
static const struct offset_form {
    struct str text;
    bool colon;
    size_t fields;
} offset_forms[] = {
    { STR_INIT("070000"), false, 3 }, { STR_INIT("07:00:00"), true, 3 },
    { STR_INIT("0700"), false, 2 },   { STR_INIT("07:00"), true, 2 },
    { STR_INIT("07"), false, 1 },
};

static bool match_offset(struct str layout, struct layout_chunk *chunk)
{
    struct str rest = str_from(layout, 1);
    for (size_t i = 0; i < ARRAY_LEN(offset_forms); i++) {
        const struct offset_form *entry = &offset_forms[i];
        if (!str_starts(rest, entry->text))
            continue;

        chunk->element = LAYOUT_OFFSET;
        chunk->text = str_sub(layout, 0, entry->text.n + 1);
        chunk->utc_as_z = layout.p[0] == 'Z';
        chunk->colon = entry->colon;
        chunk->offset_fields = entry->fields;
        return true;
    }
    return false;
}

/* Matches a fraction such as .000 or ,999: a run of one digit that no other digit follows. */
static bool match_fraction(struct str layout, struct layout_chunk *chunk)
{
    if (layout.n < 2 || (layout.p[1] != '0' && layout.p[1] != '9'))
        return false;

    size_t length = 1;
    while (length < layout.n && layout.p[length] == layout.p[1])
        length++;
    if (length < layout.n && ascii_is_digit(layout.p[length]))
        return false;

    chunk->element = layout.p[1] == '0' ? LAYOUT_FRACTION_0 : LAYOUT_FRACTION_9;
    chunk->text = str_sub(layout, 0, length);
    chunk->digits = length - 1;
    chunk->point = layout.p[0];
    return true;
}

/* Returns true and fills in *chunk if layout starts with a layout element. */
static bool match_element(struct str layout, struct layout_chunk *chunk)
{
    char first = layout.p[0];
    if (first == '-' || first == 'Z')
        return match_offset(layout, chunk);
    if (first == '.' || first == ',')
        return match_fraction(layout, chunk);

    for (size_t i = 0; i < ARRAY_LEN(elements); i++) {
        const struct element_entry *entry = &elements[i];
        if (!str_starts(layout, entry->text))
            continue;
        char after = layout.n > entry->text.n ? layout.p[entry->text.n] : '\0';
        if (entry->no_lower_after && after >= 'a' && after <= 'z')
            continue;

        chunk->element = entry->element;
        chunk->text = str_sub(layout, 0, entry->text.n);
        return entry->element != LAYOUT_END;
    }
    return false;
}

void go_time_layout_next(struct str *layout, struct layout_chunk *chunk)
{
    for (size_t i = 0; i < layout->n; i++) {
        *chunk = (struct layout_chunk){ .element = LAYOUT_END };
        if (!match_element(str_from(*layout, i), chunk))
            continue;
        chunk->literal = str_sub(*layout, 0, i);
        *layout = str_from(*layout, i + chunk->text.n);
        return;
    }

    *chunk = (struct layout_chunk){ .literal = *layout, .text = STR_EMPTY };
    *layout = STR_EMPTY;
}

struct zone_offset go_time_offset(const struct go_time *t)
{
    struct zone_offset offset;
    if (t->fixed)
        return (struct zone_offset){ .offset_s = t->offset_s, .abbreviation = t->abbreviation };
    zone_at(t->zone, t->t.s, &offset);
    return offset;
}

/* Writes a number with at least `digits` digits. A minus sign does not count as a digit. */
static void write_int(struct buf *out, int64_t value, size_t digits)
{
    buf_printf(out, "%.*lld", (int)digits, (long long)value);
}

/* Writes an offset from UTC with the fields that the layout element has.
 *
 * The leading sign is that of the whole minutes. An offset of less than a minute west of UTC
 * therefore carries its sign on the seconds, as it does in the output of Go programs. */
static void write_offset(struct buf *out, const struct layout_chunk *chunk, int offset_s)
{
    if (chunk->utc_as_z && offset_s == 0) {
        buf_byte(out, 'Z');
        return;
    }

    bool west = offset_s <= -60;
    int64_t distance_s = west ? -(int64_t)offset_s : offset_s;
    const int64_t fields[] = { distance_s / 3600, distance_s / 60 % 60, distance_s % 60 };

    buf_byte(out, west ? '-' : '+');
    for (size_t i = 0; i < chunk->offset_fields; i++) {
        if (i > 0 && chunk->colon)
            buf_byte(out, ':');
        write_int(out, fields[i], 2);
    }
}

static void write_zone_name(struct buf *out, const struct zone_offset *offset)
{
    static const struct layout_chunk plain = { .offset_fields = 2 };
    if (offset->abbreviation.n > 0)
        buf_str(out, offset->abbreviation);
    else
        write_offset(out, &plain, offset->offset_s);
}

/* Writes a fraction of a second, truncated to the digits of the layout element. The ".999" form
 * omits trailing zeros, and it omits the decimal point too if no digit remains. */
static void write_fraction(struct buf *out, const struct layout_chunk *chunk, int64_t ns)
{
    bool omit_zeros = chunk->element == LAYOUT_FRACTION_9;
    int64_t fraction = ns;
    size_t digits = 9;
    while (digits > chunk->digits || (omit_zeros && digits > 0 && fraction % 10 == 0)) {
        fraction /= 10;
        digits--;
    }

    if (digits > 0) {
        buf_byte(out, chunk->point);
        write_int(out, fraction, digits);
    }
}

static void write_element(struct buf *out, const struct layout_chunk *chunk,
                          const struct civil *civil, const struct zone_offset *offset)
{
    size_t width = chunk->text.n;
    size_t letters = width == 3 ? 3 : SIZE_MAX; /* "Jan" and "Mon" abbreviate a name. */

    switch (chunk->element) {
    case LAYOUT_END:
        break;
    case LAYOUT_MONTH_NAME:
        buf_str(out, str_sub(go_month_name(civil->month), 0, letters));
        break;
    case LAYOUT_WEEKDAY_NAME:
        buf_str(out, str_sub(go_weekday_name(civil->weekday), 0, letters));
        break;
    case LAYOUT_MONTH:
        write_int(out, civil->month, width);
        break;
    case LAYOUT_DAY:
    case LAYOUT_YEARDAY:
        buf_printf(out, chunk->text.p[0] == '_' ? "%*d" : "%0*d", (int)width,
                   chunk->element == LAYOUT_DAY ? civil->day : civil->yearday);
        break;
    case LAYOUT_HOUR:
        write_int(out, civil->hour, width);
        break;
    case LAYOUT_HOUR12:
        write_int(out, civil->hour % 12 == 0 ? 12 : civil->hour % 12, width);
        break;
    case LAYOUT_MINUTE:
        write_int(out, civil->minute, width);
        break;
    case LAYOUT_SECOND:
        write_int(out, civil->second, width);
        break;
    case LAYOUT_YEAR:
        if (width == 4)
            write_int(out, civil->year, width);
        else
            write_int(out, (civil->year < 0 ? -civil->year : civil->year) % 100, width);
        break;
    case LAYOUT_PM:
        buf_str(out, civil->hour >= 12 ? chunk->text : layout_am(chunk));
        break;
    case LAYOUT_ZONE_NAME:
        write_zone_name(out, offset);
        break;
    case LAYOUT_OFFSET:
        write_offset(out, chunk, offset->offset_s);
        break;
    case LAYOUT_FRACTION_0:
    case LAYOUT_FRACTION_9:
        write_fraction(out, chunk, civil->ns);
        break;
    }
}

void go_time_format(struct buf *out, struct str layout, const struct go_time *t)
{
    struct civil civil;
    struct zone_offset offset = go_time_offset(t);
    civil_from_unix(t->t.s, t->t.ns, offset.offset_s, &civil);

    struct layout_chunk chunk;
    do {
        go_time_layout_next(&layout, &chunk);
        buf_str(out, chunk.literal);
        write_element(out, &chunk, &civil, &offset);
    } while (chunk.element != LAYOUT_END);
}
