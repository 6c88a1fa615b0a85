/* Selects the proxy for an outgoing HTTP request.
 *
 * The destination of a request and each entry of no_proxy are parsed into the same structure, an
 * endpoint. The list is short and is parsed again for every request, without allocating. */
#include "io/http/proxy.h"

#include "base/url/ip.h"

struct endpoint {
    struct str host;
    struct str port; /* empty if none is given */
    struct ip ip;    /* ip.n is 0 if host is a name */
};

static struct endpoint endpoint_of(struct str host, struct str port)
{
    struct endpoint e = { .host = str_trim(host), .port = port };
    if (!ip_parse(e.host, &e.ip))
        e.ip.n = 0;
    return e;
}

/* Parses "host" or "host:port". */
static struct endpoint endpoint_parse(struct str text)
{
    struct str host, port;
    const char *why;
    return host_port_split(text, &host, &port, &why) ? endpoint_of(host, port)
                                                     : endpoint_of(text, STR_EMPTY);
}

/* Returns whether a domain pattern of no_proxy includes a host name. */
static bool domain_includes(struct str domain, struct str name)
{
    if (str_starts(domain, STR("*.")))
        domain = str_from(domain, 1);
    if (domain.n == 0 || domain.n > name.n)
        return false;

    size_t at = name.n - domain.n;
    bool at_label_start = at == 0 || domain.p[0] == '.' || name.p[at - 1] == '.';
    return at_label_start && str_eq_nocase(str_from(name, at), domain);
}

/* Returns whether the target is reached directly. http_proxy_wanted() describes the rules. */
static bool is_exempt(const struct endpoint *target, struct str no_proxy)
{
    const struct ip address = ip_unmap(&target->ip);
    if (address.n ? ip_is_loopback(&address) : str_eq(target->host, STR("localhost")))
        return true;

    bool exempt = false;
    for (struct str item; !exempt && str_split(&no_proxy, ',', &item);) {
        item = str_trim(item);
        const struct endpoint entry = endpoint_parse(item);
        const struct ip entry_address = ip_unmap(&entry.ip);
        struct ip_prefix network;

        if (ip_prefix_parse(item, &network))
            exempt = ip_prefix_contains(&network, network.ip.n == 4 ? &address : &target->ip);
        else if (entry.port.n && !str_eq(entry.port, target->port))
            continue;
        else if (address.n)
            exempt = ip_eq(&entry_address, &address);
        else
            exempt = domain_includes(entry.host, target->host);
        exempt |= str_eq(item, STR("*"));
    }
    return exempt;
}

bool http_proxy_wanted(struct str no_proxy, struct str host_port)
{
    const struct endpoint target = endpoint_parse(host_port);
    return !is_exempt(&target, no_proxy);
}

bool http_proxy_for(struct arena *arena, const struct http_proxy_rules *rules,
                    const struct http_url *url, struct str *proxy, struct err *err)
{
    bool secure = str_eq(url->scheme, STR("https"));
    struct str proxy_url = secure ? rules->https_proxy : rules->http_proxy;
    *proxy = STR_EMPTY;
    if (proxy_url.n == 0 || !(secure || str_eq(url->scheme, STR("http"))))
        return true;

    struct endpoint target = endpoint_of(http_url_hostname(url), http_url_port(url));
    if (target.port.n == 0)
        target.port = secure ? STR("443") : STR("80");
    if (is_exempt(&target, rules->no_proxy))
        return true;
    if (rules->cgi && !secure)
        return err_set(err, ERR_INVALID, "HTTP_PROXY is not trusted because REQUEST_METHOD is set");

    struct http_url parsed;
    struct err invalid;
    if (!str_contains(proxy_url, STR("://")))
        proxy_url = arena_printf(arena, "http://%.*s", STR_ARG(proxy_url));
    if (http_url_parse(arena, proxy_url, &parsed, &invalid))
        *proxy = proxy_url;
    return true;
}

void http_proxy_rules_from_environ(struct http_proxy_rules *rules, const char *const *environ_)
{
    struct str method = STR_EMPTY;
    const struct {
        struct str prefix;
        struct str *value;
    } variables[] = {
        /* A later entry overrides an earlier one. */
        { STR("http_proxy="), &rules->http_proxy },   { STR("HTTP_PROXY="), &rules->http_proxy },
        { STR("https_proxy="), &rules->https_proxy }, { STR("HTTPS_PROXY="), &rules->https_proxy },
        { STR("no_proxy="), &rules->no_proxy },       { STR("NO_PROXY="), &rules->no_proxy },
        { STR("REQUEST_METHOD="), &method },
    };

    *rules = (struct http_proxy_rules){ STR_EMPTY, STR_EMPTY, STR_EMPTY, false };
    for (size_t i = 0; environ_ && i < ARRAY_LEN(variables); i++) {
        for (const char *const *entry = environ_; *entry; entry++) {
            struct str text = str_c(*entry);
            if (text.n > variables[i].prefix.n && str_starts(text, variables[i].prefix))
                *variables[i].value = str_from(text, variables[i].prefix.n);
        }
    }
    rules->cgi = method.n > 0;
}
