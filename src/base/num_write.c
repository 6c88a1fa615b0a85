/* Numbers to text. The shortest decimal that reads back as the same double comes from Schubfach (R. Giulietti): one
 * 128-bit multiplication for the value and one for each end of its rounding interval, correct for all doubles,
 * subnormals and powers of two included. Given precisions are exact and rounded half to even, which libc's printf does.
 *
 * The forms are Go's: an exponent of at least two digits; 'g' is 'e' below 1e-4 and, for the shortest, from 1e6 on. */
#include "base/num.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/pow10_int.h"

#include <math.h>
#include <stdio.h>

#define EIGHT_DIGITS 100000000
#define ZEROS        UINT64_C(0x3030303030303030)

/* The numbers that begin with these digits, a digit in each byte. */
#define TEN(a, b)  0x##a##0##b##00, 0x##a##0##b##01, 0x##a##0##b##02, 0x##a##0##b##03, 0x##a##0##b##04, \
                   0x##a##0##b##05, 0x##a##0##b##06, 0x##a##0##b##07, 0x##a##0##b##08, 0x##a##0##b##09
#define HUNDRED(a) TEN(a, 0), TEN(a, 1), TEN(a, 2), TEN(a, 3), TEN(a, 4), TEN(a, 5), TEN(a, 6), TEN(a, 7), TEN(a, 8), TEN(a, 9)

/* The digits of v, which has eight at most, one in each byte and the first in the highest. */
static inline uint64_t digits_of(uint64_t v)
{
    static const uint32_t threes[1000] = { HUNDRED(0), HUNDRED(1), HUNDRED(2), HUNDRED(3), HUNDRED(4),
                                           HUNDRED(5), HUNDRED(6), HUNDRED(7), HUNDRED(8), HUNDRED(9) };
    const uint32_t low = (uint32_t)v, thousands = low / 1000, millions = low / 1000000;
    return (uint64_t)threes[millions] << 48 | (uint64_t)threes[thousands - 1000 * millions] << 24 | threes[low - 1000 * thousands];
}

/* Where the text ends is known by comparing, long before its digits are: what is written next need not wait for them. */
static inline char *put_short(char *p, uint64_t v)
{
    const int count = v < 10000 ? (v < 100 ? 1 + (v > 9) : 3 + (v > 999)) : v < 1000000 ? 5 + (v > 99999) : 7 + (v > 9999999);
    put_be64(p, digits_of(v) << (64 - 8 * count) | ZEROS);
    return p + count;
}

char *num_put_u64(char *p, uint64_t v)
{
    if (v < EIGHT_DIGITS)
        return put_short(p, v);
    p = num_put_u64(p, v / EIGHT_DIGITS);
    put_be64(p, digits_of(v % EIGHT_DIGITS) | ZEROS);
    return p + 8;
}

struct shortest {
    char digits[40]; /* filled up with zeros, so that a fixed number can be copied from anywhere among the first 24 */
    int count;       /* of digits, no trailing zeros; "0" for zero */
    int point;       /* value = 0.digits * 10^point */
};

static uint64_t round_to_odd(uint64_t hi, uint64_t lo, uint64_t cp)
{
    unsigned __int128 x = (unsigned __int128)lo * cp;
    unsigned __int128 y = (unsigned __int128)hi * cp + (uint64_t)(x >> 64);
    return (uint64_t)(y >> 64) | ((uint64_t)y > 1);
}

/* Schubfach wants the power rounded up; the table is rounded down and exact from 10^0 to 10^55. */
static struct pow10 power_up(int e)
{
    struct pow10 p = pow10_table[e - POW10_MIN];
    if (e < 0 || e > 55) {
        p.lo++;
        p.hi += p.lo == 0;
    }
    return p;
}

/* Which of the candidates it is cannot be foreseen, so the choice is reckoned and not branched on. */
static inline uint64_t decimal_of(uint64_t fraction, int biased, int *exponent)
{
    const uint64_t c = biased ? fraction | 1ull << 52 : fraction;
    const int q = (biased ? biased : 1) - 1075;
    const bool odd = c & 1, closer_below = fraction == 0 && biased > 1;
    const uint64_t below = 4 * c - 2 + closer_below, at = 4 * c, above = 4 * c + 2;
    const int k = (q * 1262611 - (closer_below ? 524031 : 0)) >> 22; /* floor(log10 of the interval) */
    const int h = q + ((-k * 1741647) >> 19) + 1;                    /* q + floor(log2(10^-k)) + 1 */
    const struct pow10 g = power_up(-k);
    const uint64_t lower = round_to_odd(g.hi, g.lo, below << h) + odd;
    const uint64_t v = round_to_odd(g.hi, g.lo, at << h);
    const uint64_t upper = round_to_odd(g.hi, g.lo, above << h) - odd;
    const uint64_t s = v / 4, ten = s - s % 10;
    const bool ten_fits = lower <= 4 * ten, next_ten_fits = 4 * ten + 40 <= upper;
    const bool s_fits = lower <= 4 * s, next_fits = 4 * s + 4 <= upper, next_is_nearer = v + (s & 1) > 4 * s + 2;
    const uint64_t shorter = ten + 10 * next_ten_fits, longer = s + (s_fits != next_fits ? next_fits : next_is_nearer);
    *exponent = k;
    return longer + (shorter - longer) * ((s >= 10) & (ten_fits != next_ten_fits));
}

