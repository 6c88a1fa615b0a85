/* Parses and writes the series notation of test scripts: a metric followed by a sequence of
 * samples. */
#include "promql/testscript.h"

#include "base/mem.h"
#include "base/num.h"
#include "model/duration.h"
#include "promql/eval_int.h"
#include "promql/parse_int.h"

#include <math.h>

struct cursor {
    struct str text;
    size_t at;
    struct arena *arena;
    struct script_line *out;
    size_t capacity, has_start_capacity;
    size_t wanted; /* Later samples are parsed but not kept. */
    struct err *err;
};

static bool wants_more(const struct cursor *cursor)
{
    return cursor->out->n < cursor->wanted;
}

static bool fail_bad_sample(struct cursor *cursor, struct str item)
{
    return err_set(cursor->err, ERR_INVALID, "bad sample \"%.*s\"", STR_ARG(item));
}

static bool append_item(struct cursor *cursor, struct script_item item)
{
    struct script_line *line = cursor->out;
    if (!wants_more(cursor))
        return true;
    if (line->n >= SCRIPT_ITEMS_MAX)
        return err_set(cursor->err, ERR_LIMIT, "more than %d samples in a line", SCRIPT_ITEMS_MAX);
    ARENA_RESERVE(cursor->arena, line->v, cursor->capacity, line->n + 1);
    line->v[line->n++] = item;
    return true;
}

/* Returns the next item, which ends at white space outside {{ }}. It is empty at the end of the
 * line. */
static struct str next_item(struct cursor *cursor)
{
    while (cursor->at < cursor->text.n && ascii_is_space(cursor->text.p[cursor->at]))
        cursor->at++;

    size_t start = cursor->at;
    int depth = 0;
    for (; cursor->at < cursor->text.n; cursor->at++) {
        char ch = cursor->text.p[cursor->at];
        if (ch == '{')
            depth++;
        else if (ch == '}')
            depth--;
        if (ascii_is_space(ch) && depth <= 0)
            break;
    }
    return str_of(cursor->text.p + start, cursor->at - start);
}

/* Parses an optionally signed number, Inf or NaN at the start of s. Sets *used to its length. */
static bool scan_number(struct str s, double *v, size_t *used)
{
    size_t i = 0;
    double sign = 1;
    if (i < s.n && (s.p[i] == '+' || s.p[i] == '-'))
        sign = s.p[i++] == '-' ? -1 : 1;

    struct str rest = str_from(s, i);
    if (rest.n >= 3 && (str_eq_nocase(str_sub(rest, 0, 3), STR("inf")) ||
                        str_eq_nocase(str_sub(rest, 0, 3), STR("nan")))) {
        *v = ascii_lower(rest.p[0]) == 'i' ? sign * F64_INF : normal_nan();
        *used = i + 3;
        return true;
    }

    size_t n = 0;
    while (n < rest.n &&
           (ascii_is_digit(rest.p[n]) || rest.p[n] == '.' || rest.p[n] == '_' || rest.p[n] == 'e' ||
            rest.p[n] == 'E' ||
            ((rest.p[n] == '+' || rest.p[n] == '-') && n > 0 && ascii_lower(rest.p[n - 1]) == 'e')))
        n++;

    *used = i + n;
    if (n == 0 || !parse_number_text(str_sub(rest, 0, n), v))
        return false;
    *v *= sign;
    return true;
}

/* Parses s as a repeat count of the form xN. */
static bool parse_repeat_count(struct str s, size_t *n)
{
    uint64_t v;
    if (s.n < 2 || s.p[0] != 'x' || !num_parse_u64(str_from(s, 1), 10, &v))
        return false;
    *n = (size_t)v;
    return true;
}

