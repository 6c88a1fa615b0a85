/* Tokenizes Go time layouts and formats times. Parsing is in gotime_parse.c.
 *
 * A layout is scanned from left to right, and the longest element that matches at a position is
 * used. Go's special cases apply: "Janet" contains no month, because a lower-case letter follows
 * "Jan", and "_2006" is an underscore followed by a year. */
#include "model/gotime.h"

#include "model/gotime_int.h"

struct go_quoted go_time_quoted(struct str s)
{
    struct go_quoted q;
    struct buf b = { .p = q.text, .capacity = sizeof q.text, .limit_bytes = sizeof q.text - 1 };
    buf_byte(&b, '"');
    for (size_t i = 0; i < s.n && !b.overflow; i++) {
        unsigned char c = (unsigned char)s.p[i];
        buf_printf(&b, c >= 128 || c < ' ' ? "\\x%02x" : c == '"' || c == '\\' ? "\\%c" : "%c", c);
    }
    buf_byte(&b, '"');
    return q;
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
    bool colon, minutes, seconds;
} offset_forms[] = {
    { STR_INIT("070000"), false, true, true }, { STR_INIT("07:00:00"), true, true, true },
    { STR_INIT("0700"), false, true, false },  { STR_INIT("07:00"), true, true, false },
    { STR_INIT("07"), false, false, false },
};

static bool match_offset(struct str s, struct layout_chunk *chunk)
{
    struct str rest = str_from(s, 1);
    for (size_t i = 0; i < ARRAY_LEN(offset_forms); i++) {
        const struct offset_form *entry = &offset_forms[i];
        if (!str_starts(rest, entry->text))
            continue;

        chunk->element = LAYOUT_OFFSET;
        chunk->text = str_sub(s, 0, entry->text.n + 1);
        chunk->z = s.p[0] == 'Z';
        chunk->colon = entry->colon;
        chunk->minutes = entry->minutes;
        chunk->seconds = entry->seconds;
        return true;
    }
    return false;
}

/* Matches a fraction such as .000 or ,999: a run of one digit that no other digit follows. */
static bool match_fraction(struct str s, struct layout_chunk *chunk)
{
    if (s.n < 2 || (s.p[1] != '0' && s.p[1] != '9'))
        return false;

    size_t n = 1;
    while (n < s.n && s.p[n] == s.p[1])
        n++;
    if (n < s.n && ascii_is_digit(s.p[n]))
        return false;

    chunk->element = s.p[1] == '0' ? LAYOUT_FRACTION_0 : LAYOUT_FRACTION_9;
    chunk->text = str_sub(s, 0, n);
    chunk->digits = n - 1;
    chunk->point = s.p[0];
    return true;
}

/* Returns true and fills in *chunk if s starts with a layout element. */
static bool match_element(struct str s, struct layout_chunk *chunk)
{
    char first = s.p[0];
    if (first == '-' || first == 'Z')
        return match_offset(s, chunk);
    if (first == '.' || first == ',')
        return match_fraction(s, chunk);

    for (size_t i = 0; i < ARRAY_LEN(elements); i++) {
        const struct element_entry *entry = &elements[i];
        if (!str_starts(s, entry->text))
            continue;
        char after = s.n > entry->text.n ? s.p[entry->text.n] : '\0';
        if (entry->no_lower_after && after >= 'a' && after <= 'z')
            continue;

        chunk->element = entry->element;
        chunk->text = str_sub(s, 0, entry->text.n);
        return entry->element != LAYOUT_END;
    }
    return false;
}

void layout_next(struct str *layout, struct layout_chunk *chunk)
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
    struct zone_offset o;
    if (t->fixed)
        return (struct zone_offset){ .offset_s = t->offset_s, .abbreviation = t->abbreviation };
    zone_at(t->zone, t->t.s, &o);
    return o;
}

/* Writes a number with at least `digits` digits. A minus sign does not count as a digit. */
static void write_int(struct buf *b, int64_t value, size_t digits)
{
    buf_printf(b, "%.*lld", (int)digits, (long long)value);
}

/* Writes an offset from UTC with the fields that the layout element has.
 *
 * The leading sign is that of the whole minutes. An offset of less than a minute west of UTC
 * therefore carries its sign on the seconds, as it does in the output of Go programs. */
