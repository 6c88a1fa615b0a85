/* Scenario driver for time layouts and zones. The results are snapshots; those for well-formed
 * input agree with Go 1.26.
 *
 *     zone RULE --types=NAME:OFFSET[:dst],... --times=UNIX:TYPE,... [--v1]
 *                            builds a TZif file and uses it as the zone for later steps
 *     format LAYOUT UNIX.NS[:OFFSET[:NAME]]...
 *     parse LAYOUT TEXT...
 *     changes FROM UNTIL     prints the offset at FROM and every transition before UNTIL */
#include "base/num.h"
#include "lib/scenario_bytes.h"
#include "model/gotime.h"

static struct zone *zone;

static void begin(void)
{
    zone = NULL;
}

static void end(void)
{
    zone_release(zone);
}

static int64_t cut_number(struct str *s, char separator)
{
    struct str one = STR_EMPTY;
    int64_t v = 0;
    assert_true(str_split(s, separator, &one));
    assert_true(num_parse_i64(one, 10, &v));
    return v;
}

/* Writes one TZif data block, with a leap second and indicators that the parser must skip. */
static void write_tzif_block(struct buf *out, bool wide)
{
    struct buf times = { 0 }, time_types = { 0 }, types = { 0 }, names = { 0 };
    struct str one, name;
    for (struct str rest = scenario_option("times"); rest.n && str_split(&rest, ',', &one);) {
        uint64_t at = (uint64_t)cut_number(&one, ':');
        if (wide)
            buf_be32(&times, (uint32_t)(at >> 32));
        buf_be32(&times, (uint32_t)at);
        buf_byte(&time_types, (char)cut_number(&one, ':'));
    }

    for (struct str rest = scenario_has("types") ? scenario_option("types") : STR("NONE:7");
         str_split(&rest, ',', &one);) {
        assert_true(str_split(&one, ':', &name));
        buf_be32(&types, (uint32_t)cut_number(&one, ':'));
        buf_byte(&types, one.n > 0);
        buf_byte(&types, (char)names.n);
        buf_printf(&names, "%.*s%c", STR_ARG(name), 0);
    }

    /* The header counts of RFC 8536: isutcnt, isstdcnt, leapcnt, timecnt, typecnt and charcnt. A
     * type record has six bytes. */
    const size_t counts[] = { types.n / 6, types.n / 6, 1, time_types.n, types.n / 6, names.n };
    buf_printf(out, "TZif%c", scenario_has("v1") ? 0 : '2');
    buf_fill(out, 0, 15);
    for (size_t i = 0; i < ARRAY_LEN(counts); i++)
        buf_be32(out, (uint32_t)counts[i]);
    buf_str(out, arena_str_take(scenario_arena(), &times));
    buf_str(out, arena_str_take(scenario_arena(), &time_types));
    buf_str(out, arena_str_take(scenario_arena(), &types));
    buf_str(out, arena_str_take(scenario_arena(), &names));
    buf_fill(out, 0, (wide ? 12 : 8) + counts[0] + counts[1]);
}

static void make_zone(void)
{
    struct buf tzif = { 0 };
    struct err err = { 0 };
    write_tzif_block(&tzif, /*wide=*/false);
    if (!scenario_has("v1")) {
        write_tzif_block(&tzif, /*wide=*/true);
        buf_printf(&tzif, "\n%.*s\n", STR_ARG(scenario_word(1)));
    }
    zone_release(zone);
    zone = zone_parse(STR("Test"), buf_view(&tzif), &err);
    if (!zone)
        scenario_print("%s", err.text);
    buf_deinit(&tzif);
}

/* format LAYOUT UNIX.NS[:OFFSET[:NAME]]...: prints each time in the layout. A time without an
 * offset is in the current zone. */
static void format(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct str rest = scenario_word(i);
        struct go_time moment = { .t.s = cut_number(&rest, '.'), .zone = zone };
        struct buf b = { 0 };
        moment.t.ns = (int32_t)cut_number(&rest, ':');
        moment.fixed = rest.n > 0;
        moment.offset_s = moment.fixed ? (int32_t)cut_number(&rest, ':') : 0;
        moment.abbreviation = rest;
        go_time_format(&b, scenario_bytes(1), &moment);
        scenario_print_take(&b);
    }
}

/* parse LAYOUT TEXT...: prints each parsed time, or the error without its constant prefix. */
static void parse(void)
{
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct str text = scenario_bytes(i);
        struct go_time moment;
        struct err err = { 0 };
        struct buf b = { 0 };
        char *exact = memcpy(test_malloc(text.n + 1), text.p, text.n);
        exact[text.n] = '0'; /* A read past the end would change the result. */
        if (go_time_parse(scenario_bytes(1), str_of(exact, text.n), &moment, &err)) {
            go_time_format(&b, STR("2006-01-02 15:04:05.999999999 -07:00:00 MST"), &moment);
        } else {
            buf_str(&b, str_from(err_text(&err), strlen("parsing time ")));
        }
        scenario_print_take(&b);
        test_free(exact);
    }
}

static struct str describe_offset_at(int64_t unix_s)
{
    struct zone_offset offset;
    zone_at(zone, unix_s, &offset);
    return arena_printf(scenario_arena(), "%.*s %d%s", STR_ARG(offset.abbreviation),
                        offset.offset_s, offset.dst ? " dst" : "");
}

/* Scans the range in fifty steps and bisects each step that contains a transition. */
static void changes(void)
{
    int64_t at = (int64_t)scenario_f64(scenario_word(1)),
            until = (int64_t)scenario_f64(scenario_word(2)), stride = (until - at) / 50 + 1;
    struct str now = describe_offset_at(at);
    struct buf b = { 0 };
    buf_str(&b, now);
    while (at < until) {
        int64_t next = at + stride;
        bool changed = !str_eq(describe_offset_at(next), now);
        while (changed && next - at > 1) {
            int64_t middle = at + (next - at) / 2;
            *(str_eq(describe_offset_at(middle), now) ? &at : &next) = middle;
        }
        at = next;
        now = describe_offset_at(at);
        if (changed) {
            go_time_format(&b, STR(", 2006-01-02 15:04:05 "), &(struct go_time){ .t = { at, 0 } });
            buf_str(&b, now);
        }
    }
    scenario_print_take(&b);
}

int main(void)
{
    static const struct scenario_command commands[] = { { "zone", make_zone },
                                                        { "format", format },
                                                        { "parse", parse },
                                                        { "changes", changes },
                                                        { 0 } };
    return scenario_main(
        &(struct scenario_fixture){ begin, end, commands },
        (const char *[]){ "tests/unit/model/gotime.scn", "tests/unit/model/timezone.scn", NULL });
}
