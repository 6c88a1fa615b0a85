/* Parses, writes and resolves URLs (RFC 3986).
 *
 * Parsing has two steps. split_reference() cuts the text into the five components of the RFC's
 * appendix B, which cannot fail. Each component is then validated and decoded on its own.
 *
 * Validation is more lenient than the RFC, because configurations contain URLs with spaces,
 * template braces, brackets and UTF-8. A path or fragment may contain any printable byte and is
 * escaped when it is written. A query is passed through unchanged. A strict parser such as
 * uriparser could be used only after splitting and escaping the text, which is most of the work.
 *
 * Error messages that users know from Prometheus and Alertmanager keep their wording. */
#include "base/url/url_int.h"

#include "base/url/ip.h"
#include "base/utf8.h"

/* The bytes besides its own set that a path or fragment may contain and still be sent as given. */
#define VERBATIM (URL_SUB_DELIMS | URL_BRACKETS | URL_PERCENT)

/* ---- Splitting ---- */

enum url_syntax {
    SYNTAX_REFERENCE,      /* RFC 3986, section 4.1 */
    SYNTAX_REQUEST_TARGET, /* RFC 9112, section 3.2: no fragment and no relative reference */
};

/* Slices of the input, without delimiters. The pointer of an absent component is NULL. */
struct components {
    struct str scheme, authority, path, query, fragment;
};

/* Shortens *s to the part before the first delimiter and returns the part after it. */
static struct str split_off(struct str *s, char delimiter)
{
    size_t at = str_find_byte(*s, delimiter);
    if (at == STR_NPOS)
        return (struct str){ 0 };

    struct str tail = str_from(*s, at + 1);
    s->n = at;
    return tail;
}

static bool is_scheme(struct str s)
{
    for (size_t i = 0; i < s.n; i++) {
        char c = s.p[i];
        if (!ascii_is_alnum(c) && c != '+' && c != '-' && c != '.')
            return false;
    }
    return s.n > 0 && ascii_is_alpha(s.p[0]);
}

static struct components split_reference(struct str s, enum url_syntax syntax)
{
    struct components components = { 0 };
    if (syntax == SYNTAX_REFERENCE)
        components.fragment = split_off(&s, '#');
    components.query = split_off(&s, '?');

    struct str before_colon = s, after_colon = split_off(&before_colon, ':');
    if (after_colon.p && is_scheme(before_colon)) {
        components.scheme = before_colon;
        s = after_colon;
    }

    /* Without a scheme, a request target is a path, and so is a text that starts with "///". */
    bool path_only =
        !components.scheme.p && (syntax == SYNTAX_REQUEST_TARGET || str_starts(s, STR("///")));
    if (!path_only && str_starts(s, STR("//"))) {
        s = str_from(s, 2);
        components.authority = str_sub(s, 0, str_find_byte(s, '/'));
        s = str_from(s, components.authority.n);
    }
    components.path = s;
    return components;
}

static bool is_digits(struct str s)
{
    for (size_t i = 0; i < s.n; i++) {
        if (!ascii_is_digit(s.p[i]))
            return false;
    }
    return true;
}

/* A colon in the first segment would make a relative path look like a scheme. */
static bool first_segment_has_colon(struct str path)
{
    /* A missing byte yields STR_NPOS, which is larger than any offset. */
    return str_find_byte(path, ':') < str_find_byte(path, '/');
}

/* ---- Authority ---- */

/* Checks the bytes of a host before it is decoded. Escapes are limited to UTF-8 and the percent
 * sign, so that decoding cannot change the structure of the authority. From `zone_at` on, which is
 * the zone of an IPv6 address (RFC 6874), unreserved bytes and spaces may be escaped as well. */
static bool check_host_bytes(struct str host, size_t zone_at, struct err *err)
{
    for (size_t i = 0; i < host.n; i++) {
        char c = host.p[i];
        if (url_charset_has(URL_HOST, c) || (unsigned char)c >= 0x80)
            continue;
        if (c != '%')
            return err_set(err, ERR_INVALID, "invalid character %s in host name",
                           go_quoted(str_sub(host, i, 1)).text);

        if (!url_decode_escape(str_from(host, i), &c, err))
            return false;
        bool allowed_in_zone = c == ' ' || url_charset_has(URL_UNRESERVED, c);
        if (!((unsigned char)c >= 0x80 || c == '%' || (i > zone_at && allowed_in_zone)))
            return url_reject_escape(str_from(host, i), err);
    }
    return true;
}

