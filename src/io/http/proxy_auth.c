/* Parses the trusted proxy networks and extracts the user name from a request. */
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

bool proxy_auth_init(struct proxy_auth *auth, struct str header, struct str from, struct err *err)
{
    struct str rest = from, one;
    *auth = (struct proxy_auth){ .header = header };
    if (header.n == 0)
        return from.n == 0 ||
               err_set(err, ERR_INVALID, "--web.trusted-proxies: --web.user-header is not given");

    while (str_split(&rest, ',', &one)) {
        one = str_trim(one);
        if (auth->from_count == PROXY_AUTH_NETWORKS_MAX)
            return err_set(err, ERR_LIMIT, "--web.trusted-proxies: more than %d networks",
                           PROXY_AUTH_NETWORKS_MAX);
        if (!parse_network(one, &auth->from[auth->from_count]))
            return err_set(err, ERR_INVALID,
                           "--web.trusted-proxies: \"%.*s\" is not an IP address or network",
                           STR_ARG(one));
        auth->from_count++;
    }
    return auth->from_count > 0 || err_set(err, ERR_INVALID,
                                           "--web.user-header requires --web.trusted-proxies: the "
                                           "header is accepted only from trusted proxies");
}

/* Returns the header's value if it occurs exactly once. A proxy may append its header to one that
 * the client sent, and then neither can be trusted. */
static struct str single_header_value(const struct http_request *req, struct str name)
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

/* Replaces invalid bytes. A header may use any encoding, such as Latin-1, but a silence's author
 * must be UTF-8. */
static struct str to_valid_utf8(struct arena *a, struct str name)
{
    struct buf text = { 0 };
    if (utf8_valid(name))
        return name;
    utf8_append_valid(&text, name);
    return arena_str_take(a, &text);
}

struct str proxy_auth_user(const struct proxy_auth *auth, const struct http_request *req)
{
    struct str host, port;
    const char *why;
    struct ip ip;
    if (auth->header.n == 0 || !host_port_split(req->peer, &host, &port, &why) ||
        !ip_parse(host, &ip))
        return STR_EMPTY;

    ip = ip_unmap(&ip);
    for (size_t i = 0; i < auth->from_count; i++)
        if (ip_prefix_contains(&auth->from[i], &ip))
            return to_valid_utf8(req->arena, single_header_value(req, auth->header));
    return STR_EMPTY;
}