static inline void shortest_of(double magnitude, struct shortest *out)
{
    const uint64_t bits = f64_bits(magnitude), sixteen_digits = (uint64_t)EIGHT_DIGITS * EIGHT_DIGITS;
    ASSERT(bits >> 63 == 0);
    memset(out->digits, '0', sizeof out->digits);
    out->count = out->point = 1;
    if (bits == 0)
        return;
    int exponent;
    uint64_t d = decimal_of(bits & ((1ull << 52) - 1), (int)(bits >> 52), &exponent);
    for (; UNLIKELY(d < sixteen_digits / 10); d *= 10) /* subnormal */
        exponent--;
    const bool has_17 = d >= sixteen_digits;
    d *= 10 - 9 * (uint64_t)has_17;
    const uint64_t middle = digits_of(d / EIGHT_DIGITS % EIGHT_DIGITS), last = digits_of(d % EIGHT_DIGITS);
    out->digits[0] = (char)('0' + d / sixteen_digits);
    put_be64(out->digits + 1, middle | ZEROS);
    put_be64(out->digits + 9, last | ZEROS);
    out->count = last ? 17 - __builtin_ctzll(last) / 8 : middle ? 9 - __builtin_ctzll(middle) / 8 : 1;
    out->point = exponent + 16 + has_17;
}

/* A cursor over a fixed array whose size the callers have reckoned: 17 digits, sign, point, "e-308". */
static char *put(char *p, const char *bytes, int n)
{
    memcpy(p, bytes, (size_t)n);
    return p + n;
}

static char *put_e(char *p, const struct shortest *s, char e)
{
    *p++ = s->digits[0];
    if (s->count > 1) {
        *p++ = '.';
        p = put(p, s->digits + 1, s->count - 1);
    }
    int exponent = s->point - 1;
    *p++ = e;
    *p++ = exponent < 0 ? '-' : '+';
    if (exponent < 0)
        exponent = -exponent;
    if (exponent >= 100)
        *p++ = (char)('0' + exponent / 100);
    *p++ = (char)('0' + exponent / 10 % 10);
    *p++ = (char)('0' + exponent % 10);
    return p;
}

/* For 1e-6 <= value < 1e21 or 0. Copies of a fixed size are much the cheaper, and scribble up to 17 bytes past the point. */
static inline char *put_f(char *p, const struct shortest *s)
{
    if (s->point <= 0) {
        memcpy(p, "0.000000", 8);
        memcpy(p + 2 - s->point, s->digits, 17);
        return p + 2 - s->point + s->count;
    }
    memcpy(p, s->digits, 24);
    if (s->point >= s->count)
        return p + s->point;
    p[s->point] = '.';
    memcpy(p + s->point + 1, s->digits + s->point, 16);
    return p + s->count + 1;
}

static void write_f(struct buf *b, const struct shortest *s)
{
    if (s->point <= 0) {
        buf_append(b, "0.", 2);
        buf_fill(b, '0', (size_t)-s->point);
        buf_append(b, s->digits, (size_t)s->count);
    } else if (s->point >= s->count) {
        buf_append(b, s->digits, (size_t)s->count);
        buf_fill(b, '0', (size_t)(s->point - s->count));
    } else {
        buf_append(b, s->digits, (size_t)s->point);
        buf_byte(b, '.');
        buf_append(b, s->digits + s->point, (size_t)(s->count - s->point));
    }
}

static const char *special(double v)
{
    if (isnan(v))
        return "NaN";
    if (isinf(v))
        return v > 0 ? "+Inf" : "-Inf";
    return NULL;
}

/* Go decides 'g' for the shortest form as if the precision were 6. */
static size_t format_g(char *out, double v, char e)
{
    const char *name = special(v);
    if (name) {
        size_t n = strlen(name);
        memcpy(out, name, n);
        return n;
    }
    struct shortest s;
    shortest_of(fabs(v), &s);
    char *p = out;
    if (signbit(v))
        *p++ = '-';
    int exponent = s.point - 1;
    p = exponent < -4 || exponent >= 6 ? put_e(p, &s, e) : put_f(p, &s);
    return (size_t)(p - out);
}

size_t num_format_f64(char out[NUM_F64_MAX], double v)
{
    return format_g(out, v, 'e');
}