/* Checks ":8080". The port, or both the colon and the port, may be absent. */
static bool check_port(struct str suffix, struct err *err)
{
    if (suffix.n == 0 || (suffix.p[0] == ':' && is_digits(str_from(suffix, 1))))
        return true;
    return err_set(err, ERR_INVALID, "invalid port %s after host", go_quoted(suffix).text);
}

/* Checks "[address]:port" or "[address%25zone]:port". */
static bool check_ip_literal(struct str host, struct err *err)
{
    size_t close = str_rfind_byte(host, ']');
    if (host.p[0] == '[' && close == STR_NPOS)
        return err_set(err, ERR_INVALID, "missing ']' in host");
    if (host.p[0] != '[' || str_rfind_byte(host, '[') != 0)
        return err_set(err, ERR_INVALID, "invalid IP-literal");

    struct str inside = str_sub(host, 1, close - 1);
    size_t zone_at = str_find(inside, STR("%25"));
    if (!check_port(str_from(host, close + 1), err) || !check_host_bytes(inside, zone_at, err))
        return false;

    struct ip ip;
    bool zone_is_empty = zone_at != STR_NPOS && zone_at + 3 == inside.n;
    if (zone_is_empty || !ip_parse(str_sub(inside, 0, zone_at), &ip) || ip.n != 16)
        return err_set(err, ERR_INVALID, "invalid IP-literal");
    return true;
}

static bool check_host(struct str host, struct err *err)
{
    if (str_find_byte(host, '[') != STR_NPOS)
        return check_ip_literal(host, err);
    return check_port(str_from(host, str_rfind_byte(host, ':')), err) &&
           check_host_bytes(host, STR_NPOS, err);
}

static bool decode_authority(struct arena *arena, struct str authority, struct http_url *url,
                             struct err *err)
{
    /* The last "@" ends the userinfo, so a password may contain unescaped ones. */
    size_t at = str_rfind_byte(authority, '@');
    url->has_user = at != STR_NPOS;
    struct str host = url->has_user ? str_from(authority, at + 1) : authority;
    if (!check_host(host, err) || !url_decode(arena, host, &url->host, err))
        return false;
    if (!url->has_user)
        return true;

    struct str user = str_sub(authority, 0, at);
    if (url_charset_span(URL_SUB_DELIMS | URL_COLON_AT | URL_PERCENT, user) < user.n)
        return err_set(err, ERR_INVALID, "net/url: invalid userinfo");

    struct str password = split_off(&user, ':');
    url->has_password = password.p != NULL;
    return url_decode(arena, user, &url->user, err) &&
           url_decode(arena, password, &url->password, err);
}

/* ---- Path and fragment ----
 *
 * Decoding loses information: "/a%2Fb" and "/a/b" become equal. The URL therefore also keeps the
 * original spelling, unless encoding the decoded text would reproduce it. */

/* "*" is a request target of its own (RFC 9112, section 3.2.4) and is not escaped. */
static unsigned path_charset(struct str path)
{
    return str_eq(path, STR("*")) ? URL_SUB_DELIMS : URL_PATH;
}

/* Returns true if url_encode() would write the decoded form of `raw` exactly as `raw`. */
static bool is_default_spelling(struct str raw, unsigned charset)
{
    for (;;) {
        raw = str_from(raw, url_charset_span(charset, raw));
        if (raw.n == 0)
            return true;

        char c;
        struct err ignored;
        if (raw.p[0] != '%' || !url_decode_escape(raw, &c, &ignored))
            return false;
        bool has_lower_case_digit = raw.p[1] >= 'a' || raw.p[2] >= 'a';
        if (has_lower_case_digit || url_charset_has(charset, c))
            return false;
        raw = str_from(raw, 3);
    }
}

/* Returns true if `raw` is fit to be sent and still decodes to `decoded`. Callers may have replaced
 * the decoded field since the URL was parsed. */
static bool is_usable_spelling(struct str raw, struct str decoded, unsigned charset)
{
    if (raw.n == 0 || url_charset_span(charset | VERBATIM, raw) < raw.n)
        return false;

    size_t matched = 0;
    for (size_t i = 0; i < raw.n; i += raw.p[i] == '%' ? 3 : 1) {
        char c = raw.p[i];
        struct err ignored;
        if (c == '%' && !url_decode_escape(str_from(raw, i), &c, &ignored))
            return false;
        if (matched == decoded.n || decoded.p[matched] != c)
            return false;
        matched++;
    }
    return matched == decoded.n;
}

