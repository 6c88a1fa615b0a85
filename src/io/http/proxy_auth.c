#include "io/http/proxy_auth.h"

#include "base/utf8.h"

#define USER_BYTES_MAX 256

static bool parse_network(struct str text, struct ip_prefix *p)
{
    if (ip_prefix_parse(text, p))
        return true;
    bool ok = ip_parse(text, &p->ip);
    p->bits = p->ip.n * 8u;
    return ok;
}

bool http_login_init(struct http_login *l, struct str header, struct str from, struct err *err)
{
    struct str rest = from, one;
    *l = (struct http_login){ .header = header };
    if (header.n == 0)
        return from.n == 0 ||
               err_set(err, ERR_INVALID, "--web.user-header-from: --web.user-header is not given");
    while (str_split(&rest, ',', &one)) {
        one = str_trim(one);
        if (l->from_count == HTTP_LOGIN_NETWORKS_MAX)
            return err_set(err, ERR_LIMIT, "--web.user-header-from: more than %d networks",
                           HTTP_LOGIN_NETWORKS_MAX);
        if (!parse_network(one, &l->from[l->from_count]))
            return err_set(err, ERR_INVALID,
                           "--web.user-header-from: \"%.*s\" is no address or network",
                           STR_ARG(one));
        l->from_count++;
    }
    return l->from_count > 0 || err_set(err, ERR_INVALID,
                                        "--web.user-header needs --web.user-header-from: whoever "
                                        "else sends the header is not believed");
}

/* A proxy that adds the header to one that came leaves both: neither counts. */
static struct str only_header(const struct http_request *req, struct str name)
{
    struct str value = STR_EMPTY;
    size_t n = 0;
    for (size_t i = 0; i < req->headers_count; i++)
        if (str_eq_nocase(req->headers[i].name, name)) {
            value = str_trim(req->headers[i].value);
            n++;
        }
    return n == 1 && value.n <= USER_BYTES_MAX ? value : STR_EMPTY;
}

/* A header may hold any bytes, Latin-1 for one; an author is UTF-8. */
static struct str as_text(struct arena *a, struct str name)
{
    struct buf text = { 0 };
    if (utf8_valid(name))
        return name;
    utf8_append_valid(&text, name);
    return arena_str_take(a, &text);
}

struct str http_login_user(const struct http_login *l, const struct http_request *req)
{
    struct str host, port;
    const char *why;
    struct ip ip;
    if (l->header.n == 0 || !host_port_split(req->peer, &host, &port, &why) || !ip_parse(host, &ip))
        return STR_EMPTY;
    ip = ip_unmap(&ip);
    for (size_t i = 0; i < l->from_count; i++)
        if (ip_prefix_contains(&l->from[i], &ip))
            return as_text(req->arena, only_header(req, l->header));
    return STR_EMPTY;
}
