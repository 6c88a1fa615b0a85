/* Route matching, with the same results as julienschmidt/httprouter.
 *
 * - R1: Each method is matched independently. A better match under another method has no effect.
 * - R2: Among matching patterns, the one that is more literal at the first differing segment wins.
 *   rank holds two bits per segment, most significant first. */
#include "io/http/router.h"

#include "base/url/url.h"

#include <stdint.h>

enum { RANK_SEGMENTS = 32, METHODS_MAX = 16 };

struct matching {
    struct http_route_param params[HTTP_ROUTE_PARAMS_MAX];
    size_t params_count;
    uint64_t rank;
    struct buf *fixed; /* If not NULL, receives the path in the pattern's letter case. */
};

static void add_param(struct matching *m, struct str name, struct str value)
{
    ASSERT(m->params_count < HTTP_ROUTE_PARAMS_MAX);
    m->params[m->params_count++] = (struct http_route_param){ name, value };
}

static void append_fixed(struct matching *m, struct str text)
{
    if (m->fixed)
        buf_str(m->fixed, text);
}

/* Matches a path against a pattern, segment by segment. Literals ignore case if m->fixed is set. */
static bool match_pattern(struct str pattern, struct str path, struct matching *m)
{
    m->params_count = 0;
    m->rank = 0;
    if (m->fixed)
        buf_reset(m->fixed);
    if (path.n == 0 || path.p[0] != '/')
        return false;

    ASSERT(pattern.n && pattern.p[0] == '/');
    struct str p = str_from(pattern, 1), s = str_from(path, 1), want, got, before = path;
    bool more = true;
    for (unsigned at = 0; more; at++) {
        unsigned shift = at < RANK_SEGMENTS ? 62 - 2 * at : 0;
        bool p_ends = str_find_byte(p, '/') == STR_NPOS, s_ends = str_find_byte(s, '/') == STR_NPOS;
        (void)str_split(&p, '/', &want);

        /* A wildcard matches the rest of the path, including its slash. */
        if (want.n && want.p[0] == '*') {
            add_param(m, str_from(want, 1), before);
            append_fixed(m, before);
            return true;
        }

        (void)str_split(&s, '/', &got);
        append_fixed(m, STR("/"));
        if (want.n && want.p[0] == ':') {
            if (got.n == 0 && s_ends)
                return false;
            add_param(m, str_from(want, 1), got);
            append_fixed(m, got);
            m->rank |= (uint64_t)1 << shift;
        } else {
            if (!str_eq(want, got) && !(m->fixed && str_eq_nocase(want, got)))
                return false;
            append_fixed(m, want);
            m->rank |= (uint64_t)2 << shift;
        }

        if (p_ends != s_ends)
            return false;
        before = s.p && !s_ends ? str_of(s.p - 1, s.n + 1) : STR_EMPTY;
        more = !p_ends;
    }
    return true;
}

static const struct http_route *route_at(struct http_routes routes, size_t i)
{
    return (const struct http_route *)(const void *)((const char *)routes.entries +
                                                     i * routes.entry_bytes);
}

static bool accepts_method(const struct http_route *r, struct str method)
{
    struct str rest = str_c(r->methods), one;
    while (str_split(&rest, ',', &one))
        if (str_eq(one, method))
            return true;
    return false;
}

static const struct http_route *best_route(struct http_routes routes, struct str method,
                                           struct str path, struct matching *out, struct buf *fixed)
{
    const struct http_route *found = NULL;
    struct matching m = { .fixed = fixed };
    for (size_t i = 0; i < routes.count; i++) {
        const struct http_route *r = route_at(routes, i);
        if (!accepts_method(r, method) || !match_pattern(str_c(r->pattern), path, &m))
            continue;
        if (fixed)
            return r;
        if (!found || m.rank > out->rank) {
            found = r;
            *out = m;
        }
    }
    return found;
}

static bool has_method(struct http_routes routes, struct str method)
{
    for (size_t i = 0; i < routes.count; i++)
        if (accepts_method(route_at(routes, i), method))
            return true;
    return false;
}