static bool decode_path(struct arena *arena, struct str raw, struct http_url *url, struct err *err)
{
    if (!url_decode(arena, raw, &url->path, err))
        return false;
    url->raw_path = is_default_spelling(raw, path_charset(url->path)) ? STR_EMPTY : raw;
    return true;
}

static bool decode_fragment(struct arena *arena, struct str raw, struct http_url *url,
                            struct err *err)
{
    url->raw_fragment = is_default_spelling(raw, URL_FRAGMENT) ? STR_EMPTY : raw;
    return url_decode(arena, raw, &url->fragment, err);
}

static void write_spelling(struct buf *b, struct str raw, struct str decoded, unsigned charset)
{
    if (is_usable_spelling(raw, decoded, charset))
        buf_str(b, raw);
    else
        url_encode(b, decoded, charset);
}

/* ---- Parsing ---- */

static bool has_control_byte(struct str s)
{
    for (size_t i = 0; i < s.n; i++) {
        if ((unsigned char)s.p[i] < ' ' || s.p[i] == 0x7f)
            return true;
    }
    return false;
}

/* Returns the reason why the components do not form a URL of the given syntax, or NULL. */
static const char *find_structure_error(struct str s, const struct components *components,
                                        enum url_syntax syntax)
{
    /* A fragment is never sent, and is escaped when it is written. */
    if (has_control_byte(str_sub(s, 0, s.n - components->fragment.n)))
        return "net/url: invalid control character in URL";
    if (components->scheme.p || components->authority.p || str_starts(components->path, STR("/")) ||
        str_eq(s, STR("*")))
        return NULL;

    if (str_starts(components->path, STR(":")))
        return "missing protocol scheme";
    if (syntax == SYNTAX_REQUEST_TARGET)
        return s.n == 0 ? "empty url" : "invalid URI for request";
    if (first_segment_has_colon(components->path))
        return "first path segment in URL cannot contain colon";
    return NULL;
}

static bool decode_components(struct arena *arena, const struct components *components,
                              struct http_url *url, struct err *err)
{
    *url = (struct http_url){
        .scheme = components->scheme.p ? arena_lower(arena, components->scheme) : STR_EMPTY,
        .opaque = STR_EMPTY,
        .user = STR_EMPTY,
        .password = STR_EMPTY,
        .raw_query = components->query.p ? components->query : STR_EMPTY,
        .force_query = components->query.p && components->query.n == 0,
    };

    struct str path = components->path;
    /* Without "//", the URL is either "scheme:/path" or opaque, as in "mailto:x". */
    if (components->scheme.p && !components->authority.p) {
        url->omit_host = str_starts(path, STR("/"));
        if (!url->omit_host) {
            url->opaque = path;
            path = STR_EMPTY;
        }
    }
    return decode_authority(arena, components->authority, url, err) &&
           decode_path(arena, path, url, err) &&
           decode_fragment(arena, components->fragment, url, err);
}

static bool parse(struct arena *arena, struct str s, enum url_syntax syntax, struct http_url *url,
                  struct err *err)
{
    if (s.n > HTTP_URL_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "URL is longer than %d bytes", HTTP_URL_BYTES_MAX);

    struct components components = split_reference(s, syntax);
    const char *problem = find_structure_error(s, &components, syntax);
    bool ok = problem ? err_set(err, ERR_INVALID, "%s", problem)
                      : decode_components(arena, &components, url, err);
    return ok || err_wrap(err, "parse %s", go_quoted(s).text);
}

bool http_url_parse(struct arena *arena, struct str s, struct http_url *url, struct err *err)
{
    return parse(arena, s, SYNTAX_REFERENCE, url, err);
}

bool http_url_parse_request(struct arena *arena, struct str s, struct http_url *url,
                            struct err *err)
{
    return parse(arena, s, SYNTAX_REQUEST_TARGET, url, err);
}

struct str http_url_port(const struct http_url *url)
{
    size_t colon = str_rfind_byte(url->host, ':');
    struct str port = colon == STR_NPOS ? STR_EMPTY : str_from(url->host, colon + 1);
    return is_digits(port) ? port : STR_EMPTY;
}

struct str http_url_hostname(const struct http_url *url)
{
    struct str name = str_sub(url->host, 0, url->host.n - http_url_port(url).n);
    if (str_ends(name, STR(":")))
        name.n--;

    bool bracketed = str_starts(name, STR("[")) && str_ends(name, STR("]"));
    return bracketed ? str_sub(name, 1, name.n - 2) : name;
}

/* ---- Writing (RFC 3986, section 5.3) ---- */

static bool has_authority(const struct http_url *url)
{
    return url->host.n > 0 || url->has_user;
}

