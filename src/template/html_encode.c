/* The encodings that make a value safe in each context of an HTML document.
 *
 * The output has to equal that of Alertmanager, so the choice of characters and the spelling of
 * their escapes are those that can be observed in Go's html/template. Where a language has no
 * escapes, as in CSS values and attribute names, a value passes unchanged or is replaced. */
#include "template/html_int.h"

#include "base/utf8.h"

static bool in_set(const char *set, rune r)
{
    return r != 0 && r < 0x80 && strchr(set, (int)r) != NULL;
}

/* ---- Character references ---- */

static const struct {
    uint8_t group;
    char text[7];
} references[256] = {
    ['\0'] = { ENCODE_DELIMITERS, "\xef\xbf\xbd" }, /* U+FFFD */
    ['"'] = { ENCODE_DELIMITERS, "&#34;" },         ['\''] = { ENCODE_DELIMITERS, "&#39;" },
    ['<'] = { ENCODE_DELIMITERS, "&lt;" },          ['>'] = { ENCODE_DELIMITERS, "&gt;" },
    ['&'] = { ENCODE_AMPERSAND, "&amp;" },          ['+'] = { ENCODE_PLUS, "&#43;" },
    ['\t'] = { ENCODE_UNQUOTED, "&#9;" },           ['\n'] = { ENCODE_UNQUOTED, "&#10;" },
    ['\v'] = { ENCODE_UNQUOTED, "&#11;" },          ['\f'] = { ENCODE_UNQUOTED, "&#12;" },
    ['\r'] = { ENCODE_UNQUOTED, "&#13;" },          [' '] = { ENCODE_UNQUOTED, "&#32;" },
    ['='] = { ENCODE_UNQUOTED, "&#61;" },           ['`'] = { ENCODE_UNQUOTED, "&#96;" },
};

static void replace_bytes(struct buf *out, struct str text, unsigned groups)
{
    size_t copied = 0;
    for (size_t i = 0; i < text.n; i++) {
        if (LIKELY(!(references[(uint8_t)text.p[i]].group & groups)))
            continue;
        buf_append(out, text.p + copied, i - copied);
        buf_c(out, references[(uint8_t)text.p[i]].text);
        copied = i + 1;
    }
    buf_str(out, str_from(text, copied));
}

void html_encode_references(struct buf *out, struct str text, unsigned groups)
{
    if (!(groups & ENCODE_UNQUOTED)) {
        replace_bytes(out, text, groups);
        return;
    }

    /* Old browsers also end an unquoted value at NUL, invalid UTF-8 and noncharacters. */
    for (size_t at = 0, size; at < text.n; at += size) {
        rune r = utf8_decode(str_from(text, at), &size);
        if (r == 0 || (r >= 0xFDD0 && r <= 0xFDEF) || (r >= 0xFFF0 && r <= 0xFFFF))
            buf_printf(out, "&#x%x;", r ? r : RUNE_ERROR);
        else
            replace_bytes(out, str_sub(text, at, size), groups);
    }
}

void html_escape(struct buf *out, struct str text)
{
    replace_bytes(out, text, ENCODE_DELIMITERS | ENCODE_AMPERSAND);
}

/* ---- URLs ---- */

/* The punctuation of RFC 3986, section 2. ' ( and ) are missing, because they delimit URLs in HTML
 * and CSS. */
enum { URL_UNRESERVED = 1, URL_RESERVED = 2, URL_COMMA = 4 };
static const uint8_t url_punctuation[256] = {
    ['-'] = URL_UNRESERVED, ['.'] = URL_UNRESERVED, ['_'] = URL_UNRESERVED, ['~'] = URL_UNRESERVED,
    [':'] = URL_RESERVED,   ['/'] = URL_RESERVED,   ['?'] = URL_RESERVED,   ['#'] = URL_RESERVED,
    ['['] = URL_RESERVED,   [']'] = URL_RESERVED,   ['@'] = URL_RESERVED,   ['!'] = URL_RESERVED,
    ['$'] = URL_RESERVED,   ['&'] = URL_RESERVED,   ['*'] = URL_RESERVED,   ['+'] = URL_RESERVED,
    [';'] = URL_RESERVED,   ['='] = URL_RESERVED,   [','] = URL_COMMA,
};

/* Returns the length of the token at the start of text if it needs no encoding, and 0 otherwise.
 * The tokens are single characters and the "pct-encoded" triplets of RFC 3986, section 2.1. */
static size_t url_token_length(struct str text, unsigned allowed)
{
    if (text.p[0] != '%')
        return ascii_is_alnum(text.p[0]) || (url_punctuation[(uint8_t)text.p[0]] & allowed) ? 1 : 0;

    bool triplet = text.n >= 3 && ascii_is_xdigit(text.p[1]) && ascii_is_xdigit(text.p[2]);
    return triplet && (allowed & URL_RESERVED) ? 3 : 0;
}