static void write_given(struct buf *b, double v, char fmt, int precision)
{
    switch (fmt) {
    case 'e': buf_printf(b, "%.*e", precision, v); break;
    case 'E': buf_printf(b, "%.*E", precision, v); break;
    case 'f': buf_printf(b, "%.*f", precision, v); break;
    case 'g': buf_printf(b, "%.*g", precision, v); break;
    case 'G': buf_printf(b, "%.*G", precision, v); break;
    default: ASSERT(strchr("eEfgG", fmt) != NULL);
    }
}

void num_write_f64(struct buf *b, double v, char fmt, int precision)
{
    const char *name = special(v);
    if (name) {
        buf_c(b, name);
        return;
    }
    if (precision >= 0) {
        write_given(b, v, fmt, precision);
        return;
    }
    char text[NUM_F64_MAX];
    if (fmt == 'g' || fmt == 'G') {
        buf_append(b, text, format_g(text, v, fmt == 'g' ? 'e' : 'E'));
        return;
    }
    struct shortest s;
    shortest_of(fabs(v), &s);
    if (signbit(v))
        buf_byte(b, '-');
    if (fmt == 'f') {
        write_f(b, &s);
        return;
    }
    ASSERT(fmt == 'e' || fmt == 'E');
    buf_append(b, text, (size_t)(put_e(text, &s, fmt) - text));
}

static inline bool is_count(double magnitude)
{
    return magnitude < 1e15 && magnitude == (double)(int64_t)magnitude;
}

char *num_put_plain(char *p, double v)
{
    const char *name = special(v);
    if (UNLIKELY(name != NULL))
        return put(p, name, (int)strlen(name));
    double a = fabs(v);
    if (signbit(v))
        *p++ = '-';
    if (is_count(a))
        return num_put_u64(p, (uint64_t)(int64_t)a);
    struct shortest s;
    shortest_of(a, &s);
    return a >= 1e-6 && a < 1e21 ? put_f(p, &s) : put_e(p, &s, 'e');
}

/* Goes on while leads have so many bytes, 16 at most, and values are whole and have so many digits, 8 at most; returns how many did.
 * Where each text goes is thus known beforehand, and the processor need not wait for one to write the next. */
static __attribute__((noinline)) size_t put_alike(char *p, const struct num_lead *leads, const double *v, size_t n, uint8_t lead_bytes,
                                                  size_t digits)
{
    static const uint32_t bounds[] = { 1, 10, 100, 1000, 10000, 100000, 1000000, 10000000, EIGHT_DIGITS };
    const uint64_t low = f64_bits(0x1p52) + bounds[digits - 1], span = bounds[digits] - bounds[digits - 1];
    size_t i = 0;
    for (; i < n; i++, p += lead_bytes + digits) {
        const double shifted = v[i] + 0x1p52; /* rounds to a whole number, which is then its low bits */
        if (f64_bits(shifted) - low >= span || shifted - 0x1p52 != v[i] || leads[i].n != lead_bytes)
            break;
        memcpy(p, leads[i].p, 16);
        put_be64(p + lead_bytes, digits_of((uint32_t)f64_bits(shifted)) << (64 - 8 * digits) | ZEROS);
    }
    return i;
}

/* Goes on while values are positive and have no exponent; returns how many did. For the same reason all digits are made first. */
static size_t put_fractions(char **at, const struct num_lead *leads, const double *v, size_t n)
{
    struct shortest s[16];
    char *p = *at;
    size_t count = 0;
    for (; count < n && count < ARRAY_LEN(s) && v[count] >= 1e-6 && v[count] < 1e21; count++)
        shortest_of(v[count], &s[count]);
    for (size_t i = 0; i < count; i++) {
        memcpy(p, &leads[i], sizeof *leads);
        p = put_f(p + leads[i].n, &s[i]);
    }
    *at = p;
    return count;
}

char *num_put_row(char *p, const struct num_lead *leads, const double *v, size_t n)
{
    for (size_t i = 0; i < n;) {
        const uint8_t lead_bytes = leads[i].n;
        const double value = v[i];
        memcpy(p, &leads[i++], sizeof *leads);
        char *text = p + lead_bytes;
        p = num_put_plain(text, value);
        const size_t digits = (size_t)(p - text);
        if (!is_count(fabs(value))) {
            i += put_fractions(&p, leads + i, v + i, n - i);
        } else if (lead_bytes <= 16 && digits <= 8) {
            const size_t alike = put_alike(p, leads + i, v + i, n - i, lead_bytes, digits);
            p += alike * (lead_bytes + digits);
            i += alike;
        }
    }
    return p;
}

void num_write_json_f64(struct buf *b, double v)
{
    ASSERT(!isnan(v) && !isinf(v)); /* JSON has no word for them: the caller's decision */
    char text[NUM_PLAIN_MAX];
    size_t n = (size_t)(num_put_plain(text, v) - text);
    if (str_ends(str_of(text, n - 1), STR("e-0"))) { /* e-09 to e-9 */
        text[n - 2] = text[n - 1];
        n--;
    }
    buf_append(b, text, n);
}
