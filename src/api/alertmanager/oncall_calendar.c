/* Encodes shifts in iCalendar. See oncall_calendar.h. */
#include "api/alertmanager/oncall_calendar.h"

#include "base/crypto/hash.h"
#include "base/utf8.h"
#include "model/gotime.h"
#include "silence/silence.h"

static constexpr int64_t PERIOD_MS = INT64_C(366) * 24 * 3600 * 1000;
static constexpr size_t SHIFTS_MAX = 1000;

/* Appends a property of the type TEXT (RFC 5545, 3.3.11), and resets `value`. A line is folded
 * between characters, so that it has at most 75 bytes (3.1). */
static void write_text(struct buf *out, const char *name, struct buf *value)
{
    constexpr size_t FOLD_BYTES = 75 - 4; /* Leaves room for the longest character. */
    size_t line_start = out->n;
    buf_printf(out, "%s:", name);

    for (struct str rest = buf_view(value); rest.n > 0;) {
        size_t size;
        const rune character = utf8_decode(rest, &size);
        rest = str_from(rest, size);
        if (out->n - line_start > FOLD_BYTES) {
            buf_c(out, "\r\n ");
            line_start = out->n - 1;
        }

        /* TEXT cannot represent other control characters. */
        if (character == '\n')
            buf_c(out, "\\n");
        else if (character == '\\' || character == ';' || character == ',')
            buf_printf(out, "\\%c", (char)character);
        else if (character == '\t' || (character >= ' ' && character != 0x7f))
            utf8_append(out, character);
    }
    buf_c(out, "\r\n");
    buf_reset(value);
}

static void write_time(struct buf *out, const char *name, struct wire_time time)
{
    buf_printf(out, "%s:", name);
    go_time_format(out, STR("20060102T150405"), &(struct go_time){ .t = time });
    buf_c(out, "Z\r\n");
}

void oncall_calendar_begin(const struct oncall_calendar *calendar, struct str rotation)
{
    buf_c(calendar->out, "BEGIN:VCALENDAR\r\n"
                         "VERSION:2.0\r\n"
                         "PRODID:-//tocsin//On call//EN\r\n"
                         "REFRESH-INTERVAL;VALUE=DURATION:PT1H\r\n");

    struct buf name = { 0 };
    buf_c(&name, "On call");
    if (rotation.n)
        buf_printf(&name, " for %.*s", STR_ARG(rotation));
    if (calendar->member.n)
        buf_printf(&name, ": %.*s", STR_ARG(calendar->member));
    write_text(calendar->out, "X-WR-CALNAME", &name);
    buf_deinit(&name);
}

static void write_event(const struct oncall_calendar *calendar, struct str rotation,
                        const struct shift *shift)
{
    struct buf *out = calendar->out;
    struct buf text = { 0 };
    buf_c(out, "BEGIN:VEVENT\r\n");

    constexpr size_t HASH_DIGITS = 32;
    hash_sha256_hex(rotation, &text);
    buf_truncate(&text, HASH_DIGITS);
    buf_printf(&text, "-%lld@tocsin", (long long)shift->from);
    write_text(out, "UID", &text);

    write_time(out, "DTSTAMP", calendar->now);
    write_time(out, "DTSTART", wire_time_from_ms(shift->from));
    write_time(out, "DTEND", wire_time_from_ms(shift->until));
    buf_printf(&text, "%.*s is on duty for %.*s", STR_ARG(shift->member), STR_ARG(rotation));
    write_text(out, "SUMMARY", &text);

    if (shift->override) {
        const struct silence *silence = map_get(calendar->silences, shift->override->id);
        buf_printf(&text, "Override by %.*s%s%.*s", STR_ARG(silence->created_by),
                   silence->comment.n ? ": " : "", STR_ARG(silence->comment));
        write_text(out, "DESCRIPTION", &text);
    }

    /* A shift does not make its member unavailable for meetings. */
    buf_c(out, "TRANSP:TRANSPARENT\r\nEND:VEVENT\r\n");
    buf_deinit(&text);
}

void oncall_calendar_add(const struct oncall_calendar *calendar, const struct roster *roster,
                         wall_ms time)
{
    const wall_ms end = time + PERIOD_MS;
    for (size_t i = 0; i < SHIFTS_MAX && time < end; i++) {
        const struct shift shift = roster_shift_at(roster, time);
        const bool is_selected = calendar->member.n == 0 || str_eq(shift.member, calendar->member);

        /* An event must end at least a second after its start. */
        if (is_selected && shift.from / 1000 < shift.until / 1000)
            write_event(calendar, roster->name, &shift);
        time = shift.until;
    }
}

void oncall_calendar_end(const struct oncall_calendar *calendar)
{
    buf_c(calendar->out, "END:VCALENDAR\r\n");
}
