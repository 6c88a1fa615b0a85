/* Template functions for strings.
 *
 * toUpper and toLower map one code point to one code point, as Go's strings package does. title
 * uses the word boundaries of Go's x/text/cases. Alertmanager's version converts the rest of each
 * word to lower case, and Prometheus's leaves it unchanged. */
#include "model/template/func_int.h"

#include "base/base64.h"
#include "base/regex/effort.h"
#include "base/url/url.h"
#include "base/utf8.h"

#include <stdlib.h>
#include <unicase.h>
#include <unictype.h>
#include <uniwbrk.h>

static void map_runes(struct buf *b, struct str s, ucs4_t (*map)(ucs4_t), char (*map_ascii)(char))
{
    while (s.n > 0) {
        if ((unsigned char)s.p[0] < 0x80) {
            buf_byte(b, map_ascii(s.p[0]));
            s = str_from(s, 1);
            continue;
        }

        size_t size;
        rune r = utf8_decode(s, &size);
        utf8_append(b, r == RUNE_ERROR ? r : map(r));
        s = str_from(s, size);
    }
}

FUNC(to_upper)
{
    struct buf b;
    call_buf(c, &b);
    map_runes(&b, args[0].v.s, uc_toupper, ascii_upper);
    return call_result(c, &b, out, err);
}

FUNC(to_lower)
{
    struct buf b;
    call_buf(c, &b);
    map_runes(&b, args[0].v.s, uc_tolower, ascii_lower);
    return call_result(c, &b, out, err);
}

/* ---- title ---- */

/* x/text/cases finds words from the word-break property of each character, without the context
 * rules of UAX 29. "1.0R" is therefore one word here, but two for u8_totitle(). */
enum word_part { WORD_BREAK, WORD_MIDDLE, WORD_LETTER };

static enum word_part word_part(rune r)
{
    switch (uc_wordbreak_property(r)) {
    case WBP_MIDLETTER:
    case WBP_MIDNUMLET:
    case WBP_SQ:
        return WORD_MIDDLE;
    case WBP_ALETTER:
    case WBP_HL:
    case WBP_NUMERIC:
    case WBP_EXTENDNUMLET:
    case WBP_EXTEND:
    case WBP_FORMAT:
    case WBP_ZWJ:
        return WORD_LETTER;
    default:
        return WORD_BREAK;
    }
}

/* Appends the first character of s in title case or lower case. Lower case depends on the context,
 * because of the Greek final sigma. */
static void append_cased(struct buf *b, struct str s, size_t size, bool title,
                         casing_prefix_context_t before)
{
    uint8_t room[32];
    size_t n = sizeof(room);
    const uint8_t *p = (const uint8_t *)s.p;
    uint8_t *out;

    if (title)
        out = u8_totitle(p, size, NULL, NULL, room, &n);
    else
        out = u8_ct_tolower(p, size, before, u8_casing_suffix_context(p + size, s.n - size), NULL,
                            NULL, room, &n);

    buf_append(b, out ? out : p, out ? n : size);
    if (out != room)
        free(out);
}

/* Converts the first cased letter of each word to title case, and the others to lower case if
 * `lower` is set. The results match golang.org/x/text/cases. */
static bool title_case(struct tval_call *c, struct str text, bool lower, struct tval *out,
                       struct err *err)
{
    struct buf valid, b;
    bool in_word = false, was_middle = false;
    casing_prefix_context_t before = unicase_empty_prefix_context;

    call_buf(c, &valid);
    utf8_append_valid(&valid, text);
    call_buf(c, &b);
    for (struct str s = buf_view(&valid); s.n > 0;) {
        size_t size;
        rune r = utf8_decode(s, &size);
        enum word_part part = word_part(r);

        if (was_middle && part == WORD_MIDDLE)
            in_word = false;
        if (uc_is_property_cased(r)) {
            if (in_word && !lower)
                buf_append(&b, s.p, size);
            else
                append_cased(&b, s, size, !in_word, before);
            in_word = true;
        } else {
            buf_append(&b, s.p, size);
            in_word = in_word && part != WORD_BREAK;
        }

        was_middle = part == WORD_MIDDLE;
        before = u8_casing_prefixes_context((const uint8_t *)s.p, size, before);
        s = str_from(s, size);
    }

    b.overflow = b.overflow || valid.overflow;
    call_buf_end(c, &valid);
    return call_result(c, &b, out, err);
}

FUNC(title_words)
{
    return title_case(c, args[0].v.s, true, out, err);
}

FUNC(title_letters)
{
    return title_case(c, args[0].v.s, false, out, err);
}

FUNC(trim_space)
{
    *out = tval_str(utf8_trim(args[0].v.s));
    return true;
}

bool func_join(struct tval_call *c, const struct tval *args, size_t args_count, struct tval *out,
               struct err *err)
{
    struct buf b;
    (void)args_count;
    call_buf(c, &b);
    const struct str *v = args[1].v.ref.p;
    for (size_t i = 0; i < args[1].v.ref.n; i++) {
        if (i > 0)
            buf_str(&b, args[0].v.s);
        buf_str(&b, v[i]);
    }
    return call_result(c, &b, out, err);
}