/* Returns the path with its trailing slash added or removed. */
static struct str toggle_slash(struct arena *a, struct str path)
{
    if (path.n > 1 && path.p[path.n - 1] == '/')
        return str_sub(path, 0, path.n - 1);
    return arena_printf(a, "%.*s/", STR_ARG(path));
}

/* Removes dot segments and repeated slashes, and keeps a trailing slash. */
static struct str clean_path(struct arena *a, struct str path)
{
    struct str c = http_path_clean(a, arena_printf(a, "/%.*s", STR_ARG(path)));
    return str_ends(path, STR("/")) && c.n > 1 ? arena_printf(a, "%.*s/", STR_ARG(c)) : c;
}

/* Returns the Allow header for a path, such as "GET, OPTIONS", or an empty string if no route
 * matches. */
static struct str allowed_methods(struct http_routes routes, struct str path, struct arena *a)
{
    struct str methods[METHODS_MAX + 1], method;
    size_t n = 0;
    struct matching m = { 0 };

    for (size_t i = 0; i < routes.count; i++) {
        struct str rest = str_c(route_at(routes, i)->methods);
        if (!match_pattern(str_c(route_at(routes, i)->pattern), path, &m))
            continue;
        while (n < METHODS_MAX && str_split(&rest, ',', &method)) {
            bool known = str_eq(method, STR("OPTIONS"));
            for (size_t j = 0; j < n && !known; j++)
                known = str_eq(methods[j], method);
            if (!known)
                methods[n++] = method;
        }
    }

    if (n == 0)
        return STR_EMPTY;

    methods[n++] = STR("OPTIONS");
    str_sort(methods, n);
    struct buf b = { 0 };
    for (size_t i = 0; i < n; i++) {
        buf_c(&b, i ? ", " : "");
        buf_str(&b, methods[i]);
    }
    return arena_str_take(a, &b);
}

/* Looks for a similar path that has a route for the same method. */
static bool find_redirect(struct http_routes routes, struct str method, struct str path,
                          struct arena *a, struct http_route_match *out,
                          enum http_route_result *result)
{
    struct matching m = { 0 };
    struct str other = toggle_slash(a, path);
    if (best_route(routes, method, other, &m, NULL)) {
        out->fixed = other;
        *result = HTTP_ROUTE_SLASH;
        return true;
    }

    struct buf fixed = { 0 };
    struct str cleaned = clean_path(a, path);
    bool found = best_route(routes, method, cleaned, &m, &fixed) != NULL ||
                 best_route(routes, method, toggle_slash(a, cleaned), &m, &fixed) != NULL;
    if (found)
        out->fixed = arena_str(a, buf_view(&fixed));
    buf_deinit(&fixed);
    *result = HTTP_ROUTE_FIXED;
    return found;
}

static struct str decoded(struct arena *a, struct str value)
{
    struct buf b = { 0 };
    struct err ignored = { 0 };
    if (str_find_byte(value, '%') == STR_NPOS)
        return value;
    struct str text = http_path_unescape(&b, value, &ignored) ? arena_str(a, buf_view(&b)) : value;
    buf_deinit(&b);
    return text;
}

static bool find_route(struct http_routes routes, struct str method, struct str path,
                       struct arena *a, struct http_route_match *m)
{
    struct matching found = { 0 };
    *m = (struct http_route_match){ .fixed = STR_EMPTY, .allowed = STR_EMPTY };
    m->route = best_route(routes, method, path, &found, NULL);
    if (!m->route)
        return false;
    m->params_count = found.params_count;
    for (size_t i = 0; i < found.params_count; i++)
        m->params[i] =
            (struct http_route_param){ found.params[i].name, decoded(a, found.params[i].value) };
    return true;
}

static enum http_route_result classify_miss(struct http_routes routes, struct str method,
                                            struct str path, struct arena *a,
                                            struct http_route_match *m)
{
    m->allowed = allowed_methods(routes, path, a);
    if (m->allowed.n)
        return str_eq(method, STR("OPTIONS")) ? HTTP_ROUTE_OPTIONS : HTTP_ROUTE_NO_METHOD;
    return HTTP_ROUTE_NOT_FOUND;
}