/* Expands an item of the form v, vxN or v+dxN. A repeat count of N yields N + 1 samples. */
static bool parse_float_item(struct cursor *cursor, struct str item)
{
    double v, increment = 0;
    size_t used, repeats = 0;
    if (!scan_number(item, &v, &used))
        return fail_bad_sample(cursor, item);

    struct str rest = str_from(item, used);
    if (rest.n && (rest.p[0] == '+' || rest.p[0] == '-')) {
        if (!scan_number(rest, &increment, &used))
            return fail_bad_sample(cursor, item);
        rest = str_from(rest, used);
        if (!parse_repeat_count(rest, &repeats))
            return fail_bad_sample(cursor, item);
    } else if (rest.n && !parse_repeat_count(rest, &repeats)) {
        return fail_bad_sample(cursor, item);
    }

    for (size_t i = 0; i <= repeats && wants_more(cursor); i++) {
        if (!append_item(cursor, (struct script_item){ .v = v }))
            return false;
        if (increment != 0)
            v += increment;
    }
    return true;
}

/* ---- Histograms ---- */

struct histogram_literal {
    struct float_histogram h;
    bool hint_stated;
};

static bool parse_number_list(struct cursor *cursor, struct str text, double **v, size_t *n)
{
    /* A number and its separator take at least two bytes. */
    *v = arena_alloc_array(cursor->arena, text.n / 2 + 2, sizeof **v);
    *n = 0;
    for (text = str_trim(text); text.n; text = str_trim(text)) {
        size_t end = 0, used;
        while (end < text.n && !ascii_is_space(text.p[end]))
            end++;
        if (!scan_number(str_sub(text, 0, end), &(*v)[*n], &used) || used != end)
            return false;
        ++*n;
        text = str_from(text, end);
    }
    return true;
}

static void one_span(struct cursor *cursor, struct float_side *side, double *v, size_t n,
                     int32_t offset)
{
    struct histogram_span *span = ARENA_NEW(cursor->arena, struct histogram_span);
    *span = (struct histogram_span){ offset, u32_from_size(n) };
    *side = (struct float_side){ span, n ? 1 : 0, v, n };
}

static bool hint_value(struct str s, enum counter_reset_hint *hint)
{
    static const struct str names[] = { [RESET_UNKNOWN] = STR_INIT("unknown"),
                                        [RESET_YES] = STR_INIT("reset"),
                                        [RESET_NO] = STR_INIT("not_reset"),
                                        [RESET_GAUGE] = STR_INIT("gauge") };
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (str_eq_nocase(s, names[i])) {
            *hint = (enum counter_reset_hint)i;
            return true;
        }
    }
    return false;
}

static bool is_schema(int64_t v)
{
    return v == HISTOGRAM_SCHEMA_CUSTOM || (v >= HISTOGRAM_SCHEMA_MIN && v <= HISTOGRAM_SCHEMA_MAX);
}

/* Parses the key:value fields between {{ and }}. */
static bool parse_histogram_fields(struct cursor *cursor, struct str text,
                                   struct histogram_literal *out)
{
    double *positive = NULL, *negative = NULL, v = 0;
    size_t positive_n = 0, negative_n = 0;
    int64_t offset = 0, n_offset = 0, schema = 0;
    *out = (struct histogram_literal){ 0 };
    struct float_histogram *h = &out->h;

    for (text = str_trim(text); text.n; text = str_trim(text)) {
        size_t colon = str_find_byte(text, ':');
        if (colon == STR_NPOS)
            return false;
        struct str key = str_sub(text, 0, colon);
        struct str value;
        text = str_from(text, colon + 1);

        bool list = text.n && text.p[0] == '[';
        size_t end = 0;
        while (end < text.n && (list ? text.p[end] != ']' : !ascii_is_space(text.p[end])))
            end++;
        if (list && end == text.n)
            return false;
        value = list ? str_sub(text, 1, end - 1) : str_sub(text, 0, end);
        text = str_from(text, list ? end + 1 : end);

        bool ok = true;
        size_t used = 0;
        if (str_eq_nocase(key, STR("buckets")))
            ok = list && parse_number_list(cursor, value, &positive, &positive_n);
        else if (str_eq_nocase(key, STR("n_buckets")))
            ok = list && parse_number_list(cursor, value, &negative, &negative_n);
        else if (str_eq_nocase(key, STR("custom_values"))) {
            double *bounds;
            ok = list && parse_number_list(cursor, value, &bounds, &h->custom_values_count);
            h->custom_values = ok ? bounds : NULL;
        } else if (str_eq_nocase(key, STR("schema")))
            ok = num_parse_i64(value, 10, &schema) && is_schema(schema);
        else if (str_eq_nocase(key, STR("offset")))
            ok = num_parse_i64(value, 10, &offset);
        else if (str_eq_nocase(key, STR("n_offset")))
            ok = num_parse_i64(value, 10, &n_offset);
        else if (str_eq_nocase(key, STR("counter_reset_hint"))) {
            ok = hint_value(value, &h->hint);
            out->hint_stated = true;
        } else {
            ok = scan_number(value, &v, &used) && used == value.n;
            if (str_eq_nocase(key, STR("sum")))
                h->sum = v;
            else if (str_eq_nocase(key, STR("count")))
                h->count = v;
            else if (str_eq_nocase(key, STR("z_bucket")))
                h->zero_count = v;
            else if (str_eq_nocase(key, STR("z_bucket_w")))
                h->zero_threshold = v;
            else
                ok = false;
        }
        if (!ok)
            return false;
    }

