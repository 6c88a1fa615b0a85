/* Parses and formats durations in the syntax of Go programs, such as "1h30m" and "-1.5s".
 *
 *     duration = [ "+" | "-" ] ( "0" | term { term } )
 *     term     = ( digits [ "." [ digits ] ] | "." digits ) unit
 *
 * The parser uses integer arithmetic only. It adds the terms in 128 bits, which they cannot
 * overflow, and checks the range of the sum. */
#include "base/go_duration.h"

#include "base/num.h"

#define MICROSECOND_NS UINT64_C(1000)
#define MILLISECOND_NS (1000 * MICROSECOND_NS)
#define SECOND_NS      (1000 * MILLISECOND_NS)
#define MINUTE_NS      (60 * SECOND_NS)
#define HOUR_NS        (60 * MINUTE_NS)

/* The absolute value of INT64_MIN. */
#define MAGNITUDE_MAX (UINT64_C(1) << 63)

/* The formatter uses the first four entries, which must stay in descending order. */
static const struct unit {
    struct str symbol;
    uint64_t ns;
} units[] = {
    { STR_INIT("s"), SECOND_NS },
    { STR_INIT("ms"), MILLISECOND_NS },
    { STR_INIT("\u00b5s"), MICROSECOND_NS }, /* micro sign */
    { STR_INIT("ns"), 1 },
    { STR_INIT("us"), MICROSECOND_NS },
    { STR_INIT("\u03bcs"), MICROSECOND_NS }, /* Greek letter mu */
    { STR_INIT("m"), MINUTE_NS },
    { STR_INIT("h"), HOUR_NS },
    { STR_INIT("d"), 24 * HOUR_NS },
    { STR_INIT("w"), 7 * 24 * HOUR_NS },
};

/* The parts of one term. Each may be empty. */
struct term {
    struct str whole, fraction, unit;
};

/* Removes one term from the front of *rest. It consumes at least one byte if there is one. */
static struct term split_term(struct str *rest)
{
    struct term term = { STR_EMPTY, STR_EMPTY, STR_EMPTY };
    struct str *part = &term.whole;

    for (; rest->n > 0; *rest = str_from(*rest, 1)) {
        char c = rest->p[0];
        if (c == '.' && part == &term.whole) {
            part = &term.fraction;
            continue;
        }
        if (c == '.' || (ascii_is_digit(c) && part == &term.unit))
            break;

        if (!ascii_is_digit(c))
            part = &term.unit;
        /* Extend the current part by this byte. */
        *part = str_of(rest->p - part->n, part->n + 1);
    }
    return term;
}

/* Returns the length of a unit in nanoseconds, or 0 if the symbol is unknown. */
static uint64_t unit_length_ns(struct str symbol)
{
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (str_eq(symbol, units[i].symbol))
            return units[i].ns;
    }
    return 0;
}

/* Returns 0.<digits> units in whole nanoseconds, by Horner's method from the last digit.
 *
 * The value is rounded up to picoseconds before it is truncated. A repeating decimal such as
 * 0.3333333333333333h therefore yields 20 minutes instead of one nanosecond less. */
static uint64_t fraction_ns(struct str digits, uint64_t unit_ns)
{
    uint64_t ps = 0;
    for (size_t i = digits.n; i-- > 0;)
        ps = (ps + (uint64_t)(digits.p[i] - '0') * unit_ns * 1000 + 9) / 10;
    return ps / 1000;
}

enum go_duration_fault go_duration_read(struct str text, bool long_units, int64_t *ns,
                                        struct str *unit)
{
    bool negative = str_starts(text, STR("-"));
    struct str rest = str_from(text, negative || str_starts(text, STR("+")) ? 1 : 0);
    if (str_eq(rest, STR("0")))
        rest = STR("0s");

    unsigned __int128 sum_ns = 0;
    do {
        struct term term = split_term(&rest);
        uint64_t whole = 0, unit_ns = unit_length_ns(term.unit);
        bool has_number = term.whole.n > 0
                              ? num_parse_u64(term.whole, 10, &whole) && whole <= MAGNITUDE_MAX
                              : term.fraction.n > 0;
        if (!has_number)
            return GO_DURATION_INVALID;
        if (unit_ns == 0 || (unit_ns > HOUR_NS && !long_units)) {
            *unit = term.unit;
            return term.unit.n > 0 ? GO_DURATION_UNKNOWN_UNIT : GO_DURATION_NO_UNIT;
        }
        sum_ns += (unsigned __int128)whole * unit_ns + fraction_ns(term.fraction, unit_ns);
    } while (rest.n > 0 && sum_ns <= MAGNITUDE_MAX);

    if (sum_ns > (negative ? MAGNITUDE_MAX : MAGNITUDE_MAX - 1))
        return GO_DURATION_INVALID;
    *ns = (int64_t)(negative ? -(__int128)sum_ns : (__int128)sum_ns);
    return GO_DURATION_OK;
}

void go_duration_write(struct buf *b, int64_t ns)
{
    uint64_t magnitude = ns < 0 ? -(uint64_t)ns : (uint64_t)ns;
    if (ns < 0)
        buf_byte(b, '-');

    if (magnitude >= HOUR_NS) {
        buf_u64(b, magnitude / HOUR_NS);
        buf_byte(b, 'h');
    }
    if (magnitude >= MINUTE_NS) {
        buf_u64(b, magnitude % HOUR_NS / MINUTE_NS);
        buf_byte(b, 'm');
    }

    /* The last term is in seconds, or in the largest unit that a shorter duration fills. */
    const struct unit *unit = units;
    while (magnitude > 0 && magnitude < unit->ns)
        unit++;
    buf_u64(b, magnitude % MINUTE_NS / unit->ns);

    /* Long division produces the decimals and ends after the last one that is not zero. */
    uint64_t remainder = magnitude % unit->ns;
    if (remainder > 0)
        buf_byte(b, '.');
    for (; remainder > 0; remainder = remainder * 10 % unit->ns)
        buf_byte(b, (char)('0' + remainder * 10 / unit->ns));
    buf_str(b, unit->symbol);
}