enum http_route_result http_route(struct http_routes routes, struct str method, struct str path,
                                  struct arena *a, struct http_route_match *m)
{
    enum http_route_result result;
    if (find_route(routes, method, path, a, m))
        return HTTP_ROUTE_FOUND;
    if (has_method(routes, method) && !str_eq(path, STR("/")) && str_starts(path, STR("/")) &&
        str_find_byte(path, '\0') == STR_NPOS && find_redirect(routes, method, path, a, m, &result))
        return result;
    return classify_miss(routes, method, path, a, m);
}

enum http_route_result http_route_exact(struct http_routes routes, struct str method,
                                        struct str path, struct arena *a,
                                        struct http_route_match *m)
{
    return find_route(routes, method, path, a, m) ? HTTP_ROUTE_FOUND
                                                  : classify_miss(routes, method, path, a, m);
}

struct str http_route_param(const struct http_route_match *m, struct str name)
{
    for (size_t i = 0; i < m->params_count; i++)
        if (str_eq(m->params[i].name, name))
            return m->params[i].value;
    return STR_EMPTY;
}

/* ---- Responses ---- */

void http_respond_error(struct http_response *res, int status, struct str text)
{
    http_response_text(res, status, STR("text/plain; charset=utf-8"), text);
    buf_byte(&res->body, '\n');
    http_response_set_header(res, STR("X-Content-Type-Options"), STR("nosniff"));
}

void http_respond_not_found(struct http_response *res)
{
    http_respond_error(res, 404, STR("404 page not found"));
}

void http_respond_method_not_allowed(struct http_response *res, struct str allowed)
{
    http_response_set_header(res, STR("Allow"), allowed);
    http_respond_error(res, 405, http_status_text(405));
}

static void escape_html(struct buf *b, struct str s)
{
    static const char *const entities[] = { "&amp;", "&lt;", "&gt;", "&#34;", "&#39;" };
    for (size_t i = 0; i < s.n; i++) {
        size_t at = str_find_byte(STR("&<>\"'"), s.p[i]);
        buf_str(b, at == STR_NPOS ? str_sub(s, i, 1) : str_c(entities[at]));
    }
}

void http_respond_redirect(struct http_response *res, const struct http_request *req,
                           struct str location, int status)
{
    bool get = str_eq(req->method, STR("GET"));
    res->status = status;
    http_response_set_header(res, STR("Location"), location);
    if (get || str_eq(req->method, STR("HEAD")))
        http_response_set_header(res, STR("Content-Type"), STR("text/html; charset=utf-8"));

    buf_reset(&res->body);
    if (!get)
        return;
    buf_c(&res->body, "<a href=\"");
    escape_html(&res->body, location);
    buf_c(&res->body, "\">");
    buf_str(&res->body, http_status_text(status));
    buf_c(&res->body, "</a>.\n\n");
}

void http_respond_moved(struct http_response *res, const struct http_request *req, struct str path,
                        int status)
{
    struct buf to = { 0 };

    /* A location that starts with two slashes would name another host. */
    while (str_starts(path, STR("//")))
        path = str_from(path, 1);
    http_path_write_plain(&to, path);
    buf_c(&to, req->query.n ? "?" : "");
    buf_str(&to, req->query);
    http_respond_redirect(res, req, arena_str_take(req->arena, &to), status);
}

void http_respond_unrouted(struct http_response *res, const struct http_request *req,
                           enum http_route_result result, const struct http_route_match *m,
                           struct str prefix)
{
    switch (result) {
    case HTTP_ROUTE_FOUND:
        ASSERT(!"a route was found");
        return;
    case HTTP_ROUTE_NOT_FOUND:
        http_respond_not_found(res);
        return;
    case HTTP_ROUTE_NO_METHOD:
        http_respond_method_not_allowed(res, m->allowed);
        return;
    case HTTP_ROUTE_OPTIONS:
        res->status = 200;
        http_response_set_header(res, STR("Allow"), m->allowed);
        return;
    case HTTP_ROUTE_SLASH:
    case HTTP_ROUTE_FIXED:
        http_respond_moved(res, req,
                           arena_printf(req->arena, "%.*s%.*s", STR_ARG(prefix), STR_ARG(m->fixed)),
                           str_eq(req->method, STR("GET")) ? 301 : 307);
        return;
    }
}
