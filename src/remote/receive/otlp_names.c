/* Names of OpenTelemetry as Prometheus has them. With suffixes a name is taken apart into words, to which unit and type are added
 * unless they are there. */
#include "base/utf8.h"
#include "remote/receive/otlp_int.h"

#define WORDS_MAX 128 /* further ones stay in the last */

struct unit {
    struct str otlp, name;
};
static const struct unit units[] = {
    { STR_INIT("d"), STR_INIT("days") },          { STR_INIT("h"), STR_INIT("hours") },         { STR_INIT("min"), STR_INIT("minutes") },
    { STR_INIT("s"), STR_INIT("seconds") },       { STR_INIT("ms"), STR_INIT("milliseconds") }, { STR_INIT("us"), STR_INIT("microseconds") },
    { STR_INIT("ns"), STR_INIT("nanoseconds") },  { STR_INIT("By"), STR_INIT("bytes") },        { STR_INIT("KiBy"), STR_INIT("kibibytes") },
    { STR_INIT("MiBy"), STR_INIT("mebibytes") },  { STR_INIT("GiBy"), STR_INIT("gibibytes") },  { STR_INIT("TiBy"), STR_INIT("tibibytes") },
    { STR_INIT("KBy"), STR_INIT("kilobytes") },   { STR_INIT("MBy"), STR_INIT("megabytes") },   { STR_INIT("GBy"), STR_INIT("gigabytes") },
    { STR_INIT("TBy"), STR_INIT("terabytes") },   { STR_INIT("m"), STR_INIT("meters") },        { STR_INIT("V"), STR_INIT("volts") },
    { STR_INIT("A"), STR_INIT("amperes") },       { STR_INIT("J"), STR_INIT("joules") },        { STR_INIT("W"), STR_INIT("watts") },
    { STR_INIT("g"), STR_INIT("grams") },         { STR_INIT("Cel"), STR_INIT("celsius") },     { STR_INIT("Hz"), STR_INIT("hertz") },
    { STR_INIT("1"), STR_INIT("") },              { STR_INIT("%"), STR_INIT("percent") },
};
static const struct unit per_units[] = {
    { STR_INIT("s"), STR_INIT("second") }, { STR_INIT("m"), STR_INIT("minute") }, { STR_INIT("h"), STR_INIT("hour") },
    { STR_INIT("d"), STR_INIT("day") },    { STR_INIT("w"), STR_INIT("week") },   { STR_INIT("mo"), STR_INIT("month") },
    { STR_INIT("y"), STR_INIT("year") },
};

static bool is_metric_char(char c)
{
    return ascii_is_alnum(c) || c == ':';
}

static bool only_underscores(struct str s)
{
    return str_trim_set(s, STR("_")).n == 0;
}

/* ---- units ---- */

static struct str translate(const struct unit *v, size_t n, struct str part)
{
    part = str_trim(part);
    if (str_find_byte(part, '{') != STR_NPOS || str_find_byte(part, '}') != STR_NPOS)
        return STR_EMPTY;
    for (size_t i = 0; i < n; i++)
        if (str_eq(v[i].otlp, part))
            return v[i].name;
    return part;
}

/* Unit and, after a slash, what it is per: "By", "per_second". */
static void take_apart(struct str unit, struct str *whole, struct buf *per)
{
    size_t slash = str_find_byte(unit, '/');
    *whole = translate(units, ARRAY_LEN(units), slash == STR_NPOS ? unit : str_sub(unit, 0, slash));
    struct str rest = slash == STR_NPOS ? STR_EMPTY : translate(per_units, ARRAY_LEN(per_units), str_from(unit, slash + 1));
    if (rest.n)
        buf_printf(per, "per_%.*s", STR_ARG(rest));
}

/* Letters, digits and colons, with one underscore for whatever stands between them; none in front. */
static void clean(struct buf *out, struct str s)
{
    for (size_t i = 0; i < s.n; i++) {
        if (is_metric_char(s.p[i]))
            buf_byte(out, s.p[i]);
        else if (out->n && out->p[out->n - 1] != '_')
            buf_byte(out, '_');
    }
}

