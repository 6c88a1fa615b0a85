/* Percent-encoding (RFC 3986, section 2.1).
 *
 * One table records in which components each byte may appear unescaped. The RFC permits more in
 * some components. The table matches what Prometheus and Alertmanager send, because request
 * signatures and the displayed URLs of targets depend on the exact bytes. */
#include "base/url/url_int.h"

#include "base/utf8.h"

#define PATH_OR_FRAGMENT (URL_PATH | URL_FRAGMENT)
#define ANY_COMPONENT    (URL_USERINFO | URL_HOST | URL_SEGMENT | PATH_OR_FRAGMENT)

const uint16_t url_charsets[256] = {
    ['a' ... 'z'] = URL_UNRESERVED,
    ['A' ... 'Z'] = URL_UNRESERVED,
    ['0' ... '9'] = URL_UNRESERVED,
    ['-'] = URL_UNRESERVED,
    ['.'] = URL_UNRESERVED,
    ['_'] = URL_UNRESERVED,
    ['~'] = URL_UNRESERVED,

    ['$'] = URL_SUB_DELIMS | ANY_COMPONENT,
    ['&'] = URL_SUB_DELIMS | ANY_COMPONENT,
    ['+'] = URL_SUB_DELIMS | ANY_COMPONENT,
    ['='] = URL_SUB_DELIMS | ANY_COMPONENT,
    [','] = URL_SUB_DELIMS | URL_USERINFO | URL_HOST | PATH_OR_FRAGMENT,
    [';'] = URL_SUB_DELIMS | URL_USERINFO | URL_HOST | PATH_OR_FRAGMENT,
    ['!'] = URL_SUB_DELIMS | URL_HOST | URL_FRAGMENT,
    ['('] = URL_SUB_DELIMS | URL_HOST | URL_FRAGMENT,
    [')'] = URL_SUB_DELIMS | URL_HOST | URL_FRAGMENT,
    ['*'] = URL_SUB_DELIMS | URL_HOST | URL_FRAGMENT,
    ['\''] = URL_SUB_DELIMS | URL_HOST,

    [':'] = URL_COLON_AT | URL_HOST | URL_SEGMENT | PATH_OR_FRAGMENT,
    ['@'] = URL_COLON_AT | URL_SEGMENT | PATH_OR_FRAGMENT,
    ['/'] = URL_SLASH | PATH_OR_FRAGMENT,
    ['?'] = URL_FRAGMENT,
    ['['] = URL_BRACKETS | URL_HOST,
    [']'] = URL_BRACKETS | URL_HOST,
    ['%'] = URL_PERCENT,

    /* Placeholders such as http://<secret> parse as hosts. */
    ['<'] = URL_HOST,
    ['>'] = URL_HOST,
    ['"'] = URL_HOST,
};

void url_encode(struct buf *b, struct str s, unsigned charset)
{
    static const char hex[] = "0123456789ABCDEF";

    while (s.n > 0) {
        size_t plain = url_charset_span(charset, s);
        buf_append(b, s.p, plain);
        if (plain == s.n)
            return;

        unsigned char c = (unsigned char)s.p[plain];
        buf_append(b, (char[]){ '%', hex[c >> 4], hex[c & 15] }, 3);
        s = str_from(s, plain + 1);
    }
}

bool url_reject_escape(struct str s, struct err *err)
{
    return err_set(err, ERR_INVALID, "invalid URL escape %s", go_quoted(str_sub(s, 0, 3)).text);
}

bool url_decode_escape(struct str s, char *byte, struct err *err)
{
    int high = s.n >= 3 ? ascii_xdigit_value(s.p[1]) : -1;
    int low = s.n >= 3 ? ascii_xdigit_value(s.p[2]) : -1;
    *byte = (char)(high * 16 + low);
    return (high >= 0 && low >= 0) || url_reject_escape(s, err);
}

/* Decodes the *n bytes at p in place, sets *n to the decoded length and adds a NUL. `plus` is the
 * byte that "+" stands for. */
static bool decode_in_place(char *p, size_t *n, char plus, struct err *err)
{
    char *out = p;
    for (const char *in = p, *end = p + *n; in < end; out++) {
        char c = *in == '+' ? plus : *in;
        bool escaped = c == '%';
        if (escaped && !url_decode_escape(str_of(in, (size_t)(end - in)), &c, err))
            return false;
        in += escaped ? 3 : 1;
        *out = c;
    }
    *out = '\0';
    *n = (size_t)(out - p);
    return true;
}

bool url_decode(struct arena *arena, struct str s, struct str *out, struct err *err)
{
    *out = STR_EMPTY;
    if (s.n == 0)
        return true;

    char *copy = memcpy(arena_alloc(arena, s.n + 1), s.p, s.n);
    *out = str_of(copy, s.n);
    return !memchr(s.p, '%', s.n) || decode_in_place(copy, &out->n, '+', err);
}

static bool append_decoded(struct buf *b, struct str s, char plus, struct err *err)
{
    size_t start = b->n;
    buf_str(b, s);
    size_t n = b->n - start;
    if (n == 0)
        return true;

    bool ok = decode_in_place(b->p + start, &n, plus, err);
    buf_truncate(b, ok ? start + n : start);
    return ok;
}

bool http_path_unescape(struct buf *b, struct str s, struct err *err)
{
    return append_decoded(b, s, '+', err);
}

bool http_query_unescape(struct buf *b, struct str s, struct err *err)
{
    return append_decoded(b, s, ' ', err);
}

void http_query_escape(struct buf *b, struct str s)
{
    struct str word;
    for (bool first = true; str_split(&s, ' ', &word); first = false) {
        if (!first)
            buf_byte(b, '+');
        url_encode(b, word, URL_UNRESERVED);
    }
}

void http_path_escape(struct buf *b, struct str s)
{
    url_encode(b, s, URL_SEGMENT);
}

void http_uri_encode(struct buf *b, struct str s, bool path)
{
    url_encode(b, s, path ? URL_SLASH : URL_UNRESERVED);
}

void http_form_add(struct buf *form, const char *name, struct str value)
{
    if (form->n > 0)
        buf_byte(form, '&');
    buf_c(form, name);
    buf_byte(form, '=');
    http_query_escape(form, value);
}