/* Percent-encodes all but letters, digits and the given classes of punctuation. If reserved
 * characters are allowed, text is already a URL, and its own percent-encodings stay as well. */
static void percent_encode(struct buf *out, struct str text, unsigned allowed)
{
    static const char digits[] = "0123456789abcdef";

    while (text.n > 0) {
        size_t length = url_token_length(text, allowed);
        uint8_t byte = (uint8_t)text.p[0];
        const char triplet[] = { '%', digits[byte >> 4], digits[byte & 15] };

        buf_str(out, length ? str_of(text.p, length) : str_of(triplet, sizeof triplet));
        text = str_from(text, length ? length : 1);
    }
}

void html_encode_url(struct buf *out, struct str text)
{
    percent_encode(out, text, URL_UNRESERVED | URL_RESERVED | URL_COMMA);
}

void html_encode_url_component(struct buf *out, struct str text)
{
    percent_encode(out, text, URL_UNRESERVED);
}

void html_encode_srcset_url(struct buf *out, struct str text)
{
    percent_encode(out, text, URL_UNRESERVED | URL_RESERVED);
}

bool html_url_is_allowed(struct str url)
{
    size_t length = 0;
    while (length < url.n && url.p[length] != ':' && url.p[length] != '/')
        length++;
    if (length == url.n || url.p[length] == '/')
        return true;

    struct str scheme = str_of(url.p, length);
    return str_eq_nocase(scheme, STR("http")) || str_eq_nocase(scheme, STR("https")) ||
           str_eq_nocase(scheme, STR("mailto"));
}

/* A srcset value is a list of image candidates, separated by commas. A candidate consists of
 * optional white space, a URL, and optional descriptors such as "2x" after more white space (WHATWG
 * HTML, "Srcset attributes"). The scanner accepts only letters and digits in descriptors. */
enum srcset_state { SRCSET_START, SRCSET_URL, SRCSET_DESCRIPTORS, SRCSET_INVALID, SRCSET_STATES };

static enum srcset_state srcset_next_state(enum srcset_state state, char c)
{
    static const struct {
        enum srcset_state space, alphanumeric, other;
    } transitions[SRCSET_STATES] = {
        [SRCSET_START] = { SRCSET_START, SRCSET_URL, SRCSET_URL },
        [SRCSET_URL] = { SRCSET_DESCRIPTORS, SRCSET_URL, SRCSET_URL },
        [SRCSET_DESCRIPTORS] = { SRCSET_DESCRIPTORS, SRCSET_DESCRIPTORS, SRCSET_INVALID },
        [SRCSET_INVALID] = { SRCSET_INVALID, SRCSET_INVALID, SRCSET_INVALID },
    };

    if (in_set("\t\n\f\r ", (uint8_t)c))
        return transitions[state].space;
    return ascii_is_alnum(c) ? transitions[state].alphanumeric : transitions[state].other;
}

void html_encode_srcset(struct buf *out, struct str text)
{
    struct str candidate;
    const char *separator = "";

    while (str_split(&text, ',', &candidate)) {
        /* The states occur in order, so the number of bytes in each one locates the parts. */
        size_t bytes[SRCSET_STATES] = { 0 };
        enum srcset_state state = SRCSET_START;
        for (size_t i = 0; i < candidate.n; i++) {
            state = srcset_next_state(state, candidate.p[i]);
            bytes[state]++;
        }
        struct str url = str_sub(candidate, bytes[SRCSET_START], bytes[SRCSET_URL]);

        buf_c(out, separator);
        separator = ",";
        if (state == SRCSET_INVALID || !html_url_is_allowed(url)) {
            buf_c(out, "#" HTML_REJECTED);
        } else {
            buf_append(out, candidate.p, bytes[SRCSET_START]);
            html_encode_srcset_url(out, url);
            buf_append(out, url.p + url.n, bytes[SRCSET_DESCRIPTORS]);
        }
    }
}

/* ---- JavaScript ---- */