FUNC(string_slice)
{
    struct str *v = arena_alloc_array(c->arena, args_count + 1, sizeof *v);
    for (size_t i = 0; i < args_count; i++)
        v[i] = args[i].v.s;
    *out = tval_ref(&tval_strs_class, v, args_count);
    return true;
}

/* This many regex steps count as one template step, because regex_steps() is a worst case that is
 * rarely reached. */
#define REGEX_STEPS_PER_STEP 32

FUNC(match)
{
    struct regex *re = call_regex(c, args[0].v.s, err);
    if (!re || !call_spend(c, regex_steps(re, args[1].v.s.n) / REGEX_STEPS_PER_STEP, err))
        return false;
    *out = tval_bool(regex_match(re, args[1].v.s));
    return true;
}

/* The error has the wording of Go's MustCompile, which upstream uses here. */
FUNC(replace_all)
{
    struct buf b;
    struct regex *re = call_regex(c, args[0].v.s, err);
    if (!re)
        return err_wrap(err, "regexp: Compile(`%.*s`)", STR_ARG(args[0].v.s));

    /* Each search may scan to the end before it finds a short match, so the cost grows with the
     * square of the length. */
    size_t n = args[2].v.s.n, searches = 1 + n / 64;
    if (!call_spend(c, regex_steps(re, n) / REGEX_STEPS_PER_STEP * searches, err))
        return false;

    call_buf(c, &b);
    regex_replace_all(re, args[2].v.s, args[1].v.s, &b);
    return call_result(c, &b, out, err);
}

static bool mark_safe(const struct tval_class *class, const struct tval *arg, struct tval *out)
{
    *out = tval_str(arg->v.s);
    out->class = class;
    return true;
}

FUNC(safe_html)
{
    return mark_safe(&tval_html_class, &args[0], out);
}

FUNC(safe_url)
{
    return mark_safe(&tval_url_class, &args[0], out);
}

FUNC(url_unescape)
{
    struct buf b;
    call_buf(c, &b);
    if (!http_query_unescape(&b, args[0].v.s, err)) {
        buf_deinit(&b);
        return false;
    }
    return call_result(c, &b, out, err);
}

FUNC(url_escape)
{
    struct buf b;
    call_buf(c, &b);
    http_query_escape(&b, args[0].v.s);
    return call_result(c, &b, out, err);
}

/* ---- base64, the URL alphabet with padding ---- */

FUNC(base64_encode_url)
{
    struct buf b;
    call_buf(c, &b);
    base64_encode(args[0].v.s, BASE64_URL, &b);
    return call_result(c, &b, out, err);
}

FUNC(base64_decode_url)
{
    struct buf b;
    call_buf(c, &b);
    size_t bad = base64_decode_until(args[0].v.s, BASE64_URL, &b);
    if (bad != STR_NPOS) {
        buf_deinit(&b);
        return call_fail(err, "illegal base64 data at input byte %zu", bad);
    }
    return call_result(c, &b, out, err);
}

#define BOTH (FUNC_ALERTMANAGER | FUNC_PROMETHEUS)
const struct func func_table_text[] = {
    { STR_INIT("base64decode"), FUNC_ALERTMANAGER, "s", base64_decode_url, FUNC_PLAIN },
    { STR_INIT("base64encode"), FUNC_ALERTMANAGER, "s", base64_encode_url, FUNC_PLAIN },
    { STR_INIT("join"), FUNC_ALERTMANAGER, "sS", func_join, FUNC_PLAIN },
    { STR_INIT("match"), BOTH, "ss", match, FUNC_PLAIN },
    { STR_INIT("reReplaceAll"), BOTH, "sss", replace_all, FUNC_PLAIN },
    { STR_INIT("safeHtml"), BOTH, "s", safe_html, FUNC_PLAIN },
    { STR_INIT("safeUrl"), FUNC_ALERTMANAGER, "s", safe_url, FUNC_PLAIN },
    { STR_INIT("stringSlice"), FUNC_ALERTMANAGER, "s*", string_slice, FUNC_PLAIN },
    { STR_INIT("title"), FUNC_ALERTMANAGER, "s", title_words, FUNC_PLAIN },
    { STR_INIT("title"), FUNC_PROMETHEUS, "s", title_letters, FUNC_PLAIN },
    { STR_INIT("toLower"), BOTH, "s", to_lower, FUNC_PLAIN },
    { STR_INIT("toUpper"), BOTH, "s", to_upper, FUNC_PLAIN },
    { STR_INIT("trimSpace"), FUNC_ALERTMANAGER, "s", trim_space, FUNC_PLAIN },
    { STR_INIT("urlQueryEscape"), FUNC_PROMETHEUS, "s", url_escape, FUNC_PLAIN },
    { STR_INIT("urlUnescape"), FUNC_ALERTMANAGER, "s", url_unescape, FUNC_PLAIN },
    { .name = { 0 } },
};