    h->schema = (int32_t)schema;
    one_span(cursor, &h->positive, positive, positive_n, (int32_t)offset);
    one_span(cursor, &h->negative, negative, negative_n, (int32_t)n_offset);
    return true;
}

/* Parses {{...}} at the start of s and sets *rest to the text after it. */
static bool parse_histogram_literal(struct cursor *cursor, struct str s,
                                    struct histogram_literal *out, struct str *rest)
{
    size_t end = str_find(s, STR("}}"));
    if (!str_starts(s, STR("{{")) || end == STR_NPOS)
        return false;
    *rest = str_from(s, end + 2);
    return parse_histogram_fields(cursor, str_sub(s, 2, end - 2), out);
}

/* Expands a histogram item, which can have an increment and a repeat count like a float. */
static bool parse_histogram_item(struct cursor *cursor, struct str item)
{
    struct histogram_literal first, delta = { 0 };
    struct str rest;
    size_t repeats = 0;
    char op = 0;

    if (!parse_histogram_literal(cursor, item, &first, &rest))
        return fail_bad_sample(cursor, item);
    if (rest.n && (rest.p[0] == '+' || rest.p[0] == '-')) {
        op = rest.p[0];
        if (!parse_histogram_literal(cursor, str_from(rest, 1), &delta, &rest) ||
            !parse_repeat_count(rest, &repeats))
            return fail_bad_sample(cursor, item);
    } else if (rest.n && !parse_repeat_count(rest, &repeats)) {
        return fail_bad_sample(cursor, item);
    }

    struct float_histogram cur = first.h;
    for (size_t i = 0; i <= repeats && wants_more(cursor); i++) {
        struct float_histogram *h = ARENA_NEW(cursor->arena, struct float_histogram);
        float_histogram_copy(cursor->arena, &cur, h);
        if (!append_item(cursor,
                         (struct script_item){
                             .h = h, .hint_stated = first.hint_stated || delta.hint_stated }))
            return false;

        struct histogram_notes notes = { 0 };
        if (op == '+' && !float_histogram_add(cursor->arena, &cur, &delta.h, &notes))
            return fail_bad_sample(cursor, item);
        if (op == '-' && !float_histogram_sub(cursor->arena, &cur, &delta.h, &notes))
            return fail_bad_sample(cursor, item);
        if (op)
            cur.hint = delta.hint_stated ? delta.h.hint : first.h.hint;
    }
    return true;
}

/* ---- Start timestamps ---- */

static bool push_start(struct cursor *cursor, bool has, int64_t ms)
{
    struct script_line *line = cursor->out;
    if (line->n >= SCRIPT_ITEMS_MAX)
        return err_set(cursor->err, ERR_LIMIT, "more than %d start times in a line",
                       SCRIPT_ITEMS_MAX);
    ARENA_RESERVE(cursor->arena, line->starts, cursor->capacity, line->n + 1);
    ARENA_RESERVE(cursor->arena, line->has_start, cursor->has_start_capacity, line->n + 1);
    line->starts[line->n] = ms;
    line->has_start[line->n++] = has;
    return true;
}