/* Both parts, cleaned, into buffers that are empty. */
static void take_apart_clean(struct str unit, struct buf *whole, struct buf *per)
{
    struct buf as_given = { 0 };
    struct str first;
    take_apart(unit, &first, &as_given);
    clean(whole, first);
    clean(per, buf_view(&as_given));
    buf_deinit(&as_given);
}

static struct str without_end(struct str s)
{
    return s.n && s.p[s.n - 1] == '_' ? str_sub(s, 0, s.n - 1) : s;
}

void otlp_unit_name(struct buf *out, struct str unit)
{
    struct buf whole = { 0 }, per = { 0 };
    take_apart_clean(unit, &whole, &per);
    buf_str(&whole, whole.n && per.n ? STR("_") : STR_EMPTY);
    buf_str(&whole, buf_view(&per));
    buf_str(out, without_end(buf_view(&whole)));
    buf_deinit(&whole);
    buf_deinit(&per);
}

/* ---- metrics, escaped ---- */

struct words {
    struct str v[WORDS_MAX + 4];
    size_t n;
};

static void split(struct str name, struct words *w)
{
    size_t at = 0;
    w->n = 0;
    while (at < name.n) {
        size_t from = at;
        while (at < name.n && (is_metric_char(name.p[at]) || w->n == WORDS_MAX - 1))
            at++;
        if (at > from)
            w->v[w->n++] = str_sub(name, from, at - from);
        else
            at++;
    }
}

static void move_to_end(struct words *w, struct str word)
{
    size_t kept = 0;
    for (size_t i = 0; i < w->n; i++)
        if (!str_eq(w->v[i], word))
            w->v[kept++] = w->v[i];
    w->v[kept++] = word;
    w->n = kept;
}

static void add_units(struct words *w, struct str whole, struct str per)
{
    if (str_among(w->v, w->n, whole))
        whole = STR_EMPTY;
    per = str_eq(per, STR("per_")) ? STR_EMPTY : without_end(per);
    if (str_among(w->v, w->n, per))
        per = STR_EMPTY;
    if (per.n)
        whole = without_end(whole);
    if (whole.n)
        w->v[w->n++] = whole;
    if (per.n)
        w->v[w->n++] = per;
}

static void escape_with_suffixes(struct buf *out, struct str name, struct str unit, enum otlp_kind kind)
{
    struct words w;
    struct buf whole = { 0 }, per = { 0 };
    split(name, &w);
    take_apart_clean(unit, &whole, &per);
    add_units(&w, buf_view(&whole), buf_view(&per));
    if (kind == OTLP_COUNTER)
        move_to_end(&w, STR("total"));
    if (kind == OTLP_GAUGE && str_eq(unit, STR("1")))
        move_to_end(&w, STR("ratio"));
    for (size_t i = 0; i < w.n; i++) {
        buf_str(out, i || ascii_is_digit(w.v[i].p[0]) ? STR("_") : STR_EMPTY);
        buf_str(out, w.v[i]);
    }
    buf_deinit(&whole);
    buf_deinit(&per);
}

/* Underscores stay; what else does not fit is one of them, and goes at both ends. */
static void escape_plainly(struct buf *out, struct str name)
{
    bool gap = false, begun = false;
    for (size_t i = 0; i < name.n; i++) {
        bool fits = is_metric_char(name.p[i]) || name.p[i] == '_';
        if (fits && (begun ? gap : ascii_is_digit(name.p[i])))
            buf_byte(out, '_');
        if (fits)
            buf_byte(out, name.p[i]);
        begun = begun || fits;
        gap = !fits;
    }
}

/* ---- metrics, as they are ---- */

/* Without an ending and the character before it. */
static struct str without_suffix(struct str name, struct str suffix)
{
    return str_ends(name, suffix) && name.n > suffix.n + 1 ? str_sub(name, 0, name.n - suffix.n - 1) : name;
}

