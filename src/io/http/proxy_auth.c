/* Parses the trusted proxy networks and extracts the user name from a request. */
#include "io/http/proxy_auth.h"

#include "base/utf8.h"

#define USER_BYTES_MAX 256

static bool parse_network(struct str text, struct ip_prefix *prefix)
{
    if (ip_prefix_parse(text, prefix))
        return true;
    bool ok = ip_parse(text, &prefix->ip);
    prefix->bits = prefix->ip.n * 8u;
    return ok;
}

bool proxy_networks_add(struct proxy_networks *networks, struct str text, struct err *err)
{
    if (networks->n == PROXY_AUTH_NETWORKS_MAX)
        return err_set(err, ERR_LIMIT, "more than %d networks", PROXY_AUTH_NETWORKS_MAX);
    if (!parse_network(text, &networks->v[networks->n]))
        return err_set(err, ERR_INVALID, "\"%.*s\" is not an IP address or network", STR_ARG(text));
    networks->n++;
    return true;
}

bool proxy_networks_contain(const struct proxy_networks *networks, const struct ip *address)
{
    const struct ip ip = ip_unmap(address);
    for (size_t i = 0; i < networks->n; i++)
        if (ip_prefix_contains(&networks->v[i], &ip))
            return true;
    return false;
}

bool proxy_auth_init(struct proxy_auth *auth, struct str header, struct str from, struct err *err)
{
    struct str rest = from, network;
    *auth = (struct proxy_auth){ .header = header };
    if (header.n == 0)
        return from.n == 0 ||
               err_set(err, ERR_INVALID, "--web.trusted-proxies: --web.user-header is not given");

    while (str_split(&rest, ',', &network)) {
        if (!proxy_networks_add(&auth->from, str_trim(network), err))
            return err_wrap(err, "--web.trusted-proxies");
    }
    return auth->from.n > 0 || err_set(err, ERR_INVALID,
                                       "--web.user-header requires TOCSIN_WEB_TRUSTED_PROXIES: the "
                                       "header is accepted only from trusted proxies");
}

struct str proxy_auth_single_header(const struct http_request *req, struct str name)
{
    struct str value = STR_EMPTY;
    size_t occurrences = 0;
    for (size_t i = 0; i < req->headers_count; i++)
        if (str_eq_nocase(req->headers[i].name, name)) {
            value = str_trim(req->headers[i].value);
            occurrences++;
        }
    return occurrences == 1 ? value : STR_EMPTY;
}

bool proxy_auth_peer_address(const struct http_request *req, struct ip *address)
{
    struct str host, port;
    const char *why;
    return host_port_split(req->peer, &host, &port, &why) && ip_parse(host, address);
}

bool proxy_auth_trusts(const struct proxy_auth *auth, const struct http_request *req)
{
    struct ip ip;
    return auth->header.n && proxy_auth_peer_address(req, &ip) &&
           proxy_networks_contain(&auth->from, &ip);
}

struct str proxy_auth_user(const struct proxy_auth *auth, const struct http_request *req)
{
    if (!proxy_auth_trusts(auth, req))
        return STR_EMPTY;
    const struct str user = proxy_auth_single_header(req, auth->header);

    /* A header may use any encoding, such as Latin-1, but a silence's author must be UTF-8. */
    return user.n <= USER_BYTES_MAX ? utf8_repair(req->arena, user) : STR_EMPTY;
}