/* Parses a signed duration with a single unit at the start of s. */
static bool scan_duration(struct str s, int64_t *ms, size_t *used)
{
    size_t i = 0;
    int64_t sign = 1;
    struct err err = { 0 };
    if (i < s.n && (s.p[i] == '+' || s.p[i] == '-'))
        sign = s.p[i++] == '-' ? -1 : 1;

    size_t end = i;
    while (end < s.n && ascii_is_digit(s.p[end]))
        end++;
    while (end < s.n && ascii_is_alpha(s.p[end]) && s.p[end] != 'x')
        end++;

    *used = end;
    if (!duration_parse(str_sub(s, i, end - i), ms, &err))
        return false;
    *ms *= sign;
    return true;
}

/* Expands an item of a metric@st line, which is `_` or a duration, with an optional increment and
 * repeat count. */
static bool parse_start_item(struct cursor *cursor, struct str item)
{
    int64_t ms, delta = 0;
    size_t used, repeats = 0;
    if (item.p[0] == '_') {
        if (item.n > 1 && !parse_repeat_count(str_from(item, 1), &repeats))
            return fail_bad_sample(cursor, item);
        /* `_xN` stands for N positions, whereas a value with `xN` stands for N + 1. */
        for (size_t i = 0; i < (item.n > 1 ? repeats : 1); i++)
            if (!push_start(cursor, /*has=*/false, 0))
                return false;
        return true;
    }

    if (!scan_duration(item, &ms, &used))
        return fail_bad_sample(cursor, item);
    struct str rest = str_from(item, used);
    if (rest.n && (rest.p[0] == '+' || rest.p[0] == '-')) {
        if (!scan_duration(rest, &delta, &used))
            return fail_bad_sample(cursor, item);
        rest = str_from(rest, used);
    }
    if (rest.n && !parse_repeat_count(rest, &repeats))
        return fail_bad_sample(cursor, item);

    for (size_t i = 0; i <= repeats; i++, ms += delta)
        if (!push_start(cursor, /*has=*/true, ms))
            return false;
    return true;
}

/* ---- Lines ---- */

/* Returns the length of the metric. It ends after its closing brace, or at white space or '@'
 * outside braces and quotes. */
static size_t metric_end(struct str s)
{
    int depth = 0;
    char quote = 0;
    for (size_t i = 0; i < s.n; i++) {
        char ch = s.p[i];
        if (quote) {
            if (ch == '\\' && quote != '`')
                i++;
            else if (ch == quote)
                quote = 0;
        } else if (ch == '"' || ch == '\'' || ch == '`') {
            quote = ch;
        } else if (ch == '{' || ch == '}') {
            depth += ch == '{' ? 1 : -1;
            if (depth == 0)
                return i + 1;
        } else if (depth == 0 && (ascii_is_space(ch) || ch == '@')) {
            /* `name {a="b"}` is one metric. */
            size_t k = i;
            while (k < s.n && ascii_is_space(s.p[k]))
                k++;
            if (k < s.n && s.p[k] == '{' && !(k + 1 < s.n && s.p[k + 1] == '{'))
                continue;
            return i;
        }
    }
    return s.n;
}

static bool parse_line(struct arena *arena, struct str text, size_t wanted, bool allows_start_times,
                       struct script_line *out, struct err *err)
{
    size_t end = metric_end(text);
    *out = (struct script_line){ 0 };
    if (!promql_parse_metric(arena, str_sub(text, 0, end), &out->labels, err))
        return false;

    struct cursor cursor = {
        .text = str_from(text, end), .arena = arena, .out = out, .wanted = wanted, .err = err
    };
    if (allows_start_times && str_starts(cursor.text, STR("@st"))) {
        out->is_start_times = true;
        cursor.text = str_from(cursor.text, 3);
    }