static void write_authority(struct buf *b, const struct http_url *url)
{
    buf_c(b, "//");
    if (url->has_user) {
        url_encode(b, url->user, URL_USERINFO);
        if (url->has_password) {
            buf_byte(b, ':');
            url_encode(b, url->password, URL_USERINFO);
        }
        buf_byte(b, '@');
    }
    url_encode(b, url->host, URL_HOST);
}

/* Returns the text that must precede the path for it to be parsed as a path again. */
static const char *path_prefix(const struct http_url *url)
{
    if (has_authority(url))
        return url->host.n > 0 && url->path.n > 0 && url->path.p[0] != '/' ? "/" : "";
    if (url->scheme.n > 0)
        return url->path.n > 0 && !url->omit_host ? "//" : "";

    bool verbatim = is_usable_spelling(url->raw_path, url->path, URL_PATH);
    return first_segment_has_colon(verbatim ? url->raw_path : url->path) ? "./" : "";
}

void http_url_escaped_path(struct buf *b, const struct http_url *url)
{
    write_spelling(b, url->raw_path, url->path, path_charset(url->path));
}

void http_url_write(struct buf *b, const struct http_url *url)
{
    if (url->scheme.n > 0) {
        buf_str(b, url->scheme);
        buf_byte(b, ':');
    }

    if (url->opaque.n > 0) {
        buf_str(b, url->opaque);
    } else {
        if (has_authority(url))
            write_authority(b, url);
        buf_c(b, path_prefix(url));
        http_url_escaped_path(b, url);
    }

    if (url->raw_query.n > 0 || url->force_query) {
        buf_byte(b, '?');
        buf_str(b, url->raw_query);
    }
    if (url->fragment.n > 0) {
        buf_byte(b, '#');
        write_spelling(b, url->raw_fragment, url->fragment, URL_FRAGMENT);
    }
}

struct str http_url_text(struct arena *arena, const struct http_url *url)
{
    struct buf text = { 0 };
    http_url_write(&text, url);
    return arena_str_take(arena, &text);
}

void http_url_write_redacted(struct buf *b, const struct http_url *url)
{
    struct http_url redacted = *url;
    redacted.password = STR("xxxxx");
    http_url_write(b, &redacted);
}

/* ---- Reference resolution (RFC 3986, section 5.2) ---- */

/* Returns the escaped path that a reference without scheme and authority selects. */
static struct str merge_paths(struct arena *arena, const struct http_url *base,
                              const struct http_url *ref)
{
    struct buf base_path = { 0 }, ref_path = { 0 };
    http_url_escaped_path(&base_path, base);
    http_url_escaped_path(&ref_path, ref);

    /* An absolute path replaces the base path. A relative one replaces its last segment. */
    struct str parts[] = { buf_view(&base_path), buf_view(&ref_path) };
    if (str_starts(parts[1], STR("/")))
        parts[0].n = 0;
    while (parts[1].n > 0 && parts[0].n > 0 && !str_ends(parts[0], STR("/")))
        parts[0].n--;

    struct str merged = arena_concat(arena, parts, ARRAY_LEN(parts));
    buf_deinit(&base_path);
    buf_deinit(&ref_path);
    return merged;
}

void http_url_resolve(struct arena *arena, const struct http_url *base, const struct http_url *ref,
                      struct http_url *out)
{
    /* A reference with a scheme or an authority inherits at most the scheme. */
    bool self_contained = ref->scheme.n > 0 || has_authority(ref);
    struct http_url target = self_contained ? *ref : *base;
    target.scheme = ref->scheme.n > 0 ? ref->scheme : base->scheme;

    /* Otherwise the first component that the reference has replaces all from there on. */
    bool new_path = self_contained || ref->path.n > 0;
    bool new_query = new_path || ref->raw_query.n > 0 || ref->force_query;
    if (new_path)
        target.opaque = ref->opaque;
    if (new_query) {
        target.raw_query = ref->raw_query;
        target.force_query = ref->force_query;
    }
    if (new_query || ref->fragment.n > 0) {
        target.fragment = ref->fragment;
        target.raw_fragment = ref->raw_fragment;
    }

    /* Dot segments are removed from the escaped path, where "%2F" does not separate segments. */
    struct err ignored;
    const struct http_url no_base = { 0 };
    struct str path = merge_paths(arena, self_contained ? &no_base : base, ref);
    bool decoded = decode_path(arena, url_remove_dot_segments(arena, path), &target, &ignored);
    ASSERT(decoded);
    *out = target;
}