static void add_suffixes(struct buf *out, struct str name, struct str unit, enum otlp_kind kind)
{
    struct buf per = { 0 };
    struct str whole;
    bool ratio = kind == OTLP_GAUGE && str_eq(unit, STR("1"));
    take_apart(unit, &whole, &per);
    name = ratio ? without_suffix(name, STR("ratio")) : name;
    name = kind == OTLP_COUNTER ? without_suffix(name, STR("total")) : name;
    name = per.n ? without_suffix(name, buf_view(&per)) : name;
    buf_str(out, name);
    if (whole.n && !str_ends(name, whole))
        buf_printf(out, "_%.*s", STR_ARG(whole));
    if (per.n)
        buf_printf(out, "_%.*s", STR_ARG(buf_view(&per)));
    buf_str(out, kind == OTLP_COUNTER ? STR("_total") : STR_EMPTY);
    buf_str(out, ratio ? STR("_ratio") : STR_EMPTY);
    buf_deinit(&per);
}

bool otlp_metric_name(struct buf *out, enum otlp_translation how, struct str name, struct str unit, enum otlp_kind kind, struct err *err)
{
    size_t from = out->n;
    if (how == OTLP_NO_TRANSLATION)
        buf_str(out, name);
    else if (how == OTLP_UTF8_WITH_SUFFIXES)
        add_suffixes(out, name, unit, kind);
    else if (how == OTLP_UNDERSCORE_WITH_SUFFIXES)
        escape_with_suffixes(out, name, unit, kind);
    else
        escape_plainly(out, name);
    struct str made = str_from(buf_view(out), from);
    if (!otlp_escapes(how))
        return true;
    if (made.n == 0)
        return err_set(err, ERR_INVALID, "normalization for metric \"%.*s\" resulted in empty name", STR_ARG(name));
    if (only_underscores(made) && !str_eq(made, name))
        return err_set(err, ERR_INVALID, "normalization for metric \"%.*s\" resulted in invalid name \"%.*s\"", STR_ARG(name), STR_ARG(made));
    return true;
}

/* ---- labels ---- */

static void escape_label(struct buf *out, struct str name, bool keep_underscores)
{
    bool reserved = !keep_underscores && name.n >= 4 && str_starts(name, STR("__")) && str_ends(name, STR("__"));
    bool after = false;
    if (reserved) {
        name = str_sub(name, 2, name.n - 4);
        buf_c(out, "__");
    }
    while (name.n) {
        size_t size;
        utf8_decode(name, &size);
        bool fits = ascii_is_alnum(name.p[0]);
        if (fits)
            buf_byte(out, name.p[0]);
        else if (keep_underscores || !after)
            buf_byte(out, '_');
        after = !fits;
        name = str_from(name, size);
    }
    if (reserved)
        buf_c(out, "__");
}

/* What must not stand in front gets a "key" before it. */
static struct str prefix_of(const struct otlp_config *c, struct str made)
{
    if (!otlp_escapes(c->translation))
        return STR_EMPTY;
    if (ascii_is_digit(made.p[0]))
        return STR("key_");
    bool one_underscore = str_starts(made, STR("_")) && !str_starts(made, STR("__"));
    return c->label_name_underscore_sanitization && one_underscore ? STR("key") : STR_EMPTY;
}

bool otlp_label_name(struct buf *out, const struct otlp_config *c, struct str name, struct err *err)
{
    struct buf b = { 0 };
    if (name.n == 0)
        return err_set(err, ERR_INVALID, "label name is empty");
    if (otlp_escapes(c->translation))
        escape_label(&b, name, c->label_name_preserve_multiple_underscores);
    else
        buf_str(&b, name);
    struct str prefix = prefix_of(c, buf_view(&b));
    bool ok = prefix.n || !only_underscores(buf_view(&b)) ||
              err_set(err, ERR_INVALID, "normalization for label name \"%.*s\" resulted in invalid name \"%.*s\"", STR_ARG(name),
                      STR_ARG(buf_view(&b)));
    buf_str(out, ok ? prefix : STR_EMPTY);
    buf_str(out, ok ? buf_view(&b) : STR_EMPTY);
    buf_deinit(&b);
    return ok;
}