void html_encode_js_literal(struct buf *out, struct str text, enum html_state state)
{
    static const char short_escapes[] = { ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f', ['\r'] = 'r' };

    /* The characters that become a numeric escape, and those that only get a backslash. */
    const char *numeric = "\"&'+<>`";
    const char *prefixed = "\\/";
    if (state == CONTENT_JS_TEMPLATE) {
        numeric = "\"&'+<>`${}";
    } else if (state == CONTENT_JS_REGEX) {
        numeric = "\"&'+<>";
        prefixed = "\\/$()*-.?[]^{|}";
    }

    /* Two slashes with nothing between them would start a comment. */
    if (state == CONTENT_JS_REGEX && text.n == 0)
        buf_c(out, "(?:)");

    for (size_t at = 0, size; at < text.n; at += size) {
        rune r = utf8_decode(str_from(text, at), &size);
        if (r < sizeof short_escapes && short_escapes[r])
            buf_printf(out, "\\%c", short_escapes[r]);
        else if (r < ' ' || r == 0x2028 || r == 0x2029 || in_set(numeric, r))
            buf_printf(out, "\\u%04x", r);
        else if (in_set(prefixed, r))
            buf_printf(out, "\\%c", (char)r);
        else
            buf_append(out, text.p + at, size);
    }
}

bool html_encode_js_value(struct buf *out, const struct tval *value, struct err *err)
{
    /* A value with a String method is that string. A time has a JSON form of its own. */
    if (value->class && value->class->string && value->kind != TVAL_TIME) {
        struct buf text = { .limit_bytes = out->limit_bytes };
        value->class->string(value, &text);
        const struct tval string = tval_str(buf_view(&text));
        bool ok = tval_json(&string, out, err);
        if (text.overflow)
            out->overflow = true;
        buf_deinit(&text);
        return ok;
    }

    /* Spaces keep a number or a keyword from joining the token next to it. */
    bool collection = value->kind == TVAL_LIST || value->kind == TVAL_MAP;
    bool delimited = collection ? value->v.ref.p != NULL
                                : value->kind == TVAL_STR || value->kind == TVAL_STRUCT ||
                                      value->kind == TVAL_TIME;
    const char *padding = delimited ? "" : " ";
    size_t start = out->n;
    struct err cause;
    buf_c(out, padding);
    if (tval_json(value, out, &cause)) {
        buf_c(out, padding);
        return true;
    }
    if (cause.code == ERR_LIMIT)
        return err_copy(err, &cause);

    /* JSON has no NaN, infinity or complex number, so write null with the reason in a comment. The
     * reason quotes no string from the data, so it cannot end that comment. */
    buf_truncate(out, start);
    buf_printf(out, " /* %s */null ", cause.text);
    return true;
}

/* ---- CSS ---- */

void html_encode_css_string(struct buf *out, struct str text)
{
    for (size_t i = 0; i < text.n; i++) {
        rune c = (uint8_t)text.p[i];
        if (c == '\\') {
            buf_c(out, "\\\\");
        } else if (c == 0 || in_set("\t\n\f\r\"&'()+/:;<>{}", c)) {
            /* A hexadecimal escape takes in following digits and one white space character. */
            bool needs_end = i + 1 == text.n ||
                             in_set("0123456789abcdefABCDEF\t\n\f\r ", (uint8_t)text.p[i + 1]);
            buf_printf(out, "\\%x%s", c, needs_end ? " " : "");
        } else {
            buf_byte(out, text.p[i]);
        }
    }
}

/* Returns true if the letters of text, in lower case and without other characters, contain word. */
static bool letters_contain(struct str text, struct str word)
{
    char window[16] = { 0 };
    ASSERT(word.n <= sizeof window);
    for (size_t i = 0; i < text.n; i++) {
        if (!ascii_is_alpha(text.p[i]))
            continue;
        memmove(window, window + 1, word.n - 1);
        window[word.n - 1] = ascii_lower(text.p[i]);
        if (str_eq(str_of(window, word.n), word))
            return true;
    }
    return false;
}

void html_encode_css_value(struct buf *out, struct str text)
{
    /* expression and -moz-binding run scripts in old browsers. -- is a part of <!-- and -->. */
    bool safe = !letters_contain(text, STR("expression")) &&
                !letters_contain(text, STR("mozbinding")) && !str_contains(text, STR("--"));
    for (size_t i = 0; safe && i < text.n; i++)
        safe = text.p[i] != '\0' && !in_set("\"'()/;<>@[\\]`{}", (uint8_t)text.p[i]);
    buf_str(out, safe ? text : STR(HTML_REJECTED));
}

/* ---- Names ---- */

void html_encode_name(struct buf *out, struct str text)
{
    /* Attributes with plain values that affect what a page loads, runs or submits. */
    static const char *const sensitive[] = {
        "async",          "challenge", "charset",  "content",     "crossorigin",
        "defer",          "enctype",   "form",     "formenctype", "formmethod",
        "formnovalidate", "keytype",   "language", "method",      "novalidate",
        "pattern",        "rel",       "sandbox",  "srcdoc",      "type",
        "value",          NULL,
    };

    size_t start = out->n, length = 0;
    for (; length < text.n && ascii_is_alnum(text.p[length]); length++)
        buf_byte(out, ascii_lower(text.p[length]));

    struct str name = str_from(buf_view(out), start);
    if (length == 0 || length < text.n || html_attribute_content(name) != CONTENT_PLAIN ||
        str_is_one_of(name, sensitive)) {
        buf_truncate(out, start);
        buf_c(out, HTML_REJECTED);
    }
}