static void write_offset(struct buf *b, const struct layout_chunk *chunk, int offset_s)
{
    if (chunk->z && offset_s == 0) {
        buf_byte(b, 'Z');
        return;
    }

    bool west = offset_s <= -60;
    int64_t distance_s = west ? -(int64_t)offset_s : offset_s;
    const int64_t fields[] = { distance_s / 3600, distance_s / 60 % 60, distance_s % 60 };
    size_t count = chunk->seconds ? 3 : chunk->minutes ? 2 : 1;

    buf_byte(b, west ? '-' : '+');
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && chunk->colon)
            buf_byte(b, ':');
        write_int(b, fields[i], 2);
    }
}

static void write_zone_name(struct buf *b, const struct zone_offset *o)
{
    static const struct layout_chunk plain = { .minutes = true };
    if (o->abbreviation.n > 0)
        buf_str(b, o->abbreviation);
    else
        write_offset(b, &plain, o->offset_s);
}

/* Writes a fraction of a second, truncated to the digits of the layout element. The ".999" form
 * omits trailing zeros, and it omits the decimal point too if no digit remains. */
static void write_fraction(struct buf *b, const struct layout_chunk *chunk, int64_t ns)
{
    bool omit_zeros = chunk->element == LAYOUT_FRACTION_9;
    int64_t fraction = ns;
    size_t digits = 9;
    while (digits > chunk->digits || (omit_zeros && digits > 0 && fraction % 10 == 0)) {
        fraction /= 10;
        digits--;
    }

    if (digits > 0) {
        buf_byte(b, chunk->point);
        write_int(b, fraction, digits);
    }
}

static void write_element(struct buf *b, const struct layout_chunk *chunk, const struct civil *c,
                          const struct zone_offset *o)
{
    size_t width = chunk->text.n, letters = width == 3 ? 3 : SIZE_MAX;
    switch (chunk->element) {
    case LAYOUT_END:
        break;
    case LAYOUT_MONTH_NAME:
        buf_str(b, str_sub(go_month_name(c->month), 0, letters));
        break;
    case LAYOUT_WEEKDAY_NAME:
        buf_str(b, str_sub(go_weekday_name(c->weekday), 0, letters));
        break;
    case LAYOUT_MONTH:
        write_int(b, c->month, width);
        break;
    case LAYOUT_DAY:
    case LAYOUT_YEARDAY:
        buf_printf(b, chunk->text.p[0] == '_' ? "%*d" : "%0*d", (int)width,
                   chunk->element == LAYOUT_DAY ? c->day : c->yearday);
        break;
    case LAYOUT_HOUR:
        write_int(b, c->hour, width);
        break;
    case LAYOUT_HOUR12:
        write_int(b, c->hour % 12 == 0 ? 12 : c->hour % 12, width);
        break;
    case LAYOUT_MINUTE:
        write_int(b, c->minute, width);
        break;
    case LAYOUT_SECOND:
        write_int(b, c->second, width);
        break;
    case LAYOUT_YEAR:
        write_int(b, width == 4 ? c->year : (c->year < 0 ? -c->year : c->year) % 100, width);
        break;
    case LAYOUT_PM:
        buf_str(b, c->hour >= 12 ? chunk->text : layout_am(chunk));
        break;
    case LAYOUT_ZONE_NAME:
        write_zone_name(b, o);
        break;
    case LAYOUT_OFFSET:
        write_offset(b, chunk, o->offset_s);
        break;
    case LAYOUT_FRACTION_0:
    case LAYOUT_FRACTION_9:
        write_fraction(b, chunk, c->ns);
        break;
    }
}

void go_time_format(struct buf *b, struct str layout, const struct go_time *t)
{
    struct civil c;
    struct zone_offset o = go_time_offset(t);
    civil_from_unix(t->t.s, t->t.ns, o.offset_s, &c);

    struct layout_chunk chunk;
    do {
        layout_next(&layout, &chunk);
        buf_str(b, chunk.literal);
        write_element(b, &chunk, &c, &o);
    } while (chunk.element != LAYOUT_END);
}