    for (struct str item = next_item(&cursor); item.n; item = next_item(&cursor)) {
        bool ok = true;
        size_t repeats = 1;
        if (out->is_start_times) {
            ok = parse_start_item(&cursor, item);
        } else if (item.p[0] == '_') {
            ok = item.n == 1 || parse_repeat_count(str_from(item, 1), &repeats) ||
                 fail_bad_sample(&cursor, item);
            for (size_t i = 0; i < repeats && ok && wants_more(&cursor); i++)
                ok = append_item(&cursor, (struct script_item){ .omitted = true });
        } else if (str_eq(item, STR("stale"))) {
            ok = append_item(&cursor, (struct script_item){ .v = stale_nan() });
        } else {
            ok = item.p[0] == '{' ? parse_histogram_item(&cursor, item)
                                  : parse_float_item(&cursor, item);
        }
        if (!ok)
            return false;
    }
    return true;
}

bool script_line_parse(struct arena *arena, struct str text, struct script_line *out,
                       struct err *err)
{
    return parse_line(arena, text, SIZE_MAX, /*allows_start_times=*/false, out, err);
}

bool script_line_parse_first(struct arena *arena, struct str text, size_t wanted,
                             struct script_line *out, struct err *err)
{
    return parse_line(arena, text, wanted, /*allows_start_times=*/false, out, err);
}

bool script_line_parse_load(struct arena *arena, struct str text, struct script_line *out,
                            struct err *err)
{
    return parse_line(arena, text, SIZE_MAX, /*allows_start_times=*/true, out, err);
}

/* ---- Writing ---- */

static void write_number(struct buf *out, const char *key, double v)
{
    if (v == 0)
        return;
    buf_printf(out, " %s:", key);
    num_write_f64(out, v, 'g', -1);
}

static void write_list(struct buf *out, const char *key, const double *v, size_t n)
{
    if (n == 0)
        return;
    buf_printf(out, " %s:[", key);
    for (size_t i = 0; i < n; i++) {
        if (i)
            buf_byte(out, ' ');
        num_write_f64(out, v[i], 'g', -1);
    }
    buf_byte(out, ']');
}

/* Writes the buckets of one sign. The notation has only one span, so gaps are filled with empty
 * buckets. */
static void write_side(struct buf *out, const char *offset_key, const char *key,
                       const struct float_side *side)
{
    struct buf buckets = { 0 };
    size_t at = 0;
    if (side->buckets_count && side->spans[0].offset)
        buf_printf(out, " %s:%d", offset_key, side->spans[0].offset);

    for (size_t i = 0; i < side->spans_count; i++) {
        for (int32_t gap = 0; i && gap < side->spans[i].offset; gap++)
            buf_printf(&buckets, "%s0", buckets.n ? " " : "");
        for (uint32_t k = 0; k < side->spans[i].length; k++) {
            if (buckets.n)
                buf_byte(&buckets, ' ');
            num_write_f64(&buckets, side->buckets[at++], 'g', -1);
        }
    }

    if (buckets.n)
        buf_printf(out, " %s:[%.*s]", key, STR_ARG(buf_view(&buckets)));
    buf_deinit(&buckets);
}

void script_histogram_write(struct buf *out, const struct float_histogram *h)
{
    static const char *const hints[] = {
        [RESET_YES] = "reset", [RESET_NO] = "not_reset", [RESET_GAUGE] = "gauge"
    };
    struct buf text = { 0 };

    if (h->schema)
        buf_printf(&text, " schema:%d", h->schema);
    write_number(&text, "count", h->count);
    write_number(&text, "sum", h->sum);
    write_number(&text, "z_bucket", h->zero_count);
    write_number(&text, "z_bucket_w", h->zero_threshold);
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        write_list(&text, "custom_values", h->custom_values, h->custom_values_count);
    if (h->hint != RESET_UNKNOWN)
        buf_printf(&text, " counter_reset_hint:%s", hints[h->hint]);

    write_side(&text, "offset", "buckets", &h->positive);
    write_side(&text, "n_offset", "n_buckets", &h->negative);
    /* Every field starts with a space. Omit the first one. */
    buf_printf(out, "{{%.*s}}", STR_ARG(str_from(buf_view(&text), text.n ? 1 : 0)));
    buf_deinit(&text);
}
